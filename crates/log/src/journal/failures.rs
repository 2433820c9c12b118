//! Storage failures: fails pending appends, and rolls unwritable batches back out of their logs.

use std::io;
use std::sync::Arc;

use super::Journal;
use crate::fault::StorageFault;
use crate::listener::LogProgress;
use crate::partition::{PartitionLog, head};
use crate::queue::AppendGroup;
use crate::storage::StorageState;

impl Journal {
    /// Handles an unrecoverable write or fsync failure: rejects all further writes, and fails all unflushed appends.
    pub(crate) fn poison(&self, what: &str) {
        let reason = format!(
            "{what}; data that was not yet fsynced may be lost, so this node no longer acknowledges \
             writes: check the disk, then restart the node"
        );
        let poisoned = StorageState::Poisoned(reason.clone());
        let refuse = || self.shared.queue.refuse(StorageFault::Failed(reason.as_str().into()));
        let Some((_, waiting)) = self.storage.change(poisoned, refuse) else { return };
        tracing::error!(error = %reason, "storage failed; rejecting all writes");
        let mut failed: Vec<LogProgress> = Vec::new();
        for progress in self.flush.fail() {
            let from = progress.0.flushed_offset();
            failed.push((progress.0, from));
        }
        for part in waiting.into_iter().flat_map(|g| g.parts) {
            if !failed.iter().any(|(p, _)| Arc::ptr_eq(p, &part.partition)) {
                let from = part.partition.flushed_offset();
                failed.push((part.partition, from));
            }
        }
        self.listener.on_failed(&failed, &reason);
        self.storage.notify(|state| self.listener.on_state(state));
    }

    /// Rolls back these groups, and all queued after them, because the disk is full.
    pub(crate) fn out_of_space(
        &self,
        mut groups: Vec<AppendGroup<PartitionLog>>,
        what: &str,
        error: &io::Error,
    ) {
        let cause = format!("{what} failed: {error}");
        self.storage.note_shortage(Some(error), &cause);
        let reason = self.full_reason(&cause);
        let mut failed: Vec<LogProgress> = Vec::new();
        let mut last_sequence = 0;
        // Accept no appends until the failures are reported, because new appends would reuse the reported offsets.
        let refusing = self.refusing.lock();
        // Runs while the state is locked: space may free up at any moment, and a new append must not follow batches
        // that are about to be rolled back.
        let roll_back = || {
            let waiting = self.shared.queue.refuse(StorageFault::Full(reason.as_str().into()));
            for group in groups.drain(..).chain(waiting) {
                last_sequence = last_sequence.max(group.last_sequence);
                for part in group.parts {
                    if !failed.iter().any(|(p, _)| Arc::ptr_eq(p, &part.partition)) {
                        let from = head::roll_back(&part.partition);
                        failed.push((part.partition, from));
                    }
                }
            }
            self.shared.queue.refuse_new(StorageFault::Full(reason.as_str().into()));
        };
        let Some((changed, ())) = self.storage.change(StorageState::Full, roll_back) else {
            // Storage was poisoned concurrently, and that failure report did not include these groups.
            groups.into_iter().for_each(|group| self.fail_group(group));
            return;
        };
        // Release threads that wait for a flush of the rolled-back entries.
        self.flush.skip_to(last_sequence);
        self.listener.on_failed(&failed, &reason);
        drop(refusing);
        self.spares.remove_all();
        if changed {
            self.storage.notify(|state| self.listener.on_state(state));
        }
        self.shared.requests.request_checkpoint();
    }

    /// Rejects new appends because space is low, while queued ones can still be written.
    pub(crate) fn refuse_for_space(&self, error: Option<&io::Error>, cause: &str) {
        self.storage.note_shortage(error, cause);
        let reason = self.full_reason(cause);
        let refuse = || self.shared.queue.refuse_new(StorageFault::Full(reason.as_str().into()));
        if !self.storage.change(StorageState::Full, refuse).is_some_and(|(changed, ())| changed) {
            return;
        }
        self.spares.remove_all();
        self.storage.notify(|state| self.listener.on_state(state));
        self.shared.requests.request_checkpoint();
    }

    /// Rejects further writes if too few bytes or inodes are free, even without the spare journal files.
    pub(crate) fn check_free_space(&self) {
        let mut checked = self.storage.check_free_space();
        if checked.is_err() && self.spares.remove_all() {
            checked = self.storage.check_free_space();
        }
        if let Err(cause) = checked {
            self.refuse_for_space(None, &cause);
        }
    }

    /// Accepts the writes that may use the reserve of a full disk, until one of them fails.
    pub(crate) fn open_reserve(&self) {
        // As in `space_is_back`: a new append would reuse the offsets of one whose failure is still being reported.
        let _notifications_done = self.refusing.lock();
        if !self.owes_checkpoint() {
            self.shared.queue.open_reserve();
        }
    }

    fn full_reason(&self, cause: &str) -> String {
        format!("the disk is full ({cause}); to resume writes, {}", self.storage.shortage().0.remedy())
    }

    /// Resumes writes after space has been freed.
    pub(crate) fn space_is_back(&self) {
        let accept = || self.shared.queue.accept();
        let is_back = {
            let _notifications_done = self.refusing.lock();
            self.storage.is_full()
                && self.storage.change(StorageState::Writable, accept).is_some_and(|(changed, ())| changed)
        };
        if !is_back {
            return;
        }
        self.storage.notify(|state| self.listener.on_state(state));
    }
}
