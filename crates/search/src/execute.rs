//! A node's part of a search, from the index to the records.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use chronik_base::TopicId;
use chronik_config::SearchSchema;
use chronik_http::MemoryLease;
use chronik_records::Batches;
use tantivy::aggregation::agg_req::{AggregationVariants, Aggregations};
use tantivy::aggregation::intermediate_agg_result::IntermediateAggregationResults;
use tantivy::aggregation::{
    AggContextParams, AggregationError, AggregationLimitsGuard, DistributedAggregationCollector,
};
use tantivy::query::{BooleanQuery, ConstScoreQuery, Occur, Query, RangeQuery, TermQuery, TermSetQuery};
use tantivy::schema::IndexRecordOption;
use tantivy::{DateTime, TantivyError, Term};

use crate::batches::records_in_turn;
use crate::collect::{CollectedHits, TopHitsCollector, score_of_rank};
use crate::document::{Paths, kinds};
use crate::engine::Engine;
use crate::fields::{EXACT, HEADERS_ROOT, markers, tokenizers};
use crate::hits::{HitReader, raw};
use crate::host::{HostError, SearchHost};
use crate::matcher::RecordMatcher;
use crate::problem::{Problem, ProblemKind};
use crate::prune::{OffsetQuery, OffsetSelection};
use crate::query::{Ast, Compiler, QueryDeadline, QueryTarget, TimeLimitedQuery};
use crate::scan::{LogScan, candidates};
use crate::schemas::TopicSchemaCache;
use crate::shard::{
    HitOrder, Indexed, RawHit, RawRecord, ReadStart, RecordsRequest, ShardError, ShardRecordsResponse,
    ShardRequest, ShardResponse,
};
use crate::topic_index::IndexSnapshot;

/// The maximum bytes of records in one response. The first record is always complete.
pub(crate) const RESPONSE_BYTES_MAX: usize = 8 << 20;
/// The maximum number of buckets across all aggregations of one query.
pub(crate) const BUCKETS_MAX: u32 = 65_000;
/// The minimum time allowed for reading records, however long the search took.
const READING_MIN: Duration = Duration::from_secs(1);
/// The log read size when many records are needed.
const READ_BYTES: usize = 256 << 10;
/// The size of the first read, per requested record. Every batch that is read is verified.
const FIRST_READ_BYTES_PER_RECORD: usize = 1 << 10;

impl Engine {
    /// Runs this node's part of a search. Blocks on disk I/O, for up to the request's timeout.
    pub(crate) fn search(
        &self,
        request: &ShardRequest,
        memory: &MemoryLease,
    ) -> Result<ShardResponse, ShardError> {
        let began = Instant::now();
        self.shared.counters.queries.fetch_add(1, Ordering::Relaxed);
        let id = topic_id(&request.topic)?;
        let known = self
            .shared
            .topic(&id)
            .ok_or_else(|| ShardError::NotReady("this node has no index for the topic yet".to_owned()))?;
        let snapshot = known
            .snapshot
            .ok_or_else(|| ShardError::NotReady("the topic's index is being opened".to_owned()))?;
        let deadline = QueryDeadline::new(began + Duration::from_millis(request.timeout_ms));
        let mut response = ShardResponse::default();
        // A panic in the index must not crash the node.
        let searched = catch_unwind(AssertUnwindSafe(|| {
            let query = self.query(&id, &snapshot, request, &mut response)?;
            let limited = TimeLimitedQuery { query: Arc::from(query), deadline: deadline.clone() };
            self.collect(&snapshot, &limited, request, &mut response)
        }));
        let found = searched.unwrap_or_else(|_| {
            Err(ShardError::Failed("the query failed inside the index; see the node's log".to_owned()))
        })?;
        response.count = found.count;
        if deadline.has_timed_out()
            && response.problems.iter().all(|problem| problem.kind != ProblemKind::TimedOut)
        {
            self.shared.counters.timed_out.fetch_add(1, Ordering::Relaxed);
            response.problems.push(Problem::timed_out(request.timeout_ms));
        }
        if let Some(problem) = response.problems.first().filter(|_| request.order.is_by_position()) {
            // The hits do not cover any range of offsets.
            return Err(ShardError::NotReady(match problem.kind {
                ProblemKind::TimedOut => {
                    format!("the query timed out after {} ms (search.timeout.ms)", request.timeout_ms)
                }
                _ => problem.message.clone(),
            }));
        }
        if let Some(problem) = known.problem {
            response.problems.push(ProblemKind::IndexBehind.with(format!("indexing is stalled: {problem}")));
        }
        for partition in &request.partitions {
            // Partitions that this node lacks are searched on another node.
            let Some(bounds) = self.host.bounds(&id, *partition) else { continue };
            let state = snapshot.state.partitions.get(partition).copied().unwrap_or_default();
            // Records that are no longer in the log do not count as lag.
            let (to, high_watermark) = (state.next.max(bounds.log_start), bounds.high_watermark);
            response.indexed.push(Indexed { partition: *partition, to, high_watermark });
            if state.skipped > bounds.log_start {
                response.problems.push(ProblemKind::RecordsSkipped.with(format!(
                    "partition {partition} has unreadable records below offset {}, which are not \
                     searched; see the node's log for the cause (max.decompressed.bytes limits the \
                     decompressed size of a batch)",
                    state.skipped
                )));
            }
            let deferred = snapshot.state.noted.get(partition).and_then(|noted| noted.span());
            if let Some((first, last)) = deferred.filter(|(_, last)| *last >= bounds.log_start)
                && request.order.is_by_position()
                && request.query != Ast::All
            {
                response.problems.push(ProblemKind::RecordsSkipped.with(format!(
                    "some records from offset {first} to {last} of partition {partition} name a schema that \
                     the index could not get, so their fields were not searched"
                )));
            }
        }
        let is_on_content =
            |_: &Ast, target: &QueryTarget| !target.is_attribute() && *target != QueryTarget::Key;
        if request.order.is_by_position()
            && request.query.find(&is_on_content).is_some()
            && self.count_marked(&snapshot, request, markers::PARTIAL)? > 0
        {
            let message = "The index holds only the beginning of some very large records, so it may miss matches in them.";
            response.problems.push(ProblemKind::RecordsSkipped.with(message.to_owned()));
        }
        let until = (began + Duration::from_millis(request.timeout_ms)).max(Instant::now() + READING_MIN);
        self.add_records(&id, request, found, until, memory, &mut response);
        Ok(response)
    }

    /// Counts the records that have one of the [`markers`].
    fn count_marked(
        &self,
        snapshot: &IndexSnapshot,
        request: &ShardRequest,
        marker: char,
    ) -> Result<usize, ShardError> {
        let compiler =
            Compiler { fields: &self.fields, paths: &snapshot.state.paths, now_ms: request.now_ms };
        let marked = TermQuery::new(compiler.marker(marker, ""), IndexRecordOption::Basic);
        marked.count(&snapshot.searcher).map_err(|error| ShardError::Failed(error.to_string()))
    }

    /// Builds the query with all its filters.
    fn query(
        &self,
        id: &TopicId,
        snapshot: &IndexSnapshot,
        request: &ShardRequest,
        response: &mut ShardResponse,
    ) -> Result<Box<dyn Query>, ShardError> {
        let compiler =
            Compiler { fields: &self.fields, paths: &snapshot.state.paths, now_ms: request.now_ms };
        // A lookup of a key's latest record compares the whole key itself.
        if request.order != HitOrder::Offset {
            let has_long_keywords = self.count_marked(snapshot, request, markers::LONG_KEYWORD)? > 0;
            let exceeded = compiler.exceeded_limit(&request.query, has_long_keywords);
            response.problems.extend(exceeded.map(|message| ProblemKind::FieldNotIndexed.with(message)));
        }
        let schema = SearchSchema::parse(&snapshot.state.schema).unwrap_or_default();
        let is_scanned = |clause: &Ast, target: &QueryTarget| matches!(clause, Ast::Pattern(_, pattern) if pattern.applies_to(target, &schema));
        let query = match request.query.find(&is_scanned) {
            Some(_) => self.scan(id, snapshot, request, schema, &mut response.problems)?,
            None => compiler.compile(&request.query).map_err(|error| ShardError::Query(error.to_string()))?,
        };
        Ok(self.filtered(id, snapshot, request, query))
    }

    /// Scans the log for a query with patterns, and returns the index query for its matches.
    fn scan(
        &self,
        id: &TopicId,
        snapshot: &IndexSnapshot,
        request: &ShardRequest,
        schema: SearchSchema,
        problems: &mut Vec<Problem>,
    ) -> Result<Box<dyn Query>, ShardError> {
        // Finding the candidates leaves time for scanning them, and that for collecting the matches.
        let [lookup, deadline] = [1, 3].map(|quarters| {
            QueryDeadline::new(Instant::now() + Duration::from_millis(request.timeout_ms) / 4 * quarters)
        });
        let compiler =
            Compiler { fields: &self.fields, paths: &snapshot.state.paths, now_ms: request.now_ms };
        let [superset, subset] = [true, false].map(|is_superset| {
            let query = request.query.clone().without_patterns(is_superset);
            compiler.compile(&query).map_err(|error| ShardError::Query(error.to_string()))
        });
        let matcher = &RecordMatcher::of(&request.query, schema, request.now_ms)
            .map_err(|error| ShardError::Query(error.body().message.clone()))?;
        let superset = TimeLimitedQuery {
            query: self.filtered(id, snapshot, request, superset?).into(),
            deadline: lookup,
        };
        let ranges = candidates(&snapshot.searcher, &superset, request.order)
            .map_err(|error| ShardError::Failed(error.to_string()))?;
        let (host, max_decompressed) = (&*self.host, self.max_decompressed);
        let (matches, unreadable) =
            LogScan { host, topic: id, max_decompressed, matcher, deadline: &deadline }.run(&ranges);
        problems.extend(unreadable.map(|message| ProblemKind::RecordsSkipped.with(message)));
        if deadline.has_timed_out() || superset.deadline.has_timed_out() {
            self.shared.counters.timed_out.fetch_add(1, Ordering::Relaxed);
            problems.push(Problem::scan_timed_out(request.timeout_ms));
        }
        // What the index finds by itself keeps its score, and does not depend on how far the scan got.
        Ok(Box::new(BooleanQuery::union(vec![subset?, Box::new(matches)])))
    }

    /// Limits a query to the requested partitions, times and offsets.
    fn filtered(
        &self,
        id: &TopicId,
        snapshot: &IndexSnapshot,
        request: &ShardRequest,
        query: Box<dyn Query>,
    ) -> Box<dyn Query> {
        let fields = &self.fields;
        let mut parts: Vec<(Occur, Box<dyn Query>)> = Vec::new();
        let mut filter = |query: Box<dyn Query>| {
            parts.push((Occur::Must, Box::new(ConstScoreQuery::new(query, 0.0)) as Box<dyn Query>));
        };
        if snapshot.state.partitions.keys().any(|partition| !request.partitions.contains(partition)) {
            let term =
                |partition: &i32| Term::from_field_u64(fields.partition, u64::from(partition.unsigned_abs()));
            filter(Box::new(TermSetQuery::new(request.partitions.iter().map(term))));
        }
        let (after, before) = request.time;
        if after.is_some() || before.is_some() {
            let term = |millis: i64| {
                Term::from_field_date(fields.timestamp, DateTime::from_timestamp_millis(millis))
            };
            filter(Box::new(RangeQuery::new(included(after.map(term)), included(before.map(term)))));
        }
        let (from, to) = request.offsets;
        if from.is_some() || to.is_some() {
            let term = |offset: i64| Term::from_field_i64(fields.offset, offset);
            let to = to.map_or(std::ops::Bound::Unbounded, |to| std::ops::Bound::Excluded(term(to)));
            filter(Box::new(RangeQuery::new(included(from.map(term)), to)));
        }
        // Exclude records that left the log after it was last compared with the index.
        for partition in &request.partitions {
            let Some(state) = snapshot.state.partitions.get(partition) else { continue };
            let start = self.host.bounds(id, *partition).map_or(i64::MAX, |bounds| bounds.log_start);
            if start > state.start {
                let gone = OffsetQuery { partition: *partition, which: OffsetSelection::Below(start) };
                parts.push((Occur::MustNot, Box::new(gone)));
            }
        }
        if parts.is_empty() {
            return query;
        }
        parts.push((Occur::Must, query));
        Box::new(BooleanQuery::new(parts))
    }

    fn collect(
        &self,
        snapshot: &IndexSnapshot,
        query: &TimeLimitedQuery,
        request: &ShardRequest,
        response: &mut ShardResponse,
    ) -> Result<CollectedHits, ShardError> {
        let first = || TopHitsCollector { order: request.order, limit: request.limit, after: request.after };
        let failed = |error: TantivyError| ShardError::Failed(error.to_string());
        let Some(text) = &request.aggregations else {
            return snapshot.searcher.search(query, &first()).map_err(failed);
        };
        let wanted: Aggregations =
            serde_json::from_str(text).map_err(|error| ShardError::Query(error.to_string()))?;
        add_rounded(&wanted, &snapshot.state.paths, &mut response.problems);
        let context = AggContextParams::new(self.aggregation_limits(), tokenizers());
        let collector = DistributedAggregationCollector::from_aggs(wanted, context);
        match snapshot.searcher.search(query, &(first(), collector)) {
            Ok((found, aggregations)) => {
                let aggregations: IntermediateAggregationResults = aggregations;
                let bytes = postcard::to_vec(&aggregations);
                response.aggregations = Some(bytes.map_err(|error| ShardError::Failed(error.to_string()))?);
                Ok(found)
            }
            Err(error) => {
                response.problems.push(aggregation_problem(error)?);
                self.shared.counters.timed_out.fetch_add(1, Ordering::Relaxed);
                snapshot.searcher.search(query, &first()).map_err(failed)
            }
        }
    }

    /// Returns the memory and bucket limits for one query's aggregations.
    pub(crate) fn aggregation_limits(&self) -> AggregationLimitsGuard {
        AggregationLimitsGuard::new(Some((self.memory / 4) as u64), Some(BUCKETS_MAX))
    }

    /// Reads the records of the hits, in order. A record that is no longer in the log is not a hit.
    fn add_records(
        &self,
        id: &TopicId,
        request: &ShardRequest,
        found: CollectedHits,
        until: Instant,
        memory: &MemoryLease,
        response: &mut ShardResponse,
    ) {
        let order = request.order;
        let mut reader = HitReader::new(&*self.host, id, self.max_decompressed, request, &found.hits, memory);
        let mut bytes = 0;
        let is_full = request.limit > 0 && found.hits.len() >= request.limit;
        response.upto = found.hits.last().copied().filter(|_| is_full);
        for rank in found.hits {
            let (partition, offset) = (order.signed_partition(rank.partition), rank.offset_in(order));
            let record = if request.with_records {
                match reader.next(&rank, offset) {
                    Ok(Some(record)) => record,
                    Ok(None) => continue,
                    Err(shortfall) => {
                        response.upto = response.hits.last().map(|last| last.rank);
                        response.shortfall = response.hits.is_empty().then_some(shortfall);
                        break;
                    }
                }
            } else {
                RawRecord { partition, offset, ..RawRecord::default() }
            };
            bytes += record.bytes();
            let is_over = request.with_records && Instant::now() >= until;
            if (bytes > RESPONSE_BYTES_MAX || is_over)
                && let Some(last) = response.hits.last()
            {
                response.upto = Some(last.rank);
                if is_over {
                    response.problems.push(Problem::timed_out(request.timeout_ms));
                }
                break;
            }
            let score = (order == HitOrder::Score).then(|| score_of_rank(rank.by));
            response.hits.push(RawHit { rank, score, record });
        }
        response
            .problems
            .extend(reader.problems.into_iter().map(|message| ProblemKind::RecordsSkipped.with(message)));
    }
}

/// Reports the counts by value that see rounded numbers.
fn add_rounded(wanted: &Aggregations, paths: &Paths, problems: &mut Vec<Problem>) {
    for one in wanted.values() {
        if let AggregationVariants::Terms(terms) = &one.agg
            && let Some(path) = terms.field.strip_prefix(EXACT).and_then(|path| path.strip_prefix('.'))
            && paths.get(path).is_some_and(|bits| kinds::is_rounded(*bits))
        {
            problems.push(Problem::numbers_rounded(&field_name(path)));
        }
        add_rounded(&one.sub_aggregation, paths, problems);
    }
}

/// Returns the name by which a query refers to a path.
fn field_name(path: &str) -> String {
    match path.split_once('.') {
        Some((HEADERS_ROOT, name)) => format!("headers.{name}"),
        other => other.map_or(path, |(_, name)| name).to_owned(),
    }
}

/// Reads records from a local partition. Values with a schema are decoded, as they are in hits.
pub(crate) fn read_records(
    host: &dyn SearchHost,
    max_decompressed: usize,
    request: &RecordsRequest,
    memory: &MemoryLease,
) -> Result<ShardRecordsResponse, ShardError> {
    let id = topic_id(&request.topic)?;
    let partition = request.partition;
    let bounds = host
        .bounds(&id, partition)
        .ok_or_else(|| ShardError::NotReady(HostError::NotHosted(partition).to_string()))?;
    let mut response = ShardRecordsResponse {
        next_offset: bounds.high_watermark,
        log_start: bounds.log_start,
        high_watermark: bounds.high_watermark,
        ..ShardRecordsResponse::default()
    };
    let start = match request.from {
        ReadStart::Offset(offset) if offset < bounds.log_start || offset > bounds.high_watermark => {
            return Err(ShardError::OutOfRange {
                offset,
                start: bounds.log_start,
                end: bounds.high_watermark,
            });
        }
        ReadStart::Offset(offset) => offset,
        ReadStart::Start => bounds.log_start,
        ReadStart::Time(time) => match host.offset_for_time(&id, partition, time).map_err(shard_error)? {
            Some(offset) => offset,
            None => return Ok(response),
        },
    };
    let mut at = start;
    let mut bytes = 0;
    let mut schemas = TopicSchemaCache::default();
    response.next_offset = at;
    let mut read_bytes = request.limit.saturating_mul(FIRST_READ_BYTES_PER_RECORD).min(READ_BYTES);
    'reads: while at < bounds.high_watermark && response.records.len() < request.limit {
        let read = host.read(&id, partition, at, read_bytes).map_err(shard_error)?;
        read_bytes = READ_BYTES;
        let unreadable = |offset: i64, error: &dyn std::fmt::Display| {
            ShardError::Failed(format!("failed to read offset {offset} of partition {partition}: {error}"))
        };
        for batch in Batches::new(&read.bytes) {
            if response.records.len() >= request.limit
                && !batch.as_ref().is_ok_and(|batch| batch.verify_crc().is_ok())
            {
                // The damage is beyond the requested records.
                break 'reads;
            }
            let batch = batch.map_err(|error| unreadable(response.next_offset, &error))?;
            let (_turn, unpacked) = records_in_turn(&batch, max_decompressed)
                .map_err(|error| unreadable(response.next_offset, &error))?;
            if batch.header().attributes.is_control() {
                continue;
            }
            for record in &unpacked {
                let record = record.map_err(|error| unreadable(response.next_offset, &error))?;
                if record.offset < at {
                    continue;
                }
                response.next_offset = record.offset;
                if response.records.len() >= request.limit || bytes > request.max_bytes {
                    break 'reads;
                }
                let json = schemas.json(host, &id, &record, memory);
                let copy = json.and_then(|json| raw(partition, &record, json, request.with_base64, memory));
                let copy = match copy.and_then(|copy| memory.try_charge(copy.memory_bytes()).map(|()| copy)) {
                    Ok(copy) => copy,
                    Err(shortfall) => {
                        response.shortfall = response.records.is_empty().then_some(shortfall);
                        break 'reads;
                    }
                };
                bytes += copy.bytes();
                if bytes > request.max_bytes && !response.records.is_empty() {
                    break 'reads;
                }
                response.next_offset = record.offset + 1;
                response.records.push(copy);
            }
        }
        if read.next_offset <= at {
            break;
        }
        at = read.next_offset;
        response.next_offset = at;
    }
    Ok(response)
}

fn shard_error(error: HostError) -> ShardError {
    match error {
        HostError::OutOfRange { offset, start, end } => ShardError::OutOfRange { offset, start, end },
        other => ShardError::Failed(other.to_string()),
    }
}

fn topic_id(hex: &str) -> Result<TopicId, ShardError> {
    TopicId::from_hex(hex).ok_or_else(|| ShardError::Failed(format!("invalid topic id {hex:?}")))
}

fn included(term: Option<Term>) -> std::ops::Bound<Term> {
    term.map_or(std::ops::Bound::Unbounded, std::ops::Bound::Included)
}

/// Returns the problem for aggregations that exceed a limit.
///
/// # Errors
/// The error has another cause.
pub(crate) fn aggregation_problem(error: TantivyError) -> Result<Problem, ShardError> {
    match error {
        TantivyError::AggregationError(error @ AggregationError::MemoryExceeded { .. }) => {
            Ok(Problem::aggregations_omitted(&format!("{error} (search.memory)")))
        }
        TantivyError::AggregationError(error @ AggregationError::BucketLimitExceeded { .. }) => {
            Ok(Problem::aggregations_omitted(&error.to_string()))
        }
        TantivyError::AggregationError(AggregationError::InternalError(error)) => {
            Err(ShardError::Failed(error))
        }
        TantivyError::AggregationError(error) => Err(ShardError::Query(error.to_string())),
        TantivyError::InvalidArgument(error) => Err(ShardError::Query(error)),
        error => Err(ShardError::Failed(error.to_string())),
    }
}
