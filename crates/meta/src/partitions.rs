//! The partitions of one topic, stored in chunks that copies share. Changing one partition of ten thousand copies one
//! small chunk and the chunk list.

use std::sync::Arc;

use chronik_base::Capacity;

use crate::partition::Partition;

/// The number of partitions per chunk.
const PIECE: Capacity = Capacity::new(32, 2);

/// The partitions of a topic by index, from 0.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Partitions {
    pieces: Vec<Arc<Vec<Partition>>>,
    len: usize,
}

impl Partitions {
    /// Returns the number of partitions.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there are no partitions.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The partition with that index.
    pub fn get(&self, index: i32) -> Option<&Partition> {
        let index = usize::try_from(index).ok()?;
        self.pieces.get(index / PIECE.get())?.get(index % PIECE.get())
    }

    /// Returns the partition with that index, mutably.
    pub(crate) fn get_mut(&mut self, index: i32) -> Option<&mut Partition> {
        let index = usize::try_from(index).ok()?;
        Arc::make_mut(self.pieces.get_mut(index / PIECE.get())?).get_mut(index % PIECE.get())
    }

    /// Adds a partition. Its index is the number of partitions before it.
    pub(crate) fn push(&mut self, partition: Partition) {
        match self.pieces.last_mut() {
            Some(piece) if piece.len() < PIECE.get() => Arc::make_mut(piece).push(partition),
            _ => self.pieces.push(Arc::new(vec![partition])),
        }
        self.len += 1;
    }

    /// Returns a copy with every partition replaced for which `change` returns a new value; `None` if nothing changed.
    pub(crate) fn map_some(&self, mut change: impl FnMut(&Partition) -> Option<Partition>) -> Option<Self> {
        let mut next: Option<Self> = None;
        for (at, piece) in self.pieces.iter().enumerate() {
            for (within, partition) in piece.iter().enumerate() {
                let Some(changed) = change(partition) else { continue };
                let copy = next.get_or_insert_with(|| self.clone());
                let slot = copy.pieces.get_mut(at).and_then(|piece| Arc::make_mut(piece).get_mut(within));
                if let Some(slot) = slot {
                    *slot = changed;
                }
            }
        }
        next
    }

    /// Returns the indices of the partitions in `after` that are new or differ from `before`. Shared chunks are
    /// skipped.
    pub(crate) fn changed(before: &Self, after: &Self) -> Vec<i32> {
        let mut changed = Vec::new();
        for (at, piece) in after.pieces.iter().enumerate() {
            let old = before.pieces.get(at);
            if old.is_some_and(|old| Arc::ptr_eq(old, piece)) {
                continue;
            }
            for (within, partition) in piece.iter().enumerate() {
                if old.and_then(|old| old.get(within)) != Some(partition) {
                    changed.extend(i32::try_from(at * PIECE.get() + within));
                }
            }
        }
        changed
    }

    /// The partitions in order, with their index.
    pub fn iter(&self) -> impl Iterator<Item = (i32, &Partition)> {
        (0i32..).zip(self.pieces.iter().flat_map(|piece| piece.iter()))
    }
}

impl FromIterator<Partition> for Partitions {
    fn from_iter<T: IntoIterator<Item = Partition>>(partitions: T) -> Self {
        let mut result = Self::default();
        for partition in partitions {
            result.push(partition);
        }
        result
    }
}
