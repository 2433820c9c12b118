//! Yields leadership when this node's storage is failed, full or corrupt, and in maintenance mode.

use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::NodeId;
use chronik_log::{LogDir, PartitionKey, StorageState};
use chronik_meta::{Command, Image, ReplicaFault};
use chronik_quorum::{is_cordoned, is_in_maintenance};

use super::Replicas;
use super::partition::Partition;

/// How long the disk must be full before leadership is yielded.
const YIELD_AFTER: Duration = Duration::from_millis(500);
/// How often a node with a full disk or a corrupt log checks whether it was elected again.
const YIELD_AGAIN: Duration = Duration::from_secs(5);
/// The maximum number of partitions per command.
const YIELDS_MAX: usize = 1_000;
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

    /// Yields the leaderships in each log directory that rejects writes, for as long as it does. A full one resumes
    /// automatically once there is space.
    pub(super) fn yield_while_unwritable(self: &Arc<Self>) {
        // The log's threads may hold the lock of a directory's state.
        let replicas = self.clone();
        self.runtime.spawn(async move {
            if matches!(replicas.storage_state(), StorageState::Poisoned(_)) {
                return replicas.hand_over().await;
            }
            for (at, dir) in replicas.log.all().iter().enumerate() {
                if dir.manager().is_some() && !dir.is_writable() && replicas.yielding_dirs.lock().insert(at) {
                    replicas.runtime.spawn(Self::yield_dir(Arc::downgrade(&replicas), at, dir.state()));
                }
            }
        });
    }

    /// Transfers all leaderships to other nodes, because this process can no longer write.
    async fn hand_over(&self) {
        if self.metadata.image().brokers().any(|other| other.id != self.node.id && !other.fenced) {
            tracing::error!(
                "storage failed; transferring leaderships to other nodes. Restart this node once the disk is healthy"
            );
            // This ignores `controlled.shutdown.enable`, since it is not a shutdown.
            self.metadata.quorum().begin_shutdown().await;
        }
    }

    async fn yield_dir(weak: Weak<Self>, at: usize, state: StorageState) {
        if state == StorageState::Full {
            tokio::time::sleep(YIELD_AFTER).await;
        }
        let mut has_yielded = false;
        while let Some(replicas) = weak.upgrade() {
            let why = {
                let mut yielding = replicas.yielding_dirs.lock();
                match replicas.log.all().get(at).map(LogDir::state) {
                    Some(StorageState::Full) => "the disk is full",
                    Some(StorageState::Poisoned(_)) => "the disk has failed",
                    Some(StorageState::Writable) | None => {
                        yielding.remove(&at);
                        break;
                    }
                }
            };
            let keys = replicas.led_with_others(at);
            if !keys.is_empty() {
                if replicas.log.all().len() == 1 {
                    replicas.yield_leaderships(why).await;
                } else {
                    replicas.yield_partitions(&keys, ReplicaFault::Unwritable, why).await;
                }
                has_yielded = true;
            }
            drop(replicas);
            tokio::time::sleep(YIELD_AGAIN).await;
        }
        if has_yielded && let Some(replicas) = weak.upgrade() {
            replicas.metadata.quorum().offer_to_lead().await;
        }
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
    /// copies it.
    pub(super) fn yield_damaged(self: &Arc<Self>, key: PartitionKey) {
        let weak = Arc::downgrade(self);
        self.runtime.spawn(async move {
            while let Some(replicas) = weak.upgrade() {
                let Some(can_leave) = replicas.can_leave_damaged(key) else { return };
                if can_leave {
                    let why = format!("the log of partition {key} is corrupt");
                    replicas.yield_partitions(&[key], ReplicaFault::Unwritable, &why).await;
                }
                drop(replicas);
                tokio::time::sleep(YIELD_AGAIN).await;
                if let Some(replicas) = weak.upgrade().filter(|_| can_leave) {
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

    /// Returns the partitions in a log directory that this node leads but cannot write to, and that another node could
    /// lead.
    fn led_with_others(&self, dir: usize) -> Vec<PartitionKey> {
        let mut keys = Vec::new();
        for topic in self.metadata.image().topics() {
            let led = topic
                .partitions
                .iter()
                .filter(|(_, state)| state.leader == self.node.id && state.isr.len() > 1);
            keys.extend(led.map(|(partition, _)| PartitionKey { topic_id: topic.id, partition }));
        }
        keys.retain(|key| match self.hosted(*key) {
            Some(hosted) => {
                self.log.dir_of(&hosted.log).is_some_and(|(at, _)| at == dir) && !self.can_write(&hosted)
            }
            // Its log could not be created.
            None => self.storage_state() != StorageState::Writable,
        });
        keys
    }

    /// Takes this node out of some partitions, and returns whether the metadata has recorded that. While other nodes are
    /// too old for the command, it yields all of its leaderships if it leads one of these.
    pub(super) async fn yield_partitions(
        &self,
        keys: &[PartitionKey],
        fault: ReplicaFault,
        why: &str,
    ) -> bool {
        let id = self.node.id;
        for some in keys.chunks(YIELDS_MAX) {
            let Some(epoch) = self.metadata.broker_epoch() else { return false };
            let partitions = some.iter().map(|key| (key.topic_id, key.partition)).collect();
            let (command, image) =
                (Command::YieldPartitions { id, epoch, fault, partitions }, self.metadata.image());
            if image.check_level(&command).is_err() {
                let mut states = keys
                    .iter()
                    .filter_map(|key| image.topic_by_id(&key.topic_id)?.partitions.get(key.partition));
                if states.any(|state| state.leader == id && state.isr.len() > 1) {
                    self.yield_leaderships(why).await;
                }
                return false;
            }
            if let Some(Err(error)) = self.metadata.commit(vec![command]).await.into_iter().next() {
                tracing::debug!(%error, "failed to yield partitions");
                return false;
            }
            tracing::warn!(
                partitions = some.len(),
                reason = why,
                "yielded partitions to their other replicas"
            );
        }
        true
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
