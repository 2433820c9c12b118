//! Notices a journal on another volume that lacks fsynced entries, as after a restore from an earlier snapshot. Such a
//! journal looks complete by itself, so the log directory records how far it has been fsynced.

use std::io;

use super::Journal;
use crate::disk::{self, OpenMode};
use crate::entry::JournalPosition;

/// The record. It is not fsynced, and may be outdated or torn.
pub(crate) const FSYNCED_END: &str = "journal.end";
const RECORD_BYTES: usize = 20;

fn encode(end: JournalPosition) -> Vec<u8> {
    let fields = [end.file.to_le_bytes(), end.position.to_le_bytes()].concat();
    [&fields[..], &crc32c::crc32c(&fields).to_le_bytes()].concat()
}

fn decode(bytes: &[u8]) -> Option<JournalPosition> {
    let field = |at: usize| Some(u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?));
    let end = JournalPosition { file: field(0)?, position: field(8)? };
    (encode(end) == bytes).then_some(end)
}

impl Journal {
    /// Updates the record, if the journal is on another volume.
    pub(crate) fn record_fsynced_end(&self) {
        let (end, mut recorded) = (self.flush.journal_flushed(), self.recorded_end.lock());
        if self.storage.linked_journal().is_none() || end <= *recorded {
            return;
        }
        let file = self.shared.disk.open(&self.shared.root.join(FSYNCED_END), OpenMode::Create);
        if file.and_then(|file| file.write_all_at(&encode(end), 0)).is_ok() {
            *recorded = end;
        }
    }

    /// Returns whether a journal on another volume has lost its newest file, if that is at least `replay_from`.
    pub(crate) fn is_removed(&self, replay_from: impl FnOnce() -> u64) -> bool {
        let file = self.flush.journal_flushed().file;
        self.storage.linked_journal().is_some()
            && file >= replay_from().max(1)
            && !self.shared.disk.exists(&self.path(file)).unwrap_or(true)
    }

    /// Returns the position that the last run recorded.
    pub(crate) fn last_fsynced_end(&self) -> Option<JournalPosition> {
        self.storage.linked_journal()?;
        let path = self.shared.root.join(FSYNCED_END);
        decode(&disk::read_file(&*self.shared.disk, &path, RECORD_BYTES as u64).ok()?)
    }

    /// Removes the last run's record. After a loss, this run may reuse its file numbers.
    pub(crate) fn remove_fsynced_end(&self) -> io::Result<()> {
        self.shared.disk.remove(&self.shared.root.join(FSYNCED_END))?;
        self.shared.disk.sync_dir(&self.shared.root)
    }
}
