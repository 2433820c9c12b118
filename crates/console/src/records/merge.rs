//! Merges the matching records of many partitions by time, without I/O: it requests offset ranges, and is given their
//! matches.
//!
//! Each partition is consumed strictly in offset order, so its progress is one offset, and pages neither skip nor
//! repeat a record. Timestamps only choose the partition that comes next.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// A read covers about this many records at most, unless they are unexpectedly dense.
const READ_RECORDS_MAX: u64 = 8_192;

/// The direction in which a page extends from its cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    Older,
    Newer,
}

impl Direction {
    pub(super) fn reversed(self) -> Self {
        match self {
            Self::Older => Self::Newer,
            Self::Newer => Self::Older,
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Older => "older",
            Self::Newer => "newer",
        }
    }

    /// Returns the first `span` offsets of `range` in this direction.
    pub(super) fn first(self, range: &Range<i64>, span: i64) -> Range<i64> {
        match self {
            Self::Older => range.end.saturating_sub(span).max(range.start)..range.end,
            Self::Newer => range.start..range.start.saturating_add(span).min(range.end),
        }
    }

    /// Returns the position from which a read in this direction begins with `offset`.
    pub(super) fn before(self, offset: i64) -> i64 {
        match self {
            Self::Older => offset.saturating_add(1),
            Self::Newer => offset,
        }
    }

    /// Moves a position back, if necessary, so that `offset` lies ahead of it.
    pub(super) fn rewind(self, position: i64, offset: i64) -> i64 {
        match self {
            Self::Older => position.max(self.before(offset)),
            Self::Newer => position.min(offset),
        }
    }

    /// Maps a number so that what comes first in this direction is lowest.
    fn rank(self, number: i64) -> i64 {
        match self {
            Self::Older => !number,
            Self::Newer => number,
        }
    }
}

/// The ranks of a timestamp, a partition and an offset.
type Rank = (i64, i64, i64);

/// A matching record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Hit {
    pub(super) offset: i64,
    pub(super) timestamp: i64,
}

/// A request for more matches of a partition.
#[derive(Clone, Debug)]
pub(super) struct RangeRequest {
    pub(super) partition: i32,
    /// All offsets that have not been searched.
    pub(super) unread: Range<i64>,
    /// The part of them that a scan should read.
    pub(super) window: Range<i64>,
}

/// The result of a [`RangeRequest`].
#[derive(Clone, Debug)]
pub(super) enum RangeResult {
    Searched(SearchedRange),
    /// Logs are read forward, so a backward window is useless unless it is read whole. Only this many offsets fitted.
    TooLarge(i64),
    /// The partition cannot be read, for this reason.
    Failed(String),
}

/// A range that begins the unread offsets, in the merge's direction, with all of its matches.
#[derive(Clone, Debug, Default)]
pub(super) struct SearchedRange {
    pub(super) offsets: Range<i64>,
    /// In ascending offset order.
    pub(super) hits: Vec<Hit>,
    /// The number of records that were scanned.
    pub(super) records: u64,
    /// The timestamps of the first and the last of them.
    pub(super) timestamps: Option<(i64, i64)>,
}

/// The progress in one partition.
#[derive(Debug)]
struct Lane {
    unread: Range<i64>,
    /// Matches that are not on the page yet, as (offset, rank of the timestamp).
    queue: VecDeque<(i64, i64)>,
    /// The rank of the timestamp up to which the partition has been searched.
    edge: Option<i64>,
    /// The length of the next window.
    span: i64,
    /// A window was too large, so they now grow slowly.
    is_limited: bool,
    has_result: bool,
    failure: Option<String>,
}

impl Lane {
    fn is_open(&self) -> bool {
        self.failure.is_none() && !self.unread.is_empty()
    }

    /// Returns the offsets that are neither on the page nor known not to match.
    fn remaining(&self, direction: Direction) -> Range<i64> {
        let queued = self.queue.front().map(|(offset, _)| direction.before(*offset));
        match direction {
            Direction::Older => self.unread.start..queued.unwrap_or(self.unread.end),
            Direction::Newer => queued.unwrap_or(self.unread.start)..self.unread.end,
        }
    }
}

/// The state of one step of a search.
#[derive(Debug)]
pub(super) struct Merge {
    direction: Direction,
    limit: usize,
    lanes: BTreeMap<i32, Lane>,
    taken: Vec<(i32, i64)>,
}

impl Merge {
    /// Starts to collect `limit` matches. Each partition has the offsets of its log, and a position within them.
    pub(super) fn new(
        direction: Direction,
        limit: usize,
        partitions: impl ExactSizeIterator<Item = (i32, Range<i64>, i64)>,
    ) -> Self {
        let span = (2 * limit / partitions.len().max(1) + 4).min(limit + 1) as i64;
        let lane = |(partition, log, position): (i32, Range<i64>, i64)| {
            let unread = match direction {
                Direction::Older => log.start..position,
                Direction::Newer => position..log.end,
            };
            let queue = VecDeque::new();
            let lane =
                Lane { unread, queue, edge: None, span, is_limited: false, has_result: false, failure: None };
            (partition, lane)
        };
        Self { direction, limit, lanes: partitions.map(lane).collect(), taken: Vec::new() }
    }

    /// Takes every match whose turn has come. Returns the reads that the next one depends on, most urgent first, or
    /// none if the page is full or nothing readable is left.
    pub(super) fn advance(&mut self) -> Vec<RangeRequest> {
        let direction = self.direction;
        let rank = |time: i64, partition: i32, offset: i64| -> Rank {
            (time, direction.rank(partition.into()), direction.rank(offset))
        };
        while !self.is_full() {
            let heads = self.lanes.iter().filter_map(|(&partition, lane)| {
                lane.queue.front().map(|&(offset, time)| (rank(time, partition, offset), partition))
            });
            let next = heads.min();
            let mut behind: Vec<(Option<Rank>, RangeRequest)> = Vec::new();
            for (&partition, lane) in self.lanes.iter().filter(|(_, it)| it.queue.is_empty() && it.is_open())
            {
                let edge = lane.edge.map(|time| rank(time, partition, 0));
                if next.is_none_or(|(next, _)| edge < Some(next)) {
                    let window = direction.first(&lane.unread, lane.span);
                    behind.push((edge, RangeRequest { partition, unread: lane.unread.clone(), window }));
                }
            }
            let Some((_, partition)) = next.filter(|_| behind.is_empty()) else {
                behind.sort_by_key(|(edge, request)| {
                    (self.lanes.get(&request.partition).map(|lane| lane.has_result), *edge)
                });
                return behind.into_iter().map(|(_, request)| request).collect();
            };
            let taken = self.lanes.get_mut(&partition).and_then(|lane| lane.queue.pop_front());
            self.taken.extend(taken.map(|(offset, _)| (partition, offset)));
        }
        Vec::new()
    }

    /// Applies the result of a request. Requests without a result are repeated.
    pub(super) fn apply(&mut self, partition: i32, result: RangeResult) {
        let direction = self.direction;
        let Some(lane) = self.lanes.get_mut(&partition) else { return };
        let SearchedRange { offsets, mut hits, records, timestamps } = match result {
            RangeResult::Searched(searched) => searched,
            RangeResult::TooLarge(fitted) => {
                lane.span = (fitted.min(lane.span) / 4 * 3).max(1);
                lane.is_limited = true;
                return;
            }
            RangeResult::Failed(reason) => {
                lane.failure = Some(reason);
                return;
            }
        };
        lane.has_result = true;
        // Compaction and aborted transactions leave gaps of any length, so the window follows the record count.
        if records > 0 {
            lane.span = lane.span.min(offsets.end - offsets.start);
        }
        let growth = match (records, lane.is_limited) {
            _ if records > READ_RECORDS_MAX => -lane.span / 2,
            (1.., true) => lane.span / 4 + 1,
            _ if records * 4 <= READ_RECORDS_MAX => lane.span.saturating_mul(3),
            _ => 0,
        };
        lane.span = lane.span.saturating_add(growth);
        let (mut reached, mut edge) = match direction {
            Direction::Older => {
                hits.reverse();
                (offsets.start, timestamps.map(|(first, _)| first))
            }
            Direction::Newer => (offsets.end, timestamps.map(|(_, last)| last)),
        };
        if let Some(surplus) = hits.get(self.limit) {
            (reached, edge) = (direction.before(surplus.offset), None);
            hits.truncate(self.limit);
        }
        match direction {
            Direction::Older => lane.unread.end = reached,
            Direction::Newer => lane.unread.start = reached,
        }
        let edge = edge.or(hits.last().map(|hit| hit.timestamp));
        lane.edge = edge.map(|time| direction.rank(time)).or(lane.edge);
        // A match ranks no later than those behind it, so one odd timestamp does not hide the rest of its partition.
        let mut time = i64::MAX;
        for hit in hits.iter().rev() {
            time = time.min(direction.rank(hit.timestamp));
            lane.queue.push_front((hit.offset, time));
        }
    }

    /// Returns the partitions without a result so far. Once there are none, the step has made progress, and may end.
    pub(super) fn unvisited(&self) -> Vec<i32> {
        let lanes = self.lanes.iter().filter(|(_, lane)| lane.is_open() && !lane.has_result);
        lanes.map(|(partition, _)| *partition).collect()
    }

    pub(super) fn is_full(&self) -> bool {
        self.taken.len() >= self.limit
    }

    /// Returns the partition and offset of each match on the page.
    pub(super) fn taken(&self) -> &[(i32, i64)] {
        &self.taken
    }

    /// Returns the position from which the next step continues in a partition.
    pub(super) fn position(&self, partition: i32) -> Option<i64> {
        let remaining = self.lanes.get(&partition)?.remaining(self.direction);
        Some(if self.direction == Direction::Older { remaining.end } else { remaining.start })
    }

    /// Returns the number of offsets ahead of the positions.
    pub(super) fn remaining(&self) -> u64 {
        let ranges = self.lanes.values().map(|lane| lane.remaining(self.direction));
        ranges.fold(0, |sum, range| sum.saturating_add(range.end.abs_diff(range.start)))
    }

    pub(super) fn failures(&self) -> impl Iterator<Item = (i32, String)> {
        self.lanes.iter().filter_map(|(partition, lane)| Some((*partition, lane.failure.clone()?)))
    }
}
