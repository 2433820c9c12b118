//! `chronik produce`: sends the lines of standard input, or files, to a topic of any Kafka cluster.

mod batches;
mod lines;
mod record;
mod timestamps;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, bail};
use chronik_base::topic_name;
use chronik_client::Client;
use chronik_records::{Compression, RecordPart};
use clap::Args;
use serde::Serialize;
use tokio::sync::mpsc;

use crate::arg_parsers::{self, Separator};
use crate::connect::{self, ConnectArgs};
use crate::input::{self, InputError, InputLine, Lines};
use crate::schema::{SchemaArgs, SchemaWriter};
use crate::{names, output};
use batches::RecordAccumulator;
use lines::LineParser;
pub use lines::split;
use record::InputRecord;

const EXAMPLES: &str = "Each line of standard input, without its line ending, becomes a record value. Windows files are decoded: \\r\\n ends
a line, a byte-order mark is stripped, and UTF-16 is converted to UTF-8; --raw sends the bytes unchanged.
With a value schema, blank lines are skipped.

With --format json, each line is a whole record, as `chronik consume --format json` prints it. This keeps keys,
headers, timestamps, tombstones, line breaks and binary data.

Examples:
  echo hello | chronik produce greetings
  chronik produce orders --key-separator : < orders.txt          (lines are KEY:VALUE)
  chronik produce orders --key-separator '\\t' < orders.tsv
  chronik consume orders --format json | chronik produce copy --format json --keep-partitions
  chronik produce images --key logo --file logo.png              (the whole file is one record)
  echo | chronik produce users --key alice --null-when-empty     (a tombstone)
  chronik produce logs --compression zstd --acks 1 --header host=web1 < access.log
  chronik produce orders --value-schema-file order.avsc < orders.jsonl   (lines are JSON, sent as Avro)
  chronik produce orders --value-schema-file order.proto --value-schema-reference geo/to.proto < orders.jsonl";

/// The number of line chunks that are read ahead of the sender.
const PORTIONS_AHEAD: usize = 8;

/// The size at which a chunk of lines is complete.
const PORTION_BYTES: usize = 64 << 10;
const PORTION_LINES: usize = 4_096;

/// Arguments of `chronik produce`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct ProduceArgs {
    /// The topic; it is created if the broker auto-creates topics
    #[arg(value_parser = topic_name)]
    topic: String,
    #[command(flatten)]
    pub(crate) cluster: ConnectArgs,
    /// The partition [default: by key; records without a key start in partition 0 in every run, and move to the next
    /// partition after each batch]
    #[arg(long, short, value_name = "N", value_parser = arg_parsers::number::<i32>)]
    partition: Option<i32>,
    /// The key of every record
    #[arg(long, short, conflicts_with = "key_separator", group = "keys")]
    key: Option<String>,
    /// Separator between key and value, with the escapes \t, \xNN and \\; a line without it is sent without a key, with
    /// a warning
    #[arg(long, short = 'K', value_name = "TEXT", value_parser = arg_parsers::separator, group = "keys")]
    key_separator: Option<Separator>,
    /// Read each line as a JSON object with a value, and optionally a key, headers and a timestamp
    #[arg(long, value_parser = ["json"], group = "keys", conflicts_with_all = ["null_when_empty", "raw"])]
    format: Option<String>,
    /// Send each record to the partition that its JSON line names
    #[arg(long, requires = "format")]
    #[arg(conflicts_with_all = ["partition", "key", "key_separator", "file", "null_when_empty", "raw"])]
    keep_partitions: bool,
    /// The timestamp of every record: now, a time such as 2026-01-31T12:00:00Z or 1h (ago), or milliseconds since the
    /// Unix epoch [default: that of the JSON line, otherwise the time of sending]
    #[arg(long, value_name = "TIME", value_parser = record_time)]
    timestamp: Option<RecordTime>,
    /// Send each of these files unchanged as one record, instead of reading lines; - is standard input
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = ["key_separator", "format"])]
    file: Vec<PathBuf>,
    /// A header to add to every record
    #[arg(long, short = 'H', value_name = "NAME=VALUE", value_parser = arg_parsers::header)]
    header: Vec<(String, String)>,
    /// Send an empty line, or an empty value after a key, as a tombstone (a null value)
    #[arg(long, short = 'Z')]
    null_when_empty: bool,
    /// Send each line's bytes unchanged: keep a trailing carriage return, a byte-order mark and UTF-16
    #[arg(long)]
    raw: bool,
    #[command(flatten)]
    schema: SchemaArgs,
    /// none, gzip, snappy, lz4 or zstd [default: compression.type in --command-config, otherwise none]
    #[arg(long, short = 'z', value_name = "CODEC")]
    compression: Option<Compression>,
    /// Required acknowledgements: all or -1 (all in-sync replicas), 1 (the leader) or 0 (none) [default: acks in
    /// --command-config, otherwise all]
    #[arg(long, value_parser = ["all", "-1", "1", "0"])]
    acks: Option<String>,
}

/// A value of `--timestamp`.
#[derive(Clone, Copy)]
enum RecordTime {
    /// The time at which each record is sent.
    Now,
    Fixed(i64),
}

fn record_time(text: &str) -> Result<RecordTime, String> {
    match arg_parsers::time(text.strip_prefix('@').unwrap_or(text))? {
        _ if text.trim() == "now" => Ok(RecordTime::Now),
        ..0 => Err("the time must not be before 1970".to_owned()),
        time => Ok(RecordTime::Fixed(time)),
    }
}

impl ProduceArgs {
    /// Returns the record for a line of text or a file.
    fn record(&self, key: Option<&[u8]>, value: Vec<u8>) -> InputRecord {
        InputRecord {
            key: key.or(self.key.as_deref().map(str::as_bytes)).map(<[u8]>::to_vec),
            value: (!value.is_empty() || !self.null_when_empty).then_some(value),
            ..InputRecord::default()
        }
    }

    /// Names the lines or files with these numbers, which start at 1.
    fn source(&self, first: u64, last: u64) -> String {
        let unit = if self.file.is_empty() { "line" } else { "file" };
        let name = |number: u64| match self.file.get((number as usize).saturating_sub(1)) {
            Some(path) => path.display().to_string(),
            None => number.to_string(),
        };
        match first == last {
            true => format!("{unit} {}", name(first)),
            false => format!("one of the {unit}s {} to {}", name(first), name(last)),
        }
    }

    fn acks(&self) -> anyhow::Result<i16> {
        match self.acks.as_deref().or(self.cluster.settings()?.acks.as_deref()) {
            None | Some("all" | "-1") => Ok(-1),
            Some("1") => Ok(1),
            Some("0") => Ok(0),
            Some(other) => bail!("acks = {other} in --command-config: use all, 1 or 0"),
        }
    }

    fn compression(&self) -> anyhow::Result<Compression> {
        match (self.compression, &self.cluster.settings()?.compression) {
            (Some(compression), _) => Ok(compression),
            (None, Some(name)) => name.parse().context("compression.type in --command-config"),
            (None, None) => Ok(Compression::None),
        }
    }
}

#[derive(Serialize)]
struct ProduceSummary {
    topic: String,
    records: u64,
    /// The offset after the last record, by partition.
    next_offsets: BTreeMap<i32, i64>,
}

/// Runs the command.
pub fn run(args: &ProduceArgs) -> ExitCode {
    connect::run(async { execute(args).await.map(|()| ExitCode::SUCCESS) })
}

/// Sends the input. An error says how many records were sent.
pub async fn execute(args: &ProduceArgs) -> anyhow::Result<()> {
    let client = args.cluster.connect().await?;
    let mut sent = ProduceSummary { topic: args.topic.clone(), records: 0, next_offsets: BTreeMap::new() };
    let outcome = produce(args, &client, &mut sent).await;
    if args.cluster.json {
        output::json(&sent);
    }
    outcome.map_err(|error| {
        let before = match sent.records {
            0 => "nothing was".to_owned(),
            records => chronik_status::count(records, "record was", "records were"),
        };
        anyhow::anyhow!("{}; {before} sent before the error", connect::error_text(&error))
    })
}

async fn produce(args: &ProduceArgs, client: &Client, sent: &mut ProduceSummary) -> anyhow::Result<()> {
    let topic = names::topic(client, &args.topic, true).await?;
    let partitions: Vec<i32> = topic.partitions.keys().copied().collect();
    if let Some(partition) = args.partition.filter(|partition| !partitions.contains(partition)) {
        let last = partitions.last().copied().unwrap_or_default();
        bail!("topic {} has no partition {partition}: its partitions are 0 to {last}", args.topic);
    }
    let schemas = args.schema.writer(&args.cluster, &args.topic).await?;
    let mut batches = RecordAccumulator::new(args, client, partitions).await?;
    let outcome = match args.file.is_empty() {
        true => add_lines(args, &schemas, &mut batches, sent).await,
        false => add_files(args, &schemas, &mut batches, sent).await,
    };
    // The records before an invalid one are sent too.
    batches.send(sent).await.and(outcome)
}

async fn add_lines(
    args: &ProduceArgs,
    schemas: &SchemaWriter,
    batches: &mut RecordAccumulator<'_>,
    sent: &mut ProduceSummary,
) -> anyhow::Result<()> {
    let mut lines = read_lines(args.raw)?;
    let mut parser = LineParser::new(args, schemas.has_schema(RecordPart::Value));
    while let Some(portion) = lines.recv().await {
        for line in portion? {
            let source = || args.source(line.number, line.number);
            if let Some(record) = parser.parse(&line).with_context(source)? {
                batches.add(line.number, &encode(record, schemas).with_context(source)?, sent).await?;
            }
        }
        // Interactive input is sent line by line. A file is sent in batches.
        if lines.is_empty() {
            batches.send(sent).await?;
        }
    }
    parser.finish();
    Ok(())
}

async fn add_files(
    args: &ProduceArgs,
    schemas: &SchemaWriter,
    batches: &mut RecordAccumulator<'_>,
    sent: &mut ProduceSummary,
) -> anyhow::Result<()> {
    for (number, path) in (1..).zip(&args.file) {
        let value = input::read_value(path).with_context(|| format!("failed to read {}", path.display()))?;
        let record =
            encode(args.record(None, value), schemas).with_context(|| args.source(number, number))?;
        batches.add(number, &record, sent).await?;
    }
    Ok(())
}

/// Encodes the key and the value, where they have a schema.
fn encode(mut record: InputRecord, schemas: &SchemaWriter) -> anyhow::Result<InputRecord> {
    for (part, id) in &record.decoded {
        let name = part.name();
        anyhow::ensure!(
            schemas.has_schema(*part),
            "the {name} was decoded with schema {id}: encode it again with --{name}-schema-id {id}, or copy its bytes \
             by running `chronik consume` without --schema"
        );
        // The new encoding names its schema in a prefix, which this header would override.
        record.headers.retain(|(name, _)| name != part.schema_header().as_bytes());
    }
    record.key = schemas.write(RecordPart::Key, record.key)?;
    record.value = schemas.write(RecordPart::Value, record.value)?;
    Ok(record)
}

type LineChunk = Result<Vec<InputLine>, InputError>;

/// Reads lines on a separate thread, because a task cannot block on standard input. Each chunk holds the lines that are
/// available without waiting.
fn read_lines(is_raw: bool) -> anyhow::Result<mpsc::Receiver<LineChunk>> {
    let (portions, receiver) = mpsc::channel(PORTIONS_AHEAD);
    let read = move || {
        let mut lines = Lines::new(std::io::stdin().lock(), is_raw);
        loop {
            let (mut portion, mut size) = (Vec::new(), 0);
            let ended = loop {
                match lines.read() {
                    Ok(Some(line)) => {
                        size += line.bytes.len();
                        portion.push(line);
                    }
                    Ok(None) => break Some(Ok(())),
                    Err(error) => break Some(Err(error)),
                }
                if size >= PORTION_BYTES || portion.len() >= PORTION_LINES || !lines.has_more_at_hand() {
                    break None;
                }
            };
            // Lines before an error are sent first.
            let is_read = portions.blocking_send(Ok(portion)).is_ok();
            match ended {
                None if is_read => {}
                Some(Err(error)) => {
                    let _ = portions.blocking_send(Err(error));
                    return;
                }
                _ => return,
            }
        }
    };
    std::thread::Builder::new().name("stdin".to_owned()).spawn(read).context("failed to start a thread")?;
    Ok(receiver)
}
