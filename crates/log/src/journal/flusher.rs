//! The thread that flushes: one flush of the journal, and of what went straight to segments, for everybody
//! who waits. Much that went there is flushed by another thread (`bulk.rs`).

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use super::Journal;
use super::bulk::{BulkFlushes, FlushPoint};
use super::group_commit::GroupCommit;
use super::mixed_load::MixedLoad;
use crate::counters::{count, uncount};
use crate::disk::{DiskFile, are_too_many_open};
use crate::entry::JournalPosition;
use crate::listener::Progress;
use crate::options::FlushMode;
use crate::partition::PartitionLog;
use crate::sync::{Lock, wait, wait_for};

/// Segments are flushed along with the journal while no more was written to them than so many times the size
/// from which on an append goes there, and no neighbours would wait for them.
const INLINE_FLUSH_FACTOR: u64 = 48;
/// So many times that size are flushed before anybody asks: a flush takes as long as there is to write, and
/// others come behind it.
const EARLY_FLUSH_FACTOR: u64 = 64;

/// A folder that can't be opened, because too many files are open, is tried again after that time.
const OPEN_AGAIN: Duration = Duration::from_millis(20);

/// What is said to those whose records a failure left unflushed, if it was told of before.
const EARLIER: &str = "an earlier fsync failed";

/// A segment that was written to directly.
pub(crate) struct DirtySegment {
    pub(crate) partition: Arc<PartitionLog>,
    pub(crate) segment: i64,
    pub(crate) file: Arc<dyn DiskFile>,
}

/// What is written and not flushed.
#[derive(Default)]
struct PendingFlush {
    progress: Vec<Progress>,
    journals: Vec<(u64, Arc<dyn DiskFile>)>,
    segments: Vec<DirtySegment>,
    /// Bytes that went to them.
    direct_bytes: u64,
    /// Of these, bytes that a replica copied. Nobody waits for them.
    copied_bytes: u64,
    sequence: u64,
    end: JournalPosition,
    records: u64,
    /// When the oldest of it was written.
    since_ms: Option<u64>,
}

/// How far everything is written and flushed, and what waits for it.
#[derive(Default)]
struct FlushState {
    unflushed: PendingFlush,
    /// Numbers the contents of `unflushed`, so that partitions know whether they are in it.
    generation: u64,
    /// The journal file in use, which any later write makes unflushed again.
    journal: Option<(u64, Arc<dyn DiskFile>)>,
    written: u64,
    /// The journal is flushed up to here, and so are segments that were flushed along with it.
    synced: FlushPoint,
    /// Everything is.
    flushed: FlushPoint,
    bulk: BulkFlushes,
    /// A flush is under way.
    busy: bool,
    /// Entries up to this number were taken back meanwhile.
    skipped: u64,
    waits: bool,
    /// The flush thread waits until so many entries are written and not flushed.
    enough: u64,
    group_commit: GroupCommit,
    /// When the last flush began.
    began: Option<Instant>,
    /// Threads that wait for something to be written or flushed.
    waiting: u32,
    failed: bool,
    stop: bool,
}

impl FlushState {
    /// The journal is flushed up to here.
    fn sync_to(&mut self, covered: FlushPoint) {
        self.synced = self.synced.max(covered);
        if self.bulk.is_idle() {
            self.flushed = self.synced;
        }
    }
}

/// What the flush threads and those who wait for them share.
pub(crate) struct FlushCoordinator {
    state: Mutex<FlushState>,
    wake: Condvar,
    bulk_wake: Condvar,
    done: Condvar,
    requested: AtomicU64,
    /// The number in `synced`, to be read without the lock.
    synced: AtomicU64,
    /// Bytes that replicas copied straight to segments, and that wait for their flush.
    copied_bytes: AtomicU64,
    /// Bytes in segments that are flushed along with the journal at most.
    along: u64,
    /// So many are flushed before anybody asks.
    early: u64,
}

impl FlushCoordinator {
    /// Nothing to flush yet. `direct_bytes` is the size from which on an append goes straight to its segment.
    pub(crate) fn new(direct_bytes: usize) -> Self {
        Self {
            state: Mutex::default(),
            wake: Condvar::new(),
            bulk_wake: Condvar::new(),
            done: Condvar::new(),
            requested: AtomicU64::new(0),
            synced: AtomicU64::new(0),
            copied_bytes: AtomicU64::new(0),
            along: (direct_bytes as u64).saturating_mul(INLINE_FLUSH_FACTOR),
            early: (direct_bytes as u64).saturating_mul(EARLY_FLUSH_FACTOR),
        }
    }

    /// Asks for a flush of the entries up to number `sequence`.
    pub(crate) fn request(&self, sequence: u64) {
        self.requested.fetch_max(sequence, Ordering::SeqCst);
    }

    /// Wakes the flush thread if it has something to do.
    pub(crate) fn kick(&self) {
        if self.requested.load(Ordering::SeqCst) > self.synced.load(Ordering::SeqCst) {
            let mut state = self.state.hold();
            let is_due = self.is_due(&mut state);
            drop(state);
            if is_due {
                self.wake.notify_one();
            }
        }
    }

    /// Whether the flush thread waits and has something to do; it is to be woken then. Whoever does so has let
    /// go of the lock, or that thread would wake only to wait for it.
    fn is_due(&self, state: &mut FlushState) -> bool {
        let requested = self.requested.load(Ordering::SeqCst);
        let synced = state.synced.0;
        let enough = state.written.saturating_sub(synced) >= state.enough.max(1) && requested > synced;
        let is_due = state.waits && (enough || self.is_much(&state.unflushed));
        state.waits &= !is_due;
        is_due
    }

    /// Wakes those who wait for something to be written or flushed. Telling nobody would be a system call, too.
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
        state = wait(&self.done, state);
        state.waiting -= 1;
        state
    }

    /// So much waits for a flush that it begins although nobody asks.
    fn is_much(&self, unflushed: &PendingFlush) -> bool {
        unflushed.direct_bytes > self.early
    }

    /// A journal file is there, and all its bytes are new.
    pub(crate) fn note_journal(&self, file: u64, handle: &Arc<dyn DiskFile>) {
        let mut state = self.state.hold();
        state.journal = Some((file, handle.clone()));
    }

    /// So many bytes were written to a segment directly.
    pub(crate) fn note_direct(
        &self,
        partition: &Arc<PartitionLog>,
        segment: i64,
        file: &Arc<dyn DiskFile>,
        bytes: u64,
        is_copied: bool,
    ) {
        let mut state = self.state.hold();
        state.unflushed.direct_bytes += bytes;
        if is_copied {
            state.unflushed.copied_bytes += bytes;
            count(&self.copied_bytes, bytes);
        }
        let known = |s: &DirtySegment| s.segment == segment && Arc::ptr_eq(&s.partition, partition);
        if !state.unflushed.segments.iter().rev().any(known) {
            let dirty = DirtySegment { partition: partition.clone(), segment, file: file.clone() };
            state.unflushed.segments.push(dirty);
        }
    }

    /// A group of so many records was written. False if nothing will be flushed any more.
    pub(crate) fn note_written(
        &self,
        progress: &[Progress],
        sequence: u64,
        end: JournalPosition,
        records: u64,
        now_ms: u64,
    ) -> bool {
        let mut held = self.state.hold();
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
        state.unflushed.records += records;
        // If it sleeps without a limit, it is to sleep until this is overdue.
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

    /// Up to where the journal is flushed, and all that it speaks of: this file up to here, and those before
    /// it whole.
    pub(crate) fn journal_flushed(&self) -> JournalPosition {
        self.state.hold().flushed.1
    }

    /// Bytes that replicas copied, and that wait for their flush.
    pub(crate) fn copied_bytes(&self) -> u64 {
        self.copied_bytes.load(Ordering::Relaxed)
    }

    /// Nothing is flushed any more. Gives what was not.
    pub(crate) fn fail(&self) -> Vec<Progress> {
        let mut state = self.state.hold();
        state.failed = true;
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

    /// The entries up to number `sequence` were taken back.
    pub(crate) fn skip_to(&self, sequence: u64) {
        let mut state = self.state.hold();
        // Where nothing is written any more, nothing is flushed that would end the wait for these.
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

    /// Waits for a flush of the entries up to number `sequence`. False if there won't be one.
    pub(crate) fn wait_for(&self, sequence: u64) -> bool {
        let mut state = self.state.hold();
        while state.flushed.0 < sequence && !state.failed && !state.stop {
            state = self.wait_for_progress(state);
        }
        state.flushed.0 >= sequence
    }

    /// Waits until the entries up to number `sequence` are written. False if they won't be.
    pub(crate) fn wait_written(&self, sequence: u64) -> bool {
        let mut state = self.state.hold();
        while state.written < sequence && !state.failed && !state.stop {
            state = self.wait_for_progress(state);
        }
        state.written >= sequence
    }

    /// Ends the flush threads.
    pub(crate) fn stop(&self) {
        let mut state = self.state.hold();
        state.stop = true;
        state.waits = false;
        self.wake.notify_all();
        self.bulk_wake.notify_all();
        self.done.notify_all();
    }

    /// Whether nothing will be flushed any more.
    fn is_over(&self) -> bool {
        let state = self.state.hold();
        state.stop || state.failed
    }

    /// Waits for something to flush; `None` when stopped. With `os` nothing goes to the thread for bulk.
    fn take(
        &self,
        flush_ms: u64,
        os: bool,
        now_ms: &dyn Fn() -> u64,
        mixed_load: &MixedLoad,
    ) -> Option<PendingFlush> {
        let mut state = self.state.hold();
        loop {
            if state.stop || state.failed {
                return None;
            }
            let something = state.written > state.synced.0;
            let requested = self.requested.load(Ordering::SeqCst) > state.synced.0;
            let now = now_ms();
            let age = state.unflushed.since_ms.map(|since| now.saturating_sub(since));
            let overdue = age.is_some_and(|age| age >= flush_ms);
            if something && (requested || overdue || self.is_much(&state.unflushed)) {
                let entries = state.written - state.synced.0;
                let since_last = state.began.map_or(Duration::MAX, |began| began.elapsed());
                if let Some(group_commit) = state.group_commit.wait(entries, since_last) {
                    (state.waits, state.enough) = (true, group_commit.entries);
                    state = wait_for(&self.wake, state, group_commit.at_most);
                    state.enough = 0;
                    continue;
                }
                let records = state.unflushed.records;
                state.group_commit.began(entries, records);
                state.began = Some(Instant::now());
                state.generation += 1;
                (state.waits, state.busy) = (false, true);
                let mut unflushed = std::mem::take(&mut state.unflushed);
                let copied = unflushed.copied_bytes;
                let along = if mixed_load.is_active(now) { 0 } else { self.along };
                if os {
                    uncount(&self.copied_bytes, copied);
                } else if copied > 0 || unflushed.direct_bytes > along || !state.bulk.is_idle() {
                    state.bulk.add(std::mem::take(&mut unflushed.segments), copied);
                    self.bulk_wake.notify_one();
                }
                return Some(unflushed);
            }
            state.waits = true;
            state = match age {
                Some(age) => {
                    wait_for(&self.wake, state, Duration::from_millis((flush_ms - age.min(flush_ms)).max(1)))
                }
                None => wait(&self.wake, state),
            };
        }
    }

    /// The journal is flushed: keeps back of `unflushed` what must wait for segments as well. False if the
    /// storage failed meanwhile; then nobody knows what these records lack.
    fn defer(&self, unflushed: &mut PendingFlush) -> bool {
        let mut state = self.state.hold();
        state.bulk.defer(&mut unflushed.progress);
        !state.failed
    }

    /// What was taken is as safe as it is meant to be: on the disk, or (`took`, which is how long that was,
    /// is `None`) with the operating system alone, of which the journal must not say that it was flushed.
    fn finish(&self, flushed: &PendingFlush, took: Option<Duration>) {
        let mut state = self.state.hold();
        state.busy = false;
        let sequence = flushed.sequence.max(std::mem::take(&mut state.skipped));
        let mut at = state.synced.1;
        if let Some(took) = took {
            state.group_commit.took(took);
            at = flushed.end;
        }
        state.sync_to((sequence, at));
        self.synced.store(state.synced.0, Ordering::SeqCst);
        self.wake_waiters(state);
    }

    /// Waits for segments that were written to in bulk; `None` when stopped.
    pub(crate) fn take_bulk(&self) -> Option<Vec<DirtySegment>> {
        let mut state = self.state.hold();
        loop {
            if state.stop || state.failed {
                return None;
            }
            let synced = state.synced;
            if let Some(segments) = state.bulk.begin(synced) {
                return Some(segments);
            }
            state = wait(&self.bulk_wake, state);
        }
    }

    /// What was taken for bulk is flushed. Gives what is to be told first, if anything; this is called again
    /// then.
    pub(crate) fn end_bulk(&self) -> Option<Vec<Progress>> {
        let mut state = self.state.hold();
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
}

impl Journal {
    /// Flushes until stopped.
    pub(crate) fn run_flusher(&self) {
        let clock = self.shared.clock.clone();
        let now = move || clock.monotonic_ms();
        let os = self.shared.options.flush == FlushMode::Os;
        let flush_ms = self.shared.options.flush_ms.max(1);
        while let Some(mut unflushed) = self.flush.take(flush_ms, os, &now, &self.mixed_load) {
            if os {
                self.flush.finish(&unflushed, None);
                continue;
            }
            let began = Instant::now();
            let mut synced = self.sync(&unflushed);
            let took = began.elapsed();
            if !self.flush.defer(&mut unflushed) {
                synced = synced.and(Err(EARLIER.to_owned()));
            }
            if let Err(what) = synced {
                // What this flush was for is not flushed either.
                self.flush.put_back(unflushed);
                self.flush_failed(&what);
                return;
            }
            self.count_flush(took);
            // The listener first: who waits for the flush in order to cut a log must not have it told of the
            // old end later.
            self.notify_flushed(&unflushed.progress);
            self.flush.finish(&unflushed, Some(took));
        }
    }

    /// Everything below these offsets is flushed.
    pub(crate) fn notify_flushed(&self, progress: &[Progress]) {
        for (partition, end) in progress {
            partition.note_flushed(*end);
        }
        self.listener.on_flushed(progress);
    }

    pub(crate) fn count_flush(&self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        count(&self.shared.counters.flushes, 1);
        count(&self.shared.counters.flush_us, micros);
        self.shared.counters.flush_us_max.fetch_max(micros, Ordering::Relaxed);
    }

    /// A flush failed: nothing is taken any more, and nothing that was not flushed ever counts as flushed.
    pub(crate) fn flush_failed(&self, what: &str) {
        self.poison(what);
        // Where another thread came first, what this one was about was not among what that one failed.
        let late: Vec<Progress> =
            self.flush.fail().into_iter().map(|(p, _)| (p.clone(), p.flushed_offset())).collect();
        if !late.is_empty() {
            self.listener.on_failed(&late, EARLIER);
        }
    }

    /// Flushes the journal, and the segments that are flushed along with it.
    fn sync(&self, unflushed: &PendingFlush) -> Result<(), String> {
        let journal = || {
            unflushed.journals.iter().try_for_each(|(number, file)| {
                file.sync_data().map_err(|e| format!("fsync of journal file {number} failed: {e}"))?;
                if self.flush.is_new_journal(*number) {
                    self.sync_names(|| self.shared.disk.sync_dir(&self.dir()))
                        .map_err(|e| format!("fsync of the journal directory failed: {e}"))?;
                }
                Ok(())
            })
        };
        self.sync_segments(&unflushed.segments, journal)
    }

    /// Flushes names of files, for which their folder is opened. Where too many files are open, this waits until
    /// one more can be: nothing that was written is in doubt, as it is after a flush that failed.
    fn sync_names(&self, sync: impl Fn() -> io::Result<()>) -> io::Result<()> {
        loop {
            match sync() {
                Err(e) if are_too_many_open(&e) && !self.flush.is_over() => std::thread::sleep(OPEN_AGAIN),
                synced => return synced,
            }
        }
    }

    /// Flushes segments, several at once, and does something else meanwhile.
    pub(crate) fn sync_segments(
        &self,
        segments: &[DirtySegment],
        meanwhile: impl FnOnce() -> Result<(), String>,
    ) -> Result<(), String> {
        if segments.is_empty() {
            return meanwhile();
        }
        let sync = |s: &DirtySegment| {
            let names = || self.sync_names(|| s.partition.sync_new_files(s.segment));
            match s.file.sync_data().and_then(|()| names()) {
                // Its folder may be gone by now, and nobody waits for it.
                Err(_) if s.partition.lock().deleted => Ok(()),
                Err(e) => Err(format!(
                    "fsync of segment {} of partition {} failed: {e}",
                    s.segment,
                    s.partition.key()
                )),
                Ok(()) => Ok(()),
            }
        };
        const HELPERS: usize = 3;
        let share = segments.len().div_ceil(HELPERS);
        std::thread::scope(|scope| {
            let mut helpers = Vec::with_capacity(HELPERS);
            for some in segments.chunks(share) {
                let flush = move || some.iter().try_for_each(sync);
                helpers.push(std::thread::Builder::new().spawn_scoped(scope, flush).map_err(|_| flush));
            }
            let mut result = meanwhile();
            for helper in helpers {
                let theirs = match helper {
                    Ok(helper) => {
                        helper.join().unwrap_or_else(|_| Err("an fsync thread panicked".to_owned()))
                    }
                    // The system gives no more threads.
                    Err(flush) => flush(),
                };
                result = result.and(theirs);
            }
            result
        })
    }
}

impl FlushCoordinator {
    /// Returns what could not be flushed to what is not.
    fn put_back(&self, mut older: PendingFlush) {
        let mut state = self.state.hold();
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

    /// True the first time it is asked of a journal file: its name is to be flushed, too.
    fn is_new_journal(&self, number: u64) -> bool {
        self.state.hold().synced.1.file < number
    }
}
