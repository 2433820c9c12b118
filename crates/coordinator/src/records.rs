//! The records of `__consumer_offsets`. The broker serializes those of offsets and classic groups.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::{Timestamp, TopicId};

/// One record of `__consumer_offsets`: a key and, unless it is a tombstone, a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupRecord {
    /// An offset committed by a group (key version 1 in Kafka's schema), or its deletion.
    OffsetCommit {
        /// The group's id.
        group: Arc<str>,
        /// The topic's name.
        topic: Arc<str>,
        /// The partition's index.
        partition: i32,
        /// The committed offset; `None` is a tombstone.
        value: Option<OffsetCommitRecord>,
    },
    /// A group's generation and members (key version 2 in Kafka's schema), or the group's deletion.
    GroupMetadata {
        /// The group's id.
        group: Arc<str>,
        /// The group; `None` is a tombstone.
        value: Option<GroupMetadataRecord>,
    },
    /// A record of a consumer, share or Streams group, or a deletion mark for cluster links, already encoded. All such
    /// records of one write must go into one batch.
    Modern {
        /// The key, starting with its version.
        key: Bytes,
        /// The value, starting with its version; `None` is a tombstone.
        value: Option<Bytes>,
    },
}

/// A committed offset (`OffsetCommitValue`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetCommitRecord {
    /// The offset of the next record to read.
    pub offset: i64,
    /// The leader epoch of the last record read, or -1.
    pub leader_epoch: i32,
    /// The topic's id, zero if it was unknown. An offset is not valid for a topic with a different id (KIP-848).
    pub topic_id: TopicId,
    /// The client-defined metadata, empty if there is none.
    pub metadata: Arc<str>,
    /// The commit time, by the coordinator's wall clock.
    pub commit_timestamp_ms: Timestamp,
    /// The expiry time, if the client requested a retention time (OffsetCommit versions 2 to 4).
    pub expire_timestamp_ms: Option<Timestamp>,
    /// The offset at the source, before clamping, if a cluster link made the commit.
    pub source_offset: Option<i64>,
}

impl OffsetCommitRecord {
    /// Returns false if the offset was committed for a different topic of the same name. An unknown id matches any
    /// topic.
    pub fn is_for(&self, topic_id: TopicId) -> bool {
        self.topic_id == topic_id || self.topic_id.is_zero() || topic_id.is_zero()
    }
}

/// A group (`GroupMetadataValue`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMetadataRecord {
    /// The members' protocol type, `consumer` for consumers; empty if the group has none.
    pub protocol_type: Arc<str>,
    /// The generation.
    pub generation: i32,
    /// The protocol (assignor) that the members agreed on; `None` in a group without members.
    pub protocol: Option<Arc<str>>,
    /// The leader's member id; `None` in a group without members.
    pub leader: Option<Arc<str>>,
    /// When the group entered its current state; `None` in old record versions.
    pub state_timestamp_ms: Option<Timestamp>,
    /// The members with their assignments.
    pub members: Vec<MemberRecord>,
}

/// A member of a group (`MemberMetadata`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberRecord {
    /// The member's id.
    pub member_id: Arc<str>,
    /// The member's `group.instance.id`, if it is static (KIP-345).
    pub group_instance_id: Option<Arc<str>>,
    /// The client id from the member's JoinGroup request.
    pub client_id: Arc<str>,
    /// The address that the member joined from.
    pub client_host: Arc<str>,
    /// How long the member may take to rejoin, in milliseconds; -1 in old record versions.
    pub rebalance_timeout_ms: i32,
    /// How long the member may go without a heartbeat, in milliseconds.
    pub session_timeout_ms: i32,
    /// The metadata that the member sent for the chosen protocol.
    pub subscription: Bytes,
    /// The member's assignment from the leader.
    pub assignment: Bytes,
}
