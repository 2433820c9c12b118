//! Ends deliveries: acknowledgements, expired locks, retries and dead letters.

use chronik_base::{ErrorCode, Random};

use super::pages::{StoredRange, StoredState};
use super::rules::{
    AcknowledgeType, DeadLetterCause, DeliveryRange, RangeAcknowledgement, RedeliveryBackoff,
};
use super::state::{RecordState, SharePartition, is_held_by};
use crate::modern_request::GroupError;

impl SharePartition {
    /// Applies all acknowledgements or none. They must be in offset order, and must not overlap. Offsets below the first
    /// incomplete record are ignored, as in Kafka.
    ///
    /// # Errors
    /// `INVALID_RECORD_STATE` if the member does not hold a record, and `INVALID_REQUEST` if it was never delivered.
    pub fn acknowledge(
        &mut self,
        member: &str,
        acknowledgements: &[RangeAcknowledgement],
        now_ms: u64,
    ) -> Result<(), GroupError> {
        let start = self.start_offset();
        for &RangeAcknowledgement { first, last, action } in acknowledgements {
            if last >= self.end {
                let message =
                    format!("Offset {last} was never delivered: the share group is at offset {}.", self.end);
                return Err(GroupError::new(ErrorCode::InvalidRequest, message));
            }
            // Only a lock that exists can be renewed, and only the holder of a lock can end it.
            let first = if action == AcknowledgeType::Renew { first } else { first.max(start) };
            let count = |ranges: Vec<DeliveryRange>| ranges.iter().map(|r| r.last - r.first + 1).sum::<i64>();
            let expected = match action {
                AcknowledgeType::Gap => count(self.select(first, last, |_| true)),
                _ => (last - first + 1).max(0),
            };
            if count(self.select(first, last, |state| is_held_by(state, member))) != expected {
                let message = format!(
                    "The member does not hold all records from offset {first} to {last}: they were acknowledged \
                     already, or their lock expired after {} ms (share.record.lock.duration.ms).",
                    self.rules.lock_duration_ms
                );
                return Err(GroupError::new(ErrorCode::InvalidRecordState, message));
            }
        }
        let deadline_ms = now_ms.saturating_add(self.rules.lock_duration_ms);
        for &RangeAcknowledgement { first, last, action } in acknowledgements {
            for range in self.select(first, last, |_| true) {
                match action {
                    AcknowledgeType::Gap | AcknowledgeType::Accept => self.complete(range),
                    AcknowledgeType::Release => self.release(range),
                    AcknowledgeType::ReleaseAfter(delay_ms) => self.release_after(
                        range,
                        RedeliveryBackoff { initial_ms: delay_ms, ..RedeliveryBackoff::default() },
                    ),
                    AcknowledgeType::Undelivered => self.revert(member, &[range]),
                    AcknowledgeType::Reject => self.archive(range, DeadLetterCause::Rejected),
                    AcknowledgeType::Renew => {
                        self.set(range, RecordState::Acquired { member: member.into(), deadline_ms });
                    }
                }
            }
        }
        Ok(())
    }

    /// Releases all records of a member whose session has ended.
    pub fn release_all(&mut self, member: &str) {
        for range in self.select(0, i64::MAX, |state| is_held_by(state, member)) {
            self.release(range);
        }
    }

    /// Releases the records whose locks have expired.
    pub fn expire_locks(&mut self, now_ms: u64) {
        let has_expired = |state: &RecordState| matches!(state, RecordState::Acquired { deadline_ms, .. } if *deadline_ms <= now_ms);
        for range in self.select(0, i64::MAX, has_expired) {
            self.release(range);
        }
    }

    /// Returns when the next lock expires, or `None` if no record is acquired.
    pub fn next_deadline(&self) -> Option<u64> {
        let deadlines = self.ranges.values().filter_map(|range| match range.state {
            RecordState::Acquired { deadline_ms, .. } => Some(deadline_ms),
            _ => None,
        });
        deadlines.min()
    }

    /// Returns the first records that await the dead-letter topic.
    pub fn next_dead_letters(&self) -> Option<(DeliveryRange, DeadLetterCause)> {
        let firsts = [DeadLetterCause::Rejected, DeadLetterCause::DeliveryLimit].map(|cause| {
            self.stored.due(awaiting(cause), 0).next().map(|range| (DeliveryRange::from(*range), cause))
        });
        firsts.into_iter().flatten().min_by_key(|(range, _)| range.first)
    }

    /// Completes records from [`Self::next_dead_letters`], whose letters are written or else dropped.
    pub fn complete_dead_letters(&mut self, range: DeliveryRange, cause: DeadLetterCause, is_written: bool) {
        self.complete(range);
        *match cause {
            _ if is_written => &mut self.totals.dead_lettered,
            DeadLetterCause::Rejected => &mut self.totals.rejected,
            DeadLetterCause::DeliveryLimit => &mut self.totals.delivery_limit,
        } += range.count();
    }

    fn release(&mut self, range: DeliveryRange) {
        self.release_after(range, self.rules.backoff);
    }

    fn release_after(&mut self, range: DeliveryRange, backoff: RedeliveryBackoff) {
        if range.deliveries >= self.rules.delivery_limit {
            return self.archive(range, DeadLetterCause::DeliveryLimit);
        }
        if backoff.initial_ms == 0 {
            return self.set(range, RecordState::Available);
        }
        let mut delayed = StoredRange::new(range.first, range.last, range.deliveries, StoredState::Delayed);
        delayed.response_max = self.deactivate(range);
        let mut random = Random::new((self.wall_ms ^ range.first.rotate_left(32)).cast_unsigned());
        let step = if backoff.jitter > 0.0 { 1 } else { range.count() };
        for first in (range.first..=range.last).step_by(step as usize) {
            let delay_ms =
                backoff.delay_ms(range.deliveries, random.below(1 << 20) as f64 / f64::from(1 << 20));
            // The clock is rounded down.
            delayed.due_ms = self.wall_ms.saturating_add(delay_ms).saturating_add(1);
            self.stored.set(delayed.spanning(first, first + step - 1));
        }
    }

    fn archive(&mut self, range: DeliveryRange, cause: DeadLetterCause) {
        if !self.rules.has_dead_letters {
            return self.complete_dead_letters(range, cause, false);
        }
        self.deactivate(range);
        self.stored.set(StoredRange::new(range.first, range.last, range.deliveries, awaiting(cause)));
    }
}

fn awaiting(cause: DeadLetterCause) -> StoredState {
    match cause {
        DeadLetterCause::Rejected => StoredState::Rejected,
        DeadLetterCause::DeliveryLimit => StoredState::DeliveryLimit,
    }
}
