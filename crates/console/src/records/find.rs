//! Runs one bounded step of a search: looks up the partitions, and feeds the merge from the index and from scans.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chronik_client::{Client, EARLIEST, LATEST};
use chronik_http::{ApiError, InProgress, Requester};
use chronik_records::RecordPart;
use chronik_rest::refusal;

use super::cursor::Cursor;
use super::filter::{RecordDecoder, RecordFilter, detected};
use super::formats::RecordFormats;
use super::index::{IndexReader, IndexState};
use super::merge::{Direction, Merge, RangeResult};
use super::problems::PartitionProblems;
use super::query::{RecordQuery, StartPosition};
use super::reader::{ROUND_TIME, RangeReader};
use super::rows::{RecordRow, RowBuilder};
use super::selection::RecordSelection;
use crate::state::Console;

/// A step ends with the round that reaches one of these, once it has read from every partition.
const STEP_RECORDS: u64 = 200_000;
const STEP_TIME: Duration = Duration::from_secs(2);

/// A step gives up on the partitions that it has not read from by then.
const STEP_TIME_MAX: Duration = Duration::from_secs(20);

const UNPARSED: &str = "The fields of some values were not searched: their JSON has more than 1,000,000 values or \
                        127 levels. A query without a field name searches their text.";

const OVERSIZED: &str = "Some keys or values look like MessagePack or CBOR, but were searched as raw bytes: they \
                         exceed 1 MiB, 200,000 items or 64 levels.";

const PACKED: &str = "The index does not have the fields of MessagePack and CBOR, so it may miss matches.";

/// The newest offsets of this many partitions show whether a topic has formats that its index does not decode.
const PROBED_PARTITIONS: usize = 4;
const PROBED_OFFSETS: i64 = 4;

/// A topic, as a principal reads it.
pub(super) struct TopicAccess<'a> {
    pub(super) console: &'a Console,
    pub(super) requester: &'a Requester,
    pub(super) in_progress: &'a InProgress,
    pub(super) client: &'a Client,
    pub(super) topic: &'a str,
}

/// The result of a step.
#[derive(Debug, Default)]
pub(super) struct SearchStep {
    /// This page's matches so far, in display order.
    pub(super) rows: Vec<RecordRow>,
    pub(super) is_full: bool,
    /// Where the search continues.
    pub(super) next: Cursor,
    /// Where the page in the opposite direction begins, if there are offsets on that side.
    pub(super) back: Option<Cursor>,
    /// The offsets in the readable partitions: all, those that were searched, and those ahead of `next`.
    pub(super) total: u64,
    pub(super) searched: u64,
    pub(super) remaining: u64,
    /// The offsets behind an open transaction, which are not part of `total`.
    pub(super) unstable: u64,
    /// The step reached its limits before it ran out of readable offsets.
    pub(super) is_paused: bool,
    pub(super) problems: PartitionProblems,
    pub(super) used_index: bool,
    pub(super) used_scan: bool,
    pub(super) index: IndexState,
    pub(super) has_undecoded: bool,
    pub(super) formats: RecordFormats,
}

fn sum(counts: impl Iterator<Item = u64>) -> u64 {
    counts.fold(0, u64::saturating_add)
}

impl<'a> TopicAccess<'a> {
    /// Looks up an offset in each partition that has no problem yet, and adds the new problems.
    async fn offsets(
        &self,
        partitions: impl Iterator<Item = i32>,
        (timestamp, read_committed): (i64, bool),
        problems: &mut PartitionProblems,
    ) -> Result<BTreeMap<i32, i64>, ApiError> {
        let readable: Vec<i32> = partitions.filter(|partition| !problems.contains_key(partition)).collect();
        let results = self.client.offsets_by_partition(self.topic, readable, timestamp, read_committed).await;
        let mut offsets = BTreeMap::new();
        for (partition, result) in results.map_err(refusal)? {
            match result {
                Ok(Some(offset)) => offsets.extend([(partition, offset)]),
                Ok(None) if timestamp >= 0 => {}
                Ok(None) => problems.extend([(partition, "the leader reported no offset".to_owned())]),
                Err(failure) => problems.extend([(partition, failure.reason)]),
            }
        }
        Ok(offsets)
    }

    /// Returns the committed offsets of each readable partition, and the number of offsets behind open transactions.
    pub(super) async fn logs(
        &self,
        partitions: Range<i32>,
        problems: &mut PartitionProblems,
    ) -> Result<(BTreeMap<i32, Range<i64>>, u64), ApiError> {
        let starts = self.offsets(partitions.clone(), (EARLIEST, false), problems).await?;
        let watermarks = self.offsets(partitions.clone(), (LATEST, false), problems).await?;
        let ends = self.offsets(partitions, (LATEST, true), problems).await?;
        let unstable =
            ends.iter().filter_map(|(partition, end)| u64::try_from(watermarks.get(partition)? - end).ok());
        let logs = ends.iter().filter_map(|(partition, end)| {
            let start = *starts.get(partition)?;
            Some((*partition, start..start.max(*end)))
        });
        Ok((logs.collect(), sum(unstable)))
    }

    /// Returns where the step begins in each readable partition: at the cursor, or else at the query's start.
    pub(super) async fn positions(
        &self,
        query: &RecordQuery,
        logs: &mut BTreeMap<i32, Range<i64>>,
        problems: &mut PartitionProblems,
    ) -> Result<BTreeMap<i32, i64>, ApiError> {
        let cursor = query.partitions.clone().zip(&query.cursor.0);
        let mut known: BTreeMap<i32, i64> =
            cursor.filter_map(|(partition, at)| Some((partition, (*at)?))).collect();
        if let StartPosition::Time(time) = query.start {
            let unknown = logs.keys().copied().filter(|partition| !known.contains_key(partition));
            let at_time = self.offsets(unknown, (time, true), problems).await?;
            known.extend(at_time);
            logs.retain(|partition, _| !problems.contains_key(partition));
        }
        let position = |(partition, log): (&i32, &Range<i64>)| {
            let start = match query.start {
                StartPosition::Newest | StartPosition::Time(_) => log.end,
                StartPosition::Oldest => log.start,
                StartPosition::Offset(offset) => offset,
            };
            (*partition, known.get(partition).map_or(start, |offset| *offset).clamp(log.start, log.end))
        };
        Ok(logs.iter().map(position).collect())
    }

    /// Runs one step.
    pub(super) async fn find(
        &self,
        query: &RecordQuery,
        filter: &Arc<RecordFilter>,
    ) -> Result<SearchStep, ApiError> {
        let mut step = SearchStep { formats: filter.formats.clone(), ..SearchStep::default() };
        let direction = query.direction;
        let mut logs;
        (logs, step.unstable) = self.logs(query.partitions.clone(), &mut step.problems).await?;
        let positions = self.positions(query, &mut logs, &mut step.problems).await?;
        let lanes =
            logs.iter().zip(positions.values()).map(|((partition, log), at)| (*partition, log.clone(), *at));
        let mut merge = Merge::new(direction, query.limit.saturating_sub(query.found.count()), lanes);
        let ahead = merge.remaining();
        let mut reader = RangeReader::new(self.client, self.topic);
        let decoder = self.fill(&mut merge, &mut reader, query, filter, &logs, &mut step).await?;

        step.is_full = merge.is_full();
        step.total = sum(logs.values().map(|log| log.end.abs_diff(log.start)));
        step.remaining = merge.remaining();
        step.searched = query.searched.min(step.total - ahead) + (ahead - step.remaining);
        step.has_undecoded = query.has_undecoded || decoder.has_undecoded;
        step.index.warnings.extend(decoder.has_unparsed.then(|| UNPARSED.to_owned()));
        step.index.warnings.extend(decoder.has_oversized.then(|| OVERSIZED.to_owned()));
        step.index.warnings.extend(filter.names.warning.clone());
        step.problems.extend(merge.failures());
        // An unreadable partition keeps its position, so a later step can continue it.
        let cursor = |position: &dyn Fn(i32) -> Option<i64>| {
            let earlier = query.cursor.0.iter().copied().chain(std::iter::repeat(None));
            Cursor(
                query.partitions.clone().zip(earlier).map(|(it, earlier)| position(it).or(earlier)).collect(),
            )
        };
        step.next = cursor(&|partition| merge.position(partition));
        let mut back = cursor(&|partition| positions.get(&partition).copied());
        for (partition, position) in query.partitions.clone().zip(&mut back.0) {
            let found = query.found.offsets().get(&partition).into_iter().flatten();
            *position =
                position.map(|position| found.fold(position, |at, offset| direction.rewind(at, *offset)));
        }
        let is_at_start =
            query.is_first_page && matches!(query.start, StartPosition::Newest | StartPosition::Oldest);
        step.back = (ahead < step.total && !is_at_start).then_some(back);

        let mut selection = query.found.clone();
        selection.extend(merge.taken().iter().copied());
        let builder = RowBuilder::new(decoder, query.columns.clone(), filter.names.clone());
        let (builder, problems) = reader.load(&selection, builder, RowBuilder::add).await?;
        step.problems.extend(problems);
        step.index
            .warnings
            .extend((step.used_index && builder.decoder.has_packed).then(|| PACKED.to_owned()));
        step.rows = builder.rows;
        let is_merged = query.partitions.len() > 1;
        step.rows.sort_by_key(|row| (is_merged.then_some(row.timestamp), row.partition, row.offset));
        if query.start.direction() == Direction::Older {
            step.rows.reverse();
        }
        Ok(step)
    }

    /// Opens the topic's index for a filter. It covers nothing unless it can find the filter's matches.
    pub(super) async fn index(
        &self,
        filter: &'a RecordFilter,
        may_use_index: bool,
        direction: Direction,
        logs: &BTreeMap<i32, Range<i64>>,
    ) -> Result<IndexReader<'a>, ApiError> {
        let &Self { console, requester, in_progress, topic, .. } = self;
        let mut index = IndexReader {
            search: &console.search,
            requester,
            in_progress,
            topic,
            query: filter.index_query().unwrap_or_default(),
            names: &filter.names,
            direction,
            state: IndexState::default(),
        };
        if may_use_index
            && filter.index_query().is_some()
            && console.search.is_indexed(topic)
            && !self.has_packed_records(logs).await?
        {
            index.open(logs).await?;
        }
        Ok(index)
    }

    /// Returns whether any of the newest records is MessagePack or CBOR.
    async fn has_packed_records(&self, logs: &BTreeMap<i32, Range<i64>>) -> Result<bool, ApiError> {
        let mut newest = RecordSelection::default();
        for (partition, log) in logs.iter().filter(|(_, log)| !log.is_empty()).take(PROBED_PARTITIONS) {
            newest.extend(Direction::Older.first(log, PROBED_OFFSETS).map(|offset| (*partition, offset)));
        }
        let mut reader = RangeReader::new(self.client, self.topic);
        let read = reader.load(&newest, false, |is_packed, _, record| {
            *is_packed =
                [RecordPart::Key, RecordPart::Value].into_iter().any(|it| detected(record, it).is_some());
            !*is_packed
        });
        Ok(read.await?.0)
    }

    /// Serves the merge's requests until it has none, or the step reaches its limits.
    async fn fill(
        &self,
        merge: &mut Merge,
        reader: &mut RangeReader<'_>,
        query: &RecordQuery,
        filter: &Arc<RecordFilter>,
        logs: &BTreeMap<i32, Range<i64>>,
        step: &mut SearchStep,
    ) -> Result<RecordDecoder, ApiError> {
        let mut decoder = RecordDecoder::new(self.console, self.requester, self.topic, &filter.formats);
        let mut index = self.index(filter, query.may_use_index, query.direction, logs).await?;
        let (began, mut scanned) = (Instant::now(), 0);
        loop {
            if began.elapsed() >= STEP_TIME_MAX {
                for partition in merge.unvisited() {
                    let reason =
                        format!("not reached within {} s; choose fewer partitions", STEP_TIME_MAX.as_secs());
                    merge.apply(partition, RangeResult::Failed(reason));
                }
            }
            let requests = merge.advance();
            let is_spent = scanned >= STEP_RECORDS || began.elapsed() >= STEP_TIME;
            if requests.is_empty() || is_spent && merge.unvisited().is_empty() {
                step.is_paused = !requests.is_empty();
                step.index = index.state;
                return Ok(decoder);
            }
            let (round_began, mut scans) = (Instant::now(), Vec::new());
            for (at, mut request) in requests.into_iter().enumerate() {
                if !index.covers(&mut request) {
                    scans.push(request);
                } else if (at == 0 || round_began.elapsed() < ROUND_TIME)
                    && let Some(searched) = index.search(&request).await?
                {
                    step.used_index = true;
                    merge.apply(request.partition, RangeResult::Searched(searched));
                }
            }
            let results;
            (results, decoder) = reader.scan(scans, query.direction, filter, decoder).await?;
            for (partition, result) in results {
                if let RangeResult::Searched(searched) = &result {
                    step.used_scan |= searched.records > 0;
                    scanned += searched.records;
                }
                merge.apply(partition, result);
            }
        }
    }
}
