//! The log store for openraft: entries in memory, and a thread for the files.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use chronik_base::Capacity;
use chronik_base::sync::{Mutex, MutexGuard};
use chronik_files::Worker;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};
use tokio::sync::oneshot;

use super::directory::{DirectoryLock, StorageOptions};
use super::errors::io_error;
use super::frame;
use super::log_file::{LogFile, ReplayedLog};
use super::small_files::{CommittedFile, VoteFile};
use super::thread::{LogThread, RaftLogJob};
use crate::codec::entry_size;
use crate::error::RaftStartError;
use crate::types::{Entry, LogId, TypeConfig, Vote};

/// A replication request carries about this many bytes of entries, and at least one entry.
const READ_BYTES: Capacity = Capacity::new(1 << 20, 64);

/// The log's content, shared with all readers.
pub(crate) struct RaftLogShared {
    state: Mutex<LogContent>,
    /// Bytes of entries appended in this run.
    appended: AtomicU64,
    /// Bytes of the files.
    file_bytes: Arc<AtomicU64>,
}

#[derive(Default)]
struct LogContent {
    entries: VecDeque<Entry>,
    purged: Option<LogId>,
    vote: Option<Vote>,
    committed: Option<LogId>,
}

impl LogContent {
    fn last(&self) -> Option<LogId> {
        self.entries.back().map(|entry| entry.log_id).or(self.purged)
    }
}

impl RaftLogShared {
    fn lock(&self) -> MutexGuard<'_, LogContent> {
        self.state.lock()
    }

    /// The last entry.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.lock().last()
    }

    /// The stored vote.
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.lock().vote
    }

    /// The id of the entry at `index`, unless it is purged or missing.
    pub(crate) fn id_at(&self, index: u64) -> Option<LogId> {
        let state = self.lock();
        let at = index.checked_sub(state.entries.front()?.log_id.index)?;
        Some(state.entries.get(usize::try_from(at).ok()?)?.log_id)
    }

    /// Returns whether the log has this entry, or has purged its index.
    pub(crate) fn has(&self, id: LogId) -> bool {
        // In this order, because the entry may be purged in between.
        self.id_at(id.index) == Some(id) || self.lock().purged.is_some_and(|purged| purged.index >= id.index)
    }

    /// Returns the last entry known to be committed.
    pub(crate) fn committed(&self) -> Option<LogId> {
        self.lock().committed
    }

    /// True if the node has a vote or an entry: it belongs to a quorum.
    pub(crate) fn has_begun(&self) -> bool {
        let state = self.lock();
        state.vote.is_some() || state.last().is_some()
    }

    /// Bytes of entries that were appended in this run, including those that were there at its start.
    pub(crate) fn appended(&self) -> u64 {
        self.appended.load(Ordering::Relaxed)
    }

    /// Bytes of the files.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.file_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn read(&self, range: impl RangeBounds<u64>, limit: usize) -> Vec<Entry> {
        let state = self.lock();
        let Some(first) = state.entries.front().map(|entry| entry.log_id.index) else { return Vec::new() };
        let start = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index.saturating_add(1),
            Bound::Unbounded => first,
        };
        let skip = usize::try_from(start.saturating_sub(first)).unwrap_or(usize::MAX);
        let mut bytes = 0;
        let mut entries = Vec::new();
        for entry in state.entries.range(skip.min(state.entries.len())..) {
            bytes += entry_size(entry);
            if !range.contains(&entry.log_id.index) || (bytes > limit && !entries.is_empty()) {
                break;
            }
            entries.push(entry.clone());
        }
        entries
    }
}

/// The log with its thread.
#[derive(Clone)]
pub(crate) struct LogStore {
    shared: Arc<RaftLogShared>,
    jobs: Arc<Worker<RaftLogJob>>,
    closing: Arc<AtomicBool>,
}

impl LogStore {
    pub(super) fn start(
        lock: Arc<DirectoryLock>,
        log: LogFile,
        replayed: ReplayedLog,
        (vote_file, vote): (VoteFile, Option<Vote>),
        committed: Option<LogId>,
        options: &StorageOptions,
    ) -> Result<Self, RaftStartError> {
        let directory = &options.directory;
        let file_bytes = Arc::new(AtomicU64::new(log.bytes()));
        let closing = Arc::new(AtomicBool::new(false));
        let mut thread = LogThread {
            options: options.clone(),
            committed: CommittedFile::open(options).map_err(io_error("open", directory))?,
            vote: vote_file,
            log,
            bytes: Arc::clone(&file_bytes),
            closing: Arc::clone(&closing),
            _lock: lock,
            covered: None,
            purge: None,
            held: VecDeque::new(),
            last: replayed.last.map(|id| id.index),
            broken: None,
        };
        let appended = replayed.entries.iter().map(|entry| entry_size(entry) as u64).sum();
        let jobs = options.host.worker("raft-log", move |job, _| thread.run(job));
        let jobs = Arc::new(jobs.map_err(io_error("start a thread for", directory))?);
        let state = LogContent { entries: replayed.entries, purged: replayed.purged, vote, committed };
        let shared =
            RaftLogShared { state: Mutex::new(state), appended: AtomicU64::new(appended), file_bytes };
        Ok(Self { shared: Arc::new(shared), jobs, closing })
    }

    /// Returns the shared log content.
    pub(crate) fn shared(&self) -> &Arc<RaftLogShared> {
        &self.shared
    }

    /// True once the log is being closed. Tasks that wait for space on the disk give up then.
    pub(crate) fn closing(&self) -> &AtomicBool {
        &self.closing
    }

    /// The snapshot on the disk ends with `last`, so entries that were purged up to there may be deleted.
    pub(crate) fn covered(&self, last: Option<LogId>) {
        if let Some(last) = last {
            self.send(RaftLogJob::Covered(last));
        }
    }

    /// Stops the thread after it has completed the jobs queued so far.
    pub(crate) fn stop(&self) {
        self.closing.store(true, Ordering::Relaxed);
        self.jobs.stop();
    }

    /// [`LogStore::stop`], and waits until the files are closed. Blocks.
    pub(crate) fn close(&self) {
        self.stop();
        self.jobs.join();
    }

    /// Removes the entries up to `upto`; from the files as soon as a snapshot has them.
    pub(crate) fn remove_up_to(&self, upto: LogId) {
        {
            let mut state = self.shared.lock();
            while state.entries.front().is_some_and(|entry| entry.log_id.index <= upto.index) {
                state.entries.pop_front();
            }
            state.purged = state.purged.max(Some(upto));
        }
        self.send(RaftLogJob::Purge(upto));
    }

    fn send(&self, job: RaftLogJob) {
        // If the thread has exited, the job is dropped, which the caller sees as an error.
        let _ = self.jobs.send(job);
    }

    async fn request(
        &self,
        job: impl FnOnce(oneshot::Sender<io::Result<()>>) -> RaftLogJob,
    ) -> io::Result<()> {
        let (sender, receiver) = oneshot::channel();
        self.send(job(sender));
        receiver.await.unwrap_or_else(|_| Err(io::Error::other("the Raft log is closed")))
    }
}

impl RaftLogReader<TypeConfig> for Arc<RaftLogShared> {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        Ok(self.read(range, usize::MAX))
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.vote())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        Ok(self.read(start..end, READ_BYTES.get()))
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Arc<RaftLogShared>;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let state = self.shared.lock();
        Ok(LogState { last_purged_log_id: state.purged, last_log_id: state.last() })
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        Arc::clone(&self.shared)
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        self.request(|done| RaftLogJob::Vote(*vote, done)).await?;
        self.shared.lock().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.shared.lock().committed = committed;
        if let Some(committed) = committed {
            self.send(RaftLogJob::Committed(committed));
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.shared.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            callback.io_completed(Ok(()));
            return Ok(());
        };
        let (first, last) = (first.log_id.index, last.log_id);
        let frame = frame::entries(&entries);
        self.shared.appended.fetch_add(frame.len() as u64, Ordering::Relaxed);
        self.shared.lock().entries.extend(entries);
        self.send(RaftLogJob::Append { frame, first, last, done: callback });
        Ok(())
    }

    async fn truncate_after(&mut self, kept: Option<LogId>) -> io::Result<()> {
        let since = crate::types::count(kept.map(|id| id.index));
        let last = {
            let mut state = self.shared.lock();
            while state.entries.back().is_some_and(|entry| entry.log_id.index >= since) {
                state.entries.pop_back();
            }
            state.last()
        };
        self.request(|done| RaftLogJob::Truncate { since, last, done }).await
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        self.remove_up_to(log_id);
        Ok(())
    }
}
