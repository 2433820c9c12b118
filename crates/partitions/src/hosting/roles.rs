//! Completes role changes: prepares a new leader's log, and notifies the other components.

use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::sync::RwLock;
use chronik_context::topic_names::is_internal;
use chronik_log::AppendError;
use chronik_meta::Image;

use super::download::Downloads;
use super::upload_check::{ReplacedRecords, UploadCheck};
use super::yielding::Yielding;
use crate::context::ReplicaContext;
use crate::delayed::wakers::Wakers;
use crate::leader::isr::IsrChanges;
use crate::leader::timeouts::TimeoutSweeper;
use crate::partition::link::LinkStage;
use crate::partition::state::Partition;
use crate::partition::transitions::{RoleChange, RoleContext};
use crate::recovery::lost::LostRecords;
use crate::subscriptions::Subscriptions;

/// The retry interval for a truncation that must complete before this node leads.
const TRUNCATE_RETRY: Duration = Duration::from_secs(1);

/// Observes topic changes on this node. Coordinators implement it, because their state is stored in topics.
pub trait TopicWatcher: Send + Sync {
    /// Called when this node's leadership or leader epoch changes for partitions of an internal topic.
    fn internal_topic_changed(self: Arc<Self>);
    /// Called when a topic is deleted.
    fn topic_deleted(self: Arc<Self>, topic: &str);
}

/// Acts on the role changes of partitions.
pub(crate) struct Roles {
    context: Arc<ReplicaContext>,
    lost: Arc<LostRecords>,
    subscriptions: Arc<Subscriptions>,
    yielding: Arc<Yielding>,
    isr: Arc<IsrChanges>,
    timeouts: Arc<TimeoutSweeper>,
    downloads: Arc<Downloads>,
    uploads: UploadCheck,
    watchers: RwLock<Vec<Weak<dyn TopicWatcher>>>,
}

impl Roles {
    pub(crate) fn new(
        uploads: UploadCheck,
        subscriptions: &Arc<Subscriptions>,
        yielding: &Arc<Yielding>,
        isr: &Arc<IsrChanges>,
        timeouts: &Arc<TimeoutSweeper>,
        downloads: &Arc<Downloads>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: uploads.context.clone(),
            lost: uploads.lost.clone(),
            uploads,
            subscriptions: subscriptions.clone(),
            yielding: yielding.clone(),
            isr: isr.clone(),
            timeouts: timeouts.clone(),
            downloads: downloads.clone(),
            watchers: RwLock::default(),
        })
    }

    /// Registers a topic watcher.
    pub(crate) fn add_watcher(&self, watcher: Weak<dyn TopicWatcher>) {
        self.watchers.write().push(watcher);
    }

    /// Returns the topic watchers.
    pub(crate) fn watchers(&self) -> Vec<Arc<dyn TopicWatcher>> {
        self.watchers.read().iter().filter_map(Weak::upgrade).collect()
    }

    pub(crate) fn notify_internal_topic_changed(&self) {
        for watcher in self.watchers() {
            watcher.internal_topic_changed();
        }
    }

    /// Returns the inputs of replica roles other than the metadata.
    pub(crate) fn role_context(&self, image: &Image) -> RoleContext {
        RoleContext {
            node: self.context.node.id,
            is_registered: image
                .broker(self.context.node.id)
                .is_some_and(|broker| broker.incarnation == self.context.node.incarnation),
            lag_time_max_ms: self.context.settings.now().config.replica_lag_time_max_ms,
            now_ms: self.context.node.now_ms(),
        }
    }

    /// Performs the follow-up work of a role change.
    pub(crate) fn role_changed(self: &Arc<Self>, partition: &Arc<Partition>, change: RoleChange) {
        match change {
            RoleChange::None => {}
            RoleChange::Leads => {
                self.context.counters.leader_elections.inc();
                self.lost.trust(partition.key());

                let is_connected = |node| self.context.peers.inbound_link(node).is_some();
                partition.mark_unconnected_followers(self.context.node.now_ms(), is_connected);
                if partition.has_unflushed() {
                    self.context.storage.request_flush();
                    self.context.storage.write();
                }
            }
            RoleChange::Follows => self.subscriptions.enqueue(partition.key()),
            RoleChange::MustTruncate => self.truncate_before_leading(partition),
        }
        if change != RoleChange::None && partition.log.is_damaged() {
            // The damage may have been found before the partition was opened.
            self.yielding.on_damage(partition.key());
        }
        if partition.is_leader() {
            self.isr.consider(partition);
            self.timeouts.add(partition);
        }
    }

    /// Schedules a tick, because a lower `min.insync.replicas` may commit records of an idle partition.
    pub(crate) fn settings_changed(&self, partition: &Arc<Partition>) {
        if partition.is_leader() {
            self.timeouts.add(partition);
        }
    }

    /// Completes a truncation, and applies any role that the metadata assigned meanwhile.
    pub(crate) fn finish_truncation(self: &Arc<Self>, partition: &Arc<Partition>) {
        // Otherwise a later role could be applied first.
        let image = self.context.metadata.lock_applied_image();
        let next = {
            let mut state = partition.role.lock();
            state.is_truncating = false;
            state.next.take()
        };
        if let Some(next) = next {
            let mut wakers = Wakers::default();
            let link = LinkStage::of(&image, partition.key());
            let change = partition.follow_metadata(&next, link, self.role_context(&image), &mut wakers);
            self.role_changed(partition, change);
            wakers.wake_all();
            if is_internal(&partition.topic) {
                self.notify_internal_topic_changed();
            }
        }
    }

    /// Completes a failed truncation, or compares the log with the remote one and brings it up to that, before this node
    /// leads the partition. Retries until it succeeds or another node leads.
    fn truncate_before_leading(self: &Arc<Self>, partition: &Arc<Partition>) {
        let (this, partition) = (self.clone(), partition.clone());
        self.context.runtime.spawn(async move {
            let downloaded = match partition.missing_snapshot() {
                Some(snapshot) => Some(this.downloads.download_snapshot(&partition, &snapshot).await),
                None => None,
            };
            let epoch = partition.role.lock().next.as_ref().map_or(-1, |next| next.leader_epoch);
            let replaced = this.uploads.compare(&partition, epoch).await;
            let _ = chronik_tasks::spawn_blocking(move || {
                this.prepare_log(&partition, epoch, replaced, downloaded)
            })
            .await;
        });
    }

    fn prepare_log(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        epoch: i32,
        replaced: Option<ReplacedRecords>,
        downloaded: Option<Result<(), AppendError>>,
    ) {
        let (end, uploaded) = (partition.log_end(), partition.uploaded_end());
        let what = match downloaded {
            Some(_) => "failed to download the compacted log before becoming leader; retrying",
            None => "failed to truncate the log before becoming leader; retrying",
        };
        let saved = replaced.map_or(Ok(()), |records| self.uploads.save(partition, epoch, records));
        let done = saved.map_err(AppendError::Log).and_then(|()| match downloaded {
            Some(downloaded) => downloaded,
            None if end < uploaded => {
                if end > 0 {
                    tracing::warn!(topic = %partition.topic, partition = partition.index, from = end, to = uploaded, "restarting the local log at the end of the remote log");
                }
                partition.log.reset_to(uploaded).map(|()| {
                    // The records in between are not this node's own.
                    let mut state = partition.role.lock();
                    state.unconfirmed_end = state.unconfirmed_end.map(|_| uploaded);
                })
            }
            None => partition.log.truncate_to(partition.log.log_end_offset()),
        });
        let Err(error) = done else {
            partition.role.lock().compared_epoch = Some(epoch);
            return self.finish_truncation(partition);
        };
        self.subscriptions.log_failure(partition, self.context.node.id, what, &error);
        let (weak, partition) = (Arc::downgrade(self), partition.clone());
        self.context.run_after(TRUNCATE_RETRY, move || {
            // This may block on the metadata.
            chronik_tasks::spawn_blocking(move || {
                if let Some(this) = weak.upgrade() {
                    this.finish_truncation(&partition);
                }
            });
        });
    }
}
