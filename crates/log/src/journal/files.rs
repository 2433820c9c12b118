//! The journal's files: their names, and what becomes of those that no start needs.

use std::io;
use std::path::PathBuf;

use super::Journal;

/// The number in a journal file's name.
pub(crate) fn parse_journal_name(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".journal")?;
    (digits.len() == 16).then(|| u64::from_str_radix(digits, 16).ok()).flatten()
}

impl Journal {
    /// The folder of the journal's files.
    pub(crate) fn dir(&self) -> PathBuf {
        self.shared.root.join("journal")
    }

    /// Path of journal file `file`.
    pub(crate) fn path(&self, file: u64) -> PathBuf {
        self.dir().join(format!("{file:016x}.journal"))
    }

    /// Sees to it that a start finds journal file `file`, also after a power loss. Where nothing was written to
    /// it, it is made with its header alone, which the writer may write again.
    pub(crate) fn ensure_there(&self, file: u64) -> io::Result<()> {
        if !self.shared.disk.exists(&self.path(file))? {
            self.new_journal(file)?.file.sync_data()?;
        } else if self.flush.journal_flushed().file >= file {
            // And its name with it.
            return Ok(());
        }
        self.shared.disk.sync_dir(&self.dir())
    }

    /// Lets go of journal files that no start needs any more: removes them, or keeps some to be written over.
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
