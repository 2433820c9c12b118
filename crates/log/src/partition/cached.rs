//! Reads for threads that must not block: [`PartitionLog::try_read`] serves what is in memory or in the page cache, and
//! [`PartitionLog::load`] performs any other read on a thread that may block.

use std::fs::File;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use chronik_base::{Capacity, Chunk, FileRange};
use chronik_records::{BatchHeader, HEADER_SIZE};

use super::{AbortedTransaction, PartitionLog, ReadPlan};
use crate::disk::{DiskFile, OpenMode};
use crate::error::{LogError, ReadError};
use crate::files::FileKind;
use crate::segment::{ScanFault, verify_crcs};

/// The maximum bytes of one load, so that it does not occupy its thread for long.
const LOAD_BYTES_MAX: usize = 8 << 20;
/// A sequential reader's next reads are loaded in advance: this many, but at most [`READAHEAD_BYTES_MAX`], because an
/// fsync may have to wait behind them.
const READAHEAD_READS: u64 = 8;
const READAHEAD_BYTES_MAX: u64 = 2 << 20;
/// After a load of this size, the page cache is sampled this far ahead, beyond any readahead.
const BACKLOG_READ_BYTES: Capacity<u64> = Capacity::new(256 << 10, 300);
const BACKLOG_SAMPLE_BYTES: u64 = 4 << 20;

/// The arguments of [`PartitionLog::read`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadRequest {
    /// The first offset.
    pub offset: i64,
    /// The maximum size of the batches.
    pub max_bytes: usize,
    /// The offset below which the batches must end.
    pub upper_bound: i64,
    /// Whether the first batch may exceed `max_bytes`.
    pub at_least_one: bool,
    /// Whether to read like [`PartitionLog::read_committed`].
    pub is_committed: bool,
    /// Whether to verify the CRCs of batches in the page cache too. Those from the disk are always verified.
    pub verifies: bool,
}

/// The batches for a [`ReadRequest`] and, if it is for committed records, the aborted transactions among them.
pub type ReadOutcome = Result<(ReadPlan, Vec<AbortedTransaction>), ReadError>;

/// The result of [`PartitionLog::load`].
#[derive(Debug)]
pub struct LoadedRead {
    log: Weak<PartitionLog>,
    request: ReadRequest,
    /// See [`PartitionLog::contents_version`].
    version: [u64; 2],
    /// The batches, whose file ranges are in the page cache.
    pub outcome: ReadOutcome,
    /// The size of the following batches that [`PartitionLog::read_ahead`] should load; 0 unless the read continued an
    /// earlier one.
    pub readahead_bytes: u64,
}

impl LoadedRead {
    /// Returns whether the outcome is valid for `request` in the current state of `log`.
    pub fn satisfies(&self, log: &PartitionLog, request: &ReadRequest) -> bool {
        let loaded = &self.request;
        let fits = match &self.outcome {
            Ok((plan, _)) if plan.bytes > 0 => {
                // A read exceeds its limit only with a single batch.
                let may_exceed = request.at_least_one && loaded.max_bytes <= request.max_bytes;
                plan.next_offset <= request.upper_bound && (plan.bytes <= request.max_bytes || may_exceed)
            }
            Ok(_) => loaded == request,
            Err(_) => true,
        };
        fits && (loaded.offset, loaded.is_committed) == (request.offset, request.is_committed)
            && std::ptr::eq(self.log.as_ptr(), log)
            && self.version == log.contents_version()
    }
}

/// Whether a read may wait for the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReadMode {
    /// It fails with [`would_block`] instead. It also leaves every fault to a blocking read, which can diagnose it.
    Cached { verifies: bool },
    /// It verifies the batches, which brings them into the page cache.
    Blocking,
    /// Like `Blocking`, even if the log is offline.
    Repair,
}

impl ReadMode {
    pub(super) fn is_cached(self) -> bool {
        matches!(self, ReadMode::Cached { .. })
    }
}

/// Returns the error of a read in [`ReadMode::Cached`] that cannot complete.
pub(super) fn would_block() -> LogError {
    LogError::Io { action: "read", path: PathBuf::new(), source: io::ErrorKind::WouldBlock.into() }
}

impl PartitionLog {
    /// Reads without waiting for the disk. Returns `None` if the read needs [`PartitionLog::load`], because a file must
    /// be listed, opened or repaired, or because the batches, their index or the aborted transactions are not cached.
    #[inline]
    pub fn try_read(&self, request: &ReadRequest) -> Option<ReadOutcome> {
        // Samples can miss a gap in the page cache, and `sendfile` would then wait for the disk. Verifying finds every gap.
        let verifies = request.verifies || self.shared.monitor.is_slow.load(Ordering::Relaxed);
        match self.read_request(ReadMode::Cached { verifies }, request) {
            Err(ReadError::Log(LogError::Io { .. })) => None,
            outcome => Some(outcome),
        }
    }

    /// Reads, and brings the file ranges of the result into the page cache. Blocks on disk I/O.
    pub fn load(self: &Arc<Self>, request: &ReadRequest) -> LoadedRead {
        let version = self.contents_version();
        let limited = ReadRequest { max_bytes: request.max_bytes.min(LOAD_BYTES_MAX), ..*request };
        let is_sequential = self.lock().reads.ended_at(request.offset).is_some();
        let outcome = self.read_request(ReadMode::Blocking, &limited);
        self.lock().reads.note_loaded(request.offset);
        let bytes = outcome.as_ref().map_or(0, |(plan, _)| if is_sequential { plan.bytes as u64 } else { 0 });
        let readahead_bytes = (READAHEAD_READS * bytes).min(READAHEAD_BYTES_MAX);
        LoadedRead { log: Arc::downgrade(self), request: *request, version, outcome, readahead_bytes }
    }

    /// Brings up to `bytes` of a segment into the page cache and verifies them, if a recent read ended there at `offset`.
    /// Blocks on disk I/O.
    pub fn read_ahead(&self, offset: i64, bytes: u64) {
        let state = self.lock();
        let Some(hint) = state.reads.ended_at(offset) else { return };
        let segment = state.segments.find_sealed(hint.segment).unwrap_or(state.segments.last());
        let (end, version) = (segment.size.min(hint.position + bytes), state.reads.version());
        drop(state);
        if let Ok(file) = self.segment_file(hint.segment, OpenMode::Read)
            && let Err(fault) = verify_crcs(&*file, hint.position, end, self.epoch_check())
        {
            self.damage_since(version, fault.into_error(&self.segment_path(hint.segment)));
        }
        self.lock().reads.note_loaded(offset);
    }

    /// Returns whether a read at `offset` must not even try the page cache. Each miss makes the kernel read ahead, so a fetch
    /// of many partitions would fill the disk's queue ahead of the producers' fsyncs.
    pub(super) fn must_load(&self, offset: i64) -> bool {
        self.lock().reads.is_cold(offset) && self.has_recent_fsync()
    }

    #[inline]
    fn read_request(&self, mode: ReadMode, request: &ReadRequest) -> ReadOutcome {
        let ReadRequest { offset, max_bytes, upper_bound, at_least_one, is_committed, .. } = *request;
        if is_committed {
            return self.read_committed_in(mode, offset, max_bytes, upper_bound, at_least_one);
        }
        self.read_in(mode, offset, max_bytes, upper_bound, at_least_one).map(|plan| (plan, Vec::new()))
    }

    /// Returns a value that changes when batches are replaced or truncated.
    fn contents_version(&self) -> [u64; 2] {
        let state = self.lock();
        [state.reads.version(), state.head.truncations()]
    }

    /// Returns a segment's file or index for a read. Must not be called under the state lock.
    pub(super) fn file_for_read(&self, mode: ReadMode, segment: i64, kind: FileKind) -> io::Result<ReadFile> {
        let file = match (mode, kind) {
            (ReadMode::Cached { .. }, FileKind::Log) if self.lock().integrity.is_suspect(segment) => {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            (ReadMode::Cached { .. }, _) => self
                .shared
                .files
                .get_if_open(self.file_key(segment, kind))
                .ok_or(io::ErrorKind::WouldBlock)?,
            (_, FileKind::Log) => self.segment_file(segment, OpenMode::Read)?,
            (_, FileKind::Index) => self.index_file(segment, OpenMode::Read)?,
        };
        Ok(ReadFile { file, mode })
    }
}

/// A read-only file. In [`ReadMode::Cached`], it appears to end where its cached bytes do.
pub(super) struct ReadFile {
    file: Arc<dyn DiskFile>,
    mode: ReadMode,
}

impl ReadFile {
    /// Returns whether [`ReadFile::prepare`] verifies CRCs.
    pub(super) fn verifies(&self) -> bool {
        self.mode != ReadMode::Cached { verifies: false }
    }

    /// Checks or ensures, depending on the mode, that the batches to send are in the page cache. A verification passes
    /// their headers to `check`, and that of any batch that follows before byte `stored`: it reveals raised offsets.
    pub(super) fn prepare(
        &self,
        range: Range<u64>,
        stored: u64,
        check: impl FnMut(&BatchHeader) -> Result<(), String>,
    ) -> Result<(), ScanFault> {
        if self.verifies() {
            verify_crcs(self, range.start, stored.min(range.end + HEADER_SIZE as u64), check)
        } else if self.file.is_cached(range.start, range.end - range.start) {
            Ok(())
        } else {
            Err(ScanFault::Io(io::ErrorKind::WouldBlock.into()))
        }
    }

    /// Returns whether `read` was a large load, and what follows it before byte `stored` is not in the page cache.
    pub(super) fn has_cold_backlog(&self, read: Range<u64>, stored: u64) -> bool {
        let sample = read.end + BACKLOG_SAMPLE_BYTES;
        // Near the end, an earlier sample or readahead would make the rest look cached.
        self.mode == ReadMode::Blocking
            && read.end - read.start >= BACKLOG_READ_BYTES.get()
            && (sample >= stored || !self.file.is_cached(sample, 1))
    }

    /// Returns a range as a response chunk, or its bytes if there is no OS file.
    pub(super) fn chunk(&self, position: u64, length: u64) -> io::Result<Chunk> {
        if let Some(os) = self.file.os_file() {
            return Ok(Chunk::File(FileRange { file: os.clone(), position, length }));
        }
        let mut bytes = vec![0; usize::try_from(length).unwrap_or(0)];
        let read = self.read_at(&mut bytes, position)?;
        if read < bytes.len() && self.mode.is_cached() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        bytes.truncate(read);
        Ok(Chunk::Bytes(bytes.into()))
    }
}

impl DiskFile for ReadFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        match self.mode {
            ReadMode::Cached { .. } => self.file.read_cached_at(buf, position),
            ReadMode::Blocking | ReadMode::Repair => self.file.read_at(buf, position),
        }
    }

    fn write_at(&self, _: &mut [IoSlice<'_>], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn os_file(&self) -> Option<&Arc<File>> {
        self.file.os_file()
    }
}
