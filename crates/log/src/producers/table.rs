//! A compact table of one partition's producers, by id.
//!
//! A partition may track very many producers, most of which sent a single batch and disappeared. Such a producer is
//! stored packed, in 40 bytes and an index slot, and is unpacked when it writes again.

use std::borrow::Cow;
use std::hash::{BuildHasher, RandomState};

use chronik_base::Capacity;

use super::entry::{BatchMark, ProducerEntry};

/// Up to this many producers are searched linearly, without an index.
const UNINDEXED: Capacity = Capacity::new(8, 1);
/// Entries in one allocation. A single growing vector would leave its earlier copies with the allocator.
const CHUNK: Capacity = Capacity::new(1_024, 2);
/// An unused slot of the index.
const FREE: u32 = u32::MAX;

/// A producer with at most one batch and no open transaction.
#[derive(Clone, Copy, Debug)]
struct PackedProducer {
    last_append_ms: i64,
    /// Base offset of the batch; -1 without one.
    base_offset: i64,
    first_sequence: i32,
    last_sequence: i32,
    coordinator_epoch: i32,
    epoch: i16,
    from_zero: bool,
}

impl PackedProducer {
    /// `None` unless all of the producer's state fits.
    fn new(producer: &ProducerEntry) -> Option<Self> {
        let batch = producer.batches.first();
        if producer.batches.len() > 1
            || producer.transaction.is_some()
            || batch.is_some_and(|batch| batch.first_sequence != producer.run_first)
        {
            return None;
        }
        let packed = Self {
            last_append_ms: producer.last_append_ms,
            base_offset: batch.map_or(-1, |batch| batch.base_offset),
            first_sequence: batch.map_or(0, |batch| batch.first_sequence),
            last_sequence: batch.map_or(0, |batch| batch.last_sequence),
            coordinator_epoch: producer.coordinator_epoch,
            epoch: producer.epoch,
            from_zero: producer.from_zero,
        };
        (packed.batch().as_ref() == batch).then_some(packed)
    }

    fn batch(&self) -> Option<BatchMark> {
        let Self { base_offset, first_sequence, last_sequence, .. } = *self;
        // Sequences wrap from `i32::MAX` to 0.
        let delta = last_sequence.wrapping_sub(first_sequence) & i32::MAX;
        let last_offset = base_offset.saturating_add(i64::from(delta));
        (base_offset >= 0).then_some(BatchMark { first_sequence, last_sequence, base_offset, last_offset })
    }

    #[cold]
    fn unpack(&self) -> ProducerEntry {
        ProducerEntry {
            coordinator_epoch: self.coordinator_epoch,
            from_zero: self.from_zero,
            ..ProducerEntry::new(self.epoch, self.last_append_ms, self.batch().as_slice().to_vec())
        }
    }
}

#[derive(Clone, Debug)]
enum StoredProducer {
    Packed(PackedProducer),
    Full(Box<ProducerEntry>),
}

impl StoredProducer {
    fn get(&self) -> Cow<'_, ProducerEntry> {
        match self {
            StoredProducer::Full(producer) => Cow::Borrowed(producer),
            StoredProducer::Packed(packed) => Cow::Owned(packed.unpack()),
        }
    }

    fn get_mut(&mut self) -> &mut ProducerEntry {
        loop {
            match self {
                StoredProducer::Full(producer) => return producer,
                StoredProducer::Packed(packed) => *self = StoredProducer::Full(Box::new(packed.unpack())),
            }
        }
    }

    fn pack(&mut self) {
        if let StoredProducer::Full(producer) = self
            && let Some(packed) = PackedProducer::new(producer)
        {
            *self = StoredProducer::Packed(packed);
        }
    }
}

/// A list in chunks, of which all but the last are full.
#[derive(Clone, Debug, Default)]
struct ChunkedEntries(Vec<Vec<(i64, StoredProducer)>>);

impl ChunkedEntries {
    fn len(&self) -> usize {
        self.0.last().map_or(0, |last| (self.0.len() - 1) * CHUNK.get() + last.len())
    }

    fn get(&self, position: usize) -> Option<&(i64, StoredProducer)> {
        self.0.get(position / CHUNK.get())?.get(position % CHUNK.get())
    }

    fn get_mut(&mut self, position: usize) -> Option<&mut (i64, StoredProducer)> {
        self.0.get_mut(position / CHUNK.get())?.get_mut(position % CHUNK.get())
    }

    fn iter(&self) -> impl Iterator<Item = &(i64, StoredProducer)> {
        self.0.iter().flatten()
    }

    fn push(&mut self, entry: (i64, StoredProducer)) {
        match self.0.last_mut() {
            Some(last) if last.len() < CHUNK.get() => last.push(entry),
            _ => self.0.push(vec![entry]),
        }
    }
}

/// A map from producer id to [`ProducerEntry`] that iterates in insertion order.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProducerTable {
    entries: ChunkedEntries,
    /// Positions in `entries`, as a hash table with linear probing. Its length is a power of two, and at least a
    /// quarter of it is free. Empty for up to [`UNINDEXED`] entries.
    index: Vec<u32>,
    /// Randomly keyed, because clients choose the ids in their batches.
    hasher: RandomState,
}

impl ProducerTable {
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn contains(&self, id: i64) -> bool {
        self.position(id).is_some()
    }

    pub(crate) fn get(&self, id: i64) -> Option<Cow<'_, ProducerEntry>> {
        Some(self.entries.get(self.position(id)?)?.1.get())
    }

    pub(crate) fn get_mut(&mut self, id: i64) -> Option<&mut ProducerEntry> {
        let position = self.position(id)?;
        Some(self.entries.get_mut(position)?.1.get_mut())
    }

    #[allow(clippy::indexing_slicing, reason = "the position was just found or filled")]
    pub(crate) fn get_or_insert(
        &mut self,
        id: i64,
        new: impl FnOnce() -> ProducerEntry,
    ) -> &mut ProducerEntry {
        let position = self.position(id).unwrap_or_else(|| self.push(id, new()));
        self.entries.0[position / CHUNK.get()][position % CHUNK.get()].1.get_mut()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (i64, Cow<'_, ProducerEntry>)> {
        self.entries.iter().map(|(id, stored)| (*id, stored.get()))
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = i64> {
        self.entries.iter().map(|(id, _)| *id)
    }

    /// Keeps the producers for which `keep` returns true. It may change them.
    pub(crate) fn retain(&mut self, mut keep: impl FnMut(i64, &mut ProducerEntry) -> bool) {
        let before = self.entries.len();
        for (id, mut stored) in std::mem::take(&mut self.entries).0.into_iter().flatten() {
            if keep(id, stored.get_mut()) {
                stored.pack();
                self.entries.push((id, stored));
            }
        }
        if self.entries.len() < before {
            self.rebuild_index();
        }
    }

    /// Changes every producer.
    pub(crate) fn update_all(&mut self, mut update: impl FnMut(i64, &mut ProducerEntry)) {
        self.retain(|id, producer| {
            update(id, producer);
            true
        });
    }

    /// Packs the producers that fit, such as those whose transactions have ended.
    pub(crate) fn pack(&mut self) {
        self.entries.0.iter_mut().flatten().for_each(|(_, stored)| stored.pack());
    }

    /// Adds a producer that is not in the table, and returns its position.
    #[cold]
    fn push(&mut self, id: i64, producer: ProducerEntry) -> usize {
        // The previously added producer has its first batch by now.
        if let Some((_, previous)) = self.entries.0.last_mut().and_then(|last| last.last_mut()) {
            previous.pack();
        }
        let position = self.entries.len();
        self.entries.push((id, StoredProducer::Full(Box::new(producer))));
        if self.entries.len() > self.index.len() / 4 * 3 {
            self.rebuild_index();
        } else {
            add_to_index(&mut self.index, self.hasher.hash_one(id), position);
        }
        position
    }

    fn position(&self, id: i64) -> Option<usize> {
        if self.index.is_empty() {
            return (0..UNINDEXED.get())
                .map_while(|at| self.entries.get(at))
                .position(|(known, _)| *known == id);
        }
        let mut slot = self.hasher.hash_one(id) as usize;
        loop {
            // A free slot names no entry, which ends the search.
            let position = *self.index.get(slot & (self.index.len() - 1))? as usize;
            if self.entries.get(position)?.0 == id {
                return Some(position);
            }
            slot = slot.wrapping_add(1);
        }
    }

    fn rebuild_index(&mut self) {
        self.index = Vec::new();
        if self.entries.len() > UNINDEXED.get() {
            self.index = vec![FREE; (self.entries.len() * 3 / 2).next_power_of_two()];
            for (position, (id, _)) in self.entries.iter().enumerate() {
                add_to_index(&mut self.index, self.hasher.hash_one(id), position);
            }
        }
    }
}

fn add_to_index(index: &mut [u32], hash: u64, position: usize) {
    let (before, from) = index.split_at_mut(hash as usize & index.len().saturating_sub(1));
    if let Some(free) = from.iter_mut().chain(before).find(|slot| **slot == FREE) {
        *free = position as u32;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::producers::TransactionRange;

    fn mark(first_sequence: i32, count: i32, base_offset: i64) -> BatchMark {
        let last_sequence = first_sequence.wrapping_add(count - 1) & i32::MAX;
        BatchMark {
            first_sequence,
            last_sequence,
            base_offset,
            last_offset: base_offset + i64::from(count) - 1,
        }
    }

    #[test]
    fn a_producer_with_one_batch_takes_less_than_50_bytes() {
        let mut table = ProducerTable::default();
        for id in 0..62_500 {
            table.get_or_insert(id, || ProducerEntry::new(0, id, vec![mark(0, 3, 3 * id)]));
        }
        let unpacked = table.entries.iter().filter(|(_, stored)| matches!(stored, StoredProducer::Full(_)));
        assert_eq!(unpacked.count(), 1);
        let entries: usize = table.entries.0.iter().map(Vec::capacity).sum();
        let bytes = entries * size_of::<(i64, StoredProducer)>() + size_of_val(&table.index[..]);
        assert!(bytes < 50 * table.len(), "{bytes}");
        table.retain(|id, _| id == 7);
        assert_eq!((table.entries.0[0].capacity(), table.index.capacity()), (1, 0));
    }

    fn producer() -> impl Strategy<Value = ProducerEntry> {
        let batch = (prop_oneof![0..5, i32::MAX - 3..=i32::MAX], 1..6, 0..100i64, 0..2i64);
        let batch = batch.prop_map(|(sequence, count, offset, skew)| {
            let mark = mark(sequence, count, offset);
            BatchMark { last_offset: mark.last_offset + skew, ..mark }
        });
        (prop::collection::vec(batch, 0..3), any::<(i16, i64, i32, bool, bool, bool)>()).prop_map(
            |(batches, (epoch, time, coordinator_epoch, from_zero, is_open, has_longer_run))| {
                let mut producer = ProducerEntry::new(epoch, time, batches);
                producer.run_first -= i32::from(has_longer_run && !producer.batches.is_empty());
                producer.transaction = is_open.then_some(TransactionRange { first: 1, last: 2 });
                ProducerEntry { coordinator_epoch, from_zero, ..producer }
            },
        )
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn it_behaves_like_a_map(steps in prop::collection::vec((0..60i64, producer(), 0..30), 1..150)) {
            let (mut table, mut map) = (ProducerTable::default(), BTreeMap::new());
            for (id, producer, action) in steps {
                match action {
                    0 => {
                        table.retain(|known, _| known % 3 != id % 3);
                        map.retain(|known, _| known % 3 != id % 3);
                    }
                    1 => table.pack(),
                    _ => {
                        *table.get_or_insert(id, || producer.clone()) = producer.clone();
                        map.insert(id, producer);
                    }
                }
                prop_assert_eq!(table.len(), map.len());
                for id in 0..60 {
                    let found = table.get(id);
                    prop_assert_eq!(found.as_deref(), map.get(&id));
                }
            }
        }
    }
}
