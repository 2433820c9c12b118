//! The options of a [`Quorum`](crate::Quorum).

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::{Clock, NodeId, Transport, Uuid};
use chronik_meta::{Endpoint, ImageChange};

use crate::join::Invitation;

/// Called for each change of the image, in order, one at a time. `commands` is empty if the image jumped
/// because a snapshot was installed: [`Image::changed_partitions`](chronik_meta::Image::changed_partitions)
/// finds the differences then.
pub type OnChange = Box<dyn for<'a> FnMut(ImageChange<'a>) + Send>;

/// Called when the node must restart its metadata in another mode.
pub type OnRestart = Box<dyn Fn(Restart) + Send + Sync>;

/// The options for [`Quorum::start`](crate::Quorum::start).
pub struct QuorumOptions {
    /// The node's data directory. `meta` in it is the store of a voter or an observer, `raft` that of a
    /// quorum's member. `quorum.toml` names the voter, if that is not the node itself.
    pub data_dir: PathBuf,
    /// The disk and the threads.
    pub host: chronik_files::Host,
    /// The node's metadata mode.
    pub mode: QuorumMode,
    /// How the node registers as a broker.
    pub registration: RegistrationOptions,
    /// The cluster that the data directory belongs to, if it is not new.
    pub cluster_id: Option<Uuid>,
    /// A random id, used if this node bootstraps a cluster.
    pub new_cluster_id: Uuid,
    /// The transport to other nodes. Optional only for a voter without followers.
    pub transport: Option<Arc<dyn Transport>>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Whether to fsync each change before it takes effect. Off only if nothing has to survive the process.
    pub durable: bool,
    /// Intervals and timeouts.
    pub timing: QuorumTiming,
    /// Raft's intervals and timeouts.
    pub raft: chronik_raft::Timing,
    /// Whether the broker can serve. If it has to open logs first, pass false and call
    /// [`Quorum::set_ready`](crate::Quorum::set_ready) afterwards. Until then it leads nothing, unless it is
    /// the only broker.
    pub ready: bool,
    /// Standalone with followers: the metadata leader puts every partition on every registered broker.
    pub replicate_everything: bool,
    /// `auto.leader.rebalance.enable`: elect preferred leaders automatically. See
    /// [`Quorum::set_rebalance_leaders`](crate::Quorum::set_rebalance_leaders).
    pub rebalance_leaders: bool,
    /// `features.upgrade` is `manual`: the cluster enables new features only on request.
    pub manual_feature_upgrades: bool,
    /// Called for each change of the image.
    pub on_change: OnChange,
    /// Called when the node has to change its mode.
    pub on_restart: OnRestart,
}

/// A node's metadata mode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuorumMode {
    /// The node is the only voter.
    Single,
    /// The node is one of several voters, or will become one.
    Raft {
        /// All voters with their addresses, including this node.
        voters: Vec<(NodeId, String)>,
    },
    /// The node follows voters.
    Observer {
        /// The nodes to fetch from first. They report the cluster's voters.
        sources: Vec<NodeId>,
    },
}

/// How a node registers as a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistrationOptions {
    /// Its id.
    pub node_id: NodeId,
    /// The operator chose this id, so the node rejects an invitation that would assign another one.
    pub keeps_id: bool,
    /// Its rack or zone.
    pub rack: Option<String>,
    /// The addresses for clients and nodes.
    pub endpoints: Vec<Endpoint>,
    /// New at each start of the process.
    pub incarnation: Uuid,
    /// The data directory's own id. If it changes under the same node id, the disk has lost the old data.
    pub directory: Uuid,
}

/// Intervals and timeouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumTiming {
    /// `broker.heartbeat.interval.ms`: 200 ms by default.
    pub heartbeat: Duration,
    /// `broker.session.timeout.ms`: how long a broker may be silent before it is fenced; 1500 ms by default.
    pub session: Duration,
    /// The timeout of a change: 5 s by default.
    pub request: Duration,
    /// How long a quorum may be leaderless before changes are rejected immediately: 5 s by default, the same as the
    /// timeout of a change.
    pub no_leader: Duration,
    /// How long after a broker's return its leaderships move back to it: 5 s by default.
    pub rebalance_delay: Duration,
    /// How long [`Quorum::begin_shutdown`](crate::Quorum::begin_shutdown) waits for leaderships to move: 5 s
    /// by default.
    pub shutdown: Duration,
}

impl Default for QuorumTiming {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(200),
            session: Duration::from_millis(1500),
            request: Duration::from_secs(5),
            no_leader: Duration::from_secs(5),
            rebalance_delay: Duration::from_secs(5),
            shutdown: Duration::from_secs(5),
        }
    }
}

/// A change of the connection to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionEvent {
    /// The connection is up.
    Connected,
    /// The connection was lost, for an unknown reason.
    Disconnected,
    /// The node's host refused the connection: the process is gone.
    Refused,
}

/// The node has to close its [`Quorum`](crate::Quorum) and restart it in another mode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Restart {
    /// Follow the voter that sent the invitation, with the node id in it. The invitation was accepted, and
    /// the node has no data that would be lost.
    Follow(Invitation),
    /// Restart in the same mode. The node's metadata is from another history, and is discarded at startup.
    Rejoin,
    /// Take part in Raft with these voters.
    Vote {
        /// The voters, including this node.
        voters: Vec<(NodeId, String)>,
    },
    /// Follow the voters: this node is no longer one of them.
    Observe {
        /// The voters, with their addresses.
        sources: Vec<(NodeId, String)>,
    },
}
