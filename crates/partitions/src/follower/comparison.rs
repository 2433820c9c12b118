//! Finds where a log diverges from its leader's by comparing batches. That is for logs from before a discarded metadata
//! history, a promotion or a recovery of the quorum, whose leader epochs may have been reused for other records.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::{CallError, NodeId, Transport};
use chronik_context::node_calls::{GET_LOG_POSITIONS, READ_FOR_REPAIR};
use chronik_records::BatchHeader;

use crate::context::ReplicaContext;
use crate::partition::state::Partition;
use crate::wire;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the first offset from `start` on at which the leader lacks this log's record, or else the log end offset.
/// It may be too low if the logs are corrupt, or were compacted differently.
///
/// # Errors
/// The leader does not respond, or rejects the call because it is version 0.2.0 or earlier.
pub(crate) async fn first_difference(
    context: &ReplicaContext,
    partition: &Arc<Partition>,
    leader: NodeId,
    start: i64,
) -> Result<i64, CallError> {
    let request = wire::encode_keys(&[partition.key()]);
    let positions = context.peers.call(leader, GET_LOG_POSITIONS, request, CALL_TIMEOUT).await?;
    let leaders_end =
        wire::decode_positions(positions).ok().and_then(|mut all| all.pop()).map_or(0, |(_, at)| at.log_end);
    let end = leaders_end.min(partition.log.written_offset());
    let mut unknown = start.max(partition.log.log_start_offset()).min(end)..end;
    // Usually one log continues the other.
    let mut offset = end - 1;
    while !unknown.is_empty() {
        if has_same_batch(context, partition, leader, offset..leaders_end).await? {
            unknown.start = offset + 1;
        } else {
            unknown.end = offset;
        }
        offset = unknown.start.midpoint(unknown.end);
    }
    Ok(unknown.end)
}

/// Compares the batches that hold the first of the leader's `offsets`.
async fn has_same_batch(
    context: &ReplicaContext,
    partition: &Arc<Partition>,
    leader: NodeId,
    offsets: Range<i64>,
) -> Result<bool, CallError> {
    let request = wire::encode_repair_read(partition.key(), offsets.clone());
    let leaders = match context.peers.call(leader, READ_FOR_REPAIR, request, CALL_TIMEOUT).await {
        Err(CallError::Refused { .. }) => return Ok(false),
        response => BatchHeader::parse(&response?).ok(),
    };
    let log = partition.log.clone();
    let own =
        chronik_tasks::spawn_blocking(move || log.read_for_repair(offsets.start..log.written_offset())).await;
    let own = own.ok().and_then(|read| BatchHeader::parse(&read.ok()?).ok());
    Ok(own.is_some() && own == leaders)
}
