//! Elasticsearch aggregations. The index supports them, but with different field names and a partly different result
//! format.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::EsError;
use super::formats::DateFormats;
use super::object::{Object, object, scalar, short};
use super::query::{Queries, QueryBudget, target, zone};
use super::results::{AggregationKind, AggregationPlan, BucketDateFormat};
use crate::api::column;
use crate::execute::BUCKETS_MAX;
use crate::field_names::FieldNames;
use crate::fields::{EXACT, VALUE_ROOT};
use crate::query::{Ast, QueryTarget};
use crate::time::{self, Zone};

/// The maximum nesting depth of aggregations.
const DEPTH_MAX: usize = 8;
/// The maximum number of aggregations in one query.
const COUNT_MAX: usize = 64;
/// The maximum number of filters in one query. Each is a separate search.
const FILTERS_MAX: usize = 32;

const DAY_MS: i64 = 86_400_000;

const KINDS: &str = "terms, date_histogram, histogram, range, filter, filters, min, max, sum, avg, stats, extended_stats, \
                     value_count, percentiles or cardinality";

/// The aggregations of one level: the request for the index, and how to convert its results.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct AggregationLevel {
    pub(crate) request: Map<String, Value>,
    pub(crate) plans: BTreeMap<String, AggregationPlan>,
}

impl AggregationLevel {
    /// Returns the fields of the value that are aggregated, at any depth.
    pub(crate) fn fields(&self) -> Vec<&str> {
        let (mut fields, mut plans) = (Vec::new(), Vec::from_iter(self.plans.values()));
        while let Some(plan) = plans.pop() {
            fields.extend(value_field(plan));
            plans.extend(plan.inner.values());
        }
        fields
    }

    /// Replaces the fields with their paths.
    pub(crate) fn rename(&mut self, names: &FieldNames) {
        rename(&mut self.request, &mut self.plans, names);
    }
}

fn value_field(plan: &AggregationPlan) -> Option<&str> {
    plan.path.as_deref()?.strip_prefix(VALUE_ROOT)?.strip_prefix('.')
}

fn rename(
    request: &mut Map<String, Value>,
    plans: &mut BTreeMap<String, AggregationPlan>,
    names: &FieldNames,
) {
    for (name, plan) in plans {
        let Some(request) = request.get_mut(name) else { continue };
        if let Some(path) =
            value_field(plan).map(|field| format!("{VALUE_ROOT}.{}", names.first_path_of(field)))
            && let Some(column) = request.get_mut(&plan.name).and_then(|options| options.get_mut("field"))
        {
            *column = format!("{EXACT}.{path}").into();
            plan.path = Some(path);
        }
        if let Some(Value::Object(inner)) = request.get_mut("aggs") {
            rename(inner, &mut plan.inner, names);
        }
    }
}

/// The aggregations of a search.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Aggregations {
    /// The aggregations over all hits.
    pub(crate) all: AggregationLevel,
    /// The aggregations over the hits that also match a filter.
    pub(crate) filtered: Vec<FilterAggregation>,
}

/// `filter` and `filters`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct FilterAggregation {
    pub(crate) name: String,
    pub(crate) shape: BucketLayout,
    pub(crate) filters: Vec<(String, Ast)>,
    pub(crate) level: AggregationLevel,
    pub(crate) meta: Option<Value>,
}

/// The response layout of filter buckets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BucketLayout {
    /// One bucket.
    One,
    /// An object keyed by filter name.
    Named,
    /// An array in request order.
    Listed,
}

/// Parses the aggregations of a request body.
pub(crate) fn read(value: &Value, path: &str, queries: Queries) -> Result<Aggregations, EsError> {
    let mut parser =
        AggregationParser { queries, count: 0, filtered: Vec::new(), room: QueryBudget::default() };
    let all = parser.level(value, path, 0)?;
    let filters: usize = parser.filtered.iter().map(|one| one.filters.len()).sum();
    if filters > FILTERS_MAX {
        return Err(EsError::new(path, format!("{filters} filters exceed the limit of {FILTERS_MAX}")));
    }
    Ok(Aggregations { all, filtered: parser.filtered })
}

struct AggregationParser {
    queries: Queries,
    count: usize,
    filtered: Vec<FilterAggregation>,
    /// The memory budget that all filters share.
    room: QueryBudget,
}

impl AggregationParser {
    fn level(&mut self, value: &Value, path: &str, depth: usize) -> Result<AggregationLevel, EsError> {
        if depth >= DEPTH_MAX {
            return Err(EsError::new(
                path,
                format!("aggregations are nested deeper than {DEPTH_MAX} levels"),
            ));
        }
        let mut level = AggregationLevel::default();
        object(value, path, |named| {
            for name in named.names() {
                let path = named.at(name);
                self.count += 1;
                if self.count > COUNT_MAX {
                    return Err(EsError::new(
                        &path,
                        format!("too many aggregations: the limit is {COUNT_MAX}"),
                    ));
                }
                let definition = named.take_any(name).unwrap_or(&Value::Null);
                object(definition, &path, |definition| self.one(name, definition, depth, &mut level))?;
            }
            Ok(())
        })?;
        Ok(level)
    }

    fn one(
        &mut self,
        name: &str,
        definition: &mut Object<'_>,
        depth: usize,
        level: &mut AggregationLevel,
    ) -> Result<(), EsError> {
        let meta = definition.take("meta").cloned();
        let mut inner = AggregationLevel::default();
        for word in ["aggs", "aggregations"] {
            if let Some(value) = definition.take(word) {
                inner = self.level(value, &definition.at(word), depth + 1)?;
            }
        }
        let names = definition.names();
        let [kind] = names.as_slice() else {
            let problem = format!("found {} aggregation types: expected exactly one of {KINDS}", names.len());
            return Err(EsError::new(definition.path(), problem));
        };
        let path = definition.at(kind);
        let value = definition.take_any(kind).unwrap_or(&Value::Null);
        if matches!(*kind, "filter" | "filters") {
            if depth > 0 {
                let problem = "supported only at the top level, not within another aggregation";
                return Err(EsError::new(&path, problem));
            }
            let (shape, filters) = self.filters(kind, value, &path)?;
            self.filtered.push(FilterAggregation {
                name: name.to_owned(),
                shape,
                filters,
                level: inner,
                meta,
            });
            return Ok(());
        }
        let made = object(value, &path, |options| one(kind, options, self.queries.now_ms, &inner))?;
        let (request, made) = made;
        let mut whole = Map::from_iter([((*kind).to_owned(), Value::Object(request))]);
        if !inner.request.is_empty() {
            whole.insert("aggs".to_owned(), Value::Object(inner.request));
        }
        level.request.insert(name.to_owned(), Value::Object(whole));
        let column = level.request.get(name).and_then(|one| one.get(*kind)?.get("field")?.as_str());
        let path = column.and_then(|column| column.strip_prefix(EXACT)?.strip_prefix('.')).map(str::to_owned);
        let plan = AggregationPlan { path, name: (*kind).to_owned(), kind: made, meta, inner: inner.plans };
        level.plans.insert(name.to_owned(), plan);
        Ok(())
    }

    fn filters(
        &mut self,
        kind: &str,
        value: &Value,
        path: &str,
    ) -> Result<(BucketLayout, Vec<(String, Ast)>), EsError> {
        let (queries, room) = (self.queries, &mut self.room);
        let mut read_one = |value: &Value, path: &str| room.take(queries.read(value, path, 0)?, path);
        if kind == "filter" {
            return Ok((BucketLayout::One, vec![(String::new(), read_one(value, path)?)]));
        }
        object(value, path, |options| {
            options.only("keyed", &["true"], "")?;
            options.only("other_bucket", &["false"], "")?;
            let path = options.at("filters");
            let mut read = |name: String, value: &Value| {
                let filter = read_one(value, &format!("{path}.{name}"))?;
                Ok((name, filter))
            };
            match options.take("filters") {
                Some(Value::Object(named)) => {
                    let all = named.iter().map(|(name, value)| read(name.clone(), value));
                    Ok((BucketLayout::Named, all.collect::<Result<_, EsError>>()?))
                }
                Some(Value::Array(list)) => {
                    let all = list.iter().enumerate().map(|(index, value)| read(index.to_string(), value));
                    Ok((BucketLayout::Listed, all.collect::<Result<_, EsError>>()?))
                }
                _ => Err(EsError::new(&path, "expected an object or an array of filters")),
            }
        })
    }
}

type ParsedAggregation = (Map<String, Value>, AggregationKind);

/// Parses one aggregation into the index's form.
fn one(
    kind: &str,
    options: &mut Object<'_>,
    now_ms: i64,
    inner: &AggregationLevel,
) -> Result<ParsedAggregation, EsError> {
    let at = options.at("field");
    let name = options.required_text("field")?;
    let field = target(&name, &at)?;
    let column = column(&name, &FieldNames::default()).map_err(|problem| EsError::new(&at, problem))?;
    let mut request = Map::from_iter([("field".to_owned(), json!(column))]);
    let is_time = field == QueryTarget::Timestamp;
    let kind = match kind {
        "terms" => terms(options, &mut request, inner, is_time)?,
        "date_histogram" => date_histogram(options, &mut request, now_ms)?,
        "histogram" if !is_time => histogram(options, &mut request)?,
        "range" if !is_time => ranges(options, &mut request)?,
        "min" | "max" | "avg" => {
            missing(options, &mut request)?;
            AggregationKind::Number { is_time }
        }
        "value_count" => {
            missing(options, &mut request)?;
            AggregationKind::Count
        }
        "cardinality" => {
            options.without_effect(&["precision_threshold", "execution_hint"]);
            missing(options, &mut request)?;
            AggregationKind::Count
        }
        "sum" | "stats" if !is_time => {
            missing(options, &mut request)?;
            AggregationKind::Numbers
        }
        "extended_stats" if !is_time => {
            missing(options, &mut request)?;
            if let Some(sigma) = options.take("sigma") {
                request.insert("sigma".to_owned(), in_64_bits(sigma, &options.at("sigma"))?);
            }
            AggregationKind::Numbers
        }
        "percentiles" if !is_time => {
            missing(options, &mut request)?;
            options.without_effect(&["tdigest"]);
            if let Some(percents) = options.take("percents") {
                request.insert("percents".to_owned(), in_64_bits(percents, &options.at("percents"))?);
            }
            request.insert("keyed".to_owned(), json!(options.flag("keyed")?.unwrap_or(true)));
            AggregationKind::Percentiles
        }
        "histogram" | "range" | "sum" | "stats" | "extended_stats" | "percentiles" => {
            return Err(EsError::new(
                &at,
                format!("{name} is a date field, but {kind} requires a numeric field"),
            ));
        }
        _ => return Err(EsError::new(options.path(), format!("unsupported aggregation: expected {KINDS}"))),
    };
    Ok((request, kind))
}

/// Rewrites the numbers of an option as 64-bit integers and floats. The index rejects other spellings, such as `1.50`.
fn in_64_bits(value: &Value, path: &str) -> Result<Value, EsError> {
    match value {
        Value::Array(items) => items.iter().map(|item| in_64_bits(item, path)).collect(),
        Value::Number(number) if !number.is_i64() && !number.is_u64() => {
            number.as_f64().map(Value::from).ok_or_else(|| {
                EsError::new(
                    path,
                    format!("invalid value {}: expected a number that a 64-bit float can hold", short(value)),
                )
            })
        }
        other => Ok(other.clone()),
    }
}

/// Parses `missing`, the value that is used for records without the field.
fn missing(options: &mut Object<'_>, request: &mut Map<String, Value>) -> Result<(), EsError> {
    let at = options.at("missing");
    if let Some(value) = options.take("missing") {
        scalar(value, &at)?;
        request.insert("missing".to_owned(), in_64_bits(value, &at)?);
    }
    Ok(())
}

fn terms(
    options: &mut Object<'_>,
    request: &mut Map<String, Value>,
    inner: &AggregationLevel,
    is_time: bool,
) -> Result<AggregationKind, EsError> {
    options.without_effect(&["shard_size", "collect_mode", "execution_hint", "shard_min_doc_count"]);
    options.only("show_term_doc_count_error", &["false"], "")?;
    options.only("value_type", &["string", "long", "double"], "")?;
    missing(options, request)?;
    if let Some(size) = options.number("size")? {
        if size == 0 {
            return Err(EsError::new(&options.at("size"), "invalid value 0: expected a positive integer"));
        }
        request.insert("size".to_owned(), json!(size));
    }
    if let Some(count) = options.number("min_doc_count")? {
        request.insert("min_doc_count".to_owned(), json!(count));
    }
    for name in ["include", "exclude"] {
        let at = options.at(name);
        match options.take(name) {
            None => {}
            Some(list @ Value::Array(_)) => {
                request.insert(name.to_owned(), in_64_bits(list, &at)?);
            }
            Some(_) => {
                return Err(EsError::new(&at, "expected an array of values: patterns are not supported"));
            }
        }
    }
    let at = options.at("order");
    if let Some(order) = options.take("order") {
        request.insert("order".to_owned(), ordered(order, &at, inner)?);
    }
    Ok(AggregationKind::Terms { is_time })
}

/// Parses the bucket order, which uses one value. Only the key may follow it, since the key breaks ties anyway.
fn ordered(order: &Value, path: &str, inner: &AggregationLevel) -> Result<Value, EsError> {
    let orders = match order {
        Value::Array(orders) => orders.as_slice(),
        one => std::slice::from_ref(one),
    };
    let mut first = None;
    for (index, one) in orders.iter().enumerate() {
        let entry = one.as_object().filter(|entries| entries.len() == 1).and_then(|one| one.iter().next());
        let (target, direction) =
            entry.ok_or_else(|| EsError::new(path, "expected an object such as {\"_count\": \"desc\"}"))?;
        let direction = scalar(direction, path)?.to_ascii_lowercase();
        if !matches!(direction.as_str(), "asc" | "desc") {
            return Err(EsError::new(path, format!("invalid value {direction:?}: expected asc or desc")));
        }
        // Old clients use `_term` for `_key`.
        let target = if target == "_term" { "_key" } else { target.strip_suffix(".value").unwrap_or(target) };
        if index == 0 {
            let metric = target.split_once('.').map_or(target, |(name, _)| name);
            let of_inner = inner.plans.get(metric);
            let is_known = matches!(target, "_key" | "_count")
                || of_inner.is_some_and(|plan| {
                    matches!(
                        plan.kind,
                        AggregationKind::Number { .. } | AggregationKind::Numbers | AggregationKind::Count
                    )
                });
            if !is_known {
                let problem = format!(
                    "cannot order by {target:?}: expected _count, _key, or a metric of a sub-aggregation"
                );
                return Err(EsError::new(path, problem));
            }
            first = Some(json!({target: direction}));
        } else if (target, direction.as_str()) != ("_key", "asc") {
            return Err(EsError::new(path, "only {\"_key\": \"asc\"} is supported after the first order"));
        }
    }
    first.ok_or_else(|| EsError::new(path, "must not be empty"))
}

fn histogram(options: &mut Object<'_>, request: &mut Map<String, Value>) -> Result<AggregationKind, EsError> {
    let at = options.at("interval");
    let number = |value: &Value| value.as_f64().or_else(|| value.as_str()?.parse().ok());
    let interval =
        options.take("interval").and_then(number).filter(|interval| *interval > 0.0 && interval.is_finite());
    let interval = interval.ok_or_else(|| EsError::new(&at, "expected a positive number"))?;
    request.insert("interval".to_owned(), json!(interval));
    let at = options.at("offset");
    if let Some(offset) = options.take("offset") {
        let offset = number(offset).filter(|offset| offset.is_finite());
        let offset = offset.ok_or_else(|| EsError::new(&at, "expected a number"))?;
        request.insert("offset".to_owned(), json!(offset.rem_euclid(interval)));
    }
    let count = options.number("min_doc_count")?.unwrap_or(0);
    request.insert("min_doc_count".to_owned(), json!(count));
    bounds(options, request, interval, count, &number)?;
    let keyed = options.flag("keyed")?.unwrap_or(false);
    Ok(AggregationKind::Histogram { keyed, is_down: is_down(options)?, dates: None })
}

fn date_histogram(
    options: &mut Object<'_>,
    request: &mut Map<String, Value>,
    now_ms: i64,
) -> Result<AggregationKind, EsError> {
    let zone = zone(options)?.unwrap_or(Zone(0));
    let format = options.text("format")?;
    let formats = format.as_deref().map_or_else(|| Ok(DateFormats::default()), DateFormats::parse);
    let formats = formats.map_err(|problem| EsError::new(&options.at("format"), problem))?;
    let (interval, start) = interval(options)?;
    let offset = match options.text("offset")? {
        None => 0,
        Some(text) => {
            let (sign, length) =
                text.strip_prefix('-').map_or((1, text.trim_start_matches('+')), |rest| (-1, rest));
            let length = time::span(length).ok_or_else(|| {
                EsError::new(
                    &options.at("offset"),
                    format!("invalid value {text:?}: expected a duration such as +6h"),
                )
            })?;
            sign * length
        }
    };
    let offset = start.saturating_add(offset).saturating_sub(zone.0).rem_euclid(interval);
    request.insert("fixed_interval".to_owned(), json!(format!("{interval}ms")));
    request.insert("offset".to_owned(), json!(format!("{offset}ms")));
    let count = options.number("min_doc_count")?.unwrap_or(0);
    request.insert("min_doc_count".to_owned(), json!(count));
    let read = |value: &Value| {
        let text = scalar(value, "").ok()?;
        let time =
            formats.read(&text, now_ms, zone).or_else(|| DateFormats::default().read(&text, now_ms, zone));
        time.map(|time| time.start_ms as f64)
    };
    bounds(options, request, interval as f64, count, &read)?;
    let keyed = options.flag("keyed")?.unwrap_or(false);
    Ok(AggregationKind::Histogram {
        keyed,
        is_down: is_down(options)?,
        dates: Some(BucketDateFormat { formats, zone }),
    })
}

/// Returns whether buckets are in descending order.
fn is_down(options: &mut Object<'_>) -> Result<bool, EsError> {
    let at = options.at("order");
    let Some(order) = options.take("order") else { return Ok(false) };
    let order = order.as_object().filter(|order| order.len() == 1);
    // Old clients use `_time` for `_key`.
    let direction =
        order.and_then(|order| order.get("_key").or_else(|| order.get("_time"))).and_then(Value::as_str);
    match direction {
        Some("asc") => Ok(false),
        Some("desc") => Ok(true),
        _ => Err(EsError::new(&at, "expected {\"_key\": \"asc\"} or {\"_key\": \"desc\"}")),
    }
}

/// Returns the bucket length in milliseconds, and the start of one bucket.
fn interval(options: &mut Object<'_>) -> Result<(i64, i64), EsError> {
    let mut found = None;
    for name in ["calendar_interval", "fixed_interval", "interval"] {
        let at = options.at(name);
        let Some(text) = options.text(name)? else { continue };
        if found.is_some() {
            return Err(EsError::new(&at, "more than one interval is set"));
        }
        let calendar = match text.as_str() {
            "second" | "1s" => Some((1_000, 0)),
            "minute" | "1m" => Some((60_000, 0)),
            "hour" | "1h" => Some((3_600_000, 0)),
            "day" | "1d" => Some((DAY_MS, 0)),
            // 1970 began on a Thursday, and weeks begin on a Monday.
            "week" | "1w" => Some((7 * DAY_MS, 4 * DAY_MS)),
            _ => None,
        };
        let fixed = time::span(&text).filter(|span| *span > 0).map(|span| (span, 0));
        let interval = match name {
            "calendar_interval" => calendar,
            "fixed_interval" => fixed,
            _ => calendar.or(fixed),
        };
        let expected = if name == "calendar_interval" {
            "second, minute, hour, day or week; months, quarters and years are not supported"
        } else {
            "a duration such as 30s, 1m, 1h or 1d"
        };
        found = Some(
            interval
                .ok_or_else(|| EsError::new(&at, format!("invalid value {text:?}: expected {expected}")))?,
        );
    }
    found.ok_or_else(|| EsError::new(&options.at("fixed_interval"), "is missing"))
}

/// Parses `extended_bounds` and `hard_bounds`.
fn bounds(
    options: &mut Object<'_>,
    request: &mut Map<String, Value>,
    interval: f64,
    min_doc_count: usize,
    read: &dyn Fn(&Value) -> Option<f64>,
) -> Result<(), EsError> {
    for name in ["extended_bounds", "hard_bounds"] {
        let at = options.at(name);
        let Some(value) = options.take(name) else { continue };
        let (min, max) = object(value, &at, |bounds| {
            let mut end = |name: &'static str| {
                let at = bounds.at(name);
                let value = bounds.take(name).ok_or_else(|| EsError::new(&at, "is missing"))?;
                let end = read(value).filter(|end| end.is_finite());
                end.ok_or_else(|| {
                    EsError::new(
                        &at,
                        format!("invalid value {}: expected a value of the field's type", short(value)),
                    )
                })
            };
            Ok((end("min")?, end("max")?))
        })?;
        if min > max {
            return Err(EsError::new(&at, format!("min {min} is greater than max {max}")));
        }
        if name == "extended_bounds" {
            // The bounds add buckets only if empty buckets are allowed.
            if min_doc_count > 0 {
                continue;
            }
            let buckets = (max - min) / interval;
            if buckets > f64::from(BUCKETS_MAX) {
                let problem =
                    format!("{buckets:.0} buckets exceed the limit of {BUCKETS_MAX}: use a longer interval");
                return Err(EsError::new(&at, problem));
            }
        }
        request.insert(name.to_owned(), json!({"min": min, "max": max}));
    }
    Ok(())
}

fn ranges(options: &mut Object<'_>, request: &mut Map<String, Value>) -> Result<AggregationKind, EsError> {
    let keyed = options.flag("keyed")?.unwrap_or(false);
    let path = options.at("ranges");
    let list = options.take("ranges").and_then(Value::as_array).filter(|list| !list.is_empty());
    let list = list.ok_or_else(|| EsError::new(&path, "expected an array of ranges"))?;
    let (mut requested, mut ranges) = (Vec::new(), Vec::new());
    for (index, range) in list.iter().enumerate() {
        let path = format!("{path}[{index}]");
        object(range, &path, |range| {
            let mut end = |name: &'static str| {
                let at = range.at(name);
                let Some(value) = range.take(name) else { return Ok(None) };
                let number = value.as_f64().or_else(|| value.as_str()?.parse().ok());
                let number = number.filter(|number: &f64| number.is_finite());
                number.map(Some).ok_or_else(|| {
                    EsError::new(&at, format!("invalid value {}: expected a number", short(value)))
                })
            };
            let (from, to) = (end("from")?, end("to")?);
            let side = |end: Option<f64>| end.map_or_else(|| "*".to_owned(), |end| format!("{end:?}"));
            let key = range.text("key")?.unwrap_or_else(|| format!("{}-{}", side(from), side(to)));
            // The index returns more buckets than the request has, so each one is found by its position.
            let mut one = Map::from_iter([("key".to_owned(), json!(format!("{index}")))]);
            let mut shown = Map::from_iter([("key".to_owned(), json!(key))]);
            for (name, end) in [("from", from), ("to", to)] {
                if let Some(end) = end {
                    one.insert(name.to_owned(), json!(end));
                    shown.insert(name.to_owned(), json!(end));
                }
            }
            ranges.push(Value::Object(one));
            requested.push(shown);
            Ok(())
        })?;
    }
    request.insert("ranges".to_owned(), Value::Array(ranges));
    Ok(AggregationKind::Ranges { keyed, requested })
}
