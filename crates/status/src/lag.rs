//! Replication lag.

use chronik_base::NodeId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The number of partitions in a report if the request has no `limit`.
pub const PARTITIONS_DEFAULT: usize = 1_000;

/// The replication lag of the partitions that a node leads: the response to `GET /v1/cluster/lag`.
///
/// Query parameters: `topic=NAME` selects one topic, `all=true` includes partitions without lag, and `limit=N`
/// overrides the limit of [`PARTITIONS_DEFAULT`] partitions.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LagReport {
    /// The responding node, which leads the reported partitions.
    pub node_id: NodeId,
    /// The number of partitions that the node leads.
    pub leads: u64,
    /// Totals for each follower across all its partitions, by id.
    pub followers: Vec<FollowerTotal>,
    /// Partitions with a lagging or out-of-sync follower, the largest time lag first.
    pub partitions: Vec<PartitionLag>,
    /// The number of such partitions that are omitted.
    pub partitions_left_out: u64,
}

/// Totals for one follower across all partitions that it replicates from one leader.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FollowerTotal {
    /// The leader.
    pub leader: NodeId,
    /// The follower.
    pub id: NodeId,
    /// The number of partitions that the follower replicates from the leader.
    pub partitions: u64,
    /// The number of those for which the follower is in sync.
    pub in_sync: u64,
    /// The lag in records.
    pub lag_records: u64,
    /// The lag in bytes.
    pub lag_bytes: u64,
    /// The longest time, over all partitions, since the follower was last fully caught up.
    pub lag_ms_max: u64,
    /// The time since the follower's last acknowledgement to this leader; `None` if there was none.
    pub last_ack_ms: Option<u64>,
    /// The cause of the lag, if the leader knows it: `connection refused`, `not subscribed`, `disk full`, …
    pub cause: Option<String>,
    /// The command that lifts the leader's replication throttle, if that delays the follower.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unthrottle: Option<String>,
}

/// A partition and its followers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PartitionLag {
    /// The topic.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The leader.
    pub leader: NodeId,
    /// The leader epoch.
    pub leader_epoch: i32,
    /// The offset after the last committed record.
    pub high_watermark: i64,
    /// The offset after the leader's last record.
    pub end_offset: i64,
    /// Every follower, by id.
    pub followers: Vec<FollowerLag>,
}

/// A follower of a partition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FollowerLag {
    /// The follower.
    pub id: NodeId,
    /// True if the follower is in the ISR.
    pub in_sync: bool,
    /// The offset after the last record that the follower acknowledged to this leader; `None` if there was none.
    pub acked_offset: Option<i64>,
    /// The lag in records.
    pub lag_records: u64,
    /// The lag in bytes.
    pub lag_bytes: u64,
    /// The time since the follower was last fully caught up; 0 if it is now.
    pub lag_ms: u64,
    /// The time since the follower's last acknowledgement to this leader; `None` if there was none.
    pub last_ack_ms: Option<u64>,
    /// The cause of the lag, if the leader knows it.
    pub cause: Option<String>,
}

// The advice for a follower depends on these causes. Other versions read them too, so they never change.
impl FollowerLag {
    /// The cause for a follower that has never subscribed to this leader.
    pub const NOT_SUBSCRIBED: &str = "not subscribed";
    /// The cause for a follower whose disk rejects writes.
    pub const DISK_REJECTS_WRITES: &str = "its disk takes no writes";
}
