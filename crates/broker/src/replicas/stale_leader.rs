//! Protects a follower's committed records from a leader whose disk went back in time.
//!
//! The follower does not truncate, and takes over the leadership. If the leader has already committed other records at
//! those offsets, either log would lose some, so the follower stays out of sync until an operator decides.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_base::{LogLimiter, NodeId};
use chronik_log::PartitionKey;
use chronik_meta::{Command, PartitionChange};
use chronik_replica::{SubscriptionRefusal, SubscriptionResponse};
use tokio::sync::Notify;

use super::Replicas;
use super::eligibility::state_of;
use super::partition::Partition;
use super::produce_wait::Wakers;
use super::wire::{self, BadFrame};

/// A promotion or a recovery of the quorum, which accepts a loss as an unclean election does, raises leader epochs by
/// 10,000 or more. The discarded history may have used some of those.
const FORCED_EPOCH_GAP: i32 = 5_000;
/// Bounds the rate of attempts. Each rejected subscription causes another.
const PAUSE: Duration = Duration::from_millis(100);

/// A leader that lacks committed records.
#[derive(Clone, Copy)]
struct StaleLeader {
    node: NodeId,
    epoch: i32,
    /// The first offset that it lacks.
    offset: i64,
}

/// The stale leaders that this node has yet to replace.
#[derive(Default)]
pub(super) struct StaleLeaders {
    found: Mutex<BTreeMap<PartitionKey, StaleLeader>>,
    added: Notify,
    log_line: LogLimiter,
}

impl Replicas {
    /// Cancels the subscriptions whose responses would truncate committed records, so that those responses are ignored.
    pub(super) fn reject_stale_leader(
        self: &Arc<Self>,
        from: NodeId,
        responses: Bytes,
    ) -> Result<(), BadFrame> {
        let rejection = SubscriptionResponse::Refused(SubscriptionRefusal::NotLeader);
        let (mut later, mut wakers) = (Vec::new(), Wakers::default());
        for (key, stream, response) in wire::decode_subscribed(responses)? {
            if let SubscriptionResponse::Diverged { end_offset, .. } = response
                && let Some(partition) =
                    self.hosted(key).filter(|partition| partition.log.offline().is_none())
                && let Some(stale) = self.check_leader(&partition, from, end_offset)
                && partition.on_subscription_response(stream, rejection, &mut wakers).is_ok()
            {
                self.stale_leaders.found.lock().insert(key, stale);
                self.stale_leaders.added.notify_one();
                later.push(key);
            }
        }
        wakers.wake_all();
        self.want_later(later);
        Ok(())
    }

    /// Checks leader `node`, which has none of this replica's records from `offset` on. Returns `None` if they may be
    /// truncated: they are not committed, or an operator has accepted their loss.
    fn check_leader(&self, partition: &Partition, node: NodeId, offset: i64) -> Option<StaleLeader> {
        let (key, log, epoch) = (partition.key(), &partition.log, partition.leader_epoch());
        let is_committed = self.lost.committed(log) > offset.max(log.log_start_offset());
        let is_same_history = !self.lost.is_suspect(key)
            && (0..FORCED_EPOCH_GAP).contains(&epoch.saturating_sub(log.latest_epoch()?));
        // The metadata counts unclean elections only for the whole cluster. One ends every other replica's eligibility.
        let image = self.metadata.image();
        let is_clean = state_of(&image, key)?.is_electable(self.node.id)
            || image.tally().unclean == self.lost.unclean_elections(key);
        (is_committed && is_same_history && is_clean).then_some(StaleLeader { node, epoch, offset })
    }

    /// Runs until the node stops.
    pub(super) async fn keep_replacing_stale_leaders(self: Arc<Self>) {
        let work = async {
            loop {
                self.stale_leaders.added.notified().await;
                self.replace_stale_leaders().await;
                tokio::time::sleep(PAUSE).await;
            }
        };
        tokio::select! {
            () = work => {}
            () = self.node.closing() => {}
        }
    }

    async fn replace_stale_leaders(&self) {
        let (id, image) = (self.node.id, self.metadata.image());
        let found = std::mem::take(&mut *self.stale_leaders.found.lock());
        if !image.broker(id).is_some_and(|broker| broker.may_lead()) {
            return;
        }
        let positions = self.positions(found.iter().map(|(key, leader)| (*key, leader.node)).collect()).await;
        let mut elections = Vec::new();
        for (key, leader) in found {
            let Some((state, partition)) = state_of(&image, key).zip(self.hosted(key)) else { continue };
            if (state.leader, state.leader_epoch) != (leader.node, leader.epoch) {
                continue;
            }
            if positions.get(&(key, leader.node)).is_some_and(|position| position.committed <= leader.offset)
            {
                let change = PartitionChange::sole_leader(key.topic_id, key.partition, state, id);
                elections.push(Command::ChangePartition(change));
            } else if let Some(suppressed) = self.stale_leaders.log_line.allow(self.node.now_ms()) {
                tracing::error!(topic = %partition.topic, partition = key.partition, leader = leader.node, offset = leader.offset, suppressed, "the leader lacks committed records, and may have committed others; this replica keeps its log and stays out of sync (docs/guides/backup-and-restore.md#conflicting-logs)");
            }
        }
        let partitions = self.commit_elections(elections).await;
        if partitions > 0 {
            tracing::warn!(partitions, "took over from leaders that lack committed records");
        }
    }
}
