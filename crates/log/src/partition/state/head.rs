//! The end of a log: where the next batch goes, and what the batches so far say about producers and leader epochs.

use chronik_base::{ErrorCode, invariant};
use chronik_records::{Batch, BatchHeader, EndTransaction};

use super::epochs::LeaderEpochCache;
use super::tail::LogTail;
use crate::entry::TruncationPoint;
use crate::fault::StorageFault;
use crate::options::PartitionOptions;
use crate::producers::PartitionProducers;
use crate::queue::SegmentLocation;

/// The segment that the next batch goes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ActiveSegment {
    pub(crate) segment: i64,
    /// Where the next batch begins.
    pub(crate) position: u64,
    /// Wall clock time of the segment's first append.
    pub(crate) created_ms: i64,
}

/// A truncation in progress. Its entry is in the journal or may still get there, so after an error it must be completed
/// regardless of later requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PendingTruncation {
    /// Truncation to this end offset.
    BackTo(i64),
    /// Discards the log and restarts it at `offset`. `is_first` means that no other truncation was pending.
    Reset { offset: i64, is_first: bool },
}

/// The state that each append advances, and that a truncation takes back.
pub(crate) struct LogHead {
    /// Offset that the next record gets.
    end: i64,
    active: ActiveSegment,
    /// Whether the next batch must start a new segment. The truncated batches are still in the journal, and recovery
    /// could replay them over a direct batch, which the journal does not hold.
    leaves_segment: bool,
    epochs: LeaderEpochCache,
    /// When this node became leader, in wall clock milliseconds, and at which offset. Only set if there may have been a
    /// previous leader.
    led_since: Option<(i64, i64)>,
    /// The pending truncation, which blocks appends until it completes.
    truncating: Option<PendingTruncation>,
    /// Number of truncations and resets.
    truncations: u64,
    pub(crate) producers: PartitionProducers,
    /// Its unspilled batches start where the segments end.
    pub(crate) tail: LogTail,
}

impl ActiveSegment {
    /// Returns an empty segment at `offset`.
    pub(crate) fn at(offset: i64) -> Self {
        Self { segment: offset, position: 0, created_ms: 0 }
    }
}

impl LogHead {
    /// Creates the head of a log without known producers and epochs.
    pub(crate) fn new(end: i64, active: ActiveSegment) -> Self {
        Self {
            end,
            active,
            leaves_segment: false,
            epochs: LeaderEpochCache::default(),
            led_since: None,
            truncating: None,
            truncations: 0,
            producers: PartitionProducers::default(),
            tail: LogTail::default(),
        }
    }

    /// Sets the end that recovery has found in a checkpoint or in the segments.
    pub(crate) fn restore(&mut self, end: i64, active: ActiveSegment, epochs: LeaderEpochCache) {
        (self.end, self.active, self.epochs) = (end, active, epochs);
    }

    #[inline]
    pub(crate) fn end(&self) -> i64 {
        self.end
    }

    #[inline]
    pub(crate) fn active(&self) -> ActiveSegment {
        self.active
    }

    #[inline]
    pub(crate) fn epochs(&self) -> &LeaderEpochCache {
        &self.epochs
    }

    /// Returns when this node became leader, in wall clock milliseconds, and at which offset, if clients may have sent
    /// batches to another leader before.
    #[inline]
    pub(crate) fn led_since(&self) -> Option<(i64, i64)> {
        self.led_since
    }

    pub(crate) fn begin_epoch(&mut self, epoch: i32, now_ms: i64) {
        self.epochs.note(epoch, self.end);
        // The very first epoch has no previous leader that clients could have sent batches to.
        self.led_since = (epoch > 0).then_some((now_ms, self.end));
    }

    /// Takes the leader epochs of the log that this one is a copy of.
    pub(crate) fn adopt_epochs(&mut self, original: &Self) {
        self.epochs = original.epochs.clone();
    }

    pub(crate) fn begin_mirroring(&mut self, now_ms: i64) {
        self.led_since = Some((now_ms, self.end));
    }

    pub(crate) fn mark_first_epoch(&mut self) {
        self.led_since = None;
    }

    /// Returns the location for a batch: the active segment, unless that is full or too old.
    #[inline]
    pub(crate) fn location(
        &self,
        header: &BatchHeader,
        size: u64,
        now_ms: i64,
        options: &PartitionOptions,
    ) -> SegmentLocation {
        let active = self.active;
        let roll = active.position > 0
            && (self.leaves_segment
                || active.position + size > options.segment_bytes
                || now_ms.saturating_sub(active.created_ms) >= options.segment_ms
                // The index has 32 bits for an offset.
                || header.last_offset() - active.segment >= i64::from(i32::MAX));
        // An empty segment is named after its first batch, which compaction may have moved past the log end.
        if roll || active.position == 0 {
            SegmentLocation { segment: header.base_offset, position: 0, roll: true }
        } else {
            SegmentLocation { segment: active.segment, position: active.position, roll: false }
        }
    }

    /// Returns the location that a batch had, given whether the journal says that it started a segment.
    pub(crate) fn replay_location(&self, header: &BatchHeader, roll: bool) -> SegmentLocation {
        if roll {
            SegmentLocation { segment: header.base_offset, position: 0, roll }
        } else {
            SegmentLocation { segment: self.active.segment, position: self.active.position, roll }
        }
    }

    /// Advances past a batch at `location`. Only the `bytes` of a control batch are read.
    #[inline]
    pub(super) fn advance(
        &mut self,
        header: &BatchHeader,
        bytes: &[u8],
        location: SegmentLocation,
        now_ms: i64,
    ) {
        if location.position == 0 {
            self.active.created_ms = now_ms;
            self.leaves_segment = false;
        }
        self.active.segment = location.segment;
        self.active.position = location.position + header.total_size() as u64;
        // The epoch may have started anywhere in a compaction gap before this batch. Assuming too late a start would
        // leave a follower with records that no other log has.
        self.epochs.note(header.partition_leader_epoch, self.end);
        self.end = header.next_offset();
        self.producers.note(header, now_ms);
        if header.attributes.is_control() {
            let marker = Batch::parse(bytes).ok().and_then(|batch| EndTransaction::read(&batch));
            self.producers.note_marker(header, marker, now_ms);
        }
    }

    /// Forgets the epochs and transactions below a new log start offset.
    pub(crate) fn advance_start(&mut self, start: i64) {
        self.epochs.advance_start(start);
        self.producers.advance_start(start);
    }

    /// Makes the next batch start a new segment, unless the active one is empty.
    pub(crate) fn leave_segment(&mut self) {
        self.leaves_segment = true;
    }

    /// Replaces the active segment, which was sealed or removed, with an empty one at the log end offset.
    pub(crate) fn start_segment(&mut self) {
        self.continue_at(self.end, 0);
    }

    /// Places the next batch at this position of a segment.
    pub(crate) fn continue_at(&mut self, segment: i64, position: u64) {
        (self.active.segment, self.active.position) = (segment, position);
    }

    /// Takes back the batches after `written`, which could not be written. Their producers get a retriable error.
    pub(crate) fn roll_back(&mut self, written: TruncationPoint, log_start: i64, now_ms: i64) {
        invariant(written.end < self.end, "a rollback shortens the log");
        self.end = written.end;
        // The rolled-back segment roll may have been required.
        self.leaves_segment |= self.active.segment != written.segment;
        self.continue_at(written.segment, written.position);
        self.epochs.truncate(written.end);
        self.producers.roll_back(written.end, ErrorCode::KafkaStorageError, now_ms);
        self.producers.advance_start(log_start);
    }
}

/// Truncations and resets.
impl LogHead {
    #[inline]
    pub(crate) fn is_truncating(&self) -> bool {
        self.truncating.is_some()
    }

    /// Fails during a truncation, because a new entry would refer to the old log end.
    #[inline]
    pub(crate) fn check_not_truncating(&self) -> Result<(), StorageFault> {
        if self.is_truncating() { Err(StorageFault::Truncating) } else { Ok(()) }
    }

    /// Returns the number of truncations and resets so far.
    pub(crate) fn truncations(&self) -> u64 {
        self.truncations
    }

    /// Blocks appends for a truncation to `end`, and returns what must be done, which includes an unfinished earlier
    /// request. Returns `None` if no record must be removed.
    pub(crate) fn request_truncation(&mut self, end: i64) -> Option<PendingTruncation> {
        self.truncating = match self.truncating {
            None if self.end <= end => {
                // Drop any epoch that this node led without appending anything.
                self.epochs.truncate(end);
                None
            }
            None => Some(PendingTruncation::BackTo(end)),
            Some(PendingTruncation::BackTo(begun)) => Some(PendingTruncation::BackTo(begun.min(end))),
            reset @ Some(PendingTruncation::Reset { .. }) => reset,
        };
        self.truncating
    }

    /// Blocks appends for a reset to `offset`, which replaces any pending truncation.
    pub(crate) fn request_reset(&mut self, offset: i64) {
        let is_first =
            matches!(self.truncating, None | Some(PendingTruncation::Reset { is_first: true, .. }));
        self.truncating = Some(PendingTruncation::Reset { offset, is_first });
    }

    /// Cancels a pending reset that has discarded nothing yet. Returns whether there was one.
    pub(crate) fn cancel_reset(&mut self, log_start: i64) -> bool {
        let is_reset = matches!(self.truncating, Some(PendingTruncation::Reset { is_first: true, .. }));
        // Once the reset is in the journal, either the records are gone or storage has failed.
        self.truncating.take_if(|_| is_reset && log_start < self.end).is_some()
    }

    /// Accepts appends again.
    pub(crate) fn finish_truncation(&mut self) {
        self.truncating = None;
    }

    /// Takes back the batches after `point`, except for the tail.
    pub(super) fn truncate(&mut self, point: TruncationPoint, log_start: i64) {
        self.end = point.end;
        self.continue_at(point.segment, point.position);
        self.epochs.truncate(point.end);
        self.producers.truncate(point.end);
        self.producers.advance_start(log_start);
        self.truncations += 1;
    }

    /// Takes back all batches, except for the tail, and continues at `offset`.
    pub(super) fn reset(&mut self, offset: i64) {
        self.restore(offset, ActiveSegment::at(offset), LeaderEpochCache::default());
        self.producers = PartitionProducers::default();
        self.truncations += 1;
    }
}

#[cfg(test)]
mod tests {
    use chronik_records::{BatchBuilder, BatchOptions};

    use super::*;

    /// Appends a batch of one record, with room for two in a segment, and returns its segment.
    fn append(head: &mut LogHead, epoch: i32) -> i64 {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(1, None, Some(b"value"), &[]).unwrap();
        let batch = batch.finish().unwrap();
        let header = BatchHeader::parse(&batch).unwrap().with_position(head.end(), epoch);
        let size = batch.len() as u64;
        let options = PartitionOptions { segment_bytes: 2 * size, ..PartitionOptions::default() };
        let location = head.location(&header, size, 0, &options);
        head.advance(&header, &batch, location, 0);
        location.segment
    }

    fn empty() -> LogHead {
        LogHead::new(0, ActiveSegment::at(0))
    }

    #[test]
    fn a_segment_rolls_when_it_is_full_or_was_left() {
        let mut head = empty();
        assert_eq!([0, 0, 0].map(|epoch| append(&mut head, epoch)), [0, 0, 2]);
        head.leave_segment();
        assert_eq!([0, 0].map(|epoch| append(&mut head, epoch)), [3, 3]);
    }

    #[test]
    fn a_rollback_forgets_its_epochs_and_repeats_its_roll() {
        let mut head = empty();
        append(&mut head, 1);
        let written = TruncationPoint { end: 1, segment: 0, position: head.active().position };
        head.leave_segment();
        assert_eq!(append(&mut head, 2), 1);
        head.roll_back(written, 0, 0);
        assert_eq!((head.end(), head.epochs().latest()), (1, Some(1)));
        assert_eq!(append(&mut head, 1), 1);
    }

    #[test]
    fn an_unfinished_truncation_binds_later_requests() {
        let mut head = LogHead::new(10, ActiveSegment::at(10));
        head.begin_epoch(3, 0);
        assert_eq!((head.request_truncation(10), head.epochs().latest()), (None, None));
        assert_eq!(head.request_truncation(5), Some(PendingTruncation::BackTo(5)));
        assert_eq!(head.request_truncation(10), Some(PendingTruncation::BackTo(5)));
        head.request_reset(20);
        assert!(!head.cancel_reset(0), "the truncation may be in the journal");
        assert_eq!(
            head.request_truncation(3),
            Some(PendingTruncation::Reset { offset: 20, is_first: false })
        );
        assert!(head.check_not_truncating().is_err());
        head.finish_truncation();
        head.request_reset(20);
        assert!(!head.cancel_reset(10), "no record is left");
        assert!(head.cancel_reset(0) && head.check_not_truncating().is_ok());
    }
}
