//! Questions about producers and their transactions.

use chronik_base::Uuid;
use chronik_kafka_comparison::ANY_VERSION;
use chronik_protocol::Str;
use chronik_protocol::messages::add_offsets_to_txn::AddOffsetsToTxnRequest;
use chronik_protocol::messages::add_partitions_to_txn::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use chronik_protocol::messages::describe_transactions::DescribeTransactionsRequest;
use chronik_protocol::messages::end_txn::EndTxnRequest;
use chronik_protocol::messages::init_producer_id::InitProducerIdRequest;
use chronik_protocol::messages::list_transactions::ListTransactionsRequest;
use chronik_protocol::messages::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use fastrand::Rng;

use super::groups::{identity, speaker};
use super::{GROUPS, TOPICS, TRANSACTIONS, any_topic, name, pick, several};
use crate::question::Question;
use crate::world::World;

/// The last version of AddPartitionsToTxn that is for clients.
const FOR_CLIENTS: i16 = 3;
/// The last version of TxnOffsetCommit in which topics go by name.
const BY_NAME: i16 = 5;
/// From this version on a producer says who it is.
const WITH_PRODUCER_FROM: i16 = 3;

/// One of the known producers, and by how much its epoch is off.
fn producer(random: &mut Rng) -> (usize, i16) {
    (random.usize(..3), pick(random, &[0, 0, 0, 0, 0, 0, 1, -1]))
}

fn known(world: &World, (n, off): (usize, i16)) -> (i64, i16) {
    let (id, epoch) = world.producer(n);
    (id, epoch.saturating_add(off))
}

pub fn init_producer_id(random: &mut Rng) -> Question {
    let id = (random.u8(..4) > 0).then(|| name(random, &TRANSACTIONS));
    let transaction_timeout_ms = pick(random, &[60_000, 60_000, 60_000, 60_000, 0, -1, i32::MAX]);
    let own = (random.u8(..4) == 0).then(|| producer(random));
    let first = if own.is_some() { WITH_PRODUCER_FROM } else { 0 };
    let make = move |world: &World| {
        let (producer_id, producer_epoch) = own.map_or((-1, -1), |own| known(world, own));
        InitProducerIdRequest {
            transactional_id: id.map(|id| world.name(id)),
            transaction_timeout_ms,
            producer_id,
            producer_epoch,
            ..Default::default()
        }
    };
    Question::new(first..=i16::MAX, make, |answer, world| {
        if answer.error_code == 0 {
            world.learn_producer(answer.producer_id, answer.producer_epoch);
        }
    })
}

pub fn add_partitions(random: &mut Rng) -> Question {
    let (id, producer) = (name(random, &TRANSACTIONS), producer(random));
    let topics = several(random, 2, |random| {
        (name(random, &TOPICS), several(random, 2, |random| pick(random, &[0, 0, 0, 1, 2, -1])))
    });
    let make = move |world: &World| {
        let (producer_id, producer_epoch) = known(world, producer);
        AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: world.name(id),
            v3_and_below_producer_id: producer_id,
            v3_and_below_producer_epoch: producer_epoch,
            v3_and_below_topics: topics
                .iter()
                .map(|(name, partitions)| AddPartitionsToTxnTopic {
                    name: world.name(name),
                    partitions: partitions.clone(),
                })
                .collect(),
            ..Default::default()
        }
    };
    Question::new(0..=FOR_CLIENTS, make, |_, _| {})
}

pub fn add_offsets(random: &mut Rng) -> Question {
    let (id, producer, group) = (name(random, &TRANSACTIONS), producer(random), name(random, &GROUPS));
    let make = move |world: &World| {
        let (producer_id, producer_epoch) = known(world, producer);
        AddOffsetsToTxnRequest {
            transactional_id: world.name(id),
            producer_id,
            producer_epoch,
            group_id: world.name(group),
        }
    };
    Question::new(ANY_VERSION, make, |_, _| {})
}

pub fn commit_offsets(random: &mut Rng) -> Question {
    let (id, producer, group) = (name(random, &TRANSACTIONS), producer(random), name(random, &GROUPS));
    let speaker = speaker(random);
    let topics = several(random, 2, |random| {
        let partitions = several(random, 2, |random| TxnOffsetCommitRequestPartition {
            partition_index: pick(random, &[0, 0, 1, 2, -1]),
            committed_offset: pick(random, &[0, 1, 5, -1]),
            committed_metadata: pick(random, &[None, Some("notes".into())]),
            ..Default::default()
        });
        (any_topic(random), partitions)
    });
    let by_id = random.u8(..4) == 0;
    let versions = if by_id { BY_NAME + 1..=i16::MAX } else { 0..=BY_NAME };
    let make = move |world: &World| {
        let (producer_id, producer_epoch) = known(world, producer);
        let (member_id, generation) = identity(world, speaker);
        TxnOffsetCommitRequest {
            transactional_id: world.name(id),
            group_id: world.name(group),
            producer_id,
            producer_epoch,
            generation_id_or_member_epoch: generation,
            member_id,
            topics: topics
                .iter()
                .map(|(name, partitions)| TxnOffsetCommitRequestTopic {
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

pub fn end(random: &mut Rng) -> Question {
    let (id, producer, committed) = (name(random, &TRANSACTIONS), producer(random), random.bool());
    let make = move |world: &World| {
        let (producer_id, producer_epoch) = known(world, producer);
        EndTxnRequest { transactional_id: world.name(id), producer_id, producer_epoch, committed }
    };
    Question::new(ANY_VERSION, make, |answer, world| {
        // Before version 5 the producer keeps its epoch.
        if answer.error_code == 0 {
            world.learn_producer(answer.producer_id, answer.producer_epoch);
        }
    })
}

pub fn describe(random: &mut Rng) -> Question {
    let ids = several(random, 2, |random| name(random, &TRANSACTIONS));
    let make = move |world: &World| DescribeTransactionsRequest {
        transactional_ids: ids.iter().map(|id| world.name(id)).collect(),
    };
    Question::new(ANY_VERSION, make, |_, _| {})
}

pub fn list(random: &mut Rng) -> Question {
    let states = ["Ongoing", "Empty", "CompleteCommit", "CompleteAbort", "ongoing", "none"];
    let state_filters = if random.bool() {
        Vec::new()
    } else {
        several(random, 2, |random| Str::from(pick(random, &states)))
    };
    let make = move |_: &World| ListTransactionsRequest {
        state_filters: state_filters.clone(),
        ..Default::default()
    };
    Question::new(ANY_VERSION, make, |answer, world| {
        answer.transaction_states.retain(|one| world.is_own(&one.transactional_id));
    })
}
