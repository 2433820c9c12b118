//! Finds where a log diverges from its leader's by comparing batches. That is for logs from before a discarded metadata
//! history, a promotion or a recovery of the quorum, whose leader epochs may have been reused for other records, and for
//! records of which the leader has only the uploads, and thus no epochs.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::{CallError, NodeId, Transport};
use chronik_context::node_calls::{GET_LOG_POSITIONS, READ_FOR_REPAIR};
use chronik_log::LogError;
use chronik_meta::RemoteLog;
use chronik_records::BatchHeader;
use chronik_remote::RemoteRead;

use crate::context::ReplicaContext;
use crate::partition::state::Partition;
use crate::reader::remote::{RemoteReads, log_error};
use crate::wire;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Bisects a range of offsets for the end of two logs' common prefix.
struct PrefixSearch {
    /// The logs are equal below this range, and differ from its end on.
    unknown: Range<i64>,
    offset: i64,
}

impl PrefixSearch {
    /// Begins at the last offset, because usually one log continues the other.
    fn new(offsets: Range<i64>) -> Self {
        Self { offset: offsets.end - 1, unknown: offsets }
    }

    fn next_offset(&self) -> Option<i64> {
        (!self.unknown.is_empty()).then_some(self.offset)
    }

    fn record(&mut self, is_equal: bool) {
        if is_equal {
            self.unknown.start = self.offset + 1;
        } else {
            self.unknown.end = self.offset;
        }
        self.offset = self.unknown.start.midpoint(self.unknown.end);
    }
}

/// Returns the first offset at which the leader lacks this log's record and has not deleted it, or else the log end offset.
/// Below the leader's local log, which begins at `leaders_start`, its records are those of the remote log. The result may
/// be too low if a log is unreadable, or if they were compacted differently.
///
/// # Errors
/// The leader does not respond, or rejects the call because it is version 0.2.0 or earlier.
pub(crate) async fn first_difference(
    context: &ReplicaContext,
    remote: &RemoteReads,
    partition: &Arc<Partition>,
    leader: NodeId,
    leaders_start: i64,
) -> Result<i64, CallError> {
    let request = wire::encode_keys(&[partition.key()]);
    let positions = context.peers.call(leader, GET_LOG_POSITIONS, request, CALL_TIMEOUT).await?;
    let leaders_end =
        wire::decode_positions(positions).ok().and_then(|mut all| all.pop()).map_or(0, |(_, at)| at.log_end);
    let tier = partition.tier();
    let start = tier.map_or(leaders_start, |tier| tier.start.min(leaders_start));
    let end = leaders_end.min(partition.log.written_offset());
    let mut search = PrefixSearch::new(start.max(partition.log.log_start_offset()).min(end)..end);
    while let Some(offset) = search.next_offset() {
        let leaders = match tier.filter(|_| offset < leaders_start) {
            None => leaders_batch(context, partition, leader, offset..leaders_end).await?,
            Some(tier) if offset >= tier.end => None,
            Some(tier) => match uploaded_batch(remote, partition, tier, offset).await {
                Ok(batch) => batch,
                // Each further read could take as long to fail.
                Err(_) => return Ok(search.unknown.start.max(start)),
            },
        };
        search.record(leaders.is_some() && own_batch(partition, offset).await == leaders);
    }
    Ok(search.unknown.end.max(start))
}

/// Returns the first of `offsets` at which the remote log is known to have another batch than this log.
///
/// # Errors
/// The remote log is unreadable.
pub(crate) async fn first_other_upload(
    remote: &RemoteReads,
    partition: &Partition,
    tier: RemoteLog,
    offsets: Range<i64>,
) -> Result<Option<i64>, LogError> {
    let mut search = PrefixSearch::new(offsets.clone());
    while let Some(offset) = search.next_offset() {
        // The remote log has a gap where records expired before their upload.
        let uploaded = uploaded_batch(remote, partition, tier, offset).await?;
        let uploaded = uploaded.filter(|batch| batch.base_offset <= offset);
        search.record(
            uploaded.zip(own_batch(partition, offset).await).is_none_or(|(uploaded, own)| uploaded == own),
        );
    }
    Ok(Some(search.unknown.end).filter(|offset| offsets.contains(offset)))
}

/// Returns the header of the leader's batch with the first of `offsets`, unless it has none that it can read.
async fn leaders_batch(
    context: &ReplicaContext,
    partition: &Partition,
    leader: NodeId,
    offsets: Range<i64>,
) -> Result<Option<BatchHeader>, CallError> {
    let request = wire::encode_repair_read(partition.key(), offsets);
    match context.peers.call(leader, READ_FOR_REPAIR, request, CALL_TIMEOUT).await {
        Err(CallError::Refused { .. }) => Ok(None),
        response => Ok(BatchHeader::parse(&response?).ok()),
    }
}

async fn uploaded_batch(
    remote: &RemoteReads,
    partition: &Partition,
    tier: RemoteLog,
    offset: i64,
) -> Result<Option<BatchHeader>, LogError> {
    let (reader, prefix) = remote.source(partition.key())?;
    let read = RemoteRead { offset, upper_bound: tier.end, max_bytes: 1, at_least_one: true };
    let read = reader.read(&prefix, &tier, read).await.map_err(log_error)?;
    Ok(BatchHeader::parse(&read.bytes).ok())
}

async fn own_batch(partition: &Partition, offset: i64) -> Option<BatchHeader> {
    let log = partition.log.clone();
    let read = chronik_tasks::spawn_blocking(move || log.read_for_repair(offset..log.written_offset())).await;
    BatchHeader::parse(&read.ok()?.ok()?).ok()
}
