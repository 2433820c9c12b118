//! Requests for producers and transactions.

use chronik_base::{Random, Uuid};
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

use super::groups::{identity, sender};
use super::{GROUPS, TOPICS, TRANSACTIONS, any_topic, name, pick, several};
use crate::namespace::Namespace;
use crate::template::RequestTemplate;

/// The last version of AddPartitionsToTxn that clients use.
const FOR_CLIENTS: i16 = 3;
/// The last version of TxnOffsetCommit that identifies topics by name.
const BY_NAME: i16 = 5;
/// The first version in which a producer sends its current id and epoch.
const WITH_PRODUCER_FROM: i16 = 3;

/// Picks a producer's index and an offset to its epoch.
fn producer(random: &mut Random) -> (usize, i16) {
    (random.index(3), pick(random, &[0, 0, 0, 0, 0, 0, 1, -1]))
}

fn known(namespace: &Namespace, (n, off): (usize, i16)) -> (i64, i16) {
    let (id, epoch) = namespace.producer(n);
    (id, epoch.saturating_add(off))
}

pub fn init_producer_id(random: &mut Random) -> RequestTemplate {
    let id = (!random.one_in(4)).then(|| name(random, &TRANSACTIONS));
    let transaction_timeout_ms = pick(random, &[60_000, 60_000, 60_000, 60_000, 0, -1, i32::MAX]);
    let own = random.one_in(4).then(|| producer(random));
    let first = if own.is_some() { WITH_PRODUCER_FROM } else { 0 };
    let make = move |namespace: &Namespace| {
        let (producer_id, producer_epoch) = own.map_or((-1, -1), |own| known(namespace, own));
        InitProducerIdRequest {
            transactional_id: id.map(|id| namespace.name(id)),
            transaction_timeout_ms,
            producer_id,
            producer_epoch,
            ..Default::default()
        }
    };
    RequestTemplate::new(first..=i16::MAX, make, |response, namespace| {
        if response.error_code == 0 {
            namespace.learn_producer(response.producer_id, response.producer_epoch);
        }
    })
}

pub fn add_partitions(random: &mut Random) -> RequestTemplate {
    let (id, producer) = (name(random, &TRANSACTIONS), producer(random));
    let topics = several(random, 2, |random| {
        (name(random, &TOPICS), several(random, 2, |random| pick(random, &[0, 0, 0, 1, 2, -1])))
    });
    let make = move |namespace: &Namespace| {
        let (producer_id, producer_epoch) = known(namespace, producer);
        AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: namespace.name(id),
            v3_and_below_producer_id: producer_id,
            v3_and_below_producer_epoch: producer_epoch,
            v3_and_below_topics: topics
                .iter()
                .map(|(name, partitions)| AddPartitionsToTxnTopic {
                    name: namespace.name(name),
                    partitions: partitions.clone(),
                })
                .collect(),
            ..Default::default()
        }
    };
    RequestTemplate::new(0..=FOR_CLIENTS, make, |_, _| {})
}

pub fn add_offsets(random: &mut Random) -> RequestTemplate {
    let (id, producer, group) = (name(random, &TRANSACTIONS), producer(random), name(random, &GROUPS));
    let make = move |namespace: &Namespace| {
        let (producer_id, producer_epoch) = known(namespace, producer);
        AddOffsetsToTxnRequest {
            transactional_id: namespace.name(id),
            producer_id,
            producer_epoch,
            group_id: namespace.name(group),
        }
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

pub fn commit_offsets(random: &mut Random) -> RequestTemplate {
    let (id, producer, group) = (name(random, &TRANSACTIONS), producer(random), name(random, &GROUPS));
    let sender = sender(random);
    let topics = several(random, 2, |random| {
        let partitions = several(random, 2, |random| TxnOffsetCommitRequestPartition {
            partition_index: pick(random, &[0, 0, 1, 2, -1]),
            committed_offset: pick(random, &[0, 1, 5, -1]),
            committed_metadata: pick(random, &[None, Some("notes".into())]),
            ..Default::default()
        });
        (any_topic(random), partitions)
    });
    let by_id = random.one_in(4);
    let versions = if by_id { BY_NAME + 1..=i16::MAX } else { 0..=BY_NAME };
    let make = move |namespace: &Namespace| {
        let (producer_id, producer_epoch) = known(namespace, producer);
        let (member_id, generation) = identity(namespace, sender);
        TxnOffsetCommitRequest {
            transactional_id: namespace.name(id),
            group_id: namespace.name(group),
            producer_id,
            producer_epoch,
            generation_id_or_member_epoch: generation,
            member_id,
            topics: topics
                .iter()
                .map(|(name, partitions)| TxnOffsetCommitRequestTopic {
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

pub fn end(random: &mut Random) -> RequestTemplate {
    let (id, producer, committed) = (name(random, &TRANSACTIONS), producer(random), random.one_in(2));
    let make = move |namespace: &Namespace| {
        let (producer_id, producer_epoch) = known(namespace, producer);
        EndTxnRequest { transactional_id: namespace.name(id), producer_id, producer_epoch, committed }
    };
    RequestTemplate::new(ANY_VERSION, make, |response, namespace| {
        // Before version 5 the producer keeps its epoch.
        if response.error_code == 0 {
            namespace.learn_producer(response.producer_id, response.producer_epoch);
        }
    })
}

pub fn describe(random: &mut Random) -> RequestTemplate {
    let ids = several(random, 2, |random| name(random, &TRANSACTIONS));
    let make = move |namespace: &Namespace| DescribeTransactionsRequest {
        transactional_ids: ids.iter().map(|id| namespace.name(id)).collect(),
    };
    RequestTemplate::new(ANY_VERSION, make, |_, _| {})
}

pub fn list(random: &mut Random) -> RequestTemplate {
    let states = ["Ongoing", "Empty", "CompleteCommit", "CompleteAbort", "ongoing", "none"];
    let state_filters = if random.one_in(2) {
        Vec::new()
    } else {
        several(random, 2, |random| Str::from(pick(random, &states)))
    };
    let make = move |_: &Namespace| ListTransactionsRequest {
        state_filters: state_filters.clone(),
        ..Default::default()
    };
    RequestTemplate::new(ANY_VERSION, make, |response, namespace| {
        response.transaction_states.retain(|one| namespace.is_own(&one.transactional_id));
    })
}
