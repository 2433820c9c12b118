//! Tracks which offsets belong to each open transaction.

use std::collections::{BTreeMap, BTreeSet};

use crate::correlation::WriteToken;
use crate::group_offsets::{LogOrder, OffsetEntry, OffsetKey};
use crate::transactions::ProducerIdAndEpoch;

/// The end of a producer's transaction, which covers everything that it wrote before `next_epoch`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EndOfTransaction {
    pub(crate) producer_id: i64,
    pub(crate) next_epoch: i16,
    pub(crate) is_committed: bool,
}

impl EndOfTransaction {
    pub(crate) fn ends(&self, producer: ProducerIdAndEpoch) -> bool {
        producer.id == self.producer_id && producer.epoch < self.next_epoch
    }
}

/// The offsets of open transactions.
#[derive(Debug, Default)]
pub(crate) struct TransactionalOffsets {
    /// The keys of the offsets that each producer has written to the log. The values are stored in the groups.
    pub(crate) open: BTreeMap<ProducerIdAndEpoch, BTreeSet<OffsetKey>>,
    /// Transaction ends that arrived before their writes completed, each with the token of the last such write.
    pub(crate) ended: Vec<(WriteToken, EndOfTransaction)>,
    /// Transaction ends that arrived during loading.
    pub(crate) ended_early: Vec<EndOfTransaction>,
    /// The number of offsets loaded.
    loaded: u64,
}

impl TransactionalOffsets {
    /// Returns the log position of the next loaded record.
    pub(crate) fn next_loaded(&mut self) -> LogOrder {
        self.loaded += 1;
        LogOrder::loaded(self.loaded)
    }

    /// Records that a producer's offset is in the log.
    pub(crate) fn add(&mut self, producer: ProducerIdAndEpoch, key: OffsetKey) {
        self.open.entry(producer).or_default().insert(key);
    }

    /// Handles a tombstone for this entry: offsets that transactions wrote before it never take effect.
    pub(crate) fn cancel(&mut self, key: &OffsetKey, entry: &OffsetEntry) {
        for (producer, _) in entry.transactions() {
            if self.open.get_mut(&producer).is_some_and(|keys| keys.remove(key) && keys.is_empty()) {
                self.open.remove(&producer);
            }
        }
    }
}
