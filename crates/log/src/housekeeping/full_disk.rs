//! Housekeeping while the disk is full: frees deleted data, and resumes writes once there is space.
//!
//! A checkpoint spills records from memory to segments, which can consume any amount of space. So it runs only while
//! the reserve is claimed. At all other times the reserve is released, for deletions and consumer offsets.

use std::time::{Duration, Instant};

use chronik_base::Backoff;

use super::Housekeeping;
use crate::storage::RESERVE_FILES;

/// Retention is applied at this interval, so that deleting records takes effect at once.
const RETENTION_INTERVAL: Duration = Duration::from_secs(1);
/// The delays between attempts to resume writes.
const BACKOFF: Backoff = Backoff::from_millis(100, 2_000);
/// A disk that fills up repeatedly is logged at most once per interval.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// The checkpointer's state for a full disk.
#[derive(Default)]
pub(super) struct FullDisk {
    outage: Option<Outage>,
    logged_at: Option<Instant>,
}

/// One period in which writes are rejected.
struct Outage {
    /// The last checkpoint failed. Another one is pointless until space was freed.
    needs_checkpoint: bool,
    /// Deleted partitions that wait for a checkpoint.
    deleted: usize,
    next_retention: Instant,
    next_attempt: Instant,
    backoff: Backoff,
    is_logged: bool,
}

impl Housekeeping {
    /// Runs one iteration of the checkpointer while the disk is full.
    pub(super) fn handle_full_disk(&self, full: &mut FullDisk, wants_checkpoint: bool) {
        let now = self.shared.clock.instant();
        let is_new = full.outage.is_none();
        if is_new {
            // Retention deletes only flushed records.
            self.journal.request_flush();
            self.journal.kick();
        }
        let outage = full.outage.get_or_insert(Outage {
            needs_checkpoint: false,
            deleted: 0,
            next_retention: now + RETENTION_INTERVAL,
            next_attempt: now,
            backoff: BACKOFF,
            is_logged: false,
        });
        if !outage.is_logged && full.logged_at.is_none_or(|at| now >= at + LOG_INTERVAL) {
            (outage.is_logged, full.logged_at) = (true, Some(now));
            let (shortage, cause) = self.storage.shortage();
            tracing::error!(%shortage, %cause, remedy = shortage.remedy(), "the disk is full: rejecting writes until space is freed; reads continue");
        }
        let has_freed = self.free_deleted(outage, wants_checkpoint, now);
        let checkpoint_now = is_new || has_freed || (wants_checkpoint && !outage.needs_checkpoint);
        if checkpoint_now || (now >= outage.next_attempt && self.storage.has_room_to_resume()) {
            if self.has_recovered(outage, checkpoint_now) {
                self.journal.space_is_back();
                if outage.is_logged {
                    tracing::info!("disk space is available again: accepting writes");
                }
                full.outage = None;
                return;
            }
            if is_new {
                self.shared.queue.set_reserve_budget(self.storage.reserve_budget());
            }
            self.storage.release_reserve();
            outage.next_attempt = self.shared.clock.instant() + outage.backoff.on_failure();
        }
        self.journal.open_reserve();
    }

    /// Removes deleted partitions and records. Returns whether a checkpoint is now more likely to succeed.
    fn free_deleted(&self, outage: &mut Outage, was_woken: bool, now: Instant) -> bool {
        let deleted = self.partitions.deleted().len();
        let mut has_freed = deleted > std::mem::replace(&mut outage.deleted, deleted);
        // A deletion wakes this thread.
        if deleted > 0 && (has_freed || was_woken) {
            let _no_checkpoint = self.checkpoint.lock();
            self.finish_deletions();
            has_freed |= self.remove_deleted();
        }
        if self.shared.options.keeps_reserve && now >= outage.next_retention {
            has_freed |= self.retain(self.shared.clock.wall_ms());
            outage.next_retention = self.shared.clock.instant() + RETENTION_INTERVAL;
        }
        has_freed
    }

    /// Claims the reserve, and checkpoints if one is due. Returns whether writes can resume.
    fn has_recovered(&self, outage: &mut Outage, checkpoint_now: bool) -> bool {
        let storage = &self.storage;
        let has_room = || {
            storage.claim_reserve().is_ok()
                && storage.has_room_to_resume()
                && storage.probe(RESERVE_FILES).is_ok()
        };
        let had_room = has_room();
        let is_pending = outage.needs_checkpoint || self.journal.owes_checkpoint();
        if !(checkpoint_now || (had_room && is_pending)) {
            return had_room;
        }
        let made = self.checkpoint(false);
        if let Err(error) = &made
            && outage.is_logged
            && !outage.needs_checkpoint
        {
            tracing::warn!(%error, "checkpoint failed; retrying when more disk space is available");
        }
        outage.needs_checkpoint = made.is_err();
        outage.deleted = self.partitions.deleted().len();
        made.is_ok() && has_room()
    }
}
