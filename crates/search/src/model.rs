//! The JSON request and response bodies of the search API.

use std::collections::BTreeMap;

use chronik_http::Base64Record;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The sort order of hits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Sort {
    /// The newest record first.
    #[default]
    Newest,
    /// The oldest record first.
    Oldest,
    /// The best match first.
    Score,
}

/// A search in one topic.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SearchRequest {
    /// The query, such as `level:error AND user.id:42`. By default, every record matches.
    pub q: String,
    /// The earliest record time: a timestamp such as `2026-11-25T12:00:00Z`, a date, milliseconds since the Unix epoch,
    /// or `now-15m`.
    pub since: Option<String>,
    /// The latest record time.
    pub until: Option<String>,
    /// The partitions to search; all of them if empty.
    pub partitions: Vec<u32>,
    /// The lowest offset (inclusive).
    pub from_offset: Option<u64>,
    /// The end offset (exclusive).
    pub to_offset: Option<u64>,
    /// The sort order.
    pub sort: Sort,
    /// The maximum number of hits, up to 1,000 (default 20).
    #[schemars(range(max = 1000))]
    pub limit: Option<u32>,
    /// The `next` cursor of the previous response.
    pub cursor: Option<String>,
    /// Highlight the matches in the values.
    pub highlight: bool,
    /// Add each record's exact key, value and headers, as the field `base64`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub base64: bool,
    /// Count records by time, in intervals such as `1m`, `1h` or `1d`.
    pub histogram: Option<String>,
    /// Count records by the values of these fields.
    pub terms: Vec<String>,
    /// The number of most frequent values per field, up to 1,000 (default 10).
    #[schemars(range(max = 1000))]
    pub terms_limit: Option<u32>,
}

/// A record.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Record {
    /// The partition.
    pub partition: u32,
    /// The offset.
    pub offset: i64,
    /// The timestamp, in milliseconds since the Unix epoch.
    pub timestamp: i64,
    /// The key as text, if there is one.
    pub key: Option<String>,
    /// The value: JSON if it is valid JSON, otherwise text. `null` if there is none.
    #[serde(deserialize_with = "chronik_schemas::deserialize_value")]
    pub value: serde_json::Value,
    /// The headers.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, Option<String>>,
    /// The fields above that were not valid UTF-8, and whose invalid bytes were replaced.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub not_text: Vec<String>,
    /// The exact bytes, with `base64=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base64: Option<Base64Record>,
}

/// A matching record.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
#[serde(default)]
pub struct Hit {
    /// The record.
    #[serde(flatten)]
    pub record: Record,
    /// The relevance score, if hits are sorted by score.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub score: Option<f32>,
    /// Fragments of the record's fields, with matches between `<em>` and `</em>`. Nothing is escaped.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub highlights: BTreeMap<String, Vec<String>>,
}

/// The indexing progress of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PartitionIndex {
    /// The partition.
    pub partition: u32,
    /// The node that was queried.
    pub node: i32,
    /// Records below this offset are searchable.
    pub indexed_to: i64,
    /// The offset after the last committed record.
    pub high_watermark: i64,
}

/// A histogram bucket.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TimeBucket {
    /// The start of the bucket, in milliseconds since the Unix epoch.
    pub timestamp: i64,
    /// The number of records.
    pub count: u64,
}

/// The number of records with one value.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TermBucket {
    /// The value.
    pub value: serde_json::Value,
    /// The number of records.
    pub count: u64,
}

/// The value counts of a field.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Terms {
    /// The most frequent values.
    pub values: Vec<TermBucket>,
    /// The number of records with any other value.
    pub others: u64,
}

/// The results of a search.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
#[serde(default)]
pub struct SearchResponse {
    /// The topic.
    pub topic: String,
    /// The number of matching records.
    pub count: u64,
    /// The first matching records.
    pub hits: Vec<Hit>,
    /// The cursor for the next page, if there is one.
    pub next: Option<String>,
    /// True if the results are incomplete; `problems` has the reasons.
    pub partial: bool,
    /// Problems that occurred during the search.
    pub problems: Vec<String>,
    /// The code of each problem: `timed_out`, `response_too_large`, `aggregations_omitted`, `not_searched`,
    /// `index_behind`, `records_skipped`, `field_not_indexed`, `numbers_rounded`, `earlier_version` or `other`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub problem_codes: Vec<String>,
    /// The offsets up to which each partition was searched.
    pub index: Vec<PartitionIndex>,
    /// Counts by time, if requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub histogram: Option<Vec<TimeBucket>>,
    /// Counts by value, if requested.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub terms: BTreeMap<String, Terms>,
    /// If nothing matches, a query that also finds the words within longer ones, by scanning the records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suggestion: Option<String>,
    /// The duration of the search, in milliseconds.
    pub took_ms: u64,
}

/// Records of one partition, in order.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RecordsResponse {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The records.
    pub records: Vec<Record>,
    /// The offset for the next read.
    pub next_offset: i64,
    /// The log start offset.
    pub log_start_offset: i64,
    /// The offset after the last committed record.
    pub high_watermark: i64,
    /// The size of the records' keys, values and headers, which counts as traffic.
    #[serde(skip)]
    pub payload_bytes: u64,
}

/// The latest record of a key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct KeyResponse {
    /// The topic.
    pub topic: String,
    /// The record. A value of `null` means that the key was deleted.
    pub record: Record,
    /// True if not all partitions could be searched; `problems` has the reasons.
    pub partial: bool,
    /// Problems that occurred during the search.
    pub problems: Vec<String>,
    /// The offsets up to which each partition was searched.
    pub index: Vec<PartitionIndex>,
}
