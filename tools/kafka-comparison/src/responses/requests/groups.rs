//! Requests for consumer groups.

use std::collections::BTreeSet;

use chronik_base::{ErrorCode, Random, Uuid};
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

use super::{GROUPS, TOPICS, TRANSACTIONS, any_topic, name, pick, several};
use crate::namespace::Namespace;
use crate::template::RequestTemplate;

/// The last versions that identify topics by name.
const COMMIT_BY_NAME: i16 = 9;
const OFFSETS_BY_NAME: i16 = 9;
/// The first version that accepts several groups.
const OFFSETS_OF_GROUPS_FROM: i16 = 8;
/// The first version that accepts several coordinator keys.
const COORDINATORS_FROM: i16 = 4;
const PARTITIONS: [i32; 6] = [0, 0, 0, 1, 2, -1];

/// The sender of a request: a member's index and an offset to its generation, or `None` for a non-member.
pub type Sender = Option<(usize, i32)>;

pub fn sender(random: &mut Random) -> Sender {
    (!random.one_in(3)).then(|| (random.index(3), pick(random, &[0, 0, 0, 0, 1, -1])))
}

/// Returns a member's id and generation, or the values that a client outside any group sends.
pub fn identity(namespace: &Namespace, sender: Sender) -> (Str, i32) {
    let Some((n, off)) = sender else { return (Str::EMPTY, -1) };
    let (id, generation) = namespace.member(n);
    (id, generation.saturating_add(off))
}

/// Occasionally returns the instance id of a static member.
fn instance(random: &mut Random) -> Option<Str> {
    random.one_in(5).then(|| Str::from_static("instance"))
}

pub fn commit(random: &mut Random) -> RequestTemplate {
    let group = name(random, &GROUPS);
    let sender = sender(random);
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
    let by_id = random.one_in(4);
    let versions = if by_id { COMMIT_BY_NAME + 1..=i16::MAX } else { 0..=COMMIT_BY_NAME };
    let make = move |namespace: &Namespace| {
        let (member_id, generation) = identity(namespace, sender);
        OffsetCommitRequest {
            group_id: namespace.name(group),
            generation_id_or_member_epoch: generation,
            member_id,
            group_instance_id: group_instance_id.clone(),
            topics: topics
                .iter()
                .map(|(name, partitions)| OffsetCommitRequestTopic {
                    name: namespace.name(name),
                    topic_id: if by_id { namespace.topic_id(name) } else { Uuid::ZERO },
                    partitions: partitions.clone(),
                })
                .collect(),
            ..Default::default()
        }
    };
    RequestTemplate::new(versions, make, |_, _| {})
}

pub fn offsets(random: &mut Random) -> RequestTemplate {
    let groups = several(random, 2, |random| {
        let topics = (!random.one_in(3)).then(|| {
            several(random, 2, |random| {
                (name(random, &TOPICS), several(random, 2, |random| pick(random, &PARTITIONS)))
            })
        });
        (name(random, &GROUPS), topics)
    });
    let by_id = random.one_in(4);
    let require_stable = random.one_in(2);
    let first = if groups.len() == 1 { 2 } else { OFFSETS_OF_GROUPS_FROM };
    let versions = if by_id { OFFSETS_BY_NAME + 1..=i16::MAX } else { first..=OFFSETS_BY_NAME };
    let make = move |namespace: &Namespace| {
        // Before version 8 there is one group.
        let first = groups.first();
        let alone = |(topic, partitions): &(&str, Vec<i32>)| OffsetFetchRequestTopic {
            name: namespace.name(topic),
            partition_indexes: partitions.clone(),
        };
        let topic = |(topic, partitions): &(&str, Vec<i32>)| OffsetFetchRequestTopics {
            name: namespace.name(topic),
            topic_id: if by_id { namespace.topic_id(topic) } else { Uuid::ZERO },
            partition_indexes: partitions.clone(),
        };
        OffsetFetchRequest {
            group_id: first.map_or(Str::EMPTY, |(group, _)| namespace.name(group)),
            topics: first.and_then(|(_, topics)| Some(topics.as_ref()?.iter().map(alone).collect())),
            groups: groups
                .iter()
                .map(|(group, topics)| OffsetFetchRequestGroup {
                    group_id: namespace.name(group),
                    topics: topics.as_ref().map(|topics| topics.iter().map(topic).collect()),
                    ..Default::default()
                })
                .collect(),
            require_stable,
        }
    };
    RequestTemplate::new(versions, make, |_, _| {})
}

pub fn delete_offsets(random: &mut Random) -> RequestTemplate {
    let group = name(random, &GROUPS);
    let topics = several(random, 2, |random| {
        let partitions = several(random, 2, |random| OffsetDeleteRequestPartition {
            partition_index: pick(random, &PARTITIONS),
        });
        (name(random, &TOPICS), partitions)
    });
    let make = move |namespace: &Namespace| OffsetDeleteRequest {
        group_id: namespace.name(group),
        topics: topics
            .iter()
            .map(|(name, partitions)| OffsetDeleteRequestTopic {
                name: namespace.name(name),
                partitions: partitions.clone(),
            })
            .collect(),
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

pub fn delete(random: &mut Random) -> RequestTemplate {
    let groups = several(random, 2, |random| name(random, &GROUPS));
    let make = move |namespace: &Namespace| DeleteGroupsRequest {
        groups_names: groups.iter().map(|name| namespace.name(name)).collect(),
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

pub fn describe(random: &mut Random) -> RequestTemplate {
    let groups = several(random, 3, |random| name(random, &GROUPS));
    let include_authorized_operations = random.one_in(2);
    let make = move |namespace: &Namespace| DescribeGroupsRequest {
        groups: groups.iter().map(|name| namespace.name(name)).collect(),
        include_authorized_operations,
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

pub fn list(random: &mut Random) -> RequestTemplate {
    let states = [
        "Empty",
        "stable",
        "Stable",
        "Dead",
        "PreparingRebalance",
        "CompletingRebalance",
        "Reconciling",
        "NotReady",
        "none",
    ];
    let types = ["classic", "Classic", "consumer", "share", "Streams", "none"];
    let mut filter = |some: &[&'static str]| {
        let words =
            if random.one_in(2) { Vec::new() } else { several(random, 2, |random| pick(random, some)) };
        words.into_iter().map(Str::from_static).collect()
    };
    let request = ListGroupsRequest { states_filter: filter(&states), types_filter: filter(&types) };
    RequestTemplate::new(
        ANY_VERSION,
        move |_| request.clone(),
        |response, namespace| response.groups.retain(|group| namespace.is_own(&group.group_id)),
    )
}

pub fn find_coordinators(random: &mut Random) -> RequestTemplate {
    // Type 2 is the share coordinator, which only Kafka's brokers call.
    let key_type = pick(random, &[0, 0, 0, 1, 1, 3, -1]);
    let keys = several(random, 2, |random| name(random, if key_type == 1 { &TRANSACTIONS } else { &GROUPS }));
    let first = if keys.len() == 1 { 0 } else { COORDINATORS_FROM };
    let make = move |namespace: &Namespace| FindCoordinatorRequest {
        key: keys.first().map_or(Str::EMPTY, |key| namespace.name(key)),
        key_type,
        coordinator_keys: keys.iter().map(|key| namespace.name(key)).collect(),
    };
    RequestTemplate::new(first..=i16::MAX, make, |_, _| {})
}

pub fn join(random: &mut Random) -> RequestTemplate {
    let group = name(random, &GROUPS);
    let member = (!random.one_in(3)).then(|| random.index(3));
    let group_instance_id = instance(random);
    let mut protocols = several(random, 2, |random| JoinGroupRequestProtocol {
        name: pick(random, &["range", "range", "range", "sticky"]).into(),
        metadata: pick(random, &[&b"one"[..], b"two", b""]).into(),
    });
    // Kafka never responds to a member that lists a protocol twice.
    let mut listed = BTreeSet::new();
    protocols.retain(|protocol| listed.insert(protocol.name.to_string()));
    let protocol_type = pick(random, &["consumer", "consumer", "consumer", "consumer", "connect", ""]);
    let session_timeout_ms = pick(random, &[10_000, 10_000, 10_000, 10_000, 1, 100_000_000]);
    let make = move |namespace: &Namespace| JoinGroupRequest {
        group_id: namespace.name(group),
        session_timeout_ms,
        rebalance_timeout_ms: 1_000,
        member_id: member.map_or(Str::EMPTY, |n| namespace.member(n).0),
        group_instance_id: group_instance_id.clone(),
        protocol_type: protocol_type.into(),
        protocols: protocols.clone(),
        ..Default::default()
    };
    RequestTemplate::new(ANY_VERSION, make, |response, namespace| {
        let is_member = [ErrorCode::None, ErrorCode::MemberIdRequired].map(ErrorCode::code);
        if is_member.contains(&response.error_code) {
            namespace.learn_member(&response.member_id, response.generation_id);
        }
    })
}

pub fn sync(random: &mut Random) -> RequestTemplate {
    let group = name(random, &GROUPS);
    let sender = sender(random);
    let assigned = several(random, 2, |random| (random.index(3), pick(random, &[&b"this"[..], b"that"])));
    let names = !random.one_in(8);
    let make = move |namespace: &Namespace| {
        let (member_id, generation_id) = identity(namespace, sender);
        SyncGroupRequest {
            group_id: namespace.name(group),
            generation_id,
            member_id,
            protocol_type: Some(if names { "consumer" } else { "connect" }.into()),
            protocol_name: Some("range".into()),
            assignments: assigned
                .iter()
                .map(|(n, assignment)| SyncGroupRequestAssignment {
                    member_id: namespace.member(*n).0,
                    assignment: (*assignment).into(),
                })
                .collect(),
            ..Default::default()
        }
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

pub fn heartbeat(random: &mut Random) -> RequestTemplate {
    let group = name(random, &GROUPS);
    let sender = sender(random);
    let group_instance_id = instance(random);
    let make = move |namespace: &Namespace| {
        let (member_id, generation_id) = identity(namespace, sender);
        let group_instance_id = group_instance_id.clone();
        HeartbeatRequest { group_id: namespace.name(group), generation_id, member_id, group_instance_id }
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

pub fn leave(random: &mut Random) -> RequestTemplate {
    let group = name(random, &GROUPS);
    let members = several(random, 2, |random| (random.index(4), instance(random)));
    let make = move |namespace: &Namespace| LeaveGroupRequest {
        group_id: namespace.name(group),
        member_id: members.first().map_or(Str::EMPTY, |(n, _)| namespace.member(*n).0),
        members: members
            .iter()
            .map(|(n, instance)| MemberIdentity {
                member_id: namespace.member(*n).0,
                group_instance_id: instance.clone(),
                ..Default::default()
            })
            .collect(),
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}
