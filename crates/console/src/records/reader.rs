//! Reads offset ranges of many partitions in rounds of bounded size. Fetches pass the principal's ACLs and quotas.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use chronik_access::Operation as Right;
use chronik_client::{Client, FetchedPartition, PartitionFetch, ReadOptions};
use chronik_http::axum::http::StatusCode;
use chronik_http::{ApiError, Requester};
use chronik_records::Record;
use chronik_rest::{authorize_topic, refusal};
use chronik_tasks::ThreadGroup;

use super::filter::{RecordDecoder, RecordFilter};
use super::merge::{Direction, Hit, RangeRequest, RangeResult, SearchedRange};
use super::problems::PartitionProblems;
use super::selection::RecordSelection;

/// The bytes that one round fetches, in total and from one partition. A single batch may exceed them.
const ROUND_BYTES: usize = 8 << 20;
const RANGE_BYTES_MAX: usize = 4 << 20;

/// A scan of one range ends after this many decompressed bytes.
const SCANNED_BYTES_MAX: usize = 32 << 20;

/// A round starts no further range after this time.
pub(super) const ROUND_TIME: Duration = Duration::from_millis(500);

/// Selected offsets that are at most this far apart are fetched together.
pub(super) const NEARBY_OFFSETS: i64 = 1_000;

/// After this many responses without a result, a partition counts as unreadable.
const ATTEMPTS_MAX: usize = 8;

type FetchedRange = (i32, Range<i64>, Result<FetchedPartition, String>);

/// Runs decompression, decoding or rendering on the console's own threads, which may wait for the schema registry.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ApiError> {
    static THREADS: LazyLock<ThreadGroup> = LazyLock::new(|| ThreadGroup::new("console", 16));
    let runtime = tokio::runtime::Handle::current();
    let work = move || {
        let _context = runtime.enter();
        work()
    };
    THREADS.run(work).await.map_err(|error| {
        ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "failed", format!("failed to read records: {error}"))
    })
}

/// Reads one topic.
pub(super) struct RangeReader<'a> {
    client: &'a Client,
    topic: &'a str,
    /// Estimates from earlier responses, which keep a fetch close to the range that is needed.
    offset_bytes: usize,
    batch_bytes: usize,
}

impl<'a> RangeReader<'a> {
    pub(super) fn new(client: &'a Client, topic: &'a str) -> Self {
        Self { client, topic, offset_bytes: 256, batch_bytes: 16 << 10 }
    }

    /// Fetches the first of these ranges, each in another partition, as far as a round has room. Returns at least one.
    async fn fetch(
        &mut self,
        mut pending: VecDeque<(i32, Range<i64>)>,
    ) -> Result<Vec<FetchedRange>, ApiError> {
        let options = ReadOptions { max_wait: Duration::ZERO, ..ReadOptions::default() };
        let (mut done, mut bytes, mut attempts) = (Vec::new(), 0, 0);
        while bytes < ROUND_BYTES && !pending.is_empty() {
            let (mut fetches, mut ranges, mut room) = (BTreeMap::new(), Vec::new(), ROUND_BYTES - bytes);
            while let Some((partition, range)) = if room > 0 { pending.pop_front() } else { None } {
                let offsets = usize::try_from(range.end - range.start).unwrap_or(usize::MAX);
                let size = offsets.saturating_mul(self.offset_bytes).saturating_add(self.batch_bytes);
                // The limit also keeps the cast to `i32` exact.
                let size = size.min(RANGE_BYTES_MAX);
                room = room.saturating_sub(size);
                fetches.insert(partition, PartitionFetch { offset: range.start, max_bytes: size as i32 });
                ranges.push((partition, range));
            }
            let mut results =
                self.client.fetch_by_partition(self.topic, &fetches, &options).await.map_err(refusal)?;
            let (before, mut postponed) = (done.len(), Vec::new());
            attempts += 1;
            for (partition, range) in ranges {
                match results.remove(&partition) {
                    Some(Err(failure)) => done.push((partition, range, Err(failure.reason))),
                    // Bytes without a complete batch are corrupt, which reading them reports.
                    Some(Ok(fetched))
                        if fetched.reach() > range.start
                            || attempts >= ATTEMPTS_MAX && !fetched.is_empty() =>
                    {
                        bytes += self.learn(&fetched);
                        done.push((partition, range, Ok(fetched)));
                    }
                    _ if attempts >= ATTEMPTS_MAX => {
                        done.push((partition, range, Err("the leader returned no records".to_owned())));
                    }
                    // Its first batch was larger than the estimate, or the response was throttled.
                    _ => postponed.push((partition, range)),
                }
            }
            postponed.into_iter().rev().for_each(|range| pending.push_front(range));
            if done.len() > before {
                attempts = 0;
            }
        }
        Ok(done)
    }

    /// Fetches the beginning of one range. The inner error says why the partition cannot be read.
    pub(super) async fn fetch_one(
        &mut self,
        partition: i32,
        range: Range<i64>,
    ) -> Result<Result<FetchedPartition, String>, ApiError> {
        let fetched = self.fetch([(partition, range)].into()).await?.pop();
        Ok(fetched.map_or_else(|| Err("the leader returned no records".to_owned()), |(.., fetched)| fetched))
    }

    /// Updates the estimates, and returns the size of the response.
    fn learn(&mut self, fetched: &FetchedPartition) -> usize {
        let (mut bytes, mut offsets) = (0, 0usize);
        for header in fetched.headers() {
            bytes += header.total_size();
            offsets = offsets.saturating_add(usize::try_from(header.last_offset_delta).unwrap_or(0) + 1);
            self.batch_bytes = self.batch_bytes.max(2 * header.total_size());
        }
        if let Some(average) = bytes.checked_div(offsets) {
            self.offset_bytes = average + average / 2 + 1;
        }
        bytes
    }

    /// Scans the windows of the first requests, as many as fit a round.
    pub(super) async fn scan(
        &mut self,
        requests: Vec<RangeRequest>,
        direction: Direction,
        filter: &Arc<RecordFilter>,
        mut decoder: RecordDecoder,
    ) -> Result<(Vec<(i32, RangeResult)>, RecordDecoder), ApiError> {
        let fetched = self.fetch(requests.into_iter().map(|it| (it.partition, it.window)).collect()).await?;
        let filter = filter.clone();
        blocking(move || {
            let (began, mut results) = (Instant::now(), Vec::new());
            for (partition, window, fetched) in fetched {
                let is_match = |record: &Record<'_>| filter.matches(&mut decoder, partition, record);
                let result = fetched.and_then(|fetched| scan_window(&fetched, window, direction, is_match));
                results.push((partition, result.unwrap_or_else(RangeResult::Failed)));
                if began.elapsed() >= ROUND_TIME {
                    break;
                }
            }
            (results, decoder)
        })
        .await
    }

    /// Passes each selected record that still exists to `visit`, on a blocking thread, until that returns false.
    pub(super) async fn load<S: Send + 'static>(
        &mut self,
        selection: &RecordSelection,
        mut state: S,
        visit: fn(&mut S, i32, &Record<'_>) -> bool,
    ) -> Result<(S, PartitionProblems), ApiError> {
        let (mut left, mut problems) = (selection.offsets().clone(), PartitionProblems::new());
        while !left.is_empty() {
            let ranges = left.iter().filter_map(|(partition, offsets)| {
                let first = *offsets.first()?;
                let last = offsets.range(..=first.saturating_add(NEARBY_OFFSETS)).next_back()?;
                Some((*partition, first..last.saturating_add(1)))
            });
            let fetched = self.fetch(ranges.collect()).await?;
            (state, left, problems) = blocking(move || {
                for (partition, range, fetched) in fetched {
                    let Some(mut offsets) = left.remove(&partition) else { continue };
                    let (mut next, mut more) = (range.start, true);
                    let read = fetched.and_then(|fetched| {
                        let read = fetched.visit_blocking(&mut next, |record| {
                            more = !offsets.contains(&record.offset) || visit(&mut state, partition, record);
                            more && record.offset < range.end - 1
                        });
                        read.map_err(|error| error.to_string())
                    });
                    if !more {
                        left.clear();
                    } else if let Err(reason) = read {
                        problems.insert(partition, reason);
                    } else {
                        let rest = offsets.split_off(&next);
                        left.extend((next > range.start && !rest.is_empty()).then_some((partition, rest)));
                    }
                }
                (state, left, problems)
            })
            .await?;
        }
        Ok((state, problems))
    }
}

/// Matches the records of a window. The result covers only what was really read.
fn scan_window(
    fetched: &FetchedPartition,
    window: Range<i64>,
    direction: Direction,
    mut is_match: impl FnMut(&Record<'_>) -> bool,
) -> Result<RangeResult, String> {
    let is_too_large =
        |reach: i64| direction == Direction::Older && window.start < reach && reach < window.end;
    if is_too_large(fetched.reach()) {
        return Ok(RangeResult::TooLarge(fetched.reach() - window.start));
    }
    let (mut searched, mut next, mut bytes) = (SearchedRange::default(), window.start, 0);
    let read = fetched.visit_blocking(&mut next, |record| {
        if record.offset >= window.end {
            return false;
        }
        searched.records += 1;
        searched.timestamps.get_or_insert((record.timestamp, record.timestamp)).1 = record.timestamp;
        if is_match(record) {
            searched.hits.push(Hit { offset: record.offset, timestamp: record.timestamp });
        }
        bytes += record.encoded_size();
        bytes < SCANNED_BYTES_MAX && record.offset < window.end - 1
    });
    // A corrupt batch beyond the window is not this window's problem.
    read.or_else(|error| if next >= window.end { Ok(()) } else { Err(error.to_string()) })?;
    if next <= window.start {
        return Err(format!("the leader returned no records at offset {next}"));
    }
    if is_too_large(next) {
        return Ok(RangeResult::TooLarge(next - window.start));
    }
    Ok(RangeResult::Searched(SearchedRange { offsets: window.start..next.min(window.end), ..searched }))
}

/// Checks that the principal may read the topic, and that it exists. Returns its partition count.
pub(super) async fn partition_count(
    client: &Client,
    requester: &Requester,
    topic: &str,
) -> Result<i32, ApiError> {
    authorize_topic(requester, Right::Read, topic)?;
    let known = client.topic(topic, false).await.map_err(refusal)?;
    Ok(i32::try_from(known.partitions.len()).unwrap_or(i32::MAX))
}
