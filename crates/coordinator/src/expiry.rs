//! Deletes expired offsets (KIP-211), and groups that have nothing left.
//!
//! The scan visits a few groups per step, so that it never delays requests.

use std::ops::Bound;
use std::sync::Arc;

use chronik_base::{Capacity, Timestamp};

use crate::admin;
use crate::classic::ClassicState;
use crate::context::{GroupContext, WriteCompletion};
use crate::coordinator::GroupCoordinator;
use crate::group::{Group, GroupMembership};
use crate::group_offsets::OffsetKey;
use crate::group_type::GroupType;
use crate::offsets::OffsetWrites;
use crate::records::OffsetCommitRecord;
use crate::timers::Timer;
use crate::view::MirrorView;

/// The number of groups visited in one step of the scan.
const GROUPS_PER_STEP: Capacity = Capacity::new(100, 1);

impl GroupCoordinator {
    /// Scans the next groups. The scan continues after a millisecond or, once complete, restarts after the check
    /// interval.
    pub(crate) fn on_expiry_timer(&mut self) {
        let start = match &self.expiry_cursor {
            Some(last) => Bound::Excluded(last.clone()),
            None => Bound::Unbounded,
        };
        let ctx = &mut self.ctx;
        if self.expiry_cursor.is_none() {
            ctx.remove_obsolete_marks();
        }
        let mut looked_at = 0;
        let mut last = None;
        for (id, group) in
            self.groups.range_mut::<Arc<str>, _>((start, Bound::Unbounded)).take(GROUPS_PER_STEP.get())
        {
            expire(group, ctx);
            looked_at += 1;
            last = Some(id.clone());
        }
        self.expiry_cursor = last.filter(|_| looked_at == GROUPS_PER_STEP.get());
        let wait = match self.expiry_cursor {
            Some(_) => 1,
            None => ctx.config.offsets_retention_check_interval_ms.max(1),
        };
        ctx.timers.set(ctx.after(wait), Timer::Expiry);
    }
}

fn expire(group: &mut Group, ctx: &mut GroupContext) {
    if let Some(modern) = group.modern_mut().filter(|modern| modern.group_type == GroupType::Share) {
        // As in Kafka, a share group never expires.
        modern.remove_states_of_deleted_topics(&*ctx.metadata);
        return group.write_changes(ctx, None);
    }
    if !offsets_can_expire(group) || group.is_dead() {
        return;
    }
    let mut expired = Vec::new();
    let mut kept = 0usize;
    let is_subscribed = group.subscription();
    for (key, entry) in group.offsets.entries() {
        match entry.settled() {
            Some(committed) if !is_subscribed(&key.topic) && has_expired(group, &committed, ctx) => {
                expired.push(OffsetKey::new(&group.id, key));
            }
            _ => kept += 1,
        }
    }
    drop(is_subscribed);
    let is_joining = group.classic().is_some_and(|classic| !classic.pending_joins.is_empty());
    if group.is_empty() && kept == 0 && !is_joining {
        let records = admin::begin_deletion(group, ctx);
        ctx.persist(records, WriteCompletion::DeleteGroups { groups: vec![group.id.clone()], reply: None });
    } else {
        let mut writes = OffsetWrites::default();
        for key in expired {
            writes.remove(ctx, group, key);
        }
        writes.write(ctx, None);
    }
}

fn offsets_can_expire(group: &Group) -> bool {
    let Some(group) = group.classic() else { return true };
    match (&group.protocol_type, group.state) {
        // The group never had members: a client uses it only to store offsets.
        (None, _) => true,
        (Some(_), ClassicState::Empty) => true,
        // Members may have stopped consuming a topic.
        (Some(_), ClassicState::Stable) => group.is_consumer_group() && group.subscribed.is_some(),
        _ => false,
    }
}

fn has_expired(group: &Group, committed: &OffsetCommitRecord, ctx: &GroupContext) -> bool {
    let now = ctx.now.wall_ms;
    if let Some(expires) = committed.expire_timestamp_ms {
        return now >= expires;
    }
    let empty_since = match &group.membership {
        _ if !group.is_empty() => None,
        GroupMembership::Classic(classic) => classic.state_since.filter(|_| classic.protocol_type.is_some()),
        GroupMembership::Modern(modern) => Some(modern.assignment_timestamp_ms),
    };
    let promoted_ms = match committed.source_offset.and_then(|_| ctx.metadata.mirror(committed.topic_id)) {
        Some(MirrorView::Promoted(at_ms)) => Some(at_ms),
        // The link deletes the offset when it expires at the source.
        Some(_) => return false,
        None => None,
    };
    // Administrators and consumers with manual assignment commit without being members.
    let unused_since =
        empty_since.max(promoted_ms).unwrap_or(Timestamp::MIN).max(committed.commit_timestamp_ms);
    now.saturating_sub(unused_since) >= ctx.config.offsets_retention_ms
}
