//! Gives up the missing and corrupt batches of sealed segments, by rewriting those without them.

use std::io;
use std::ops::Range;
use std::path::Path;

use super::READ_BYTES;
use super::markers::{LostPart, OpenTransactions};
use crate::disk::{Disk, NoFile, OpenMode};
use crate::error::LogError;
use crate::partition::segments::{self, FoundIndex};
use crate::partition::{PartitionLog, StoredSegment};
use crate::segment::{ScanFault, index_name, log_name};
use crate::swap::cleaned_name;

/// What a log gives up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LostRecords {
    /// The offsets that consumers then skip.
    pub offsets: Vec<Range<i64>>,
    /// The offsets from the first to the last record of each transaction that is aborted, because its marker may be
    /// among the lost offsets and nothing else has its outcome.
    pub undecided: Vec<Range<i64>>,
}

/// The new contents of a segment.
#[derive(Clone, Debug)]
pub(super) struct SegmentRewrite {
    pub(super) base: i64,
    parts: Vec<IntactPart>,
}

/// Intact bytes of the old file, and the markers that follow them.
type IntactPart = (Range<u64>, Vec<u8>);

impl SegmentRewrite {
    pub(super) fn apply_to(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        let (path, unfinished) = (dir.join(log_name(self.base)), dir.join(cleaned_name(self.base)));
        disk.remove(&dir.join(index_name(self.base)))?;
        if self.parts.iter().all(|(intact, markers)| intact.is_empty() && markers.is_empty()) {
            return disk.remove(&path);
        }
        disk.remove(&unfinished)?;
        let (new, mut size, mut piece) = (disk.open(&unfinished, OpenMode::Create)?, 0, Vec::new());
        let mut append = |bytes: &[u8]| new.write_all_at(bytes, size).map(|()| size += bytes.len() as u64);
        for (intact, markers) in &self.parts {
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

/// Reads all sealed segments, and returns those that have lost records.
pub(super) fn plan_rewrites(log: &PartitionLog) -> Result<(Vec<SegmentRewrite>, LostRecords), LogError> {
    let (mut rewrites, mut lost, mut open) =
        (Vec::new(), LostRecords::default(), OpenTransactions::default());
    let is_live = |segment: &&StoredSegment| segment.sealed && segment.end > log.log_start_offset();
    for segment in segments::stored_segments(log)?.0.iter().filter(is_live) {
        let known = lost.offsets.len();
        let parts = intact_parts(log, segment, &mut open, &mut lost)?;
        rewrites.extend((lost.offsets.len() > known).then_some(SegmentRewrite { base: segment.base, parts }));
    }
    Ok((rewrites, lost))
}

/// Returns the intact parts of a segment, and adds what lies between them to `lost`.
fn intact_parts(
    log: &PartitionLog,
    segment: &StoredSegment,
    open: &mut OpenTransactions,
    lost: &mut LostRecords,
) -> Result<Vec<IntactPart>, LogError> {
    let (path, log_start) = (log.segment_path(segment.base), log.log_start_offset());
    let file = match log.shared().disk.open(&path, OpenMode::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => std::sync::Arc::new(NoFile),
        file => file.map_err(LogError::io("open", &path))?,
    };
    let size = file.len().map_err(LogError::io("stat", &path))?.min(segment.size);
    let index = FoundIndex::open(log, &StoredSegment { size, ..*segment });
    let (mut scanner, mut parts) = (index.scanner(&*file, 0), Vec::new());
    let (mut intact, mut next) = (0..0, segment.base);
    while intact.end < segment.size {
        let batch = match scanner.next_batch_from(0..segment.end) {
            Err(fault @ ScanFault::Io(_)) => return Err(fault.into_error(&path)),
            batch => batch.ok().flatten(),
        };
        if let Some((position, batch)) = batch {
            (intact.end, next) = (position + batch.bytes().len() as u64, batch.header().next_offset());
            if next > log_start {
                open.note(batch.header());
            }
            continue;
        }
        let found = scanner.skip_damage(intact.end, &(next..segment.end)).map_err(|f| f.into_error(&path))?;
        let (position, offset) = found.map_or((segment.size, segment.end), |(at, it)| (at, it.base_offset));
        let (offsets, mut markers) = (next.max(log_start)..offset, Vec::new());
        if !offsets.is_empty() {
            let ended = open.end_in(log, offsets.clone(), LostPart::Middle)?;
            markers = ended.batches;
            lost.undecided.extend(ended.undecided);
            lost.offsets.push(offsets);
        }
        parts.push((std::mem::replace(&mut intact, position..position), markers));
        next = offset;
    }
    parts.push((intact, Vec::new()));
    Ok(parts)
}
