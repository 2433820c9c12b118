//! How far the journal grows between checkpoints, which bounds the time of crash recovery.

use std::sync::atomic::Ordering;

use chronik_base::Capacity;

use super::Journal;

/// The journal files between checkpoints, unless many logs change.
const FILES: u64 = 8;
/// A checkpoint costs an fsync per changed log, so the journal may grow by this much for each.
const BYTES_PER_LOG: Capacity<u64> = Capacity::new(256 << 10, 0);
/// The limit of that growth, in files.
const FILES_MAX: u64 = 32;

impl Journal {
    /// Returns the bytes that recovery would replay after the checkpoint that began last.
    pub(crate) fn replay_bytes(&self) -> u64 {
        self.replay_since_checkpoint.load(Ordering::Relaxed)
    }

    /// Returns the replay size that triggers a checkpoint. The first checkpoints come sooner, because each provides files
    /// to recycle.
    fn checkpoint_bytes(&self) -> u64 {
        self.bytes_of((self.shared.counters.checkpoints.load(Ordering::Relaxed) + 1).min(FILES))
    }

    /// Returns the size of so many files, or more if many logs have changed.
    fn bytes_of(&self, files: u64) -> u64 {
        let file = self.storage.journal_file_bytes(&self.shared.options);
        let for_logs = self.shared.counters.changed_logs.load(Ordering::Relaxed) * BYTES_PER_LOG.get();
        for_logs.min(FILES_MAX * file).min(self.storage.journal_allowance()).max(files * file)
    }

    pub(crate) fn is_checkpoint_due(&self) -> bool {
        self.replay_bytes() >= self.checkpoint_bytes()
    }

    /// Returns whether twice the usual limit was written since the last checkpoint began.
    pub(crate) fn is_checkpoint_overdue(&self) -> bool {
        self.replay_bytes() > 2 * self.bytes_of(FILES)
    }

    /// Returns the growth over which a checkpoint is spread.
    pub(crate) fn checkpoint_spread(&self) -> u64 {
        self.checkpoint_bytes().min(self.storage.journal_allowance()) / 4 * 3
    }

    /// Returns the number of files that are written between two checkpoints.
    pub(super) fn files_per_checkpoint(&self) -> usize {
        (self.bytes_of(FILES) / self.storage.journal_file_bytes(&self.shared.options)) as usize + 1
    }
}
