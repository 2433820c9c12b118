//! Filters aborted transactions for a `read_committed` reader (KIP-98).

use crate::batch::Batch;
use crate::marker::EndTransaction;

/// The aborted transactions of a range of a log, while its batches are read in order.
#[derive(Clone, Debug, Default)]
pub struct AbortedTransactions {
    /// First offset and producer of the transactions that have not started yet, with the next one last.
    later: Vec<(i64, i64)>,
    /// Producers with an aborted transaction that is open at the current position.
    open: Vec<i64>,
}

impl AbortedTransactions {
    /// Creates a filter from the producer id and first offset of each transaction in a fetch response, in any order.
    pub fn new(aborted: impl IntoIterator<Item = (i64, i64)>) -> Self {
        let mut later: Vec<_> = aborted.into_iter().map(|(producer, first)| (first, producer)).collect();
        later.sort_unstable_by(|a, b| b.cmp(a));
        Self { later, open: Vec::new() }
    }

    /// Returns whether the reader must skip the next batch, because it was aborted or is a marker.
    pub fn leaves_out(&mut self, batch: &Batch<'_>) -> bool {
        let header = batch.header();
        while self.later.last().is_some_and(|(first, _)| *first <= header.last_offset()) {
            self.open.extend(self.later.pop().map(|(_, producer)| producer));
        }
        if header.attributes.is_control() {
            if EndTransaction::read(batch).is_some_and(|end| !end.commit) {
                self.open.retain(|producer| *producer != header.producer_id);
            }
            return true;
        }
        header.attributes.is_transactional() && self.open.contains(&header.producer_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::Batches;
    use crate::builder::{BatchBuilder, BatchOptions};
    use crate::header::{TimestampType, set_position};

    /// A log of single-record batches, each given by its producer and whether it is transactional, or a marker for that
    /// producer.
    fn log(entries: &[(i64, bool, Option<bool>)]) -> Vec<u8> {
        let mut log = Vec::new();
        for (offset, (producer_id, transactional, end)) in entries.iter().enumerate() {
            let mut batch = match end {
                Some(commit) => EndTransaction { commit: *commit, coordinator_epoch: 0 }
                    .to_batch(*producer_id, 0, 0, TimestampType::CreateTime)
                    .unwrap()
                    .to_vec(),
                None => {
                    let options = BatchOptions {
                        producer_id: *producer_id,
                        producer_epoch: 0,
                        transactional: *transactional,
                        ..BatchOptions::default()
                    };
                    let mut builder = BatchBuilder::new(options);
                    builder.append(0, None, Some(b"v"), &[]).unwrap();
                    builder.finish().unwrap().to_vec()
                }
            };
            set_position(&mut batch, i64::try_from(offset).unwrap(), 0);
            log.extend(batch);
        }
        log
    }

    #[test]
    fn aborted_records_and_markers_are_skipped() {
        let (write, plain) = (|id| (id, true, None), (9, false, None));
        let (commit, abort) = (|id| (id, true, Some(true)), |id| (id, true, Some(false)));
        let log =
            log(&[write(1), write(2), plain, abort(1), write(1), write(2), commit(1), abort(2), write(2)]);
        let mut aborted = AbortedTransactions::new([(2, 1), (1, 0)]);
        let kept: Vec<i64> = Batches::new(&log)
            .map(Result::unwrap)
            .filter(|batch| !aborted.leaves_out(batch))
            .map(|batch| batch.header().base_offset)
            .collect();
        assert_eq!(kept, [2, 4, 8]);
    }
}
