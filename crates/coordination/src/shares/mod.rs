//! The part of share groups (KIP-932) that runs on partition leaders: sessions, record locks and acknowledgements.
//!
//! A share-partition is loaded from its group coordinator on first use, and has a task until it is idle (`driver.rs`).
//! The delivery rules are in [`chronik_coordinator::share_partition`].

mod acknowledge;
mod acquire;
mod dead_letter_topics;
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
mod suspension;

pub use acknowledge::PendingAcknowledgement;
pub use dead_letter_topics::DeadLetterTopics;
pub use fetch::{ShareDelivery, ShareFetch, ShareFetchLimits};
pub(crate) use partition::LedSharePartition;
pub use report::QueueReports;
pub use session_table::ShareSession;
pub use sessions::{FINAL_EPOCH, INITIAL_EPOCH};

use std::collections::HashMap;
use std::sync::Arc;

use chronik_base::LogLimiter;
use chronik_base::sync::Mutex;
use chronik_log::PartitionKey;
use chronik_peer::Peers;
use prometheus_client::metrics::counter::Counter;

use crate::groups::Groups;
use pauses::MemberPauses;
use session_table::ShareSessions;

/// A group and a partition.
type SharePartitionKey = (Arc<str>, PartitionKey);

/// The share sessions and the loaded share-partitions of this node.
pub struct ShareGroups {
    /// Also provides the node, its settings, the metadata and the replicas.
    pub groups: Arc<Groups>,
    dead_letters: Box<dyn DeadLetterTopics>,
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
    /// Starts without sessions or loaded share-partitions.
    pub fn new(groups: Arc<Groups>, dead_letters: Box<dyn DeadLetterTopics>, peers: Peers) -> Arc<Self> {
        Arc::new(Self {
            groups,
            dead_letters,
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
