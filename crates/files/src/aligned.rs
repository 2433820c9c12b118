//! Buffers for direct I/O.

/// The alignment of direct I/O in memory and in the file. It is a multiple of every common sector size.
const BLOCK: usize = 4096;

/// Bytes for a position in a file, placed in memory so that the file's blocks are aligned there too.
#[derive(Debug)]
pub struct AlignedBuffer {
    memory: Vec<u8>,
    start: usize,
    position: u64,
}

impl AlignedBuffer {
    /// Copies `pieces`, which have `length` bytes in all, for a write at `position`.
    pub fn join<'a>(position: u64, length: usize, pieces: impl Iterator<Item = &'a [u8]>) -> Self {
        let mut memory: Vec<u8> = Vec::with_capacity(length + BLOCK);
        let start = (position as usize).wrapping_sub(memory.as_ptr().addr()) % BLOCK;
        memory.resize(start, 0);
        pieces.for_each(|piece| memory.extend_from_slice(piece));
        Self { memory, start, position }
    }

    /// Returns the position of the first byte in the file.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Returns the contents.
    pub fn bytes(&self) -> &[u8] {
        self.memory.get(self.start..).unwrap_or_default()
    }

    /// Splits the contents into the bytes before the first whole block, the whole blocks, and the rest.
    pub(crate) fn split(&self) -> [&[u8]; 3] {
        let bytes = self.bytes();
        let (head, rest) = bytes.split_at(((self.position as usize).wrapping_neg() % BLOCK).min(bytes.len()));
        let (blocks, tail) = rest.split_at(rest.len() / BLOCK * BLOCK);
        [head, blocks, tail]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, OpenMode, OsDisk};

    #[test]
    fn uncached_writes_of_any_alignment_leave_adjacent_bytes_intact() {
        let directory = tempfile::tempdir().unwrap();
        let file = OsDisk.open(&directory.path().join("file"), OpenMode::Create).unwrap();
        let mut expected = Vec::new();
        // Appends, a write after a hole, the hole, and overwrites of cached pages.
        let writes = [
            (0, 1),
            (1, 4095),
            (4096, 8192),
            (12_288, 9_000),
            (40_000, 70_001),
            (21_288, 18_712),
            (100, 50_000),
        ];
        for (tag, (position, length)) in (1u8..).zip(writes) {
            let bytes: Vec<u8> = (0..length).map(|at| (at % 251) as u8 ^ tag).collect();
            let buffer = AlignedBuffer::join(position as u64, length, bytes.chunks(777));
            let [head, blocks, _] = buffer.split();
            assert!(
                blocks.is_empty() || blocks.as_ptr().addr() % BLOCK + (position + head.len()) % BLOCK == 0
            );
            file.write_uncached(&buffer).unwrap();
            expected.resize(expected.len().max(position + length), 0);
            expected[position..position + length].copy_from_slice(&bytes);
            let mut found = vec![0; expected.len() + 1];
            assert_eq!(file.read_at(&mut found, 0).unwrap(), expected.len());
            assert!(found[..expected.len()] == expected, "after the write at {position}");
        }
        file.sync_data().unwrap();
    }
}
