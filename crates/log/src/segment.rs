//! Segment files, which are sequences of record batches, and a scanner for them.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use chronik_base::Capacity;
use chronik_records::{Batch, BatchHeader, CRC_COVERS_FROM, HEADER_SIZE};

use crate::disk::DiskFile;
use crate::error::LogError;
use crate::index::{IndexedOffsets, SegmentIndex};

/// Returns the file name of the segment with base offset `base`.
pub(crate) fn log_name(base: i64) -> String {
    format!("{base:020}.log")
}

/// Returns the file name of that segment's index.
pub(crate) fn index_name(base: i64) -> String {
    format!("{base:020}.index")
}

/// Parses the base offset from a segment's file name.
pub(crate) fn parse_log_name(name: &str) -> Option<i64> {
    let digits = name.strip_suffix(".log")?;
    if digits.len() != 20 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    digits.parse().ok()
}

/// Read size when scanning headers.
const WINDOW: Capacity = Capacity::new(64 << 10, 100);
/// The batch size from which a read per header costs less than copying the records in between.
const SPARSE_BYTES: Capacity = Capacity::new(4 << 10, 100);

/// Why a scan stopped early.
#[derive(Debug)]
pub(crate) enum ScanFault {
    /// An I/O error.
    Io(io::Error),
    /// The bytes are not a valid batch.
    Bad { position: u64, what: String },
}

impl ScanFault {
    /// Converts the fault into the error for a file that should be intact.
    pub(crate) fn into_error(self, path: &Path) -> LogError {
        match self {
            ScanFault::Io(source) => LogError::Io { action: "read", path: path.to_owned(), source },
            ScanFault::Bad { position, what } => LogError::Damaged { path: path.to_owned(), position, what },
        }
    }
}

/// Scans the batches between two positions of a file.
pub(crate) struct Scanner<'a> {
    file: &'a dyn DiskFile,
    position: u64,
    end: u64,
    window: Vec<u8>,
    window_start: u64,
    /// The size of the next read.
    read_bytes: usize,
    is_sparse: bool,
    /// The lowest offset at which [`Scanner::next_in_order`] accepts a batch.
    expected: i64,
    /// The segment's index, and the offset at which the segment ends.
    indexed: Option<(IndexedOffsets<'a>, i64)>,
}

impl<'a> Scanner<'a> {
    /// Creates a scanner from `position`, which must be the start of a batch, to `end`.
    pub(crate) fn new(file: &'a dyn DiskFile, position: u64, end: u64) -> Self {
        Self {
            file,
            position,
            end,
            window: Vec::new(),
            window_start: 0,
            read_bytes: WINDOW.get(),
            is_sparse: false,
            expected: 0,
            indexed: None,
        }
    }

    /// Creates a scanner that reads little more than the headers, for short scans and for data that is cached.
    pub(crate) fn sparse(file: &'a dyn DiskFile, position: u64, end: u64) -> Self {
        Self { read_bytes: SPARSE_BYTES.get(), is_sparse: true, ..Self::new(file, position, end) }
    }

    /// Makes [`Scanner::next_in_order`] reject a first batch that begins below `offset`.
    pub(crate) fn expecting(self, offset: i64) -> Self {
        Self { expected: offset, ..self }
    }

    /// Makes [`Scanner::next_in_order`] reject a batch that has moved into a gap, according to the index of its segment.
    /// That ends at offset `end`.
    pub(crate) fn checked_by(self, index: SegmentIndex<'a>, end: i64) -> Self {
        Self { indexed: Some((IndexedOffsets::new(index), end)), ..self }
    }

    /// Like [`Scanner::next_header`], for a scan that acts on the offsets, which no CRC covers. The batch must fit
    /// between the adjacent ones, and end before offset `end`.
    pub(crate) fn next_in_order(&mut self, end: i64) -> Result<Option<(u64, BatchHeader)>, ScanFault> {
        let Some((position, header)) = self.next_header()? else { return Ok(None) };
        let (expected, first, last) = (self.expected, header.base_offset, header.last_offset());
        let bad = |what: String| Err(ScanFault::Bad { position, what });
        if first < expected {
            return bad(format!("batch has base offset {first}, expected at least {expected}"));
        }
        if !(first..end).contains(&last) {
            return bad(format!("batch has offsets {first} to {last}, but must end before {end}"));
        }
        // A gap comes from compaction or from a raised base offset. Only the latter overlaps the next batch, which
        // leaves room for it in the gap.
        let overlaps = |next: i64| next <= last && next - expected > last - first;
        if first > expected && self.peek_offset().is_some_and(overlaps) {
            return bad(format!("batch at offset {first} overlaps the next batch"));
        }
        // An entry for which there is no room is stale.
        if let Some((indexed, end)) = self.indexed_offset(position).filter(|(indexed, _)| *indexed != first)
            && (expected..self.peek_offset().unwrap_or(end) - (last - first)).contains(&indexed)
        {
            return bad(format!("batch has base offset {first}, but was stored with {indexed}"));
        }
        self.expected = header.next_offset();
        Ok(Some((position, header)))
    }

    /// Returns the base offset of the next batch, if it has a valid header.
    fn peek_offset(&mut self) -> Option<i64> {
        let (position, next) = (self.position, self.next_header());
        self.position = position;
        next.ok().flatten().map(|(_, header)| header.base_offset)
    }

    /// Returns the index's offset for the batch at `position`, and the segment's end. A corrupt index proves nothing.
    fn indexed_offset(&mut self, position: u64) -> Option<(i64, i64)> {
        let (indexed, end) = self.indexed.as_mut()?;
        let Ok(offset) = indexed.at(position) else {
            self.indexed = None;
            return None;
        };
        Some((offset?, *end))
    }

    /// Returns the next header and its position, or `None` at the end. The records are not read.
    pub(crate) fn next_header(&mut self) -> Result<Option<(u64, BatchHeader)>, ScanFault> {
        if self.position >= self.end {
            return Ok(None);
        }
        let position = self.position;
        let header = BatchHeader::parse(self.bytes(HEADER_SIZE)?)
            .map_err(|e| ScanFault::Bad { position, what: e.to_string() })?;
        let size = header.total_size() as u64;
        if position + size > self.end {
            let what = format!("batch of {size} bytes exceeds the {} remaining bytes", self.end - position);
            return Err(ScanFault::Bad { position, what });
        }
        if header.base_offset < 0 || header.last_offset_delta < 0 {
            let what = format!("invalid offsets {} + {}", header.base_offset, header.last_offset_delta);
            return Err(ScanFault::Bad { position, what });
        }
        if self.is_sparse {
            let grown = (2 * self.window.len()).clamp(SPARSE_BYTES.get(), WINDOW.get());
            self.read_bytes = if header.total_size() >= SPARSE_BYTES.get() { HEADER_SIZE } else { grown };
        }
        self.position += size;
        Ok(Some((position, header)))
    }

    /// Checks the CRC of a batch whose header was just read, if it is so small that the scan reads its records anyway.
    pub(crate) fn verify_if_small(&mut self, position: u64, header: &BatchHeader) -> Result<(), ScanFault> {
        if header.total_size() < SPARSE_BYTES.get() {
            self.position = position;
            self.next_batch()?;
        }
        Ok(())
    }

    /// Seeks back to a batch whose header was just read.
    pub(crate) fn back_to(&mut self, position: u64) {
        self.position = position;
    }

    /// Returns the next batch and its position after checking its CRC, or `None` at the end.
    pub(crate) fn next_batch(&mut self) -> Result<Option<(u64, Batch<'_>)>, ScanFault> {
        let Some((position, header)) = self.next_header()? else { return Ok(None) };
        self.position = position;
        let size = header.total_size();
        let bytes = self.bytes(size)?;
        let bad = |what: String| ScanFault::Bad { position, what };
        if bytes.len() < size {
            return Err(bad(format!("batch of {size} bytes exceeds the {} remaining bytes", bytes.len())));
        }
        // Look the bytes up again to satisfy the borrow checker.
        self.position = position + size as u64;
        let from = (position - self.window_start) as usize;
        let bytes = self.window.get(from..from + size).unwrap_or_default();
        let batch = Batch::parse(bytes).map_err(|e| bad(e.to_string()))?;
        batch.verify_crc().map_err(|e| bad(e.to_string()))?;
        Ok(Some((position, batch)))
    }

    /// Returns the next batch in order that ends at or above the start of `offsets`, which end with the file. Earlier
    /// ones are skipped unread, because a power loss may have corrupted batches below the log start offset.
    pub(crate) fn next_batch_from(
        &mut self,
        offsets: Range<i64>,
    ) -> Result<Option<(u64, Batch<'_>)>, ScanFault> {
        let (file, mut skipped) = (self.file, None);
        let verify = |skipped: Option<(u64, BatchHeader)>| {
            skipped.map_or(Ok(()), |(position, header)| verify_before_gap(file, position, &header))
        };
        loop {
            // A corrupt header in the skipped batch makes the next one look corrupt.
            let next = self.next_in_order(offsets.end).or_else(|fault| verify(skipped).and(Err(fault)))?;
            if next.is_some_and(|(_, header)| header.last_offset() < offsets.start) {
                skipped = next;
                continue;
            }
            if next.map_or(offsets.end, |(_, header)| header.base_offset) > offsets.start {
                verify(skipped)?;
            }
            let Some((position, _)) = next else { return Ok(None) };
            self.position = position;
            return self.next_batch();
        }
    }

    /// Seeks from the damage at `position` to the next intact batch that begins within `offsets`, and returns it with its
    /// position. Without one, it seeks to the end.
    pub(crate) fn skip_damage(
        &mut self,
        position: u64,
        offsets: &Range<i64>,
    ) -> Result<Option<(u64, BatchHeader)>, ScanFault> {
        self.position = position + 1;
        while self.position + HEADER_SIZE as u64 <= self.end {
            let (position, header) = (self.position, BatchHeader::parse(self.bytes(HEADER_SIZE)?));
            let Some(header) = header.ok().filter(|header| offsets.contains(&header.base_offset)) else {
                self.position += 1;
                continue;
            };
            let after = position + header.total_size() as u64;
            self.position = match self.next_batch().map(drop) {
                Ok(()) => {
                    (self.position, self.expected) = (position, header.base_offset);
                    return Ok(Some((position, header)));
                }
                // No byte is checked twice.
                Err(ScanFault::Bad { .. }) if after <= self.end => after,
                Err(ScanFault::Bad { .. }) => position + 1,
                Err(fault) => return Err(fault),
            };
        }
        self.position = self.end;
        Ok(None)
    }

    /// Returns `count` bytes at the current position, or fewer at the end of the file.
    fn bytes(&mut self, count: usize) -> Result<&[u8], ScanFault> {
        let in_window = |start: u64, len: usize, position: u64| {
            position >= start && position + count as u64 <= start + len as u64
        };
        if !in_window(self.window_start, self.window.len(), self.position) {
            let left = usize::try_from(self.end - self.position).unwrap_or(usize::MAX);
            let want = count.max(self.read_bytes).min(left.max(count));
            self.window.resize(want, 0);
            let read = self.file.read_at(&mut self.window, self.position).map_err(ScanFault::Io)?;
            self.window.truncate(read);
            self.window_start = self.position;
        }
        let from = (self.position - self.window_start) as usize;
        let to = (from + count).min(self.window.len());
        Ok(self.window.get(from..to).unwrap_or_default())
    }
}

/// Checks the CRC of a batch that was skipped by its header, and that a gap in the offsets follows. Compaction leaves gaps,
/// but so does a corrupt length or offset delta, which hides records.
pub(crate) fn verify_before_gap(
    file: &dyn DiskFile,
    position: u64,
    header: &BatchHeader,
) -> Result<(), ScanFault> {
    verify_crcs(file, position, position + header.total_size() as u64, |_| Ok(()))
}

/// Computes the CRC of the batch of `size` bytes at `position`, reading it in pieces.
pub(crate) fn crc_of(file: &dyn DiskFile, position: u64, size: u64) -> io::Result<u32> {
    let (mut crc, mut piece, end) = (0, Vec::new(), position + size);
    for at in (position + CRC_COVERS_FROM as u64..end).step_by(WINDOW.get()) {
        piece.resize((WINDOW.get() as u64).min(end - at) as usize, 0);
        let length = file.read_at(&mut piece, at)?;
        crc = crc32c::crc32c_append(crc, piece.get(..length).unwrap_or_default());
    }
    Ok(crc)
}

/// Returns whether the bytes from `position` to the end of a file are only the start of a batch, or zeros, as after an
/// unfinished write. Any other bytes may hold acknowledged records.
pub(crate) fn is_torn(file: &dyn DiskFile, position: u64) -> Result<bool, ScanFault> {
    let end = file.len().map_err(ScanFault::Io)?;
    let (mut scanner, left) = (Scanner::new(file, position, end), end.saturating_sub(position));
    if left < HEADER_SIZE as u64 {
        return Ok(true);
    }
    let Ok(header) = BatchHeader::parse(scanner.bytes(HEADER_SIZE)?) else {
        for at in (position..end).step_by(WINDOW.get()) {
            scanner.back_to(at);
            if scanner.bytes(WINDOW.get())?.iter().any(|byte| *byte != 0) {
                return Ok(false);
            }
        }
        return Ok(true);
    };
    // A batch with a corrupt length has its CRC, or intact ones after it.
    Ok(header.total_size() as u64 > left
        && crc_of(file, position, left).map_err(ScanFault::Io)? != header.crc
        && scanner.skip_damage(position, &(0..i64::MAX))?.is_none())
}

/// Reads a range that begins with a batch, and checks each header, and the CRC of each batch that ends in it. Memory does
/// not depend on the size of the batches. Sequential reads also fill the page cache with less CPU than `POSIX_FADV_WILLNEED`.
pub(crate) fn verify_crcs(
    file: &dyn DiskFile,
    mut at: u64,
    end: u64,
    mut check: impl FnMut(&BatchHeader) -> Result<(), String>,
) -> Result<(), ScanFault> {
    let mut piece = vec![0; end.saturating_sub(at).min(WINDOW.get() as u64) as usize];
    // The current batch: its position, its unread bytes, and its stored and computed CRC.
    let (mut position, mut left, mut stored, mut crc) = (at, 0, 0, 0);
    while at < end && (left > 0 || end - at >= HEADER_SIZE as u64) {
        piece.truncate(usize::try_from(end - at).unwrap_or(usize::MAX));
        if file.read_at(&mut piece, at).map_err(ScanFault::Io)? < piece.len() {
            return Err(ScanFault::Bad { position, what: "the file ends early".to_owned() });
        }
        let mut rest = piece.as_slice();
        while rest.len() >= if left > 0 { 1 } else { HEADER_SIZE } {
            let mut uncovered = 0;
            if left == 0 {
                let header = BatchHeader::parse(rest)
                    .map_err(|e| ScanFault::Bad { position: at, what: e.to_string() })?;
                check(&header).map_err(|what| ScanFault::Bad { position: at, what })?;
                (position, left, stored, crc, uncovered) =
                    (at, header.total_size(), header.crc, 0, CRC_COVERS_FROM);
            }
            let (part, after) = rest.split_at(left.min(rest.len()));
            crc = crc32c::crc32c_append(crc, part.get(uncovered..).unwrap_or_default());
            (rest, left, at) = (after, left - part.len(), at + part.len() as u64);
            if left == 0 && crc != stored {
                return Err(ScanFault::Bad { position, what: "batch CRC mismatch".to_owned() });
            }
        }
    }
    Ok(())
}

/// A segment that takes no more batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sealed {
    /// The base offset in the file name.
    pub(crate) base: i64,
    /// Size in bytes.
    pub(crate) size: u64,
    /// The largest timestamp, computed on demand.
    pub(crate) max_timestamp: Option<i64>,
}

/// Returns a partition's directory.
pub(crate) fn partition_dir(root: &Path, name: &str) -> PathBuf {
    root.join("partitions").join(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_sort_as_offsets_do() {
        assert_eq!(log_name(42), "00000000000000000042.log");
        assert_eq!(parse_log_name(&log_name(i64::MAX)), Some(i64::MAX));
        assert_eq!(parse_log_name("00000000000000000042.index"), None);
        assert_eq!(parse_log_name("-0000000000000000042.log"), None);
        assert!(log_name(99) < log_name(100));
    }
}
