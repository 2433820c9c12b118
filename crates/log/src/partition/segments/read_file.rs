//! A segment or index file for a read that may or may not wait for the disk.

use std::fs::File;
use std::io;
use std::io::IoSlice;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use chronik_base::{Capacity, Chunk, FileRange};
use chronik_records::{BatchHeader, HEADER_SIZE};

use super::files::{file_key, index_file, segment_file};
use crate::disk::{DiskFile, OpenMode};
use crate::error::LogError;
use crate::files::FileKind;
use crate::partition::log::PartitionLog;
use crate::segment::{ScanFault, verify_crcs};

/// After a load of this size, the page cache is sampled this far ahead, beyond any readahead.
const BACKLOG_READ_BYTES: Capacity<u64> = Capacity::new(256 << 10, 300);

const BACKLOG_SAMPLE_BYTES: u64 = 4 << 20;

/// Whether a read may wait for the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadMode {
    /// It fails with [`would_block`] instead. It also leaves every fault to a blocking read, which can diagnose it.
    Cached { verifies: bool },
    /// It verifies the batches, which brings them into the page cache.
    Blocking,
    /// Like `Blocking`, even if the log is offline.
    Repair,
}

impl ReadMode {
    pub(crate) fn is_cached(self) -> bool {
        matches!(self, ReadMode::Cached { .. })
    }
}

/// A read-only file. In [`ReadMode::Cached`], it appears to end where its cached bytes do.
pub(crate) struct ReadFile {
    file: Arc<dyn DiskFile>,
    mode: ReadMode,
}

impl ReadFile {
    /// Returns whether [`ReadFile::prepare`] verifies CRCs.
    pub(crate) fn verifies(&self) -> bool {
        self.mode != ReadMode::Cached { verifies: false }
    }

    /// Checks or ensures, depending on the mode, that the batches to send are in the page cache. A verification passes
    /// their headers to `check`, and that of any batch that follows before byte `stored`: it reveals raised offsets.
    pub(crate) fn prepare(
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
    pub(crate) fn has_cold_backlog(&self, read: Range<u64>, stored: u64) -> bool {
        let sample = read.end + BACKLOG_SAMPLE_BYTES;
        // Near the end, an earlier sample or readahead would make the rest look cached.
        self.mode == ReadMode::Blocking
            && read.end - read.start >= BACKLOG_READ_BYTES.get()
            && (sample >= stored || !self.file.is_cached(sample, 1))
    }

    /// Returns a range as a response chunk, or its bytes if there is no OS file.
    pub(crate) fn chunk(&self, position: u64, length: u64) -> io::Result<Chunk> {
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

/// Returns the error of a read in [`ReadMode::Cached`] that cannot complete.
pub(crate) fn would_block() -> LogError {
    LogError::Io { action: "read", path: PathBuf::new(), source: io::ErrorKind::WouldBlock.into() }
}

/// Returns a segment's file or index for a read. Must not be called under the state lock.
pub(crate) fn file_for_read(
    log: &PartitionLog,
    mode: ReadMode,
    segment: i64,
    kind: FileKind,
) -> io::Result<ReadFile> {
    let file = match (mode, kind) {
        (ReadMode::Cached { .. }, FileKind::Log) if log.lock().integrity.is_suspect(segment) => {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        (ReadMode::Cached { .. }, _) => {
            log.shared.files.get_if_open(file_key(log, segment, kind)).ok_or(io::ErrorKind::WouldBlock)?
        }
        (_, FileKind::Log) => segment_file(log, segment, OpenMode::Read)?,
        (_, FileKind::Index) => index_file(log, segment, OpenMode::Read)?,
    };
    Ok(ReadFile { file, mode })
}
