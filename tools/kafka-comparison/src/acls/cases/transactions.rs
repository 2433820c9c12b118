//! Cases for transaction APIs. No producer owns their transactional ids, so authorized requests fail without effect.

use chronik_kafka_comparison::{ANY_VERSION, Topics};
use chronik_protocol::Str;
use chronik_protocol::messages::add_offsets_to_txn::AddOffsetsToTxnRequest;
use chronik_protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use chronik_protocol::messages::describe_transactions::DescribeTransactionsRequest;
use chronik_protocol::messages::end_txn::EndTxnRequest;
use chronik_protocol::messages::list_transactions::ListTransactionsRequest;
use chronik_protocol::messages::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use chronik_protocol::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};

use super::REQUESTED;
use crate::case::Case;

/// The last version of AddPartitionsToTxn that clients use.
const FOR_CLIENTS: i16 = 3;
/// The last version of TxnOffsetCommit that identifies topics by name.
const BY_NAME: i16 = 5;
const ID: Str = Str::from_static("a");
/// A producer id that is never assigned.
const UNASSIGNED_PRODUCER: i64 = 1 << 40;

pub fn cases() -> Vec<Case> {
    vec![
        Case::new("of clients", 0..=FOR_CLIENTS, add_partitions, |_, response, outcome| {
            for topic in response.results_by_topic_v3_and_below {
                topic
                    .results_by_partition
                    .iter()
                    .for_each(|p| outcome.code(&topic.name, p.partition_error_code));
            }
        }),
        Case::new("of brokers", FOR_CLIENTS + 1..=i16::MAX, add_partitions, |_, response, outcome| {
            outcome.denial("all", response.error_code);
        }),
        Case::new(
            "",
            ANY_VERSION,
            |_| AddOffsetsToTxnRequest {
                transactional_id: ID,
                producer_id: UNASSIGNED_PRODUCER,
                producer_epoch: 0,
                group_id: Str::from_static("ab"),
            },
            |_, response, outcome| outcome.code("a for ab", response.error_code),
        ),
        Case::new(
            "",
            ANY_VERSION,
            |_| EndTxnRequest {
                transactional_id: ID,
                producer_id: UNASSIGNED_PRODUCER,
                producer_epoch: 0,
                committed: true,
            },
            |_, response, outcome| outcome.code("a", response.error_code),
        ),
        Case::new("", ANY_VERSION, write_markers, |_, response, outcome| {
            for topic in response.markers.into_iter().flat_map(|marker| marker.topics) {
                topic.partitions.iter().for_each(|p| outcome.denial(&topic.name, p.error_code));
            }
        }),
        Case::new("by name", 0..=BY_NAME, commit, |_, response, outcome| {
            for topic in response.topics {
                topic.partitions.iter().for_each(|p| outcome.denial(&topic.name, p.error_code));
            }
        }),
        Case::new("by id", BY_NAME + 1..=i16::MAX, commit, |topics, response, outcome| {
            for topic in response.topics {
                let name = topics.name(&topic.name, topic.topic_id);
                topic.partitions.iter().for_each(|p| outcome.denial(&name, p.error_code));
            }
        }),
        Case::new(
            "",
            ANY_VERSION,
            |_| DescribeTransactionsRequest { transactional_ids: REQUESTED.map(Str::from_static).into() },
            |_, response, outcome| {
                let states = response.transaction_states.iter();
                states.for_each(|state| outcome.code(&state.transactional_id, state.error_code));
            },
        ),
        Case::new(
            "",
            ANY_VERSION,
            |_| ListTransactionsRequest::default(),
            |_, response, outcome| outcome.code("all", response.error_code),
        ),
    ]
}

fn add_partitions(_: &Topics) -> AddPartitionsToTxnRequest {
    let topic = |name| AddPartitionsToTxnTopic { name: Str::from_static(name), partitions: vec![0] };
    let topics: Vec<_> = REQUESTED.map(topic).into();
    AddPartitionsToTxnRequest {
        transactions: vec![AddPartitionsToTxnTransaction {
            transactional_id: ID,
            producer_id: UNASSIGNED_PRODUCER,
            topics: topics.clone(),
            ..Default::default()
        }],
        v3_and_below_transactional_id: ID,
        v3_and_below_producer_id: UNASSIGNED_PRODUCER,
        v3_and_below_topics: topics,
        ..Default::default()
    }
}

fn write_markers(_: &Topics) -> WriteTxnMarkersRequest {
    let topic = WritableTxnMarkerTopic { name: Str::from_static("a"), partition_indexes: vec![0] };
    let marker =
        WritableTxnMarker { producer_id: UNASSIGNED_PRODUCER, topics: vec![topic], ..Default::default() };
    WriteTxnMarkersRequest { markers: vec![marker] }
}

fn commit(topics: &Topics) -> TxnOffsetCommitRequest {
    let topic = |name| TxnOffsetCommitRequestTopic {
        name: Str::from_static(name),
        topic_id: topics.id(name),
        partitions: vec![TxnOffsetCommitRequestPartition::default()],
    };
    TxnOffsetCommitRequest {
        transactional_id: ID,
        group_id: Str::from_static("b"),
        producer_id: UNASSIGNED_PRODUCER,
        topics: REQUESTED.map(topic).into(),
        ..Default::default()
    }
}
