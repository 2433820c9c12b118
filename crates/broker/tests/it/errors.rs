//! Error responses match Apache Kafka's: which error takes precedence, and the values of the other fields.

use crate::common::TestBroker;
use chronik_base::ErrorCode;
use chronik_protocol::Str;
use chronik_protocol::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreatableTopicResult,
    CreateTopicsRequest,
};
use chronik_protocol::messages::describe_client_quotas::{DescribeClientQuotasRequest, QuotaComponent};
use chronik_protocol::messages::describe_producers::{DescribeProducersRequest, TopicRequest};
use chronik_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData};
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_records::{BatchBuilder, BatchOptions};

fn topic(name: &str, partitions: i32, replicas: i16) -> CreatableTopic {
    CreatableTopic {
        name: Str::from(name),
        num_partitions: partitions,
        replication_factor: replicas,
        ..CreatableTopic::default()
    }
}

/// Adds a config to a topic.
fn with(topic: CreatableTopic, name: &str, value: Option<&str>) -> CreatableTopic {
    let configs = vec![CreatableTopicConfig { name: Str::from(name), value: value.map(Str::from) }];
    CreatableTopic { configs, ..topic }
}

async fn create(broker: &TestBroker, topic: CreatableTopic, validate_only: bool) -> CreatableTopicResult {
    let request = CreateTopicsRequest { topics: vec![topic], validate_only, ..Default::default() };
    broker.send(7, &request).await.topics.remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn of_a_new_topic_the_name_is_checked_first_and_then_settings_replicas_and_partitions() {
    let directory = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(directory.path(), &[]).await;
    for name in ["there", "with.dot"] {
        assert_eq!(create(&broker, topic(name, 1, 1), false).await.error_code, 0);
    }
    let bad = |topic| with(topic, "retention.ms", Some("soon"));
    let assigned = |topic| CreatableTopic {
        assignments: vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: vec![7] }],
        ..topic
    };
    let cases = [
        (bad(topic("bad name", 0, 0)), ErrorCode::InvalidTopicException),
        (bad(topic("there", 0, 0)), ErrorCode::TopicAlreadyExists),
        (bad(topic("with_dot", 0, 0)), ErrorCode::InvalidTopicException),
        (bad(topic("t", 0, 0)), ErrorCode::InvalidConfig),
        (with(topic("t", 0, 0), "retention.ms", None), ErrorCode::InvalidConfig),
        (bad(assigned(topic("t", 1, 1))), ErrorCode::InvalidConfig),
        (assigned(topic("t", 1, -1)), ErrorCode::InvalidRequest),
        (assigned(topic("t", -1, -1)), ErrorCode::InvalidReplicaAssignment),
        (topic("t", 0, 0), ErrorCode::InvalidReplicationFactor),
        (topic("t", 0, 5), ErrorCode::InvalidPartitions),
        (topic("t", 1, 5), ErrorCode::InvalidReplicationFactor),
    ];
    for (wanted, error) in cases {
        for validate_only in [true, false] {
            let refused = create(&broker, wanted.clone(), validate_only).await;
            assert_eq!(refused.error_code, error.code(), "{wanted:?}: {:?}", refused.error_message);
        }
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn validate_only_responds_like_a_real_creation() {
    let directory = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(directory.path(), &[("log.retention.hours", "24")]).await;
    for validate_only in [true, false] {
        let wanted = with(topic("t", 1, 1), "cleanup.policy", Some(" delete , compact "));
        let made = create(&broker, wanted, validate_only).await;
        assert!(made.error_code == 0 && !made.topic_id.is_zero(), "{made:?}");
        let configs = made.configs.unwrap();
        let reported = |name: &str| {
            let config = configs.iter().find(|config| *config.name == *name).unwrap();
            (config.value.as_deref().unwrap(), config.config_source)
        };
        // As the client wrote it, from the node's config file, and the default.
        assert_eq!(reported("cleanup.policy"), (" delete , compact ", 1));
        assert_eq!(reported("retention.ms"), ("86400000", 4));
        assert_eq!(reported("segment.bytes"), ("1073741824", 5));
    }
    broker.stop().await;
}

/// Writes a record to partitions 0 and 1 of topic `t`.
async fn produce(broker: &TestBroker) {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(1, None, Some(b"value"), &[]).unwrap();
    let records = Some(batch.finish().unwrap());
    let partition_data = [0, 1].map(|index| PartitionProduceData { index, records: records.clone() }).into();
    let topic = TopicProduceData { name: Str::from("t"), partition_data, ..Default::default() };
    let request =
        ProduceRequest { acks: -1, timeout_ms: 5_000, topic_data: vec![topic], ..Default::default() };
    let response = broker.send(9, &request).await;
    assert!(response.responses[0].partition_responses.iter().all(|partition| partition.error_code == 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_of_a_fetch_comes_without_offsets() {
    let directory = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(directory.path(), &[]).await;
    assert_eq!(create(&broker, topic("t", 2, 1), false).await.error_code, 0);
    produce(&broker).await;
    let fetch = async |isolation_level: i8, partitions: Vec<FetchPartition>| {
        let topic = FetchTopic { topic: Str::from("t"), partitions, ..Default::default() };
        let request = FetchRequest { isolation_level, topics: vec![topic], ..Default::default() };
        broker.send(12, &request).await.responses.remove(0).partitions
    };
    let wanted = FetchPartition { partition_max_bytes: 1 << 20, ..FetchPartition::default() };
    let reported = |found: &PartitionData| {
        let offsets = (found.high_watermark, found.last_stable_offset, found.log_start_offset);
        let aborted = found.aborted_transactions.as_ref().map(Vec::len);
        (ErrorCode::from_code(found.error_code).unwrap(), offsets, aborted)
    };
    let nothing = (-1, -1, -1);
    for (isolation_level, aborted) in [(0, None), (1, Some(0))] {
        for (requested, response) in [
            (wanted.clone(), (ErrorCode::None, (1, 1, 0), aborted)),
            (
                FetchPartition { fetch_offset: -1, ..wanted.clone() },
                (ErrorCode::OffsetOutOfRange, nothing, None),
            ),
            (
                FetchPartition { fetch_offset: 100, ..wanted.clone() },
                (ErrorCode::OffsetOutOfRange, nothing, None),
            ),
            (
                FetchPartition { current_leader_epoch: 9, ..wanted.clone() },
                (ErrorCode::UnknownLeaderEpoch, nothing, None),
            ),
            (
                FetchPartition { partition: 7, ..wanted.clone() },
                (ErrorCode::UnknownTopicOrPartition, nothing, Some(0)),
            ),
        ] {
            let found = fetch(isolation_level, vec![requested.clone()]).await;
            assert_eq!(reported(&found[0]), response, "{requested:?}");
        }
    }
    // A partition that no longer fits has no error, and has its offsets.
    let small = FetchPartition { partition: 1, partition_max_bytes: 1, ..wanted.clone() };
    let found = fetch(1, vec![wanted, small]).await;
    assert_eq!(reported(&found[1]), (ErrorCode::None, (1, 1, 0), None));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_of_the_quotas_comes_without_a_list() {
    let directory = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(directory.path(), &[]).await;
    for (kind, error, entries) in
        [("user", ErrorCode::None, Some(Vec::new())), ("other", ErrorCode::UnsupportedVersion, None)]
    {
        let component = QuotaComponent { entity_type: Str::from(kind), match_type: 2, match_name: None };
        let request = DescribeClientQuotasRequest { components: vec![component], strict: false };
        let response = broker.send(1, &request).await;
        assert_eq!((response.error_code, response.entries), (error.code(), entries));
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn producers_of_what_is_no_topic() {
    let directory = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(directory.path(), &[]).await;
    for (name, error) in
        [("none", ErrorCode::UnknownTopicOrPartition), ("bad name", ErrorCode::InvalidTopicException)]
    {
        let topics = vec![TopicRequest { name: Str::from(name), partition_indexes: vec![0] }];
        let response = broker.send(0, &DescribeProducersRequest { topics }).await;
        assert_eq!(response.topics[0].partitions[0].error_code, error.code(), "{name}");
    }
    // A message would repeat the name for each partition.
    let (name, partition_indexes) = (Str::from("ü".repeat(10_000)), (0..1_000).collect());
    let topics = vec![TopicRequest { name, partition_indexes }];
    let response = broker.send(0, &DescribeProducersRequest { topics }).await;
    let partitions = &response.topics[0].partitions;
    assert_eq!(partitions.len(), 1_000);
    assert!(partitions.iter().all(|partition| partition.error_message.is_none()));
    broker.stop().await;
}
