//! Decides whether a source's log continues a mirror.
//!
//! Leader epochs reveal a truncation (KIP-320), and topic ids a re-created topic. A source may lack either, and
//! reuses both after a restore from a backup, so the mirror's last batch is also fetched again and compared.
//! A low high watermark alone is normal after an election.

use chronik_base::Timestamp;
use chronik_meta::MirrorStopCause;
use chronik_partitions::{MirrorPosition, SourceBatchError, SourceBatchFault};
use chronik_records::BatchHeader;

use crate::source::{SourceEpochEnd, SourceError, SourceErrorKind};

/// How long a broker that may have been deposed must contradict the mirror before the partition stops.
const DEPOSED_LEADER_MS: u64 = 30_000;

/// A cause to stop, with the source's offset that it describes.
pub(super) type StopEvidence = (MirrorStopCause, Option<i64>);

/// Why a partition does not continue to fetch.
#[derive(Clone, Debug)]
pub(super) enum MirrorSetback {
    /// The source's log must be validated again.
    Revalidate,
    /// The same, after a problem that the status shows.
    Problem(String),
    /// A stop, if it persists for so many milliseconds.
    Suspicion(StopEvidence, u64),
    /// A stop, if further fetches have the same result.
    Corrupt(SourceBatchError),
    Stop(StopEvidence),
}

impl From<SourceError> for MirrorSetback {
    fn from(error: SourceError) -> Self {
        match error.kind() {
            SourceErrorKind::DifferentCluster => Self::Stop((MirrorStopCause::DifferentCluster, None)),
            _ => Self::Problem(error.to_string()),
        }
    }
}

impl From<SourceBatchError> for MirrorSetback {
    fn from(error: SourceBatchError) -> Self {
        match error.fault {
            SourceBatchFault::OldFormat(_) => Self::Stop((MirrorStopCause::OldFormat, Some(error.offset))),
            SourceBatchFault::Overlap => Self::Stop((MirrorStopCause::Truncated, None)),
            SourceBatchFault::Invalid(_) => Self::Corrupt(error),
        }
    }
}

/// A mirror's side of a validation.
#[derive(Clone, Copy, Debug)]
pub(super) struct MirrorValidation {
    pub(super) position: MirrorPosition,
    pub(super) has_topic_id: bool,
    /// The source's leader epoch, according to its metadata.
    pub(super) source_epoch: i32,
    /// Whether a higher one was seen before.
    pub(super) is_outdated: bool,
    pub(super) was_caught_up: bool,
    /// Whether it skips what the source has deleted.
    pub(super) is_first_copy: bool,
    /// The time at which the copy starts, if it has no records yet.
    pub(super) start_ms: Option<Timestamp>,
}

/// The results of a validation's queries.
#[derive(Clone, Copy, Debug)]
pub(super) struct ValidationFindings {
    /// The source's log start offset, or its offset at [`MirrorValidation::start_ms`].
    pub(super) start: i64,
    /// The source's high watermark.
    pub(super) end: i64,
    /// `None` if the mirror has no epoch, or the source denies the query.
    pub(super) epoch_end: Option<SourceEpochEnd>,
    /// See [`MirrorValidation::needs_last_batch`].
    pub(super) last_batch: Option<BatchHeader>,
    /// The source's `delete.retention.ms`, if the topic is compacted and the mirror lags.
    pub(super) delete_retention_ms: Option<i64>,
}

impl MirrorValidation {
    /// Returns whether the mirror's last batch must be read.
    pub(super) fn needs_last_batch(&self) -> bool {
        self.position.log_start < self.position.log_end
    }

    fn agrees_with(&self, epoch_end: Option<SourceEpochEnd>) -> bool {
        let MirrorPosition { log_end, last_epoch, .. } = self.position;
        self.has_topic_id
            && epoch_end.is_some_and(|end| Some(end.leader_epoch) == last_epoch && end.end_offset >= log_end)
    }

    /// Returns the comparison that must still precede the next append, if any.
    pub(super) fn judge(&self, found: &ValidationFindings) -> Result<Option<BatchComparison>, MirrorSetback> {
        let log_end = self.position.log_end;
        if found.start > log_end {
            // A first copy continues wherever the source starts.
            if self.is_first_copy || (log_end == 0 && !self.was_caught_up) {
                return Ok(None);
            }
            return Err(MirrorSetback::Stop((MirrorStopCause::RetentionOvertook, Some(found.start))));
        }
        if log_end == 0 {
            return Ok(None);
        }
        self.judge_end(found)
    }

    fn judge_end(&self, found: &ValidationFindings) -> Result<Option<BatchComparison>, MirrorSetback> {
        let MirrorPosition { log_start, log_end, last_epoch, .. } = self.position;
        let last = found.last_batch.filter(|last| last.next_offset() == log_end && !is_placeholder(last));
        let compare = |stop: StopEvidence, must_exist: bool| {
            last.filter(|_| found.start < log_end).map(|last| BatchComparison { last, stop, must_exist })
        };
        if self.agrees_with(found.epoch_end) {
            return Ok(compare(self.divergence(None), false));
        }
        // The mirror of an emptied partition begins with a placeholder in epoch 0.
        let has_no_epoch = last.is_none() && last_epoch == Some(0) && log_start.max(found.start) >= log_end;
        let Some(epoch_end) = found.epoch_end.filter(|end| end.end_offset >= 0 && !has_no_epoch) else {
            let lacks_epoch = self.is_outdated && found.epoch_end.is_some_and(|end| end.end_offset < 0);
            if lacks_epoch || found.end < log_end {
                return Err(MirrorSetback::Suspicion(self.divergence(None), DEPOSED_LEADER_MS));
            }
            return Ok(compare(self.divergence(None), false));
        };
        // The source may have no batch in the epoch of a placeholder.
        if epoch_end.end_offset >= log_end && (Some(epoch_end.leader_epoch) == last_epoch || last.is_none()) {
            return Ok(compare((MirrorStopCause::Recreated, None), false));
        }
        let stop = self.divergence(Some(epoch_end.end_offset).filter(|offset| *offset < log_end));
        if self.is_outdated {
            return Err(MirrorSetback::Suspicion(stop, DEPOSED_LEADER_MS));
        }
        // A batch without an epoch is stored with its predecessor's, so the logs may still be equal.
        compare(stop, true).filter(|_| found.end >= log_end).map(Some).ok_or(MirrorSetback::Stop(stop))
    }

    /// A log loses committed records only in an election. Without one, it is another topic's log.
    fn divergence(&self, offset: Option<i64>) -> StopEvidence {
        let has_elected = !self.is_outdated && Some(self.source_epoch) > self.position.last_epoch;
        if self.has_topic_id || has_elected {
            (MirrorStopCause::Truncated, offset)
        } else {
            (MirrorStopCause::Recreated, None)
        }
    }
}

/// The mirror's last batch, which the source should have too.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchComparison {
    pub(super) last: BatchHeader,
    stop: StopEvidence,
    /// Otherwise its absence is attributed to compaction.
    must_exist: bool,
}

impl BatchComparison {
    /// `found` is the source's batch at or after the mirror's last offset.
    pub(super) fn judge(&self, found: Option<BatchHeader>) -> Result<(), MirrorSetback> {
        let found =
            found.filter(|found| found.base_offset <= self.last.last_offset() && !is_placeholder(found));
        match found.map_or(!self.must_exist, |found| is_same_batch(&self.last, &found)) {
            true => Ok(()),
            false => Err(MirrorSetback::Stop(self.stop)),
        }
    }
}

fn is_same_batch(local: &BatchHeader, source: &BatchHeader) -> bool {
    let identity = |one: &BatchHeader| {
        (one.base_offset, one.last_offset_delta, one.producer_id, one.producer_epoch, one.base_sequence)
    };
    let is_rewritten = |one: &BatchHeader| one.lacks_records() || one.attributes.has_delete_horizon();
    identity(local) == identity(source)
        && source.partition_leader_epoch <= local.partition_leader_epoch
        && (local.crc == source.crc || is_rewritten(local) || is_rewritten(source))
}

fn is_placeholder(header: &BatchHeader) -> bool {
    header.record_count == 0 && !header.has_producer_id()
}
