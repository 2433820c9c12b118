//! This node's role in a partition, as the metadata gives it.

use std::sync::atomic::Ordering;

use chronik_base::{ErrorCode, NodeId};
use chronik_log::PartitionLog;
use chronik_replica::{EpochLog, Follower, Leader, LeaderStart, PartitionUpdate};

use super::appends::code_of;
use super::partition::Partition;
use super::produce_wait::{ProduceShare, Wakers};
use super::stages::Timed;

/// What this node does in a partition.
#[derive(Default)]
pub(super) enum ReplicaRole {
    /// Nothing: the metadata has not said yet, or the partition is gone.
    #[default]
    None,
    Leader(Leader<ProduceShare>),
    /// Of another node, or of none while nobody leads (the leader is then -1).
    Follower(Follower),
}

/// The role, and what is to become of it.
#[derive(Default)]
pub(super) struct RoleState {
    pub(super) role: ReplicaRole,
    /// The log is being cut to where it agrees with its leader's; the role stays what it is until that is
    /// done.
    pub(super) is_cutting: bool,
    /// What the metadata said meanwhile.
    pub(super) next: Option<Box<chronik_meta::Partition>>,
    /// Records of a later epoch came in a stream of this leader epoch, and were refused. If the leader gives
    /// another stream, it still leads, and they are taken: an earlier voter gave such epochs.
    pub(super) doubted_epoch: Option<i32>,
    /// Produce requests whose stages are noted.
    pub(super) timed: Timed,
}

/// What a change of the metadata meant for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RoleChange {
    /// Nothing that others have to know.
    None,
    /// This node leads in a new epoch.
    Leads,
    /// This node follows, a new leader or in a new epoch.
    Follows,
    /// This node is to lead, and its log has to be cut first.
    Cuts,
}

/// What roles depend on beside the metadata.
#[derive(Clone, Copy)]
pub(super) struct RoleContext {
    pub(super) node: NodeId,
    /// The metadata know this process. Until then they speak of the process that ran here before: if this one
    /// led in its epochs, one offset could get two different records of one epoch.
    pub(super) is_registered: bool,
    pub(super) lag_time_max_ms: u64,
    pub(super) now_ms: u64,
}

/// A log's epochs, for the state machines.
pub(super) struct Epochs<'a>(pub(super) &'a PartitionLog);

impl EpochLog for Epochs<'_> {
    fn log_start(&self) -> i64 {
        self.0.log_start_offset()
    }

    fn log_end(&self) -> i64 {
        self.0.log_end_offset()
    }

    fn end_of_epoch(&self, epoch: i32) -> Option<(i32, i64)> {
        self.0.end_offset_for_epoch(epoch)
    }
}

impl Partition {
    /// Takes the role that the metadata give. If the log is being cut, the role is taken when that is done. To be
    /// called in the order in which the metadata change: no epoch tells what is late.
    pub(super) fn follow_metadata(
        &self,
        now: &chronik_meta::Partition,
        context: RoleContext,
        wakers: &mut Wakers,
    ) -> RoleChange {
        let (change, _) = self.change(wakers, |state, wakers| {
            if state.is_cutting {
                state.next = Some(Box::new(now.clone()));
                return RoleChange::None;
            }
            // It failed, on a full disk for example. A leader could append nothing, and would let consumers read
            // what is yet to be cut off.
            if now.leader == context.node && context.is_registered && !self.log.prepare_to_lead() {
                if let ReplicaRole::Follower(follower) = &mut state.role {
                    // What an earlier leader may still answer must not cut the log once this node leads.
                    follower.on_disconnected();
                }
                state.is_cutting = true;
                state.next = Some(Box::new(now.clone()));
                return RoleChange::Cuts;
            }
            self.take_role(&mut state.role, now, context, wakers)
        });
        if change != RoleChange::None {
            // Readers at the tail look again, and hear that another node leads.
            self.watchers.fire(wakers);
        }
        change
    }

    fn take_role(
        &self,
        role: &mut ReplicaRole,
        now: &chronik_meta::Partition,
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
                // Where several decisions came at once, one may have removed a replica, and another one added it
                // again. It has deleted its log in between if it heard of them one by one, so what it had flushed
                // counts no more. It can't be in sync again: only this leader could have proposed that.
                let has_skipped = now.partition_epoch > leader.partition_epoch().saturating_add(1);
                let is_in_doubt = |node: NodeId| has_skipped && !now.isr.contains(&node);
                // It refuses what comes late.
                let _ = leader.on_partition(update, context.now_ms, |share, settled| {
                    wakers.add(share.settle(code_of(settled)));
                });
                for &node in now.replicas.iter().filter(|&&node| is_in_doubt(node)) {
                    leader.on_follower_closed(node, context.now_ms);
                }
                self.keep_feeds(|feed| {
                    let follower = feed.feed.follower;
                    // Who is in doubt subscribes again.
                    let kept = now.replicas.contains(&follower) && !is_in_doubt(follower);
                    if !kept {
                        feed.feed.end_stream(self.key());
                    }
                    kept.then_some(feed.is_awaited)
                });
                self.sort_feeds(leader);
                return RoleChange::None;
            }
            ReplicaRole::Follower(follower)
                if !leads && (follower.epoch(), follower.leader()) == (epoch, leader) =>
            {
                return RoleChange::None;
            }
            // Also in an earlier epoch, or in the same one with another leader: where a follower was made the
            // voter, what the earlier voter has decided since is given up, with the epochs that it gave.
            ReplicaRole::Leader(leader) => {
                leader.fail_all(|share| wakers.add(share.settle(ErrorCode::NotLeaderOrFollower)));
                if leader.epoch() == epoch {
                    // Followers may see no change, and would wait for streams that are over.
                    self.keep_feeds(|feed| {
                        feed.feed.end_stream(self.key());
                        None
                    });
                }
            }
            ReplicaRole::Follower(_) | ReplicaRole::None => {}
        }
        self.keep_feeds(|_| None);
        // A log that began anew may begin above what was known to be committed before.
        let known = self.high_watermark().max(self.log.log_start_offset());
        let log_end = self.log.log_end_offset();
        if !leads {
            self.vain_subscriptions.store(0, Ordering::Relaxed);
            *role = ReplicaRole::Follower(Follower::new(leader, epoch, known, log_end));
            return RoleChange::Follows;
        }
        self.log.begin_epoch(epoch);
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

/// Whether `now` came after what the leader knows. Else another voter has decided it, on an earlier state of the
/// partition. The leader would ignore these in-sync replicas, and the quorum each of its proposals.
fn is_later(now: &chronik_meta::Partition, leader: &Leader<ProduceShare>) -> bool {
    let is_same =
        || leader.isr().count() == now.isr.len() && leader.isr().all(|node| now.isr.contains(&node));
    now.partition_epoch > leader.partition_epoch()
        || now.partition_epoch == leader.partition_epoch() && is_same()
}
