//! Compares a new leader's log with the uploads. Those win where the two differ, so the local records are quarantined first.

use std::sync::Arc;

use chronik_log::{LogError, QuarantineReason};

use super::quarantine::Quarantine;
use crate::context::{ReplicaContext, state_of};
use crate::partition::state::Partition;
use crate::reader::remote::RemoteReads;
use crate::recovery::comparison::first_other_upload;
use crate::recovery::lost::{LostRecords, is_across_histories, was_given_up};

/// What the comparisons of all partitions share.
pub(crate) struct UploadCheck {
    pub(crate) context: Arc<ReplicaContext>,
    pub(crate) lost: Arc<LostRecords>,
    pub(crate) quarantine: Arc<Quarantine>,
    pub(crate) remote: Arc<RemoteReads>,
}

/// Local records that uploads replace.
#[derive(Clone, Copy)]
pub(crate) enum ReplacedRecords {
    /// The uploads have others from this offset on.
    DifferFrom(i64),
    /// The uploads are unreadable from this offset on.
    UnverifiedFrom(i64),
}

impl UploadCheck {
    /// Returns the records that need a copy before this node leads in `epoch`.
    pub(crate) async fn compare(&self, partition: &Partition, epoch: i32) -> Option<ReplacedRecords> {
        let (tier, offsets) = partition.doubtful_uploads(epoch)?;
        match first_other_upload(&self.remote, partition, tier, offsets.clone()).await {
            Ok(offset) => offset.map(ReplacedRecords::DifferFrom),
            Err(_) => Some(ReplacedRecords::UnverifiedFrom(offsets.start)),
        }
    }

    /// Saves the copy. Blocks on disk I/O.
    ///
    /// # Errors
    /// A later attempt may succeed, and this node must not lead until then.
    pub(crate) fn save(
        &self,
        partition: &Partition,
        epoch: i32,
        records: ReplacedRecords,
    ) -> Result<(), LogError> {
        let (log, image) = (&partition.log, self.context.metadata.image());
        let (ReplacedRecords::DifferFrom(offset) | ReplacedRecords::UnverifiedFrom(offset)) = records;
        let Some((topic, state)) = image.topic_by_id(&log.key().topic_id).zip(state_of(&image, log.key()))
        else {
            return Ok(());
        };
        let is_accepted = was_given_up(state, log) && !is_across_histories(log, epoch);
        let is_committed =
            matches!(records, ReplacedRecords::DifferFrom(_)) && self.lost.committed(log) > offset;
        let saved = match (is_accepted, is_committed) {
            // A topic that allows unclean elections has accepted their losses, which could fill the quarantine.
            (true, _) if image.allows_unclean_elections(topic) => {
                drop(log.save_copy_from(offset));
                return Ok(());
            }
            (false, true) => self.quarantine.save_from(log, offset, topic, QuarantineReason::Committed),
            _ => self.quarantine.save_from(log, offset, topic, QuarantineReason::Truncated),
        };
        saved.err().filter(LogError::is_transient).map_or(Ok(()), Err)
    }
}
