//! Consumer, share and Streams groups through the broker: what the coordinator's own tests cannot see.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::{ErrorCode, TopicId};
use chronik_broker::ConnectionContext;
use chronik_protocol::Str;
use chronik_protocol::messages::consumer_group_describe::ConsumerGroupDescribeRequest;
use chronik_protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use chronik_protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use chronik_protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use chronik_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_protocol::messages::share_fetch::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ShareFetchRequest,
};
use chronik_protocol::messages::share_group_describe::ShareGroupDescribeRequest;
use chronik_protocol::messages::share_group_heartbeat::ShareGroupHeartbeatRequest;
use chronik_protocol::messages::streams_group_describe::StreamsGroupDescribeRequest;
use chronik_protocol::messages::streams_group_heartbeat::{
    Endpoint, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, Subtopology, Topology,
};
use chronik_protocol::messages::update_features::{FeatureUpdate, UpdateFeaturesRequest};
use chronik_records::{BatchBuilder, BatchOptions};

use crate::common::{TestBroker, connection};

const ONE_PARTITION: (&str, &str) = ("offsets.topic.num.partitions", "1");
const NO_INTERVAL: (&str, &str) = ("group.consumer.assignment.interval.ms", "0");

async fn create(broker: &TestBroker, name: &str) -> TopicId {
    let topic =
        CreatableTopic { name: name.into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    broker.send(7, &CreateTopicsRequest { topics: vec![topic], ..Default::default() }).await.topics[0]
        .topic_id
}

fn join(group: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 10_000,
        subscribed_topic_names: Some(vec!["secret".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    }
}

fn share_join() -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest {
        group_id: "queue".into(),
        member_id: "m".into(),
        subscribed_topic_names: Some(vec!["secret".into()]),
        ..Default::default()
    }
}

/// Joins the group `app` with a topology that reads `topics`.
fn streams_join(member: &str, epoch: i32, topics: &[&str]) -> StreamsGroupHeartbeatRequest {
    let source_topics = topics.iter().map(|topic| Str::from(*topic)).collect();
    let subtopology = Subtopology { subtopology_id: "0".into(), source_topics, ..Default::default() };
    StreamsGroupHeartbeatRequest {
        group_id: "app".into(),
        member_id: member.into(),
        endpoint_information_epoch: -1,
        rebalance_timeout_ms: 10_000,
        topology: Some(Topology { epoch, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some(member.into()),
        user_endpoint: Some(Endpoint { host: member.into(), port: 1 }),
        ..Default::default()
    }
}

/// Allows alice to read a resource.
async fn allow_read(broker: &TestBroker, resource_type: i8, name: &str) {
    let creation = AclCreation {
        resource_type,
        resource_name: name.into(),
        resource_pattern_type: 3,
        principal: "User:alice".into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
    };
    assert_eq!(
        broker.send(3, &CreateAclsRequest { creations: vec![creation] }).await.results[0].error_code,
        0
    );
}

fn topics_of(response: &ConsumerGroupHeartbeatResponse) -> Vec<TopicId> {
    response
        .assignment
        .iter()
        .flat_map(|assignment| &assignment.topic_partitions)
        .map(|topic| topic.topic_id)
        .collect()
}

/// Pull request 18989 of apache/kafka.
#[tokio::test]
async fn heartbeats_and_descriptions_reveal_no_topics_without_acls() {
    let directory = tempfile::tempdir().unwrap();
    let acls =
        [("authorizer.class.name", "acl"), ("super.users", "User:ANONYMOUS"), ONE_PARTITION, NO_INTERVAL];
    let (broker, alice) = (TestBroker::start(directory.path(), &acls).await, connection("alice"));
    let (secret, open) = (create(&broker, "secret").await, create(&broker, "open").await);
    allow_read(&broker, 3, "*").await;
    allow_read(&broker, 2, "open").await;

    let denied = ErrorCode::TopicAuthorizationFailed.code();
    assert_eq!(broker.send_on(&alice, 1, &join("g")).await.error_code, denied);
    assert_eq!(broker.send_on(&alice, 1, &share_join()).await.error_code, denied);
    assert_eq!(topics_of(&broker.send(1, &join("g")).await), [secret]);
    assert_eq!(broker.send(1, &share_join()).await.error_code, 0);
    let request = ConsumerGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() };
    let described = &broker.send_on(&alice, 1, &request).await.groups[0];
    assert_eq!((described.error_code, described.members.len()), (denied, 0));
    let request = ShareGroupDescribeRequest { group_ids: vec!["queue".into()], ..Default::default() };
    let described = &broker.send_on(&alice, 1, &request).await.groups[0];
    assert_eq!((described.error_code, described.members.len()), (denied, 0));

    let all = ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: None,
        subscribed_topic_regex: Some(".*".into()),
        ..join("regex")
    };
    let joined = broker.send_on(&alice, 1, &all).await;
    assert_eq!(topics_of(&joined), [open]);
    allow_read(&broker, 2, "secret").await;
    let next = ConsumerGroupHeartbeatRequest {
        group_id: "regex".into(),
        member_id: "m".into(),
        member_epoch: joined.member_epoch,
        ..Default::default()
    };
    assert!(topics_of(&broker.send_on(&alice, 1, &next).await).contains(&secret));
    broker.stop().await;
}

#[tokio::test]
async fn streams_heartbeats_and_descriptions_reveal_no_topics_without_acls() {
    let directory = tempfile::tempdir().unwrap();
    let settings = [
        ("authorizer.class.name", "acl"),
        ("super.users", "User:ANONYMOUS"),
        ("group.streams.initial.rebalance.delay.ms", "0"),
        ("group.streams.assignment.interval.ms", "0"),
        ONE_PARTITION,
    ];
    let (broker, alice) = (TestBroker::start(directory.path(), &settings).await, connection("alice"));
    create(&broker, "open").await;
    create(&broker, "secret").await;
    allow_read(&broker, 3, "*").await;
    allow_read(&broker, 2, "open").await;
    let served = |response: StreamsGroupHeartbeatResponse| -> Vec<Str> {
        assert_eq!(response.error_code, 0, "{response:?}");
        let endpoints = response.partitions_by_user_endpoint.into_iter().flatten();
        endpoints.flat_map(|endpoint| endpoint.active_partitions).map(|one| one.topic).collect()
    };

    let (denied, current) =
        (ErrorCode::TopicAuthorizationFailed.code(), streams_join("m", 1, &["open", "secret"]));
    assert_eq!(broker.send_on(&alice, 1, &current).await.error_code, denied);
    assert_eq!(served(broker.send(1, &current).await), [Str::from("open"), Str::from("secret")]);
    let request = StreamsGroupDescribeRequest { group_ids: vec!["app".into()], ..Default::default() };
    let described = &broker.send_on(&alice, 1, &request).await.groups[0];
    assert_eq!((described.error_code, described.members.len()), (denied, 0));
    assert!(described.topology.is_none());

    // A member with an earlier topology epoch may join with other topics than the group's.
    let stale = streams_join("stale", 0, &["open"]);
    assert_eq!(served(broker.send_on(&alice, 1, &stale).await), [Str::from("open")]);

    let in_other_group = |request| StreamsGroupHeartbeatRequest { group_id: "other".into(), ..request };
    let missing_source = |response: StreamsGroupHeartbeatResponse| {
        response.status.into_iter().flatten().find(|status| status.status_code == 1).unwrap().status_detail
    };
    let current = in_other_group(streams_join("m", 1, &["absent"]));
    assert!(missing_source(broker.send(1, &current).await).contains("absent"));
    assert!(!missing_source(broker.send_on(&alice, 1, &in_other_group(stale)).await).contains("absent"));
    broker.stop().await;
}

#[tokio::test]
async fn only_small_groups_are_described_more_than_once() {
    let directory = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(directory.path(), &[ONE_PARTITION]).await;
    // Each description has 750 kB, so the response has room for one repeat.
    for member in 0..25 {
        let (member_id, rack_id) = (Str::from(member.to_string()), Some(Str::from("r".repeat(30_000))));
        let request = ConsumerGroupHeartbeatRequest {
            member_id: member_id.clone(),
            rack_id: rack_id.clone(),
            ..join("g")
        };
        assert_eq!(broker.send(1, &request).await.error_code, 0);
        let request = ShareGroupHeartbeatRequest {
            member_id: member_id.clone(),
            rack_id: rack_id.clone(),
            ..share_join()
        };
        assert_eq!(broker.send(1, &request).await.error_code, 0);
        let request = StreamsGroupHeartbeatRequest { rack_id, ..streams_join(&member_id, 0, &["t"]) };
        assert_eq!(broker.send(1, &request).await.error_code, 0);
    }

    let request = ConsumerGroupDescribeRequest { group_ids: vec!["g".into(); 20], ..Default::default() };
    assert_eq!(broker.send(1, &request).await.groups.len(), 2);
    let request = ShareGroupDescribeRequest { group_ids: vec!["queue".into(); 20], ..Default::default() };
    assert_eq!(broker.send(1, &request).await.groups.len(), 2);
    let request = StreamsGroupDescribeRequest { group_ids: vec!["app".into(); 20], ..Default::default() };
    assert_eq!(broker.send(1, &request).await.groups.len(), 2);

    let group_ids = ["a", "b", "a", "b", "g", "a"].map(Str::from).to_vec();
    let request = ConsumerGroupDescribeRequest { group_ids, ..Default::default() };
    let described = broker.send(1, &request).await.groups;
    assert_eq!(described.into_iter().map(|group| group.group_id).collect::<Vec<_>>(), request.group_ids);
    let request = ConsumerGroupDescribeRequest { group_ids: vec!["a".into(); 20], ..Default::default() };
    assert_eq!(broker.send(1, &request).await.groups.len(), 11);
    broker.stop().await;
}

#[tokio::test]
async fn a_group_type_is_served_only_while_its_feature_is_on() {
    let directory = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(directory.path(), &[ONE_PARTITION, ("features.upgrade", "manual")]).await;
    let rejected = broker.send(1, &join("g")).await;
    assert_eq!(rejected.error_code, ErrorCode::UnsupportedVersion.code());
    assert!(rejected.error_message.unwrap().contains("group.version"));
    for (feature, max_version_level) in [("chronik.metadata.level", 5), ("group.version", 1)] {
        let update = FeatureUpdate {
            feature: feature.into(),
            max_version_level,
            upgrade_type: 1,
            ..Default::default()
        };
        let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
        let response = broker.send(2, &request).await;
        assert_eq!(response.error_code, 0, "{response:?}");
    }
    assert_eq!(broker.send(1, &join("g")).await.error_code, 0);
    assert_eq!(broker.send(1, &share_join()).await.error_code, ErrorCode::UnsupportedVersion.code());
    broker.stop().await;
}

#[tokio::test]
async fn the_id_of_a_share_group_has_a_limit() {
    let directory = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(directory.path(), &[ONE_PARTITION]).await;
    for (bytes, error) in [(1_024, ErrorCode::None), (1_025, ErrorCode::InvalidGroupId)] {
        let request = ShareGroupHeartbeatRequest { group_id: Str::from("g".repeat(bytes)), ..share_join() };
        assert_eq!(broker.send(1, &request).await.error_code, error.code());
    }
    broker.stop().await;
}

async fn configure(broker: &TestBroker, name: &str, value: &str) {
    let config = AlterableConfig { name: name.into(), config_operation: 0, value: Some(value.into()) };
    let resource =
        AlterConfigsResource { resource_type: 32, resource_name: "queue".into(), configs: vec![config] };
    let response = broker
        .send(1, &IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false })
        .await;
    assert_eq!(response.responses[0].error_code, 0, "{response:?}");
}

/// A member of the share group `queue`, on its own connection.
struct Worker {
    connection: Arc<ConnectionContext>,
    id: Str,
    topic: TopicId,
    epoch: i32,
}

impl Worker {
    fn new(id: &str, topic: TopicId) -> Self {
        Self { connection: connection(id), id: id.into(), topic, epoch: 0 }
    }

    /// Acknowledges offsets with a type, and fetches. Returns the first and last offsets and the delivery counts.
    async fn fetch(
        &mut self,
        broker: &TestBroker,
        acknowledged: &[(i64, i64, i8)],
        max_records: i32,
    ) -> Vec<(i64, i64, i16)> {
        let batches = acknowledged.iter().map(|&(first_offset, last_offset, kind)| AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: vec![kind],
        });
        let partition = FetchPartition { partition_index: 0, acknowledgement_batches: batches.collect() };
        let request = ShareFetchRequest {
            group_id: Some("queue".into()),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.epoch,
            max_wait_ms: 30_000,
            min_bytes: 1,
            max_records,
            share_acquire_mode: 1,
            topics: vec![FetchTopic { topic_id: self.topic, partitions: vec![partition] }],
            ..Default::default()
        };
        self.epoch += 1;
        let response =
            tokio::time::timeout(Duration::from_secs(20), broker.send_on(&self.connection, 2, &request))
                .await
                .unwrap();
        let result = &response.responses[0].partitions[0];
        assert_eq!((result.error_code, result.acknowledge_error_code), (0, 0), "{result:?}");
        result
            .acquired_records
            .iter()
            .map(|range| (range.first_offset, range.last_offset, range.delivery_count))
            .collect()
    }
}

#[tokio::test]
async fn a_queue_survives_closed_connections_config_changes_and_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(directory.path(), &[ONE_PARTITION]).await;
    let topic = create(&broker, "jobs").await;
    let mut batch = BatchBuilder::new(BatchOptions::default());
    (0..10).for_each(|_| batch.append(1, None, Some(b"job"), &[]).unwrap());
    let data = PartitionProduceData { index: 0, records: Some(batch.finish().unwrap()) };
    let topic_data =
        vec![TopicProduceData { name: "jobs".into(), partition_data: vec![data], ..Default::default() }];
    broker.send(9, &ProduceRequest { acks: -1, timeout_ms: 10_000, topic_data, ..Default::default() }).await;
    configure(&broker, "share.auto.offset.reset", "earliest").await;

    let (mut first, mut second) = (Worker::new("first", topic), Worker::new("second", topic));
    assert_eq!(first.fetch(&broker, &[], 6).await, [(0, 5, 1)]);
    assert_eq!(second.fetch(&broker, &[], 6).await, [(6, 9, 1)]);
    assert_eq!(first.fetch(&broker, &[(0, 2, 1)], 0).await, []);
    drop(first);
    assert_eq!(
        second.fetch(&broker, &[(8, 9, 1)], 6).await,
        [(3, 5, 2)],
        "the closed connection released them"
    );
    // The new limit applies at once, so the released record is archived.
    configure(&broker, "share.delivery.count.limit", "2").await;
    assert_eq!(second.fetch(&broker, &[(3, 3, 2)], 0).await, []);
    configure(&broker, "share.delivery.count.limit", "5").await;
    broker.stop().await;

    let broker = TestBroker::start(directory.path(), &[ONE_PARTITION]).await;
    // Only the failed deliveries count.
    assert_eq!(Worker::new("third", topic).fetch(&broker, &[], 100).await, [(4, 5, 2), (6, 7, 1)]);
    broker.stop().await;
}
