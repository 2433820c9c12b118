//! The journal: what makes appends of every partition durable with one write and one flush.
//!
//! What is to be written waits in the queue (`queue.rs`); `entry.rs` has the form that it is written in.

mod bulk;
mod failures;
mod files;
mod flusher;
mod group_commit;
mod mixed_load;
mod pressure;
mod spares;
mod writer;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use crate::listener::{LogListener, Progress};
use crate::partition::LogShared;
use crate::storage::NodeStorage;
use crate::sync::Lock;
pub(crate) use files::parse_journal_name;
use flusher::FlushCoordinator;
use mixed_load::MixedLoad;
use spares::Spares;
use writer::JournalFile;

/// See the module's description. One thread writes it, two flush it, and the listener hears of both.
pub(crate) struct Journal {
    shared: Arc<LogShared>,
    storage: Arc<NodeStorage>,
    listener: Arc<dyn LogListener>,
    file: Mutex<JournalFile>,
    flush: FlushCoordinator,
    spares: Spares,
    mixed_load: MixedLoad,
    /// Groups whose batches are in memory, for the readers of tails and until they are in their segments: how
    /// far they brought each log. The oldest first.
    tails: Mutex<VecDeque<Vec<Progress>>>,
    /// What a start after a kill would read again: the journal, and the batches that went straight to their
    /// segments, which count less (see the writer) because they are only checked.
    replay_since_checkpoint: AtomicU64,
    /// The journal that was found at the start is torn, and no checkpoint covers it yet: what is said of how
    /// far the journal is flushed would turn the torn place into damage for the next start.
    torn_behind: AtomicBool,
    /// A start took ends of logs back, and no checkpoint says so yet: the next start may write what was there
    /// to its places again, over whatever they hold by then.
    owes_checkpoint: AtomicBool,
    /// Somebody was told that there is pressure.
    pressed: AtomicBool,
    /// The same of what replicas copy.
    copy_pressed: AtomicBool,
    /// The same of the writer's backlog.
    backlog_pressed: AtomicBool,
    /// Held while those are told whose records a full disk refused.
    refusing: Mutex<()>,
    /// Until then, nobody but the writer writes.
    slow_until_ms: AtomicU64,
}

impl Journal {
    pub(crate) fn new(
        shared: Arc<LogShared>,
        storage: Arc<NodeStorage>,
        listener: Arc<dyn LogListener>,
    ) -> Self {
        Self {
            flush: FlushCoordinator::new(shared.options.direct_bytes),
            shared,
            storage,
            listener,
            file: Mutex::default(),
            spares: Spares::default(),
            mixed_load: MixedLoad::default(),
            tails: Mutex::default(),
            replay_since_checkpoint: AtomicU64::new(0),
            torn_behind: AtomicBool::new(false),
            owes_checkpoint: AtomicBool::new(false),
            pressed: AtomicBool::new(false),
            copy_pressed: AtomicBool::new(false),
            backlog_pressed: AtomicBool::new(false),
            refusing: Mutex::default(),
            slow_until_ms: AtomicU64::new(0),
        }
    }

    /// Who hears of the log.
    pub(crate) fn listener(&self) -> &dyn LogListener {
        &*self.listener
    }

    /// Asks that everything appended so far is flushed soon. [`Journal::kick`] must follow.
    pub(crate) fn request_flush(&self) {
        self.flush.request(self.shared.queue.appended());
    }

    /// Writes what waits if that is done quickly, and leaves the rest to the writer and the flusher. The caller
    /// holds no lock of a partition.
    pub(crate) fn write_little(&self) {
        if self.write_small_group() {
            self.shared.queue.kick();
        }
        self.flush.kick();
    }

    /// Wakes the writer and the flusher if there is something for them.
    pub(crate) fn kick(&self) {
        self.shared.queue.kick();
        self.flush.kick();
    }

    /// Flushes everything appended so far, and waits for it. False if it failed.
    pub(crate) fn flush_and_wait(&self) -> bool {
        let target = self.shared.queue.appended();
        self.flush.request(target);
        self.kick();
        self.flush.wait_for(target)
    }

    /// Waits until everything queued before is written. False if it failed.
    pub(crate) fn write_and_wait(&self) -> bool {
        let target = self.shared.queue.appended();
        self.kick();
        self.flush.wait_written(target)
    }

    /// Ends the threads that flush. Who waits for a flush, waits no longer.
    pub(crate) fn stop_flushers(&self) {
        self.flush.stop();
    }

    /// What is appended from now on goes to the file whose number this gives: a checkpoint begins, after
    /// which no start needs those before.
    pub(crate) fn begin_checkpoint(&self) -> u64 {
        let replay_from = self.shared.queue.leave_file();
        self.replay_since_checkpoint.store(0, Ordering::Relaxed);
        replay_from
    }

    /// The checkpoint is made: lets go of the files before `replay_from`. With `delete_all`, none is kept to be
    /// written over.
    pub(crate) fn end_checkpoint(&self, replay_from: u64, delete_all: bool) {
        self.torn_behind.store(false, Ordering::Relaxed);
        self.owes_checkpoint.store(false, Ordering::Relaxed);
        if delete_all {
            self.drop_spares();
        }
        self.remove_before(replay_from, delete_all);
    }

    /// After a replay of files of so many bytes, at a start.
    pub(crate) fn note_replayed(&self, bytes: u64) {
        self.replay_since_checkpoint.store(bytes, Ordering::Relaxed);
    }

    /// Whether the journal that a start found is torn.
    pub(crate) fn note_torn(&self, torn: bool) {
        self.torn_behind.store(torn, Ordering::Relaxed);
    }

    /// Once the disk is full, nothing is appended before the next checkpoint.
    pub(crate) fn owe_checkpoint(&self) {
        self.owes_checkpoint.store(true, Ordering::Relaxed);
    }

    /// Whether a checkpoint that a start could not make is still to come.
    pub(crate) fn owes_checkpoint(&self) -> bool {
        self.owes_checkpoint.load(Ordering::Relaxed)
    }

    /// A group's batches are in memory.
    pub(crate) fn note_tails(&self, progress: Vec<Progress>) {
        self.tails.hold().push_back(progress);
    }

    /// Groups whose batches are in memory.
    pub(crate) fn tails(&self) -> usize {
        self.tails.hold().len()
    }

    /// Takes the oldest of them off the list.
    pub(crate) fn take_tails(&self) -> Option<Vec<Progress>> {
        self.tails.hold().pop_front()
    }

    /// Takes deleted partitions off the list. Their batches are gone already, so nobody who needs memory would
    /// come to them.
    pub(crate) fn forget_deleted_tails(&self) {
        // The writer need not wait meanwhile.
        let mut tails = std::mem::take(&mut *self.tails.hold());
        tails.retain_mut(|group| {
            group.retain(|(partition, _)| !partition.lock().deleted);
            !group.is_empty()
        });
        let mut list = self.tails.hold();
        tails.append(&mut list);
        *list = tails;
    }
}
