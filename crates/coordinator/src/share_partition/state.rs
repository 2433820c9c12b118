//! The state of a share-partition, and how it is loaded and stored.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::{Capacity, Timestamp, debug_invariant};
use chronik_protocol::messages::share_group_records::{
    PageSummary, PendingRange, SharePage, ShareStateValue, ShareTotals,
};

use super::pages::{RangePages, StoredRange, StoredState};
use super::rules::{DeliveryRange, DeliveryRules};
use super::unread_gaps::UnreadGaps;

/// A partition with this many pages reads no new records. Before the data format has pages, each write has all ranges.
const PAGES_MAX: Capacity = Capacity::new(65_536, 40);
const UNPAGED_PAGES_MAX: usize = 640;
/// A page with a higher slot is malformed.
const SLOTS_MAX: usize = 1 << 22;
/// A partition with this many changed pages reads no new records before its next write.
const CHANGED_PAGES_MAX: Capacity = Capacity::new(1_024, 4);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RecordState {
    Available,
    Acquired { member: Arc<str>, deadline_ms: u64 },
}

/// Acquired or available records in one state. The key in the map is the first offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ActiveRange {
    pub(super) last: i64,
    pub(super) deliveries: i16,
    /// See [`StoredRange::response_max`].
    pub(super) response_max: u16,
    pub(super) state: RecordState,
}

/// The incomplete offsets below the end offset, by state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IncompleteCounts {
    /// They can be delivered.
    pub ready: i64,
    /// A member holds them.
    pub in_flight: i64,
    /// They wait for their due time.
    pub delayed: i64,
    /// They wait for their dead letter.
    pub archiving: i64,
}

/// The delivery state of one partition in one share group.
#[derive(Debug)]
pub struct SharePartition {
    /// The group configs. The caller may change them at any time.
    pub rules: DeliveryRules,
    /// The time that due times are compared with. The caller keeps it current.
    pub wall_ms: Timestamp,
    /// Whether the coordinator's last response said that it has no memory for more pages.
    pub is_coordinator_full: bool,
    /// The caller may add to them at any time.
    pub unread_gaps: UnreadGaps,
    pub(super) totals: ShareTotals,
    pub(super) end: i64,
    pub(super) log_start: i64,
    /// All incomplete records.
    pub(super) stored: RangePages,
    /// The active ones among them, with their locks.
    pub(super) ranges: BTreeMap<i64, ActiveRange>,
    pub(super) suspended_below: i64,
    pub(super) revision: u64,
    /// Whether the next write must be durable even if it changes nothing, because a replaced coordinator would confirm it.
    pub(super) has_acquired: bool,
    written: ShareStateValue,
}

impl From<StoredRange> for DeliveryRange {
    fn from(range: StoredRange) -> Self {
        Self { first: range.first, last: range.last(), deliveries: range.deliveries.into() }
    }
}

impl SharePartition {
    /// Restores an opened state, up to the offset `end`. Its acquired records become available, and their delivery does
    /// not count. If the pages do not match the state, all records from its start offset on are delivered again.
    pub fn new(rules: DeliveryRules, mut end: i64, state: ShareStateValue, pages: &[SharePage]) -> Self {
        let incomplete = state.paged.as_ref().map_or(0, |paged| paged.incomplete);
        let loaded = RangePages::load(pages, SLOTS_MAX).filter(|loaded| loaded.total() == incomplete);
        let mut stored = loaded.unwrap_or_else(|| {
            end = state.paged.as_ref().map_or(end, |paged| paged.start_offset.max(0).min(end));
            RangePages::replacing(pages)
        });
        for range in &state.pending {
            let (first, last) = (range.first_offset.max(0), range.last_offset.min(end - 1));
            let state =
                StoredState::from_code(range.dead_letter.unsigned_abs().min(2).into()).unwrap_or_default();
            if first <= last {
                stored.set(StoredRange::new(first, last, range.delivery_count, state));
            }
        }
        if end < state.end_offset {
            stored.remove(end, i64::MAX);
        }
        let active = Vec::from_iter(stored.due(StoredState::Active, 0).copied());
        let mut partition = Self {
            rules,
            wall_ms: 0,
            is_coordinator_full: false,
            unread_gaps: UnreadGaps::default(),
            totals: state.totals.clone(),
            end,
            log_start: 0,
            stored,
            ranges: BTreeMap::new(),
            suspended_below: 0,
            revision: 1,
            has_acquired: false,
            written: state,
        };
        active.into_iter().for_each(|range| partition.activate(range));
        partition
    }

    /// Returns the state and the changed pages. The caller must store them before it calls this again.
    pub fn next_write(&mut self) -> (ShareStateValue, Vec<SharePage>) {
        debug_invariant(
            || {
                let active = self.ranges.iter().map(|(first, range)| range.last - first + 1);
                active.sum::<i64>() == self.stored.count(StoredState::Active)
            },
            "the available and acquired records are stored as incomplete",
        );
        let mut state = ShareStateValue {
            end_offset: self.end,
            pending: Vec::new(),
            paged: None,
            totals: self.totals.clone(),
            ..self.written
        };
        let mut pages = Vec::new();
        if self.has_pages() {
            state.paged =
                Some(PageSummary { start_offset: self.start_offset(), incomplete: self.stored.total() });
            pages = self.stored.take_changes();
        } else {
            state.pending.extend(self.stored.iter().map(|range| PendingRange {
                first_offset: range.first,
                last_offset: range.last(),
                delivery_count: range.deliveries.into(),
                dead_letter: if range.state <= StoredState::DeliveryLimit { range.state as i8 } else { 0 },
            }));
        }
        let has_acquired = std::mem::take(&mut self.has_acquired);
        state.sequence += i64::from(has_acquired || state != self.written || !pages.is_empty());
        self.written = state.clone();
        (state, pages)
    }

    fn has_pages(&self) -> bool {
        self.rules.has_pages || self.written.paged.is_some()
    }

    /// Returns a number that rises whenever the stored state may have changed.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Raises the revision, so that the caller's next write checks that the stored state is still this one's.
    pub fn touch(&mut self) {
        self.revision += 1;
    }

    /// Returns the first offset that is not complete.
    pub fn start_offset(&self) -> i64 {
        self.stored.oldest().first().map_or(self.end, |range| range.first)
    }

    /// Returns the first offset that the group has not read.
    pub fn end_offset(&self) -> i64 {
        self.end
    }

    /// Returns the totals since the state was created.
    pub fn totals(&self) -> &ShareTotals {
        &self.totals
    }

    /// Counts the incomplete offsets below the end offset.
    pub fn counts(&self) -> IncompleteCounts {
        let held = self.select(0, i64::MAX, |state| *state != RecordState::Available);
        let in_flight = held.iter().map(DeliveryRange::count).sum();
        let due: i64 = self.stored.due(StoredState::Delayed, self.wall_ms).map(StoredRange::count).sum();
        let delayed = self.stored.count(StoredState::Delayed) - due;
        let archiving =
            self.stored.count(StoredState::Rejected) + self.stored.count(StoredState::DeliveryLimit);
        IncompleteCounts {
            ready: self.stored.total() - in_flight - delayed - archiving,
            in_flight,
            delayed,
            archiving,
        }
    }

    /// Returns the due time of the first incomplete record, or 0 if it is not delayed.
    pub fn first_due_ms(&self) -> Timestamp {
        self.stored.oldest().first().map_or(0, |range| range.due_ms)
    }

    /// Returns the latest due time, or 0.
    pub fn last_due_ms(&self) -> Timestamp {
        self.stored.iter().map(|range| range.due_ms).max().unwrap_or(0)
    }

    /// Returns the number of records that a member holds, and whether any is a last delivery.
    pub fn held_by(&self, member: &str) -> (i64, bool) {
        let held = self.select(0, i64::MAX, |state| is_held_by(state, member));
        (
            held.iter().map(DeliveryRange::count).sum(),
            held.iter().any(|range| range.deliveries >= self.rules.delivery_limit),
        )
    }

    /// Returns whether so many records wait that no new ones are read.
    pub fn is_full(&self) -> bool {
        self.stored.len() >= if self.has_pages() { PAGES_MAX.get() } else { UNPAGED_PAGES_MAX }
            || (self.is_coordinator_full && self.stored.total() >= self.rules.max_locks)
    }

    /// Returns whether no new records are read before the next write.
    pub fn needs_write(&self) -> bool {
        self.has_pages() && self.stored.changed_count() >= CHANGED_PAGES_MAX.get()
    }

    /// Returns how many more records the lock limit allows.
    pub(super) fn lock_room(&self) -> i64 {
        self.rules.max_locks - self.stored.count(StoredState::Active)
    }

    pub(super) fn overlapping(&self, first: i64, last: i64) -> impl Iterator<Item = (&i64, &ActiveRange)> {
        let before = self.ranges.range(..=first).next_back().filter(|(_, range)| range.last >= first);
        let from = before.map_or(first, |(from, _)| *from);
        self.ranges.range(from..).take_while(move |(from, _)| first <= last && **from <= last)
    }

    /// Returns the records in `first..=last` whose state is selected.
    pub(super) fn select(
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

    pub(super) fn available(&self, first: i64, last: i64) -> Vec<DeliveryRange> {
        self.select(first, last, |state| *state == RecordState::Available)
    }

    /// Makes stored records available, for at least one more delivery.
    pub(super) fn activate(&mut self, stored: StoredRange) {
        let mut range = DeliveryRange::from(stored);
        range.deliveries = range.deliveries.min(self.rules.delivery_limit - 1);
        self.insert(range, stored.response_max, RecordState::Available);
    }

    /// Sets the state of offsets that lie within one active range, or in none.
    pub(super) fn set(&mut self, range: DeliveryRange, state: RecordState) {
        let response_max = self.deactivate(range);
        self.insert(range, response_max, state);
    }

    /// Completes offsets that lie within one active range, or in none.
    pub(super) fn complete(&mut self, range: DeliveryRange) {
        self.deactivate(range);
        self.stored.remove(range.first, range.last);
    }

    /// Removes offsets from their active range, and returns its `response_max`. The caller updates `stored`.
    pub(super) fn deactivate(&mut self, DeliveryRange { first, last, .. }: DeliveryRange) -> u16 {
        self.revision += 1;
        let from = self.overlapping(first, last).next().map(|(from, _)| *from);
        let Some((from, old)) = from.and_then(|from| self.ranges.remove_entry(&from)) else { return 0 };
        debug_invariant(|| from <= first && last <= old.last, "a change of records stays within their range");
        if from < first {
            self.ranges.insert(from, ActiveRange { last: first - 1, ..old.clone() });
        }
        if last < old.last {
            self.ranges.insert(last + 1, old.clone());
        }
        old.response_max
    }

    /// Adds an active range, or extends an equal one that ends just before it.
    fn insert(
        &mut self,
        DeliveryRange { first, last, deliveries }: DeliveryRange,
        response_max: u16,
        state: RecordState,
    ) {
        debug_invariant(|| self.overlapping(first, last).next().is_none(), "a record has one delivery state");
        let failed = deliveries - i16::from(state != RecordState::Available);
        self.stored.set(StoredRange::new(first, last, failed, StoredState::Active));
        let joinable = ActiveRange { last: first - 1, deliveries, response_max, state };
        match self.ranges.range_mut(..first).next_back() {
            Some((_, before)) if *before == joinable => before.last = last,
            _ => drop(self.ranges.insert(first, ActiveRange { last, ..joinable })),
        }
    }
}

pub(super) fn is_held_by(state: &RecordState, holder: &str) -> bool {
    matches!(state, RecordState::Acquired { member, .. } if **member == *holder)
}
