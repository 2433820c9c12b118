//! WriteTxnMarkers (27), versions 1 and 2: writes transaction markers to partitions that this node leads.
//!
//! Chronik nodes send the same request over the peer protocol. Over the Kafka protocol, it lets operators abort a
//! hanging transaction (`kafka-transactions.sh abort`, KIP-664).
//!
//! A marker is written even if no transaction is open, but not if it is a known duplicate. A link's mirror topic gets
//! `POLICY_VIOLATION`: its transactions end at the source.

use std::sync::Arc;

use bytes::Bytes;
use chronik_access::{Operation, ResourceKind};
use chronik_base::{BoxFuture, ErrorCode, TopicPartition};
use chronik_context::node_calls::KafkaCall;
use chronik_context::text::arc;
use chronik_coordination::groups::Groups;
use chronik_coordination::transactions::write_markers;
use chronik_partitions::{Replicas, TransactionMarker, WriteSource};
use chronik_protocol::encode_payload;
use chronik_protocol::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use super::recorded::{AuditExtractor, by_error};
use crate::call::Call;
use crate::outcome::Outcome;

/// Returns the audit entries.
pub(crate) fn changes(request: &WriteTxnMarkersRequest) -> Option<AuditExtractor<WriteTxnMarkersResponse>> {
    let ends: Vec<_> = request
        .markers
        .iter()
        .map(|marker| if marker.transaction_result { "committed" } else { "aborted" })
        .collect();
    Some(Box::new(move |response| {
        let topics = response.markers.iter().zip(&ends).flat_map(|(marker, end)| {
            marker.topics.iter().map(move |topic| (marker.producer_id, *end, topic))
        });
        let changes = topics.flat_map(|(producer_id, end, topic)| {
            let parts = topic.partitions.iter().map(|partition| {
                let what = format!("producer {producer_id} {end} in partition {}", partition.partition_index);
                (partition.error_code, what)
            });
            by_error((Operation::Alter, ResourceKind::Topic, &topic.name), parts)
        });
        changes.collect()
    }))
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: WriteTxnMarkersRequest,
    replicas: &Arc<Replicas>,
    groups: &Arc<Groups>,
) -> Outcome {
    let may = |operation| call.requester.may_with_cluster(operation);
    if !may(Operation::Alter) && !may(Operation::ClusterAction) {
        let refuse = |marker: &WritableTxnMarker| result(marker, |_| ErrorCode::ClusterAuthorizationFailed);
        return call
            .ready(&WriteTxnMarkersResponse { markers: request.markers.iter().map(refuse).collect() });
    }
    let (replicas, groups) = (replicas.clone(), groups.clone());
    call.spawn(async move { reject_mirrors(&replicas, write(&replicas, &groups, request).await) })
}

/// A mirror topic ignores markers, so that a local transaction can end. An operator must not see that as an abort.
fn reject_mirrors(replicas: &Replicas, mut response: WriteTxnMarkersResponse) -> WriteTxnMarkersResponse {
    for topic in response.markers.iter_mut().flat_map(|marker| &mut marker.topics) {
        for result in topic.partitions.iter_mut().filter(|result| result.error_code == 0) {
            let partition = replicas.topics().partition(&topic.name, result.partition_index);
            if partition.is_some_and(|partition| partition.write_source() == WriteSource::Link) {
                result.error_code = ErrorCode::PolicyViolation.code();
            }
        }
    }
    response
}

/// Handles a call from a transaction coordinator on another node.
pub(crate) fn handle_peer_call(
    replicas: &Arc<Replicas>,
    groups: &Arc<Groups>,
    payload: Bytes,
) -> BoxFuture<Result<Bytes, String>> {
    let (replicas, groups) = (replicas.clone(), groups.clone());
    Box::pin(async move {
        let (version, request) = WriteTxnMarkersRequest::receive(payload)?;
        Ok(encode_payload(&write(&replicas, &groups, request).await, version))
    })
}

async fn write(
    replicas: &Arc<Replicas>,
    groups: &Arc<Groups>,
    request: WriteTxnMarkersRequest,
) -> WriteTxnMarkersResponse {
    let mut markers = Vec::with_capacity(request.markers.len());
    for marker in request.markers {
        let partitions: Vec<TopicPartition> = partitions(&marker).collect();
        let requested = TransactionMarker {
            producer_id: marker.producer_id,
            producer_epoch: marker.producer_epoch,
            commit: marker.transaction_result,
            coordinator_epoch: marker.coordinator_epoch,
            version: i16::from(marker.transaction_version),
        };
        let mut codes = write_markers(replicas, groups, &requested, &partitions).await.into_iter();
        markers.push(result(&marker, |_| codes.next().unwrap_or(ErrorCode::UnknownServerError)));
    }
    WriteTxnMarkersResponse { markers }
}

fn partitions(marker: &WritableTxnMarker) -> impl Iterator<Item = TopicPartition> + '_ {
    marker.topics.iter().flat_map(|topic| {
        let name = arc(&topic.name);
        topic.partition_indexes.iter().map(move |index| TopicPartition::new(name.clone(), *index))
    })
}

/// Builds the result for one marker, calling `code` for each partition in order.
fn result(marker: &WritableTxnMarker, mut code: impl FnMut(i32) -> ErrorCode) -> WritableTxnMarkerResult {
    let topics = marker.topics.iter().map(|topic| {
        let partitions = topic.partition_indexes.iter().map(|index| WritableTxnMarkerPartitionResult {
            partition_index: *index,
            error_code: code(*index).code(),
        });
        WritableTxnMarkerTopicResult { name: topic.name.clone(), partitions: partitions.collect() }
    });
    WritableTxnMarkerResult { topics: topics.collect(), producer_id: marker.producer_id }
}
