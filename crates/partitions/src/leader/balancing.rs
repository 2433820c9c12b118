//! Support for the background balancer: throttles its copies, and counts fetched bytes.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};

use chronik_base::NodeId;
use chronik_base::sync::RwLock;
use chronik_log::PartitionKey;

use crate::throttle::ReplicationThrottle;

/// The balancer's state in the replication path.
pub struct Balancing {
    /// `balancer.throttle.bytes.per.sec`.
    pub(crate) throttle: ReplicationThrottle,
    /// The partitions that the balancer moves, each with its new follower.
    copies: RwLock<HashSet<(PartitionKey, NodeId)>>,
    counts_fetches: AtomicBool,
}

impl Balancing {
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        Self {
            throttle: ReplicationThrottle::new(bytes_per_second),
            copies: RwLock::default(),
            counts_fetches: AtomicBool::new(false),
        }
    }

    /// Returns whether the balancer is copying this partition to this follower.
    pub(crate) fn is_copy(&self, key: PartitionKey, follower: NodeId) -> bool {
        self.copies.read().contains(&(key, follower))
    }

    /// Replaces the copies that the balancer's throttle applies to.
    pub fn throttle_copies(&self, copies: HashSet<(PartitionKey, NodeId)>) {
        *self.copies.write() = copies;
    }

    /// Starts or stops counting fetched bytes by partition.
    pub fn count_fetches(&self, counts: bool) {
        self.counts_fetches.store(counts, Ordering::Relaxed);
    }

    /// Returns whether fetched bytes are counted by partition.
    #[inline]
    pub fn counts_fetches(&self) -> bool {
        self.counts_fetches.load(Ordering::Relaxed)
    }
}
