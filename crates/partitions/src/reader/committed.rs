//! Reads like a `read_committed` consumer, from any local replica, for search, tables and the schema registry.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::TopicId;
use chronik_log::{PartitionKey, ReadError, ReadRequest};

use super::routing::PartitionReader;
use crate::context::ReplicaContext;
use crate::partition::state::Partition;
use crate::partition::tiers::WriteSource;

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

/// Reads the committed records of partitions by topic id.
pub struct CommittedReader {
    pub(crate) context: Arc<ReplicaContext>,
    pub(crate) reader: Arc<PartitionReader>,
}

impl CommittedReader {
    /// Returns a partition's bounds, or `None` if this node has no replica of it.
    pub fn bounds(&self, topic: &TopicId, partition: i32) -> Option<CommittedBounds> {
        let partition = self.replica_of(topic, partition)?;
        Some(CommittedBounds {
            log_start: partition.log_start(),
            high_watermark: partition.last_stable_offset(),
            cleaned: partition.log.cleaned(),
        })
    }

    /// See [`chronik_log::PartitionLog::compacted_end`]. Returns `None` if this node has no replica of the partition.
    pub fn compacted_end(&self, topic: &TopicId, partition: i32) -> Option<i64> {
        Some(self.replica_of(topic, partition)?.log.compacted_end())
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
        let (bytes, next_offset) = self.read_range(topic, partition, offset..i64::MAX, max_bytes).await?;
        Ok((bytes.into(), next_offset))
    }

    /// As [`CommittedReader::read_committed`], without the batches beyond `offsets`.
    ///
    /// # Errors
    /// See [`CommittedError`].
    pub async fn read_range(
        &self,
        topic: &TopicId,
        partition: i32,
        offsets: Range<i64>,
        max_bytes: usize,
    ) -> Result<(Bytes, i64), CommittedError> {
        let partition = self.replica_of(topic, partition).ok_or(CommittedError::NotHosted(partition))?;
        let upper_bound = partition.high_watermark().min(offsets.end);
        let request = ReadRequest {
            offset: offsets.start,
            max_bytes,
            upper_bound,
            at_least_one: true,
            is_committed: true,
            verifies: true,
        };
        Ok(self.reader.read_batches(&partition, request).await?)
    }

    /// Returns the leader epoch of a local record.
    pub fn epoch_at(&self, topic: &TopicId, partition: i32, offset: i64) -> Option<i32> {
        self.replica_of(topic, partition)?.log.epoch_at(offset)
    }

    /// Returns where the first leader epoch after `epoch` begins, if the local log has one.
    pub fn start_of_later_epoch(&self, topic: &TopicId, partition: i32, epoch: i32) -> Option<i64> {
        let log = &self.replica_of(topic, partition)?.log;
        log.latest_epoch().filter(|latest| *latest > epoch)?;
        log.end_offset_for_epoch(epoch).map(|(_, end)| end)
    }

    /// Returns the offset after the last replicated record, which may be in an open transaction.
    pub fn high_watermark(&self, topic: &TopicId, partition: i32) -> Option<i64> {
        Some(self.replica_of(topic, partition)?.high_watermark())
    }

    /// Returns whether this node leads a partition.
    pub fn leads(&self, topic: &TopicId, partition: i32) -> bool {
        self.replica_of(topic, partition).is_some_and(|partition| partition.is_leader())
    }

    /// See [`chronik_log::PartitionLog::end_offset_for_epoch`]. Returns `None` without a local replica, and for a
    /// mirror, which is never truncated.
    pub fn end_of_epoch(&self, topic: &TopicId, partition: i32, epoch: i32) -> Option<i64> {
        let partition = self
            .replica_of(topic, partition)
            .filter(|partition| partition.write_source() != WriteSource::Bucket)?;
        partition.log.end_offset_for_epoch(epoch).map(|(_, end)| end)
    }

    /// Returns the first committed offset whose record has at least this timestamp.
    ///
    /// # Errors
    /// See [`CommittedError`].
    pub async fn offset_for_time(
        &self,
        topic: &TopicId,
        partition: i32,
        timestamp: i64,
    ) -> Result<Option<i64>, CommittedError> {
        let partition = self.replica_of(topic, partition).ok_or(CommittedError::NotHosted(partition))?;
        let found = self.reader.offset_for_timestamp(&partition, timestamp).await.map_err(ReadError::from)?;
        Ok(found.map(|found| found.offset).filter(|offset| *offset < partition.last_stable_offset()))
    }

    fn replica_of(&self, topic: &TopicId, partition: i32) -> Option<Arc<Partition>> {
        self.context.hosted(PartitionKey { topic_id: *topic, partition })
    }
}
