//! Tiered storage: its status, verification and restores.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::NodeId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The cluster's use of the object store.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RemoteStatus {
    /// The latest recovery point that this cluster has written or, as a read replica, read.
    pub recovery_point: Option<RecoveryPointStatus>,
    /// Why the next recovery point is delayed, if it is.
    pub recovery_point_delay: Option<String>,
    /// Whether it waits for a partition with open transactions, which may need an operator.
    pub waits_for_transactions: bool,
    /// The nodes.
    pub nodes: Vec<RemoteNodeStatus>,
    /// One entry for each tiered topic or, if a topic was requested, for each of its partitions.
    pub logs: Vec<RemoteUsage>,
    /// The grace period in effect (`remote.deletion.delay.ms`); `null` before the first recovery point.
    pub deletion_delay_ms: Option<u64>,
    /// The time of the oldest recovery point whose objects are kept, in milliseconds since the Unix epoch.
    pub restorable_since_ms: Option<i64>,
    /// The deleted topics that can be restored, the latest first.
    pub deleted_topics: Vec<DeletedTopicStatus>,
    /// The number of further ones.
    pub deleted_topics_omitted: u64,
    /// The risks that stop nothing.
    pub notices: Vec<RemoteNotice>,
}

/// A deleted topic that a recovery point still has.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DeletedTopicStatus {
    /// Its name.
    pub topic: String,
    /// Its id.
    pub topic_id: String,
    /// When it was deleted, to within an interval between recovery points, in milliseconds since the Unix epoch.
    pub time_ms: i64,
}

/// A risk to tiered or restored records.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RemoteNotice {
    /// The risk.
    pub what: String,
    /// The remedy.
    pub action: String,
}

/// The result of a purge.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PurgeResponse {
    /// The number of deleted recovery points.
    pub recovery_points: u64,
    /// The number of other deleted objects.
    pub objects: u64,
    /// The number of partitions with records in a source cluster's objects, which a purge does not delete.
    pub dependent_partitions: u64,
}

/// The progress of copying a source cluster's objects.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DetachResponse {
    /// The number of partitions that still need them. Repeat the request until it is 0.
    pub dependent_partitions: u64,
}

/// A request to create a topic from a recovery point of this cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TopicRestoreRequest {
    /// The topic's name at the recovery point.
    pub topic: String,
    /// The name of the new topic, if it differs.
    pub new_name: Option<String>,
    /// Use the last recovery point at or before this time, in milliseconds since the Unix epoch.
    pub at_ms: Option<i64>,
    /// Only report what would be restored.
    #[serde(default)]
    pub dry_run: bool,
    /// Omit the records of missing or corrupt objects, instead of failing.
    #[serde(default)]
    pub skip_damaged: bool,
    /// Topic configs that replace the restored ones.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub configs: BTreeMap<String, String>,
    /// Only restore the groups' offsets and queues, in the topic that an interrupted restore has created.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub groups_only: bool,
}

/// The progress or the result of a [`TopicRestoreRequest`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TopicRestoreResponse {
    /// Whether the restore is still running. Repeat the request until it is not.
    pub running: bool,
    /// Whether the topic was created.
    pub done: bool,
    /// Whether the source is a deleted topic.
    pub was_deleted: bool,
    /// The source; `null` while the restore is running.
    pub recovery_point: Option<RecoveryPointStatus>,
    /// The size of the segments that were copied within the store.
    pub copied_bytes: u64,
    /// The partitions of the new topic.
    pub partitions: Vec<RestoredPartition>,
    /// The groups whose committed offsets or queues came back with the topic.
    pub groups: Vec<String>,
    /// The groups that did not, and the retention limits that were raised or that delete restored records.
    pub warnings: Vec<RemoteNotice>,
}

/// A recovery point.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RecoveryPointStatus {
    /// The cluster that wrote it.
    pub cluster_id: String,
    /// Its number.
    pub number: u64,
    /// A time at which the cluster was in this state, in milliseconds since the Unix epoch.
    pub time_ms: i64,
    /// The time since then.
    pub age_ms: u64,
    /// The number of tiered partitions that were unavailable, and may lack records.
    pub incomplete_partitions: u64,
}

/// One node's use of the object store.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RemoteNodeStatus {
    /// The node.
    pub node_id: NodeId,
    /// Why the node did not respond. The figures of the partitions that it leads are then omitted.
    pub error: Option<String>,
    /// Its `remote.storage.url`.
    pub url: Option<String>,
    /// Its `remote.storage.follow`.
    pub follows: Option<String>,
    /// Why tiered storage is failing on it, if it is.
    pub problem: Option<String>,
    /// Its operations on the store since it started: `create`, `get`, `delete` and `list`.
    pub operations: BTreeMap<String, u64>,
    /// The size of its read cache in memory.
    pub cache_bytes: u64,
    /// The size of its read cache on disk.
    pub cache_disk_bytes: u64,
}

/// The sizes of a topic or partition in both tiers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RemoteUsage {
    /// The topic.
    pub topic: String,
    /// The partition; `null` for a whole topic.
    pub partition: Option<i32>,
    /// The size on the leaders' disks. Each follower has about as much.
    pub local_bytes: u64,
    /// The size in the object store.
    pub remote_bytes: u64,
    /// The estimated size of the records in either tier, each counted once.
    pub total_bytes: u64,
    /// The number of remote segments.
    pub segments: u64,
    /// The estimated size of the committed records that are not uploaded yet.
    pub pending_bytes: u64,
    /// The longest time since a partition with pending records was fully uploaded.
    pub upload_lag_ms: u64,
    /// Whether some segments are another cluster's objects, after a restore or on a read replica.
    pub uses_other_cluster: bool,
}

impl RemoteUsage {
    /// Adds the figures of another partition.
    pub fn add(&mut self, other: &Self) {
        self.local_bytes = self.local_bytes.saturating_add(other.local_bytes);
        self.remote_bytes = self.remote_bytes.saturating_add(other.remote_bytes);
        self.total_bytes = self.total_bytes.saturating_add(other.total_bytes);
        self.segments = self.segments.saturating_add(other.segments);
        self.pending_bytes = self.pending_bytes.saturating_add(other.pending_bytes);
        self.upload_lag_ms = self.upload_lag_ms.max(other.upload_lag_ms);
        self.uses_other_cluster |= other.uses_other_cluster;
    }
}

/// A request to check remote segments for a few seconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct VerifyRequest {
    /// Only this topic.
    pub topic: Option<String>,
    /// Also download the records and check their checksums.
    pub read_records: bool,
    /// The `next` of the previous response.
    pub from: Option<VerifyPosition>,
}

/// Where a verification goes on.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct VerifyPosition {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
}

/// The result of a [`VerifyRequest`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct VerifyResponse {
    /// The number of segments that were checked.
    pub segments: u64,
    /// Their size.
    pub bytes: u64,
    /// The missing and corrupt objects.
    pub damaged: Vec<DamagedObject>,
    /// The other clusters whose objects those segments are, by their directories in the bucket.
    pub other_clusters: BTreeSet<String>,
    /// The position for the next request; `null` if everything is checked.
    pub next: Option<VerifyPosition>,
}

/// A missing or corrupt object.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DamagedObject {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The first offset that it affects.
    pub first_offset: i64,
    /// The offset after the last one.
    pub next_offset: i64,
    /// The object's key, and what is wrong with it.
    pub error: String,
}

/// A request to restore an empty cluster from a recovery point.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RestoreRequest {
    /// The bucket, which must be the nodes' `remote.storage.url`.
    pub from: String,
    /// The cluster to restore, if the bucket has several.
    pub cluster_id: Option<String>,
    /// Use the last recovery point at or before this time, in milliseconds since the Unix epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at_ms: Option<i64>,
    /// Only report what would be restored.
    #[serde(default)]
    pub dry_run: bool,
    /// Omit the records of missing or corrupt objects, instead of failing.
    #[serde(default)]
    pub skip_damaged: bool,
    /// Topic configs that replace the restored ones, in each tiered topic that is not internal.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub configs: BTreeMap<String, String>,
}

/// The result of a restore, or of its dry run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RestoreResponse {
    /// False for a dry run.
    pub done: bool,
    /// The id of the new cluster.
    pub cluster_id: String,
    /// The source.
    pub recovery_point: RecoveryPointStatus,
    /// The number of SCRAM users.
    pub users: u64,
    /// The number of ACLs.
    pub acls: u64,
    /// The number of memberships in local user groups.
    pub memberships: u64,
    /// The number of entities with quotas.
    pub quotas: u64,
    /// The number of topics that have fewer replicas than before, because this cluster has fewer nodes.
    pub topics_with_fewer_replicas: u64,
    /// What the operator should know before clients connect.
    pub warnings: Vec<RemoteNotice>,
    /// Every partition, by topic name.
    pub partitions: Vec<RestoredPartition>,
}

/// The recovery point of a partition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RestoredPartition {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The log start offset.
    pub start_offset: i64,
    /// The offset after the last restored record.
    pub end_offset: i64,
    /// The offset of the next record that is produced.
    pub next_offset: i64,
    /// The number of transactions that were open, and are aborted.
    pub aborted_transactions: u64,
    /// Which of the records at the recovery point it has.
    pub records: RestoredRecords,
    /// Why they are partial or missing.
    pub cause: Option<String>,
}

/// Which records a restored partition has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RestoredRecords {
    /// All that are within retention.
    #[default]
    Complete,
    /// Perhaps not all.
    Partial,
    /// None, because the topic is not tiered.
    NotTiered,
    /// None, because objects are missing or corrupt.
    Missing,
}
