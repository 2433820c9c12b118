//! Runs producers and consumer groups together through warm-up and measurement, and collects their results.

use crate::args::Acks;
use crate::histogram::Latencies;
use crate::hlog::Intervals;
use crate::ledger::Acknowledged;
use crate::machine::ProcessorWatch;
use crate::metrics::Reading;
use crate::procfs::Watch;
use crate::producers::{Load, Pace, Producers};
use crate::progress::Live;
use crate::readers::{Group, ReadSpec};
use crate::result::{MetricsDelta, ProcessUse, ProcessorTime, Stream, Transactions};
use crate::tally::{CollectedSamples, LoadCounters, second_of};
use crate::topic::Topic;
use crate::window::Window;
use crate::{interrupt, verdict};
use anyhow::{Result, bail};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// The polling interval of a run.
pub const TICK: Duration = Duration::from_millis(50);
/// After the last acknowledgement, stop waiting for missing messages once none has arrived for this long.
const RECEIVE: Duration = Duration::from_secs(10);
const RECEIVE_INTERRUPTED: Duration = Duration::from_secs(2);

/// Loads that run concurrently.
pub struct Scenario {
    /// The producer loads, each with its name and `acks` setting.
    pub loads: Vec<(String, Acks, Load)>,
    /// The consumer groups that read the tail, each with its name.
    pub groups: Vec<(String, ReadSpec)>,
    /// The warm-up time.
    pub warmup: Duration,
    /// The duration of the measurement.
    pub duration: Duration,
    /// The run id.
    pub run: u64,
    /// Processes to watch.
    pub server_pids: Vec<u32>,
    /// Metrics to read.
    pub server_metrics: Vec<String>,
    /// Whether to keep a histogram for each second.
    pub intervals: bool,
    /// The prefix of the live display.
    pub title: String,
}

/// The measurements of a scenario.
#[derive(Default)]
pub struct ScenarioResult {
    /// Each load and group.
    pub streams: Vec<Stream>,
    /// The machine's CPU usage.
    pub processor_time: Option<ProcessorTime>,
    /// This tool's resource usage.
    pub client: ProcessUse,
    /// The servers' resource usage.
    pub servers: Vec<ProcessUse>,
    /// The change in the servers' metrics.
    pub metrics: Vec<MetricsDelta>,
    /// Server CPU time per message, in microseconds.
    pub server_cpu_us_per_message: Option<f64>,
    /// The server's name and version, if its metrics include them.
    pub software: Option<String>,
    /// Caveats about the figures.
    pub warnings: Vec<String>,
    /// Descriptions of lost, corrupt and failed messages.
    pub failures: Vec<String>,
    /// Whether Ctrl-C ended the run.
    pub interrupted: bool,
    /// The messages acknowledged in the whole run.
    pub acknowledged: Acknowledged,
    /// The histograms of each second.
    pub intervals: Vec<Intervals>,
    /// When the measurement began.
    pub measured_from: Option<SystemTime>,
}

/// Resource monitors that run from the start of the measurement to the last response.
pub struct Monitors {
    own: Watch,
    servers: Watch,
    metrics: Vec<Reading>,
    processor: ProcessorWatch,
}

impl Monitors {
    /// Starts monitoring this process, local server processes and metrics endpoints.
    pub fn start(server_pids: &[u32], server_metrics: &[String]) -> Result<Self> {
        Ok(Self {
            metrics: server_metrics.iter().map(|url| Reading::take(url)).collect::<Result<_>>()?,
            servers: Watch::start(server_pids)?,
            own: Watch::start_own()?,
            processor: ProcessorWatch::start(),
        })
    }

    /// Collects the usage. A server that has exited, perhaps on purpose, causes only a warning.
    pub fn finish(&self, found: &mut ScenarioResult) {
        for used in self.servers.finish() {
            match used {
                Ok(used) => found.servers.push(used),
                Err(error) => found.warnings.push(format!("cannot monitor a server any more: {error:#}")),
            }
        }
        found.client = self.own.finish().into_iter().flatten().next().unwrap_or_default();
        for before in &self.metrics {
            match Reading::take(before.url()) {
                Ok(after) => {
                    found.metrics.push(before.until(&after));
                    found.software = found.software.take().or(after.software);
                }
                Err(error) => found.warnings.push(format!("{error:#}")),
            }
        }
        found.processor_time = self.processor.finish();
    }
}

/// Runs the scenario. An error means that it could not run; message failures are part of the result.
pub fn run(scenario: &Scenario, topic: &Topic) -> Result<ScenarioResult> {
    let window = Arc::new(Window::new());
    let mut groups = scenario
        .groups
        .iter()
        .map(|(name, spec)| {
            Group::start(spec, topic, &format!("chronik-bench-{:016x}-{name}", scenario.run), &window)
        })
        .collect::<Result<Vec<_>>>()?;
    for group in &groups {
        group.wait_until_ready()?;
    }
    let boards = scenario
        .loads
        .iter()
        .map(|(_, _, load)| Ok(Arc::new(LoadCounters::new(load.handles, load.tracks_acks)?)))
        .collect::<Result<Vec<_>>>()?;
    let mut producers = Vec::new();
    for ((_, _, load), board) in scenario.loads.iter().zip(&boards) {
        producers.push(Producers::new(load, &window, board)?);
    }
    let all_boards: Vec<Arc<LoadCounters>> =
        boards.iter().cloned().chain(groups.iter().map(Group::board)).collect();
    let mut gathered =
        all_boards.iter().map(|_| CollectedSamples::new(scenario.intervals)).collect::<Result<Vec<_>>>()?;

    let mut found = ScenarioResult::default();
    let mut live = Live::new(&scenario.title, scenario.warmup + scenario.duration);
    // Start monitoring before the load, so that a wrong process id fails the run immediately.
    let mut watched = Monitors::start(&scenario.server_pids, &scenario.server_metrics)?;
    window.open(scenario.warmup, scenario.duration);
    found.measured_from = Some(SystemTime::now() + scenario.warmup);
    for (producers, (_, _, load)) in producers.iter_mut().zip(&scenario.loads) {
        producers.start(load.pace);
    }
    let mut second = second_of(&window, window.now());
    let mut measuring = false;
    let mut gather_until = |now: u64, gathered: &mut Vec<CollectedSamples>| -> Result<()> {
        if second_of(&window, now) > second {
            for (gathered, board) in gathered.iter_mut().zip(&all_boards) {
                gathered.gather(board, second)?;
            }
            live.show(gathered, second < 0);
            second = second_of(&window, now);
        }
        Ok(())
    };
    loop {
        std::thread::sleep(TICK.min(until_next_second(&window)));
        let now = window.now();
        if interrupt::requested() && !found.interrupted {
            found.interrupted = true;
            window.cut();
        }
        if now >= window.start() && !measuring {
            measuring = true;
            watched = Monitors::start(&scenario.server_pids, &scenario.server_metrics)?;
        }
        gather_until(now, &mut gathered)?;
        if now >= window.end() && producers.iter().all(Producers::finished) {
            break;
        }
    }
    for producers in &mut producers {
        if let Err(error) = producers.join() {
            found.failures.push(format!("{error:#}"));
        }
    }
    watched.finish(&mut found);
    for board in &boards {
        found.acknowledged.merge(&board.acknowledged());
    }
    let expected = found.acknowledged.len();
    let timeout = if found.interrupted { RECEIVE_INTERRUPTED } else { RECEIVE };
    let missing = |group: &Group| group.received() < expected && group.quiet_for() < timeout;
    while groups.iter().any(missing) {
        std::thread::sleep(TICK.min(until_next_second(&window)));
        gather_until(window.now(), &mut gathered)?;
    }
    let seen = groups.iter_mut().map(|group| group.finish(topic)).collect::<Result<Vec<_>>>()?;
    let last = second_of(&window, window.now());
    for (gathered, board) in gathered.iter_mut().zip(&all_boards) {
        gathered.gather(board, last)?;
    }
    live.finish();

    let mut gathered = gathered.into_iter();
    for (((name, acks, load), board), producers) in scenario.loads.iter().zip(&boards).zip(&producers) {
        let Some(gathered) = gathered.next() else { bail!("a load was not gathered") };
        let mut stream = produced(name, *acks, load, board, &window, &gathered, &producers.lag()?)?;
        let transactions = producers.transactions()?;
        stream.transactions = (transactions.count() > 0).then_some(Transactions {
            commits_per_second: transactions.count() as f64 / stream.seconds,
            latency: transactions.describe()?,
        });
        found.keep(stream, gathered);
    }
    for (((name, spec), group), seen) in scenario.groups.iter().zip(&groups).zip(seen) {
        let Some(gathered) = gathered.next() else { bail!("a group was not gathered") };
        let mut stream = counted(&group.board(), &window, &gathered, false)?;
        stream.name = name.clone();
        stream.kind = if scenario.loads.is_empty() { "consume" } else { "e2e" }.to_owned();
        stream.loop_kind = "read".to_owned();
        stream.latency_from = match spec.commits {
            Some(_) => "the commit response; 0 for what was received before",
            None => "intended send time",
        }
        .to_owned();
        let books = (!scenario.loads.is_empty()).then_some(&found.acknowledged);
        let integrity = seen.integrity(spec.run, books);
        if scenario.loads.is_empty() && integrity.foreign > 0 {
            // Messages without a stamp have no send time.
            stream.latency = None;
            stream.latency_from = "none".to_owned();
        }
        stream.integrity = Some(integrity);
        found.failures.extend(verdict::of_integrity(name, &integrity));
        found.warnings.extend(seen.errors);
        found.keep(stream, gathered);
    }
    let messages = verdict::messages(&found.streams);
    found.server_cpu_us_per_message = verdict::cpu_per_message(&found.servers, &found.metrics, messages);
    verdict::judge_loads(&mut found);
    verdict::judge_client(&mut found, window.end() > window.start());
    Ok(found)
}

impl ScenarioResult {
    /// Adds a stream and its collected samples.
    pub fn keep(&mut self, stream: Stream, gathered: CollectedSamples) {
        if let Some(seconds) = gathered.intervals {
            self.intervals.push(Intervals { stream: stream.name.clone(), seconds });
        }
        self.streams.push(stream);
    }
}

/// Returns the time left in the current second.
pub fn until_next_second(window: &Window) -> Duration {
    let into = (window.now() as i64).saturating_sub(window.start() as i64).rem_euclid(1_000_000_000);
    Duration::from_nanos(1_000_000_000 - into.unsigned_abs())
}

/// Builds the fields common to all streams. With `between_messages`, time runs from the first message to the
/// last.
pub fn counted(
    board: &LoadCounters,
    window: &Window,
    gathered: &CollectedSamples,
    between_messages: bool,
) -> Result<Stream> {
    let (counts, whole_run) = board.counts();
    let (first, last) = board.first_and_last();
    let ns = match first {
        Some(first) if between_messages => last.saturating_sub(first),
        _ => window.end().max(last).saturating_sub(window.start()),
    };
    let seconds = ns as f64 / 1e9;
    let per_second = |count: u64| if seconds > 0.0 { count as f64 / seconds } else { 0.0 };
    let latency = gathered.measured.describe()?;
    Ok(Stream {
        messages: counts.acknowledged,
        bytes: board.bytes(),
        seconds,
        messages_per_second: per_second(counts.acknowledged),
        megabytes_per_second: per_second(board.bytes()) / 1e6,
        counts,
        whole_run,
        latency: (latency.count > 0).then_some(latency),
        errors: board.errors(),
        series: gathered.series.clone(),
        ..Stream::default()
    })
}

fn produced(
    name: &str,
    acks: Acks,
    load: &Load,
    board: &LoadCounters,
    window: &Window,
    gathered: &CollectedSamples,
    lag: &Latencies,
) -> Result<Stream> {
    let (loop_kind, latency_from) = match load.pace {
        Pace::Closed(_) => {
            ("closed", "send (closed loop: while the broker stalls, nothing is sent that could show it)")
        }
        Pace::Rate(_) => ("rate", "intended send time"),
        Pace::Queue => ("queue", "send (into a queue that is kept full: latency is mostly waiting in it)"),
        Pace::Transactions(_) => ("transactions", "send, to the commit (closed loop)"),
    };
    Ok(Stream {
        name: name.to_owned(),
        kind: "produce".to_owned(),
        loop_kind: loop_kind.to_owned(),
        latency_from: latency_from.to_owned(),
        acks: acks.name().to_owned(),
        target_rate: match load.pace {
            Pace::Rate(rate) => Some(rate),
            _ => None,
        },
        sender_lag_p99_ms: (lag.count() > 0).then(|| lag.quantile_ms(0.99)),
        ..counted(board, window, gathered, false)?
    })
}
