//! `connect`: opens and closes connections, with TLS and authentication if configured.
//!
//! This command does not use librdkafka, which keeps its connections open. Every TLS handshake is a full one.

use crate::args::Output;
use crate::histogram::Latencies;
use crate::progress::Live;
use crate::result::Stream;
use crate::scenario::{Monitors, ScenarioResult, TICK, counted, until_next_second};
use crate::security::SecurityArgs;
use crate::tally::{CollectedSamples, Completion, LoadCounters, second_of};
use crate::units::{Span, rate, servers};
use crate::window::Window;
use crate::{hlog, interrupt, server, session, verdict};
use anyhow::{Context, Result};
use chronik_client::{ClientOptions, greet};
use clap::Args;
use parking_lot::Mutex;
use serde::Serialize;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Backoff after a failed connection, because the next attempt would fail too.
const REFUSED: Duration = Duration::from_millis(20);

/// Arguments of `connect`.
#[derive(Args, Serialize, Clone)]
#[serde(rename_all = "kebab-case")]
pub struct ConnectArgs {
    /// Broker addresses, HOST:PORT[,…], used round-robin.
    #[arg(long, visible_alias = "bootstrap", default_value = "localhost:9092", value_name = "ADDRESSES", value_parser = servers)]
    bootstrap_server: String,
    #[command(flatten)]
    #[serde(flatten)]
    security: SecurityArgs,
    /// Maximum number of concurrent connection attempts.
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    concurrency: u32,
    /// Open loop: connections per second. Latency starts at the scheduled time.
    #[arg(long, value_parser = rate, allow_negative_numbers = true)]
    rate: Option<f64>,
    /// Warm-up time.
    #[arg(long, default_value = "1s", value_name = "DURATION")]
    warmup: Span,
    /// Duration of the measurement.
    #[arg(long, default_value = "10s", value_name = "DURATION")]
    duration: Span,
    #[command(flatten)]
    #[serde(flatten)]
    output: Output,
}

/// Runs the load. Returns false if any connection failed.
pub fn run(args: &ConnectArgs) -> Result<bool> {
    session::check_duration(args.duration.0)?;
    interrupt::listen();
    let security = args.security.settings()?.load()?.without_resumption();
    let server = server::probe(&args.bootstrap_server, &security)?;
    let mut result = session::opened("connect", args, &args.output, args.warmup.0)?;
    let load = Arc::new(Load {
        addresses: chronik_base::parse_servers(&args.bootstrap_server)?,
        options: server::options(&security),
        rate: args.rate,
        window: Window::new(),
        board: LoadCounters::new(args.concurrency as usize, false)?,
        taken: AtomicU64::new(0),
        lag: Mutex::new(Latencies::new()?),
    });
    let mut found = measure(args, &load)?;
    if let Some(path) = &args.output.hlog {
        hlog::write(path, found.measured_from.unwrap_or(UNIX_EPOCH), &found.intervals)?;
    }
    verdict::judge_client(&mut found, load.window.end() > load.window.start());
    result.warnings.append(&mut found.warnings);
    result.warnings.extend(found.streams.iter().filter_map(too_slow));
    result.failures = failures(&found.streams);
    result.interrupted = found.interrupted;
    result.streams = found.streams;
    result.processor_time = found.processor_time;
    result.client = found.client;
    result.server_cpu_us_per_message = verdict::cpu_per_message(
        &found.servers,
        &found.metrics,
        result.streams.iter().map(|stream| stream.messages).sum(),
    );
    result.servers = found.servers;
    result.metrics = found.metrics;
    result.server = crate::result::Server { software: found.software, ..server };
    session::deliver(&result, &args.output)
}

/// State shared by the workers.
struct Load {
    addresses: Vec<String>,
    options: ClientOptions,
    rate: Option<f64>,
    window: Window,
    board: LoadCounters,
    /// The number of connections that workers have claimed.
    taken: AtomicU64,
    /// How late connections started although a worker was free.
    lag: Mutex<Latencies>,
}

impl Load {
    /// Opens connections sequentially until the measurement ends.
    async fn connect(&self, worker: usize) {
        loop {
            let number = self.taken.fetch_add(1, Ordering::Relaxed);
            let Some(begun_ns) = self.wait_for(number).await else { return };
            let address = number as usize % self.addresses.len().max(1);
            let Some(address) = self.addresses.get(address) else { return };
            let outcome = greet(address, &self.options).await;
            let (now_ns, measured) = (self.window.now(), self.window.counts(begun_ns));
            match outcome {
                Ok(_) => {
                    let completion = Completion { begun_ns, now_ns, bytes: 0, measured };
                    self.board.tally(worker).record(&completion);
                }
                Err(reason) => {
                    self.board.tally(worker).failed(reason, measured);
                    tokio::time::sleep(REFUSED).await;
                }
            }
        }
    }

    /// Waits until a connection is due and returns its scheduled time, or `None` after the end.
    async fn wait_for(&self, number: u64) -> Option<u64> {
        let now = self.window.now();
        let Some(rate) = self.rate else { return (now < self.window.end()).then_some(now) };
        let due = self.window.opened().saturating_add((number as f64 * 1e9 / rate) as u64);
        if due >= self.window.end() {
            return None;
        }
        if let Some(early) = due.checked_sub(now) {
            tokio::time::sleep(Duration::from_nanos(early)).await;
            let late = self.window.now().saturating_sub(due);
            self.lag.lock().record(late);
        }
        (self.window.now() < self.window.end()).then_some(due)
    }

    /// Counts the connections that were due but never started, because all workers were busy.
    fn count_unsent(&self) {
        let Some(rate) = self.rate else { return };
        let window = &self.window;
        let due_before = |moment: u64| {
            let since = moment.saturating_sub(window.opened());
            (since as f64 * rate / 1e9).ceil() as u64
        };
        let all = due_before(window.end());
        let unsent = all.saturating_sub(self.board.counts().1.sent);
        let measured = unsent.min(all.saturating_sub(due_before(window.start())));
        self.board.tally(0).unsent(unsent, measured);
    }
}

fn measure(args: &ConnectArgs, load: &Arc<Load>) -> Result<ScenarioResult> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let Output { server_pids, server_metrics, .. } = &args.output;
    let window = &load.window;
    let mut found = ScenarioResult::default();
    let mut gathered = CollectedSamples::new(args.output.hlog.is_some())?;
    let mut live = Live::new("connect", args.warmup.0 + args.duration.0);
    // Start monitoring before the load, so that a wrong process id fails the run immediately.
    let mut watched = Monitors::start(server_pids, server_metrics)?;
    window.open(args.warmup.0, args.duration.0);
    found.measured_from = Some(SystemTime::now() + args.warmup.0);
    let workers: Vec<_> = (0..args.concurrency as usize)
        .map(|worker| {
            let load = load.clone();
            runtime.spawn(async move { load.connect(worker).await })
        })
        .collect();
    let mut second = second_of(window, window.now());
    let mut is_measuring = false;
    while !workers.iter().all(|worker| worker.is_finished()) {
        std::thread::sleep(TICK.min(until_next_second(window)));
        let now = window.now();
        if interrupt::requested() && !found.interrupted {
            found.interrupted = true;
            window.cut();
        }
        if now >= window.start() && !is_measuring {
            is_measuring = true;
            watched = Monitors::start(server_pids, server_metrics)?;
        }
        if second_of(window, now) > second {
            gathered.gather(&load.board, second)?;
            live.show(std::slice::from_ref(&gathered), second < 0);
            second = second_of(window, now);
        }
    }
    load.count_unsent();
    watched.finish(&mut found);
    gathered.gather(&load.board, second)?;
    live.finish();
    for worker in workers {
        runtime.block_on(worker).context("opening connections")?;
    }
    let lag = load.lag.lock();
    let (loop_kind, latency_from) = match args.rate {
        Some(_) => ("rate", "when a connection was due"),
        None => (
            "closed",
            "the first packet (closed loop: while the broker stalls, nothing is sent that could show it)",
        ),
    };
    let stream = Stream {
        name: "connect".to_owned(),
        kind: "connect".to_owned(),
        loop_kind: loop_kind.to_owned(),
        latency_from: latency_from.to_owned(),
        target_rate: args.rate,
        sender_lag_p99_ms: (lag.count() > 0).then(|| lag.quantile_ms(0.99)),
        ..counted(&load.board, window, &gathered, false)?
    };
    found.keep(stream, gathered);
    Ok(found)
}

fn failures(streams: &[Stream]) -> Vec<String> {
    let errors = streams.iter().flat_map(|stream| &stream.errors);
    errors.map(|(reason, count)| format!("{count} connections could not be opened: {reason}")).collect()
}

fn too_slow(stream: &Stream) -> Option<String> {
    let (unsent, rate) = (stream.counts.unsent, stream.target_rate?);
    let warning =
        format!("{unsent} scheduled connections were never opened: {rate:.0} per second is not sustainable");
    (unsent > 0).then_some(warning)
}
