//! Flushing a file that is written to again and again.

use std::fs::File;
use std::io;

use rustix::fs::{Advice, fadvise};

/// Returns once what was written to `file` would survive a power loss (`fdatasync`).
///
/// # Errors
/// The disk did not take all of it. Whoever reads the file from then on gets what the disk holds.
pub fn flush_data(file: &File) -> io::Result<()> {
    forget_unless_flushed(file, file.sync_data())
}

/// Linux keeps pages that it could not write, counts them as written, and tells of the failure only once. The next start
/// would read them, flush the file without an error, and go on behind a hole.
fn forget_unless_flushed(file: &File, flushed: io::Result<()>) -> io::Result<()> {
    if flushed.is_err() {
        // The error that counts is the flush's.
        let _ = fadvise(file, 0, None, Advice::DontNeed);
    }
    flushed
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::io::{IoSliceMut, Write};

    use rustix::io::{Errno, ReadWriteFlags, preadv2};

    use super::*;

    /// Whether a read would have to wait for the disk.
    fn is_on_disk_only(file: &File) -> bool {
        let mut page = [0; 4096];
        preadv2(file, &mut [IoSliceMut::new(&mut page)], 0, ReadWriteFlags::NOWAIT) == Err(Errno::AGAIN)
    }

    /// Whether a flush that ends so is ever followed by that. A quick disk may answer the read in time.
    fn leaves_memory(flushed: impl Fn(&File)) -> bool {
        (0..20).any(|_| {
            let mut file = tempfile::tempfile().unwrap();
            file.write_all(&[7; 256 << 10]).unwrap();
            file.sync_data().unwrap();
            flushed(&file);
            is_on_disk_only(&file)
        })
    }

    #[test]
    fn after_a_failed_flush_the_file_is_read_from_the_disk() {
        // Not so where temporary files are in memory anyway.
        let is_observable = leaves_memory(|file| fadvise(file, 0, None, Advice::DontNeed).unwrap());
        let fails = |file: &File| assert!(forget_unless_flushed(file, Err(Errno::IO.into())).is_err());
        assert_eq!(leaves_memory(fails), is_observable);
        assert!(!leaves_memory(|file| flush_data(file).unwrap()));
    }
}
