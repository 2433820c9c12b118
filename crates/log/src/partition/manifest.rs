//! The manifest lists a log's sealed segments. Without it, a segment file that is missing or short would look like the
//! result of compaction.
//!
//! Every entry is true, but entries may be missing. So a segment is added only after a checkpoint covers it, which needs
//! no fsync, and is durably removed before its file changes.

use std::io;

use super::PartitionLog;
use super::state::LogState;
use crate::disk::{self, OpenMode};
use crate::error::LogError;
use crate::segment::Sealed;
use crate::swap::MANIFEST;

/// The base offset, the size, and a CRC of both.
const ENTRY_BYTES: usize = 20;
const MANIFEST_BYTES_MAX: u64 = 256 << 20;

/// What is known about the manifest file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ManifestState {
    /// It does not exist, even after a power loss.
    Absent,
    /// It must be rewritten.
    Unknown,
    /// It has exactly this many of the first sealed segments.
    Lists(usize),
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

impl LogState {
    /// Returns the sealed segments that a checkpoint covers.
    fn settled_segments(&self) -> &[Sealed] {
        let count = self.sealed.partition_point(|segment| segment.base < self.settled_segment);
        self.sealed.get(..count).unwrap_or_default()
    }

    fn is_manifest_due(&self) -> bool {
        let count = self.settled_segments().len();
        count > 0
            && self.manifest != ManifestState::Lists(count)
            && self.truncating.is_none()
            && self.usable().is_ok()
    }
}

impl PartitionLog {
    /// Corrects the segments that were `found` below base offset `end`, which are in order, with the manifest. Returns
    /// the base offsets of those whose file is missing or short. The caller holds the I/O lock.
    pub(super) fn apply_manifest(&self, found: &mut Vec<Sealed>, end: i64) -> Result<Vec<i64>, LogError> {
        let path = self.dir().join(MANIFEST);
        let bytes = match disk::read_file(&*self.shared.disk, &path, MANIFEST_BYTES_MAX) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            read => read.map_err(LogError::io("read", path))?,
        };
        let mut lost: Vec<Sealed> = bytes.chunks(ENTRY_BYTES).filter_map(decode).collect();
        lost.retain(|listed| {
            let file =
                found.binary_search_by_key(&listed.base, |file| file.base).ok().and_then(|at| found.get(at));
            listed.base < end && file.is_none_or(|file| file.size < listed.size)
        });
        found.extend(&lost);
        found.sort_by_key(|segment| (segment.base, std::cmp::Reverse(segment.size)));
        found.dedup_by_key(|segment| segment.base);
        let is_complete = encode(&*found) == bytes;
        self.lock().manifest =
            if is_complete { ManifestState::Lists(found.len()) } else { ManifestState::Unknown };
        Ok(lost.iter().map(|segment| segment.base).collect())
    }

    /// Adds the segments that a checkpoint covers. After a failure, the log's next checkpoint retries.
    pub(crate) fn update_manifest(&self) {
        if !self.lock().is_manifest_due() {
            return;
        }
        let _io = self.lock_io();
        if let Err(error) = self.ensure_listed_locked().and_then(|()| self.write_manifest()) {
            tracing::debug!(%error, "failed to update the segment manifest");
        }
    }

    fn write_manifest(&self) -> Result<(), LogError> {
        let mut state = self.lock();
        if !state.is_manifest_due() {
            return Ok(());
        }
        let count = state.settled_segments().len();
        let listed = match std::mem::replace(&mut state.manifest, ManifestState::Unknown) {
            ManifestState::Lists(listed) if listed < count => listed,
            _ => 0,
        };
        let bytes = encode(state.settled_segments().iter().skip(listed));
        drop(state);
        let (disk, path) = (&*self.shared.disk, self.dir().join(MANIFEST));
        let written = match (listed * ENTRY_BYTES) as u64 {
            0 => disk::replace_file(disk, &path, &bytes, false),
            position => {
                disk.open(&path, OpenMode::Write).and_then(|file| file.write_all_at(&bytes, position))
            }
        };
        written.map_err(LogError::io("write", path))?;
        self.lock().manifest = ManifestState::Lists(count);
        Ok(())
    }

    /// Durably removes at least the segments with these base offsets, before their files change. The caller holds the
    /// I/O lock.
    pub(super) fn unlist_segments(&self, bases: impl std::ops::RangeBounds<i64>) -> Result<(), LogError> {
        let mut state = self.lock();
        if state.manifest == ManifestState::Absent {
            return Ok(());
        }
        state.manifest = ManifestState::Unknown;
        // The entry of a lost segment is its only trace. The others are added again later.
        let is_kept =
            |segment: &&Sealed| !bases.contains(&segment.base) && state.damage.concerns(segment.base);
        let kept = encode(state.settled_segments().iter().filter(is_kept));
        drop(state);
        let (disk, dir) = (&*self.shared.disk, self.dir());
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
        self.lock().manifest = ManifestState::Absent;
        Ok(())
    }
}
