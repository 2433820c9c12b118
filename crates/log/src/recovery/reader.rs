//! Reads the entries of a journal file.

use std::collections::HashMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use chronik_base::Capacity;

use crate::disk::{Disk, DiskFile, OpenMode};
use crate::entry::{
    DecodedEntry, ENTRY_HEADER, EntryHeader, FILE_HEADER, JournalEntryKind, JournalPosition,
    PartitionDefinition, decode_header,
};
use crate::ids::PartitionKey;

/// Bytes read at a time.
const WINDOW: Capacity = Capacity::new(1 << 20, 200);
/// Bytes that suffice to validate any entry header.
const LOOK: usize = ENTRY_HEADER + 128;

/// A sequential reader of a journal file.
pub(super) struct JournalReader {
    file: Arc<dyn DiskFile>,
    pub(super) window: Bytes,
    /// Where `window` begins in the file.
    pub(super) at: u64,
    pub(super) length: u64,
}

impl JournalReader {
    pub(super) fn open(disk: &dyn Disk, path: &Path) -> io::Result<Self> {
        let file = disk.open(path, OpenMode::Read)?;
        let length = file.len()?;
        Ok(Self { file, window: Bytes::new(), at: 0, length })
    }

    /// Buffers at least `count` bytes, if the file has them.
    pub(super) fn need(&mut self, count: usize) -> io::Result<bool> {
        if self.window.len() >= count {
            return Ok(true);
        }
        let left = self.length.saturating_sub(self.at + self.window.len() as u64);
        let want = count.max(WINDOW.get());
        let more = usize::try_from(left).unwrap_or(usize::MAX).min(want - self.window.len());
        let mut bytes = BytesMut::zeroed(self.window.len() + more);
        let (old, new) = bytes.split_at_mut(self.window.len());
        old.copy_from_slice(&self.window);
        let read = self.file.read_at(new, self.at + self.window.len() as u64)?;
        bytes.truncate(self.window.len() + read);
        self.window = bytes.freeze();
        Ok(self.window.len() >= count)
    }

    /// Decodes the next entry. An incomplete one yields [`DecodedEntry::Nothing`].
    pub(super) fn entry(&mut self, number: u64) -> io::Result<DecodedEntry> {
        let mut need = ENTRY_HEADER;
        loop {
            if !self.need(need)? {
                return Ok(DecodedEntry::Nothing);
            }
            match decode_header(number, &self.window) {
                DecodedEntry::Need(more) => need = more,
                found => return Ok(found),
            }
        }
    }

    pub(super) fn skip(&mut self, count: usize) -> Bytes {
        let count = count.min(self.window.len());
        self.at += count as u64;
        self.window.split_to(count)
    }

    pub(super) fn exhausted(&self) -> bool {
        self.window.is_empty() && self.at >= self.length
    }

    /// Skips to the next valid entry. Returns whether there is one, and whether all skipped bytes were zeros.
    pub(super) fn find_entry(&mut self, number: u64) -> io::Result<(bool, bool)> {
        let mut zeros = true;
        while !self.exhausted() {
            let whole = self.need(LOOK)?;
            let window = &self.window;
            // Only try positions with enough bytes after them to validate an entry, except at the end of the file.
            let positions = if whole { window.len() - LOOK + 1 } else { window.len() };
            // Most of a journal file is preallocated zeros, and the last byte of a header, its kind, is never zero.
            const ZEROS: [u8; 512] = [0; 512];
            let blank = window.as_chunks().0.iter().take_while(|chunk: &&[u8; 512]| **chunk == ZEROS).count()
                * ZEROS.len();
            let found = (blank.saturating_sub(ENTRY_HEADER)..positions).find(|at| {
                let bytes = window.get(*at..).unwrap_or_default();
                let bytes = bytes.get(..LOOK).unwrap_or(bytes);
                matches!(decode_header(number, bytes), DecodedEntry::Entry(_) | DecodedEntry::Newer(_))
            });
            let skipped = self.skip(found.unwrap_or(positions));
            zeros &= skipped.iter().skip(blank).all(|b| *b == 0);
            if found.is_some() {
                return Ok((true, zeros));
            }
        }
        Ok((false, zeros))
    }

    /// Records the position of each partition's last truncation or reset entry.
    pub(super) fn find_truncations(
        mut self,
        number: u64,
        truncations: &mut HashMap<PartitionKey, JournalPosition>,
    ) -> io::Result<()> {
        let mut slots = HashMap::new();
        self.need(FILE_HEADER)?;
        self.skip(FILE_HEADER);
        loop {
            let EntryHeader { kind, slot, length } = match self.entry(number)? {
                DecodedEntry::Entry(entry) => entry,
                DecodedEntry::Need(_) | DecodedEntry::Nothing if self.find_entry(number)?.0 => continue,
                _ => return Ok(()),
            };
            if kind == JournalEntryKind::End || !self.need(ENTRY_HEADER + length)? {
                return Ok(());
            }
            let at = JournalPosition { file: number, position: self.at };
            self.skip(ENTRY_HEADER);
            let payload = self.skip(length);
            match kind {
                JournalEntryKind::Define => {
                    slots.extend(PartitionDefinition::decode(&payload).map(|d| (slot, d.key)))
                }
                JournalEntryKind::Truncate | JournalEntryKind::Reset => {
                    truncations.extend(slots.get(&slot).map(|key| (*key, at)))
                }
                _ => {}
            }
        }
    }
}
