//! What is wrong with a cluster, and what to do about it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Something that is wrong.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    /// How bad it is.
    pub severity: Severity,
    /// Which of the known problems it is: for programs.
    pub kind: Kind,
    /// What is wrong, in one line.
    pub what: String,
    /// What to do, in one line.
    pub action: String,
    /// Which advice `action` gives: for programs.
    #[serde(default)]
    pub advice: Advice,
}

/// The kinds of advice. End-to-end tests follow each one that has steps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Advice {
    /// Start the voters that are down.
    StartVoters,
    /// Start the only voter, or promote a follower.
    StartOrPromote,
    /// Start the nodes that are down.
    StartNodes,
    /// Start the last in-sync replica, or elect an out-of-sync one.
    StartOrElectUnclean,
    /// Elect an out-of-sync replica: the in-sync ones lost their disks.
    ElectUnclean,
    /// Start a node, or replace it.
    StartOrReplace,
    /// Start a node, or drain and unregister it.
    StartOrDecommission,
    /// Start a voter, or remove it from the quorum, drain and unregister it.
    StartOrRemoveVoter,
    /// Start the node at an address, or correct the address.
    StartOrCorrectAddress,
    /// Restart a node with the mode or settings that a waiting node names.
    RestartWithSettings,
    /// Decide which of several clusters to keep.
    CompareClusters,
    /// Remove a former node from `peers`, or start it if it is new.
    RemoveFromPeers,
    /// Correct a node's advertised address.
    CorrectAdvertise,
    /// Wait for a node to start or stop.
    Wait,
    /// Wait for replicas to catch up.
    WaitForReplicas,
    /// Watch or cancel a reassignment.
    WatchReassignment,
    /// Elect the preferred leaders.
    ElectPreferred,
    /// Free space on a disk, or replace it.
    RepairDisk,
    /// Restore damaged records from a backup, or skip them.
    RestoreOrSkip,
    /// Restore an offline log from a backup, or delete its topic.
    RestoreOrDelete,
    /// Provide the replicas that the repair of a log needs.
    EnableRepair,
    /// Look at a node's log, disk or network: the cause is not known.
    #[default]
    #[serde(other)]
    Inspect,
}

/// How bad a problem is; the worst is first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// Requests fail now.
    Failing,
    /// Requests work, and a further failure would make them fail.
    AtRisk,
    /// Worth knowing.
    Notice,
}

/// The known problems.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// The metadata has no leader.
    NoQuorum,
    /// Partitions without a leader.
    OfflinePartitions,
    /// Partitions with fewer replicas in sync than `min.insync.replicas`.
    UnderMinIsr,
    /// A node that doesn't serve everything.
    NotReady,
    /// A broker that is fenced.
    FencedBroker,
    /// A node that another one doesn't reach.
    UnreachablePeer,
    /// Partitions with fewer replicas in sync than they have.
    UnderReplicated,
    /// A follower that is far behind.
    LaggingFollower,
    /// A voter that is far behind, or silent.
    LaggingVoter,
    /// A broker that is ending.
    ShuttingDown,
    /// Partitions led by another replica than their first.
    NotLedByPreferred,
    /// Partitions that are moving.
    Reassigning,
}
