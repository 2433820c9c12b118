//! Converts the index's aggregation results to Elasticsearch's format.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::EsError;
use super::formats::DateFormats;
use crate::document::{Paths, kinds};
use crate::time::{Zone, iso};

/// How to convert the result of one aggregation.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct AggregationPlan {
    /// The full path of the field, if it is a JSON field or a header.
    pub(crate) path: Option<String>,
    /// The client's name for the aggregation.
    pub(crate) name: String,
    pub(crate) kind: AggregationKind,
    /// Returned to the client unchanged.
    pub(crate) meta: Option<Value>,
    pub(crate) inner: BTreeMap<String, AggregationPlan>,
}

/// The result type of an aggregation.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum AggregationKind {
    /// Buckets by value. Timestamps arrive as strings and are converted to milliseconds.
    Terms {
        is_time: bool,
    },
    /// Buckets by number or date, in descending order if requested.
    Histogram {
        keyed: bool,
        is_down: bool,
        dates: Option<BucketDateFormat>,
    },
    /// The requested buckets, in their order.
    Ranges {
        keyed: bool,
        requested: Vec<Map<String, Value>>,
    },
    /// One number. Timestamps arrive in nanoseconds and are converted to milliseconds.
    Number {
        is_time: bool,
    },
    /// Several numbers.
    Numbers,
    /// An integer.
    Count,
    Percentiles,
}

/// How dates are formatted.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct BucketDateFormat {
    pub(crate) formats: DateFormats,
    pub(crate) zone: Zone,
}

/// Converts the results of one level. With `typed`, names include their type, as clients request with `typed_keys`.
pub(crate) fn finish(
    plans: &BTreeMap<String, AggregationPlan>,
    found: &Value,
    typed: bool,
) -> Map<String, Value> {
    let mut finished = Map::new();
    for (name, plan) in plans {
        let Some(found) = found.get(name) else { continue };
        let mut one = plan.finish(found, typed);
        if let (Some(meta), Some(entries)) = (&plan.meta, one.as_object_mut()) {
            entries.insert("meta".to_owned(), meta.clone());
        }
        let name = if typed { format!("{}#{name}", plan.type_of(found)) } else { name.clone() };
        finished.insert(name, one);
    }
    finished
}

/// Returns whether any aggregation uses a JSON field or a header.
pub(crate) fn has_path(plans: &BTreeMap<String, AggregationPlan>) -> bool {
    plans.values().any(|plan| plan.path.is_some() || has_path(&plan.inner))
}

/// Validates the aggregations against the known fields. A known field without suitable values is rejected. An unknown
/// field has no values.
///
/// # Errors
/// The aggregation whose field is unsuitable.
pub(crate) fn settle(plans: &mut BTreeMap<String, AggregationPlan>, paths: &Paths) -> Result<(), EsError> {
    for (name, plan) in plans {
        settle(&mut plan.inner, paths)?;
        let Some((path, bits)) = plan.path.as_ref().and_then(|path| paths.get_key_value(path)) else {
            continue;
        };
        let field = path.split_once('.').map_or(path.as_str(), |(_, name)| name);
        let has = |kind| bits & kind != 0;
        let expected = match &mut plan.kind {
            AggregationKind::Histogram { dates: Some(_), .. } if !has(kinds::DATE) => "RFC 3339 timestamps",
            AggregationKind::Number { is_time } if has(kinds::NUMBER | kinds::DATE) => {
                *is_time = !has(kinds::NUMBER);
                continue;
            }
            AggregationKind::Histogram { dates: None, .. }
            | AggregationKind::Ranges { .. }
            | AggregationKind::Numbers
            | AggregationKind::Percentiles
            | AggregationKind::Number { .. }
                if !has(kinds::NUMBER) =>
            {
                "numbers"
            }
            AggregationKind::Terms { is_time } if *bits == kinds::DATE => {
                *is_time = true;
                continue;
            }
            AggregationKind::Terms { .. } | AggregationKind::Count if *bits == kinds::TEXT => {
                "keyword values: use search.schema to make it a keyword"
            }
            _ => continue,
        };
        return Err(EsError::new(
            &format!("aggs.{name}.{}", plan.name),
            format!("{field} has no {expected}"),
        ));
    }
    Ok(())
}

impl AggregationPlan {
    fn finish(&self, found: &Value, typed: bool) -> Value {
        let buckets = found.get("buckets").and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
        match &self.kind {
            AggregationKind::Terms { is_time } => {
                let all: Vec<Value> = buckets
                    .iter()
                    .map(|bucket| {
                        let mut bucket = self.bucket(bucket, typed);
                        let time = bucket.get("key").and_then(Value::as_str).filter(|_| *is_time);
                        if let Some(time) = time.and_then(|time| iso(time, Zone(0))) {
                            let shown = DateFormats::default().write(time.start_ms, Zone(0));
                            bucket.insert("key".to_owned(), json!(time.start_ms));
                            bucket.insert("key_as_string".to_owned(), json!(shown));
                        }
                        Value::Object(bucket)
                    })
                    .collect();
                let part = |name: &str| found.get(name).cloned().unwrap_or(json!(0));
                json!({
                    "doc_count_error_upper_bound": part("doc_count_error_upper_bound"),
                    "sum_other_doc_count": part("sum_other_doc_count"),
                    "buckets": all,
                })
            }
            AggregationKind::Histogram { keyed, is_down, dates } => {
                let all = buckets.iter().map(|bucket| {
                    let mut bucket = self.bucket(bucket, typed);
                    let key = bucket.get("key").and_then(Value::as_f64).unwrap_or(0.0);
                    let name = match dates {
                        Some(BucketDateFormat { formats, zone }) => {
                            let millis = key.round() as i64;
                            let shown = formats.write(millis, *zone);
                            bucket.insert("key".to_owned(), json!(millis));
                            bucket.insert("key_as_string".to_owned(), json!(shown.clone()));
                            shown
                        }
                        None => {
                            bucket.insert("key".to_owned(), json!(key));
                            format!("{key:?}")
                        }
                    };
                    (name, bucket)
                });
                if *is_down { gathered(all.rev(), *keyed) } else { gathered(all, *keyed) }
            }
            AggregationKind::Ranges { keyed, requested } => {
                let by_place: BTreeMap<&str, &Value> = buckets
                    .iter()
                    .filter_map(|bucket| Some((bucket.get("key")?.as_str()?, bucket)))
                    .collect();
                let all = requested.iter().enumerate().map(|(index, shown)| {
                    let mut bucket = match by_place.get(index.to_string().as_str()) {
                        Some(bucket) => self.bucket(bucket, typed),
                        None => Map::from_iter([("doc_count".to_owned(), json!(0))]),
                    };
                    bucket.extend(shown.clone());
                    (shown.get("key").and_then(Value::as_str).unwrap_or_default().to_owned(), bucket)
                });
                gathered(all, *keyed)
            }
            AggregationKind::Number { is_time: true } => {
                let Some(nanos) = found.get("value").and_then(Value::as_f64) else {
                    return json!({"value": null});
                };
                let millis = (nanos / 1e6).round();
                json!({"value": millis, "value_as_string": DateFormats::default().write(millis as i64, Zone(0))})
            }
            AggregationKind::Count => {
                json!({"value": found.get("value").and_then(Value::as_f64).unwrap_or(0.0) as u64})
            }
            AggregationKind::Number { is_time: false }
            | AggregationKind::Numbers
            | AggregationKind::Percentiles => found.clone(),
        }
    }

    /// Converts a bucket and its sub-aggregations.
    fn bucket(&self, found: &Value, typed: bool) -> Map<String, Value> {
        let mut bucket = Map::new();
        for name in ["key", "key_as_string", "doc_count"] {
            if let Some(value) = found.get(name) {
                let whole = value.as_f64().filter(|number| number.fract() == 0.0 && number.abs() < 9e15);
                let value = whole
                    .filter(|_| name == "key")
                    .map_or_else(|| value.clone(), |whole| json!(whole as i64));
                bucket.insert(name.to_owned(), value);
            }
        }
        bucket.extend(finish(&self.inner, found, typed));
        bucket
    }

    /// Returns Elasticsearch's name for the result type.
    fn type_of(&self, found: &Value) -> &str {
        match &self.kind {
            AggregationKind::Terms { .. } => match found.pointer("/buckets/0/key") {
                Some(Value::Number(number)) if number.is_f64() => "dterms",
                Some(Value::Number(_)) => "lterms",
                _ => "sterms",
            },
            AggregationKind::Percentiles => "tdigest_percentiles",
            _ => &self.name,
        }
    }
}

/// Returns buckets as an array, or keyed by name.
fn gathered(buckets: impl Iterator<Item = (String, Map<String, Value>)>, keyed: bool) -> Value {
    if keyed {
        let named: Map<String, Value> = buckets
            .map(|(name, mut bucket)| {
                // Omit a key that is already the name, unless it is a number.
                if bucket.get("key").is_some_and(Value::is_string) {
                    bucket.remove("key");
                }
                (name, Value::Object(bucket))
            })
            .collect();
        return json!({"buckets": named});
    }
    let listed: Vec<Value> = buckets.map(|(_, bucket)| Value::Object(bucket)).collect();
    json!({"buckets": listed})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_of_many_ranges_is_found_at_once() {
        let count = 50_000;
        let requested = (0..count).map(|at| Map::from_iter([("from".to_owned(), json!(at))])).collect();
        let kind = AggregationKind::Ranges { keyed: false, requested };
        let plan = AggregationPlan {
            path: None,
            name: "range".to_owned(),
            kind,
            meta: None,
            inner: BTreeMap::new(),
        };
        let buckets = (0..count).rev().map(|at| json!({"key": at.to_string(), "doc_count": at}));
        let found = json!({"buckets": buckets.collect::<Vec<_>>()});
        let began = std::time::Instant::now();
        let finished = plan.finish(&found, false);
        assert!(began.elapsed().as_secs() < 20, "{:?}", began.elapsed());
        assert_eq!(finished["buckets"][7], json!({"key": "7", "doc_count": 7, "from": 7}));
    }
}
