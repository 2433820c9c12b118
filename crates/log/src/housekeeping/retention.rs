//! Applying retention to all logs.

use super::Housekeeping;
use crate::error::LogError;
use crate::options::FlushMode;
use crate::partition::quarantine::remove_old_copies;
use crate::partition::{PartitionLog, segments};

impl Housekeeping {
    /// Advances log start offsets according to retention, and removes the segments below them. Returns whether any were
    /// removed.
    pub(crate) fn retain(&self, now_ms: i64) -> bool {
        let is_full = self.storage.is_full();
        // On a full disk this runs every second.
        let report = |partition: &PartitionLog, error: LogError| match is_full {
            true => tracing::debug!(partition = %partition.key(), %error, "retention failed"),
            false => tracing::warn!(partition = %partition.key(), %error, "retention failed"),
        };
        self.remove_old_copies(now_ms);
        let mut waiting = Vec::new();
        for partition in self.partitions.all() {
            match segments::apply_retention(&partition, now_ms, is_full) {
                Ok(true) => {
                    let start = partition.log_start_offset();
                    waiting.push((partition, start));
                }
                Ok(false) => {}
                Err(error) => report(&partition, error),
            }
        }
        // Remove files only once the new log start offsets are durable in the journal.
        if waiting.is_empty() || !self.journal.flush_and_wait() {
            return false;
        }
        // With `flush=os` that did not fsync. A log that began before its segments would hide their uploaded records.
        if self.shared.options.flush == FlushMode::Os && !is_full && self.checkpoint(false).is_err() {
            return false;
        }
        // Removal is slow, and space may free up meanwhile for a rolled-back entry. That entry would then be written
        // but not yet fsynced.
        waiting.retain(|(partition, _)| !partition.lock().journal.is_rolled_back());
        let mut has_removed = false;
        for (partition, start) in waiting {
            match segments::remove_old_segments(&partition, start) {
                Ok(count) => has_removed |= count > 0,
                Err(error) => report(&partition, error),
            }
        }
        has_removed
    }

    /// Removes the copies of truncated records that have expired, and those of deleted partitions.
    pub(super) fn remove_old_copies(&self, now_ms: i64) {
        remove_old_copies(&self.shared, now_ms, |key| self.partitions.get(key).is_some());
    }
}
