//! The arguments of `chronik produce`.

use std::path::PathBuf;

use anyhow::{Context, bail};
use chronik_base::topic_name;
use chronik_records::Compression;
use clap::{Args, ValueEnum};

use super::record::InputRecord;
use crate::arg_parsers::{self, Separator};
use crate::connect::ConnectArgs;
use crate::schema::SchemaArgs;

const EXAMPLES: &str = "Each line of standard input, without its line ending, becomes a record value. Windows files are decoded: \\r\\n ends
a line, a byte-order mark is stripped, and UTF-16 is converted to UTF-8; --raw sends the bytes unchanged.
With a value schema, blank lines are skipped.

With --format json, each line is a whole record, as `chronik consume --format json` prints it. This keeps keys,
headers, timestamps, tombstones, line breaks and binary data.

Examples:
  echo hello | chronik produce greetings
  chronik produce orders --key-separator : < orders.txt          (lines are KEY:VALUE)
  chronik produce orders --format csv --key-column id --json-columns price,paid < orders.csv
  chronik produce orders --format json-array < orders.json
  chronik consume orders --format json | chronik produce copy --format json --keep-partitions
  chronik produce images --key logo --file logo.png              (the whole file is one record)
  echo | chronik produce users --key alice --null-when-empty     (a tombstone)
  chronik produce logs --compression zstd --acks 1 --header host=web1 < access.log
  chronik produce orders --value-schema-file order.avsc < orders.jsonl   (lines are JSON, sent as Avro)
  chronik produce orders --value-schema-file order.proto --value-schema-reference geo/to.proto < orders.jsonl";

/// Arguments of `chronik produce`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct ProduceArgs {
    /// The topic; it is created if the broker auto-creates topics
    #[arg(value_parser = topic_name)]
    pub(super) topic: String,
    #[command(flatten)]
    pub(crate) cluster: ConnectArgs,
    /// The partition [default: by key; records without a key start in partition 0 in every run, and move to the next
    /// partition after each batch]
    #[arg(long, short, value_name = "N", value_parser = arg_parsers::number::<i32>)]
    pub(super) partition: Option<i32>,
    /// The key of every record
    #[arg(long, short, conflicts_with = "key_separator", group = "keys")]
    pub(super) key: Option<String>,
    /// Separator between key and value, with the escapes \t, \xNN and \\; a line without it is sent without a key, with
    /// a warning
    #[arg(long, short = 'K', value_name = "TEXT", value_parser = arg_parsers::separator, group = "keys")]
    pub(super) key_separator: Option<Separator>,
    /// The input's format [default: lines, with a warning if it looks like another]
    #[arg(long, value_name = "FORMAT")]
    pub(super) format: Option<InputFormat>,
    /// The column of a table, or the field of an array's objects, that is also the key
    #[arg(long, value_name = "NAME", group = "keys", requires = "format")]
    pub(super) key_column: Option<String>,
    /// The character between columns, with the escapes \t and \xNN [default: a tab for tsv; otherwise the comma,
    /// semicolon, tab or | that the header has]
    #[arg(long, value_name = "CHARACTER", value_parser = column_separator, requires = "format")]
    pub(super) column_separator: Option<u8>,
    /// Columns whose cells are JSON, such as numbers [default: the schema decides; without one, all cells are strings]
    #[arg(long, value_name = "NAME[,...]", value_delimiter = ',', requires = "format")]
    pub(super) json_columns: Vec<String>,
    /// Read the quotes in a table as ordinary characters
    #[arg(long, requires = "format")]
    pub(super) literal_quotes: bool,
    /// Send each record to the partition that its JSON line names
    #[arg(long, requires = "format")]
    #[arg(conflicts_with_all = ["partition", "key", "key_separator", "file", "null_when_empty", "raw"])]
    pub(super) keep_partitions: bool,
    /// The timestamp of every record: now, a time such as 2026-01-31T12:00:00Z or 1h (ago), or milliseconds since the
    /// Unix epoch [default: that of the JSON line, otherwise the time of sending]
    #[arg(long, value_name = "TIME", value_parser = record_time)]
    pub(super) timestamp: Option<RecordTime>,
    /// Send each of these files unchanged as one record, instead of reading lines; - is standard input
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = ["key_separator", "format"])]
    pub(super) file: Vec<PathBuf>,
    /// A header to add to every record
    #[arg(long, short = 'H', value_name = "NAME=VALUE", value_parser = arg_parsers::header)]
    pub(super) header: Vec<(String, String)>,
    /// Send an empty line, or an empty value after a key, as a tombstone (a null value); in a table, send empty text as
    /// null
    #[arg(long, short = 'Z')]
    pub(super) null_when_empty: bool,
    /// Send each line's bytes unchanged: keep a trailing carriage return, a byte-order mark and UTF-16
    #[arg(long)]
    pub(super) raw: bool,
    #[command(flatten)]
    pub(super) schema: SchemaArgs,
    /// none, gzip, snappy, lz4 or zstd [default: compression.type in --command-config, otherwise none]
    #[arg(long, short = 'z', value_name = "CODEC")]
    pub(super) compression: Option<Compression>,
    /// Required acknowledgements: all or -1 (all in-sync replicas), 1 (the leader) or 0 (none) [default: acks in
    /// --command-config, otherwise all]
    #[arg(long, value_parser = ["all", "-1", "1", "0"])]
    pub(super) acks: Option<String>,
}

/// A value of `--format`.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum InputFormat {
    /// Each line is a value
    Lines,
    /// Each line is a JSON object with a value, and optionally a key, headers and a timestamp
    Json,
    /// Each element of a JSON array is a value
    JsonArray,
    /// Each row after the header becomes a JSON object
    Csv,
    /// The same, with tabs
    Tsv,
    /// The lines of `kcat -J`
    Kcat,
}

fn column_separator(text: &str) -> Result<u8, String> {
    match arg_parsers::separator(text)?.0[..] {
        [byte] if byte.is_ascii() && !b"\"\r".contains(&byte) => Ok(byte),
        _ => Err("expected one ASCII character other than a quote, such as ; or \\t".to_owned()),
    }
}

/// A value of `--timestamp`.
#[derive(Clone, Copy)]
pub(super) enum RecordTime {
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
    /// Returns whether each line has a record's key and headers too.
    pub(super) fn has_whole_records(&self) -> bool {
        matches!(self.format, Some(InputFormat::Json | InputFormat::Kcat))
    }

    /// Rejects the flags that do not apply to the format. The parser cannot make them depend on its value.
    pub(super) fn check_flags(&self) -> Result<(), String> {
        use InputFormat::*;
        let format = self.format.unwrap_or(Lines);
        let flags: [(&str, bool, &[InputFormat]); 9] = [
            ("--key", self.key.is_some(), &[Lines, JsonArray, Csv, Tsv]),
            ("--key-separator", self.key_separator.is_some(), &[Lines]),
            ("--raw", self.raw, &[Lines]),
            ("--null-when-empty", self.null_when_empty, &[Lines, Csv, Tsv]),
            ("--keep-partitions", self.keep_partitions, &[Json, Kcat]),
            ("--key-column", self.key_column.is_some(), &[JsonArray, Csv, Tsv]),
            ("--column-separator", self.column_separator.is_some(), &[Csv, Tsv]),
            ("--json-columns", !self.json_columns.is_empty(), &[Csv, Tsv]),
            ("--literal-quotes", self.literal_quotes, &[Csv, Tsv]),
        ];
        if let Some((flag, ..)) =
            flags.iter().find(|(_, is_set, formats)| *is_set && !formats.contains(&format))
        {
            let name =
                format.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned());
            return Err(format!("{flag} cannot be used with --format {name}"));
        }
        let has_keys = self.key.is_some() || self.key_separator.is_some() || self.key_column.is_some();
        if self.schema.has_key_schema() && !has_keys && !self.has_whole_records() {
            return Err("a key schema needs keys: add --key, --key-separator, --key-column or --format json"
                .to_owned());
        }
        Ok(())
    }

    /// Returns the record for a line of text or a file.
    pub(super) fn record(&self, key: Option<&[u8]>, value: Vec<u8>) -> InputRecord {
        InputRecord {
            key: key.or(self.key.as_deref().map(str::as_bytes)).map(<[u8]>::to_vec),
            value: (!value.is_empty() || !self.null_when_empty).then_some(value),
            ..InputRecord::default()
        }
    }

    /// Names the lines or files with these numbers, which start at 1.
    pub(super) fn source(&self, first: u64, last: u64) -> String {
        let unit = match self.format {
            Some(InputFormat::JsonArray) => "element",
            _ if self.file.is_empty() => "line",
            _ => "file",
        };
        let name = |number: u64| match self.file.get((number as usize).saturating_sub(1)) {
            Some(path) => path.display().to_string(),
            None => number.to_string(),
        };
        match first == last {
            true => format!("{unit} {}", name(first)),
            false => format!("one of the {unit}s {} to {}", name(first), name(last)),
        }
    }

    pub(super) fn acks(&self) -> anyhow::Result<i16> {
        match self.acks.as_deref().or(self.cluster.settings()?.acks.as_deref()) {
            None | Some("all" | "-1") => Ok(-1),
            Some("1") => Ok(1),
            Some("0") => Ok(0),
            Some(other) => bail!("acks = {other} in --command-config: use all, 1 or 0"),
        }
    }

    pub(super) fn compression(&self) -> anyhow::Result<Compression> {
        match (self.compression, &self.cluster.settings()?.compression) {
            (Some(compression), _) => Ok(compression),
            (None, Some(name)) => name.parse().context("compression.type in --command-config"),
            (None, None) => Ok(Compression::None),
        }
    }
}
