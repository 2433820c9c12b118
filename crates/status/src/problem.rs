//! Cluster problems and their remedies.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The advice after any loss of a log's last records.
pub const HANGING_TRANSACTIONS: &str = "Transactions that have lost their marker stay open: abort those that `chronik topic \
     producers` shows before their producers run again (docs/guides/troubleshooting.md#hanging-transactions)";

/// A problem in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    /// The severity.
    pub severity: Severity,
    /// The machine-readable kind of problem.
    pub kind: ProblemKind,
    /// A one-line description.
    pub what: String,
    /// A one-line remedy.
    pub action: String,
    /// The machine-readable form of `action`.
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
    /// Restore corrupt records from a backup, or skip them.
    RestoreOrSkip,
    /// Restore an offline log from a backup, or delete its topic.
    RestoreOrDelete,
    /// Provide the replicas that the repair of a log needs.
    EnableRepair,
    /// Give all nodes the same security settings.
    AlignSettings,
    /// Recover quarantined records, and discard them.
    RecoverOrDiscard,
    /// Check a node's log, disk or network: the cause is unknown.
    #[default]
    #[serde(other)]
    Inspect,
}

/// The severity of a problem, the most severe first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// Requests are failing or may escape a Deny, or acknowledged records may be missing.
    Failing,
    /// Requests succeed, but another failure would make them fail.
    AtRisk,
    /// Informational.
    Notice,
}

/// The kinds of problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ProblemKind {
    /// The metadata quorum has no leader.
    NoQuorum,
    /// Partitions without a leader.
    OfflinePartitions,
    /// Partitions with fewer in-sync replicas than `min.insync.replicas`.
    UnderMinIsr,
    /// A node that is not ready.
    NotReady,
    /// A broker that is fenced.
    FencedBroker,
    /// A node that another node cannot reach.
    UnreachablePeer,
    /// Partitions with fewer in-sync replicas than replicas.
    UnderReplicated,
    /// A follower that is far behind.
    LaggingFollower,
    /// A voter that is far behind or unresponsive.
    LaggingVoter,
    /// A broker that is shutting down.
    ShuttingDown,
    /// Partitions that are not on their preferred leader.
    NotLedByPreferred,
    /// Partitions that are being reassigned.
    Reassigning,
}
