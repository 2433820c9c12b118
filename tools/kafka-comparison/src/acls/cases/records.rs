//! Cases for the record and offset APIs.

use bytes::Bytes;
use chronik_kafka_comparison::{ANY_VERSION, Topics};
use chronik_protocol::Str;
use chronik_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use chronik_protocol::messages::describe_producers::{self, DescribeProducersRequest};
use chronik_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use chronik_protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use chronik_protocol::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use chronik_protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use chronik_records::{BatchBuilder, BatchOptions};

use super::REQUESTED;
use crate::case::{Case, Outcome};

/// The last versions that identify topics by name.
const PRODUCE_BY_NAME: i16 = 12;
const FETCH_BY_NAME: i16 = 12;
const EARLIEST: i64 = -2;

pub fn cases() -> Vec<Case> {
    vec![
        Case::new("by name", 0..=PRODUCE_BY_NAME, produce, produced),
        Case::new("by id", PRODUCE_BY_NAME + 1..=i16::MAX, produce, produced),
        Case::new("by name", 0..=FETCH_BY_NAME, fetch, fetched),
        Case::new("by id", FETCH_BY_NAME + 1..=i16::MAX, fetch, fetched),
        Case::new("", ANY_VERSION, list_offsets, |_, response, outcome| {
            for topic in response.topics {
                topic.partitions.iter().for_each(|p| outcome.code(&topic.name, p.error_code));
            }
        }),
        Case::new("", ANY_VERSION, offsets_of_epochs, |_, response, outcome| {
            for topic in response.topics {
                topic.partitions.iter().for_each(|p| outcome.code(&topic.topic, p.error_code));
            }
        }),
        Case::new("", ANY_VERSION, delete_records, |_, response, outcome| {
            for topic in response.topics {
                topic.partitions.iter().for_each(|p| outcome.code(&topic.name, p.error_code));
            }
        }),
        Case::new("", ANY_VERSION, describe_producers, |_, response, outcome| {
            for topic in response.topics {
                topic.partitions.iter().for_each(|p| outcome.code(&topic.name, p.error_code));
            }
        }),
    ]
}

/// Returns a batch with one record.
fn records() -> Option<Bytes> {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(1_700_000_000_000, None, Some(b"value"), &[]).ok()?;
    batch.finish().ok()
}

fn produce(topics: &Topics) -> ProduceRequest {
    let topic = |name: &str| TopicProduceData {
        name: Str::from(name),
        topic_id: topics.id(name),
        partition_data: vec![PartitionProduceData { index: 0, records: records() }],
    };
    let topic_data = REQUESTED.into_iter().map(topic).collect();
    ProduceRequest { acks: 1, timeout_ms: 5_000, topic_data, ..Default::default() }
}

fn produced(topics: &Topics, response: ProduceResponse, outcome: &mut Outcome) {
    for topic in response.responses {
        let name = topics.name(&topic.name, topic.topic_id);
        topic.partition_responses.iter().for_each(|p| outcome.code(&name, p.error_code));
    }
}

fn fetch(topics: &Topics) -> FetchRequest {
    let partition = FetchPartition { partition_max_bytes: 1, ..Default::default() };
    let topic = |name: &str| FetchTopic {
        topic: Str::from(name),
        topic_id: topics.id(name),
        partitions: vec![partition.clone()],
    };
    FetchRequest {
        max_bytes: 1,
        session_epoch: -1,
        topics: REQUESTED.into_iter().map(topic).collect(),
        ..Default::default()
    }
}

fn fetched(topics: &Topics, response: FetchResponse, outcome: &mut Outcome) {
    outcome.code("all", response.error_code);
    for topic in response.responses {
        let name = topics.name(&topic.topic, topic.topic_id);
        topic.partitions.iter().for_each(|p| outcome.code(&name, p.error_code));
    }
}

fn list_offsets(_: &Topics) -> ListOffsetsRequest {
    let partition = ListOffsetsPartition { timestamp: EARLIEST, ..Default::default() };
    let topic = |name| ListOffsetsTopic { name: Str::from_static(name), partitions: vec![partition.clone()] };
    ListOffsetsRequest { replica_id: -1, topics: REQUESTED.map(topic).into(), ..Default::default() }
}

fn offsets_of_epochs(_: &Topics) -> OffsetForLeaderEpochRequest {
    let partition = OffsetForLeaderPartition { current_leader_epoch: -1, ..Default::default() };
    let topic =
        |name| OffsetForLeaderTopic { topic: Str::from_static(name), partitions: vec![partition.clone()] };
    OffsetForLeaderEpochRequest { replica_id: -1, topics: REQUESTED.map(topic).into() }
}

fn delete_records(_: &Topics) -> DeleteRecordsRequest {
    let topic = |name| DeleteRecordsTopic {
        name: Str::from_static(name),
        partitions: vec![DeleteRecordsPartition { partition_index: 0, offset: 0 }],
    };
    DeleteRecordsRequest { topics: REQUESTED.map(topic).into(), timeout_ms: 5_000 }
}

fn describe_producers(_: &Topics) -> DescribeProducersRequest {
    let topic =
        |name| describe_producers::TopicRequest { name: Str::from_static(name), partition_indexes: vec![0] };
    DescribeProducersRequest { topics: REQUESTED.map(topic).into() }
}
