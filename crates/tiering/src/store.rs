//! The node's object store, and whether this node may write to it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::sync::Mutex;
use chronik_base::{Timestamp, Uuid, random};
use chronik_context::{BorrowingFuture, Metadata, Node, NodeSettings};
use chronik_identity::DirectoryOrigin;
use chronik_log::PartitionKey;
use chronik_meta::{Lineage, RemoteLog};
use chronik_partitions::prefix_of;
use chronik_remote::{DiskCache, RecoveryPoint, RemoteError, RemoteReader};
use chronik_store::{ObjectStore, ProbeError, StoreDirectory, StoreError, StoreOptions};
use tokio::sync::Notify;

use crate::context::TieringContext;
use crate::counted_store::CountedStore;
use crate::error::TieringError;
use crate::lost_objects::{find_lost_objects, reject_lost, require_no_uploads, require_uploads};
use crate::origin::DirectoryPlace;
use crate::recovered::adopt_uploads;

/// How long the start waits for the probe. An unavailable store must not stop local traffic.
const PROBE_WAIT: Duration = Duration::from_secs(3);
/// How often, and how many times, a writer looks for the result of the checks. They can include a challenge.
const CHECK_POLL: Duration = Duration::from_millis(100);
const CHECK_POLLS: u32 = 400;
const CLEAN_INTERVAL: Duration = Duration::from_secs(2);

const NOT_CHECKED: &str = "the node has not checked the object store yet";

/// The node's object store.
pub struct TieredStore {
    objects: Arc<CountedStore>,
    pub(crate) reader: RemoteReader,
    pub(crate) is_read_replica: bool,
    is_probed: AtomicBool,
    /// Nothing is written before the store has passed the probe, and is known to be this cluster's.
    is_writable: AtomicBool,
    /// The last failure of those checks.
    pub(crate) problem: Mutex<Option<TieringError>>,
    pub(crate) needs_check: Notify,
    /// The remote logs of the latest recovery point, while that is from a later state of this cluster.
    pub(crate) later_logs: Mutex<Vec<(PartitionKey, RemoteLog)>>,
    /// The recovery point of the quorum that `chronik cluster recover` has replaced.
    pub(crate) recovered_point: Option<u64>,
    recorded_place: Mutex<DirectoryPlace>,
    place: DirectoryPlace,
}

impl TieredStore {
    /// Opens and probes the store, if `remote.storage.url` is set.
    ///
    /// # Errors
    /// The settings are invalid, the store is unsuitable, or a recovered node cannot reach it.
    pub fn open<'a>(
        settings: &'a NodeSettings,
        node: &'a Node,
        objects: Option<Arc<dyn ObjectStore>>,
    ) -> BorrowingFuture<'a, Result<Option<Self>, TieringError>> {
        Box::pin(async move {
            let config = &settings.fixed;
            let Some(url) = config.remote_storage_url.clone() else { return Ok(None) };
            let is_read_replica = config.remote_storage_follow.is_some();
            let (recorded_place, place) = DirectoryPlace::read(node);
            let options = StoreOptions {
                url,
                endpoint: config.remote_storage_endpoint.clone(),
                region: config.remote_storage_region.clone(),
                credentials_file: config.remote_storage_credentials_file.clone(),
                ca_file: config.remote_storage_ca_file.clone(),
                instance_role: config.remote_storage_instance_role,
                proxy: config.remote_storage_proxy.clone(),
                kms_key_id: config.remote_storage_kms_key_id.clone(),
                virtual_hosted: config.remote_storage_virtual_hosted,
                marks: recorded_place.marks.clone(),
            };
            let objects =
                objects.map_or_else(|| chronik_store::open(&options), Ok).map_err(TieringError::Conflict)?;
            let is_copy = |cluster| {
                let verdict = node.judge_disk(|evidence| {
                    place.in_cluster(cluster).compare(&recorded_place, &mut evidence.place)
                });
                verdict.origin == DirectoryOrigin::Copy
            };
            let recovered_point = match is_read_replica {
                true => None,
                false => adopt_uploads(node, &settings.now().settings, &objects, is_copy).await?,
            };
            let (objects, path) =
                (CountedStore::new(objects, is_read_replica), node.data_path.join("remote-cache"));
            let disk = DiskCache::open(node.host.clone(), path.clone(), config.remote_cache_disk_bytes).unwrap_or_else(|error| {
                tracing::warn!(path = %path.display(), %error, "failed to create the remote read cache; using only memory");
                None
            });
            let store = Self {
                reader: RemoteReader::new(objects.clone(), config.remote_cache_bytes, disk),
                objects,
                is_read_replica,
                is_probed: AtomicBool::new(false),
                is_writable: AtomicBool::new(false),
                problem: Mutex::default(),
                needs_check: Notify::new(),
                later_logs: Mutex::default(),
                recovered_point,
                recorded_place: Mutex::new(recorded_place),
                place,
            };
            let error = match tokio::time::timeout(PROBE_WAIT, store.probe()).await {
                Ok(Ok(())) => return Ok(Some(store)),
                Ok(Err(error @ ProbeError::Unsuitable(_))) => return Err(error.into()),
                Ok(Err(error)) => error.into(),
                Err(_) => TieringError::Unavailable("the object store has not responded yet".to_owned()),
            };
            tracing::warn!(%error, "the object store is unavailable; uploads wait for it");
            *store.problem.lock() = Some(error);
            Ok(Some(store))
        })
    }

    pub(crate) async fn probe(&self) -> Result<(), ProbeError> {
        if !self.is_read_replica && !self.is_probed.load(Ordering::Acquire) {
            chronik_store::probe(&*self.objects, format!("probe-{}", random::uuid().to_hex())).await?;
            self.is_probed.store(true, Ordering::Release);
        }
        Ok(())
    }

    /// Returns the reader of remote logs.
    pub fn reader(&self) -> RemoteReader {
        self.reader.clone()
    }

    pub(crate) fn objects(&self) -> Arc<dyn ObjectStore> {
        self.objects.clone()
    }

    /// Marks the directory of a `file://` bucket, and returns when it was created.
    pub(crate) async fn mark_directory(&self) -> Result<Option<Timestamp>, TieringError> {
        let Some(directory) = self.objects.directory() else { return Ok(None) };
        Ok(directory.mark().await?)
    }

    /// Looks for a replacement of a `file://` bucket's directory, as every request does.
    pub(crate) async fn check_directory(&self) {
        if let Some(directory) = self.objects.directory() {
            // Requests report a directory that hangs.
            let _ = directory.is_replaced().await;
        }
    }

    /// See [`StoreDirectory::replacement`].
    pub(crate) fn replacement(&self) -> Option<String> {
        self.objects.directory()?.replacement()
    }

    /// Returns the number of operations of each type since the start.
    pub(crate) fn operations(&self) -> [(&'static str, u64); 4] {
        self.objects.counts()
    }

    pub(crate) fn is_writable(&self) -> bool {
        self.is_writable.load(Ordering::Acquire)
    }

    pub(crate) fn set_writable(&self, is_writable: bool) {
        if is_writable {
            *self.later_logs.lock() = Vec::new();
        }
        if self.is_writable.swap(is_writable, Ordering::AcqRel) && !is_writable {
            self.needs_check.notify_one();
        }
    }

    /// Returns whether a small object exists.
    pub(crate) async fn has(&self, key: String) -> Result<bool, TieringError> {
        match self.objects.get(key, None).await {
            Err(StoreError::NotFound(_)) => Ok(false),
            found => found.map(|_| true).map_err(TieringError::from),
        }
    }

    pub(crate) fn origin(&self, context: &TieringContext, cluster: Uuid) -> DirectoryOrigin {
        let (place, recorded) = (self.place.in_cluster(cluster), self.recorded_place.lock().clone());
        let verdict = context.node.judge_disk(|evidence| {
            place.compare(&recorded, &mut evidence.place);
            evidence.place.is_relocated = context.peers.is_newly_relocated();
        });
        verdict.origin
    }

    /// Records that the data directory is the original, or a copy. A hung disk delays only the file.
    pub(crate) fn record_place(&self, context: &TieringContext, is_copy: bool) {
        let (mut place, node) =
            (self.place.in_cluster(context.metadata.image().cluster_id()), context.node.clone());
        place.is_copy = is_copy;
        place.set_marks(
            self.objects.directory().and_then(StoreDirectory::current_mark),
            &self.recorded_place.lock(),
        );
        node.judge_disk(|evidence| evidence.place.is_claimed = false);
        if std::mem::replace(&mut *self.recorded_place.lock(), place.clone()) != place {
            chronik_tasks::spawn_blocking(move || place.write(&node));
        }
    }

    /// If the directory of a `file://` bucket is replaced, checks the present one as a new bucket, and returns true.
    /// Otherwise makes a copy of the data directory the original, unless that still runs or the bucket has a later state.
    pub(crate) async fn claim(&self, context: &TieringContext) -> Result<bool, TieringError> {
        if self.is_read_replica {
            return self.writable().await.map(|()| false);
        }
        let is_replaced = self.give_up_replaced_directory(context).await?;
        if self.is_writable() {
            // Nothing is left to claim, but an outdated copy of the bucket passes all other checks.
            self.require_own_uploads(context).await?;
        } else {
            context.node.judge_disk(|evidence| evidence.place.is_claimed |= !is_replaced);
            self.needs_check.notify_one();
            // A check that is running may still fail, and so may one that comes before another node's claim.
            for _ in 0..CHECK_POLLS / 10 {
                tokio::time::sleep(CHECK_POLL).await;
                if self.problem.lock().is_none() {
                    break;
                }
            }
        }
        self.writable().await.map(|()| is_replaced)
    }

    async fn require_own_uploads(&self, context: &TieringContext) -> Result<(), TieringError> {
        context.metadata.quorum().catch_up().await?;
        let image = context.metadata.image();
        let lost = find_lost_objects(&self.objects(), &image).await?;
        for lost in &lost {
            self.reader.note_failure(&prefix_of(image.cluster_id(), lost.key), lost.remote.end - 1);
        }
        reject_lost(&image, &lost)
    }

    /// Changes nothing if the present directory lacks uploads.
    async fn give_up_replaced_directory(&self, context: &TieringContext) -> Result<bool, TieringError> {
        let Some(directory) = self.objects.directory() else { return Ok(false) };
        if !directory.is_replaced().await? {
            return Ok(false);
        }
        context.metadata.quorum().catch_up().await?;
        if !directory.exists().await? {
            // Opening the store would create it.
            require_no_uploads(&context.metadata.image())?;
        }
        let url = context.settings.fixed.remote_storage_url.clone().unwrap_or_default();
        let open = move || chronik_store::open(&StoreOptions { url, ..StoreOptions::default() });
        let present = chronik_tasks::spawn_blocking(open).await?.map_err(TieringError::Conflict)?;
        require_uploads(&present, &context.metadata.image()).await?;
        *self.problem.lock() = Some(TieringError::Unavailable(NOT_CHECKED.to_owned()));
        self.is_probed.store(false, Ordering::Release);
        self.set_writable(false);
        tracing::warn!("giving up the previous directory of remote.storage.url");
        directory.forget_mark();
        Ok(true)
    }

    /// Waits for the checks of a node that has just started.
    ///
    /// # Errors
    /// Why the node must not write.
    pub(crate) async fn writable(&self) -> Result<(), TieringError> {
        if self.is_read_replica {
            return Err(TieringError::Conflict("this cluster is a read replica (remote.storage.follow), and does not change the object store".to_owned()));
        }
        for _ in 0..CHECK_POLLS {
            if self.is_writable() {
                return Ok(());
            }
            if let Some(problem) = self.problem.lock().clone() {
                return Err(problem);
            }
            tokio::time::sleep(CHECK_POLL).await;
        }
        Err(TieringError::Unavailable(NOT_CHECKED.to_owned()))
    }

    /// Returns the cluster's latest recovery point. If another history of this cluster wrote it, the node stops writing.
    ///
    /// # Errors
    /// A request failed, or one of the two clusters is a copy.
    pub(crate) async fn own_recovery_point(
        &self,
        metadata: &Metadata,
    ) -> Result<Option<RecoveryPoint>, TieringError> {
        let cluster = metadata.image().cluster_id();
        let point = RecoveryPoint::newest(&*self.objects, cluster, 0).await.map_err(|error| match error {
            RemoteError::Unreadable { .. } => TieringError::Conflict(format!(
                "{error}; if it is damaged, delete it and run `chronik storage sync`"
            )),
            error => error.into(),
        })?;
        if let Some(point) = &point {
            self.check_lineage(metadata, point).await?;
        }
        Ok(point)
    }

    /// Stops all writes if `point` is from another history of this cluster.
    pub(crate) async fn check_lineage(
        &self,
        metadata: &Metadata,
        point: &RecoveryPoint,
    ) -> Result<(), TieringError> {
        let (Some(position), cluster) = (point.position, point.image.cluster_id()) else { return Ok(()) };
        if metadata.image().lineage_of(position) != Lineage::Contained {
            metadata.quorum().catch_up().await?;
        }
        if metadata.image().lineage_of(position) == Lineage::Contained {
            return Ok(());
        }
        self.set_writable(false);
        let logs = point
            .image
            .remote_logs()
            .map(|((topic_id, partition), log)| (PartitionKey { topic_id, partition }, log));
        *self.later_logs.lock() = logs.collect();
        Err(TieringError::Conflict(format!(
            "the bucket has a later state of cluster {cluster}, so this cluster is a copy, or has lost metadata, and \
             writes nothing there; stop its nodes. Then `chronik cluster new-id` keeps this state, without the later \
             uploads, and `chronik storage detach` saves its objects from the other cluster's deletions, within \
             remote.deletion.delay.ms; if the other cluster is gone and this one has had no writes since, `chronik \
             cluster recover` adopts them"
        )))
    }

    /// Evicts deleted topics from the read cache. This repeats, because a read may complete after the deletion.
    pub(crate) async fn clean_cache(reader: RemoteReader, weak: Weak<TieringContext>) {
        while let Some(image) = weak.upgrade().map(|context| context.metadata.image()) {
            reader.evict_topics(move |topic| image.topic_by_id(topic).is_none()).await;
            tokio::time::sleep(CLEAN_INTERVAL).await;
        }
    }
}
