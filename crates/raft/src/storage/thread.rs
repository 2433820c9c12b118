//! The thread that owns the log and vote files. It executes its jobs one at a time, in order.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use openraft::storage::IOFlushed;
use tokio::sync::oneshot;

use super::directory::{DirectoryLock, StorageOptions};
use super::errors::{PAUSE, passing};
use super::log_file::LogFile;
use super::small_files::{CommittedFile, VoteFile};
use crate::types::{LogId, TypeConfig, Vote};

/// A job for the log thread.
pub(super) enum RaftLogJob {
    /// Append a frame of entries, from `first` to `last`.
    Append { frame: Vec<u8>, first: u64, last: LogId, done: FlushCallback },
    /// Remove the entries from `since` on.
    Truncate { since: u64, last: Option<LogId>, done: oneshot::Sender<io::Result<()>> },
    /// Remove the entries up to this one, as soon as a snapshot has them.
    Purge(LogId),
    /// The snapshot has everything up to this entry.
    Covered(LogId),
    /// Persist a vote.
    Vote(Vote, oneshot::Sender<io::Result<()>>),
    /// Update the commit hint.
    Committed(LogId),
}

/// The callback for when entries have been fsynced.
pub(super) type FlushCallback = IOFlushed<TypeConfig>;

/// The thread's state.
pub(super) struct LogThread {
    pub(super) options: StorageOptions,
    pub(super) log: LogFile,
    pub(super) vote: VoteFile,
    pub(super) committed: CommittedFile,
    pub(super) bytes: Arc<AtomicU64>,
    pub(super) closing: Arc<AtomicBool>,
    /// The directory's lock. It is released with the thread, or with the snapshot that is being written.
    pub(super) _lock: Arc<DirectoryLock>,
    /// The last entry that is in the snapshot on the disk.
    pub(super) covered: Option<LogId>,
    /// The purge that waits for a snapshot.
    pub(super) purge: Option<LogId>,
    /// Jobs that wait for the purge: they append behind a gap that only the purge explains.
    pub(super) held: VecDeque<RaftLogJob>,
    /// The last index in the files.
    pub(super) last: Option<u64>,
    /// The error after which nothing more can be written.
    pub(super) broken: Option<String>,
}

impl LogThread {
    pub(super) fn run(&mut self, job: RaftLogJob) {
        self.take(job);
        self.bytes.store(self.log.bytes(), Ordering::Relaxed);
    }

    fn take(&mut self, job: RaftLogJob) {
        match job {
            // These don't wait behind the purge: it needs this one, and the others don't touch the log.
            RaftLogJob::Covered(id) => {
                self.covered = self.covered.max(Some(id));
                self.try_purge();
                while self.purge.is_none()
                    && let Some(job) = self.held.pop_front()
                {
                    self.write(job);
                }
            }
            RaftLogJob::Vote(..) | RaftLogJob::Committed(_) => self.write(job),
            job if !self.held.is_empty() => self.held.push_back(job),
            RaftLogJob::Append { first, .. } if self.purge.is_some() && self.leaves_gap(first) => {
                self.held.push_back(job);
            }
            job => self.write(job),
        }
    }

    fn leaves_gap(&self, first: u64) -> bool {
        self.last.map_or(0, |last| last + 1) < first
    }

    fn write(&mut self, job: RaftLogJob) {
        match job {
            RaftLogJob::Append { frame, first: _, last, done } => {
                let result = self.attempt(|this| this.log.append(&frame, last));
                if result.is_ok() {
                    self.last = Some(last.index);
                }
                done.io_completed(result);
            }
            RaftLogJob::Truncate { since, last, done } => {
                let result = self.attempt(|this| this.log.truncate(since, last));
                if result.is_ok() {
                    self.last = last.map(|id| id.index);
                }
                respond(done, result);
            }
            RaftLogJob::Purge(upto) => {
                self.purge = self.purge.max(Some(upto));
                self.try_purge();
            }
            RaftLogJob::Vote(vote, done) => {
                let result = self.attempt(|this| this.vote.write(&this.options, &vote));
                respond(done, result);
            }
            // Entries can be committed before they are in the local files. A restart would consider them lost.
            RaftLogJob::Committed(id) if Some(id.index) > self.last => {}
            RaftLogJob::Committed(id) => {
                if let Err(error) = self.committed.write(&id) {
                    tracing::debug!(%error, "failed to write the commit hint file");
                }
            }
            RaftLogJob::Covered(_) => {}
        }
    }

    fn try_purge(&mut self) {
        let Some(upto) = self.purge.filter(|upto| self.covered.map(|id| id.index) >= Some(upto.index)) else {
            return;
        };
        self.purge = None;
        match self.attempt(|this| this.log.purge(upto)) {
            Ok(()) => self.last = self.last.max(Some(upto.index)),
            Err(error) => tracing::error!(%error, "failed to purge the Raft log"),
        }
    }

    /// Runs a write. While the disk is full or too many files are open, it retries. After any other error nothing more
    /// is written, because the disk content is unknown.
    fn attempt(&mut self, mut write: impl FnMut(&mut Self) -> io::Result<()>) -> io::Result<()> {
        if let Some(problem) = &self.broken {
            return Err(io::Error::other(format!(
                "an earlier write failed ({problem}): restart the node when the disk is healthy"
            )));
        }
        let mut logged = false;
        loop {
            let error = match write(self) {
                Ok(()) => return Ok(()),
                Err(error) => error,
            };
            let reason = passing(&error).filter(|_| !self.closing.load(Ordering::Relaxed));
            let Some(reason) = reason else {
                let problem = format!("{}: {error}", self.options.directory.display());
                tracing::error!(error = %problem, "failed to write the Raft log; leaving the metadata quorum until the node is restarted");
                self.broken = Some(problem.clone());
                return Err(io::Error::new(error.kind(), problem));
            };
            if !logged {
                tracing::error!(path = %self.options.directory.display(), reason, "cannot write the Raft log; this node rejoins the quorum when writes succeed again");
                logged = true;
            }
            chronik_base::thread::sleep(PAUSE);
        }
    }
}

fn respond(done: oneshot::Sender<io::Result<()>>, result: io::Result<()>) {
    // The result is dropped if openraft has stopped meanwhile.
    let _ = done.send(result);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_many_open_files_are_waited_for() {
        let directory = tempfile::tempdir().unwrap();
        let options = StorageOptions::for_test(directory.path(), 300);
        let (log, _) = LogFile::open(&options, None).unwrap();
        let mut thread = LogThread {
            options: options.clone(),
            log,
            vote: VoteFile::default(),
            committed: CommittedFile::open(&options).unwrap(),
            bytes: Arc::default(),
            closing: Arc::default(),
            _lock: Arc::new(super::super::lock(&options).unwrap()),
            covered: None,
            purge: None,
            held: VecDeque::new(),
            last: None,
            broken: None,
        };
        // EMFILE is transient.
        let mut tries = 0;
        let written = thread.attempt(|_| {
            tries += 1;
            if tries == 1 { Err(io::Error::from_raw_os_error(24)) } else { Ok(()) }
        });
        assert!(written.is_ok());
        assert_eq!((tries, thread.broken.as_ref()), (2, None));
        // EIO is not.
        assert!(thread.attempt(|_| Err(io::Error::from_raw_os_error(5))).is_err());
        assert!(thread.broken.is_some());
    }
}
