//! Counts the producer ids that a transactional id leaves in partitions.
//!
//! A marker adds its producer id even to a partition that has no record of the transaction, and the leader cannot
//! reject it. So the coordinator limits these ids when the partitions are added.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use chronik_base::TopicPartition;

use crate::limits::{Charge, CoordinatorResource, UsageAccount};

/// A hash of a producer id and a partition, whose size does not depend on the topic's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct UsedPartition(u64);

impl UsedPartition {
    pub(super) fn new(producer_id: i64, partition: &TopicPartition) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::default().hash_one((producer_id, partition)))
    }
}

/// The partitions that the transactions of one id have added. Kept in memory only.
#[derive(Debug)]
pub(super) struct UsedPartitions {
    last_added_ms: BTreeMap<UsedPartition, i64>,
    charge: Charge<1>,
}

impl UsedPartitions {
    pub(super) fn new(account: &UsageAccount) -> Self {
        let charge = account.charge([CoordinatorResource::TransactionProducerIds], [0]);
        Self { last_added_ms: BTreeMap::new(), charge }
    }

    pub(super) fn contains(&self, partition: UsedPartition) -> bool {
        self.last_added_ms.contains_key(&partition)
    }

    pub(super) fn add(&mut self, partitions: impl IntoIterator<Item = UsedPartition>, wall_ms: i64) {
        self.last_added_ms.extend(partitions.into_iter().map(|partition| (partition, wall_ms)));
        self.charge.set([self.last_added_ms.len()]);
    }

    /// Forgets the partitions that were last added at or before `wall_ms`.
    pub(super) fn expire(&mut self, wall_ms: i64) {
        self.last_added_ms.retain(|_, added_ms| *added_ms > wall_ms);
        self.charge.set([self.last_added_ms.len()]);
    }
}
