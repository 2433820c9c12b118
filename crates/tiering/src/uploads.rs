//! Runs tiered storage for the partitions that this node leads. A partition has a task only while a step is due.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::LogLimiter;
use chronik_base::sync::Mutex;
use chronik_log::PartitionKey;
use chronik_meta::{RemoteLog, RemoteLogKind};
use chronik_partitions::{Partition, Replicas, WriteSource, prefix_of, read_for_upload, uploadable_end};
use chronik_remote::{
    LedPartition, LocalBatches, LocalLog, PartitionCut, RemoteError, RemoteWriter, Step, delete_partition,
    next_step, upload_start,
};
use chronik_status::RemoteUsage;
use tokio::sync::Semaphore;

use crate::commit::commit_remote;
use crate::context::TieringContext;
use crate::store::TieredStore;

/// The longest interval between checks for due steps.
const TICK_MS: u64 = 500;
/// The number of partitions that use the store at once. Each holds up to `remote.segment.bytes` in memory.
const WRITERS_MAX: usize = 4;
/// A partition that has waited this long for its turn plans again, because retention needs no turn.
const TURN_WAIT: Duration = Duration::from_secs(10);
/// The delay after a failure doubles up to this.
const BACKOFF_MAX_MS: u64 = 10_000;

/// The node's object store, and the state of the partitions that write to it.
pub(crate) struct Uploader {
    context: Arc<TieringContext>,
    pub(crate) store: Arc<TieredStore>,
    turns: Semaphore,
    led: Mutex<HashMap<PartitionKey, LedRemoteLog>>,

    failure_lines: LogLimiter,
}

/// The end offset of a partition in a recovery point that is being written.
#[derive(Clone, Copy)]
struct PendingCut {
    attempt: u64,
    end: i64,
    /// The last stable offset. A restore aborts the transactions above it, so their records must supersede none.
    stable: i64,
    is_awaited: bool,
}

/// A tiered partition that this node leads.
#[derive(Default)]
struct LedRemoteLog {
    epoch: i32,
    is_running: bool,
    writer: Option<RemoteWriter>,
    /// Since when committed records have waited for an upload, on the monotonic clock.
    pending_since_ms: Option<u64>,
    pending_bytes: u64,
    remote_bytes: u64,
    cut: Option<PendingCut>,
    /// See [`LocalLog::recovery_offset`].
    recovery_offset: i64,
    failure: Option<String>,
    backoff_ms: u64,
    retry_at_ms: u64,
}

impl Uploader {
    pub(crate) fn new(context: &Arc<TieringContext>, store: TieredStore) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            store: Arc::new(store),
            turns: Semaphore::new(WRITERS_MAX),
            led: Mutex::default(),
            failure_lines: LogLimiter::default(),
        })
    }

    /// Returns the failure of one of the partitions, if any is failing.
    pub(crate) fn failure(&self) -> Option<String> {
        self.led.lock().values().filter_map(|led| led.failure.as_ref()).min().cloned()
    }

    /// Returns the remote bytes, the pending bytes, and the longest upload lag in milliseconds.
    pub(crate) fn totals(&self) -> (u64, u64, u64) {
        let now_ms = self.context.node.now_ms();
        self.led.lock().values().fold((0, 0, 0), |(remote, pending, lag_ms), led| {
            (
                remote.saturating_add(led.remote_bytes),
                pending.saturating_add(led.pending_bytes),
                lag_ms.max(led.lag_ms(now_ms)),
            )
        })
    }

    /// Returns a partition's state for a recovery point, and whether it is about to be uploaded that far. In any case,
    /// no segment will cross it.
    pub(crate) fn cut(&self, partition: &Partition, epoch: i32, attempt: u64) -> (PartitionCut, bool) {
        // Under this lock, no upload is planned beyond the high watermark that is read here.
        let mut all = self.led.lock();
        let (end, settings) = (partition.high_watermark(), partition.settings());
        let uploads = settings.tiering.is_enabled && settings.tiering.copies;
        let is_delayed = settings.copy_lag.0 != 0 && settings.copy_lag.1 != 0;
        let is_awaited = uploads
            && !is_delayed
            && upload_start(partition.remote().as_ref(), partition.local_start()) < end;
        if uploads {
            let led = all.entry(partition.key()).or_insert_with(|| LedRemoteLog::new(epoch));
            if led.epoch != epoch {
                *led = LedRemoteLog::new(epoch);
            }
            led.cut = Some(PendingCut {
                attempt,
                end,
                stable: partition.last_stable_offset().min(end),
                is_awaited,
            });
        }
        drop(all);
        let producers = if partition.local_log().first_unstable_offset() < end {
            partition.local_log().producers()
        } else {
            Vec::new()
        };
        let open = producers.iter().map(|producer| (producer.producer_id, producer.current_txn_start_offset));
        let mut open: Vec<_> = open.filter(|(_, first)| (0..end).contains(first)).collect();
        open.sort();
        (PartitionCut { start: partition.log_start().min(end), end, open }, is_awaited)
    }

    /// Lets compaction proceed up to the cuts of a recovery point that is now in the store.
    pub(crate) fn on_published(&self, attempt: u64) {
        for led in self.led.lock().values_mut() {
            if let Some(cut) = led.cut.filter(|cut| cut.attempt == attempt) {
                led.recovery_offset = cut.stable;
            }
        }
    }

    /// Returns the figures of a partition that this node leads.
    pub(crate) fn usage(&self, partition: &Partition, now_ms: u64) -> RemoteUsage {
        let remote = partition.remote().unwrap_or_default();
        let pending =
            self.led.lock().get(&partition.key()).map(|led| (led.pending_bytes, led.lag_ms(now_ms)));
        let (pending_bytes, upload_lag_ms) = pending.unwrap_or_default();
        RemoteUsage {
            topic: partition.topic.to_string(),
            partition: Some(partition.index),
            local_bytes: partition.local_log().size(),
            remote_bytes: remote.bytes,
            segments: remote.segments,
            pending_bytes,
            upload_lag_ms,
            uses_other_cluster: remote.inherited_end > 0 || partition.write_source() == WriteSource::Bucket,
        }
    }

    /// Starts the due steps of all partitions. Runs as long as the replicas exist.
    pub(crate) async fn run(weak: Weak<Self>) {
        while let Some(this) =
            weak.upgrade().filter(|this| !this.context.node.is_closing() && !this.store.is_read_replica)
        {
            this.start_due();
            let tick = this.context.settings.fixed.remote_upload_interval_ms.min(TICK_MS);
            drop(this);
            tokio::time::sleep(Duration::from_millis(tick)).await;
        }
    }

    fn start_due(self: &Arc<Self>) {
        let context = &self.context;
        let (now_ms, wall_ms) = (context.node.now_ms(), context.node.wall_ms());
        let mut all = self.led.lock();
        let mut before = std::mem::take(&mut *all);
        for topic in context.replicas.topics().all() {
            for partition in topic.partitions() {
                let Some(epoch) = partition.led_epoch() else { continue };
                let (policy, remote) = (partition.settings().tiering, partition.remote());
                if (!policy.is_enabled
                    && remote.is_none_or(|remote| remote.start >= remote.end && remote.bytes == 0))
                    || !partition.write_source().accepts_writes()
                {
                    continue;
                }
                let known = before.remove(&partition.key()).filter(|led| led.epoch == epoch);
                let led = all.entry(partition.key()).or_insert(known.unwrap_or(LedRemoteLog::new(epoch)));
                remote.inspect(|remote| align_local_start(&context.replicas, partition, remote));
                let local = led.observe(partition, remote.as_ref(), now_ms);
                match next_step(&policy, remote.as_ref(), &local, wall_ms) {
                    _ if led.is_running => {}
                    None if led.failure.is_none()
                        && !led.writer.as_ref().is_some_and(RemoteWriter::is_sweeping) => {}
                    _ if now_ms < led.retry_at_ms => {}
                    _ => {
                        led.is_running = true;
                        let led = Leadership { uploader: self.clone(), partition: partition.clone(), epoch };
                        tokio::spawn(led.run());
                    }
                }
            }
        }
    }
}

/// Returns whether the local log has other records than the remote one, after an unclean election.
fn diverges(partition: &Partition, remote: &RemoteLog) -> bool {
    let found =
        partition.local_log().end_offset_for_epoch(remote.end_epoch).filter(|_| remote.end_epoch >= 0);
    remote.start < remote.end
        && found.is_some_and(|(epoch, end)| epoch != remote.end_epoch || end < remote.end)
}

impl LedRemoteLog {
    fn new(epoch: i32) -> Self {
        Self { epoch, ..Self::default() }
    }

    fn lag_ms(&self, now_ms: u64) -> u64 {
        self.pending_since_ms.map_or(0, |since| now_ms.saturating_sub(since))
    }

    /// Updates the figures, and returns the state of the local log.
    fn observe(&mut self, partition: &Partition, remote: Option<&RemoteLog>, now_ms: u64) -> LocalLog {
        let (log, policy) = (partition.local_log(), partition.settings().tiering);
        let (start, stable) = (log.log_start_offset(), partition.last_stable_offset());
        let from = upload_start(remote, start);
        let is_pending = from < stable && policy.is_enabled && policy.copies;
        self.pending_bytes = if is_pending { log.estimated_bytes(from, stable) } else { 0 };
        self.pending_since_ms = is_pending.then(|| self.pending_since_ms.unwrap_or(now_ms));
        self.remote_bytes = remote.map_or(0, |remote| remote.bytes);
        // The estimate may start an upload. Retention gets a lower bound, so that it never deletes too much.
        let cut = self.cut.filter(|cut| from < cut.end);
        let is_awaited = cut.is_some_and(|cut| cut.is_awaited && cut.end <= stable);
        let is_due = is_awaited || self.pending_bytes >= policy.segment_bytes;
        let snapshot = remote.filter(|remote| remote.kind == RemoteLogKind::Snapshot);
        let is_compacted_beyond =
            |remote: &RemoteLog| remote.start < remote.end && log.cleaned().0.min(stable) > remote.end;
        LocalLog {
            start,
            stable: cut.map_or(stable, |cut| stable.min(cut.end)),
            pending_bytes: log.segment_bytes_from(from),
            pending_ms: if is_due { u64::MAX } else { self.lag_ms(now_ms) },
            bytes: log.size(),
            recovery_offset: self.recovery_offset,
            contradicts: snapshot
                .is_some_and(|remote| diverges(partition, remote) || is_compacted_beyond(remote)),
        }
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
        let (uploader, context, key) = (&self.uploader, &self.uploader.context, self.partition.key());
        let prefix = prefix_of(context.metadata.image().cluster_id(), key);
        let mut writer = self.with_state(|led| led.writer.take()).flatten().unwrap_or_else(|| {
            RemoteWriter::new(uploader.store.objects(), prefix, self.epoch, context.node.incarnation.to_hex())
        });
        let outcome = self.execute_due(uploader, &mut writer).await;
        let now_ms = context.node.now_ms();
        if context.metadata.image().topic_by_id(&key.topic_id).is_none() {
            // The metadata leader may have deleted the topic's objects before this upload arrived.
            if uploader.store.is_writable() {
                let _ = delete_partition(&*uploader.store.objects(), &prefix).await;
            }
        } else if let Err(error) = &outcome
            && self.partition.led_epoch() == Some(self.epoch)
            && let Some(suppressed) = uploader.failure_lines.allow(now_ms)
        {
            tracing::warn!(topic = %self.partition.topic, partition = key.partition, %error, suppressed, "tiered storage failed; retrying");
        }
        self.with_state(|led| {
            led.backoff_ms =
                if outcome.is_ok() { 0 } else { (2 * led.backoff_ms).clamp(100, BACKOFF_MAX_MS) };
            led.retry_at_ms = now_ms + led.backoff_ms;
            led.failure =
                outcome.err().map(|error| format!("{}-{}: {error}", self.partition.topic, key.partition));
            (led.is_running, led.writer) = (false, Some(writer));
        });
    }

    async fn execute_due(&self, uploader: &Uploader, writer: &mut RemoteWriter) -> Result<(), RemoteError> {
        let (node, partition) = (&uploader.context.node, &self.partition);
        let mut turn = None;
        while !node.is_closing() && partition.led_epoch() == Some(self.epoch) {
            let (policy, remote, now_ms) = (partition.settings().tiering, partition.remote(), node.now_ms());
            let Some(mut local) = self.with_state(|led| led.observe(partition, remote.as_ref(), now_ms))
            else {
                break;
            };
            local.stable = uploadable_end(
                partition,
                upload_start(remote.as_ref(), local.start),
                local.stable,
                node.wall_ms(),
            )
            .await;
            let Some(step) = next_step(&policy, remote.as_ref(), &local, node.wall_ms()) else {
                let has_failed = self.with_state(|led| led.failure.is_some()) == Some(true);
                // A long sweep continues only with a turn that no upload needs.
                let spare_turn = uploader.turns.try_acquire().ok().filter(|_| writer.is_sweeping());
                let sweeps = has_failed || spare_turn.is_some();
                return match remote.filter(|_| sweeps && uploader.store.is_writable()) {
                    Some(remote) => writer.delete_orphans(&remote).await,
                    None => Ok(()),
                };
            };
            if !matches!(step, Step::Commit(_)) && turn.is_none() {
                uploader.store.writable().await.map_err(RemoteError::Local)?;
                turn = tokio::time::timeout(TURN_WAIT, uploader.turns.acquire()).await.ok();
                continue;
            }
            writer
                .execute(self, (step, remote.unwrap_or_default()), (&policy, &local), node.wall_ms())
                .await?;
            turn = None;
            let is_caught_up =
                matches!(step, Step::Upload | Step::Rewrite) && partition.uploaded_end() >= local.stable;
            self.with_state(|led| {
                led.failure = led.failure.take().filter(|_| matches!(step, Step::Commit(_)));
                led.pending_since_ms = if is_caught_up { Some(now_ms) } else { led.pending_since_ms };
            });
        }
        Ok(())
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

/// Deletes the leader's local records below the log start offset, and those that contradict the remote log after
/// an unclean election. The remote ones were committed, so they stay.
fn align_local_start(replicas: &Replicas, partition: &Arc<Partition>, remote: &RemoteLog) {
    let is_replaced = remote.kind == RemoteLogKind::Tier && diverges(partition, remote);
    let start = if is_replaced { remote.end } else { remote.start };
    if start > partition.local_log().log_start_offset() && start <= partition.high_watermark() {
        // After an error, the next check tries again.
        let _ = replicas.delete_records(partition, start);
        replicas.storage().write();
    }
}
