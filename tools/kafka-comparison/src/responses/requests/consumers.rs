//! Requests for groups of the consumer protocol (KIP-848).

use chronik_base::Random;
use chronik_kafka_comparison::ANY_VERSION;
use chronik_protocol::Str;
use chronik_protocol::messages::consumer_group_describe::ConsumerGroupDescribeRequest;
use chronik_protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use chronik_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use chronik_protocol::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup};

use super::members::{Epoch, Sender, TOPIC_SIZES, rarely};
use super::{GROUPS, name, pick, several};
use crate::assignments::renumber;
use crate::namespace::Namespace;
use crate::template::{Exchange, RequestTemplate};

/// The first version with regexes.
const REGEX_FROM: i16 = 1;
/// The first version with a member id and epoch.
const OFFSETS_BY_MEMBER_FROM: i16 = 9;
const REBALANCE_TIMEOUT_MS: i32 = 60_000;
const SUBSCRIPTIONS: [&[&str]; 8] =
    [&["a"], &["a"], &["a"], &["b"], &["a", "b"], &["c"], &["a", "a"], &["nothere"]];

pub fn heartbeat(random: &mut Random) -> RequestTemplate {
    let sender = Sender::random(random);
    // A client sends every field when it joins and after an error, and otherwise only what has changed.
    let is_full = random.one_in(4);
    let (omitted, topics) =
        (random.below(30), rarely(random, 30, &[&[][..]]).unwrap_or_else(|| pick(random, &SUBSCRIPTIONS)));
    let (resubscribes, reports) = (random.one_in(6), !random.one_in(3));
    // The rack never changes, because only Chronik would rebalance.
    let rack = rarely(random, 30, &[""]).unwrap_or("rack");
    let server_assignor = rarely(random, 12, &["uniform", "range", "range", "none"]).map(Str::from_static);
    let make = move |namespace: &Namespace| {
        let member_epoch = sender.epoch(namespace);
        let has = |field: u64| (is_full || member_epoch == 0) && omitted != field;
        let owned = if member_epoch == 0 { Vec::new() } else { sender.state(namespace).partitions };
        ConsumerGroupHeartbeatRequest {
            group_id: namespace.name(sender.group),
            member_id: sender.id(namespace),
            member_epoch,
            instance_id: sender.instance_id(),
            rack_id: (is_full || member_epoch == 0).then_some(Str::from_static(rack)),
            rebalance_timeout_ms: if has(0) { REBALANCE_TIMEOUT_MS } else { -1 },
            subscribed_topic_names: (has(1) || resubscribes).then(|| namespace.names(topics)),
            subscribed_topic_regex: None,
            server_assignor: server_assignor.clone(),
            topic_partitions: (has(2) || reports).then_some(owned),
        }
    };
    // In version 0 the server would choose an id for a member without one.
    let first = if sender.member.is_empty() { 1 } else { 0 };
    RequestTemplate::new(first..=i16::MAX, make, move |response, namespace| {
        learn(sender, response, namespace)
    })
}

fn learn(sender: Sender, response: &mut ConsumerGroupHeartbeatResponse, namespace: &mut Namespace) {
    let state = sender.learn(namespace, response.error_code, response.member_epoch);
    if let Some(assignment) = &mut response.assignment {
        state.partitions.clone_from(&assignment.topic_partitions);
        assignment.topic_partitions.iter_mut().for_each(|topic| renumber(&mut topic.partitions));
    }
}

/// Subscribes by regex. Kafka resolves it in the background, at most every 10 s per group, and with an epoch of its own.
/// So each regex has its own group, the heartbeat is repeated until it has an assignment, and epochs are not compared.
pub fn heartbeat_with_regex(random: &mut Random) -> RequestTemplate {
    // Each with its group, and whether it matches a topic.
    let (pattern, group, matches) = pick(
        random,
        &[
            ("[ab]", "r0", true),
            (".*", "r1", true),
            ("(?i)C", "r2", true),
            (r"(a|\d+)$", "r3", true),
            ("", "r4", false),
            ("a.", "r5", false),
            ("(a", "r6", false),
            (r"(a)\1", "r6", false),
            ("(?=a)a", "r6", false),
        ],
    );
    let sender = Sender { group, member: "m0", instance: None, epoch: Epoch::Current(0) };
    let make = move |namespace: &Namespace| ConsumerGroupHeartbeatRequest {
        group_id: namespace.name(group),
        member_id: sender.id(namespace),
        member_epoch: sender.epoch(namespace),
        rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
        subscribed_topic_regex: Some(namespace.regex(pattern)),
        topic_partitions: Some(sender.state(namespace).partitions),
        ..Default::default()
    };
    let template = RequestTemplate::new(REGEX_FROM..=i16::MAX, make, move |response, namespace| {
        learn(sender, response, namespace);
        response.member_epoch = response.member_epoch.signum();
    });
    template.until(move |exchange: &Exchange| !matches || exchange.count("topic_id") > 0)
}

pub fn describe(random: &mut Random) -> RequestTemplate {
    let groups = several(random, 2, |random| name(random, &GROUPS));
    let include_authorized_operations = random.one_in(2);
    let make = move |namespace: &Namespace| ConsumerGroupDescribeRequest {
        group_ids: namespace.names(&groups),
        include_authorized_operations,
    };
    RequestTemplate::new(ANY_VERSION, make, |response, _| {
        for member in response.groups.iter_mut().flat_map(|group| &mut group.members) {
            for assignment in [&mut member.assignment, &mut member.target_assignment] {
                assignment.topic_partitions.iter_mut().for_each(|topic| renumber(&mut topic.partitions));
            }
        }
    })
}

/// Commits for all partitions of a topic, so that the result does not depend on which of them the member has.
pub fn commit(random: &mut Random) -> RequestTemplate {
    let sender =
        Sender { epoch: Epoch::Current(pick(random, &[0, 0, 0, -1, -1, -2, 1])), ..Sender::random(random) };
    let (topic, size) = pick(random, &TOPIC_SIZES);
    let committed_offset = random.within_signed(0..100);
    let partition = move |partition_index| OffsetCommitRequestPartition {
        partition_index,
        committed_offset,
        ..Default::default()
    };
    let make = move |namespace: &Namespace| OffsetCommitRequest {
        group_id: namespace.name(sender.group),
        generation_id_or_member_epoch: sender.epoch(namespace),
        member_id: sender.id(namespace),
        group_instance_id: sender.instance_id(),
        topics: vec![OffsetCommitRequestTopic {
            name: namespace.name(topic),
            topic_id: namespace.topic_id(topic),
            partitions: (0..size).map(partition).collect(),
        }],
        ..Default::default()
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

pub fn offsets(random: &mut Random) -> RequestTemplate {
    let epoch = pick(random, &[Epoch::Current(0), Epoch::Current(0), Epoch::Current(-1), Epoch::Fixed(-1)]);
    let sender = Sender { epoch, ..Sender::random(random) };
    // Kafka throws on an epoch without a member id.
    let has_id = matches!(epoch, Epoch::Current(_)) || random.one_in(2);
    let make = move |namespace: &Namespace| OffsetFetchRequest {
        groups: vec![OffsetFetchRequestGroup {
            group_id: namespace.name(sender.group),
            member_id: has_id.then(|| sender.id(namespace)),
            member_epoch: sender.epoch(namespace),
            topics: None,
        }],
        ..Default::default()
    };
    RequestTemplate::new(OFFSETS_BY_MEMBER_FROM..=i16::MAX, make, |_, _| {})
}
