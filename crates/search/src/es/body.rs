//! A `_search` request: its body and URL parameters.

use std::time::Duration;

use serde_json::Value;

use super::EsError;
use super::aggregations::{self, Aggregations};
use super::formats::DateFormats;
use super::highlight::Highlight;
use super::indices::IndicesOptions;
use super::name_pattern::NAMES_MAX;
use super::object::{Object, object, scalar, short};
use super::query::{Queries, of_text, target};
use super::show::{HitProjection, SourceFilter};
use crate::query::{Ast, QueryTarget};
use crate::shard::HitOrder;
use crate::time::{Zone, span};

/// The maximum of `from` plus `size`.
const HITS_MAX: usize = 10_000;

/// The field names for the record timestamp.
const TIMES: [&str; 3] = ["@timestamp", "timestamp", "_timestamp"];

/// A parsed search request.
pub(crate) struct Body {
    pub(crate) query: Ast,
    pub(crate) size: usize,
    pub(crate) from: usize,
    pub(crate) sort: Option<EsSort>,
    /// The `sort` of the hit after which the page begins.
    pub(crate) after: Option<Vec<Value>>,
    pub(crate) aggregations: Aggregations,
    pub(crate) total: Total,
    pub(crate) timeout: Option<Duration>,
    pub(crate) shown: HitProjection,
    pub(crate) now_ms: i64,
}

/// The sort order. By default, the best matches come first.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct EsSort {
    pub(crate) order: HitOrder,
    /// The format of timestamps in a hit's `sort`.
    pub(crate) formats: Option<DateFormats>,
}

/// How far hits are counted (`track_total_hits`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Total {
    All,
    UpTo(usize),
    None,
}

/// The URL parameters that are not part of the search itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ResponseOptions {
    /// How to handle missing indexes.
    pub(crate) choice: IndicesOptions,
    /// Return `hits.total` as a number.
    pub(crate) total_as_number: bool,
    /// Prefix aggregation names with their type.
    pub(crate) typed_keys: bool,
    /// Fail instead of returning partial results.
    pub(crate) whole: bool,
}

impl Body {
    /// Parses a request body.
    pub(crate) fn read(value: &Value, now_ms: i64) -> Result<Self, EsError> {
        object(value, "", |body| {
            let queries = Queries { now_ms };
            let mut read = Self {
                query: Ast::All,
                size: 10,
                from: 0,
                sort: None,
                after: None,
                aggregations: Aggregations::default(),
                total: Total::All,
                timeout: None,
                shown: HitProjection::default(),
                now_ms,
            };
            if let Some(query) = body.take("query") {
                read.query = queries.read(query, "query", 0)?;
            }
            for name in ["aggs", "aggregations"] {
                if let Some(value) = body.take(name) {
                    read.aggregations = aggregations::read(value, name, queries)?;
                }
            }
            if let Some(sort) = body.take("sort") {
                read.sort = sorted(sort)?;
            }
            if let Some(after) = body.take("search_after") {
                let after = after.as_array().filter(|values| !values.is_empty());
                let after = after
                    .ok_or_else(|| EsError::new("search_after", "expected the `sort` values of a hit"))?;
                read.after = Some(after.clone());
            }
            read.common(body)?;
            let highlight = body.take("highlight").map(Highlight::read).transpose()?;
            read.shown.highlight = highlight;
            if let Some(fields) = body.take("fields") {
                read.shown.add_fields(fields, "fields")?;
            }
            // These options are unsupported, but have no effect when empty.
            for name in ["script_fields", "runtime_mappings", "ext"] {
                if let Some(value) = body.take(name)
                    && value.as_object().is_none_or(|entries| !entries.is_empty())
                {
                    return Err(EsError::new(name, "not supported: only an empty object is accepted"));
                }
            }
            read.check()?;
            Ok(read)
        })
    }

    /// Parses the options that are valid in both the body and the URL.
    fn common(&mut self, entries: &mut Object<'_>) -> Result<(), EsError> {
        if let Some(size) = entries.number("size")? {
            self.size = size;
        }
        if let Some(from) = entries.number("from")? {
            self.from = from;
        }
        if let Some(total) = entries.take("track_total_hits") {
            self.total = total_of(total)?;
        }
        if let Some(timeout) = entries.text("timeout")?.filter(|timeout| timeout != "-1") {
            let millis = span(&timeout).and_then(|millis| u64::try_from(millis).ok());
            let millis = millis.ok_or_else(|| {
                EsError::new(
                    "timeout",
                    format!("invalid value {timeout:?}: expected a duration such as 500ms or 5s"),
                )
            })?;
            self.timeout = Some(Duration::from_millis(millis));
        }
        if let Some(source) = entries.take("_source") {
            self.shown.source = SourceFilter::read(source, "_source")?;
        }
        if let Some(fields) = entries.take("docvalue_fields") {
            self.shown.add_fields(fields, "docvalue_fields")?;
        }
        if let Some(names) = entries.texts("stored_fields")?
            && !names.iter().any(|name| name == "_source")
        {
            // No field is stored separately.
            self.shown.source = SourceFilter::None;
        }
        self.shown.version = entries.flag("version")?.unwrap_or(self.shown.version);
        entries.only("explain", &["false"], "")?;
        entries.only("profile", &["false"], "")?;
        entries.only("track_scores", &["false"], ": hits have a score only when sorted by score")?;
        entries.only("seq_no_primary_term", &["false"], "")?;
        entries.only("terminate_after", &["0"], ": use `timeout` to end a search early")?;
        entries.without_effect(&["stats"]);
        Ok(())
    }

    fn check(&self) -> Result<(), EsError> {
        let last = self.from.saturating_add(self.size);
        if last > HITS_MAX {
            return Err(EsError::new(
                "size",
                format!(
                    "from + size is {last}, which exceeds the limit of {HITS_MAX}: use `search_after` \
                     to page further"
                ),
            ));
        }
        if self.after.is_some() && self.from > 0 {
            return Err(EsError::new("from", "cannot be combined with `search_after`: omit one of them"));
        }
        if let SourceFilter::Some { includes, excludes } = &self.shown.source
            && includes.len() + excludes.len() > NAMES_MAX
        {
            return Err(EsError::new("_source", format!("exceeds the limit of {NAMES_MAX} fields")));
        }
        Ok(())
    }

    /// Applies the URL parameters, which take precedence over the body.
    pub(crate) fn apply(&mut self, parameters: &Value) -> Result<ResponseOptions, EsError> {
        object(parameters, "", |url| {
            if let Some(query) = query_of(url)? {
                self.query = query;
            }
            if let Some(sort) = url.text("sort")? {
                let list = sort.split(',').map(|one| match one.split_once(':') {
                    Some((field, direction)) => serde_json::json!({field: direction}),
                    None => Value::String(one.to_owned()),
                });
                self.sort = sorted(&Value::Array(list.collect()))?;
            }
            self.common(url)?;
            let (includes, excludes) = (url.texts("_source_includes")?, url.texts("_source_excludes")?);
            if includes.is_some() || excludes.is_some() {
                self.shown.source = SourceFilter::Some {
                    includes: includes.unwrap_or_default(),
                    excludes: excludes.unwrap_or_default(),
                };
            }
            url.only("search_type", &["query_then_fetch"], "")?;
            if url.take("scroll").is_some() {
                return Err(EsError::new(
                    "scroll",
                    "not supported: use `search_after` to continue after the last hit",
                ));
            }
            url.without_effect(&[
                "batched_reduce_size",
                "ccs_minimize_roundtrips",
                "ignore_throttled",
                "max_concurrent_shard_requests",
                "pre_filter_shard_size",
                "preference",
                "request_cache",
            ]);
            of_every_route(url)?;
            let shape = ResponseOptions {
                choice: IndicesOptions::read(url)?,
                total_as_number: url.flag("rest_total_hits_as_int")?.unwrap_or(false),
                typed_keys: url.flag("typed_keys")?.unwrap_or(false),
                whole: !url.flag("allow_partial_search_results")?.unwrap_or(true),
            };
            if shape.total_as_number && matches!(self.total, Total::UpTo(_)) {
                let problem =
                    "cannot be combined with a numeric track_total_hits: the total would not be exact";
                return Err(EsError::new("rest_total_hits_as_int", problem));
            }
            self.check()?;
            Ok(shape)
        })
    }
}

/// Parses the query in the URL's `q`, with its options.
pub(crate) fn query_of(url: &mut Object<'_>) -> Result<Option<Ast>, EsError> {
    let text = url.text("q")?;
    let field = url.text("df")?.map(|field| target(&field, "df")).transpose()?;
    let operator = url.text("default_operator")?.map(|operator| operator.to_ascii_lowercase());
    let all = match operator.as_deref() {
        None | Some("or") => false,
        Some("and") => true,
        Some(other) => {
            return Err(EsError::new(
                "default_operator",
                format!("invalid value {other:?}: expected AND or OR"),
            ));
        }
    };
    url.without_effect(&["analyze_wildcard", "lenient"]);
    let fields: Vec<(QueryTarget, f32)> = field.into_iter().map(|field| (field, 1.0)).collect();
    text.map(|text| of_text(&text, all, &fields, "q")).transpose()
}

/// Consumes the parameters that every route accepts.
pub(crate) fn of_every_route(url: &mut Object<'_>) -> Result<(), EsError> {
    url.without_effect(&["pretty", "human", "error_trace"]);
    url.only("format", &["json"], "")
}

fn total_of(value: &Value) -> Result<Total, EsError> {
    let text = scalar(value, "track_total_hits")?;
    match text.as_str() {
        "true" | "" | "-1" => Ok(Total::All),
        "false" => Ok(Total::None),
        number => number.parse().map(Total::UpTo).map_err(|_| {
            EsError::new(
                "track_total_hits",
                format!("invalid value {text:?}: expected true, false or a non-negative integer"),
            )
        }),
    }
}

/// Parses a sort by timestamp or score. Only the record's position may follow, since it breaks ties anyway.
fn sorted(value: &Value) -> Result<Option<EsSort>, EsError> {
    let all = match value {
        Value::Array(list) => list.as_slice(),
        one => std::slice::from_ref(one),
    };
    let mut sort = None;
    for (index, one) in all.iter().enumerate() {
        let (field, options) = match one {
            Value::String(field) => (field.as_str(), None),
            Value::Object(entries) if entries.len() == 1 => match entries.iter().next() {
                Some((field, options)) => (field.as_str(), Some(options)),
                None => continue,
            },
            other => {
                return Err(EsError::new(
                    "sort",
                    format!("cannot sort by {}: expected a field", short(other)),
                ));
            }
        };
        let path = format!("sort.{field}");
        let (direction, formats) = match options {
            None => (None, None),
            Some(options @ Value::Object(_)) => object(options, &path, |options| {
                // Every record has exactly one timestamp and one position.
                options.without_effect(&["missing", "unmapped_type", "mode"]);
                let format = options.text("format")?.as_deref().map(DateFormats::parse).transpose();
                let format = format.map_err(|problem| EsError::new(&options.at("format"), problem))?;
                Ok((options.text("order")?, format))
            })?,
            Some(direction) => (Some(scalar(direction, &path)?), None),
        };
        let direction = direction.map(|direction| direction.to_ascii_lowercase());
        let is_down = match direction.as_deref() {
            None => field == "_score",
            Some("asc") => false,
            Some("desc") => true,
            Some(other) => {
                return Err(EsError::new(&path, format!("invalid value {other:?}: expected asc or desc")));
            }
        };
        let is_place = matches!(field, "_doc" | "_shard_doc");
        if index > 0 && !is_place {
            let problem = "unsupported secondary sort: only _doc may follow the first sort field";
            return Err(EsError::new(&path, problem));
        }
        let order = match field {
            _ if index > 0 => continue,
            "_score" if is_down => HitOrder::Score,
            field if TIMES.contains(&field) || is_place => {
                if is_down {
                    HitOrder::Newest
                } else {
                    HitOrder::Oldest
                }
            }
            _ => {
                let problem = "unsupported sort: expected @timestamp, _doc, or _score descending";
                return Err(EsError::new(&path, problem));
            }
        };
        sort = Some(EsSort { order, formats });
    }
    Ok(sort)
}

/// Parses the timestamp in a hit's `sort`.
pub(crate) fn time_of_sort(value: &Value, sort: &EsSort, now_ms: i64) -> Option<i64> {
    let text = scalar(value, "search_after").ok()?;
    let formats = sort.formats.clone().unwrap_or_default();
    text.parse().ok().or_else(|| formats.read(&text, now_ms, Zone(0)).map(|time| time.start_ms))
}
