//! DeleteRecords (21), versions 0 to 2: advances the log start offset of partitions (KIP-107).
//!
//! As in Kafka:
//!
//! - Offset -1 means the high watermark. An offset above it gets `OFFSET_OUT_OF_RANGE`.
//! - Topics that are only compacted get `POLICY_VIOLATION`, and internal topics `INVALID_TOPIC_EXCEPTION`.
//! - If a partition is named more than once, the last offset applies.
//!
//! Mirror topics get `POLICY_VIOLATION` too: their log start offset follows the source's.
//!
//! Records that only await an fsync are synced first, so that a recent `acks=1` write can be deleted. Only the leader
//! responds. It notifies the followers right afterwards, and does not wait for them.
//!
//! Success means that the new log start offset is durable on the leader. If it cannot be persisted, the error is
//! `KAFKA_STORAGE_ERROR`: the records are no longer served, but a restart may bring them back.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_context::topic_names::is_internal;
use chronik_log::AppendError;
use chronik_partitions::{Partition, Replicas, Storage};
use chronik_protocol::Str;
use chronik_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsRequest, DeleteRecordsResponse,
    DeleteRecordsTopic, DeleteRecordsTopicResult,
};
use chronik_tiering::RemoteStorage;

use super::recorded::{AuditExtractor, by_error};
use crate::call::Call;
use crate::outcome::Outcome;

/// The offset that means the high watermark.
const HIGH_WATERMARK: i64 = -1;

/// The maximum wait for an fsync, if the request's timeout is longer.
const FLUSH_WAIT_MAX: Duration = Duration::from_secs(30);

/// The suffix of Kafka Streams repartition topics. Streams deletes their records once they are processed, up to several
/// times per second.
const REPARTITION: &str = "-repartition";

/// Returns the audit entries. Only the first few purges by Kafka Streams are audited.
pub(crate) fn changes(request: &DeleteRecordsRequest) -> Option<AuditExtractor<DeleteRecordsResponse>> {
    let topics = each_once(request.topics.clone());
    Some(Box::new(move |response| {
        let changes = topics.iter().zip(&response.topics).flat_map(|(topic, result)| {
            let parts = topic.partitions.iter().zip(&result.partitions).map(|(requested, result)| {
                let before = if result.error_code == 0 { result.low_watermark } else { requested.offset };
                let part = format!("records of partition {} before {before}", requested.partition_index);
                (result.error_code, part)
            });
            let changes = by_error((Operation::Delete, ResourceKind::Topic, &topic.name), parts);
            let is_routine = topic.name.ends_with(REPARTITION);
            changes.into_iter().map(move |change| if is_routine { change.routine() } else { change })
        });
        changes.collect()
    }))
}

pub(crate) fn handle(
    call: &Call<'_>,
    mut request: DeleteRecordsRequest,
    replicas: &Arc<Replicas>,
    remote_storage: &Arc<RemoteStorage>,
) -> Outcome {
    request.topics = each_once(request.topics);
    let names = request.topics.iter().map(|topic| &topic.name);
    let denied = names.filter(|name| !call.requester.may(Operation::Delete, ResourceKind::Topic, name));
    let denied: BTreeSet<Str> = denied.cloned().collect();
    let waiting = unflushed(replicas, &request);
    if waiting.is_empty() {
        let (response, deleted) = build_response(replicas, &request, &denied);
        if deleted.is_empty() {
            return call.ready(&response);
        }
        return call.spawn(once_durable(remote_storage.clone(), response, deleted));
    }
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0)).min(FLUSH_WAIT_MAX);
    let (replicas, remote_storage) = (replicas.clone(), remote_storage.clone());
    call.spawn(async move {
        replicas.storage().wait_until_flushed(&waiting, timeout).await;
        let (response, deleted) = build_response(&replicas, &request, &denied);
        once_durable(remote_storage, response, deleted).await
    })
}

/// Waits until the new log start offsets are durable, and turns the results of those that are not into errors.
/// `deleted` has the partition and offset of each successful result, in the order of the response.
async fn once_durable(
    remote_storage: Arc<RemoteStorage>,
    mut response: DeleteRecordsResponse,
    deleted: Vec<(Arc<Partition>, i64)>,
) -> DeleteRecordsResponse {
    deleted.iter().for_each(|(partition, _)| remote_storage.note_deletion(partition));
    let keys: Vec<_> = deleted.iter().map(|(partition, _)| partition.key()).collect();
    let partitions: Vec<_> = deleted.iter().map(|(partition, _)| partition.clone()).collect();
    let flush = chronik_tasks::spawn_blocking(move || Storage::flush_log_starts(&partitions));
    let (failed, error): (HashSet<_>, _) = match tokio::time::timeout(FLUSH_WAIT_MAX, flush).await {
        Ok(Ok(failed)) => (failed.into_iter().collect(), ErrorCode::KafkaStorageError),
        _ => (keys.iter().copied().collect(), ErrorCode::RequestTimedOut),
    };
    let results = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    for (result, (partition, before)) in results.filter(|result| result.error_code == 0).zip(deleted) {
        let outcome = match failed.contains(&partition.key()) {
            true => Err(error),
            false => remote_storage.delete_remote_records(&partition, before).await,
        };
        match outcome {
            Ok(()) if partition.remote().is_some() => result.low_watermark = partition.log_start(),
            Ok(()) => {}
            Err(error) => (result.low_watermark, result.error_code) = (-1, error.code()),
        }
    }
    response
}

/// Deduplicates partitions, keeping the last offset of each.
fn each_once(topics: Vec<DeleteRecordsTopic>) -> Vec<DeleteRecordsTopic> {
    let mut named: BTreeMap<Str, BTreeMap<i32, i64>> = BTreeMap::new();
    for topic in topics {
        let offsets =
            topic.partitions.into_iter().map(|requested| (requested.partition_index, requested.offset));
        named.entry(topic.name).or_default().extend(offsets);
    }
    let once = named.into_iter().map(|(name, offsets)| {
        let partition = |(partition_index, offset)| DeleteRecordsPartition { partition_index, offset };
        DeleteRecordsTopic { name, partitions: offsets.into_iter().map(partition).collect() }
    });
    once.collect()
}

/// Returns the partitions whose high watermark is still below the deletion offset, each with the offset to wait for.
fn unflushed(replicas: &Replicas, request: &DeleteRecordsRequest) -> Vec<(Arc<Partition>, i64)> {
    let mut waiting = Vec::new();
    for topic in &request.topics {
        let Some(found) = replicas.topics().by_name(&topic.name) else { continue };
        for requested in &topic.partitions {
            let Ok(partition) = found.led(requested.partition_index) else { continue };
            let written = partition.local_log().written_offset();
            let needed =
                if requested.offset == HIGH_WATERMARK { written } else { requested.offset.min(written) };
            if partition.has_unflushed() && partition.high_watermark() < needed {
                waiting.push((partition.clone(), needed));
            }
        }
    }
    waiting
}

/// Moves the log start offsets. Also returns the partitions for which that succeeded.
fn build_response(
    replicas: &Replicas,
    request: &DeleteRecordsRequest,
    denied: &BTreeSet<Str>,
) -> (DeleteRecordsResponse, Vec<(Arc<Partition>, i64)>) {
    let mut deleted = Vec::new();
    let topics = request.topics.iter().map(|topic| {
        let found = replicas.topics().by_name(&topic.name);
        let partitions = topic.partitions.iter().map(|requested| {
            let partition = found
                .as_ref()
                .ok_or(ErrorCode::UnknownTopicOrPartition)
                .and_then(|topic| topic.led(requested.partition_index));
            let outcome = match partition {
                _ if denied.contains(&topic.name) => Err(ErrorCode::TopicAuthorizationFailed),
                Err(error) => Err(error),
                Ok(_) if is_internal(&topic.name) => Err(ErrorCode::InvalidTopicException),
                Ok(partition) => delete(replicas, partition, requested).map(|(before, start)| {
                    deleted.push((partition.clone(), before));
                    start
                }),
            };
            DeleteRecordsPartitionResult {
                partition_index: requested.partition_index,
                low_watermark: outcome.unwrap_or(-1),
                error_code: outcome.err().unwrap_or(ErrorCode::None).code(),
            }
        });
        DeleteRecordsTopicResult { name: topic.name.clone(), partitions: partitions.collect() }
    });
    let topics = topics.collect();
    replicas.storage().write();
    (DeleteRecordsResponse { topics, ..DeleteRecordsResponse::default() }, deleted)
}

/// Deletes local records. Returns the requested offset and the local log start offset.
fn delete(
    replicas: &Replicas,
    partition: &Arc<Partition>,
    requested: &DeleteRecordsPartition,
) -> Result<(i64, i64), ErrorCode> {
    let cleanup = partition.settings().log_options.cleanup;
    if (cleanup.compact && !cleanup.delete) || !partition.write_source().accepts_writes() {
        return Err(ErrorCode::PolicyViolation);
    }
    let end = partition.high_watermark();
    let before = if requested.offset == HIGH_WATERMARK { end } else { requested.offset };
    if !(0..=end).contains(&before) {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    replicas.delete_records(partition, before).map(|start| (before, start)).map_err(|error: AppendError| {
        let (topic, index) = (&partition.topic, partition.index);
        tracing::warn!(%topic, partition = index, %error, "failed to delete records");
        error.error_code()
    })
}
