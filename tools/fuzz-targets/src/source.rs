//! The responses of a cluster link's source: to its fetches, and to its other requests.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{BoxFuture, Chunk, KafkaApi, NodeId, TopicPartition, Uuid};
use chronik_links::source::{OffsetBound, Source, SourceConnector, SourceError, SourceResult};
use chronik_links::{MirrorFetch, MirrorSession, MirrorTarget};
use chronik_log::PartitionKey;
use chronik_protocol::messages::api_versions::{ApiVersion, ApiVersionsResponse};
use chronik_protocol::messages::describe_groups::{DescribeGroupsResponse, DescribedGroup};
use chronik_protocol::messages::fetch::{FetchResponse, FetchableTopicResponse, PartitionData};
use chronik_protocol::messages::find_coordinator::FindCoordinatorResponse;
use chronik_protocol::messages::metadata::{
    MetadataRequest, MetadataResponse, MetadataResponseBroker, MetadataResponsePartition,
    MetadataResponseTopic,
};
use chronik_protocol::{
    ApiKey, Decode, Encode, Reader, RequestHeader, ResponseHeader, Writer, decode_payload, encode_payload,
};
use chronik_records::{BatchBuilder, BatchHeader, BatchOptions, HEADER_SIZE};

use crate::input::Input;

const TOPIC_ID: Uuid = Uuid([1; 16]);

const APIS: [ApiKey; 14] = [
    ApiKey::Fetch,
    ApiKey::Metadata,
    ApiKey::ListOffsets,
    ApiKey::OffsetForLeaderEpoch,
    ApiKey::DescribeProducers,
    ApiKey::DescribeConfigs,
    ApiKey::ListGroups,
    ApiKey::FindCoordinator,
    ApiKey::DescribeGroups,
    ApiKey::ConsumerGroupDescribe,
    ApiKey::OffsetFetch,
    ApiKey::DescribeAcls,
    ApiKey::DescribeClientQuotas,
    ApiKey::DescribeUserScramCredentials,
];

/// The first two bytes select an API and its version. The rest is the response, or for Fetch, damage to valid ones.
pub fn source(data: &[u8]) {
    let mut input = Input::new(data);
    let api = APIS[usize::from(input.below(APIS.len() as u8))];
    let versions = api.codec_versions().expect("an API of the codec");
    let version = i16::from(input.byte()).clamp(*versions.start(), *versions.end());
    if api == ApiKey::Fetch {
        return fetch(version, &mut input);
    }
    let broker: Arc<dyn KafkaApi> = Arc::new(FuzzedBroker { api, version, body: input.rest().to_vec() });
    let connector = SourceConnector::within(move |_| Some(broker.clone()));
    let client = connector.source("link", "broker:1", Vec::new(), None).expect("valid settings");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    if let Err(error) = runtime.block_on(query(&client, api)) {
        check_error(&error);
    }
}

fn check_error(error: &SourceError) {
    let text = error.to_string();
    assert!(text.chars().count() <= 1_000 && !text.contains(char::is_control), "{text:?}");
}

/// Mirrors one partition, with a response for each part of the input.
fn fetch(version: i16, input: &mut Input<'_>) {
    let key = PartitionKey { topic_id: Uuid([2; 16]), partition: 0 };
    let (mut session, mut log_end) = (MirrorSession::default(), 0_i64);
    while !input.is_empty() {
        let offset = (log_end - i64::from(input.flag())).max(0);
        session.set(
            key,
            MirrorTarget { topic: "t".into(), source_id: TOPIC_ID, offset, log_end, ..Default::default() },
        );
        session.request(1);
        let mut bytes = encode_payload(&fetch_response(offset, input), version).to_vec();
        damage(&mut bytes, input);
        let Ok((version, response)) = decode_payload::<FetchResponse>(bytes.into()) else { continue };
        let read = session.read(version, &response, true).and_then(|mut response| {
            assert_eq!(response.partitions.keys().find(|found| **found != key), None);
            response.partitions.remove(&key).map(|(_, fetched)| fetched).transpose()
        });
        match read {
            Ok(fetched) => log_end = fetched.map_or(log_end, |fetched| check_batches(&fetched, log_end)),
            Err(error) => check_error(&error),
        }
    }
}

/// Returns the log end offset after the batches.
fn check_batches(fetched: &MirrorFetch, mut log_end: i64) -> i64 {
    assert!((0..=fetched.end).contains(&fetched.start));
    for header in fetched.batches.iter().flat_map(|batches| batches.headers()) {
        assert!(log_end <= header.base_offset && header.base_offset <= header.last_offset());
        assert!(header.last_offset() < fetched.end && header.partition_leader_epoch >= -1);
        log_end = header.next_offset();
    }
    log_end
}

fn fetch_response(offset: i64, input: &mut Input<'_>) -> FetchResponse {
    let records: Bytes = (offset..offset + 3).flat_map(|offset| damaged_batch(offset, input)).collect();
    let data = PartitionData {
        log_start_offset: 0,
        high_watermark: offset + 3 - i64::from(input.below(4)),
        records: Some(vec![Chunk::Bytes(
            records.slice(..records.len().saturating_sub(usize::from(input.byte()))),
        )]),
        ..Default::default()
    };
    let topic = FetchableTopicResponse { topic: "t".into(), topic_id: TOPIC_ID, partitions: vec![data] };
    FetchResponse { session_id: 1, responses: vec![topic], ..Default::default() }
}

/// Its CRC is corrected, so that the damage reaches the other checks.
fn damaged_batch(base_offset: i64, input: &mut Input<'_>) -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchOptions { base_offset, ..Default::default() });
    builder.append(0, None, Some(b"v"), &[]).expect("a small record");
    let mut bytes = builder.finish().expect("a small batch").to_vec();
    damage(&mut bytes, input);
    if let Ok(mut header) = BatchHeader::parse(&bytes) {
        header.crc = header.compute_crc(&bytes[HEADER_SIZE..]);
        bytes[..HEADER_SIZE].copy_from_slice(&header.encode());
    }
    bytes
}

fn damage(bytes: &mut [u8], input: &mut Input<'_>) {
    for _ in 0..input.below(4) {
        let at = usize::from(input.u16()) % bytes.len();
        bytes[at..].iter_mut().zip(input.bytes(8)).for_each(|(byte, new)| *byte = *new);
    }
}

/// Makes the call that uses `api`.
async fn query(source: &Source, api: ApiKey) -> SourceResult<()> {
    let metadata = source.metadata(None).await?;
    let key = TopicPartition::new("t", 0);
    let keys = std::slice::from_ref(&key);
    match api {
        ApiKey::Metadata => {
            assert!(metadata.topics.keys().all(|name| chronik_base::topic_name(name).is_ok()))
        }
        ApiKey::ListOffsets => assert!(only(source.offsets(&metadata, keys, OffsetBound::End).await)? >= 0),
        ApiKey::OffsetForLeaderEpoch => {
            assert!(only(source.epoch_ends(&metadata, &[(key, 0)]).await)?.end_offset >= -1)
        }
        ApiKey::DescribeProducers => drop(only(source.producers(&metadata, keys).await)?),
        ApiKey::DescribeConfigs => drop(only(source.topic_configs(&["t"]).await)?),
        ApiKey::ListGroups => source.list_groups().await?.failures.iter().for_each(check_error),
        ApiKey::OffsetFetch => {
            let commits = only(source.committed_offsets(&["g"], true).await)?;
            assert!(commits.values().flatten().all(|commit| commit.offset >= 0));
        }
        ApiKey::DescribeAcls => drop(source.acls().await?),
        ApiKey::DescribeClientQuotas => drop(source.quotas().await?),
        ApiKey::DescribeUserScramCredentials => drop(source.scram_users().await?),
        _ => drop(only(source.describe_groups(&["g"]).await)?),
    }
    Ok(())
}

/// A call for one item has one result, whatever the response lists.
fn only<K, V>(results: impl IntoIterator<Item = (K, V)>) -> V {
    let mut results = Vec::from_iter(results);
    assert_eq!(results.len(), 1);
    results.remove(0).1
}

/// Responds to one API with the input, and validly to those that precede it.
struct FuzzedBroker {
    api: ApiKey,
    version: i16,
    body: Vec<u8>,
}

impl KafkaApi for FuzzedBroker {
    fn send_request(
        &self,
        _: Option<NodeId>,
        request: Bytes,
        _: Duration,
    ) -> BoxFuture<Result<Bytes, String>> {
        let (mut reader, mut writer) = (Reader::new(request), Writer::new());
        let header = RequestHeader::decode(&mut reader).expect("a request");
        let (api, version) = (header.key().expect("a known API"), header.api_version);
        let is_handshake = api == ApiKey::Metadata
            && MetadataRequest::decode(&mut reader, version).expect("a request").topics.is_some();
        let header = ResponseHeader { correlation_id: header.correlation_id };
        header.encode(&mut writer, ResponseHeader::version(api, version));
        if api == self.api && !is_handshake {
            writer.put(&Bytes::copy_from_slice(&self.body));
        } else {
            self.valid_response(api).encode(&mut writer, version);
        }
        Box::pin(std::future::ready(Ok(writer.into_bytes().expect("no file ranges"))))
    }
}

impl FuzzedBroker {
    fn valid_response(&self, api: ApiKey) -> Box<dyn Encode> {
        match api {
            ApiKey::ApiVersions => {
                let others =
                    [(ApiKey::Metadata, 12), (ApiKey::FindCoordinator, 2), (ApiKey::DescribeGroups, 2)];
                let all =
                    others.into_iter().filter(|(api, _)| *api != self.api).chain([(self.api, self.version)]);
                let keys = all.map(|(api, max_version)| ApiVersion {
                    api_key: api.code(),
                    min_version: 0,
                    max_version,
                });
                Box::new(ApiVersionsResponse { api_keys: keys.collect(), ..Default::default() })
            }
            ApiKey::Metadata => {
                let partitions = vec![MetadataResponsePartition { leader_id: 0, ..Default::default() }];
                Box::new(MetadataResponse {
                    brokers: vec![MetadataResponseBroker {
                        node_id: 0,
                        host: "broker".into(),
                        port: 1,
                        rack: None,
                    }],
                    cluster_id: Some("c".into()),
                    topics: vec![MetadataResponseTopic {
                        name: Some("t".into()),
                        partitions,
                        ..Default::default()
                    }],
                    ..Default::default()
                })
            }
            ApiKey::FindCoordinator => Box::new(FindCoordinatorResponse {
                node_id: 0,
                host: "broker".into(),
                port: 1,
                ..Default::default()
            }),
            _ => {
                // A group that is not a classic one.
                let group =
                    DescribedGroup { group_id: "g".into(), group_state: "Dead".into(), ..Default::default() };
                Box::new(DescribeGroupsResponse { groups: vec![group], ..Default::default() })
            }
        }
    }
}
