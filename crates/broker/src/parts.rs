//! The components of the broker, each with its own interface. A handler receives only those that it uses.

use std::sync::Arc;

use chronik_context::{Metadata, Node, NodeSettings};
use chronik_coordination::groups::Groups;
use chronik_coordination::producers::ProducerIdAllocator;
use chronik_coordination::shares::ShareGroups;
use chronik_coordination::transactions::Transactions;
use chronik_links::Links;
use chronik_partitions::Replicas;
use chronik_peer::Peers;
use chronik_protocol::messages::api_versions::ApiVersion;
use chronik_security::access::Access;
use chronik_security::audit::Audit;
use chronik_security::quotas::QuotaManager;
use chronik_security::tokens::Tokens;
use chronik_tiering::RemoteStorage;

use crate::administration::Administration;
use crate::balancer::Balancer;
use crate::client_metrics::ClientMetrics;
use crate::cluster::Cluster;
use crate::fetches::Fetches;
use crate::requests::Requests;
use crate::schemas::SchemaChecks;
use crate::status::StatusReporter;
use crate::traffic::TrafficMeter;

/// The components of the broker.
pub(crate) struct Parts {
    /// This node's identity, clock and shutdown signal.
    pub(crate) node: Arc<Node>,
    /// The current settings.
    pub(crate) settings: Arc<NodeSettings>,
    /// The supported APIs, as ApiVersions lists them.
    pub(crate) served_versions: Vec<ApiVersion>,
    /// Connections to other nodes.
    pub(crate) peers: Peers,
    /// Authentication and authorization.
    pub(crate) access: Arc<Access>,
    /// The audit log.
    pub(crate) audit: Arc<Audit>,
    /// Quotas and throttling.
    pub(crate) quotas: Arc<QuotaManager>,
    /// Metrics that clients push.
    pub(crate) client_metrics: Arc<ClientMetrics>,
    /// Request metrics and logging.
    pub(crate) requests: Arc<Requests>,
    /// Recent traffic by topic, partition, client and principal.
    pub(crate) traffic: TrafficMeter,
    /// The committed metadata, and the way to change it.
    pub(crate) metadata: Arc<Metadata>,
    /// The cluster's nodes as presented to clients.
    pub(crate) cluster: Arc<Cluster>,
    /// Partitions: appending, replicating, reading.
    pub(crate) replicas: Arc<Replicas>,
    /// Schema validation.
    pub(crate) schemas: Arc<SchemaChecks>,
    /// Consumer fetches.
    pub(crate) fetches: Arc<Fetches>,
    /// Group coordinators.
    pub(crate) groups: Arc<Groups>,
    /// Share sessions and record locks.
    pub(crate) shares: Arc<ShareGroups>,
    /// Transactions.
    pub(crate) transactions: Arc<Transactions>,
    /// Producer ids.
    pub(crate) producers: Arc<ProducerIdAllocator>,
    /// Administration of topics, configs and reassignments.
    pub(crate) administration: Arc<Administration>,
    /// Background balancing and re-replication.
    pub(crate) balancer: Arc<Balancer>,
    /// Delegation tokens.
    pub(crate) tokens: Arc<Tokens>,
    /// Recovery points, restores and read replicas.
    pub(crate) remote_storage: Arc<RemoteStorage>,
    /// Cluster links.
    pub(crate) links: Arc<Links>,
    /// Node and cluster status.
    pub(crate) status: StatusReporter,
}
