//! Finds the outcome of each transactional batch of a log, from the markers that follow it.

use std::collections::BTreeMap;

/// What became of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It is in no transaction, or in a committed one.
    Committed,
    /// Its transaction was aborted.
    Aborted,
    /// The log does not have its marker.
    Undecided,
}

/// Collects the transactions of a log in offset order.
#[derive(Default)]
pub struct Transactions {
    /// The first offset of each producer's open transaction.
    open: BTreeMap<i64, i64>,
    /// The transactions that did not commit, by producer id and first offset: the offset of their end, and the outcome.
    failed: BTreeMap<(i64, i64), (i64, Outcome)>,
}

impl Transactions {
    /// Notes a transactional batch.
    pub fn on_batch(&mut self, producer_id: i64, offset: i64) {
        self.open.entry(producer_id).or_insert(offset);
    }

    /// Notes a marker.
    pub fn on_marker(&mut self, producer_id: i64, offset: i64, is_commit: bool) {
        if let Some(first) = self.open.remove(&producer_id).filter(|_| !is_commit) {
            self.failed.insert((producer_id, first), (offset, Outcome::Aborted));
        }
    }

    /// Notes that the log ends before `offset`, or is unreadable from there. A later marker may be another transaction's.
    pub fn on_gap(&mut self, offset: i64) {
        for (producer_id, first) in std::mem::take(&mut self.open) {
            self.failed.insert((producer_id, first), (offset, Outcome::Undecided));
        }
    }

    /// Returns the outcome of the transactional batch at `offset`.
    pub fn outcome(&self, producer_id: i64, offset: i64) -> Outcome {
        let last = self.failed.range((producer_id, i64::MIN)..=(producer_id, offset)).next_back();
        last.filter(|(_, (end, _))| offset < *end).map_or(Outcome::Committed, |(_, (_, outcome))| *outcome)
    }
}

#[cfg(test)]
mod tests {
    use super::Outcome::*;
    use super::*;

    #[test]
    fn a_batch_has_the_outcome_of_its_producers_next_marker() {
        let mut all = Transactions::default();
        let batches = [(1, 0), (2, 1), (1, 2), (1, 5), (2, 7), (2, 20), (1, 22)];
        batches[..3].iter().for_each(|(producer, offset)| all.on_batch(*producer, *offset));
        all.on_marker(1, 3, false);
        all.on_marker(2, 4, true);
        all.on_batch(1, 5);
        all.on_marker(1, 6, true);
        all.on_batch(2, 7);
        all.on_gap(8);
        all.on_batch(2, 20);
        all.on_marker(2, 21, true);
        all.on_batch(1, 22);
        all.on_gap(23);
        assert_eq!(
            batches.map(|(producer, offset)| all.outcome(producer, offset)),
            [Aborted, Committed, Aborted, Committed, Undecided, Committed, Undecided]
        );
    }
}
