//! The journal: the node's write-ahead log, which makes appends to all partitions durable with one write and one fsync.
//!
//! Pending entries wait in the queue (`queue.rs`). `entry.rs` defines their format.

mod bulk;
mod direct;
mod dirty;
mod failures;
mod files;
mod flush_threads;
mod flusher;
mod fsynced_end;
mod growth;
mod pressure;
mod spares;
mod watchdog;
mod writer;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use chronik_base::sync::Mutex;

use crate::disk::DiskFile;
use crate::entry::JournalPosition;
use crate::listener::{LogListener, LogProgress};
use crate::partition::LogShared;
use crate::pool::IoPool;
use crate::storage::NodeStorage;
pub(crate) use files::{JOURNAL, LOST_JOURNAL, parse_journal_name, record_loss};
use flusher::FlushCoordinator;
pub(crate) use fsynced_end::FSYNCED_END;

use spares::Spares;

/// The threads of each pool, and so the segments that it writes or fsyncs at once.
const SEGMENT_THREADS: usize = 7;

/// The journal file that is being written.
#[derive(Default)]
struct JournalFile {
    file: Option<Arc<dyn DiskFile>>,
    at: JournalPosition,
    /// The position in the file's last flush mark. A new file has none, regardless of earlier files.
    noted_flush: JournalPosition,
    /// The file is preallocated up to here.
    allocated: u64,
    /// The file holds stale data from its previous use up to here.
    former: u64,
}

/// A reason for connections to stop reading.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Backpressure {
    /// Too much memory waits for the journal or for segments.
    Memory,
    /// Too much copied history is unflushed. More would delay the fsyncs that requests wait for.
    History,
    /// The queue is so long that small appends would wait behind bulk ones.
    Backlog,
}

impl Backpressure {
    const ALL: [Self; 3] = [Self::Memory, Self::History, Self::Backlog];
}

/// The write-ahead log. One thread writes it, two flush it, and the listener is notified of both.
pub(crate) struct Journal {
    shared: Arc<LogShared>,
    storage: Arc<NodeStorage>,
    listener: Arc<dyn LogListener>,
    file: Mutex<JournalFile>,
    flush: FlushCoordinator,
    pub(crate) spares: Spares,
    /// The threads that assist the writer and the bulk flusher.
    segment_writers: IoPool,
    segment_flushers: IoPool,
    /// The progress of each group whose batches are in memory, oldest first. The batches serve tail reads and wait to
    /// be spilled.
    tails: Mutex<VecDeque<Vec<LogProgress>>>,
    /// Bytes that crash recovery would read: the journal, plus directly written batches, which weigh less because they
    /// are only verified (see the writer).
    replay_since_checkpoint: AtomicU64,
    /// Whether the recovered journal has a torn tail that no checkpoint covers yet. A flush mark would make the next
    /// recovery treat that tail as corruption.
    torn_behind: AtomicBool,
    /// Whether recovery truncated logs and no checkpoint records that yet. The next recovery could replay the truncated
    /// batches over newer data.
    owes_checkpoint: AtomicBool,
    /// For each kind of backpressure, whether it was reported to a caller.
    pressed: [AtomicBool; Backpressure::ALL.len()],
    /// Held while appends that a full disk rejected are reported as failed.
    refusing: Mutex<()>,
    /// Held while the record of the newest journal file is changed.
    newest: Mutex<()>,
    /// The position in [`FSYNCED_END`].
    recorded_end: Mutex<JournalPosition>,
}

impl Journal {
    pub(crate) fn new(
        shared: Arc<LogShared>,
        storage: Arc<NodeStorage>,
        listener: Arc<dyn LogListener>,
    ) -> Self {
        Self {
            flush: FlushCoordinator::new(shared.clone()),
            spares: Spares::new(shared.clone()),
            shared,
            storage,
            listener,
            file: Mutex::default(),
            segment_writers: IoPool::new("log-segment-io", SEGMENT_THREADS),
            segment_flushers: IoPool::new("log-segment-io", SEGMENT_THREADS),
            tails: Mutex::default(),
            replay_since_checkpoint: AtomicU64::new(0),
            torn_behind: AtomicBool::new(false),
            owes_checkpoint: AtomicBool::new(false),
            pressed: Default::default(),
            refusing: Mutex::default(),
            newest: Mutex::default(),
            recorded_end: Mutex::default(),
        }
    }

    /// Returns the listener.
    pub(crate) fn listener(&self) -> &dyn LogListener {
        &*self.listener
    }

    /// Requests a flush of everything appended so far. [`Journal::kick`] must follow.
    pub(crate) fn request_flush(&self) {
        self.flush.request(self.shared.queue.appended());
    }

    /// Wakes the writer and the flusher if they have work.
    pub(crate) fn kick(&self) {
        self.shared.queue.kick();
        self.flush.kick();
    }

    /// Flushes everything appended so far, and waits for it. Returns false on failure.
    pub(crate) fn flush_and_wait(&self) -> bool {
        self.flush_unless(|| false)
    }

    fn flush_unless(&self, gives_up: impl Fn() -> bool) -> bool {
        let target = self.shared.queue.appended();
        self.flush.request(target);
        self.kick();
        self.flush.wait_for(target, gives_up)
    }

    /// Waits until everything queued so far is written. Returns false on failure.
    pub(crate) fn write_and_wait(&self) -> bool {
        let target = self.shared.queue.appended();
        self.kick();
        self.flush.wait_written(target)
    }

    /// Stops the flusher threads and releases their waiters.
    pub(crate) fn stop_flushers(&self) {
        self.flush.stop();
    }

    /// Starts a checkpoint by rolling the journal. Returns the new file's number, and the replay size of the earlier
    /// files, which recovery no longer needs once the checkpoint completes.
    pub(crate) fn begin_checkpoint(&self) -> (u64, u64) {
        (self.shared.queue.leave_file(), self.replay_since_checkpoint.swap(0, Ordering::Relaxed))
    }

    /// Completes a checkpoint by releasing the files before `replay_from`. With `delete_all`, none is kept for
    /// recycling.
    pub(crate) fn end_checkpoint(&self, replay_from: u64, delete_all: bool) {
        self.torn_behind.store(false, Ordering::Relaxed);
        self.owes_checkpoint.store(false, Ordering::Relaxed);
        if delete_all {
            self.spares.remove_all();
        }
        self.close_before(replay_from);
        self.remove_before(replay_from, delete_all);
    }

    /// Adds bytes that the next recovery would replay.
    pub(crate) fn add_replay_bytes(&self, bytes: u64) {
        self.replay_since_checkpoint.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Records whether the recovered journal has a torn tail.
    pub(crate) fn note_torn(&self, torn: bool) {
        self.torn_behind.store(torn, Ordering::Relaxed);
    }

    /// Requires a checkpoint before appends resume on a full disk.
    pub(crate) fn owe_checkpoint(&self) {
        self.owes_checkpoint.store(true, Ordering::Relaxed);
    }

    /// Returns whether a checkpoint that failed during recovery is still pending.
    pub(crate) fn owes_checkpoint(&self) -> bool {
        self.owes_checkpoint.load(Ordering::Relaxed)
    }

    /// Records that a group's batches are in memory.
    pub(crate) fn note_tails(&self, progress: Vec<LogProgress>) {
        self.tails.lock().push_back(progress);
    }

    /// Returns the number of groups whose batches are in memory.
    pub(crate) fn tails(&self) -> usize {
        self.tails.lock().len()
    }

    /// Removes and returns the oldest group in memory.
    pub(crate) fn take_tails(&self) -> Option<Vec<LogProgress>> {
        self.tails.lock().pop_front()
    }

    /// Removes deleted partitions from the list. Their batches are already freed, so eviction would never reach them.
    pub(crate) fn forget_deleted_tails(&self) {
        // Take the list out, to avoid blocking the writer.
        let mut tails = std::mem::take(&mut *self.tails.lock());
        tails.retain_mut(|group| {
            group.retain(|(partition, _)| !partition.lock().deleted);
            !group.is_empty()
        });
        let mut list = self.tails.lock();
        tails.append(&mut list);
        *list = tails;
    }
}
