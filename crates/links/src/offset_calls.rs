//! What the offset sync sends to the group coordinators, and their results.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The source's offsets of some groups.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GroupSyncBatch {
    /// The local id and the partitions of each topic to sync, by name.
    pub topics: BTreeMap<String, ([u8; 16], BTreeSet<i32>)>,
    /// The groups, by id.
    pub groups: BTreeMap<String, PlannedGroup>,
}

/// All offsets that a group has at the source, in the partitions of a [`GroupSyncBatch`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedGroup {
    /// The offsets.
    pub commits: Vec<PlannedCommit>,
    /// Whether the offsets replace those that were deleted here, because they are newer.
    pub has_committed: bool,
    /// Whether it is a share group, so that the offsets are start offsets.
    #[serde(default)]
    pub is_queue: bool,
}

/// One offset of a [`PlannedGroup`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedCommit {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The offset, clamped to the mirror's log.
    pub offset: i64,
    /// The offset at the source.
    pub source_offset: i64,
    /// The client-defined metadata.
    pub metadata: String,
}

/// What a coordinator did with a [`PlannedGroup`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSyncOutcome {
    /// Whether clients of this cluster use or have used the group, so that nothing was written.
    pub is_local: bool,
    /// Whether the group has members in this cluster.
    pub has_members: bool,
    /// The number of the source's offsets that stay absent or, in a local group, are ahead.
    pub skipped: usize,
    /// Whether a local group has got further than the source's in any partition.
    #[serde(default)]
    pub is_further: bool,
    /// The first partition whose offset stays absent, by topic name.
    pub first_missing: BTreeMap<String, i32>,
}

/// The outcome or the Kafka error code of each group. A group whose coordinator did not respond is absent.
pub type GroupSyncResults = BTreeMap<String, Result<GroupSyncOutcome, i16>>;
