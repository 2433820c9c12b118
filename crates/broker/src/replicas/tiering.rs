//! Runs tiered storage for the partitions that this node leads. A partition has a task only while a step is due.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::{ErrorCode, LogLimiter};
use chronik_config::NodeConfig;
use chronik_log::{PartitionKey, ReadError};
use chronik_meta::{Command, RemoteLog};
use chronik_metrics::MetricsPage;
use chronik_remote::{
    AbortedRange, LedPartition, LocalBatches, LocalLog, RemoteError, RemoteReader, RemoteWriter, Step,
    delete_partition, next_step, upload_start,
};
use chronik_store::{ObjectStore, ProbeError, StoreOptions};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::Replicas;
use super::counted_store::CountedStore;
use super::partition::Partition;
use super::remote::{NOT_CONFIGURED, prefix_of};
use crate::metric_families as families;
use crate::util::chunks::join_chunks;
use crate::util::random;

/// The longest interval between checks for due steps.
const TICK_MS: u64 = 500;
/// The number of partitions that use the store at once. Each holds up to `remote.segment.bytes` in memory.
const WRITERS_MAX: usize = 4;
/// A partition that has waited this long for its turn plans again, because retention needs no turn.
const TURN_WAIT: Duration = Duration::from_secs(10);
/// The delay after a failure doubles up to this.
const BACKOFF_MAX_MS: u64 = 10_000;
/// How long the start waits for the probe. An unavailable store must not stop local traffic.
const PROBE_WAIT: Duration = Duration::from_secs(3);

/// The node's object store, and the state of the partitions that write to it.
pub(crate) struct Tiering {
    store: Arc<CountedStore>,
    /// Nothing is written before the store has passed the probe.
    is_probed: AtomicBool,
    turns: Semaphore,
    led: Mutex<HashMap<PartitionKey, LedRemoteLog>>,
    /// The last failure of the probe, or of deleting a topic's objects.
    problem: Mutex<Option<String>>,
    failure_lines: LogLimiter,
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
    failure: Option<String>,
    backoff_ms: u64,
    retry_at_ms: u64,
}

impl Tiering {
    /// Opens and probes the store, if `remote.storage.url` is set.
    pub(crate) async fn open(config: &NodeConfig) -> Result<Option<Self>, String> {
        let Some(url) = config.remote_storage_url.clone() else { return Ok(None) };
        let store = chronik_store::open(&StoreOptions {
            url,
            endpoint: config.remote_storage_endpoint.clone(),
            region: config.remote_storage_region.clone(),
            credentials_file: config.remote_storage_credentials_file.clone(),
            ca_file: config.remote_storage_ca_file.clone(),
            instance_role: config.remote_storage_instance_role,
        })?;
        let tiering = Self {
            store: CountedStore::new(store),
            is_probed: AtomicBool::new(false),
            turns: Semaphore::new(WRITERS_MAX),
            led: Mutex::default(),
            problem: Mutex::default(),
            failure_lines: LogLimiter::default(),
        };
        match tokio::time::timeout(PROBE_WAIT, tiering.probe()).await {
            Ok(Ok(())) => return Ok(Some(tiering)),
            Ok(Err(ProbeError::Unsuitable(why))) => return Err(why),
            Ok(Err(ProbeError::Unavailable(_))) => {}
            Err(_) => *tiering.problem.lock() = Some("the object store has not responded yet".to_owned()),
        }
        let error = tiering.problem.lock().clone().unwrap_or_default();
        tracing::warn!(%error, "the object store is unavailable; uploads wait for it");
        Ok(Some(tiering))
    }

    async fn probe(&self) -> Result<(), ProbeError> {
        let probed = chronik_store::probe(&*self.store, format!("probe-{}", random::uuid().to_hex())).await;
        self.is_probed.store(probed.is_ok(), Ordering::Release);
        *self.problem.lock() = probed.as_ref().err().map(ToString::to_string);
        probed
    }

    pub(super) fn reader(&self, config: &NodeConfig) -> RemoteReader {
        RemoteReader::new(self.store.clone(), config.remote_cache_bytes)
    }

    /// Starts the due steps of all partitions. Runs as long as the replicas exist.
    pub(super) async fn run(weak: Weak<Replicas>) {
        while let Some(replicas) = weak.upgrade().filter(|replicas| !replicas.node.is_closing()) {
            let Some(tiering) = &replicas.tiering else { return };
            tiering.start_due(&replicas);
            let tick = replicas.settings.fixed.remote_upload_interval_ms.min(TICK_MS);
            drop(replicas);
            tokio::time::sleep(Duration::from_millis(tick)).await;
        }
    }

    /// Repeats the probe until it passes. On the metadata leader, deletes the objects of deleted topics.
    pub(super) async fn maintain(weak: Weak<Replicas>) {
        let (mut clean_at, mut has_history) = (None, false);
        while let Some(replicas) = weak.upgrade().filter(|replicas| !replicas.node.is_closing()) {
            let Some(tiering) = &replicas.tiering else { return };
            let offset = replicas.metadata.image().offset();
            let is_probed = tiering.is_probed.load(Ordering::Acquire) || tiering.probe().await.is_ok();
            has_history = has_history || (is_probed && tiering.finds_history(&replicas).await);
            if has_history {
                let is_due = replicas.metadata.controller() == replicas.node.id && clean_at != Some(offset);
                let deleted = if is_due { tiering.delete_topics(&replicas).await } else { Ok(()) };
                clean_at = if is_due && deleted.is_ok() { Some(offset) } else { clean_at };
                *tiering.problem.lock() =
                    deleted.err().map(|error| format!("deleting a topic's objects: {error}"));
            }
            drop(replicas);
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    /// Checks that the store has a committed manifest, if there is any. With a wrong URL, deleting a topic would
    /// succeed and leave its objects behind.
    async fn finds_history(&self, replicas: &Replicas) -> bool {
        let image = replicas.metadata.image();
        let live = image
            .remote_logs()
            .find(|((topic, _), remote)| remote.start < remote.end && image.topic_by_id(topic).is_some());
        let (Some(((topic_id, partition), remote)), Some(reader)) = (live, &replicas.remote_reads.reader)
        else {
            return true;
        };
        let prefix = prefix_of(image.cluster_id(), PartitionKey { topic_id, partition });
        let Err(error) = reader.max_timestamp(&prefix, &remote).await else { return true };
        *self.problem.lock() =
            Some(format!("{error}; is remote.storage.url the one that the records were uploaded to?"));
        false
    }

    async fn delete_topics(&self, replicas: &Replicas) -> Result<(), RemoteError> {
        let image = replicas.metadata.image();
        let deleted = image.remote_logs().filter(|((topic, _), _)| image.topic_by_id(topic).is_none());
        for (topic, partition) in deleted.map(|(key, _)| key).collect::<Vec<_>>() {
            let prefix = prefix_of(image.cluster_id(), PartitionKey { topic_id: topic, partition });
            delete_partition(&*self.store, &prefix).await?;
            let mut results =
                replicas.metadata.commit(vec![Command::ForgetRemoteLog { topic, partition }]).await;
            results.pop().transpose().map_err(|error| RemoteError::Local(error.to_string()))?;
        }
        Ok(())
    }

    fn start_due(&self, replicas: &Arc<Replicas>) {
        let (now_ms, wall_ms) = (replicas.node.now_ms(), replicas.node.wall_ms());
        let mut all = self.led.lock();
        let mut before = std::mem::take(&mut *all);
        for topic in replicas.topics.all() {
            for partition in topic.partitions() {
                let Some(epoch) = partition.led_epoch() else { continue };
                let (policy, remote) = (partition.settings().tiering, partition.remote());
                if !policy.is_enabled && remote.is_none() {
                    continue;
                }
                let known = before.remove(&partition.key()).filter(|led| led.epoch == epoch);
                let led = all
                    .entry(partition.key())
                    .or_insert(known.unwrap_or(LedRemoteLog { epoch, ..Default::default() }));
                remote.inspect(|remote| replicas.align_local_start(partition, remote));
                let local = led.observe(partition, remote.as_ref(), now_ms);
                match next_step(&policy, remote.as_ref(), &local, wall_ms) {
                    _ if led.is_running => {}
                    None if led.failure.is_none() => {}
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

impl LedRemoteLog {
    /// Updates the figures, and returns the state of the local log.
    fn observe(&mut self, partition: &Partition, remote: Option<&RemoteLog>, now_ms: u64) -> LocalLog {
        let (log, policy) = (&partition.log, partition.settings().tiering);
        let (start, stable) = (log.log_start_offset(), partition.last_stable_offset());
        let from = upload_start(remote, start);
        let is_pending = from < stable && policy.is_enabled && policy.copies;
        let share =
            stable.saturating_sub(from) as f64 / log.log_end_offset().saturating_sub(start).max(1) as f64;
        self.pending_bytes = if is_pending { (share * log.size() as f64) as u64 } else { 0 };
        self.pending_since_ms = is_pending.then(|| self.pending_since_ms.unwrap_or(now_ms));
        self.remote_bytes = remote.map_or(0, |remote| remote.bytes);
        // The estimate may start an upload. Retention gets a lower bound, so that it never deletes too much.
        let pending_ms = match self.pending_bytes >= policy.segment_bytes {
            true => u64::MAX,
            false => self.pending_since_ms.map_or(0, |since| now_ms.saturating_sub(since)),
        };
        LocalLog { start, stable, pending_bytes: log.segment_bytes_from(from), pending_ms }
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
            let store: Arc<dyn ObjectStore> = tiering.store.clone();
            RemoteWriter::new(store, prefix.clone(), self.epoch, replicas.node.incarnation.to_hex())
        });
        let outcome = self.execute_due(tiering, &mut writer).await;
        let now_ms = replicas.node.now_ms();
        if replicas.metadata.image().topic_by_id(&key.topic_id).is_none() {
            // The metadata leader may have deleted the topic's objects before this upload arrived.
            let _ = delete_partition(&*tiering.store, &prefix).await;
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
                return match remote.filter(|_| has_failed) {
                    Some(remote) => writer.delete_orphans(&remote).await,
                    None => Ok(()),
                };
            };
            if !matches!(step, Step::Commit(_)) && turn.is_none() {
                if !tiering.is_probed.load(Ordering::Acquire) {
                    return Err(RemoteError::Local("the object store has not passed its probe".to_owned()));
                }
                turn = tokio::time::timeout(TURN_WAIT, tiering.turns.acquire()).await.ok();
                continue;
            }
            writer
                .execute(self, (step, remote.unwrap_or_default()), (&policy, &local), node.wall_ms())
                .await?;
            turn = None;
            let is_caught_up = step == Step::Upload && partition.uploaded_end() >= local.stable;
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
        let ((lag_ms, lag_bytes), log) = (settings.copy_lag, self.partition.log.clone());
        let later_bytes =
            self.with_state(|led| led.pending_bytes.saturating_sub(settings.tiering.segment_bytes));
        if lag_ms == 0 || u64::try_from(lag_bytes).is_ok_and(|lag| later_bytes.unwrap_or(0) >= lag) {
            return stable;
        }
        let wall_ms = self.replicas.node.wall_ms();
        let recent = wall_ms.saturating_sub(lag_ms).max(0);
        let find = move || -> Result<i64, ReadError> {
            // As in Kafka, a timestamp in the future delays nothing.
            let found = log
                .offset_for_timestamp(recent)?
                .filter(|found| found.timestamp <= wall_ms.saturating_add(TICK_MS as i64));
            let end = found.map_or(stable, |found| found.offset.min(stable));
            Ok(if log.read(from, 0, end, true)?.bytes > 0 { end } else { from })
        };
        if lag_ms < 0 {
            return from;
        }
        // After an error, the upload's own read reports it.
        tokio::task::spawn_blocking(find).await.ok().and_then(Result::ok).unwrap_or(stable)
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
            let mut room = usize::try_from(bytes)?;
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
            if log.log_start_offset() > from || partition.led_epoch() != Some(epoch) {
                return Err("it changed during the read".into());
            }
            Ok(LocalBatches { parts, aborted: aborted.map(range).collect() })
        };
        let read = tokio::task::spawn_blocking(read).await.unwrap_or_else(|error| Err(error.into()));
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
        let agrees = || {
            let found = partition.log.end_offset_for_epoch(remote.end_epoch);
            found.is_none_or(|(epoch, end)| epoch == remote.end_epoch && end >= remote.end)
        };
        let start = if remote.start < remote.end && !agrees() { remote.end } else { remote.start };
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
            let is_needed = image.remote_logs().any(|(_, remote)| remote.bytes > 0);
            return is_needed.then(|| NOT_CONFIGURED.to_owned());
        };
        let problem = tiering.problem.lock().clone();
        problem.or_else(|| tiering.led.lock().values().filter_map(|led| led.failure.as_ref()).min().cloned())
    }

    pub(super) fn write_tiering_metrics(&self, page: &mut MetricsPage) {
        page.value(&families::REMOTE_FAILING, u8::from(self.tiering_problem().is_some()));
        let (mut remote_bytes, mut pending_bytes, mut lag_ms, now_ms) = (0u64, 0u64, 0, self.node.now_ms());
        if let Some(tiering) = &self.tiering {
            for led in tiering.led.lock().values() {
                remote_bytes = remote_bytes.saturating_add(led.remote_bytes);
                pending_bytes = pending_bytes.saturating_add(led.pending_bytes);
                lag_ms = lag_ms.max(led.pending_since_ms.map_or(0, |since| now_ms.saturating_sub(since)));
            }
        }
        page.value(&families::REMOTE_BYTES, remote_bytes);
        page.value(&families::REMOTE_PENDING, pending_bytes);
        page.value(&families::REMOTE_LAG, lag_ms as f64 / 1e3);
        page.value(
            &families::REMOTE_CACHE,
            self.remote_reads.reader.as_ref().map_or(0, RemoteReader::cached_bytes),
        );
        page.lines(
            &families::REMOTE_OPERATIONS,
            self.tiering.iter().flat_map(|tiering| tiering.store.counts()),
        );
    }
}
