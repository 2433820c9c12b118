//! Journal files that no start needs any more, kept to be written over: a flush of blocks that were written
//! before changes none of the file system's own records, and takes about two thirds of the time of a flush of
//! new ones.

use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use super::Journal;
use super::writer::FILES_PER_CHECKPOINT;
use crate::disk::{DiskFile, OpenMode};
use crate::entry::{ENTRY_HEADER, FILE_HEADER, JournalEntryKind, encode_file_header, encode_header};
use crate::sync::Lock;

/// Kept at most: as many as are written from one checkpoint to the next.
const MOST: usize = FILES_PER_CHECKPOINT as usize + 1;
/// Given back to the disk when none was needed for so long.
const IDLE_MS: u64 = 60_000;
/// What their names end with.
const EXTENSION: &str = "spare";

/// The files that are kept.
#[derive(Default)]
pub(crate) struct Spares {
    kept: Mutex<SpareFiles>,
}

#[derive(Default)]
struct SpareFiles {
    files: Vec<Spare>,
    /// When one was last put here or taken.
    used_ms: u64,
}

struct Spare {
    path: PathBuf,
    length: u64,
}

/// A journal file that begins a new life.
pub(crate) struct OpenedJournalFile {
    pub(crate) file: Arc<dyn DiskFile>,
    /// Up to here it holds what its former life left.
    pub(crate) length: u64,
}

/// The entry that says that nothing follows in journal file `file`.
pub(crate) fn end_entry(file: u64) -> [u8; ENTRY_HEADER] {
    encode_header(file, JournalEntryKind::End, 0, 0, &[])
}

impl Journal {
    /// Keeps a journal file that no start needs, or removes it.
    pub(crate) fn retire_journal(&self, number: u64) -> io::Result<()> {
        let path = self.path(number);
        let mut spares = self.spares.kept.hold();
        let length = self.shared.disk.file_len(&path).unwrap_or(0);
        // One that had little in it would be at its end soon, and grow.
        let useful = length >= self.storage.journal_file_bytes(&self.shared.options) / 8;
        if spares.files.len() >= MOST || !useful || self.storage.is_full() {
            return self.shared.disk.remove(&path);
        }
        let spare = path.with_extension(EXTENSION);
        self.shared.disk.rename(&path, &spare)?;
        spares.files.push(Spare { path: spare, length });
        spares.used_ms = self.shared.clock.monotonic_ms();
        Ok(())
    }

    /// Makes journal file `number` of the longest spare one, if there is any.
    pub(crate) fn reuse_journal(&self, number: u64) -> Option<OpenedJournalFile> {
        let spare = {
            let mut spares = self.spares.kept.hold();
            spares.used_ms = self.shared.clock.monotonic_ms();
            let longest = spares.files.iter().enumerate().max_by_key(|(_, s)| s.length)?.0;
            spares.files.swap_remove(longest)
        };
        let begin = || {
            let file = self.shared.disk.open(&spare.path, OpenMode::Write)?;
            // The beginning first: under its new name, the file must not be taken for what it was.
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

    /// Gives the space of all spare files back. True if there were any.
    pub(crate) fn drop_spares(&self) -> bool {
        let files = std::mem::take(&mut self.spares.kept.hold().files);
        for spare in &files {
            if let Err(e) = self.shared.disk.remove(&spare.path) {
                tracing::warn!(path = %spare.path.display(), error = %e, "failed to remove spare journal file; retrying at the next startup");
            }
        }
        !files.is_empty()
    }

    /// Gives their space back when nobody needed one for a while.
    pub(crate) fn drop_idle_spares(&self, now_ms: u64) {
        let idle = {
            let spares = self.spares.kept.hold();
            !spares.files.is_empty() && now_ms.saturating_sub(spares.used_ms) >= IDLE_MS
        };
        if idle {
            self.drop_spares();
        }
    }

    /// Removes what an earlier run kept: which of them it had begun to write over, nobody knows.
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
