//! The state of the tiered partitions that this node leads, and their figures.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use chronik_base::LogLimiter;
use chronik_base::sync::Mutex;
use chronik_log::PartitionKey;
use chronik_meta::RemoteLogKind;
use chronik_partitions::{Partition, WriteSource};
use chronik_remote::{RequestedChange, upload_start};
use chronik_status::RemoteUsage;
use tokio::sync::Semaphore;

use super::led::LedRemoteLog;
use crate::context::TieringContext;
use crate::error::TieringError;
use crate::store::TieredStore;

/// The number of partitions that use the store at once. Each holds up to `remote.segment.bytes` in memory.
const WRITERS_MAX: usize = 4;

/// The node's object store, and the state of the partitions that write to it.
pub(crate) struct Uploader {
    pub(super) context: Arc<TieringContext>,
    pub(crate) store: Arc<TieredStore>,
    pub(super) turns: Semaphore,
    pub(super) led: Mutex<HashMap<PartitionKey, LedRemoteLog>>,
    pub(super) writes_bundles: AtomicBool,
    pub(super) failure_lines: LogLimiter,
}

impl Uploader {
    pub(crate) fn new(context: &Arc<TieringContext>, store: TieredStore) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            store: Arc::new(store),
            turns: Semaphore::new(WRITERS_MAX),
            led: Mutex::default(),
            writes_bundles: AtomicBool::new(false),
            failure_lines: LogLimiter::default(),
        })
    }

    /// Returns the failure of one of the partitions, if any is failing.
    pub(crate) fn failure(&self) -> Option<String> {
        self.led.lock().values().filter_map(|led| led.failure.as_ref()).min().cloned()
    }

    /// Returns the offsets of each partition whose records are only in uploads that the metadata has lost.
    pub(crate) fn lost_uploads(&self) -> Vec<(PartitionKey, Range<i64>)> {
        let mut lost = Vec::from_iter(
            self.led.lock().iter().filter_map(|(key, led)| Some((*key, led.lost_uploads.clone()?))),
        );
        lost.sort_by_key(|(key, _)| *key);
        lost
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

    /// Returns a partition whose remote log stays although tiering is turned off, and why.
    pub(crate) fn kept_log(&self) -> Option<String> {
        self.led.lock().values().filter_map(|led| led.kept_because.as_ref()).min().cloned()
    }

    pub(super) fn bundles(&self) -> bool {
        self.writes_bundles.load(Ordering::Relaxed)
    }

    /// Changes the state of a leadership, which may have begun since the last check.
    pub(super) fn with_leadership<T>(
        &self,
        partition: &Partition,
        epoch: i32,
        change: impl FnOnce(&mut LedRemoteLog) -> T,
    ) -> T {
        let mut all = self.led.lock();
        let led = all.entry(partition.key()).or_insert_with(|| LedRemoteLog::new(epoch));
        if led.epoch != epoch {
            *led = LedRemoteLog::new(epoch);
        }
        change(led)
    }

    /// Starts a change in the partitions that have not had request `id` yet. Returns how many are still at it.
    pub(crate) fn request(&self, id: u64, change: RequestedChange) -> Result<u64, TieringError> {
        let (mut busy, mut failure) = (0, None);
        for topic in self.context.replicas.topics().all() {
            for partition in
                topic.partitions().filter(|one| one.remote().is_some_and(|remote| remote.bytes > 0))
            {
                let Some(epoch) = partition.led_epoch() else { continue };
                self.with_leadership(partition, epoch, |led| {
                    // A detach is one request after another.
                    let own_failure = led
                        .request_failure
                        .take()
                        .filter(|_| led.request_id == id || change == RequestedChange::Detach);
                    failure = own_failure.or(failure.take());
                    if led.request_id != id && led.requested.is_none() && failure.is_none() {
                        (led.request_id, led.requested) = (id, Some(change));
                    }
                    busy += u64::from(led.requested.is_some());
                });
            }
        }
        failure.map_or(Ok(busy), Err)
    }

    /// Returns the figures of a partition that this node leads.
    pub(crate) fn usage(&self, partition: &Partition, now_ms: u64) -> RemoteUsage {
        let remote = partition.remote().unwrap_or_default();
        let pending =
            self.led.lock().get(&partition.key()).map(|led| (led.pending_bytes, led.lag_ms(now_ms)));
        let (pending_bytes, upload_lag_ms) = pending.unwrap_or_default();
        let log = partition.local_log();
        let only_local =
            log.estimated_bytes(upload_start(Some(&remote), log.log_start_offset()), log.log_end_offset());
        let total_bytes = match remote.kind {
            RemoteLogKind::Snapshot => log.size(),
            _ => log.size().max(remote.bytes.saturating_add(only_local)),
        };
        RemoteUsage {
            total_bytes,
            topic: partition.topic.to_string(),
            partition: Some(partition.index),
            local_bytes: partition.local_log().size(),
            remote_bytes: remote.bytes,
            segments: remote.segments,
            pending_bytes,
            upload_lag_ms,
            uses_other_cluster: remote.depends_on_other(self.context.metadata.image().cluster_id())
                || partition.write_source() == WriteSource::Bucket,
        }
    }
}
