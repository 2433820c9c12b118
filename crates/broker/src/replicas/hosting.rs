//! Brings the replicas in line with the metadata: partitions are opened, led, followed or dropped as it says.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_base::{ErrorCode, TopicId};
use chronik_log::{LogError, PartitionKey};
use chronik_meta::{Image, TopicChange};
use chronik_protocol::Str;

use super::Replicas;
use super::partition::Partition;
use super::produce_wait::Wakers;
use super::role::{RoleChange, RoleContext};
use super::topics::Topic;
use crate::settings::{Dynamic, TopicSettings};
use crate::topic_names::{OFFSETS_TOPIC, is_internal};
use crate::util::sync::Hold;

/// How long to wait for metadata that are known to be up to date, before logs without a topic are removed.
const STRAY_WAIT: Duration = Duration::from_secs(3600);
/// Partitions that could not be opened are tried again after so long.
const OPEN_AGAIN: Duration = Duration::from_secs(1);
/// A log that could not be cut before its partition is led is tried again after so long.
const CUT_AGAIN: Duration = Duration::from_secs(1);

impl Replicas {
    /// The replica that this node has of a partition.
    pub(crate) fn hosted(&self, key: PartitionKey) -> Option<Arc<Partition>> {
        self.topics.by_id(key.topic_id)?.hosted(key.partition).cloned()
    }

    /// The node's settings were altered; `before` are those that were in force.
    pub(crate) fn on_settings(&self, image: &Image, before: &Dynamic) {
        self.take_settings(before);
        for topic in self.topics.all() {
            if let Some(known) = image.topic_by_id(&topic.id) {
                self.topics.set_settings(&topic.name, &self.settings_of(known));
            }
        }
    }

    /// The metadata changed from what the replicas follow to `image`.
    pub(crate) fn follow(self: &Arc<Self>, image: &Image, changes: &[TopicChange]) {
        let everything;
        let changes = if self.awaits_registration.load(Ordering::Acquire) {
            if !self.role_context(image).is_registered {
                return;
            }
            self.awaits_registration.store(false, Ordering::Release);
            everything = Image::changed_partitions(&Image::default(), image);
            &everything
        } else {
            changes
        };
        let mut internal_changed = false;
        for change in changes {
            internal_changed |=
                change.before.iter().chain(&change.after).any(|topic| is_internal(&topic.name));
            let Some(topic) = &change.after else {
                self.drop_topic(change.id);
                continue;
            };
            self.counters.isr_changed(self.node.id, change);
            if change.configs_changed() {
                self.topics.set_settings(&topic.name, &self.settings_of(topic));
            }
            let missing = self.host(image, topic, &change.partitions);
            if let Some((index, error)) = missing.first() {
                tracing::error!(topic = %topic.name, partition = index, partitions = missing.len(), "can't be opened, which is tried again: {error}");
                self.open_later(change.id, missing);
            }
        }
        if internal_changed {
            self.tell_internal_topic_changed();
        }
    }

    fn tell_internal_topic_changed(&self) {
        for watcher in self.watchers() {
            watcher.internal_topic_changed();
        }
    }

    fn settings_of(&self, topic: &chronik_meta::Topic) -> Arc<TopicSettings> {
        let dynamic = self.settings.now();
        // Elections assume that leaders commit with no fewer replicas than the metadata ask for.
        let agreed = self.metadata.image().min_in_sync(topic);
        TopicSettings::new(&topic.configs, &dynamic.settings, &dynamic.config, agreed)
    }

    /// What roles depend on beside the metadata.
    fn role_context(&self, image: &Image) -> RoleContext {
        RoleContext {
            node: self.node.id,
            is_registered: image
                .broker(self.node.id)
                .is_some_and(|broker| broker.incarnation == self.node.incarnation),
            lag_time_max_ms: self.settings.now().config.replica_lag_time_max_ms,
            now_ms: self.node.now_ms(),
        }
    }

    /// Tries again to open partitions. A full disk may have space soon, and no change of the metadata would
    /// trigger it.
    fn open_later(self: &Arc<Self>, topic: TopicId, missing: Vec<(i32, LogError)>) {
        let replicas = Arc::downgrade(self);
        self.later(OPEN_AGAIN, move || {
            // It waits for the disk.
            tokio::task::spawn_blocking(move || {
                let Some(replicas) = replicas.upgrade() else { return };
                let image = replicas.metadata.hold_still();
                let Some(state) = image.topic_by_id(&topic) else { return };
                let missing: Vec<i32> = missing.into_iter().map(|(index, _)| index).collect();
                let still = replicas.host(&image, state, &missing);
                if is_internal(&state.name) && still.len() < missing.len() {
                    replicas.tell_internal_topic_changed();
                }
                if !still.is_empty() {
                    replicas.open_later(topic, still);
                }
            });
        });
    }

    /// Brings the `changed` partitions of a topic in line with the metadata: opens, leads, follows or drops
    /// them. Gives those that can't be opened, with the error.
    fn host(
        self: &Arc<Self>,
        image: &Image,
        topic: &chronik_meta::Topic,
        changed: &[i32],
    ) -> Vec<(i32, LogError)> {
        let known = self.topics.by_id(topic.id);
        let name = known.as_ref().map_or_else(|| Str::from(&*topic.name), |known| known.name.clone());
        let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        let mut partitions: Vec<Option<Arc<Partition>>> =
            (0..count).map(|index| known.as_ref().and_then(|known| known.hosted(index)).cloned()).collect();
        let (mut roles, mut left, mut missing) = (Vec::new(), Vec::new(), Vec::new());
        let mut shared = None;
        for (index, state) in changed.iter().filter_map(|&index| Some((index, topic.partitions.get(index)?)))
        {
            let Some(place) = usize::try_from(index).ok().and_then(|index| partitions.get_mut(index)) else {
                continue;
            };
            if !state.replicas.contains(&self.node.id) {
                left.extend(place.take());
                continue;
            }
            let partition = match place {
                Some(partition) => partition.clone(),
                None => {
                    let settings = shared.clone().unwrap_or_else(|| self.settings_of(topic));
                    shared = (!settings.has_jitter).then(|| settings.clone());
                    let key = PartitionKey { topic_id: topic.id, partition: index };
                    let log = match self.log.create_partition(key, settings.log_options.clone()) {
                        Ok(log) => log,
                        Err(error) => {
                            missing.push((index, error));
                            continue;
                        }
                    };
                    if &*topic.name == OFFSETS_TOPIC {
                        // Groups can't rebalance or commit without it.
                        log.allow_reserve();
                    }
                    self.lost.restore_high_watermark(&log);
                    let partition = Partition::new(name.clone(), index, log, settings);
                    *place = Some(partition.clone());
                    partition
                }
            };
            roles.push((partition, state));
        }
        self.topics.put(Topic::new(name, topic.id, partitions));
        let context = self.role_context(image);
        let mut wakers = Wakers::default();
        for (partition, state) in roles {
            let change = partition.follow_metadata(state, context, &mut wakers);
            self.role_changed(&partition, change);
        }
        for partition in left {
            partition.on_deleted(ErrorCode::NotLeaderOrFollower, &mut wakers);
            if let Err(error) = self.log.delete_partition(&partition.key()) {
                tracing::error!(topic = %partition.topic, partition = partition.index, "its space is not given back: {error}");
            }
        }
        wakers.wake_all();
        missing
    }

    /// Does what a new role asks for.
    fn role_changed(self: &Arc<Self>, partition: &Arc<Partition>, change: RoleChange) {
        match change {
            RoleChange::None => {}
            RoleChange::Leads => {
                self.counters.leader_elections.inc();
                self.lost.trust(partition.key());
                if partition.log.offline().is_some() {
                    self.yield_damaged(partition.key());
                }
                let is_connected = |node| self.peers.inbound_link(node).is_some();
                partition.look_for_followers(self.node.now_ms(), is_connected);
                if partition.has_unflushed() {
                    self.log.request_flush();
                    self.log.kick();
                }
            }
            RoleChange::Follows => self.following.want(partition.key()),
            RoleChange::Cuts => self.cut_before_leading(partition),
        }
        if partition.is_leader() {
            self.isr.consider(partition);
            self.waits.add(partition);
        }
    }

    /// A log was cut to where it agrees with its leader's: the role that the metadata gave meanwhile is taken
    /// now.
    pub(super) fn end_cut(self: &Arc<Self>, partition: &Arc<Partition>) {
        // Else a later role could come first.
        let image = self.metadata.hold_still();
        let next = {
            let mut state = partition.role.hold();
            state.is_cutting = false;
            state.next.take()
        };
        if let Some(next) = next {
            let mut wakers = Wakers::default();
            let change = partition.follow_metadata(&next, self.role_context(&image), &mut wakers);
            self.role_changed(partition, change);
            wakers.wake_all();
            if is_internal(&partition.topic) {
                self.tell_internal_topic_changed();
            }
        }
    }

    /// Ends a cut that failed; then this node leads the partition. Where it fails again, this is repeated until it
    /// succeeds, or another node leads.
    fn cut_before_leading(self: &Arc<Self>, partition: &Arc<Partition>) {
        let (replicas, partition) = (self.clone(), partition.clone());
        self.runtime.spawn_blocking(move || {
            let Err(error) = partition.log.truncate_to(partition.log.log_end_offset()) else {
                return replicas.end_cut(&partition);
            };
            let what = "it can't be led before its log is cut, which is tried again";
            replicas.following.tell(&replicas, &partition, replicas.node.id, what, &error);
            let weak = Arc::downgrade(&replicas);
            replicas.later(CUT_AGAIN, move || {
                // It may wait for the metadata.
                tokio::task::spawn_blocking(move || {
                    if let Some(replicas) = weak.upgrade() {
                        replicas.end_cut(&partition);
                    }
                });
            });
        });
    }

    fn drop_topic(&self, id: TopicId) {
        let Some(topic) = self.topics.remove(id) else { return };
        let mut wakers = Wakers::default();
        for partition in topic.partitions() {
            if let Err(error) = self.log.delete_partition(&partition.key()) {
                tracing::error!(topic = %topic.name, partition = partition.index, "its space is not given back: {error}");
            }
            partition.on_deleted(ErrorCode::UnknownTopicOrPartition, &mut wakers);
        }
        wakers.wake_all();
        for watcher in self.watchers() {
            watcher.topic_deleted(&topic.name);
        }
    }

    /// Removes logs without a topic, or whose topic has no replica here: the node ended in the middle of a
    /// deletion, or was away. It waits until the metadata are known to be up to date.
    pub(crate) async fn remove_strays(self: Arc<Self>) {
        if self.metadata.quorum().wait_ready(STRAY_WAIT).await.is_err() {
            return;
        }
        let work = tokio::task::spawn_blocking(move || {
            let _no_change_meanwhile = self.metadata.hold_still();
            let image = self.metadata.image();
            for log in self.log.partitions() {
                let key = log.key();
                let partition =
                    image.topic_by_id(&key.topic_id).and_then(|topic| topic.partitions.get(key.partition));
                if !partition.is_some_and(|partition| partition.replicas.contains(&self.node.id))
                    && let Err(error) = self.log.delete_partition(&key)
                {
                    tracing::error!(%key, "a log that nobody has any more can't be removed: {error}");
                }
            }
        });
        let _ = work.await;
    }
}
