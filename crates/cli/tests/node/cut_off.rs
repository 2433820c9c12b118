//! A group's coordinator that hears of no other node. By now another one may have its group.

use std::time::{Duration, Instant};

use chronik_base::ErrorCode;
use chronik_client::{Client, ClientOptions, To};
use chronik_node_launcher::Signal;
use chronik_protocol::Str;
use chronik_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use chronik_protocol::messages::find_coordinator::FindCoordinatorRequest;
use chronik_protocol::messages::heartbeat::HeartbeatRequest;
use chronik_protocol::messages::metadata::MetadataResponse;
use chronik_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use chronik_protocol::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup};
use chronik_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use chronik_records::{BatchBuilder, BatchOptions};
use tempfile::TempDir;

use crate::cluster::{three_nodes_with, wait_for_status};

const GROUP: &str = "readers";
/// The last version of requests about offsets in which topics have names.
const BY_NAME: i16 = 9;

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
        let codes = sent.map(|answer| answer.topics[0].partitions[0].error_code);
        if matches!(codes, Ok(0)) {
            return;
        }
        assert!(Instant::now() < deadline, "the offset is not taken: {codes:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// The offset that the coordinator tells, with `read_committed` or without.
async fn offset(client: &Client, coordinator: i32, require_stable: bool) -> Result<i64, ErrorCode> {
    // Without a list of topics: all that the group has.
    let group = OffsetFetchRequestGroup {
        group_id: Str::from(GROUP),
        topics: None,
        ..OffsetFetchRequestGroup::default()
    };
    let request = OffsetFetchRequest { groups: vec![group], require_stable, ..OffsetFetchRequest::default() };
    let answer = client.send_up_to(To::Broker(coordinator), BY_NAME, |_| request).await.unwrap();
    let group = &answer.groups[0];
    match ErrorCode::from_code(group.error_code).unwrap() {
        ErrorCode::None => Ok(group.topics[0].partitions[0].committed_offset),
        error => Err(error),
    }
}

#[tokio::test]
async fn consumers_of_transactions_leave_a_coordinator_that_may_be_replaced() {
    let directory = TempDir::new().unwrap();
    let nodes = three_nodes_with(&directory, |_| Vec::new());
    wait_for_status(&nodes[0], "three nodes", |status| {
        status["brokers"].as_array().is_some_and(|brokers| brokers.len() == 3)
    });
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
        let told = offset(&client, coordinator, true).await;
        if told == Ok(5) {
            break (own, coordinator, client);
        }
        // A busy machine's nodes may change their roles.
        assert!(Instant::now() < deadline, "the offset is not told: {told:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    };
    for (_, other) in nodes.iter().enumerate().filter(|(at, _)| *at != own) {
        other.signal(Signal::STOP);
    }
    let stopped_at = Instant::now();
    while offset(&client, coordinator, true).await != Err(ErrorCode::NotCoordinator) {
        assert!(stopped_at.elapsed() < Duration::from_secs(60), "it still tells offsets");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(offset(&client, coordinator, false).await, Ok(5), "others don't mind an old one");
    // A member that commits nothing learns of the new coordinator only by its heartbeats.
    let heartbeat = HeartbeatRequest { group_id: Str::from(GROUP), ..HeartbeatRequest::default() };
    let to = To::Broker(coordinator);
    while client.send(to, &heartbeat).await.unwrap().error_code != ErrorCode::NotCoordinator.code() {
        assert!(stopped_at.elapsed() < Duration::from_secs(60), "heartbeats still reach the group");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    // It sends clients away, also those that know no other node yet.
    let request = FindCoordinatorRequest {
        coordinator_keys: vec![Str::from(GROUP)],
        ..FindCoordinatorRequest::default()
    };
    loop {
        // Each answer that sends it away ends a connection.
        let client = Client::connect(connect(own)).await.unwrap();
        let found = client.send(To::Any, &request).await.unwrap().coordinators;
        if found[0].error_code == ErrorCode::CoordinatorNotAvailable.code() {
            break;
        }
        assert!(stopped_at.elapsed() < Duration::from_secs(60), "it still names itself");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let metadata = Client::connect(connect(own)).await.unwrap().metadata(Some(&[]), false).await.unwrap();
    assert_ne!(metadata.controller_id, coordinator, "it can't have anything changed");

    let leader = |metadata: &MetadataResponse, at: usize| metadata.topics[0].partitions[at].leader_id;
    let client = Client::connect(connect(own)).await.unwrap();
    let metadata = client.metadata(Some(&["orders"]), false).await.unwrap();
    let led = (0..6).find(|at| leader(&metadata, *at) == coordinator).unwrap();
    let index = metadata.topics[0].partitions[led].partition_index;
    assert_eq!(write(&client, coordinator, index).await, ErrorCode::NotLeaderOrFollower);
    let metadata = client.metadata(Some(&["orders"]), false).await.unwrap();
    assert_eq!(leader(&metadata, led), -1, "the producer would come back for ever");
    let reader = Client::connect(connect(own)).await.unwrap();
    let metadata = reader.metadata(Some(&["orders"]), false).await.unwrap();
    assert_eq!(leader(&metadata, led), coordinator, "what is there can be read");
}

/// What becomes of a record that every replica is to have.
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
    // Later versions name topics by their ids.
    let answer = client.send_up_to(To::Broker(node), 12, |_| request).await.unwrap();
    ErrorCode::from_code(answer.responses[0].partition_responses[0].error_code).unwrap()
}

/// What a leader says of an offset that it doesn't have.
async fn beyond(client: &Client, node: i32) -> ErrorCode {
    let partition = FetchPartition { partition: 0, fetch_offset: 1_000, ..FetchPartition::default() };
    let topic =
        FetchTopic { topic: Str::from("orders"), partitions: vec![partition], ..FetchTopic::default() };
    let request =
        FetchRequest { max_wait_ms: 100, max_bytes: 1 << 20, topics: vec![topic], ..FetchRequest::default() };
    // Later versions name topics by their ids.
    let answer = client.send_up_to(To::Broker(node), 12, |_| request).await.unwrap();
    ErrorCode::from_code(answer.responses[0].partitions[0].error_code).unwrap()
}

#[tokio::test]
async fn no_consumer_begins_anew_because_of_a_leader_that_may_be_replaced() {
    let directory = TempDir::new().unwrap();
    let nodes = three_nodes_with(&directory, |_| Vec::new());
    wait_for_status(&nodes[0], "three nodes", |status| {
        status["brokers"].as_array().is_some_and(|brokers| brokers.len() == 3)
    });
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
            if beyond(&client, leader).await == ErrorCode::OffsetOutOfRange {
                break (leader, client);
            }
        }
        // A busy machine's nodes may change their roles.
        assert!(Instant::now() < deadline, "a leader in office does not say that it lacks an offset");
        tokio::time::sleep(Duration::from_millis(100)).await;
    };
    for (_, other) in (1..).zip(&nodes).filter(|(id, _)| *id != leader) {
        other.signal(Signal::STOP);
    }
    // Until then nobody can have been elected in its place: the others have promised it.
    tokio::time::sleep(Duration::from_millis(700)).await;
    // Before it takes itself for cut off, and after.
    for _ in 0..3 {
        assert_eq!(beyond(&client, leader).await, ErrorCode::NotLeaderOrFollower);
    }
}
