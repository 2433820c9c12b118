//! Full-text search of records: indexes built from topic logs, and queries on them.
//!
//! - [`SearchHost`] is the interface to the node: committed records, and other nodes. The broker does not depend on search.
//! - One low-priority thread (`indexer.rs`) reads the logs of topics with `search.enabled=true`. Each topic has a
//!   tantivy index (`topic_index.rs`). Every commit stores the offsets that it covers (`state.rs`), so indexing resumes
//!   there after a crash. Files are verified when an index is opened. An index that is corrupt or has another format
//!   version is rebuilt.
//! - A query (`query/`) is sent to one replica of each partition (`gather.rs`), which runs it on its index
//!   (`execute.rs`). The records of the hits are read from the log, because the index stores none. Text within words is
//!   found by reading the log too (`scan.rs`).
//! - [`RecordMatcher`] evaluates a query on single records, and [`Search::locate`] finds positions in the index. The
//!   console combines the two. Both read records through `content.rs`, and clauses through `query/condition.rs`.
//! - `http.rs` has the routes, and `metrics.rs` the metrics.

mod api;
mod arena;
mod bad_request;
mod batches;
mod blob;
mod collect;
mod content;
mod decimal;
mod directory;
mod document;
mod engine;
mod es;
mod execute;
mod field_names;
mod fields;
mod gather;
mod hits;
mod host;
pub mod http;
mod indexer;
mod json;
mod locate;
mod matcher;
pub mod metrics;
pub mod model;
mod page;
mod probe;
mod problem;
mod protobuf_names;
mod prune;
mod query;
mod reindex;
mod render;
mod scan;
mod schemas;
mod shard;
mod shared;
mod state;
#[cfg(test)]
mod tests;
mod time;
mod topic_index;
mod typed;

pub use content::TypedParts;
pub use engine::SearchOptions;
pub use es::matches_name_pattern;
pub use field_names::FieldNames;
pub use gather::Search;
pub use host::{Bounds, CommittedBatches, HostError, SearchHost, TopicInfo};
pub use locate::{Coverage, LocateRequest, Located, RecordPosition};
pub use matcher::{MatchResult, RecordMatcher};
#[doc(hidden)]
pub use probe::Probe;
pub use query::with_wildcards;
pub use typed::searchable_value;
