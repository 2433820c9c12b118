//! Applying retention to all logs.

use super::Housekeeping;
use crate::error::LogError;
use crate::partition::PartitionLog;

impl Housekeeping {
    /// Moves the starts of logs up as retention demands, and removes segments that lie below them. True if any were
    /// removed.
    pub(crate) fn retain(&self, now_ms: i64) -> bool {
        let is_full = self.storage.is_full();
        // On a full disk this runs every second.
        let report = |partition: &PartitionLog, error: LogError| match is_full {
            true => tracing::debug!(partition = %partition.key(), %error, "retention failed"),
            false => tracing::warn!(partition = %partition.key(), %error, "retention failed"),
        };
        let mut waiting = Vec::new();
        for partition in self.partitions.all() {
            match partition.expire(now_ms, is_full) {
                Ok(true) => {
                    let start = partition.log_start_offset();
                    waiting.push((partition, start));
                }
                Ok(false) => {}
                Err(error) => report(&partition, error),
            }
        }
        // Files go only once the journal says for good that the logs begin behind them.
        if waiting.is_empty() || !self.journal.flush_and_wait() {
            return false;
        }
        // Also while others are removed, which takes long, there may be room again for what was refused. Then it is
        // written, and not flushed yet.
        waiting.retain(|(partition, _)| !partition.lock().rolled_back);
        let mut has_removed = false;
        for (partition, start) in waiting {
            match partition.remove_old_segments(start) {
                Ok(count) => has_removed |= count > 0,
                Err(error) => report(&partition, error),
            }
        }
        has_removed
    }
}
