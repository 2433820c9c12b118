//! Giving up leaderships where this node's storage has failed, is full, or is damaged, and in maintenance mode.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::NodeId;
use chronik_log::PartitionKey;
use chronik_meta::{Command, Image};
use chronik_quorum::{is_cordoned, is_in_maintenance};

use super::Replicas;
use super::partition::Partition;

/// A disk that is full for so long has others lead.
const YIELD_AFTER: Duration = Duration::from_millis(500);
/// How often a node with a full disk or a damaged log looks whether it leads again.
const YIELD_AGAIN: Duration = Duration::from_secs(5);
/// How often a node in maintenance checks whether it was elected.
const MAINTENANCE_INTERVAL: Duration = Duration::from_millis(250);

/// How the repair of a damaged log stands.
#[derive(Clone, Copy)]
pub(crate) struct Repair {
    /// The partition's replication factor.
    pub(crate) replicas: usize,
    /// False while no other replica can supply the damaged ranges, or the partition depends on the offline replica.
    pub(crate) is_possible: bool,
    is_leader: bool,
    /// This replica is in the ISR, and the ISR is large enough without it. It has to leave before an offline log is
    /// replaced.
    can_leave_isr: bool,
}

impl Replicas {
    /// How the repair of a partition's log stands. `None` unless it is damaged.
    pub(crate) fn repair_of(&self, partition: &Partition) -> Option<Repair> {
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
        Some(Repair {
            replicas: state.replicas.len(),
            is_possible,
            is_leader: state.leader == id,
            can_leave_isr,
        })
    }

    /// Hands all leaderships to other nodes, because this one can't write any more.
    pub(super) fn hand_over(self: &Arc<Self>) {
        let replicas = self.clone();
        self.runtime.spawn(async move {
            if replicas.metadata.image().brokers().any(|other| other.id != replicas.node.id && !other.fenced)
            {
                tracing::error!(
                    "its storage failed: its leaderships go to other nodes; restart it once the disk is well"
                );
                // Also where `controlled.shutdown.enable` is off: this is no shutdown.
                replicas.metadata.quorum().begin_shutdown().await;
            }
        });
    }

    /// While the disk is full, other nodes lead this node's partitions. Once there is space, it takes its
    /// part again by itself.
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

    /// Acts on a change of this node's `maintenance.mode` or `cordoned.log.dirs`. At the start, `before` is empty.
    pub(crate) fn follow_cordon_and_maintenance(self: &Arc<Self>, before: &Image, after: &Image) {
        let id = self.node.id;
        if is_in_maintenance(after, id) && !is_in_maintenance(before, id) {
            self.yield_while_in_maintenance(after.offset());
        }
        let has_ended = |holds: fn(&Image, NodeId) -> bool| holds(before, id) && !holds(after, id);
        if has_ended(is_in_maintenance) || has_ended(is_cordoned) {
            // The metadata leader then looks at preferred leaders and missing replicas.
            let metadata = self.metadata.clone();
            self.runtime.spawn(async move { metadata.quorum().offer_to_lead().await });
        }
    }

    /// Elections know nothing of maintenance, so the node yields whatever it wins. That also keeps it available as
    /// the leader of last resort.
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
                        replicas.yield_leaderships("the node is in maintenance").await;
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

    /// Has an in-sync replica lead a partition whose log is damaged here. This node copies it from there then.
    /// The metadata know no way to give up one leadership, so it gives up all, and gets them back.
    pub(super) fn yield_damaged(self: &Arc<Self>, key: PartitionKey) {
        let weak = Arc::downgrade(self);
        self.runtime.spawn(async move {
            while let Some(replicas) = weak.upgrade() {
                // The first one to yield does it for all damaged partitions.
                let turn = replicas.yielding.clone().lock_owned().await;
                let Some(can_leave) = replicas.can_leave_damaged(key) else { return };
                let held = can_leave.then_some(turn);
                if can_leave {
                    replicas.yield_leaderships(&format!("the log of partition {key} is damaged")).await;
                }
                drop(replicas);
                tokio::time::sleep(YIELD_AGAIN).await;
                if let Some(replicas) = weak.upgrade().filter(|_| held.is_some()) {
                    replicas.metadata.quorum().offer_to_lead().await;
                }
            }
        });
    }

    /// Whether this node would leave the ISR of a damaged partition by yielding. If it stayed, it could be elected
    /// again. `None` unless it leads the partition, with an offline log and other replicas.
    fn can_leave_damaged(&self, key: PartitionKey) -> Option<bool> {
        let partition = self.hosted(key)?;
        partition.log.offline()?;
        let repair = self.repair_of(&partition)?;
        (repair.is_leader && repair.replicas > 1).then_some(repair.can_leave_isr)
    }

    /// Whether this node leads anything that it can't write to, and that another one could lead.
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
            Some(Err(error)) => tracing::debug!("leaderships are not given up: {error}"),
            _ => tracing::warn!("{why}: other nodes lead what they are in sync with"),
        }
    }
}

/// Whether `node` leads a partition that an in-sync replica outside maintenance can take over.
fn can_yield(image: &Image, node: NodeId) -> bool {
    let is_successor = |id: &NodeId| {
        image.broker(*id).is_some_and(|broker| broker.may_lead()) && !is_in_maintenance(image, *id)
    };
    let mut partitions = image.topics().flat_map(|topic| topic.partitions.iter());
    partitions.any(|(_, partition)| partition.leader == node && partition.isr.iter().any(is_successor))
}
