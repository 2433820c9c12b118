//! The part of share groups (KIP-932) that runs on partition leaders: sessions, record locks and acknowledgements.
//!
//! A share-partition is loaded from its group coordinator on first use, and has a task until it is idle (`driver.rs`).
//! The delivery rules are in [`chronik_coordinator::share_partition`].

mod acknowledge;
mod acquire;
mod dead_letters;
mod driver;
mod due_time;
mod fetch;
mod isolation;
mod metrics;
mod partition;
mod pauses;
mod report;
mod session_table;
mod sessions;

pub(crate) use acknowledge::PendingAcknowledgement;
pub(crate) use fetch::{ShareFetch, ShareFetchLimits};
pub(crate) use partition::LedSharePartition;
pub(crate) use session_table::ShareSession;
pub(crate) use sessions::{FINAL_EPOCH, INITIAL_EPOCH};

use std::collections::HashMap;
use std::sync::Arc;

use chronik_base::LogLimiter;
use chronik_base::sync::Mutex;
use chronik_log::PartitionKey;
use chronik_peer::Peers;
use chronik_security::audit::Audit;
use prometheus_client::metrics::counter::Counter;

use crate::administration::Administration;
use crate::groups::Groups;
use pauses::MemberPauses;
use session_table::ShareSessions;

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
}
