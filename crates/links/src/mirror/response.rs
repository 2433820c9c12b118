//! Checks one partition's part of a fetch response.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::{Chunk, TopicId};
use chronik_partitions::{SourceBatchError, SourceBatchFault, SourceBatches};
use chronik_protocol::messages::fetch::PartitionData;
use chronik_records::{BatchHeader, Batches};

use crate::source::{SourceError, SourceErrorKind, SourceResult};

/// The most offsets that a source's log may span. A segment covers 2^31, so sparse batches could create a file each.
const OFFSET_SPAN_MAX: i64 = 1 << 44;

/// What a link fetches for a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MirrorTarget {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The topic's id at the source, or zero.
    pub source_id: TopicId,
    /// The source's leader epoch, or -1.
    pub current_leader_epoch: i32,
    /// The offset to fetch. It is below `log_end` to compare the last batch, and above it for an empty mirror.
    pub offset: i64,
    /// The mirror's log end offset.
    pub log_end: i64,
    /// Identifies the validation of the source's log on which the fetch relies.
    pub generation: u64,
}

/// The source's response to a [`MirrorTarget`].
#[derive(Debug)]
pub struct MirrorFetch {
    /// The source's log start offset.
    pub start: i64,
    /// The source's high watermark.
    pub end: i64,
    /// The first batch, if the fetch was below the mirror's end.
    pub refetched: Option<BatchHeader>,
    /// The batches between the mirror's end and `end`.
    pub batches: Result<SourceBatches, SourceBatchError>,
}

impl MirrorFetch {
    pub(super) fn without_records(target: &MirrorTarget, (start, end): (i64, i64)) -> Self {
        Self { start, end, refetched: None, batches: SourceBatches::verify(Bytes::new(), target.log_end) }
    }

    /// `total_bytes` is the size of all records in the response.
    pub(super) fn read(
        target: &MirrorTarget,
        data: &PartitionData,
        total_bytes: usize,
    ) -> SourceResult<Self> {
        SourceError::check(data.error_code, None, "fetch")?;
        let (start, end) = (data.log_start_offset, data.high_watermark);
        if !(0..=end).contains(&start) {
            return Err(invalid_response(&format!(
                "has the log start offset {start} and the high watermark {end}"
            )));
        }
        if data.preferred_read_replica >= 0 {
            let message = "the source redirects the link to a follower: make its replica.selector.class choose the \
                           leader for clients without a rack";
            return Err(SourceError::new(SourceErrorKind::Unsupported, message));
        }
        let records = records_of(data);
        let refetched = if target.offset < target.log_end { batch_at(&records, target.offset) } else { None };
        // Size limits never cut the first batch of a response (KIP-74).
        let owes_batch =
            !records.is_empty() && records.len() == total_bytes && end > target.offset && refetched.is_none();
        let batches = match committed_batches(&records, target.log_end, end) {
            Ok(batches) if batches.is_empty() && owes_batch => {
                Err(invalid_batch(target.log_end, "it is incomplete, or has a lower offset".to_owned()))
            }
            other => other,
        };
        let first = batches.as_ref().ok().and_then(|batches| batches.headers().next());
        let lowest = first.map_or(start, |first| first.base_offset.min(start));
        if end - lowest > OFFSET_SPAN_MAX {
            return Err(invalid_response(&format!(
                "spans the offsets {lowest} to {end}, which exceeds the limit of {OFFSET_SPAN_MAX} offsets"
            )));
        }
        Ok(Self { start, end, refetched, batches })
    }

    pub(super) fn has_batches(&self) -> bool {
        self.batches.as_ref().is_ok_and(|batches| !batches.is_empty())
    }
}

/// A decoded response has the records of a partition in one chunk.
pub(super) fn records_of(data: &PartitionData) -> Bytes {
    match data.records.as_deref() {
        Some([Chunk::Bytes(bytes)]) => bytes.clone(),
        _ => Bytes::new(),
    }
}

/// Returns the intact batch that contains or follows `offset`.
pub(super) fn batch_at(records: &[u8], offset: i64) -> Option<BatchHeader> {
    let batch =
        Batches::new(records).map_while(Result::ok).find(|batch| batch.header().last_offset() >= offset)?;
    batch.verify_crc().is_ok().then_some(*batch.header())
}

/// Omits the batches above the high watermark, because no CRC covers their offsets. They are usually valid, and come
/// again: Kafka reads its high watermark before the records.
fn committed_batches(records: &Bytes, log_end: i64, end: i64) -> Result<SourceBatches, SourceBatchError> {
    let all = SourceBatches::verify(records.clone(), log_end)?;
    if all.is_empty() || all.end_offset() <= end {
        return Ok(all);
    }
    let whole = Batches::new(records).map_while(Result::ok);
    let size: usize =
        whole.take_while(|batch| batch.header().last_offset() < end).map(|batch| batch.bytes().len()).sum();
    let committed = SourceBatches::verify(records.slice(..size), log_end)?;
    if committed.is_empty() {
        return Err(invalid_batch(log_end, format!("it ends above the high watermark {end}")));
    }
    Ok(committed)
}

fn invalid_batch(offset: i64, cause: String) -> SourceBatchError {
    SourceBatchError { offset, fault: SourceBatchFault::Invalid(cause) }
}

pub(super) fn invalid_response(fault: &str) -> SourceError {
    let message = format!("the source's fetch response {fault}; check its logs, and any proxy before it");
    SourceError::new(SourceErrorKind::InvalidResponse, message)
}
