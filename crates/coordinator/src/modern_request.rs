//! The requests and responses of consumer, share and Streams groups. They keep their wire form.

use std::sync::Arc;

use chronik_base::{ErrorCode, TopicId};
use chronik_protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use chronik_protocol::messages::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use chronik_protocol::messages::share_group_records::{ShareStateCall, ShareStateResult, ShareTotals};
use chronik_protocol::messages::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, TopicInfo,
};
use chronik_protocol::messages::streams_group_topology_description_update::StreamsGroupTopologyDescriptionUpdateRequest;
use chronik_protocol::messages::{consumer_group_describe, share_group_describe, streams_group_describe};

use crate::limits::LimitExceeded;
use crate::offset_sync_response::OffsetSyncResponse;
use crate::view::TopicView;

/// A request for one consumer, share or Streams group.
#[derive(Clone, Debug, PartialEq)]
pub struct ModernRequest {
    /// The group's id.
    pub group_id: Arc<str>,
    /// What to do.
    pub operation: ModernOperation,
}

/// The client of a heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeartbeatSender {
    /// The request's version.
    pub api_version: i16,
    /// The client id from the request header.
    pub client_id: Arc<str>,
    /// The client's address, in Kafka's format (`/10.0.0.1`).
    pub client_host: Arc<str>,
}

/// The topics that match a regular expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResolvedRegex {
    /// The regular expression.
    pub regex: Arc<str>,
    /// The matching topics, sorted.
    pub topics: Vec<Arc<str>>,
    /// The [`MetadataView::topics_version`](crate::MetadataView::topics_version) from before the topics were read.
    pub version: i64,
}

/// The operation of a [`ModernRequest`].
#[derive(Clone, Debug, PartialEq)]
pub enum ModernOperation {
    /// ConsumerGroupHeartbeat, with a member id. The last field is set after a [`ModernResponse::UnresolvedRegex`].
    ConsumerHeartbeat(HeartbeatSender, ConsumerGroupHeartbeatRequest, Option<ResolvedRegex>),
    /// ShareGroupHeartbeat.
    ShareHeartbeat(HeartbeatSender, ShareGroupHeartbeatRequest),
    /// StreamsGroupHeartbeat.
    StreamsHeartbeat(HeartbeatSender, Box<StreamsGroupHeartbeatRequest>),
    /// StreamsGroupTopologyDescriptionUpdate.
    StoreTopologyDescription(StreamsGroupTopologyDescriptionUpdateRequest),
    /// ConsumerGroupDescribe.
    DescribeConsumer,
    /// ShareGroupDescribe.
    DescribeShare,
    /// StreamsGroupDescribe.
    DescribeStreams {
        /// Whether to include the topology description.
        with_description: bool,
    },
    /// A partition leader opens or writes the state of a share-partition.
    ShareState(ShareStateCall),
    /// Returns the progress of a share group in all its partitions.
    DescribeShareOffsets,
    /// Sets the start offsets of an empty share group, by topic and partition. Creates the group if necessary.
    AlterShareOffsets(Vec<(TopicId, i32, i64)>),
    /// Sets the start offsets that a cluster link has read at its source, unless the group has had a member here.
    SyncShareOffsets(Vec<(TopicId, i32, i64)>),
    /// Replaces the state and pages of a partition in a restored topic. Creates the group if necessary.
    RestoreShareState(Box<ShareStateCall>),
    /// Deletes the state of topics from an empty share group.
    DeleteShareOffsets(Vec<TopicId>),
}

/// The result of a successful [`ModernRequest`].
#[derive(Clone, Debug, PartialEq)]
pub enum ModernResponse {
    /// The ConsumerGroupHeartbeat response.
    ConsumerHeartbeat(ConsumerGroupHeartbeatResponse),
    /// The heartbeat was not handled. The caller must match this expression against the topics that the client may
    /// describe, and submit the heartbeat again.
    UnresolvedRegex(Arc<str>),
    /// The ShareGroupHeartbeat response.
    ShareHeartbeat(ShareGroupHeartbeatResponse),
    /// The StreamsGroupHeartbeat response, and the internal topics that the caller must create.
    StreamsHeartbeat(Box<StreamsGroupHeartbeatResponse>, Vec<TopicInfo>),
    /// A described consumer group.
    ConsumerDescription(Box<consumer_group_describe::DescribedGroup>),
    /// A described share group.
    ShareDescription(Box<share_group_describe::DescribedGroup>),
    /// A described Streams group.
    StreamsDescription(Box<streams_group_describe::DescribedGroup>),
    /// The result of opening or writing a share-partition.
    ShareState(Box<ShareStateResult>),
    /// The progress of a share group, ordered by topic id and partition.
    ShareOffsets(Vec<ShareProgress>),
    /// For each topic, whether the share group had state to delete.
    ShareOffsetsDeleted(Vec<bool>),
    /// What became of a link's start offsets.
    ShareOffsetsSynced(OffsetSyncResponse),
    /// The operation has no result.
    Done,
}

/// How far a share group has got in one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct ShareProgress {
    /// The topic.
    pub topic: TopicView,
    /// The partition's index.
    pub partition: i32,
    /// The leader epoch of the last leader that served the group.
    pub leader_epoch: i32,
    /// The first offset that is not complete; -1 before the first fetch.
    pub start_offset: i64,
    /// The number of complete offsets above `start_offset`. The lag is the log end offset minus both.
    pub completed: i64,
    /// The records that were not accepted.
    pub totals: ShareTotals,
}

/// The failure of a [`ModernRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupError {
    /// The error code.
    pub code: ErrorCode,
    /// The message for the client, if the code does not say everything.
    pub message: Option<String>,
}

impl GroupError {
    /// Creates an error with a message.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: Some(message.into()) }
    }
}

impl From<ErrorCode> for GroupError {
    fn from(code: ErrorCode) -> Self {
        let message = (code == LimitExceeded::ERROR).then(|| {
            "The node or this principal has reached a max.*.per.node limit for groups: the node's log names the setting."
                .to_owned()
        });
        Self { code, message }
    }
}

/// Rejects a request with `INVALID_REQUEST` unless `is_valid`.
pub(crate) fn require(is_valid: bool, message: &str) -> Result<(), GroupError> {
    if is_valid { Ok(()) } else { Err(GroupError::new(ErrorCode::InvalidRequest, message)) }
}
