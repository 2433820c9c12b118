//! Questions about transactions. No producer has the transactional ids of which they speak, so what is allowed
//! fails for want of one.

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

use super::ASKED;
use crate::case::Case;

/// The last version of AddPartitionsToTxn that is for clients.
const FOR_CLIENTS: i16 = 3;
/// The last version of TxnOffsetCommit in which topics go by name.
const BY_NAME: i16 = 5;
const ID: Str = Str::from_static("a");
/// A producer id that nobody got.
const NOBODY: i64 = 1 << 40;

pub fn cases() -> Vec<Case> {
    vec![
        Case::new("of clients", 0..=FOR_CLIENTS, add_partitions, |_, answer, seen| {
            for topic in answer.results_by_topic_v3_and_below {
                topic
                    .results_by_partition
                    .iter()
                    .for_each(|p| seen.code(&topic.name, p.partition_error_code));
            }
        }),
        Case::new("of brokers", FOR_CLIENTS + 1..=i16::MAX, add_partitions, |_, answer, seen| {
            seen.denial("all", answer.error_code);
        }),
        Case::new(
            "",
            ANY_VERSION,
            |_| AddOffsetsToTxnRequest {
                transactional_id: ID,
                producer_id: NOBODY,
                producer_epoch: 0,
                group_id: Str::from_static("ab"),
            },
            |_, answer, seen| seen.code("a for ab", answer.error_code),
        ),
        Case::new(
            "",
            ANY_VERSION,
            |_| EndTxnRequest {
                transactional_id: ID,
                producer_id: NOBODY,
                producer_epoch: 0,
                committed: true,
            },
            |_, answer, seen| seen.code("a", answer.error_code),
        ),
        Case::new("", ANY_VERSION, write_markers, |_, answer, seen| {
            for topic in answer.markers.into_iter().flat_map(|marker| marker.topics) {
                topic.partitions.iter().for_each(|p| seen.denial(&topic.name, p.error_code));
            }
        }),
        Case::new("by name", 0..=BY_NAME, commit, |_, answer, seen| {
            for topic in answer.topics {
                topic.partitions.iter().for_each(|p| seen.denial(&topic.name, p.error_code));
            }
        }),
        Case::new("by id", BY_NAME + 1..=i16::MAX, commit, |topics, answer, seen| {
            for topic in answer.topics {
                let name = topics.name(&topic.name, topic.topic_id);
                topic.partitions.iter().for_each(|p| seen.denial(&name, p.error_code));
            }
        }),
        Case::new(
            "",
            ANY_VERSION,
            |_| DescribeTransactionsRequest { transactional_ids: ASKED.map(Str::from_static).into() },
            |_, answer, seen| {
                let states = answer.transaction_states.iter();
                states.for_each(|state| seen.code(&state.transactional_id, state.error_code));
            },
        ),
        Case::new(
            "",
            ANY_VERSION,
            |_| ListTransactionsRequest::default(),
            |_, answer, seen| seen.code("all", answer.error_code),
        ),
    ]
}

fn add_partitions(_: &Topics) -> AddPartitionsToTxnRequest {
    let topic = |name| AddPartitionsToTxnTopic { name: Str::from_static(name), partitions: vec![0] };
    let topics: Vec<_> = ASKED.map(topic).into();
    AddPartitionsToTxnRequest {
        transactions: vec![AddPartitionsToTxnTransaction {
            transactional_id: ID,
            producer_id: NOBODY,
            topics: topics.clone(),
            ..Default::default()
        }],
        v3_and_below_transactional_id: ID,
        v3_and_below_producer_id: NOBODY,
        v3_and_below_topics: topics,
        ..Default::default()
    }
}

fn write_markers(_: &Topics) -> WriteTxnMarkersRequest {
    let topic = WritableTxnMarkerTopic { name: Str::from_static("a"), partition_indexes: vec![0] };
    let marker = WritableTxnMarker { producer_id: NOBODY, topics: vec![topic], ..Default::default() };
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
        producer_id: NOBODY,
        topics: ASKED.map(topic).into(),
        ..Default::default()
    }
}
