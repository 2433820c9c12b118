//! Applies the quorum's decisions about a partition to its leader.

use chronik_base::NodeId;

use crate::leader::{AckOutcome, Leader, LeaderError, WatermarkProgress};
use crate::member::FollowerTracker;

/// An update from the quorum that changes neither the leader nor the leader epoch.
#[derive(Clone, Copy, Debug)]
pub struct PartitionUpdate<'a> {
    /// The leader epoch. The update is rejected unless it matches the leader's.
    pub leader_epoch: i32,
    /// The partition epoch. The update has no effect unless this is newer.
    pub partition_epoch: i32,
    /// All current and future replicas of the partition.
    pub replicas: &'a [NodeId],
    /// The in-sync replicas.
    pub isr: &'a [NodeId],
    /// See [`crate::LeaderStart::replication_factor`].
    pub replication_factor: usize,
}

impl<T> Leader<T> {
    /// Applies a change of the ISR or the replica set by the quorum. Proposals on the previous partition epoch become
    /// obsolete. Waits for `acks=all` fail if the ISR shrank below `min.insync.replicas`.
    ///
    /// # Errors
    /// [`LeaderError::Fenced`] for a different leader epoch: the caller must replace this leader.
    pub fn on_partition(
        &mut self,
        update: PartitionUpdate<'_>,
        now_ms: u64,
        to: impl FnMut(T, AckOutcome),
    ) -> Result<WatermarkProgress, LeaderError> {
        self.check_epoch(update.leader_epoch)?;
        if update.partition_epoch > self.partition_epoch {
            self.partition_epoch = update.partition_epoch;
            self.replication_factor = update.replication_factor;
            self.proposals.forget();
            self.followers.retain(|member| update.replicas.contains(&member.node));
            for &node in update.replicas.iter().filter(|&&node| node != self.node) {
                if !self.followers.iter().any(|member| member.node == node) {
                    self.followers.push(FollowerTracker::new(node, false, now_ms));
                }
            }
            for member in &mut self.followers {
                member.in_isr = update.isr.contains(&member.node);
                member.maybe_in_isr = false;
            }
        }
        Ok(self.settle_or_fail(now_ms, to))
    }
}
