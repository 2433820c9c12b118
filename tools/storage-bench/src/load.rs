//! Producers that use the log as connections do, and what they measure.

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::Builder;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use bytes::Bytes;
use chronik_base::{Clock, Uuid};
use chronik_log::disk::Disk;
use chronik_log::{
    BatchOrigin, DataDir, LogListener, LogManager, LogOptions, LogProgress, PartitionKey, PartitionLog,
};
use chronik_records::{BatchBuilder, BatchOptions};
use parking_lot::{Condvar, Mutex};

const RECORD_BYTES: usize = 250;
/// What a connection reads at a time, and the amount from which it yields to a backlog.
const READ_BYTES: usize = 64 << 10;
const BULK_BYTES: usize = 32 << 10;
/// The CPU time of receiving and validating requests.
const RECEIVE_PER_KIB: Duration = Duration::from_nanos(500);
const WARM_UP: Duration = Duration::from_millis(400);

/// A producer with a topic of its own.
#[derive(Clone, Copy)]
pub struct Producer {
    pub batch_bytes: usize,
    pub partitions: i32,
    /// The batches of one request, each for another partition.
    pub per_request: usize,
    pub pace: Pace,
    /// `acks=all` instead of `acks=1`.
    pub awaits_fsync: bool,
}

/// When a producer sends.
#[derive(Clone, Copy)]
pub enum Pace {
    /// Whenever it has fewer batches in flight.
    InFlight(usize),
    /// So many requests on a schedule, from which their latency counts.
    PerSecond(u32),
}

/// The results of a run. Rates and CPU times are of all producers, latencies of the last one.
#[derive(Clone, Default)]
pub struct Measured {
    pub megabytes_per_second: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub cpu_ms_per_megabyte: f64,
    pub fsyncs_per_second: f64,
    pub write_amplification: f64,
    /// The log's busiest thread, and its CPU ms per MB.
    pub busiest: (String, f64),
}

/// A clock that starts with the run.
struct Elapsed(Instant);

impl Clock for Elapsed {
    fn wall_ms(&self) -> i64 {
        self.monotonic_ms() as i64
    }

    fn monotonic_ms(&self) -> u64 {
        self.0.elapsed().as_millis() as u64
    }
}

/// The batches in flight, each with its end offset and send time.
#[derive(Default)]
struct Outstanding {
    by_partition: BTreeMap<i32, VecDeque<(i64, Instant)>>,
    count: usize,
    latencies: Vec<Duration>,
}

struct Connection {
    producer: Producer,
    outstanding: Mutex<Outstanding>,
    wake: Condvar,
}

/// The connections. The bytes of a topic's id are the index of its connection.
struct Connections(Vec<Connection>);

impl Connections {
    fn acknowledge(&self, progress: &[LogProgress], is_fsynced: bool) {
        let now = Instant::now();
        for (index, connection) in (0..).zip(&self.0).filter(|(_, c)| c.producer.awaits_fsync == is_fsynced) {
            let outstanding = &mut *connection.outstanding.lock();
            let before = outstanding.count;
            for (log, end) in progress.iter().filter(|(log, _)| log.key().topic_id == Uuid([index; 16])) {
                let sent = outstanding.by_partition.entry(log.key().partition).or_default();
                while let Some((_, at)) = sent.pop_front_if(|(offset, _)| *offset <= *end) {
                    outstanding.count -= 1;
                    outstanding.latencies.push(now - at);
                }
            }
            if outstanding.count < before && matches!(connection.producer.pace, Pace::InFlight(_)) {
                connection.wake.notify_one();
            }
        }
    }
}

impl LogListener for Connections {
    fn on_written(&self, progress: &[LogProgress]) {
        self.acknowledge(progress, false);
    }

    fn on_flushed(&self, progress: &[LogProgress]) {
        self.acknowledge(progress, true);
    }

    /// The next append fails too, and ends the run.
    fn on_failed(&self, _: &[LogProgress], _: &str) {}

    fn on_pressure_relieved(&self) {
        for connection in &self.0 {
            let _no_wakeup_is_lost = connection.outstanding.lock();
            connection.wake.notify_one();
        }
    }
}

impl Connection {
    fn produce(&self, manager: &LogManager, logs: &[Arc<PartitionLog>], is_over: &AtomicBool) -> Result<()> {
        let batch = batch(self.producer.batch_bytes)?;
        let (mut due, mut turn) = (Instant::now(), logs.iter().cycle());
        let pause = Duration::from_millis(20);
        while !is_over.load(Ordering::Relaxed) {
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            let mut outstanding = self.outstanding.lock();
            let (now, mut read) = (Instant::now(), 0);
            while read < READ_BYTES && !manager.pressure() {
                let sent = match self.producer.pace {
                    Pace::InFlight(most) if outstanding.count < most => now,
                    Pace::PerSecond(rate) if due <= now => {
                        let next = due + Duration::from_secs(1) / rate;
                        std::mem::replace(&mut due, next)
                    }
                    _ => break,
                };
                for log in turn.by_ref().take(self.producer.per_request) {
                    log.expect_fsync(self.producer.awaits_fsync);
                    let end = log.append(batch.clone(), BatchOrigin::producer(0, 0))?.last_offset + 1;
                    outstanding.by_partition.entry(log.key().partition).or_default().push_back((end, sent));
                    outstanding.count += 1;
                    read += batch.len();
                }
                if self.producer.awaits_fsync {
                    manager.request_flush();
                }
            }
            if read == 0 {
                self.wake.wait_for(&mut outstanding, pause);
                continue;
            }
            drop(outstanding);
            while now.elapsed() < RECEIVE_PER_KIB * (read >> 10) as u32 {}
            manager.kick();
            let mut outstanding = self.outstanding.lock();
            if read >= BULK_BYTES && manager.has_backlog() {
                self.wake.wait_for(&mut outstanding, pause);
            }
        }
        Ok(())
    }
}

fn batch(bytes: usize) -> Result<Bytes> {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    for _ in 0..bytes.div_ceil(RECORD_BYTES + 10) {
        builder.append(0, None, Some(&[b'x'; RECORD_BYTES]), &[])?;
    }
    Ok(builder.finish()?)
}

/// Returns the name and CPU milliseconds of each thread, by id. Empty on systems other than Linux.
fn thread_times() -> BTreeMap<String, (String, f64)> {
    let tasks = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let times = tasks.filter_map(|task| {
        let read = |name| fs::read_to_string(task.path().join(name)).ok();
        let nanos: f64 = read("schedstat")?.split(' ').next()?.parse().ok()?;
        Some((task.file_name().into_string().ok()?, (read("comm")?.trim().to_owned(), nanos / 1e6)))
    });
    times.collect()
}

/// Runs the producers on a new log below `parent`.
pub fn run(
    parent: &Path,
    disk: Arc<dyn Disk>,
    options: LogOptions,
    producers: &[Producer],
    duration: Duration,
) -> Result<Measured> {
    let directory = tempfile::tempdir_in(parent)?;
    let connect = |&producer| Connection { producer, outstanding: Mutex::default(), wake: Condvar::new() };
    let connections = Arc::new(Connections(producers.iter().map(connect).collect()));
    let (data, clock) = (DataDir::unlocked(directory.path()), Arc::new(Elapsed(Instant::now())));
    let (manager, _) = LogManager::open(data, disk, clock, options, connections.clone())?;
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for (index, connection) in (0..).zip(&connections.0) {
            let (manager, is_over) = (&manager, &is_over);
            threads.push(Builder::new().name("producer".to_owned()).spawn_scoped(scope, move || {
                let key = |partition| PartitionKey { topic_id: Uuid([index; 16]), partition };
                let logs = (0..connection.producer.partitions)
                    .map(|partition| manager.create_partition(key(partition), Arc::default()));
                connection.produce(manager, &logs.collect::<Result<Vec<_>, _>>()?, is_over)
            }));
        }
        let measured = measure(&manager, &connections, duration);
        is_over.store(true, Ordering::Relaxed);
        for thread in threads {
            thread?.join().map_err(|_| anyhow!("a producer panicked"))??;
        }
        measured
    })
}

fn measure(manager: &LogManager, connections: &Connections, duration: Duration) -> Result<Measured> {
    let take_latencies = || {
        let last = connections.0.last();
        last.map(|last| std::mem::take(&mut last.outstanding.lock().latencies)).unwrap_or_default()
    };
    std::thread::sleep(WARM_UP);
    take_latencies();
    let (began, before, times_before) = (Instant::now(), manager.stats(), thread_times());
    std::thread::sleep(duration);
    let (seconds, after, times) = (began.elapsed().as_secs_f64(), manager.stats(), thread_times());
    let mut latencies = take_latencies();
    ensure!(!latencies.is_empty(), "no batch was acknowledged within {duration:?}; raise --seconds");
    latencies.sort_unstable();
    let percentile = |percent: usize| latencies[latencies.len() * percent / 100].as_secs_f64() * 1e3;
    let bytes = (after.appended_bytes - before.appended_bytes) as f64;
    let written = after.journal_bytes + after.segment_bytes - before.journal_bytes - before.segment_bytes;
    let per_thread = times.into_iter().map(|(id, (name, ms))| {
        (name, (ms - times_before.get(&id).map_or(0.0, |(_, ms)| *ms)) / (bytes / 1e6))
    });
    let per_thread: Vec<_> = per_thread.collect();
    let of_log = per_thread.iter().filter(|(name, _)| name.starts_with("log-"));
    Ok(Measured {
        megabytes_per_second: bytes / 1e6 / seconds,
        p50_ms: percentile(50),
        p99_ms: percentile(99),
        cpu_ms_per_megabyte: per_thread.iter().map(|(_, ms)| ms).sum(),
        fsyncs_per_second: (after.flushes - before.flushes) as f64 / seconds,
        write_amplification: written as f64 / bytes,
        busiest: of_log.max_by(|a, b| a.1.total_cmp(&b.1)).cloned().unwrap_or_default(),
    })
}
