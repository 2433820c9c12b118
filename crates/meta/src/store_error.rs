//! The errors of the store's files, and the check of their headers.

use std::io;
use std::path::{Path, PathBuf};

use chronik_files::FileError;

use crate::codec::CodecError;

/// An error in opening the metadata or writing a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// An I/O error.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// The failed operation.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The OS error.
        source: io::Error,
    },
    /// The file does not have a metadata file header.
    #[error("{} does not have the header of a Chronik metadata file: it is corrupt, or belongs to another program", path.display())]
    Foreign {
        /// The file.
        path: PathBuf,
    },
    /// The file is of a newer version.
    #[error("{} has format version {version}, but this version of Chronik supports up to {known}: run the \
         newer version", path.display())]
    Newer {
        /// The file.
        path: PathBuf,
        /// Its version.
        version: u32,
        /// The highest supported version.
        known: u32,
    },
    /// The file is corrupt before its end.
    #[error("{} is corrupt at byte {position}: {problem}; restore it from a copy of another node or from a backup", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The byte position.
        position: u64,
        /// The cause.
        problem: String,
    },
    /// A complete record cannot be decoded.
    #[error("{} at byte {position}: {source}", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The byte position.
        position: u64,
        /// The decoding error.
        source: CodecError,
    },
    /// The snapshot is missing, and the log is empty because it was reset after that snapshot.
    #[error("{} is missing or empty, and the metadata log is empty too: starting would lose topics; restore \
         the file", path.display())]
    SnapshotMissing {
        /// The file.
        path: PathBuf,
    },
    /// The log is missing, although it had content.
    #[error("{} is missing or empty, and this is not a new data directory: starting would lose topics; \
         restore the file", path.display())]
    LogMissing {
        /// The file.
        path: PathBuf,
    },
}

impl From<FileError> for StoreError {
    fn from(FileError { action, path, source }: FileError) -> Self {
        StoreError::Io { action, path, source }
    }
}

impl StoreError {
    /// Whether the unreadable data was written by a newer version of Chronik.
    pub fn is_newer(&self) -> bool {
        match self {
            StoreError::Newer { .. } => true,
            StoreError::Unreadable { source, .. } => source.is_newer(),
            _ => false,
        }
    }
}

pub(crate) fn io<'a>(action: &'static str, path: &'a Path) -> impl FnOnce(io::Error) -> StoreError + 'a {
    move |source| StoreError::Io { action, path: path.to_owned(), source }
}

/// Validates a file header: an 8-byte magic and a 4-byte version.
pub(crate) fn check_head(path: &Path, bytes: &[u8], head: [u8; 12]) -> Result<(), StoreError> {
    let (name, known) = head.split_at(8);
    let number = |bytes: &[u8]| bytes.try_into().map(u32::from_le_bytes).unwrap_or(0);
    let Some(version) = bytes.strip_prefix(name).and_then(|rest| rest.get(..4)) else {
        return Err(StoreError::Foreign { path: path.to_owned() });
    };
    let (version, known) = (number(version), number(known));
    if version == 0 || version > known {
        return Err(StoreError::Newer { path: path.to_owned(), version, known });
    }
    Ok(())
}
