//! A coordinator or leader that is isolated from all other nodes, and may already have been replaced.

use std::time::{Duration, Instant};

use chronik_base::{ErrorCode, Uuid};
use chronik_client::{Client, ClientOptions, EARLIEST, LATEST, To};
use chronik_node_launcher::Signal;
use chronik_protocol::Str;
use chronik_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use chronik_protocol::messages::find_coordinator::FindCoordinatorRequest;
use chronik_protocol::messages::heartbeat::HeartbeatRequest;
use chronik_protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use chronik_protocol::messages::metadata::MetadataResponse;
use chronik_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use chronik_protocol::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup};
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_protocol::messages::share_fetch::{self, ShareFetchRequest};
use chronik_records::{BatchBuilder, BatchOptions};
use tempfile::TempDir;

use crate::cluster::{three_nodes_with, wait_for_status};

const GROUP: &str = "readers";
/// The last version of the offset requests that identifies topics by name.
const BY_NAME: i16 = 9;
/// An offset that no log in these tests reaches.
const BEYOND_END: i64 = 1_000;

async fn commit(client: &Client, offset: i64) {
    let partition =
        OffsetCommitRequestPartition { committed_offset: offset, ..OffsetCommitRequestPartition::default() };
    let topic = OffsetCommitRequestTopic {
        name: Str::from("orders"),
        partitions: vec![partition],
        ..OffsetCommitRequestTopic::default()
    };
    let request = OffsetCommitRequest {
        group_id: Str::from(GROUP),
        generation_id_or_member_epoch: -1,
        topics: vec![topic],
        ..OffsetCommitRequest::default()
    };
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let sent = client.send_up_to(To::Group(GROUP), BY_NAME, |_| request.clone()).await;
        let codes = sent.map(|response| response.topics[0].partitions[0].error_code);
        if matches!(codes, Ok(0)) {
            return;
        }
        assert!(Instant::now() < deadline, "the commit is rejected: {codes:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Fetches the committed offset from the coordinator. `require_stable` is set by `read_committed` consumers.
async fn offset(client: &Client, coordinator: i32, require_stable: bool) -> Result<i64, ErrorCode> {
    // No topic list means all of the group's topics.
    let group = OffsetFetchRequestGroup {
        group_id: Str::from(GROUP),
        topics: None,
        ..OffsetFetchRequestGroup::default()
    };
    let request = OffsetFetchRequest { groups: vec![group], require_stable, ..OffsetFetchRequest::default() };
    let response = client.send_up_to(To::Broker(coordinator), BY_NAME, |_| request).await.unwrap();
    let group = &response.groups[0];
    match ErrorCode::from_code(group.error_code).unwrap() {
        ErrorCode::None => Ok(group.topics[0].partitions[0].committed_offset),
        error => Err(error),
    }
}

#[tokio::test]
async fn read_committed_consumers_leave_an_isolated_coordinator() {
    let directory = TempDir::new().unwrap();
    let nodes = three_nodes_with(&directory, |_| Vec::new());
    wait_for_status(&nodes[0], "three healthy nodes", crate::cluster::is_healthy);
    let created = nodes[0].admin(&["topic", "create", "orders", "--partitions", "6"]);
    assert!(created.status.success());
    let connect =
        |node: usize| ClientOptions { bootstrap: nodes[node].bootstrap.clone(), ..ClientOptions::default() };
    let any = Client::connect(connect(0)).await.unwrap();
    commit(&any, 5).await;

    let deadline = Instant::now() + Duration::from_secs(60);
    let (own, coordinator, client) = loop {
        let coordinator = any.coordinator(GROUP).await.unwrap();
        let own = usize::try_from(coordinator - 1).unwrap();
        let client = Client::connect(connect(own)).await.unwrap();
        let returned = offset(&client, coordinator, true).await;
        if returned == Ok(5) {
            break (own, coordinator, client);
        }
        // Leadership may change on a busy machine.
        assert!(Instant::now() < deadline, "the offset is not returned: {returned:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    };
    for (_, other) in nodes.iter().enumerate().filter(|(at, _)| *at != own) {
        other.signal(Signal::STOP);
    }
    let stopped_at = Instant::now();
    while offset(&client, coordinator, true).await != Err(ErrorCode::NotCoordinator) {
        assert!(stopped_at.elapsed() < Duration::from_secs(60), "the coordinator still returns offsets");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(offset(&client, coordinator, false).await, Ok(5), "other consumers accept a stale offset");
    // A member that commits nothing learns of the new coordinator only by its heartbeats.
    let heartbeat = HeartbeatRequest { group_id: Str::from(GROUP), ..HeartbeatRequest::default() };
    let to = To::Broker(coordinator);
    while client.send(to, &heartbeat).await.unwrap().error_code != ErrorCode::NotCoordinator.code() {
        assert!(stopped_at.elapsed() < Duration::from_secs(60), "heartbeats still reach the group");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    // The node redirects clients, including those that know no other node yet.
    let request = FindCoordinatorRequest {
        coordinator_keys: vec![Str::from(GROUP)],
        ..FindCoordinatorRequest::default()
    };
    loop {
        // The node closes the connection after each such response.
        let client = Client::connect(connect(own)).await.unwrap();
        let found = client.send(To::Any, &request).await.unwrap().coordinators;
        if found[0].error_code == ErrorCode::CoordinatorNotAvailable.code() {
            break;
        }
        assert!(
            stopped_at.elapsed() < Duration::from_secs(60),
            "the node still reports itself as the coordinator"
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let metadata = Client::connect(connect(own)).await.unwrap().metadata(Some(&[]), false).await.unwrap();
    assert_ne!(metadata.controller_id, coordinator, "an isolated node cannot be the controller");

    let leader = |metadata: &MetadataResponse, at: usize| metadata.topics[0].partitions[at].leader_id;
    let client = Client::connect(connect(own)).await.unwrap();
    let metadata = client.metadata(Some(&["orders"]), false).await.unwrap();
    let led = (0..6).find(|at| leader(&metadata, *at) == coordinator).unwrap();
    let index = metadata.topics[0].partitions[led].partition_index;
    assert_eq!(write(&client, coordinator, index).await, ErrorCode::NotLeaderOrFollower);
    let metadata = client.metadata(Some(&["orders"]), false).await.unwrap();
    assert_eq!(leader(&metadata, led), -1, "the producer would retry forever");
    let reader = Client::connect(connect(own)).await.unwrap();
    let metadata = reader.metadata(Some(&["orders"]), false).await.unwrap();
    assert_eq!(leader(&metadata, led), coordinator, "existing records stay readable");

    // Caught-up consumers are redirected like producers, also in versions without leader hints.
    assert_eq!(fetch(&reader, coordinator, index, 0).await, ErrorCode::NotLeaderOrFollower);
    let metadata = reader.metadata(Some(&["orders"]), false).await.unwrap();
    assert_eq!(leader(&metadata, led), -1, "the consumer would retry forever");
    let member = Client::connect(connect(own)).await.unwrap();
    let topic_id = metadata.topics[0].topic_id;
    assert_eq!(share_fetch(&member, coordinator, topic_id, index).await, ErrorCode::NotLeaderOrFollower);
    let metadata = member.metadata(Some(&["orders"]), false).await.unwrap();
    assert_eq!(leader(&metadata, led), -1, "the share consumer would retry forever");
}

/// Fetches in a new share session, and returns the partition's error code.
async fn share_fetch(client: &Client, node: i32, topic_id: Uuid, partition_index: i32) -> ErrorCode {
    let partition = share_fetch::FetchPartition { partition_index, ..Default::default() };
    let request = ShareFetchRequest {
        group_id: Some(Str::from("workers")),
        member_id: Some(Str::from(Uuid([7; 16]).to_string())),
        share_session_epoch: 0,
        max_bytes: 1 << 20,
        max_records: 1,
        topics: vec![share_fetch::FetchTopic { topic_id, partitions: vec![partition] }],
        ..ShareFetchRequest::default()
    };
    let response = client.send(To::Broker(node), &request).await.unwrap();
    assert_eq!(response.error_code, 0, "{:?}", response.error_message);
    ErrorCode::from_code(response.responses[0].partitions[0].error_code).unwrap()
}

/// Produces a record with `acks=all`, and returns the error code.
async fn write(client: &Client, node: i32, index: i32) -> ErrorCode {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(1, None, Some(b"x"), &[]).unwrap();
    let records = Some(batch.finish().unwrap());
    let topic = TopicProduceData {
        name: Str::from("orders"),
        partition_data: vec![PartitionProduceData { index, records }],
        ..TopicProduceData::default()
    };
    let request =
        ProduceRequest { acks: -1, timeout_ms: 20_000, topic_data: vec![topic], ..ProduceRequest::default() };
    // Later versions identify topics by id.
    let response = client.send_up_to(To::Broker(node), 12, |_| request).await.unwrap();
    ErrorCode::from_code(response.responses[0].partition_responses[0].error_code).unwrap()
}

/// Fetches from an offset, and returns the error code.
async fn fetch(client: &Client, node: i32, partition: i32, fetch_offset: i64) -> ErrorCode {
    let partition = FetchPartition { partition, fetch_offset, ..FetchPartition::default() };
    let topic =
        FetchTopic { topic: Str::from("orders"), partitions: vec![partition], ..FetchTopic::default() };
    let request =
        FetchRequest { max_wait_ms: 100, max_bytes: 1 << 20, topics: vec![topic], ..FetchRequest::default() };
    // Later versions identify topics by id.
    let response = client.send_up_to(To::Broker(node), 12, |_| request).await.unwrap();
    ErrorCode::from_code(response.responses[0].partitions[0].error_code).unwrap()
}

#[tokio::test]
async fn an_isolated_leader_causes_no_offset_reset_and_reports_no_end() {
    let directory = TempDir::new().unwrap();
    let nodes = three_nodes_with(&directory, |_| Vec::new());
    wait_for_status(&nodes[0], "three healthy nodes", crate::cluster::is_healthy);
    assert!(nodes[0].admin(&["topic", "create", "orders"]).status.success());
    let connect =
        |node: usize| ClientOptions { bootstrap: nodes[node].bootstrap.clone(), ..ClientOptions::default() };
    let any = Client::connect(connect(0)).await.unwrap();
    let deadline = Instant::now() + Duration::from_secs(60);
    let (leader, client) = loop {
        let metadata = any.metadata(Some(&["orders"]), false).await.unwrap();
        let leader = metadata.topics[0].partitions[0].leader_id;
        if let Ok(own) = usize::try_from(leader - 1) {
            let client = Client::connect(connect(own)).await.unwrap();
            if fetch(&client, leader, 0, BEYOND_END).await == ErrorCode::OffsetOutOfRange {
                break (leader, client);
            }
        }
        // Leadership may change on a busy machine.
        assert!(Instant::now() < deadline, "the current leader does not return OFFSET_OUT_OF_RANGE");
        tokio::time::sleep(Duration::from_millis(100)).await;
    };
    for (_, other) in (1..).zip(&nodes).filter(|(id, _)| *id != leader) {
        other.signal(Signal::STOP);
    }
    // Until the lease that the other nodes granted expires, no new leader can be elected.
    tokio::time::sleep(Duration::from_millis(700)).await;
    // Both before and after the node detects that it is isolated.
    for _ in 0..3 {
        assert_eq!(fetch(&client, leader, 0, BEYOND_END).await, ErrorCode::NotLeaderOrFollower);
    }
    // Kafka Streams would take its state up to an outdated end for complete.
    for (timestamp, expected) in [
        (LATEST, ErrorCode::NotLeaderOrFollower),
        (0, ErrorCode::NotLeaderOrFollower),
        (EARLIEST, ErrorCode::None),
    ] {
        let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: Str::from("orders"), partitions }];
        let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
        let response = client.send(To::Broker(leader), &request).await.unwrap();
        assert_eq!(response.topics[0].partitions[0].error_code, expected.code(), "{timestamp}");
    }
}
