//! The progress of an index, stored with each of its commits. After a kill, the index and its offsets match.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::document::Paths;
use crate::schemas::Noted;

/// The format of indexes. Those of another format are built again. Raise it with every change of the fields
/// or their content.
pub(crate) const FORMAT: u32 = 3;

/// What is kept with a commit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CommitState {
    pub(crate) format: u32,
    /// The topic setting `search.schema` that the documents were made by.
    pub(crate) schema: String,
    /// [`Host::restricts_schemas`](crate::Host::restricts_schemas) when the documents were made.
    #[serde(default)]
    pub(crate) restricts_schemas: bool,
    pub(crate) partitions: BTreeMap<i32, PartitionState>,
    /// Fields that were found, with the kinds of their values.
    pub(crate) paths: Paths,
    /// By partition, what is to be indexed again once its schema is there.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) noted: BTreeMap<i32, Noted>,
}

/// How far the index of one partition is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PartitionState {
    /// Records below are indexed.
    pub(crate) next: i64,
    /// Leader epoch of the last batch that was read.
    pub(crate) epoch: i32,
    /// The offset after that batch. What was aborted is left out of reads, so the index may be further. 0 if an
    /// earlier build wrote this.
    #[serde(default)]
    pub(crate) seen: i64,
    /// Records below are no longer in the index, because the log no longer has them.
    pub(crate) start: i64,
    /// The state of compaction when the index was last compared with the log.
    pub(crate) cleaned: (i64, i64),
    /// Below this offset there are records that could not be read and are not in the index; 0 if there are
    /// none.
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

    /// Reads the state of a commit; `None` if it has another format or can't be read.
    pub(crate) fn read(payload: Option<&str>) -> Option<Self> {
        let state: Self = serde_json::from_str(payload?).ok()?;
        (state.format == FORMAT).then_some(state)
    }

    pub(crate) fn write(&self) -> String {
        // Maps with keys of numbers and strings can be written.
        serde_json::to_string(self).unwrap_or_default()
    }
}
