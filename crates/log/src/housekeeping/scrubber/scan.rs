//! Checks one segment, a step at a time: the CRC, the offsets and the leader epoch of each batch.

use std::io;
use std::path::PathBuf;

use chronik_base::Capacity;
use chronik_records::{BatchHeader, HEADER_SIZE};

use crate::disk::DiskFile;
use crate::partition::segments::FoundIndex;
use crate::partition::{DamagedRange, PartitionLog, RANGES_MAX, StoredSegment, integrity};
use crate::segment::{ScanFault, Scanner, crc_of};

/// Bytes read per step, unless one batch is larger. This also bounds memory, because a corrupt length field can claim
/// the rest of the segment.
const STEP: Capacity<u64> = Capacity::new(256 << 10, 150);

/// The progress through a segment.
pub(super) struct SegmentScan<'a> {
    log: &'a PartitionLog,
    path: PathBuf,
    segment: StoredSegment,
    /// Only headers are checked below this offset, because recovery may have left only headers there.
    log_start: i64,
    position: u64,
    /// Offset after the last intact batch.
    expected: i64,
    /// Whether the last range of `found` is still open: it extends to the segment's end until an intact batch is found.
    is_in_damage: bool,
    pub(super) found: Vec<DamagedRange>,
    /// The cause of the first corrupt range.
    pub(super) cause: Option<String>,
    /// The last error of the disk.
    pub(super) read_error: Option<String>,
}

impl<'a> SegmentScan<'a> {
    pub(super) fn new(log: &'a PartitionLog, segment: StoredSegment) -> Self {
        let (path, log_start) = (log.segment_path(segment.base), log.log_start_offset());
        let (position, expected) = (0, segment.base);
        Self {
            log,
            path,
            segment,
            log_start,
            position,
            expected,
            is_in_damage: false,
            found: Vec::new(),
            cause: None,
            read_error: None,
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.position >= self.segment.size
    }

    /// Checks the next part of the file. Returns the number of bytes read.
    pub(super) fn step(&mut self, file: &dyn DiskFile) -> io::Result<u64> {
        let (index, mut read) = (FoundIndex::open(self.log, &self.segment), 0);
        if self.is_in_damage {
            self.find_intact_batch(file, &index, &mut read)?;
        } else {
            self.check_batches(file, &index, &mut read)?;
        }
        Ok(read)
    }

    /// Marks the rest of the segment as corrupt.
    pub(super) fn give_up(&mut self, cause: String) {
        if !self.is_in_damage {
            self.begin_damage(cause);
        }
        self.position = self.segment.size;
    }

    fn begin_damage(&mut self, cause: String) {
        self.cause.get_or_insert(cause);
        self.found.push(DamagedRange {
            path: self.path.clone(),
            first_offset: self.expected,
            next_offset: self.segment.end,
            segment: self.segment.base,
            bytes: self.position..self.segment.size,
        });
        self.is_in_damage = true;
        self.position = if self.found.len() < RANGES_MAX { self.position + 1 } else { self.segment.size };
    }

    fn check_batches(&mut self, file: &dyn DiskFile, index: &FoundIndex, read: &mut u64) -> io::Result<()> {
        let mut scanner = index.scanner(file, self.position).expecting(self.expected);
        while *read < STEP.get() && !self.is_done() {
            match self.check_batch(file, &mut scanner, read) {
                Ok(header) => {
                    self.position += header.total_size() as u64;
                    self.expected = header.next_offset();
                }
                Err(fault) => {
                    if let ScanFault::Io(error) = &fault {
                        self.read_error = Some(format!("cannot read {}: {error}", self.path.display()));
                    }
                    self.begin_damage(cause_of(fault)?);
                    break;
                }
            }
        }
        Ok(())
    }

    /// Checks the batch at the scanner's position, and advances the scanner past it.
    fn check_batch(
        &self,
        file: &dyn DiskFile,
        scanner: &mut Scanner<'_>,
        read: &mut u64,
    ) -> Result<BatchHeader, ScanFault> {
        let bad = |what: String| ScanFault::Bad { position: self.position, what };
        let next = scanner.next_in_order(self.segment.end)?;
        let (position, header) = next.ok_or_else(|| bad("no batch".to_owned()))?;
        let (last, size) = (header.last_offset(), header.total_size() as u64);
        integrity::epoch_check(self.log)(&header).map_err(bad)?;
        *read += size;
        let needs_crc = last >= self.log_start || self.may_hide_records(scanner, position + size);
        if needs_crc && size <= STEP.get() {
            scanner.back_to(position);
            scanner.next_batch()?;
        } else if needs_crc && crc_of(file, position, size).map_err(ScanFault::Io)? != header.crc {
            return Err(bad("batch CRC mismatch".to_owned()));
        }
        Ok(header)
    }

    /// Returns whether the deleted batch that ends at byte `end` is not followed by the batch with the log start offset,
    /// or by an earlier one. Its length or offset delta may then be corrupt.
    fn may_hide_records(&self, scanner: &mut Scanner<'_>, end: u64) -> bool {
        let next =
            scanner.next_header().map(|next| next.map_or(self.segment.end, |(_, next)| next.base_offset));
        scanner.back_to(end);
        !next.is_ok_and(|offset| offset <= self.log_start)
    }

    /// Searches byte by byte for the end of the corruption, because the corrupt batch's length cannot be trusted.
    fn find_intact_batch(
        &mut self,
        file: &dyn DiskFile,
        index: &FoundIndex,
        read: &mut u64,
    ) -> io::Result<()> {
        let (from, end) = (self.position, self.segment.size);
        let count = STEP.get().min(end - from);
        let mut window = vec![0; count as usize + HEADER_SIZE];
        match file.read_at(&mut window, from) {
            Ok(length) => window.truncate(length),
            Err(error) => cause_of(ScanFault::Io(error)).map(|_| window.clear())?,
        }
        self.position = from + count;
        for (position, bytes) in (from..from + count).zip(window.windows(HEADER_SIZE)) {
            let is_plausible =
                |h: BatchHeader| h.base_offset > self.expected && h.base_offset < self.segment.end;
            if !BatchHeader::parse(bytes).is_ok_and(is_plausible) {
                continue;
            }
            let mut scanner = index.scanner(file, position).expecting(self.expected);
            // A record's value may be a whole batch, but no header follows that one.
            let checked = self.check_batch(file, &mut scanner, read);
            match checked.and_then(|header| scanner.next_header().map(|_| header)) {
                Ok(header) => {
                    if let Some(range) = self.found.last_mut() {
                        (range.next_offset, range.bytes.end) = (header.base_offset, position);
                    }
                    (self.position, self.expected, self.is_in_damage) = (position, header.base_offset, false);
                    break;
                }
                Err(fault) => drop(cause_of(fault)?),
            }
            if *read >= STEP.get() {
                self.position = position + 1;
                break;
            }
        }
        *read += count;
        Ok(())
    }
}

/// Describes the corruption. An I/O error counts as corruption only if it indicates an unreadable sector.
fn cause_of(fault: ScanFault) -> io::Result<String> {
    match fault {
        ScanFault::Bad { what, .. } => Ok(what),
        ScanFault::Io(error) if crate::disk::is_unreadable(&error) => Ok(error.to_string()),
        ScanFault::Io(error) => Err(error),
    }
}
