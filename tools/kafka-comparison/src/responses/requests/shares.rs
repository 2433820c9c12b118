//! Requests for share groups (KIP-932).
//!
//! Records are fetched from one partition only: with several, timing decides which of them a response covers.

use chronik_base::{ErrorCode, Random};
use chronik_kafka_comparison::ANY_VERSION;
use chronik_protocol::Str;
use chronik_protocol::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use chronik_protocol::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic,
};
use chronik_protocol::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsRequestTopic,
};
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_protocol::messages::share_acknowledge::{
    self, AcknowledgePartition, AcknowledgeTopic, ShareAcknowledgeRequest,
};
use chronik_protocol::messages::share_fetch::{
    AcknowledgementBatch, FetchPartition, FetchTopic, PartitionData, ShareFetchRequest,
};
use chronik_protocol::messages::share_group_describe::ShareGroupDescribeRequest;
use chronik_protocol::messages::share_group_heartbeat::ShareGroupHeartbeatRequest;
use chronik_records::{BatchBuilder, BatchOptions};

use super::members::{Epoch, GROUP, Sender, TOPIC_SIZES, group, rarely, set_configs};
use super::records::{TIME, describe_batches};
use super::{GROUPS, TOPICS, name, pick, several};
use crate::namespace::Namespace;
use crate::template::{Exchange, RequestTemplate};

/// The topic whose only partition is fetched.
const QUEUE: &str = "c";
/// The first version with renewals and strict record limits.
const RENEW_FROM: i16 = 2;
/// Acknowledge types.
const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;
/// Session epochs.
const OPEN: i32 = 0;
const CLOSE: i32 = -1;
/// Kafka needs time to load a share-partition, even if it has records.
const MAX_WAIT_MS: i32 = 150;

pub fn start_at_earliest(_: &mut Random) -> RequestTemplate {
    set_configs(GROUP, GROUPS[0], |_| vec![("share.auto.offset.reset", Some("earliest".into()))])
}

pub fn produce(random: &mut Random) -> RequestTemplate {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    let appended =
        (0..random.within(1..5)).try_for_each(|_| batch.append(TIME, None, Some(b"x"), &[]).map(drop));
    let records = appended.and_then(|()| batch.finish()).ok();
    let make = move |namespace: &Namespace| ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: 10_000,
        topic_data: vec![TopicProduceData {
            name: namespace.name(QUEUE),
            topic_id: namespace.topic_id(QUEUE),
            partition_data: vec![PartitionProduceData { index: 0, records: records.clone() }],
        }],
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

/// Joins with the member that subscribes to the fetched topic.
pub fn join(_: &mut Random) -> RequestTemplate {
    let sender = Sender { group: GROUPS[0], member: "m0", instance: None, epoch: Epoch::Fixed(0) };
    heartbeat_of(sender, Some(&[QUEUE]), None)
}

/// Members subscribe to different topics, which leaves the assignor no choice.
pub fn heartbeat(random: &mut Random) -> RequestTemplate {
    let mut sender = Sender::random(random);
    // The servers' epochs differ, so an offset to the current one may be valid on only one.
    sender.epoch = match sender.epoch {
        Epoch::Current(-1) => Epoch::Fixed(-1),
        Epoch::Current(1..) => Epoch::Fixed(1_000),
        other => other,
    };
    let topics: &[Option<&[&str]>] = match sender.member {
        "m0" => &[Some(&[QUEUE]), Some(&[QUEUE]), Some(&[QUEUE, "nothere"]), None],
        "m1" => &[Some(&["b"]), Some(&["b"]), Some(&["a", "b"]), None],
        _ => &[Some(&["nothere"]), Some(&[]), None],
    };
    heartbeat_of(sender, pick(random, topics), rarely(random, 12, &["rack", ""]))
}

/// Kafka assigns a topic only after initializing it in the background, with an epoch of its own. So the heartbeat is
/// repeated until all topics are assigned, and epochs are not compared.
fn heartbeat_of(
    sender: Sender,
    topics: Option<&'static [&'static str]>,
    rack: Option<&'static str>,
) -> RequestTemplate {
    let make = move |namespace: &Namespace| ShareGroupHeartbeatRequest {
        group_id: namespace.name(sender.group),
        member_id: sender.id(namespace),
        member_epoch: sender.epoch(namespace),
        rack_id: rack.map(Str::from_static),
        subscribed_topic_names: topics.map(|topics| namespace.names(topics)),
    };
    let template = RequestTemplate::new(ANY_VERSION, make, move |response, namespace| {
        sender.learn(namespace, response.error_code, response.member_epoch);
        response.member_epoch = response.member_epoch.min(1);
    });
    let existing = topics.into_iter().flatten().filter(|topic| TOPICS.contains(topic)).count();
    template.until(move |exchange: &Exchange| {
        exchange.count("topic_id") >= existing || !exchange.returns("member_epoch", "1")
    })
}

pub fn describe(random: &mut Random) -> RequestTemplate {
    let groups = several(random, 2, |random| name(random, &GROUPS));
    let include_authorized_operations = random.one_in(2);
    let make = move |namespace: &Namespace| ShareGroupDescribeRequest {
        group_ids: namespace.names(&groups),
        include_authorized_operations,
    };
    RequestTemplate::new(ANY_VERSION, make, |response, _| {
        for group in &mut response.groups {
            (group.group_epoch, group.assignment_epoch) = (0, 0);
            group.members.iter_mut().for_each(|member| member.member_epoch = 0);
        }
    })
}

/// The acknowledgements of a request.
#[derive(Clone)]
struct Acknowledgements {
    /// Offsets to acknowledge instead of those that the member acquired last.
    ranges: Option<&'static [(i64, i64)]>,
    /// One type for all records, or a pattern that is repeated for each.
    types: &'static [i8],
}

impl Acknowledgements {
    fn random(random: &mut Random) -> Self {
        let ranges: [&[_]; 7] =
            [&[(0, 0)], &[(1, 2)], &[(0, 0), (2, 2)], &[(0, 1), (1, 2)], &[(2, 1)], &[(0, 90)], &[(90, 91)]];
        let usual: [&[_]; 7] =
            [&[ACCEPT], &[ACCEPT], &[RELEASE], &[RELEASE], &[REJECT], &[RENEW], &[ACCEPT, RELEASE, REJECT]];
        let unusual = rarely::<&[i8]>(random, 10, &[&[GAP], &[9], &[], &[RELEASE, RENEW]]);
        Self { ranges: rarely(random, 5, &ranges), types: unusual.unwrap_or_else(|| pick(random, &usual)) }
    }

    fn renews(&self) -> bool {
        self.types.contains(&RENEW)
    }

    fn batches(&self, sender: Sender, namespace: &Namespace) -> Vec<AcknowledgementBatch> {
        let mut ranges = self.ranges.map_or_else(|| sender.state(namespace).acquired, <[_]>::to_vec);
        if ranges.is_empty() {
            ranges.push((0, 0));
        }
        let batch = |(first_offset, last_offset): (i64, i64)| {
            let count = if self.types.len() == 1 { 1 } else { (first_offset..=last_offset).count() };
            let acknowledge_types = self.types.iter().copied().cycle().take(count).collect();
            AcknowledgementBatch { first_offset, last_offset, acknowledge_types }
        };
        ranges.into_iter().map(batch).collect()
    }
}

/// Picks the member of a share session. Its epoch is that of the session.
fn session(random: &mut Random) -> Sender {
    let unusual = [Epoch::Fixed(OPEN), Epoch::Fixed(CLOSE), Epoch::Fixed(CLOSE), Epoch::Current(1)];
    Sender {
        group: GROUPS[0],
        member: rarely(random, 40, &[""]).unwrap_or_else(|| pick(random, &["m0", "m0", "m1"])),
        instance: None,
        epoch: rarely(random, 7, &unusual).unwrap_or(Epoch::Current(0)),
    }
}

fn session_epoch(sender: Sender, namespace: &Namespace) -> i32 {
    match sender.epoch {
        Epoch::Current(offset) => sender.state(namespace).session_epoch + offset,
        Epoch::Fixed(epoch) => epoch,
    }
}

/// Advances the session's epoch. After an error, the next request opens a new session, as a client's does.
fn advance_session(sender: Sender, namespace: &mut Namespace, error_code: i16) {
    let next = if error_code == ErrorCode::None.code() { session_epoch(sender, namespace) + 1 } else { OPEN };
    sender.state_mut(namespace).session_epoch = next;
}

pub fn fetch(random: &mut Random) -> RequestTemplate {
    let sender = session(random);
    // Kafka fetches while it releases, so timing would decide whether released records are returned.
    let acknowledgements = Some(Acknowledgements::random(random))
        .filter(|all| !random.one_in(3) && !all.types.contains(&RELEASE));
    let has_acknowledgements = acknowledgements.is_some();
    let acknowledges_on_opening = random.one_in(10);
    let renews = acknowledgements.as_ref().is_some_and(Acknowledgements::renews);
    let (max_records, batch_size) = (pick(random, &[1, 2, 3, 500]), pick(random, &[1, 2, 500, 500]));
    let share_acquire_mode = i8::from(random.one_in(3));
    let unknown = rarely(random, 20, &[("nothere", 0), (QUEUE, 7)]);
    let make = move |namespace: &Namespace| {
        let share_session_epoch = session_epoch(sender, namespace);
        let sent =
            acknowledgements.as_ref().filter(|_| share_session_epoch != OPEN || acknowledges_on_opening);
        let acknowledgement_batches = sent.map(|all| all.batches(sender, namespace)).unwrap_or_default();
        let (topic, partition_index) = unknown.filter(|_| share_session_epoch == OPEN).unwrap_or((QUEUE, 0));
        let partitions = vec![FetchPartition { partition_index, acknowledgement_batches }];
        let request = ShareFetchRequest {
            group_id: Some(namespace.name(sender.group)),
            member_id: Some(sender.id(namespace)),
            share_session_epoch,
            max_bytes: 0,
            is_renew_ack: renews && sent.is_some(),
            topics: vec![FetchTopic { topic_id: namespace.topic_id(topic), partitions }],
            ..Default::default()
        };
        if request.is_renew_ack {
            // A renewal must not fetch.
            return request;
        }
        let (max_wait_ms, min_bytes, max_bytes) = (MAX_WAIT_MS, 1, 1 << 20);
        ShareFetchRequest {
            max_wait_ms,
            min_bytes,
            max_bytes,
            max_records,
            batch_size,
            share_acquire_mode,
            ..request
        }
    };
    let first = if renews || share_acquire_mode != 0 { RENEW_FROM } else { 0 };
    RequestTemplate::new(first..=i16::MAX, make, move |response, namespace| {
        advance_session(sender, namespace, response.error_code);
        for partition in response.responses.iter_mut().flat_map(|topic| &mut topic.partitions) {
            partition.records = partition.records.take().map(|records| describe_batches(&records, namespace));
            // Only Kafka splits ranges by `batch_size`.
            partition.acquired_records.dedup_by(|next, range| {
                let is_adjacent =
                    (next.first_offset, next.delivery_count) == (range.last_offset + 1, range.delivery_count);
                if is_adjacent {
                    range.last_offset = next.last_offset;
                }
                is_adjacent
            });
            if !partition.acquired_records.is_empty() {
                let ranges =
                    partition.acquired_records.iter().map(|range| (range.first_offset, range.last_offset));
                sender.state_mut(namespace).acquired = ranges.collect();
            }
        }
        // A partition without records, an error or acknowledgements may be omitted.
        let is_idle =
            |partition: &PartitionData| partition.error_code == 0 && partition.acquired_records.is_empty();
        response.responses.retain(|topic| has_acknowledgements || !topic.partitions.iter().all(is_idle));
    })
}

pub fn acknowledge(random: &mut Random) -> RequestTemplate {
    let (sender, acknowledgements) = (session(random), Acknowledgements::random(random));
    let is_renew_ack = acknowledgements.renews() && !random.one_in(8);
    let (topic, partition_index) = rarely(random, 20, &[("nothere", 0), (QUEUE, 7)]).unwrap_or((QUEUE, 0));
    let make = move |namespace: &Namespace| {
        let batches = acknowledgements.batches(sender, namespace).into_iter();
        let acknowledgement_batches = batches
            .map(|AcknowledgementBatch { first_offset, last_offset, acknowledge_types }| {
                share_acknowledge::AcknowledgementBatch { first_offset, last_offset, acknowledge_types }
            })
            .collect();
        let partitions = vec![AcknowledgePartition { partition_index, acknowledgement_batches }];
        ShareAcknowledgeRequest {
            release_delay_ms: 0,
            group_id: Some(namespace.name(sender.group)),
            member_id: Some(sender.id(namespace)),
            share_session_epoch: session_epoch(sender, namespace),
            is_renew_ack,
            topics: vec![AcknowledgeTopic { topic_id: namespace.topic_id(topic), partitions }],
        }
    };
    RequestTemplate::new(ANY_VERSION, make, move |response, namespace| {
        advance_session(sender, namespace, response.error_code);
    })
}

/// Picks a topic and a partition, which usually exist.
fn partition(random: &mut Random) -> (&'static str, i32) {
    let (topic, size) = pick(random, &TOPIC_SIZES);
    rarely(random, 6, &[("nothere", 0), (topic, size), (topic, -1)]).unwrap_or((topic, 0))
}

pub fn offsets(random: &mut Random) -> RequestTemplate {
    // Kafka never responds if a partition of an existing topic does not exist.
    let (group, topic) = (group(random), random.one_in(2).then(|| name(random, &TOPICS)));
    let make = move |namespace: &Namespace| {
        let topics = topic.map(|name| {
            vec![DescribeShareGroupOffsetsRequestTopic {
                topic_name: namespace.name(name),
                partitions: vec![0],
            }]
        });
        let groups = vec![DescribeShareGroupOffsetsRequestGroup { group_id: namespace.name(group), topics }];
        DescribeShareGroupOffsetsRequest { include_queues: false, groups }
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

/// Changes offsets, often in the second group, which usually has no members.
pub fn alter_offsets(random: &mut Random) -> RequestTemplate {
    let (group, (topic, partition_index)) = (name(random, &GROUPS), partition(random));
    let partition =
        AlterShareGroupOffsetsRequestPartition { partition_index, start_offset: pick(random, &[0, 0, 1]) };
    let make = move |namespace: &Namespace| AlterShareGroupOffsetsRequest {
        group_id: namespace.name(group),
        topics: vec![AlterShareGroupOffsetsRequestTopic {
            topic_name: namespace.name(topic),
            partitions: vec![partition.clone()],
        }],
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

pub fn delete_offsets(random: &mut Random) -> RequestTemplate {
    let (group, topics) = (name(random, &GROUPS), several(random, 2, |random| name(random, &TOPICS)));
    let make = move |namespace: &Namespace| DeleteShareGroupOffsetsRequest {
        group_id: namespace.name(group),
        topics: topics
            .iter()
            .map(|name| DeleteShareGroupOffsetsRequestTopic { topic_name: namespace.name(name) })
            .collect(),
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}
