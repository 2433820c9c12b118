//! `replay`: measures a broker apart from its client, with requests that are built once and sent repeatedly.
//!
//! This command does not use librdkafka, whose cost per record would limit the rate.

mod batches;
mod connection;
mod disk;
mod fetch;
mod interval;
mod produce;
mod report;
mod topic;

use crate::args::{Acks, Compression, Target};
use crate::histogram::Latencies;
use crate::procfs::Watch;
use crate::units::{Bytes, Span};
use crate::{interrupt, print, server, session};
use anyhow::{Context, Result, bail, ensure};
use batches::EventBatches;
use chronik_client::{Client, ClientError, ClientOptions};
use clap::Args;
use connection::Connector;
use interval::Interval;
use parking_lot::Mutex;
use report::{ReplayKind, ReplayOutput, ReplayResult, SinglePassResult};
use serde::Serialize;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// How long the broker may go without responding.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How often a running load checks for Ctrl-C and for a silent broker.
const TICK: Duration = Duration::from_millis(100);
/// With `--once`, how long the servers' usage still counts after a phase, because they may defer work.
const DEFERRED_WORK: Duration = Duration::from_millis(500);
const BATCH_SIZE_MIN: Bytes = Bytes(512);
const BATCH_SIZE_MAX: Bytes = Bytes(16 << 20);
const FETCH_SIZE_MAX: Bytes = Bytes(64 << 30);

/// Arguments of `replay`.
#[derive(Args, Serialize, Clone)]
#[serde(rename_all = "kebab-case")]
#[command(mut_arg("settings", |arg| arg.hide(true)))]
#[command(mut_arg("ca", |arg| arg.help("Enables TLS and trusts this CA certificate")))]
pub struct ReplayArgs {
    #[command(flatten)]
    #[serde(flatten)]
    target: Target,
    /// Size of a batch before compression, from 512 bytes to 16MiB. Each request has one batch.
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
        ensure!(
            (BATCH_SIZE_MIN..=BATCH_SIZE_MAX).contains(&self.batch_size),
            "--batch-size {}: must be between {BATCH_SIZE_MIN} and {BATCH_SIZE_MAX}",
            self.batch_size
        );
        if let Some(size) = self.fetch {
            ensure!(
                (self.batch_size..=FETCH_SIZE_MAX).contains(&size),
                "--fetch {size}: must be between --batch-size ({}) and {FETCH_SIZE_MAX}",
                self.batch_size
            );
        }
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
    let measured = runtime.block_on(replay(args, &client, &connector, &batches));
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

async fn replay(
    args: &ReplayArgs,
    client: &Client,
    connector: &Connector,
    batches: &EventBatches,
) -> Result<ReplayOutput> {
    let leaders = topic::leaders(client, &args.target).await?;
    let producers = produce::connect(args, connector, &leaders, batches).await?;
    let Some(size) = args.fetch else {
        let mut load = RunningLoad::new(ReplayKind::Produce, args)?;
        for producer in producers {
            load.tasks.spawn(producer.run(load.meter.clone(), u64::MAX));
        }
        return load.measure_for_duration(args, batches).await;
    };
    let mut fill = RunningLoad::new(ReplayKind::Produce, args)?;
    let requests = (size.0 / args.batch_size.0).div_ceil(producers.len().max(1));
    for producer in producers {
        fill.tasks.spawn(producer.run(fill.meter.clone(), requests as u64));
    }
    let produced = fill.measure_to_end(args, batches).await?;
    // With acks=1, the high watermark may still be behind, and the rest is not read.
    let filled = topic::leaders(client, &args.target).await?;
    let read = async |repeat: bool| {
        let consumers = fetch::connect(args, connector, &leaders, &filled).await?;
        let mut load = RunningLoad::new(ReplayKind::Fetch, args)?;
        for consumer in consumers {
            load.tasks.spawn(consumer.run(load.meter.clone(), repeat));
        }
        anyhow::Ok(load)
    };
    // Unlike the repeated reads, the first pass may read from the disk.
    let fetched = read(false).await?.measure_to_end(args, batches).await?;
    if args.once {
        return Ok(ReplayOutput::SinglePass(Box::new(SinglePassResult::of(produced, fetched))));
    }
    read(true).await?.measure_for_duration(args, batches).await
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

/// What the connections have completed.
struct Totals {
    /// One sample per request.
    latencies: Latencies,
    records: u64,
    /// The size of the batches as they were sent.
    wire_bytes: u64,
}

impl Totals {
    fn new() -> Result<Self> {
        Ok(Self { latencies: Latencies::new()?, records: 0, wire_bytes: 0 })
    }
}

/// The state that the connections of a load share.
struct Meter {
    totals: Mutex<Totals>,
    stopped: AtomicBool,
    responded: AtomicBool,
}

impl Meter {
    /// Counts a response.
    fn record(&self, sent: Instant, records: u64, wire_bytes: usize) {
        let latency_ns = sent.elapsed().as_nanos() as u64;
        self.responded.store(true, Ordering::Relaxed);
        let mut totals = self.totals.lock();
        totals.latencies.record(latency_ns);
        totals.records += records;
        totals.wire_bytes += wire_bytes as u64;
    }

    /// Returns whether the connections must send no more requests.
    fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed) || interrupt::requested()
    }

    fn take(&self) -> Result<Totals> {
        Ok(std::mem::replace(&mut *self.totals.lock(), Totals::new()?))
    }
}

/// One task per connection. Dropping the load closes the connections.
struct RunningLoad {
    kind: ReplayKind,
    meter: Arc<Meter>,
    tasks: JoinSet<Result<()>>,
    /// Starts when the totals were last empty.
    interval: Interval,
    last_response: Instant,
}

impl RunningLoad {
    fn new(kind: ReplayKind, args: &ReplayArgs) -> Result<Self> {
        let meter =
            Meter { totals: Mutex::new(Totals::new()?), stopped: false.into(), responded: false.into() };
        Ok(Self {
            kind,
            meter: Arc::new(meter),
            tasks: JoinSet::new(),
            interval: Interval::start(&args.server_pids)?,
            last_response: Instant::now(),
        })
    }

    /// Waits for `limit`, or until all connections have ended. Fails as soon as one of them does.
    async fn wait(&mut self, limit: Duration) -> Result<()> {
        let started = Instant::now();
        while let Some(rest) = limit.checked_sub(started.elapsed()) {
            match tokio::time::timeout(rest.min(TICK), self.tasks.join_next()).await {
                Ok(Some(ended)) => ended.context("running a connection")??,
                Ok(None) => break,
                Err(_) => {}
            }
            if self.meter.responded.swap(false, Ordering::Relaxed) {
                self.last_response = Instant::now();
            }
            ensure!(
                self.last_response.elapsed() < TIMEOUT,
                "the broker has not responded for {TIMEOUT:?}; check its log"
            );
        }
        Ok(())
    }

    /// Counts all responses, until the connections have ended.
    async fn measure_to_end(mut self, args: &ReplayArgs, batches: &EventBatches) -> Result<ReplayResult> {
        self.wait(Duration::MAX).await?;
        let ended = self.interval.end()?;
        if args.once {
            tokio::time::sleep(DEFERRED_WORK).await;
        }
        ended.result(self.kind, &self.meter.take()?, args, batches)
    }

    /// Counts the responses that arrive between the end of the warm-up and the end of the duration.
    async fn measure_for_duration(
        mut self,
        args: &ReplayArgs,
        batches: &EventBatches,
    ) -> Result<ReplayOutput> {
        if !args.warmup.0.is_zero() {
            self.wait(args.warmup.0).await?;
            self.interval = Interval::start(&args.server_pids)?;
            self.meter.take()?;
        }
        self.wait(args.duration.0).await?;
        let totals = self.meter.take()?;
        let result = self.interval.end()?.result(self.kind, &totals, args, batches);
        self.meter.stopped.store(true, Ordering::Relaxed);
        self.wait(Duration::MAX).await?;
        Ok(ReplayOutput::Timed(Box::new(result?)))
    }
}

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
        for wrong in ["--batch-size 511", "--batch-size 17MiB", "--fetch 1KiB", "--acks 0", "--duration 0s"] {
            assert!(check(wrong).unwrap_err().starts_with(wrong), "{wrong}");
        }
        assert!(check("-X linger.ms=5").unwrap_err().starts_with("-X linger.ms"));
    }
}
