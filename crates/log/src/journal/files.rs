//! Naming and removal of journal files.

use std::io;
use std::path::{Path, PathBuf};

use super::Journal;
use crate::disk::{self, Disk, OpenMode};
use crate::entry::{FILE_HEADER, JournalFileHeader, decode_file_header, encode_file_header};

/// The journal's directory in a log directory, or a link to it.
pub(crate) const JOURNAL: &str = "journal";
/// The header of the newest journal file that is known to be durable, until a checkpoint releases that. It is not fsynced,
/// and may be outdated or torn.
const NEWEST: &str = "journal.newest";
/// That file, once recovery has found its journal file missing.
pub(crate) const LOST_JOURNAL: &str = "journal.lost";

/// Parses the file number from a journal file name.
pub(crate) fn parse_journal_name(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".journal")?;
    (digits.len() == 16).then(|| u64::from_str_radix(digits, 16).ok()).flatten()
}

/// Records that the journal of the log directory `root` has lost entries since the checkpoint. Returns the record's path.
pub(crate) fn record_loss(disk: &dyn Disk, root: &Path) -> io::Result<PathBuf> {
    let marker = root.join(LOST_JOURNAL);
    if !disk.exists(&marker)? {
        disk::replace_file(disk, &marker, &[], true)?;
        // Its age shows which records are affected.
        let _ = disk.modified_ms(&root.join("checkpoint")).and_then(|ms| disk.set_modified_ms(&marker, ms));
    }
    Ok(marker)
}

impl Journal {
    /// Returns the journal directory.
    pub(crate) fn dir(&self) -> PathBuf {
        self.storage.linked_journal().map_or_else(|| self.shared.root.join(JOURNAL), Path::to_owned)
    }

    /// Returns the path of journal file `file`.
    pub(crate) fn path(&self, file: u64) -> PathBuf {
        self.dir().join(format!("{file:016x}.journal"))
    }

    /// Ensures that journal file `file` exists durably. If nothing was written to it, creates it with only a header,
    /// which the writer may overwrite.
    pub(crate) fn ensure_there(&self, file: u64) -> io::Result<()> {
        if !self.shared.disk.exists(&self.path(file))? {
            self.new_journal(file)?.file.sync_data()?;
        } else if self.flush.journal_flushed().file >= file {
            // Its directory entry is durable too.
            return Ok(());
        }
        self.shared.disk.sync_dir(&self.dir())
    }

    /// Records that journal file `file` is durable, so that recovery notices if it is gone.
    pub(super) fn note_newest(&self, file: u64) {
        let _newest = self.newest.lock();
        let marker = self.shared.disk.open(&self.shared.root.join(NEWEST), OpenMode::Create);
        // A full disk must not fail the fsync.
        let _ = marker.and_then(|marker| marker.write_all_at(&encode_file_header(file), 0));
    }

    fn newest_file(&self) -> Option<u64> {
        let marker = disk::read_file(&*self.shared.disk, &self.shared.root.join(NEWEST), FILE_HEADER as u64);
        match decode_file_header(&marker.ok()?) {
            JournalFileHeader::Number(file) => Some(file),
            JournalFileHeader::Newer | JournalFileHeader::Nothing => None,
        }
    }

    /// Checks whether the newest journal file is missing or empty, although recovery needs those from `replay_from` on.
    /// Returns the path of a file that records such a loss, which may be an earlier one, until it is removed.
    pub(crate) fn check_for_loss(&self, replay_from: u64) -> io::Result<Option<PathBuf>> {
        let (disk, root) = (&*self.shared.disk, &self.shared.root);
        if let Some(file) = self.newest_file().filter(|file| *file >= replay_from) {
            let (path, mut header) = (self.path(file), [0; FILE_HEADER]);
            if disk.exists(&path)? {
                disk.open(&path, OpenMode::Read)?.read_at(&mut header, 0)?;
            }
            if header == [0; FILE_HEADER] {
                tracing::error!(path = %path.display(), "a journal file is missing or empty, so the logs may lack their last records");
                disk.rename(&root.join(NEWEST), &root.join(LOST_JOURNAL))?;
                disk.sync_dir(root)?;
            }
        }
        Ok(disk.exists(&root.join(LOST_JOURNAL))?.then(|| root.join(LOST_JOURNAL)))
    }

    /// Releases the journal files that recovery no longer needs, by removing them or keeping some for recycling.
    pub(crate) fn remove_before(&self, first: u64, delete_all: bool) {
        let newest = self.newest.lock();
        if self.newest_file().is_some_and(|file| file < first) {
            // Otherwise a recovery without the checkpoint would take the file for lost.
            let _ = self.shared.disk.remove(&self.shared.root.join(NEWEST));
        }
        drop(newest);
        let names = self.shared.disk.list(&self.dir()).unwrap_or_default();
        for number in names.iter().filter_map(|n| parse_journal_name(n)).filter(|n| *n < first) {
            let path = self.path(number);
            let gone = if delete_all { self.shared.disk.remove(&path) } else { self.retire_journal(number) };
            if let Err(e) = gone {
                tracing::warn!(path = %path.display(), error = %e, "failed to remove journal file; retrying at the next checkpoint");
            }
        }
    }

    /// Keeps an obsolete journal file as a spare, or removes it.
    fn retire_journal(&self, number: u64) -> io::Result<()> {
        let path = self.path(number);
        let length = self.shared.disk.file_len(&path).unwrap_or(0);
        // A short file would soon have to grow anyway.
        let is_useful = length >= self.storage.journal_file_bytes(&self.shared.options) / 8;
        if self.spares.count() >= self.files_per_checkpoint() || !is_useful || self.storage.is_full() {
            return self.shared.disk.remove(&path);
        }
        self.spares.keep(&path, length)
    }
}
