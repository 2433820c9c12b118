//! The vote, snapshot and commit hint files.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_files::disk::{DiskFile, OpenMode};
use chronik_meta::Image;

use super::directory::{DirectoryLock, StorageOptions};
use super::errors::{PAUSE, damaged, io_error, passing, unreadable};
use super::format::{HEAD, check_crc, check_head, head, put_crc};
use crate::codec::{
    RaftReader, get_log_id, get_snapshot_meta, get_vote, put_log_id, put_snapshot_meta, put_vote,
};
use crate::error::RaftStartError;
use crate::types::{LogId, SnapshotMeta, Vote};

pub(super) const VOTE: &str = "vote";
const VOTE_NAME: &[u8; 8] = b"CHRONVOT";
const COMMITTED: &str = "committed";
const COMMITTED_NAME: &[u8; 8] = b"CHRONCMT";
const SNAPSHOT: &str = "snapshot";
const SNAPSHOT_NAME: &[u8; 8] = b"CHRONQSN";

/// The vote file consists of slots of this size, so that none spans two disk sectors. The first slot is the header.
const SLOT: usize = 64;
const SLOTS: usize = 64;

/// This node's votes, one per slot; the last one counts. A vote is written in place, so it costs one fsync that changes
/// neither the file's size nor its blocks. A full file is replaced.
#[derive(Default)]
pub(super) struct VoteFile {
    file: Option<Arc<dyn DiskFile>>,
    used: usize,
}

impl VoteFile {
    /// Reads the vote; `None` if the file is empty. Corruption is an error: a voter that forgot its vote might vote
    /// twice.
    pub(super) fn open(options: &StorageOptions) -> Result<(Self, Option<Vote>), RaftStartError> {
        let path = options.directory.join(VOTE);
        let Some(bytes) = options.host.read(&path)? else { return Ok((Self::default(), None)) };
        let rest = check_head(&path, &bytes, VOTE_NAME)?;
        if bytes.len() != SLOT * SLOTS {
            let problem = format!("the file has {} bytes, expected {}", bytes.len(), SLOT * SLOTS);
            return Err(damaged(&path, HEAD, problem));
        }
        if rest.iter().take(SLOT - HEAD).any(|byte| *byte != 0) {
            return Err(damaged(&path, HEAD, "unexpected data after the header"));
        }
        let slots = bytes.as_chunks::<SLOT>().0.iter().enumerate().skip(1);
        let is_blank = |slot: &[u8]| slot.iter().all(|byte| *byte == 0);
        let (mut used, mut vote) = (1, None);
        for (number, slot) in slots {
            if is_blank(slot) {
                continue;
            }
            if number != used {
                return Err(damaged(&path, used * SLOT, "an empty vote slot precedes a used one"));
            }
            vote = Some(read_slot(slot).map_err(|problem| damaged(&path, number * SLOT, problem))?);
            used += 1;
        }
        if vote.is_none() {
            return Err(damaged(&path, SLOT, "the file contains no vote"));
        }
        let file = options.host.disk().open(&path, OpenMode::Write).map_err(io_error("open", &path))?;
        Ok((Self { file: Some(file), used }, vote))
    }

    /// Writes and fsyncs the vote.
    pub(super) fn write(&mut self, options: &StorageOptions, vote: &Vote) -> io::Result<()> {
        let mut slot = Vec::with_capacity(SLOT);
        put_vote(&mut slot, vote);
        slot.resize(SLOT - 4, 0);
        put_crc(&mut slot, 0);
        if let Some(file) = self.file.as_ref().filter(|_| self.used < SLOTS) {
            file.write_all_at(&slot, (self.used * SLOT) as u64)?;
            if options.durable {
                file.sync_data().map_err(|error| io::Error::other(format!("fsync failed: {error}")))?;
            }
            self.used += 1;
            return Ok(());
        }
        let mut bytes = head(VOTE_NAME);
        bytes.resize(SLOT, 0);
        bytes.extend_from_slice(&slot);
        bytes.resize(SLOT * SLOTS, 0);
        options.replace(VOTE, &bytes)?;
        self.file = Some(options.host.disk().open(&options.directory.join(VOTE), OpenMode::Write)?);
        self.used = 2;
        Ok(())
    }
}

fn read_slot(slot: &[u8]) -> Result<Vote, String> {
    let body = check_crc(slot).ok_or("vote CRC mismatch")?;
    let mut input = RaftReader::new(Bytes::copy_from_slice(body));
    let vote = get_vote(&mut input).map_err(|error| error.to_string())?;
    if input.rest().iter().any(|byte| *byte != 0) {
        return Err("unexpected data after a vote".to_owned());
    }
    Ok(vote)
}

/// The commit hint file. It is written in place, without an fsync. It lets a restarted node apply its log before it
/// reaches the others, and detect that the end of its log was lost.
pub(super) struct CommittedFile(Arc<dyn DiskFile>);

impl CommittedFile {
    pub(super) fn open(options: &StorageOptions) -> io::Result<Self> {
        Ok(Self(options.host.disk().open(&options.directory.join(COMMITTED), OpenMode::Create)?))
    }

    pub(super) fn write(&self, committed: &LogId) -> io::Result<()> {
        let mut bytes = head(COMMITTED_NAME);
        put_log_id(&mut bytes, committed);
        put_crc(&mut bytes, HEAD);
        self.0.write_all_at(&bytes, 0)
    }
}

/// Reads the commit hint. A torn or old file is ignored. A hint beyond the log and the snapshot means that acknowledged
/// entries were lost.
pub(super) fn read_committed(
    options: &StorageOptions,
    last: Option<LogId>,
    snapshot: Option<LogId>,
) -> Result<Option<LogId>, RaftStartError> {
    let directory = &options.directory;
    let path = directory.join(COMMITTED);
    let Some(bytes) = options.host.read(&path)? else { return Ok(None) };
    let body = check_head(&path, &bytes, COMMITTED_NAME).ok().and_then(check_crc);
    let Some(Ok(committed)) = body.map(|body| get_log_id(&mut RaftReader::new(Bytes::copy_from_slice(body))))
    else {
        tracing::warn!(path = %path.display(), "ignoring a torn commit hint file");
        return Ok(None);
    };
    let known = last.map(|id| id.index).max(snapshot.map(|id| id.index));
    if Some(committed.index) > known {
        let problem = format!(
            "entry {} is known to be committed ({}), but is in neither the log (which ends at {}) nor \
             the snapshot: the end of the log was lost",
            committed.index,
            path.display(),
            last.map_or("nothing".to_owned(), |last| last.index.to_string()),
        );
        return Err(damaged(&directory.join("log-*"), 0, problem));
    }
    Ok(Some(committed))
}

/// The snapshot's file, with its image. The image shares most parts with the live one, so it costs little
/// memory.
#[derive(Clone)]
pub(crate) struct SnapshotFile {
    options: StorageOptions,
    /// The directory's lock. It is held while a snapshot is written, even after the log's thread has ended,
    /// so that nothing writes into the directory when the next process opens it.
    lock: Weak<DirectoryLock>,
    /// Held while a snapshot is written, which may take long.
    writing: Arc<Mutex<()>>,
    /// Never held during a write, because the task that sends the leader's heartbeats reads it.
    current: Arc<Mutex<Option<CurrentSnapshot>>>,
}

#[derive(Clone)]
struct CurrentSnapshot {
    meta: SnapshotMeta,
    image: Arc<Image>,
    bytes: u64,
}

impl SnapshotFile {
    pub(super) fn open(options: &StorageOptions, lock: &Arc<DirectoryLock>) -> Result<Self, RaftStartError> {
        let path = options.directory.join(SNAPSHOT);
        let current = options.host.read(&path)?.map(|bytes| read_snapshot(&path, bytes)).transpose()?;
        let (lock, writing, current) = (Arc::downgrade(lock), Arc::default(), Arc::new(Mutex::new(current)));
        Ok(Self { options: options.clone(), lock, writing, current })
    }

    pub(crate) fn host(&self) -> &chronik_files::Host {
        &self.options.host
    }

    /// The last entry that is in the snapshot.
    pub(crate) fn last_log_id(&self) -> Option<LogId> {
        self.lock().as_ref().and_then(|current| current.meta.last_log_id)
    }

    /// True when nothing writes into the directory any more.
    pub(crate) fn is_closed(&self) -> bool {
        self.lock.strong_count() == 0
    }

    /// Bytes of the file.
    pub(crate) fn bytes(&self) -> u64 {
        self.lock().as_ref().map_or(0, |current| current.bytes)
    }

    /// The snapshot.
    pub(crate) fn current(&self) -> Option<(SnapshotMeta, Arc<Image>)> {
        self.lock().as_ref().map(|current| (current.meta.clone(), Arc::clone(&current.image)))
    }

    /// Writes and fsyncs a snapshot, unless there is a later one. Blocks.
    pub(crate) fn write(&self, meta: &SnapshotMeta, image: &Arc<Image>) -> io::Result<()> {
        let Some(_lock) = self.lock.upgrade() else {
            return Err(io::Error::other("the Raft files are closed"));
        };
        let encoded = image.encode();
        let mut bytes = head(SNAPSHOT_NAME);
        let mut body = Vec::with_capacity(256 + encoded.len());
        put_snapshot_meta(&mut body, meta);
        body.extend_from_slice(&encoded);
        bytes.extend_from_slice(&(body.len() as u64).to_le_bytes());
        bytes.extend_from_slice(&body);
        put_crc(&mut bytes, HEAD + 8);
        let _one_at_a_time = self.writing.lock();
        if self.last_log_id() > meta.last_log_id {
            return Ok(());
        }
        self.options.replace(SNAPSHOT, &bytes)?;
        let written =
            CurrentSnapshot { meta: meta.clone(), image: Arc::clone(image), bytes: bytes.len() as u64 };
        *self.lock() = Some(written);
        Ok(())
    }

    /// Writes a snapshot like [`SnapshotFile::write`]. While the disk is full or too many files are open, it retries
    /// until `closing` is set.
    pub(crate) fn write_with_retry(
        &self,
        meta: &SnapshotMeta,
        image: &Arc<Image>,
        closing: &AtomicBool,
    ) -> io::Result<()> {
        let mut logged = false;
        loop {
            let error = match self.write(meta, image) {
                Ok(()) => return Ok(()),
                Err(error) => error,
            };
            let reason = passing(&error).filter(|_| !closing.load(Ordering::Relaxed));
            let Some(reason) = reason else {
                let path = self.options.directory.join(SNAPSHOT);
                return Err(io::Error::new(error.kind(), format!("{}: {error}", path.display())));
            };
            if !logged {
                tracing::error!(path = %self.options.directory.display(), reason, "cannot write the Raft snapshot; retrying");
                logged = true;
            }
            chronik_base::thread::sleep(PAUSE);
        }
    }

    fn lock(&self) -> chronik_base::sync::MutexGuard<'_, Option<CurrentSnapshot>> {
        self.current.lock()
    }
}

fn read_snapshot(path: &Path, bytes: Vec<u8>) -> Result<CurrentSnapshot, RaftStartError> {
    let size = bytes.len() as u64;
    let rest = check_head(path, &bytes, SNAPSHOT_NAME)?;
    let (length, rest) =
        rest.split_first_chunk().ok_or_else(|| damaged(path, HEAD, "the file is truncated"))?;
    if u64::from_le_bytes(*length).saturating_add(4) != rest.len() as u64 {
        return Err(damaged(path, HEAD, "the file length does not match its header"));
    }
    let body = check_crc(rest).ok_or_else(|| damaged(path, HEAD + 8, "CRC mismatch"))?;
    let mut input = RaftReader::new(Bytes::copy_from_slice(body));
    let read = get_snapshot_meta(&mut input).and_then(|meta| Ok((meta, Image::decode(&input.rest())?)));
    let (meta, image) = read.map_err(|error| unreadable(path, HEAD + 8, error))?;
    Ok(CurrentSnapshot { meta, image: Arc::new(image), bytes: size })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readers_do_not_block_on_a_snapshot_write() {
        let directory = tempfile::tempdir().unwrap();
        let options = StorageOptions::for_test(directory.path(), 300);
        let lock = Arc::new(super::super::lock(&options).unwrap());
        let file = SnapshotFile::open(&options, &lock).unwrap();
        let writing = file.writing.lock();
        assert_eq!((file.bytes(), file.last_log_id()), (0, None));
        drop(writing);
        file.write(&SnapshotMeta::default(), &Arc::default()).unwrap();
        assert_eq!(file.bytes(), std::fs::metadata(directory.path().join(SNAPSHOT)).unwrap().len());
    }
}
