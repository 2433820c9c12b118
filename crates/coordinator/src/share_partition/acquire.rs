//! Decides which records a fetch gets.

use std::sync::Arc;

use chronik_base::Timestamp;

use super::pages::{StoredRange, StoredState};
use super::rules::DeliveryRange;
use super::state::{RecordState, SharePartition, is_held_by};

/// How many records an acquisition may exceed its limits by, in order to end with a whole batch.
const OVERSHOOT_MAX: i64 = 10_000;
/// The assumed size of a first delivery's response, if an earlier leader made the last delivery.
const USUAL_RESPONSE_RECORDS: i64 = 500;

/// The records of one response. For each partition, the caller reads the log at [`SharePartition::next_offset`] and
/// passes the batches to [`SharePartition::offer`], until there is no next offset below the end of the readable log.
#[derive(Debug, Default)]
pub struct RecordAcquisition {
    /// The number of records in the response.
    pub count: i64,
    /// Whether the response is a record's last delivery.
    pub is_last: bool,
    /// The records of the current partition, in offset order.
    acquired: Vec<DeliveryRange>,
    member: Arc<str>,
    requested: i64,
    slack: i64,
    /// The limit that the redelivered records in the response set.
    response_max: i64,
    now_ms: u64,
    /// The first offset that has not been considered.
    cursor: i64,
    is_stopped: bool,
    excludes_unread: bool,
}

impl RecordAcquisition {
    /// Starts acquiring `requested` records. Unless `is_strict` (KIP-1206), the last batch is acquired whole.
    pub fn new(member: Arc<str>, requested: i64, is_strict: bool, now_ms: u64) -> Self {
        let slack = if is_strict { 0 } else { OVERSHOOT_MAX };
        Self { member, requested, slack, response_max: i64::MAX, now_ms, ..Self::default() }
    }

    /// Returns how many more records it takes from the current partition.
    pub fn wanted(&self) -> i64 {
        if self.is_stopped { 0 } else { self.requested.min(self.response_max) - self.count }
    }

    /// Takes no records from the end offset of the current partition on.
    pub fn exclude_unread(&mut self) {
        self.excludes_unread = true;
    }

    /// Returns the records of the current partition, and starts on the next.
    pub fn finish_partition(&mut self) -> Vec<DeliveryRange> {
        (self.cursor, self.is_stopped, self.excludes_unread) = (0, false, false);
        std::mem::take(&mut self.acquired)
    }

    fn add(&mut self, range: DeliveryRange) {
        self.count += range.count();
        match self.acquired.last_mut() {
            Some(last) if last.last + 1 == range.first && last.deliveries == range.deliveries => {
                last.last = range.last;
            }
            _ => self.acquired.push(range),
        }
    }
}

impl SharePartition {
    /// Returns the next offset that the acquisition could take, or `None` if it is complete.
    pub fn next_offset(&self, acquisition: &RecordAcquisition) -> Option<i64> {
        (acquisition.wanted() > 0).then(|| self.acquirable_from(acquisition.cursor))?
    }

    /// Returns the first offset that a new acquisition could take, if the log has it.
    pub fn first_acquirable(&self) -> Option<i64> {
        self.acquirable_from(0)
    }

    fn acquirable_from(&self, cursor: i64) -> Option<i64> {
        let available =
            self.overlapping(cursor, i64::MAX).find(|(_, range)| range.state == RecordState::Available);
        let new = (self.lock_room() > 0 && self.reads_new()).then_some(self.end);
        available.map(|(first, _)| *first).or(new).map(|offset| offset.max(cursor))
    }

    /// Returns whether the end offset may advance.
    pub fn reads_new(&self) -> bool {
        !self.is_full() && !self.needs_write()
    }

    /// Returns when [`Self::activate_due`] next finds records, unless the lock limit prevents that.
    pub fn next_due_ms(&self) -> Option<Timestamp> {
        let queued = self.stored.next_due(StoredState::Queued);
        queued.or(self.stored.next_due(StoredState::Delayed)).filter(|_| self.lock_room() > 0)
    }

    /// Returns the waiting records from `offset` on that are due.
    pub(super) fn due(&self, offset: i64) -> impl Iterator<Item = StoredRange> {
        let delayed = self.stored.due_from(offset, StoredState::Delayed, self.wall_ms);
        let due = delayed.chain(self.stored.due_from(offset, StoredState::Queued, 0));
        due.filter(move |range| range.last() >= offset)
            .map(move |range| range.spanning(range.first.max(offset), range.last()))
    }

    /// Makes waiting records available, as far as they are due and the acquisition wants them.
    pub fn activate_due(&mut self, acquisition: &RecordAcquisition) {
        self.queue_suspended();
        if self.next_due_ms().is_none_or(|due_ms| due_ms > self.wall_ms) {
            return;
        }
        let available: i64 = self.available(0, i64::MAX).iter().map(DeliveryRange::count).sum();
        let mut room = (acquisition.wanted() - available).min(self.lock_room());
        let due = self.due(self.suspended_below);
        let taken = due.map_while(|range| {
            let count = range.count().min(room);
            room -= count;
            (count > 0).then(|| range.spanning(range.first, range.first + count - 1))
        });
        for range in Vec::from_iter(taken) {
            self.activate(range);
            self.revision += 1;
        }
    }

    /// Reads the log from the end offset up to `last`. `records` are the ascending offsets that have a record, each with
    /// its due time, or `None` if that is invalid. The end offset stops earlier once [`Self::reads_new`] is false.
    pub fn admit(&mut self, last: i64, records: impl Iterator<Item = (i64, Option<Timestamp>)>) {
        if self.end > last || !self.reads_new() {
            return;
        }
        self.revision += 1;
        let mut run: Option<StoredRange> = None;
        for (offset, due_ms) in records {
            if !(self.end..=last).contains(&offset) {
                continue;
            }
            let mut range = StoredRange::new(offset, offset, 0, StoredState::Queued);
            if let Some(due_ms) = due_ms.filter(|due_ms| *due_ms > self.wall_ms) {
                (range.state, range.due_ms) = (StoredState::Delayed, due_ms);
            }
            if !run.as_mut().is_some_and(|run| run.join(&range))
                && let Some(ended) = run.replace(range)
            {
                self.stored.set(ended);
                if !self.reads_new() {
                    return;
                }
            }
            self.totals.invalid_due += i64::from(due_ms.is_none());
            self.end = offset + 1;
        }
        run.into_iter().for_each(|run| self.stored.set(run));
        self.end = last.saturating_add(1);
    }

    /// Like [`Self::admit`], for the rest of a batch that cannot be decoded. All its offsets are due.
    pub fn admit_unreadable(&mut self, first: i64, last: i64) {
        if (self.end..=last).contains(&first) {
            self.stored.set(StoredRange::new(first, last, 0, StoredState::Queued));
            (self.end, self.revision) = (last.saturating_add(1), self.revision + 1);
        }
    }

    /// Offers the next batch of the log, with offsets `first..=last`. Offsets before it that the acquisition has not
    /// considered have no records. Returns whether any record of the batch was acquired.
    pub fn offer(&mut self, acquisition: &mut RecordAcquisition, first: i64, last: i64) -> bool {
        self.skip(acquisition, first - 1);
        let (first, before) = (acquisition.cursor, acquisition.count);
        if first > last || acquisition.wanted() <= 0 {
            return false;
        }
        acquisition.cursor = last.saturating_add(1);
        let deadline_ms = acquisition.now_ms.saturating_add(self.rules.lock_duration_ms);
        let state = RecordState::Acquired { member: acquisition.member.clone(), deadline_ms };

        for mut range in self.available(first, last) {
            let response_max = acquisition.response_max.min(self.response_max(range));
            let room = response_max.min(acquisition.requested + acquisition.slack) - acquisition.count;
            if room <= 0 {
                acquisition.is_stopped = true;
                break;
            }
            range.last = range.last.min(range.first.saturating_add(room - 1));
            range.deliveries += 1;
            acquisition.response_max = response_max;
            acquisition.is_last = range.deliveries >= self.rules.delivery_limit;
            self.set(range, state.clone());
            acquisition.add(range);
        }
        let room = acquisition.wanted().min(self.lock_room());
        if self.end <= last && room > 0 && self.reads_new() && !acquisition.excludes_unread {
            let room = (room + acquisition.slack).min(acquisition.response_max - acquisition.count);
            let range = DeliveryRange {
                first: self.end,
                last: last.min(self.end.saturating_add(room - 1)),
                deliveries: 1,
            };
            self.end = range.last + 1;
            self.set(range, state);
            acquisition.add(range);
        }
        // The rest of the batch is for a later fetch, and so is everything after it.
        acquisition.is_stopped |= self.end <= last;
        self.has_acquired |= acquisition.count > before;
        acquisition.count > before
    }

    /// Returns the most records in a response with these available ones. It halves with each delivery, and is 1 for the
    /// last, so that a record that crashes its workers does not take others with it.
    fn response_max(&self, range: DeliveryRange) -> i64 {
        match self.overlapping(range.first, range.first).next().map_or(0, |(_, range)| range.response_max) {
            _ if range.deliveries == 0 => i64::MAX,
            _ if range.deliveries + 1 >= self.rules.delivery_limit => 1,
            0 => USUAL_RESPONSE_RECORDS >> range.deliveries.min(8),
            known => known.into(),
        }
    }

    /// Notes that acquired records are delivered in a response of `count` records.
    pub fn note_response(&mut self, acquired: &[DeliveryRange], count: i64) {
        for DeliveryRange { first, last, .. } in acquired {
            for (_, range) in
                self.ranges.range_mut(..=last).rev().take_while(|(_, range)| range.last >= *first)
            {
                range.response_max = u16::try_from((count + 1) / 2).unwrap_or(u16::MAX);
            }
        }
    }

    /// Reports that the offsets up to `last` that the acquisition has not considered have no deliverable records: they
    /// were compacted, or belong to markers or aborted transactions.
    pub fn skip(&mut self, acquisition: &mut RecordAcquisition, last: i64) {
        let Some(first) = self.next_offset(acquisition) else {
            acquisition.is_stopped = true;
            return;
        };
        for range in self.available(first, last) {
            self.complete(range);
            self.totals.compacted += range.count();
        }
        if self.end <= last {
            self.end = last.saturating_add(1);
            self.revision += 1;
        }
        acquisition.cursor = acquisition.cursor.max(last.saturating_add(1));
    }

    /// Drops the records below the log start offset, except those that are held or await their dead letter.
    pub fn delete_before(&mut self, log_start: i64) {
        let mut deleted = self.available(0, log_start - 1);
        if std::mem::replace(&mut self.log_start, log_start) != log_start {
            let below = self.stored.iter().take_while(|range| range.first < log_start);
            let waiting =
                below.filter(|range| matches!(range.state, StoredState::Delayed | StoredState::Queued));
            deleted.extend(
                waiting
                    .map(|range| DeliveryRange { last: range.last().min(log_start - 1), ..(*range).into() }),
            );
        }
        for range in deleted {
            self.complete(range);
            self.totals.deleted += range.count();
        }
        if self.end < log_start {
            let unread = self.unread_gaps.records_in(self.end..log_start);
            self.totals.deleted = self.totals.deleted.saturating_add(unread);
            self.end = log_start;
            self.revision += 1;
        }
    }

    /// Reverts an acquisition whose records were not delivered.
    pub fn revert(&mut self, member: &str, acquired: &[DeliveryRange]) {
        for range in acquired {
            let held = self.select(range.first, range.last, |state| is_held_by(state, member));
            // With another count, the record was released, and a later fetch of the same member has acquired it.
            for mut held in held.into_iter().filter(|held| held.deliveries == range.deliveries) {
                held.deliveries -= 1;
                self.set(held, RecordState::Available);
            }
        }
    }
}
