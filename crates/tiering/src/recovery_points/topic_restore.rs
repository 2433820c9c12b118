//! Restores one topic of this cluster from a recovery point, as a new topic with copies of the objects.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use chronik_base::sync::Mutex;
use chronik_base::{TopicId, random};
use chronik_context::topic_names::{SCHEMAS_TOPIC, is_internal, is_reserved, is_tiered};
use chronik_meta::{Command, Image, Topic, topic_name_problem};
use chronik_remote::{RecoveryPoint, delete_topic};
use chronik_status::{RestoredRecords, TopicRestoreRequest, TopicRestoreResponse};
use tokio::sync::watch;

use super::collector::Collector;
use super::import::{effective_configs, point_at};
use super::inherit::Inheritance;
use super::restored_configs::{keep_records, with_overrides};
use super::restored_groups::PointGroups;
use crate::context::TieringContext;
use crate::error::TieringError;
use crate::store::TieredStore;

/// A request returns the progress after this long.
const POLL: Duration = Duration::from_secs(2);
/// How long a result waits for the request to be repeated.
const RESULT_KEPT: Duration = Duration::from_secs(10);

#[derive(Clone)]
struct RunningRestore {
    request: TopicRestoreRequest,
    copied: Arc<AtomicU64>,
    outcome: watch::Receiver<Option<Result<TopicRestoreResponse, TieringError>>>,
}

/// Runs one restore at a time, on the metadata leader.
pub(crate) struct TopicRestorer {
    context: Arc<TieringContext>,
    collector: Arc<Collector>,
    running: Mutex<Option<RunningRestore>>,
}

impl TopicRestorer {
    pub(crate) fn new(context: &Arc<TieringContext>, collector: &Arc<Collector>) -> Arc<Self> {
        Arc::new(Self { context: context.clone(), collector: collector.clone(), running: Mutex::default() })
    }

    /// See [`crate::RemoteStorage::restore_topic`].
    pub(crate) async fn poll(
        self: &Arc<Self>,
        store: &Arc<TieredStore>,
        request: TopicRestoreRequest,
    ) -> Result<TopicRestoreResponse, TieringError> {
        let RunningRestore { copied, mut outcome, .. } = self.start(store, request)?;
        let finished = async { outcome.wait_for(Option::is_some).await.ok()?.clone() };
        let Ok(result) = tokio::time::timeout(POLL, finished).await else {
            return Ok(TopicRestoreResponse {
                running: true,
                copied_bytes: copied.load(Ordering::Relaxed),
                ..Default::default()
            });
        };
        self.forget(&copied);
        result.ok_or_else(|| TieringError::Unavailable("the node is shutting down".to_owned()))?
    }

    fn forget(&self, copied: &Arc<AtomicU64>) {
        self.running.lock().take_if(|running| Arc::ptr_eq(&running.copied, copied));
    }

    fn start(
        self: &Arc<Self>,
        store: &Arc<TieredStore>,
        request: TopicRestoreRequest,
    ) -> Result<RunningRestore, TieringError> {
        let mut running = self.running.lock();
        match &*running {
            Some(same) if same.request == request => return Ok(same.clone()),
            Some(other) if other.outcome.borrow().is_none() => {
                return Err(TieringError::Conflict(format!(
                    "topic {:.300} is being restored: retry when that has ended",
                    other.request.topic
                )));
            }
            _ => {}
        }
        let (this, store, (sender, outcome)) = (self.clone(), store.clone(), watch::channel(None));
        let started = running.insert(RunningRestore { request, copied: Arc::default(), outcome });
        let RunningRestore { request, copied, .. } = started.clone();
        tokio::spawn(async move {
            let work = async {
                sender.send_replace(Some(this.restore(&store, &request, &copied).await));
                tokio::time::sleep(RESULT_KEPT).await;
            };
            tokio::select! {
                () = work => this.forget(&copied),
                () = this.context.node.closing() => {}
            }
        });
        Ok(started.clone())
    }

    async fn restore(
        &self,
        store: &TieredStore,
        request: &TopicRestoreRequest,
        copied: &Arc<AtomicU64>,
    ) -> Result<TopicRestoreResponse, TieringError> {
        let (context, name) = (&*self.context, request.new_name.as_ref().unwrap_or(&request.topic));
        store.writable().await?;
        let _no_deletions = self.collector.pause().await;
        let image = context.metadata.image();
        let (point, source) = self.find(store, &image, request).await?;
        check_name(&image, name, &request.topic)?;
        context.broker.check_room(
            &image,
            0,
            source.partitions.len(),
            context.settings.now().config.max_partitions_per_node,
        )?;
        let settings = &context.settings.now().settings.clone();
        let mut restored = effective_configs(&point, &source, settings);
        restored.insert("remote.storage.enable".to_owned(), "true".to_owned());
        let mut configs = with_overrides(&restored, &request.configs, settings)?;
        let groups = PointGroups::read(context, &*store.objects(), &point, &source).await?;
        let id: TopicId = random::uuid();
        let inheritance = Inheritance {
            store: store.objects(),
            cluster: image.cluster_id(),
            copy: Some((id, copied.clone())),
            extends: request.at_ms.is_none(),
            dry_run: request.dry_run,
            skip_damaged: request.skip_damaged,
        };
        let (mut topics, mut partitions) =
            match inheritance.run(context, &point, std::slice::from_ref(&source)).await {
                Ok(inherited) => inherited,
                Err(error) => {
                    // A purge finds whatever stays.
                    let _ = delete_topic(&*store.objects(), image.cluster_id(), id).await;
                    return Err(error);
                }
            };
        let was_deleted = image.topic_by_id(&source.id).is_none();
        for report in &mut partitions {
            report.topic.clone_from(name);
            let cut = point.cuts.get(&source.id).and_then(|cuts| cuts.get(report.partition as usize));
            let may_lack_end = was_deleted && request.at_ms.is_none() && !cut.is_some_and(|cut| cut.last);
            if may_lack_end && report.records == RestoredRecords::Complete {
                report.records = RestoredRecords::Partial;
                report.cause =
                    Some("the upload of the last records before the deletion was not confirmed".to_owned());
            }
        }
        let logs =
            Vec::from_iter(topics.iter().flat_map(|topic| &topic.partitions).filter_map(|one| one.log));
        let mut warnings =
            keep_records(name, &mut configs, &request.configs, &logs, settings, context.node.wall_ms());
        if let Some(mut topic) = topics.pop().filter(|_| !request.dry_run) {
            (topic.name, topic.id, topic.created) = (name.clone(), id, context.node.wall_ms());
            topic.configs = configs;
            // Another leader may have purged the copies.
            if !context.is_leader() {
                return Err(TieringError::Unavailable("the metadata leader has changed; retry".to_owned()));
            }
            if let Some(Err(error)) = context.metadata.commit(vec![Command::ImportTopic(topic)]).await.pop() {
                return Err(TieringError::from(error)
                    .reworded(|error| format!("failed to create topic {name}: {error}")));
            }
            tracing::info!(topic = %name, source = %source.name, recovery_point = point.number, "restored a topic from the object store");
        }
        let (groups, notices) = match was_deleted {
            true => groups.restore((!request.dry_run).then_some(id)).await,
            false => (Vec::new(), Vec::from_iter(groups.left_behind())),
        };
        warnings.extend(notices);
        Ok(TopicRestoreResponse {
            done: !request.dry_run,
            running: false,
            was_deleted,
            recovery_point: Some(context.describe(&point, point.time_ms)),
            copied_bytes: copied.load(Ordering::Relaxed),
            partitions,
            groups,
            warnings,
        })
    }

    /// Without a time, the last deleted topic of that name takes precedence over one that a client has created since.
    async fn find(
        &self,
        store: &TieredStore,
        image: &Image,
        request: &TopicRestoreRequest,
    ) -> Result<(RecoveryPoint, Arc<Topic>), TieringError> {
        let (objects, name) = (store.objects(), &*request.topic);
        let mut point = point_at(&self.context, &*objects, image.cluster_id(), request.at_ms).await?;
        let tiered = |point: &RecoveryPoint| {
            point.image.topic(name).filter(|topic| is_tiered(name, &topic.configs)).cloned()
        };
        let is_just_deleted = tiered(&point).is_some_and(|topic| image.topic_by_id(&topic.id).is_none());
        let last =
            point.deleted.values().filter(|topic| topic.name == name).map(|topic| topic.last_point).max();
        if let Some(last) = last.filter(|_| request.at_ms.is_none() && !is_just_deleted) {
            match RecoveryPoint::load(&*objects, image.cluster_id(), last).await {
                Ok(earlier) => point = earlier,
                Err(chronik_remote::RemoteError::Store(chronik_store::StoreError::NotFound(_))) => {}
                Err(error) => {
                    return Err(TieringError::from(error)
                        .reworded(|error| format!("{error}; --at chooses another recovery point")));
                }
            }
        }
        match (tiered(&point), point.image.topic(name).is_some()) {
            (Some(topic), _) => Ok((point, topic)),
            (None, true) => Err(TieringError::Conflict(format!(
                "topic {name} was not tiered at recovery point {}; if it was earlier, choose that time with --at",
                point.number
            ))),
            (None, false) => Err(TieringError::Conflict(format!(
                "recovery point {} has no topic {name:.300}. Only tiered topics can be restored, within \
                 remote.deletion.delay.ms: `chronik storage status` lists the deleted ones",
                point.number
            ))),
        }
    }
}

fn check_name(image: &Image, name: &str, source: &str) -> Result<(), TieringError> {
    match topic_name_problem(name) {
        Some(problem) => Err(TieringError::Conflict(format!("invalid topic name {name:.300}: {problem}"))),
        None if is_internal(name) || is_reserved(name) || (name == SCHEMAS_TOPIC && name != source) => {
            Err(TieringError::Conflict(format!("topic {name} is internal: choose another name with --as")))
        }
        None if image.topic(name).is_some() => {
            Err(TieringError::Conflict(format!("topic {name} exists: choose another name with --as")))
        }
        None => Ok(()),
    }
}
