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

/// A deletion that waits for the topic's table.
#[derive(Debug)]
struct TableWait {
    /// The source's log start offset when the wait began.
    offset: i64,
    since_ms: u64,
    /// The log's size when the wait began.
    size: u64,
    /// Whether it has exceeded the hold.
    is_overdue: bool,
}

/// The part of a role's state that only linked topics have.
#[derive(Debug, Default)]
pub(crate) struct LinkedReplica {
    pub(crate) stage: LinkStage,
    /// The source's log start offset. The leader applies it as far as its records are committed.
    pub(crate) source_start: i64,
    /// Present while the topic's table holds records below that.
    table_wait: Option<TableWait>,
    /// The high watermark when this replica stopped mirroring.
    pub(crate) last_mirrored_commit: i64,
    /// Whether this follower has neither been electable nor had a stream in the current leader epoch.
    pub(crate) is_unreconciled: bool,
}

impl LinkedReplica {
    /// Returns the offset below which records may be deleted. `table` is the next offset of the topic's table.
    pub(crate) fn deletable_start(&self, table: Option<i64>) -> i64 {
        let is_overdue = self.table_wait.as_ref().is_some_and(|wait| wait.is_overdue);
        table.filter(|_| !is_overdue).map_or(self.source_start, |next| next.min(self.source_start))
    }

    /// Applies the limits of the wait for the table. Returns whether it continues.
    pub(crate) fn wait_for_table(&mut self, table: Option<(i64, TableHold)>, now_ms: u64, size: u64) -> bool {
        let offset = self.source_start;
        let Some((next, hold)) = table.filter(|(next, _)| *next < offset) else {
            self.table_wait = None;
            return false;
        };
        // A table may trail a moving start for ever without being stuck.
        self.table_wait.take_if(|wait| next >= wait.offset);
        let wait =
            self.table_wait.get_or_insert(TableWait { offset, since_ms: now_ms, size, is_overdue: false });
        wait.is_overdue |= now_ms.saturating_sub(wait.since_ms) >= hold.ms.unsigned_abs()
            || size.saturating_sub(wait.size) >= hold.bytes;
        !wait.is_overdue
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
