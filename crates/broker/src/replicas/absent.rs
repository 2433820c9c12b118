//! Replicas whose log directory is offline or lost. They are not opened, and the metadata must not rely on them.
//!
//! An offline replica gives up leadership and the ISR as if its broker were fenced, whenever it is elected. A lost one
//! is created again, empty, but only once the metadata has recorded the loss: it could otherwise lead, and make the other
//! replicas truncate their logs.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::TopicId;
use chronik_base::sync::Mutex;
use chronik_log::{Absence, LogDir, PartitionKey, StorageState};
use chronik_meta::ReplicaFault;
use tokio::sync::Notify;

use super::Replicas;

/// The backoff while the metadata cannot be changed.
const RETRY: Duration = Duration::from_millis(250);
/// How often a node with several log directories checks whether one has failed.
const FAILURE_CHECK: Duration = Duration::from_secs(1);

/// The replicas that the metadata assigns to this node, and that have no log.
#[derive(Default)]
pub(super) struct AbsentReplicas {
    replicas: Mutex<BTreeMap<PartitionKey, Absence>>,
    changed: Arc<Notify>,
}

impl AbsentReplicas {
    /// Adds a replica, or notes that its metadata has changed.
    pub(super) fn note(&self, key: PartitionKey, absence: Absence) {
        self.replicas.lock().insert(key, absence);
        self.changed.notify_one();
    }

    /// Returns whether the replica was absent.
    pub(super) fn remove(&self, key: &PartitionKey) -> bool {
        self.replicas.lock().remove(key).is_some()
    }

    pub(super) fn of_topic(&self, topic: TopicId) -> Vec<PartitionKey> {
        let key = |partition| PartitionKey { topic_id: topic, partition };
        self.replicas.lock().range(key(0)..=key(i32::MAX)).map(|(key, _)| *key).collect()
    }

    /// Keeps the metadata from relying on absent replicas. Runs as long as the replicas exist.
    pub(super) async fn run(replicas: Weak<Replicas>) {
        while let Some(strong) = replicas.upgrade() {
            let is_done =
                strong.list_offline().await & strong.yield_offline().await & strong.recreate_lost().await;
            let changed = strong.absent.changed.clone();
            let has_several_dirs = strong.log.all().len() > 1;
            drop(strong);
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
}

impl Replicas {
    /// Returns the number of replicas whose log directory is offline or lost.
    pub(crate) fn absent_count(&self) -> usize {
        self.absent.replicas.lock().len()
    }

    pub(crate) fn absent_keys(&self, wanted: Absence) -> Vec<PartitionKey> {
        let all = self.absent.replicas.lock();
        all.iter().filter(|(_, absence)| **absence == wanted).map(|(key, _)| *key).collect()
    }

    /// Lists the replicas in missing and failed directories in the metadata. Returns false if it must be retried.
    async fn list_offline(&self) -> bool {
        let mut keys = self.absent_keys(Absence::Offline);
        let has_failed = |dir: &LogDir| matches!(dir.state(), StorageState::Poisoned(_));
        if self.log.all().iter().any(has_failed) {
            for topic in self.topics.all() {
                let failed = topic
                    .partitions()
                    .filter(|one| self.log.dir_of(&one.log).is_some_and(|(_, dir)| has_failed(dir)));
                keys.extend(failed.map(|partition| partition.key()));
            }
        }
        let image = self.metadata.image();
        let own = image.broker(self.node.id).filter(|broker| broker.incarnation == self.node.incarnation);
        let Some(broker) = own else { return keys.is_empty() };
        let offline = keys.iter().map(|key| (key.topic_id, key.partition)).collect();
        let Some(command) = broker.list_offline(&offline) else { return true };
        self.metadata.commit(vec![command]).await.iter().all(Result::is_ok)
    }

    /// Returns false if it must be retried.
    async fn yield_offline(&self) -> bool {
        let (id, image) = (self.node.id, self.metadata.image());
        let mut keys = self.absent_keys(Absence::Offline);
        keys.retain(|key| {
            let state =
                image.topic_by_id(&key.topic_id).and_then(|topic| topic.partitions.get(key.partition));
            state.is_some_and(|state| state.leader != -1 && state.isr.contains(&id))
        });
        self.yield_partitions(&keys, ReplicaFault::Offline, "their log directory is offline").await
    }

    /// Returns false if it must be retried.
    async fn recreate_lost(self: &Arc<Self>) -> bool {
        let keys = self.absent_keys(Absence::Lost);
        if keys.is_empty() {
            return true;
        }
        if !self.yield_partitions(&keys, ReplicaFault::Lost, "their logs are lost").await {
            return false;
        }
        let replicas = self.clone();
        let recreate = move || {
            let image = replicas.metadata.hold_still();
            for of_topic in keys.chunk_by(|a, b| a.topic_id == b.topic_id) {
                let mut indexes = Vec::new();
                for key in of_topic.iter().filter(|key| replicas.absent.remove(key)) {
                    replicas.forget_log(key);
                    indexes.push(key.partition);
                }
                if let Some(topic) = of_topic.first().and_then(|key| image.topic_by_id(&key.topic_id)) {
                    tracing::warn!(topic = %topic.name, partitions = ?indexes, "recreating lost replicas, empty; they copy their leaders. A partition without another replica has no leader until an unclean election");
                    replicas.host_again(&image, topic, &indexes);
                }
            }
        };
        let _ = chronik_tasks::spawn_blocking(recreate).await;
        // This elects the new replicas where `unclean.leader.election.enable` allows it.
        self.metadata.quorum().offer_to_lead().await;
        true
    }

    /// Deletes the log of a replica that is not open, or the record of where it was.
    pub(super) fn forget_log(&self, key: &PartitionKey) {
        self.absent.remove(key);
        self.lost.on_emptied(*key);
        self.log.delete_partition(key);
    }
}
