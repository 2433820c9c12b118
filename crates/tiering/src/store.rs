//! The node's object store: opens it, decides whether this node may write to it, and deletes the objects of deleted
//! topics.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::sync::Mutex;
use chronik_base::{mutant, random};
use chronik_config::NodeConfig;
use chronik_context::{Metadata, Node};
use chronik_log::PartitionKey;
use chronik_meta::{Command, Lineage, RemoteLogKind};
use chronik_partitions::prefix_of;
use chronik_remote::{DiskCache, RecoveryPoint, RemoteError, RemoteReader, delete_partition};
use chronik_store::{ObjectStore, ProbeError, StoreOptions};

use crate::context::TieringContext;
use crate::counted_store::CountedStore;

/// How long the start waits for the probe. An unavailable store must not stop local traffic.
const PROBE_WAIT: Duration = Duration::from_secs(3);
/// The interval between checks, and between retries of those that need requests.
const TICK: Duration = Duration::from_millis(250);
const RETRY: Duration = Duration::from_secs(1);
const CLEAN_INTERVAL: Duration = Duration::from_secs(2);

/// The node's object store.
pub struct TieredStore {
    objects: Arc<CountedStore>,
    pub(crate) reader: RemoteReader,
    pub(crate) is_read_replica: bool,
    is_probed: AtomicBool,
    /// Nothing is written before the store has passed the probe, and is known to be this cluster's.
    is_writable: AtomicBool,
    /// The last failure of those checks, or of deleting a topic's objects.
    pub(crate) problem: Mutex<Option<String>>,
}

impl TieredStore {
    /// Opens and probes the store, if `remote.storage.url` is set.
    ///
    /// # Errors
    /// The settings are invalid, or the store is unsuitable.
    pub async fn open(
        config: &NodeConfig,
        node: &Node,
        objects: Option<Arc<dyn ObjectStore>>,
    ) -> Result<Option<Self>, String> {
        let Some(url) = config.remote_storage_url.clone() else { return Ok(None) };
        let is_read_replica = config.remote_storage_follow.is_some();
        let options = StoreOptions {
            url,
            endpoint: config.remote_storage_endpoint.clone(),
            region: config.remote_storage_region.clone(),
            credentials_file: config.remote_storage_credentials_file.clone(),
            ca_file: config.remote_storage_ca_file.clone(),
            instance_role: config.remote_storage_instance_role,
        };
        let objects = objects.map_or_else(|| chronik_store::open(&options), Ok)?;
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
        };
        let error = match tokio::time::timeout(PROBE_WAIT, store.probe()).await {
            Ok(Ok(())) => return Ok(Some(store)),
            Ok(Err(ProbeError::Unsuitable(why))) => return Err(why),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "the object store has not responded yet".to_owned(),
        };
        tracing::warn!(%error, "the object store is unavailable; uploads wait for it");
        *store.problem.lock() = Some(error);
        Ok(Some(store))
    }

    async fn probe(&self) -> Result<(), ProbeError> {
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

    /// Returns the number of operations of each type since the start.
    pub(crate) fn operations(&self) -> [(&'static str, u64); 4] {
        self.objects.counts()
    }

    pub(crate) fn is_writable(&self) -> bool {
        self.is_writable.load(Ordering::Acquire)
    }

    /// Waits a moment for the checks of a node that has just started.
    ///
    /// # Errors
    /// Why the node must not write.
    pub(crate) async fn writable(&self) -> Result<(), String> {
        for _ in 0..20 {
            if self.is_writable() {
                return Ok(());
            }
            if let Some(problem) = self.problem.lock().clone() {
                return Err(problem);
            }
            tokio::time::sleep(TICK).await;
        }
        Err("the node has not checked the object store yet".to_owned())
    }

    /// Returns the cluster's latest recovery point. If another history of this cluster wrote it, the node stops writing.
    ///
    /// # Errors
    /// A request failed, or one of the two clusters is a copy.
    pub(crate) async fn own_recovery_point(
        &self,
        metadata: &Metadata,
    ) -> Result<Option<RecoveryPoint>, String> {
        let cluster = metadata.image().cluster_id();
        let point = RecoveryPoint::newest(&*self.objects, cluster, 0).await.map_err(|error| match error {
            RemoteError::Unreadable { .. } => {
                format!("{error}; if it is damaged, delete it and run `chronik storage sync`")
            }
            error => error.to_string(),
        })?;
        let Some(position) = point.as_ref().and_then(|point| point.position) else { return Ok(point) };
        if metadata.image().lineage_of(position) != Lineage::Contained {
            metadata.quorum().catch_up().await.map_err(|error| error.to_string())?;
        }
        if metadata.image().lineage_of(position) == Lineage::Contained {
            return Ok(point);
        }
        self.is_writable.store(false, Ordering::Release);
        Err(format!(
            "the bucket has a later state of cluster {cluster}, so this cluster is a copy, or has lost metadata, and \
             writes nothing there; stop its nodes and give it its own id with `chronik cluster new-id`"
        ))
    }

    /// Repeats the checks until they pass. On the metadata leader, deletes the objects of deleted topics.
    pub(crate) async fn maintain(store: Arc<Self>, weak: Weak<TieringContext>) {
        let mut clean_at = None;
        while let Some(context) = weak.upgrade().filter(|context| !context.node.is_closing()) {
            let (image, is_leader) =
                (context.metadata.image(), context.metadata.controller() == context.node.id);
            let mut outcome = Ok(());
            if !store.is_writable() && !store.is_read_replica {
                outcome = store.check(&context).await;
            } else if is_leader && clean_at != Some(image.offset()) {
                outcome = store
                    .delete_topics(&context)
                    .await
                    .map_err(|error| format!("deleting a topic's objects: {error}"));
                clean_at = outcome.is_ok().then_some(image.offset());
            }
            let wait = if outcome.is_ok() { TICK } else { RETRY };
            *store.problem.lock() = outcome.err();
            drop((context, image));
            tokio::time::sleep(wait).await;
        }
    }

    /// Evicts deleted topics from the read cache. This repeats, because a read may complete after the deletion.
    pub(crate) async fn clean_cache(reader: RemoteReader, weak: Weak<TieringContext>) {
        while let Some(image) = weak.upgrade().map(|context| context.metadata.image()) {
            reader
                .evict_topics(move |topic| {
                    image.topic_by_id(topic).is_none() && !mutant::is_planted("CacheKept")
                })
                .await;
            tokio::time::sleep(CLEAN_INTERVAL).await;
        }
    }

    async fn check(&self, context: &TieringContext) -> Result<(), String> {
        self.probe().await.map_err(|error| error.to_string())?;
        let image = context.metadata.image();
        if let Some(mirror) = image.topics().find(|topic| image.is_mirror(topic.id)) {
            return Err(format!(
                "topic {} is a mirror, so this cluster is a read replica: set remote.storage.follow, or delete the mirrors",
                mirror.name
            ));
        }
        // The cluster id and the history come with the registration.
        if image.broker(context.node.id).is_none_or(|broker| broker.incarnation != context.node.incarnation) {
            return Ok(());
        }
        let is_known = self.own_recovery_point(&context.metadata).await?.is_some();
        // With a wrong URL, deleting a topic would succeed and leave its objects behind.
        let live = image
            .remote_logs()
            .find(|((topic, _), remote)| remote.start < remote.end && image.topic_by_id(topic).is_some());
        if let Some(((topic_id, partition), remote)) = live.filter(|_| !is_known) {
            let prefix = prefix_of(image.cluster_id(), PartitionKey { topic_id, partition });
            self.reader.max_timestamp(&prefix, &remote).await.map_err(|error| {
                format!("{error}; is remote.storage.url the one that the records were uploaded to?")
            })?;
        }
        self.is_writable.store(true, Ordering::Release);
        Ok(())
    }

    async fn delete_topics(&self, context: &TieringContext) -> Result<(), RemoteError> {
        let image = context.metadata.image();
        let deleted = image.remote_logs().filter(|((topic, _), _)| image.topic_by_id(topic).is_none());
        for ((topic, partition), remote) in deleted.collect::<Vec<_>>() {
            if remote.kind != RemoteLogKind::Mirror && !mutant::is_planted("ObjectsKept") {
                let prefix = prefix_of(image.cluster_id(), PartitionKey { topic_id: topic, partition });
                delete_partition(&*self.objects, &prefix).await?;
            }
            let mut results =
                context.metadata.commit(vec![Command::ForgetRemoteLog { topic, partition }]).await;
            results.pop().transpose().map_err(|error| RemoteError::Local(error.to_string()))?;
        }
        Ok(())
    }
}
