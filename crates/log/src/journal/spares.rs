//! Recycling of journal files that recovery no longer needs.
//!
//! An fsync of overwritten blocks changes no file system metadata, and takes about two thirds as long as one of new
//! blocks.

use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::Arc;

use chronik_base::sync::Mutex;

use super::Journal;
use crate::disk::{DiskFile, OpenMode};
use crate::entry::{ENTRY_HEADER, FILE_HEADER, JournalEntryKind, encode_file_header, encode_header};

/// Spare files are deleted after being unused for this long.
const IDLE_MS: u64 = 60_000;
/// File extension of spare files.
const EXTENSION: &str = "spare";

/// The pool of spare files.
#[derive(Default)]
pub(crate) struct Spares {
    kept: Mutex<SpareFiles>,
}

#[derive(Default)]
struct SpareFiles {
    files: Vec<Spare>,
    /// When a file was last added or taken.
    used_ms: u64,
}

struct Spare {
    path: PathBuf,
    length: u64,
}

/// A new or recycled journal file.
pub(crate) struct OpenedJournalFile {
    pub(crate) file: Arc<dyn DiskFile>,
    /// Length of the stale data from the file's previous use.
    pub(crate) length: u64,
}

/// Encodes the entry that ends the valid data in journal file `file`.
pub(crate) fn end_entry(file: u64) -> [u8; ENTRY_HEADER] {
    encode_header(file, JournalEntryKind::End, 0, 0, &[])
}

impl Journal {
    /// Keeps an obsolete journal file as a spare, or removes it.
    pub(crate) fn retire_journal(&self, number: u64) -> io::Result<()> {
        let path = self.path(number);
        let length = self.shared.disk.file_len(&path).unwrap_or(0);
        // A short file would soon have to grow anyway.
        let useful = length >= self.storage.journal_file_bytes(&self.shared.options) / 8;
        // The writer needs this lock, so it is not held during a slow removal.
        let kept = self.spares.kept.lock().files.len();
        if kept >= self.files_per_checkpoint() || !useful || self.storage.is_full() {
            return self.shared.disk.remove(&path);
        }
        let spare = path.with_extension(EXTENSION);
        let mut spares = self.spares.kept.lock();
        self.shared.disk.rename(&path, &spare)?;
        spares.files.push(Spare { path: spare, length });
        spares.used_ms = self.shared.clock.monotonic_ms();
        Ok(())
    }

    /// Recycles the longest spare file, if any, as journal file `number`.
    pub(crate) fn reuse_journal(&self, number: u64) -> Option<OpenedJournalFile> {
        let spare = {
            let mut spares = self.spares.kept.lock();
            spares.used_ms = self.shared.clock.monotonic_ms();
            let longest = spares.files.iter().enumerate().max_by_key(|(_, s)| s.length)?.0;
            spares.files.swap_remove(longest)
        };
        let begin = || {
            let file = self.shared.disk.open(&spare.path, OpenMode::Write)?;
            // Write the header before renaming, so that the old contents never appear valid under the new name.
            let (header, end) = (encode_file_header(number), end_entry(number));
            file.write_at(&mut [IoSlice::new(&header), IoSlice::new(&end)], 0)?;
            self.shared.disk.rename(&spare.path, &self.path(number))?;
            Ok::<_, io::Error>(OpenedJournalFile {
                file,
                length: spare.length.max((FILE_HEADER + ENTRY_HEADER) as u64),
            })
        };
        match begin() {
            Ok(reused) => Some(reused),
            Err(e) => {
                tracing::warn!(path = %spare.path.display(), error = %e, "failed to recycle spare journal file; creating a new file");
                let _ = self.shared.disk.remove(&spare.path);
                None
            }
        }
    }

    /// Deletes all spare files. Returns whether there were any.
    pub(crate) fn drop_spares(&self) -> bool {
        let files = std::mem::take(&mut self.spares.kept.lock().files);
        for spare in &files {
            if let Err(e) = self.shared.disk.remove(&spare.path) {
                tracing::warn!(path = %spare.path.display(), error = %e, "failed to remove spare journal file; retrying at the next startup");
            }
        }
        !files.is_empty()
    }

    /// Deletes the spare files if none was used recently.
    pub(crate) fn drop_idle_spares(&self, now_ms: u64) {
        let idle = {
            let spares = self.spares.kept.lock();
            !spares.files.is_empty() && now_ms.saturating_sub(spares.used_ms) >= IDLE_MS
        };
        if idle {
            self.drop_spares();
        }
    }

    /// Removes the spare files of an earlier run, which may be partly overwritten.
    pub(crate) fn remove_old_spares(&self, names: &[String]) {
        let suffix = format!(".{EXTENSION}");
        for name in names.iter().filter(|n| n.ends_with(&suffix)) {
            let path = self.dir().join(name);
            if let Err(e) = self.shared.disk.remove(&path) {
                tracing::warn!(path = %path.display(), error = %e, "failed to remove spare journal file; retrying at the next startup");
            }
        }
    }
}
