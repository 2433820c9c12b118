//! Verifies the batches of a link's source, which are untrusted, before any lock is taken.

use bytes::{Buf, Bytes};
use chronik_records::{BatchError, BatchHeader, BatchRef};

use crate::partition::appends::REPLICATED_BATCH_BYTES_MAX;
use crate::reader::batches::placeholder;

/// The highest mirrored offset. No partition gets this far, and the rest remains for appends after the promotion.
const OFFSET_MAX: i64 = 1 << 53;
/// A transaction marker has 78 bytes. Recovery needs every control batch to fit into a journal entry.
const CONTROL_BYTES_MAX: usize = 64 << 10;

/// A batch that cannot be mirrored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the source's batch at offset {offset} cannot be mirrored: {fault}")]
pub struct SourceBatchError {
    /// The offset that the mirror needs next.
    pub offset: i64,
    /// The cause.
    pub fault: SourceBatchFault,
}

/// The cause of a [`SourceBatchError`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SourceBatchFault {
    /// The batch has this magic byte.
    #[error("it has message format v{0}, and only v2 is supported")]
    OldFormat(i8),
    /// The source has other batches than the mirror.
    #[error("it begins below the end of the mirror")]
    Overlap,
    /// The batch is corrupt, or exceeds a limit.
    #[error("{0}")]
    Invalid(String),
}

fn invalid(cause: impl ToString) -> SourceBatchFault {
    SourceBatchFault::Invalid(cause.to_string())
}

/// Whole batches with valid headers and checksums, in offset order, that continue a mirror's log.
#[derive(Clone, Debug)]
pub struct SourceBatches {
    /// The end of the log for which they were fetched.
    pub(super) log_end: i64,
    pub(super) batches: Vec<BatchRef>,
}

impl SourceBatches {
    /// Verifies the `records` of a fetch response, for a log that ends at `log_end`. Skips leading batches below that
    /// offset, and stops before an incomplete or invalid batch, with which the next fetch begins.
    ///
    /// # Errors
    /// The first new batch is invalid.
    pub fn verify(mut records: Bytes, log_end: i64) -> Result<Self, SourceBatchError> {
        let mut verified = Self { log_end, batches: Vec::new() };
        loop {
            match verified.take_batch(&mut records) {
                Ok(true) => {}
                Err(fault) if verified.is_empty() => return Err(SourceBatchError { offset: log_end, fault }),
                Ok(false) | Err(_) => return Ok(verified),
            }
        }
    }

    /// Returns a batch without records that advances a log to `end`, for a source whose last offsets are in no batch.
    /// Followers and consumers advance only with batches.
    ///
    /// # Errors
    /// `end` is not a valid offset above 0.
    pub fn gap(log_end: i64, end: i64, source_epoch: i32) -> Result<Self, SourceBatchError> {
        let last = end.saturating_sub(1);
        let batch = check_offset(last).and_then(|()| placeholder(last, source_epoch).map_err(invalid));
        Self::verify(batch.map_err(|fault| SourceBatchError { offset: log_end, fault })?, log_end)
    }

    /// Returns whether `records` began with a whole batch.
    fn take_batch(&mut self, records: &mut Bytes) -> Result<bool, SourceBatchFault> {
        let batch = match BatchRef::parse(records) {
            Ok(batch) => batch,
            Err(BatchError::Incomplete { need, .. }) => {
                return check_size(need, REPLICATED_BATCH_BYTES_MAX).map(|()| false);
            }
            Err(BatchError::Magic(magic @ (0 | 1))) => return Err(SourceBatchFault::OldFormat(magic)),
            Err(error) => return Err(invalid(error)),
        };
        batch.as_batch().verify_crc().map_err(invalid)?;
        let header = *batch.header();
        check_header(&header)?;
        records.advance(header.total_size());
        if header.base_offset >= self.end_offset() {
            self.batches.push(batch);
        } else if !self.is_empty() || header.next_offset() > self.log_end {
            return Err(SourceBatchFault::Overlap);
        }
        Ok(true)
    }

    /// Returns whether there is no batch.
    pub fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Returns the batches' headers.
    pub fn headers(&self) -> impl Iterator<Item = &BatchHeader> {
        self.batches.iter().map(BatchRef::header)
    }

    /// Returns the total size in bytes.
    pub fn bytes(&self) -> usize {
        self.headers().map(BatchHeader::total_size).sum()
    }

    /// Returns the log end offset after the batches.
    pub fn end_offset(&self) -> i64 {
        self.batches.last().map_or(self.log_end, |last| last.header().next_offset())
    }

    /// Returns the highest leader epoch, and at least 0.
    pub fn max_epoch(&self) -> i32 {
        self.headers().map(|header| header.partition_leader_epoch).fold(0, i32::max)
    }
}

fn check_offset(offset: i64) -> Result<(), SourceBatchFault> {
    if !(0..=OFFSET_MAX).contains(&offset) {
        return Err(invalid(format!("offset {offset} is not between 0 and {OFFSET_MAX}")));
    }
    Ok(())
}

fn check_size(bytes: usize, limit: usize) -> Result<(), SourceBatchFault> {
    if bytes > limit {
        return Err(invalid(format!("its {bytes} bytes exceed the limit of {limit}")));
    }
    Ok(())
}

/// Checks what the log relies on. Compaction may have removed any of a batch's records.
fn check_header(header: &BatchHeader) -> Result<(), SourceBatchFault> {
    let BatchHeader { attributes, last_offset_delta, record_count, partition_leader_epoch, .. } = *header;
    check_offset(header.base_offset)?;
    check_offset(header.last_offset())?;
    let limit = if attributes.is_control() { CONTROL_BYTES_MAX } else { REPLICATED_BATCH_BYTES_MAX };
    check_size(header.total_size(), limit)?;
    let cause = if last_offset_delta < 0 || record_count < 0 || record_count - 1 > last_offset_delta {
        format!("it has {record_count} records, and a last offset delta of {last_offset_delta}")
    } else if partition_leader_epoch < -1 {
        format!("it has the invalid leader epoch {partition_leader_epoch}")
    } else if attributes.compression().is_none() {
        format!("it has the unknown compression type {}", attributes.compression_id())
    } else if attributes.is_transactional() && !header.has_producer_id() {
        "it is transactional, but has no producer id".to_owned()
    } else {
        return Ok(());
    };
    Err(SourceBatchFault::Invalid(cause))
}
