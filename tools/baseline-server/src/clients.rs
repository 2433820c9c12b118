//! As much of Kafka's protocol as a producer needs. Every topic is there.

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

/// What is served. Fetch is not: librdkafka writes record batches only to a broker that claims it.
const SERVED: [(ApiKey, i16, i16); 6] = [
    (ApiKey::Produce, 3, 9),
    (ApiKey::Fetch, 4, 11),
    (ApiKey::Metadata, 0, 12),
    (ApiKey::ApiVersions, 0, 3),
    (ApiKey::CreateTopics, 2, 5),
    (ApiKey::DeleteTopics, 1, 5),
];

/// Answers of one connection that wait for their turn.
const ANSWERS_MAX: usize = 1024;
/// A frame is at most so large.
const FRAME_BYTES_MAX: usize = 100 << 20;

/// What clients are told.
pub struct Served {
    pub nodes: Vec<SocketAddr>,
    pub own: SocketAddr,
    pub partitions: i32,
}

/// An answer, and what it waits for.
struct Answer {
    frame: Vec<Chunk>,
    flushed: Option<oneshot::Receiver<()>>,
}

/// Serves clients for ever.
pub async fn serve(served: Arc<Served>, log: Log) -> Result<()> {
    let listener =
        TcpListener::bind(served.own).await.with_context(|| format!("listening on {}", served.own))?;
    loop {
        let (stream, _) = listener.accept().await?;
        let (served, log) = (served.clone(), log.clone());
        tokio::spawn(async move {
            if let Err(error) = connection(stream, &served, &log).await {
                eprintln!("floor: a connection ended: {error:#}");
            }
        });
    }
}

async fn connection(stream: TcpStream, served: &Served, log: &Log) -> Result<()> {
    stream.set_nodelay(true)?;
    let (mut reader, mut writer) = stream.into_split();
    let (answers, mut given) = mpsc::channel::<Answer>(ANSWERS_MAX);
    tokio::spawn(async move {
        let mut out = BytesMut::new();
        while let Some(first) = given.recv().await {
            let mut next = Some(first);
            while let Some(Answer { frame, flushed }) = next {
                if let Some(mut flushed) = flushed
                    && flushed.try_recv().is_err()
                    // What is answered already does not wait for this one.
                    && (writer.write_all_buf(&mut out).await.is_err() || flushed.await.is_err())
                {
                    return;
                }
                for chunk in frame {
                    if let Chunk::Bytes(bytes) = chunk {
                        out.extend_from_slice(&bytes);
                    }
                }
                next = given.try_recv().ok();
            }
            if writer.write_all_buf(&mut out).await.is_err() {
                return;
            }
        }
    });
    let mut held = BytesMut::with_capacity(1 << 20);
    while reader.read_buf(&mut held).await? > 0 {
        while let Some(length) = held.first_chunk::<4>().map(|length| u32::from_be_bytes(*length) as usize) {
            if length > FRAME_BYTES_MAX {
                bail!("a frame has {length} bytes");
            }
            if held.len() < 4 + length {
                held.reserve(4 + length - held.len());
                break;
            }
            let mut frame = held.split_to(4 + length).freeze();
            frame.advance(4);
            if answers.send(answer(frame, served, log)?).await.is_err() {
                return Ok(());
            }
        }
    }
    Ok(())
}

fn answer(frame: Bytes, served: &Served, log: &Log) -> Result<Answer> {
    let mut reader = Reader::new(frame);
    let header = RequestHeader::decode(&mut reader)?;
    let (version, correlation) = (header.api_version, header.correlation_id);
    let key = header.key().context("an unknown request")?;
    let ready = |frame| Ok(Answer { frame, flushed: None });
    match key {
        ApiKey::Produce => {
            let request = ProduceRequest::decode(&mut reader, version)?;
            let (body, batches) = produced(request)?;
            let (done, flushed) = oneshot::channel();
            log.send(Append::Own { batches, done })?;
            Ok(Answer { frame: response_frame(key, version, correlation, &body), flushed: Some(flushed) })
        }
        ApiKey::ApiVersions => {
            let of = |(key, min_version, max_version): (ApiKey, i16, i16)| ApiVersion {
                api_key: key.code(),
                min_version,
                max_version,
            };
            let api_keys = SERVED.into_iter().map(of).collect();
            let body = ApiVersionsResponse { api_keys, ..ApiVersionsResponse::default() };
            ready(response_frame(key, version.min(3), correlation, &body))
        }
        ApiKey::Metadata => {
            let body = served.metadata(MetadataRequest::decode(&mut reader, version)?);
            ready(response_frame(key, version, correlation, &body))
        }
        ApiKey::CreateTopics => {
            let request = CreateTopicsRequest::decode(&mut reader, version)?;
            let made = request.topics.into_iter();
            let made = made
                .map(|topic| CreatableTopicResult { name: topic.name, ..CreatableTopicResult::default() });
            let body = CreateTopicsResponse { topics: made.collect(), ..CreateTopicsResponse::default() };
            ready(response_frame(key, version, correlation, &body))
        }
        ApiKey::DeleteTopics => {
            let request = DeleteTopicsRequest::decode(&mut reader, version)?;
            let gone = request.topic_names.into_iter();
            let gone =
                gone.map(|name| DeletableTopicResult { name: Some(name), ..DeletableTopicResult::default() });
            let body = DeleteTopicsResponse { responses: gone.collect(), ..DeleteTopicsResponse::default() };
            ready(response_frame(key, version, correlation, &body))
        }
        other => bail!("{} is not served", other.name()),
    }
}

/// The answer to a produce request, and its batches, once they are checked.
fn produced(request: ProduceRequest) -> Result<(impl Encode, Vec<Bytes>)> {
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

impl Served {
    /// Partitions are led by the nodes in turn.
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
