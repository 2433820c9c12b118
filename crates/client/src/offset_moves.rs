//! Plans consumer group offset resets.

use std::collections::BTreeMap;

use chronik_base::Timestamp;
use schemars::JsonSchema;
use serde::Serialize;

use crate::read::{EARLIEST, LATEST};
use crate::{Client, ClientError, TopicPartition};

/// The target of an offset reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveTo {
    /// The log start offset.
    Earliest,
    /// The end offset.
    Latest,
    /// A specific offset.
    Offset(i64),
    /// Forward by this many records, or backward if negative.
    Shift(i64),
    /// The first record at or after a timestamp.
    Time(Timestamp),
}

/// The offset reset of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct OffsetMove {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The currently committed offset, if any.
    pub before: Option<i64>,
    /// The offset to commit, always between the partition's start and end offsets.
    pub after: i64,
}

impl OffsetMove {
    /// Converts to the argument of [`Client::commit_offsets`].
    pub fn commit(&self) -> (TopicPartition, i64) {
        ((self.topic.clone(), self.partition), self.after)
    }
}

impl Client {
    /// Computes the new offsets of these partitions for a group with the `committed` offsets.
    ///
    /// # Errors
    /// [`ClientError::NothingCommitted`] if there is no offset to shift; [`ClientError::Refused`] for a partition that
    /// does not exist, has no leader, or whose offset lookup fails.
    pub async fn plan_moves(
        &self,
        partitions: &[TopicPartition],
        committed: &BTreeMap<TopicPartition, i64>,
        to: MoveTo,
    ) -> Result<Vec<OffsetMove>, ClientError> {
        let starts = self.offsets_at(partitions, EARLIEST).await?;
        let ends = self.offsets_at(partitions, LATEST).await?;
        let times = match to {
            MoveTo::Time(time) => self.offsets_at(partitions, time).await?,
            _ => BTreeMap::new(),
        };
        let mut moves = Vec::with_capacity(partitions.len());
        for key in partitions {
            let (topic, partition) = key.clone();
            // The batched lookup may have missed a partition whose leader moved.
            let start = match starts.get(key) {
                Some(start) => *start,
                None => self.offset_at(&topic, partition, EARLIEST).await?.unwrap_or(0),
            };
            let end = match ends.get(key) {
                Some(end) => *end,
                None => self.offset_at(&topic, partition, LATEST).await?.unwrap_or(start),
            };
            let before = committed.get(key).copied();
            let wanted = match to {
                MoveTo::Earliest => start,
                MoveTo::Latest => end,
                MoveTo::Offset(offset) => offset,
                MoveTo::Shift(by) => match before {
                    Some(before) => before.saturating_add(by),
                    None => return Err(ClientError::NothingCommitted { topic, partition }),
                },
                MoveTo::Time(time) => match times.get(key) {
                    Some(offset) => *offset,
                    // Only the single lookup distinguishes a failure from the absence of a later record.
                    None => self.offset_at(&topic, partition, time).await?.unwrap_or(end),
                },
            };
            moves.push(OffsetMove { topic, partition, before, after: wanted.clamp(start, end.max(start)) });
        }
        Ok(moves)
    }
}
