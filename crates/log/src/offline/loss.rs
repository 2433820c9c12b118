//! Gives up the missing and corrupt batches of sealed segments, by rewriting those without them.

use std::io;
use std::ops::{ControlFlow, Range};
use std::path::Path;

use chronik_records::{BatchHeader, EndTransaction, NO_TIMESTAMP, TimestampType, set_position};

use super::markers::{OpenTransaction, RecordedOutcomes, RestoredMarker, TransactionScan};
use super::{OfflineError, OfflineLogs, READ_BYTES};
use crate::disk::{Disk, NoFile, OpenMode};
use crate::error::LogError;
use crate::ids::PartitionKey;
use crate::partition::segments::{self, FoundIndex, ReadMode};
use crate::partition::{PartitionLog, StoredSegment, integrity};
use crate::segment::{ScanFault, index_name, log_name};
use crate::swap::cleaned_name;

/// What a log gives up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LostRecords {
    /// The offsets that consumers then skip.
    pub offsets: Vec<Range<i64>>,
    /// The offsets from the first to the last record of each transaction whose marker may be lost, if nothing else has its
    /// outcome. It then gets that of its producer's next transaction.
    pub undecided: Vec<Range<i64>>,
}

/// The new contents of a segment.
#[derive(Clone, Debug)]
pub(super) struct SegmentRewrite {
    pub(super) base: i64,
    parts: Vec<IntactPart>,
}

#[derive(Clone, Debug)]
struct IntactPart {
    /// Its position in the old file.
    bytes: Range<u64>,
    /// The lost offsets after it, and the batches that take their place.
    lost: Range<i64>,
    markers: Vec<u8>,
}

impl SegmentRewrite {
    pub(super) fn apply_to(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        let (path, unfinished) = (dir.join(log_name(self.base)), dir.join(cleaned_name(self.base)));
        disk.remove(&dir.join(index_name(self.base)))?;
        if self.parts.iter().all(|part| part.bytes.is_empty() && part.markers.is_empty()) {
            return disk.remove(&path);
        }
        disk.remove(&unfinished)?;
        let (new, mut size, mut piece) = (disk.open(&unfinished, OpenMode::Create)?, 0, Vec::new());
        let mut append = |bytes: &[u8]| new.write_all_at(bytes, size).map(|()| size += bytes.len() as u64);
        for IntactPart { bytes: intact, markers, .. } in &self.parts {
            for position in intact.clone().step_by(READ_BYTES) {
                piece.resize((intact.end - position).min(READ_BYTES as u64) as usize, 0);
                if disk.open(&path, OpenMode::Read)?.read_at(&mut piece, position)? < piece.len() {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                append(&piece)?;
            }
            append(markers)?;
        }
        new.sync_data()?;
        // The old index must not outlive the old file.
        disk.sync_dir(dir)?;
        disk.rename(&unfinished, &path)
    }
}

/// Reads all segments, and returns the sealed ones that have lost records.
pub(super) fn plan_rewrites(log: &PartitionLog) -> Result<(Vec<SegmentRewrite>, LostRecords), LogError> {
    segments::spill(log).map_err(LogError::io("read the journal's batches of", log.dir()))?;
    let (mut rewrites, mut scan) = (Vec::new(), TransactionScan::default());
    for segment in segments::stored_segments(log)?.0.iter().filter(|it| it.end > log.log_start_offset()) {
        let parts = intact_parts(log, segment, &mut scan)?;
        if parts.iter().any(|part| !part.lost.is_empty()) {
            rewrites.push(SegmentRewrite { base: segment.base, parts });
        }
    }
    let mut undecided = Vec::new();
    if log.offline().is_some() {
        // Its recovery has not learned the outcomes.
        undecided.extend(scan.interrupted().map(|(open, _)| open.offsets.clone()));
    } else if let Some(first) = scan.lost.first() {
        let markers = scan.markers(&recorded_outcomes(log, first.start)?);
        for part in
            rewrites.iter_mut().flat_map(|rewrite| &mut rewrite.parts).filter(|it| !it.lost.is_empty())
        {
            part.markers = encode_markers(log, markers.range(part.lost.clone()))?;
        }
    }
    Ok((rewrites, LostRecords { offsets: scan.lost, undecided }))
}

impl OfflineLogs {
    /// Returns the offsets from `from` on that have no batch. A rebuilt log does not know whether it has lost them.
    ///
    /// # Errors
    /// The partition does not exist, is offline, or cannot be read to the end.
    pub fn gaps(&self, key: &PartitionKey, from: i64) -> Result<LostRecords, OfflineError> {
        let (mut scan, mut next) = (TransactionScan::default(), from);
        self.walk::<()>(key, i64::MIN..i64::MAX, |batch| {
            let header = batch.header();
            scan.lost.extend((next < header.base_offset).then_some(next..header.base_offset));
            next = next.max(header.next_offset());
            note_batch(&mut scan, header);
            ControlFlow::Continue(())
        })?;
        let undecided = Vec::from_iter(scan.interrupted().map(|(open, _)| open.offsets.clone()));
        Ok(LostRecords { offsets: scan.lost, undecided })
    }
}

fn note_batch(scan: &mut TransactionScan, header: &BatchHeader) {
    if header.attributes.is_transactional() {
        let (producer_id, epoch, offsets) =
            (header.producer_id, header.producer_epoch, header.base_offset..header.next_offset());
        scan.note(OpenTransaction { producer_id, epoch, offsets }, header.attributes.is_control());
    }
}

/// Returns the outcomes of the transactions that end at or after offset `from`.
pub(super) fn recorded_outcomes(log: &PartitionLog, from: i64) -> Result<RecordedOutcomes, LogError> {
    let aborted = segments::aborted_between(log, ReadMode::Blocking, from, i64::MAX)?;
    Ok(RecordedOutcomes::new(aborted, log.open_transactions(usize::MAX)))
}

/// Returns the batches of markers, with the leader epochs that `log` has at their offsets.
pub(super) fn encode_markers<'a>(
    log: &PartitionLog,
    markers: impl IntoIterator<Item = (&'a i64, &'a RestoredMarker)>,
) -> Result<Vec<u8>, LogError> {
    let mut bytes = Vec::new();
    for (&offset, &RestoredMarker { producer_id, epoch, commit }) in markers {
        let marker = EndTransaction { commit, coordinator_epoch: 0 };
        let batch = marker.to_batch(producer_id, epoch, NO_TIMESTAMP, TimestampType::CreateTime);
        let mut batch = batch.map_err(|e| LogError::io("write", log.dir())(io::Error::other(e)))?.to_vec();
        set_position(&mut batch, offset, log.epoch_at(offset).unwrap_or(-1));
        bytes.extend(batch);
    }
    Ok(bytes)
}

/// Returns the intact parts of a segment. Only a sealed one has lost offsets.
fn intact_parts(
    log: &PartitionLog,
    segment: &StoredSegment,
    scan: &mut TransactionScan,
) -> Result<Vec<IntactPart>, LogError> {
    let (path, log_start) = (log.segment_path(segment.base), log.log_start_offset());
    let file = match log.shared().disk.open(&path, OpenMode::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => std::sync::Arc::new(NoFile),
        file => file.map_err(LogError::io("open", &path))?,
    };
    let size = file.len().map_err(LogError::io("stat", &path))?.min(segment.size);
    let index = FoundIndex::open(log, &StoredSegment { size, ..*segment });
    let (mut scanner, mut parts) = (index.scanner(&*file, 0), Vec::new());
    // An offline log may not know its epochs.
    let (knows_epochs, mut check_epoch) = (log.offline().is_none(), integrity::epoch_check(log));
    let (mut intact, mut next) = (0..0, segment.base);
    while intact.end < segment.size {
        let header = match scanner.next_batch_from(0..segment.end) {
            Err(fault @ ScanFault::Io(_)) => return Err(fault.into_error(&path)),
            batch => batch.ok().flatten().map(|(_, batch)| *batch.header()),
        };
        if let Some(header) = header.filter(|header| !knows_epochs || check_epoch(header).is_ok()) {
            (intact.end, next) = (intact.end + header.total_size() as u64, header.next_offset());
            if next > log_start {
                note_batch(scan, &header);
            }
            continue;
        }
        let found = scanner.skip_damage(intact.end, &(next..segment.end)).map_err(|f| f.into_error(&path))?;
        let (position, offset) = found.map_or((segment.size, segment.end), |(at, it)| (at, it.base_offset));
        let lost = if segment.sealed { next.max(log_start)..offset } else { 0..0 };
        scan.lost.extend((!lost.is_empty()).then(|| lost.clone()));
        let bytes = std::mem::replace(&mut intact, position..position);
        parts.push(IntactPart { bytes, lost, markers: Vec::new() });
        next = offset;
    }
    parts.push(IntactPart { bytes: intact, lost: 0..0, markers: Vec::new() });
    Ok(parts)
}
