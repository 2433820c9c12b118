//! The Raft files: a log, the vote, a snapshot, and a commit hint. Blocking work runs on a dedicated thread (log and
//! vote) or on the runtime's blocking pool (snapshots).

mod frame;
mod log_file;
mod log_store;
#[cfg(test)]
mod log_test;
mod small_files;
#[cfg(test)]
mod suite_test;
mod thread;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use chronik_files::Host;
use chronik_files::disk::{DiskFile, OpenMode};
use chronik_meta::{CodecError, Image};

use crate::error::RaftStartError;
use crate::types::{LogId, SnapshotMeta, Vote};
pub(crate) use log_store::{LogStore, RaftLogShared};
pub(crate) use small_files::SnapshotFile;

/// A truncated log tail. Its write was incomplete, so it was never acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftLogTruncation {
    /// The file.
    pub path: PathBuf,
    /// The byte position of the truncation.
    pub position: u64,
    /// The number of bytes removed.
    pub bytes: u64,
    /// Why the tail is not a valid frame.
    pub reason: String,
}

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
    fn replace(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.host.replace(&self.directory.join(name), bytes, self.durable).map_err(|error| error.source)
    }

    #[cfg(test)]
    pub(crate) fn for_test(directory: &Path, segment_bytes: u64) -> Self {
        Self { host: Host::default(), directory: directory.to_owned(), durable: false, segment_bytes }
    }
}

/// The open lock file of the directory.
type DirectoryLock = Arc<dyn DiskFile>;

/// The opened Raft files.
pub(crate) struct OpenedStorage {
    pub(crate) log: LogStore,
    pub(crate) snapshot_file: SnapshotFile,
    pub(crate) truncation: Option<RaftLogTruncation>,
}

/// Opens or initializes the directory. Blocks.
pub(crate) fn open(options: &StorageOptions) -> Result<OpenedStorage, RaftStartError> {
    let disk = options.host.disk();
    open_with(options, &mut |path| {
        if path == options.directory {
            disk.sync_dir(path)
        } else {
            disk.open(path, OpenMode::Read)?.sync_data()
        }
    })
}

/// [`open`] with a custom function to fsync a file or directory.
fn open_with(
    options: &StorageOptions,
    flush: &mut dyn FnMut(&Path) -> io::Result<()>,
) -> Result<OpenedStorage, RaftStartError> {
    let directory = &options.directory;
    options.host.make_folder(directory, options.durable)?;
    let lock = Arc::new(lock(options)?);
    let (vote_file, vote) = small_files::VoteFile::open(options)?;
    let snapshot_file = SnapshotFile::open(options, &lock)?;
    let snapshot_end = snapshot_file.last_log_id();
    let (mut file, replayed) = log_file::LogFile::open(options, snapshot_end)?;
    let committed = small_files::read_committed(options, replayed.last, snapshot_end)?;
    file.settle(&replayed)?;
    if options.durable {
        // The previous run may have exited between a write and its fsync. This node's votes and acknowledgements now
        // rely on the recovered state, so it must survive a power loss.
        let vote_path = vote.map(|_| directory.join(small_files::VOTE));
        let read: Vec<&Path> = file.last_path().into_iter().chain(vote_path.as_deref()).collect();
        let folder = (!read.is_empty() || snapshot_end.is_some()).then_some(directory.as_path());
        for path in read.into_iter().chain(folder) {
            flush(path).map_err(io_error("flush", path))?;
        }
    }
    let truncation = replayed.truncation.clone();
    let vote = vote.or_else(|| least_vote(directory, replayed.last.max(snapshot_end)));
    let log = LogStore::start(lock, file, replayed, (vote_file, vote), committed, options)?;
    log.covered(snapshot_end);
    Ok(OpenedStorage { log, snapshot_file, truncation })
}

/// Writes the vote and the snapshot of a new quorum into an empty directory.
pub(crate) fn write_first(
    options: &StorageOptions,
    vote: &Vote,
    meta: &SnapshotMeta,
    image: Image,
) -> Result<(), RaftStartError> {
    let directory = &options.directory;
    options.host.make_folder(directory, options.durable)?;
    small_files::VoteFile::default().write(options, vote).map_err(io_error("write to", directory))?;
    let lock = Arc::new(lock(options)?);
    SnapshotFile::open(options, &lock)?.write(meta, &Arc::new(image)).map_err(io_error("write to", directory))
}

/// Returns the vote of a node that lost its vote file but has a log: at least a vote for the leader that wrote the last
/// entry. Without any vote, the node would campaign in long-past terms.
fn least_vote(directory: &Path, last: Option<LogId>) -> Option<Vote> {
    let last = last?;
    tracing::warn!(path = %directory.display(), term = last.leader_id.term, "the file `vote` is missing or empty; assuming a vote in the term of the last log entry");
    Some(Vote::new(last.leader_id.term, last.leader_id.node_id))
}

/// Locks the directory for this process. Closing the file unlocks it.
fn lock(options: &StorageOptions) -> Result<DirectoryLock, RaftStartError> {
    let path = options.directory.join("lock");
    let file = options.host.disk().open(&path, OpenMode::Create).map_err(io_error("open", &path))?;
    match file.os_file().map_or(Ok(()), |file| file.try_lock()) {
        Ok(()) => Ok(file),
        Err(fs::TryLockError::WouldBlock) => Err(RaftStartError::InUse { path }),
        Err(fs::TryLockError::Error(source)) => Err(RaftStartError::Io { action: "lock", path, source }),
    }
}

pub(crate) fn io_error<'a>(
    action: &'static str,
    path: &'a Path,
) -> impl FnOnce(io::Error) -> RaftStartError + 'a {
    move |source| RaftStartError::Io { action, path: path.to_owned(), source }
}

fn damaged(path: &Path, position: usize, problem: impl Into<String>) -> RaftStartError {
    RaftStartError::Damaged { path: path.to_owned(), position: position as u64, problem: problem.into() }
}

/// Builds the error for complete bytes that cannot be decoded: a newer version wrote them, or they are corrupt in a way
/// that the CRC does not detect.
fn unreadable(path: &Path, position: usize, error: CodecError) -> RaftStartError {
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
const PAUSE: Duration = Duration::from_millis(200);

/// Returns a description if the error is transient: the disk is full, or too many files are open. Previously fsynced
/// data is not in doubt then, and the same write can succeed later.
fn passing(error: &io::Error) -> Option<&'static str> {
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Some("no space left on the disk"),
        _ => are_too_many_open(error).then_some("too many open files"),
    }
}

/// Whether the error is ENFILE or EMFILE, which have no `ErrorKind`.
fn are_too_many_open(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(23 | 24))
}

/// The size of each file's header: an 8-byte magic and a version.
const HEAD: usize = 12;
const VERSION: u32 = 1;

fn head(name: &[u8; 8]) -> Vec<u8> {
    let mut bytes = name.to_vec();
    bytes.extend_from_slice(&VERSION.to_le_bytes());
    bytes
}

/// Validates a file header, and returns the bytes after it.
fn check_head<'a>(path: &Path, bytes: &'a [u8], name: &[u8; 8]) -> Result<&'a [u8], RaftStartError> {
    let foreign = || RaftStartError::Foreign { path: path.to_owned() };
    let rest = bytes.strip_prefix(name).ok_or_else(foreign)?;
    let (version, rest) = rest.split_first_chunk().ok_or_else(foreign)?;
    match u32::from_le_bytes(*version) {
        VERSION => Ok(rest),
        version => Err(RaftStartError::Newer { path: path.to_owned(), version, known: VERSION }),
    }
}

/// Splits the CRC-32C off the end of `bytes` and checks it.
fn check_crc(bytes: &[u8]) -> Option<&[u8]> {
    let (body, crc) = bytes.split_last_chunk::<4>()?;
    (crc32c::crc32c(body) == u32::from_le_bytes(*crc)).then_some(body)
}

/// Appends the CRC-32C of `bytes[from..]`.
fn put_crc(bytes: &mut Vec<u8>, from: usize) {
    let crc = crc32c::crc32c(bytes.get(from..).unwrap_or(&[]));
    bytes.extend_from_slice(&crc.to_le_bytes());
}
