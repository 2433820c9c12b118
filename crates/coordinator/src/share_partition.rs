//! The delivery state of one partition in one share group (KIP-932), which the partition's leader holds.
//!
//! Records at or above the end offset were never delivered. Below it, only incomplete records are stored, as ranges;
//! all others were accepted or archived.
//!
//! The caller stores a [`SharePartition::snapshot`] at the group coordinator before it delivers acquired records or
//! confirms an acknowledgement. The coordinator rejects the snapshots of a replaced leader, so no leader can deliver a
//! record whose acknowledgement another has confirmed.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_protocol::messages::share_group_records::PendingRange;

use crate::modern::GroupError;

/// How many records an acquisition may exceed its limits by, in order to end with a whole batch.
const OVERSHOOT_MAX: i64 = 10_000;

/// The group configs that apply to a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeliveryRules {
    /// `share.record.lock.duration.ms`.
    pub lock_duration_ms: u64,
    /// `share.delivery.count.limit`: a record is archived once this many deliveries have failed.
    pub delivery_limit: i16,
    /// `share.partition.max.record.locks`: no new record is acquired while this many are incomplete.
    pub max_locks: i64,
    /// Whether archived records go to `errors.deadletterqueue.topic.name`.
    pub has_dead_letters: bool,
}

/// What a member does with a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// The offset has no record.
    Gap,
    /// The record was processed.
    Accept,
    /// The record should be delivered again.
    Release,
    /// The record cannot be processed.
    Reject,
    /// The record is still being processed (KIP-1222).
    Renew,
}

impl AcknowledgeType {
    /// Returns the type with this wire code.
    pub fn from_code(code: i8) -> Option<Self> {
        use AcknowledgeType::{Accept, Gap, Reject, Release, Renew};
        [Gap, Accept, Release, Reject, Renew].get(usize::try_from(code).ok()?).copied()
    }
}

/// The acknowledgement of consecutive offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RangeAcknowledgement {
    /// The first offset.
    pub first: i64,
    /// The last offset, inclusive.
    pub last: i64,
    /// What to do with the records.
    pub action: AcknowledgeType,
}

/// Consecutive offsets with one delivery count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeliveryRange {
    /// The first offset.
    pub first: i64,
    /// The last offset, inclusive.
    pub last: i64,
    /// The number of deliveries, including the current one.
    pub deliveries: i16,
}

/// Why records go to the dead-letter topic. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeadLetterCause {
    /// A member rejected them.
    Rejected = 1,
    /// They reached the delivery limit.
    DeliveryLimit = 2,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum RecordState {
    Available,
    Acquired { member: Arc<str>, deadline_ms: u64 },
    DeadLetter(DeadLetterCause),
}

/// Incomplete records in one state. The key in the map is the first offset.
#[derive(Clone, Debug, PartialEq, Eq)]
struct IncompleteRange {
    last: i64,
    deliveries: i16,
    state: RecordState,
}

/// One fetch's acquisition in one partition. The caller reads the log at [`SharePartition::next_offset`] and passes the
/// batches to [`SharePartition::offer`], until there is no next offset below the end of the readable log.
#[derive(Debug)]
pub struct RecordAcquisition {
    /// The acquired records, in offset order.
    pub acquired: Vec<DeliveryRange>,
    /// How many more records the member wants.
    pub wanted: i64,
    member: Arc<str>,
    is_strict: bool,
    now_ms: u64,
    /// The first offset that has not been considered.
    cursor: i64,
}

impl RecordAcquisition {
    /// Starts acquiring `wanted` records. Unless `is_strict` (KIP-1206), the last batch is acquired whole.
    pub fn new(member: Arc<str>, wanted: i64, is_strict: bool, now_ms: u64) -> Self {
        Self { acquired: Vec::new(), wanted, member, is_strict, now_ms, cursor: 0 }
    }

    fn add(&mut self, range: DeliveryRange) {
        self.wanted -= range.last - range.first + 1;
        match self.acquired.last_mut() {
            Some(last) if last.last + 1 == range.first && last.deliveries == range.deliveries => {
                last.last = range.last;
            }
            _ => self.acquired.push(range),
        }
    }
}

/// The delivery state of one partition in one share group.
#[derive(Debug)]
pub struct SharePartition {
    /// The group configs. The caller may change them at any time.
    pub rules: DeliveryRules,
    end: i64,
    ranges: BTreeMap<i64, IncompleteRange>,
    /// The number of offsets in `ranges`.
    incomplete: i64,
    revision: u64,
}

impl SharePartition {
    /// Restores a snapshot. Its acquired records become available, for at least one more delivery.
    pub fn new(rules: DeliveryRules, end: i64, pending: &[PendingRange]) -> Self {
        let mut partition = Self { rules, end, ranges: BTreeMap::new(), incomplete: 0, revision: 1 };
        let mut next = 0;
        for range in pending {
            let (first, last) = (range.first_offset.max(next), range.last_offset.min(end - 1));
            let (state, most) = match range.dead_letter {
                0 => (RecordState::Available, rules.delivery_limit - 1),
                1 => (RecordState::DeadLetter(DeadLetterCause::Rejected), i16::MAX),
                _ => (RecordState::DeadLetter(DeadLetterCause::DeliveryLimit), i16::MAX),
            };
            if first <= last {
                partition.insert(
                    first,
                    IncompleteRange { last, deliveries: range.delivery_count.min(most), state },
                );
                next = last + 1;
            }
        }
        partition
    }

    /// Returns the end offset and the incomplete records.
    pub fn snapshot(&self) -> (i64, Vec<PendingRange>) {
        let mut pending: Vec<PendingRange> = Vec::new();
        for (first, range) in &self.ranges {
            let dead_letter = if let RecordState::DeadLetter(cause) = range.state { cause as i8 } else { 0 };
            match pending.last_mut() {
                Some(last)
                    if (last.last_offset + 1, last.delivery_count, last.dead_letter)
                        == (*first, range.deliveries, dead_letter) =>
                {
                    last.last_offset = range.last;
                }
                _ => pending.push(PendingRange {
                    first_offset: *first,
                    last_offset: range.last,
                    delivery_count: range.deliveries,
                    dead_letter,
                }),
            }
        }
        (self.end, pending)
    }

    /// Returns a number that rises whenever the snapshot may have changed.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Raises the revision, so that the caller's next write checks that the stored state is still this one's.
    pub fn touch(&mut self) {
        self.revision += 1;
    }

    // Acquiring.

    /// Returns the next offset that the acquisition could take, or `None` if it is complete.
    pub fn next_offset(&self, acquisition: &RecordAcquisition) -> Option<i64> {
        if acquisition.wanted <= 0 {
            return None;
        }
        self.acquirable_from(acquisition.cursor)
    }

    /// Returns the first offset that a new acquisition could take, if the log has it.
    pub fn first_acquirable(&self) -> Option<i64> {
        self.acquirable_from(0)
    }

    fn acquirable_from(&self, cursor: i64) -> Option<i64> {
        let available =
            self.overlapping(cursor, i64::MAX).find(|(_, range)| range.state == RecordState::Available);
        let new = (self.incomplete < self.rules.max_locks).then_some(self.end);
        available.map(|(first, _)| *first).or(new).map(|offset| offset.max(cursor))
    }

    /// Offers the next batch of the log, with offsets `first..=last`. Offsets before it that the acquisition has not
    /// considered have no records. Returns whether any record of the batch was acquired.
    pub fn offer(&mut self, acquisition: &mut RecordAcquisition, first: i64, last: i64) -> bool {
        self.skip(acquisition, first - 1);
        let (first, wanted) = (acquisition.cursor, acquisition.wanted);
        if first > last || wanted <= 0 {
            return false;
        }
        acquisition.cursor = last.saturating_add(1);
        let slack = if acquisition.is_strict { 0 } else { OVERSHOOT_MAX };
        let deadline_ms = acquisition.now_ms.saturating_add(self.rules.lock_duration_ms);
        let state = RecordState::Acquired { member: acquisition.member.clone(), deadline_ms };

        for mut range in self.available(first, last) {
            // A record's last delivery is made alone, so that a record that crashes its consumers does not take others
            // with it.
            let is_last = range.deliveries >= 2 && range.deliveries + 1 >= self.rules.delivery_limit;
            let room =
                if is_last { i64::from(acquisition.acquired.is_empty()) } else { acquisition.wanted + slack };
            range.last = range.last.min(range.first.saturating_add(room - 1));
            range.deliveries += 1;
            if room > 0 {
                self.set(range, Some(state.clone()));
                acquisition.add(range);
            }
            if is_last || acquisition.wanted + slack <= 0 {
                acquisition.wanted = acquisition.wanted.min(0);
                return acquisition.acquired.last().is_some_and(|taken| taken.last >= first);
            }
        }
        let room = acquisition.wanted.min(self.rules.max_locks - self.incomplete);
        if self.end <= last && room > 0 {
            let last = last.min(self.end.saturating_add(room + slack - 1));
            let range = DeliveryRange { first: self.end, last, deliveries: 1 };
            self.end = last + 1;
            self.set(range, Some(state));
            acquisition.add(range);
        }
        if self.end <= last {
            // The rest of the batch is for a later fetch, and so is everything after it.
            acquisition.wanted = acquisition.wanted.min(0);
        }
        acquisition.acquired.last().is_some_and(|taken| taken.last >= first)
    }

    /// Reports that the offsets up to `last` that the acquisition has not considered have no deliverable records: they
    /// were deleted, or belong to markers or aborted transactions.
    pub fn skip(&mut self, acquisition: &mut RecordAcquisition, last: i64) {
        let Some(first) = self.next_offset(acquisition) else {
            acquisition.wanted = acquisition.wanted.min(0);
            return;
        };
        for range in self.available(first, last) {
            self.set(range, None);
        }
        if self.end <= last {
            self.end = last.saturating_add(1);
            self.revision += 1;
        }
        acquisition.cursor = acquisition.cursor.max(last.saturating_add(1));
    }

    /// Reverts an acquisition whose records were not delivered.
    pub fn revert(&mut self, member: &str, acquired: &[DeliveryRange]) {
        for range in acquired {
            let held = self.select(range.first, range.last, |state| is_held_by(state, member));
            // With another count, the record was released, and a later fetch of the same member has acquired it.
            for mut held in held.into_iter().filter(|held| held.deliveries == range.deliveries) {
                held.deliveries -= 1;
                self.set(held, Some(RecordState::Available));
            }
        }
    }

    // Acknowledging.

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
        let start = self.ranges.first_key_value().map_or(self.end, |(first, _)| *first);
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
                    AcknowledgeType::Gap | AcknowledgeType::Accept => self.set(range, None),
                    AcknowledgeType::Release => self.release(range),
                    AcknowledgeType::Reject => self.archive(range, DeadLetterCause::Rejected),
                    AcknowledgeType::Renew => {
                        self.set(range, Some(RecordState::Acquired { member: member.into(), deadline_ms }));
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

    // Dead letters.

    /// Returns the first records that await the dead-letter topic.
    pub fn next_dead_letters(&self) -> Option<(DeliveryRange, DeadLetterCause)> {
        self.ranges.iter().find_map(|(first, range)| match range.state {
            RecordState::DeadLetter(cause) => {
                Some((DeliveryRange { first: *first, last: range.last, deliveries: range.deliveries }, cause))
            }
            _ => None,
        })
    }

    /// Completes records that are in the dead-letter topic.
    pub fn complete_dead_letters(&mut self, first: i64, last: i64) {
        for range in self.select(first, last, |state| matches!(state, RecordState::DeadLetter(_))) {
            self.set(range, None);
        }
    }

    // Ranges.

    fn release(&mut self, range: DeliveryRange) {
        if range.deliveries >= self.rules.delivery_limit {
            self.archive(range, DeadLetterCause::DeliveryLimit);
        } else {
            self.set(range, Some(RecordState::Available));
        }
    }

    fn archive(&mut self, range: DeliveryRange, cause: DeadLetterCause) {
        self.set(range, self.rules.has_dead_letters.then_some(RecordState::DeadLetter(cause)));
    }

    fn overlapping(&self, first: i64, last: i64) -> impl Iterator<Item = (&i64, &IncompleteRange)> {
        let before = self.ranges.range(..=first).next_back().filter(|(_, range)| range.last >= first);
        let from = before.map_or(first, |(from, _)| *from);
        self.ranges.range(from..).take_while(move |(from, _)| first <= last && **from <= last)
    }

    /// Returns the records in `first..=last` whose state is selected.
    fn select(
        &self,
        first: i64,
        last: i64,
        is_selected: impl Fn(&RecordState) -> bool,
    ) -> Vec<DeliveryRange> {
        let selected = self.overlapping(first, last).filter(|(_, range)| is_selected(&range.state));
        let clipped = selected.map(|(from, range)| DeliveryRange {
            first: first.max(*from),
            last: last.min(range.last),
            deliveries: range.deliveries,
        });
        clipped.collect()
    }

    fn available(&self, first: i64, last: i64) -> Vec<DeliveryRange> {
        self.select(first, last, |state| *state == RecordState::Available)
    }

    /// Sets the state of offsets that lie within one stored range, or in none. `None` completes them.
    fn set(&mut self, range: DeliveryRange, state: Option<RecordState>) {
        let DeliveryRange { first, last, deliveries } = range;
        let old = self.overlapping(first, last).next().map(|(from, _)| *from);
        if let Some((from, old)) = old.and_then(|from| self.ranges.remove_entry(&from)) {
            self.incomplete -= old.last - from + 1;
            if from < first {
                self.insert(from, IncompleteRange { last: first - 1, ..old.clone() });
            }
            if last < old.last {
                self.insert(last + 1, old);
            }
        }
        if let Some(state) = state {
            self.insert(first, IncompleteRange { last, deliveries, state });
        }
        self.revision += 1;
    }

    /// Adds a range, or extends an equal one that ends just before it.
    fn insert(&mut self, first: i64, range: IncompleteRange) {
        self.incomplete += range.last - first + 1;
        match self.ranges.range_mut(..first).next_back() {
            Some((_, before))
                if before.last + 1 == first
                    && (before.deliveries, &before.state) == (range.deliveries, &range.state) =>
            {
                before.last = range.last;
            }
            _ => drop(self.ranges.insert(first, range)),
        }
    }
}

fn is_held_by(state: &RecordState, holder: &str) -> bool {
    matches!(state, RecordState::Acquired { member, .. } if **member == *holder)
}
