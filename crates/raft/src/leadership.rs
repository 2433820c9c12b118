//! A node's view of who leads the quorum.

use chronik_base::NodeId;

/// The leader, as far as this node knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The leader; `None` if none is known, or while this node leads without a majority.
    pub leader: Option<NodeId>,
    /// This node leads, a majority confirmed that within the lease, and it has applied everything that
    /// earlier leaders acknowledged.
    pub serving: bool,
    /// The term; it grows with each election.
    pub term: u64,
    /// This node's log is from another history than that of the leader of this term, after a restore or a
    /// recovery. The node rejects all calls until it is started with an empty directory.
    pub diverged_from: Option<u64>,
}
