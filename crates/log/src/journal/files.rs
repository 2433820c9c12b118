//! Naming and removal of journal files.

use std::io;
use std::path::PathBuf;

use super::Journal;

/// Parses the file number from a journal file name.
pub(crate) fn parse_journal_name(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".journal")?;
    (digits.len() == 16).then(|| u64::from_str_radix(digits, 16).ok()).flatten()
}

impl Journal {
    /// Returns the journal directory.
    pub(crate) fn dir(&self) -> PathBuf {
        self.shared.root.join("journal")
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

    /// Releases the journal files that recovery no longer needs, by removing them or keeping some for recycling.
    pub(crate) fn remove_before(&self, first: u64, delete_all: bool) {
        let names = self.shared.disk.list(&self.dir()).unwrap_or_default();
        for number in names.iter().filter_map(|n| parse_journal_name(n)).filter(|n| *n < first) {
            let path = self.path(number);
            let gone = if delete_all { self.shared.disk.remove(&path) } else { self.retire_journal(number) };
            if let Err(e) = gone {
                tracing::warn!(path = %path.display(), error = %e, "failed to remove journal file; retrying at the next checkpoint");
            }
        }
    }
}
