//! The batches in memory: those that are not in a segment yet, preceded by a cache of the latest stored ones.

use std::collections::VecDeque;

use bytes::Bytes;
use chronik_base::{debug_invariant, invariant};

use crate::counters::{LogCounters, uncount};

/// Memory overhead of a batch in the tail.
const TAIL_OVERHEAD: u64 = 96;

/// A batch in memory, or a direct batch that follows one.
#[derive(Clone, Debug)]
pub(crate) struct TailBatch {
    pub(crate) base_offset: i64,
    pub(crate) last_offset: i64,
    pub(crate) segment: i64,
    pub(crate) position: u64,
    pub(crate) max_timestamp: i64,
    pub(crate) size: u32,
    /// Empty for a direct batch.
    pub(crate) bytes: Bytes,
}

impl TailBatch {
    /// Returns whether both are direct batches, and `next` follows this one in its segment.
    pub(crate) fn is_in_one_range_with(&self, next: &Self) -> bool {
        self.bytes.is_empty()
            && next.bytes.is_empty()
            && (self.segment, self.end_position()) == (next.segment, next.position)
    }

    pub(crate) fn memory(&self) -> u64 {
        self.bytes.len() as u64 + TAIL_OVERHEAD
    }

    pub(crate) fn end_position(&self) -> u64 {
        self.position + u64::from(self.size)
    }
}

/// The bytes of memory that a tail has freed.
#[derive(Debug, Default, PartialEq, Eq)]
#[must_use = "the directory's counters must be lowered"]
pub(crate) struct FreedMemory {
    total: u64,
    unspilled: u64,
}

impl FreedMemory {
    /// Subtracts the memory from a directory's counters.
    pub(crate) fn uncount(self, counters: &LogCounters) {
        uncount(&counters.tail_bytes, self.total);
        uncount(&counters.unspilled, self.unspilled);
    }

    fn add(&mut self, batch: &TailBatch, is_spilled: bool) {
        self.total += batch.memory();
        if !is_spilled {
            self.unspilled += batch.memory();
        }
    }
}

/// The written batches at the end of a log, in offset order.
#[derive(Default)]
pub(crate) struct LogTail {
    batches: VecDeque<TailBatch>,
    /// The number of batches at the front that are in their segments too. At most the number of batches.
    spilled: usize,
}

impl LogTail {
    /// Adds a batch that this process has written.
    pub(crate) fn push(&mut self, batch: TailBatch) {
        invariant(
            self.batches.back().is_none_or(|last| last.last_offset <= batch.base_offset),
            "batches are written in offset order",
        );
        debug_invariant(
            || self.batches.back().is_none_or(|last| last.segment <= batch.segment),
            "batches are written in the order of their segments",
        );
        self.batches.push_back(batch);
    }

    /// Adds a batch from the journal. Recovery has checked its order, since a disk must not violate an invariant.
    pub(crate) fn push_replayed(&mut self, batch: TailBatch) {
        self.batches.push_back(batch);
    }

    pub(crate) fn batches(&self) -> impl DoubleEndedIterator<Item = &TailBatch> {
        self.batches.iter()
    }

    /// Returns the batches that are not in their segments yet.
    pub(crate) fn unspilled(&self) -> impl DoubleEndedIterator<Item = &TailBatch> + ExactSizeIterator {
        self.batches.iter().skip(self.spilled)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub(crate) fn has_unspilled(&self) -> bool {
        self.spilled < self.batches.len()
    }

    /// Returns whether the first batch starts at or below `offset`.
    pub(crate) fn reaches_back_to(&self, offset: i64) -> bool {
        self.batches.front().is_some_and(|first| first.base_offset <= offset)
    }

    /// Returns the batches, from the one containing `offset`.
    pub(crate) fn read(
        &self,
        offset: i64,
        max_bytes: usize,
        limit: i64,
        at_least_one: bool,
    ) -> Vec<TailBatch> {
        // Most readers are at the end, where a binary search would miss the CPU's cache at every step.
        let first = match self.batches.iter().rev().take(4).position(|b| b.last_offset < offset) {
            Some(after) => self.batches.len() - after,
            None => self.batches.partition_point(|b| b.last_offset < offset),
        };
        let mut bytes = 0;
        let mut taken = 0;
        for batch in self.batches.iter().skip(first) {
            let fits = bytes + batch.size as usize <= max_bytes || (taken == 0 && at_least_one);
            if batch.last_offset >= limit || !fits {
                break;
            }
            bytes += batch.size as usize;
            taken += 1;
        }
        self.batches.iter().skip(first).take(taken).cloned().collect()
    }

    /// Records that the first `count` unspilled batches are in their segments.
    pub(crate) fn mark_spilled(&mut self, count: usize) {
        self.spilled += count;
        invariant(self.spilled <= self.batches.len(), "a batch stays in memory while it is spilled");
    }

    /// Removes the spilled batches that end below `end`.
    pub(crate) fn evict(&mut self, end: i64) -> FreedMemory {
        let freed = self.remove_first(|batch, is_spilled| is_spilled && batch.last_offset < end);
        if self.batches.is_empty() || self.batches.capacity() > 4 * self.batches.len() + 64 {
            self.batches.shrink_to_fit();
        }
        freed
    }

    /// Removes the batches of the first segment, if it has this base offset.
    pub(crate) fn remove_segment(&mut self, base: i64) -> FreedMemory {
        self.remove_first(|batch, _| batch.segment == base)
    }

    /// Removes all batches.
    pub(crate) fn clear(&mut self) -> FreedMemory {
        std::mem::take(self).remove_first(|_, _| true)
    }

    /// Removes batches from the front while `is_gone`, which also gets whether the batch is spilled.
    fn remove_first(&mut self, is_gone: impl Fn(&TailBatch, bool) -> bool) -> FreedMemory {
        let mut freed = FreedMemory::default();
        while let Some(first) = self.batches.front().filter(|first| is_gone(first, self.spilled > 0)) {
            freed.add(first, self.spilled > 0);
            self.spilled = self.spilled.saturating_sub(1);
            self.batches.pop_front();
        }
        freed
    }

    /// Removes the batches that start at or above `end`. Also returns the segments that hold unspilled direct batches
    /// among them.
    pub(crate) fn truncate(&mut self, end: i64) -> (FreedMemory, Vec<i64>) {
        let (mut freed, mut segments) = (FreedMemory::default(), Vec::new());
        while let Some(last) = self.batches.back().filter(|last| last.base_offset >= end) {
            let is_spilled = !self.has_unspilled();
            freed.add(last, is_spilled);
            if !is_spilled && last.bytes.is_empty() && segments.last() != Some(&last.segment) {
                segments.push(last.segment);
            }
            self.batches.pop_back();
            self.spilled = self.spilled.min(self.batches.len());
        }
        (freed, segments)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMORY: u64 = 10 + TAIL_OVERHEAD;

    /// Returns a batch of two records and ten bytes. A segment has two batches.
    fn batch(number: i64) -> TailBatch {
        TailBatch {
            base_offset: 2 * number,
            last_offset: 2 * number + 1,
            segment: number / 2 * 4,
            position: number as u64 % 2 * 10,
            max_timestamp: 0,
            size: 10,
            bytes: Bytes::from_static(&[0; 10]),
        }
    }

    fn tail(batches: i64, spilled: usize) -> LogTail {
        let mut tail = LogTail::default();
        (0..batches).for_each(|number| tail.push(batch(number)));
        tail.mark_spilled(spilled);
        tail
    }

    fn bases<'a>(batches: impl IntoIterator<Item = &'a TailBatch>) -> Vec<i64> {
        batches.into_iter().map(|batch| batch.base_offset).collect()
    }

    #[test]
    fn only_spilled_batches_are_evicted() {
        let mut tail = tail(4, 2);
        assert_eq!(tail.evict(3), FreedMemory { total: MEMORY, unspilled: 0 });
        assert_eq!(tail.evict(i64::MAX), FreedMemory { total: MEMORY, unspilled: 0 });
        assert_eq!((bases(tail.batches()), bases(tail.unspilled())), (vec![4, 6], vec![4, 6]));
        assert!(tail.reaches_back_to(4) && !tail.reaches_back_to(3));
    }

    #[test]
    fn removed_batches_are_counted_by_whether_they_were_spilled() {
        assert_eq!(tail(4, 1).clear(), FreedMemory { total: 4 * MEMORY, unspilled: 3 * MEMORY });
        assert_eq!(tail(4, 1).remove_segment(0), FreedMemory { total: 2 * MEMORY, unspilled: MEMORY });
        assert_eq!(tail(4, 1).remove_segment(4), FreedMemory::default());
        let mut tail = tail(4, 3);
        assert_eq!(tail.truncate(2).0, FreedMemory { total: 3 * MEMORY, unspilled: MEMORY });
        tail.push(batch(1));
        assert_eq!(bases(tail.unspilled()), [2]);
    }

    #[test]
    fn a_truncation_names_the_segments_of_unspilled_direct_batches() {
        let mut tail = LogTail::default();
        (0..6).for_each(|number| tail.push(TailBatch { bytes: Bytes::new(), ..batch(number) }));
        tail.mark_spilled(2);
        assert_eq!(tail.truncate(2).1, [8, 4]);
    }

    #[test]
    fn a_read_returns_whole_batches_within_its_limits() {
        let tail = tail(8, 0);
        assert_eq!(bases(&tail.read(3, 25, i64::MAX, false)), [2, 4]);
        assert_eq!(bases(&tail.read(12, 100, 15, false)), [12]);
        assert_eq!(bases(&tail.read(0, 5, i64::MAX, true)), [0]);
        assert!(tail.read(0, 5, i64::MAX, false).is_empty() && tail.read(16, 100, i64::MAX, true).is_empty());
    }
}
