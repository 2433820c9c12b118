//! The unacknowledged batches of one link on this node.
//!
//! One lock covers a sequence check with its queueing, and a failure with its note in the log. So a producer's next
//! batch finds its predecessor in the queue, in the log, or among the log's rejected batches.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_base::{ErrorCode, Timestamp};
use chronik_log::{PartitionKey, PrincipalLookup};
use chronik_partitions::{AppendTime, Partition};
use chronik_records::BatchHeader;
use tokio::sync::{Notify, oneshot};

use super::confirm::ExpectedBatch;
use super::direct_writes::DirectWrites;
use super::policy::ForwardDeadline;
use super::queue::{ForwardAction, ForwardQueue};
use super::result::{ForwardAck, ForwardError, ForwardResult, ForwardedWrite};

/// A link that holds this much memory rejects batches. From half of it on, connections get backpressure.
const BYTES_MAX: usize = 64 << 20;
/// The memory of a batch beside its records.
const BATCH_OVERHEAD_BYTES: usize = 1024;
/// A partition with this many batches rejects further ones.
const BATCHES_MAX: usize = 1024;
/// From this many on, its producers' connections get backpressure.
const BATCHES_CONGESTED: usize = 16;

/// What the produce handlers share with a link's task.
#[derive(Default)]
pub(super) struct SharedBacklog {
    pub(super) backlog: Mutex<ForwardBacklog>,
    pub(super) added: Notify,
}

#[derive(Default)]
pub(super) struct ForwardBacklog {
    /// Only the partitions that are not idle.
    pub(super) queues: BTreeMap<PartitionKey, (Arc<Partition>, ForwardQueue)>,
    pub(super) batches: BTreeMap<u64, BacklogBatch>,
    pub(super) direct_writes: BTreeMap<PartitionKey, DirectWrites>,
    /// The waits that the task has yet to start.
    pub(super) confirmations: Vec<BatchConfirmation>,
    pub(super) has_task: bool,
    /// Until this time, new writes are [`ForwardedWrite::is_delayed`].
    pub(super) delayed_until_ms: u64,
    bytes: usize,
    next_id: u64,
}

pub(super) struct BacklogBatch {
    pub(super) records: Bytes,
    pub(super) header: BatchHeader,
    committed_before: i64,
    deadline_ms: u64,
    reply: oneshot::Sender<ForwardResult>,
}

pub(super) struct BatchConfirmation {
    pub(super) id: u64,
    pub(super) partition: Arc<Partition>,
    pub(super) expected: ExpectedBatch,
    pub(super) deadline_ms: u64,
}

/// Makes the log reject the batch's successors until it is retried, also after a promotion.
pub(super) fn note_failed(partition: &Partition, records: &Bytes, wall_ms: Timestamp) {
    partition.note_rejected(records, ErrorCode::NotEnoughReplicas, wall_ms);
}

fn duplicate_ack(partition: &Partition, base_offset: i64) -> ForwardAck {
    ForwardAck { base_offset, log_append_time: -1, log_start_offset: partition.log_start() }
}

/// Returns the response for a batch that has been mirrored since it was queued.
pub(super) fn find_duplicate(
    partition: &Partition,
    header: &BatchHeader,
    wall_ms: Timestamp,
) -> Option<ForwardResult> {
    match partition.local_log().check_forwarded(header, wall_ms, &|| None) {
        Ok(offset) => Some(Ok(duplicate_ack(partition, offset?))),
        Err(error) if error.error_code() == ErrorCode::DuplicateSequenceNumber => {
            Some(Err(ForwardError::new(error.error_code(), error.to_string())))
        }
        Err(_) => None,
    }
}

impl ForwardBacklog {
    /// Queues a batch, unless it would overtake another of its producer, or there is no room.
    pub(super) fn add(
        &mut self,
        partition: &Arc<Partition>,
        records: Bytes,
        header: BatchHeader,
        deadline: ForwardDeadline,
        AppendTime { wall_ms, now_ms, .. }: AppendTime,
        principal: PrincipalLookup<'_>,
    ) -> Result<ForwardedWrite, ForwardError> {
        let (key, committed_before) = (partition.key(), partition.high_watermark());
        let queue = self.queues.get(&key).map(|(_, queue)| queue);
        let duplicate = match partition.local_log().check_forwarded(&header, wall_ms, principal) {
            Ok(duplicate) => duplicate,
            Err(_) if queue.is_some_and(|queue| queue.has_predecessor(&header)) => None,
            Err(error) => return Err(ForwardError::new(error.error_code(), error.to_string())),
        };
        let waiting = queue.map_or(0, ForwardQueue::len);
        if waiting >= BATCHES_MAX || self.bytes >= BYTES_MAX {
            note_failed(partition, &records, wall_ms);
            return Err(ForwardError::retriable(format!(
                "too many writes wait for the link's source (the limits are {BATCHES_MAX} batches per partition and \
                 {BYTES_MAX} bytes per node): retry"
            )));
        }
        let (id, (reply, result)) = (self.next_id, oneshot::channel());
        self.next_id += 1;
        self.bytes += records.len() + BATCH_OVERHEAD_BYTES;
        self.batches.insert(
            id,
            BacklogBatch { records, header, committed_before, deadline_ms: deadline.sent_ms, reply },
        );
        let ack = duplicate.map(|offset| duplicate_ack(partition, offset));
        self.queues.entry(key).or_insert_with(|| (partition.clone(), ForwardQueue::default()));
        self.change(key, wall_ms, |_, queue| queue.push(id, header, deadline, ack));
        Ok(ForwardedWrite {
            is_congested: waiting >= BATCHES_CONGESTED || self.bytes >= BYTES_MAX / 2,
            is_delayed: now_ms < self.delayed_until_ms,
            result,
        })
    }

    /// Changes a partition's queue, and executes its actions.
    pub(super) fn change(
        &mut self,
        key: PartitionKey,
        wall_ms: Timestamp,
        change: impl FnOnce(&Partition, &mut ForwardQueue) -> Vec<ForwardAction>,
    ) {
        let Some((partition, queue)) = self.queues.get_mut(&key) else { return };
        for action in change(partition, queue) {
            match action {
                ForwardAction::Confirm(id, ack) => {
                    let Some(batch) = self.batches.get(&id) else { continue };
                    let header = BatchHeader { base_offset: ack.base_offset, ..batch.header };
                    self.confirmations.push(BatchConfirmation {
                        id,
                        partition: partition.clone(),
                        expected: ExpectedBatch {
                            header,
                            records: batch.records.clone(),
                            log_append_time: ack.log_append_time,
                            committed_before: batch.committed_before,
                        },
                        deadline_ms: batch.deadline_ms,
                    });
                }
                ForwardAction::Respond(id, result) => {
                    let Some(batch) = self.batches.remove(&id) else { continue };
                    self.bytes -= batch.records.len() + BATCH_OVERHEAD_BYTES;
                    if result.is_err() {
                        note_failed(partition, &batch.records, wall_ms);
                    }
                    // The producer may have disconnected.
                    let _ = batch.reply.send(result);
                }
            }
        }
        if queue.is_idle() {
            self.queues.remove(&key);
        }
    }

    pub(super) fn change_all(
        &mut self,
        wall_ms: Timestamp,
        mut change: impl FnMut(&Partition, &mut ForwardQueue) -> Vec<ForwardAction>,
    ) {
        for key in Vec::from_iter(self.queues.keys().copied()) {
            self.change(key, wall_ms, &mut change);
        }
    }
}
