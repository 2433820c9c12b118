//! Builds the errors of the Raft files, and recognizes the transient ones.

use std::io;
use std::path::Path;
use std::time::Duration;

use chronik_meta::CodecError;

use crate::error::RaftStartError;

pub(crate) fn io_error<'a>(
    action: &'static str,
    path: &'a Path,
) -> impl FnOnce(io::Error) -> RaftStartError + 'a {
    move |source| RaftStartError::Io { action, path: path.to_owned(), source }
}

pub(super) fn damaged(path: &Path, position: usize, problem: impl Into<String>) -> RaftStartError {
    RaftStartError::Damaged { path: path.to_owned(), position: position as u64, problem: problem.into() }
}

/// Builds the error for complete bytes that cannot be decoded: a newer version wrote them, or they are corrupt in a way
/// that the CRC does not detect.
pub(super) fn unreadable(path: &Path, position: usize, error: CodecError) -> RaftStartError {
    if error.is_newer() {
        return RaftStartError::Unreadable {
            path: path.to_owned(),
            position: position as u64,
            source: error,
        };
    }
    damaged(path, position, error.to_string())
}

/// The retry backoff of a write that failed with a transient error.
pub(super) const PAUSE: Duration = Duration::from_millis(200);

/// Returns a description if the error is transient: the disk is full, or too many files are open. Previously fsynced
/// data is not in doubt then, and the same write can succeed later.
pub(super) fn passing(error: &io::Error) -> Option<&'static str> {
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Some("no space left on the disk"),
        _ => are_too_many_open(error).then_some("too many open files"),
    }
}

/// Whether the error is ENFILE or EMFILE, which have no `ErrorKind`.
pub(super) fn are_too_many_open(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(23 | 24))
}
