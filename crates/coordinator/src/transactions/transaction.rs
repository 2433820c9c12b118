//! The in-memory state of one transactional id.

use std::collections::{BTreeSet, VecDeque};

use chronik_base::TopicPartition;

use super::NO_PRODUCER_EPOCH;
use super::event::{EndingId, TransactionRequest};
use super::record::TransactionValue;
use super::used_partitions::UsedPartitions;
use crate::correlation::RequestId;
use crate::limits::{Charge, CoordinatorResource, RequestSource, UsageAccount};

/// Returns the weight of a transactional id against its limit: one for every 256 bytes, so that the limit bounds
/// memory.
pub(super) fn weight(id: &str) -> usize {
    id.len().div_ceil(256)
}

/// A request that is waiting for the previous transaction to end, or for a write.
#[derive(Debug)]
pub(super) struct WaitingRequest {
    pub(super) id: RequestId,
    pub(super) request: TransactionRequest,
    pub(super) source: RequestSource,
    /// When the request times out, on the monotonic clock.
    pub(super) until: u64,
}

/// One transactional id.
#[derive(Debug)]
pub(super) struct Transaction {
    /// Set with [`Transaction::set_value`].
    pub(super) value: TransactionValue,
    /// The producer's previous epoch, if the producer itself requested the bump. A retried request carries this epoch.
    /// Kept in memory only, as in Kafka.
    pub(super) last_epoch: i16,
    /// Whether a state change is being written. No other change happens in the meantime.
    pub(super) is_changing: bool,
    /// The commit or abort in progress, and the partitions that have no marker yet.
    pub(super) ending: Option<(EndingId, BTreeSet<TopicPartition>)>,
    pub(super) waiting: VecDeque<WaitingRequest>,
    /// When the transaction times out, on the monotonic clock.
    pub(super) deadline: Option<u64>,
    pub(super) used_partitions: UsedPartitions,
    charge: Charge,
}

impl Transaction {
    pub(super) fn new(id: &str, value: TransactionValue, account: &UsageAccount) -> Self {
        let resources = [CoordinatorResource::TransactionalIds, CoordinatorResource::TransactionPartitions];
        Self {
            charge: account.charge(resources, [weight(id), value.partitions.len()]),
            value,
            last_epoch: NO_PRODUCER_EPOCH,
            is_changing: false,
            ending: None,
            waiting: VecDeque::new(),
            deadline: None,
            used_partitions: UsedPartitions::new(account),
        }
    }

    pub(super) fn account(&self) -> &UsageAccount {
        self.charge.account()
    }

    pub(super) fn set_value(&mut self, value: TransactionValue) {
        let [weight, _] = self.charge.amounts();
        self.charge.set([weight, value.partitions.len()]);
        self.value = value;
    }

    /// Returns true if requests that change state must wait.
    pub(super) fn is_busy(&self) -> bool {
        self.is_changing || self.value.state.is_ending()
    }
}
