//! The responses of a group coordinator.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ErrorCode;

use crate::group_type::{GroupState, GroupType};
use crate::modern_request::{GroupError, ModernResponse};
use crate::offset_sync_response::OffsetSyncResponse;
use crate::records::OffsetCommitRecord;
use crate::request::{GroupRequest, OffsetCommitRequest};

/// A response from the group coordinator.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "each variant is documented by its type")]
pub enum GroupResponse {
    JoinGroup(JoinGroupResponse),
    SyncGroup(SyncGroupResponse),
    Heartbeat(HeartbeatResponse),
    LeaveGroup(LeaveGroupResponse),
    OffsetCommit(OffsetCommitResponse),
    OffsetFetch(OffsetFetchResponse),
    OffsetDelete(OffsetDeleteResponse),
    OffsetSync(Result<OffsetSyncResponse, ErrorCode>),
    DescribeGroups(DescribeGroupsResponse),
    ListGroups(ListGroupsResponse),
    DeleteGroups(DeleteGroupsResponse),
    Modern(Result<Box<ModernResponse>, GroupError>),
}

/// The JoinGroup response: the new generation, or an error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinGroupResponse {
    /// The error code.
    pub error: ErrorCode,
    /// The generation, or -1.
    pub generation: i32,
    /// The members' protocol type.
    pub protocol_type: Option<Arc<str>>,
    /// The chosen protocol.
    pub protocol_name: Option<Arc<str>>,
    /// The leader's member id, or empty.
    pub leader: Arc<str>,
    /// Whether the leader should skip computing an assignment (KIP-814).
    pub skip_assignment: bool,
    /// The member's id.
    pub member_id: Arc<str>,
    /// All members. Sent only to the leader.
    pub members: Vec<JoinGroupMember>,
}

/// A member, as described to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinGroupMember {
    /// The member's id.
    pub member_id: Arc<str>,
    /// The member's `group.instance.id`, if it is static.
    pub group_instance_id: Option<Arc<str>>,
    /// The member's metadata for the chosen protocol.
    pub metadata: Bytes,
}

/// The SyncGroup response, with the member's assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncGroupResponse {
    /// The error code.
    pub error: ErrorCode,
    /// The members' protocol type.
    pub protocol_type: Option<Arc<str>>,
    /// The chosen protocol.
    pub protocol_name: Option<Arc<str>>,
    /// The member's assignment from the leader.
    pub assignment: Bytes,
}

/// The Heartbeat response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeartbeatResponse {
    /// The error code.
    pub error: ErrorCode,
}

/// The LeaveGroup response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaveGroupResponse {
    /// The top-level error. Below version 3, the response has a single error: this one or, if there is none, that of
    /// the only member.
    pub error: ErrorCode,
    /// The result for each member.
    pub members: Vec<LeaveGroupMember>,
}

/// The result for one leaving member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaveGroupMember {
    /// The member's id, as given in the request.
    pub member_id: Arc<str>,
    /// The member's `group.instance.id`, as given in the request.
    pub group_instance_id: Option<Arc<str>>,
    /// The error code.
    pub error: ErrorCode,
}

/// The OffsetCommit response, with an error code for each partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetCommitResponse {
    /// The request's topics.
    pub topics: Vec<TopicErrors>,
}

/// An error for each partition of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicErrors {
    /// The topic's name.
    pub topic: Arc<str>,
    /// Partition and error.
    pub partitions: Vec<(i32, ErrorCode)>,
}

/// The OffsetFetch response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetFetchResponse {
    /// The group-level error.
    pub error: ErrorCode,
    /// The requested topics, or all.
    pub topics: Vec<OffsetFetchTopic>,
}

/// Committed offsets of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetFetchTopic {
    /// The topic's name.
    pub topic: Arc<str>,
    /// Partitions and their commits. On the wire `None` is offset -1, epoch -1 and empty metadata.
    pub partitions: Vec<(i32, Option<OffsetCommitRecord>)>,
    /// The partitions whose offset an open transaction may still change, if the request required stable offsets
    /// (KIP-447).
    pub unstable: Vec<i32>,
}

/// The OffsetDelete response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetDeleteResponse {
    /// The top-level error.
    pub error: ErrorCode,
    /// The request's topics; empty if the whole request failed.
    pub topics: Vec<TopicErrors>,
}

/// The DescribeGroups response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribeGroupsResponse {
    /// The groups, in the order of the request.
    pub groups: Vec<GroupDescription>,
}

/// The description of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    /// The error code.
    pub error: ErrorCode,
    /// The group's id.
    pub group_id: Arc<str>,
    /// The group's state. `None` is encoded as an empty string.
    pub state: Option<GroupState>,
    /// The members' protocol type, or empty.
    pub protocol_type: Arc<str>,
    /// The chosen protocol, if the group is stable, or empty.
    pub protocol: Arc<str>,
    /// The members.
    pub members: Vec<MemberDescription>,
    /// The group's type, if it exists but is not a classic group.
    pub other_type: Option<GroupType>,
}

/// The description of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberDescription {
    /// The member's id.
    pub member_id: Arc<str>,
    /// The member's `group.instance.id`, if it is static.
    pub group_instance_id: Option<Arc<str>>,
    /// The client id from the member's JoinGroup request.
    pub client_id: Arc<str>,
    /// The address that the member joined from.
    pub client_host: Arc<str>,
    /// The member's metadata for the chosen protocol; empty unless the group is stable.
    pub metadata: Bytes,
    /// The member's assignment from the leader.
    pub assignment: Bytes,
}

/// The ListGroups response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListGroupsResponse {
    /// The error code.
    pub error: ErrorCode,
    /// The groups, by id.
    pub groups: Vec<GroupListing>,
}

/// One group in a ListGroups response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupListing {
    /// The group's id.
    pub group_id: Arc<str>,
    /// The members' protocol type, or empty.
    pub protocol_type: Arc<str>,
    /// The group's state.
    pub state: GroupState,
    /// The group's type.
    pub group_type: GroupType,
}

/// The DeleteGroups response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteGroupsResponse {
    /// Group and error, in the order of the request.
    pub groups: Vec<(Arc<str>, ErrorCode)>,
}

impl JoinGroupResponse {
    /// Builds an error response.
    pub(crate) fn refusal(error: ErrorCode, member_id: Arc<str>) -> Self {
        Self {
            error,
            generation: -1,
            protocol_type: None,
            protocol_name: None,
            leader: Arc::default(),
            skip_assignment: false,
            member_id,
            members: Vec::new(),
        }
    }
}

impl SyncGroupResponse {
    /// Builds an error response.
    pub(crate) fn refusal(error: ErrorCode) -> Self {
        Self { error, protocol_type: None, protocol_name: None, assignment: Bytes::new() }
    }
}

impl LeaveGroupResponse {
    /// Builds a response with a top-level error.
    pub(crate) fn refusal(error: ErrorCode) -> Self {
        Self { error, members: Vec::new() }
    }
}

impl OffsetCommitResponse {
    /// Builds a response with the same error for every partition.
    pub(crate) fn refusal(error: ErrorCode, request: &OffsetCommitRequest) -> Self {
        let topics = request.topics.iter().map(|topic| TopicErrors {
            topic: topic.topic.clone(),
            partitions: topic.partitions.iter().map(|partition| (partition.partition, error)).collect(),
        });
        Self { topics: topics.collect() }
    }
}

impl OffsetDeleteResponse {
    /// Builds a response with a top-level error.
    pub(crate) fn refusal(error: ErrorCode) -> Self {
        Self { error, topics: Vec::new() }
    }
}

impl GroupDescription {
    /// Describes a group that failed with `error` or, if there is no error, a dead group.
    pub(crate) fn without_members(error: ErrorCode, group_id: Arc<str>, state: Option<GroupState>) -> Self {
        Self {
            error,
            group_id,
            state,
            protocol_type: Arc::default(),
            protocol: Arc::default(),
            other_type: None,
            members: Vec::new(),
        }
    }
}

impl GroupResponse {
    /// Builds the response to a request that fails as a whole.
    pub fn refusal(error: ErrorCode, request: &GroupRequest) -> Self {
        match request {
            GroupRequest::JoinGroup(request) => {
                GroupResponse::JoinGroup(JoinGroupResponse::refusal(error, request.member_id.clone()))
            }
            GroupRequest::SyncGroup(_) => GroupResponse::SyncGroup(SyncGroupResponse::refusal(error)),
            GroupRequest::Heartbeat(_) => GroupResponse::Heartbeat(HeartbeatResponse { error }),
            GroupRequest::LeaveGroup(_) => GroupResponse::LeaveGroup(LeaveGroupResponse::refusal(error)),
            GroupRequest::OffsetCommit(request) => {
                GroupResponse::OffsetCommit(OffsetCommitResponse::refusal(error, request))
            }
            GroupRequest::TxnOffsetCommit(request) => {
                GroupResponse::OffsetCommit(OffsetCommitResponse::refusal(error, &request.commit))
            }
            GroupRequest::OffsetFetch(_) => {
                GroupResponse::OffsetFetch(OffsetFetchResponse { error, topics: Vec::new() })
            }
            GroupRequest::OffsetDelete(_) => {
                GroupResponse::OffsetDelete(OffsetDeleteResponse::refusal(error))
            }
            GroupRequest::DescribeGroups(request) => {
                let groups = request.groups.iter();
                let groups = groups.map(|id| GroupDescription::without_members(error, id.clone(), None));
                GroupResponse::DescribeGroups(DescribeGroupsResponse { groups: groups.collect() })
            }
            GroupRequest::ListGroups(_) => {
                GroupResponse::ListGroups(ListGroupsResponse { error, groups: Vec::new() })
            }
            GroupRequest::OffsetSync(_) | GroupRequest::OffsetRestore(_) => {
                GroupResponse::OffsetSync(Err(error))
            }
            GroupRequest::Modern(_) => GroupResponse::Modern(Err(error.into())),
            GroupRequest::DeleteGroups(request) => GroupResponse::DeleteGroups(DeleteGroupsResponse {
                groups: request.groups.iter().map(|id| (id.clone(), error)).collect(),
            }),
        }
    }

    /// Turns a response that was prepared for a successful write into one that reports the write's failure.
    pub(crate) fn fail(&mut self, error: ErrorCode) {
        fn fail_topics(topics: &mut [TopicErrors], error: ErrorCode) {
            for (_, result) in topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                if result.is_ok() {
                    *result = error;
                }
            }
        }
        match self {
            GroupResponse::JoinGroup(response) => {
                *response = JoinGroupResponse::refusal(error, Arc::default());
            }
            GroupResponse::SyncGroup(response) => *response = SyncGroupResponse::refusal(error),
            GroupResponse::Heartbeat(response) => response.error = error,
            GroupResponse::LeaveGroup(response) => *response = LeaveGroupResponse::refusal(error),
            GroupResponse::OffsetCommit(response) => fail_topics(&mut response.topics, error),
            GroupResponse::OffsetFetch(response) => response.error = error,
            GroupResponse::OffsetDelete(response) => fail_topics(&mut response.topics, error),
            GroupResponse::DescribeGroups(response) => {
                response.groups.iter_mut().for_each(|group| group.error = error);
            }
            GroupResponse::OffsetSync(result) => *result = Err(error),
            GroupResponse::Modern(result) => *result = Err(error.into()),
            GroupResponse::ListGroups(response) => response.error = error,
            GroupResponse::DeleteGroups(response) => {
                for (_, result) in &mut response.groups {
                    if result.is_ok() {
                        *result = error;
                    }
                }
            }
        }
    }
}
