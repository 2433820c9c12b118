//! One transactional id in memory.

use std::collections::{BTreeSet, VecDeque};

use chronik_base::TopicPartition;

use super::NO_PRODUCER_EPOCH;
use super::event::{EndingId, TransactionRequest};
use super::record::TransactionValue;
use crate::event::RequestId;
use crate::limits::{Charge, Limits, Resource};

/// How often a transactional id counts against its limit: once for every 256 bytes, so that the limit bounds
/// memory.
pub(super) fn weight(id: &str) -> usize {
    id.len().div_ceil(256)
}

/// A request that waits for the transaction before it to end, or for a write.
#[derive(Debug)]
pub(super) struct WaitingRequest {
    pub(super) id: RequestId,
    pub(super) request: TransactionRequest,
    /// When it is refused, on the monotonic clock.
    pub(super) until: u64,
}

/// One transactional id.
#[derive(Debug)]
pub(super) struct Transaction {
    /// Set with [`Transaction::set_value`].
    pub(super) value: TransactionValue,
    /// The epoch before the producer's last one, if it asked for a new one itself: a request that comes again
    /// has it. In memory only, as in Kafka.
    pub(super) last_epoch: i16,
    /// A change is being written. Nothing else changes meanwhile.
    pub(super) is_changing: bool,
    /// The end that is under way, and the partitions that have no marker yet.
    pub(super) ending: Option<(EndingId, BTreeSet<TopicPartition>)>,
    pub(super) waiting: VecDeque<WaitingRequest>,
    /// When the transaction has to have ended, on the monotonic clock.
    pub(super) deadline: Option<u64>,
    charge: Charge,
}

impl Transaction {
    pub(super) fn new(id: &str, value: TransactionValue, limits: &Limits) -> Self {
        let resources = [Resource::TransactionalIds, Resource::TransactionPartitions];
        Self {
            charge: limits.charge(resources, [weight(id), value.partitions.len()]),
            value,
            last_epoch: NO_PRODUCER_EPOCH,
            is_changing: false,
            ending: None,
            waiting: VecDeque::new(),
            deadline: None,
        }
    }

    pub(super) fn set_value(&mut self, value: TransactionValue) {
        let [weight, _] = self.charge.amounts();
        self.charge.set([weight, value.partitions.len()]);
        self.value = value;
    }

    /// Whether requests that change something have to wait.
    pub(super) fn is_busy(&self) -> bool {
        self.is_changing || self.value.state.is_ending()
    }
}
