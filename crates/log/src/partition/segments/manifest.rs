//! The manifest lists a log's sealed segments. Without it, a segment file that is missing or short would look like the
//! result of compaction.
//!
//! Every entry is true, but entries may be missing. So a segment is added only after a checkpoint covers it, which needs
//! no fsync, and is durably removed before its file changes.

use std::io;

use crate::disk;
use crate::disk::OpenMode;
use crate::error::LogError;
use crate::index::{ENTRY_SIZE, IndexEntry, SegmentIndex};
use crate::options::FlushMode;
use crate::partition::log::PartitionLog;
use crate::partition::state::ManifestState;
use crate::segment::{Sealed, index_name};
use crate::swap::MANIFEST;

/// The base offset, the size, and a CRC of both.
const ENTRY_BYTES: usize = 20;

const MANIFEST_BYTES_MAX: u64 = 256 << 20;

/// Stands for the size of a lost segment that nothing records. Its repair copies the whole log.
const UNKNOWN_SIZE: u64 = 1;

/// An operator replaces the manifest with this text to accept the files as they are. An empty one may be an accident.
pub(crate) const ACCEPT_LOSS: &[u8] = b"accept-loss";

/// The result of comparing a manifest with the files.
struct ManifestFindings {
    /// The base offsets of the segments whose file is missing or short.
    lost: Vec<i64>,
    /// The manifest says nothing about segments after this base offset.
    last_base: i64,
}

fn encode<'a>(segments: impl IntoIterator<Item = &'a Sealed>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for segment in segments {
        let fields = [segment.base.to_le_bytes(), segment.size.to_le_bytes()];
        bytes.extend_from_slice(fields.as_flattened());
        bytes.extend_from_slice(&crc32c::crc32c(fields.as_flattened()).to_le_bytes());
    }
    bytes
}

fn decode(entry: &[u8]) -> Option<Sealed> {
    let (base, rest) = entry.split_first_chunk()?;
    let (base, size) = (i64::from_le_bytes(*base), u64::from_le_bytes(*rest.first_chunk()?));
    Some(Sealed { base, size, max_timestamp: None }).filter(|segment| encode([segment]) == entry)
}

/// Corrects the segments that were `found` below base offset `end`, which are in order, and returns the base offsets
/// of those whose file is missing or short. `names` are the directory's files. The caller holds the I/O lock.
pub(super) fn find_lost_segments(
    log: &PartitionLog,
    found: &mut Vec<Sealed>,
    end: i64,
    names: &[String],
) -> Result<Vec<i64>, LogError> {
    let findings = apply_manifest(log, found, end)?;
    let listed = findings
        .as_ref()
        .map_or(0, |findings| found.partition_point(|segment| segment.base <= findings.last_base));
    let mut lost = infer_emptied_segments(log, found.get_mut(listed..).unwrap_or_default(), end);
    lost.extend(
        findings.map_or_else(|| infer_lost_segments(log, found, end, names), |findings| findings.lost),
    );
    Ok(lost)
}

/// Corrects the segments with the manifest. Returns `None` without a usable one.
fn apply_manifest(
    log: &PartitionLog,
    found: &mut Vec<Sealed>,
    end: i64,
) -> Result<Option<ManifestFindings>, LogError> {
    let path = log.dir().join(MANIFEST);
    let bytes = match disk::read_file(&*log.shared.disk, &path, MANIFEST_BYTES_MAX) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.map_err(LogError::io("read", path))?,
    };
    let mut lost = Vec::new();
    for listed in bytes.chunks(ENTRY_BYTES).filter_map(decode).filter(|listed| listed.base < end) {
        let at = found.binary_search_by_key(&listed.base, |file| file.base);
        match at.ok().and_then(|at| found.get_mut(at)).filter(|file| file.size >= listed.size) {
            // An operator has restored it.
            Some(_) if listed.size == UNKNOWN_SIZE => {}
            // Bytes that something else has appended are not part of the log.
            Some(file) => file.size = listed.size,
            None => lost.push(listed),
        }
    }
    found.extend(&lost);
    found.sort_by_key(|segment| (segment.base, std::cmp::Reverse(segment.size)));
    found.dedup_by_key(|segment| segment.base);
    let is_complete = encode(&*found) == bytes;
    let manifest = if is_complete { ManifestState::Lists(found.len()) } else { ManifestState::Unknown };
    log.lock().segments.set_manifest(manifest);
    let entries = || bytes.chunks(ENTRY_BYTES).map(decode);
    let is_usable = !lost.is_empty() || entries().all(|entry| entry.is_some());
    let last_base = match bytes.trim_ascii() == ACCEPT_LOSS {
        true => Some(i64::MAX),
        false => entries().flatten().map(|entry| entry.base).max().filter(|_| is_usable),
    };
    let lost = lost.iter().map(|segment| segment.base).collect();
    Ok(last_base.map(|last_base| ManifestFindings { lost, last_base }))
}

/// Corrects the sizes of empty segments that had records, and returns their base offsets. They had records
/// if their index has entries, or if the log was never compacted.
fn infer_emptied_segments(log: &PartitionLog, found: &mut [Sealed], mut end: i64) -> Vec<i64> {
    let (is_contiguous, mut emptied) = (log.lock().is_contiguous(), Vec::new());
    for segment in found.iter_mut().rev() {
        if segment.size == 0 && end > log.log_start_offset() {
            let indexed = last_index_entry(log, segment.base).map_or(0, |last| last.position);
            segment.size = if is_contiguous { indexed.max(UNKNOWN_SIZE) } else { indexed };
            emptied.extend((segment.size > 0).then_some(segment.base));
        }
        end = segment.base;
    }
    emptied
}

fn last_index_entry(log: &PartitionLog, base: i64) -> Option<IndexEntry> {
    let index = log.shared.disk.open(&log.dir().join(index_name(base)), OpenMode::Read).ok()?;
    SegmentIndex::new(&*index, base, index.len().ok()? / ENTRY_SIZE).last().ok()?
}

/// Like `apply_manifest` for a log without one. A gap before a segment is a lost one if two of these
/// hold: the log was never compacted, it is smaller than the checkpoint says, and an index among `names` has no segment.
fn infer_lost_segments(log: &PartitionLog, found: &mut Vec<Sealed>, end: i64, names: &[String]) -> Vec<i64> {
    let state = log.lock();
    let is_contiguous = state.is_contiguous();
    let present: u64 = found.iter().chain(state.segments.sealed()).map(|segment| segment.size).sum();
    // If this is not the size of one segment, the repair copies the whole log.
    let missing = state.segments.stored().sealed_bytes.saturating_sub(present).min(i32::MAX as u64);
    drop(state);
    // With `flush=os`, a power loss can undo the log start offset of a retention that has removed segments.
    let is_start_durable = log.shared.options.flush == FlushMode::Disk;
    // Whether the log has no records from `offset` up to the next segment.
    let is_gap = |found: &[Sealed], offset: i64| {
        let before = found.partition_point(|segment| segment.base <= offset).checked_sub(1);
        before.and_then(|at| found.get(at)).map_or(is_start_durable, |segment| {
            last_index_entry(log, segment.base)
                .is_some_and(|last| last.position == segment.size && last.offset <= offset)
        })
    };
    // An index is always removed before its segment.
    let orphan = |name: &String| {
        let base = name.strip_suffix(".index")?.parse().ok()?;
        let is_orphan = base < end && found.binary_search_by_key(&base, |segment| segment.base).is_err();
        let last = is_orphan.then(|| last_index_entry(log, base)).flatten()?;
        let is_lost = last.offset > log.log_start_offset() && (is_contiguous || last.position <= missing);
        (is_lost && is_gap(found, base)).then_some(Sealed { base, size: last.position, max_timestamp: None })
    };
    let mut lost = Vec::from_iter(names.iter().filter_map(orphan));
    found.extend(&lost);
    found.sort_by_key(|segment| segment.base);
    let size = missing.saturating_sub(lost.iter().map(|segment| segment.size).sum());
    if is_contiguous && size > 0 {
        let gap_after = |(segment, next): (&Sealed, i64)| {
            let last = last_index_entry(log, segment.base)?;
            (last.position == segment.size && last.offset.max(log.log_start_offset()) < next)
                .then_some(last.offset)
        };
        let next_bases = found.iter().skip(1).map(|segment| segment.base).chain([end]);
        let mut gaps = Vec::from_iter(found.iter().zip(next_bases).filter_map(gap_after));
        let (start, first) = (log.log_start_offset(), found.first().map_or(end, |first| first.base));
        gaps.extend((is_start_durable && start < first).then_some(start));
        let segments = gaps.into_iter().map(|base| Sealed { base, size, max_timestamp: None });
        found.extend(segments.clone());
        found.sort_by_key(|segment| segment.base);
        lost.extend(segments);
    }
    lost.iter().map(|segment| segment.base).collect()
}

/// Fails if the manifest lists a segment that a rebuild from these files would omit. Otherwise removes it.
pub(crate) fn check_manifest(log: &PartitionLog, bases: &[i64]) -> Result<(), LogError> {
    let stat = |&base: &i64| {
        let path = log.segment_path(base);
        let size = log.shared.disk.file_len(&path).map_err(LogError::io("stat", path))?;
        Ok(Sealed { base, size, max_timestamp: None })
    };
    let mut found = bases.iter().map(stat).collect::<Result<Vec<_>, LogError>>()?;
    let lost = apply_manifest(log, &mut found, bases.last().copied().unwrap_or(i64::MIN))?;
    log.lock().segments.set_manifest(ManifestState::Unknown);
    let first = found
        .iter()
        .rfind(|segment| segment.base <= log.log_start_offset())
        .map_or(i64::MIN, |segment| segment.base);
    match lost.into_iter().flat_map(|findings| findings.lost).find(|base| *base >= first) {
        Some(base) => Err(LogError::Damaged {
            path: log.segment_path(base),
            position: 0,
            what: "the file is missing or short".to_owned(),
        }),
        None => unlist_segments(log, ..),
    }
}

pub(super) fn write_manifest(log: &PartitionLog) -> Result<(), LogError> {
    let mut state = log.lock();
    if !state.is_manifest_due() {
        return Ok(());
    }
    let count = state.segments.settled().len();
    let listed = match state.segments.manifest() {
        ManifestState::Lists(listed) if listed < count => listed,
        _ => 0,
    };
    state.segments.set_manifest(ManifestState::Unknown);
    let bytes = encode(state.segments.settled().iter().skip(listed));
    drop(state);
    let (disk, path) = (&*log.shared.disk, log.dir().join(MANIFEST));
    let written = match (listed * ENTRY_BYTES) as u64 {
        0 => disk::replace_file(disk, &path, &bytes, false),
        position => disk.open(&path, OpenMode::Write).and_then(|file| file.write_all_at(&bytes, position)),
    };
    written.map_err(LogError::io("write", path))?;
    log.lock().segments.set_manifest(ManifestState::Lists(count));
    Ok(())
}

/// Durably removes at least the segments with these base offsets, before their files change. The caller holds the
/// I/O lock.
pub(crate) fn unlist_segments(
    log: &PartitionLog,
    bases: impl std::ops::RangeBounds<i64>,
) -> Result<(), LogError> {
    let mut state = log.lock();
    if state.segments.manifest() == ManifestState::Absent {
        return Ok(());
    }
    state.segments.set_manifest(ManifestState::Unknown);
    // The entry of a lost segment is its only trace. The others are added again later.
    let is_kept =
        |segment: &&Sealed| !bases.contains(&segment.base) && state.integrity.concerns(segment.base);
    let kept = encode(state.segments.settled().iter().filter(is_kept));
    drop(state);
    let (disk, dir) = (&*log.shared.disk, log.dir());
    let path = dir.join(MANIFEST);
    if !kept.is_empty() {
        match disk::replace_file(disk, &path, &kept, true) {
            // Retention must be able to free a full disk.
            Err(error) if disk::is_full(&error) => {}
            replaced => return replaced.map_err(LogError::io("write", path)),
        }
    }
    if disk.exists(&dir).map_err(LogError::io("stat", &dir))? {
        disk.remove(&path).and_then(|()| disk.sync_dir(&dir)).map_err(LogError::io("remove", path))?;
    }
    log.lock().segments.set_manifest(ManifestState::Absent);
    Ok(())
}
