//! The state of a link's mirror topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::{OrderedMap, Timestamp, TopicId, Uuid};

use crate::configs::Configs;

/// The lead of a mirror's leader epoch over the source's, so that few elections there need a change here.
pub(crate) const EPOCH_STEP: i32 = 10;
/// The highest leader epoch that a link may set. The rest remains for this cluster's elections.
pub(crate) const EPOCH_MAX: i32 = 1 << 30;

/// Returns the leader epoch for a mirror whose source has reached `source_epoch`; `None` if it would exceed 2^30.
pub fn leader_epoch_above(source_epoch: i32) -> Option<i32> {
    source_epoch.max(0).checked_add(EPOCH_STEP).filter(|epoch| *epoch <= EPOCH_MAX)
}

/// A topic that a link has created.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LinkedTopic {
    /// The link's id. The link of a promoted topic may have been deleted.
    pub link: Uuid,
    /// Raised by one with each change of `state`, `stopped` or the partition count, starting at 1.
    pub version: u64,
    /// The stage of the cutover.
    pub state: MirrorState,
    /// The source's topic, as of the last sync.
    pub source: Arc<MirrorOrigin>,
    /// The partitions that are not mirrored any further, by index.
    pub stopped: OrderedMap<i32, MirrorStop>,
    /// The last recorded time at which all partitions had all of the source's records, in milliseconds.
    pub caught_up_ms: Option<Timestamp>,
    /// The first copies that have ended or skipped offsets, by partition.
    pub copies: OrderedMap<i32, FirstCopy>,
    /// Why the last promotion was rolled back. The next one clears it.
    pub rollback: Option<String>,
    /// Where mirroring ended, by partition. Provisional while sealing, and empty before.
    pub ends: BTreeMap<i32, MirrorEnd>,
}

impl LinkedTopic {
    /// Returns the state of a partition's first copy.
    pub fn first_copy(&self, partition: i32) -> FirstCopy {
        let unrecorded = FirstCopy { has_caught_up: self.caught_up_ms.is_some(), skipped: 0 };
        self.copies.get(&partition).copied().unwrap_or(unrecorded)
    }
}

/// The copy of the records that a partition's source had before its mirror was caught up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FirstCopy {
    /// Whether the mirror has reached the source's end. Until then, it skips what the source deletes first.
    pub has_caught_up: bool,
    /// The number of offsets that it has skipped.
    pub skipped: u64,
}

impl FirstCopy {
    /// Combines two records of the same copy, in any order.
    #[must_use]
    pub fn merged(self, other: Self) -> Self {
        Self {
            has_caught_up: self.has_caught_up || other.has_caught_up,
            skipped: self.skipped.max(other.skipped),
        }
    }
}

/// The stage of a [`LinkedTopic`]. Times are wall-clock milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MirrorState {
    /// The link appends the source's batches.
    #[default]
    Mirroring,
    /// A promotion waits for the source's last records. Writes are not forwarded.
    Draining {
        /// When the promotion is rolled back.
        deadline_ms: Timestamp,
        /// Whether groups may still consume the topic at the source.
        allows_active_groups: bool,
    },
    /// The link is fenced for good, and the leaders abort the open transactions.
    Sealing {
        /// Whether the topic was sealed without draining.
        is_failover: bool,
    },
    /// An ordinary topic.
    Promoted {
        /// When it was promoted.
        at_ms: Timestamp,
        /// Whether it was sealed without draining.
        is_failover: bool,
    },
}

impl MirrorState {
    /// Returns whether the link may append: while mirroring or draining.
    pub fn follows_source(self) -> bool {
        matches!(self, Self::Mirroring | Self::Draining { .. })
    }

    /// Returns whether the topic is an ordinary one.
    pub fn is_promoted(self) -> bool {
        matches!(self, Self::Promoted { .. })
    }

    /// Returns the state's name, in lower case.
    pub fn name(self) -> &'static str {
        match self {
            Self::Mirroring => "mirroring",
            Self::Draining { .. } => "draining",
            Self::Sealing { .. } => "sealing",
            Self::Promoted { .. } => "promoted",
        }
    }
}

/// The source's side of a [`LinkedTopic`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MirrorOrigin {
    /// The topic id at the source; [`Uuid::ZERO`] before Kafka 2.8.
    pub topic_id: TopicId,
    /// The config values that the mirror takes from the source.
    pub configs: Configs,
    /// The effective `delete.retention.ms`; `None` unless the source compacts the topic.
    pub delete_retention_ms: Option<i64>,
}

impl MirrorOrigin {
    /// Returns a mirror's configs after the source's have changed to `new`. A `local` value that is not the one last
    /// taken from the source is an override, and stays.
    pub fn merged_configs(&self, local: &Configs, new: &Configs) -> Configs {
        let overrides = local.iter().filter(|(name, value)| self.configs.get(*name) != Some(*value));
        let mut merged = new.clone();
        merged.extend(overrides.map(|(name, value)| (name.clone(), value.clone())));
        merged
    }
}

/// Why and where the mirroring of a partition stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirrorStop {
    /// The cause.
    pub cause: MirrorStopCause,
    /// When it was detected, in milliseconds.
    pub at_ms: Timestamp,
    /// The local log end offset, if known.
    pub local_offset: Option<i64>,
    /// The source's offset that the cause describes, if any.
    pub source_offset: Option<i64>,
}

/// The cause of a [`MirrorStop`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MirrorStopCause {
    /// The source lost mirrored records. The logs diverge at the source offset.
    Truncated = 0,
    /// The source has another topic of this name.
    Recreated = 1,
    /// The source has no topic of this name.
    SourceDeleted = 2,
    /// The source deleted records before they were mirrored. The source offset is its log start.
    RetentionOvertook = 3,
    /// The mirror lagged for longer than the source keeps tombstones.
    MissedTombstones = 4,
    /// The batch at the source offset has message format v0 or v1.
    OldFormat = 5,
    /// Another cluster responds at the source's address.
    DifferentCluster = 6,
    /// The batch at the source offset is corrupt, or exceeds a limit.
    InvalidBatch = 7,
}

/// Where the mirroring of a partition ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MirrorEnd {
    /// The offset after the last mirrored batch, before any local abort marker.
    pub local_end: i64,
    /// The last known end offset at the source.
    pub source_end: Option<i64>,
    /// The number of open transactions that a failover aborted.
    pub aborted_count: u64,
    /// At most [`MirrorEnd::ABORTED_MAX`] of them, each as its producer id and first offset.
    pub aborted: Vec<(i64, i64)>,
}

impl MirrorEnd {
    /// The maximum length of [`MirrorEnd::aborted`].
    pub const ABORTED_MAX: usize = 100;
}
