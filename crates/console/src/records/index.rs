//! Finds the matches of offset ranges in the search index. What the index does not cover is left to the scan.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use chronik_http::axum::http::StatusCode;
use chronik_http::{ApiError, InProgress, Requester};
use chronik_search::{Coverage, FieldNames, LocateRequest, Located, Search};

use super::merge::{Direction, Hit, RangeRequest, SearchedRange};

/// The most matches of one lookup.
const HITS_MAX: usize = 1_000;

/// A range with too many matches is narrowed to about this many.
const HITS_NARROWED: usize = 500;

/// With more partitions than this, and a match at least every [`DENSE_OFFSETS`] offsets, one scan of all partitions
/// fills a page sooner than a lookup in each.
const MANY_PARTITIONS: usize = 32;
const DENSE_OFFSETS: u64 = 50;

/// One query on the index of a topic.
pub(super) struct IndexReader<'a> {
    pub(super) search: &'a Arc<Search>,
    pub(super) requester: &'a Requester,
    pub(super) in_progress: &'a InProgress,
    pub(super) topic: &'a str,
    pub(super) query: &'a str,
    pub(super) names: &'a FieldNames,
    pub(super) direction: Direction,
    pub(super) state: IndexState,
}

/// What is known about the index. By default, it covers nothing.
#[derive(Debug, Default)]
pub(super) struct IndexState {
    /// The offset below which each partition is indexed.
    ends: BTreeMap<i32, i64>,
    /// Every indexed match, if they are few.
    all: Option<Located>,
    /// The number of matches in the indexed offsets.
    pub(super) total: Option<u64>,
    /// The number of offsets that `total` does not cover.
    pub(super) unindexed: u64,
    pub(super) warnings: Vec<String>,
}

fn has_all(located: &Located) -> bool {
    !located.has_more || located.total <= located.positions.len() as u64
}

fn indexed_to(located: &Located, partition: i32) -> Option<i64> {
    match located.coverage.get(&partition)? {
        Coverage::Indexed { to, .. } => Some(*to),
        Coverage::Unavailable(_) => None,
    }
}

fn matches_in(located: &Located, partition: i32, offsets: Range<i64>) -> SearchedRange {
    let within =
        located.positions.iter().filter(|it| it.partition == partition && offsets.contains(&it.offset));
    let mut hits: Vec<Hit> = within.map(|it| Hit { offset: it.offset, timestamp: it.timestamp }).collect();
    hits.sort_by_key(|hit| hit.offset);
    SearchedRange { offsets, hits, ..SearchedRange::default() }
}

impl IndexReader<'_> {
    /// Returns `None` if the index failed, which leaves everything else to the scan.
    async fn locate(&mut self, query: String, partitions: Vec<u32>) -> Result<Option<Located>, ApiError> {
        let newest_first = self.direction == Direction::Older;
        let request = LocateRequest {
            query,
            names: self.names.clone(),
            partitions,
            newest_first,
            limit: HITS_MAX,
            ..LocateRequest::default()
        };
        match self.search.locate(self.requester, self.in_progress, self.topic, request).await {
            Ok(located) => Ok(Some(located)),
            Err(error) if matches!(error.status(), StatusCode::FORBIDDEN | StatusCode::TOO_MANY_REQUESTS) => {
                Err(error)
            }
            Err(error) => {
                self.state.ends.clear();
                self.state
                    .warnings
                    .push(format!("The index failed, so records are scanned: {}", error.body().message));
                Ok(None)
            }
        }
    }

    /// Looks up all partitions at once. For a selective query, no other lookup is needed.
    pub(super) async fn open(&mut self, logs: &BTreeMap<i32, Range<i64>>) -> Result<(), ApiError> {
        let partitions: Vec<u32> = logs.keys().map(|partition| partition.unsigned_abs()).collect();
        if partitions.is_empty() {
            return Ok(());
        }
        let Some(mut located) = self.locate(self.query.to_owned(), partitions).await? else { return Ok(()) };
        let offsets = logs.values().fold(0u64, |sum, log| sum.saturating_add(log.end.abs_diff(log.start)));
        if logs.len() > MANY_PARTITIONS && !has_all(&located) && located.total >= offsets / DENSE_OFFSETS {
            return Ok(());
        }
        let ends = logs.keys().filter_map(|partition| Some((*partition, indexed_to(&located, *partition)?)));
        self.state.ends = ends.collect();
        let unindexed = logs.iter().map(|(partition, log)| {
            let end = self.state.ends.get(partition).copied().unwrap_or(log.start);
            log.end.abs_diff(end.clamp(log.start, log.end))
        });
        self.state.unindexed = unindexed.fold(0, u64::saturating_add);
        self.state.total = Some(located.total);
        self.state.warnings = std::mem::take(&mut located.warnings);
        self.state.all = Some(located).filter(has_all);
        Ok(())
    }

    /// Returns whether the index covers the first unread offset. If not, limits the window to what it does not cover.
    pub(super) fn covers(&self, request: &mut RangeRequest) -> bool {
        let Some(&end) = self.state.ends.get(&request.partition) else { return false };
        let is_covered = self.direction.first(&request.unread, 1).start < end;
        if !is_covered {
            request.window.start = request.window.start.max(end);
        }
        is_covered
    }

    /// Searches the beginning of a range that the index [covers](Self::covers). Returns `None` if it no longer does.
    pub(super) async fn search(&mut self, request: &RangeRequest) -> Result<Option<SearchedRange>, ApiError> {
        let partition = request.partition;
        let Some(&end) = self.state.ends.get(&partition) else { return Ok(None) };
        let mut offsets = request.unread.start..request.unread.end.min(end);
        if let Some(all) = &self.state.all {
            return Ok(Some(matches_in(all, partition, offsets)));
        }
        for attempt in 0.. {
            let query = format!("({}) AND offset:[{} TO {}]", self.query, offsets.start, offsets.end - 1);
            let Some(located) = self.locate(query, vec![partition.unsigned_abs()]).await? else { break };
            let span = offsets.end - offsets.start;
            // Another replica may have responded, whose index is further behind.
            if indexed_to(&located, partition) < Some(offsets.end) {
                break;
            } else if has_all(&located) {
                return Ok(Some(matches_in(&located, partition, offsets)));
            } else if span == 1 {
                break;
            }
            // Lookups are in time order, which is usually that of the offsets. If it is not, halve the range.
            let guess = located.positions.get(HITS_NARROWED).filter(|_| attempt == 0).map(|it| {
                match self.direction {
                    Direction::Older => offsets.end - it.offset,
                    Direction::Newer => it.offset - offsets.start,
                }
            });
            offsets = self.direction.first(&offsets, guess.unwrap_or(span / 2).max(1));
        }
        self.state.ends.remove(&partition);
        Ok(None)
    }
}
