//! Waits for a forwarded batch in the local log.
//!
//! Its offset alone is no evidence. A source that is truncated or re-created, before or after its response, gives the
//! same offset to two batches.

use std::sync::Arc;

use chronik_base::mutant;
use chronik_log::{ReadError, ReadRequest};
use chronik_partitions::Partition;
use chronik_records::{BatchHeader, TimestampType};

use crate::context::LinkContext;

/// A batch that the source has acknowledged.
#[derive(Clone, Copy)]
pub(super) struct ExpectedBatch {
    /// The producer's header, with the source's base offset.
    pub(super) header: BatchHeader,
    /// The high watermark when the batch arrived.
    pub(super) committed_before: i64,
}

impl ExpectedBatch {
    /// Returns whether the batch is committed here, once that is decided.
    pub(super) async fn is_committed(self, context: &LinkContext, partition: &Arc<Partition>) -> bool {
        if mutant::is_planted("ForwardAcksEarly") {
            return true;
        }
        if !partition.wait_until_mirrored(self.header.next_offset()).await {
            return false;
        }
        let offset = self.header.base_offset;
        let known =
            partition.local_log().check_forwarded(&self.header, context.node.wall_ms()).ok().flatten();
        if known == Some(offset) {
            return true;
        }
        let request = ReadRequest {
            offset,
            max_bytes: 0,
            upper_bound: i64::MAX,
            at_least_one: true,
            is_committed: false,
            verifies: false,
        };
        match context.replicas.reader().read_batches(partition, request).await {
            Ok((bytes, _)) => self.matches(BatchHeader::parse(&bytes).ok()),
            Err(ReadError::OutOfRange(_)) => self.matches(None),
            Err(_) => false,
        }
    }

    /// Compares with the first batch from the expected offset on. The source may have recompressed or compacted the
    /// batch, or set its timestamps, so the CRCs can differ.
    pub(super) fn matches(&self, stored: Option<BatchHeader>) -> bool {
        let sent = &self.header;
        let is_new = sent.base_offset >= self.committed_before;
        let stored =
            stored.filter(|stored| stored.base_offset <= sent.last_offset() && stored.record_count > 0);
        // Compaction or retention has removed these offsets.
        let Some(stored) = stored else { return is_new };
        if (stored.base_offset, stored.last_offset_delta, stored.producer_id)
            != (sent.base_offset, sent.last_offset_delta, sent.producer_id)
        {
            return false;
        }
        if sent.has_producer_id() {
            return (stored.producer_epoch, stored.base_sequence)
                == (sent.producer_epoch, sent.base_sequence);
        }
        let has_new_times = stored.attributes.timestamp_type() == TimestampType::LogAppendTime
            || stored.record_count < sent.record_count;
        is_new
            && (has_new_times
                || stored.base_timestamp == sent.base_timestamp
                || stored.max_timestamp == sent.max_timestamp)
    }
}
