//! The I/O that the scheduler requests, and its results.

use std::sync::Arc;

use chronik_base::{TopicId, TopicPartition};
use chronik_log::PartitionKey;
use chronik_meta::FirstCopy;
use chronik_partitions::{MirrorPosition, MirrorWriteError};

use super::lane::LaneFetch;
use super::partition::MirrorWrite;
use super::session::MirrorResponse;
use super::validation::{MirrorSetback, MirrorValidation, StopEvidence, ValidationFindings};
use crate::source::SourceMetadata;

/// A partition and its generation.
pub(super) type MirrorTicket = (PartitionKey, u64);

/// The local logs. No method waits for a disk.
pub(super) trait MirrorLogs {
    /// Returns `None` unless this node leads the partition.
    fn position(&self, key: PartitionKey) -> Option<MirrorPosition>;
    fn write(&mut self, key: PartitionKey, write: &MirrorWrite) -> Result<(), MirrorWriteError>;
}

pub(super) struct ValidationQuery {
    pub(super) ticket: MirrorTicket,
    pub(super) name: TopicPartition,
    pub(super) validation: MirrorValidation,
}

/// A change of a partition's metadata.
#[derive(Clone, Copy)]
pub(super) enum MirrorCommit {
    RaiseEpoch(i32),
    Stop { evidence: StopEvidence, leader_epoch: i32, log_end: Option<i64> },
}

pub(super) enum MirrorJob {
    Metadata {
        topics: Vec<Arc<str>>,
        tickets: Vec<MirrorTicket>,
    },
    /// For partitions with the same leader, so that a slow broker delays only its own.
    Validate {
        metadata: Arc<SourceMetadata>,
        queries: Vec<ValidationQuery>,
    },
    /// Lists the high watermarks of throttled partitions with the same leader.
    Ends {
        metadata: Arc<SourceMetadata>,
        partitions: Vec<(MirrorTicket, TopicPartition)>,
    },
    Commit(Vec<(MirrorTicket, MirrorCommit)>),
    Record(Vec<(TopicId, i32, FirstCopy)>),
    Fetch(LaneFetch),
}

pub(super) enum MirrorEvent {
    Metadata {
        tickets: Vec<MirrorTicket>,
        result: Result<Arc<SourceMetadata>, MirrorSetback>,
    },
    Validated {
        sent_ms: u64,
        results: Vec<(ValidationQuery, Result<ValidationFindings, MirrorSetback>)>,
    },
    /// Omits the partitions that failed, whose lag then becomes stale.
    Ends {
        sent_ms: u64,
        ends: Vec<(MirrorTicket, i64)>,
    },
    /// With the error of each change that failed.
    Committed(Vec<(MirrorTicket, Option<String>)>),
    /// The next assignment shows whether it has succeeded.
    Recorded,
    Fetched {
        fetch: LaneFetch,
        sent_ms: u64,
        result: Result<MirrorResponse, MirrorSetback>,
    },
}
