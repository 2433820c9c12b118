//! Questions about consumer groups.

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

use super::{ASKED, MISSING, THERE};
use crate::case::{Case, Seen};

/// The last versions in which topics go by name.
const COMMIT_BY_NAME: i16 = 9;
const OFFSETS_BY_NAME: i16 = 9;
/// The last version about groups and transactions alone.
const COORDINATORS: i16 = 5;
/// No member has this id, so what it may do has no effect.
const NOBODY: Str = Str::from_static("nobody");

pub fn cases() -> Vec<Case> {
    vec![
        Case::new("by name", 0..=COMMIT_BY_NAME, |topics| commit("a", topics), committed),
        Case::new("by id", COMMIT_BY_NAME + 1..=i16::MAX, |topics| commit("b", topics), committed),
        Case::new("by name", 0..=OFFSETS_BY_NAME, |topics| offsets(Some(topics)), offsets_seen),
        Case::new("by id", OFFSETS_BY_NAME + 1..=i16::MAX, |topics| offsets(Some(topics)), offsets_seen),
        Case::new("all", 0..=OFFSETS_BY_NAME, |_| offsets(None), offsets_seen),
        Case::new("of groups", 0..=COORDINATORS, find_coordinators, |_, answer, seen| {
            seen.code("all", answer.error_code);
            answer.coordinators.iter().for_each(|one| seen.code(&one.key, one.error_code));
        }),
        Case::new("", ANY_VERSION, join, |_, answer, seen| seen.code("a", answer.error_code)),
        Case::new("", ANY_VERSION, heartbeat, |_, answer, seen| seen.code("ab", answer.error_code)),
        Case::new("", ANY_VERSION, sync, |_, answer, seen| seen.code("b", answer.error_code)),
        Case::new("", ANY_VERSION, leave, |_, answer, seen| {
            seen.code("a", answer.error_code);
            answer.members.iter().for_each(|member| seen.code(&member.member_id, member.error_code));
        }),
        Case::new("", ANY_VERSION, describe, |_, answer, seen| {
            for group in answer.groups {
                seen.code(&group.group_id, group.error_code);
                seen.item(format!("operations of {}: {:#b}", group.group_id, group.authorized_operations));
            }
        }),
        Case::new(
            "",
            ANY_VERSION,
            |_| ListGroupsRequest::default(),
            |_, answer, seen| {
                seen.code("all", answer.error_code);
                answer.groups.iter().for_each(|group| seen.item(format!("{}: listed", group.group_id)));
            },
        ),
        Case::new("", ANY_VERSION, delete, |_, answer, seen| {
            answer.results.iter().for_each(|group| seen.code(&group.group_id, group.error_code));
        }),
        Case::new("", ANY_VERSION, delete_offsets, |_, answer, seen| {
            seen.code("all", answer.error_code);
            for topic in answer.topics {
                topic.partitions.iter().for_each(|p| seen.code(&topic.name, p.error_code));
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
    let topics = ASKED.map(topic).into();
    OffsetCommitRequest { group_id: Str::from_static(group), topics, ..Default::default() }
}

fn committed(topics: &Topics, answer: OffsetCommitResponse, seen: &mut Seen) {
    for topic in answer.topics {
        let name = topics.name(&topic.name, topic.topic_id);
        topic.partitions.iter().for_each(|p| seen.code(&name, p.error_code));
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
        topics: topics.map(|topics| ASKED.map(|name| topic(topics, name)).into()),
        ..Default::default()
    };
    // Before version 8 there is one group.
    let topic_alone =
        |name| OffsetFetchRequestTopic { name: Str::from_static(name), partition_indexes: vec![0] };
    OffsetFetchRequest {
        group_id: Str::from_static("a"),
        topics: topics.map(|_| ASKED.map(topic_alone).into()),
        groups: ASKED.map(group).into(),
        ..Default::default()
    }
}

fn offsets_seen(topics: &Topics, answer: OffsetFetchResponse, seen: &mut Seen) {
    seen.code("a alone", answer.error_code);
    for topic in answer.topics {
        topic.partitions.iter().for_each(|p| seen.code(&topic.name, p.error_code));
    }
    for group in answer.groups {
        seen.code(&group.group_id, group.error_code);
        for topic in group.topics {
            let name = topics.name(&topic.name, topic.topic_id);
            let of_group = format!("{name} in {}", group.group_id);
            topic.partitions.iter().for_each(|p| seen.code(&of_group, p.error_code));
        }
    }
}

fn find_coordinators(_: &Topics) -> FindCoordinatorRequest {
    // Before version 4 there is one key.
    let (key, coordinator_keys) = (Str::from_static("a"), ASKED.map(Str::from_static).into());
    FindCoordinatorRequest { key, coordinator_keys, ..Default::default() }
}

fn join(_: &Topics) -> JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol { name: Str::from_static("range"), ..Default::default() };
    JoinGroupRequest {
        group_id: Str::from_static("a"),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        member_id: NOBODY,
        protocol_type: Str::from_static("consumer"),
        protocols: vec![protocol],
        ..Default::default()
    }
}

fn heartbeat(_: &Topics) -> HeartbeatRequest {
    HeartbeatRequest { group_id: Str::from_static("ab"), member_id: NOBODY, ..Default::default() }
}

fn sync(_: &Topics) -> SyncGroupRequest {
    SyncGroupRequest {
        group_id: Str::from_static("b"),
        member_id: NOBODY,
        protocol_type: Some(Str::from_static("consumer")),
        protocol_name: Some(Str::from_static("range")),
        ..Default::default()
    }
}

fn leave(_: &Topics) -> LeaveGroupRequest {
    let members = vec![MemberIdentity { member_id: NOBODY, ..Default::default() }];
    LeaveGroupRequest { group_id: Str::from_static("a"), member_id: NOBODY, members }
}

fn describe(_: &Topics) -> DescribeGroupsRequest {
    DescribeGroupsRequest { groups: ASKED.map(Str::from_static).into(), include_authorized_operations: true }
}

fn delete(_: &Topics) -> DeleteGroupsRequest {
    DeleteGroupsRequest { groups_names: MISSING.map(Str::from_static).into() }
}

/// Of partitions that have none.
fn delete_offsets(_: &Topics) -> OffsetDeleteRequest {
    let topic = |name| OffsetDeleteRequestTopic {
        name: Str::from_static(name),
        partitions: vec![OffsetDeleteRequestPartition { partition_index: 1 }],
    };
    OffsetDeleteRequest { group_id: Str::from_static(THERE[1]), topics: ASKED.map(topic).into() }
}
