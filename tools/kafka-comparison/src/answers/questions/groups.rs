//! Questions about consumer groups.

use chronik_base::{ErrorCode, Uuid};
use chronik_kafka_comparison::ANY_VERSION;
use chronik_protocol::Str;
use chronik_protocol::messages::delete_groups::DeleteGroupsRequest;
use chronik_protocol::messages::describe_groups::DescribeGroupsRequest;
use chronik_protocol::messages::find_coordinator::FindCoordinatorRequest;
use chronik_protocol::messages::heartbeat::HeartbeatRequest;
use chronik_protocol::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use chronik_protocol::messages::leave_group::{LeaveGroupRequest, MemberIdentity};
use chronik_protocol::messages::list_groups::ListGroupsRequest;
use chronik_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use chronik_protocol::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use chronik_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use chronik_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use fastrand::Rng;

use super::{GROUPS, TOPICS, TRANSACTIONS, any_topic, name, pick, several};
use crate::question::Question;
use crate::world::World;

/// The last versions in which topics go by name.
const COMMIT_BY_NAME: i16 = 9;
const OFFSETS_BY_NAME: i16 = 9;
/// From this version on several groups are asked for.
const OFFSETS_OF_GROUPS_FROM: i16 = 8;
/// From this version on several coordinators are asked for.
const COORDINATORS_FROM: i16 = 4;
const PARTITIONS: [i32; 6] = [0, 0, 0, 1, 2, -1];

/// Who speaks: a member, and by how much its generation is off; or nobody.
pub type Speaker = Option<(usize, i32)>;

pub fn speaker(random: &mut Rng) -> Speaker {
    (random.u8(..3) > 0).then(|| (random.usize(..3), pick(random, &[0, 0, 0, 0, 1, -1])))
}

/// A member's id and its generation; without one, what a client sends that is in no group.
pub fn identity(world: &World, speaker: Speaker) -> (Str, i32) {
    let Some((n, off)) = speaker else { return (Str::EMPTY, -1) };
    let (id, generation) = world.member(n);
    (id, generation.saturating_add(off))
}

/// Now and then the name that a static member keeps when it comes back.
fn instance(random: &mut Rng) -> Option<Str> {
    (random.u8(..5) == 0).then(|| Str::from_static("instance"))
}

pub fn commit(random: &mut Rng) -> Question {
    let group = name(random, &GROUPS);
    let speaker = speaker(random);
    let group_instance_id = instance(random);
    let topics = several(random, 2, |random| {
        let partitions = several(random, 2, |random| OffsetCommitRequestPartition {
            partition_index: pick(random, &PARTITIONS),
            committed_offset: pick(random, &[0, 1, 5, 5, -1, i64::MAX]),
            committed_leader_epoch: pick(random, &[-1, -1, 0, 3]),
            committed_metadata: pick(
                random,
                &[None, Some("".into()), Some("notes".into()), Some("m".repeat(5_000).into())],
            ),
        });
        (any_topic(random), partitions)
    });
    let by_id = random.u8(..4) == 0;
    let versions = if by_id { COMMIT_BY_NAME + 1..=i16::MAX } else { 0..=COMMIT_BY_NAME };
    let make = move |world: &World| {
        let (member_id, generation) = identity(world, speaker);
        OffsetCommitRequest {
            group_id: world.name(group),
            generation_id_or_member_epoch: generation,
            member_id,
            group_instance_id: group_instance_id.clone(),
            topics: topics
                .iter()
                .map(|(name, partitions)| OffsetCommitRequestTopic {
                    name: world.name(name),
                    topic_id: if by_id { world.topic_id(name) } else { Uuid::ZERO },
                    partitions: partitions.clone(),
                })
                .collect(),
            ..Default::default()
        }
    };
    Question::new(versions, make, |_, _| {})
}

pub fn offsets(random: &mut Rng) -> Question {
    let groups = several(random, 2, |random| {
        let topics = (random.u8(..3) > 0).then(|| {
            several(random, 2, |random| {
                (name(random, &TOPICS), several(random, 2, |random| pick(random, &PARTITIONS)))
            })
        });
        (name(random, &GROUPS), topics)
    });
    let by_id = random.u8(..4) == 0;
    let require_stable = random.bool();
    let first = if groups.len() == 1 { 2 } else { OFFSETS_OF_GROUPS_FROM };
    let versions = if by_id { OFFSETS_BY_NAME + 1..=i16::MAX } else { first..=OFFSETS_BY_NAME };
    let make = move |world: &World| {
        // Before version 8 there is one group.
        let first = groups.first();
        let alone = |(topic, partitions): &(&str, Vec<i32>)| OffsetFetchRequestTopic {
            name: world.name(topic),
            partition_indexes: partitions.clone(),
        };
        let topic = |(topic, partitions): &(&str, Vec<i32>)| OffsetFetchRequestTopics {
            name: world.name(topic),
            topic_id: if by_id { world.topic_id(topic) } else { Uuid::ZERO },
            partition_indexes: partitions.clone(),
        };
        OffsetFetchRequest {
            group_id: first.map_or(Str::EMPTY, |(group, _)| world.name(group)),
            topics: first.and_then(|(_, topics)| Some(topics.as_ref()?.iter().map(alone).collect())),
            groups: groups
                .iter()
                .map(|(group, topics)| OffsetFetchRequestGroup {
                    group_id: world.name(group),
                    topics: topics.as_ref().map(|topics| topics.iter().map(topic).collect()),
                    ..Default::default()
                })
                .collect(),
            require_stable,
        }
    };
    Question::new(versions, make, |_, _| {})
}

pub fn delete_offsets(random: &mut Rng) -> Question {
    let group = name(random, &GROUPS);
    let topics = several(random, 2, |random| {
        let partitions = several(random, 2, |random| OffsetDeleteRequestPartition {
            partition_index: pick(random, &PARTITIONS),
        });
        (name(random, &TOPICS), partitions)
    });
    let make = move |world: &World| OffsetDeleteRequest {
        group_id: world.name(group),
        topics: topics
            .iter()
            .map(|(name, partitions)| OffsetDeleteRequestTopic {
                name: world.name(name),
                partitions: partitions.clone(),
            })
            .collect(),
    };
    Question::new(ANY_VERSION, make, |_, _| {})
}

pub fn delete(random: &mut Rng) -> Question {
    let groups = several(random, 2, |random| name(random, &GROUPS));
    let make = move |world: &World| DeleteGroupsRequest {
        groups_names: groups.iter().map(|name| world.name(name)).collect(),
    };
    Question::new(ANY_VERSION, make, |_, _| {})
}

pub fn describe(random: &mut Rng) -> Question {
    let groups = several(random, 3, |random| name(random, &GROUPS));
    let include_authorized_operations = random.bool();
    let make = move |world: &World| DescribeGroupsRequest {
        groups: groups.iter().map(|name| world.name(name)).collect(),
        include_authorized_operations,
    };
    Question::new(ANY_VERSION, make, |_, _| {})
}

pub fn list(random: &mut Rng) -> Question {
    let states = ["Empty", "stable", "Stable", "Dead", "PreparingRebalance", "CompletingRebalance", "none"];
    let types = ["classic", "Classic", "consumer", "none"];
    let mut filter = |some: &[&'static str]| {
        let words = if random.bool() { Vec::new() } else { several(random, 2, |random| pick(random, some)) };
        words.into_iter().map(Str::from_static).collect()
    };
    let request = ListGroupsRequest { states_filter: filter(&states), types_filter: filter(&types) };
    Question::new(
        ANY_VERSION,
        move |_| request.clone(),
        |answer, world| answer.groups.retain(|group| world.is_own(&group.group_id)),
    )
}

pub fn find_coordinators(random: &mut Rng) -> Question {
    // Type 2 stands for share groups, which are not served yet.
    let key_type = pick(random, &[0, 0, 0, 1, 1, 3, -1]);
    let keys = several(random, 2, |random| name(random, if key_type == 1 { &TRANSACTIONS } else { &GROUPS }));
    let first = if keys.len() == 1 { 0 } else { COORDINATORS_FROM };
    let make = move |world: &World| FindCoordinatorRequest {
        key: keys.first().map_or(Str::EMPTY, |key| world.name(key)),
        key_type,
        coordinator_keys: keys.iter().map(|key| world.name(key)).collect(),
    };
    Question::new(first..=i16::MAX, make, |_, _| {})
}

pub fn join(random: &mut Rng) -> Question {
    let group = name(random, &GROUPS);
    let member = (random.u8(..3) > 0).then(|| random.usize(..3));
    let group_instance_id = instance(random);
    let protocols = several(random, 2, |random| JoinGroupRequestProtocol {
        name: pick(random, &["range", "range", "range", "sticky"]).into(),
        metadata: pick(random, &[&b"one"[..], b"two", b""]).into(),
    });
    let protocol_type = pick(random, &["consumer", "consumer", "consumer", "consumer", "connect", ""]);
    let session_timeout_ms = pick(random, &[10_000, 10_000, 10_000, 10_000, 1, 100_000_000]);
    let make = move |world: &World| JoinGroupRequest {
        group_id: world.name(group),
        session_timeout_ms,
        rebalance_timeout_ms: 1_000,
        member_id: member.map_or(Str::EMPTY, |n| world.member(n).0),
        group_instance_id: group_instance_id.clone(),
        protocol_type: protocol_type.into(),
        protocols: protocols.clone(),
        ..Default::default()
    };
    Question::new(ANY_VERSION, make, |answer, world| {
        let is_member = [ErrorCode::None, ErrorCode::MemberIdRequired].map(ErrorCode::code);
        if is_member.contains(&answer.error_code) {
            world.learn_member(&answer.member_id, answer.generation_id);
        }
    })
}

pub fn sync(random: &mut Rng) -> Question {
    let group = name(random, &GROUPS);
    let speaker = speaker(random);
    let assigned = several(random, 2, |random| (random.usize(..3), pick(random, &[&b"this"[..], b"that"])));
    let names = random.u8(..8) > 0;
    let make = move |world: &World| {
        let (member_id, generation_id) = identity(world, speaker);
        SyncGroupRequest {
            group_id: world.name(group),
            generation_id,
            member_id,
            protocol_type: Some(if names { "consumer" } else { "connect" }.into()),
            protocol_name: Some("range".into()),
            assignments: assigned
                .iter()
                .map(|(n, assignment)| SyncGroupRequestAssignment {
                    member_id: world.member(*n).0,
                    assignment: (*assignment).into(),
                })
                .collect(),
            ..Default::default()
        }
    };
    Question::new(ANY_VERSION, make, |_, _| {})
}

pub fn heartbeat(random: &mut Rng) -> Question {
    let group = name(random, &GROUPS);
    let speaker = speaker(random);
    let group_instance_id = instance(random);
    let make = move |world: &World| {
        let (member_id, generation_id) = identity(world, speaker);
        let group_instance_id = group_instance_id.clone();
        HeartbeatRequest { group_id: world.name(group), generation_id, member_id, group_instance_id }
    };
    Question::new(ANY_VERSION, make, |_, _| {})
}

pub fn leave(random: &mut Rng) -> Question {
    let group = name(random, &GROUPS);
    let members = several(random, 2, |random| (random.usize(..4), instance(random)));
    let make = move |world: &World| LeaveGroupRequest {
        group_id: world.name(group),
        member_id: members.first().map_or(Str::EMPTY, |(n, _)| world.member(*n).0),
        members: members
            .iter()
            .map(|(n, instance)| MemberIdentity {
                member_id: world.member(*n).0,
                group_instance_id: instance.clone(),
                ..Default::default()
            })
            .collect(),
    };
    Question::new(ANY_VERSION, make, |_, _| {})
}
