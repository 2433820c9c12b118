//! The part of share groups (KIP-932) that runs on partition leaders: sessions, record locks and acknowledgements.
//!
//! A share-partition is loaded from its group coordinator on first use, and has a task until it is idle (`driver.rs`).
//! The delivery rules are in [`chronik_coordinator::share_partition`].

mod acquire;
mod dead_letters;
mod driver;
mod due_time;
mod fetch;
mod isolation;
mod metrics;
mod partition;
mod report;
mod sessions;

pub(crate) use fetch::{ShareFetch, ShareFetchLimits};
pub(crate) use partition::{LedSharePartition, PendingAcknowledgement};
pub(crate) use sessions::{FINAL_EPOCH, INITIAL_EPOCH, ShareSession};

use std::collections::HashMap;
use std::sync::Arc;

use chronik_base::sync::Mutex;
use chronik_base::{ErrorCode, LogLimiter};
use chronik_log::{PartitionKey, PrincipalLookup};
use chronik_peer::Peers;
use prometheus_client::metrics::counter::Counter;

use crate::administration::Administration;
use crate::audit::Audit;
use crate::groups::Groups;
use isolation::MemberPauses;
use sessions::ShareSessions;

/// The maximum number of loaded share-partitions on a node.
const PARTITIONS_MAX: usize = 200_000;

/// A group and a partition.
type SharePartitionKey = (Arc<str>, PartitionKey);

/// The share sessions and the loaded share-partitions of this node.
pub(crate) struct ShareGroups {
    /// Also provides the node, its settings, the metadata and the replicas.
    pub(crate) groups: Arc<Groups>,
    administration: Arc<Administration>,
    audit: Arc<Audit>,
    peers: Peers,
    sessions: Mutex<ShareSessions>,
    partitions: Mutex<HashMap<SharePartitionKey, Arc<LedSharePartition>>>,
    pauses: Mutex<MemberPauses>,
    counters: ShareCounters,
    log_line: LogLimiter,
}

#[derive(Default)]
struct ShareCounters {
    acquired: Counter,
    /// Accepted, released, rejected and renewed records.
    acknowledged: [Counter; 4],
    dead_letters: Counter,
    dead_letters_dropped: Counter,
}

impl ShareGroups {
    pub(crate) fn new(
        groups: Arc<Groups>,
        administration: Arc<Administration>,
        audit: Arc<Audit>,
        peers: Peers,
    ) -> Arc<Self> {
        Arc::new(Self {
            groups,
            administration,
            audit,
            peers,
            sessions: Mutex::default(),
            pauses: Mutex::default(),
            partitions: Mutex::default(),
            counters: ShareCounters::default(),
            log_line: LogLimiter::default(),
        })
    }

    /// Returns a share-partition, if it is loaded or loading.
    fn loaded(&self, group: &Arc<str>, key: PartitionKey) -> Option<Arc<LedSharePartition>> {
        self.partitions.lock().get(&(group.clone(), key)).cloned()
    }

    /// Returns a share-partition that this node leads, and starts loading it if necessary. With `must_exist`, that
    /// fails if the group has no state for the topic. Otherwise, new state counts for `principal`.
    fn load(
        self: &Arc<Self>,
        group: &Arc<str>,
        key: PartitionKey,
        must_exist: bool,
        principal: PrincipalLookup<'_>,
    ) -> Result<Arc<LedSharePartition>, ErrorCode> {
        let topic = self.groups.replicas.topics().by_id(key.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let partition = topic.led(key.partition)?;
        let epoch = partition.led_epoch().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let mut partitions = self.partitions.lock();
        let key = (group.clone(), key);
        match partitions.get(&key) {
            Some(led) if led.leader_epoch == epoch && led.closed().is_none() => return Ok(led.clone()),
            None if partitions.len() >= PARTITIONS_MAX => return Err(ErrorCode::PolicyViolation),
            _ => {}
        }
        let led = LedSharePartition::new(self.groups.node.clone(), group.clone(), partition.clone(), epoch);
        partitions.insert(key, led.clone());
        self.groups.runtime.spawn(driver::run(self.clone(), led.clone(), must_exist, principal()));
        Ok(led)
    }
}
