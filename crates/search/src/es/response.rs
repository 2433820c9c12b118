//! Responses in Elasticsearch's format.

use std::sync::Arc;
use std::time::Instant;

use serde_json::{Map, Value, json};

use super::EsError;
use super::across::{MultiTopicCursor, MultiTopicResult};
use super::aggregations::{AggregationLevel, Aggregations, BucketLayout as Buckets, FilterAggregation};
use super::body::{Body, EsSort, ResponseOptions, Total, of_every_route, query_of, time_of_sort};
use super::formats::DateFormats;
use super::indices::IndicesOptions;
use super::object::object;
use super::query::Queries;
use super::rejection::EsRejection;
use super::results;
use super::show::{HitProjection, SourceFilter};
use crate::document::Paths;
use crate::field_names::FieldNames;
use crate::gather::Search;
use crate::host::TopicInfo;
use crate::model::Record;
use crate::problem::ProblemKind;
use crate::query::{Ast, HighlightTerms};
use crate::render;
use crate::shard::{HitOrder, RawHit, ShardError, ShardRequest};
use crate::time::{Zone, now_ms};

/// The size limit of hits with their fields and highlights, as a multiple of `search.response.max.bytes`.
const RENDERED_FACTOR_MAX: usize = 4;

const WHOLE_WORDS_HINT: &str =
    "only whole words match; to scan for text within words, search for *text* with query_string or wildcard";

/// Estimates the size of a response, counting at least 8 bytes per value.
pub(crate) fn response_bytes(value: &Value) -> usize {
    8 + match value {
        Value::String(text) => text.len(),
        Value::Number(number) => number.as_str().len().saturating_sub(8),
        Value::Array(items) => items.iter().map(response_bytes).sum(),
        Value::Object(entries) => {
            entries.iter().map(|(name, value)| name.len() + response_bytes(value)).sum()
        }
        _ => 0,
    }
}

impl Search {
    /// Handles `_search`.
    pub(crate) async fn es_search(
        self: &Arc<Self>,
        index: &str,
        body: &Value,
        parameters: &Value,
    ) -> Result<Value, EsRejection> {
        let began = Instant::now();
        let mut body = Body::read(body, now_ms())?;
        let shape = body.apply(parameters)?;
        let topics = self.topics_of(index, shape.choice)?;
        self.settle(&topics, &mut body.aggregations).await?;
        let order = body.sort.as_ref().map_or(HitOrder::Score, |sort| sort.order);
        let query = std::mem::replace(&mut body.query, Ast::All);
        let mut terms = None;
        if body.shown.highlight.is_some() {
            let names = self.names_in_all(&topics, FieldNames::of([&query], [])).await;
            terms = Some(HighlightTerms::of(&names.apply(query.clone())));
        }
        let request = self.request_of(&body, order, query);
        let after = after(&body)?;
        let mut found = self.window(&topics, &request, &body, after).await?;
        if found.is_truncated {
            return Err(EsRejection::of_limit(format!(
                "the records of {} of the {} hits already exceed {} bytes (search.response.max.bytes): \
                 request fewer hits, or disable _source",
                found.hits.len() + 1,
                body.size,
                self.options.max_response_bytes
            )));
        }
        if let Some(problem) =
            found.problems.iter().find(|problem| problem.kind == ProblemKind::AggregationsOmitted)
        {
            return Err(EsRejection::of_limit(problem.message.clone()));
        }
        if shape.whole
            && let Some(problem) = found.problems.first()
        {
            return Err(EsRejection::of_search(ShardError::NotReady(problem.message.clone())));
        }
        let mut counted = self.counted(&body.aggregations.all, found.aggregations.clone(), shape)?;
        for filtered in &body.aggregations.filtered {
            let (name, buckets) = self.filtered(&topics, &request, filtered, shape).await?;
            counted.insert(name, buckets);
        }
        let (mut shown, mut bytes) = (Vec::new(), 0);
        let max_score = found.hits.iter().filter_map(|(_, hit)| hit.score).reduce(f32::max);
        for (topic, hit) in std::mem::take(&mut found.hits) {
            if bytes > RENDERED_FACTOR_MAX * self.options.max_response_bytes {
                return Err(EsRejection::of_limit(format!(
                    "with their fields and highlights, {} hits exceed {RENDERED_FACTOR_MAX} times {} \
                     bytes (search.response.max.bytes): request fewer hits",
                    shown.len(),
                    self.options.max_response_bytes
                )));
            }
            let topic = topics.get(topic).map_or("", |topic| topic.name.as_str());
            let hit = show(topic, order, hit, &body, terms.as_ref());
            bytes += response_bytes(&hit);
            shown.push(hit);
        }
        // `json!` would copy the records.
        let mut hits = Value::from_iter([("max_score", json!(max_score)), ("hits", Value::Array(shown))]);
        if let (Some(total), Some(entries)) = (total(body.total, &found, shape), hits.as_object_mut()) {
            entries.insert("total".to_owned(), total);
        }
        let mut response = json!({
            "took": u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX),
            "timed_out": found.problems.iter().any(|problem| problem.kind == ProblemKind::TimedOut),
            "_shards": shards(&found),
        });
        if let Some(entries) = response.as_object_mut() {
            entries.insert("hits".to_owned(), hits);
            if found.count == 0 && request.query.has_whole_word() {
                entries.insert("hint".to_owned(), WHOLE_WORDS_HINT.into());
            }
        }
        let has_aggregations = body.aggregations != Aggregations::default();
        if let Some(entries) = response.as_object_mut().filter(|_| has_aggregations) {
            entries.insert("aggregations".to_owned(), Value::Object(counted));
        }
        Ok(response)
    }

    /// Handles `_count`.
    pub(crate) async fn es_count(
        self: &Arc<Self>,
        index: &str,
        body: &Value,
        parameters: &Value,
    ) -> Result<Value, EsRejection> {
        let queries = Queries { now_ms: now_ms() };
        let of_body = object(body, "", |body| {
            body.take("query").map(|query| queries.read(query, "query", 0)).transpose()
        })?;
        let (of_url, choice) = object(parameters, "", |url| {
            url.without_effect(&["preference", "ignore_throttled"]);
            url.only("terminate_after", &["0"], "")?;
            of_every_route(url)?;
            Ok((query_of(url)?, IndicesOptions::read(url)?))
        })?;
        let topics = self.topics_of(index, choice)?;
        let query = of_url.or(of_body).unwrap_or(Ast::All).without_scores();
        let request = ShardRequest { limit: 0, now_ms: queries.now_ms, ..self.plain_of(query) };
        let found = self.across(&topics, &request, None).await?;
        Ok(json!({"count": found.count, "_shards": shards(&found)}))
    }

    /// Adds the JSON names that the fields have in any of the topics.
    async fn names_in_all(&self, topics: &[TopicInfo], mut names: FieldNames) -> FieldNames {
        for topic in topics {
            names = self.with_json_names(topic, names).await;
        }
        names
    }

    /// Resolves the fields of the aggregations, and validates them against the known fields of the topics.
    async fn settle(&self, topics: &[TopicInfo], aggregations: &mut Aggregations) -> Result<(), EsRejection> {
        let levels =
            || std::iter::once(&aggregations.all).chain(aggregations.filtered.iter().map(|one| &one.level));
        if !levels().any(|level| results::has_path(&level.plans)) {
            return Ok(());
        }
        let mut paths = Paths::new();
        for topic in topics {
            // If the fields are unavailable, the search itself reports the problem.
            let known = self.fields_of(topic).await.unwrap_or_default();
            known.into_iter().for_each(|(path, bits)| *paths.entry(path).or_insert(0) |= bits);
        }
        let fields = FieldNames::of([], levels().flat_map(AggregationLevel::fields));
        let mut names = self.names_in_all(topics, fields).await;
        names.fit_to_index(&paths);
        if let Some(warning) = names.warning.take() {
            return Err(EsRejection::of_search(ShardError::NotReady(warning)));
        }
        let filtered = aggregations.filtered.iter_mut().map(|one| &mut one.level);
        for level in std::iter::once(&mut aggregations.all).chain(filtered) {
            level.rename(&names);
            results::settle(&mut level.plans, &paths)?;
        }
        Ok(())
    }

    fn request_of(&self, body: &Body, order: HitOrder, query: Ast) -> ShardRequest {
        let timeout =
            body.timeout.map_or(u64::MAX, |timeout| u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX));
        let all = &body.aggregations.all.request;
        let shown = &body.shown;
        ShardRequest {
            order,
            limit: body.size,
            now_ms: body.now_ms,
            timeout_ms: self.options.timeout_ms.min(timeout).max(1),
            aggregations: (!all.is_empty()).then(|| Value::Object(all.clone()).to_string()),
            // Skip reading the records if the response needs nothing from them.
            with_records: shown.source != SourceFilter::None
                || !shown.fields.is_empty()
                || shown.highlight.is_some(),
            ..self.plain_of(if order == HitOrder::Score { query } else { query.without_scores() })
        }
    }

    /// Returns the hits starting at `from`, or those after a given hit.
    async fn window(
        self: &Arc<Self>,
        topics: &[TopicInfo],
        request: &ShardRequest,
        body: &Body,
        after: Option<MultiTopicCursor>,
    ) -> Result<MultiTopicResult, EsRejection> {
        if body.from == 0 || body.size == 0 {
            return self.across(topics, request, after.as_ref()).await;
        }
        // First find the start of the page, which needs no records.
        let ahead =
            ShardRequest { limit: body.from, with_records: false, aggregations: None, ..request.clone() };
        let ahead = self.across(topics, &ahead, None).await?;
        let last = ahead.hits.get(body.from - 1);
        let place = last.and_then(|(topic, hit)| Some(MultiTopicCursor::of(&topics.get(*topic)?.name, hit)));
        match place {
            Some(place) => self.across(topics, request, Some(&place)).await,
            None => self.across(topics, &ShardRequest { limit: 0, ..request.clone() }, None).await,
        }
    }

    /// Returns the aggregations for the response.
    fn counted(
        &self,
        level: &AggregationLevel,
        merged: Option<tantivy::aggregation::intermediate_agg_result::IntermediateAggregationResults>,
        shape: ResponseOptions,
    ) -> Result<Map<String, Value>, EsRejection> {
        if level.request.is_empty() {
            return Ok(Map::new());
        }
        let terms = Value::Object(level.request.clone()).to_string();
        match self.finish(&terms, merged).map_err(EsRejection::of_search)? {
            Ok(found) => Ok(results::finish(&level.plans, &found, shape.typed_keys)),
            Err(problem) => Err(EsRejection::of_limit(problem.message)),
        }
    }

    /// Runs the filter aggregations. Each filter is a separate search.
    async fn filtered(
        self: &Arc<Self>,
        topics: &[TopicInfo],
        request: &ShardRequest,
        filtered: &FilterAggregation,
        shape: ResponseOptions,
    ) -> Result<(String, Value), EsRejection> {
        let inner = &filtered.level.request;
        let mut buckets = Vec::new();
        for (name, filter) in &filtered.filters {
            let one = ShardRequest {
                query: Ast::all_of(vec![request.query.clone(), filter.clone()]).without_scores(),
                limit: 0,
                order: HitOrder::Newest,
                aggregations: (!inner.is_empty()).then(|| Value::Object(inner.clone()).to_string()),
                ..request.clone()
            };
            let found = self.across(topics, &one, None).await?;
            if let Some(problem) = found.problems.first() {
                return Err(EsRejection::of_limit(format!(
                    "the result of filter {name:?} is incomplete: {}",
                    problem.message
                )));
            }
            let mut bucket = Map::from_iter([("doc_count".to_owned(), json!(found.count))]);
            bucket.extend(self.counted(&filtered.level, found.aggregations, shape)?);
            buckets.push((name.clone(), Value::Object(bucket)));
        }
        let mut response = match filtered.shape {
            Buckets::One => buckets.pop().map_or(Value::Null, |(_, bucket)| bucket),
            Buckets::Named => json!({"buckets": Value::Object(buckets.into_iter().collect())}),
            Buckets::Listed => {
                json!({"buckets": buckets.into_iter().map(|(_, bucket)| bucket).collect::<Vec<_>>()})
            }
        };
        if let (Some(meta), Some(entries)) = (&filtered.meta, response.as_object_mut()) {
            entries.insert("meta".to_owned(), meta.clone());
        }
        let kind = if filtered.shape == Buckets::One { "filter" } else { "filters" };
        let name = if shape.typed_keys { format!("{kind}#{}", filtered.name) } else { filtered.name.clone() };
        Ok((name, response))
    }
}

/// Parses the start of the page from `search_after`.
fn after(body: &Body) -> Result<Option<MultiTopicCursor>, EsError> {
    let Some(after) = &body.after else { return Ok(None) };
    let order = body.sort.as_ref().map_or(HitOrder::Score, |sort| sort.order);
    let place = after.last().and_then(Value::as_str).and_then(|text| MultiTopicCursor::parse(text, order));
    let by_time = || {
        // A client may send only a timestamp. All records with that timestamp then count as seen.
        let sort = body.sort.as_ref().filter(|_| after.len() == 1 && order != HitOrder::Score)?;
        Some(MultiTopicCursor::after_time(order, time_of_sort(after.first()?, sort, body.now_ms)?))
    };
    let place = place.or_else(by_time);
    place.map(Some).ok_or_else(|| {
        EsError::new("search_after", "expected the `sort` values of a hit from the same query and sort order")
    })
}

fn total(total: Total, found: &MultiTopicResult, shape: ResponseOptions) -> Option<Value> {
    let is_truncated = found.problems.iter().any(|problem| problem.kind == ProblemKind::TimedOut);
    let (value, relation) = match total {
        Total::None => return shape.total_as_number.then(|| json!(-1)),
        Total::UpTo(most) if found.count > most as u64 => (most as u64, "gte"),
        _ => (found.count, if is_truncated { "gte" } else { "eq" }),
    };
    Some(if shape.total_as_number { json!(value) } else { json!({"value": value, "relation": relation}) })
}

fn shards(found: &MultiTopicResult) -> Value {
    let (all, searched) = found.partitions;
    let mut shards =
        json!({"total": all, "successful": searched, "skipped": 0, "failed": all.saturating_sub(searched)});
    if let Some(entries) = shards.as_object_mut().filter(|_| !found.problems.is_empty()) {
        let failures = found
            .problems
            .iter()
            .map(|problem| json!({"reason": {"type": "partial", "reason": problem.message}}));
        entries.insert("failures".to_owned(), failures.collect());
    }
    shards
}

fn show(topic: &str, order: HitOrder, raw: RawHit, body: &Body, terms: Option<&HighlightTerms>) -> Value {
    let HitProjection { source, fields, highlight, version } = &body.shown;
    let place = MultiTopicCursor::of(topic, &raw);
    let offset = raw.rank.offset_in(order);
    let mut shown = json!({
        "_index": topic,
        "_id": format!("{}-{offset}", raw.rank.partition),
        "_score": raw.score,
    });
    let Some(entries) = shown.as_object_mut() else { return shown };
    let mut add = |name: &str, value: Value| entries.insert(name.to_owned(), value);
    if *version {
        add("_version", json!(1));
    }
    if let Some(EsSort { formats, .. }) = &body.sort {
        let millis = if order == HitOrder::Oldest { raw.rank.by } else { raw.rank.by.saturating_neg() };
        let by = match formats {
            _ if order == HitOrder::Score => json!(raw.score),
            Some(formats) => json!(formats.write(millis, Zone(0))),
            None => json!(millis),
        };
        add("sort", json!([by, place.text(order)]));
    }
    if *source == SourceFilter::None && fields.is_empty() && highlight.is_none() {
        return shown;
    }
    let marks = highlight.as_ref().and_then(|highlight| Some((terms?, &highlight.marks)));
    let hit = render::hit(raw, marks);
    if let Some(highlight) = highlight {
        let marked: Map<String, Value> = hit
            .highlights
            .into_iter()
            .filter(|(name, _)| highlight.wants(name))
            .map(|(name, parts)| (name, json!(parts)))
            .collect();
        if !marked.is_empty() {
            add("highlight", Value::Object(marked));
        }
    }
    let time = json!(DateFormats::default().write(hit.record.timestamp, Zone(0)));
    let mut whole = source_of(hit.record, &time);
    // As a requested field, `@timestamp` is the record's timestamp, as in queries. The source is unchanged.
    let own = whole.insert("@timestamp".to_owned(), time);
    let alone = body.shown.fields_of(&whole);
    whole.extend(own.map(|own| ("@timestamp".to_owned(), own)));
    if !alone.is_empty() {
        add("fields", Value::Object(alone));
    }
    if let Some(source) = source.of(whole) {
        add("_source", source);
    }
    shown
}

/// Builds `_source`: the value's fields, plus the record's own fields under names that start with `_`.
fn source_of(record: Record, time: &Value) -> Map<String, Value> {
    let mut source = match record.value {
        Value::Object(entries) => entries,
        Value::Null => Map::new(),
        other => Map::from_iter([("value".to_owned(), other)]),
    };
    source.entry("@timestamp".to_owned()).or_insert_with(|| time.clone());
    source.insert("_partition".to_owned(), json!(record.partition));
    source.insert("_offset".to_owned(), json!(record.offset));
    if let Some(key) = record.key {
        source.insert("_key".to_owned(), json!(key));
    }
    if !record.headers.is_empty() {
        source.insert("_headers".to_owned(), json!(record.headers));
    }
    source
}
