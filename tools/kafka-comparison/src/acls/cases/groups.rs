//! Cases for consumer group APIs.

use chronik_kafka_comparison::{ANY_VERSION, Topics};
use chronik_protocol::Str;
use chronik_protocol::messages::delete_groups::DeleteGroupsRequest;
use chronik_protocol::messages::describe_groups::DescribeGroupsRequest;
use chronik_protocol::messages::find_coordinator::FindCoordinatorRequest;
use chronik_protocol::messages::heartbeat::HeartbeatRequest;
use chronik_protocol::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use chronik_protocol::messages::leave_group::{LeaveGroupRequest, MemberIdentity};
use chronik_protocol::messages::list_groups::ListGroupsRequest;
use chronik_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
};
use chronik_protocol::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use chronik_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
    OffsetFetchResponse,
};
use chronik_protocol::messages::sync_group::SyncGroupRequest;

use super::{EXISTING, MISSING, REQUESTED};
use crate::case::{Case, Outcome};

/// The last versions that identify topics by name.
const COMMIT_BY_NAME: i16 = 9;
const OFFSETS_BY_NAME: i16 = 9;
/// The last version that covers only groups and transactions.
const COORDINATORS: i16 = 5;
/// No member has this id, so an authorized request has no effect.
const UNKNOWN_MEMBER: Str = Str::from_static("unknown");

pub fn cases() -> Vec<Case> {
    vec![
        Case::new("by name", 0..=COMMIT_BY_NAME, |topics| commit("a", topics), committed),
        Case::new("by id", COMMIT_BY_NAME + 1..=i16::MAX, |topics| commit("b", topics), committed),
        Case::new("by name", 0..=OFFSETS_BY_NAME, |topics| offsets(Some(topics)), offsets_fetched),
        Case::new("by id", OFFSETS_BY_NAME + 1..=i16::MAX, |topics| offsets(Some(topics)), offsets_fetched),
        Case::new("all", 0..=OFFSETS_BY_NAME, |_| offsets(None), offsets_fetched),
        Case::new("of groups", 0..=COORDINATORS, find_coordinators, |_, response, outcome| {
            outcome.code("all", response.error_code);
            response.coordinators.iter().for_each(|one| outcome.code(&one.key, one.error_code));
        }),
        Case::new("", ANY_VERSION, join, |_, response, outcome| outcome.code("a", response.error_code)),
        Case::new("", ANY_VERSION, heartbeat, |_, response, outcome| outcome.code("ab", response.error_code)),
        Case::new("", ANY_VERSION, sync, |_, response, outcome| outcome.code("b", response.error_code)),
        Case::new("", ANY_VERSION, leave, |_, response, outcome| {
            outcome.code("a", response.error_code);
            response.members.iter().for_each(|member| outcome.code(&member.member_id, member.error_code));
        }),
        Case::new("", ANY_VERSION, describe, |_, response, outcome| {
            for group in response.groups {
                outcome.code(&group.group_id, group.error_code);
                outcome.item(format!("operations of {}: {:#b}", group.group_id, group.authorized_operations));
            }
        }),
        Case::new(
            "",
            ANY_VERSION,
            |_| ListGroupsRequest::default(),
            |_, response, outcome| {
                outcome.code("all", response.error_code);
                response.groups.iter().for_each(|group| outcome.item(format!("{}: listed", group.group_id)));
            },
        ),
        Case::new("", ANY_VERSION, delete, |_, response, outcome| {
            response.results.iter().for_each(|group| outcome.code(&group.group_id, group.error_code));
        }),
        Case::new("", ANY_VERSION, delete_offsets, |_, response, outcome| {
            outcome.code("all", response.error_code);
            for topic in response.topics {
                topic.partitions.iter().for_each(|p| outcome.code(&topic.name, p.error_code));
            }
        }),
    ]
}

/// Commits offset 0 for every topic.
pub fn commit(group: &'static str, topics: &Topics) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition { committed_offset: 0, ..Default::default() };
    let topic = |name| OffsetCommitRequestTopic {
        name: Str::from_static(name),
        topic_id: topics.id(name),
        partitions: vec![partition.clone()],
    };
    let topics = REQUESTED.map(topic).into();
    OffsetCommitRequest { group_id: Str::from_static(group), topics, ..Default::default() }
}

fn committed(topics: &Topics, response: OffsetCommitResponse, outcome: &mut Outcome) {
    for topic in response.topics {
        let name = topics.name(&topic.name, topic.topic_id);
        topic.partitions.iter().for_each(|p| outcome.code(&name, p.error_code));
    }
}

fn offsets(topics: Option<&Topics>) -> OffsetFetchRequest {
    let topic = |topics: &Topics, name| OffsetFetchRequestTopics {
        name: Str::from_static(name),
        topic_id: topics.id(name),
        partition_indexes: vec![0],
    };
    let group = |group_id| OffsetFetchRequestGroup {
        group_id: Str::from_static(group_id),
        topics: topics.map(|topics| REQUESTED.map(|name| topic(topics, name)).into()),
        ..Default::default()
    };
    // Before version 8 there is one group.
    let topic_alone =
        |name| OffsetFetchRequestTopic { name: Str::from_static(name), partition_indexes: vec![0] };
    OffsetFetchRequest {
        group_id: Str::from_static("a"),
        topics: topics.map(|_| REQUESTED.map(topic_alone).into()),
        groups: REQUESTED.map(group).into(),
        ..Default::default()
    }
}

fn offsets_fetched(topics: &Topics, response: OffsetFetchResponse, outcome: &mut Outcome) {
    outcome.code("a alone", response.error_code);
    for topic in response.topics {
        topic.partitions.iter().for_each(|p| outcome.code(&topic.name, p.error_code));
    }
    for group in response.groups {
        outcome.code(&group.group_id, group.error_code);
        for topic in group.topics {
            let name = topics.name(&topic.name, topic.topic_id);
            let of_group = format!("{name} in {}", group.group_id);
            topic.partitions.iter().for_each(|p| outcome.code(&of_group, p.error_code));
        }
    }
}

fn find_coordinators(_: &Topics) -> FindCoordinatorRequest {
    // Before version 4 there is one key.
    let (key, coordinator_keys) = (Str::from_static("a"), REQUESTED.map(Str::from_static).into());
    FindCoordinatorRequest { key, coordinator_keys, ..Default::default() }
}

fn join(_: &Topics) -> JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol { name: Str::from_static("range"), ..Default::default() };
    JoinGroupRequest {
        group_id: Str::from_static("a"),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        member_id: UNKNOWN_MEMBER,
        protocol_type: Str::from_static("consumer"),
        protocols: vec![protocol],
        ..Default::default()
    }
}

fn heartbeat(_: &Topics) -> HeartbeatRequest {
    HeartbeatRequest { group_id: Str::from_static("ab"), member_id: UNKNOWN_MEMBER, ..Default::default() }
}

fn sync(_: &Topics) -> SyncGroupRequest {
    SyncGroupRequest {
        group_id: Str::from_static("b"),
        member_id: UNKNOWN_MEMBER,
        protocol_type: Some(Str::from_static("consumer")),
        protocol_name: Some(Str::from_static("range")),
        ..Default::default()
    }
}

fn leave(_: &Topics) -> LeaveGroupRequest {
    let members = vec![MemberIdentity { member_id: UNKNOWN_MEMBER, ..Default::default() }];
    LeaveGroupRequest { group_id: Str::from_static("a"), member_id: UNKNOWN_MEMBER, members }
}

fn describe(_: &Topics) -> DescribeGroupsRequest {
    DescribeGroupsRequest {
        groups: REQUESTED.map(Str::from_static).into(),
        include_authorized_operations: true,
    }
}

fn delete(_: &Topics) -> DeleteGroupsRequest {
    DeleteGroupsRequest { groups_names: MISSING.map(Str::from_static).into() }
}

/// Deletes the offsets of partitions that have none.
fn delete_offsets(_: &Topics) -> OffsetDeleteRequest {
    let topic = |name| OffsetDeleteRequestTopic {
        name: Str::from_static(name),
        partitions: vec![OffsetDeleteRequestPartition { partition_index: 1 }],
    };
    OffsetDeleteRequest { group_id: Str::from_static(EXISTING[1]), topics: REQUESTED.map(topic).into() }
}
