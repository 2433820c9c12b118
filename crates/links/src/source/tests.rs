//! Tests the client against a fake source with the versions of Kafka 2.1 and of Kafka 4.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_base::{BoxFuture, ErrorCode, KafkaApi, NodeId, TopicPartition, Uuid};
use chronik_client::metadata_request;
use chronik_protocol::messages::{
    api_versions, consumer_group_describe, describe_configs, describe_groups, find_coordinator, list_groups,
    list_offsets, metadata, offset_fetch, offset_for_leader_epoch,
};
use chronik_protocol::{ApiKey, Decode, Encode, Reader, RequestHeader, ResponseHeader, Str, Writer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::{OffsetBound, Source, SourceConfigOrigin, SourceConnector, SourceEpochEnd, SourceErrorKind};

/// API keys with their highest versions.
type Release = &'static [(i16, i16)];

const KAFKA_2_0: Release = &[(3, 6)];
const KAFKA_2_1: Release = &[(2, 4), (3, 7), (9, 5), (10, 2), (15, 2), (16, 2), (23, 2), (32, 2)];
const KAFKA_4: Release = &[(2, 11), (3, 13), (9, 10), (10, 6), (15, 6), (16, 5), (23, 4), (32, 4), (69, 1)];

/// Brokers 0 and 1 lead the even and odd partitions of the topic `t`. Broker 0 coordinates all groups.
struct FakeState {
    release: Release,
    cluster_id: &'static str,
    partitions: Vec<i32>,
    down: Option<NodeId>,
    requests: Vec<ApiKey>,
}

struct FakeSource(Mutex<FakeState>);

impl FakeSource {
    fn count(&self, key: ApiKey) -> usize {
        self.0.lock().requests.iter().filter(|one| **one == key).count()
    }
}

impl KafkaApi for FakeSource {
    fn send_request(
        &self,
        node: Option<NodeId>,
        request: Bytes,
        _: Duration,
    ) -> BoxFuture<Result<Bytes, String>> {
        let mut state = self.0.lock();
        let is_down = node.is_some() && node == state.down;
        Box::pin(std::future::ready(if is_down {
            Err("down".to_owned())
        } else {
            Ok(state.respond(request))
        }))
    }
}

fn decode<T: Decode>(mut reader: Reader, version: i16) -> T {
    T::decode(&mut reader, version).unwrap()
}

impl FakeState {
    fn respond(&mut self, request: Bytes) -> Bytes {
        let mut reader = Reader::new(request);
        let header = RequestHeader::decode(&mut reader).unwrap();
        let (key, version) = (header.key().unwrap(), header.api_version);
        self.requests.push(key);
        let body: Box<dyn Encode> = match key {
            ApiKey::ApiVersions => Box::new(self.versions()),
            ApiKey::Metadata => Box::new(self.metadata(decode(reader, version))),
            ApiKey::ListOffsets => Box::new(offsets(decode(reader, version))),
            ApiKey::OffsetForLeaderEpoch => Box::new(epoch_end(decode(reader, version))),
            ApiKey::DescribeConfigs => Box::new(configs(decode(reader, version))),
            ApiKey::FindCoordinator => Box::new(coordinators(decode(reader, version))),
            ApiKey::OffsetFetch => Box::new(commits(decode(reader, version))),
            ApiKey::ListGroups => Box::new(listed_group()),
            ApiKey::DescribeGroups => Box::new(dead_group()),
            _ => Box::new(consumer_group()),
        };
        let mut writer = Writer::new();
        let header = ResponseHeader { correlation_id: header.correlation_id };
        header.encode(&mut writer, ResponseHeader::version(key, version));
        body.encode(&mut writer, version);
        writer.into_bytes().unwrap()
    }

    fn versions(&self) -> api_versions::ApiVersionsResponse {
        use api_versions::*;
        let keys = self.release.iter().map(|&(api_key, max_version)| ApiVersion {
            api_key,
            min_version: 0,
            max_version,
        });
        ApiVersionsResponse { api_keys: keys.collect(), ..Default::default() }
    }

    fn metadata(&self, request: metadata::MetadataRequest) -> metadata::MetadataResponse {
        use metadata::*;
        assert!(!request.allow_auto_topic_creation);
        let partitions = self.partitions.iter().map(|&partition_index| MetadataResponsePartition {
            partition_index,
            leader_id: partition_index % 2,
            leader_epoch: 7,
            ..Default::default()
        });
        let (name, partitions) = (Some(Str::from("t")), partitions.collect());
        let broker = |node_id| MetadataResponseBroker {
            node_id,
            host: "broker".into(),
            port: 1 + node_id,
            rack: None,
        };
        MetadataResponse {
            brokers: vec![broker(0), broker(1)],
            cluster_id: Some(self.cluster_id.into()),
            topics: vec![MetadataResponseTopic {
                name,
                topic_id: Uuid([1; 16]),
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        }
    }
}

/// Responds with partition 9999 instead of partition 2.
fn offsets(request: list_offsets::ListOffsetsRequest) -> list_offsets::ListOffsetsResponse {
    use list_offsets::*;
    let partitions = request.topics[0].partitions.iter().map(|one| ListOffsetsPartitionResponse {
        partition_index: if one.partition_index == 2 { 9999 } else { one.partition_index },
        offset: match (one.timestamp, request.isolation_level) {
            (-2, _) => 10,
            (_, 1) => 20,
            _ => 30,
        },
        ..Default::default()
    });
    let topics = vec![ListOffsetsTopicResponse { name: "t".into(), partitions: partitions.collect() }];
    ListOffsetsResponse { topics, ..Default::default() }
}

fn epoch_end(
    request: offset_for_leader_epoch::OffsetForLeaderEpochRequest,
) -> offset_for_leader_epoch::OffsetForLeaderEpochResponse {
    use offset_for_leader_epoch::*;
    let leader_epoch = request.topics[0].partitions[0].leader_epoch;
    let partitions = vec![EpochEndOffset { leader_epoch, end_offset: 15, ..Default::default() }];
    let topics = vec![OffsetForLeaderTopicResult { topic: "t".into(), partitions }];
    OffsetForLeaderEpochResponse { topics, ..Default::default() }
}

fn configs(request: describe_configs::DescribeConfigsRequest) -> describe_configs::DescribeConfigsResponse {
    use describe_configs::*;
    let (name, value) = (Str::from("retention.ms"), Some(Str::from("5")));
    let config = DescribeConfigsResourceResult { name, value, config_source: 4, ..Default::default() };
    let results = request.resources.into_iter().map(|one| DescribeConfigsResult {
        error_code: if one.resource_name == "t" { 0 } else { ErrorCode::TopicAuthorizationFailed.code() },
        resource_name: one.resource_name,
        configs: vec![config.clone()],
        ..Default::default()
    });
    DescribeConfigsResponse { results: results.collect(), ..Default::default() }
}

fn coordinators(
    request: find_coordinator::FindCoordinatorRequest,
) -> find_coordinator::FindCoordinatorResponse {
    use find_coordinator::*;
    let found = request.coordinator_keys.into_iter().map(|key| Coordinator { key, ..Default::default() });
    FindCoordinatorResponse { coordinators: found.collect(), ..Default::default() }
}

fn commits(request: offset_fetch::OffsetFetchRequest) -> offset_fetch::OffsetFetchResponse {
    use offset_fetch::*;
    let rows = [(0, 12), (1, -1)];
    let single = rows.map(|(partition_index, committed_offset)| OffsetFetchResponsePartition {
        partition_index,
        committed_offset,
        ..Default::default()
    });
    let batched = rows.map(|(partition_index, committed_offset)| OffsetFetchResponsePartitions {
        partition_index,
        committed_offset,
        ..Default::default()
    });
    let topic =
        OffsetFetchResponseTopics { name: "t".into(), partitions: batched.to_vec(), ..Default::default() };
    let groups = request.groups.into_iter().map(|one| OffsetFetchResponseGroup {
        group_id: one.group_id,
        topics: vec![topic.clone()],
        error_code: 0,
    });
    let topics = vec![OffsetFetchResponseTopic { name: "t".into(), partitions: single.to_vec() }];
    OffsetFetchResponse { topics, groups: groups.collect(), ..Default::default() }
}

fn listed_group() -> list_groups::ListGroupsResponse {
    let group = list_groups::ListedGroup { group_id: "g".into(), ..Default::default() };
    list_groups::ListGroupsResponse { groups: vec![group], ..Default::default() }
}

fn dead_group() -> describe_groups::DescribeGroupsResponse {
    use describe_groups::*;
    let group = DescribedGroup { group_id: "g".into(), group_state: "Dead".into(), ..Default::default() };
    DescribeGroupsResponse { groups: vec![group], ..Default::default() }
}

fn consumer_group() -> consumer_group_describe::ConsumerGroupDescribeResponse {
    use consumer_group_describe::*;
    let members = vec![Member {
        client_id: "a\n".into(),
        subscribed_topic_names: vec!["t".into()],
        ..Default::default()
    }];
    let group =
        DescribedGroup { group_id: "g".into(), group_state: "Stable".into(), members, ..Default::default() };
    ConsumerGroupDescribeResponse { groups: vec![group], ..Default::default() }
}

/// The first bootstrap server is always down.
fn start(release: Release, cluster_id: Option<&str>) -> (Arc<FakeSource>, Source) {
    let state =
        FakeState { release, cluster_id: "old", partitions: vec![2, 1, 0], down: None, requests: Vec::new() };
    let fake = Arc::new(FakeSource(Mutex::new(state)));
    let api: Arc<dyn KafkaApi> = fake.clone();
    let connector = SourceConnector::within(move |address| (address == "up:1").then(|| Arc::clone(&api)));
    (fake, connector.source("test", "down:1,up:1", [], cluster_id).unwrap())
}

fn partition(index: i32) -> TopicPartition {
    TopicPartition::new("t", index)
}

#[tokio::test]
async fn old_and_new_sources_describe_their_topics() {
    for (release, has_id, current_epoch) in [(KAFKA_2_1, false, -1), (KAFKA_4, true, 7)] {
        let (_, source) = start(release, None);
        let known = source.metadata(None).await.unwrap();
        assert_eq!(known.topics["t"].as_ref().unwrap().id != Uuid::ZERO, has_id);
        let second = known.partition("t", 1).unwrap();
        assert_eq!(
            (second.leader, second.leader_epoch, second.current_leader_epoch),
            (Some(1), 7, current_epoch)
        );
        for (bound, offset) in [(OffsetBound::Start, 10), (OffsetBound::Stable, 20), (OffsetBound::End, 30)] {
            assert_eq!(source.offsets(&known, &[partition(0)], bound).await[&partition(0)], Ok(offset));
        }
        let ends = source.epoch_ends(&known, &[(partition(0), 3)]).await;
        assert_eq!(ends[&partition(0)], Ok(SourceEpochEnd { leader_epoch: 3, end_offset: 15 }));
        let configs = source.topic_configs(&["t", "private"]).await;
        assert_eq!(configs["t"].as_ref().unwrap()["retention.ms"].origin, SourceConfigOrigin::Broker);
        assert_eq!(
            configs["private"].as_ref().unwrap_err().code(),
            Some(ErrorCode::TopicAuthorizationFailed)
        );
    }
}

#[tokio::test]
async fn exactly_the_requested_items_get_a_result() {
    let (fake, source) = start(KAFKA_4, None);
    let known = source.metadata(None).await.unwrap();
    fake.0.lock().down = Some(1);
    let found = source.offsets(&known, &[0, 1, 2, 3].map(partition), OffsetBound::End).await;
    let found: Vec<_> = found.into_values().map(|result| result.map_err(|error| error.kind())).collect();
    let unknown = SourceErrorKind::Rejected(ErrorCode::UnknownTopicOrPartition.code());
    assert_eq!(
        found,
        [Ok(30), Err(SourceErrorKind::Unreachable), Err(SourceErrorKind::InvalidResponse), Err(unknown)]
    );
}

#[tokio::test]
async fn a_topic_with_missing_partitions_is_not_described() {
    let (fake, source) = start(KAFKA_4, None);
    for partitions in [vec![], vec![0, 0], vec![0, i32::MAX]] {
        fake.0.lock().partitions = partitions;
        let known = source.metadata(None).await.unwrap();
        assert_eq!(known.partition("t", 0).unwrap_err().code(), Some(ErrorCode::LeaderNotAvailable));
    }
}

#[tokio::test]
async fn every_connection_checks_the_cluster_id() {
    let (_, source) = start(KAFKA_4, Some("other"));
    assert_eq!(source.acls().await.unwrap_err().kind(), SourceErrorKind::DifferentCluster);

    let (fake, source) = start(KAFKA_4, None);
    source.connect(1).await.unwrap();
    fake.0.lock().cluster_id = "new";
    assert_eq!(source.connect(1).await.unwrap_err().kind(), SourceErrorKind::DifferentCluster);
    assert_eq!(source.metadata(None).await.unwrap_err().kind(), SourceErrorKind::DifferentCluster);
}

#[tokio::test]
async fn a_failed_connection_sends_nothing_more() {
    let (fake, source) = start(KAFKA_4, None);
    let mut connection = source.connect(1).await.unwrap();
    for (down, kind) in [(Some(1), SourceErrorKind::Interrupted), (None, SourceErrorKind::Unreachable)] {
        fake.0.lock().down = down;
        let result = connection.call(0, Duration::ZERO, |_| list_groups::ListGroupsRequest::default()).await;
        assert_eq!((result.unwrap_err().kind(), connection.is_usable()), (kind, false));
    }
}

#[tokio::test]
async fn missing_apis_and_older_sources_are_unsupported() {
    for release in [KAFKA_2_0, KAFKA_2_1] {
        let error = start(release, None).1.quotas().await.unwrap_err();
        assert_eq!(error.kind(), SourceErrorKind::Unsupported);
        assert_eq!(error.to_string().contains("Kafka 2.1 or later"), release == KAFKA_2_0);
    }
}

#[tokio::test]
async fn groups_are_batched_if_the_source_can() {
    for (release, requests) in [(KAFKA_2_1, 2), (KAFKA_4, 1)] {
        let (fake, source) = start(release, None);
        for _ in 0..2 {
            let found = source.committed_offsets(&["g", "h"], true).await;
            let commits = found["h"].as_ref().unwrap();
            assert_eq!((commits.len(), commits[&partition(0)].as_ref().unwrap().offset), (1, 12));
        }
        let counts =
            [ApiKey::FindCoordinator, ApiKey::OffsetFetch, ApiKey::ApiVersions].map(|key| fake.count(key));
        assert_eq!(counts, [requests, 2 * requests, 2]);
    }
}

#[tokio::test]
async fn a_group_of_the_consumer_protocol_is_not_dead() {
    let (_, source) = start(KAFKA_4, None);
    let group = source.describe_groups(&["g"]).await.remove("g").unwrap().unwrap();
    assert_eq!((&*group.state, &*group.members[0].client_id), ("Stable", r"a\n"));
    assert!(group.topics.contains("t"));
    let (_, source) = start(KAFKA_2_1, None);
    assert_eq!(source.describe_groups(&["g"]).await["g"].as_ref().unwrap().state, "Dead");
}

#[tokio::test]
async fn a_partial_list_of_groups_says_so() {
    let (fake, source) = start(KAFKA_4, None);
    fake.0.lock().down = Some(1);
    let list = source.list_groups().await.unwrap();
    assert_eq!((list.groups.len(), list.failures.len()), (1, 1));
}

#[test]
fn invalid_settings_are_not_quoted() {
    for (servers, name) in [("a:hunter2@up:1", "sasl.password"), ("up:1", "ssl.ca.location")] {
        let properties = [(name.to_owned(), "hunter2".to_owned())];
        let error = SourceConnector::within(|_| None).source("test", servers, properties, None).unwrap_err();
        assert!(
            error.kind() == SourceErrorKind::Settings && !error.to_string().contains("hunter2"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn a_broker_describes_its_topics_on_a_given_connection() {
    let (fake, source) = start(KAFKA_4, None);
    let mut connection = source.connect(1).await.unwrap();
    let known = source.metadata_from(&mut connection, &["t", "deleted"]).await.unwrap();
    assert_eq!(
        (known.topics["t"].as_ref().unwrap().id, known.topics["deleted"].is_err()),
        (Uuid([1; 16]), true)
    );
    fake.0.lock().cluster_id = "new";
    let error = source.metadata_from(&mut connection, &["t"]).await.unwrap_err();
    assert_eq!(error.kind(), SourceErrorKind::DifferentCluster);
}

/// Serves `fake` over TCP, and returns its address.
async fn listen(fake: Arc<FakeSource>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let fake = fake.clone();
            tokio::spawn(async move {
                while let Ok(length) = stream.read_u32().await {
                    let mut request = vec![0; length as usize];
                    stream.read_exact(&mut request).await.unwrap();
                    let response = fake.0.lock().respond(request.into());
                    stream.write_u32(response.len() as u32).await.unwrap();
                    stream.write_all(&response).await.unwrap();
                }
            });
        }
    });
    address
}

#[tokio::test]
async fn the_large_responses_of_all_connections_share_a_budget() {
    let (fake, _) = start(KAFKA_4, None);
    let source = SourceConnector::default().source("test", &listen(fake.clone()).await, [], None).unwrap();
    let (mut first, mut second) = (source.acquire(None).await.unwrap(), source.acquire(None).await.unwrap());
    let request = |_| metadata_request(None);
    fake.0.lock().partitions = (0..10_000).collect();
    let before = source.received_bytes();
    let held = first.call_reserving(i16::MAX, Duration::ZERO, request).await.unwrap().1.unwrap();
    let (budget, size) = (held.semaphore().clone(), held.num_permits());
    // The length of a frame includes its header.
    assert_eq!(
        (size as u64, budget.available_permits()),
        (source.received_bytes() - before + 5, (128 << 20) - size)
    );

    // One byte is free, until a large response waits for more.
    let rest = budget.clone().try_acquire_many_owned(budget.available_permits() as u32 - 1).unwrap();
    let large = tokio::spawn(async move { (second.call(i16::MAX, Duration::ZERO, request).await, second) });
    while budget.available_permits() > 0 && !large.is_finished() {
        tokio::task::yield_now().await;
    }
    fake.0.lock().partitions = vec![0];
    let small = first.call(i16::MAX, Duration::ZERO, request).await.unwrap();
    assert_eq!((small.topics[0].partitions.len(), large.is_finished()), (1, false));
    drop((held, rest));
    let (response, _idle) = large.await.unwrap();
    assert_eq!(
        (response.unwrap().topics[0].partitions.len(), budget.available_permits()),
        (10_000, 128 << 20)
    );
}
