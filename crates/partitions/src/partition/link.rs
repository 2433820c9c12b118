//! The state of a replica whose topic a cluster link has created.

use chronik_base::TableHold;
use chronik_log::{PartitionKey, PartitionLog};
use chronik_meta::{Image, MirrorState};

/// What the metadata says about a partition of a linked topic.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LinkStage {
    pub(crate) state: MirrorState,
    /// The offset from which the records are this cluster's own; `i64::MAX` until the promotion.
    pub(crate) mirrored_end: i64,
    /// The source may have issued the producer ids below this one too.
    pub(crate) colliding_end: i64,
}

impl LinkStage {
    /// Returns `None` for an ordinary topic.
    pub(crate) fn of(image: &Image, key: PartitionKey) -> Option<Self> {
        let linked = image.linked_topic(&key.topic_id)?;
        let mirrored_end = match linked.state.is_promoted() {
            true => linked.ends.get(&key.partition).map_or(0, |end| end.local_end),
            false => i64::MAX,
        };
        Some(Self { state: linked.state, mirrored_end, colliding_end: image.colliding_producer_ids().end })
    }

    /// Keeps a promoted log from mistaking the batches of local producers for duplicates of the source's.
    pub(crate) fn forget_colliding_producers(&self, log: &PartitionLog) {
        if self.state.is_promoted() && self.mirrored_end > 0 && self.colliding_end > 0 {
            log.forget_mirrored_producers(0..self.colliding_end, self.mirrored_end);
        }
    }
}

/// The part of a role's state that only linked topics have.
#[derive(Debug, Default)]
pub(crate) struct LinkedReplica {
    pub(crate) stage: LinkStage,
    /// The source's log start offset. The leader applies it as far as its records are committed.
    pub(crate) source_start: i64,
    /// The time and the log's size when the topic's table began to hold records below that.
    table_wait: Option<(u64, u64)>,
    /// Whether that wait has exceeded its limits.
    is_table_overdue: bool,
    /// The high watermark when this replica stopped mirroring.
    pub(crate) last_mirrored_commit: i64,
    /// Whether this follower has neither been electable nor had a stream in the current leader epoch.
    pub(crate) is_unreconciled: bool,
}

impl LinkedReplica {
    /// Returns the offset below which records may be deleted. `table` is the next offset of the topic's table.
    pub(crate) fn deletable_start(&self, table: Option<i64>) -> i64 {
        table.filter(|_| !self.is_table_overdue).map_or(self.source_start, |next| next.min(self.source_start))
    }

    /// Applies the limits of the wait for the table. Returns whether it continues.
    pub(crate) fn wait_for_table(&mut self, table: Option<(i64, TableHold)>, now_ms: u64, size: u64) -> bool {
        let Some((_, hold)) = table.filter(|(next, _)| *next < self.source_start) else {
            (self.table_wait, self.is_table_overdue) = (None, false);
            return false;
        };
        let (since_ms, size_then) = *self.table_wait.get_or_insert((now_ms, size));
        self.is_table_overdue |= now_ms.saturating_sub(since_ms) >= hold.ms.unsigned_abs()
            || size.saturating_sub(size_then) >= hold.bytes;
        !self.is_table_overdue
    }

    /// Returns the offset to which a follower must truncate even if its epochs match the leader's. Later leaders did not
    /// wait for it, and may have copied its uncommitted offsets after a compaction at the source.
    pub(crate) fn reconciled_end(&self, log: &PartitionLog) -> Option<i64> {
        let committed = log.high_watermark().max(log.log_start_offset());
        (self.is_unreconciled && committed < log.log_end_offset().min(self.stage.mirrored_end))
            .then_some(committed)
    }
}

/// Prepares a log for this node's leadership in `epoch`.
pub(crate) fn begin_leading(log: &PartitionLog, epoch: i32, link: Option<LinkStage>) {
    if link.is_some_and(|link| link.state.follows_source()) {
        log.begin_mirroring();
    } else {
        log.begin_epoch(epoch);
    }
    if let Some(link) = link {
        link.forget_colliding_producers(log);
    }
}
