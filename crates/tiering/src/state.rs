//! This node's uploads and recovery points, and what it reports of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use chronik_base::TopicId;
use chronik_base::sync::Mutex;
use chronik_context::metric_families as families;
use chronik_context::topic_names::is_tiered;
use chronik_meta::RemoteLogKind;
use chronik_metrics::MetricsPage;
use chronik_partitions::{NOT_CONFIGURED, WriteSource};
use chronik_remote::{DeletedTopic, RecoveryPoint};
use chronik_status::{
    DeletedTopicStatus, RecoveryPointStatus, RemoteNodeStatus, RemoteNotice, RemoteStatus, RemoteUsage, count,
};

use crate::context::TieringContext;
use crate::error::TieringError;
use crate::scrubber::RemoteScrubber;
use crate::store::TieredStore;
use crate::uploads::Uploader;

/// Recovery points are overdue after two intervals and this.
const OVERDUE_MS: u64 = 60_000;
/// `remote.deletion.delay.ms` of a cluster that has had a grace period from its first recovery point on.
const DEFAULT_DELAY_MS: u64 = 24 * 3_600_000;
/// The status lists this many deleted topics.
const DELETED_MAX: usize = 1_000;
/// The most topics that are remembered as deleted between two recovery points.
const UNSAVED_MAX: usize = 100_000;

/// What the metadata leader knows of the states that can be restored.
#[derive(Default)]
pub(crate) struct RestorableHistory {
    /// The number and time of the oldest recovery point whose objects are kept.
    pub(crate) oldest: Option<(u64, i64)>,
    /// Why expired objects are not deleted.
    pub(crate) problem: Option<String>,
    delays_deletion: Option<bool>,
    held_until_ms: i64,
    /// The latest point's deleted and tiered topics.
    topics: BTreeMap<TopicId, DeletedTopic>,
    /// The names of the topics that no point has, and whose deletion has been requested.
    pub(crate) unsaved: BTreeMap<TopicId, String>,
}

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
    /// The topics of each deletion that waits for a recovery point.
    deletions: Mutex<Vec<Weak<[TopicId]>>>,
    pub(crate) progress: Mutex<RecoveryProgress>,
    pub(crate) history: Mutex<RestorableHistory>,
    pub(crate) scrubber: RemoteScrubber,
    /// Why recovery points are overdue, or a read replica cannot follow them.
    pub(crate) problem: Mutex<Option<String>>,
}

impl TieringState {
    pub(crate) fn new(context: &Arc<TieringContext>, uploader: Option<Arc<Uploader>>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            uploader,
            latest: tokio::sync::Mutex::default(),
            deletions: Mutex::default(),
            progress: Mutex::default(),
            history: Mutex::default(),
            scrubber: RemoteScrubber::default(),
            problem: Mutex::default(),
        })
    }

    pub(crate) fn uploader(&self) -> Result<&Arc<Uploader>, TieringError> {
        self.uploader.as_ref().ok_or_else(|| {
            TieringError::Conflict(format!(
                "node {} has no object store: set remote.storage.url on every node, and restart them",
                self.context.node.id
            ))
        })
    }

    /// Records the latest recovery point. The cluster was in its state at `time_ms`.
    pub(crate) fn note_point(&self, point: &RecoveryPoint, time_ms: i64) -> RecoveryPointStatus {
        let mut history = self.history.lock();
        (history.delays_deletion, history.topics) = (Some(point.delays_deletion), point.deleted.clone());
        for topic in point.image.topics().filter(|topic| is_tiered(&topic.name, &topic.configs)) {
            history.topics.insert(
                topic.id,
                DeletedTopic { name: topic.name.to_string(), last_point: point.number, time_ms },
            );
        }
        let RestorableHistory { topics, unsaved, .. } = &mut *history;
        unsaved.retain(|id, _| !topics.contains_key(id));
        history.held_until_ms = point.held_until_ms;
        drop(history);
        self.progress.lock().point.insert(self.context.describe(point, time_ms)).clone()
    }

    /// Remembers the names of those of these topics that no recovery point has. A restore must not mistake an earlier topic
    /// for one of them.
    pub(crate) fn note_unsaved(&self, ids: &[TopicId]) {
        let (image, mut history) = (self.context.metadata.image(), self.history.lock());
        for topic in ids.iter().filter_map(|id| image.topic_by_id(id)) {
            if !history.topics.contains_key(&topic.id) && history.unsaved.len() < UNSAVED_MAX {
                history.unsaved.insert(topic.id, topic.name.to_string());
            }
        }
    }

    /// Returns the topics of that name from [`Self::note_unsaved`] that the latest point does not list.
    pub(crate) fn unsaved_topics(&self, name: &str) -> Vec<TopicId> {
        self.history.lock().unsaved.iter().filter(|(_, one)| *one == name).map(|(id, _)| *id).collect()
    }

    /// Notes that the deletion of these topics waits for a recovery point, while the result lives.
    pub(crate) fn begin_deletion(&self, topics: Arc<[TopicId]>) -> Arc<[TopicId]> {
        let mut deletions = self.deletions.lock();
        deletions.retain(|deletion| deletion.strong_count() > 0);
        deletions.push(Arc::downgrade(&topics));
        topics
    }

    pub(crate) fn topics_in_deletion(&self) -> BTreeSet<TopicId> {
        self.deletions.lock().iter().filter_map(Weak::upgrade).flat_map(|topics| topics.to_vec()).collect()
    }

    pub(crate) fn is_latest_incomplete(&self) -> bool {
        self.progress.lock().point.as_ref().is_some_and(|point| point.incomplete_partitions > 0)
    }

    pub(crate) fn latest_number(&self) -> Option<u64> {
        self.progress.lock().point.as_ref().map(|point| point.number)
    }

    /// See [`RecoveryPoint::held_until_ms`].
    pub(crate) fn is_held(&self) -> bool {
        self.history.lock().held_until_ms > self.context.node.wall_ms()
    }

    /// Returns the grace period, once the metadata leader has a recovery point.
    pub(crate) fn deletion_delay_ms(&self) -> Option<u64> {
        let default = if self.history.lock().delays_deletion? { DEFAULT_DELAY_MS } else { 0 };
        Some(self.context.settings.now().config.remote_deletion_delay_ms.unwrap_or(default))
    }

    /// Returns the deleted topics that a remaining recovery point has, the latest first.
    fn deleted_topics(&self) -> Vec<DeletedTopicStatus> {
        let (image, history) = (self.context.metadata.image(), self.history.lock());
        let oldest = history.oldest.map_or(1, |(number, _)| number);
        let deleted = history
            .topics
            .iter()
            .filter(|(id, topic)| topic.last_point >= oldest && image.topic_by_id(id).is_none());
        let mut all = Vec::from_iter(deleted.map(|(id, topic)| DeletedTopicStatus {
            topic: topic.name.clone(),
            topic_id: id.to_string(),
            time_ms: topic.time_ms,
        }));
        all.sort_by_key(|topic| std::cmp::Reverse(topic.time_ms));
        all
    }

    /// Records why the next complete recovery point is not written yet. That becomes a problem once it is overdue.
    pub(crate) fn report_delay(&self, delay: String, waits_for_transactions: bool) {
        let mut progress = self.progress.lock();
        let waited_ms = progress.current_at_ms.map_or(0, |at| self.context.node.now_ms().saturating_sub(at));
        if waited_ms > self.context.interval_ms().saturating_mul(2).saturating_add(OVERDUE_MS) {
            let problem = format!(
                "recovery points are overdue, and compaction of tiered topics waits for them: {delay}"
            );
            if self.problem.lock().replace(problem).is_none() {
                tracing::warn!(error = %delay, waited_ms, "recovery points are overdue");
            }
        }
        (progress.delay, progress.waits_for_transactions) = (Some(delay), waits_for_transactions);
    }

    /// Returns the risks that stop nothing.
    pub(crate) fn notices(&self) -> Vec<RemoteNotice> {
        let (Some(uploader), mut notices) = (&self.uploader, Vec::new()) else { return Vec::new() };
        let mut add = |what, action: &str| notices.push(RemoteNotice { what, action: action.to_owned() });
        if let dependent @ 1.. = self.context.dependent_partitions() {
            let what = format!(
                "{} on the objects of a source cluster, which may delete them",
                count(dependent, "partition depends", "partitions depend")
            );
            add(what, "unless this is a drill, make the cluster independent with `chronik storage detach`");
        }
        if self.is_held() {
            add(
                "the bucket has tiered topics or partitions that `chronik cluster recover` has lost"
                    .to_owned(),
                "restore them within a day with `chronik topic restore`; the recovered node's log names them",
            );
        }
        if let Some(lacking @ 1..) =
            self.progress.lock().point.as_ref().map(|point| point.incomplete_partitions)
        {
            let what = format!(
                "the latest recovery point may lack records of {}, and so parts of transactions",
                count(lacking, "partition", "partitions")
            );
            add(
                what,
                "in the cluster that writes it, bring the offline partitions back, repair their uploads, or let open transactions end",
            );
        }
        if let Some(why) = uploader.kept_log() {
            add(
                format!("remote records stay although tiered storage is turned off: {why}"),
                "keep remote.storage.url set, and see docs/guides/tiered-storage.md#turn-it-off",
            );
        }
        notices.extend(self.context.acl_notice(&self.context.metadata.image()));
        notices
    }

    /// Describes the records of led partitions that are neither local nor in their remote log, but in uploads that the
    /// metadata has lost.
    pub(crate) fn lost_uploads(&self) -> Option<String> {
        let uploader = self.uploader.as_ref()?;
        let later = uploader.store.later_logs.lock().clone();
        let in_point =
            later.iter().filter(|(_, log)| log.kind == RemoteLogKind::Tier).filter_map(|(key, log)| {
                let partition = self.context.hosted(*key).filter(|partition| partition.is_leader())?;
                let offsets = log.start.max(partition.uploaded_end())..log.end.min(partition.local_start());
                (!offsets.is_empty()).then_some((partition, offsets))
            });
        let in_manifests = uploader.lost_uploads().into_iter();
        let mut lost = in_point
            .chain(in_manifests.filter_map(|(key, offsets)| Some((self.context.hosted(key)?, offsets))));
        let (first, offsets) = lost.next()?;
        let others = match lost.count() as u64 {
            0 => String::new(),
            more => format!(", and records of {}", count(more, "other partition", "other partitions")),
        };
        Some(format!(
            "offsets {} to {} of {}-{}{others}",
            offsets.start,
            offsets.end - 1,
            first.topic,
            first.index
        ))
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
        let problem = uploader.store.problem.lock().as_ref().map(TieringError::to_string);
        let problem = problem.or_else(|| uploader.store.replacement());
        let problem = problem.or_else(|| self.context.replicas.download_problem());
        let problem = problem.or_else(|| uploader.failure());
        let problem = problem.or_else(|| self.scrubber.findings(&self.context.metadata.image()).1);
        problem.or_else(|| self.problem.lock().clone()).or_else(|| self.history.lock().problem.clone())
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
        let (deletion_delay_ms, mut deleted_topics) = (self.deletion_delay_ms(), self.deleted_topics());
        let deleted_topics_omitted =
            deleted_topics.split_off(deleted_topics.len().min(DELETED_MAX)).len() as u64;
        let restorable_since_ms = self.history.lock().oldest.map(|(_, time_ms)| time_ms);
        let (notices, progress) = (self.notices(), self.progress.lock());
        RemoteStatus {
            deletion_delay_ms,
            restorable_since_ms,
            deleted_topics,
            deleted_topics_omitted,
            notices,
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
        page.value(
            &families::REMOTE_UNREADABLE,
            self.scrubber.findings(&self.context.metadata.image()).0 as u64,
        );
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
