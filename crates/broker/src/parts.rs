//! The parts of the broker, each with a door of its own. Handlers are given those that they use, and no more.

use std::sync::Arc;

use chronik_peer::Peers;

use crate::access::Access;
use crate::administration::Administration;
use crate::audit::Audit;
use crate::balancer::Balancer;
use crate::cluster::Cluster;
use crate::fetches::Fetches;
use crate::groups::Groups;
use crate::metadata::Metadata;
use crate::node::Node;
use crate::producers::Producers;
use crate::quotas::Quotas;
use crate::replicas::Replicas;
use crate::requests::Requests;
use crate::schemas::SchemaChecks;
use crate::settings::NodeSettings;
use crate::status::Status;
use crate::tokens::Tokens;
use crate::transactions::Transactions;

/// See the module's documentation.
pub(crate) struct Parts {
    /// This node: its name, its clock, whether it is ending.
    pub(crate) node: Arc<Node>,
    /// Its settings as they are now.
    pub(crate) settings: Arc<NodeSettings>,
    /// Connections to other nodes.
    pub(crate) peers: Peers,
    /// Who is asking, and what they may do.
    pub(crate) access: Arc<Access>,
    /// Who changed what.
    pub(crate) audit: Arc<Audit>,
    /// Who is held back, and for how long.
    pub(crate) quotas: Arc<Quotas>,
    /// What is counted and told of requests.
    pub(crate) requests: Arc<Requests>,
    /// What the quorum has decided, and how it is asked for more.
    pub(crate) metadata: Arc<Metadata>,
    /// The nodes of the cluster, as clients are told of them.
    pub(crate) cluster: Arc<Cluster>,
    /// Partitions: appending, replicating, reading.
    pub(crate) replicas: Arc<Replicas>,
    /// Which schemas records may have.
    pub(crate) schemas: Arc<SchemaChecks>,
    /// Fetches of consumers.
    pub(crate) fetches: Arc<Fetches>,
    /// Consumer groups.
    pub(crate) groups: Arc<Groups>,
    /// Transactions.
    pub(crate) transactions: Arc<Transactions>,
    /// Producer ids.
    pub(crate) producers: Arc<Producers>,
    /// Topics, settings, reassignments: what administrators ask for.
    pub(crate) administration: Arc<Administration>,
    /// Background balancing and re-replication.
    pub(crate) balancer: Arc<Balancer>,
    /// Delegation tokens.
    pub(crate) tokens: Arc<Tokens>,
    /// What the node tells of itself and of its cluster.
    pub(crate) status: Status,
}
