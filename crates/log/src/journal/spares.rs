//! Recycling of journal files that recovery no longer needs.
//!
//! An fsync of overwritten blocks changes no file system metadata, and takes about two thirds as long as one of new
//! blocks.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_base::sync::Mutex;

use crate::disk::{DiskFile, OpenMode};
use crate::entry::{ENTRY_HEADER, FILE_HEADER, JournalEntryKind, encode_file_header, encode_header};
use crate::partition::LogShared;

/// Spare files are deleted after being unused for this long.
const IDLE_MS: u64 = 60_000;
/// File extension of spare files.
const EXTENSION: &str = "spare";

/// The pool of spare files.
pub(crate) struct Spares {
    shared: Arc<LogShared>,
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

impl Spares {
    pub(super) fn new(shared: Arc<LogShared>) -> Self {
        Self { shared, kept: Mutex::default() }
    }

    pub(super) fn count(&self) -> usize {
        self.kept.lock().files.len()
    }

    /// Keeps an obsolete journal file as a spare.
    pub(super) fn keep(&self, path: &Path, length: u64) -> io::Result<()> {
        let spare = path.with_extension(EXTENSION);
        let mut spares = self.kept.lock();
        self.shared.disk.rename(path, &spare)?;
        spares.files.push(Spare { path: spare, length });
        spares.used_ms = self.shared.clock.monotonic_ms();
        Ok(())
    }

    /// Recycles the longest spare file, if any, as journal file `number` at `path`.
    pub(super) fn reuse(&self, number: u64, path: &Path) -> Option<OpenedJournalFile> {
        let spare = {
            let mut spares = self.kept.lock();
            spares.used_ms = self.shared.clock.monotonic_ms();
            let longest = spares.files.iter().enumerate().max_by_key(|(_, s)| s.length)?.0;
            spares.files.swap_remove(longest)
        };
        let begin = || {
            let file = self.shared.disk.open(&spare.path, OpenMode::Write)?;
            // Write the header before renaming, so that the old contents never appear valid under the new name.
            let (header, end) = (encode_file_header(number), end_entry(number));
            file.write_at(&mut [IoSlice::new(&header), IoSlice::new(&end)], 0)?;
            self.shared.disk.rename(&spare.path, path)?;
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
    pub(super) fn remove_all(&self) -> bool {
        let files = std::mem::take(&mut self.kept.lock().files);
        for spare in &files {
            if let Err(e) = self.shared.disk.remove(&spare.path) {
                tracing::warn!(path = %spare.path.display(), error = %e, "failed to remove spare journal file; retrying at the next startup");
            }
        }
        !files.is_empty()
    }

    /// Deletes the spare files if none was used recently.
    pub(crate) fn remove_if_idle(&self, now_ms: u64) {
        let idle = {
            let spares = self.kept.lock();
            !spares.files.is_empty() && now_ms.saturating_sub(spares.used_ms) >= IDLE_MS
        };
        if idle {
            self.remove_all();
        }
    }

    /// Removes the spare files of an earlier run, which may be partly overwritten.
    pub(crate) fn remove_old(&self, dir: &Path, names: &[String]) {
        let suffix = format!(".{EXTENSION}");
        for name in names.iter().filter(|n| n.ends_with(&suffix)) {
            let path = dir.join(name);
            if let Err(e) = self.shared.disk.remove(&path) {
                tracing::warn!(path = %path.display(), error = %e, "failed to remove spare journal file; retrying at the next startup");
            }
        }
    }
}
