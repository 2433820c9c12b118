//! Waits for a forwarded batch in the local log.
//!
//! Its offset alone is no evidence. A source that is truncated or re-created, before or after its response, gives the
//! same offset to two batches.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::Timestamp;
use chronik_log::{ReadError, ReadRequest};
use chronik_partitions::Partition;
use chronik_records::{Batch, BatchHeader, DEFAULT_MAX_DECOMPRESSED_BYTES, Record, TimestampType};

use crate::context::LinkContext;

/// A batch that the source has acknowledged.
pub(super) struct ExpectedBatch {
    /// The producer's header, with the source's base offset.
    pub(super) header: BatchHeader,
    /// The whole batch, as the producer sent it.
    pub(super) records: Bytes,
    /// From the source's response, or -1.
    pub(super) log_append_time: Timestamp,
    /// The high watermark when the batch arrived.
    pub(super) committed_before: i64,
}

impl ExpectedBatch {
    /// Returns whether the batch is committed here, once that is decided.
    pub(super) async fn await_commit(self, context: &LinkContext, partition: &Arc<Partition>) -> bool {
        if !partition.wait_until_mirrored(self.header.next_offset()).await {
            return false;
        }
        let offset = self.header.base_offset;
        let known = partition
            .local_log()
            .check_forwarded(&self.header, context.node.wall_ms(), &|| None)
            .ok()
            .flatten();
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
            Ok((bytes, _)) => self.matches(Batch::parse(&bytes).ok()),
            Err(ReadError::OutOfRange(_)) => self.matches(None),
            Err(_) => false,
        }
    }

    /// Compares with the first batch from the expected offset on.
    pub(super) fn matches(&self, found: Option<Batch<'_>>) -> bool {
        let sent = &self.header;
        let is_new = sent.base_offset >= self.committed_before;
        let found = found.filter(|found| {
            found.header().base_offset <= sent.last_offset() && found.header().record_count > 0
        });
        // Compaction or retention has removed these offsets.
        let Some(found) = found else { return is_new };
        let stored = found.header();
        if (stored.base_offset, stored.last_offset_delta, stored.producer_id)
            != (sent.base_offset, sent.last_offset_delta, sent.producer_id)
        {
            return false;
        }
        if sent.has_producer_id() {
            return (stored.producer_epoch, stored.base_sequence)
                == (sent.producer_epoch, sent.base_sequence);
        }
        let has_append_time = self.log_append_time < 0
            || (is_restamped(stored) && stored.max_timestamp == self.log_append_time);
        is_new && has_append_time && Batch::parse(&self.records).is_ok_and(|sent| is_copy(&sent, &found))
    }
}

fn is_restamped(header: &BatchHeader) -> bool {
    header.attributes.timestamp_type() == TimestampType::LogAppendTime
}

/// Returns whether `stored` has only records of `sent`, in their order. The source may have recompressed, renumbered or
/// compacted them, or set their timestamps, so the CRCs can differ.
fn is_copy(sent: &Batch<'_>, stored: &Batch<'_>) -> bool {
    let has_new_times = is_restamped(stored.header());
    if sent.record_bytes() == stored.record_bytes() {
        return has_new_times || sent.header().base_timestamp == stored.header().base_timestamp;
    }
    // Kafka re-encodes the keys of headers, which changes those that are not UTF-8.
    let is_same = |one: &Record<'_>, other: &Record<'_>| {
        (one.key, one.value) == (other.key, other.value)
            && (has_new_times || one.timestamp == other.timestamp)
            && one.headers.map(|header| header.value).eq(other.headers.map(|header| header.value))
    };
    chronik_tasks::block_in_place(|| {
        let limit = DEFAULT_MAX_DECOMPRESSED_BYTES;
        // A topic may allow larger batches, and their producers must not retry forever.
        let (Ok(sent), Ok(stored)) = (sent.records(limit), stored.records(limit)) else { return true };
        let mut originals = sent.as_sent().map_while(Result::ok);
        stored
            .as_sent()
            .map_while(Result::ok)
            .all(|record| originals.any(|original| is_same(&original, &record)))
    })
}
