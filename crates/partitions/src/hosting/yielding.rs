//! Yields leadership when this node's storage is failed, full, stalled or damaged, and in maintenance mode.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::NodeId;
use chronik_base::sync::Mutex;
use chronik_log::{LogDir, PartitionKey, StorageState};
use chronik_meta::{Image, ReplicaFault};
use chronik_quorum::{is_cordoned, is_in_maintenance};

use super::absent::AbsentReplicas;
use super::repair::Repairs;
use crate::context::ReplicaContext;
use crate::delayed::wakers::Wakers;
use crate::elections::{yield_leaderships, yield_partitions};
use crate::partition::state::{Partition, partition_of};
use crate::subscriptions::Subscriptions;

/// How long the disk must be full before leadership is yielded.
const YIELD_AFTER: Duration = Duration::from_millis(500);
/// How often a node with a full disk or a corrupt log checks whether it was elected again.
const YIELD_AGAIN: Duration = Duration::from_secs(5);
/// How often a node in maintenance checks whether it was elected.
const MAINTENANCE_INTERVAL: Duration = Duration::from_millis(250);

/// The tasks that keep partitions from relying on this node while it cannot serve them.
pub(crate) struct Yielding {
    context: Arc<ReplicaContext>,
    subscriptions: Arc<Subscriptions>,
    repairs: Arc<Repairs>,
    absent: Arc<AbsentReplicas>,
    /// The log directories that have a task that yields their leaderships.
    yielding_dirs: Mutex<BTreeSet<usize>>,
    /// The same for damaged logs.
    yielding_logs: Mutex<BTreeSet<PartitionKey>>,
}

impl Yielding {
    pub(crate) fn new(
        context: &Arc<ReplicaContext>,
        subscriptions: &Arc<Subscriptions>,
        repairs: &Arc<Repairs>,
        absent: &Arc<AbsentReplicas>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            subscriptions: subscriptions.clone(),
            repairs: repairs.clone(),
            absent: absent.clone(),
            yielding_dirs: Mutex::default(),
            yielding_logs: Mutex::default(),
        })
    }

    /// Yields a damaged log while it is unusable, and queues it for repair.
    pub(crate) fn on_damage(self: &Arc<Self>, key: PartitionKey) {
        self.yield_damaged(key);
        self.repairs.enqueue(key);
    }

    /// Yields the leaderships in each log directory that rejects writes, for as long as it does. A full one resumes
    /// automatically once there is space.
    pub(crate) fn yield_while_unwritable(self: &Arc<Self>) {
        // The log's threads may hold the lock of a directory's state.
        let this = self.clone();
        self.context.runtime.spawn(async move {
            if matches!(this.context.storage.state(), StorageState::Poisoned(_)) {
                return this.hand_over().await;
            }
            for (at, dir) in this.context.storage.dirs.all().iter().enumerate() {
                if dir.state() == StorageState::Stalled {
                    this.release_waiters(dir);
                }
                if dir.manager().is_some() && !dir.is_writable() && this.yielding_dirs.lock().insert(at) {
                    this.context.runtime.spawn(Self::yield_dir(Arc::downgrade(&this), at, dir.state()));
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
        self.subscriptions.stop_following(&partitions);
    }

    /// Transfers all leaderships to other nodes, because this process can no longer write.
    async fn hand_over(&self) {
        if self
            .context
            .metadata
            .image()
            .brokers()
            .any(|other| other.id != self.context.node.id && !other.fenced)
        {
            tracing::error!(
                "storage failed; transferring leaderships to other nodes. Restart this node once the disk is healthy"
            );
            // This ignores `controlled.shutdown.enable`, since it is not a shutdown.
            self.context.metadata.quorum().begin_shutdown().await;
        }
    }

    async fn yield_dir(weak: Weak<Self>, at: usize, state: StorageState) {
        if state == StorageState::Full {
            tokio::time::sleep(YIELD_AFTER).await;
        }
        let mut has_yielded = false;
        while let Some(this) = weak.upgrade() {
            this.absent.on_health_changed();
            let why = {
                let mut yielding = this.yielding_dirs.lock();
                match this.context.storage.dirs.all().get(at).map(LogDir::state) {
                    Some(StorageState::Full) => "the disk is full",
                    Some(StorageState::Stalled) => "the disk is not responding",
                    Some(StorageState::Poisoned(_)) => "the disk has failed",
                    Some(StorageState::Writable) | None => {
                        yielding.remove(&at);
                        this.absent.on_health_changed();
                        break;
                    }
                }
            };
            has_yielded |= this.yield_once(at, why).await;
            // New topics and failovers can elect this node at any time. The longer pause bounds the rate of elections
            // between nodes that are all full.
            let is_full =
                this.context.storage.dirs.all().get(at).is_some_and(|dir| dir.state() == StorageState::Full);
            drop(this);
            tokio::time::sleep(if is_full { YIELD_AGAIN } else { YIELD_AGAIN / 5 }).await;
        }
        if has_yielded && let Some(this) = weak.upgrade() {
            this.context.metadata.quorum().offer_to_lead().await;
        }
    }

    /// Returns whether the directory had leaderships to yield.
    async fn yield_once(&self, at: usize, why: &str) -> bool {
        let (dirs, led) = (self.context.storage.dirs.all(), self.led_with_others(at));
        let unopened = async {
            if at == 0 && dirs.first().is_some_and(|first| first.state() == StorageState::Stalled) {
                // A new log is unusable until the first directory has recorded where it is.
                yield_partitions(&self.context, &self.unopened_in_isr(), ReplicaFault::Offline, why).await;
            }
        };
        let leaderships = async {
            if dirs.len() == 1 && !led.is_empty() {
                yield_leaderships(&self.context, why).await;
            } else {
                yield_partitions(&self.context, &led, ReplicaFault::Unwritable, why).await;
            }
        };
        // A commit waits until this node has applied it, which may need the same disk.
        tokio::join!(unopened, leaderships);
        !led.is_empty()
    }

    /// Applies a change of this node's `maintenance.mode` or `cordoned.log.dirs`. At startup, `before` is empty.
    pub(crate) fn follow_cordon_and_maintenance(self: &Arc<Self>, before: &Image, after: &Image) {
        let id = self.context.node.id;
        if is_in_maintenance(after, id) && !is_in_maintenance(before, id) {
            self.yield_while_in_maintenance(after.offset());
        }
        let has_ended = |holds: fn(&Image, NodeId) -> bool| holds(before, id) && !holds(after, id);
        if has_ended(is_in_maintenance) || has_ended(is_cordoned) {
            // The metadata leader then checks preferred leaders and missing replicas.
            let metadata = self.context.metadata.clone();
            self.context.runtime.spawn(async move { metadata.quorum().offer_to_lead().await });
        }
    }

    /// Yields every leadership that the node wins in maintenance mode, which elections ignore. That also keeps it
    /// available as the leader of last resort.
    fn yield_while_in_maintenance(self: &Arc<Self>, since_offset: u64) {
        let weak = Arc::downgrade(self);
        self.context.runtime.spawn(async move {
            let mut checked_offset = None;
            while let Some(this) = weak.upgrade() {
                let (id, image) = (this.context.node.id, this.context.metadata.image());
                let mut pause = MAINTENANCE_INTERVAL;
                if image.offset() >= since_offset && checked_offset != Some(image.offset()) {
                    if !is_in_maintenance(&image, id) {
                        return;
                    }
                    if can_yield(&image, id) {
                        yield_leaderships(&this.context, "the node is in maintenance mode").await;
                        // Bounds the rate of elections if leadership keeps coming back.
                        pause *= 4;
                    } else {
                        checked_offset = Some(image.offset());
                    }
                }
                drop((this, image));
                tokio::time::sleep(pause).await;
            }
        });
    }

    /// Keeps the partition from relying on a local log that is offline or fails reads, for as long as it does.
    pub(crate) fn yield_damaged(self: &Arc<Self>, key: PartitionKey) {
        let weak = Arc::downgrade(self);
        // The caller may hold the log's locks.
        self.context.runtime.spawn(async move {
            if !weak.upgrade().is_some_and(|this| this.yielding_logs.lock().insert(key)) {
                return;
            }
            let mut has_yielded = false;
            while let Some(this) = weak.upgrade() {
                let unusable = this.still_unusable(key);
                this.absent.on_health_changed();
                let Some(partition) = unusable else { break };
                let yields = this.yield_unusable(partition).await;
                has_yielded |= yields;
                drop(this);
                tokio::time::sleep(if yields { YIELD_AGAIN } else { YIELD_AFTER }).await;
            }
            if has_yielded && let Some(this) = weak.upgrade() {
                this.context.metadata.quorum().offer_to_lead().await;
            }
        });
    }

    /// Returns the partition if its log is offline or fails reads. Otherwise its task must end.
    fn still_unusable(&self, key: PartitionKey) -> Option<Arc<Partition>> {
        let mut yielding = self.yielding_logs.lock();
        let unusable = self
            .context
            .hosted(key)
            .filter(|found| found.log.offline().or_else(|| found.log.read_failure()).is_some());
        if unusable.is_none() {
            yielding.remove(&key);
        }
        unusable
    }

    /// Returns whether the metadata was changed.
    async fn yield_unusable(self: &Arc<Self>, partition: Arc<Partition>) -> bool {
        let (key, Some(repair)) = (partition.key(), self.repairs.repair_of(&partition)) else { return false };
        if partition.log.offline().is_none() {
            let why = format!("the log of partition {key} cannot be read");
            return repair.has_successor
                && yield_partitions(&self.context, &[key], ReplicaFault::Unwritable, &why).await;
        }
        if repair.is_electable {
            self.subscriptions.stop_following(&[partition]);
        }
        let why = format!("the log of partition {key} is corrupt");
        repair.is_electable
            && repair.is_possible
            && yield_partitions(&self.context, &[key], ReplicaFault::Lost, &why).await
    }

    /// Returns the partitions in a log directory that this node leads but cannot write to, and that another node could
    /// lead.
    fn led_with_others(&self, dir: usize) -> Vec<PartitionKey> {
        let mut keys = Vec::new();
        for topic in self.context.metadata.image().topics() {
            let led = topic
                .partitions
                .iter()
                .filter(|(_, state)| state.leader == self.context.node.id && state.isr.len() > 1);
            keys.extend(led.map(|(partition, _)| PartitionKey { topic_id: topic.id, partition }));
        }
        keys.retain(|key| match self.context.hosted(*key) {
            Some(hosted) => {
                self.context.storage.dirs.dir_of(&hosted.log).is_some_and(|(at, _)| at == dir)
                    && !self.context.storage.can_write(&hosted)
            }
            // Its log could not be created.
            None => self.context.storage.state() != StorageState::Writable,
        });
        keys
    }

    /// Returns the partitions whose ISR has this node and another, but whose log is not open.
    fn unopened_in_isr(&self) -> Vec<PartitionKey> {
        let mut keys = Vec::new();
        for topic in self.context.metadata.image().topics() {
            let shared = topic
                .partitions
                .iter()
                .filter(|(_, state)| state.isr.len() > 1 && state.isr.contains(&self.context.node.id));
            keys.extend(shared.map(|(partition, _)| PartitionKey { topic_id: topic.id, partition }));
        }
        keys.retain(|key| self.context.hosted(*key).is_none());
        keys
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
