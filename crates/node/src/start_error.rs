//! Startup errors: a one-line message with a remedy, and an exit code for scripts.

use std::error::Error;
use std::io;

use chronik_broker::BrokerError;
use chronik_files::FileError;
use chronik_log::{DirError, LayoutError, LogError};
use chronik_meta::IdentityError;
use chronik_quorum::QuorumError;

/// Why a node failed to start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A setting is invalid.
    #[error("{0}")]
    Config(String),
    /// Another running process has this node's id.
    #[error("{0}")]
    NodeIdInUse(String),
    /// Another process listens on the address.
    #[error(
        "address {address} is in use by {owner}; stop that process, or choose another address with {setting}"
    )]
    AddressInUse {
        /// The address.
        address: String,
        /// The process, or "another process".
        owner: String,
        /// The setting that holds the address.
        setting: String,
    },
    /// Binding the address failed.
    #[error("cannot listen on {address}: {source}; choose an address of this machine with {setting}")]
    Listen {
        /// The address.
        address: String,
        /// The operating system's error.
        source: io::Error,
        /// The setting that holds the address.
        setting: String,
    },
    /// Another process holds the data directory.
    #[error("{0}")]
    DirectoryInUse(LayoutError),
    /// A newer version wrote the data directory.
    #[error("{0}")]
    NewerFormat(String),
    /// The data directory can't be written.
    #[error(
        "the data directory is not writable: {0}; change its owner or mode, or choose another with --data-dir"
    )]
    NotWritable(String),
    /// There is no space left.
    #[error("the disk is full: {0}; free some space, or choose another disk with --data-dir")]
    DiskFull(String),
    /// The open file limit is too low.
    #[error(
        "`ulimit -n` is {limit}, but {needed} file descriptors are needed (max.open.files = {files}, \
         plus {SPARE_DESCRIPTORS} for connections and the node itself); raise it, or lower \
         max.open.files"
    )]
    TooFewDescriptors {
        /// The hard limit.
        limit: u64,
        /// The required limit.
        needed: u64,
        /// `max.open.files`.
        files: u64,
    },
    /// The data directory contains unusable data.
    #[error("{0}")]
    Unusable(String),
    /// Any other operating system error.
    #[error("{0}")]
    System(String),
}

/// Descriptors that a node needs in addition to those of its log.
pub const SPARE_DESCRIPTORS: u64 = 256;

impl StartError {
    /// Every exit code with its meaning, for the documentation.
    pub const EXIT_CODES: [(u8, &'static str); 11] = [
        (0, "clean shutdown"),
        (1, "an outage, or another operating system error"),
        (2, "invalid flag or setting"),
        (10, "the address is in use"),
        (11, "cannot listen on the address"),
        (12, "the data directory is in use"),
        (13, "the data directory has a newer format version"),
        (14, "the data directory is not writable"),
        (15, "the disk is full"),
        (16, "ulimit -n is too low"),
        (17, "the data directory contains unusable data"),
    ];

    /// The process's exit code; [`StartError::EXIT_CODES`] lists them all.
    pub fn exit_code(&self) -> u8 {
        match self {
            StartError::System(_) => 1,
            StartError::Config(_) | StartError::NodeIdInUse(_) => 2,
            StartError::AddressInUse { .. } => 10,
            StartError::Listen { .. } => 11,
            StartError::DirectoryInUse(_) => 12,
            StartError::NewerFormat(_) => 13,
            StartError::NotWritable(_) => 14,
            StartError::DiskFull(_) => 15,
            StartError::TooFewDescriptors { .. } => 16,
            StartError::Unusable(_) => 17,
        }
    }

    /// Classifies an error by its underlying operating system error, if there is one.
    fn by_cause(error: &(dyn Error + 'static)) -> Option<StartError> {
        let mut cause = Some(error);
        while let Some(error_now) = cause {
            if let Some(io_error) = error_now.downcast_ref::<io::Error>() {
                return match io_error.kind() {
                    io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                        Some(StartError::DiskFull(error.to_string()))
                    }
                    io::ErrorKind::PermissionDenied
                    | io::ErrorKind::ReadOnlyFilesystem
                    | io::ErrorKind::NotADirectory => Some(StartError::NotWritable(error.to_string())),
                    _ => Some(StartError::System(error.to_string())),
                };
            }
            cause = error_now.source();
        }
        None
    }
}

impl From<LayoutError> for StartError {
    fn from(error: LayoutError) -> Self {
        match error {
            LayoutError::InUse { .. } | LayoutError::JournalDirInUse { .. } => {
                StartError::DirectoryInUse(error)
            }
            LayoutError::NewerFormat { .. } => StartError::NewerFormat(error.to_string()),
            LayoutError::Io { action, path, source } => {
                let text = format!("failed to {action} {}: {source}", path.display());
                match StartError::by_cause(&source) {
                    Some(StartError::DiskFull(_)) => StartError::DiskFull(text),
                    Some(StartError::NotWritable(_)) => StartError::NotWritable(text),
                    _ => StartError::System(text),
                }
            }
        }
    }
}

impl From<DirError> for StartError {
    fn from(error: DirError) -> Self {
        match error {
            DirError::Layout(error) => error.into(),
            DirError::Log(error) => BrokerError::Log(error).into(),
            DirError::Invalid(_)
            | DirError::NotFirst(_)
            | DirError::FirstListedLater(_)
            | DirError::InvalidJournalDir(_)
            | DirError::UnusableJournalDir { .. }
            | DirError::JournalElsewhere { .. }
            | DirError::NotForgotten(..)
            | DirError::Removed { .. } => StartError::Config(error.to_string()),
            DirError::Foreign { .. }
            | DirError::MissingJournal { .. }
            | DirError::MissingVolume { .. }
            | DirError::ForeignJournal { .. }
            | DirError::SharedJournal { .. }
            | DirError::NoTable { .. }
            | DirError::Conflict { .. }
            | DirError::CorruptTable(_) => StartError::Unusable(error.to_string()),
        }
    }
}

impl From<FileError> for StartError {
    fn from(error: FileError) -> Self {
        LayoutError::from(error).into()
    }
}

impl From<IdentityError> for StartError {
    fn from(error: IdentityError) -> Self {
        match &error {
            IdentityError::Newer { .. } => StartError::NewerFormat(error.to_string()),
            _ => StartError::by_cause(&error).unwrap_or_else(|| StartError::Unusable(error.to_string())),
        }
    }
}

impl From<QuorumError> for StartError {
    fn from(error: QuorumError) -> Self {
        BrokerError::from(error).into()
    }
}

impl From<BrokerError> for StartError {
    fn from(error: BrokerError) -> Self {
        if let BrokerError::Dirs(error) = error {
            return error.into();
        }
        let is_newer = match &error {
            BrokerError::Dirs(_) => false,
            BrokerError::Log(error) => matches!(error, LogError::Newer { .. }),
            BrokerError::Metadata(error) => error.is_newer(),
            BrokerError::Topics(_) => false,
            BrokerError::RemoteStorage(error) if error.is_unavailable() => {
                return StartError::System(error.to_string());
            }
            BrokerError::RemoteStorage(error) => return StartError::Config(error.to_string()),
        };
        if is_newer {
            return StartError::NewerFormat(error.to_string());
        }
        StartError::by_cause(&error).unwrap_or_else(|| StartError::Unusable(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use chronik_broker::TieringError;

    use super::*;

    #[test]
    fn an_unavailable_object_store_is_not_an_invalid_setting() {
        let start = |error| StartError::from(BrokerError::RemoteStorage(error));
        assert_eq!(start(TieringError::Unavailable(String::new())).exit_code(), 1);
        assert!(matches!(start(TieringError::Conflict(String::new())), StartError::Config(_)));
    }

    #[test]
    fn causes_have_their_own_codes() {
        let io = |kind| LayoutError::Io {
            action: "write",
            path: "/data/format".into(),
            source: io::Error::from(kind),
        };
        assert_eq!(StartError::from(io(io::ErrorKind::StorageFull)).exit_code(), 15);
        assert_eq!(StartError::from(io(io::ErrorKind::PermissionDenied)).exit_code(), 14);
        assert_eq!(StartError::from(io(io::ErrorKind::Other)).exit_code(), 1);
        let distinct: HashSet<u8> = StartError::EXIT_CODES.iter().map(|(code, _)| *code).collect();
        assert_eq!(distinct.len(), StartError::EXIT_CODES.len());
    }

    #[test]
    fn errors_are_one_line_with_a_remedy() {
        let error = StartError::from(LayoutError::Io {
            action: "write",
            path: "/data/format".into(),
            source: io::ErrorKind::StorageFull.into(),
        });
        let text = error.to_string();
        assert!(
            text.contains("/data/format") && text.contains("--data-dir") && !text.contains('\n'),
            "{text}"
        );
    }
}
