//! Tests the client against a minimal fake broker with fault injection.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{Chunk, ErrorCode};
use chronik_client::{
    Client, ClientError, ClientOptions, EARLIEST, LATEST, ReadOptions, To, partition_for_key,
};
use chronik_protocol::messages::alter_share_group_offsets::AlterShareGroupOffsetsResponse;
use chronik_protocol::messages::api_versions::{ApiVersion, ApiVersionsResponse};
use chronik_protocol::messages::create_topics::CreateTopicsRequest;
use chronik_protocol::messages::delete_groups::DeleteGroupsResponse;
use chronik_protocol::messages::describe_transactions::DescribeTransactionsResponse;
use chronik_protocol::messages::fetch::{FetchRequest, FetchResponse, FetchableTopicResponse, PartitionData};
use chronik_protocol::messages::find_coordinator::{
    Coordinator, FindCoordinatorRequest, FindCoordinatorResponse,
};
use chronik_protocol::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use chronik_protocol::messages::init_producer_id::InitProducerIdResponse;
use chronik_protocol::messages::list_offsets::{
    ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use chronik_protocol::messages::metadata::{
    MetadataRequest, MetadataResponse, MetadataResponseBroker, MetadataResponsePartition,
    MetadataResponseTopic,
};
use chronik_protocol::messages::offset_fetch::OffsetFetchResponse;
use chronik_protocol::messages::produce::{
    PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceResponse,
};
use chronik_protocol::messages::share_group_describe::ShareGroupDescribeResponse;
use chronik_protocol::{ApiKey, Decode, Encode, Reader, RequestHeader, Str, response_frame};
use chronik_records::{BatchBuilder, BatchOptions, set_position};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// The broker's records, and the faults to inject.
#[derive(Default)]
struct FakeBroker {
    port: u16,
    /// The batches of the only partition, each with its end offset.
    log: Vec<(i64, Bytes)>,
    /// Error codes for the next Produce, Fetch, OffsetFetch and share group responses.
    rejections: Vec<ErrorCode>,
    /// Error codes for the next FindCoordinator responses.
    lost_coordinator: Vec<ErrorCode>,
    /// How many more times a dead broker is reported as the leader.
    gone: usize,
    /// Supports only version 0 of ApiVersions.
    old: bool,
    /// Closes the connection after each Produce response.
    hangs_up: bool,
    /// Closes the connection instead of responding to Metadata.
    is_joining: bool,
    /// How many more Metadata requests are held for a while, before their connection is closed.
    held: usize,
    /// The next request for each of these closes its connection.
    lost: Vec<ApiKey>,
    /// The error code of offset lookups by time.
    time_lookup_error: i16,
}

type Shared = Arc<Mutex<FakeBroker>>;

async fn start(state: FakeBroker) -> (Shared, ClientOptions) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let shared = Arc::new(Mutex::new(FakeBroker { port, ..state }));
    let served = Arc::clone(&shared);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream, Arc::clone(&served)));
        }
    });
    (shared, options(&format!("127.0.0.1:{port}")))
}

fn options(bootstrap: &str) -> ClientOptions {
    ClientOptions {
        bootstrap: bootstrap.to_owned(),
        connect_timeout: Duration::from_secs(2),
        request_timeout: Duration::from_secs(2),
        ..ClientOptions::default()
    }
}

async fn serve(mut stream: TcpStream, state: Shared) {
    while let Ok(length) = stream.read_i32().await {
        let mut frame = vec![0; length as usize];
        stream.read_exact(&mut frame).await.unwrap();
        let is_metadata = frame.starts_with(&ApiKey::Metadata.code().to_be_bytes());
        if is_metadata && state.lock().unwrap().is_joining {
            return;
        }
        if is_metadata && state.lock().unwrap().held > 0 {
            state.lock().unwrap().held -= 1;
            return tokio::time::sleep(Duration::from_millis(1_100)).await;
        }
        let is_lost = |key: &mut ApiKey| frame.starts_with(&key.code().to_be_bytes());
        if state.lock().unwrap().lost.pop_if(is_lost).is_some() {
            return;
        }
        let is_last =
            state.lock().unwrap().hangs_up && frame.starts_with(&ApiKey::Produce.code().to_be_bytes());
        let reply = reply(Bytes::from(frame), &mut state.lock().unwrap());
        for chunk in reply {
            let Chunk::Bytes(bytes) = chunk else { unreachable!() };
            stream.write_all(&bytes).await.unwrap();
        }
        if is_last {
            return;
        }
    }
}

fn reply(frame: Bytes, state: &mut FakeBroker) -> Vec<Chunk> {
    let mut reader = Reader::new(frame);
    let header = RequestHeader::decode(&mut reader).unwrap();
    let key = header.key().unwrap();
    let version = header.api_version;
    let frame = |version: i16, body: &dyn Fn(&mut chronik_protocol::Writer)| {
        struct Body<'a>(&'a dyn Fn(&mut chronik_protocol::Writer));
        impl Encode for Body<'_> {
            fn encode(&self, writer: &mut chronik_protocol::Writer, _: i16) {
                (self.0)(writer);
            }
        }
        response_frame(key, version, header.correlation_id, &Body(body))
    };
    match key {
        ApiKey::ApiVersions if state.old && version > 0 => {
            let error_code = ErrorCode::UnsupportedVersion.code();
            let response = ApiVersionsResponse { error_code, ..Default::default() };
            frame(0, &|w| response.encode(w, 0))
        }
        ApiKey::ApiVersions => {
            let keys = [
                (0, 12),
                (1, 12),
                (2, 11),
                (3, 13),
                (9, 7),
                (10, 5),
                (12, 4),
                (18, 4),
                (22, 4),
                (42, 2),
                (65, 0),
                (77, 1),
                (91, 0),
            ];
            let api_keys = keys
                .map(|(api_key, max_version)| ApiVersion { api_key, min_version: 0, max_version })
                .to_vec();
            let response = ApiVersionsResponse { api_keys, ..Default::default() };
            frame(version, &|w| response.encode(w, version))
        }
        ApiKey::DeleteGroups => {
            let error_code = state.rejections.pop().map_or(0, ErrorCode::code);
            let mut response =
                DeleteGroupsResponse { results: vec![Default::default()], ..Default::default() };
            response.results[0].error_code = error_code;
            frame(version, &|w| response.encode(w, version))
        }
        ApiKey::DescribeTransactions => {
            let error_code = state.rejections.pop().map_or(0, ErrorCode::code);
            let mut response = DescribeTransactionsResponse {
                transaction_states: vec![Default::default()],
                ..Default::default()
            };
            response.transaction_states[0].error_code = error_code;
            frame(version, &|w| response.encode(w, version))
        }
        ApiKey::Metadata => {
            let request = MetadataRequest::decode(&mut reader, version).unwrap();
            let names = request.topics.unwrap_or_default().into_iter().filter_map(|topic| topic.name);
            let names: Vec<Str> = names.collect();
            let leader_id = if state.gone > 0 && !names.is_empty() { 2 } else { 1 };
            state.gone -= usize::from(leader_id == 2);
            let topic = |name: Str| {
                let known = name == "t";
                let partition = MetadataResponsePartition { leader_id, ..Default::default() };
                MetadataResponseTopic {
                    error_code: if known { 0 } else { ErrorCode::UnknownTopicOrPartition.code() },
                    name: Some(name),
                    partitions: if known { vec![partition] } else { Vec::new() },
                    ..Default::default()
                }
            };
            // Nothing listens on port 1.
            let broker = |(node_id, port)| MetadataResponseBroker {
                node_id,
                host: Str::from("127.0.0.1"),
                port,
                ..Default::default()
            };
            let response = MetadataResponse {
                brokers: [(1, i32::from(state.port)), (2, 1)].map(broker).to_vec(),
                controller_id: 1,
                topics: names.into_iter().map(topic).collect(),
                ..Default::default()
            };
            frame(version, &|w| response.encode(w, version))
        }
        ApiKey::OffsetFetch => {
            let error_code = state.rejections.pop().map_or(0, ErrorCode::code);
            let response = OffsetFetchResponse { error_code, ..Default::default() };
            frame(version, &|w| response.encode(w, version))
        }
        ApiKey::Produce => {
            let request = ProduceRequest::decode(&mut reader, version).unwrap();
            let records = request.topic_data[0].partition_data[0].records.clone().unwrap();
            let refused = state.rejections.pop();
            let base_offset = state.log.last().map_or(0, |(next, _)| *next);
            if refused.is_none() {
                let mut batch = records.to_vec();
                set_position(&mut batch, base_offset, 0);
                let count = chronik_records::BatchHeader::parse(&batch).unwrap().record_count;
                state.log.push((base_offset + i64::from(count), Bytes::from(batch)));
            }
            let partition = PartitionProduceResponse {
                error_code: refused.map_or(0, ErrorCode::code),
                base_offset,
                ..Default::default()
            };
            let topic = TopicProduceResponse {
                name: Str::from("t"),
                partition_responses: vec![partition],
                ..Default::default()
            };
            let response = ProduceResponse { responses: vec![topic], ..Default::default() };
            frame(version, &|w| response.encode(w, version))
        }
        ApiKey::ShareGroupDescribe => {
            let mut response = ShareGroupDescribeResponse::default();
            response.groups.resize_with(1, Default::default);
            response.groups[0].error_code = state.rejections.pop().map_or(0, ErrorCode::code);
            frame(version, &|w| response.encode(w, version))
        }
        ApiKey::AlterShareGroupOffsets => {
            let error_code = state.rejections.pop().map_or(0, ErrorCode::code);
            let response = AlterShareGroupOffsetsResponse { error_code, ..Default::default() };
            frame(version, &|w| response.encode(w, version))
        }
        ApiKey::Fetch => {
            let request = FetchRequest::decode(&mut reader, version).unwrap();
            let offset = request.topics[0].partitions[0].fetch_offset;
            let batches: Vec<Chunk> = state
                .log
                .iter()
                .filter(|(next, _)| *next > offset)
                .map(|(_, b)| Chunk::Bytes(b.clone()))
                .collect();
            let partition = PartitionData {
                error_code: state.rejections.pop().map_or(0, ErrorCode::code),
                high_watermark: state.log.last().map_or(0, |(next, _)| *next),
                records: Some(batches),
                ..Default::default()
            };
            let topic = FetchableTopicResponse {
                topic: Str::from("t"),
                partitions: vec![partition],
                ..Default::default()
            };
            let response = FetchResponse { responses: vec![topic], ..Default::default() };
            frame(version, &|w| response.encode(w, version))
        }
        ApiKey::ListOffsets => {
            let request = ListOffsetsRequest::decode(&mut reader, version).unwrap();
            assert_eq!(request.replica_id, -1);
            let end = state.log.last().map_or(0, |(next, _)| *next);
            let offset = match request.topics[0].partitions[0].timestamp {
                LATEST => end,
                EARLIEST => 0,
                _ => -1,
            };
            let error_code = if offset < 0 { state.time_lookup_error } else { 0 };
            let partition = ListOffsetsPartitionResponse { offset, error_code, ..Default::default() };
            let topic = ListOffsetsTopicResponse { name: Str::from("t"), partitions: vec![partition] };
            let response = ListOffsetsResponse { topics: vec![topic], ..Default::default() };
            frame(version, &|w| response.encode(w, version))
        }
        ApiKey::FindCoordinator => {
            let request = FindCoordinatorRequest::decode(&mut reader, version).unwrap();
            assert_eq!(request.coordinator_keys, [Str::from("g")]);
            let coordinator = Coordinator {
                key: Str::from("g"),
                node_id: 1,
                host: Str::from("127.0.0.1"),
                port: i32::from(state.port),
                error_code: state.lost_coordinator.pop().map_or(0, ErrorCode::code),
                error_message: None,
            };
            let response = FindCoordinatorResponse { coordinators: vec![coordinator], ..Default::default() };
            frame(version, &|w| response.encode(w, version))
        }
        ApiKey::InitProducerId => {
            let response = InitProducerIdResponse { producer_id: 7, producer_epoch: 0, ..Default::default() };
            frame(version, &|w| response.encode(w, version))
        }
        ApiKey::Heartbeat => {
            let response = HeartbeatResponse { error_code: 25, ..Default::default() };
            frame(version, &|w| response.encode(w, version))
        }
        other => panic!("unexpected request {other}"),
    }
}

fn batch(values: &[&str]) -> Bytes {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    for value in values {
        batch.append(1, None, Some(value.as_bytes()), &[]).unwrap();
    }
    batch.finish().unwrap()
}

#[tokio::test]
async fn records_round_trip() {
    let rejections = vec![ErrorCode::NotLeaderOrFollower];
    let (_, options) = start(FakeBroker { rejections, ..FakeBroker::default() }).await;
    let client = Client::connect(options).await.unwrap();
    let limit = Duration::from_secs(2);
    assert_eq!(client.produce("t", 0, batch(&["a", "b"]), -1, limit).await.unwrap().base_offset, Some(0));
    assert_eq!(client.produce("t", 0, batch(&["c"]), 1, limit).await.unwrap().base_offset, Some(2));
    assert_eq!(client.offset_at("t", 0, LATEST).await.unwrap(), Some(3));
    assert_eq!(client.offset_at("t", 0, EARLIEST).await.unwrap(), Some(0));
    assert_eq!(client.offset_at("t", 0, 1).await.unwrap(), None);

    // Starts within the first batch. The visitor stops after one record, and continues there.
    let mut reader = client.read("t", BTreeMap::from([(0, 1)]), ReadOptions::default());
    let mut seen = Vec::new();
    let note = |seen: &mut Vec<(i64, Vec<u8>)>, record: &chronik_records::Record<'_>| {
        seen.push((record.offset, record.value.unwrap().to_vec()));
    };
    let count = reader.poll(|_, record| {
        note(&mut seen, record);
        false
    });
    assert_eq!(count.await.unwrap(), 1);
    assert!(!reader.is_at_end());
    let count = reader.poll(|_, record| {
        note(&mut seen, record);
        true
    });
    assert_eq!(count.await.unwrap(), 1);
    assert_eq!(seen, [(1, b"b".to_vec()), (2, b"c".to_vec())]);
    assert!(reader.is_at_end());
    assert_eq!(reader.positions(), &BTreeMap::from([(0, 3)]));
}

#[tokio::test]
async fn a_connection_closed_by_the_broker_is_not_reused() {
    let (state, options) = start(FakeBroker { hangs_up: true, ..FakeBroker::default() }).await;
    let client = Client::connect(options).await.unwrap();
    for offset in 0..3 {
        let appended = client.produce("t", 0, batch(&["a"]), -1, Duration::from_secs(2)).await.unwrap();
        assert_eq!(appended.base_offset, Some(offset));
        // Wait until the close has arrived.
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(state.lock().unwrap().log.len(), 3);
}

#[tokio::test]
async fn bootstrap_servers_that_are_still_joining_are_skipped() {
    let mut servers = Vec::new();
    for is_joining in [true, true, false] {
        servers.push(start(FakeBroker { is_joining, ..FakeBroker::default() }).await.1.bootstrap);
    }
    let client = Client::connect(options(&servers.join(","))).await.unwrap();
    assert_eq!(client.topic("t", false).await.unwrap().partitions.len(), 1);

    let client = Client::connect(options(&servers[..2].join(","))).await.unwrap();
    let error = client.topic("t", false).await.unwrap_err().to_string();
    assert!(error.contains("still be joining its cluster"), "{error}");
}

#[tokio::test]
async fn the_only_bootstrap_server_is_waited_for_while_it_joins() {
    let (_, options) = start(FakeBroker { held: 2, ..FakeBroker::default() }).await;
    let options = ClientOptions { request_timeout: Duration::from_secs(60), ..options };
    let client = Client::connect(options).await.unwrap();
    assert_eq!(client.topic("t", false).await.unwrap().partitions.len(), 1);
}

#[tokio::test]
async fn deletions_and_transactions_wait_for_a_starting_coordinator() {
    let (state, options) = start(FakeBroker::default()).await;
    let client = Client::connect(options).await.unwrap();
    let starting = || vec![ErrorCode::CoordinatorLoadInProgress, ErrorCode::NotCoordinator];
    state.lock().unwrap().rejections = starting();
    client.delete_group("g").await.unwrap();
    state.lock().unwrap().rejections = starting();
    client.describe_transaction("g").await.unwrap();

    state.lock().unwrap().rejections = vec![ErrorCode::NonEmptyGroup];
    assert_eq!(client.delete_group("g").await.unwrap_err().code(), Some(ErrorCode::NonEmptyGroup));
}

#[tokio::test]
async fn a_leader_that_died_a_moment_ago_is_soon_replaced() {
    let (state, options) = start(FakeBroker { gone: 3, ..FakeBroker::default() }).await;
    let client = Client::connect(options).await.unwrap();
    let limit = Duration::from_secs(2);
    assert_eq!(client.produce("t", 0, batch(&["a"]), -1, limit).await.unwrap().base_offset, Some(0));
    client.forget_topic("t");
    state.lock().unwrap().gone = usize::MAX;
    let error = client.produce("t", 0, batch(&["a"]), -1, limit).await.unwrap_err();
    assert!(matches!(error, ClientError::BrokerUnreachable { id: 2, .. }), "{error}");
}

#[tokio::test]
async fn a_broker_that_knows_only_the_first_version_is_understood() {
    let (_, options) = start(FakeBroker { old: true, ..FakeBroker::default() }).await;
    let client = Client::connect(options).await.unwrap();
    assert_eq!(client.topic("t", false).await.unwrap().partitions.len(), 1);
}

#[tokio::test]
async fn the_coordinator_is_waited_for() {
    let lost_coordinator = vec![ErrorCode::CoordinatorLoadInProgress, ErrorCode::CoordinatorNotAvailable];
    let (_, options) = start(FakeBroker { lost_coordinator, ..FakeBroker::default() }).await;
    let client = Client::connect(options).await.unwrap();
    let request = HeartbeatRequest { group_id: Str::from("g"), ..Default::default() };
    assert_eq!(client.send(To::Group("g"), &request).await.unwrap().error_code, 25);
}

#[tokio::test]
async fn an_offset_reset_waits_for_a_starting_coordinator() {
    let rejections =
        vec![ErrorCode::NotCoordinator, ErrorCode::GroupIdNotFound, ErrorCode::CoordinatorNotAvailable];
    let (broker, options) = start(FakeBroker { rejections, ..FakeBroker::default() }).await;
    let client = Client::connect(options).await.unwrap();
    let positions = client.group_positions("g", true).await.unwrap();
    client.reset_offsets(&positions, &[]).await.unwrap();
    assert!(broker.lock().unwrap().rejections.is_empty());
}

#[tokio::test]
async fn errors_name_the_subject_and_the_cause() {
    let rejections = vec![ErrorCode::MessageTooLarge];
    let (_, options) = start(FakeBroker { rejections, ..FakeBroker::default() }).await;
    let client = Client::connect(options.clone()).await.unwrap();
    let error = client.produce("t", 0, batch(&["a"]), 1, Duration::from_secs(1)).await.unwrap_err();
    assert_eq!(error.to_string(), "t-0: MESSAGE_TOO_LARGE");
    let error = client.produce("t", 7, batch(&["a"]), 1, Duration::from_secs(1)).await.unwrap_err();
    assert_eq!(error.to_string(), "t-7: UNKNOWN_TOPIC_OR_PARTITION (the topic has 1 partitions)");
    let error = client.topic("none", false).await.unwrap_err();
    assert_eq!(error.to_string(), "topic none: UNKNOWN_TOPIC_OR_PARTITION");
    let error = client.send(To::Any, &CreateTopicsRequest::default()).await.unwrap_err();
    let expected =
        format!("{} does not support CreateTopics in versions 2 to 7; it supports none", options.bootstrap);
    assert_eq!(error.to_string(), expected);
}

#[tokio::test]
async fn unreachable_addresses_are_named() {
    let free = chronik_node_launcher::free_address().unwrap();
    let other = chronik_node_launcher::free_address().unwrap();
    let error = Client::connect(options(&format!("{free},{other}"))).await.err().unwrap();
    let text = error.to_string();
    assert!(matches!(error, ClientError::NoBootstrap(_)), "{text}");
    assert!(text.contains(&free) && text.contains(&format!("{other}: ")), "{text}");
}

#[tokio::test]
async fn a_web_server_is_recognized() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.unwrap();
        std::future::pending::<()>().await;
    });
    let error = Client::connect(options(&address.to_string())).await.err().unwrap().to_string();
    assert!(error.contains("is not in the Kafka protocol: received HTTP"), "{error}");
}

#[tokio::test]
async fn a_silent_broker_times_out() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let options =
        ClientOptions { connect_timeout: Duration::from_millis(50), ..options(&address.to_string()) };
    let error = Client::connect(options).await.err().unwrap().to_string();
    assert!(error.contains("timed out after 50ms"), "{error}");
}

#[test]
fn keys_spread() {
    let mut hit = [0; 6];
    for key in 0..600u32 {
        hit[partition_for_key(&key.to_be_bytes(), 6) as usize] += 1;
    }
    assert!(hit.iter().all(|&count| count > 50), "{hit:?}");
}

#[tokio::test]
async fn a_failed_time_lookup_is_not_the_end() {
    let (state, options) = start(FakeBroker { log: vec![(1, batch(&["a"]))], ..FakeBroker::default() }).await;
    let client = Client::connect(options).await.unwrap();
    let (partitions, committed) = ([("t".to_owned(), 0)], BTreeMap::new());
    let plan = || client.plan_moves(&partitions, &committed, chronik_client::MoveTo::Time(5));
    assert_eq!(plan().await.unwrap()[0].after, 1);
    state.lock().unwrap().time_lookup_error = ErrorCode::UnknownServerError.code();
    assert_eq!(plan().await.unwrap_err().code(), Some(ErrorCode::UnknownServerError));
}

#[tokio::test]
async fn an_offset_fetch_waits_for_its_coordinator() {
    let rejections = vec![
        ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::NotCoordinator,
        ErrorCode::CoordinatorNotAvailable,
    ];
    let (broker, options) = start(FakeBroker { rejections, ..FakeBroker::default() }).await;
    let client = Client::connect(options).await.unwrap();
    assert!(client.committed_offsets("g").await.unwrap().is_empty());
    broker.lock().unwrap().rejections.push(ErrorCode::GroupAuthorizationFailed);
    assert_eq!(
        client.committed_offsets("g").await.unwrap_err().code(),
        Some(ErrorCode::GroupAuthorizationFailed)
    );
}

#[tokio::test]
async fn a_reader_waits_for_a_new_leaders_high_watermark() {
    let (log, rejections) = (vec![(1, batch(&["a"]))], vec![ErrorCode::OffsetNotAvailable]);
    let (_, options) = start(FakeBroker { log, rejections, ..FakeBroker::default() }).await;
    let client = Client::connect(options).await.unwrap();
    let mut reader = client.read("t", BTreeMap::from([(0, 0)]), ReadOptions::default());
    for expected in [0, 1] {
        assert_eq!(reader.poll(|_, _| true).await.unwrap(), expected);
    }
}

#[tokio::test]
async fn only_a_harmless_request_is_repeated_after_a_broken_connection() {
    let lost = vec![ApiKey::Produce, ApiKey::OffsetFetch, ApiKey::ListOffsets, ApiKey::InitProducerId];
    let (broker, options) = start(FakeBroker { lost, ..FakeBroker::default() }).await;
    let client = Client::connect(options).await.unwrap();
    assert_eq!(client.producer_id().await.unwrap(), (7, 0));
    assert_eq!(client.offset_at("t", 0, LATEST).await.unwrap(), Some(0));
    assert!(client.committed_offsets("g").await.unwrap().is_empty());
    let produced = client.produce("t", 0, batch(&["a"]), -1, Duration::from_secs(2)).await;
    assert!(matches!(produced, Err(ClientError::Io { .. })), "{produced:?}");
    assert!(broker.lock().unwrap().log.is_empty());
}

#[tokio::test]
async fn a_change_without_a_response_may_have_taken_effect() {
    let lost = vec![ApiKey::OffsetFetch, ApiKey::OffsetFetch, ApiKey::DeleteGroups];
    let (_, options) = start(FakeBroker { lost, ..FakeBroker::default() }).await;
    let client = Client::connect(options).await.unwrap();
    let error = client.delete_group("g").await.unwrap_err().to_string();
    assert!(error.ends_with("without responding; the request may have taken effect"), "{error}");
    let error = client.committed_offsets("g").await.unwrap_err().to_string();
    assert!(!error.contains("effect"), "{error}");
}
