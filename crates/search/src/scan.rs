//! Evaluates queries with patterns by reading the log.
//!
//! The index narrows the scan to the blocks of offsets that the other clauses and the time range allow. The matches
//! then become an index query, so sorting, paging and aggregations work as for any other.

use std::collections::{BTreeMap, HashMap};
use std::convert::Infallible;
use std::sync::Arc;

use chronik_base::TopicId;
use chronik_records::Batches;
use tantivy::query::{
    BitSetDocSet, ConstScorer, EmptyScorer, EnableScoring, Explanation, Query, Scorer, Weight,
};
use tantivy::{BitSet, DateTime, DocId, Score, Searcher, SegmentReader};

use crate::batches::visit_in_turn;
use crate::fields::{OFFSET, PARTITION, TIMESTAMP};
use crate::host::{HostError, SearchHost};
use crate::matcher::RecordMatcher;
use crate::query::QueryDeadline;
use crate::schemas::TopicSchemaCache;
use crate::shard::HitOrder;

/// The offsets of a block.
const BLOCK_OFFSETS: i64 = 4096;
/// The size of a log read, and how much of it each offset of a block justifies.
const READ_BYTES: u64 = 256 << 10;
const OFFSET_BYTES: u64 = 1 << 10;

/// The first to the last candidate of a block.
#[derive(Clone, Copy)]
pub(crate) struct CandidateRange {
    /// The sort value of the candidate that would be the first hit.
    rank: i64,
    partition: i32,
    first: i64,
    last: i64,
}

/// Returns the ranges with the documents of `query`. Those of the first hits come first, in case the scan times out.
pub(crate) fn candidates(
    searcher: &Searcher,
    query: &dyn Query,
    order: HitOrder,
) -> tantivy::Result<Vec<CandidateRange>> {
    let weight = query.weight(EnableScoring::disabled_from_searcher(searcher))?;
    let mut blocks = BTreeMap::new();
    for segment in searcher.segment_readers() {
        let columns = segment.fast_fields();
        let (partitions, offsets, times) =
            (columns.u64(PARTITION)?, columns.i64(OFFSET)?, columns.date(TIMESTAMP)?);
        weight.for_each_no_score(segment, &mut |docs| {
            for &doc in docs.iter().filter(|doc| !segment.is_deleted(**doc)) {
                let partition = partitions.first(doc).and_then(|partition| i32::try_from(partition).ok());
                let Some((partition, offset)) = partition.zip(offsets.first(doc)) else { continue };
                let rank = order.signed(times.first(doc).map_or(0, DateTime::into_timestamp_millis));
                let only = CandidateRange { rank, partition, first: offset, last: offset };
                let range = blocks.entry((partition, offset / BLOCK_OFFSETS)).or_insert(only);
                range.rank = range.rank.min(rank);
                (range.first, range.last) = (range.first.min(offset), range.last.max(offset));
            }
        })?;
    }
    let mut ranges = Vec::from_iter(blocks.into_values());
    ranges.sort_by_key(|range| (range.rank, order.signed(range.first)));
    Ok(ranges)
}

/// A scan of one topic.
pub(crate) struct LogScan<'a> {
    pub(crate) host: &'a dyn SearchHost,
    pub(crate) topic: &'a TopicId,
    pub(crate) max_decompressed: usize,
    pub(crate) matcher: &'a RecordMatcher,
    pub(crate) deadline: &'a QueryDeadline,
}

/// By partition, a bit for each match, in groups of 64 offsets.
type MatchBits = BTreeMap<u64, HashMap<i64, u64>>;

impl LogScan<'_> {
    /// Scans until the deadline. Returns the matches, and why the first unreadable range is unreadable.
    pub(crate) fn run(&self, ranges: &[CandidateRange]) -> (ScanMatches, Option<String>) {
        let (mut matches, mut schemas, mut problem) = (MatchBits::new(), TopicSchemaCache::default(), None);
        for range in ranges.iter().take_while(|_| !self.deadline.is_over()) {
            if let Err(error) = self.scan_range(*range, &mut schemas, &mut matches) {
                let CandidateRange { partition, first, last, .. } = range;
                problem.get_or_insert(format!(
                    "failed to scan offsets {first} to {last} of partition {partition}: {error}"
                ));
            }
        }
        (ScanMatches(Arc::new(matches)), problem)
    }

    fn scan_range(
        &self,
        range: CandidateRange,
        schemas: &mut TopicSchemaCache,
        matches: &mut MatchBits,
    ) -> Result<(), String> {
        let CandidateRange { partition, first: mut next, last, .. } = range;
        let mut problem = None;
        while next <= last && !self.deadline.is_over() {
            let bytes = (last.abs_diff(next) * OFFSET_BYTES).clamp(1, READ_BYTES) as usize;
            let read = match self.host.read(self.topic, partition, next, bytes) {
                Ok(read) if read.next_offset > next => read,
                // Retention has removed the first records meanwhile.
                Err(HostError::OutOfRange { start, .. }) if start > next => {
                    next = start;
                    continue;
                }
                Ok(_) | Err(HostError::OutOfRange { .. }) => break,
                Err(error) => return Err(error.to_string()),
            };
            for batch in Batches::new(&read.bytes) {
                let batch = batch.map_err(|error| error.to_string())?;
                if batch.header().base_offset > last || self.deadline.is_over() {
                    break;
                }
                let Ok(unreadable) = visit_in_turn(&batch, self.max_decompressed, |record| {
                    if (next..=last).contains(&record.offset) && !self.deadline.is_over() {
                        let decoded = schemas.read(self.host, self.topic, record);
                        if self.matcher.evaluate(partition, record, decoded.parts()).is_match {
                            let groups = matches.entry(partition.unsigned_abs().into()).or_default();
                            *groups.entry(record.offset >> 6).or_default() |= 1 << (record.offset & 63);
                        }
                    }
                    Ok::<(), Infallible>(())
                });
                problem = problem.or(unreadable);
            }
            next = read.next_offset;
        }
        let undecoded = schemas.is_unresponsive().then(|| "the schema registry did not respond".to_owned());
        problem.or(undecoded).map_or(Ok(()), Err)
    }
}

/// The query for the documents that a scan has matched.
#[derive(Clone, Debug)]
pub(crate) struct ScanMatches(Arc<MatchBits>);

impl Query for ScanMatches {
    fn weight(&self, _: EnableScoring<'_>) -> tantivy::Result<Box<dyn Weight>> {
        Ok(Box::new(self.clone()))
    }
}

impl Weight for ScanMatches {
    fn scorer(&self, reader: &SegmentReader, boost: Score) -> tantivy::Result<Box<dyn Scorer>> {
        let (partitions, offsets) = (reader.fast_fields().u64(PARTITION)?, reader.fast_fields().i64(OFFSET)?);
        let groups = offsets.min_value() >> 6..=offsets.max_value() >> 6;
        if !self.0.values().flat_map(HashMap::keys).any(|group| groups.contains(group)) {
            return Ok(Box::new(EmptyScorer));
        }
        let is_match = |doc| {
            let (groups, offset) = (self.0.get(&partitions.first(doc)?)?, offsets.first(doc)?);
            Some((groups.get(&(offset >> 6))? >> (offset & 63)) & 1 == 1)
        };
        let mut found = BitSet::with_max_value(reader.max_doc());
        for doc in (0..reader.max_doc()).filter(|doc| is_match(*doc) == Some(true)) {
            found.insert(doc);
        }
        Ok(Box::new(ConstScorer::new(BitSetDocSet::from(found), boost)))
    }

    fn explain(&self, _: &SegmentReader, _: DocId) -> tantivy::Result<Explanation> {
        Ok(Explanation::new("scan", 1.0))
    }
}
