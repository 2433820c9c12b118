//! Fsync for files that are written repeatedly.

use std::fs::File;
use std::io;

use chronik_platform::{evict_from_cache, sync_data};

/// Blocks until all data written to `file` is durable (`fdatasync`).
///
/// # Errors
/// The fsync failed. Later reads of the file return what is actually on disk.
pub fn flush_data(file: &File) -> io::Result<()> {
    forget_unless_flushed(file, sync_data(file))
}

/// Drops the file's page cache after a failed fsync.
///
/// Linux keeps pages that it failed to write, marks them clean, and reports the failure only once. The next startup
/// would read them, fsync the file successfully, and append after a hole.
fn forget_unless_flushed(file: &File, flushed: io::Result<()>) -> io::Result<()> {
    if flushed.is_err() {
        evict_from_cache(file);
    }
    flushed
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::fd::AsFd;

    use rustix::io::Errno;

    use super::*;

    /// Returns whether `flushed` ever evicts the file from the page cache. A fast disk may serve the read in time.
    fn leaves_memory(flushed: impl Fn(&File)) -> bool {
        (0..20).any(|_| {
            let mut file = tempfile::tempfile().unwrap();
            file.write_all(&[7; 256 << 10]).unwrap();
            file.sync_data().unwrap();
            flushed(&file);
            !chronik_platform::is_cached(file.as_fd(), 0)
        })
    }

    #[test]
    fn after_a_failed_flush_the_file_is_read_from_the_disk() {
        // Eviction is not observable if temporary files live in memory, or with the portable fallbacks.
        let is_observable = leaves_memory(evict_from_cache);
        let fails = |file: &File| assert!(forget_unless_flushed(file, Err(Errno::IO.into())).is_err());
        assert_eq!(leaves_memory(fails), is_observable);
        assert!(!leaves_memory(|file| flush_data(file).unwrap()));
    }
}
