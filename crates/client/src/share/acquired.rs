//! Matches the batches of a ShareFetch response with its acquired offsets. Batches may have records that were not
//! acquired, and acquired offsets may have no record, because of compaction or transaction markers.

use chronik_protocol::messages::fetch;
use chronik_protocol::messages::share_fetch::{AcquiredRecords, PartitionData};
use chronik_records::Record;

use crate::{ClientError, FetchedPartition};

/// The outcome of a delivery attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// The offset has no record.
    Gap = 0,
    /// The record was processed.
    Accept = 1,
    /// The record is to be delivered again.
    Release = 2,
    /// The record cannot be processed, and is not delivered again.
    Reject = 3,
    /// The record is still being processed, and its lock starts anew (KIP-1222).
    Renew = 4,
    /// Inside a node only: a release with the delay of [`crate::ShareReader::release_delay_ms`].
    ReleaseAfter = 100,
    /// Inside a node only: the record never reached its worker, so the delivery does not count.
    Undelivered = 101,
}

/// The outcome for a range of offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    /// The partition.
    pub partition: i32,
    /// The first offset.
    pub first_offset: i64,
    /// The last offset, inclusive.
    pub last_offset: i64,
    /// The outcome.
    pub r#type: AcknowledgeType,
}

/// The records that one fetch acquired in a partition.
pub struct AcquiredPartition {
    /// The partition.
    pub partition: i32,
    /// The batches, which may have further records.
    pub batches: FetchedPartition,
    /// In offset order.
    ranges: Vec<AcquiredRecords>,
}

impl AcquiredPartition {
    pub(super) fn new(topic: &str, data: PartitionData) -> Self {
        let PartitionData { partition_index, records, acquired_records: ranges, .. } = data;
        let data = fetch::PartitionData { partition_index, records, ..Default::default() };
        Self { partition: partition_index, batches: FetchedPartition::of(topic, 0, data, false), ranges }
    }

    /// Offers each acquired record with its delivery count to `accept`, until it returns false. Appends an outcome for
    /// every acquired offset to `outcomes`: accepted, a gap, or released if it was declined or not reached.
    ///
    /// # Errors
    /// A batch is corrupt, or too large to decompress. The offsets from there on are released.
    pub fn visit(
        &self,
        outcomes: &mut Vec<Acknowledgement>,
        accept: &mut dyn FnMut(&Record<'_>, i16) -> bool,
    ) -> Result<(), ClientError> {
        let first = self.ranges.first().map_or(0, |range| range.first_offset);
        let mut cursor =
            AcquiredCursor { partition: self.partition, ranges: &self.ranges, next: first, outcomes };
        let mut is_declined = false;
        let read = self.batches.visit(&mut { first }, |record| {
            cursor.advance(record.offset, AcknowledgeType::Gap);
            let Some(range) = cursor.ranges.first() else { return false };
            if record.offset < range.first_offset.max(cursor.next) {
                return true;
            }
            is_declined = !accept(record, range.delivery_count);
            if !is_declined {
                cursor.advance(record.offset.saturating_add(1), AcknowledgeType::Accept);
            }
            !is_declined
        });
        let is_complete = read.is_ok() && !is_declined;
        cursor.advance(i64::MAX, if is_complete { AcknowledgeType::Gap } else { AcknowledgeType::Release });
        read
    }
}

/// The acquired offsets that have no outcome yet: those in `ranges` from `next` on.
struct AcquiredCursor<'a> {
    partition: i32,
    ranges: &'a [AcquiredRecords],
    next: i64,
    outcomes: &'a mut Vec<Acknowledgement>,
}

impl AcquiredCursor<'_> {
    /// Gives the offsets below `end` this outcome.
    fn advance(&mut self, end: i64, r#type: AcknowledgeType) {
        while let Some((range, later)) = self.ranges.split_first() {
            let first_offset = range.first_offset.max(self.next);
            let last_offset = range.last_offset.min(end.saturating_sub(1));
            if first_offset <= last_offset {
                self.next = last_offset + 1;
                let outcome =
                    Acknowledgement { partition: self.partition, first_offset, last_offset, r#type };
                match self.outcomes.last_mut() {
                    Some(last)
                        if (last.partition, last.r#type, last.last_offset + 1)
                            == (self.partition, r#type, first_offset) =>
                    {
                        last.last_offset = last_offset;
                    }
                    _ => self.outcomes.push(outcome),
                }
            }
            if range.last_offset >= end {
                return;
            }
            self.ranges = later;
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::Chunk;
    use chronik_records::{BatchBuilder, BatchOptions};

    use super::AcknowledgeType::{Accept, Gap, Release};
    use super::*;

    #[test]
    fn every_acquired_offset_gets_one_outcome() {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        (0..6).for_each(|_| builder.append(0, None, Some(b"job"), &[]).unwrap());
        let range = |first_offset, last_offset, delivery_count| AcquiredRecords {
            first_offset,
            last_offset,
            delivery_count,
        };
        let data = PartitionData {
            records: Some(vec![Chunk::Bytes(builder.finish().unwrap())]),
            acquired_records: vec![range(1, 2, 3), range(4, 1 << 40, 1)],
            ..Default::default()
        };
        let acquired = AcquiredPartition::new("jobs", data);
        let visit = |below| {
            let (mut outcomes, mut seen) = (Vec::new(), Vec::new());
            let mut accept = |record: &Record<'_>, deliveries| {
                seen.push((record.offset, deliveries));
                record.offset < below
            };
            acquired.visit(&mut outcomes, &mut accept).unwrap();
            (seen, Vec::from_iter(outcomes.iter().map(|one| (one.first_offset, one.last_offset, one.r#type))))
        };
        let (seen, outcomes) = visit(9);
        assert_eq!(seen, [(1, 3), (2, 3), (4, 1), (5, 1)]);
        assert_eq!(outcomes, [(1, 2, Accept), (4, 5, Accept), (6, 1 << 40, Gap)]);
        assert_eq!(visit(2).1, [(1, 1, Accept), (2, 2, Release), (4, 1 << 40, Release)]);
    }
}
