//! The directory of the Raft files: its options and its lock.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use chronik_files::Host;
use chronik_files::disk::{DiskFile, OpenMode};

use super::errors::io_error;
use crate::error::RaftStartError;

/// The options for opening the files.
#[derive(Clone, Debug)]
pub(crate) struct StorageOptions {
    pub(crate) host: Host,
    pub(crate) directory: PathBuf,
    pub(crate) durable: bool,
    /// A log segment is rolled when it exceeds this size, in bytes.
    pub(crate) segment_bytes: u64,
}

impl StorageOptions {
    /// Replaces the file `name` atomically.
    pub(super) fn replace(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.host.replace(&self.directory.join(name), bytes, self.durable).map_err(|error| error.source)
    }

    #[cfg(test)]
    pub(crate) fn for_test(directory: &std::path::Path, segment_bytes: u64) -> Self {
        Self { host: Host::default(), directory: directory.to_owned(), durable: false, segment_bytes }
    }
}

/// The open lock file of the directory.
pub(super) type DirectoryLock = Arc<dyn DiskFile>;

/// Locks the directory for this process. Closing the file unlocks it.
pub(super) fn lock(options: &StorageOptions) -> Result<DirectoryLock, RaftStartError> {
    let path = options.directory.join("lock");
    let file = options.host.disk().open(&path, OpenMode::Create).map_err(io_error("open", &path))?;
    match file.os_file().map_or(Ok(()), |file| file.try_lock()) {
        Ok(()) => Ok(file),
        Err(fs::TryLockError::WouldBlock) => Err(RaftStartError::InUse { path }),
        Err(fs::TryLockError::Error(source)) => Err(RaftStartError::Io { action: "lock", path, source }),
    }
}
