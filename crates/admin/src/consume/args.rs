//! The arguments of `chronik consume`.

use chronik_base::topic_name;
use chronik_client::{HttpUrl, timestamp};
use chronik_records::RecordPart;
use clap::Args;
use regex::Regex;

use super::bound::RangeBound;
use super::format::OutputFormat;
use crate::arg_parsers::{self, Separator};
use crate::connect::ConnectArgs;
use crate::schema::{record_part, registry_url};

const EXAMPLES: &str = r"Prints the existing records and exits; with --follow it runs until interrupted. It does not join a group or
commit offsets, unless --group or --share-group is given.

Examples:
  chronik consume orders
  chronik consume orders payments --from latest --follow --format '%t %k %v\n'
  chronik consume orders --from -10                              (the last ten offsets of each partition)
  chronik consume orders --partition 3 --from 1200 --max 10 --json
  chronik consume orders --from 2026-01-31T12:00:00Z --until 2026-01-31T13:00:00Z
  chronik consume orders --format json > orders.jsonl            (`chronik produce --format json` restores it)
  chronik consume orders --schema                                (Avro, Protobuf and JSON Schema, as JSON)
  chronik consume orders --group billing                         (continues after the last run)
  chronik consume jobs --share-group workers --follow            (each record goes to one of the group's members)
  chronik consume jobs --share-group workers -f --exec ./job.sh  (a worker that loses no record)

Fields of --format:
  %t, %p, %o     topic, partition, offset
  %k, %v or %s   key, value; add {hex} or {base64}, or {int} or {float} for a big-endian number
  %K, %V or %S   their lengths, -1 for null; %R is the value's length as four big-endian bytes
  %T or %d       timestamp in milliseconds; %T{iso} is the date and time in UTC
  %h, %H         headers as NAME=VALUE,... and their count; %h{%k: %v\n} formats each header
  %i             the record's number in the output, from 1
  Escapes are \n, \r, \t, \xNN, \\, %%, %{ and %}. No line break is added.

--schema decodes values that reference a registered schema, in a prefix or in a header.
Other values are printed unchanged.";

/// Arguments of `chronik consume`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct ConsumeArgs {
    /// The topics
    #[arg(value_name = "TOPIC", value_parser = topic, required_unless_present = "regex")]
    pub(super) topics: Vec<String>,
    /// Also read the existing topics whose whole name matches this regular expression, except internal topics
    #[arg(long, short, value_name = "PATTERN", value_parser = whole_name)]
    pub(super) regex: Option<Regex>,
    #[command(flatten)]
    pub(crate) cluster: ConnectArgs,
    /// Only these partitions
    #[arg(long, short, value_name = "N[,...]", value_delimiter = ',', value_parser = arg_parsers::number::<i32>)]
    pub(super) partition: Vec<i32>,
    /// Start position: earliest, latest, an offset, -N for the last N offsets, a time such as 2026-01-31T12:00:00Z or
    /// 1h (ago), or @MILLISECONDS since the Unix epoch. Transaction markers also take offsets. A time only selects the
    /// offset of the first record at or after it, so older records can follow. A group's committed offsets take
    /// precedence [default: earliest]
    #[arg(long, value_name = "POSITION", value_parser = RangeBound::parse)]
    pub(super) from: Option<RangeBound>,
    /// End position in each partition, which is not printed, in the forms of --from. A time only selects an offset, and
    /// does not filter records. With --follow, wait for it
    #[arg(long, value_name = "POSITION", value_parser = RangeBound::parse)]
    pub(super) until: Option<RangeBound>,
    /// Join this consumer group, read the partitions that it assigns, and commit the records that were printed
    #[arg(long, short, value_name = "GROUP", value_parser = arg_parsers::group, conflicts_with = "partition")]
    pub(super) group: Option<String>,
    /// Join this share group, and acknowledge each record after printing it. Without --follow, exit after a second
    /// without records
    #[arg(long, value_name = "GROUP", value_parser = arg_parsers::group)]
    #[arg(conflicts_with_all = ["partition", "from", "until", "uncommitted", "group", "regex"])]
    pub(super) share_group: Option<String>,
    /// Run this shell command for each record, which it gets on stdin. Exit code 0 accepts the record, 65 rejects it, and
    /// any other releases it for a retry
    #[arg(long, value_name = "COMMAND", requires = "share_group")]
    #[arg(conflicts_with_all = ["partition", "from", "until", "uncommitted", "group", "regex"])]
    pub(crate) exec: Option<String>,
    /// Wait for new records at the end of the log
    #[arg(long, short)]
    pub(crate) follow: bool,
    /// Exit after this many records
    #[arg(long, short = 'n', value_name = "N", value_parser = arg_parsers::number::<u64>)]
    pub(crate) max: Option<u64>,
    /// Include records of open and aborted transactions (read_uncommitted)
    #[arg(long)]
    pub(super) uncommitted: bool,
    /// Print each record's key before its value, separated by a tab
    #[arg(long)]
    pub(super) keys: bool,
    /// Print each record's key before its value, with this separator; supports \t, \xNN and \\ like `chronik produce`
    #[arg(long, short = 'K', value_name = "TEXT", value_parser = arg_parsers::separator, conflicts_with = "keys")]
    pub(super) key_separator: Option<Separator>,
    /// json, which is lossless and the same as --json, or a format string such as '%p %o %k %v\n'
    #[arg(long, value_parser = OutputFormat::parse, conflicts_with_all = ["keys", "key_separator"])]
    #[arg(allow_hyphen_values = true)]
    pub(super) format: Option<OutputFormat>,
    /// Print this text for a null key or value, instead of nothing
    #[arg(long, value_name = "TEXT")]
    pub(super) null: Option<String>,
    /// Decode schema-encoded data and print it as JSON: keys and values, or only one of them
    #[arg(long, value_name = "PARTS", num_args = 0..=1, require_equals = true, value_delimiter = ',')]
    #[arg(value_parser = record_part(), default_missing_values = ["key", "value"])]
    pub(super) schema: Vec<RecordPart>,
    /// Schema registry URL, if not the cluster's built-in registry
    #[arg(long, value_name = "URL[,...]", value_delimiter = ',', value_parser = registry_url)]
    #[arg(requires = "schema")]
    pub(super) schema_registry: Vec<HttpUrl>,
    /// `--timeout-ms` of `kafka-console-consumer`.
    #[arg(skip)]
    pub(crate) idle_timeout: Option<std::time::Duration>,
}

impl ConsumeArgs {
    pub(super) fn start(&self) -> RangeBound {
        self.from.unwrap_or(RangeBound::Earliest)
    }

    /// Returns whether to wait for new records, which ends at the time of `--until`.
    pub(super) fn follows(&self) -> bool {
        self.follow && !matches!(self.until, Some(RangeBound::Time(time)) if time <= timestamp::now_ms())
    }

    /// Returns whether only committed records are read, which `--uncommitted` or `isolation.level` can turn off.
    pub(super) fn is_read_committed(&self) -> anyhow::Result<bool> {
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

    /// Returns a conflict between flags that depends on their values.
    pub(super) fn conflict(&self) -> Option<&'static str> {
        let is_json = self.cluster.json || matches!(self.format, Some(OutputFormat::Json));
        if self.share_group.is_some() && self.topics.len() > 1 {
            Some("--share-group reads one topic: run one command for each")
        } else if self.until.is_some_and(|until| until.is_before(self.start())) {
            Some(
                "--until is before --from: swap them. A duration means that long ago, as in --from 2h --until 1h",
            )
        } else if is_json && (self.null.is_some() || matches!(self.format, Some(OutputFormat::Text(_)))) {
            Some("JSON output cannot be combined with --null or a format string: remove one of them")
        } else {
            None
        }
    }
}

fn topic(text: &str) -> Result<String, String> {
    topic_name(text).map_err(|problem| match text {
        _ if text.contains('%') => {
            format!("{problem}; a format string needs --format, and -f means --follow")
        }
        _ if text.contains(['*', '^']) => format!("{problem}; a pattern needs --regex"),
        _ => problem,
    })
}

fn whole_name(pattern: &str) -> Result<Regex, regex::Error> {
    // The error must show the pattern as it was typed.
    Regex::new(pattern).and_then(|_| Regex::new(&format!("^(?:{pattern})$")))
}
