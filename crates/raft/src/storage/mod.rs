//! The Raft files: a log, the vote, a snapshot, and a commit hint. Blocking work runs on a dedicated thread (log and
//! vote) or on the runtime's blocking pool (snapshots).

mod directory;
mod errors;
mod format;
mod frame;
mod log_file;
mod log_store;
#[cfg(test)]
mod log_test;
mod small_files;
#[cfg(test)]
mod suite_test;
mod thread;

use std::io;
use std::path::Path;
use std::sync::Arc;

use chronik_files::disk::OpenMode;
use chronik_meta::Image;

use crate::error::RaftStartError;
use crate::types::{LogId, SnapshotMeta, Vote};
pub(crate) use directory::StorageOptions;
use directory::lock;
pub(crate) use errors::io_error;
pub use log_file::RaftLogTruncation;
pub(crate) use log_store::{LogStore, RaftLogShared};
pub(crate) use small_files::SnapshotFile;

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
