//! The errors of opening a node's log directories.

use std::path::PathBuf;

use chronik_files::FileError;

use crate::error::LogError;
use crate::ids::PartitionKey;
use crate::layout::LayoutError;

/// The name of the file that lists the directories and their replicas.
pub(super) const TABLE: &str = "log-dirs.txt";

/// Why a node cannot use its log directories.
#[derive(Debug, thiserror::Error)]
pub enum DirError {
    /// The list is invalid.
    #[error("log.dirs is invalid: {0}")]
    Invalid(String),
    /// A directory other than the first is listed first.
    #[error(
        "{} is not the first log directory of its node: list the directory that contains node.toml first in \
         log.dirs, or use it as --data-dir", .0.display()
    )]
    NotFirst(PathBuf),
    /// The first directory is listed later.
    #[error(
        "{} contains node.toml, so it is the first log directory of a node: list it first in log.dirs, or remove it \
         from log.dirs if it belongs to another node", .0.display()
    )]
    FirstListedLater(PathBuf),
    /// The first directory lacks the list of the others.
    #[error(
        "{} has no {TABLE}, but log directory {} has data: mount the node's first disk there, or restore it. If it \
         is lost, replace the node (docs/guides/replace-a-node.md)", first.display(), path.display()
    )]
    NoTable {
        /// The first directory.
        first: PathBuf,
        /// The directory with data.
        path: PathBuf,
    },
    /// A directory cannot be given up.
    #[error("cannot forget {}: {}", .0.display(), .1)]
    NotForgotten(PathBuf, String),
    /// A directory has data that is not this node's.
    #[error(
        "log directory {} {what}: mount the right disks and check the order of log.dirs, or remove the \
         directory from log.dirs, or empty it", path.display()
    )]
    Foreign {
        /// The directory.
        path: PathBuf,
        /// What it contains.
        what: String,
    },
    /// A directory with replicas is no longer configured.
    #[error(
        "log directory {path} holds {replicas} of this node's replicas, but is not in log.dirs: add it again. If \
         its data is lost, run `chronik cluster forget-dir {path} --data-dir {first}`",
        path = path.display(), first = first.display()
    )]
    Removed {
        /// Where the directory was last found.
        path: PathBuf,
        /// The number of its replicas.
        replicas: usize,
        /// The first directory.
        first: PathBuf,
    },
    /// The directories are from different points in time.
    #[error(
        "log directory {} has a copy of partition {key}, which {TABLE} places in another directory: restore all \
         log directories from the same backup", path.display()
    )]
    Conflict {
        /// The directory.
        path: PathBuf,
        /// The partition.
        key: PartitionKey,
    },
    /// The list of directories and replicas is corrupt.
    #[error(
        "{} is corrupt: restore all log directories from a backup, or empty them all, so that the node copies \
         the other replicas (docs/guides/replace-a-node.md)", .0.display()
    )]
    CorruptTable(PathBuf),
    /// `journal.dir` is invalid.
    #[error("journal.dir is invalid: {0}; choose an empty directory outside of the log directories")]
    InvalidJournalDir(String),
    /// `journal.dir` cannot be created or locked.
    #[error(
        "journal.dir is unusable: failed to {action} {}: {source}; it must be a directory that the node's user can \
         write, so change its owner or mode, or choose another with --journal-dir", path.display()
    )]
    UnusableJournalDir {
        /// The operation.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// A copy of a crashed node's log directory would use the journal of the original.
    #[error(
        "log directory {log_dir} is a copy of {original}, which still needs the journal {}: copy journal.dir too, set \
         journal.dir to that copy, and run `ln -sfn COPY/{} {log_dir}/journal`. If {original} is obsolete, rename or \
         remove it instead",
        journal.display(), journal.file_name().unwrap_or_default().display(), log_dir = log_dir.display(),
        original = original.display()
    )]
    SharedJournal {
        /// The copy.
        log_dir: PathBuf,
        /// The original.
        original: PathBuf,
        /// The journal's directory.
        journal: PathBuf,
    },
    /// The journal that recovery needs is not in the configured `journal.dir`, but in that of the last run.
    #[error(
        "the node did not shut down cleanly, and log directory {} needs its journal in {volume}: start the node with \
         journal.dir={volume}, and shut it down before you change that setting. If that journal is lost, run \
         `chronik cluster forget-dir {volume} --data-dir {}`",
        log_dir.display(), first.display(), volume = volume.display()
    )]
    JournalElsewhere {
        /// The log directory.
        log_dir: PathBuf,
        /// The last run's `journal.dir`.
        volume: PathBuf,
        /// The first directory.
        first: PathBuf,
    },
    /// The journal that recovery needs is missing.
    #[error(
        "the node did not shut down cleanly, and journal.dir {volume} lacks the journal of log directory {}: mount \
         the right volumes, or restore both from the same backup. If the journal is lost, run `chronik cluster \
         forget-dir {volume} --data-dir {}`; records that only this node had are then lost",
        log_dir.display(), first.display(), volume = volume.display()
    )]
    MissingJournal {
        /// The log directory.
        log_dir: PathBuf,
        /// `journal.dir`.
        volume: PathBuf,
        /// The first directory.
        first: PathBuf,
    },
    /// After a clean shutdown, `journal.dir` is an empty mount point, or another volume.
    #[error(
        "journal.dir {volume} is not the volume that this node last used there: mount that. If it was replaced, run \
         `chronik cluster forget-dir {volume} --data-dir {}`; the node shut down cleanly, so no records are lost",
        first.display(), volume = volume.display()
    )]
    MissingVolume {
        /// `journal.dir`.
        volume: PathBuf,
        /// The first directory.
        first: PathBuf,
    },
    /// `journal.dir` has a journal with records, which no log directory links to.
    #[error(
        "{} has records, but log directory {} does not link to it. It is the journal of another node or another run, or \
         one that was given up: mount the right volumes, and give each node a journal.dir of its own. To start without \
         these records, move it out of journal.dir; docs/reference/disks.md describes how to use it again",
        journal.display(), log_dir.display()
    )]
    ForeignJournal {
        /// The journal's directory.
        journal: PathBuf,
        /// The log directory that it claims to belong to.
        log_dir: PathBuf,
    },
    /// A directory cannot be locked, or the first cannot be read or written.
    #[error(transparent)]
    Layout(#[from] LayoutError),
    /// The logs cannot be opened.
    #[error(transparent)]
    Log(#[from] LogError),
}

impl From<FileError> for DirError {
    fn from(error: FileError) -> Self {
        DirError::Layout(error.into())
    }
}
