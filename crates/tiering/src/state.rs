//! This node's uploads and recovery points, and what it reports of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::sync::Mutex;
use chronik_context::metric_families as families;
use chronik_meta::RemoteLogKind;
use chronik_metrics::MetricsPage;
use chronik_partitions::{NOT_CONFIGURED, WriteSource};
use chronik_remote::RecoveryPoint;
use chronik_status::{RecoveryPointStatus, RemoteNodeStatus, RemoteStatus, RemoteUsage};

use crate::context::TieringContext;
use crate::store::TieredStore;
use crate::uploads::Uploader;

/// What the metadata leader reports of its recovery points.
#[derive(Default)]
pub(crate) struct RecoveryProgress {
    pub(crate) point: Option<RecoveryPointStatus>,
    pub(crate) delay: Option<String>,
    pub(crate) waits_for_transactions: bool,
    /// When the last attempt succeeded, or the node started to try, on the monotonic clock.
    pub(crate) current_at_ms: Option<u64>,
}

/// The state of tiered storage on this node.
pub(crate) struct TieringState {
    context: Arc<TieringContext>,
    /// `None` without `remote.storage.url`.
    uploader: Option<Arc<Uploader>>,
    /// Held while a recovery point is written or imported.
    pub(crate) latest: tokio::sync::Mutex<Option<RecoveryPoint>>,
    pub(crate) progress: Mutex<RecoveryProgress>,
    /// Why recovery points are overdue, or a read replica cannot follow them.
    pub(crate) problem: Mutex<Option<String>>,
}

impl TieringState {
    pub(crate) fn new(context: &Arc<TieringContext>, uploader: Option<Arc<Uploader>>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            uploader,
            latest: tokio::sync::Mutex::default(),
            progress: Mutex::default(),
            problem: Mutex::default(),
        })
    }

    pub(crate) fn uploader(&self) -> Result<&Arc<Uploader>, String> {
        self.uploader.as_ref().ok_or_else(|| {
            format!(
                "node {} has no object store: set remote.storage.url on every node, and restart them",
                self.context.node.id
            )
        })
    }

    /// Returns why tiered storage is failing on this node, if it is.
    pub(crate) fn tiering_problem(&self) -> Option<String> {
        let Some(uploader) = &self.uploader else {
            let image = self.context.metadata.image();
            // Snapshots are only copies.
            let is_needed = image
                .remote_logs()
                .any(|(_, remote)| remote.bytes > 0 && remote.kind != RemoteLogKind::Snapshot);
            return is_needed
                .then(|| NOT_CONFIGURED.to_owned())
                .or_else(|| self.context.replicas.download_problem());
        };
        let problem =
            uploader.store.problem.lock().clone().or_else(|| self.context.replicas.download_problem());
        let problem = problem.or_else(|| uploader.failure());
        problem.or_else(|| self.problem.lock().clone())
    }

    pub(crate) fn own_status(&self, wanted: Option<&str>) -> RemoteStatus {
        let mut node = RemoteNodeStatus {
            node_id: self.context.node.id,
            url: self.context.settings.fixed.remote_storage_url.clone(),
            follows: self.context.settings.fixed.remote_storage_follow.clone(),
            problem: self.tiering_problem(),
            ..RemoteNodeStatus::default()
        };
        let mut logs = Vec::new();
        if let Ok(uploader) = self.uploader() {
            node.operations =
                uploader.store.operations().map(|(name, count)| (name.to_owned(), count)).into();
            (node.cache_bytes, node.cache_disk_bytes) = uploader.store.reader.cached_bytes();
            let (topics, now_ms) = (self.context.replicas.topics().all(), self.context.node.now_ms());
            let listed = topics.iter().filter(|topic| wanted.is_none_or(|wanted| &*topic.name == wanted));
            let led = listed.flat_map(|topic| topic.partitions()).filter(|partition| {
                let is_tiered = partition.settings().tiering.is_enabled && !uploader.store.is_read_replica;
                partition.is_leader() && (is_tiered || partition.write_source() == WriteSource::Bucket)
            });
            let entries = led.map(|partition| uploader.usage(partition, now_ms));
            logs = merged(entries.map(|entry| RemoteUsage {
                partition: entry.partition.filter(|_| wanted.is_some()),
                ..entry
            }));
        }
        let progress = self.progress.lock();
        RemoteStatus {
            recovery_point: progress.point.clone().map(|point| self.context.aged(point)),
            recovery_point_delay: progress.delay.clone(),
            waits_for_transactions: progress.waits_for_transactions,
            nodes: vec![node],
            logs,
        }
    }

    pub(crate) fn write_metrics(&self, page: &mut MetricsPage) {
        page.value(&families::REMOTE_FAILING, u8::from(self.tiering_problem().is_some()));
        let (remote_bytes, pending_bytes, lag_ms) =
            self.uploader.as_ref().map(|uploader| uploader.totals()).unwrap_or_default();
        page.value(&families::REMOTE_BYTES, remote_bytes);
        page.value(&families::REMOTE_PENDING, pending_bytes);
        page.value(&families::REMOTE_LAG, lag_ms as f64 / 1e3);
        let store = self.uploader.as_ref().map(|uploader| &*uploader.store);
        let (in_memory, on_disk) = store.map(|store| store.reader.cached_bytes()).unwrap_or_default();
        page.value(&families::REMOTE_CACHE, in_memory);
        page.value(&families::REMOTE_CACHE_DISK, on_disk);
        let operations = store.into_iter().flat_map(TieredStore::operations);
        page.lines(&families::REMOTE_OPERATIONS, operations.map(|(name, count)| ([name], count as f64)));
        let point = self.progress.lock().point.clone();
        page.value(
            &families::RECOVERY_POINT_AGE,
            point.map_or(0, |point| self.context.aged(point).age_ms) as f64 / 1e3,
        );
    }
}

/// Sums the entries with the same topic and partition, and orders them.
pub(crate) fn merged(entries: impl Iterator<Item = RemoteUsage>) -> Vec<RemoteUsage> {
    let mut sums = BTreeMap::<_, RemoteUsage>::new();
    for entry in entries {
        sums.entry((entry.topic.clone(), entry.partition)).and_modify(|sum| sum.add(&entry)).or_insert(entry);
    }
    sums.into_values().collect()
}
