//! A log's relation to the journal and the checkpoint.

use crate::entry::JournalPosition;
use crate::policy::PartitionLoad;
use crate::queue::QueueMark;

/// What the journal has of one log, and whether a checkpoint must record it.
#[derive(Default)]
pub(crate) struct JournalProgress {
    applied: JournalPosition,
    is_rolled_back: bool,
    /// Whether the log is listed for the next checkpoint.
    is_dirty: bool,
    /// Belongs to the journal's queue.
    pub(crate) mark: QueueMark,
    /// Belongs to the flush policy.
    pub(crate) load: PartitionLoad,
}

impl JournalProgress {
    /// Returns the journal position up to which the log's state is current.
    pub(crate) fn applied(&self) -> JournalPosition {
        self.applied
    }

    pub(crate) fn set_applied(&mut self, position: JournalPosition) {
        self.applied = position;
    }

    /// Returns whether a full disk rolled back the log's last journal entries, which may include a new log start offset
    /// or a truncation.
    pub(crate) fn is_rolled_back(&self) -> bool {
        self.is_rolled_back
    }

    pub(crate) fn on_rollback(&mut self) {
        // The partition's definition for this journal file may have been lost.
        self.mark = QueueMark::default();
        self.is_rolled_back = true;
    }

    /// Handles the write of an entry. After a rollback, the first one redefines the log's state.
    pub(crate) fn on_written(&mut self) {
        self.is_rolled_back = false;
    }

    /// Returns whether the log was not dirty yet, so that it must be listed for the next checkpoint.
    pub(crate) fn mark_dirty(&mut self) -> bool {
        !std::mem::replace(&mut self.is_dirty, true)
    }

    /// Records that a checkpoint has taken the log from its list.
    pub(crate) fn mark_clean(&mut self) {
        self.is_dirty = false;
    }
}
