//! How responses depend on the request version and on the client's self-description.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::common::TestBroker;
use chronik_base::ErrorCode;
use chronik_protocol::Str;
use chronik_protocol::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use chronik_protocol::messages::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use chronik_protocol::messages::describe_client_quotas::DescribeClientQuotasRequest;
use chronik_protocol::messages::describe_producers::{DescribeProducersRequest, TopicRequest};
use chronik_protocol::messages::describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, ScramUserName,
};
use chronik_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData};
use chronik_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsTopic,
};
use chronik_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_protocol::messages::sasl_authenticate::SaslAuthenticateRequest;
use chronik_protocol::messages::sasl_handshake::SaslHandshakeRequest;
use chronik_records::{BatchBuilder, BatchOptions};

/// A broker with a topic `t` of one partition.
async fn start(directory: &Path, configs: &[(&str, &str)]) -> TestBroker {
    let broker = TestBroker::start(directory, &[]).await;
    let configs = configs
        .iter()
        .map(|(name, value)| CreatableTopicConfig { name: Str::from(*name), value: Some(Str::from(*value)) });
    let topic = CreatableTopic {
        name: Str::from("t"),
        num_partitions: 1,
        replication_factor: 1,
        configs: configs.collect(),
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
    assert_eq!(broker.send(7, &request).await.topics[0].error_code, 0);
    broker
}

/// Writes records with these timestamps, in one batch.
async fn produce(broker: &TestBroker, timestamps: &[i64]) {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    for timestamp in timestamps {
        batch.append(*timestamp, None, Some(b"value"), &[]).unwrap();
    }
    let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch.finish().unwrap()) }];
    let topic = TopicProduceData { name: Str::from("t"), partition_data, ..TopicProduceData::default() };
    let request =
        ProduceRequest { acks: -1, timeout_ms: 5_000, topic_data: vec![topic], ..ProduceRequest::default() };
    assert_eq!(broker.send(9, &request).await.responses[0].partition_responses[0].error_code, 0);
}

async fn fetch(broker: &TestBroker, version: i16, offset: i64, min_bytes: i32) -> PartitionData {
    let partition =
        FetchPartition { fetch_offset: offset, partition_max_bytes: 1 << 20, ..FetchPartition::default() };
    let topic = FetchTopic { topic: Str::from("t"), partitions: vec![partition], ..FetchTopic::default() };
    let request =
        FetchRequest { min_bytes, max_wait_ms: 600_000, topics: vec![topic], ..FetchRequest::default() };
    broker.send(version, &request).await.responses.remove(0).partitions.remove(0)
}

async fn api_versions(
    broker: &TestBroker,
    version: i16,
    node: Option<(&str, i32)>,
    node_id: i32,
) -> ApiVersionsResponse {
    let request = ApiVersionsRequest {
        client_software_name: Str::from("test"),
        client_software_version: Str::from("1"),
        cluster_id: node.map(|(cluster, _)| Str::from(cluster)),
        node_id: node.map_or(node_id, |(_, node)| node),
    };
    broker.send(version, &request).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_expects_another_node_must_rebootstrap() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path(), &[]).await;
    let here = broker.broker.quorum().image().cluster_id().to_string();
    let rebootstrap = ErrorCode::RebootstrapRequired.code();
    let invalid = ErrorCode::InvalidRequest.code();
    for (node, node_id, error) in [
        (Some((&*here, 1)), -1, 0),
        (None, -1, 0),
        (Some((&*here, 2)), -1, rebootstrap),
        (Some((&*here, -2)), -1, rebootstrap),
        (Some(("elsewhere", 1)), -1, rebootstrap),
        // Both, or neither.
        (Some((&*here, -1)), -1, invalid),
        (None, 1, invalid),
    ] {
        let response = api_versions(&broker, 5, node, node_id).await;
        assert_eq!(response.error_code, error, "{node:?}, {node_id}");
        assert_eq!(response.api_keys.is_empty(), error != 0);
    }
    // Earlier versions have no field for it.
    assert_eq!(api_versions(&broker, 4, Some(("elsewhere", 2)), -1).await.error_code, 0);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn features_match_the_emulated_kafka_version() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path(), &[]).await;
    for version in 3..=5 {
        let response = api_versions(&broker, version, None, -1).await;
        let finalized: Vec<_> = response
            .finalized_features
            .iter()
            .map(|f| (&*f.name, f.min_version_level, f.max_version_level))
            .collect();
        // No release of Kafbat UI up to 1.5 knows level 30: it would offer neither quotas nor ACL changes.
        assert!(finalized.contains(&("metadata.version", 29, 29)), "{finalized:?}");
        // A new node has enabled these before its first request.
        for enabled in [("group.version", 1, 1), ("share.version", 2, 2), ("streams.version", 1, 1)] {
            assert!(finalized.contains(&enabled), "{finalized:?}");
        }
        assert!(finalized.contains(&("transaction.version", 2, 2)), "{finalized:?}");
        let supported = response.supported_features.iter().map(|f| (&*f.name, f.min_version, f.max_version));
        let supported: Vec<_> = supported.collect();
        assert!(supported.contains(&("metadata.version", 29, 33)), "{supported:?}");
        // Clients before version 4 cannot parse level 0 (KAFKA-17011).
        assert_eq!(supported.contains(&("transaction.version", 0, 2)), version >= 4);
        assert!(supported.iter().all(|(_, lowest, _)| version >= 4 || *lowest > 0));
        assert!(response.finalized_features_epoch >= 0);
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_node_does_not_offer_authentication() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path(), &[]).await;
    let response = broker.send(1, &SaslHandshakeRequest { mechanism: Str::from("PLAIN") }).await;
    assert_eq!((response.error_code, response.mechanisms.len()), (ErrorCode::IllegalSaslState.code(), 0));
    let response = broker.send(2, &SaslAuthenticateRequest::default()).await;
    assert_eq!(response.error_code, ErrorCode::IllegalSaslState.code());
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn there_are_no_quotas_and_no_credentials() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path(), &[]).await;
    for version in [0, 1] {
        let response = broker.send(version, &DescribeClientQuotasRequest::default()).await;
        assert_eq!((response.error_code, response.entries), (0, Some(Vec::new())));
    }
    let users = |names: Option<&[&str]>| DescribeUserScramCredentialsRequest {
        users: names.map(|names| names.iter().map(|name| ScramUserName { name: Str::from(*name) }).collect()),
    };
    let all = broker.send(0, &users(None)).await;
    assert_eq!((all.error_code, all.results.len()), (0, 0));
    let named = broker.send(0, &users(Some(&["b", "a", "b"]))).await;
    let errors: Vec<_> = named.results.iter().map(|user| (&*user.user, user.error_code)).collect();
    let (missing, twice) = (ErrorCode::ResourceNotFound.code(), ErrorCode::DuplicateResource.code());
    assert_eq!(errors, [("a", missing), ("b", twice)]);
    broker.stop().await;
}

async fn list_offsets(
    broker: &TestBroker,
    version: i16,
    timestamp: i64,
    partitions: &[i32],
) -> Vec<ListOffsetsPartitionResponse> {
    let partitions = partitions.iter().map(|index| ListOffsetsPartition {
        partition_index: *index,
        timestamp,
        ..ListOffsetsPartition::default()
    });
    let topic = ListOffsetsTopic { name: Str::from("t"), partitions: partitions.collect() };
    let request = ListOffsetsRequest { topics: vec![topic], ..ListOffsetsRequest::default() };
    broker.send(version, &request).await.topics.remove(0).partitions
}

/// The table has the responses of Kafka 4.4 for the same records.
#[tokio::test(flavor = "multi_thread")]
async fn timestamps_below_zero_mean_something_from_a_version_on() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path(), &[]).await;
    produce(&broker, &[1_000, 3_000, 2_000]).await;
    let unsupported = (ErrorCode::UnsupportedVersion.code(), -1, -1, -1);
    for (timestamp, first, expected) in [
        (-1, 1, (0, -1, 3, 0)),
        (-2, 1, (0, -1, 0, 0)),
        (-3, 7, (0, 3_000, 1, 0)),
        (-4, 8, (0, -1, 0, 0)),
        (-5, 9, (0, -1, -1, -1)),
        (-6, 11, (0, -1, -1, -1)),
        (-7, 12, unsupported),
        (i64::MIN, 12, unsupported),
    ] {
        for version in 1..=11 {
            let found = list_offsets(&broker, version, timestamp, &[0]).await.remove(0);
            let (error, time, offset, epoch) = if version < first { unsupported } else { expected };
            // Before version 4 there is no epoch field.
            let epoch = if version < 4 { -1 } else { epoch };
            assert_eq!(
                (found.error_code, found.timestamp, found.offset, found.leader_epoch),
                (error, time, offset, epoch),
                "{timestamp} in version {version}"
            );
        }
    }
    // The value is invalid regardless of the partition.
    assert_eq!(list_offsets(&broker, 11, -7, &[9]).await[0].error_code, unsupported.0);
    let twice = list_offsets(&broker, 11, -1, &[0, 7, 0]).await;
    let errors: Vec<_> = twice.iter().map(|found| (found.partition_index, found.error_code)).collect();
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(errors, [(0, ErrorCode::InvalidRequest.code()), (7, unknown)]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_duplicate_topic_is_listed_once() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path(), &[]).await;
    let send = async |version: i16, topics: Vec<MetadataRequestTopic>| {
        let request = MetadataRequest {
            topics: Some(topics),
            allow_auto_topic_creation: false,
            ..MetadataRequest::default()
        };
        broker.send(version, &request).await.topics
    };
    let named = |name: &str| MetadataRequestTopic { name: Some(Str::from(name)), ..Default::default() };
    let found = send(9, ["t", "none", "t", "none", "t"].map(named).to_vec()).await;
    let errors: Vec<_> = found.iter().map(|topic| (topic.name.as_deref(), topic.error_code)).collect();
    assert_eq!(errors, [(Some("t"), 0), (Some("none"), ErrorCode::UnknownTopicOrPartition.code())]);

    let topic_id = send(12, vec![named("t")]).await[0].topic_id;
    let by_id = |name: &str| MetadataRequestTopic { topic_id, ..named(name) };
    let found = send(12, ["", "a", "b"].map(by_id).to_vec()).await;
    assert_eq!((found.len(), found[0].name.as_deref()), (1, Some("t")));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fetch_with_zero_min_bytes_does_not_wait() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path(), &[]).await;
    let began = Instant::now();
    for min_bytes in [0, -1] {
        let found = fetch(&broker, 11, 0, min_bytes).await;
        assert_eq!((found.error_code, found.high_watermark), (0, 0));
    }
    assert!(began.elapsed() < Duration::from_secs(60), "it waited for as long as it could");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_response_lists_at_most_a_thousand_rejected_records() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path(), &[("cleanup.policy", "compact")]).await;
    let mut batch = BatchBuilder::new(BatchOptions::default());
    (0..600).for_each(|_| batch.append(1, None, Some(b"without a key"), &[]).unwrap());
    let data = PartitionProduceData { index: 0, records: Some(batch.finish().unwrap()) };
    let partition_data = vec![data; 3];
    let topic = TopicProduceData { name: Str::from("t"), partition_data, ..TopicProduceData::default() };
    let request = ProduceRequest { acks: 1, topic_data: vec![topic], ..ProduceRequest::default() };
    let response = broker.send(9, &request).await.responses.remove(0).partition_responses;
    let refused = ErrorCode::InvalidRecord.code();
    let reported: Vec<_> = response.iter().map(|part| (part.error_code, part.record_errors.len())).collect();
    assert_eq!(reported, [(refused, 600), (refused, 400), (refused, 0)]);
    assert!(response[2].error_message.is_some());
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn zstd_is_given_in_every_version() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path(), &[("compression.type", "zstd")]).await;
    produce(&broker, &[1]).await;
    for version in [4, 9, 10] {
        let found = fetch(&broker, version, 0, 1).await;
        assert!(found.error_code == 0 && found.records.is_some_and(|records| !records.is_empty()));
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_storage_error_is_mapped_for_old_consumers() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path(), &[]).await;
    produce(&broker, &[1]).await;
    broker.stop().await;
    let log = find(&directory.path().join("partitions"), "00000000000000000000.log").unwrap();
    // The log goes offline. Corrupt batches would give this error only until their repair has failed.
    std::fs::write(&log, [0xff]).unwrap();
    let broker = TestBroker::start(directory.path(), &[]).await;
    let storage = ErrorCode::KafkaStorageError.code();
    for (version, error) in [(11, storage), (6, storage), (5, ErrorCode::NotLeaderOrFollower.code())] {
        assert_eq!(fetch(&broker, version, 0, 1).await.error_code, error, "version {version}");
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn producers_of_a_partition_are_described_as_often_as_it_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path(), &[]).await;
    let named = |partition_indexes: &[i32]| TopicRequest {
        name: Str::from("t"),
        partition_indexes: partition_indexes.to_vec(),
    };
    let topics = vec![named(&[0, 0]), named(&[0, 7]), named(&[0; 1_000])];
    let topics = broker.send(0, &DescribeProducersRequest { topics }).await.topics;
    let described: Vec<Vec<i32>> = topics
        .iter()
        .map(|topic| topic.partitions.iter().map(|partition| partition.partition_index).collect())
        .collect();
    // Up to ten duplicates, since a response entry can be far larger than the index in the request.
    assert_eq!(described, [vec![0, 0], vec![0, 7], vec![0; 8]]);
    broker.stop().await;
}

fn find(folder: &Path, name: &str) -> Option<std::path::PathBuf> {
    std::fs::read_dir(folder).ok()?.flatten().find_map(|entry| match entry.path() {
        path if path.is_dir() => find(&path, name),
        path => (entry.file_name() == name).then_some(path),
    })
}
