//! The sparse segment index: maps offsets and timestamps to positions, with an entry every `index.interval.bytes`.
//!
//! Each entry has its own checksum, so corruption is detected on use and the index is rebuilt.
//!
//! The batches on both sides of a gap in the offsets have entries too. No CRC covers a base offset, so only these show
//! whether a batch has moved into the gap.

use std::io::{self, IoSlice};
use std::ops::Range;

use chronik_base::Capacity;
use chronik_records::{BatchHeader, HEADER_SIZE};

use crate::disk::DiskFile;

/// Size of an entry.
pub(crate) const ENTRY_SIZE: u64 = 16;
/// The number of entries that a search reads at once: 4 KiB.
const BLOCK_ENTRIES: Capacity<u64> = Capacity::new(256, 2);
/// The largest timestamp that fits in 48 bits, in the year 6429. Later timestamps are clamped to it.
pub(crate) const TIME_MAX: i64 = (1 << 47) - 1;

/// Maps the batch at `offset` to `position`. The last entry of a sealed segment marks the segment's end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct IndexEntry {
    pub(crate) offset: i64,
    pub(crate) position: u64,
    /// Largest timestamp of the segment's batches before `position`; -1 if there is none.
    pub(crate) max_timestamp_before: i64,
}

impl IndexEntry {
    pub(crate) fn encode(&self, base: i64) -> [u8; ENTRY_SIZE as usize] {
        let mut out = [0; ENTRY_SIZE as usize];
        let relative = u32::try_from(self.offset - base).unwrap_or(u32::MAX);
        out[..4].copy_from_slice(&relative.to_le_bytes());
        out[4..8].copy_from_slice(&u32::try_from(self.position).unwrap_or(u32::MAX).to_le_bytes());
        let time = self.max_timestamp_before.clamp(-1, TIME_MAX).to_le_bytes();
        out[8..14].copy_from_slice(&time[..6]);
        let check = check(base, &out[..14]);
        out[14..].copy_from_slice(&check.to_le_bytes());
        out
    }

    fn decode(base: i64, bytes: &[u8; ENTRY_SIZE as usize]) -> Option<Self> {
        let [o0, o1, o2, o3, p0, p1, p2, p3, t0, t1, t2, t3, t4, t5, c0, c1] = *bytes;
        if check(base, bytes.get(..14)?) != u16::from_le_bytes([c0, c1]) {
            return None;
        }
        // Sign-extend the 48 bits.
        let time = i64::from_le_bytes([0, 0, t0, t1, t2, t3, t4, t5]) >> 16;
        Some(Self {
            offset: base.checked_add(i64::from(u32::from_le_bytes([o0, o1, o2, o3])))?,
            position: u64::from(u32::from_le_bytes([p0, p1, p2, p3])),
            max_timestamp_before: time,
        })
    }
}

fn check(base: i64, bytes: &[u8]) -> u16 {
    crc32c::crc32c_append(crc32c::crc32c(&base.to_le_bytes()), bytes) as u16
}

/// Why an index lookup failed.
#[derive(Debug)]
pub(crate) enum IndexFault {
    Io(io::Error),
    /// An entry is corrupt.
    Bad,
}

/// A view of an index file.
#[derive(Clone, Copy)]
pub(crate) struct SegmentIndex<'a> {
    file: &'a dyn DiskFile,
    base: i64,
    count: u64,
}

impl<'a> SegmentIndex<'a> {
    /// Creates a view of the first `count` entries of the index of segment `base`.
    pub(crate) fn new(file: &'a dyn DiskFile, base: i64, count: u64) -> Self {
        Self { file, base, count }
    }

    pub(crate) fn entry(&self, i: u64) -> Result<IndexEntry, IndexFault> {
        let mut bytes = [0; ENTRY_SIZE as usize];
        let read = self.file.read_at(&mut bytes, i * ENTRY_SIZE).map_err(IndexFault::Io)?;
        if read < bytes.len() {
            return Err(IndexFault::Bad);
        }
        IndexEntry::decode(self.base, &bytes).ok_or(IndexFault::Bad)
    }

    /// Returns the last entry whose `key` is at most `target`, and the number of entries up to it. Keys ascend from
    /// `origin`.
    ///
    /// Each step reads a block. The first is the last of the file, and the next is where the target would be if the keys
    /// grew evenly, so two reads usually suffice. Every other step bisects, which bounds the reads for any keys.
    fn search(
        &self,
        key: fn(&IndexEntry) -> i64,
        origin: i64,
        target: i64,
    ) -> Result<(Option<IndexEntry>, u64), IndexFault> {
        let (mut low, mut high, mut found) = (0, self.count, None);
        let (mut low_key, mut high_key) = (origin, i64::MAX);
        let (mut guess, mut interpolates) = (high, true);
        let mut block = Vec::new();
        while low < high {
            let entries = BLOCK_ENTRIES.get().min(high - low);
            let first = guess.saturating_sub(entries / 2).clamp(low, high - entries);
            block.resize((entries * ENTRY_SIZE) as usize, 0);
            let read = self.file.read_at(&mut block, first * ENTRY_SIZE).map_err(IndexFault::Io)?;
            let (encoded, _) = block.get(..read).unwrap_or_default().as_chunks();
            let (mut from, mut to) = (first, first + entries);
            while from < to {
                let middle = from + (to - from) / 2;
                let entry = encoded.get((middle - first) as usize);
                let entry =
                    entry.and_then(|bytes| IndexEntry::decode(self.base, bytes)).ok_or(IndexFault::Bad)?;
                if key(&entry) <= target {
                    (from, low, low_key, found) = (middle + 1, middle + 1, key(&entry), Some(entry));
                } else {
                    (to, high, high_key) = (middle, middle, key(&entry));
                }
            }
            let fraction = match interpolates {
                true => (target.abs_diff(low_key) as f64 / high_key.abs_diff(low_key).max(1) as f64).min(1.0),
                false => 0.5,
            };
            (guess, interpolates) = (low + ((high - low) as f64 * fraction) as u64, !interpolates);
        }
        Ok((found, low))
    }

    /// Returns the last entry at or before `offset`.
    pub(crate) fn by_offset(&self, offset: i64) -> Result<Option<IndexEntry>, IndexFault> {
        Ok(self.search(|e| e.offset, self.base, offset)?.0)
    }

    /// Returns the last entry at or before `position`.
    pub(crate) fn by_position(&self, position: u64) -> Result<Option<IndexEntry>, IndexFault> {
        Ok(self.search_position(position)?.0)
    }

    fn search_position(&self, position: u64) -> Result<(Option<IndexEntry>, u64), IndexFault> {
        self.search(|e| e.position.cast_signed(), 0, i64::try_from(position).unwrap_or(i64::MAX))
    }

    /// Returns the entry from which to search for the first batch with a timestamp of at least `timestamp`.
    pub(crate) fn by_timestamp(&self, timestamp: i64) -> Result<Option<IndexEntry>, IndexFault> {
        Ok(self.search(|e| e.max_timestamp_before, -1, timestamp.min(TIME_MAX).saturating_sub(1))?.0)
    }

    /// Returns the position within `bytes` of `log` from which to scan for what a lookup has `found`. It is their start,
    /// or that of a verified entry.
    pub(crate) fn confirmed_position(
        &self,
        mut found: Option<IndexEntry>,
        log: &dyn DiskFile,
        bytes: Range<u64>,
    ) -> Result<u64, IndexFault> {
        // No batch confirms an entry at the end or past it, and a stale one would hide records.
        if let Some(outer) = found.filter(|entry| entry.position >= bytes.end) {
            found = self.by_position(bytes.end.saturating_sub(1))?;
            if found.is_some_and(|inner| {
                inner.offset > outer.offset || inner.max_timestamp_before > outer.max_timestamp_before
            }) {
                return Err(IndexFault::Bad);
            }
        }
        match found.filter(|entry| bytes.contains(&entry.position)) {
            Some(entry) => confirm(log, &entry).map(|()| entry.position),
            None => Ok(bytes.start),
        }
    }

    /// Returns the final entry of a sealed segment's index.
    pub(crate) fn last(&self) -> Result<Option<IndexEntry>, IndexFault> {
        match self.count {
            0 => Ok(None),
            n => self.entry(n - 1).map(Some),
        }
    }

    /// Verifies the entries of these batches, which are given by position and base offset.
    pub(crate) fn confirm_batches(self, batches: &[(u64, i64)]) -> Result<(), IndexFault> {
        let mut indexed = IndexedOffsets::new(self);
        for &(position, offset) in batches {
            if indexed.at(position)?.is_some_and(|indexed| indexed != offset) {
                return Err(IndexFault::Bad);
            }
        }
        Ok(())
    }
}

/// The base offsets that an index has for the batches of a scan. It reads a block of entries at a time.
pub(crate) struct IndexedOffsets<'a> {
    index: SegmentIndex<'a>,
    /// All entries at these positions.
    block: Vec<IndexEntry>,
    positions: Range<u64>,
}

impl<'a> IndexedOffsets<'a> {
    pub(crate) fn new(index: SegmentIndex<'a>) -> Self {
        Self { index, block: Vec::new(), positions: 0..0 }
    }

    /// Returns the base offset of the batch at `position`, if it has an entry.
    pub(crate) fn at(&mut self, position: u64) -> Result<Option<i64>, IndexFault> {
        if !self.positions.contains(&position) {
            let SegmentIndex { file, base, count } = self.index;
            let first = self.index.search_position(position)?.1.saturating_sub(1);
            let entries = BLOCK_ENTRIES.get().min(count - first);
            let mut bytes = vec![0; (entries * ENTRY_SIZE) as usize];
            if entries > 0 {
                file.read_at(&mut bytes, first * ENTRY_SIZE).map_err(IndexFault::Io)?;
            }
            let block = bytes.as_chunks().0.iter().map(|bytes| IndexEntry::decode(base, bytes));
            self.block = block.collect::<Option<_>>().ok_or(IndexFault::Bad)?;
            let last = self.block.last().filter(|_| first + entries < count);
            self.positions = position..last.map_or(u64::MAX, |last| last.position + 1);
        }
        let found = self.block.binary_search_by_key(&position, |entry| entry.position);
        Ok(found.ok().and_then(|at| self.block.get(at)).map(|entry| entry.offset))
    }
}

/// Verifies that the entry's batch is at the stated position. The index is not fsynced, so a power loss may restore
/// stale entries from an earlier run.
pub(crate) fn confirm(log: &dyn DiskFile, entry: &IndexEntry) -> Result<(), IndexFault> {
    let mut header = [0; HEADER_SIZE];
    let read = log.read_at(&mut header, entry.position).map_err(IndexFault::Io)?;
    match BatchHeader::parse(header.get(..read).unwrap_or_default()) {
        Ok(header) if header.base_offset == entry.offset => Ok(()),
        _ => Err(IndexFault::Bad),
    }
}

/// Decides which batches get an index entry as a segment grows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct IndexCursor {
    /// Entries so far.
    pub(crate) count: u64,
    /// Position of the last entry.
    pub(crate) last_position: u64,
    /// Largest timestamp so far; initially -1.
    pub(crate) max_timestamp: i64,
}

/// The entries that an [`IndexCursor`] has added.
#[derive(Default)]
pub(crate) struct NewEntries {
    pub(crate) bytes: Vec<u8>,
    /// The last batch, if it has no entry.
    unindexed: Option<IndexEntry>,
}

impl Default for IndexCursor {
    fn default() -> Self {
        Self { count: 0, last_position: 0, max_timestamp: -1 }
    }
}

impl IndexCursor {
    /// Accounts for a batch, and appends an entry to `out` if one is due.
    pub(crate) fn batch(&mut self, base: i64, batch: IndexedBatch, interval: u64, out: &mut NewEntries) {
        let IndexedBatch { offset, position, max_timestamp, follows_gap } = batch;
        if follows_gap {
            self.before_gap(base, out);
        }
        let entry = IndexEntry { offset, position, max_timestamp_before: self.max_timestamp };
        out.unindexed = Some(entry);
        if follows_gap || position >= self.last_position + interval.max(1) {
            self.put(base, entry, out);
        }
        self.max_timestamp = self.max_timestamp.max(max_timestamp);
    }

    /// Appends the final entry of a sealed segment's index. Its batches end at `next_offset`, and it ends at `end`.
    pub(crate) fn seal(&mut self, base: i64, next_offset: i64, end: i64, size: u64, out: &mut NewEntries) {
        if next_offset < end {
            self.before_gap(base, out);
        }
        let max_timestamp_before = self.max_timestamp;
        self.put(base, IndexEntry { offset: next_offset, position: size, max_timestamp_before }, out);
    }

    /// Gives the last batch an entry, because a gap may follow it.
    pub(crate) fn before_gap(&mut self, base: i64, out: &mut NewEntries) {
        if let Some(entry) = out.unindexed {
            self.put(base, entry, out);
        }
    }

    fn put(&mut self, base: i64, entry: IndexEntry, out: &mut NewEntries) {
        out.bytes.extend_from_slice(&entry.encode(base));
        self.count += 1;
        (self.last_position, out.unindexed) = (entry.position, None);
    }
}

/// What an index needs to know about a batch.
#[derive(Clone, Copy)]
pub(crate) struct IndexedBatch {
    pub(crate) offset: i64,
    pub(crate) position: u64,
    pub(crate) max_timestamp: i64,
    pub(crate) follows_gap: bool,
}

impl IndexedBatch {
    /// Describes the batch at `position`. It follows a gap if it begins above offset `expected`.
    pub(crate) fn new(header: &BatchHeader, position: u64, expected: i64) -> Self {
        let (offset, max_timestamp) = (header.base_offset, header.max_timestamp);
        Self { offset, position, max_timestamp, follows_gap: offset > expected }
    }
}

/// Writes a whole index.
pub(crate) fn write(file: &dyn DiskFile, bytes: &[u8]) -> io::Result<()> {
    file.set_len(0)?;
    file.write_at(&mut [IoSlice::new(bytes)], 0)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use chronik_simulated_disk::SimulatedDisk;

    use super::*;
    use crate::disk::{Disk, OpenMode};

    #[test]
    fn searches_agree_with_a_scan_however_the_keys_grow() {
        let shapes: [fn(i64) -> i64; 4] =
            [|at| at, |at| at * at, |at| at / 700, |at| at + at / 1_999 * 1_000_000];
        for (shape, count) in
            shapes.into_iter().flat_map(|shape| [0, 1, 256, 257, 2_000].map(|count| (shape, count)))
        {
            let entry = |at| IndexEntry {
                offset: 50 + shape(at),
                position: 9 + shape(at) as u64,
                max_timestamp_before: shape(at) - 1,
            };
            let entries: Vec<IndexEntry> = (0..count).map(entry).collect();
            let disk = SimulatedDisk::new(1);
            disk.create_dir_all(Path::new("/data")).unwrap();
            let file = disk.open(Path::new("/data/index"), OpenMode::Create).unwrap();
            write(&*file, &Vec::from_iter(entries.iter().flat_map(|entry| entry.encode(50)))).unwrap();
            let index = SegmentIndex::new(&*file, 50, count as u64);
            let scan =
                |holds: &dyn Fn(&IndexEntry) -> bool| entries.iter().rfind(|entry| holds(entry)).copied();
            let near = (0..count)
                .step_by(37)
                .chain([count - 1])
                .flat_map(|at| [-1, 0, 9, 50].map(|by| shape(at) + by));
            for key in near.chain([i64::MIN, -1, 0, i64::MAX]) {
                assert_eq!(index.by_offset(key).unwrap(), scan(&|e| e.offset <= key), "{key}");
                assert_eq!(
                    index.by_position(key as u64).unwrap(),
                    scan(&|e| e.position <= key as u64),
                    "{key}"
                );
                assert_eq!(
                    index.by_timestamp(key).unwrap(),
                    scan(&|e| e.max_timestamp_before < key),
                    "{key}"
                );
            }
        }
    }

    #[test]
    fn entries_check_themselves() {
        for time in [-1, 0, 1_700_000_000_000, TIME_MAX] {
            let entry = IndexEntry { offset: 1_000_007, position: 4097, max_timestamp_before: time };
            let bytes = entry.encode(1_000_000);
            assert_eq!(IndexEntry::decode(1_000_000, &bytes), Some(entry));
            assert_eq!(IndexEntry::decode(1_000_001, &bytes), None);
            for i in 0..16 {
                let mut flipped = bytes;
                flipped[i] ^= 0x10;
                assert_eq!(IndexEntry::decode(1_000_000, &flipped), None, "byte {i}");
            }
        }
        assert_eq!(IndexEntry::decode(0, &[0; 16]), None);
    }
}
