//! One node's responses in a cluster of two. The other node exists only in the metadata: it is registered and leads
//! partitions, but never connects.

use std::sync::Arc;

use crate::common::TestBroker;
use crate::time_budget::TimeBudget;
use chronik_base::{Chunk, ErrorCode, Uuid};
use chronik_broker::{BrokerOptions, ConnectionContext};
use chronik_config::{NodeConfig, Settings};
use chronik_meta::{Command, Endpoint, Image, PartitionChange, feature_endpoints};
use chronik_protocol::Str;
use chronik_protocol::messages::add_raft_voter::{AddRaftVoterRequest, Listener};
use chronik_protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use chronik_protocol::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest,
};
use chronik_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use chronik_protocol::messages::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use chronik_protocol::messages::describe_cluster::DescribeClusterRequest;
use chronik_protocol::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use chronik_protocol::messages::describe_log_dirs::DescribeLogDirsRequest;
use chronik_protocol::messages::describe_producers::{DescribeProducersRequest, TopicRequest};
use chronik_protocol::messages::describe_quorum::{DescribeQuorumRequest, PartitionData, TopicData};
use chronik_protocol::messages::elect_leaders::{ElectLeadersRequest, TopicPartitions};
use chronik_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use chronik_protocol::messages::find_coordinator::{Coordinator, FindCoordinatorRequest};
use chronik_protocol::messages::heartbeat::HeartbeatRequest;
use chronik_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use chronik_protocol::messages::list_groups::ListGroupsRequest;
use chronik_protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use chronik_protocol::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsTopics,
};
use chronik_protocol::messages::metadata::{MetadataRequest, MetadataResponse};
use chronik_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use chronik_protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use chronik_protocol::messages::remove_raft_voter::RemoveRaftVoterRequest;
use chronik_protocol::messages::unregister_broker::UnregisterBrokerRequest;
use chronik_records::{BatchBuilder, BatchOptions};
use chronik_status::{MetadataRole, PromoteRequest};

/// The other node.
pub(crate) const OTHER: i32 = 2;

pub(crate) const TOPIC: i8 = 2;
const BROKER: i8 = 4;

/// Starts a broker with a second registered node that never connects, and is not fenced during a test.
pub(crate) async fn start(directory: &std::path::Path) -> TestBroker {
    start_with(directory, |_| {}).await
}

pub(crate) async fn start_with(
    directory: &std::path::Path,
    change: impl FnOnce(&mut BrokerOptions),
) -> TestBroker {
    let settings = [
        ("broker.session.timeout.ms", "600000"),
        ("offsets.topic.num.partitions", "1"),
        ("broker.rack", "west"),
    ];
    let broker = TestBroker::start_with(directory, &settings, change).await;
    let endpoint = Endpoint { listener: "kafka".to_owned(), host: "two.example".to_owned(), port: 9092 };
    decide(
        &broker,
        Command::RegisterBroker {
            id: OTHER,
            rack: Some("east".to_owned()),
            endpoints: feature_endpoints().chain([endpoint]).collect(),
            incarnation: Uuid([2; 16]),
            directory: Uuid([22; 16]),
        },
    )
    .await;
    decide(&broker, Command::UnfenceBroker { id: OTHER, epoch: epoch(&broker) }).await;
    broker
}

pub(crate) async fn decide(broker: &TestBroker, command: Command) {
    broker.broker.quorum().commit(vec![command]).await.remove(0).unwrap();
}

pub(crate) fn image(broker: &TestBroker) -> std::sync::Arc<Image> {
    broker.broker.quorum().image()
}

fn epoch(broker: &TestBroker) -> i64 {
    image(broker).broker(OTHER).unwrap().epoch
}

pub(crate) async fn fence(broker: &TestBroker) {
    decide(broker, Command::FenceBroker { id: OTHER, epoch: epoch(broker) }).await;
}

/// Makes the other node the leader of a topic. It is electable only while in sync, which lasts half a second because it
/// never connects.
pub(crate) async fn hand_over(broker: &TestBroker, topic: &str) {
    let (known, replicas) = (image(broker), vec![OTHER, 1]);
    let change = PartitionChange {
        topic: known.topic(topic).unwrap().id,
        partition_epoch: known.partition(topic, 0).unwrap().partition_epoch,
        leader: Some(OTHER),
        isr: Some(replicas.clone()),
        replicas: Some(replicas),
        ..PartitionChange::default()
    };
    decide(broker, Command::ChangePartition(change)).await;
}

pub(crate) async fn create(broker: &TestBroker, name: &str, replicas: &[i32]) -> i16 {
    let topic = CreatableTopic {
        name: Str::from(name),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: replicas.to_vec() }],
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
    broker.send(7, &request).await.topics[0].error_code
}

/// Sets one config of a topic or a node, and returns the error code.
pub(crate) async fn alter(
    broker: &TestBroker,
    (resource_type, resource_name): (i8, &str),
    name: &str,
    value: &str,
) -> i16 {
    let config =
        AlterableConfig { name: Str::from(name), config_operation: 0, value: Some(Str::from(value)) };
    let resource_name = Str::from(resource_name);
    let resource = AlterConfigsResource { resource_type, resource_name, configs: vec![config] };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    broker.send(1, &request).await.responses[0].error_code
}

pub(crate) async fn metadata(broker: &TestBroker, version: i16) -> MetadataResponse {
    // All topics. Version 0 selects them with an empty list.
    let topics = if version > 0 { None } else { Some(Vec::new()) };
    broker.send(version, &MetadataRequest { topics, ..MetadataRequest::default() }).await
}

pub(crate) async fn produce(broker: &TestBroker, version: i16, topic: &str, acks: i16) -> ProduceResponse {
    produce_as(broker, version, topic, acks, BatchOptions::default()).await
}

async fn produce_as(
    broker: &TestBroker,
    version: i16,
    topic: &str,
    acks: i16,
    options: BatchOptions,
) -> ProduceResponse {
    let mut batch = BatchBuilder::new(options);
    for value in 0..3u8 {
        batch.append(1, None, Some(&[value]), &[]).unwrap();
    }
    let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch.finish().unwrap()) }];
    let known = image(broker).topic(topic).unwrap().id;
    let topic_data = TopicProduceData { name: Str::from(topic), topic_id: known, partition_data };
    let request =
        ProduceRequest { acks, timeout_ms: 500, topic_data: vec![topic_data], ..ProduceRequest::default() };
    broker.send(version, &request).await
}

pub(crate) async fn fetch(
    broker: &TestBroker,
    version: i16,
    topic: &str,
    fetch_offset: i64,
    epoch: i32,
) -> FetchResponse {
    let partition = FetchPartition {
        partition: 0,
        fetch_offset,
        current_leader_epoch: epoch,
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    };
    let topic_id = image(broker).topic(topic).unwrap().id;
    let topic = FetchTopic { topic: Str::from(topic), topic_id, partitions: vec![partition] };
    let request =
        FetchRequest { min_bytes: 1, max_wait_ms: 0, topics: vec![topic], ..FetchRequest::default() };
    broker.send(version, &request).await
}

#[tokio::test(flavor = "multi_thread")]
async fn brokers_and_replicas_are_shown_as_they_are() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path()).await;
    assert_eq!(create(&broker, "t", &[OTHER, 1]).await, 0);
    assert_eq!(create(&broker, "u", &[OTHER, 7]).await, ErrorCode::InvalidReplicaAssignment.code());
    let shown = metadata(&broker, 12).await;
    let brokers: Vec<_> =
        shown.brokers.iter().map(|other| (other.node_id, &*other.host, other.rack.as_deref())).collect();
    assert_eq!(brokers, [(1, "127.0.0.1", Some("west")), (2, "two.example", Some("east"))]);
    assert_eq!(shown.controller_id, 1);
    let partition = &shown.topics[0].partitions[0];
    assert_eq!((partition.leader_id, partition.isr_nodes.as_slice()), (2, &[2, 1][..]));

    fence(&broker).await;
    let shown = metadata(&broker, 12).await;
    assert_eq!(
        shown.brokers.len(),
        2,
        "it was fenced a moment ago: clients still move their partitions away from it"
    );
    let partition = &shown.topics[0].partitions[0];
    assert_eq!((partition.leader_id, partition.leader_epoch), (1, 1));
    assert_eq!((&*partition.replica_nodes, &*partition.offline_replicas), (&[2, 1][..], &[2][..]));
    let old = metadata(&broker, 0).await.topics.remove(0).partitions.remove(0);
    assert_eq!((old.error_code, &*old.replica_nodes), (ErrorCode::ReplicaNotAvailable.code(), &[1][..]));

    let cluster = broker.send(2, &DescribeClusterRequest::default()).await;
    assert_eq!(cluster.brokers.len(), 1);
    let fenced = DescribeClusterRequest { include_fenced_brokers: true, ..Default::default() };
    let cluster = broker.send(2, &fenced).await;
    let brokers: Vec<_> = cluster.brokers.iter().map(|other| (other.broker_id, other.is_fenced)).collect();
    assert_eq!(brokers, [(1, false), (2, true)]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_without_the_listener_of_a_client_are_omitted() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path()).await;
    assert_eq!(create(&broker, "t", &[OTHER, 1]).await, 0);
    let known = image(&broker).broker(1).unwrap().clone();
    let listener = chronik_broker::endpoint_name("OUTER");
    let endpoint = Endpoint { listener, host: "one.example".to_owned(), port: 2 };
    decide(
        &broker,
        Command::RegisterBroker {
            id: 1,
            rack: known.rack.clone(),
            endpoints: known.endpoints.iter().cloned().chain([endpoint]).collect(),
            incarnation: known.incarnation,
            directory: known.directory,
        },
    )
    .await;
    let settings = Settings::from_pairs(&[("listeners", "INNER://a:1,OUTER://a:2")]).unwrap();
    let config = NodeConfig::from_settings(&settings);
    let own = Some(("one.example".to_owned(), 2));
    let outer = chronik_broker::ClientListener::new(&settings.listeners()[1], &config, own, false);
    let (peer, local) = ("10.0.0.9:5000".parse().unwrap(), "10.0.0.1:2".parse().unwrap());
    let client = Arc::new(ConnectionContext::new(peer, local).by(Some(Arc::new(outer))));
    let every = MetadataRequest { topics: None, ..MetadataRequest::default() };
    for (version, error) in [(12, ErrorCode::ListenerNotFound), (5, ErrorCode::LeaderNotAvailable)] {
        let shown = broker.send_on(&client, version, &every).await;
        let brokers: Vec<_> = shown.brokers.iter().map(|other| (other.node_id, &*other.host)).collect();
        assert_eq!((brokers, shown.controller_id), (vec![(1, "one.example")], 1));
        let partition = &shown.topics[0].partitions[0];
        assert_eq!((partition.error_code, partition.leader_id), (error.code(), -1));
        assert_eq!((&*partition.replica_nodes, &*partition.offline_replicas), (&[2, 1][..], &[2][..]));
    }
    assert_eq!(broker.send_on(&client, 2, &DescribeClusterRequest::default()).await.brokers.len(), 1);
    assert_eq!(metadata(&broker, 12).await.brokers.len(), 2, "others see both");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_are_sent_to_the_leader() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path()).await;
    assert_eq!(create(&broker, "t", &[OTHER, 1]).await, 0);
    let not_leader = ErrorCode::NotLeaderOrFollower.code();

    for version in [9, 10, 13] {
        let mut response = produce(&broker, version, "t", -1).await;
        let partition = response.responses.remove(0).partition_responses.remove(0);
        assert_eq!(partition.error_code, not_leader);
        let named: Vec<_> =
            response.node_endpoints.iter().map(|node| (node.node_id, &*node.host, node.port)).collect();
        if version == 9 {
            assert!(named.is_empty());
        } else {
            assert_eq!((partition.current_leader.leader_id, partition.current_leader.leader_epoch), (2, 0));
            assert_eq!(named, [(2, "two.example", 9092)]);
        }
    }

    // Only request versions that support follower fetching may read from a follower.
    let partition = |mut response: FetchResponse| response.responses.remove(0).partitions.remove(0);
    assert_eq!(partition(fetch(&broker, 10, "t", 0, -1).await).error_code, not_leader);
    let read = partition(fetch(&broker, 11, "t", 0, -1).await);
    assert_eq!((read.error_code, read.high_watermark, read.preferred_read_replica), (0, 0, -1));
    let beyond = partition(fetch(&broker, 16, "t", 5, 0).await);
    assert_eq!(beyond.error_code, ErrorCode::OffsetNotAvailable.code());

    let latest = ListOffsetsRequest {
        topics: vec![ListOffsetsTopic {
            name: Str::from("t"),
            partitions: vec![ListOffsetsPartition {
                partition_index: 0,
                timestamp: -1,
                ..ListOffsetsPartition::default()
            }],
        }],
        ..ListOffsetsRequest::default()
    };
    assert_eq!(broker.send(7, &latest).await.topics[0].partitions[0].error_code, not_leader);
    let delete = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: Str::from("t"),
            partitions: vec![DeleteRecordsPartition { partition_index: 0, offset: -1 }],
        }],
        timeout_ms: 1_000,
    };
    assert_eq!(broker.send(2, &delete).await.topics[0].partitions[0].error_code, not_leader);

    // This node now leads, and a client with a stale epoch gets an error.
    fence(&broker).await;
    let response = fetch(&broker, 16, "t", 0, 0).await;
    assert_eq!((response.node_endpoints[0].node_id, &*response.node_endpoints[0].host), (1, "127.0.0.1"));
    let fenced = partition(response);
    assert_eq!(fenced.error_code, ErrorCode::FencedLeaderEpoch.code());
    assert_eq!((fenced.current_leader.leader_id, fenced.current_leader.leader_epoch), (1, 1));
    let unknown = fetch(&broker, 16, "t", 0, 9).await;
    assert!(unknown.node_endpoints.is_empty());
    assert_eq!(partition(unknown).error_code, ErrorCode::UnknownLeaderEpoch.code());
    let beyond = partition(fetch(&broker, 16, "t", 5, 1).await);
    assert_eq!(beyond.error_code, ErrorCode::OffsetOutOfRange.code());
    assert_eq!(produce(&broker, 10, "t", -1).await.responses[0].partition_responses[0].error_code, 0);
    broker.stop().await;
}

/// Kafka's tools look for hanging transactions in all partitions that a broker has a replica of.
#[tokio::test(flavor = "multi_thread")]
async fn a_follower_describes_producers() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path()).await;
    assert_eq!(create(&broker, "here", &[OTHER, 1]).await, 0);
    assert_eq!(create(&broker, "elsewhere", &[OTHER]).await, 0);
    let of = |name| TopicRequest { name: Str::from(name), partition_indexes: vec![0] };
    let request = DescribeProducersRequest { topics: vec![of("here"), of("elsewhere")] };
    let topics = broker.send(0, &request).await.topics;
    let codes: Vec<_> = topics.iter().map(|topic| topic.partitions[0].error_code).collect();
    assert_eq!(codes, [0, ErrorCode::NotLeaderOrFollower.code()]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_is_in_the_epoch_of_its_leader_before_it_has_a_record_of_it() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path()).await;
    assert_eq!(create(&broker, "t", &[1, OTHER]).await, 0);
    assert_eq!(produce(&broker, 10, "t", 1).await.responses[0].partition_responses[0].error_code, 0);
    hand_over(&broker, "t").await;
    let topic_id = image(&broker).topic("t").unwrap().id;
    let epoch = image(&broker).partition("t", 0).unwrap().leader_epoch;
    assert!(epoch > 0);
    // @platformatic/kafka sends this, regardless of its last record's epoch.
    let partition = FetchPartition {
        fetch_offset: 1,
        current_leader_epoch: epoch,
        last_fetched_epoch: epoch,
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    };
    let topic = FetchTopic { topic_id, partitions: vec![partition], ..FetchTopic::default() };
    let request = FetchRequest { topics: vec![topic], ..FetchRequest::default() };
    let read = broker.send(16, &request).await.responses.remove(0).partitions.remove(0);
    assert_eq!((read.error_code, read.diverging_epoch.epoch), (0, -1));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_fetch_learns_of_a_leader_change() {
    let directory = tempfile::tempdir().unwrap();
    let broker = std::sync::Arc::new(start(directory.path()).await);
    assert_eq!(create(&broker, "t", &[1, OTHER]).await, 0);
    let waiting = {
        let broker = broker.clone();
        let partition = FetchPartition { partition_max_bytes: 1 << 20, ..FetchPartition::default() };
        let topic =
            FetchTopic { topic: Str::from("t"), partitions: vec![partition], ..FetchTopic::default() };
        let request = FetchRequest {
            min_bytes: 1,
            max_wait_ms: 600_000,
            topics: vec![topic],
            ..FetchRequest::default()
        };
        tokio::spawn(async move { broker.send(10, &request).await })
    };
    // The response is the same whether the fetch is already waiting or arrives later.
    hand_over(&broker, "t").await;
    let partition = waiting.await.unwrap().responses.remove(0).partitions.remove(0);
    assert_eq!(partition.error_code, ErrorCode::NotLeaderOrFollower.code());
    std::sync::Arc::into_inner(broker).unwrap().stop().await;
}

/// Waiting would not add any data.
#[tokio::test(flavor = "multi_thread")]
async fn a_full_fetch_response_does_not_wait_for_min_bytes() {
    let directory = tempfile::tempdir().unwrap();
    let settings = [("log.segment.bytes", "100")];
    let broker = TestBroker::start(directory.path(), &settings).await;
    assert_eq!(create(&broker, "t", &[1]).await, 0);
    for _ in 0..2 {
        assert_eq!(produce(&broker, 9, "t", -1).await.responses[0].partition_responses[0].error_code, 0);
    }
    // After a restart, reads come from the segments, which have one batch each.
    broker.stop().await;
    let broker = TestBroker::start(directory.path(), &settings).await;
    let most = i32::MAX;
    for (why, fetch_offset, partition_max_bytes, max_bytes) in [
        ("the segment ends", 0, most, most),
        ("the partition's limit", 0, 1, most),
        ("the response limit, at the end of the log", 3, most, 1),
    ] {
        let partition = FetchPartition { fetch_offset, partition_max_bytes, ..FetchPartition::default() };
        let topic =
            FetchTopic { topic: Str::from("t"), partitions: vec![partition], ..FetchTopic::default() };
        let request = FetchRequest {
            min_bytes: 1 << 20,
            max_bytes,
            max_wait_ms: 600_000,
            topics: vec![topic],
            ..FetchRequest::default()
        };
        let response =
            tokio::time::timeout(std::time::Duration::from_secs(30), broker.send(10, &request)).await;
        let Ok(mut response) = response else { panic!("waited: {why}") };
        let partition = response.responses.remove(0).partitions.remove(0);
        assert_eq!((partition.error_code, partition.high_watermark), (0, 6), "{why}");
        assert!(partition.records.is_some_and(|records| !records.is_empty()), "{why}");
    }
    broker.stop().await;
}

/// The second topic's batch does not fit after the first one's. It comes first in the next response.
#[tokio::test(flavor = "multi_thread")]
async fn an_oversized_batch_is_not_delayed_by_min_bytes() {
    let directory = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(directory.path(), &[]).await;
    let mut topics = Vec::new();
    for name in ["t", "u"] {
        assert_eq!(create(&broker, name, &[1]).await, 0);
        assert_eq!(produce(&broker, 9, name, -1).await.responses[0].partition_responses[0].error_code, 0);
        let partitions = vec![FetchPartition { partition_max_bytes: 1, ..FetchPartition::default() }];
        topics.push(FetchTopic { topic: Str::from(name), partitions, ..FetchTopic::default() });
    }
    let request =
        FetchRequest { min_bytes: 1 << 20, max_wait_ms: 600_000, topics, ..FetchRequest::default() };
    let response = tokio::time::timeout(std::time::Duration::from_secs(30), broker.send(10, &request)).await;
    let Ok(response) = response else { panic!("waited") };
    let records = response.responses.iter().map(|topic| topic.partitions[0].records.iter().flatten());
    let sizes: Vec<usize> = records.map(|records| records.map(Chunk::len).sum::<usize>()).collect();
    assert!(sizes[0] > 0 && sizes[1] == 0, "{sizes:?}");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_are_sent_to_their_coordinator() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path()).await;
    assert_eq!(create(&broker, "__consumer_offsets", &[OTHER]).await, 0);
    let find = async || -> Coordinator {
        let request = FindCoordinatorRequest {
            coordinator_keys: vec![Str::from("g")],
            ..FindCoordinatorRequest::default()
        };
        broker.send(4, &request).await.coordinators.remove(0)
    };
    let found = find().await;
    assert_eq!((found.error_code, found.node_id, &*found.host, found.port), (0, 2, "two.example", 9092));
    let heartbeat = HeartbeatRequest { group_id: Str::from("g"), ..HeartbeatRequest::default() };
    assert_eq!(broker.send(4, &heartbeat).await.error_code, ErrorCode::NotCoordinator.code());
    let listed = broker.send(4, &ListGroupsRequest::default()).await;
    assert_eq!((listed.error_code, listed.groups.len()), (0, 0));
    fence(&broker).await;
    let found = find().await;
    assert_eq!((found.error_code, found.node_id), (ErrorCode::CoordinatorNotAvailable.code(), -1));
    broker.stop().await;
}

/// The previous coordinator's writes are not known to be committed, since the other replica never connects.
#[tokio::test(flavor = "multi_thread")]
async fn heartbeats_are_handled_while_the_groups_load() {
    let directory = tempfile::tempdir().unwrap();
    let broker = std::sync::Arc::new(start(directory.path()).await);
    assert_eq!(create(&broker, "t", &[1]).await, 0);
    assert_eq!(create(&broker, "__consumer_offsets", &[1, OTHER]).await, 0);
    // Nothing is committed without the other replica.
    assert_eq!(alter(&broker, (TOPIC, "__consumer_offsets"), "min.insync.replicas", "2").await, 0);
    let partition = OffsetCommitRequestPartition::default();
    let topic = OffsetCommitRequestTopic {
        name: Str::from("t"),
        partitions: vec![partition],
        ..OffsetCommitRequestTopic::default()
    };
    let commit = OffsetCommitRequest {
        group_id: Str::from("g"),
        topics: vec![topic],
        ..OffsetCommitRequest::default()
    };
    let committing = {
        let (broker, commit) = (broker.clone(), commit.clone());
        tokio::spawn(async move { broker.send(8, &commit).await })
    };
    let is_appended = async || {
        let directories = broker.send(1, &DescribeLogDirsRequest { topics: None }).await;
        let mut topics = directories.results[0].topics.iter();
        topics.any(|topic| &*topic.name == "__consumer_offsets" && topic.partitions[0].partition_size > 0)
    };
    for _ in 0..1_000 {
        if is_appended().await {
            break;
        }
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    let id = image(&broker).topic("__consumer_offsets").unwrap().id;
    for leader in [OTHER, 1] {
        let target = Some(vec![leader, OTHER + 1 - leader]);
        decide(&broker, Command::Reassign { topic: id, partition: 0, target }).await;
        decide(&broker, Command::ElectLeader { topic: id, partition: 0, unclean: false }).await;
    }
    let began = std::time::Instant::now();
    let heartbeat = HeartbeatRequest { group_id: Str::from("g"), ..HeartbeatRequest::default() };
    assert_eq!(broker.send(4, &heartbeat).await.error_code, 0);
    assert!(began.elapsed() < std::time::Duration::from_secs(2), "it waited for the groups");
    let response = broker.send(8, &commit).await;
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::CoordinatorLoadInProgress.code());
    committing.await.unwrap();
    std::sync::Arc::into_inner(broker).unwrap().stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_move_and_leaders_are_elected() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path()).await;
    assert_eq!(create(&broker, "t", &[1]).await, 0);
    let reassign = async |replicas: Option<Vec<i32>>, may_resize| {
        let request = AlterPartitionReassignmentsRequest {
            allow_replication_factor_change: may_resize,
            topics: vec![ReassignableTopic {
                name: Str::from("t"),
                partitions: vec![ReassignablePartition { partition_index: 0, replicas }],
            }],
            ..AlterPartitionReassignmentsRequest::default()
        };
        broker.send(1, &request).await.responses[0].partitions[0].error_code
    };
    let listed = async || {
        let all = ListPartitionReassignmentsRequest { topics: None, ..Default::default() };
        let mut topics = broker.send(0, &all).await.topics;
        let topic = topics.pop()?;
        let partition = topic.partitions.into_iter().next()?;
        Some((partition.replicas, partition.adding_replicas, partition.removing_replicas))
    };
    assert_eq!(reassign(None, true).await, ErrorCode::NoReassignmentInProgress.code());
    assert_eq!(reassign(Some(vec![1, 2]), false).await, ErrorCode::InvalidReplicationFactor.code());
    assert_eq!(reassign(Some(vec![2]), false).await, 0);
    assert_eq!(listed().await, Some((vec![2, 1], vec![2], vec![1])));
    assert_eq!(reassign(None, true).await, 0);
    assert_eq!(listed().await, None);

    assert_eq!(create(&broker, "e", &[1, OTHER]).await, 0);
    let elect = async |election_type| {
        let topic_partitions = Some(vec![TopicPartitions { topic: Str::from("e"), partitions: vec![0] }]);
        let request = ElectLeadersRequest { election_type, topic_partitions, timeout_ms: 60_000 };
        let mut results = broker.send(2, &request).await.replica_election_results;
        results.remove(0).partition_result.remove(0).error_code
    };
    assert_eq!(elect(0).await, ErrorCode::ElectionNotNeeded.code());
    let id = image(&broker).topic("e").unwrap().id;
    decide(&broker, Command::Reassign { topic: id, partition: 0, target: Some(vec![OTHER, 1]) }).await;
    assert_eq!(image(&broker).partition("e", 0).unwrap().leader, 1);
    assert_eq!(elect(0).await, 0);
    assert_eq!(image(&broker).partition("e", 0).unwrap().leader, OTHER);
    assert_eq!(elect(1).await, ErrorCode::ElectionNotNeeded.code());
    // Without a list, partitions that need no election are omitted.
    let all = ElectLeadersRequest { election_type: 0, topic_partitions: None, timeout_ms: 60_000 };
    assert!(broker.send(2, &all).await.replica_election_results.is_empty());
    broker.stop().await;
}

/// Scanning all partitions for each of these names would be slow.
#[tokio::test(flavor = "multi_thread")]
async fn reassignments_are_listed_for_the_requested_partitions() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path()).await;
    let create = Command::CreateTopic {
        name: "t".to_owned(),
        id: Uuid([9; 16]),
        created: 0,
        assignments: vec![vec![OTHER]; 10_000],
        configs: Default::default(),
    };
    decide(&broker, create).await;
    decide(&broker, Command::Reassign { topic: Uuid([9; 16]), partition: 7, target: Some(vec![1]) }).await;
    let requested = |partition_indexes: &[i32]| ListPartitionReassignmentsTopics {
        name: Str::from("t"),
        partition_indexes: partition_indexes.to_vec(),
    };
    let mut topics = vec![requested(&[8]); 300_000];
    topics.push(requested(&[10_000, 7, -1, 7]));
    let request = ListPartitionReassignmentsRequest { topics: Some(topics), ..Default::default() };
    let budget = TimeBudget::start();
    let found = broker.send(0, &request).await.topics;
    budget.check();
    let partitions: Vec<i32> = found[0].partitions.iter().map(|found| found.partition_index).collect();
    assert_eq!((found.len(), partitions), (1, vec![7]));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_is_gone_is_forgotten_once_it_holds_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path()).await;
    let unregister =
        async |broker_id| broker.send(0, &UnregisterBrokerRequest { broker_id }).await.error_code;
    assert_eq!(unregister(9).await, ErrorCode::BrokerIdNotRegistered.code());
    assert_eq!(create(&broker, "t", &[OTHER]).await, 0);
    assert_eq!(unregister(OTHER).await, ErrorCode::InvalidRequest.code());
    let topics = vec![DeleteTopicState { name: Some(Str::from("t")), topic_id: Uuid::ZERO }];
    let delete = DeleteTopicsRequest { topics, ..DeleteTopicsRequest::default() };
    assert_eq!(broker.send(6, &delete).await.responses[0].error_code, 0);
    assert_eq!(unregister(OTHER).await, 0);
    assert!(image(&broker).broker(OTHER).is_none());
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn configs_of_another_node_are_altered_here_and_described_there() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path()).await;
    assert_eq!(alter(&broker, (BROKER, "2"), "log.retention.ms", "77").await, 0);
    assert_eq!(
        image(&broker).broker_configs(OTHER).unwrap().get("log.retention.ms").map(String::as_str),
        Some("77")
    );
    let unknown = alter(&broker, (BROKER, "3"), "log.retention.ms", "77").await;
    assert_eq!(unknown, ErrorCode::InvalidRequest.code());
    let resource = DescribeConfigsResource {
        resource_type: BROKER,
        resource_name: Str::from("2"),
        configuration_keys: None,
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..DescribeConfigsRequest::default() };
    assert_eq!(broker.send(4, &request).await.results[0].error_code, ErrorCode::InvalidRequest.code());
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_quorum_is_described_and_stays_what_it_is() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path()).await;
    let partition = |partition_index| PartitionData { partition_index };
    let topic = |name: &str, partitions| TopicData { topic_name: Str::from(name), partitions };
    let request = DescribeQuorumRequest {
        topics: vec![
            topic("__cluster_metadata", vec![partition(0), partition(1)]),
            topic("t", vec![partition(0)]),
        ],
    };
    let response = broker.send(2, &request).await;
    let quorum = &response.topics[0].partitions[0];
    assert_eq!((response.error_code, quorum.error_code, quorum.leader_id), (0, 0, 1));
    let voter = &quorum.current_voters[0];
    let offset = i64::try_from(image(&broker).offset()).unwrap();
    assert_eq!((voter.replica_id, voter.replica_directory_id), (1, Uuid([7; 16])));
    assert_eq!((voter.log_end_offset, quorum.high_watermark), (offset, offset));
    assert!(voter.last_caught_up_timestamp > 0);
    assert_eq!((quorum.current_voters.len(), quorum.observers.len()), (1, 0));
    assert_eq!((response.nodes[0].node_id, &*response.nodes[0].listeners[0].name), (1, "INTERNAL"));
    for unknown in [&response.topics[0].partitions[1], &response.topics[1].partitions[0]] {
        assert_eq!(unknown.error_code, ErrorCode::UnknownTopicOrPartition.code());
    }

    let add = async |voter_id, cluster: Option<&str>| {
        let listener = Listener { name: Str::from("INTERNAL"), host: Str::from("two.example"), port: 9092 };
        let request = AddRaftVoterRequest {
            cluster_id: cluster.map(Str::from),
            voter_id,
            listeners: vec![listener],
            timeout_ms: 1_000,
            ..AddRaftVoterRequest::default()
        };
        broker.send(1, &request).await
    };
    assert_eq!(add(2, Some("another")).await.error_code, ErrorCode::InconsistentClusterId.code());
    assert_eq!(add(1, None).await.error_code, ErrorCode::DuplicateVoter.code());
    let refused = add(2, None).await;
    assert_eq!(refused.error_code, ErrorCode::InvalidRequest.code());
    let message = refused.error_message.unwrap_or_default();
    assert!(message.contains("raft-cluster"), "{message}");
    let remove = async |voter_id, voter_directory_id| {
        let request = RemoveRaftVoterRequest { cluster_id: None, voter_id, voter_directory_id };
        broker.send(0, &request).await.error_code
    };
    assert_eq!(remove(2, Uuid::ZERO).await, ErrorCode::VoterNotFound.code());
    assert_eq!(remove(1, Uuid([9; 16])).await, ErrorCode::VoterNotFound.code());
    assert_eq!(remove(1, Uuid([7; 16])).await, ErrorCode::InvalidRequest.code());
    broker.stop().await;
}

/// Sends the three records with these sequence numbers to the topic `a`, as an idempotent producer.
async fn send(broker: &TestBroker, base_sequence: i32) -> (ErrorCode, i64) {
    let options =
        BatchOptions { producer_id: 7, producer_epoch: 0, base_sequence, ..BatchOptions::default() };
    let response = produce_as(broker, 9, "a", -1, options).await;
    let partition = &response.responses[0].partition_responses[0];
    (ErrorCode::from_code(partition.error_code).unwrap(), partition.base_offset)
}

#[tokio::test(flavor = "multi_thread")]
async fn what_an_idempotent_producer_sent_before_this_node_led_does_not_seem_out_of_order_after() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path()).await;
    create(&broker, "a", &[OTHER, 1]).await;
    // Three batches are in flight, and this node becomes leader between the second and the third.
    assert_eq!(send(&broker, 0).await.0, ErrorCode::NotLeaderOrFollower);
    assert_eq!(send(&broker, 3).await.0, ErrorCode::NotLeaderOrFollower);
    fence(&broker).await;
    assert_eq!(send(&broker, 6).await.0, ErrorCode::NotLeaderOrFollower);
    for (sequence, offset) in [(0, 0), (3, 3), (6, 6)] {
        assert_eq!(send(&broker, sequence).await, (ErrorCode::None, offset));
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_waits_for_what_a_producer_sent_to_the_leader_before() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path()).await;
    create(&broker, "a", &[OTHER, 1]).await;
    fence(&broker).await;
    // The first batch is still in flight to the other node when the second one reaches the new leader.
    assert_eq!(send(&broker, 3).await.0, ErrorCode::NotLeaderOrFollower);
    for (sequence, offset) in [(0, 0), (3, 3)] {
        assert_eq!(send(&broker, sequence).await, (ErrorCode::None, offset));
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn status_lag_and_metrics_report_problems() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path()).await;
    assert_eq!(create(&broker, "t", &[1, OTHER]).await, 0);
    assert_eq!(create(&broker, "gone", &[OTHER]).await, 0);
    assert_eq!(produce(&broker, 9, "t", 1).await.responses[0].partition_responses[0].error_code, 0);

    let lag = broker.broker.lag_report(Some("t"), false, 10);
    assert_eq!((lag.node_id, lag.leads, lag.partitions.len()), (1, 1, 1));
    let follower = &lag.partitions[0].followers[0];
    assert_eq!((follower.id, follower.in_sync, follower.lag_records), (2, true, 3));
    assert_eq!((follower.cause.as_deref(), follower.acked_offset), (Some("not subscribed"), None));
    assert!(follower.lag_bytes > 0);
    assert_eq!((lag.followers[0].id, lag.followers[0].lag_records), (2, 3));
    let cut = broker.broker.lag_report(None, true, 0);
    assert_eq!((cut.partitions.len(), cut.partitions_left_out), (0, 1));

    let status = broker.broker.cluster_status();
    assert_eq!((status.metadata.leader, status.metadata.role), (Some(1), MetadataRole::Leader));
    assert_eq!((status.totals.partitions, status.totals.offline, status.problems.len()), (2, 0, 0));
    let names: Vec<_> =
        status.brokers.iter().map(|other| (other.id, other.leaders, other.replicas)).collect();
    assert_eq!(names, [(1, 1, 1), (2, 1, 2)]);
    assert_eq!(status.brokers[1].address, "two.example:9092");

    fence(&broker).await;
    let status = broker.broker.cluster_status();
    assert_eq!((status.totals.offline, status.totals.under_replicated), (1, 1));
    assert_eq!(status.partitions[0].name(), "gone-0");
    assert!(status.problems[0].what.contains("gone-0"), "{:?}", status.problems);
    let refused = broker.broker.promote(PromoteRequest::default()).await.unwrap_err();
    assert_eq!(refused.error, "this node is already the voter");

    let mut page = chronik_metrics::MetricsPage::new();
    broker.broker.write_metrics(&mut page);
    let page = page.finish();
    for line in [
        "chronik_offline_partitions 1",
        "chronik_under_replicated_partitions 1",
        "chronik_follower_lag_records{topic=\"t\",partition=\"0\",follower=\"2\"} 3",
        "chronik_partition_in_sync_replicas{topic=\"t\",partition=\"0\"} 1",
        "chronik_brokers{state=\"fenced\"} 1",
        "chronik_metadata_is_leader 1",
        "chronik_isr_shrinks_total 1",
        "chronik_cluster_unclean_leader_elections_total 0",
    ] {
        assert!(page.lines().any(|found| found == line), "{line} is not in\n{page}");
    }
    assert!(page.ends_with("# EOF\n") && page.matches("# EOF").count() == 1);
    broker.stop().await;
}
