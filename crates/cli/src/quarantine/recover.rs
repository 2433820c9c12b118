//! `chronik quarantine recover`. It is a client of the cluster, so ACLs, quotas and the audit log apply.

use std::ops::ControlFlow;
use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use chronik_admin::{ConnectArgs, output};
use chronik_base::ErrorCode;
use chronik_client::{Client, LATEST, NewTopic};
use chronik_log::QuarantineEntry;
use chronik_log::disk::OsDisk;
use chronik_records::{
    Batch, BatchBuilder, BatchOptions, Compression, DEFAULT_MAX_DECOMPRESSED_BYTES, EndTransaction, Record,
};
use chronik_status::count;
use clap::Args;
use serde::Serialize;
use tokio::runtime::Runtime;

use super::selection::Selection;
use super::transactions::{Outcome, Transactions};

/// The uncompressed size up to which records share a batch: half of Kafka's default `max.message.bytes`.
const BATCH_BYTES: usize = 512 << 10;

/// The topics that the cluster creates with configs of its own, and that clients must not write.
const SYSTEM_TOPICS: [&str; 3] = ["__consumer_offsets", "__transaction_state", "_schemas"];

/// Arguments of `chronik quarantine recover`.
#[derive(Args)]
pub struct RecoverArgs {
    #[command(flatten)]
    pub(super) selection: Selection,
    /// The topic to write to. It is created, or its partitions must be empty [default: the original name]
    #[arg(long, value_name = "TOPIC")]
    to: Option<String>,
    /// Also recover the records of transactions whose outcome the entry does not have
    #[arg(long)]
    include_undecided: bool,
    /// Recover the readable records of a corrupt entry
    #[arg(long)]
    skip_corrupt: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// What a first pass over an entry has found.
#[derive(Default)]
struct Survey {
    transactions: Transactions,
    record_bytes_max: usize,
    errors: Vec<String>,
}

/// The result for one entry. The counts are of records.
#[derive(Default, Serialize)]
struct RecoveredEntry {
    id: String,
    topic: String,
    partition: i32,
    recovered: u64,
    aborted: u64,
    undecided: u64,
    errors: Vec<String>,
}

pub fn run(args: &RecoverArgs, entries: &[QuarantineEntry]) -> anyhow::Result<ExitCode> {
    let topic = target_name(args, entries)?;
    let surveys = entries.iter().map(survey).collect::<anyhow::Result<Vec<_>>>();
    output::progress("");
    let surveys = surveys?;
    if let Some(error) =
        surveys.iter().flat_map(|survey| &survey.errors).next().filter(|_| !args.skip_corrupt)
    {
        bail!(
            "{error}; nothing was recovered. Use another node's copy, or --skip-corrupt for the readable records"
        );
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("failed to start the runtime")?;
    let record_bytes_max = surveys.iter().map(|survey| survey.record_bytes_max).max().unwrap_or(0);
    let (client, producer) = runtime.block_on(async {
        let client = args.connect.connect().await?;
        args.connect.name_cluster(client.metadata(Some(&[]), false).await?.cluster_id.as_deref())?;
        let producer = client
            .producer_id()
            .await
            .with_context(|| format!("cannot write to topic {topic}, which needs the operation Write"))?;
        prepare_topic(&client, &topic, entries, record_bytes_max).await?;
        anyhow::Ok((client, producer))
    })?;
    let mut results = Vec::new();
    for (entry, survey) in entries.iter().zip(surveys) {
        let result = RecoveredEntry {
            id: entry.id(),
            topic: topic.clone(),
            partition: entry.key.partition,
            ..Default::default()
        };
        let mut writer =
            PartitionWriter { args, runtime: &runtime, client: &client, producer, batch: None, result };
        let copied = writer.copy(entry, &survey);
        output::progress("");
        copied.with_context(|| {
            format!(
                "topic {topic} is incomplete: delete it and repeat the command, or choose another with --to"
            )
        })?;
        results.push(RecoveredEntry { errors: survey.errors, ..writer.result });
    }
    Ok(report(args, &results))
}

/// Checks that the entries fit into one topic, and returns its name.
fn target_name(args: &RecoverArgs, entries: &[QuarantineEntry]) -> anyhow::Result<String> {
    for (one, next) in entries.iter().zip(entries.iter().skip(1)) {
        let clash =
            if one.key.topic_id == next.key.topic_id { "the same partition" } else { "different topics" };
        ensure!(
            one.key.topic_id == next.key.topic_id && one.key != next.key,
            "entries {} and {} are of {clash}: recover them separately, by their ids and with --to",
            one.id(),
            next.id()
        );
    }
    let original = entries.iter().find_map(|entry| Some(entry.topic.as_ref()?.name.clone()));
    let name =
        args.to.clone().or(original).context("the name of the topic is unknown: choose one with --to")?;
    ensure!(
        !SYSTEM_TOPICS.contains(&name.as_str()),
        "only the cluster writes topic {name}: to inspect these records, choose an ordinary topic with --to"
    );
    Ok(name)
}

fn survey(entry: &QuarantineEntry) -> anyhow::Result<Survey> {
    let (mut survey, mut next) = (Survey::default(), entry.start_offset);
    output::progress(&format!("checking entry {}", entry.id()));
    let mut visit = |batch: Result<&Batch<'_>, chronik_log::LogError>| -> anyhow::Result<()> {
        let batch = match batch {
            Ok(batch) => batch,
            Err(error) => {
                survey.transactions.on_gap(next);
                survey.errors.push(error.to_string());
                return Ok(());
            }
        };
        let header = batch.header();
        next = header.next_offset();
        if header.attributes.is_control() {
            if let Some(marker) = EndTransaction::read(batch) {
                survey.transactions.on_marker(header.producer_id, header.base_offset, marker.commit);
            }
            return Ok(());
        }
        if header.attributes.is_transactional() {
            survey.transactions.on_batch(header.producer_id, header.base_offset);
        }
        for record in &batch.records(DEFAULT_MAX_DECOMPRESSED_BYTES)? {
            survey.record_bytes_max = survey.record_bytes_max.max(record?.encoded_size());
        }
        Ok(())
    };
    let walked =
        entry.walk(&OsDisk, &mut |batch| visit(batch).map_or_else(ControlFlow::Break, ControlFlow::Continue));
    walked
        .break_value()
        .map_or(Ok(()), Err)
        .with_context(|| format!("entry {}, before offset {next}", entry.id()))?;
    survey.transactions.on_gap(next);
    Ok(survey)
}

/// Creates the topic, or checks that the entries' partitions of an existing one are empty.
async fn prepare_topic(
    client: &Client,
    topic: &str,
    entries: &[QuarantineEntry],
    record_bytes_max: usize,
) -> anyhow::Result<()> {
    let needed = |entry: &QuarantineEntry| {
        entry.key.partition.saturating_add(1).max(entry.topic.as_ref().map_or(0, |topic| topic.partitions))
    };
    // The records keep their timestamps, so any retention could delete them at once.
    let configs = [
        ("cleanup.policy", "delete"),
        ("retention.ms", "-1"),
        ("retention.bytes", "-1"),
        ("message.timestamp.type", "CreateTime"),
    ];
    let mut configs = Vec::from(configs.map(|(name, value)| (name.to_owned(), value.to_owned())));
    if record_bytes_max > BATCH_BYTES {
        configs.push(("max.message.bytes".to_owned(), record_bytes_max.saturating_mul(2).to_string()));
    }
    let new = NewTopic {
        name: topic.to_owned(),
        partitions: entries.iter().map(needed).max(),
        configs,
        ..Default::default()
    };
    match client.create_topics(&[new], false).await?.pop() {
        Some((_, Err(error))) if error.code() == Some(ErrorCode::TopicAlreadyExists) => {}
        Some((_, Err(error))) => return Err(error.into()),
        _ => {
            output::note(&format!(
                "created topic {topic} with unlimited retention; the original's configs are not in the quarantine"
            ));
            // Another broker may not have the topic yet.
            return Ok(client.topic(topic, true).await.map(drop)?);
        }
    }
    for partition in entries.iter().map(|entry| entry.key.partition) {
        let end = client.offset_at(topic, partition, LATEST).await.context("choose a new topic with --to")?;
        ensure!(
            end.unwrap_or(0) == 0,
            "{topic}-{partition} already has records: choose a new topic with --to"
        );
    }
    output::note(&format!("topic {topic} exists; its retention applies to the records' original timestamps"));
    Ok(())
}

/// Produces the records of one entry in order, idempotently.
struct PartitionWriter<'a> {
    args: &'a RecoverArgs,
    runtime: &'a Runtime,
    client: &'a Client,
    producer: (i64, i16),
    batch: Option<(Compression, BatchBuilder)>,
    result: RecoveredEntry,
}

impl PartitionWriter<'_> {
    fn copy(&mut self, entry: &QuarantineEntry, survey: &Survey) -> anyhow::Result<()> {
        let mut errors = 0;
        let walked = entry.walk(&OsDisk, &mut |batch| {
            let copied = match batch {
                Ok(batch) => self.copy_batch(batch, entry.start_offset, &survey.transactions),
                Err(error) => {
                    errors += 1;
                    if errors > survey.errors.len() { Err(error.into()) } else { Ok(()) }
                }
            };
            copied.map_or_else(ControlFlow::Break, ControlFlow::Continue)
        });
        walked.break_value().map_or_else(|| self.send(), Err)
    }

    fn copy_batch(
        &mut self,
        batch: &Batch<'_>,
        start: i64,
        transactions: &Transactions,
    ) -> anyhow::Result<()> {
        let header = batch.header();
        if header.attributes.is_control() {
            return Ok(());
        }
        let outcome = match header.attributes.is_transactional() {
            true => transactions.outcome(header.producer_id, header.base_offset),
            false => Outcome::Committed,
        };
        for record in &batch.records(DEFAULT_MAX_DECOMPRESSED_BYTES)? {
            let record = record?;
            match outcome {
                _ if record.offset < start => {}
                Outcome::Aborted => self.result.aborted += 1,
                Outcome::Undecided if !self.args.include_undecided => self.result.undecided += 1,
                _ => self.append(&record, batch.compression()?)?,
            }
        }
        Ok(())
    }

    fn append(&mut self, record: &Record<'_>, codec: Compression) -> anyhow::Result<()> {
        let fits = |(own, batch): &(Compression, BatchBuilder)| {
            *own == codec && batch.size() + record.encoded_size() <= BATCH_BYTES
        };
        if !self.batch.as_ref().is_some_and(fits) {
            self.send()?;
        }
        let options = BatchOptions {
            encoding: codec.into(),
            producer_id: self.producer.0,
            producer_epoch: self.producer.1,
            // Sequence numbers wrap around.
            base_sequence: (self.result.recovered % (1 << 31)) as i32,
            ..BatchOptions::default()
        };
        let (_, batch) = self.batch.get_or_insert_with(|| (codec, BatchBuilder::new(options)));
        let headers = Vec::from_iter(record.headers.map(|header| (header.key, header.value)));
        Ok(batch.append(record.timestamp, record.key, record.value, &headers)?)
    }

    fn send(&mut self) -> anyhow::Result<()> {
        let Some((_, batch)) = self.batch.take() else { return Ok(()) };
        let RecoveredEntry { topic, partition, recovered, .. } = &mut self.result;
        let (records, timeout) = (batch.count() as u64, self.args.connect.timeout());
        self.runtime.block_on(self.client.produce(topic, *partition, batch.finish()?, -1, timeout))?;
        *recovered += records;
        output::progress(&format!("{topic}-{partition}: {}", count(*recovered, "record", "records")));
        Ok(())
    }
}

/// Prints the results. Records that were omitted, apart from aborted ones, are a failure.
fn report(args: &RecoverArgs, results: &[RecoveredEntry]) -> ExitCode {
    if args.connect.json {
        output::json(&results);
    } else {
        let rows = results.iter().map(|one| {
            let [recovered, aborted, undecided] =
                [one.recovered, one.aborted, one.undecided].map(|n| n.to_string());
            [one.id.clone(), one.topic.clone(), one.partition.to_string(), recovered, aborted, undecided]
        });
        output::table(["ENTRY", "TOPIC", "PARTITION", "RECOVERED", "ABORTED", "UNDECIDED"], rows);
    }
    let errors = Vec::from_iter(results.iter().flat_map(|one| &one.errors));
    errors.iter().for_each(|error| output::error(&format!("records were omitted: {error}")));
    let undecided: u64 = results.iter().map(|one| one.undecided).sum();
    if undecided > 0 {
        output::error(&format!(
            "omitted {} of transactions without a marker; to get them, repeat with --include-undecided and another --to",
            count(undecided, "record", "records")
        ));
    }
    if undecided > 0 || !errors.is_empty() {
        return ExitCode::FAILURE;
    }
    output::note(
        "the entries stay until you run `chronik quarantine discard`; other nodes and log directories may have further partitions",
    );
    ExitCode::SUCCESS
}
