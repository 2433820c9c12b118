//! `replay`: measures a broker apart from its client, with requests that are built once and sent repeatedly.
//!
//! This command does not use librdkafka, whose cost per record would limit the rate.

mod batches;
mod connection;
mod device;
mod disk;
mod fetch;
mod interval;
mod load;
mod phases;
mod produce;
mod report;
mod schedule;
mod tail;
mod topic;

use crate::args::{Acks, Compression, Target};
use crate::procfs::Watch;
use crate::units::{Bytes, Span};
use crate::{interrupt, print, server, session};
use anyhow::{Result, bail, ensure};
use batches::EventBatches;
use chronik_client::{Client, ClientError, ClientOptions};
use clap::Args;
use connection::Connector;
use device::DeviceCounters;
use phases::Replay;
use report::{ReplayOutput, ReplayResult};
use serde::Serialize;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How long the broker may go without responding.
const TIMEOUT: Duration = Duration::from_secs(30);
const BATCH_SIZE_MIN: Bytes = Bytes(512);
const BATCH_SIZE_MAX: Bytes = Bytes(16 << 20);
const FETCH_SIZE_MAX: Bytes = Bytes(64 << 30);
const REQUEST_SIZE_MAX: Bytes = Bytes(64 << 20);
const RATE_MAX: Bytes = Bytes(16 << 30);

/// Arguments of `replay`.
#[derive(Args, Serialize, Clone)]
#[serde(rename_all = "kebab-case")]
#[command(mut_arg("settings", |arg| arg.hide(true)))]
#[command(mut_arg("ca", |arg| arg.help("Enables TLS and trusts this CA certificate")))]
pub struct ReplayArgs {
    #[command(flatten)]
    #[serde(flatten)]
    target: Target,
    /// Size of a batch before compression, from 512 bytes to 16MiB.
    #[arg(long, default_value = "16KiB", value_name = "SIZE")]
    batch_size: Bytes,
    /// Compression codec.
    #[arg(long, value_enum, default_value_t = Compression::None)]
    compression: Compression,
    /// The acks setting: 1 or all.
    #[arg(long, value_enum, default_value_t = Acks::All, allow_hyphen_values = true, hide_possible_values = true)]
    acks: Acks,
    /// Connections to each partition leader. With --fetch, at most one per partition is used.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    connections: u32,
    /// Produce requests in flight per connection.
    #[arg(long, default_value_t = 16, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    max_in_flight: u32,
    /// Batches in a request, each for another random partition of the leader, as from a producer with keys.
    #[arg(long, default_value_t = 1, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    partitions_per_request: u32,
    /// Produces this much per second before compression, such as 30MB. Latency starts at the scheduled send time.
    #[arg(long, value_name = "SIZE", conflicts_with = "fetch")]
    rate: Option<Bytes>,
    /// Consumer groups that follow the producers and commit their offsets.
    #[arg(long, default_value_t = 0, conflicts_with = "fetch", value_parser = clap::value_parser!(u32).range(0..=1_000))]
    groups: u32,
    /// Connections to each partition leader, for each group and for the backlog. At most one per partition is used.
    #[arg(long, default_value_t = 1, conflicts_with = "fetch", value_parser = clap::value_parser!(u32).range(1..=1_000))]
    consumers: u32,
    /// How often each consumer of a group commits.
    #[arg(long, default_value = "1s", value_name = "DURATION", requires = "groups")]
    commit_interval: Span,
    /// Produces this much first, and reads it beside the producers. The measurement ends early once it is drained.
    #[arg(long, value_name = "SIZE", conflicts_with = "fetch")]
    backlog: Option<Bytes>,
    /// Produces the backlog with one batch of this size per request (default: the requests of the load).
    #[arg(long, value_name = "SIZE", requires = "backlog")]
    backlog_batch_size: Option<Bytes>,
    /// Empties this machine's page cache before the backlog is read. Requires root.
    #[arg(long, requires = "backlog")]
    drop_caches: bool,
    /// Reports the bytes, writes and flushes of the block device that holds this directory, including a final sync.
    #[arg(long, value_name = "DIR", conflicts_with = "fetch")]
    device: Option<PathBuf>,
    /// Also reports throughput and latency for every interval of this length.
    #[arg(long, value_name = "DURATION", conflicts_with = "fetch")]
    series: Option<Span>,
    /// Measures Fetch: produces this much before compression, reads it once, and then reads it repeatedly.
    #[arg(long, value_name = "SIZE", num_args = 0..=1, default_missing_value = "256MiB")]
    fetch: Option<Bytes>,
    /// With --fetch: measures producing the data and reading it for the first time, instead of the repeated reads.
    #[arg(long, requires = "fetch", conflicts_with_all = ["warmup", "duration", "disk_rate"])]
    once: bool,
    /// Warm-up time.
    #[arg(long, default_value = "2s", value_name = "DURATION")]
    warmup: Span,
    /// Duration of the measurement.
    #[arg(long, default_value = "10s", value_name = "DURATION")]
    duration: Span,
    /// Local server processes whose CPU time and disk writes are reported.
    #[arg(long, visible_alias = "pid", value_delimiter = ',', value_name = "PIDS")]
    server_pids: Vec<u32>,
    /// Measures the sequential write rate of the disk in this directory, before the load.
    #[arg(long, value_name = "DIR")]
    disk_rate: Option<PathBuf>,
    /// Prints JSON on a terminal too. Piped output is always JSON.
    #[arg(long)]
    json: bool,
}

impl ReplayArgs {
    fn check(&self) -> Result<()> {
        session::check_duration(self.duration.0)?;
        let (batch_size, per_request) = (self.batch_size, self.partitions_per_request);
        let request_size = Bytes(batch_size.0.saturating_mul(per_request as usize));
        let backlog_min = self.backlog_batch_size.unwrap_or(batch_size);
        for (option, size, min, reason, max) in [
            ("--batch-size", Some(batch_size), BATCH_SIZE_MIN, "", BATCH_SIZE_MAX),
            ("--backlog-batch-size", self.backlog_batch_size, BATCH_SIZE_MIN, "", BATCH_SIZE_MAX),
            ("--fetch", self.fetch, batch_size, " (--batch-size)", FETCH_SIZE_MAX),
            ("--backlog", self.backlog, backlog_min, " (one batch)", FETCH_SIZE_MAX),
            ("--rate", self.rate, request_size, " (one request per second)", RATE_MAX),
        ] {
            if let Some(size) = size.filter(|size| !(min..=max).contains(size)) {
                bail!("{option} {size}: must be between {min}{reason} and {max}");
            }
        }
        ensure!(
            self.target.use_existing || per_request <= self.target.partitions.unsigned_abs(),
            "--partitions-per-request {per_request}: the topic has {} partitions; raise --partitions",
            self.target.partitions
        );
        ensure!(
            request_size <= REQUEST_SIZE_MAX,
            "--partitions-per-request {per_request}: a request of {request_size} exceeds {REQUEST_SIZE_MAX}; \
             lower it or --batch-size"
        );
        if let Some(step) = self.series.filter(|step| !(load::TICK..=self.duration.0).contains(&step.0)) {
            bail!("--series {step}: must be between {:?} and --duration ({})", load::TICK, self.duration);
        }
        self.device.as_deref().map(DeviceCounters::read).transpose()?;
        ensure!(self.acks != Acks::None, "--acks 0: replay counts and checks responses; use 1 or all");
        if let Some((key, _)) = self.target.settings.first() {
            bail!(
                "-X {key}: replay does not use librdkafka; use its flags, or --command-config for security"
            );
        }
        // This also reports a wrong process id before the topic is created.
        Watch::start(&self.server_pids).map(drop)
    }
}

/// Runs the load. Returns false if the broker rejected a request.
pub fn run(args: &ReplayArgs) -> Result<bool> {
    args.check()?;
    interrupt::listen();
    let settings = args.target.security.settings()?;
    let security = settings.load()?;
    let served = server::probe(&args.target.bootstrap_server, &security)?;
    let connector = Connector::new(&settings, served.api_versions)?;
    let batches = EventBatches::build(args.batch_size.0, args.compression)?;
    let disk = args.disk_rate.as_deref().map(disk::measure).transpose()?;
    let options =
        ClientOptions { bootstrap: args.target.bootstrap_server.clone(), ..server::options(&security) };
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let client = runtime.block_on(Client::connect(options))?;
    let is_created = runtime.block_on(topic::create(&client, &args.target))?;
    let measured =
        runtime.block_on(Replay { args, client: &client, connector: &connector, batches: &batches }.run());
    runtime.block_on(tail::delete_groups(&client, args));
    if is_created
        && !args.target.keep_topic
        && let Err(error) = runtime.block_on(topic::delete(&client, &args.target))
    {
        print::note(format_args!("chronik-bench: {error:#}"));
    }
    let result = match measured {
        Ok(ReplayOutput::Timed(result)) => ReplayOutput::Timed(Box::new(ReplayResult { disk, ..*result })),
        Ok(single_pass) => single_pass,
        Err(error) if error.is::<Rejected>() => {
            print::note(format_args!("chronik-bench: {error:#}"));
            return Ok(false);
        }
        Err(error) => return Err(error),
    };
    if args.json || !std::io::stdout().is_terminal() {
        print::json(&result)?;
    } else {
        print::line(result.table());
    }
    Ok(true)
}

/// Measures only the disk.
pub fn print_disk_rate(directory: &Path) -> Result<bool> {
    print::json(&disk::measure(directory)?).map(|()| true)
}

/// The broker responded with an error code, or with the wrong records.
#[derive(Debug)]
struct Rejected(String);

impl Rejected {
    fn check(code: i16, message: Option<&str>, what: impl FnOnce() -> String) -> Result<(), Self> {
        ClientError::check(code, message, what).map_err(|error| {
            Self(match error.code() {
                Some(chronik_base::ErrorCode::MessageTooLarge) => {
                    format!("{error}; lower --batch-size, or raise max.message.bytes with --topic-config")
                }
                Some(chronik_base::ErrorCode::OffsetOutOfRange) => {
                    format!("{error}; if retention deleted unread records, raise it with --topic-config")
                }
                Some(chronik_base::ErrorCode::NotLeaderOrFollower) => {
                    format!(
                        "{error}; replay does not follow a leader change, so repeat it on a stable cluster"
                    )
                }
                _ => error.to_string(),
            })
        })
    }
}

impl std::fmt::Display for Rejected {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&self.0)
    }
}

impl std::error::Error for Rejected {}

#[cfg(test)]
mod tests {
    use crate::args::{Cli, Command};
    use clap::Parser;

    #[test]
    fn an_argument_out_of_bounds_is_named_with_its_value() {
        let check = |options: &str| {
            let line = ["chronik-bench", "replay"].into_iter().chain(options.split_whitespace());
            let Command::Replay(args) = Cli::parse_from(line).command else { panic!() };
            args.check().map_err(|error| format!("{error:#}"))
        };
        assert_eq!(check("--fetch --batch-size 16MiB --acks 1"), Ok(()));
        for wrong in [
            "--batch-size 511",
            "--batch-size 17MiB",
            "--fetch 1KiB",
            "--acks 0",
            "--duration 0s",
            "--rate 30",
            "--backlog 1KiB",
            "--partitions-per-request 7",
            "--series 0s",
            "--device /no/such/directory",
        ] {
            assert!(check(wrong).unwrap_err().starts_with(wrong), "{wrong}");
        }
        assert!(check("-X linger.ms=5").unwrap_err().starts_with("-X linger.ms"));
    }
}
