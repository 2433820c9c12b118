//! Moves a log to another directory (KIP-113).
//!
//! 1. The table lists the target as the partition's future.
//! 2. The batches are copied to a new log there, as a follower would copy them, and then the producer state.
//! 3. With appends paused, the rest is copied and fsynced.
//! 4. One atomic write of the table makes the copy authoritative and the source stale.
//! 5. The source is deleted.
//!
//! Startup deletes future and stale copies, so a crash before step 4 restarts the move, and one after it completes it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use chronik_base::Uuid;
use chronik_base::sync::{Mutex, MutexGuard};

use super::table::DirTable;
use super::{LogDirs, Placement};
use crate::error::ReadError;
use crate::ids::PartitionKey;
use crate::manager::LogManager;
use crate::partition::{BatchOrigin, PartitionLog, join_chunks};
use crate::storage::StorageState;

/// Why a move cannot continue.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum MoveError {
    /// The source was truncated, or the move was cancelled or redirected. If it is still listed, it begins again.
    #[error("the copy is outdated")]
    Outdated,
    /// A directory or a log cannot be read or written.
    #[error("{0}")]
    Failed(String),
}

fn failed(error: impl std::fmt::Display) -> MoveError {
    MoveError::Failed(error.to_string())
}

/// A move whose copy has begun.
pub struct LogMove {
    source: Arc<PartitionLog>,
    future: Arc<PartitionLog>,
    from: Arc<LogManager>,
    to: Arc<LogManager>,
    target: Uuid,
    /// The source's truncation count when the copy began.
    truncations: u64,
    /// Whether the copy durably has the producer state of the batches that it never got.
    has_producers: AtomicBool,
}

impl LogDirs {
    fn lock_placement(&self) -> Result<MutexGuard<'_, Placement>, MoveError> {
        self.placement.as_ref().map(Mutex::lock).ok_or_else(|| failed("the node has one log directory"))
    }

    pub(super) fn publish_targets(&self, table: &DirTable) {
        let index = |id: &Uuid| self.dirs.iter().position(|dir| dir.id == Some(*id));
        *self.targets.lock() =
            table.futures.iter().filter_map(|(key, id)| Some((*key, index(id)?))).collect();
    }

    /// Returns the unfinished moves, each with the index of its target.
    pub fn moves(&self) -> BTreeMap<PartitionKey, usize> {
        self.targets.lock().clone()
    }

    /// Durably sets the targets of partitions, by index. A partition's own directory cancels its move. Blocks on disk
    /// I/O.
    ///
    /// # Errors
    /// The table cannot be written. Nothing has changed.
    pub fn request_moves(&self, requests: &[(PartitionKey, usize)]) -> Result<(), MoveError> {
        let mut placement = self.lock_placement()?;
        let before = placement.table.clone();
        let mut cancelled = Vec::new();
        for &(key, index) in requests {
            let table = &mut placement.table;
            let Some(target) = self.dirs.get(index).and_then(|dir| dir.id) else { continue };
            let exists = self.manager(table.home(&key)).is_some_and(|home| home.partition(&key).is_some());
            if exists && table.futures.get(&key) != Some(&target) {
                cancelled.extend(table.cancel(key).map(|dir| (key, dir)));
                if table.home(&key) != target {
                    table.futures.insert(key, target);
                }
            }
        }
        if placement.table != before
            && let Err(error) = self.write(&mut placement)
        {
            placement.table = before;
            return Err(failed(error));
        }
        self.publish_targets(&placement.table);
        cancelled.into_iter().for_each(|(key, dir)| self.delete_copy(key, dir));
        Ok(())
    }

    /// Cancels a move to the directory with this index, and deletes its copy. Blocks on disk I/O.
    pub fn cancel_move(&self, key: PartitionKey, index: usize) {
        let Ok(mut placement) = self.lock_placement() else { return };
        if self.targets.lock().get(&key) == Some(&index)
            && let Some(target) = placement.table.cancel(key)
        {
            // If the write fails, the move begins again after a restart.
            if self.write(&mut placement).is_ok() {
                self.delete_copy(key, target);
            }
            self.publish_targets(&placement.table);
        }
    }

    pub(super) fn delete_copy(&self, key: PartitionKey, dir: Uuid) {
        if let Some(manager) = self.manager(dir) {
            manager.delete_partition(&key);
        }
    }

    /// Begins the copy of a listed move, and discards any earlier one. Blocks on disk I/O.
    ///
    /// # Errors
    /// See [`MoveError`].
    pub fn begin_move(&self, key: PartitionKey) -> Result<LogMove, MoveError> {
        let placement = self.lock_placement()?;
        let target = *placement.table.futures.get(&key).ok_or(MoveError::Outdated)?;
        let offline = || failed("a log directory is offline");
        let from = self.manager(placement.table.home(&key)).ok_or_else(offline)?.clone();
        let to = self.manager(target).ok_or_else(offline)?.clone();
        let source = from.partition(&key).ok_or_else(|| failed("the log does not exist"))?;
        to.delete_partition(&key);
        if to.is_deleting(&key) {
            // Other directories need the lock, and must not wait for this disk.
            drop(placement);
            to.checkpoint().map_err(failed)?;
            return self.begin_move(key);
        }
        if !self.by_id(target).is_some_and(|dir| dir.has_room_for(&source)) {
            return Err(failed(format!("the target has too little free space for {} bytes", source.size())));
        }
        let future = to.create_partition(key, source.options()).map_err(failed)?;
        // Retention and compaction must not touch the copy.
        future.set_high_watermark(0);
        let truncations = source.lock().head.truncations();
        Ok(LogMove { source, future, from, to, target, truncations, has_producers: AtomicBool::new(false) })
    }

    /// Makes the copy authoritative, if it is [complete](LogMove::is_complete), and returns whether it was. The caller
    /// keeps the source from changing until [`LogMove::hand_over`]. Blocks on disk I/O, but not on the log's threads.
    ///
    /// # Errors
    /// The source stays in use.
    pub fn commit_move(&self, copy: &LogMove) -> Result<bool, MoveError> {
        let key = copy.source.key();
        let mut placement = self.lock_placement()?;
        if placement.table.futures.get(&key) != Some(&copy.target) {
            return Err(MoveError::Outdated);
        }
        copy.check()?;
        if !copy.is_complete() {
            return Ok(false);
        }
        let (before, home) = (placement.table.clone(), placement.table.home(&key));
        placement.table.futures.remove(&key);
        placement.table.set_home(key, copy.target);
        placement.table.stale.insert((key, home));
        let written = self.write(&mut placement);
        if let Err(error) = &written {
            placement.table = before;
            // After the rename, a restart may pick either copy. They are equal, and must stay so.
            if error.action != "write" {
                placement.table.cancel(key);
                copy.from.fail(&error.to_string());
            }
        }
        self.publish_targets(&placement.table);
        written.map(|()| true).map_err(failed)
    }

    /// Deletes the source of a committed move. Blocks on disk I/O.
    pub fn finish_move(&self, copy: &LogMove) {
        let (key, Ok(placement)) = (copy.source.key(), self.lock_placement()) else { return };
        let source = self.dir_of(&copy.source).and_then(|(_, dir)| dir.id);
        // The partition may have been deleted, and created there again.
        if let Some(dir) = source.filter(|_| holds(&copy.from, &copy.source) && !placement.is_closed) {
            self.delete_copy(key, dir);
        }
    }
}

fn holds(manager: &LogManager, log: &Arc<PartitionLog>) -> bool {
    manager.partition(&log.key()).is_some_and(|held| Arc::ptr_eq(&held, log))
}

impl LogMove {
    /// Returns the log that is copied.
    pub fn source(&self) -> &Arc<PartitionLog> {
        &self.source
    }

    /// Returns the copy.
    pub fn future(&self) -> &Arc<PartitionLog> {
        &self.future
    }

    fn check(&self) -> Result<(), MoveError> {
        let is_truncated = self.source.lock().head.truncations() != self.truncations;
        if is_truncated || !holds(&self.from, &self.source) || !holds(&self.to, &self.future) {
            return Err(MoveError::Outdated);
        }
        match (self.from.state(), self.to.state()) {
            (StorageState::Poisoned(why), _) | (_, StorageState::Poisoned(why)) => {
                Err(MoveError::Failed(why))
            }
            (StorageState::Stalled, _) | (_, StorageState::Stalled) => {
                Err(failed("a disk is not responding"))
            }
            (_, StorageState::Full) => Err(failed("the target's disk is full")),
            _ => Ok(()),
        }
    }

    /// Copies and fsyncs about `max_bytes` of the written batches. Returns the bytes copied. Blocks on disk I/O.
    ///
    /// # Errors
    /// See [`MoveError`].
    pub fn copy(&self, max_bytes: usize) -> Result<usize, MoveError> {
        self.check()?;
        let copied = self.copy_batches(max_bytes);
        // A truncation or a cancellation explains any other error.
        self.check()?;
        copied
    }

    fn copy_batches(&self, max_bytes: usize) -> Result<usize, MoveError> {
        let (source, future) = (&self.source, &self.future);
        let start = source.log_start_offset();
        if future.log_end_offset() < start {
            let first = source.first_offset().map_err(failed)?;
            if first > future.log_end_offset() {
                self.has_producers.store(false, Ordering::Relaxed);
                future.reset_to(first).map_err(failed)?;
            }
        }
        let mut copied = 0;
        while copied < max_bytes {
            let from = future.log_end_offset().max(start);
            let plan = match source.read(from, max_bytes - copied, i64::MAX, true) {
                Ok(plan) if plan.bytes == 0 => break,
                Ok(plan) => plan,
                // Retention has overtaken the copy.
                Err(ReadError::OutOfRange(_)) => return Err(MoveError::Outdated),
                Err(error) => return Err(failed(error)),
            };
            let batches = join_chunks(&plan.chunks).map_err(failed)?;
            // The tail goes through the journal, so that consumers still read it from memory.
            future.append(batches, BatchOrigin::copy(!source.in_memory(from))).map_err(failed)?;
            copied += plan.bytes;
        }
        future.delete_records(start.min(future.log_end_offset())).map_err(failed)?;
        if !self.to.flush_and_wait() {
            return Err(failed("failed to fsync the copy"));
        }
        if (copied < max_bytes || self.has_caught_up()) && !self.has_producers.load(Ordering::Relaxed) {
            self.copy_producers()?;
        }
        Ok(copied)
    }

    /// Copies the state of producers whose batches were deleted. Later batches keep it current, so the switch does not
    /// have to wait for this.
    fn copy_producers(&self) -> Result<(), MoveError> {
        let (producers, future) = (self.source.lock().head.producers.clone(), &self.future);
        if producers.len() > 0 {
            let end = future.log_end_offset();
            let mut state = future.lock();
            state.head.producers.adopt_sequences(&producers, end);
            future.count_producers(&mut state);
            future.mark_dirty(&mut state);
            drop(state);
            future.checkpoint().map_err(failed)?;
        }
        self.has_producers.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Returns whether the copy has every written batch.
    pub fn has_caught_up(&self) -> bool {
        self.future.log_end_offset() >= self.source.written_offset()
    }

    /// Checkpoints the target, which fsyncs the copy even with `flush=os`. Blocks on disk I/O.
    ///
    /// # Errors
    /// The write failed.
    pub fn checkpoint(&self) -> Result<(), MoveError> {
        self.to.checkpoint().map_err(failed)
    }

    /// Waits until the source's pending appends are fsynced or have failed.
    pub fn drain(&self) {
        self.from.flush_and_wait();
    }

    /// Returns whether the copy is durable and ends where the source does.
    pub fn is_complete(&self) -> bool {
        let end = self.source.log_end_offset();
        !self.source.is_truncation_pending()
            && self.has_producers.load(Ordering::Relaxed)
            && [self.source.flushed_offset(), self.future.flushed_offset(), self.future.log_end_offset()]
                == [end; 3]
    }

    /// Gives the copy the state that the source has only in memory. Does no I/O.
    pub fn hand_over(&self) {
        let (source, future) = (&self.source, &self.future);
        future.set_options(source.options());
        future.set_high_watermark(source.high_watermark());
        // Only retention can have advanced it since the last copy, and retention runs again.
        let _ = future.delete_records(source.log_start_offset());
        let mut old = source.lock();
        let mut new = future.lock();
        new.uses_reserve = old.uses_reserve;
        // The copy knows only the epochs of the batches that compaction has left.
        new.head.adopt_epochs(&old.head);
        future.mark_dirty(&mut new);
        new.head.producers.take_pending(&mut old.head.producers);
    }
}
