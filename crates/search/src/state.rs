//! The progress of an index, stored with each commit so that the index and its offsets match after a crash.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::document::Paths;
use crate::schemas::DeferredRecords;

/// The index format version. Indexes of another version are rebuilt. Increment it with every change to the fields or
/// their content.
pub(crate) const FORMAT: u32 = 4;

/// The payload of a commit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CommitState {
    pub(crate) format: u32,
    /// The topic setting `search.schema` that the documents were built with.
    pub(crate) schema: String,
    /// The value of [`SearchHost::restricts_schemas`](crate::SearchHost::restricts_schemas) when the documents were built.
    #[serde(default)]
    pub(crate) restricts_schemas: bool,
    pub(crate) partitions: BTreeMap<i32, PartitionIndexState>,
    /// The discovered fields, with their value types.
    pub(crate) paths: Paths,
    /// The records to reindex once their schema is available, by partition.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) noted: BTreeMap<i32, DeferredRecords>,
}

/// The indexing progress of one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PartitionIndexState {
    /// Records below this offset are indexed.
    pub(crate) next: i64,
    /// The leader epoch of the last batch that was read.
    pub(crate) epoch: i32,
    /// The offset after that batch. Reads skip aborted records, so the index may be further ahead. 0 if an older build
    /// wrote this state.
    #[serde(default)]
    pub(crate) seen: i64,
    /// Records below this offset were removed from the index, because they are no longer in the log.
    pub(crate) start: i64,
    /// The state of compaction when the index was last compared with the log.
    pub(crate) cleaned: (i64, i64),
    /// Some records below this offset were unreadable and are not indexed; 0 if there are none.
    #[serde(default)]
    pub(crate) skipped: i64,
}

impl CommitState {
    pub(crate) fn new(schema: &str, restricts_schemas: bool) -> Self {
        Self {
            format: FORMAT,
            schema: schema.to_owned(),
            restricts_schemas,
            partitions: BTreeMap::new(),
            paths: Paths::new(),
            noted: BTreeMap::new(),
        }
    }

    /// Parses a commit's payload. Returns `None` if it has another format version or is invalid.
    pub(crate) fn read(payload: Option<&str>) -> Option<Self> {
        let state: Self = serde_json::from_str(payload?).ok()?;
        (state.format == FORMAT).then_some(state)
    }

    pub(crate) fn write(&self) -> String {
        // Serialization cannot fail: all map keys are numbers or strings.
        serde_json::to_string(self).unwrap_or_default()
    }
}
