//! Decides when the journal is flushed: one fsync serves all waiting appends. Directly written segments are fsynced
//! separately (`bulk.rs`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use chronik_base::invariant;
use chronik_base::sync::{Condvar, Mutex, MutexGuard};

use super::bulk::{BulkFlushes, FlushPoint};
use super::dirty::{DirtySegment, DirtySegments};
use crate::counters::{count, uncount};
use crate::disk::DiskFile;
use crate::entry::JournalPosition;
use crate::listener::LogProgress;
use crate::partition::{LogShared, PartitionLog};
use crate::policy::GroupCommit;

/// Data that is written but not yet flushed.
#[derive(Default)]
pub(super) struct PendingFlush {
    pub(super) progress: Vec<LogProgress>,
    pub(super) journals: Vec<(u64, Arc<dyn DiskFile>)>,
    segments: DirtySegments,
    /// Bytes of copied history, which no request waits for.
    copied_bytes: u64,
    sequence: u64,
    end: JournalPosition,
    /// When the oldest pending data was written.
    since_ms: Option<u64>,
}

/// Write and flush progress, and its waiters.
#[derive(Default)]
struct FlushState {
    unflushed: PendingFlush,
    /// Identifies the current contents of `unflushed`, so that a partition knows whether it is included.
    generation: u64,
    /// The current journal file, which any later write makes dirty again.
    journal: Option<(u64, Arc<dyn DiskFile>)>,
    written: u64,
    /// How far the journal is flushed.
    synced: FlushPoint,
    /// How far everything is flushed, including bulk segments.
    flushed: FlushPoint,
    bulk: BulkFlushes,
    /// Whether a flush is in progress.
    busy: bool,
    /// Entries up to this sequence number were rolled back.
    skipped: u64,
    waits: bool,
    /// The flusher waits until this many requests are written and unflushed.
    enough: u64,
    group_commit: GroupCommit,
    /// When the last flush began.
    began: Option<Instant>,
    /// Number of threads waiting for a write or flush.
    waiting: u32,
    failed: bool,
    stop: bool,
}

impl FlushState {
    /// Records that the journal is flushed up to `covered`.
    fn sync_to(&mut self, covered: FlushPoint) {
        self.synced = self.synced.max(covered);
        if self.bulk.is_idle() {
            self.flushed = self.synced;
        }
    }
}

/// State shared by the flusher threads and their waiters.
pub(crate) struct FlushCoordinator {
    state: Mutex<FlushState>,
    wake: Condvar,
    bulk_wake: Condvar,
    done: Condvar,
    stopped: Condvar,
    requested: AtomicU64,
    /// The number of requests since the last fsync began.
    requests: AtomicU64,
    /// The sequence number in `synced`, readable without the lock.
    synced: AtomicU64,
    /// Unflushed bytes of history copied directly to segments.
    copied_bytes: AtomicU64,
    /// Whether flushing has stopped permanently, readable without the lock.
    pub(super) is_over: Arc<AtomicBool>,
    shared: Arc<LogShared>,
}

impl FlushCoordinator {
    pub(crate) fn new(shared: Arc<LogShared>) -> Self {
        Self {
            state: Mutex::new(FlushState {
                group_commit: shared.policy.group_commit(),
                ..FlushState::default()
            }),
            wake: Condvar::default(),
            bulk_wake: Condvar::default(),
            done: Condvar::default(),
            stopped: Condvar::default(),
            requested: AtomicU64::new(0),
            requests: AtomicU64::new(0),
            synced: AtomicU64::new(0),
            copied_bytes: AtomicU64::new(0),
            is_over: Arc::default(),
            shared,
        }
    }

    /// Requests a flush of the entries up to `sequence`.
    pub(crate) fn request(&self, sequence: u64) {
        count(&self.requests, 1);
        self.requested.fetch_max(sequence, Ordering::SeqCst);
    }

    /// Returns how many requests the next fsync would serve. One request may have entries for many partitions.
    fn waiters(&self, state: &FlushState) -> u64 {
        state.written.saturating_sub(state.synced.0).min(self.requests.load(Ordering::Relaxed).max(1))
    }

    /// Wakes the flusher if it has work.
    pub(crate) fn kick(&self) {
        if self.requested.load(Ordering::SeqCst) > self.synced.load(Ordering::SeqCst) {
            let mut state = self.state.lock();
            let is_due = self.is_due(&mut state);
            drop(state);
            if is_due {
                self.wake.notify_one();
            }
        }
    }

    /// Returns whether the flusher is sleeping and has work. The caller must release the lock before waking it, or it
    /// would block on the lock immediately.
    fn is_due(&self, state: &mut FlushState) -> bool {
        let requested = self.requested.load(Ordering::SeqCst);
        let synced = state.synced.0;
        let enough = self.waiters(state) >= state.enough.max(1) && requested > synced;
        let is_due = state.waits && enough;
        state.waits &= !is_due;
        is_due
    }

    /// Wakes the threads waiting for a write or flush. Skips the system call if there are none.
    fn wake_waiters(&self, state: MutexGuard<'_, FlushState>) {
        let is_awaited = state.waiting > 0;
        drop(state);
        if is_awaited {
            self.done.notify_all();
        }
    }

    /// Waits until something was written or flushed.
    fn wait_for_progress<'a>(&self, mut state: MutexGuard<'a, FlushState>) -> MutexGuard<'a, FlushState> {
        state.waiting += 1;
        state = self.done.wait(state);
        state.waiting -= 1;
        state
    }

    /// Registers a journal file whose contents are all unflushed.
    pub(crate) fn note_journal(&self, file: u64, handle: &Arc<dyn DiskFile>) {
        let mut state = self.state.lock();
        state.journal = Some((file, handle.clone()));
    }

    /// Forgets the current journal file, which gets no more writes.
    pub(super) fn forget_journal(&self) {
        self.state.lock().journal = None;
    }

    /// Records a direct write to a segment.
    pub(crate) fn note_direct(
        &self,
        partition: &Arc<PartitionLog>,
        segment: i64,
        bytes: u64,
        is_copied: bool,
    ) {
        let mut state = self.state.lock();
        if is_copied {
            state.unflushed.copied_bytes += bytes;
            count(&self.copied_bytes, bytes);
        }
        let dirty = || DirtySegment { partition: partition.clone(), segment };
        state.unflushed.segments.entry((partition.serial(), segment)).or_insert_with(dirty);
    }

    /// Records a written group. Returns false if flushing has stopped permanently.
    pub(crate) fn note_written(
        &self,
        progress: &[LogProgress],
        sequence: u64,
        end: JournalPosition,
        now_ms: u64,
    ) -> bool {
        let mut held = self.state.lock();
        if held.failed {
            return false;
        }
        let state = &mut *held;
        let generation = state.generation;
        for (partition, offset) in progress {
            let place = partition.flush_slot(generation, state.unflushed.progress.len());
            match state.unflushed.progress.get_mut(place) {
                Some(known) => known.1 = *offset,
                None => state.unflushed.progress.push((partition.clone(), *offset)),
            }
        }
        if let Some((number, file)) = &state.journal
            && state.unflushed.journals.last().is_none_or(|(last, _)| last != number)
        {
            state.unflushed.journals.push((*number, file.clone()));
        }
        state.unflushed.sequence = sequence;
        state.unflushed.end = end;
        // If the flusher sleeps without a timeout, wake it so that it sets one for this data.
        let mut wakes = state.unflushed.since_ms.is_none() && state.waits;
        state.unflushed.since_ms.get_or_insert(now_ms);
        state.written = state.written.max(sequence);
        state.waits &= !wakes;
        wakes |= self.is_due(state);
        self.wake_waiters(held);
        if wakes {
            self.wake.notify_one();
        }
        true
    }

    /// Returns the position up to which the journal, including earlier files and all data that it refers to, is
    /// flushed.
    pub(crate) fn journal_flushed(&self) -> JournalPosition {
        self.state.lock().flushed.1
    }

    /// Returns the unflushed bytes of copied history.
    pub(crate) fn copied_bytes(&self) -> u64 {
        self.copied_bytes.load(Ordering::Relaxed)
    }

    /// Stops flushing permanently. Returns the unflushed progress.
    pub(crate) fn fail(&self) -> Vec<LogProgress> {
        let mut state = self.state.lock();
        state.failed = true;
        self.is_over.store(true, Ordering::Relaxed);
        self.done.notify_all();
        self.bulk_wake.notify_all();
        let mut progress = state.bulk.clear();
        for (partition, end) in std::mem::take(&mut state.unflushed).progress {
            if !progress.iter().any(|(p, _)| Arc::ptr_eq(p, &partition)) {
                progress.push((partition, end));
            }
        }
        progress
    }

    /// Records that the entries up to `sequence` were rolled back.
    pub(crate) fn skip_to(&self, sequence: u64) {
        let mut state = self.state.lock();
        // Without further writes, no flush would clear these bytes and end the backpressure.
        uncount(&self.copied_bytes, std::mem::take(&mut state.unflushed.copied_bytes));
        state.written = state.written.max(sequence);
        if !state.unflushed.progress.is_empty() {
            state.unflushed.sequence = state.unflushed.sequence.max(sequence);
        } else if state.busy {
            state.skipped = state.skipped.max(sequence);
        } else {
            let at = state.synced.1;
            state.sync_to((sequence, at));
            self.synced.store(state.synced.0, Ordering::SeqCst);
        }
        self.wake_waiters(state);
    }

    /// Waits until the entries up to `sequence` are flushed. Returns false if they never will be.
    pub(crate) fn wait_for(&self, sequence: u64, gives_up: impl Fn() -> bool) -> bool {
        let mut state = self.state.lock();
        while state.flushed.0 < sequence && !state.failed && !state.stop && !gives_up() {
            state = self.wait_for_progress(state);
        }
        state.flushed.0 >= sequence
    }

    /// Waits until the entries up to `sequence` are written. Returns false if they never will be.
    pub(crate) fn wait_written(&self, sequence: u64) -> bool {
        let mut state = self.state.lock();
        while state.written < sequence && !state.failed && !state.stop {
            state = self.wait_for_progress(state);
        }
        state.written >= sequence
    }

    /// Makes the waiting threads check whether to give up.
    pub(super) fn interrupt_waiters(&self) {
        self.wake_waiters(self.state.lock());
    }

    /// Sleeps unless the flushers are stopped. Returns whether they still run.
    pub(super) fn sleep(&self, duration: Duration) -> bool {
        let state = self.state.lock();
        !state.stop && !self.stopped.wait_for(state, duration).stop
    }

    /// Stops the flusher threads.
    pub(crate) fn stop(&self) {
        let mut state = self.state.lock();
        state.stop = true;
        self.is_over.store(true, Ordering::Relaxed);
        state.waits = false;
        self.wake.notify_all();
        self.stopped.notify_all();
        self.bulk_wake.notify_all();
        self.done.notify_all();
    }

    /// Waits for data to flush; returns `None` when stopped. With `os`, nothing is handed to the bulk flusher.
    pub(super) fn take(&self, flush_ms: u64, os: bool) -> Option<PendingFlush> {
        let mut state = self.state.lock();
        loop {
            if state.stop || state.failed {
                return None;
            }
            let something = state.written > state.synced.0;
            let requested = self.requested.load(Ordering::SeqCst) > state.synced.0;
            let now = self.shared.clock.monotonic_ms();
            let age = state.unflushed.since_ms.map(|since| now.saturating_sub(since));
            let overdue = age.is_some_and(|age| age >= flush_ms);
            if something && (requested || overdue) {
                let waiters = self.waiters(&state);
                let since_last = state
                    .began
                    .map_or(Duration::MAX, |began| self.shared.clock.instant().duration_since(began));
                if let Some(group_commit) = state.group_commit.wait(waiters, since_last) {
                    (state.waits, state.enough) = (true, group_commit.requests);
                    state = self.wake.wait_for(state, group_commit.at_most);
                    state.enough = 0;
                    continue;
                }
                state.group_commit.began(waiters);
                self.requests.store(0, Ordering::Relaxed);
                state.began = Some(self.shared.clock.instant());
                state.generation += 1;
                (state.waits, state.busy) = (false, true);
                let mut unflushed = std::mem::take(&mut state.unflushed);
                let copied = unflushed.copied_bytes;
                if os {
                    uncount(&self.copied_bytes, copied);
                } else if !unflushed.segments.is_empty() {
                    state.bulk.add(std::mem::take(&mut unflushed.segments), copied);
                    self.bulk_wake.notify_one();
                }
                return Some(unflushed);
            }
            state.waits = true;
            match age {
                Some(age) => {
                    let timeout = Duration::from_millis((flush_ms - age.min(flush_ms)).max(1));
                    state = self.wake.wait_for(state, timeout);
                }
                None => state = self.wake.wait(state),
            }
        }
    }

    /// Called after the journal fsync. Defers the progress in `unflushed` that must also wait for segments. Returns
    /// false if storage failed meanwhile, in which case the durability of these records is unknown.
    pub(super) fn defer(&self, unflushed: &mut PendingFlush) -> bool {
        let mut state = self.state.lock();
        state.bulk.defer(&mut unflushed.progress);
        !state.failed
    }

    /// Completes a flush. `took` is the fsync duration, or `None` if the data only reached the page cache, in which
    /// case the journal must not record it as fsynced.
    pub(super) fn finish(&self, flushed: &PendingFlush, took: Option<Duration>) {
        let mut state = self.state.lock();
        state.busy = false;
        let sequence = flushed.sequence.max(std::mem::take(&mut state.skipped));
        let mut at = state.synced.1;
        if let Some(took) = took {
            state.group_commit.took(took, self.shared.clock.monotonic_ms());
            at = flushed.end;
        }
        invariant(sequence <= state.written, "an fsync covers only written entries");
        state.sync_to((sequence, at));
        self.synced.store(state.synced.0, Ordering::SeqCst);
        self.wake_waiters(state);
    }

    /// Waits for segments with bulk writes; returns `None` when stopped.
    pub(crate) fn take_bulk(&self) -> Option<Vec<DirtySegment>> {
        let mut state = self.state.lock();
        loop {
            if state.stop || state.failed {
                return None;
            }
            let synced = state.synced;
            if let Some(segments) = state.bulk.begin(synced) {
                return Some(segments);
            }
            state = self.bulk_wake.wait(state);
        }
    }

    /// Completes the bulk flush. If this returns progress, the caller must report it and call again.
    pub(crate) fn end_bulk(&self) -> Option<Vec<LogProgress>> {
        let mut state = self.state.lock();
        let progress = state.bulk.due();
        if !progress.is_empty() {
            return Some(progress);
        }
        let synced = state.synced;
        uncount(&self.copied_bytes, state.bulk.take_copied());
        state.flushed = state.bulk.end(synced).max(state.flushed);
        self.wake_waiters(state);
        None
    }

    /// Returns the data of a failed flush to the pending set.
    pub(super) fn put_back(&self, mut older: PendingFlush) {
        let mut state = self.state.lock();
        state.generation += 1;
        let newer = std::mem::take(&mut state.unflushed);
        for (partition, end) in newer.progress {
            match older.progress.iter_mut().find(|(p, _)| Arc::ptr_eq(p, &partition)) {
                Some(known) => known.1 = end,
                None => older.progress.push((partition, end)),
            }
        }
        state.unflushed = older;
    }

    /// Returns true on the first call for a journal file, whose directory entry then needs an fsync too.
    pub(super) fn is_new_journal(&self, number: u64) -> bool {
        self.state.lock().synced.1.file < number
    }
}
