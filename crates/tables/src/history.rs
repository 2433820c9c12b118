//! Recognises the records of a partition that a table already has, when the committer reads them again.
//!
//! Offsets and leader epochs do not identify a record: a cluster that is restored from a backup reuses both. But one
//! leader writes each epoch, so two logs agree within an epoch if they agree on its first batch, unless a producer has
//! repeated that batch exactly.

use std::ops::Range;

use chronik_records::BatchHeader;
use serde::{Deserialize, Serialize};

use crate::partitions::Cursor;

/// Each commit rewrites them all.
const EPOCHS_MAX: usize = 8;

/// A batch's base offset, leader epoch and CRC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct BatchId(i64, i32, u32);

impl From<&BatchHeader> for BatchId {
    fn from(header: &BatchHeader) -> Self {
        Self(header.base_offset, header.partition_leader_epoch, header.crc)
    }
}

/// The part of a partition's log that the table has rows of.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct PartitionHistory {
    /// The offset after the last row.
    end: i64,
    /// The first batch of each of the latest leader epochs that have rows.
    epochs: Vec<BatchId>,
}

impl PartitionHistory {
    /// Returns whether the table has the record at this offset, which [`Self::compare`] must have covered.
    pub(crate) fn has(&self, offset: i64) -> bool {
        offset < self.end
    }

    /// Returns the offset after the last row.
    pub(crate) fn end(&self) -> i64 {
        self.end
    }

    /// Records that the table gets a row.
    pub(crate) fn add(&mut self, batch: BatchId, offset: i64) {
        if self.epochs.last().is_none_or(|last| last.1 != batch.1) {
            self.epochs.retain(|first| first.0 < batch.0);
            self.epochs.push(batch);
        }
        self.end = offset + 1;
    }

    /// Compares it with the log's batches of these offsets, and cuts it off where they differ. Returns that offset.
    pub(crate) fn compare(&mut self, offsets: Range<i64>, batches: &[BatchId]) -> Option<i64> {
        let is_missing =
            |first: &&BatchId| offsets.contains(&first.0) && batches.binary_search(first).is_err();
        let is_new = |batch: &&BatchId| self.has(batch.0) && self.epoch_at(batch.0) != Some(batch.1);
        let offset =
            self.epochs.iter().find(is_missing).into_iter().chain(batches.iter().find(is_new)).min()?.0;
        self.epochs.retain(|first| first.0 < offset);
        self.end = offset;
        Some(offset)
    }

    /// Prepares for reading again from a position that the log is known to have had. Its epoch may be forgotten here.
    pub(crate) fn rewind(&mut self, to: Cursor) {
        if to.epoch >= 0 && self.epoch_at(to.offset - 1).is_none() {
            self.epochs.insert(0, BatchId(to.offset - 1, to.epoch, 0));
        }
    }

    /// Cuts it off at a leader epoch that has begun after a restore. Its records are new, even if they look the same.
    pub(crate) fn cut_at(&mut self, epoch: i32) {
        if let Some(at) = self.epochs.iter().position(|first| first.1 >= epoch) {
            self.end = self.epochs.drain(at..).next().map_or(self.end, |first| first.0);
        }
    }

    /// Forgets all but the latest epochs before a published offset.
    pub(crate) fn trim(&mut self, published: i64) {
        let before = self.epochs.partition_point(|first| first.0 < published);
        self.epochs.drain(..before.saturating_sub(EPOCHS_MAX));
    }

    fn epoch_at(&self, offset: i64) -> Option<i32> {
        let after = self.epochs.partition_point(|first| first.0 <= offset);
        Some(self.epochs.get(after.checked_sub(1)?)?.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Batches of ten records, two in each epoch. A batch's CRC is its offset.
    fn batches(offsets: Range<i64>) -> Vec<BatchId> {
        offsets.step_by(10).map(|offset| BatchId(offset, offset as i32 / 20, offset as u32)).collect()
    }

    fn history(end: i64) -> PartitionHistory {
        let mut history = PartitionHistory::default();
        batches(0..end).into_iter().for_each(|batch| history.add(batch, batch.0 + 9));
        history
    }

    #[test]
    fn the_same_log_is_recognised_up_to_the_last_row() {
        let mut history = history(60);
        assert_eq!(history.compare(10..80, &batches(10..80)), None);
        assert!(history.has(59) && !history.has(60));
    }

    #[test]
    fn a_log_that_reuses_an_epoch_differs_from_its_first_record() {
        for (case, reused, differs_at) in [
            ("at the same offset", BatchId(40, 2, 7), 40),
            ("at an earlier offset", BatchId(30, 2, 30), 30),
            ("after an aborted transaction", BatchId(50, 2, 50), 40),
            ("not, and continues the earlier one", BatchId(40, 1, 40), 40),
        ] {
            let (mut history, log) = (history(60), [batches(10..30), vec![reused]].concat());
            assert_eq!(history.compare(10..60, &log), Some(differs_at), "{case}");
            assert!(history.has(differs_at - 1) && !history.has(differs_at), "{case}");
        }
    }

    #[test]
    fn an_epoch_after_a_restore_is_new_even_with_the_same_first_batch() {
        for (epoch, end) in [(2, 40), (3, 60)] {
            let mut history = history(60);
            history.cut_at(epoch);
            assert_eq!((history.compare(10..80, &batches(10..80)), history.end()), (None, end));
        }
    }

    #[test]
    fn the_published_epoch_is_recognised_after_it_is_forgotten() {
        let mut history = history(400);
        history.trim(400);
        assert_eq!(history.epochs.len(), EPOCHS_MAX);
        history.rewind(Cursor { offset: 10, epoch: 0 });
        assert_eq!(history.compare(10..30, &[BatchId(10, 0, 10), BatchId(20, 1, 7)]), Some(20));
    }
}
