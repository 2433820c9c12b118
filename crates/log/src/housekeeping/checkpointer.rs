//! The checkpointer thread: writes checkpoints, monitors free space and applies retention.

use std::cell::Cell;
use std::time::Duration;

use super::full_disk::FullDisk;
use super::{DELETED, Housekeeping};
use crate::checkpoint::CheckpointFile;
use crate::partition::segments;

/// How often the checkpointer wakes without a request.
const TICK: Duration = Duration::from_millis(200);
/// Free space is checked at this interval in milliseconds, because other processes may fill the disk.
const SPACE_CHECK_MS: u64 = 1_000;
/// Retention visits every log, so requests for it are collected for this long.
const RETENTION_GAP_MS: u64 = 1_000;

impl Housekeeping {
    /// Runs the checkpointer until stopped.
    pub(crate) fn run_checkpointer(&self) {
        self.remove_deleted();
        self.remove_old_copies(self.shared.clock.wall_ms());
        // Spills may need the space that this has freed.
        self.shared.requests.allow_spills();
        let mut last_checkpoint = self.shared.clock.monotonic_ms();
        let (mut last_retention, last_space_check) = (last_checkpoint, Cell::new(last_checkpoint));
        let mut full_disk = FullDisk::default();
        // These requests stay until they are served.
        let (mut is_requested, mut wants_retention) = (false, false);
        let watch_space = || {
            self.shared.close_unused_files();
            let now = self.shared.clock.monotonic_ms();
            if self.shared.options.keeps_reserve
                && now.saturating_sub(last_space_check.get()) >= SPACE_CHECK_MS
            {
                last_space_check.set(now);
                self.journal.check_free_space();
            }
        };
        loop {
            let mut work = self.shared.requests.wait(TICK);
            if work.stop {
                return;
            }
            watch_space();
            self.journal.record_fsynced_end();
            if !self.storage.is_poisoned() && self.journal.is_removed(|| self.checkpoint.lock().replay_from())
            {
                tracing::warn!(path = %self.journal.dir().display(), "the newest journal file was removed; saving its records with a checkpoint");
                work.checkpoint = true;
            }
            if !self.deleting.lock().is_empty() {
                self.free_deleted_logs(&self.checkpoint.lock());
            }
            let now = self.shared.clock.monotonic_ms();
            let (age, interval) =
                (now.saturating_sub(last_checkpoint), self.shared.options.checkpoint_interval_ms);
            is_requested |= work.paced_checkpoint;
            let is_due = is_requested
                || self.journal.is_checkpoint_due()
                || (age >= interval && self.partitions.has_changes());
            let wants_checkpoint = work.checkpoint || is_due;
            let attempted = if self.storage.is_full() {
                self.handle_full_disk(&mut full_disk, wants_checkpoint);
                Ok(wants_checkpoint)
            } else if work.checkpoint || self.journal.is_checkpoint_overdue() {
                self.checkpoint(false).map(|()| true)
            } else if is_due {
                self.paced_checkpoint(&watch_space)
            } else {
                Ok(false)
            };
            if let Err(e) = &attempted
                && !e.is_full()
                && !self.storage.is_poisoned()
            {
                tracing::warn!(error = %e, "checkpoint failed; the journal keeps growing");
            }
            if attempted.unwrap_or(true) {
                (last_checkpoint, is_requested) = (now, false);
            }
            self.journal.spares.remove_if_idle(now);
            wants_retention |= work.retention;
            let since_retention = now.saturating_sub(last_retention);
            if since_retention >= self.shared.options.retention_check_ms
                || (wants_retention && since_retention >= RETENTION_GAP_MS)
            {
                (last_retention, wants_retention) = (now, false);
                self.retain(self.shared.clock.wall_ms());
                segments::rescue_removed_segments(&self.shared, &self.partitions.all());
            }
            self.journal.check_relief();
        }
    }

    /// Frees the memory and the files of deleted logs. A checkpoint would fsync all changed logs for that, and the
    /// journal's fsyncs would wait behind it. A full disk has [its own way](Housekeeping::handle_full_disk).
    pub(super) fn free_deleted_logs(&self, _no_checkpoint: &CheckpointFile) {
        if !self.storage.is_full() && !self.storage.is_poisoned() && self.finish_deletions() {
            self.remove_deleted();
            self.journal.forget_deleted_tails();
        }
    }

    /// Removes the directories of deleted partitions without waiting for a checkpoint. Returns whether there were any.
    pub(super) fn remove_deleted(&self) -> bool {
        let folder = self.shared.root.join("partitions");
        let mut names = self.shared.disk.list(&folder).unwrap_or_default();
        names.retain(|name| name.ends_with(DELETED));
        // A power loss must not restore a directory under its old name with some of its files missing.
        if names.is_empty() || self.shared.disk.sync_dir(&folder).is_err() {
            return false;
        }
        // Unless the deletion is durable in the journal, recovery would treat the missing files as corruption.
        self.journal.flush_and_wait();
        names.iter().for_each(|name| self.remove_folder(name));
        true
    }

    pub(super) fn remove_folder(&self, name: &str) {
        let dir = crate::segment::partition_dir(&self.shared.root, name);
        if let Err(e) = self.shared.disk.remove_dir_all(&dir) {
            tracing::warn!(path = %dir.display(), error = %e, "failed to remove partition directory; retrying at the next startup");
        }
    }
}
