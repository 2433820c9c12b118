//! Changes the role of a partition as the metadata assigns it.

use std::sync::atomic::Ordering;

use chronik_base::{ErrorCode, NodeId};
use chronik_replica::{Follower, Leader, LeaderStart, PartitionUpdate};

use super::appends::code_of;
use super::link::{LinkStage, begin_leading};
use super::role::ReplicaRole;
use super::state::Partition;
use crate::delayed::produce::ProduceWaiter;
use crate::delayed::wakers::Wakers;

/// The effect of a metadata change on a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RoleChange {
    /// No effect on other components.
    None,
    /// This node leads in a new epoch.
    Leads,
    /// This node follows a new leader, or in a new epoch.
    Follows,
    /// This node is elected, but must truncate its log first.
    MustTruncate,
}

/// The inputs of replica roles other than the metadata.
#[derive(Clone, Copy)]
pub(crate) struct RoleContext {
    pub(crate) node: NodeId,
    /// Whether the metadata has this process's registration. Until then it describes the previous process. If this one
    /// led in those epochs, one offset could get two different records in the same epoch.
    pub(crate) is_registered: bool,
    pub(crate) lag_time_max_ms: u64,
    pub(crate) now_ms: u64,
}

impl Partition {
    /// Applies the role that the metadata assigns, or defers it during a truncation. Must be called in metadata order,
    /// because no epoch identifies a stale update.
    pub(crate) fn follow_metadata(
        &self,
        now: &chronik_meta::Partition,
        link: Option<LinkStage>,
        context: RoleContext,
        wakers: &mut Wakers,
    ) -> RoleChange {
        let (change, _) = self.change(wakers, |state, wakers| {
            if let Some(stage) = link {
                self.follow_link(state, stage);
            }
            if context.is_registered && !now.is_electable(context.node) {
                // Only an election that accepts a loss can make this node the leader before it has followed another.
                state.unconfirmed_end = None;
            }
            if now.leader == context.node {
                state.conflict = None;
            }
            if state.is_truncating {
                state.next = Some(Box::new(now.clone()));
                return RoleChange::None;
            }
            // A truncation failed, for example on a full disk. A leader could append nothing, and would serve records
            // that must still be truncated.
            // A log that ends before the remote one, after a lost disk or an unclean election, would reuse its offsets.
            let is_ready = || self.log.prepare_to_lead() && self.log_end() >= self.uploaded_end();
            let leads = now.leader == context.node && context.is_registered;
            let is_compared = || {
                state.compared_epoch == Some(now.leader_epoch)
                    || self.doubtful_uploads(now.leader_epoch).is_none()
            };
            if leads && !(is_ready() && is_compared()) {
                if let ReplicaRole::Follower(follower) = &mut state.role {
                    // A late response from an earlier leader must not truncate the log once this node leads.
                    follower.on_disconnected();
                }
                state.is_truncating = true;
                state.next = Some(Box::new(now.clone()));
                return RoleChange::MustTruncate;
            }
            state.compared_epoch = leads.then_some(now.leader_epoch);
            let change = self.apply_role(&mut state.role, now, link, context, wakers);
            if let Some(replica) = &mut state.link {
                replica.is_unreconciled |= change == RoleChange::Follows;
                replica.is_unreconciled &= !now.is_electable(context.node);
            }
            change
        });
        if change != RoleChange::None {
            // Tail readers read again and learn that another node leads.
            self.watchers.fire(wakers);
        }
        change
    }

    fn apply_role(
        &self,
        role: &mut ReplicaRole,
        now: &chronik_meta::Partition,
        link: Option<LinkStage>,
        context: RoleContext,
        wakers: &mut Wakers,
    ) -> RoleChange {
        let epoch = now.leader_epoch;
        // The cap that the controller applies to `min.insync.replicas`; elections rely on both using the same.
        let replication_factor = now.needed_in_sync(usize::MAX);
        let leads = now.leader == context.node && context.is_registered;
        let leader = if now.leader == context.node { -1 } else { now.leader };
        match role {
            ReplicaRole::Leader(leader) if leads && leader.epoch() == epoch && is_later(now, leader) => {
                let update = PartitionUpdate {
                    leader_epoch: epoch,
                    partition_epoch: now.partition_epoch,
                    replicas: &now.replicas,
                    isr: &now.isr,
                    replication_factor,
                };
                // If several updates arrived at once, one may have removed a replica and another added it back. If that
                // replica applied them one by one, it has deleted its log, so its durable offset no longer counts. It
                // cannot be back in the ISR, since only this leader could have proposed that.
                let has_skipped = now.partition_epoch > leader.partition_epoch().saturating_add(1);
                let is_in_doubt = |node: NodeId| has_skipped && !now.isr.contains(&node);
                // The leader rejects stale updates.
                let _ = leader.on_partition(update, context.now_ms, |waiter, settled| {
                    wakers.add(waiter.settle(code_of(settled)));
                });
                for &node in now.replicas.iter().filter(|&&node| is_in_doubt(node)) {
                    leader.on_follower_closed(node, context.now_ms);
                }
                self.retain_feeds(|feed| {
                    let follower = feed.feed.follower();
                    // A follower in doubt resubscribes.
                    let kept = now.replicas.contains(&follower) && !is_in_doubt(follower);
                    if !kept {
                        feed.feed.end_stream(self.key());
                    }
                    kept.then_some(feed.is_awaited)
                });
                self.prioritize_feeds(leader);
                return RoleChange::None;
            }
            ReplicaRole::Follower(follower)
                if !leads && (follower.epoch(), follower.leader()) == (epoch, leader) =>
            {
                return RoleChange::None;
            }
            // This includes an earlier epoch, or the same one with another leader. Promoting a follower to voter
            // discards the former voter's later decisions and the epochs that it assigned.
            ReplicaRole::Leader(leader) => {
                leader.fail_all(|waiter| wakers.add(waiter.settle(ErrorCode::NotLeaderOrFollower)));
                if leader.epoch() == epoch {
                    // Followers may see no change, and would wait on streams that have ended.
                    self.retain_feeds(|feed| {
                        feed.feed.end_stream(self.key());
                        None
                    });
                }
            }
            ReplicaRole::Follower(_) | ReplicaRole::None => {}
        }
        self.retain_feeds(|_| None);
        // A log that was reset may start above the previously known high watermark.
        let known = self.log.high_watermark().max(self.log.log_start_offset());
        let log_end = self.log.log_end_offset();
        if !leads {
            self.failed_subscriptions.store(0, Ordering::Relaxed);
            *role = ReplicaRole::Follower(Follower::new(leader, epoch, known, log_end));
            return RoleChange::Follows;
        }
        begin_leading(&self.log, epoch, link);
        // Apart from a link, only a restore raises the leader epoch by more than the partition epoch.
        if now.partition_epoch == 1 && epoch > 1 && link.is_none() {
            self.log.mark_first_epoch();
        }
        *role = ReplicaRole::Leader(Leader::new(LeaderStart {
            node: context.node,
            epoch,
            partition_epoch: now.partition_epoch,
            replicas: &now.replicas,
            isr: &now.isr,
            log_end,
            flushed_end: self.log.flushed_offset(),
            high_watermark: known,
            min_insync_replicas: self.settings().min_insync_replicas,
            replication_factor,
            lag_time_max_ms: context.lag_time_max_ms,
            now_ms: context.now_ms,
        }));
        RoleChange::Leads
    }
}

/// Returns whether `now` succeeds the leader's state. If not, another voter derived it from an earlier state of the
/// partition. The leader would then ignore this ISR, and the quorum would ignore all of its proposals.
fn is_later(now: &chronik_meta::Partition, leader: &Leader<ProduceWaiter>) -> bool {
    let is_same =
        || leader.isr().count() == now.isr.len() && leader.isr().all(|node| now.isr.contains(&node));
    now.partition_epoch > leader.partition_epoch()
        || now.partition_epoch == leader.partition_epoch() && is_same()
}
