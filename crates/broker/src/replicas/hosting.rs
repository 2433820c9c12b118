//! Reconciles the local replicas with the metadata: opens, leads, follows or drops partitions.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_base::{ErrorCode, TopicId};
use chronik_log::{AppendError, DirChoice, LogError, PartitionKey, StorageFault};
use chronik_meta::{Image, TopicChange};
use chronik_protocol::Str;

use super::Replicas;
use super::partition::Partition;
use super::produce_wait::Wakers;
use super::role::{RoleChange, RoleContext};
use super::topics::Topic;
use crate::settings::{Dynamic, TopicSettings};
use crate::topic_names::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC, is_internal};

/// How long to wait for up-to-date metadata before removing stray logs.
const STRAY_WAIT: Duration = Duration::from_secs(3600);
/// The retry interval for partitions that failed to open.
const OPEN_RETRY: Duration = Duration::from_secs(1);
/// The retry interval for a truncation that must complete before this node leads.
const TRUNCATE_RETRY: Duration = Duration::from_secs(1);

/// Returns whether a log can be created as soon as its predecessor is gone.
fn is_deleting(error: &LogError) -> bool {
    matches!(error, LogError::Storage(StorageFault::Deleting))
}

impl Replicas {
    /// Returns the local replica of a partition.
    pub(crate) fn hosted(&self, key: PartitionKey) -> Option<Arc<Partition>> {
        self.topics.by_id(key.topic_id)?.hosted(key.partition).cloned()
    }

    /// Applies a change of the node's settings. `before` are the previous settings.
    pub(crate) fn on_settings(&self, image: &Image, before: &Dynamic) {
        self.take_settings(before);
        for topic in self.topics.all() {
            if let Some(known) = image.topic_by_id(&topic.id) {
                self.topics.set_settings(&topic.name, &self.settings_of(known));
            }
        }
    }

    /// Applies the metadata changes that lead to `image`.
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
            if let Some((index, error)) = missing.iter().find(|(_, error)| !is_deleting(error)) {
                tracing::error!(topic = %topic.name, partition = index, partitions = missing.len(), %error, "failed to open partition; retrying");
            }
            if !missing.is_empty() {
                self.open_later(change.id, missing);
            }
        }
        if internal_changed {
            self.notify_internal_topic_changed();
        }
    }

    fn notify_internal_topic_changed(&self) {
        for watcher in self.watchers() {
            watcher.internal_topic_changed();
        }
    }

    fn settings_of(&self, topic: &chronik_meta::Topic) -> Arc<TopicSettings> {
        let dynamic = self.settings.now();
        // Elections assume that leaders commit with at least as many replicas as the metadata requires.
        let agreed = self.metadata.image().min_in_sync(topic);
        TopicSettings::new(&topic.name, &topic.configs, &dynamic.settings, &dynamic.config, agreed)
    }

    /// Returns the inputs of replica roles other than the metadata.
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

    /// Retries opening partitions. A full disk may soon have space, and no metadata change would trigger the retry.
    fn open_later(self: &Arc<Self>, topic: TopicId, missing: Vec<(i32, LogError)>) {
        let replicas = Arc::downgrade(self);
        let wait =
            if missing.iter().all(|(_, error)| is_deleting(error)) { OPEN_RETRY / 20 } else { OPEN_RETRY };
        self.later(wait, move || {
            // This blocks on disk I/O.
            chronik_tasks::spawn_blocking(move || {
                let Some(replicas) = replicas.upgrade() else { return };
                let image = replicas.metadata.hold_still();
                let Some(state) = image.topic_by_id(&topic) else { return };
                let missing: Vec<i32> = missing.into_iter().map(|(index, _)| index).collect();
                replicas.host_again(&image, state, &missing);
            });
        });
    }

    /// Opens partitions without a metadata change. The caller holds the applied image still.
    pub(super) fn host_again(self: &Arc<Self>, image: &Image, topic: &chronik_meta::Topic, indexes: &[i32]) {
        let missing = self.host(image, topic, indexes);
        if is_internal(&topic.name) && missing.len() < indexes.len() {
            self.notify_internal_topic_changed();
        }
        if !missing.is_empty() {
            self.open_later(topic.id, missing);
        }
    }

    /// Reconciles the `changed` partitions of a topic with the metadata: opens, leads, follows or drops them. Returns
    /// those that failed to open, with the error.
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
        let mut opened = Vec::new();
        let (mut shared, cordoned) = (None, self.cordoned_dirs(image));
        for (index, state) in changed.iter().filter_map(|&index| Some((index, topic.partitions.get(index)?)))
        {
            let Some(place) = usize::try_from(index).ok().and_then(|index| partitions.get_mut(index)) else {
                continue;
            };
            let key = PartitionKey { topic_id: topic.id, partition: index };
            if !state.replicas.contains(&self.node.id) {
                if self.absent.remove(&key) {
                    self.forget_log(&key);
                }
                left.extend(place.take());
                continue;
            }
            if let Some(partition) = place {
                roles.push((partition.clone(), state));
                continue;
            }
            if let Some(absence) = self.log.absence(&key) {
                self.absent.note(key, absence);
                continue;
            }
            let settings = shared.clone().unwrap_or_else(|| self.settings_of(topic));
            shared = (!settings.has_jitter).then(|| settings.clone());
            let choice =
                DirChoice { preferred: self.moves.preferred.lock().remove(&key), cordoned: &cordoned };
            match self.log.create_partition(key, settings.log_options.clone(), choice) {
                Ok(log) => opened.push((log, settings, state)),
                Err(error) => missing.push((index, error)),
            }
        }
        // A log gets only one owner, so none is created for a log that must be opened again.
        let (unusable, error) = self.log.persist_new().err().unwrap_or_default();
        for (log, settings, state) in opened {
            let index = log.key().partition;
            if unusable.contains(&log.key()) {
                missing.push((index, StorageFault::Failed(error.as_str().into()).into()));
                continue;
            }
            if [OFFSETS_TOPIC, TRANSACTIONS_TOPIC].contains(&&*topic.name) {
                // Without them, groups cannot rebalance or commit, and transactions cannot end.
                log.allow_reserve();
            }
            log.check_files();
            self.lost.restore_high_watermark(&log);
            let partition = Partition::new(name.clone(), index, log, settings);
            partition.set_remote(image.remote_log(topic.id, index));
            if let Some(place) = usize::try_from(index).ok().and_then(|index| partitions.get_mut(index)) {
                *place = Some(partition.clone());
            }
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
            self.log.delete_partition(&partition.key());
        }
        wakers.wake_all();
        missing
    }

    /// Performs the follow-up work of a role change.
    fn role_changed(self: &Arc<Self>, partition: &Arc<Partition>, change: RoleChange) {
        match change {
            RoleChange::None => {}
            RoleChange::Leads => {
                self.counters.leader_elections.inc();
                self.lost.trust(partition.key());

                let is_connected = |node| self.peers.inbound_link(node).is_some();
                partition.look_for_followers(self.node.now_ms(), is_connected);
                if partition.has_unflushed() {
                    self.request_flush();
                    self.write();
                }
            }
            RoleChange::Follows => self.following.want(partition.key()),
            RoleChange::MustTruncate => self.truncate_before_leading(partition),
        }
        if change != RoleChange::None && partition.log.is_damaged() {
            // The damage may have been found before the partition was opened.
            self.yield_damaged(partition.key());
            self.repairs.want(partition.key());
        }
        if partition.is_leader() {
            self.isr.consider(partition);
            self.waits.add(partition);
        }
    }

    /// Completes a truncation, and applies any role that the metadata assigned meanwhile.
    pub(super) fn finish_truncation(self: &Arc<Self>, partition: &Arc<Partition>) {
        // Otherwise a later role could be applied first.
        let image = self.metadata.hold_still();
        let next = {
            let mut state = partition.role.lock();
            state.is_truncating = false;
            state.next.take()
        };
        if let Some(next) = next {
            let mut wakers = Wakers::default();
            let change = partition.follow_metadata(&next, self.role_context(&image), &mut wakers);
            self.role_changed(partition, change);
            wakers.wake_all();
            if is_internal(&partition.topic) {
                self.notify_internal_topic_changed();
            }
        }
    }

    /// Completes a failed truncation, or brings the log up to the remote one, before this node leads the partition.
    /// Retries until it succeeds or another node leads.
    fn truncate_before_leading(self: &Arc<Self>, partition: &Arc<Partition>) {
        let (replicas, partition) = (self.clone(), partition.clone());
        self.runtime.spawn(async move {
            let downloaded = match partition.missing_snapshot() {
                Some(snapshot) => {
                    let _turn = replicas.downloads.acquire().await;
                    Some(replicas.download_snapshot(&partition, &snapshot).await)
                }
                None => None,
            };
            let _ = chronik_tasks::spawn_blocking(move || replicas.prepare_log(&partition, downloaded)).await;
        });
    }

    fn prepare_log(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        downloaded: Option<Result<(), AppendError>>,
    ) {
        let (end, uploaded) = (partition.log_end(), partition.uploaded_end());
        let what = match downloaded {
            Some(_) => "failed to download the compacted log before becoming leader; retrying",
            None => "failed to truncate the log before becoming leader; retrying",
        };
        let done = match downloaded {
            Some(downloaded) => downloaded,
            None if end < uploaded => {
                if end > 0 {
                    tracing::warn!(topic = %partition.topic, partition = partition.index, from = end, to = uploaded, "restarting the local log at the end of the remote log");
                }
                partition.log.reset_to(uploaded)
            }
            None => partition.log.truncate_to(partition.log.log_end_offset()),
        };
        let Err(error) = done else {
            return self.finish_truncation(partition);
        };
        self.following.log_failure(self, partition, self.node.id, what, &error);
        let (weak, partition) = (Arc::downgrade(self), partition.clone());
        self.later(TRUNCATE_RETRY, move || {
            // This may block on the metadata.
            chronik_tasks::spawn_blocking(move || {
                if let Some(replicas) = weak.upgrade() {
                    replicas.finish_truncation(&partition);
                }
            });
        });
    }

    fn drop_topic(&self, id: TopicId) {
        let Some(topic) = self.topics.remove(id) else { return };
        self.absent.of_topic(id).iter().for_each(|key| self.forget_log(key));
        self.moves.preferred.lock().retain(|key, _| key.topic_id != id);
        let mut wakers = Wakers::default();
        for partition in topic.partitions() {
            self.log.delete_partition(&partition.key());
            partition.on_deleted(ErrorCode::UnknownTopicOrPartition, &mut wakers);
        }
        wakers.wake_all();
        for watcher in self.watchers() {
            watcher.topic_deleted(&topic.name);
        }
    }

    /// Removes stray logs, whose topic is gone or has no replica here because the node stopped during a deletion or
    /// missed it. First waits until the metadata is known to be up to date.
    pub(crate) async fn remove_strays(self: Arc<Self>) {
        if self.metadata.quorum().wait_ready(STRAY_WAIT).await.is_err() {
            return;
        }
        let work = chronik_tasks::spawn_blocking(move || {
            let _no_change_meanwhile = self.metadata.hold_still();
            let image = self.metadata.image();
            for key in self.log.partitions().iter().map(|log| log.key()).chain(self.log.absent()) {
                let partition =
                    image.topic_by_id(&key.topic_id).and_then(|topic| topic.partitions.get(key.partition));
                if !partition.is_some_and(|partition| partition.replicas.contains(&self.node.id)) {
                    self.forget_log(&key);
                }
            }
        });
        let _ = work.await;
    }
}
