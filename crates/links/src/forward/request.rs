//! Builds the Produce requests for the source's brokers, and validates their responses.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::NodeId;
use chronik_log::PartitionKey;
use chronik_protocol::Str;
use chronik_protocol::messages::produce::{
    PartitionProduceData, PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceData,
};

use super::queue::SourceVerdict;
use super::result::ForwardAck;
use crate::source::{SourceError, SourceErrorKind, SourceResult};

/// The last version that identifies topics by name. Older sources have no topic ids.
pub(super) const PRODUCE_VERSION_MAX: i16 = 12;
/// How long the source may wait for its replicas. It is below the timeout of a connection's requests.
const SOURCE_TIMEOUT_MS: i32 = 10_000;
/// A request that has reached this size gets no further batch.
pub(super) const REQUEST_BYTES: usize = 4 << 20;
/// An offset up to this one cannot overflow when a record count is added.
const OFFSET_MAX: i64 = i64::MAX / 2;

/// A partition's next batch.
pub(super) struct OutboundBatch {
    pub(super) id: u64,
    pub(super) key: PartitionKey,
    pub(super) topic: Str,
    /// The partition's leader at the source.
    pub(super) broker: NodeId,
    pub(super) records: Bytes,
    /// The number of records.
    pub(super) count: i32,
    /// See [`ForwardEntry::response_timeout_ms`](super::queue::ForwardEntry::response_timeout_ms).
    pub(super) response_timeout_ms: u64,
}

/// Fills one request per broker with the oldest batches, so that no partition starves. `room` is a broker's window.
pub(super) fn by_broker(
    mut batches: Vec<OutboundBatch>,
    room: impl Fn(NodeId) -> usize,
) -> BTreeMap<NodeId, Vec<OutboundBatch>> {
    batches.sort_unstable_by_key(|batch| batch.id);
    let mut requests: BTreeMap<NodeId, (usize, Vec<OutboundBatch>)> = BTreeMap::new();
    for batch in batches {
        let (bytes, request) = requests.entry(batch.broker).or_default();
        if *bytes < REQUEST_BYTES.min(room(batch.broker)) {
            *bytes += batch.records.len();
            request.push(batch);
        }
    }
    requests.retain(|_, (_, request)| !request.is_empty());
    requests.into_iter().map(|(broker, (_, request))| (broker, request)).collect()
}

/// Returns what a request adds to the connection's timeout. A broker that has only stalled still appends its batches.
pub(super) fn extra_wait(batches: &[OutboundBatch]) -> Duration {
    let response_timeout_ms = batches.iter().map(|batch| batch.response_timeout_ms).max().unwrap_or(0);
    Duration::from_millis(response_timeout_ms.saturating_sub(SOURCE_TIMEOUT_MS as u64))
}

pub(super) fn produce_request(batches: &[OutboundBatch]) -> ProduceRequest {
    let mut topics: BTreeMap<&str, Vec<PartitionProduceData>> = BTreeMap::new();
    for batch in batches {
        let data = PartitionProduceData { index: batch.key.partition, records: Some(batch.records.clone()) };
        topics.entry(&batch.topic).or_default().push(data);
    }
    let topics = topics.into_iter().map(|(name, partition_data)| TopicProduceData {
        name: Str::from(name),
        partition_data,
        ..Default::default()
    });
    ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: SOURCE_TIMEOUT_MS,
        topic_data: topics.collect(),
    }
}

/// Returns a verdict for each batch, and the last error.
pub(super) fn verdicts(
    batches: &[OutboundBatch],
    response: &ProduceResponse,
) -> (Vec<SourceVerdict>, Option<SourceError>) {
    let mut results: BTreeMap<(&str, i32), Option<&PartitionProduceResponse>> =
        batches.iter().map(|batch| ((&*batch.topic, batch.key.partition), None)).collect();
    for topic in &response.responses {
        for result in &topic.partition_responses {
            results.entry((&*topic.name, result.index)).and_modify(|slot| *slot = Some(result));
        }
    }
    let (mut verdicts, mut last_error) = (Vec::new(), None);
    for batch in batches {
        let result = results.get(&(&*batch.topic, batch.key.partition)).copied().flatten();
        match ack_of(batch, result) {
            Ok(ack) => verdicts.push(SourceVerdict::Appended(ack)),
            Err(error) => {
                verdicts.push(SourceVerdict::of(&error, result.map_or(-1, |result| result.log_start_offset)));
                last_error = Some(error);
            }
        }
    }
    (verdicts, last_error)
}

fn ack_of(batch: &OutboundBatch, result: Option<&PartitionProduceResponse>) -> SourceResult<ForwardAck> {
    let (topic, index) = (&batch.topic, batch.key.partition);
    let invalid = || {
        let message =
            format!("the source's Produce response has no valid offset for {topic}-{index}: check its logs");
        SourceError::new(SourceErrorKind::InvalidResponse, message)
    };
    let result = result.ok_or_else(invalid)?;
    SourceError::check(
        result.error_code,
        result.error_message.as_deref(),
        format_args!("forwarding to {topic}-{index}"),
    )?;
    if !(0..=OFFSET_MAX).contains(&result.base_offset) {
        return Err(invalid());
    }
    Ok(ForwardAck {
        base_offset: result.base_offset,
        log_append_time: result.log_append_time_ms,
        log_start_offset: result.log_start_offset,
    })
}
