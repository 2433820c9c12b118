//! Checkpointing. Recovery does not read the journal that precedes a checkpoint.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use chronik_base::sync::MutexGuard;
use chronik_base::{Capacity, thread};

use super::partitions::each_once;
use super::{DELETED, Housekeeping, PendingCheckpoint};
use crate::checkpoint::{Block, CheckpointFile, PartitionCheckpoint};
use crate::counters::{count, uncount};
use crate::error::LogError;
use crate::fault::StorageFault;
use crate::ids::PartitionKey;
use crate::parallel::map_chunks;
use crate::partition::record::{settle_segments, store_for_checkpoint};
use crate::partition::{PartitionLog, segments};
use crate::policy::{PAUSE, Schedule};

/// Number of threads that fsync segments for a checkpoint.
const FLUSHERS: usize = 4;
/// Under a light load, a paced checkpoint takes this long for each log.
const MS_PER_LOG: u64 = 30;
/// A paced checkpoint of more logs than this fsyncs several in each step. They then share a commit of the file system's
/// own journal, which would otherwise take most of a cloud volume's operations.
const STEPS: Capacity<u64> = Capacity::new(96, 3);
const TOGETHER_MAX: u64 = 16;
/// After this many abandoned checkpoints the next runs at full speed, or the journal would grow until one is overdue.
const ABANDONED_MAX: u64 = 3;

/// What a paced checkpoint calls in its pauses. `None` if the checkpoint runs at full speed.
type Pacing<'a> = Option<&'a dyn Fn()>;

/// A partition and its checkpointed state.
type CheckpointEntry = (PartitionKey, Option<PartitionCheckpoint>);

impl Housekeeping {
    /// Spills all written batches to their segments, fsyncs them, persists the state of each changed partition, and
    /// releases the older journal files.
    pub(crate) fn checkpoint(&self, clean: bool) -> Result<(), LogError> {
        self.checkpoint_all(&mut self.lock_checkpoint(), clean, None).map(drop)
    }

    /// Writes a checkpoint that is spread over the following appends, and calls `in_pause` meanwhile. Returns false if it
    /// was abandoned for more urgent work.
    pub(super) fn paced_checkpoint(&self, in_pause: &dyn Fn()) -> Result<bool, LogError> {
        if self.abandoned_checkpoints.load(Ordering::Relaxed) >= ABANDONED_MAX {
            return self.checkpoint(false).map(|()| true);
        }
        let is_complete = !self.has_urgent_work()
            && self.checkpoint_all(&mut self.checkpoint.lock(), false, Some(in_pause))?;
        if !is_complete {
            count(&self.abandoned_checkpoints, 1);
        }
        Ok(is_complete)
    }

    fn lock_checkpoint(&self) -> MutexGuard<'_, CheckpointFile> {
        count(&self.checkpoint_waiters, 1);
        let file = self.checkpoint.lock();
        uncount(&self.checkpoint_waiters, 1);
        file
    }

    /// Returns whether a truncation, a recreated log, a full disk or a shutdown would have to wait for a paced checkpoint.
    fn has_urgent_work(&self) -> bool {
        let requested = self.shared.requests.pending();
        requested.checkpoint || requested.stop || self.checkpoint_waiters.load(Ordering::Relaxed) > 0
    }

    fn check_not_poisoned(&self) -> Result<(), LogError> {
        if self.storage.is_poisoned() {
            return Err(StorageFault::Failed("an earlier write or fsync failed".into()).into());
        }
        Ok(())
    }

    fn checkpoint_all(
        &self,
        file: &mut CheckpointFile,
        clean: bool,
        pacing: Pacing<'_>,
    ) -> Result<bool, LogError> {
        // All appends to these partitions are written below, so any directories that they recreate can then be removed.
        // Partitions deleted after this point may still have pending appends.
        let silent = self.partitions.deleted();
        self.finish_deletions();
        self.check_not_poisoned()?;
        let (replay_from, replay_bytes) = self.journal.begin_checkpoint();
        if !self.journal.write_and_wait() {
            return Err(StorageFault::Unwritten.into());
        }
        let all = self.wants_all(file);
        // Deleted partitions stay listed until their directories are gone, because recreating one must wait for that.
        let deleted = self.partitions.deleted();
        let dirty = self.partitions.take_changed();
        // Restored on failure, so that the next attempt includes them.
        let changed = dirty.clone();
        let partitions = if all { self.partitions.all() } else { dirty };
        let stored = match pacing {
            Some(in_pause) => self.store_paced(file, &partitions, in_pause),
            None => self.store(&partitions).map(Some),
        };
        let written = stored.and_then(|stored| {
            let Some(stored) = stored else {
                self.journal.add_replay_bytes(replay_bytes);
                return Ok(false);
            };
            let records = deleted.iter().map(|key| (*key, None)).chain(stored).collect();
            self.write_block(file, &Block { replay_from, clean, records }, all, &partitions).map(|()| true)
        });
        if !matches!(written, Ok(true)) {
            for partition in &changed {
                let mut state = partition.lock();
                // This includes partitions that the attempt did not reach, which are no longer listed.
                state.journal.mark_clean();
                partition.mark_dirty(&mut state);
            }
            if let Err(e @ LogError::Io { source, .. }) = &written
                && e.is_full()
            {
                self.journal.refuse_for_space(Some(source), &e.to_string());
            }
            return written;
        }
        count(&self.shared.counters.checkpoints, 1);
        self.abandoned_checkpoints.store(0, Ordering::Relaxed);
        self.journal.end_checkpoint(replay_from, clean);
        self.shared.counters.changed_logs.store(self.partitions.changed_count(), Ordering::Relaxed);
        for key in &silent {
            // The directory has its original name only if the last run stopped before renaming it.
            for name in [key.to_string(), format!("{key}{DELETED}")] {
                self.remove_folder(&name);
            }
        }
        if !silent.is_empty() {
            self.journal.forget_deleted_tails();
            self.remove_old_copies(self.shared.clock.wall_ms());
        }
        self.partitions.forget_deleted(&silent);
        Ok(true)
    }

    /// Returns whether the next block must contain all partitions and replace the file.
    ///
    /// An appended block may be torn. Recovery then relies on the journal file named by the previous block to confirm
    /// that nothing is missing, and would otherwise consider the checkpoint lost. So this creates that file if nothing
    /// was written to it.
    fn wants_all(&self, file: &CheckpointFile) -> bool {
        file.wants_all() || self.journal.ensure_there(file.replay_from()).is_err()
    }

    /// Writes `block`, which has the records of `partitions`.
    fn write_block(
        &self,
        file: &mut CheckpointFile,
        block: &Block,
        all: bool,
        partitions: &[Arc<PartitionLog>],
    ) -> Result<(), LogError> {
        // Another thread's fsync may have received the error that concerns these segments.
        self.check_not_poisoned()?;
        let path = self.shared.root.join("checkpoint");
        let bytes = file.write(&*self.shared.disk, block, all).map_err(LogError::io("write", path))?;
        count(&self.shared.counters.checkpoint_bytes, bytes);
        for partition in partitions {
            partition.lock().segments.complete_checkpoint();
            segments::update_manifest(partition);
        }
        Ok(())
    }

    /// Handles a failure to write or fsync segments. Unless the disk was full, their contents are now unknown.
    fn not_stored(&self, error: LogError) -> LogError {
        if matches!(error, LogError::Io { .. }) && !error.is_full() {
            self.journal.poison(&error.to_string());
        }
        error
    }

    /// Checkpoints one partition, so that recovery does not replay its earlier entries.
    ///
    /// When a node that led many partitions stops, its followers may have to truncate all those logs at once while
    /// producers wait. So concurrent callers fsync their segments in parallel and share one block.
    pub(crate) fn checkpoint_one(&self, partition: &Arc<PartitionLog>) -> Result<(), LogError> {
        settle_segments(partition).map_err(|e| self.not_stored(e))?;
        let own =
            Arc::new(PendingCheckpoint { partition: partition.clone(), is_noted: AtomicBool::new(false) });
        self.to_note.lock().push(own.clone());
        let mut file = self.lock_checkpoint();
        if own.is_noted.load(Ordering::Acquire) {
            return Ok(());
        }
        let mut together = std::mem::take(&mut *self.to_note.lock());
        // Another caller may have included this partition in a failed attempt.
        if !together.iter().any(|one| Arc::ptr_eq(one, &own)) {
            together.push(own.clone());
        }
        match self.note(&mut file, &together) {
            // Another partition may have caused the failure.
            Err(_) if together.len() > 1 && !self.storage.is_poisoned() => self.note(&mut file, &[own]),
            noted => noted,
        }
    }

    fn note(&self, file: &mut CheckpointFile, some: &[Arc<PendingCheckpoint>]) -> Result<(), LogError> {
        if self.wants_all(file) {
            self.checkpoint_all(file, false, None)?;
        } else {
            let partitions = each_once(some.iter().map(|one| one.partition.clone()).collect());
            let block =
                Block { replay_from: file.replay_from(), clean: false, records: self.store(&partitions)? };
            self.write_block(file, &block, false, &partitions)?;
        }
        some.iter().for_each(|one| one.is_noted.store(true, Ordering::Release));
        Ok(())
    }

    /// Spills and fsyncs logs, several at once, and returns their records.
    fn store(&self, partitions: &[Arc<PartitionLog>]) -> Result<Vec<CheckpointEntry>, LogError> {
        let stored = map_chunks(partitions, FLUSHERS, |some| {
            let mut records = Vec::with_capacity(some.len());
            for partition in some {
                records
                    .extend(store_for_checkpoint(partition)?.map(|record| (partition.key(), Some(record))));
                self.journal.check_relief();
            }
            Ok(records)
        });
        Ok(stored.map_err(|e| self.not_stored(e))?.into_iter().flatten().collect())
    }

    /// Like [`Housekeeping::store`], on a schedule. Returns `None` if there is more urgent work.
    fn store_paced(
        &self,
        file: &CheckpointFile,
        partitions: &[Arc<PartitionLog>],
        in_pause: &dyn Fn(),
    ) -> Result<Option<Vec<CheckpointEntry>>, LogError> {
        let work = partitions.len() as u64;
        let time =
            Duration::from_millis((work * MS_PER_LOG).min(self.shared.options.checkpoint_interval_ms / 2));
        let schedule = Schedule { work, bytes: self.journal.checkpoint_spread(), time };
        let together = (work / STEPS.get()).clamp(1, TOGETHER_MAX);
        let (mut records, mut done, mut pauses) = (Vec::with_capacity(partitions.len()), 0, 0);
        while done < partitions.len() {
            if self.has_urgent_work() {
                return Ok(None);
            }
            self.free_deleted_logs(file);
            let due = (schedule.due(self.journal.replay_bytes(), pauses) + 1)
                .next_multiple_of(together)
                .min(work) as usize;
            if let Some(some) = partitions.get(done..due).filter(|some| !some.is_empty()) {
                let shares = some.chunks(some.len().div_ceil(together as usize));
                for stored in thread::map_parallel("log-segment-io", shares, |share| self.store(share)) {
                    records.extend(stored?);
                }
                done = due;
            } else {
                thread::sleep(PAUSE);
                pauses += 1;
                in_pause();
            }
        }
        Ok(Some(records))
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;
    use crate::manager::tests::{a_log, append, recover, without_threads};
    use crate::partition::head;

    #[test]
    fn a_paced_checkpoint_stores_one_log_after_the_other() {
        let (_folder, house, logs) = without_threads(4);
        let stored = std::cell::RefCell::new(Vec::new());
        let count_stored =
            || stored.borrow_mut().push(logs.iter().filter(|log| !head::holds_more_than(log, 0)).count());
        assert!(house.paced_checkpoint(&count_stored).unwrap());
        count_stored();
        stored.borrow_mut().dedup();
        assert_eq!(stored.take(), [1, 2, 3, 4]);
    }

    #[test]
    fn a_paced_checkpoint_of_many_logs_stores_several_in_each_step() {
        let (_folder, house, logs) = without_threads(3 * STEPS.get() as i32);
        let stored = || logs.iter().filter(|log| !head::holds_more_than(log, 0)).count();
        let counts = std::cell::RefCell::new(Vec::new());
        let in_pause = || {
            counts.borrow_mut().push(stored());
            if stored() >= 6 {
                house.shared.requests.stop();
            }
        };
        assert!(!house.paced_checkpoint(&in_pause).unwrap());
        counts.borrow_mut().dedup();
        assert_eq!(counts.take(), [3, 6]);
    }

    #[test]
    fn a_paced_checkpoint_yields_to_urgent_work_and_leaves_everything_to_the_next() {
        let causes: [fn(&Housekeeping); 3] = [
            |house| house.shared.requests.request_checkpoint(),
            |house| house.shared.requests.stop(),
            |house| count(&house.checkpoint_waiters, 1),
        ];
        for cause in causes {
            let (_folder, house, logs) = without_threads(4);
            let pending = || (house.journal.replay_bytes(), house.checkpoint.lock().replay_from());
            let before = pending();
            assert!(!house.paced_checkpoint(&|| cause(&house)).unwrap());
            assert_eq!((pending(), house.partitions.take_changed().len()), (before, logs.len()));
        }
    }

    #[test]
    fn a_checkpoint_that_is_abandoned_repeatedly_runs_at_full_speed() {
        let (_folder, house, logs) = without_threads(4);
        let attempts = [(); 8].map(|()| {
            logs.iter().for_each(|log| append(log, 100));
            house.journal.write_queued();
            house.checkpoint_waiters.store(0, Ordering::Relaxed);
            house.paced_checkpoint(&|| count(&house.checkpoint_waiters, 1)).unwrap()
        });
        assert_eq!(attempts, [false, false, false, true, false, false, false, true]);
    }

    #[test]
    fn a_log_that_is_deleted_during_a_paced_checkpoint_is_gone_at_once_and_after_a_crash() {
        // The first log is stored before the first pause, and the last after it.
        for deleted in [0, 3] {
            let (folder, manager, first) = a_log();
            let house = &manager.house;
            let create = |partition| {
                manager.create_partition(PartitionKey { partition, ..first.key() }, Arc::default())
            };
            let logs = Vec::from_iter((0..4).map(|partition| create(partition).unwrap()));
            for _ in 0..2 {
                house.checkpoint(false).unwrap();
                logs.iter().for_each(|log| append(log, 100));
            }
            assert!(house.paced_checkpoint(&|| _ = house.delete_partition(&logs[deleted].key())).unwrap());
            assert_eq!(std::fs::read_dir(folder.path().join("partitions")).unwrap().count(), 3);
            drop(manager);
            let (recovered, summary) = recover(&folder);
            assert_eq!((summary.offline, summary.cut), (vec![], vec![]));
            let ends = Vec::from_iter(recovered.partitions.all().iter().map(|log| log.log_end_offset()));
            assert_eq!(ends, [2; 3]);
        }
    }

    #[test]
    fn checkpoints_are_further_apart_while_many_logs_change() {
        let due_after_40_mb = |count| {
            let (_folder, house, _logs) = without_threads(count);
            house.storage.note_stored(1 << 40);
            house.journal.add_replay_bytes(40_000_000);
            house.journal.is_checkpoint_due()
        };
        assert_eq!([100, 200].map(due_after_40_mb), [true, false]);
    }

    /// A replica may be reassigned during a truncation.
    #[test]
    fn nothing_is_flushed_of_a_deleted_log_whose_folder_may_go_at_any_moment() {
        let (_folder, manager, log) = a_log();
        append(&log, 5);
        assert!(manager.house.journal.write_and_wait());
        segments::spill(&log).unwrap();
        log.delete();
        manager.house.checkpoint_one(&log).unwrap();
        assert_eq!(log.lock().segments.fsyncs.take_written(), [0]);
    }

    /// As on a follower when the leader of all these partitions stops.
    #[test]
    fn concurrent_truncations_share_a_checkpoint_block() {
        let (folder, manager, first) = a_log();
        let log = |partition| {
            let key = PartitionKey { partition, ..first.key() };
            let log = manager.create_partition(key, Arc::default()).unwrap();
            (0..2).for_each(|_| append(&log, 5));
            log
        };
        let logs: Vec<_> = (1..=6).map(log).collect();
        manager.checkpoint().unwrap();
        let blocks = || {
            let bytes = std::fs::read(folder.path().join("checkpoint")).unwrap();
            bytes.windows(4).filter(|four| *four == b"CBLK").count()
        };
        let before = blocks();
        let house = &manager.house;
        std::thread::scope(|scope| {
            // As during another checkpoint.
            let held = house.checkpoint.lock();
            for log in &logs {
                scope.spawn(move || log.truncate_to(1).unwrap());
            }
            let began = Instant::now();
            while house.to_note.lock().len() < logs.len() {
                assert!(began.elapsed() < Duration::from_secs(60), "they don't come together");
                std::thread::sleep(Duration::from_millis(1));
            }
            drop(held);
        });
        assert!(logs.iter().all(|log| log.log_end_offset() == 1));
        // The checkpointer may have written one too.
        assert!(blocks() <= before + 2, "{before} blocks became {}", blocks());
        manager.close().unwrap();
    }

    #[test]
    fn the_spiller_frees_memory_during_a_checkpoint() {
        let (_folder, manager, log) = a_log();
        let (journal, _held) = (&manager.house.journal, manager.house.checkpoint.lock());
        for _ in 0..journal.memory_limit() / 40_000 {
            (0..10).for_each(|_| append(&log, 4_000));
            assert!(journal.write_and_wait());
        }
        let began = Instant::now();
        while head::holds_more_than(&log, journal.memory_limit() * 3 / 4) {
            assert!(began.elapsed() < Duration::from_secs(60), "the spiller waits for the checkpoint");
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// A checkpoint can be slow, and producers wait for the follower.
    #[test]
    fn unspilled_batches_can_be_truncated_during_a_checkpoint() {
        let (_folder, manager, log) = a_log();
        (0..3).for_each(|_| append(&log, 5));
        std::thread::scope(|scope| {
            let _held = manager.house.checkpoint.lock();
            let cut = scope.spawn(|| log.truncate_quickly(1).unwrap());
            let began = Instant::now();
            while !cut.is_finished() {
                assert!(began.elapsed() < Duration::from_secs(60), "it waits for the checkpoint");
                std::thread::sleep(Duration::from_millis(1));
            }
        });
        assert_eq!(log.log_end_offset(), 1);
        manager.close().unwrap();
    }
}
