//! Command-line arguments. Result files record them under `settings`.

use crate::message::{KeySpec, PayloadSpec, SizeSpec};
use crate::producers::Pace;
use crate::security::{SecurityArgs, is_secret};
use crate::units::{Bytes, Span, count, key_value, rate, servers};
use anyhow::{Result, bail};
use chronik_base::topic_name;
use clap::{Args, Parser, Subcommand, ValueEnum};
use serde::{Serialize, Serializer};
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

/// `cargo xtask bench` reads the profile, and rejects a debug build.
const LONG_VERSION: &str = if cfg!(debug_assertions) {
    concat!(env!("CARGO_PKG_VERSION"), "\nprofile: debug")
} else {
    concat!(env!("CARGO_PKG_VERSION"), "\nprofile: release")
};

#[derive(Parser)]
#[command(
    name = "chronik-bench",
    version,
    long_version = LONG_VERSION,
    about = "Load generator for Kafka-compatible brokers",
    after_help = "Examples:\n  \
        chronik-bench produce\n  \
        chronik-bench produce --rate 2000 --acks all --duration 10s --warmup 2s --json\n  \
        chronik-bench produce --queue --linger 5ms --compression lz4 --payload ratio:4 --verify\n  \
        chronik-bench consume --messages 1000000 --consumers 3\n  \
        chronik-bench e2e --rate 5000 --acks all\n  \
        chronik-bench mixed --share 1=70 --share all=30 --consumers 2\n  \
        chronik-bench saturate --acks all --p99-limit 10ms\n  \
        chronik-bench replay --batch-size 256KiB --compression lz4 --server-pids 1234\n  \
        chronik-bench connect --ca certs/ca.pem --rate 1000\n\n\
        Exit code: 0 on success; 1 when messages were lost, corrupt or failed; 2 when the load could not run."
)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Subcommand)]
pub enum Command {
    /// Produces in a closed loop, at a fixed rate, or as fast as the client's queue accepts.
    Produce(ProduceArgs),
    /// Consumes from the start or the tail of a topic, and verifies the messages.
    Consume(ConsumeArgs),
    /// Measures end-to-end latency at a fixed rate, from the scheduled send time to receipt.
    E2e(E2eArgs),
    /// Produces with several acks values and consumes at the same time, and reports each separately.
    Mixed(MixedArgs),
    /// Raises the rate until p99 latency exceeds a limit, and reports the highest rate within it.
    Saturate(SaturateArgs),
    /// Sends prebuilt requests at almost no cost to the client, and reports MB/s and the broker's CPU per MB.
    Replay(crate::replay::ReplayArgs),
    /// Measures the sequential write rate of a disk, with fsync, and prints it as JSON.
    DiskRate {
        /// A directory on the disk, for temporary files of up to 4 GiB.
        directory: PathBuf,
    },
    /// Opens, authenticates and closes connections, and reports their rate and latency.
    Connect(crate::connect::ConnectArgs),
    /// Simulates the members of consumer and share groups, and prints the result as JSON.
    Groups(crate::groups::GroupsArgs),
    /// Sets or removes the produce quota of a client id.
    Quota(crate::quota::QuotaArgs),
    /// Runs a suite of loads against one broker. An interrupted suite resumes where it stopped.
    Suite(crate::suite::SuiteArgs),
    /// Compares results and reports whether a difference exceeds the noise.
    Compare(crate::compare::CompareArgs),
    /// Generates a report from results: Markdown, charts and an HTML page.
    Report(crate::report_page::ReportArgs),
    /// Fills a topic with a given number of messages, and keeps the topic.
    Fill(FillArgs),
    /// Waits for a starting broker, and prints when its first write was acknowledged.
    FirstWrite(FirstWriteArgs),
}

/// The cluster and topic of a load.
#[derive(Args, Serialize, Clone)]
#[serde(rename_all = "kebab-case")]
pub struct Target {
    /// Broker addresses, HOST:PORT[,…].
    #[arg(long, visible_alias = "bootstrap", default_value = "localhost:9092", value_name = "ADDRESSES", value_parser = servers)]
    pub bootstrap_server: String,
    #[command(flatten)]
    #[serde(flatten)]
    pub security: SecurityArgs,
    /// Topic to use. It is created for the run and deleted afterwards.
    #[arg(long, default_value = "chronik-bench", value_parser = topic_name)]
    pub topic: String,
    /// Number of partitions (ignored for an existing topic).
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(i32).range(1..=1_000_000))]
    pub partitions: i32,
    /// Replication factor of the topic.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(i32).range(1..=32767))]
    pub replication_factor: i32,
    /// A topic config, such as min.insync.replicas=2.
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_value)]
    #[serde(serialize_with = "as_map")]
    pub topic_config: Vec<(String, String)>,
    /// Uses an existing topic, which is never deleted.
    #[arg(long, conflicts_with_all = ["topic_config", "keep_topic"])]
    pub use_existing: bool,
    /// Keeps the topic after the run.
    #[arg(long)]
    pub keep_topic: bool,
    /// Any librdkafka property. Overrides the other options.
    #[arg(short = 'X', value_name = "KEY=VALUE", value_parser = key_value)]
    #[serde(serialize_with = "as_map_without_secrets", rename = "X")]
    pub settings: Vec<(String, String)>,
}

/// Monitoring and output options.
#[derive(Args, Serialize, Clone)]
#[serde(rename_all = "kebab-case")]
pub struct Output {
    /// Local server processes whose CPU, memory, disk writes and context switches are reported.
    #[arg(long, visible_alias = "pid", value_delimiter = ',', value_name = "PIDS")]
    pub server_pids: Vec<u32>,
    /// Prometheus metrics of a server, such as http://localhost:9092/metrics.
    #[arg(long, value_name = "URL")]
    pub server_metrics: Vec<String>,
    /// Prints JSON on a terminal too. Piped output is always JSON.
    #[arg(long)]
    pub json: bool,
    /// Also writes the result to a file.
    #[arg(long, value_name = "FILE")]
    pub output: Option<PathBuf>,
    /// Writes the histogram of each second as an interval log (HdrHistogram 1.3).
    #[arg(long, value_name = "FILE")]
    pub hlog: Option<PathBuf>,
    /// A name for the run, for reports.
    #[arg(long)]
    pub label: Option<String>,
    /// The highest rate that this tool has reached with these settings on any broker, in msg/s.
    #[arg(long, value_name = "RATE", value_parser = rate)]
    pub generator_ceiling: Option<f64>,
    /// Directory in which fsync latency is measured before the run.
    #[arg(long, value_name = "FOLDER", default_value = ".")]
    pub disk_probe: PathBuf,
    /// Skips the fsync measurement.
    #[arg(long)]
    pub no_disk_probe: bool,
}

/// Message content options.
#[derive(Args, Serialize, Clone)]
#[serde(rename_all = "kebab-case")]
pub struct Content {
    /// Value size in bytes: 256, 1KiB, uniform:64..1KiB, or 64=3,16KiB=1 with weights.
    #[arg(long, default_value = "256", value_name = "SIZE")]
    pub message_size: SizeSpec,
    /// Key distribution: none, uniform:COUNT, zipf:COUNT or zipf:COUNT:EXPONENT.
    #[arg(long, default_value = "none")]
    pub keys: KeySpec,
    /// random (incompressible), ratio:NUMBER (compressible by that factor), or file:PATH (one line per
    /// message).
    #[arg(long, default_value = "random")]
    pub payload: PayloadSpec,
    /// Compression codec.
    #[arg(long, value_enum, default_value_t = Compression::None)]
    pub compression: Compression,
}

/// Producer options.
#[derive(Args, Serialize, Clone)]
#[serde(rename_all = "kebab-case")]
pub struct Sending {
    /// Closed loop: number of messages in flight, across all clients.
    #[arg(long, default_value_t = 128, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub concurrency: u32,
    /// Number of librdkafka producers, each with its own connections.
    #[arg(long, visible_alias = "handles", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub clients: u32,
    /// How long librdkafka waits for a batch to fill.
    #[arg(long, default_value = "0s", value_name = "DURATION")]
    pub linger: Span,
    /// Maximum batch size (default: librdkafka's).
    #[arg(long, value_name = "SIZE")]
    pub batch_size: Option<Bytes>,
    /// Maximum requests in flight per connection (default: librdkafka's).
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub max_in_flight: Option<u32>,
    /// Idempotent producers (KIP-98).
    #[arg(long)]
    pub idempotent: bool,
}

/// Transaction options.
#[derive(Args, Serialize, Clone)]
#[serde(rename_all = "kebab-case")]
pub struct InTransactions {
    /// Produces in consecutive transactions. A message counts as acknowledged when its transaction commits.
    #[arg(long)]
    pub transactional: bool,
    /// Messages per transaction.
    #[arg(long, default_value_t = 100, requires = "transactional", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub transaction_size: u32,
}

impl InTransactions {
    /// Returns the transactional pace, or `None` without `--transactional`.
    pub fn pace(&self, acks: Acks) -> Result<Option<Pace>> {
        if self.transactional && acks != Acks::All {
            bail!("--transactional needs acks=all (KIP-98): add --acks all");
        }
        Ok(self.transactional.then_some(Pace::Transactions(self.transaction_size as usize)))
    }
}

/// Duration and verification options.
#[derive(Args, Serialize, Clone)]
#[serde(rename_all = "kebab-case")]
pub struct Timing {
    /// Warm-up time. Messages sent during it are not measured.
    #[arg(long, default_value = "5s", value_name = "DURATION")]
    pub warmup: Span,
    /// Duration of the measurement.
    #[arg(long, default_value = "30s", value_name = "DURATION")]
    pub duration: Span,
    /// Reads everything back at the end and compares it with what was acknowledged.
    #[arg(long)]
    pub verify: bool,
}

#[derive(Args, Serialize, Clone)]
#[serde(rename_all = "kebab-case")]
pub struct ProduceArgs {
    #[command(flatten)]
    #[serde(flatten)]
    pub target: Target,
    #[command(flatten)]
    #[serde(flatten)]
    pub content: Content,
    #[command(flatten)]
    #[serde(flatten)]
    pub sending: Sending,
    #[command(flatten)]
    #[serde(flatten)]
    pub timing: Timing,
    #[command(flatten)]
    #[serde(flatten)]
    pub output: Output,
    /// The producer's acks setting.
    #[arg(long, value_enum, default_value_t = Acks::Leader, allow_hyphen_values = true)]
    pub acks: Acks,
    /// Open loop: messages per second across all clients. Latency starts at the scheduled send time.
    #[arg(long, conflicts_with_all = ["queue", "transactional"], value_parser = rate, allow_negative_numbers = true)]
    pub rate: Option<f64>,
    /// Open loop: sends as fast as a queue of this size accepts messages.
    #[arg(long, value_name = "MESSAGES", num_args = 0..=1, default_missing_value = "100000", conflicts_with = "transactional", value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    pub queue: Option<u32>,
    #[command(flatten)]
    #[serde(flatten)]
    pub transactions: InTransactions,
}

#[derive(Args, Serialize, Clone)]
#[serde(rename_all = "kebab-case")]
pub struct ConsumeArgs {
    #[command(flatten)]
    #[serde(flatten)]
    pub target: Target,
    #[command(flatten)]
    #[serde(flatten)]
    pub content: Content,
    #[command(flatten)]
    #[serde(flatten)]
    pub readers: Readers,
    #[command(flatten)]
    #[serde(flatten)]
    pub output: Output,
    /// Where to start consuming.
    #[arg(long, value_enum, default_value_t = From::Earliest)]
    pub from: From,
    /// With --from earliest: messages that each group reads. A new topic is filled with this many.
    #[arg(long, default_value = "1M", value_parser = count)]
    pub messages: u64,
    // With --from earliest: how a new topic is filled.
    #[command(flatten)]
    #[serde(flatten)]
    pub transactions: InTransactions,
    /// With --from earliest: state of the page cache. cold requires root and a local broker.
    #[arg(long, value_enum, default_value_t = Cache::Warm)]
    pub cache: Cache,
    /// With --from tail: messages per second to produce. Without it, another client must produce.
    #[arg(long, value_parser = rate, allow_negative_numbers = true)]
    pub rate: Option<f64>,
    /// With --from tail: the producer's acks setting.
    #[arg(long, value_enum, default_value_t = Acks::Leader, allow_hyphen_values = true)]
    pub acks: Acks,
    /// With --from tail: warm-up time.
    #[arg(long, default_value = "5s", value_name = "DURATION")]
    pub warmup: Span,
    /// With --from tail: duration of the measurement.
    #[arg(long, default_value = "30s", value_name = "DURATION")]
    pub duration: Span,
    /// With --from earliest: fails if no message arrives for this long.
    #[arg(long, default_value = "30s", value_name = "DURATION", alias = "patience")]
    #[serde(rename = "patience")]
    pub timeout: Span,
}

/// Consumer options.
#[derive(Args, Serialize, Clone)]
#[serde(rename_all = "kebab-case")]
pub struct Readers {
    /// Consumers per group.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub consumers: u32,
    /// Number of consumer groups. Each reads every message.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub groups: u32,
    /// Assigns partitions manually, without the group coordinator.
    #[arg(long)]
    pub no_group: bool,
}

#[derive(Args, Serialize, Clone)]
#[serde(rename_all = "kebab-case")]
pub struct E2eArgs {
    #[command(flatten)]
    #[serde(flatten)]
    pub target: Target,
    #[command(flatten)]
    #[serde(flatten)]
    pub content: Content,
    #[command(flatten)]
    #[serde(flatten)]
    pub sending: Sending,
    #[command(flatten)]
    #[serde(flatten)]
    pub timing: Timing,
    #[command(flatten)]
    #[serde(flatten)]
    pub readers: Readers,
    #[command(flatten)]
    #[serde(flatten)]
    pub output: Output,
    /// The producer's acks setting.
    #[arg(long, value_enum, default_value_t = Acks::Leader, allow_hyphen_values = true)]
    pub acks: Acks,
    /// Messages per second.
    #[arg(long, default_value = "1000", conflicts_with = "transactional", value_parser = rate, allow_negative_numbers = true)]
    pub rate: f64,
    #[command(flatten)]
    #[serde(flatten)]
    pub transactions: InTransactions,
}

#[derive(Args, Serialize, Clone)]
#[serde(rename_all = "kebab-case")]
pub struct MixedArgs {
    #[command(flatten)]
    #[serde(flatten)]
    pub target: Target,
    #[command(flatten)]
    #[serde(flatten)]
    pub content: Content,
    #[command(flatten)]
    #[serde(flatten)]
    pub sending: Sending,
    #[command(flatten)]
    #[serde(flatten)]
    pub timing: Timing,
    #[command(flatten)]
    #[serde(flatten)]
    pub readers: Readers,
    #[command(flatten)]
    #[serde(flatten)]
    pub output: Output,
    /// An acks value and its share of the concurrency or rate: 1=70, all=30.
    #[arg(long = "share", value_name = "ACKS=PART", allow_hyphen_values = true, default_values = ["1=50", "all=50"])]
    pub shares: Vec<Share>,
    /// Open loop: messages per second across all shares.
    #[arg(long, value_parser = rate, allow_negative_numbers = true)]
    pub rate: Option<f64>,
    /// Runs without consumers.
    #[arg(long, conflicts_with_all = ["consumers", "groups", "no_group"])]
    pub no_consumers: bool,
}

#[derive(Args, Serialize, Clone)]
#[serde(rename_all = "kebab-case")]
pub struct SaturateArgs {
    #[command(flatten)]
    #[serde(flatten)]
    pub target: Target,
    #[command(flatten)]
    #[serde(flatten)]
    pub content: Content,
    #[command(flatten)]
    #[serde(flatten)]
    pub sending: Sending,
    #[command(flatten)]
    #[serde(flatten)]
    pub output: Output,
    /// The producer's acks setting.
    #[arg(long, value_enum, default_value_t = Acks::Leader, allow_hyphen_values = true)]
    pub acks: Acks,
    /// The limit for p99 latency, measured from the scheduled send time.
    #[arg(long, default_value = "10ms", value_name = "DURATION")]
    pub p99_limit: Span,
    /// The first rate, in messages per second.
    #[arg(long, default_value = "1000", value_name = "RATE", value_parser = rate)]
    pub start_rate: f64,
    /// The highest rate to try.
    #[arg(long, default_value = "2M", value_name = "RATE", value_parser = rate)]
    pub highest_rate: f64,
    /// The factor by which the rate increases until it exceeds the limit.
    #[arg(long, default_value_t = 2.0, value_name = "FACTOR")]
    pub factor: f64,
    /// Number of rates to try between the last one within the limit and the first one above it.
    #[arg(long, default_value_t = 4, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(0..=20))]
    pub refine: u32,
    /// Warm-up time of each step.
    #[arg(long, default_value = "2s", value_name = "DURATION")]
    pub warmup: Span,
    /// Measured duration of each step.
    #[arg(long, default_value = "10s", value_name = "DURATION")]
    pub duration: Span,
    /// Reads everything back at the end and compares it with what was acknowledged.
    #[arg(long)]
    pub verify: bool,
}

#[derive(Args, Clone)]
pub struct FillArgs {
    #[command(flatten)]
    pub target: Target,
    #[command(flatten)]
    pub content: Content,
    /// Messages to produce.
    #[arg(long, value_parser = count)]
    pub messages: u64,
    /// Prints JSON on a terminal too.
    #[arg(long)]
    pub json: bool,
}

#[derive(Args, Clone)]
pub struct FirstWriteArgs {
    #[command(flatten)]
    pub target: Target,
    /// Fails after this long.
    #[arg(long, default_value = "300s", value_name = "DURATION", alias = "patience")]
    pub timeout: Span,
    /// Prints JSON on a terminal too.
    #[arg(long)]
    pub json: bool,
}

/// The `acks` setting of a producer.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum, Debug)]
pub enum Acks {
    /// The broker sends no response.
    #[value(name = "0")]
    None,
    /// The leader has written the message.
    #[value(name = "1")]
    Leader,
    /// Every in-sync replica has the message.
    #[value(name = "all", alias = "-1")]
    All,
}

impl Acks {
    /// Returns the value as librdkafka and result files spell it.
    pub fn name(self) -> &'static str {
        match self {
            Acks::None => "0",
            Acks::Leader => "1",
            Acks::All => "all",
        }
    }
}

impl Serialize for Acks {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

/// Compression codec.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Compression {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl Compression {
    /// Returns the value as librdkafka spells it.
    pub fn name(self) -> &'static str {
        match self {
            Compression::None => "none",
            Compression::Gzip => "gzip",
            Compression::Snappy => "snappy",
            Compression::Lz4 => "lz4",
            Compression::Zstd => "zstd",
        }
    }
}

/// Where to start consuming.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum From {
    /// The earliest message.
    Earliest,
    /// New messages only.
    Tail,
}

/// The state of the page cache.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Cache {
    /// Leave the page cache as it is.
    Warm,
    /// Drop the page cache first.
    Cold,
    /// One cold pass, then one warm pass.
    Both,
}

/// An `acks` value and its share of the load.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Share {
    /// The `acks` value.
    pub acks: Acks,
    /// The weight, relative to the other shares.
    pub part: u32,
}

impl FromStr for Share {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("\"{text}\" is not ACKS=PART, such as 1=70 or all=30");
        let (acks, part) = text.split_once('=').ok_or_else(wrong)?;
        let acks = match acks {
            "1" => Acks::Leader,
            "all" | "-1" => Acks::All,
            "0" => Acks::None,
            _ => return Err(wrong()),
        };
        match part.parse() {
            Ok(part) if (1..=1_000_000).contains(&part) => Ok(Share { acks, part }),
            _ => Err(format!("\"{text}\": the part must be an integer between 1 and 1,000,000")),
        }
    }
}

impl fmt::Display for Share {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}={}", self.acks.name(), self.part)
    }
}

impl Serialize for Share {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

fn as_map<S: Serializer>(pairs: &[(String, String)], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(pairs.iter().map(|(key, value)| (key, value)))
}

/// Redacts secrets, because result files are shared.
fn as_map_without_secrets<S: Serializer>(
    pairs: &[(String, String)],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_map(pairs.iter().map(|(key, value)| {
        let shown = if is_secret(key) { "(not shown)" } else { value.as_str() };
        (key, shown)
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn defaults_are_stable() {
        let Command::Produce(args) = Cli::parse_from(["chronik-bench", "produce"]).command else { panic!() };
        let settings = serde_json::to_value(&args).unwrap();
        for (name, value) in [
            ("message-size", "256"),
            ("concurrency", "128"),
            ("duration", "\"30s\""),
            ("warmup", "\"5s\""),
            ("acks", "\"1\""),
            ("topic", "\"chronik-bench\""),
            ("bootstrap-server", "\"localhost:9092\""),
            ("linger", "\"0s\""),
        ] {
            assert_eq!(settings[name].to_string(), value, "{name}");
        }
    }

    #[test]
    fn invalid_combinations_are_rejected() {
        let refused = |args: &[&str]| {
            let all = ["chronik-bench", "produce"].iter().chain(args);
            Cli::try_parse_from(all).is_err()
        };
        assert!(refused(&["--rate", "5", "--queue"]));
        assert!(refused(&["--rate", "5", "--transactional"]));
        assert!(refused(&["--transaction-size", "5"]));
        assert!(refused(&["--use-existing", "--topic-config", "a=b"]));
        assert!(refused(&["--acks", "2"]));
        assert!(refused(&["--duration", "soon"]));
        assert!(!refused(&["--acks", "-1", "--queue", "500"]));
    }
}
