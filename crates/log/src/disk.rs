//! Disk helpers for the log. The traits are in [`chronik_files::disk`].

use std::fs::File;
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;

pub use chronik_files::disk::{Disk, DiskFile, OpenMode, OsDisk, SyncDir};

/// An empty file, standing in for the index of a segment too short to have one.
pub(crate) struct NoFile;

impl DiskFile for NoFile {
    fn read_at(&self, _: &mut [u8], _: u64) -> io::Result<usize> {
        Ok(0)
    }

    fn write_at(&self, _: &mut [IoSlice<'_>], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(0)
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn os_file(&self) -> Option<&Arc<File>> {
        None
    }
}

/// Atomically replaces `path` with a file containing `contents`: a crash leaves either the old or the new file.
pub fn replace_file(disk: &dyn Disk, path: &Path, contents: &[u8], flush: bool) -> io::Result<()> {
    chronik_files::replace_on(&disk, path, contents, flush).map_err(|error| error.source)
}

/// Reads a whole file, rejecting one larger than `limit` bytes.
pub fn read_file(disk: &dyn Disk, path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let file = disk.open(path, OpenMode::Read)?;
    let length = file.len()?;
    if length > limit {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("{} has {length} bytes, which exceeds the limit of {limit}", path.display()),
        ));
    }
    let mut contents = vec![0; length as usize];
    let read = file.read_at(&mut contents, 0)?;
    contents.truncate(read);
    Ok(contents)
}

/// Fsyncs a file. A failure is never transient according to [`is_full`], whatever its error code: earlier writes may be
/// lost, and a later fsync would not report that.
pub fn flush(file: &dyn DiskFile) -> io::Result<()> {
    file.sync_data().map_err(|e| io::Error::other(format!("fsync failed: {e}")))
}

/// Returns whether the error is transient: out of space or out of file descriptors. The operation can succeed later,
/// and earlier writes are unaffected.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
        || are_too_many_open(error)
}

/// Returns whether the error indicates an unreadable sector.
pub(crate) fn is_unreadable(error: &io::Error) -> bool {
    error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error())
}

/// Returns whether the error means that too many files are open.
pub(crate) fn are_too_many_open(error: &io::Error) -> bool {
    let too_many_files = [rustix::io::Errno::MFILE, rustix::io::Errno::NFILE];
    too_many_files.iter().any(|e| error.raw_os_error() == Some(e.raw_os_error()))
}
