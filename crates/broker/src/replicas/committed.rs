//! Reads committed records for search, which runs outside the broker. It reads like a `read_committed` consumer, from
//! any local replica.

use std::sync::Arc;

use chronik_base::TopicId;
use chronik_log::{AbortedTransaction, PartitionKey, ReadError, ReadRequest};
use chronik_records::{AbortedTransactions, Batches};

use super::Replicas;
use super::partition::Partition;

/// The readable offset range of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommittedBounds {
    /// The log start offset.
    pub log_start: i64,
    /// The offset after the last committed record. No transaction is open below it.
    pub high_watermark: i64,
    /// See [`chronik_log::PartitionLog::cleaned`].
    pub cleaned: (i64, i64),
}

/// A failure to read committed records.
#[derive(Debug, thiserror::Error)]
pub enum CommittedError {
    /// This node has no replica of the partition.
    #[error("this node has no replica of partition {0}")]
    NotHosted(i32),
    /// The log rejected the read.
    #[error(transparent)]
    Log(#[from] ReadError),
}

/// The interface for search, which runs outside the broker.
impl Replicas {
    /// Returns a partition's bounds, or `None` if this node has no replica of it.
    pub fn committed_bounds(&self, topic: &TopicId, partition: i32) -> Option<CommittedBounds> {
        let partition = self.replica_of(topic, partition)?;
        Some(CommittedBounds {
            log_start: partition.log_start(),
            high_watermark: partition.last_stable_offset(),
            cleaned: partition.log.cleaned(),
        })
    }

    /// Returns about `max_bytes` of committed batches, at least one, starting with the batch that holds `offset`, and
    /// the offset after them. Aborted transactions are omitted.
    ///
    /// # Errors
    /// See [`CommittedError`].
    pub async fn read_committed(
        &self,
        topic: &TopicId,
        partition: i32,
        offset: i64,
        max_bytes: usize,
    ) -> Result<(Vec<u8>, i64), CommittedError> {
        let partition = self.replica_of(topic, partition).ok_or(CommittedError::NotHosted(partition))?;
        let upper_bound = partition.high_watermark();
        let request = ReadRequest {
            offset,
            max_bytes,
            upper_bound,
            at_least_one: true,
            is_committed: true,
            verifies: true,
        };
        let (bytes, next_offset) = self.read_batches(&partition, request).await?;
        Ok((bytes.into(), next_offset))
    }

    /// See [`chronik_log::PartitionLog::end_offset_for_epoch`]. Returns `None` without a local replica, and for a
    /// mirror, which is never truncated.
    pub fn end_of_epoch(&self, topic: &TopicId, partition: i32, epoch: i32) -> Option<i64> {
        let partition = self.replica_of(topic, partition).filter(|partition| !partition.is_mirror())?;
        partition.log.end_offset_for_epoch(epoch).map(|(_, end)| end)
    }

    /// Returns the first committed offset whose record has at least this timestamp.
    ///
    /// # Errors
    /// See [`CommittedError`].
    pub async fn committed_offset_for_time(
        &self,
        topic: &TopicId,
        partition: i32,
        timestamp: i64,
    ) -> Result<Option<i64>, CommittedError> {
        let partition = self.replica_of(topic, partition).ok_or(CommittedError::NotHosted(partition))?;
        let found = self.offset_for_timestamp(&partition, timestamp).await.map_err(ReadError::from)?;
        Ok(found.map(|found| found.offset).filter(|offset| *offset < partition.last_stable_offset()))
    }

    fn replica_of(&self, topic: &TopicId, partition: i32) -> Option<Arc<Partition>> {
        self.hosted(PartitionKey { topic_id: *topic, partition })
    }
}

/// Removes the batches of aborted transactions. Markers are kept, as when nothing was aborted, because search tracks
/// leader epochs through them. Unparsable bytes are kept for the reader to report.
pub(crate) fn without_aborted(bytes: &[u8], aborted: Vec<AbortedTransaction>) -> Vec<u8> {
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
