//! Detects an electable follower that has missed tombstones, because its disk went back in time.
//!
//! Such a log ends below a committed record that compaction has removed. The high watermark shows that, but a new leader's
//! may be outdated. Only committed records are compacted, so a gap in the leader's log shows it too.

use std::ops::Range;
use std::sync::Arc;

use chronik_replica::{LeaderLog, SubscriptionRequest, SubscriptionResponse, respond_to_subscription};

use super::leader::Subscriber;
use super::role::{LogEpochView, ReplicaRole, RoleState};
use super::state::Partition;

/// Whether an electable follower may have missed tombstones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MissedTombstones {
    No,
    /// It must copy the log again, but may not discard its own while it is electable.
    Yes,
    /// The leader's log is being read. The follower must subscribe again.
    Unknown,
}

/// What a leader has read of the records from before its epoch.
pub(crate) struct GapSearch {
    epoch: i32,
    /// A log that ends at or below this offset has yet to copy a gap.
    gap_offset: i64,
    /// No record is missing from this offset on.
    whole_from: i64,
    is_running: bool,
}

impl Partition {
    /// Checks the log of a follower that subscribes, and begins to read the leader's own if the answer needs that.
    pub(crate) fn missed_tombstones(
        self: &Arc<Self>,
        follower: Subscriber,
        subscription: &SubscriptionRequest,
    ) -> MissedTombstones {
        let mut state = self.role.lock();
        let RoleState { role: ReplicaRole::Leader(leader), gap_search, .. } = &mut *state else {
            return MissedTombstones::No;
        };
        let (epoch, high_watermark, log_end) =
            (leader.epoch(), leader.high_watermark(), subscription.log_end);
        let (first_offset, log) = (self.log.log_start_offset(), &LogEpochView(&self.log));
        let log = LeaderLog { epoch, high_watermark, reset_below: i64::MIN, first_offset, log };
        // A log that diverges may have committed records that this leader lacks.
        let is_suspect = (first_offset + 1..high_watermark.max(leader.epoch_start())).contains(&log_end)
            && (follower.is_eligible || leader.waits_for(follower.node))
            && log_end < self.log.deletions_forgotten_to()
            && matches!(respond_to_subscription(subscription, log), SubscriptionResponse::Stream { .. });
        if !is_suspect {
            return MissedTombstones::No;
        }
        gap_search.take_if(|search| search.epoch != epoch);
        let search = gap_search.get_or_insert_with(|| {
            Box::new(GapSearch { epoch, gap_offset: -1, whole_from: i64::MAX, is_running: false })
        });
        if log_end < high_watermark || log_end <= search.gap_offset {
            return MissedTombstones::Yes;
        }
        if log_end >= search.whole_from {
            return MissedTombstones::No;
        }
        let unread = log_end..search.whole_from.min(leader.epoch_start());
        // A read does not return unwritten records, which would look like a gap.
        if !search.is_running
            && unread.end <= self.log.written_offset()
            && self.log.check_responsive().is_ok()
        {
            search.is_running = true;
            drop(state);
            let partition = self.clone();
            chronik_tasks::spawn_blocking(move || partition.search_gap(epoch, unread));
        }
        MissedTombstones::Unknown
    }

    /// Reads the log. The result counts only if the leader epoch is still `epoch`, so that nothing was truncated meanwhile.
    fn search_gap(&self, epoch: i32, offsets: Range<i64>) {
        let found = self.log.first_gap(offsets.clone());
        if let Some(search) = self.role.lock().gap_search.as_mut().filter(|search| search.epoch == epoch) {
            search.is_running = false;
            match found {
                Ok(Some(offset)) => search.gap_offset = offset,
                Ok(None) => search.whole_from = offsets.start,
                // The log reports the error itself. The follower could not copy these records either.
                Err(_) => {}
            }
        }
    }
}
