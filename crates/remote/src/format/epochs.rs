//! The leader epochs of a remote log.

use chronik_base::Capacity;
use serde::{Deserialize, Serialize};

/// Only the latest epochs are kept, because every upload rewrites them.
const EPOCHS_MAX: Capacity = Capacity::new(512, 3);

/// Leader epochs in ascending order, each with the offset of its first record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochStarts(Vec<(i32, i64)>);

impl EpochStarts {
    /// Notes the next batch.
    pub(crate) fn note(&mut self, epoch: i32, offset: i64) {
        if epoch > self.0.last().map_or(-1, |(last, _)| *last) {
            self.0.push((epoch, offset));
        }
    }

    /// Adds the epochs of a new segment, and removes those that end at or below `start`.
    pub(crate) fn append(&mut self, later: &Self, start: i64) {
        later.0.iter().for_each(|&(epoch, offset)| self.note(epoch, offset));
        let ended = self.0.partition_point(|(_, first)| *first <= start).saturating_sub(1);
        self.0.drain(..ended.max(self.0.len().saturating_sub(EPOCHS_MAX.get())));
    }

    /// Removes the epochs that start at or above `end`.
    pub(crate) fn truncate(&mut self, end: i64) {
        self.0.retain(|(_, first)| *first < end);
    }

    /// Returns the epoch of the record at `offset`, if it is still known.
    pub fn epoch_at(&self, offset: i64) -> Option<i32> {
        self.0.iter().rfind(|(_, first)| *first <= offset).map(|(epoch, _)| *epoch)
    }

    /// Returns the largest epoch up to `epoch`, and the start of the next one. An epoch below all known ones is
    /// returned as it is.
    pub fn end_of(&self, epoch: i32) -> (i32, Option<i64>) {
        let found = self.0.iter().rfind(|(known, _)| *known <= epoch).map_or(epoch, |(known, _)| *known);
        (found, self.0.iter().find(|(known, _)| *known > epoch).map(|(_, first)| *first))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epochs_are_found_until_their_records_are_gone() {
        let mut epochs = EpochStarts(vec![(1, 0), (3, 10)]);
        epochs.append(&EpochStarts(vec![(3, 15), (6, 20)]), 9);
        assert_eq!([0, 9, 10, 19, 20].map(|offset| epochs.epoch_at(offset)), [1, 1, 3, 3, 6].map(Some));
        let ends = [(0, Some(0)), (1, Some(10)), (1, Some(10)), (3, Some(20)), (6, None)];
        assert_eq!([0, 1, 2, 5, 7].map(|epoch| epochs.end_of(epoch)), ends);
        epochs.append(&EpochStarts::default(), 10);
        epochs.truncate(20);
        assert_eq!(epochs.0, [(3, 10)]);
        epochs.append(&EpochStarts((4..1_000).map(|epoch| (epoch, i64::from(epoch) + 20)).collect()), 10);
        assert_eq!(
            (epochs.0.len(), epochs.epoch_at(10), epochs.epoch_at(2_000)),
            (EPOCHS_MAX.get(), None, Some(999))
        );
    }
}
