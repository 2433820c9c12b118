//! `chronik log`: inspects and repairs the data directory of a stopped node.

mod args;
mod repair;
mod topics;

use std::io::Write;
use std::ops::{ControlFlow, Range};
use std::process::ExitCode;

use chronik_admin::{output, record_as_json};
use chronik_log::RecoverySummary;
use chronik_log::offline::{Digest, OfflineLogs, Verified};
use chronik_records::{Batch, DEFAULT_MAX_DECOMPRESSED_BYTES};
use serde::Serialize;

pub use args::LogArgs;
use args::LogCommand;
pub use topics::{StoredPartition, StoredTopics};

/// Runs the command.
pub fn run(args: &LogArgs) -> ExitCode {
    exit_code(look(args))
}

/// Prints an error. A reader that closes the pipe is none.
pub fn exit_code(outcome: anyhow::Result<ExitCode>) -> ExitCode {
    match outcome {
        Ok(code) => code,
        Err(error) if is_broken_pipe(&error) => ExitCode::SUCCESS,
        Err(error) => {
            output::error(&chronik_admin::error_text(&error));
            ExitCode::FAILURE
        }
    }
}

fn look(args: &LogArgs) -> anyhow::Result<ExitCode> {
    if let LogCommand::AcceptLoss { journal: true, consent } = &args.action {
        return repair::accept_lost_journals(args, consent);
    }
    let (logs, recovery) = OfflineLogs::open_all(&args.data_dir, &args.other_dirs)?;
    if args.other_dirs.is_empty()
        && let [_, others @ ..] = &logs.paths()[..]
        && !others.is_empty()
    {
        let others: Vec<_> = others.iter().map(|path| path.display().to_string()).collect();
        output::warning(&format!(
            "also reading {}, where the node last found its other log directories; for a copy, name them with --other-dirs",
            others.join(", ")
        ));
    }
    logs.offline_dirs.iter().for_each(|problem| output::error(problem));
    let topics = StoredTopics::read(&args.data_dir)?;
    let partitions = topics.select(&logs, args.topic.as_deref(), args.partition)?;
    let is_complete = logs.offline_dirs.is_empty();
    let code = match &args.action {
        LogCommand::Restore { backup, consent } => repair::restore(args, consent, logs, &partitions, backup),
        LogCommand::AcceptLoss { consent, .. } => repair::accept_loss(args, consent, logs, &partitions),
        LogCommand::Rebuild { consent } => repair::rebuild(args, consent, logs, &partitions),
        LogCommand::Dump { records, truncated, offsets } => {
            dump(args, &logs, &partitions, *records, *truncated, &offsets.range())
        }
        LogCommand::Verify => verify(args, &logs, &recovery, &partitions),
        LogCommand::Digest { offsets } => digest(args, &logs, &partitions, &offsets.range()),
    }?;
    Ok(if is_complete { code } else { ExitCode::FAILURE })
}

/// Returns true if the reader closed the pipe.
fn is_broken_pipe(error: &anyhow::Error) -> bool {
    let kind = error.downcast_ref::<std::io::Error>().map(std::io::Error::kind);
    kind == Some(std::io::ErrorKind::BrokenPipe)
}

#[derive(Serialize)]
struct DumpedBatch<'a> {
    topic: &'a str,
    partition: i32,
    base_offset: i64,
    last_offset: i64,
    records: i32,
    bytes: usize,
    compression: String,
    leader_epoch: i32,
    max_timestamp: i64,
    producer_id: i64,
    producer_epoch: i16,
    base_sequence: i32,
    control: bool,
    crc: String,
}

fn dump(
    args: &LogArgs,
    logs: &OfflineLogs,
    partitions: &[StoredPartition],
    records: bool,
    truncated: bool,
    offsets: &Range<i64>,
) -> anyhow::Result<ExitCode> {
    let mut out = std::io::BufWriter::new(std::io::stdout().lock());
    let mut code = ExitCode::SUCCESS;
    for partition in partitions {
        let visit = |batch: &Batch<'_>| {
            let dumped = if records {
                dump_records(args.json, &mut out, partition, batch, offsets)
            } else {
                dump_batch(args.json, &mut out, partition, batch)
            };
            dumped.map_or_else(ControlFlow::Break, ControlFlow::Continue)
        };
        let failed = match truncated {
            true => logs.walk_truncated(&partition.key, offsets.clone(), visit).unwrap_or_else(|error| {
                output::error(&error.to_string());
                code = ExitCode::FAILURE;
                None
            }),
            false => logs.walk(&partition.key, offsets.clone(), visit)?,
        };
        if let Some(error) = failed {
            return Err(error);
        }
    }
    out.flush()?;
    Ok(code)
}

/// Prints the header of a batch.
pub fn dump_batch(
    is_json: bool,
    out: &mut impl Write,
    partition: &StoredPartition,
    batch: &Batch<'_>,
) -> anyhow::Result<()> {
    let header = batch.header();
    let dumped = DumpedBatch {
        topic: &partition.topic,
        partition: partition.key.partition,
        base_offset: header.base_offset,
        last_offset: header.last_offset(),
        records: header.record_count,
        bytes: header.total_size(),
        compression: batch.compression().map_or_else(|error| error.to_string(), |codec| codec.to_string()),
        leader_epoch: header.partition_leader_epoch,
        max_timestamp: header.max_timestamp,
        producer_id: header.producer_id,
        producer_epoch: header.producer_epoch,
        base_sequence: header.base_sequence,
        control: header.attributes.is_control(),
        crc: format!("{:08x}", header.crc),
    };
    if is_json {
        serde_json::to_writer(&mut *out, &dumped)?;
        writeln!(out)?;
        return Ok(());
    }
    let DumpedBatch { topic, partition, base_offset, last_offset, records, bytes, compression, .. } = &dumped;
    write!(out, "{topic}-{partition} {base_offset}..={last_offset}: {records} records, {bytes} bytes, ")?;
    write!(out, "{compression}, epoch {}, crc {}", dumped.leader_epoch, dumped.crc)?;
    if header.has_producer_id() {
        let DumpedBatch { producer_id, producer_epoch, base_sequence, .. } = &dumped;
        write!(out, ", producer {producer_id} epoch {producer_epoch} sequence {base_sequence}")?;
    }
    writeln!(out)?;
    Ok(())
}

/// Prints the records of a batch that are within `offsets`.
pub fn dump_records(
    is_json: bool,
    out: &mut impl Write,
    partition: &StoredPartition,
    batch: &Batch<'_>,
    offsets: &Range<i64>,
) -> anyhow::Result<()> {
    for record in &batch.records(DEFAULT_MAX_DECOMPRESSED_BYTES)? {
        let record = record?;
        if !offsets.contains(&record.offset) {
            continue;
        }
        if is_json {
            serde_json::to_writer(
                &mut *out,
                &record_as_json(&partition.topic, partition.key.partition, &record, None, None),
            )?;
        } else {
            let text = |bytes: Option<&[u8]>| {
                bytes.map_or_else(
                    || "null".to_owned(),
                    |bytes| format!("{:?}", String::from_utf8_lossy(bytes)),
                )
            };
            let (name, index) = (&partition.topic, partition.key.partition);
            let (key, value) = (text(record.key), text(record.value));
            write!(
                out,
                "{name}-{index} {}: time {}, key {key}, value {value}",
                record.offset, record.timestamp
            )?;
        }
        writeln!(out)?;
    }
    Ok(())
}

#[derive(Serialize)]
struct VerifiedPartition<'a> {
    topic: &'a str,
    partition: i32,
    start_offset: i64,
    end_offset: i64,
    batches: u64,
    records: u64,
    bytes: u64,
    problem: Option<String>,
}

#[derive(Serialize)]
struct LogVerificationReport<'a> {
    clean_shutdown: bool,
    cut: &'a [String],
    partitions: Vec<VerifiedPartition<'a>>,
}

fn verify(
    args: &LogArgs,
    logs: &OfflineLogs,
    recovery: &RecoverySummary,
    partitions: &[StoredPartition],
) -> anyhow::Result<ExitCode> {
    let mut verified = Vec::new();
    for partition in partitions {
        let Verified { log_start_offset, log_end_offset, batches, records, bytes, fault } =
            logs.verify(&partition.key)?;
        let truncation = recovery.quarantined.contains(&partition.key).then(|| {
            format!("the next startup truncates the log at the corrupt batch at offset {log_end_offset}, and quarantines the rest")
        });
        verified.push(VerifiedPartition {
            topic: &partition.topic,
            partition: partition.key.partition,
            start_offset: log_start_offset,
            end_offset: log_end_offset,
            batches,
            records,
            bytes,
            problem: fault.or(truncation),
        });
    }
    for marker in &recovery.lost_journals {
        let dir = marker.parent().unwrap_or(marker).display();
        output::error(&format!("{dir} has lost a journal file, so its logs may lack their last records"));
    }
    let is_sound =
        recovery.lost_journals.is_empty() && verified.iter().all(|partition| partition.problem.is_none());
    let verification =
        LogVerificationReport { clean_shutdown: recovery.clean, cut: &recovery.cut, partitions: verified };
    if args.json {
        output::json(&verification);
    } else {
        for cut in verification.cut {
            output::line(&format!("the next startup will truncate: {cut}"));
        }
        let rows = verification.partitions.into_iter().map(|found| {
            [
                found.topic.to_owned(),
                found.partition.to_string(),
                found.start_offset.to_string(),
                found.end_offset.to_string(),
                found.batches.to_string(),
                found.records.to_string(),
                found.bytes.to_string(),
                found.problem.unwrap_or_else(|| "sound".to_owned()),
            ]
        });
        output::table(["TOPIC", "PARTITION", "START", "END", "BATCHES", "RECORDS", "BYTES", "STATE"], rows);
    }
    Ok(if is_sound { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

#[derive(Serialize)]
struct DigestedPartition<'a> {
    topic: &'a str,
    partition: i32,
    from: i64,
    to: i64,
    batches: u64,
    records: u64,
    digest: String,
}

fn digest(
    args: &LogArgs,
    logs: &OfflineLogs,
    partitions: &[StoredPartition],
    offsets: &Range<i64>,
) -> anyhow::Result<ExitCode> {
    let mut digested = Vec::new();
    for partition in partitions {
        let Digest { from, to, batches, records, digest } =
            logs.digest(&partition.key, Some(offsets.start), Some(offsets.end))?;
        digested.push(DigestedPartition {
            topic: &partition.topic,
            partition: partition.key.partition,
            from,
            to,
            batches,
            records,
            digest,
        });
    }
    if args.json {
        output::json(&digested);
    } else {
        let rows = digested.into_iter().map(|found| {
            [
                found.topic.to_owned(),
                found.partition.to_string(),
                found.from.to_string(),
                found.to.to_string(),
                found.batches.to_string(),
                found.records.to_string(),
                found.digest,
            ]
        });
        output::table(["TOPIC", "PARTITION", "FROM", "TO", "BATCHES", "RECORDS", "DIGEST"], rows);
    }
    Ok(ExitCode::SUCCESS)
}
