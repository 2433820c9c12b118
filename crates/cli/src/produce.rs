//! `chronik produce`: sends the lines of standard input to a topic of any Kafka cluster.

mod batches;

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::{Context, bail};
use chronik_base::topic_name;
use chronik_client::Client;
use chronik_records::Compression;
use clap::Args;
use serde::Serialize;
use tokio::sync::mpsc;

use crate::arg_parsers::{self, Separator};
use crate::connect::{self, ConnectArgs};
use crate::input::{InputError, InputLine, Lines};
use crate::schema::SchemaArgs;
use crate::{names, output};
use batches::RecordAccumulator;

const EXAMPLES: &str = "Each line of standard input, without its line ending, becomes a record value. Windows files are decoded: \\r\\n ends
a line, a byte-order mark is stripped, and UTF-16 is converted to UTF-8; --raw sends the bytes unchanged.
With a value schema, blank lines are skipped.

Examples:
  echo hello | chronik produce greetings
  chronik produce orders --key-separator : < orders.txt          (lines are KEY:VALUE)
  chronik produce orders --key-separator '\\t' < orders.tsv
  chronik produce logs --compression zstd --acks 1 --header host=web1 < access.log
  chronik produce orders --value-schema-file order.avsc < orders.jsonl   (lines are JSON, sent as Avro)
  chronik produce orders --value-schema-file order.proto --value-schema-reference geo/to.proto < orders.jsonl";

/// The number of line chunks that are read ahead of the sender.
const PORTIONS_AHEAD: usize = 8;

/// The size at which a chunk of lines is complete.
const PORTION_BYTES: usize = 64 << 10;
const PORTION_LINES: usize = 4_096;

/// How many lines without a separator get an individual warning.
const WITHOUT_KEY_NAMED: u64 = 5;

/// Arguments of `chronik produce`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct ProduceArgs {
    /// The topic; it is created if the broker auto-creates topics
    #[arg(value_parser = topic_name)]
    topic: String,
    #[command(flatten)]
    cluster: ConnectArgs,
    /// The partition [default: by key, or round-robin for records without a key]
    #[arg(long, short, value_name = "N", value_parser = arg_parsers::number::<i32>)]
    partition: Option<i32>,
    /// The key of every record
    #[arg(long, short, conflicts_with = "key_separator", group = "keys")]
    key: Option<String>,
    /// Separator between key and value, with the escapes \t, \xNN and \\; a line without it is sent without a key, with
    /// a warning
    #[arg(long, value_name = "TEXT", value_parser = arg_parsers::separator, group = "keys")]
    key_separator: Option<Separator>,
    /// A header to add to every record
    #[arg(long, short = 'H', value_name = "NAME=VALUE", value_parser = arg_parsers::header)]
    header: Vec<(String, String)>,
    /// Send an empty line, or an empty value after a key, as a tombstone (a null value)
    #[arg(long)]
    null_when_empty: bool,
    /// Send each line's bytes unchanged: keep a trailing carriage return, a byte-order mark and UTF-16
    #[arg(long)]
    raw: bool,
    #[command(flatten)]
    schema: SchemaArgs,
    /// none, gzip, snappy, lz4 or zstd [default: compression.type in --command-config, otherwise none]
    #[arg(long, value_name = "CODEC")]
    compression: Option<Compression>,
    /// Required acknowledgements: all or -1 (all in-sync replicas), 1 (the leader) or 0 (none) [default: acks in
    /// --command-config, otherwise all]
    #[arg(long, value_parser = ["all", "-1", "1", "0"])]
    acks: Option<String>,
}

impl ProduceArgs {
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
    connect::run(async {
        let client = args.cluster.connect().await?;
        let mut sent =
            ProduceSummary { topic: args.topic.clone(), records: 0, next_offsets: BTreeMap::new() };
        let outcome = produce(args, &client, &mut sent).await;
        if args.cluster.json {
            output::json(&sent);
        }
        outcome.map_err(|error| {
            let before = match sent.records {
                0 => "nothing was".to_owned(),
                records => chronik_status::count(records, "record was", "records were"),
            };
            anyhow::anyhow!("{error:#}; {before} sent before the error")
        })?;
        Ok(ExitCode::SUCCESS)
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
    let mut lines = read_lines(args.raw)?;
    let (mut without_key, mut has_warned) = (0, args.raw);
    while let Some(portion) = lines.recv().await {
        let portion = match portion {
            Ok(portion) => portion,
            Err(error) => {
                batches.send(sent).await?;
                return Err(error.into());
            }
        };
        for line in portion {
            // A blank line in JSON Lines is not a record, unless it stands for a tombstone.
            let is_blank =
                line.bytes.trim_ascii().is_empty() && !(args.null_when_empty && line.bytes.is_empty());
            if is_blank && schemas.has_value_schema() {
                continue;
            }
            if !has_warned && std::str::from_utf8(&line.bytes).is_err() {
                has_warned = true;
                output::warning(&format!(
                    "line {} is not UTF-8 and is sent unchanged; if this is Windows text, convert it \
                     first, for example with `iconv -f CP1252 -t UTF-8`",
                    line.number
                ));
            }
            let (key, value) = match &args.key_separator {
                Some(separator) => split(&line.bytes, &separator.0),
                None => (args.key.as_deref().map(str::as_bytes), &line.bytes[..]),
            };
            if key.is_none() && args.key_separator.is_some() {
                without_key += 1;
                warn_without_key(line.number, without_key);
            }
            let is_tombstone = args.null_when_empty && value.is_empty();
            match schemas.write(key, value, is_tombstone) {
                Ok((key, value)) => batches.add(line.number, key.as_deref(), &value, sent).await?,
                Err(problem) => {
                    batches.send(sent).await?;
                    bail!("line {}: {problem}", line.number);
                }
            }
        }
        // Interactive input is sent line by line. A file is sent in batches.
        if lines.is_empty() {
            batches.send(sent).await?;
        }
    }
    batches.send(sent).await?;
    if without_key > WITHOUT_KEY_NAMED {
        output::warning(&format!("{without_key} lines had no separator and were sent without a key"));
    }
    Ok(())
}

fn warn_without_key(line: u64, count: u64) {
    if count <= WITHOUT_KEY_NAMED {
        output::warning(&format!("line {line} has no separator (--key-separator) and is sent without a key"));
    }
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

fn split<'a>(line: &'a [u8], separator: &[u8]) -> (Option<&'a [u8]>, &'a [u8]) {
    let at = line.windows(separator.len().max(1)).position(|window| window == separator);
    match at.and_then(|at| line.split_at_checked(at)) {
        Some((key, rest)) => (Some(key), rest.get(separator.len()..).unwrap_or_default()),
        None => (None, line),
    }
}

#[cfg(test)]
mod tests {
    use super::split;

    #[test]
    fn keys_are_split_off() {
        assert_eq!(split(b"a:b:c", b":"), (Some(&b"a"[..]), &b"b:c"[..]));
        assert_eq!(split(b"a::b", b"::"), (Some(&b"a"[..]), &b"b"[..]));
        assert_eq!(split(b":b", b":"), (Some(&b""[..]), &b"b"[..]));
        assert_eq!(split(b"ab", b":"), (None, &b"ab"[..]));
    }
}
