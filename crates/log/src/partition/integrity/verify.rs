//! Verifies on first read, once per process, that a stored segment's batches are contiguous up to its end. A CRC covers
//! neither a batch's offset nor missing batches.

use std::ops::Range;

use chronik_records::{BatchHeader, HEADER_SIZE};

use crate::disk::DiskFile;
use crate::error::LogError;
use crate::partition::log::PartitionLog;
use crate::partition::segments::ReadFile;
use crate::partition::state::{CheckedPart, StoredSegment, TailBatch};
use crate::segment::Scanner;

/// Returns a check of the leader epochs of consecutive batches, which no CRC covers. A follower would adopt a raised
/// epoch, and then misjudge where its log diverges. A lower one is valid after a promotion in version 0.1.
pub(crate) fn epoch_check(log: &PartitionLog) -> impl FnMut(&BatchHeader) -> Result<(), String> {
    let mut expected = -1;
    move |header| {
        let (found, offset) = (header.partition_leader_epoch, header.last_offset());
        if found < -1 {
            return Err(format!("batch has the invalid leader epoch {found}"));
        }
        // The cleaner gives the batch that marks the log end the latest epoch.
        if found <= expected || header.record_count == 0 {
            return Ok(());
        }
        let state = log.lock();
        if state.head.is_truncating() || !(log.log_start_offset()..state.head.end()).contains(&offset) {
            return Ok(());
        }
        expected = state.head.epochs().epoch_at(offset).unwrap_or(-1);
        if found > expected {
            return Err(format!("batch has leader epoch {found}, expected {expected}"));
        }
        Ok(())
    }
}

/// Like `epoch_check`. The batches must also be in order, and below offset `end`.
pub(crate) fn header_check(log: &PartitionLog, end: i64) -> impl FnMut(&BatchHeader) -> Result<(), String> {
    let (mut expected, mut check_epoch) = (0, epoch_check(log));
    move |header| {
        follows(header, expected)?;
        if header.last_offset() >= end {
            return Err(format!("batch ends at offset {}, but must end before {end}", header.last_offset()));
        }
        expected = header.next_offset();
        check_epoch(header)
    }
}

/// Collects the batches of a scan that have a gap on either side, and so may have moved.
#[derive(Default)]
pub(crate) struct BesideGaps {
    /// Their positions and base offsets.
    pub(crate) batches: Vec<(u64, i64)>,
    /// The last batch, unless it is among them.
    previous: Option<(u64, i64)>,
    expected: Option<i64>,
}

impl BesideGaps {
    /// Begins with a gap unless the first batch has this base offset.
    pub(crate) fn after(offset: i64) -> Self {
        Self { expected: Some(offset), ..Self::default() }
    }

    pub(crate) fn note(&mut self, position: u64, header: &BatchHeader) {
        let (batch, follows_gap) = ((position, header.base_offset), self.end_at(header.base_offset));
        self.batches.extend(follows_gap.then_some(batch));
        (self.previous, self.expected) = ((!follows_gap).then_some(batch), Some(header.next_offset()));
    }

    /// Notes the offset that follows the last batch, and returns whether there is a gap in between.
    pub(crate) fn end_at(&mut self, offset: i64) -> bool {
        let is_gap = self.expected.is_some_and(|expected| offset > expected);
        self.batches.extend(self.previous.take_if(|_| is_gap));
        is_gap
    }
}

/// Verifies the batches between two positions of a stored segment, which must end before `next_offset`. Parts
/// already verified at this `version` of the files are not read again. `confirm` checks the batches beside gaps.
pub(crate) fn check_range(
    log: &PartitionLog,
    segment: &StoredSegment,
    version: u64,
    file: &ReadFile,
    Range { start: from, end: to }: Range<u64>,
    next_offset: i64,
    confirm: impl FnOnce(&BesideGaps) -> Result<(), LogError>,
) -> Result<(), LogError> {
    let (mut at, mut expected, mut gaps) = (from, segment.base, BesideGaps::default());
    if let Some(known) = log.lock().reads.checked_part(segment.base, from) {
        if to <= known.to {
            return Ok(());
        }
        (at, expected, gaps) = (known.to, known.next, BesideGaps::after(known.next));
    }
    let path = log.segment_path(segment.base);
    let bad = |position: u64, what: String| LogError::Damaged { path: path.clone(), position, what };
    let (mut part, mut check_epoch) = (None::<CheckedPart>, epoch_check(log));
    // Also read the following batch, which reveals whether the last one's offsets are too high.
    let mut scanner = Scanner::sparse(file, at, segment.size);
    while let Some((position, header)) = scanner.next_header().map_err(|f| f.into_error(&path))? {
        follows(&header, expected).map_err(|what| bad(position, what))?;
        if position >= to {
            gaps.end_at(header.base_offset);
            break;
        }
        gaps.note(position, &header);
        if !file.verifies() {
            check_epoch(&header).map_err(|what| bad(position, what))?;
            scanner.verify_if_small(position, &header).map_err(|f| f.into_error(&path))?;
        }
        expected = header.next_offset();
        let part = part.get_or_insert(CheckedPart { from: at, to, first: header.base_offset, next: 0 });
        part.next = expected;
    }
    if expected > next_offset {
        return Err(bad(to, format!("batches end at offset {expected}, expected {next_offset}")));
    }
    if to == segment.size {
        gaps.end_at(segment.end);
    }
    confirm(&gaps)?;
    if let Some(part) = part {
        let mut state = log.lock();
        if state.reads.version() == version {
            state.reads.note_checked(segment.base, part).map_err(|what| bad(to, what))?;
        }
    }
    Ok(())
}

/// Verifies that a direct batch is at the position where it was written.
pub(crate) fn verify_direct(
    log: &PartitionLog,
    batch: &TailBatch,
    file: &dyn DiskFile,
) -> Result<(), LogError> {
    let path = || log.segment_path(batch.segment);
    let damaged = |what: String| LogError::Damaged { path: path(), position: batch.position, what };
    let mut head = [0; HEADER_SIZE];
    let read = file.read_at(&mut head, batch.position).map_err(|e| LogError::io("read", path())(e))?;
    let header = BatchHeader::parse(head.get(..read).unwrap_or_default());
    let header = header.map_err(|e| damaged(e.to_string()))?;
    if (header.base_offset, header.total_size()) != (batch.base_offset, batch.size as usize) {
        return Err(damaged(format!(
            "found a batch of {} bytes at offset {}, expected {} bytes at offset {}",
            header.total_size(),
            header.base_offset,
            batch.size,
            batch.base_offset
        )));
    }
    epoch_check(log)(&header).map_err(damaged)
}

/// Detects external truncation of a segment: a range that ends at byte `end` must exist when it is sent.
pub(crate) fn verify_length(
    log: &PartitionLog,
    segment: i64,
    file: &dyn DiskFile,
    end: u64,
) -> Result<(), LogError> {
    let path = || log.segment_path(segment);
    let length = file.len().map_err(|e| LogError::io("stat", path())(e))?;
    if length < end {
        let what = format!("the file ends at byte {length}, but its batches extend to byte {end}");
        return Err(LogError::Damaged { path: path(), position: length, what });
    }
    Ok(())
}

/// Checks that a batch may follow when `expected` is the next offset. Compaction leaves gaps.
pub(crate) fn follows(header: &BatchHeader, expected: i64) -> Result<(), String> {
    if header.base_offset < expected {
        return Err(format!("batch has base offset {}, expected at least {expected}", header.base_offset));
    }
    Ok(())
}
