//! Consumer fetches: fetch sessions and partition reads.

mod fetch;
mod session;

use std::sync::Arc;

use chronik_base::LogLimiter;
use chronik_context::{Node, NodeSettings, metric_families as families};
use chronik_metrics::MetricsPage;
use chronik_partitions::Replicas;

use crate::cluster::Cluster;
pub(crate) use fetch::{Fetch, FetchClient, FetchLimits, FetchPhase};
use session::SessionCache;
pub(crate) use session::{FINAL_EPOCH, FetchParams, FetchSession, INITIAL_EPOCH, PartitionRef, TopicRef};

/// The state shared by all fetches.
pub(crate) struct Fetches {
    pub(crate) node: Arc<Node>,
    pub(crate) settings: Arc<NodeSettings>,
    pub(crate) sessions: SessionCache,
    cluster: Arc<Cluster>,
    replicas: Arc<Replicas>,
    /// Rate-limits log lines about failed fetches, since consumers retry immediately.
    failures: LogLimiter,
}

impl Fetches {
    pub(crate) fn new(
        node: Arc<Node>,
        settings: Arc<NodeSettings>,
        cluster: Arc<Cluster>,
        replicas: Arc<Replicas>,
    ) -> Self {
        let slots = settings.fixed.max_incremental_fetch_session_cache_slots;
        let sessions = SessionCache::new(slots);
        Self { node, settings, sessions, cluster, replicas, failures: LogLimiter::default() }
    }

    pub(crate) fn write_metrics(&self, page: &mut MetricsPage) {
        page.value(&families::FETCH_SESSIONS, self.sessions.len());
    }
}
