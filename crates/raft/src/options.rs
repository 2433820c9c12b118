//! The options of a node in the quorum.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::{Capacity, NodeId, Transport};
use chronik_files::Host;
use chronik_meta::ImageChange;

use crate::error::RaftStartError;

/// Called after each change of the image, on a thread of its own, one call at a time and in order. If the
/// image jumped (to a snapshot, or to the image that a cluster begins with), `commands` is empty and the
/// offsets differ.
pub type OnRaftChange = Box<dyn for<'a> FnMut(ImageChange<'a>) + Send>;

/// The options of a node in the quorum.
pub struct RaftOptions {
    /// This node's id; not negative.
    pub node: NodeId,
    /// The directory of the log, the vote and the snapshots: `raft` in the data directory. It is created if
    /// it is missing.
    pub directory: PathBuf,
    /// Calls other nodes, with the request kinds 1 to 15.
    pub transport: Arc<dyn Transport>,
    /// False if nothing has to survive the process: nothing is fsynced then.
    pub durable: bool,
    /// Intervals and timeouts.
    pub timing: Timing,
    /// A new snapshot replaces the log when this many bytes, and twice the size of the last snapshot, were
    /// appended since that one.
    pub snapshot_after_bytes: u64,
    /// The disk and the threads.
    pub host: Host,
    /// False if the node must not start an election before [`RaftNode::campaign`](crate::RaftNode::campaign).
    pub campaigns: bool,
    /// For a node that has discarded its log: the term of the leader whose history it adopts. The node accepts no
    /// earlier leader, and no log without an entry of this term or a later one gets its vote, including its own.
    pub min_term: u64,
    /// Seeds openraft's timeouts in the simulation.
    pub seed: u64,
    /// See [`OnRaftChange`].
    pub on_change: OnRaftChange,
}

impl RaftOptions {
    /// Returns the default options: durable, default timing, and no `on_change`.
    pub fn new(node: NodeId, directory: impl Into<PathBuf>, transport: Arc<dyn Transport>) -> Self {
        Self {
            node,
            directory: directory.into(),
            transport,
            durable: true,
            timing: Timing::default(),
            snapshot_after_bytes: Capacity::<u64>::new(4 << 20, 1024).get(),
            host: Host::default(),
            campaigns: true,
            min_term: 0,
            seed: 0,
            on_change: Box::new(|_| {}),
        }
    }

    pub(crate) fn check(&self) -> Result<(), RaftStartError> {
        let timing = &self.timing;
        let wrong = |option, value: String, problem| Err(RaftStartError::Option { option, value, problem });
        if self.node < 0 {
            return wrong("node.id", self.node.to_string(), "it must not be negative");
        }
        if timing.heartbeat.is_zero() || timing.lease < timing.heartbeat * 2 {
            return wrong(
                "quorum.election.timeout.ms",
                timing.lease.as_millis().to_string(),
                "it must be at least twice quorum.heartbeat.interval.ms, which must not be 0, or a leader is deposed when one heartbeat is late",
            );
        }
        Ok(())
    }
}

impl fmt::Debug for RaftOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RaftOptions")
            .field("node", &self.node)
            .field("directory", &self.directory)
            .field("durable", &self.durable)
            .field("timing", &self.timing)
            .finish_non_exhaustive()
    }
}

/// Intervals and timeouts of the quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timing {
    /// The interval of a leader's heartbeats. 100 ms.
    pub heartbeat: Duration,
    /// A voter that had contact with a leader within this time votes for no other node. It starts an election after
    /// 1.75 to 2 times this. 400 ms.
    pub lease: Duration,
    /// How long to wait for a write, or for a change of the voters. After that its outcome is unknown. 5 s.
    pub write_timeout: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(100),
            lease: Duration::from_millis(400),
            write_timeout: Duration::from_secs(5),
        }
    }
}
