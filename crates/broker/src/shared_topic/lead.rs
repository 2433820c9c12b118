//! The leader's side of a shared topic.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::ErrorCode;
use chronik_partitions::{Acks, Partition, PartitionAppendError, ProduceCompletion, ProduceWait, Replicas};
use chronik_records::validate_produce;

use super::{Bookmark, SharedRead, SharedTopicError, wire};

/// The timeout for one call to the leader.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

/// How long a read waits for all acknowledged records to become readable.
const FLUSH_WAIT: Duration = Duration::from_secs(2);
/// The size of one read, in bytes. A larger batch is still returned whole.
const READ_BYTES: usize = 1 << 20;
/// Batches are validated as for this version of Produce.
const PRODUCE_VERSION: i16 = 13;

/// Handles another node's [`READ_SHARED`](chronik_context::node_calls::READ_SHARED) call.
pub(crate) async fn read_for_node(replicas: Arc<Replicas>, payload: Bytes) -> Result<Bytes, String> {
    let (from, _) = wire::bookmark(payload)?;
    Ok(wire::encode_read_response(read(replicas, from).await))
}

/// Handles another node's [`APPEND_SHARED`](chronik_context::node_calls::APPEND_SHARED) call.
pub(crate) async fn append_for_node(replicas: Arc<Replicas>, payload: Bytes) -> Result<Bytes, String> {
    let (at, batch) = wire::bookmark(payload)?;
    Ok(wire::encode_append_response(append(&replicas, at, batch).await))
}

/// Reads from a partition that this node leads, starting at the bookmark.
pub(super) async fn read(replicas: Arc<Replicas>, from: Bookmark) -> Result<SharedRead, SharedTopicError> {
    let partition = led(&replicas, &from)?;
    let epoch = partition.leader_epoch();
    if from.epoch > epoch {
        return Err(unavailable(&partition, ErrorCode::UnknownLeaderEpoch));
    }
    if partition.has_unflushed() {
        replicas
            .storage()
            .wait_until_flushed(&[(partition.clone(), partition.local_log().written_offset())], FLUSH_WAIT)
            .await;
    }
    let end = partition.latest().map_err(|error| unavailable(&partition, error))?;
    let end = end.min(partition.last_stable_offset());
    // After an unclean election, records that were read may be gone.
    let kept = replicas.committed().end_of_epoch(&from.topic, 0, from.epoch).unwrap_or(end);
    if from.offset > kept.max(0) {
        return Ok(SharedRead::Changed);
    }
    let next = |offset| Bookmark { epoch, offset, ..from };
    if from.offset >= end {
        return Ok(SharedRead::Batches { bytes: Bytes::new(), next: next(from.offset), at_end: true });
    }
    // The first records may have been deleted.
    let offset = from.offset.max(partition.log_start());
    let read = replicas.committed().read_committed(&from.topic, 0, offset, READ_BYTES).await;
    let (bytes, offset) = read.map_err(|error| unavailable(&partition, error))?;
    Ok(SharedRead::Batches { bytes: bytes.into(), next: next(offset), at_end: offset >= end })
}

/// Appends to a partition that this node leads, if it ends at the bookmark.
pub(super) async fn append(
    replicas: &Arc<Replicas>,
    at: Bookmark,
    batch: Bytes,
) -> Result<(), SharedTopicError> {
    let partition = led(replicas, &at)?;
    let refused =
        |why: &str| SharedTopicError::Refused(format!("{} rejected the batch: {why}", partition.topic));
    if !partition.write_source().accepts_writes() {
        return Err(refused(&PartitionAppendError::ReadOnly.to_string()));
    }
    let time = replicas.append_time(i32::try_from(TIMEOUT.as_millis()).unwrap_or(i32::MAX));
    let rules = partition.settings().produce_rules(PRODUCE_VERSION);
    let checked =
        validate_produce(batch.clone(), &rules, time.wall_ms).map_err(|error| match error.code {
            ErrorCode::MessageTooLarge => refused(&format!(
                "its {} bytes exceed max.message.bytes; raise it with `chronik topic alter {} --set \
             max.message.bytes={}`",
                batch.len(),
                partition.topic,
                batch.len().saturating_mul(2)
            )),
            _ => refused(&error.message),
        })?;
    let (size, count) = (checked.size(), checked.count());
    let batch = if checked.rewritten { checked.to_bytes(0, 0) } else { batch };
    let wait = ProduceWait::new(1);
    let appended = partition
        .append_at(at.offset, batch, wait.waiter(0), time)
        .map_err(|error| unavailable(&partition, error))?;
    if appended {
        replicas.on_appended(&partition, Acks::All, size, count);
    } else {
        replicas.on_marker(&partition);
    }
    replicas.storage().request_flush();
    replicas.storage().write();
    if !wait.finish_submitting() {
        ProduceCompletion(wait.clone()).await;
    }
    match wait.error(0) {
        // The competing append is readable by now.
        _ if !appended => Err(SharedTopicError::Overtaken),
        ErrorCode::None => Ok(()),
        error => {
            Err(SharedTopicError::Undecided(format!("{} responded with {}", partition.topic, error.name())))
        }
    }
}

fn led(replicas: &Replicas, at: &Bookmark) -> Result<Arc<Partition>, SharedTopicError> {
    let refused = |error: ErrorCode| {
        SharedTopicError::Unavailable(format!("the leader responded with {}", error.name()))
    };
    let topic = replicas.topics().by_id(at.topic).ok_or_else(|| refused(ErrorCode::UnknownTopicId))?;
    if topic.is_internal() {
        return Err(refused(ErrorCode::InvalidTopicException));
    }
    topic.led(0).cloned().map_err(refused)
}

fn unavailable(partition: &Partition, why: impl std::fmt::Display) -> SharedTopicError {
    SharedTopicError::Unavailable(format!("topic {} is unavailable: {why}", partition.topic))
}
