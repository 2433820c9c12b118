//! The incomplete records of a share-partition, as ranges in small pages. A write stores only the changed pages.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::{Capacity, Timestamp};
use chronik_protocol::messages::share_group_records::SharePage;

/// The maximum number of ranges in a page.
const PAGE_RANGES: Capacity = Capacity::new(32, 3);

/// What incomplete records wait for. The numbers are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum StoredState {
    /// They are acquired or available, and count against the lock limit.
    #[default]
    Active = 0,
    /// A member rejected them, and they await the dead-letter topic.
    Rejected = 1,
    /// They reached the delivery limit, and await the dead-letter topic.
    DeliveryLimit = 2,
    /// They wait for their due time.
    Delayed = 3,
    /// They wait for room below the lock limit.
    Queued = 4,
}

impl StoredState {
    const ALL: [Self; 5] = [Self::Active, Self::Rejected, Self::DeliveryLimit, Self::Delayed, Self::Queued];

    pub(super) fn from_code(code: u64) -> Option<Self> {
        Self::ALL.into_iter().find(|state| *state as u64 == code)
    }
}

/// Consecutive offsets in one state. It takes 24 bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct StoredRange {
    pub(super) first: i64,
    /// 0 unless they are delayed.
    pub(super) due_ms: Timestamp,
    length: u32,
    /// The most records in the next response with any of these, or 0 if that is unknown.
    pub(super) response_max: u16,
    pub(super) deliveries: u8,
    pub(super) state: StoredState,
}

impl StoredRange {
    pub(super) fn new(first: i64, last: i64, deliveries: i16, state: StoredState) -> Self {
        Self { deliveries: u8::try_from(deliveries).unwrap_or(0), state, ..Self::default() }
            .spanning(first, last)
    }

    /// The offsets come from one batch or one range, so their number fits.
    pub(super) fn spanning(self, first: i64, last: i64) -> Self {
        Self { first, length: u32::try_from(last - first + 1).unwrap_or(u32::MAX), ..self }
    }

    pub(super) fn last(&self) -> i64 {
        self.first + self.count() - 1
    }

    pub(super) fn count(&self) -> i64 {
        self.length.into()
    }

    /// Extends this range by an equal one that follows it. Returns whether it did.
    pub(super) fn join(&mut self, next: &Self) -> bool {
        let continues = self.last() + 1 == next.first && self.spanning(next.first, next.last()) == *next;
        self.length
            .checked_add(next.length)
            .filter(|_| continues)
            .map(|length| self.length = length)
            .is_some()
    }
}

#[derive(Debug)]
struct RangePage {
    slot: i32,
    ranges: Box<[StoredRange]>,
}

#[derive(Debug, Default)]
pub(super) struct RangePages {
    /// By first offset.
    pages: BTreeMap<i64, RangePage>,
    /// Each page once for each of its states, with the earliest due time.
    index: BTreeSet<(StoredState, Timestamp, i64)>,
    /// The number of offsets in each state.
    counts: BTreeMap<StoredState, i64>,
    /// Slots are reused, so that the compacted topic has few keys.
    free_slots: BTreeSet<i32>,
    slot_count: i32,
    /// The slots to write, each with the first offset of its page, if it has one.
    changed: BTreeMap<i32, Option<i64>>,
}

impl RangePages {
    /// Returns `None` if a page is malformed, or if pages overlap.
    pub(super) fn load(stored: &[SharePage], pages_max: usize) -> Option<Self> {
        let mut pages = Self::default();
        for page in stored {
            usize::try_from(page.slot).ok().filter(|slot| *slot < pages_max)?;
            pages.put(page.slot, &decode(&page.ranges)?);
            pages.slot_count = pages.slot_count.max(page.slot + 1);
        }
        let used = std::mem::take(&mut pages.changed);
        pages.free_slots.extend((0..pages.slot_count).filter(|slot| !used.contains_key(slot)));
        let is_valid =
            pages.len() == stored.len() && pages.iter().is_sorted_by(|one, next| one.last() < next.first);
        is_valid.then_some(pages)
    }

    /// Returns an empty set whose first write deletes the stored pages.
    pub(super) fn replacing(stored: &[SharePage]) -> Self {
        Self { changed: stored.iter().map(|page| (page.slot, None)).collect(), ..Self::default() }
    }

    /// Returns the number of pages.
    pub(super) fn len(&self) -> usize {
        self.pages.len()
    }

    pub(super) fn changed_count(&self) -> usize {
        self.changed.len()
    }

    pub(super) fn count(&self, state: StoredState) -> i64 {
        self.counts.get(&state).copied().unwrap_or(0)
    }

    pub(super) fn total(&self) -> i64 {
        self.counts.values().sum()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &StoredRange> {
        self.pages.values().flat_map(|page| &page.ranges)
    }

    /// Returns the ranges in a state that are due at `until_ms`, from the page with the earliest one on.
    pub(super) fn due(&self, state: StoredState, until_ms: Timestamp) -> impl Iterator<Item = &StoredRange> {
        self.due_from(0, state, until_ms)
    }

    /// Like [`Self::due`], but skips the pages before that of `offset`.
    pub(super) fn due_from(
        &self,
        offset: i64,
        state: StoredState,
        until_ms: Timestamp,
    ) -> impl Iterator<Item = &StoredRange> {
        let first_key = self.pages.range(..=offset).next_back().map_or(0, |(key, _)| *key);
        let keys = self.index.range((state, i64::MIN, 0)..=(state, until_ms, i64::MAX));
        let keys = keys.filter(move |(.., key)| *key >= first_key);
        let ranges = keys.filter_map(|(.., key)| self.pages.get(key)).flat_map(|page| &page.ranges);
        ranges.filter(move |range| range.state == state && range.due_ms <= until_ms)
    }

    /// Returns the earliest due time in a state.
    pub(super) fn next_due(&self, state: StoredState) -> Option<Timestamp> {
        self.index
            .range((state, i64::MIN, 0)..=(state, i64::MAX, i64::MAX))
            .next()
            .map(|(_, due_ms, _)| *due_ms)
    }

    /// Returns the first page's ranges.
    pub(super) fn oldest(&self) -> &[StoredRange] {
        self.pages.values().next().map_or(&[], |page| &page.ranges)
    }

    pub(super) fn set(&mut self, range: StoredRange) {
        let page = self.pages.range(..=range.first).next_back().map_or(&[][..], |(_, page)| &page.ranges);
        let covers = |old: &&StoredRange| old.first <= range.first && range.last() <= old.last();
        if page.iter().find(covers).is_none_or(|old| old.spanning(range.first, range.last()) != range) {
            self.replace(range.first, range.last(), Some(range));
        }
    }

    pub(super) fn remove(&mut self, first: i64, last: i64) {
        self.replace(first, last, None);
    }

    fn replace(&mut self, first: i64, last: i64, new: Option<StoredRange>) {
        let from = self.pages.range(..=first).next_back().map_or(first, |(key, _)| *key);
        let keys = Vec::from_iter(self.pages.range(from..=last).map(|(key, _)| *key));
        let (mut slots, mut ranges) = (Vec::new(), Vec::new());
        for page in keys.into_iter().filter_map(|key| self.take(key)) {
            slots.push(page.slot);
            for old in page.ranges {
                ranges
                    .extend((old.first < first).then(|| old.spanning(old.first, old.last().min(first - 1))));
                ranges.extend((old.last() > last).then(|| old.spanning(old.first.max(last + 1), old.last())));
            }
        }
        let at = ranges.partition_point(|range| range.first < first);
        let is_appended = at == ranges.len();
        ranges.splice(at..at, new);

        let (most, before) = (PAGE_RANGES.get(), self.pages.range(..from).next_back());
        let small =
            before.filter(|(_, page)| !ranges.is_empty() && page.ranges.len() + ranges.len() <= most * 3 / 4);
        if let Some(page) = small.map(|(key, _)| *key).and_then(|key| self.take(key)) {
            slots.push(page.slot);
            ranges.splice(..0, page.ranges);
        }
        ranges.dedup_by(|next, before| before.join(next));
        // Appending leaves full pages, and other changes leave room.
        let size = if is_appended || ranges.len() <= most { most } else { most / 2 + 1 };
        for chunk in ranges.chunks(size) {
            let slot = slots.pop().or_else(|| self.free_slots.pop_first()).unwrap_or(self.slot_count);
            self.slot_count = self.slot_count.max(slot + 1);
            self.put(slot, chunk);
        }
        self.free_slots.extend(slots);
    }

    fn take(&mut self, key: i64) -> Option<RangePage> {
        let page = self.pages.remove(&key)?;
        for (state, due_ms, count) in summary(&page.ranges) {
            self.index.remove(&(state, due_ms, key));
            *self.counts.entry(state).or_default() -= count;
        }
        self.changed.insert(page.slot, None);
        Some(page)
    }

    fn put(&mut self, slot: i32, ranges: &[StoredRange]) {
        let Some(key) = ranges.first().map(|range| range.first) else { return };
        for (state, due_ms, count) in summary(ranges) {
            self.index.insert((state, due_ms, key));
            *self.counts.entry(state).or_default() += count;
        }
        self.changed.insert(slot, Some(key));
        self.pages.insert(key, RangePage { slot, ranges: ranges.into() });
    }

    /// Returns the pages that have changed since the last call.
    pub(super) fn take_changes(&mut self) -> Vec<SharePage> {
        let changed = std::mem::take(&mut self.changed).into_iter().map(|(slot, key)| {
            let page = key.and_then(|key| self.pages.get(&key));
            SharePage { slot, ranges: page.map(|page| encode(&page.ranges)).unwrap_or_default().into() }
        });
        changed.collect()
    }
}

/// Returns each state in a page, with its earliest due time and its number of offsets.
fn summary(ranges: &[StoredRange]) -> impl Iterator<Item = (StoredState, Timestamp, i64)> {
    let mut all = StoredState::ALL.map(|state| (state, i64::MAX, 0));
    for range in ranges {
        if let Some((_, due_ms, count)) = all.get_mut(range.state as usize) {
            (*due_ms, *count) = (range.due_ms.min(*due_ms), *count + range.count());
        }
    }
    all.into_iter().filter(|(.., count)| *count > 0)
}

/// See docs/internals/storage-format.md.
fn encode(ranges: &[StoredRange]) -> Vec<u8> {
    let (mut bytes, mut end, mut due_ms) = (Vec::new(), 0, 0);
    let mut put = |mut number: u64| {
        while number >= 0x80 {
            bytes.push(number as u8 | 0x80);
            number >>= 7;
        }
        bytes.push(number as u8);
    };
    for range in ranges {
        put(range.first.abs_diff(std::mem::replace(&mut end, range.last() + 1)));
        put(range.length.into());
        put(u64::from(range.response_max) << 11 | u64::from(range.deliveries) << 3 | range.state as u64);
        if range.state == StoredState::Delayed {
            put((range.due_ms ^ std::mem::replace(&mut due_ms, range.due_ms)).cast_unsigned());
        }
    }
    bytes
}

fn decode(mut bytes: &[u8]) -> Option<Vec<StoredRange>> {
    let (mut ranges, mut end, mut due_ms) = (Vec::new(), 0i64, 0);
    while !bytes.is_empty() {
        let mut get = || {
            let digits = bytes.split_off(..=bytes.iter().take(10).position(|byte| *byte < 0x80)?)?;
            Some(digits.iter().rev().fold(0, |number, byte| number << 7 | u64::from(byte & 0x7f)))
        };
        let first = end.checked_add_unsigned(get()?)?;
        let (length, bits) = (u32::try_from(get()?).ok().filter(|length| *length > 0)?, get()?);
        end = first.checked_add(length.into())?;
        let (response_max, deliveries) = (u16::try_from(bits >> 11).ok()?, (bits >> 3) as u8);
        let mut range = StoredRange {
            first,
            due_ms: 0,
            length,
            response_max,
            deliveries,
            state: StoredState::from_code(bits & 7)?,
        };
        if range.state == StoredState::Delayed {
            due_ms ^= get()?.cast_signed();
            range.due_ms = due_ms;
        }
        ranges.push(range);
    }
    Some(ranges)
}

#[cfg(test)]
mod tests {
    use chronik_base::Random;

    use super::*;

    #[test]
    fn the_written_pages_equal_a_map_of_offsets() {
        for seed in 0..10 {
            let (mut random, mut pages) = (Random::new(seed), RangePages::default());
            let (mut model, mut written) = (BTreeMap::new(), BTreeMap::new());
            for step in 0..2_000 {
                let (first, most) = (random.within_signed(0..600), if random.chance(1) { 200 } else { 3 });
                let last = first + random.within_signed(0..most);
                let mut range =
                    StoredRange::new(first, last, random.pick(&[1, 25]), random.pick(&StoredState::ALL));
                if range.state == StoredState::Delayed {
                    (range.due_ms, range.response_max) =
                        (random.within_signed(0..1 << 42), random.pick(&[0, u16::MAX]));
                }
                if random.chance(30) {
                    pages.remove(first, last);
                    model.extract_if(first..=last, |_, _| true).for_each(drop);
                } else {
                    pages.set(range);
                    model.extend((first..=last).map(|offset| (offset, range.spanning(offset, offset))));
                }
                if step % 50 == 0 {
                    written.extend(pages.take_changes().into_iter().map(|page| (page.slot, page)));
                    written.retain(|_, page| !page.ranges.is_empty());
                    let delayed = model.values().filter(|one| one.state == StoredState::Delayed);
                    let expected = (model.len() as i64, delayed.map(|one| one.due_ms).min());
                    assert_eq!(
                        (pages.total(), pages.next_due(StoredState::Delayed)),
                        expected,
                        "seed {seed}"
                    );
                    pages = RangePages::load(&Vec::from_iter(written.values().cloned()), 600).unwrap();
                    let offsets =
                        pages.iter().flat_map(|one| (one.first..=one.last()).map(|at| one.spanning(at, at)));
                    assert!(offsets.eq(model.values().copied()), "seed {seed}");
                }
            }
        }
    }
}
