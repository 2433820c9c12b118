//! Reads for threads that must not block: [`PartitionLog::try_read`] serves what is in memory or in the page cache, and
//! [`PartitionLog::load`] performs any other read on a thread that may block.

use std::fs::File;
use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::Arc;

use chronik_base::{Capacity, Chunk, FileRange};
use rustix::io::{Errno, pread};

use super::{AbortedTransaction, PartitionLog, ReadPlan};
use crate::disk::{DiskFile, OpenMode};
use crate::error::{LogError, ReadError};
use crate::files::FileKind;

/// The maximum bytes of one load, so that it does not occupy its thread for long.
const LOAD_BYTES_MAX: usize = 8 << 20;
/// The read size for filling the page cache.
const PIECE_BYTES: Capacity = Capacity::new(64 << 10, 1_000);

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
}

/// The batches for a [`ReadRequest`] and, if it is for committed records, the aborted transactions among them.
pub type ReadOutcome = Result<(ReadPlan, Vec<AbortedTransaction>), ReadError>;

/// The result of [`PartitionLog::load`].
#[derive(Debug)]
pub struct LoadedRead {
    request: ReadRequest,
    /// See [`PartitionLog::contents_version`].
    version: [u64; 3],
    /// The batches, whose file ranges are in the page cache.
    pub outcome: ReadOutcome,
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
            && self.version == log.contents_version()
    }
}

/// Whether a read may wait for the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReadMode {
    /// It fails with [`would_block`] instead. It also leaves every fault to a blocking read, which can diagnose it.
    Cached,
    Blocking,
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
        match self.read_request(ReadMode::Cached, request) {
            Err(ReadError::Log(LogError::Io { .. })) => None,
            outcome => Some(outcome),
        }
    }

    /// Reads, and brings the file ranges of the result into the page cache. Blocks on disk I/O.
    pub fn load(&self, request: &ReadRequest) -> LoadedRead {
        let version = self.contents_version();
        let limited = ReadRequest { max_bytes: request.max_bytes.min(LOAD_BYTES_MAX), ..*request };
        let outcome = self.read_request(ReadMode::Blocking, &limited).and_then(|(plan, aborted)| {
            for chunk in &plan.chunks {
                if let Chunk::File(range) = chunk {
                    read_through(range).map_err(|e| LogError::io("read a segment in", self.dir())(e))?;
                }
            }
            Ok((plan, aborted))
        });
        LoadedRead { request: *request, version, outcome }
    }

    #[inline]
    fn read_request(&self, mode: ReadMode, request: &ReadRequest) -> ReadOutcome {
        let ReadRequest { offset, max_bytes, upper_bound, at_least_one, is_committed } = *request;
        if is_committed {
            return self.read_committed_in(mode, offset, max_bytes, upper_bound, at_least_one);
        }
        self.read_in(mode, offset, max_bytes, upper_bound, at_least_one).map(|plan| (plan, Vec::new()))
    }

    /// Returns a value that differs between logs, and changes when batches are replaced or truncated.
    fn contents_version(&self) -> [u64; 3] {
        let state = self.lock();
        [self.serial, state.version, state.truncations]
    }

    /// Returns a segment's file or index for a read. Must not be called under the state lock.
    pub(super) fn file_for_read(&self, mode: ReadMode, segment: i64, kind: FileKind) -> io::Result<ReadFile> {
        let file = match (mode, kind) {
            (ReadMode::Cached, _) => self
                .shared
                .files
                .get_if_open(self.file_key(segment, kind))
                .ok_or(io::ErrorKind::WouldBlock)?,
            (ReadMode::Blocking, FileKind::Log) => self.segment_file(segment, OpenMode::Read)?,
            (ReadMode::Blocking, FileKind::Index) => self.index_file(segment, OpenMode::Read)?,
        };
        Ok(ReadFile { file, mode })
    }
}

/// Reads a range and discards the bytes.
fn read_through(range: &FileRange) -> io::Result<()> {
    let mut piece = vec![0; range.length.min(PIECE_BYTES.get() as u64) as usize];
    let (mut position, end) = (range.position, range.position + range.length);
    while position < end {
        piece.truncate(usize::try_from(end - position).unwrap_or(usize::MAX));
        match pread(range.file.as_fd(), piece.as_mut_slice(), position) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(read) => position += read as u64,
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// A read-only file. In [`ReadMode::Cached`], it appears to end where its cached bytes do.
pub(super) struct ReadFile {
    file: Arc<dyn DiskFile>,
    mode: ReadMode,
}

impl ReadFile {
    /// Announces a range that will be read or sent. A blocking read starts to load it, with `ahead` more bytes.
    pub(super) fn prepare(&self, position: u64, length: u64, ahead: u64) -> Result<(), LogError> {
        match self.mode {
            ReadMode::Cached if self.file.is_cached(position, length) => {}
            ReadMode::Cached => return Err(would_block()),
            ReadMode::Blocking => self.file.read_ahead(position, length + ahead),
        }
        Ok(())
    }

    /// Returns a range as a response chunk, or its bytes if there is no OS file.
    pub(super) fn chunk(&self, position: u64, length: u64) -> io::Result<Chunk> {
        if let Some(os) = self.file.os_file() {
            return Ok(Chunk::File(FileRange { file: os.clone(), position, length }));
        }
        let mut bytes = vec![0; usize::try_from(length).unwrap_or(0)];
        let read = self.read_at(&mut bytes, position)?;
        if read < bytes.len() && self.mode == ReadMode::Cached {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        bytes.truncate(read);
        Ok(Chunk::Bytes(bytes.into()))
    }
}

impl DiskFile for ReadFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        match self.mode {
            ReadMode::Cached => self.file.read_cached_at(buf, position),
            ReadMode::Blocking => self.file.read_at(buf, position),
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
