//! Yields leadership when this node's storage is failed, full, stalled or damaged, and in maintenance mode.

use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::NodeId;
use chronik_log::{LogDir, PartitionKey, StorageState};
use chronik_meta::{Command, Image, ReplicaFault};
use chronik_quorum::{is_cordoned, is_in_maintenance};

use super::Replicas;
use super::partition::Partition;
use super::produce_wait::Wakers;
use super::storage::partition_of;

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
    /// This node leads, and another replica is in the ISR.
    has_successor: bool,
    /// This replica is in the ISR or an eligible leader. That must end before an offline log is replaced.
    is_electable: bool,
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

        let is_possible = match partition.log.offline() {
            Some(_) => state.replicas.iter().any(|other| *other != id && state.is_electable(*other)),
            None => state.replicas.len() > 1 && !self.repairs.has_failed(key),
        };
        Some(RepairState {
            replicas: state.replicas.len(),
            is_possible,
            has_successor: state.leader == id && state.isr.len() > 1,
            is_electable: state.is_electable(id),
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
                if dir.state() == StorageState::Stalled {
                    replicas.release_waiters(dir);
                }
                if dir.manager().is_some() && !dir.is_writable() && replicas.yielding_dirs.lock().insert(at) {
                    replicas.runtime.spawn(Self::yield_dir(Arc::downgrade(&replicas), at, dir.state()));
                }
            }
        });
    }

    /// Ends all waiting for a stalled directory: by producers here, and by the leaders that its replicas follow.
    fn release_waiters(self: &Arc<Self>, dir: &LogDir) {
        let logs = dir.manager().into_iter().flat_map(|manager| manager.partitions());
        let partitions = Vec::from_iter(logs.filter_map(|log| partition_of(&log)));
        let mut wakers = Wakers::default();
        partitions.iter().for_each(|partition| partition.on_stalled(&mut wakers));
        wakers.wake_all();
        self.stop_following(&partitions);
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
                    Some(StorageState::Stalled) => "the disk is not responding",
                    Some(StorageState::Poisoned(_)) => "the disk has failed",
                    Some(StorageState::Writable) | None => {
                        yielding.remove(&at);
                        break;
                    }
                }
            };
            if at == 0
                && replicas.log.all().first().is_some_and(|first| first.state() == StorageState::Stalled)
            {
                // A new log is unusable until the first directory has recorded where it is.
                replicas.yield_partitions(&replicas.unopened_in_isr(), ReplicaFault::Offline, why).await;
            }
            let keys = replicas.led_with_others(at);
            if !keys.is_empty() {
                if replicas.log.all().len() == 1 {
                    replicas.yield_leaderships(why).await;
                } else {
                    replicas.yield_partitions(&keys, ReplicaFault::Unwritable, why).await;
                }
                has_yielded = true;
            }
            // New topics and failovers can elect this node at any time. The longer pause bounds the rate of elections
            // between nodes that are all full.
            let is_full = replicas.log.all().get(at).is_some_and(|dir| dir.state() == StorageState::Full);
            drop(replicas);
            tokio::time::sleep(if is_full { YIELD_AGAIN } else { YIELD_AGAIN / 5 }).await;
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

    /// Keeps the partition from relying on a local log that is offline or fails reads, for as long as it does.
    pub(super) fn yield_damaged(self: &Arc<Self>, key: PartitionKey) {
        let weak = Arc::downgrade(self);
        // The caller may hold the log's locks.
        self.runtime.spawn(async move {
            if !weak.upgrade().is_some_and(|replicas| replicas.yielding_logs.lock().insert(key)) {
                return;
            }
            let mut has_yielded = false;
            while let Some(replicas) = weak.upgrade() {
                let Some(partition) = replicas.still_unusable(key) else { break };
                let yields = replicas.yield_unusable(partition).await;
                has_yielded |= yields;
                drop(replicas);
                tokio::time::sleep(if yields { YIELD_AGAIN } else { YIELD_AFTER }).await;
            }
            if has_yielded && let Some(replicas) = weak.upgrade() {
                replicas.metadata.quorum().offer_to_lead().await;
            }
        });
    }

    /// Returns the partition if its log is offline or fails reads. Otherwise its task must end.
    fn still_unusable(&self, key: PartitionKey) -> Option<Arc<Partition>> {
        let mut yielding = self.yielding_logs.lock();
        let unusable = self
            .hosted(key)
            .filter(|found| found.log.offline().or_else(|| found.log.read_failure()).is_some());
        if unusable.is_none() {
            yielding.remove(&key);
        }
        unusable
    }

    /// Returns whether the metadata was changed.
    async fn yield_unusable(self: &Arc<Self>, partition: Arc<Partition>) -> bool {
        let (key, Some(repair)) = (partition.key(), self.repair_of(&partition)) else { return false };
        if partition.log.offline().is_none() {
            let why = format!("the log of partition {key} cannot be read");
            return repair.has_successor
                && self.yield_partitions(&[key], ReplicaFault::Unwritable, &why).await;
        }
        if repair.is_electable {
            self.stop_following(&[partition]);
        }
        let why = format!("the log of partition {key} is corrupt");
        repair.is_electable
            && repair.is_possible
            && self.yield_partitions(&[key], ReplicaFault::Lost, &why).await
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

    /// Returns the partitions whose ISR has this node and another, but whose log is not open.
    fn unopened_in_isr(&self) -> Vec<PartitionKey> {
        let mut keys = Vec::new();
        for topic in self.metadata.image().topics() {
            let shared = topic
                .partitions
                .iter()
                .filter(|(_, state)| state.isr.len() > 1 && state.isr.contains(&self.node.id));
            keys.extend(shared.map(|(partition, _)| PartitionKey { topic_id: topic.id, partition }));
        }
        keys.retain(|key| self.hosted(*key).is_none());
        keys
    }

    /// Takes this node out of some partitions, and returns whether the metadata has recorded that. Until an upgrade has
    /// enabled the command, it yields all of its leaderships if it leads one of these.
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
            let is_enabled = image.level() >= command.level();
            let result = match image.check_level(&command) {
                Ok(_) => self
                    .metadata
                    .commit(vec![command])
                    .await
                    .into_iter()
                    .try_for_each(|result| result.map(drop)),
                Err(error) => Err(error),
            };
            if result.is_err() && !is_enabled {
                let mut states = keys
                    .iter()
                    .filter_map(|key| image.topic_by_id(&key.topic_id)?.partitions.get(key.partition));
                if states.any(|state| state.leader == id && state.isr.len() > 1) {
                    self.yield_leaderships(why).await;
                }
                return false;
            }
            if let Err(error) = result {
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
