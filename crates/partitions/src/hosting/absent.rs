//! Replicas whose log directory is offline or lost. They are not opened, and the metadata must not rely on them.
//!
//! An offline replica gives up leadership and the ISR as if its broker were fenced, whenever it is elected. A lost one
//! is created again, empty, but only once the metadata has recorded the loss: it could otherwise lead, and make the other
//! replicas truncate their logs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::TopicId;
use chronik_base::sync::Mutex;
use chronik_log::{Absence, LogDir, PartitionKey, StorageState};
use chronik_meta::{Image, ReplicaFault};
use tokio::sync::Notify;

use crate::context::{ReplicaContext, state_of};
use crate::elections::yield_partitions;
use crate::recovery::lost::LostRecords;

/// The backoff while the metadata cannot be changed.
const RETRY: Duration = Duration::from_millis(250);
/// How often a node with several log directories checks whether one has failed.
const FAILURE_CHECK: Duration = Duration::from_secs(1);

/// The replicas that the metadata assigns to this node, and that have no log.
pub(crate) struct AbsentReplicas {
    context: Arc<ReplicaContext>,
    lost: Arc<LostRecords>,
    replicas: Mutex<BTreeMap<PartitionKey, Absence>>,
    /// Whether a disk or a log has ever been unusable. Until then, no replica needs to be inspected.
    has_faults: AtomicBool,
    changed: Arc<Notify>,
}

impl AbsentReplicas {
    pub(crate) fn new(context: &Arc<ReplicaContext>, lost: &Arc<LostRecords>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            lost: lost.clone(),
            replicas: Mutex::default(),
            has_faults: AtomicBool::new(false),
            changed: Arc::default(),
        })
    }

    /// Adds a replica, or notes that its metadata has changed.
    pub(crate) fn note(&self, key: PartitionKey, absence: Absence) {
        self.replicas.lock().insert(key, absence);
        self.changed.notify_one();
    }

    /// Notes that a disk or a log has become unusable, or usable again.
    pub(crate) fn on_health_changed(&self) {
        self.has_faults.store(true, Ordering::Release);
        self.changed.notify_one();
    }

    /// Returns whether the replica was absent.
    pub(crate) fn remove(&self, key: &PartitionKey) -> bool {
        self.replicas.lock().remove(key).is_some()
    }

    pub(crate) fn of_topic(&self, topic: TopicId) -> Vec<PartitionKey> {
        let key = |partition| PartitionKey { topic_id: topic, partition };
        self.replicas.lock().range(key(0)..=key(i32::MAX)).map(|(key, _)| *key).collect()
    }

    /// Keeps the metadata from relying on absent replicas. Runs as long as the replicas exist. `reopen` opens the
    /// partitions of a topic whose loss is recorded.
    pub(crate) async fn run(
        weak: Weak<Self>,
        reopen: impl Fn(&Image, &chronik_meta::Topic, &[i32]) + Clone + Send + 'static,
    ) {
        while let Some(this) = weak.upgrade() {
            let is_done = this.list_replicas().await
                & this.yield_offline().await
                & this.recreate_lost(reopen.clone()).await;
            let changed = this.changed.clone();
            let has_several_dirs = this.context.storage.dirs.all().len() > 1;
            drop(this);
            // Also bounds the rate of elections between offline replicas.
            tokio::time::sleep(RETRY).await;
            if is_done {
                tokio::select! {
                    () = changed.notified() => {}
                    () = tokio::time::sleep(FAILURE_CHECK), if has_several_dirs => {}
                }
            }
        }
    }

    /// Returns the number of replicas whose log directory is offline or lost.
    pub(crate) fn absent_count(&self) -> usize {
        self.replicas.lock().len()
    }

    pub(crate) fn absent_keys(&self, wanted: Absence) -> Vec<PartitionKey> {
        let all = self.replicas.lock();
        all.iter().filter(|(_, absence)| **absence == wanted).map(|(key, _)| *key).collect()
    }

    /// Returns the replicas that another one should relieve of the leadership.
    fn unhealthy(&self) -> BTreeSet<(TopicId, i32)> {
        let (storage, image, mut unhealthy) =
            (&self.context.storage, self.context.metadata.image(), BTreeSet::new());
        for partition in self.context.topics.all().iter().flat_map(|topic| topic.partitions()) {
            let is_shared =
                || state_of(&image, partition.key()).is_some_and(|state| state.replicas.len() > 1);
            if (partition.log.read_failure().is_some() || !storage.can_write(partition)) && is_shared() {
                unhealthy.insert((partition.key().topic_id, partition.index));
            }
        }
        unhealthy
    }

    /// Lists the offline and the unhealthy replicas in the metadata. Returns false if it must be retried.
    async fn list_replicas(&self) -> bool {
        let mut keys = self.absent_keys(Absence::Offline);
        let has_failed = |dir: &LogDir| matches!(dir.state(), StorageState::Poisoned(_));
        if self.context.storage.dirs.all().iter().any(has_failed) {
            for topic in self.context.topics.all() {
                let failed = topic.partitions().filter(|one| {
                    self.context.storage.dirs.dir_of(&one.log).is_some_and(|(_, dir)| has_failed(dir))
                });
                keys.extend(failed.map(|partition| partition.key()));
            }
        }
        let image = self.context.metadata.image();
        let own = image
            .broker(self.context.node.id)
            .filter(|broker| broker.incarnation == self.context.node.incarnation);
        let unhealthy =
            if self.has_faults.load(Ordering::Acquire) { self.unhealthy() } else { BTreeSet::new() };
        let Some(broker) = own else { return keys.is_empty() && unhealthy.is_empty() };
        let offline = keys.iter().map(|key| (key.topic_id, key.partition)).collect();
        let Some(command) = broker.list_replicas(&offline, &unhealthy) else { return true };
        self.context.metadata.commit(vec![command]).await.iter().all(Result::is_ok)
    }

    /// Returns false if it must be retried.
    async fn yield_offline(&self) -> bool {
        let (id, image) = (self.context.node.id, self.context.metadata.image());
        let mut keys = self.absent_keys(Absence::Offline);
        keys.retain(|key| {
            let state =
                image.topic_by_id(&key.topic_id).and_then(|topic| topic.partitions.get(key.partition));
            state.is_some_and(|state| state.leader != -1 && state.isr.contains(&id))
        });
        yield_partitions(&self.context, &keys, ReplicaFault::Offline, "their log directory is offline").await
    }

    /// Returns false if it must be retried.
    async fn recreate_lost(
        self: &Arc<Self>,
        reopen: impl Fn(&Image, &chronik_meta::Topic, &[i32]) + Clone + Send + 'static,
    ) -> bool {
        let keys = self.absent_keys(Absence::Lost);
        if keys.is_empty() {
            return true;
        }
        if !yield_partitions(&self.context, &keys, ReplicaFault::Lost, "their logs are lost").await {
            return false;
        }
        let this = self.clone();
        let recreate = move || {
            let image = this.context.metadata.lock_applied_image();
            for of_topic in keys.chunk_by(|a, b| a.topic_id == b.topic_id) {
                let mut indexes = Vec::new();
                for key in of_topic.iter().filter(|key| this.remove(key)) {
                    this.forget_log(key);
                    indexes.push(key.partition);
                }
                if let Some(topic) = of_topic.first().and_then(|key| image.topic_by_id(&key.topic_id)) {
                    tracing::warn!(topic = %topic.name, partitions = ?indexes, "recreating lost replicas, empty; they copy their leaders. A partition without another replica has no leader until an unclean election");
                    reopen(&image, topic, &indexes);
                }
            }
        };
        let _ = chronik_tasks::spawn_blocking(recreate).await;
        // This elects the new replicas where `unclean.leader.election.enable` allows it.
        self.context.metadata.quorum().offer_to_lead().await;
        true
    }

    /// Deletes the log of a replica that is not open, or the record of where it was.
    pub(crate) fn forget_log(&self, key: &PartitionKey) {
        self.remove(key);
        self.lost.on_emptied(*key);
        self.context.storage.dirs.delete_partition(key);
    }
}
