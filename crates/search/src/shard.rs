//! One node's part of a search: the request and the response.

use std::sync::OnceLock;

use chronik_http::{Base64Record, MemoryShortfall, json_values_bound, rendering_bytes};
use serde::{Deserialize, Serialize};

use crate::document::Paths;
use crate::problem::Problem;
use crate::query::Ast;

/// The sort order of hits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum HitOrder {
    /// The newest first.
    #[default]
    Newest,
    /// The oldest first.
    Oldest,
    /// The best matches first.
    Score,
    /// The highest offset first.
    Offset,
    /// By timestamp, partition and offset, from nodes that search a partition fully or not at all. Earlier versions
    /// reject this order and the next.
    FirstPosition,
    /// The exact reverse of that.
    LastPosition,
}

impl HitOrder {
    /// Returns whether the requester scans what the index cannot search, and so needs exact coverage.
    pub(crate) fn is_by_position(self) -> bool {
        matches!(self, HitOrder::FirstPosition | HitOrder::LastPosition)
    }

    fn is_ascending(self) -> bool {
        matches!(self, HitOrder::Oldest | HitOrder::FirstPosition)
    }

    /// Converts a timestamp or an offset to its value in a rank, or back.
    pub(crate) fn signed(self, value: i64) -> i64 {
        if self.is_ascending() { value } else { value.saturating_neg() }
    }

    /// Converts a partition to its value in a rank, or back.
    pub(crate) fn signed_partition(self, partition: i32) -> i32 {
        if self == HitOrder::LastPosition { partition.saturating_neg() } else { partition }
    }
}

/// A hit's sort key; lower ranks come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Rank {
    /// The primary sort value.
    pub(crate) by: i64,
    /// The first tiebreaker, negated in [`HitOrder::LastPosition`].
    pub(crate) partition: i32,
    /// The second tiebreaker, negated if the highest offset comes first.
    pub(crate) offset: i64,
}

/// A search request to one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ShardRequest {
    /// The topic id, in hexadecimal.
    pub(crate) topic: String,
    pub(crate) partitions: Vec<i32>,
    pub(crate) query: Ast,
    /// The time range in milliseconds since the Unix epoch, inclusive at both ends.
    pub(crate) time: (Option<i64>, Option<i64>),
    /// The offset range, with an exclusive end.
    pub(crate) offsets: (Option<i64>, Option<i64>),
    pub(crate) order: HitOrder,
    /// The maximum number of hits.
    pub(crate) limit: usize,
    /// Return only hits after this rank.
    pub(crate) after: Option<Rank>,
    /// The aggregations as JSON, with column names.
    pub(crate) aggregations: Option<String>,
    pub(crate) timeout_ms: u64,
    pub(crate) now_ms: i64,
    /// Whether to return the records themselves.
    pub(crate) with_records: bool,
    /// Whether they have their exact bytes. Between nodes, the flag and the bytes follow their messages, where version
    /// 0.2.0 ignores them.
    #[serde(skip)]
    pub(crate) with_base64: bool,
}

/// A record that was found or read.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct RawRecord {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) timestamp: i64,
    #[serde(with = "crate::blob")]
    pub(crate) key: Option<Vec<u8>>,
    #[serde(with = "crate::blob")]
    pub(crate) value: Option<Vec<u8>>,
    pub(crate) headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    #[serde(skip)]
    pub(crate) base64: Option<Box<Base64Record>>,
    /// An upper bound on the number of JSON values in `value`, computed on first use.
    #[serde(skip)]
    pub(crate) json_values: OnceLock<usize>,
}

impl RawRecord {
    /// Estimates the memory of the record until its response is serialized.
    pub(crate) fn memory_bytes(&self) -> usize {
        let base64 = self.base64.as_ref().map_or(0, |exact| exact.bytes());
        self.bytes() + base64 + self.parts().map(|part| rendering_bytes(part)).sum::<usize>()
    }

    /// Returns the size of the key, the value and the headers.
    pub(crate) fn payload_bytes(&self) -> u64 {
        self.parts().map(|part| part.len() as u64).sum()
    }

    fn parts(&self) -> impl Iterator<Item = &Vec<u8>> {
        let headers = self.headers.iter().flat_map(|(name, value)| value.iter().chain([name]));
        self.key.iter().chain(&self.value).chain(headers)
    }

    /// Returns the record's cost towards the response limits: its size, but at least 8 bytes per JSON value, because a
    /// parsed value takes much more memory than its text.
    pub(crate) fn bytes(&self) -> usize {
        let length = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
        // Empty headers take memory too.
        let headers: usize = self.headers.iter().map(|(name, value)| 48 + name.len() + length(value)).sum();
        let values = self.json_values.get_or_init(|| self.value.as_deref().map_or(0, json_values_bound));
        64 + length(&self.key)
            + length(&self.value).max(8 * values)
            + headers
            + self.base64.as_ref().map_or(0, |exact| exact.bytes())
    }
}

/// A hit with its rank.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct RawHit {
    pub(crate) rank: Rank,
    /// Set only if hits are sorted by score.
    pub(crate) score: Option<f32>,
    pub(crate) record: RawRecord,
}

/// The indexing progress of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Indexed {
    pub(crate) partition: i32,
    pub(crate) to: i64,
    pub(crate) high_watermark: i64,
}

/// One node's search results.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ShardResponse {
    /// The number of matching records.
    pub(crate) count: u64,
    pub(crate) hits: Vec<RawHit>,
    /// The intermediate aggregation results, encoded with `postcard`.
    #[serde(with = "crate::blob")]
    pub(crate) aggregations: Option<Vec<u8>>,
    pub(crate) indexed: Vec<Indexed>,
    /// Why the results are incomplete.
    pub(crate) problems: Vec<Problem>,
    /// If there are more hits, the rank up to which these are complete.
    pub(crate) upto: Option<Rank>,
    /// There was no memory for the first hit, so the node repeats the search.
    #[serde(skip)]
    pub(crate) shortfall: Option<MemoryShortfall>,
}

/// Follows a [`ShardResponse`] between nodes. Earlier versions ignore these bytes, and send none.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ResponseTrailer {
    /// The format version of the index that was searched.
    pub(crate) format: u32,
    /// The code of each problem.
    pub(crate) codes: Vec<String>,
}

/// A request for records of one partition.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RecordsRequest {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) from: ReadStart,
    pub(crate) limit: usize,
    pub(crate) max_bytes: usize,
    #[serde(skip)]
    pub(crate) with_base64: bool,
}

/// Where a read starts.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum ReadStart {
    /// At this offset.
    Offset(i64),
    /// At the first record at or after this time.
    Time(i64),
    /// At the log start offset.
    Start,
}

/// The records that were read.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ShardRecordsResponse {
    pub(crate) records: Vec<RawRecord>,
    pub(crate) next_offset: i64,
    pub(crate) log_start: i64,
    pub(crate) high_watermark: i64,
    /// There was no memory for the first record, so the node repeats the read.
    #[serde(skip)]
    pub(crate) shortfall: Option<MemoryShortfall>,
}

/// A request between nodes.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(
    clippy::large_enum_variant,
    reason = "one per request to a node; a box would cost more than it saves"
)]
pub(crate) enum SearchPeerRequest {
    Search(ShardRequest),
    Records(RecordsRequest),
    /// Requests the known fields of the topic with this id.
    Fields(String),
}

/// A response between nodes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum SearchPeerResponse {
    Search(Result<ShardResponse, ShardError>),
    Records(Result<ShardRecordsResponse, ShardError>),
    Fields(Result<Paths, ShardError>),
}

impl SearchPeerResponse {
    pub(crate) fn records_mut(&mut self) -> Vec<&mut RawRecord> {
        match self {
            Self::Search(Ok(found)) => found.hits.iter_mut().map(|hit| &mut hit.record).collect(),
            Self::Records(Ok(read)) => read.records.iter_mut().collect(),
            _ => Vec::new(),
        }
    }
}

/// Why a node cannot serve a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub(crate) enum ShardError {
    /// The query is invalid, on every node.
    #[error("{0}")]
    Query(String),
    /// The index does not exist, or is not ready yet.
    #[error("{0}")]
    NotReady(String),
    /// The offset is not in the log.
    #[error("offset {offset} is out of range: the partition spans {start} to {end}")]
    OutOfRange {
        /// The requested offset.
        offset: i64,
        /// The log start offset.
        start: i64,
        /// The offset after the last record.
        end: i64,
    },
    /// Any other failure.
    #[error("{0}")]
    Failed(String),
}
