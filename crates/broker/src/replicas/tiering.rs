//! Runs tiered storage for the partitions that this node leads. A partition has a task only while a step is due.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::sync::Mutex;
use chronik_base::{ErrorCode, LogLimiter};
use chronik_config::NodeConfig;
use chronik_log::PartitionKey;
use chronik_meta::{Command, RemoteLog, RemoteLogKind};
use chronik_metrics::MetricsPage;
use chronik_remote::{
    AbortedRange, LedPartition, LocalBatches, LocalLog, PartitionCut, RemoteError, RemoteWriter, Step,
    delete_partition, next_step, upload_start,
};
use chronik_status::RemoteUsage;
use tokio::sync::Semaphore;

use super::partition::Partition;
use super::remote::{NOT_CONFIGURED, prefix_of};
use super::{Replicas, TieredStore, copy_lag};
use crate::metric_families as families;
use crate::node::Node;
use crate::util::chunks::join_chunks;

/// The longest interval between checks for due steps.
const TICK_MS: u64 = 500;
/// The number of partitions that use the store at once. Each holds up to `remote.segment.bytes` in memory.
const WRITERS_MAX: usize = 4;
/// A partition that has waited this long for its turn plans again, because retention needs no turn.
const TURN_WAIT: Duration = Duration::from_secs(10);
/// The delay after a failure doubles up to this.
const BACKOFF_MAX_MS: u64 = 10_000;

/// The node's object store, and the state of the partitions that write to it.
pub(crate) struct Tiering {
    pub(crate) store: TieredStore,
    turns: Semaphore,
    led: Mutex<HashMap<PartitionKey, LedRemoteLog>>,
    /// Why recovery points are overdue, or a read replica cannot follow them.
    pub(crate) recovery_problem: Mutex<Option<String>>,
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

impl Tiering {
    /// Opens and probes the store, if `remote.storage.url` is set.
    pub(crate) async fn open(
        config: &NodeConfig,
        node: &Node,
        objects: Option<Arc<dyn chronik_store::ObjectStore>>,
    ) -> Result<Option<Self>, String> {
        Ok(TieredStore::open(config, node, objects).await?.map(|store| Self {
            store,
            turns: Semaphore::new(WRITERS_MAX),
            led: Mutex::default(),
            recovery_problem: Mutex::default(),
            failure_lines: LogLimiter::default(),
        }))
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
        let producers =
            if partition.log.first_unstable_offset() < end { partition.log.producers() } else { Vec::new() };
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
            local_bytes: partition.log.size(),
            remote_bytes: remote.bytes,
            segments: remote.segments,
            pending_bytes,
            upload_lag_ms,
            uses_other_cluster: remote.inherited_end > 0 || partition.is_mirror(),
        }
    }

    /// Starts the due steps of all partitions. Runs as long as the replicas exist.
    pub(super) async fn run(weak: Weak<Replicas>) {
        while let Some(replicas) = weak.upgrade().filter(|replicas| !replicas.node.is_closing()) {
            let Some(tiering) = replicas.tiering.as_ref().filter(|tiering| !tiering.store.is_read_replica)
            else {
                return;
            };
            tiering.start_due(&replicas);
            let tick = replicas.settings.fixed.remote_upload_interval_ms.min(TICK_MS);
            drop(replicas);
            tokio::time::sleep(Duration::from_millis(tick)).await;
        }
    }

    fn start_due(&self, replicas: &Arc<Replicas>) {
        let (now_ms, wall_ms) = (replicas.node.now_ms(), replicas.node.wall_ms());
        let mut all = self.led.lock();
        let mut before = std::mem::take(&mut *all);
        for topic in replicas.topics.all() {
            for partition in topic.partitions() {
                let Some(epoch) = partition.led_epoch() else { continue };
                let (policy, remote) = (partition.settings().tiering, partition.remote());
                if (!policy.is_enabled
                    && remote.is_none_or(|remote| remote.start >= remote.end && remote.bytes == 0))
                    || partition.is_mirror()
                {
                    continue;
                }
                let known = before.remove(&partition.key()).filter(|led| led.epoch == epoch);
                let led = all.entry(partition.key()).or_insert(known.unwrap_or(LedRemoteLog::new(epoch)));
                remote.inspect(|remote| replicas.align_local_start(partition, remote));
                let local = led.observe(partition, remote.as_ref(), now_ms);
                match next_step(&policy, remote.as_ref(), &local, wall_ms) {
                    _ if led.is_running => {}
                    None if led.failure.is_none()
                        && !led.writer.as_ref().is_some_and(RemoteWriter::is_sweeping) => {}
                    _ if now_ms < led.retry_at_ms => {}
                    _ => {
                        led.is_running = true;
                        let led =
                            Leadership { replicas: replicas.clone(), partition: partition.clone(), epoch };
                        tokio::spawn(led.run());
                    }
                }
            }
        }
    }
}

/// Returns whether the local log has other records than the remote one, after an unclean election.
fn diverges(partition: &Partition, remote: &RemoteLog) -> bool {
    let found = partition.log.end_offset_for_epoch(remote.end_epoch).filter(|_| remote.end_epoch >= 0);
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
        let (log, policy) = (&partition.log, partition.settings().tiering);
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
    replicas: Arc<Replicas>,
    partition: Arc<Partition>,
    epoch: i32,
}

impl Leadership {
    /// Returns `None` once the leadership has ended.
    fn with_state<T>(&self, change: impl FnOnce(&mut LedRemoteLog) -> T) -> Option<T> {
        let mut all = self.replicas.tiering.as_ref()?.led.lock();
        all.get_mut(&self.partition.key()).filter(|led| led.epoch == self.epoch).map(change)
    }

    async fn run(self) {
        let (replicas, key) = (&self.replicas, self.partition.key());
        let Some(tiering) = &replicas.tiering else { return };
        let prefix = prefix_of(replicas.metadata.image().cluster_id(), key);
        let mut writer = self.with_state(|led| led.writer.take()).flatten().unwrap_or_else(|| {
            RemoteWriter::new(tiering.store.objects(), prefix, self.epoch, replicas.node.incarnation.to_hex())
        });
        let outcome = self.execute_due(tiering, &mut writer).await;
        let now_ms = replicas.node.now_ms();
        if replicas.metadata.image().topic_by_id(&key.topic_id).is_none() {
            // The metadata leader may have deleted the topic's objects before this upload arrived.
            if tiering.store.is_writable() {
                let _ = delete_partition(&*tiering.store.objects(), &prefix).await;
            }
        } else if let Err(error) = &outcome
            && self.partition.led_epoch() == Some(self.epoch)
            && let Some(suppressed) = tiering.failure_lines.allow(now_ms)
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

    async fn execute_due(&self, tiering: &Tiering, writer: &mut RemoteWriter) -> Result<(), RemoteError> {
        let (node, partition) = (&self.replicas.node, &self.partition);
        let mut turn = None;
        while !node.is_closing() && partition.led_epoch() == Some(self.epoch) {
            let (policy, remote, now_ms) = (partition.settings().tiering, partition.remote(), node.now_ms());
            let Some(mut local) = self.with_state(|led| led.observe(partition, remote.as_ref(), now_ms))
            else {
                break;
            };
            local.stable = self.eligible_end(upload_start(remote.as_ref(), local.start), local.stable).await;
            let Some(step) = next_step(&policy, remote.as_ref(), &local, node.wall_ms()) else {
                let has_failed = self.with_state(|led| led.failure.is_some()) == Some(true);
                // A long sweep continues only with a turn that no upload needs.
                let spare_turn = tiering.turns.try_acquire().ok().filter(|_| writer.is_sweeping());
                let sweeps = has_failed || spare_turn.is_some();
                return match remote.filter(|_| sweeps && tiering.store.is_writable()) {
                    Some(remote) => writer.delete_orphans(&remote).await,
                    None => Ok(()),
                };
            };
            if !matches!(step, Step::Commit(_)) && turn.is_none() {
                tiering.store.writable().await.map_err(RemoteError::Local)?;
                turn = tokio::time::timeout(TURN_WAIT, tiering.turns.acquire()).await.ok();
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

    /// Returns the offset up to which `remote.copy.lag.*` lets records be uploaded.
    async fn eligible_end(&self, from: i64, stable: i64) -> i64 {
        let settings = self.partition.settings();
        let (lag, segment_bytes) = (settings.copy_lag, settings.tiering.segment_bytes);
        if lag.0 == 0 || lag.1 == 0 || from >= stable {
            return stable;
        }
        let (log, wall_ms) = (self.partition.log.clone(), self.replicas.node.wall_ms());
        let find = move || copy_lag::eligible_end(&log, from..stable, lag, segment_bytes, wall_ms);
        // After an error, the upload's own read reports it.
        chronik_tasks::spawn_blocking(find).await.ok().and_then(Result::ok).unwrap_or(stable)
    }
}

impl LedPartition for Leadership {
    fn remote(&self) -> Option<RemoteLog> {
        self.partition.remote()
    }

    async fn commit(&self, remote: RemoteLog) -> Result<(), String> {
        let committed = self.replicas.commit_remote(&self.partition, self.epoch, remote).await;
        committed.map_err(|(_, error)| format!("failed to commit the remote log: {error}"))
    }

    async fn read(&self, from: i64, to: i64, bytes: u64) -> Result<LocalBatches, String> {
        let (partition, epoch) = (self.partition.clone(), self.epoch);
        let read = move || -> Result<LocalBatches, Box<dyn std::error::Error + Send + Sync>> {
            let (log, mut parts, mut next) = (partition.log.clone(), Vec::new(), from);
            let (mut room, compaction) = (usize::try_from(bytes)?, log.cleaned());
            loop {
                let plan = log.read(next, room, to, parts.is_empty())?;
                if plan.bytes == 0 {
                    break;
                }
                parts.push(join_chunks(&plan.chunks)?);
                (next, room) = (plan.next_offset, room.saturating_sub(plan.bytes));
            }
            let aborted = log.aborted_with_markers(from, next)?.into_iter();
            let range = |(one, marker): (chronik_log::AbortedTransaction, i64)| AbortedRange {
                producer_id: one.producer_id,
                first: one.first_offset,
                marker,
            };
            // A deletion or a truncation makes the log forget aborted transactions.
            if log.log_start_offset() > from
                || log.cleaned() != compaction
                || partition.led_epoch() != Some(epoch)
            {
                return Err("it changed during the read".into());
            }
            Ok(LocalBatches { parts, aborted: aborted.map(range).collect(), compaction })
        };
        let read = chronik_tasks::spawn_blocking(read).await.unwrap_or_else(|error| Err(error.into()));
        read.map_err(|error| format!("failed to read the local log: {error}"))
    }
}

impl Replicas {
    async fn commit_remote(
        &self,
        partition: &Partition,
        leader_epoch: i32,
        log: RemoteLog,
    ) -> Result<(), (ErrorCode, String)> {
        let PartitionKey { topic_id: topic, partition } = partition.key();
        let command = Command::CommitRemoteLog { topic, partition, leader: self.node.id, leader_epoch, log };
        match self.metadata.commit(vec![command]).await.pop() {
            Some(result) => result.map(drop).map_err(|error| (error.code(), error.to_string())),
            None => Err((ErrorCode::RequestTimedOut, "there was no response".to_owned())),
        }
    }

    /// Moves the start of a remote log, for DeleteRecords. Call it after the local deletion, so that a first upload
    /// cannot bring the records back.
    pub(crate) async fn delete_remote_records(
        &self,
        partition: &Partition,
        before: i64,
    ) -> Result<(), ErrorCode> {
        /// Uploads change the version concurrently.
        const ATTEMPTS: usize = 8;
        for _ in 0..ATTEMPTS {
            let Some(remote) = partition.remote().filter(|remote| remote.start < before) else {
                return Ok(());
            };
            let epoch = partition.led_epoch().ok_or(ErrorCode::NotLeaderOrFollower)?;
            let next = RemoteLog { version: remote.version + 1, start: before, ..remote };
            match self.commit_remote(partition, epoch, next).await {
                Ok(()) => return Ok(()),
                Err((ErrorCode::InvalidUpdateVersion, _)) => {}
                Err(_) => break,
            }
        }
        Err(if partition.is_leader() { ErrorCode::RequestTimedOut } else { ErrorCode::NotLeaderOrFollower })
    }

    /// Deletes the leader's local records below the log start offset, and those that contradict the remote log after
    /// an unclean election. The remote ones were committed, so they stay.
    fn align_local_start(&self, partition: &Arc<Partition>, remote: &RemoteLog) {
        let is_replaced = remote.kind == RemoteLogKind::Tier && diverges(partition, remote);
        let start = if is_replaced { remote.end } else { remote.start };
        if start > partition.log.log_start_offset() && start <= partition.high_watermark() {
            // After an error, the next check tries again.
            let _ = self.delete_records(partition, start);
            self.write();
        }
    }

    /// Returns why tiered storage is failing on this node, if it is.
    pub(crate) fn tiering_problem(&self) -> Option<String> {
        let Some(tiering) = &self.tiering else {
            let image = self.metadata.image();
            // Snapshots are only copies.
            let is_needed = image
                .remote_logs()
                .any(|(_, remote)| remote.bytes > 0 && remote.kind != RemoteLogKind::Snapshot);
            return is_needed.then(|| NOT_CONFIGURED.to_owned()).or_else(|| self.download_problem());
        };
        let problem = tiering.store.problem.lock().clone().or_else(|| self.download_problem());
        let problem = problem
            .or_else(|| tiering.led.lock().values().filter_map(|led| led.failure.as_ref()).min().cloned());
        problem.or_else(|| tiering.recovery_problem.lock().clone())
    }

    pub(super) fn write_tiering_metrics(&self, page: &mut MetricsPage) {
        page.value(&families::REMOTE_FAILING, u8::from(self.tiering_problem().is_some()));
        let (mut remote_bytes, mut pending_bytes, mut lag_ms, now_ms) = (0u64, 0u64, 0, self.node.now_ms());
        if let Some(tiering) = &self.tiering {
            for led in tiering.led.lock().values() {
                remote_bytes = remote_bytes.saturating_add(led.remote_bytes);
                pending_bytes = pending_bytes.saturating_add(led.pending_bytes);
                lag_ms = lag_ms.max(led.lag_ms(now_ms));
            }
        }
        page.value(&families::REMOTE_BYTES, remote_bytes);
        page.value(&families::REMOTE_PENDING, pending_bytes);
        page.value(&families::REMOTE_LAG, lag_ms as f64 / 1e3);
        let store = self.tiering.as_ref().map(|tiering| &tiering.store);
        let (in_memory, on_disk) = store.map(|store| store.reader.cached_bytes()).unwrap_or_default();
        page.value(&families::REMOTE_CACHE, in_memory);
        page.value(&families::REMOTE_CACHE_DISK, on_disk);
        let operations = store.into_iter().flat_map(TieredStore::operations);
        page.lines(&families::REMOTE_OPERATIONS, operations.map(|(name, count)| ([name], count as f64)));
    }
}
