//! Checks with shuttle that the log's threads wake each other in any interleaving. Their periodic timers never fire
//! here, so a lost wake-up is a deadlock instead of a delay.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use chronik_base::scheduler::{self, Scheduler};
use chronik_base::sync::{Condvar, Mutex};
use chronik_base::{Clock, Timestamp, Uuid, thread};
use chronik_log::{BatchOrigin, DataDir, LogListener, LogManager, LogOptions, LogProgress, PartitionKey};
use chronik_records::{BatchBuilder, BatchOptions};
use chronik_simulated_disk::SimulatedDisk;
use shuttle::scheduler::{PctScheduler, RandomScheduler};

use crate::host::trace::{OrFail, fail};

/// The interleavings of one seed, for each of two strategies.
const SCHEDULES: usize = 100;
/// Shorter waits, such as those of group commit, do time out.
const TIMER: Duration = Duration::from_millis(50);

thread_local! {
    /// The key and the waker of each waiting thread.
    static WAITING: RefCell<BTreeMap<usize, (usize, Option<Waker>)>> = RefCell::default();
    static NOW: Cell<Instant> = Cell::new(Instant::now());
}

struct Shuttle;

impl Scheduler for Shuttle {
    fn spawn(&self, name: &str, work: Box<dyn FnOnce() + Send>) {
        shuttle::thread::Builder::new().name(name.to_owned()).spawn(work).or_fail("no thread");
    }

    fn thread_id(&self) -> usize {
        shuttle::current::me().into()
    }

    fn wait(&self, key: usize, timeout: Option<Duration>) {
        if let Some(timeout) = timeout.filter(|timeout| *timeout < TIMER) {
            NOW.set(NOW.get() + timeout);
            return shuttle::thread::yield_now();
        }
        let id = self.thread_id();
        WAITING.with_borrow_mut(|waiting| waiting.insert(id, (key, None)));
        shuttle::future::block_on(poll_fn(|cx| {
            WAITING.with_borrow_mut(|waiting| {
                let Some((_, waker)) = waiting.get_mut(&id) else { return Poll::Ready(()) };
                *waker = Some(cx.waker().clone());
                Poll::Pending
            })
        }));
    }

    fn wake(&self, key: usize, threads: usize) {
        WAITING.with_borrow_mut(|waiting| {
            let woken = waiting.extract_if(.., |_, wait| wait.0 == key).take(threads);
            woken.filter_map(|(_, (_, waker))| waker).for_each(Waker::wake);
        });
    }

    fn preempt(&self) {
        shuttle::thread::sleep(Duration::ZERO);
    }
}

impl Clock for Shuttle {
    fn wall_ms(&self) -> Timestamp {
        0
    }

    fn monotonic_ms(&self) -> u64 {
        0
    }

    fn instant(&self) -> Instant {
        NOW.replace(NOW.get() + Duration::from_micros(100))
    }
}

/// The fsynced end of each partition.
#[derive(Default)]
struct Acknowledgements(Mutex<[i64; 3]>, Condvar);

impl LogListener for Acknowledgements {
    fn on_written(&self, _: &[LogProgress]) {}

    fn on_flushed(&self, progress: &[LogProgress]) {
        progress.iter().for_each(|(log, end)| self.0.lock()[log.key().partition as usize] = *end);
        self.1.notify_all();
    }

    fn on_failed(&self, _: &[LogProgress], error: &str) {
        fail(error)
    }
}

/// Waits for the fsync of small and of direct batches, while others checkpoint, truncate and delete.
fn produce(manager: &LogManager, acknowledgements: &Acknowledgements, partition: i32) {
    let key = PartitionKey { topic_id: Uuid([1; 16]), partition };
    let log = manager.create_partition(key, Arc::default()).or_fail("no log");
    for (bytes, is_awaited) in [(10, true), (2_000, true), (10, false), (10, true)] {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(0, None, Some(&vec![0; bytes]), &[]).or_fail("invalid record");
        let appended = log
            .append(batch.finish().or_fail("invalid batch"), BatchOrigin::producer(0, 0))
            .or_fail("no append");
        if is_awaited {
            manager.request_flush();
        }
        manager.kick();
        let mut flushed = acknowledgements.0.lock();
        while is_awaited && flushed[partition as usize] <= appended.last_offset {
            flushed = acknowledgements.1.wait(flushed);
        }
    }
    match partition {
        0 => manager.checkpoint().or_fail("no checkpoint"),
        1 => log.truncate_quickly(1).or_fail("no truncation"),
        _ => _ = manager.delete_partition(&key),
    }
}

fn open_use_and_close() {
    let options = LogOptions {
        direct_bytes: 1_000,
        journal_segment_bytes: 0,
        io_timeout_ms: Some(5_000),
        ..Default::default()
    };
    let (disk, acknowledgements) = (Arc::new(SimulatedDisk::default()), Arc::<Acknowledgements>::default());
    let opened = LogManager::open(
        DataDir::unlocked("/log"),
        disk,
        Arc::new(Shuttle),
        options,
        acknowledgements.clone(),
    );
    let (manager, _) = opened.or_fail("the log does not open");
    let producers = [0, 1, 2].map(|partition| {
        let (manager, acknowledgements) = (manager.clone(), acknowledgements.clone());
        thread::spawn("producer", move || produce(&manager, &acknowledgements, partition))
            .or_fail("no thread")
    });
    for producer in producers {
        producer.join();
    }
    manager.close().or_fail("the log does not close");
}

/// Like [`crate::scenario::run`].
pub fn run(seed: u64) -> String {
    scheduler::install(&Shuttle);
    std::panic::set_hook(Box::new(|panic| fail(panic)));
    let mut config = shuttle::Config::new();
    (config.stack_size, config.failure_persistence) = (1 << 20, shuttle::FailurePersistence::None);
    let random = shuttle::Runner::new(RandomScheduler::new_from_seed(seed, SCHEDULES), config.clone());
    let prioritized = shuttle::Runner::new(PctScheduler::new_from_seed(seed, 5, SCHEDULES), config);
    format!("{} interleavings", random.run(open_use_and_close) + prioritized.run(open_use_and_close))
}
