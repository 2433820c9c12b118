//! Translates an HTTP request into requests to nodes, and their responses into the HTTP response.

use std::time::Instant;

use chronik_base::TopicId;
use chronik_http::ApiError;
use chronik_http::axum::http::StatusCode;
use serde_json::{Value, json};

use crate::bad_request::{bad, parse_query};
use crate::collect::rank_text;
use crate::document::kinds;
use crate::field_names::FieldNames;
use crate::fields::{EXACT, HEADERS_ROOT, PARTITION, TIMESTAMP, VALUE_ROOT};
use crate::gather::{Gathered, Search};
use crate::host::TopicInfo;
use crate::matcher::RecordMatcher;
use crate::model::{
    KeyResponse, RecordsResponse, SearchRequest, SearchResponse, Sort, TermBucket, Terms, TimeBucket,
};
use crate::page::HitPage;
use crate::problem::Problem;
use crate::query::{Ast, HighlightOptions, HighlightTerms, QueryTarget, with_wildcards};
use crate::render;
use crate::shard::{HitOrder, Rank, RawHit, RawRecord, ReadStart, RecordsRequest, ShardError, ShardRequest};
use crate::time;
use crate::time::now_ms;
use std::sync::Arc;

/// The default number of hits in one response.
const LIMIT: usize = 20;
/// The maximum number of hits in one response.
pub(crate) const LIMIT_MAX: usize = 1_000;
/// The default number of terms returned per field.
const TERMS_LIMIT: u32 = 10;
/// The maximum number of terms returned per field.
const TERMS_LIMIT_MAX: u32 = 1_000;
/// The maximum number of fields in one query's term counts.
const TERMS_MAX: usize = 16;
/// The number of hits that are examined to find the latest record of a key.
const KEY_HITS: usize = 100;
/// The maximum bytes of records in one response for a partition.
const RECORDS_BYTES: usize = 4 << 20;

impl Search {
    /// Looks up a topic.
    pub(crate) fn find(&self, name: &str) -> Result<TopicInfo, ApiError> {
        self.host.topic(name).ok_or_else(|| {
            ApiError::new(StatusCode::NOT_FOUND, "unknown_topic", format!("topic {name:?} does not exist"))
                .hint("list the topics with `chronik topic list`")
        })
    }

    /// Looks up a topic and checks that it is searchable.
    pub(crate) fn find_searched(&self, name: &str) -> Result<TopicInfo, ApiError> {
        let topic = self.find(name)?;
        if self.engine.is_none() {
            let message = "search is disabled on this node: search.enabled = false";
            return Err(ApiError::new(StatusCode::CONFLICT, "search_off", message)
                .hint("use another node, or start this one with search.enabled = true"));
        }
        if !topic.enabled {
            let message = format!("search is disabled for topic {name:?}: search.enabled is false");
            return Err(ApiError::new(StatusCode::CONFLICT, "search_off", message)
                .hint(format!("enable it with `chronik topic alter {name} --set search.enabled=true`")));
        }
        Ok(topic)
    }

    /// Runs a search.
    ///
    /// # Errors
    /// The topic does not exist or is not searchable, or the request is invalid. Each error has a remedy.
    pub async fn search(
        self: &Arc<Self>,
        topic: &str,
        request: SearchRequest,
    ) -> Result<SearchResponse, ApiError> {
        let began = Instant::now();
        let topic = self.find_searched(topic)?;
        let now_ms = now_ms();
        let query = parse_query(&request.q)?;
        let order = match request.sort {
            Sort::Newest => HitOrder::Newest,
            Sort::Oldest => HitOrder::Oldest,
            Sort::Score => HitOrder::Score,
        };
        let limit = request.limit.map_or(LIMIT, |limit| usize::try_from(limit).unwrap_or(usize::MAX));
        if limit > LIMIT_MAX {
            return Err(bad("bad_limit", format!("limit {limit} exceeds the maximum of {LIMIT_MAX}"))
                .hint("pass a response's `next` as the cursor to get the following hits"));
        }
        let counted: Vec<QueryTarget> =
            request.terms.iter().take(TERMS_MAX).map(|it| QueryTarget::of(it)).collect();
        let names = FieldNames::of([&query], counted.iter().filter_map(QueryTarget::json_field));
        let names = self.indexed_names(&topic, names).await;
        let query = names.apply(query);
        let (wanted, marks) =
            (request.highlight.then(|| HighlightTerms::of(&query)), HighlightOptions::default());
        let shards = ShardRequest {
            topic: topic.id.to_hex(),
            partitions: partitions(&topic, &request.partitions)?,
            time: (at(&request.since, "since", now_ms, false)?, at(&request.until, "until", now_ms, true)?),
            offsets: (offset(request.from_offset), offset(request.to_offset)),
            order,
            limit,
            after: request.cursor.as_deref().map(|text| cursor(text, order)).transpose()?,
            aggregations: aggregations(&request, &names)?.map(|wanted| wanted.to_string()),
            timeout_ms: self.options.timeout_ms,
            now_ms,
            with_records: true,
            with_base64: request.base64,
            query,
        };
        self.check_terms(&topic, &request.terms, &names).await?;
        let HitPage { found: mut gathered, .. } = self.page(&topic, &shards).await.map_err(api_error)?;
        check_base64(request.base64, gathered.hits.iter().map(|hit| &hit.record))?;
        names.problem().into_iter().for_each(|problem| gathered.add_problem(problem));
        let merged = gathered.aggregations.take();
        let counted = match &shards.aggregations {
            None => None,
            Some(wanted) => match self.finish(wanted, merged).map_err(api_error)? {
                Ok(counted) => Some(counted),
                Err(problem) => {
                    gathered.add_problem(problem);
                    None
                }
            },
        };
        let mut response = SearchResponse {
            topic: topic.name,
            count: gathered.count,
            next: gathered.upto.map(|rank| rank_text(order, &rank)),
            partial: !gathered.problems.is_empty(),
            suggestion: (gathered.count == 0 && !gathered.index.is_empty())
                .then(|| with_wildcards(&request.q))
                .flatten(),
            ..SearchResponse::default()
        };
        fill_aggregations(&mut response, &request, counted.as_ref());
        response.hits = gathered
            .hits
            .into_iter()
            .map(|hit| render::hit(hit, wanted.as_ref().map(|wanted| (wanted, &marks))))
            .collect();
        (response.problem_codes, response.problems) = gathered
            .problems
            .into_iter()
            .map(|problem| (problem.kind.code().to_owned(), problem.message))
            .unzip();
        response.index = gathered.index;
        response.took_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        Ok(response)
    }

    /// Rejects term counts on fields that contain only full text, which cannot be aggregated.
    async fn check_terms(
        &self,
        topic: &TopicInfo,
        fields: &[String],
        names: &FieldNames,
    ) -> Result<(), ApiError> {
        if fields.is_empty() {
            return Ok(());
        }
        // If the fields are unavailable, the search itself reports the problem.
        let paths = self.fields_of(topic).await.unwrap_or_default();
        for field in fields {
            let column = column(field, names).map_err(|message| bad("bad_field", message))?;
            let path = column.strip_prefix(EXACT).and_then(|path| path.strip_prefix('.'));
            if path.and_then(|path| paths.get(path)) == Some(&kinds::TEXT) {
                let message =
                    format!("{field} contains only full text, but terms are counted on keyword values");
                // The setting has JSON names.
                let field = names.first_path_of(field);
                return Err(bad("bad_field", message).hint(format!(
                    "the topic setting search.schema={field}:keyword indexes each value as a keyword"
                )));
            }
        }
        Ok(())
    }

    /// Returns the latest record of a key: the newest among all partitions that have the key.
    ///
    /// # Errors
    /// As for [`Search::search`], or no record has the key.
    pub async fn latest(
        self: &Arc<Self>,
        topic: &str,
        key: &str,
        with_base64: bool,
    ) -> Result<KeyResponse, ApiError> {
        let topic = self.find_searched(topic)?;
        let began = Instant::now();
        let timeout_ms = self.options.timeout_ms;
        let mut shard_request = ShardRequest {
            partitions: partitions(&topic, &[])?,
            order: HitOrder::Offset,
            limit: KEY_HITS,
            with_base64,
            ..self.plain(&topic.id, Ast::Word(QueryTarget::Key, key.to_owned()))
        };
        let mut found = Gathered::default();
        let mut latest = Vec::new();
        // In each partition, the latest record has the highest offset. A partition with lower offsets may sort after
        // all the records of another one.
        loop {
            let some = self.gather(&topic, &shard_request).await.map_err(api_error)?;
            some.problems.into_iter().for_each(|problem| found.add_problem(problem));
            if found.index.is_empty() {
                found.index = some.index;
            }
            for RawHit { record, .. } in some.hits {
                // Long keys can share a term, so compare the record's key.
                if record.key.as_deref() == Some(key.as_bytes())
                    && shard_request.partitions.contains(&record.partition)
                {
                    shard_request.partitions.retain(|partition| *partition != record.partition);
                    latest.push(record);
                }
            }
            shard_request.after = some.upto;
            if some.upto.is_none() || shard_request.partitions.is_empty() {
                break;
            }
            let spent = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
            if spent >= timeout_ms {
                found.add_problem(Problem::timed_out(timeout_ms));
                break;
            }
            shard_request.timeout_ms = timeout_ms - spent;
        }
        let Gathered { index, problems, .. } = found;
        let problems: Vec<String> = problems.into_iter().map(|problem| problem.message).collect();
        let newest = latest.into_iter().max_by_key(|record| (record.timestamp, record.offset));
        let Some(record) = newest else {
            let message = format!("no record of topic {:?} has the key {key:?}", topic.name);
            let hint = match problems.first() {
                Some(problem) => format!("the search was incomplete: {problem}"),
                None => "a record becomes searchable within a second of being committed".to_owned(),
            };
            return Err(ApiError::new(StatusCode::NOT_FOUND, "unknown_key", message).hint(hint));
        };
        check_base64(with_base64, [&record])?;
        Ok(KeyResponse {
            topic: topic.name,
            record: render::record(record),
            partial: !problems.is_empty(),
            problems,
            index,
        })
    }

    /// Reads records of a partition, starting at an offset or a timestamp.
    pub(crate) async fn records(
        &self,
        topic: &str,
        partition: u32,
        from: ReadStart,
        limit: usize,
        bytes_max: usize,
        with_base64: bool,
    ) -> Result<RecordsResponse, ApiError> {
        let topic = self.find(topic)?;
        let index = usize::try_from(partition).unwrap_or(usize::MAX);
        if index >= topic.replicas.len() {
            let message = format!(
                "topic {:?} has no partition {partition}; its partition count is {}",
                topic.name,
                topic.replicas.len()
            );
            return Err(ApiError::new(StatusCode::NOT_FOUND, "unknown_partition", message));
        }
        let request = RecordsRequest {
            topic: topic.id.to_hex(),
            partition: i32::try_from(partition).unwrap_or(i32::MAX),
            from,
            limit,
            max_bytes: bytes_max.min(RECORDS_BYTES),
            with_base64,
        };
        let read = self.read(&topic, request).await.map_err(api_error)?;
        check_base64(with_base64, &read.records)?;
        Ok(RecordsResponse {
            topic: topic.name,
            partition,
            payload_bytes: read.records.iter().map(RawRecord::payload_bytes).sum(),
            records: read.records.into_iter().map(render::record).collect(),
            next_offset: read.next_offset,
            log_start_offset: read.log_start,
            high_watermark: read.high_watermark,
        })
    }

    /// Builds a request for all matches of `query`, with default options.
    pub(crate) fn plain(&self, topic: &TopicId, query: Ast) -> ShardRequest {
        ShardRequest { topic: topic.to_hex(), ..self.plain_of(query) }
    }

    /// Builds a default request without a topic.
    pub(crate) fn plain_of(&self, query: Ast) -> ShardRequest {
        ShardRequest {
            topic: String::new(),
            partitions: Vec::new(),
            query,
            time: (None, None),
            offsets: (None, None),
            order: HitOrder::Newest,
            limit: LIMIT,
            after: None,
            aggregations: None,
            timeout_ms: self.options.timeout_ms,
            now_ms: now_ms(),
            with_records: true,
            with_base64: false,
        }
    }
}

/// Rejects records that lack their requested exact bytes.
fn check_base64<'a>(
    is_requested: bool,
    records: impl IntoIterator<Item = &'a RawRecord>,
) -> Result<(), ApiError> {
    match is_requested && records.into_iter().any(|record| record.base64.is_none()) {
        true => Err(api_error(ShardError::NotReady(
            "a node runs a version without base64: complete the rolling upgrade".to_owned(),
        ))),
        false => Ok(()),
    }
}

/// Returns the requested partitions, or all of them.
pub(crate) fn partitions(topic: &TopicInfo, named: &[u32]) -> Result<Vec<i32>, ApiError> {
    let count = u32::try_from(topic.replicas.len()).unwrap_or(u32::MAX);
    if let Some(other) = named.iter().find(|partition| **partition >= count) {
        return Err(bad(
            "unknown_partition",
            format!("topic {:?} has no partition {other}; its partition count is {count}", topic.name),
        ));
    }
    let mut wanted: Vec<i32> = if named.is_empty() { (0..count).collect() } else { named.to_vec() }
        .into_iter()
        .filter_map(|partition| i32::try_from(partition).ok())
        .collect();
    wanted.sort();
    wanted.dedup();
    Ok(wanted)
}

fn offset(offset: Option<u64>) -> Option<i64> {
    offset.map(|offset| i64::try_from(offset).unwrap_or(i64::MAX))
}

/// Parses a time bound.
fn at(text: &Option<String>, name: &str, now_ms: i64, end: bool) -> Result<Option<i64>, ApiError> {
    let Some(text) = text else { return Ok(None) };
    let time = time::parse(text, now_ms)
        .ok_or_else(|| bad("bad_time", format!("invalid {name} {text:?}: expected {}", time::EXPECTED)))?;
    Ok(Some(if end { time.end_ms } else { time.start_ms }))
}

fn cursor(text: &str, order: HitOrder) -> Result<Rank, ApiError> {
    crate::collect::parse_rank(order, text).ok_or_else(|| {
        bad("bad_cursor", format!("invalid cursor {text:?} for this sort order"))
            .hint("use the `next` of a response to the same query with the same sort")
    })
}

/// Returns the column that a field is aggregated on.
pub(crate) fn column(name: &str, names: &FieldNames) -> Result<String, String> {
    match QueryTarget::of(name) {
        QueryTarget::Timestamp => Ok(TIMESTAMP.to_owned()),
        QueryTarget::Partition => Ok(PARTITION.to_owned()),
        QueryTarget::Json(path) => Ok(format!("{EXACT}.{VALUE_ROOT}.{}", names.first_path_of(&path))),
        QueryTarget::Header(header) => Ok(format!("{EXACT}.{HEADERS_ROOT}.{header}")),
        QueryTarget::Any | QueryTarget::Key | QueryTarget::Value | QueryTarget::Offset => {
            Err(format!("cannot aggregate on {name:?}: use a JSON field, a header, timestamp or partition"))
        }
    }
}

fn aggregations(request: &SearchRequest, names: &FieldNames) -> Result<Option<Value>, ApiError> {
    let mut wanted = serde_json::Map::new();
    if let Some(interval) = &request.histogram {
        let usable = time::interval(interval).filter(|span| *span > 0);
        usable.ok_or_else(|| {
            bad(
                "bad_interval",
                format!("invalid histogram interval {interval:?}: expected a duration such as 1m, 1h or 1d"),
            )
        })?;
        // The index has no unit for weeks.
        let millis = usable.unwrap_or(1);
        wanted.insert(
            "histogram".to_owned(),
            json!({"date_histogram": {"field": TIMESTAMP, "fixed_interval": format!("{millis}ms"), "min_doc_count": 1}}),
        );
    }
    if request.terms.len() > TERMS_MAX {
        return Err(bad(
            "too_many_terms",
            format!("terms has {} fields, which exceeds the limit of {TERMS_MAX}", request.terms.len()),
        ));
    }
    let size = request.terms_limit.unwrap_or(TERMS_LIMIT);
    if size == 0 || size > TERMS_LIMIT_MAX {
        return Err(bad(
            "bad_terms_limit",
            format!("invalid terms_limit {size}: expected 1 to {TERMS_LIMIT_MAX}"),
        ));
    }
    for (index, field) in request.terms.iter().enumerate() {
        let field = column(field, names).map_err(|message| bad("bad_field", message))?;
        wanted.insert(format!("terms{index}"), json!({"terms": {"field": field, "size": size}}));
    }
    Ok((!wanted.is_empty()).then_some(Value::Object(wanted)))
}

fn fill_aggregations(response: &mut SearchResponse, request: &SearchRequest, found: Option<&Value>) {
    let Some(found) = found else { return };
    let buckets = |name: &str| {
        let list = found.get(name).and_then(|one| one.get("buckets")).and_then(Value::as_array);
        list.cloned().unwrap_or_default()
    };
    let count = |bucket: &Value| bucket.get("doc_count").and_then(Value::as_u64).unwrap_or(0);
    if request.histogram.is_some() {
        let bucket = |bucket: &Value| TimeBucket {
            timestamp: bucket.get("key").and_then(Value::as_f64).map_or(0, |key| key as i64),
            count: count(bucket),
        };
        response.histogram = Some(buckets("histogram").iter().map(bucket).collect());
    }
    for (index, field) in request.terms.iter().enumerate() {
        let name = format!("terms{index}");
        let bucket = |bucket: &Value| {
            let value =
                bucket.get("key_as_string").filter(|_| !bucket.get("key").is_some_and(Value::is_string));
            TermBucket {
                value: value.or(bucket.get("key")).cloned().unwrap_or(Value::Null),
                count: count(bucket),
            }
        };
        let values = buckets(&name).iter().map(bucket).collect();
        let others = found.get(&name).and_then(|one| one.get("sum_other_doc_count")).and_then(Value::as_u64);
        response.terms.insert(field.clone(), Terms { values, others: others.unwrap_or(0) });
    }
}

pub(crate) fn api_error(error: ShardError) -> ApiError {
    let message = error.to_string();
    match error {
        ShardError::Query(_) => bad("bad_query", message),
        ShardError::OutOfRange { .. } => ApiError::new(StatusCode::NOT_FOUND, "offset_out_of_range", message)
            .hint("retention, compaction or DeleteRecords may have removed it"),
        ShardError::NotReady(_) => ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "not_ready", message)
            .hint("retry shortly, or use another node"),
        ShardError::Failed(_) => ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "failed", message),
    }
}

impl Search {
    /// Compiles a query with a topic's `search.schema`. The topic needs no index.
    ///
    /// # Errors
    /// The topic does not exist, or the query is invalid.
    pub fn matcher(&self, topic: &str, query: &str, names: &FieldNames) -> Result<RecordMatcher, ApiError> {
        RecordMatcher::new(query, &self.find(topic)?.schema, names)
    }
}
