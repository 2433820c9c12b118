//! Finds the partitions with due steps, and executes those.

use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::{Backoff, Capacity};
use chronik_log::PartitionKey;
use chronik_meta::RemoteLog;
use chronik_partitions::{Partition, WriteSource, prefix_of, read_for_upload, uploadable_end};
use chronik_remote::{
    LedPartition, LocalBatches, RemoteWriter, RequestedChange, Step, delete_topic, next_step, upload_start,
};
use tokio::task::JoinHandle;

use super::expired::confirm_expired;
use super::led::LedRemoteLog;
use super::lost::{lost_offsets, may_have_lost_uploads};
use super::turn_off::needed_from;
use super::uploader::Uploader;
use crate::commit::{commit_remote, delete_remote_records};
use crate::error::TieringError;

/// The longest interval between checks for due steps.
const TICK_MS: u64 = 500;
/// A partition that has waited this long for its turn plans again, because retention needs no turn.
const TURN_WAIT: Duration = Duration::from_secs(10);
/// The delays after failed runs.
const BACKOFF: Backoff = Backoff::from_millis(100, 10_000);
/// A node writes bundles while this many of its partitions fit into one.
const BUNDLED_MIN: Capacity = Capacity::new(32, 1);
/// How many idle partitions look for lost uploads at once.
const CHECKS_MAX: usize = 64;
/// How many ticks an upload waits to see whether its deleted topic is forgotten.
const FORGET_TICKS: u32 = 60;

/// Starts the due steps of all partitions. Runs as long as the replicas exist.
pub(crate) async fn run(weak: Weak<Uploader>) {
    let mut confirming = None;
    while let Some(uploader) = weak.upgrade().filter(|uploader| !uploader.context.node.is_closing()) {
        start_due(&uploader, &mut confirming);
        let tick = uploader.context.settings.fixed.remote_upload_interval_ms.min(TICK_MS);
        drop(uploader);
        tokio::time::sleep(Duration::from_millis(tick)).await;
    }
}

/// `confirming` is the task that checks expired records. Others wait until it has ended.
fn start_due(uploader: &Arc<Uploader>, confirming: &mut Option<JoinHandle<()>>) {
    let (context, is_verified) = (&uploader.context, uploader.store.is_writable());
    let (now_ms, wall_ms) = (context.node.now_ms(), context.node.wall_ms());
    let mut all = uploader.led.lock();
    let (mut before, mut has_deleted) = (std::mem::take(&mut *all), false);
    let mut checks = before.values().filter(|led| led.is_running && !led.has_checked_uploads).count();
    let (may_confirm, mut expired) = (confirming.as_ref().is_none_or(JoinHandle::is_finished), Vec::new());
    for topic in context.replicas.topics().all() {
        for partition in topic.partitions() {
            let remote = partition.remote();
            if remote.is_some() {
                partition.allow_local_retention(is_verified);
                if may_confirm && let Some(end) = partition.take_expired_uploads() {
                    expired.push((partition.clone(), end));
                }
            }
            let Some(epoch) = partition.led_epoch() else {
                has_deleted |= partition.follow_remote_start();
                continue;
            };
            let policy = partition.settings().tiering;
            if (!policy.is_enabled
                && remote.is_none_or(|remote| remote.start >= remote.end && remote.bytes == 0))
                || partition.write_source() == WriteSource::Bucket
            {
                continue;
            }
            let known = before.remove(&partition.key()).filter(|led| led.epoch == epoch);
            let led = all.entry(partition.key()).or_insert(known.unwrap_or(LedRemoteLog::new(epoch)));
            let local = led.observe(partition, remote.as_ref(), uploader.bundles(), now_ms);
            // After an unclean election the remote records win, because they were committed.
            let start = remote.map_or(0, |remote| remote.start.max(led.contradicted_end.min(remote.end)));
            if start > local.start && start <= partition.high_watermark() {
                // After an error, the next check tries again.
                has_deleted |= context.replicas.delete_records(partition, start).is_ok();
            }
            let has_work = led.failure.is_some()
                || led.requested.is_some()
                || led.kept_because.is_some()
                || partition.deleted_at_source().is_some()
                || next_step(&policy, remote.as_ref(), &local, wall_ms).is_some();
            let needs_check = is_verified
                && !led.has_checked_uploads
                && checks < CHECKS_MAX
                && may_have_lost_uploads(partition);
            if (has_work || needs_check) && !led.is_running && now_ms >= led.retry_at_ms {
                checks += usize::from(needs_check);
                led.is_running = true;
                tokio::spawn(
                    Leadership { uploader: uploader.clone(), partition: partition.clone(), epoch }.run(),
                );
            }
        }
    }
    if !expired.is_empty() {
        *confirming = Some(tokio::spawn(confirm_expired(uploader.clone(), expired)));
    }
    let are_many = all.values().filter(|led| led.fits_bundle).count() >= BUNDLED_MIN.get();
    let is_scheduled = context.settings.fixed.remote_upload_interval_ms == context.interval_ms();
    uploader
        .writes_bundles
        .store(are_many && is_scheduled && is_verified && context.has_bundle_format(), Ordering::Relaxed);
    if has_deleted {
        context.replicas.storage().write();
    }
}

/// This node's leadership of a partition in one epoch.
struct Leadership {
    uploader: Arc<Uploader>,
    partition: Arc<Partition>,
    epoch: i32,
}

impl Leadership {
    /// Returns `None` once the leadership has ended.
    fn with_state<T>(&self, change: impl FnOnce(&mut LedRemoteLog) -> T) -> Option<T> {
        let mut all = self.uploader.led.lock();
        all.get_mut(&self.partition.key()).filter(|led| led.epoch == self.epoch).map(change)
    }

    async fn run(self) {
        let outcome = self.execute_due().await;
        let (uploader, key, now_ms) =
            (&self.uploader, self.partition.key(), self.uploader.context.node.now_ms());
        if uploader.context.metadata.image().topic_by_id(&key.topic_id).is_none() {
            tokio::spawn(delete_late_objects(Arc::downgrade(uploader), key));
        } else if let Err(error) = &outcome
            && self.partition.led_epoch() == Some(self.epoch)
            && let Some(suppressed) = uploader.failure_lines.allow(now_ms)
        {
            tracing::warn!(topic = %self.partition.topic, partition = key.partition, %error, suppressed, "tiered storage failed; retrying");
        }
        self.with_state(|led| {
            let named = |error| format!("{}-{}: {error}", self.partition.topic, key.partition);
            let failure = outcome.err().map(|error| error.reworded(named));
            led.failure = failure.as_ref().map(TieringError::to_string);
            let waits = led.failure.is_some() || led.kept_because.is_some();
            let delay_ms = if waits { BACKOFF.after(led.waits).on_failure_ms() } else { 0 };
            led.waits = if waits { led.waits.saturating_add(1) } else { 0 };
            (led.is_running, led.retry_at_ms) = (false, now_ms + delay_ms);
            if led.failure.is_some() && led.requested.take().is_some() {
                led.request_failure = failure;
            }
        });
    }

    async fn execute_due(&self) -> Result<(), TieringError> {
        let Self { uploader, partition, epoch } = self;
        let (context, node, cluster) =
            (&*uploader.context, &uploader.context.node, uploader.context.metadata.image().cluster_id());
        let writer = RemoteWriter::new(
            uploader.store.objects(),
            prefix_of(cluster, partition.key()),
            *epoch,
            node.incarnation.to_hex(),
        );
        let mut turn = None;
        while !node.is_closing() && partition.led_epoch() == Some(*epoch) {
            if let Some(start) = partition.deleted_at_source() {
                // After an error, the next check tries again.
                let _ = delete_remote_records(context, partition, start).await;
            }
            let (policy, remote, now_ms) = (partition.settings().tiering, partition.remote(), node.now_ms());
            let before = remote.unwrap_or_default();
            let (needed_from, kept_because) = needed_from(context, partition, &policy, &before).await.unzip();
            let observed = self.with_state(|led| {
                led.kept_because =
                    kept_because.map(|why| format!("{}-{}: {why}", partition.topic, partition.index));
                led.requested.take_if(|change| {
                    *change == RequestedChange::Detach && !before.depends_on_other(cluster)
                });
                (led.observe(partition, remote.as_ref(), uploader.bundles(), now_ms), led.request_id)
            });
            let Some((mut local, request_id)) = observed else { break };
            (local.needed_from, local.may_merge) = (needed_from, context.has_bundle_format());
            local.stable = uploadable_end(
                partition,
                upload_start(remote.as_ref(), local.start),
                local.stable,
                node.wall_ms(),
            )
            .await;
            let step = next_step(&policy, remote.as_ref(), &local, node.wall_ms());
            if let Some(step) = step {
                if !matches!(step, Step::Commit(_)) && turn.is_none() {
                    uploader.store.writable().await?;
                    turn = tokio::time::timeout(TURN_WAIT, uploader.turns.acquire()).await.ok();
                    continue;
                }
                if !matches!(step, Step::Commit(_)) {
                    self.check_uploads(&writer, &before).await?;
                }
                writer.execute(self, (step, before), (&policy, &local), node.wall_ms()).await?;
                turn = None;
            } else if uploader.store.is_writable() {
                self.check_uploads(&writer, &before).await?;
            }
            self.with_state(|led| {
                led.failure = led.failure.take().filter(|_| matches!(step, Some(Step::Commit(_))));
                if matches!(step, Some(Step::Upload | Step::Rewrite))
                    && partition.uploaded_end() >= local.stable
                {
                    (led.waiting_since_ms, led.pending_since_ms) = (Some(now_ms), Some(now_ms));
                }
                if matches!(step, None | Some(Step::Erase | Step::Rewrite)) && led.request_id == request_id {
                    led.requested = None;
                }
            });
            if step.is_none() {
                break;
            }
        }
        Ok(())
    }

    /// Fails while the bucket has records that the metadata has lost, because the next manifest would abandon them.
    async fn check_uploads(&self, writer: &RemoteWriter, committed: &RemoteLog) -> Result<(), TieringError> {
        if self.with_state(|led| led.has_checked_uploads) != Some(false) {
            return Ok(());
        }
        let is_needed = may_have_lost_uploads(&self.partition);
        let later = if is_needed { writer.later_manifest(committed).await? } else { None };
        let image = self.uploader.context.metadata.image();
        let lost = later.and_then(|later| lost_offsets(&image, &self.partition, later));
        self.with_state(|led| (led.has_checked_uploads, led.lost_uploads) = (lost.is_none(), lost.clone()));
        lost.map_or(Ok(()), |Range { start, end }| {
            let last = end - 1;
            Err(TieringError::Conflict(format!(
                "offsets {start} to {last} are only in uploads that the metadata has lost; `chronik cluster status` has the remedy"
            )))
        })
    }
}

/// Without a grace period, the metadata leader may delete a topic's objects before its last upload arrives.
async fn delete_late_objects(weak: Weak<Uploader>, key: PartitionKey) {
    for _ in 0..FORGET_TICKS {
        let Some(uploader) = weak.upgrade() else { return };
        let image = uploader.context.metadata.image();
        if uploader.store.is_writable() && image.remote_logs().all(|((topic, _), _)| topic != key.topic_id) {
            // A purge finds whatever stays.
            let _ = delete_topic(&*uploader.store.objects(), image.cluster_id(), key.topic_id).await;
            return;
        }
        drop((uploader, image));
        tokio::time::sleep(Duration::from_millis(TICK_MS)).await;
    }
}

impl LedPartition for Leadership {
    fn remote(&self) -> Option<RemoteLog> {
        self.partition.remote()
    }

    async fn commit(&self, remote: RemoteLog) -> Result<(), String> {
        let committed = commit_remote(&self.uploader.context, &self.partition, self.epoch, remote).await;
        committed.map_err(|(_, error)| format!("failed to commit the remote log: {error}"))
    }

    async fn read(&self, from: i64, to: i64, bytes: u64) -> Result<LocalBatches, String> {
        read_for_upload(self.partition.clone(), self.epoch, from, to, bytes).await
    }
}
