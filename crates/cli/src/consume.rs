//! `chronik consume`: prints the records of a topic of any Kafka cluster.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use chronik_base::topic_name;
use chronik_client::timestamp;
use chronik_client::{Client, ClientError, EARLIEST, HttpUrl, JsonRecord, LATEST, ReadOptions};
use chronik_records::{Record, RecordPart};
use clap::Args;

use crate::arg_parsers::{self, Separator};
use crate::connect::{self, ConnectArgs};
use crate::schema::{DecodedPart, SchemaReader, record_part, registry_url};
use crate::{consume_share, names, output};

const EXAMPLES: &str = "Prints the existing records and exits; with --follow it runs until interrupted. It does not join a group or
commit offsets, unless --share-group is given.

Examples:
  chronik consume orders
  chronik consume orders --from latest --follow --keys
  chronik consume orders --from -10                              (the last ten of each partition)
  chronik consume orders --partition 3 --from 1200 --max 10 --json
  chronik consume orders --from 2026-01-31T12:00:00Z
  chronik consume orders --key-separator : > orders.txt          (the input format of `chronik produce`)
  chronik consume orders --schema                                (Avro, Protobuf and JSON Schema, as JSON)
  chronik consume jobs --share-group workers --follow            (each record goes to one of the group's members)
  chronik consume jobs --share-group workers -f --exec ./job.sh  (a worker that loses no record)

--schema decodes values that reference a registered schema, in a prefix or in a header.
Other values are printed unchanged.";

/// The backoff before retrying an unreachable cluster.
const PAUSE: Duration = Duration::from_millis(200);

/// Arguments of `chronik consume`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct ConsumeArgs {
    /// The topic
    #[arg(value_parser = topic_name)]
    pub(crate) topic: String,
    #[command(flatten)]
    pub(crate) cluster: ConnectArgs,
    /// Only this partition
    #[arg(long, short, value_name = "N", value_parser = arg_parsers::number::<i32>)]
    partition: Option<i32>,
    /// Start position: earliest, latest, an offset, -N for the last N records, a time such as 2026-01-31T12:00:00Z or
    /// 1h (ago), or @MILLISECONDS since the Unix epoch
    #[arg(long, default_value = "earliest", value_parser = parse_from)]
    from: StartPosition,
    /// Join this share group, and acknowledge each record after printing it. Without --follow, exit after a second
    /// without records
    #[arg(long, value_name = "GROUP", value_parser = arg_parsers::group)]
    #[arg(conflicts_with_all = ["partition", "from", "uncommitted"])]
    share_group: Option<String>,
    /// Run this shell command for each record, which it gets on stdin. Exit code 0 accepts the record, 65 rejects it, and
    /// any other releases it for a retry
    #[arg(long, value_name = "COMMAND", requires = "share_group")]
    pub(crate) exec: Option<String>,
    /// Wait for new records at the end of the log
    #[arg(long, short)]
    pub(crate) follow: bool,
    /// Exit after this many records
    #[arg(long, short = 'n', value_name = "N", value_parser = arg_parsers::number::<u64>)]
    pub(crate) max: Option<u64>,
    /// Include records of open and aborted transactions (read_uncommitted)
    #[arg(long)]
    uncommitted: bool,
    /// Print each record's key before its value, separated by a tab
    #[arg(long)]
    keys: bool,
    /// Print each record's key before its value, with this separator; supports \t, \xNN and \\ like `chronik produce`
    #[arg(long, value_name = "TEXT", value_parser = arg_parsers::separator, conflicts_with = "keys")]
    key_separator: Option<Separator>,
    /// Decode schema-encoded data and print it as JSON: keys and values, or only one of them
    #[arg(long, value_name = "PARTS", num_args = 0..=1, require_equals = true, value_delimiter = ',')]
    #[arg(value_parser = record_part(), default_missing_values = ["key", "value"])]
    schema: Vec<RecordPart>,
    /// Schema registry URL, if not the cluster's built-in registry
    #[arg(long, value_name = "URL[,...]", value_delimiter = ',', value_parser = registry_url)]
    #[arg(requires = "schema")]
    schema_registry: Vec<HttpUrl>,
}

impl ConsumeArgs {
    /// Whether keys are shown.
    fn has_keys(&self) -> bool {
        self.cluster.json || self.keys || self.key_separator.is_some()
    }

    /// Returns whether only committed records are read, which `--uncommitted` or `isolation.level` can turn off.
    fn is_read_committed(&self) -> anyhow::Result<bool> {
        match self.cluster.settings()?.isolation_level.as_deref() {
            _ if self.uncommitted => Ok(false),
            None | Some("read_committed") => Ok(true),
            Some("read_uncommitted") => Ok(false),
            Some(other) => {
                anyhow::bail!(
                    "isolation.level = {other} in --command-config: use read_committed or read_uncommitted"
                )
            }
        }
    }

    fn warn_about_ignored_flags(&self) {
        if self.cluster.json && self.key_separator.is_some() {
            output::warning("ignoring --key-separator: with --json, the key is a separate field");
        }
        if self.schema == [RecordPart::Key] && !self.has_keys() {
            output::warning(
                "ignoring --schema=key: keys are printed only with --keys, --key-separator or --json",
            );
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StartPosition {
    /// A timestamp, or the sentinel for the earliest or latest offset.
    Time(i64),
    Offset(i64),
    /// The last N records.
    Last(i64),
}

fn parse_from(text: &str) -> Result<StartPosition, String> {
    match text {
        "earliest" => Ok(StartPosition::Time(EARLIEST)),
        "latest" => Ok(StartPosition::Time(LATEST)),
        _ => match text.parse::<i64>() {
            Ok(offset) if offset >= 0 => Ok(StartPosition::Offset(offset)),
            Ok(before_end) => Ok(StartPosition::Last(before_end.saturating_neg())),
            Err(_) => timestamp::parse(text.strip_prefix('@').unwrap_or(text)).map(StartPosition::Time),
        },
    }
}

/// Runs the command.
pub fn run(args: &ConsumeArgs) -> ExitCode {
    connect::run(async {
        args.warn_about_ignored_flags();
        let client = args.cluster.connect().await?;
        consume(args, &client).await?;
        Ok(ExitCode::SUCCESS)
    })
}

async fn consume(args: &ConsumeArgs, client: &Client) -> anyhow::Result<()> {
    let topic = names::topic(client, &args.topic, false).await?;
    let mut schemas = match args.schema.as_slice() {
        [] => None,
        parts => Some(SchemaReader::new(&args.cluster, &args.schema_registry, &args.topic, parts)?),
    };
    let failure = match &args.share_group {
        Some(group) => consume_share::run(args, client, group, &mut schemas).await,
        None => read(args, client, topic.partitions.into_keys().collect(), &mut schemas).await,
    };
    if let Some(schemas) = schemas {
        schemas.finish();
    }
    let is_unread = |error: &io::Error| error.kind() == io::ErrorKind::BrokenPipe;
    match failure {
        // The reader closed the pipe.
        Err(error) if error.downcast_ref().is_some_and(is_unread) => Ok(()),
        other => other,
    }
}

/// Prints the records of a topic with these partitions, outside any group.
async fn read(
    args: &ConsumeArgs,
    client: &Client,
    mut partitions: Vec<i32>,
    schemas: &mut Option<SchemaReader>,
) -> anyhow::Result<()> {
    if let Some(wanted) = args.partition {
        let last = partitions.last().copied().unwrap_or_default();
        anyhow::ensure!(
            partitions.contains(&wanted),
            "topic {} has no partition {wanted}: its partitions are 0 to {last}",
            args.topic
        );
        partitions = vec![wanted];
    }
    let positions = starts(args, client, &partitions).await?;
    let options = ReadOptions { read_committed: args.is_read_committed()?, ..ReadOptions::default() };
    let mut left = args.max.unwrap_or(u64::MAX);
    let mut reader = client.read(&args.topic, positions, options);
    let (mut failure, mut last_response_at) = (Ok(()), Instant::now());
    while left > 0 && failure.is_ok() {
        let mut stdout = std::io::stdout().lock();
        let read = reader.poll(|partition, record| {
            failure = show(args, schemas.as_mut(), &mut stdout, partition, record, None);
            left -= 1;
            left > 0 && failure.is_ok()
        });
        let count = match read.await {
            // A restarting node is soon back or replaced. Records that were already printed are not fetched again.
            Err(error) if is_unreachable(&error) && last_response_at.elapsed() < args.cluster.timeout() => {
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            read => read?,
        };
        last_response_at = Instant::now();
        failure = failure.and_then(|()| Ok(stdout.flush()?));
        if count == 0 && !args.follow && reader.is_at_end() {
            break;
        }
    }
    failure
}

/// Returns whether no node was reachable, or a node disconnected before responding.
fn is_unreachable(error: &ClientError) -> bool {
    use ClientError::{BrokerUnreachable, Io, NoBootstrap};
    matches!(error, Io { .. } | NoBootstrap(_) | BrokerUnreachable { .. })
}

/// Returns the start offset for each partition.
async fn starts(
    args: &ConsumeArgs,
    client: &Client,
    partitions: &[i32],
) -> anyhow::Result<BTreeMap<i32, i64>> {
    let topic = &args.topic;
    let mut positions = BTreeMap::new();
    let mut furthest = 0;
    // An explicit offset may lie within an open transaction.
    let is_stable = !args.uncommitted && !matches!(args.from, StartPosition::Offset(_));
    for &partition in partitions {
        let offset_at = async |time| match is_stable {
            true => client.stable_offset_at(topic, partition, time).await,
            false => client.offset_at(topic, partition, time).await,
        };
        if let StartPosition::Time(time) = args.from
            && let Some(offset) = offset_at(time).await?
        {
            positions.insert(partition, offset);
            continue;
        }
        let first = offset_at(EARLIEST).await?.unwrap_or_default();
        let end = offset_at(LATEST).await?.unwrap_or_default().max(first);
        furthest = furthest.max(end);
        let wanted = match args.from {
            // No record is at or after that time.
            StartPosition::Time(_) => end,
            StartPosition::Offset(offset) => offset,
            StartPosition::Last(count) => end.saturating_sub(count),
        };
        positions.insert(partition, wanted.clamp(first, end));
    }
    if let StartPosition::Offset(offset) = args.from
        && offset > furthest
    {
        anyhow::bail!(
            "--from {offset} is beyond the end offset of {topic}, which is {furthest}; for a time in \
             milliseconds, use --from @{offset}"
        );
    }
    Ok(positions)
}

/// Prints a record. Only share groups have a `delivery_count`.
pub(crate) fn show(
    args: &ConsumeArgs,
    schemas: Option<&mut SchemaReader>,
    out: &mut impl Write,
    partition: i32,
    record: &Record<'_>,
    delivery_count: Option<i16>,
) -> anyhow::Result<()> {
    let (mut key, mut value) = (None, None);
    if let Some(schemas) = schemas {
        if args.has_keys() {
            key = schemas.read(RecordPart::Key, partition, record)?;
        }
        value = schemas.read(RecordPart::Value, partition, record)?;
    }
    Ok(print(args, out, partition, record, delivery_count, key, value)?)
}

fn print(
    args: &ConsumeArgs,
    out: &mut impl Write,
    partition: i32,
    record: &Record<'_>,
    delivery_count: Option<i16>,
    key: Option<DecodedPart>,
    value: Option<DecodedPart>,
) -> io::Result<()> {
    if args.cluster.json {
        let mut json = as_json(&args.topic, partition, record, key, value);
        if let Some(count) = delivery_count {
            json.add_delivery_count(count);
        }
        serde_json::to_writer(&mut *out, &json)?;
    } else {
        let separator = args.key_separator.as_ref().map(|separator| &separator.0[..]);
        if let Some(separator) = separator.or(args.keys.then_some(b"\t")) {
            print_part(out, record.key, key)?;
            out.write_all(separator)?;
        }
        print_part(out, record.value, value)?;
    }
    out.write_all(b"\n")
}

fn print_part(out: &mut impl Write, bytes: Option<&[u8]>, meaning: Option<DecodedPart>) -> io::Result<()> {
    match meaning {
        Some(DecodedPart { value, .. }) => Ok(serde_json::to_writer(out, &value)?),
        None => out.write_all(bytes.unwrap_or_default()),
    }
}

/// Converts a record to JSON, using the decoded key and value where available.
pub fn as_json<'a>(
    topic: &'a str,
    partition: i32,
    record: &Record<'_>,
    key: Option<DecodedPart>,
    value: Option<DecodedPart>,
) -> JsonRecord<'a> {
    let headers = record.headers.map(|header| (header.key, header.value));
    let mut json = JsonRecord::new(topic, (partition, record.offset, record.timestamp), headers);
    for (name, plain, meaning) in [("key", record.key, key), ("value", record.value, value)] {
        match meaning {
            Some(DecodedPart { schema_id, value }) => json.add_meaning(name, schema_id, value),
            None => json.add(name, plain),
        }
    }
    json
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn starts_are_read() {
        assert_eq!(parse_from("earliest"), Ok(StartPosition::Time(EARLIEST)));
        assert_eq!(parse_from("latest"), Ok(StartPosition::Time(LATEST)));
        assert_eq!(parse_from("12"), Ok(StartPosition::Offset(12)));
        assert_eq!(parse_from("1970-01-02"), Ok(StartPosition::Time(86_400_000)));
        assert_eq!(parse_from("-5"), Ok(StartPosition::Last(5)));
        assert_eq!(parse_from("@1700000000000"), Ok(StartPosition::Time(1_700_000_000_000)));
        assert!(parse_from("soon").is_err());
    }
}
