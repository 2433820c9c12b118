//! Compares paging with a simple model: a sorted list of all matching records.

use std::collections::BTreeSet;

use chronik_base::Random;

use super::super::cursor::Cursor;
use super::*;

/// A timestamp, a partition and an offset.
type Entry = (i64, i32, i64);

struct ModelLog {
    offsets: Range<i64>,
    /// Each record, and whether it matches.
    records: Vec<(Hit, bool)>,
}

struct Model {
    random: Random,
    logs: Vec<ModelLog>,
    is_ordered: bool,
    has_outages: bool,
    limit: usize,
    /// The number of steps that ended before their page was full.
    paused: usize,
}

/// A page, with the cursors of its links.
struct ModelPage {
    entries: Vec<Entry>,
    next: Cursor,
    back: Cursor,
    is_last: bool,
}

impl Model {
    fn new(seed: u64, partitions: i64, records_max: i64) -> Self {
        let mut random = Random::new(seed);
        let (is_ordered, rarity) = (random.one_in(2), random.pick(&[1, 1, 3, 40]));
        let pace = random.pick(&[1, 2, 50]);
        let mut log = |_| {
            let start = random.pick(&[0, 17, 1 << 40]);
            let (mut offset, mut time, mut records) = (start, 0, Vec::new());
            for _ in 0..random.within_signed(0..records_max) {
                // Transaction markers, aborted transactions and compaction leave gaps.
                offset += random.pick(&[0, 0, 0, 0, 0, 0, 1, 1, 30, 100_000]);
                time += random.within_signed(0..pace);
                let odd = random.pick(&[time, time, time - 40, time + 40, -1, i64::MAX, i64::MIN]);
                let timestamp = if is_ordered { time } else { odd };
                records.push((Hit { offset, timestamp }, random.one_in(rarity)));
                offset += 1;
            }
            ModelLog { offsets: start..offset + random.pick(&[0, 1, 500]), records }
        };
        let logs = (0..partitions).map(&mut log).collect();
        let limit = if partitions > 100 { 500 } else { random.pick(&[1, 7, 50]) };
        let has_outages = random.one_in(4);
        Self { random, logs, is_ordered, has_outages, limit, paused: 0 }
    }

    /// Returns all matches that lie in this direction from a cursor, oldest first.
    fn expected(&self, cursor: &Cursor, direction: Direction) -> Vec<Entry> {
        let mut entries = Vec::new();
        for (partition, (log, position)) in (0..).zip(self.logs.iter().zip(&cursor.0)) {
            let is_ahead = |hit: &Hit| (Some(hit.offset) < *position) == (direction == Direction::Older);
            let matches = log.records.iter().filter(|(hit, is_match)| *is_match && is_ahead(hit));
            entries.extend(matches.map(|(hit, _)| (hit.timestamp, partition, hit.offset)));
        }
        entries.sort_unstable();
        entries
    }

    /// Responds like a scan with a small response limit, or like the index.
    fn read(&mut self, direction: Direction, request: &RangeRequest) -> RangeResult {
        if self.has_outages && self.random.one_in(20) {
            return RangeResult::Failed("offline".to_owned());
        }
        let is_index = self.random.one_in(8);
        let span = self.random.pick(&[1, 100, i64::MAX]);
        let mut offsets =
            if is_index { direction.first(&request.unread, span) } else { request.window.clone() };
        let records = &self.logs[request.partition as usize].records;
        let mut within: Vec<_> = records.iter().filter(|(hit, _)| offsets.contains(&hit.offset)).collect();
        let fit = self.random.pick(&[1, 9, 1_000, 1_000]);
        if let Some((surplus, _)) = within.get(fit).filter(|_| !is_index) {
            if direction == Direction::Older {
                return RangeResult::TooLarge(surplus.offset - offsets.start);
            }
            offsets.end = surplus.offset;
            within.truncate(fit);
        }
        let hits = within.iter().filter(|(_, is_match)| *is_match).map(|(hit, _)| *hit).collect();
        if is_index {
            return RangeResult::Searched(SearchedRange { offsets, hits, ..SearchedRange::default() });
        }
        let timestamps = within.first().zip(within.last()).map(|(a, b)| (a.0.timestamp, b.0.timestamp));
        RangeResult::Searched(SearchedRange { offsets, hits, records: within.len() as u64, timestamps })
    }

    /// Runs steps that end as early as they may, until a page is full or nothing is left.
    fn page(&mut self, start: &Cursor, direction: Direction) -> ModelPage {
        let (mut next, mut entries) = (start.clone(), Vec::<Entry>::new());
        loop {
            let mut back: Cursor = next.to_string().parse().unwrap();
            let lanes = self.logs.iter().zip(&back.0).enumerate();
            let lanes =
                lanes.map(|(at, (log, position))| (at as i32, log.offsets.clone(), position.unwrap()));
            let mut merge = Merge::new(direction, self.limit - entries.len(), lanes);
            let before = merge.remaining();
            loop {
                let requests = merge.advance();
                if requests.is_empty() || merge.unvisited().is_empty() && self.random.one_in(12) {
                    break;
                }
                let served = 1 + self.random.index(requests.len());
                for request in &requests[..served] {
                    merge.apply(request.partition, self.read(direction, request));
                }
            }
            assert!(merge.remaining() < before || before == 0 || merge.failures().count() > 0, "no progress");
            for &(_, partition, offset) in &entries {
                let position = back.0[partition as usize].as_mut().unwrap();
                *position = direction.rewind(*position, offset);
            }
            entries.extend(merge.taken().iter().map(|&(partition, offset)| {
                let records = &self.logs[partition as usize].records;
                (records.iter().find(|(hit, _)| hit.offset == offset).unwrap().0.timestamp, partition, offset)
            }));
            next = Cursor((0..self.logs.len() as i32).map(|partition| merge.position(partition)).collect());
            if merge.is_full() || merge.remaining() == 0 {
                return ModelPage { entries, next, back, is_last: merge.remaining() == 0 };
            }
            self.paused += 1;
        }
    }

    /// Follows the links in one direction to the end, and compares the pages with the model.
    fn walk(&mut self, start: &Cursor, direction: Direction) -> Vec<ModelPage> {
        let mut pages = vec![self.page(start, direction)];
        while let Some(last) = pages.last().filter(|page| !page.is_last) {
            assert_eq!(last.entries.len(), self.limit);
            let page = self.page(&last.next.clone(), direction);
            pages.push(page);
        }
        let mut seen: Vec<Entry> = pages.iter().flat_map(|page| page.entries.clone()).collect();
        if direction == Direction::Older {
            seen.reverse();
        }
        if !self.is_ordered || self.has_outages {
            seen.sort_unstable();
        }
        assert_eq!(seen, self.expected(start, direction));
        pages
    }

    fn check(&mut self) {
        let direction = self.random.pick(&[Direction::Older, Direction::Newer]);
        let edge =
            |log: &ModelLog| if direction == Direction::Older { log.offsets.end } else { log.offsets.start };
        let start = Cursor(self.logs.iter().map(|log| Some(edge(log))).collect());
        let pages = self.walk(&start, direction);
        // Turning around on any page yields exactly the records of the pages before it.
        let turn = self.random.index(pages.len());
        let entries = |pages: &[ModelPage]| -> BTreeSet<Entry> {
            pages.iter().flat_map(|page| page.entries.clone()).collect()
        };
        assert_eq!(entries(&self.walk(&pages[turn].back, direction.reversed())), entries(&pages[..turn]));
        // Compaction between two pages removes only what it deletes.
        for log in &mut self.logs {
            log.records.retain(|_| self.random.one_in(2));
        }
        self.walk(&pages[turn].next, direction);
    }
}

#[test]
fn paging_neither_skips_nor_repeats() {
    let mut paused = 0;
    for seed in 0..300 {
        println!("seed {seed}");
        let mut model = Model::new(seed, 1 + seed as i64 % 6, 60);
        model.check();
        paused += model.paused;
    }
    assert!(paused > 1_000, "{paused}");
}

#[test]
fn a_thousand_partitions_are_merged() {
    for seed in 0..2 {
        Model::new(seed, 1_000, 4).check();
    }
}

#[test]
fn an_odd_timestamp_does_not_hide_its_partition() {
    let mut merge = Merge::new(Direction::Older, 2, [(0, 0..2, 2), (1, 0..2, 2)].into_iter());
    for (partition, times) in [(0, [10, 11]), (1, [20, -1])] {
        let hits = (0..).zip(times).map(|(offset, timestamp)| Hit { offset, timestamp }).collect();
        let searched = SearchedRange { offsets: 0..2, hits, ..SearchedRange::default() };
        merge.apply(partition, RangeResult::Searched(searched));
    }
    assert!(merge.advance().is_empty());
    assert_eq!(merge.taken(), [(1, 1), (1, 0)]);
}
