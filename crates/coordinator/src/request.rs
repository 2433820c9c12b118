//! The requests that a group coordinator serves. They carry a wire version only where Kafka's behaviour depends on it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::{TopicId, TopicPartition};

use crate::modern_request::ModernRequest;

/// A request to the group coordinator.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "each variant is documented by its type")]
pub enum GroupRequest {
    JoinGroup(JoinGroupRequest),
    SyncGroup(SyncGroupRequest),
    Heartbeat(HeartbeatRequest),
    LeaveGroup(LeaveGroupRequest),
    OffsetCommit(OffsetCommitRequest),
    /// Commits offsets as part of a transaction. The response is an OffsetCommit response.
    TxnOffsetCommit(TxnOffsetCommitRequest),
    OffsetFetch(OffsetFetchRequest),
    OffsetDelete(OffsetDeleteRequest),
    OffsetSync(OffsetSyncRequest),
    OffsetRestore(OffsetRestoreRequest),
    DescribeGroups(DescribeGroupsRequest),
    ListGroups(ListGroupsRequest),
    DeleteGroups(DeleteGroupsRequest),
    Modern(Box<ModernRequest>),
}

/// Joins a member to the next generation.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct JoinGroupRequest {
    /// The request's version. From version 4, a new dynamic member is first issued its id (KIP-394). From version 9, a
    /// rejoining static leader is instructed to skip the assignment (KIP-814).
    pub api_version: i16,
    /// The group's id.
    pub group_id: Arc<str>,
    /// The member's id, empty if it has none yet.
    pub member_id: Arc<str>,
    /// The member's `group.instance.id`, if it is static (KIP-345).
    pub group_instance_id: Option<Arc<str>>,
    /// The client id from the request header.
    pub client_id: Arc<str>,
    /// The client's address, in Kafka's format (`/10.0.0.1`).
    pub client_host: Arc<str>,
    /// How long the member may go without a heartbeat, in milliseconds.
    pub session_timeout_ms: i32,
    /// How long the member may take to rejoin, in milliseconds. If negative (version 0), the session timeout applies.
    pub rebalance_timeout_ms: i32,
    /// The members' protocol type, `consumer` for consumers.
    pub protocol_type: Arc<str>,
    /// The protocols (assignors) that the member supports, in order of preference, each with its metadata.
    pub protocols: Vec<(Arc<str>, Bytes)>,
    /// 16 random bytes, used to generate a new member's id.
    pub random: [u8; 16],
}

/// Fetches a member's assignment. The leader also sends the assignments of all members.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct SyncGroupRequest {
    /// The request's version. From version 5, the protocol type and name are mandatory (KIP-559).
    pub api_version: i16,
    /// The group's id.
    pub group_id: Arc<str>,
    /// The generation from the member's JoinGroup response.
    pub generation: i32,
    /// The member's id.
    pub member_id: Arc<str>,
    /// The member's `group.instance.id`, if it is static.
    pub group_instance_id: Option<Arc<str>>,
    /// The protocol type from the member's JoinGroup response.
    pub protocol_type: Option<Arc<str>>,
    /// The protocol name from the member's JoinGroup response.
    pub protocol_name: Option<Arc<str>>,
    /// Each member's assignment. Sent only by the leader.
    pub assignments: Vec<(Arc<str>, Bytes)>,
}

/// Keeps a member's session alive.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct HeartbeatRequest {
    /// The group's id.
    pub group_id: Arc<str>,
    /// The member's generation.
    pub generation: i32,
    /// The member's id.
    pub member_id: Arc<str>,
    /// The member's `group.instance.id`, if it is static.
    pub group_instance_id: Option<Arc<str>>,
}

/// Removes members from a group.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct LeaveGroupRequest {
    /// The group's id.
    pub group_id: Arc<str>,
    /// The members that leave; only one below version 3.
    pub members: Vec<MemberIdentity>,
}

/// Identifies a member by its member id, or a static member by its instance id alone.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct MemberIdentity {
    /// The member's id. Empty to remove a static member with any id (KIP-345).
    pub member_id: Arc<str>,
    /// The member's `group.instance.id`, if it is static.
    pub group_instance_id: Option<Arc<str>>,
    /// The client-supplied reason for leaving (KIP-800).
    pub reason: Option<Arc<str>>,
}

/// Commits offsets.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct OffsetCommitRequest {
    /// The request's version. From version 9, a member of an unknown group gets `GROUP_ID_NOT_FOUND` (KIP-848).
    pub api_version: i16,
    /// The group's id; may be empty.
    pub group_id: Arc<str>,
    /// The member's generation or epoch; negative if the client is not a member.
    pub generation: i32,
    /// The member's id, empty if the client is not a member.
    pub member_id: Arc<str>,
    /// The member's `group.instance.id`, if it is static.
    pub group_instance_id: Option<Arc<str>>,
    /// How long to retain the offsets, in milliseconds (versions 2 to 4). If negative, the broker's setting applies.
    pub retention_time_ms: i64,
    /// The topics.
    pub topics: Vec<OffsetCommitTopic>,
}

/// Commits offsets as part of a transaction (KIP-98, KIP-447). They take effect if the transaction commits.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct TxnOffsetCommitRequest {
    /// The offsets. The retention time and version are ignored.
    pub commit: OffsetCommitRequest,
    /// The transaction, to which the coordinator's partition has already been added.
    pub transaction: TransactionalWrite,
}

/// The transaction that a write belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct TransactionalWrite {
    /// The producer's id.
    pub producer_id: i64,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// The verification guard that the log requires with the transaction's first write (KIP-890). Opaque to the
    /// coordinator.
    pub guard: Option<u64>,
}

/// Offsets of one topic to commit.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct OffsetCommitTopic {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The topic's id, zero if unknown.
    pub topic_id: TopicId,
    /// Its partitions.
    pub partitions: Vec<OffsetCommitPartition>,
}

/// An offset of one partition to commit.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct OffsetCommitPartition {
    /// The partition's index.
    pub partition: i32,
    /// The offset of the next record to read.
    pub offset: i64,
    /// The leader epoch of the last record read, or -1.
    pub leader_epoch: i32,
    /// The client-defined metadata.
    pub metadata: Option<Arc<str>>,
}

/// Fetches a group's committed offsets.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct OffsetFetchRequest {
    /// The group's id; may be empty.
    pub group_id: Arc<str>,
    /// Topics with their partitions; `None` for all offsets of the group.
    pub topics: Option<Vec<TopicPartitions>>,
    /// Whether to report the offsets that an open transaction may still change (KIP-447).
    pub require_stable: bool,
    /// The member id and epoch, if a member of a consumer or Streams group sends the request (KIP-848).
    pub member: Option<(Arc<str>, i32)>,
}

/// Partitions of one topic.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct TopicPartitions {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The topic's id, or zero to match any. OffsetFetch omits the offsets of a topic with a different id.
    pub topic_id: TopicId,
    /// Indexes of its partitions.
    pub partitions: Vec<i32>,
}

/// Deletes committed offsets of topics that the group does not subscribe to (KIP-496).
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct OffsetDeleteRequest {
    /// The group's id.
    pub group_id: Arc<str>,
    /// The offsets to delete.
    pub topics: Vec<TopicPartitions>,
}

/// Describes groups.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct DescribeGroupsRequest {
    /// The request's version. From version 6, an unknown group is an error; earlier versions report it as dead
    /// (KIP-1043).
    pub api_version: i16,
    /// Ids of the groups.
    pub groups: Vec<Arc<str>>,
}

/// Lists groups.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct ListGroupsRequest {
    /// Selects groups in one of these states, case-insensitively; all if empty (KIP-518).
    pub states_filter: Vec<Arc<str>>,
    /// Selects groups of one of these types, case-insensitively; all if empty (KIP-848).
    pub types_filter: Vec<Arc<str>>,
}

/// Deletes groups with their offsets.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct DeleteGroupsRequest {
    /// Ids of the groups.
    pub groups: Vec<Arc<str>>,
}

/// The id and the partitions of each topic that a sync covers, by name.
pub type OffsetSyncScope = BTreeMap<Arc<str>, (TopicId, BTreeSet<i32>)>;

/// Makes a group's offsets equal to those at a link's source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetSyncRequest {
    /// The group's id.
    pub group_id: Arc<str>,
    /// The partitions to sync. Those of topics that no longer follow the source are ignored.
    pub scope: Arc<OffsetSyncScope>,
    /// The source's offsets. Other offsets in the scope are deleted.
    pub commits: BTreeMap<TopicPartition, SyncedCommit>,
    /// Whether the group has committed at the source since the last sync, which restores offsets deleted here.
    pub has_committed: bool,
}

/// Gives a group its offsets in a restored topic, except where it has committed there already. The response is that of a
/// sync, and counts those partitions as skipped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetRestoreRequest {
    /// The group's id.
    pub group_id: Arc<str>,
    /// The restored topic.
    pub topic: TopicId,
    /// The partition, offset and metadata of each commit.
    pub commits: Vec<(i32, i64, Arc<str>)>,
}

/// A commit at a link's source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncedCommit {
    /// The offset, clamped to the mirror's log.
    pub offset: i64,
    /// The offset at the source, never negative.
    pub source_offset: i64,
    /// The client-defined metadata.
    pub metadata: Arc<str>,
}
