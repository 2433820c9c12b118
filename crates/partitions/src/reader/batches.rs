//! Builds and filters the batches of a read.

use bytes::Bytes;
use chronik_base::Chunk;
use chronik_log::{
    AbortedTransaction, AppendError, LogError, ReadError, ReadOutcome, ReadPlan, ReadRequest, join_chunks,
};
use chronik_records::{AbortedTransactions, BatchBuilder, BatchHeader, BatchOptions, Batches, empty_batch};

use crate::partition::state::Partition;

/// Removes the batches of aborted transactions. Markers are kept, as when nothing was aborted, because search tracks
/// leader epochs through them. Unparsable bytes are kept for the reader to report.
pub fn without_aborted(bytes: &[u8], aborted: Vec<AbortedTransaction>) -> Vec<u8> {
    let mut aborted = AbortedTransactions::new(aborted.iter().map(|a| (a.producer_id, a.first_offset)));
    let mut kept = Vec::with_capacity(bytes.len());
    let mut rest = bytes;
    while let Some(Ok(batch)) = Batches::new(rest).next() {
        let (head, tail) = rest.split_at(batch.header().total_size().min(rest.len()));
        if !aborted.leaves_out(&batch) || batch.header().attributes.is_control() {
            kept.extend_from_slice(head);
        }
        rest = tail;
    }
    kept.extend_from_slice(rest);
    kept
}

/// Returns a batch without records, which advances a log or a consumer past `offset`.
pub(crate) fn placeholder(offset: i64, leader_epoch: i32) -> Result<Bytes, AppendError> {
    let options =
        BatchOptions { base_offset: offset, partition_leader_epoch: leader_epoch, ..BatchOptions::default() };
    let mut builder = BatchBuilder::new(options);
    builder.append(0, None, None, &[]).map_err(remote_error)?;
    empty_batch(&BatchHeader::parse(&builder.finish().map_err(remote_error)?)?).map_err(remote_error)
}

pub(crate) fn remote_error(error: impl ToString) -> AppendError {
    chronik_log::LogError::Remote(error.to_string()).into()
}

/// Returns the result of a read that finds no records from its offset up to `end`. Consumers advance only with batches,
/// so without an empty one they would never reach the end of the log.
pub(crate) fn skip_to(end: i64, request: &ReadRequest) -> ReadOutcome {
    let batch = placeholder(end - 1, -1).map_err(|error| LogError::Remote(error.to_string()))?;
    if end > request.upper_bound || (batch.len() > request.max_bytes && !request.at_least_one) {
        return Ok((ReadPlan { next_offset: request.offset, ..ReadPlan::default() }, Vec::new()));
    }
    Ok((ReadPlan { bytes: batch.len(), chunks: vec![Chunk::Bytes(batch)], next_offset: end }, Vec::new()))
}

/// Blocks if the plan has ranges of files.
pub(crate) fn in_memory(
    partition: &Partition,
    (plan, aborted): (ReadPlan, Vec<AbortedTransaction>),
) -> Result<(Bytes, i64), ReadError> {
    let bytes = join_chunks(&plan.chunks).map_err(|error| partition.io_error(error))?;
    Ok((if aborted.is_empty() { bytes } else { without_aborted(&bytes, aborted).into() }, plan.next_offset))
}

#[cfg(test)]
mod tests {
    use chronik_records::{BatchBuilder, BatchOptions, EndTransaction, TimestampType};

    use super::*;

    #[test]
    fn only_the_marker_is_left_of_an_aborted_transaction() {
        let options = BatchOptions {
            producer_id: 1,
            producer_epoch: 0,
            transactional: true,
            ..BatchOptions::default()
        };
        let mut records = BatchBuilder::new(options);
        records.append(0, None, Some(b"v"), &[]).unwrap();
        let marker = EndTransaction { commit: false, coordinator_epoch: 0 };
        let marker = marker.to_batch(1, 0, 0, TimestampType::CreateTime).unwrap().to_vec();
        let mut log = records.finish().unwrap().to_vec();
        log.extend_from_slice(&marker);
        let aborted = vec![AbortedTransaction { producer_id: 1, first_offset: 0 }];
        assert_eq!(without_aborted(&log, aborted), marker);
    }
}
