//! A mirror partition's progress: its stage, position, log start offset and commits.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use chronik_base::TableHold;
use chronik_meta::MirrorState;

use super::link::{LinkStage, LinkedReplica};
use super::role::{ReplicaRole, RoleState};
use super::state::Partition;
use super::tiers::WriteSource;
use crate::delayed::fetch::{FetchWait, WatermarkAdvanced};

/// The number of appends by which a link may lead the high watermark. Otherwise it would outrun its followers.
const UNCOMMITTED_APPENDS_MAX: usize = 32;

/// A mirror partition, as its leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirrorPosition {
    /// The epoch in which this node leads. It fences the link's writes.
    pub leader_epoch: i32,
    /// The log start offset, including tiered records.
    pub log_start: i64,
    /// The next offset to fetch. It decreases if a full disk rolls appends back.
    pub log_end: i64,
    /// The high watermark.
    pub high_watermark: i64,
    /// While mirroring, the source's leader epoch of the last batch, if it is known.
    pub last_epoch: Option<i32>,
    /// Whether the replicas and the disk can take more batches now.
    pub is_ready: bool,
    /// The log end offset before this leader's abort markers, once the link is fenced, no transaction is open, and all
    /// electable replicas have exactly this log.
    pub sealed_end: Option<i64>,
}

impl Partition {
    /// Applies the stage of a linked topic. The caller holds the role's lock until the role has changed too.
    pub(super) fn follow_link(&self, state: &mut RoleState, stage: LinkStage) {
        let was_mirroring = self.write_source() == WriteSource::Link;
        let link = state.link.get_or_insert_default();
        if was_mirroring {
            link.last_mirrored_commit = self.log.high_watermark();
        }
        if link.stage.state != stage.state {
            stage.forget_colliding_producers(&self.log);
        }
        link.stage = stage;
        let source = match stage.state {
            MirrorState::Mirroring | MirrorState::Draining { .. } => WriteSource::Link,
            MirrorState::Sealing { .. } => WriteSource::Sealing,
            MirrorState::Promoted { .. } => WriteSource::Producers,
        };
        self.link_source.store(source as u8, Ordering::Release);
    }

    /// Returns `None` unless this node leads a mirror partition that is not promoted yet.
    pub fn mirror_position(&self) -> Option<MirrorPosition> {
        let state = self.role.lock();
        let source = self.write_source();
        let ReplicaRole::Leader(leader) = &state.role else { return None };
        if state.is_truncating || !matches!(source, WriteSource::Link | WriteSource::Sealing) {
            return None;
        }
        let (log_end, high_watermark) = (self.log.log_end_offset(), leader.high_watermark());
        let is_sealed = source == WriteSource::Sealing
            && leader.is_reconciled()
            && high_watermark == log_end
            && self.log.open_transactions(1).is_empty();
        Some(MirrorPosition {
            leader_epoch: leader.epoch(),
            log_start: self.log_start(),
            log_end,
            high_watermark,
            last_epoch: self.last_source_epoch(),
            is_ready: leader.is_reconciled()
                && leader.uncommitted_appends() < UNCOMMITTED_APPENDS_MAX
                && !self.log.is_congested(),
            sealed_end: is_sealed.then_some(leader.epoch_start()),
        })
    }

    /// The last batch may be only remote.
    pub(crate) fn last_source_epoch(&self) -> Option<i32> {
        let remote =
            self.remote().filter(|remote| remote.end == self.log.log_end_offset() && remote.end_epoch >= 0);
        self.log.latest_epoch().or(remote.map(|remote| remote.end_epoch))
    }

    /// See [`chronik_log::PartitionLog::open_transactions`].
    pub fn open_transactions(&self, most: usize) -> Vec<(i64, i64)> {
        self.log.open_transactions(most)
    }

    /// Returns the offset up to which a link's source has deleted records that are still in the remote log.
    pub fn deleted_at_source(&self) -> Option<i64> {
        let tier = self.tier().filter(|_| self.write_source() == WriteSource::Link)?;
        let start = self.deletable_start(self.role.lock().following_link()?);
        Some(start.min(self.log.high_watermark())).filter(|start| *start > tier.start)
    }

    /// Returns the next offset of the topic's table, and how far deletions wait for it.
    pub(crate) fn table_hold(&self) -> Option<(i64, TableHold)> {
        self.settings().log_options.table_hold.map(|hold| (self.log.table_offset(), hold))
    }

    /// Returns the source's log start offset, as far as the topic's table does not hold it back.
    pub(crate) fn deletable_start(&self, link: &LinkedReplica) -> i64 {
        // The marker of such a transaction may have been skipped, and only the deletion ends it.
        let has_open = self.log.first_unstable_offset() < link.source_start;
        link.deletable_start(self.table_hold().filter(|_| !has_open).map(|(next, _)| next))
    }

    /// Deletes a leader's committed records that the source has deleted. Returns whether that must be repeated.
    pub(crate) fn apply_source_start(&self, source_start: i64) -> bool {
        let start = source_start.min(self.log.high_watermark());
        if start > self.log.log_start_offset() {
            // After an error, the next tick tries again.
            let _ = self.log.delete_records(start);
        }
        self.log.log_start_offset() < source_start
    }

    /// Waits until the source's records below `end` are committed here. Returns false if mirroring ends first, or this
    /// node loses its replica: those offsets may then get other records.
    pub async fn wait_until_mirrored(&self, end: i64) -> bool {
        let wait = Arc::new(FetchWait::default());
        loop {
            self.watchers.add(&wait);
            if let Some(is_mirrored) = self.is_mirrored(end) {
                return is_mirrored;
            }
            WatermarkAdvanced(wait.clone()).await;
        }
    }

    /// Returns `None` while it is undecided.
    fn is_mirrored(&self, end: i64) -> Option<bool> {
        let state = self.role.lock();
        if self.write_source() != WriteSource::Link {
            return Some(state.link.as_ref().is_some_and(|link| link.last_mirrored_commit >= end));
        }
        match state.role {
            ReplicaRole::None => Some(false),
            _ => (self.log.high_watermark() >= end).then_some(true),
        }
    }
}
