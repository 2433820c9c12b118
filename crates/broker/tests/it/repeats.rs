//! Duplicate entries in a request are listed twice, once, or with an error, as in Apache Kafka. Describe APIs are
//! tested with their features.

use crate::common::TestBroker;
use chronik_base::{ErrorCode, Uuid};
use chronik_protocol::Str;
use chronik_protocol::messages::add_partitions_to_txn::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use chronik_protocol::messages::alter_configs::{AlterConfigsRequest, AlterConfigsResource, AlterableConfig};
use chronik_protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion,
};
use chronik_protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use chronik_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use chronik_protocol::messages::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use chronik_protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use chronik_protocol::messages::list_transactions::ListTransactionsRequest;
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_records::{BatchBuilder, BatchOptions};
use tempfile::TempDir;

const T: Str = Str::from_static("t");
const INVALID: i16 = ErrorCode::InvalidRequest.code();

/// A broker with a topic `t` of one partition, and its id.
async fn start() -> (TestBroker, Uuid, TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(directory.path(), &[]).await;
    let topic = CreatableTopic { name: T, num_partitions: 1, replication_factor: 1, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let id = broker.send(7, &request).await.topics[0].topic_id;
    (broker, id, directory)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_is_named_twice_stays() {
    let (broker, id, _directory) = start().await;
    let by_name = DeleteTopicState { name: Some(T), ..Default::default() };
    let by_id = DeleteTopicState { name: None, topic_id: id };
    let by_both = DeleteTopicState { name: Some(T), topic_id: id };
    let by_none = DeleteTopicState::default();
    for (topics, responses) in [
        (vec![&by_name, &by_name], vec![(Some(T), INVALID)]),
        (vec![&by_id, &by_id], vec![(None, INVALID)]),
        (vec![&by_id, &by_name], vec![(Some(T), INVALID)]),
        (vec![&by_id, &by_name, &by_id], vec![(None, INVALID), (Some(T), INVALID)]),
        // These identify no topic.
        (vec![&by_both, &by_both], vec![(Some(T), INVALID); 2]),
        (vec![&by_none, &by_none], vec![(None, INVALID); 2]),
        (vec![&by_name, &by_both], vec![(Some(T), 0), (Some(T), INVALID)]),
    ] {
        let topics: Vec<_> = topics.into_iter().cloned().collect();
        let request = DeleteTopicsRequest { topics: topics.clone(), ..Default::default() };
        let result = broker.send(6, &request).await.responses.into_iter();
        let result: Vec<_> = result.map(|topic| (topic.name, topic.error_code)).collect();
        assert_eq!(result, responses, "{topics:?}");
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_deleted_up_to_the_offset_that_is_named_last() {
    let (broker, _, _directory) = start().await;
    let mut batch = BatchBuilder::new(BatchOptions::default());
    (0..5).for_each(|_| batch.append(1, None, Some(b"value"), &[]).unwrap());
    let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch.finish().unwrap()) }];
    let topic = TopicProduceData { name: T, partition_data, ..Default::default() };
    let request =
        ProduceRequest { acks: -1, timeout_ms: 5_000, topic_data: vec![topic], ..Default::default() };
    assert_eq!(broker.send(9, &request).await.responses[0].partition_responses[0].error_code, 0);

    let topic = |offsets: &[i64]| {
        let partition = |offset: &i64| DeleteRecordsPartition { partition_index: 0, offset: *offset };
        DeleteRecordsTopic { name: T, partitions: offsets.iter().map(partition).collect() }
    };
    let request = DeleteRecordsRequest { topics: vec![topic(&[4, 3]), topic(&[2])], timeout_ms: 5_000 };
    let topics = broker.send(2, &request).await.topics;
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let deleted: Vec<_> = partitions.map(|one| (one.error_code, one.low_watermark)).collect();
    assert_eq!((topics.len(), deleted), (1, vec![(0, 2)]));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_of_a_partition_are_refused_once() {
    let (broker, _, _directory) = start().await;
    let partition = ListOffsetsPartition { timestamp: -1, ..Default::default() };
    let topic = ListOffsetsTopic { name: T, partitions: vec![partition] };
    let request = ListOffsetsRequest { topics: vec![topic.clone(), topic], ..Default::default() };
    let topics = broker.send(7, &request).await.topics;
    let errors: Vec<Vec<i16>> =
        topics.iter().map(|topic| topic.partitions.iter().map(|one| one.error_code).collect()).collect();
    assert_eq!(errors, [[INVALID]]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_transaction_state_is_listed_once() {
    let (broker, _, _directory) = start().await;
    let state_filters = ["none", "ongoing", "Dead", "none"].map(Str::from_static).to_vec();
    let request = ListTransactionsRequest { state_filters, ..Default::default() };
    let unknown = broker.send(2, &request).await.unknown_state_filters;
    assert_eq!(unknown, ["none", "ongoing"].map(Str::from_static));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_rejected_from_a_transaction_are_listed_once() {
    let (broker, _, _directory) = start().await;
    let topic = |name| AddPartitionsToTxnTopic { name, partitions: vec![0, 0] };
    let request = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: Str::from_static("payments"),
        v3_and_below_topics: vec![topic(T), topic(Str::from_static("none")), topic(T)],
        ..Default::default()
    };
    let topics = broker.send(3, &request).await.results_by_topic_v3_and_below;
    let result = topics.iter().flat_map(|topic| {
        let partitions = topic.results_by_partition.iter();
        partitions.map(move |one| (&*topic.name, one.partition_index, one.partition_error_code))
    });
    let result: Vec<_> = result.collect();
    let (unknown, spared) = (ErrorCode::UnknownTopicOrPartition, ErrorCode::OperationNotAttempted);
    assert_eq!(result, [("none", 0, unknown.code()), ("t", 0, spared.code())]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_error_of_a_user_is_reported() {
    let (broker, _, _directory) = start().await;
    let deletion = ScramCredentialDeletion { name: Str::from_static("unknown"), mechanism: 1 };
    let request = AlterUserScramCredentialsRequest { deletions: vec![deletion; 2], upsertions: Vec::new() };
    let results = broker.send(0, &request).await.results;
    let missing = ErrorCode::ResourceNotFound.code();
    assert_eq!(results.iter().map(|user| user.error_code).collect::<Vec<_>>(), [missing]);
    broker.stop().await;
}

/// An unknown topic has the lowest error precedence.
#[tokio::test(flavor = "multi_thread")]
async fn settings_that_are_named_twice_are_refused_for_a_missing_topic_as_well() {
    let (broker, _, _directory) = start().await;
    let alter = async |name: &'static str, settings: Vec<(&'static str, Option<&'static str>)>| {
        let setting = |(name, value): &(&str, Option<&str>)| AlterableConfig {
            name: Str::from(*name),
            value: value.map(Str::from),
        };
        let resource = AlterConfigsResource {
            resource_type: 2,
            resource_name: Str::from(name),
            configs: settings.iter().map(setting).collect(),
        };
        let request = AlterConfigsRequest { resources: vec![resource], validate_only: false };
        broker.send(2, &request).await.responses[0].error_code
    };
    let good = ("retention.ms", Some("7"));
    let (config, unknown) = (ErrorCode::InvalidConfig, ErrorCode::UnknownTopicOrPartition);
    assert_eq!(alter("none", vec![good, good]).await, INVALID);
    assert_eq!(alter("none", vec![("retention.ms", None)]).await, INVALID);
    assert_eq!(alter("none", vec![("retention.ms", Some("soon"))]).await, config.code());
    assert_eq!(alter("none", vec![good]).await, unknown.code());
    assert_eq!(alter("", vec![good]).await, INVALID);
    assert_eq!(alter("bad name", vec![good]).await, ErrorCode::InvalidTopicException.code());
    assert_eq!(alter("t", vec![good]).await, 0);
    broker.stop().await;
}
