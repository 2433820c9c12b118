//! Yields leadership when this node's storage is failed, full or corrupt, and in maintenance mode.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::NodeId;
use chronik_log::PartitionKey;
use chronik_meta::{Command, Image};
use chronik_quorum::{is_cordoned, is_in_maintenance};

use super::Replicas;
use super::partition::Partition;

/// How long the disk must be full before leadership is yielded.
const YIELD_AFTER: Duration = Duration::from_millis(500);
/// How often a node with a full disk or a corrupt log checks whether it was elected again.
const YIELD_AGAIN: Duration = Duration::from_secs(5);
/// How often a node in maintenance checks whether it was elected.
const MAINTENANCE_INTERVAL: Duration = Duration::from_millis(250);

/// The repair status of a corrupt log.
#[derive(Clone, Copy)]
pub(crate) struct RepairState {
    /// The partition's replication factor.
    pub(crate) replicas: usize,
    /// False while no other replica can supply the corrupt ranges, or the partition depends on the offline replica.
    pub(crate) is_possible: bool,
    is_leader: bool,
    /// This replica is in the ISR, and the ISR is large enough without it. It has to leave before an offline log is
    /// replaced.
    can_leave_isr: bool,
}

impl Replicas {
    /// Returns the repair status of a partition's log, or `None` if it is not corrupt.
    pub(crate) fn repair_of(&self, partition: &Partition) -> Option<RepairState> {
        if !partition.log.is_damaged() {
            return None;
        }
        let (key, id, image) = (partition.key(), self.node.id, self.metadata.image());
        let topic = image.topic_by_id(&key.topic_id)?;
        let state = topic.partitions.get(key.partition)?;
        let is_in_isr = state.isr.contains(&id);
        let can_leave_isr = is_in_isr && state.isr.len() > state.needed_in_sync(image.min_in_sync(topic));
        let is_possible = match partition.log.offline() {
            Some(_) => can_leave_isr || !(is_in_isr || state.eligible_leaders.contains(&id)),
            None => state.replicas.len() > 1 && !self.repairs.has_failed(key),
        };
        Some(RepairState {
            replicas: state.replicas.len(),
            is_possible,
            is_leader: state.leader == id,
            can_leave_isr,
        })
    }

    /// Transfers all leaderships to other nodes, because this one can no longer write.
    pub(super) fn hand_over(self: &Arc<Self>) {
        let replicas = self.clone();
        self.runtime.spawn(async move {
            if replicas.metadata.image().brokers().any(|other| other.id != replicas.node.id && !other.fenced)
            {
                tracing::error!("storage failed; transferring leaderships to other nodes. Restart this node once the disk is healthy");
                // This ignores `controlled.shutdown.enable`, since it is not a shutdown.
                replicas.metadata.quorum().begin_shutdown().await;
            }
        });
    }

    /// Yields this node's leaderships while the disk is full. It resumes automatically once there is space.
    pub(super) fn yield_while_full(self: &Arc<Self>) {
        let weak = Arc::downgrade(self);
        self.runtime.spawn(async move {
            tokio::time::sleep(YIELD_AFTER).await;
            let mut has_yielded = false;
            while let Some(replicas) = weak.upgrade().filter(|replicas| !replicas.storage.takes_writes()) {
                if replicas.leads_with_others() {
                    replicas.yield_leaderships("the disk is full").await;
                    has_yielded = true;
                }
                drop(replicas);
                tokio::time::sleep(YIELD_AGAIN).await;
            }
            if has_yielded && let Some(replicas) = weak.upgrade() {
                replicas.metadata.quorum().offer_to_lead().await;
            }
        });
    }

    /// Applies a change of this node's `maintenance.mode` or `cordoned.log.dirs`. At startup, `before` is empty.
    pub(crate) fn follow_cordon_and_maintenance(self: &Arc<Self>, before: &Image, after: &Image) {
        let id = self.node.id;
        if is_in_maintenance(after, id) && !is_in_maintenance(before, id) {
            self.yield_while_in_maintenance(after.offset());
        }
        let has_ended = |holds: fn(&Image, NodeId) -> bool| holds(before, id) && !holds(after, id);
        if has_ended(is_in_maintenance) || has_ended(is_cordoned) {
            // The metadata leader then checks preferred leaders and missing replicas.
            let metadata = self.metadata.clone();
            self.runtime.spawn(async move { metadata.quorum().offer_to_lead().await });
        }
    }

    /// Yields every leadership that the node wins in maintenance mode, which elections ignore. That also keeps it
    /// available as the leader of last resort.
    fn yield_while_in_maintenance(self: &Arc<Self>, since_offset: u64) {
        let weak = Arc::downgrade(self);
        self.runtime.spawn(async move {
            let mut checked_offset = None;
            while let Some(replicas) = weak.upgrade() {
                let (id, image) = (replicas.node.id, replicas.metadata.image());
                let mut pause = MAINTENANCE_INTERVAL;
                if image.offset() >= since_offset && checked_offset != Some(image.offset()) {
                    if !is_in_maintenance(&image, id) {
                        return;
                    }
                    if can_yield(&image, id) {
                        replicas.yield_leaderships("the node is in maintenance mode").await;
                        // Bounds the rate of elections if leadership keeps coming back.
                        pause *= 4;
                    } else {
                        checked_offset = Some(image.offset());
                    }
                }
                drop((replicas, image));
                tokio::time::sleep(pause).await;
            }
        });
    }

    /// Transfers leadership of a partition with a corrupt local log to an in-sync replica, from which this node then
    /// copies it. The metadata cannot yield a single leadership, so the node yields all and later regains them.
    pub(super) fn yield_damaged(self: &Arc<Self>, key: PartitionKey) {
        let weak = Arc::downgrade(self);
        self.runtime.spawn(async move {
            while let Some(replicas) = weak.upgrade() {
                // The first task to yield does so for all corrupt partitions.
                let turn = replicas.yielding.clone().lock_owned().await;
                let Some(can_leave) = replicas.can_leave_damaged(key) else { return };
                let held = can_leave.then_some(turn);
                if can_leave {
                    replicas.yield_leaderships(&format!("the log of partition {key} is corrupt")).await;
                }
                drop(replicas);
                tokio::time::sleep(YIELD_AGAIN).await;
                if let Some(replicas) = weak.upgrade().filter(|_| held.is_some()) {
                    replicas.metadata.quorum().offer_to_lead().await;
                }
            }
        });
    }

    /// Returns whether yielding would remove this node from the ISR of a corrupt partition. If it stayed, it could be
    /// elected again. Returns `None` unless it leads the partition, with an offline log and other replicas.
    fn can_leave_damaged(&self, key: PartitionKey) -> Option<bool> {
        let partition = self.hosted(key)?;
        partition.log.offline()?;
        let repair = self.repair_of(&partition)?;
        (repair.is_leader && repair.replicas > 1).then_some(repair.can_leave_isr)
    }

    /// Returns whether this node leads a partition that it cannot write to and that another node could lead.
    fn leads_with_others(&self) -> bool {
        self.metadata.image().topics().any(|topic| {
            let mut partitions = topic.partitions.iter();
            partitions.any(|(index, partition)| {
                let hosted = || self.hosted(PartitionKey { topic_id: topic.id, partition: index });
                let is_written = || hosted().is_some_and(|hosted| hosted.log.is_using_reserve());
                partition.leader == self.node.id && partition.isr.len() > 1 && !is_written()
            })
        })
    }

    async fn yield_leaderships(&self, why: &str) {
        let Some(epoch) = self.metadata.broker_epoch() else { return };
        let command = Command::YieldLeaderships { id: self.node.id, epoch };
        match self.metadata.commit(vec![command]).await.into_iter().next() {
            Some(Err(error)) => tracing::debug!(%error, "failed to yield leaderships"),
            _ => tracing::warn!(reason = why, "transferred leaderships to in-sync replicas"),
        }
    }
}

/// Returns whether `node` leads a partition that an in-sync replica outside maintenance can take over.
fn can_yield(image: &Image, node: NodeId) -> bool {
    let is_successor = |id: &NodeId| {
        image.broker(*id).is_some_and(|broker| broker.may_lead()) && !is_in_maintenance(image, *id)
    };
    let mut partitions = image.topics().flat_map(|topic| topic.partitions.iter());
    partitions.any(|(_, partition)| partition.leader == node && partition.isr.iter().any(is_successor))
}
