//! The subset of the Kafka protocol that a producer needs. Every topic appears to exist.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use bytes::{Buf, Bytes, BytesMut};
use chronik_base::Chunk;
use chronik_protocol::messages::api_versions::{ApiVersion, ApiVersionsResponse};
use chronik_protocol::messages::create_topics::{
    CreatableTopicResult, CreateTopicsRequest, CreateTopicsResponse,
};
use chronik_protocol::messages::delete_topics::{
    DeletableTopicResult, DeleteTopicsRequest, DeleteTopicsResponse,
};
use chronik_protocol::messages::metadata::{
    MetadataRequest, MetadataResponse, MetadataResponseBroker, MetadataResponsePartition,
    MetadataResponseTopic,
};
use chronik_protocol::messages::produce::{
    PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceResponse,
};
use chronik_protocol::{ApiKey, Decode, Encode, Reader, RequestHeader, Str, response_frame};
use chronik_records::Batch;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};

use crate::disk::{Append, Log};

/// Advertised APIs. Fetch is not implemented, but librdkafka sends v2 batches only if it is advertised.
const ADVERTISED_APIS: [(ApiKey, i16, i16); 6] = [
    (ApiKey::Produce, 3, 9),
    (ApiKey::Fetch, 4, 11),
    (ApiKey::Metadata, 0, 12),
    (ApiKey::ApiVersions, 0, 3),
    (ApiKey::CreateTopics, 2, 5),
    (ApiKey::DeleteTopics, 1, 5),
];

/// Maximum number of pending responses per connection.
const PENDING_RESPONSES_MAX: usize = 1024;
/// Maximum size of a request.
const FRAME_BYTES_MAX: usize = 100 << 20;

/// The cluster as Metadata responses describe it.
pub struct ClusterView {
    pub nodes: Vec<SocketAddr>,
    pub own: SocketAddr,
    pub partitions: i32,
}

/// A response, and the write that must complete before it is sent.
struct PendingResponse {
    frame: Vec<Chunk>,
    flushed: Option<oneshot::Receiver<()>>,
}

/// Serves clients forever.
pub async fn serve(cluster: Arc<ClusterView>, log: Log) -> Result<()> {
    let listener =
        TcpListener::bind(cluster.own).await.with_context(|| format!("listening on {}", cluster.own))?;
    loop {
        let (stream, _) = listener.accept().await?;
        let (cluster, log) = (cluster.clone(), log.clone());
        tokio::spawn(async move {
            if let Err(error) = connection(stream, &cluster, &log).await {
                eprintln!("baseline server: connection failed: {error:#}");
            }
        });
    }
}

async fn connection(stream: TcpStream, cluster: &ClusterView, log: &Log) -> Result<()> {
    stream.set_nodelay(true)?;
    let (mut reader, mut writer) = stream.into_split();
    let (responses, mut pending) = mpsc::channel::<PendingResponse>(PENDING_RESPONSES_MAX);
    tokio::spawn(async move {
        let mut out = BytesMut::new();
        while let Some(first) = pending.recv().await {
            let mut next = Some(first);
            while let Some(PendingResponse { frame, flushed }) = next {
                if let Some(mut flushed) = flushed
                    && flushed.try_recv().is_err()
                    // Send the completed responses before waiting for this one.
                    && (writer.write_all_buf(&mut out).await.is_err() || flushed.await.is_err())
                {
                    return;
                }
                for chunk in frame {
                    if let Chunk::Bytes(bytes) = chunk {
                        out.extend_from_slice(&bytes);
                    }
                }
                next = pending.try_recv().ok();
            }
            if writer.write_all_buf(&mut out).await.is_err() {
                return;
            }
        }
    });
    let mut buffer = BytesMut::with_capacity(1 << 20);
    while reader.read_buf(&mut buffer).await? > 0 {
        while let Some(length) = buffer.first_chunk::<4>().map(|length| u32::from_be_bytes(*length) as usize)
        {
            if length > FRAME_BYTES_MAX {
                bail!("request of {length} bytes exceeds the limit");
            }
            if buffer.len() < 4 + length {
                buffer.reserve(4 + length - buffer.len());
                break;
            }
            let mut frame = buffer.split_to(4 + length).freeze();
            frame.advance(4);
            if responses.send(handle_request(frame, cluster, log)?).await.is_err() {
                return Ok(());
            }
        }
    }
    Ok(())
}

fn handle_request(frame: Bytes, cluster: &ClusterView, log: &Log) -> Result<PendingResponse> {
    let mut reader = Reader::new(frame);
    let header = RequestHeader::decode(&mut reader)?;
    let (version, correlation) = (header.api_version, header.correlation_id);
    let key = header.key().context("unknown API key")?;
    let ready = |frame| Ok(PendingResponse { frame, flushed: None });
    match key {
        ApiKey::Produce => {
            let request = ProduceRequest::decode(&mut reader, version)?;
            let (body, batches) = handle_produce(request)?;
            let (done, flushed) = oneshot::channel();
            log.send(Append::Local { batches, done })?;
            Ok(PendingResponse {
                frame: response_frame(key, version, correlation, &body),
                flushed: Some(flushed),
            })
        }
        ApiKey::ApiVersions => {
            let of = |(key, min_version, max_version): (ApiKey, i16, i16)| ApiVersion {
                api_key: key.code(),
                min_version,
                max_version,
            };
            let api_keys = ADVERTISED_APIS.into_iter().map(of).collect();
            let body = ApiVersionsResponse { api_keys, ..ApiVersionsResponse::default() };
            ready(response_frame(key, version.min(3), correlation, &body))
        }
        ApiKey::Metadata => {
            let body = cluster.metadata(MetadataRequest::decode(&mut reader, version)?);
            ready(response_frame(key, version, correlation, &body))
        }
        ApiKey::CreateTopics => {
            let request = CreateTopicsRequest::decode(&mut reader, version)?;
            let created = request.topics.into_iter();
            let created = created
                .map(|topic| CreatableTopicResult { name: topic.name, ..CreatableTopicResult::default() });
            let body = CreateTopicsResponse { topics: created.collect(), ..CreateTopicsResponse::default() };
            ready(response_frame(key, version, correlation, &body))
        }
        ApiKey::DeleteTopics => {
            let request = DeleteTopicsRequest::decode(&mut reader, version)?;
            let deleted = request.topic_names.into_iter();
            let deleted = deleted
                .map(|name| DeletableTopicResult { name: Some(name), ..DeletableTopicResult::default() });
            let body =
                DeleteTopicsResponse { responses: deleted.collect(), ..DeleteTopicsResponse::default() };
            ready(response_frame(key, version, correlation, &body))
        }
        other => bail!("{} is not supported", other.name()),
    }
}

/// Verifies the batches of a Produce request, and returns the response and the batches.
fn handle_produce(request: ProduceRequest) -> Result<(impl Encode, Vec<Bytes>)> {
    let (mut responses, mut batches) = (Vec::new(), Vec::new());
    for topic in request.topic_data {
        let mut partition_responses = Vec::new();
        for data in topic.partition_data {
            let records = data.records.unwrap_or_default();
            Batch::parse(&records)?.verify_crc()?;
            batches.push(records);
            partition_responses
                .push(PartitionProduceResponse { index: data.index, ..PartitionProduceResponse::default() });
        }
        responses.push(TopicProduceResponse {
            name: topic.name,
            topic_id: topic.topic_id,
            partition_responses,
        });
    }
    Ok((ProduceResponse { responses, ..ProduceResponse::default() }, batches))
}

impl ClusterView {
    /// Assigns partition leaders round-robin.
    fn metadata(&self, request: MetadataRequest) -> MetadataResponse {
        let ids = || (1..).zip(&self.nodes).map(|(id, _)| id);
        let brokers = (1..).zip(&self.nodes).map(|(node_id, address)| MetadataResponseBroker {
            node_id,
            host: Str::from(address.ip().to_string()),
            port: address.port().into(),
            rack: None,
        });
        let count = i32::try_from(self.nodes.len()).unwrap_or(1);
        let partition = |partition_index| MetadataResponsePartition {
            partition_index,
            leader_id: partition_index % count + 1,
            replica_nodes: ids().collect(),
            isr_nodes: ids().collect(),
            ..MetadataResponsePartition::default()
        };
        let topics = request.topics.into_iter().flatten().map(|topic| MetadataResponseTopic {
            name: topic.name,
            partitions: (0..self.partitions).map(partition).collect(),
            ..MetadataResponseTopic::default()
        });
        MetadataResponse {
            brokers: brokers.collect(),
            controller_id: 1,
            topics: topics.collect(),
            ..MetadataResponse::default()
        }
    }
}
