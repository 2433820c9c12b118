//! Keeps a read replica's topics equal to the tiered topics in another cluster's latest recovery point.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::Uuid;
use chronik_context::topic_names::{is_internal, is_tiered};
use chronik_meta::{Command, Image, ImportedPartition, ImportedTopic, RemoteLog, RemoteLogKind, Topic};
use chronik_remote::RecoveryPoint;
use chronik_status::RecoveryPointStatus;

use super::import::{assign, choose_cluster, source_log};
use crate::broker_api::TieringBroker;
use crate::context::{COMMANDS_MAX, TieringContext};
use crate::state::TieringState;
use crate::uploads::Uploader;

/// The bucket is listed at this interval, or at `remote.upload.interval.ms` within these limits.
const POLL_MIN_MS: u64 = 250;
const POLL_MAX_MS: u64 = 10_000;

fn is_mirrored(topic: &Topic) -> bool {
    !is_internal(&topic.name) && is_tiered(&topic.name, &topic.configs)
}

/// Returns the command that brings a mirror up to date, unless it is.
fn import(
    broker: &dyn TieringBroker,
    image: &Image,
    point: &RecoveryPoint,
    topic: &Topic,
) -> Result<Option<Command>, String> {
    let known = image.topic_by_id(&topic.id).map_or(0, |known| known.partitions.len());
    let mut added =
        if known < topic.partitions.len() { assign(broker, image, topic, known)? } else { Vec::new() }
            .into_iter();
    let mut partitions = Vec::new();
    for (index, _) in topic.partitions.iter() {
        let source = source_log(point, topic, index).unwrap_or_default();
        let log = Some(RemoteLog { kind: RemoteLogKind::Mirror, ..source });
        let is_new = usize::try_from(index).is_ok_and(|index| index >= known);
        if is_new || image.remote_log(topic.id, index) != log {
            let replicas = if is_new { added.next().unwrap_or_default() } else { Vec::new() };
            let source_epoch = topic.partitions.get(index).map_or(0, |partition| partition.leader_epoch);
            partitions.push(ImportedPartition {
                index,
                replicas,
                leader_epoch: source_epoch.max(source.end_epoch),
                log,
            });
        }
    }
    // A read replica uploads nothing, and a mirror has no local records.
    let mut configs = (*topic.configs).clone();
    configs.retain(|name, _| !name.starts_with("remote.") && !name.starts_with("local.retention."));
    let imported = ImportedTopic {
        name: topic.name.to_string(),
        id: topic.id,
        created: topic.created,
        configs,
        partitions,
    };
    Ok((!imported.partitions.is_empty()).then_some(Command::ImportTopic(imported)))
}

/// Imports another cluster's recovery points, on the metadata leader.
pub(crate) struct ReadReplica {
    context: Arc<TieringContext>,
    state: Arc<TieringState>,
}

impl ReadReplica {
    pub(crate) fn new(context: &Arc<TieringContext>, state: &Arc<TieringState>) -> Arc<Self> {
        Arc::new(Self { context: context.clone(), state: state.clone() })
    }

    pub(crate) async fn follow_while_leader(&self, uploader: &Uploader, source: &str) {
        let interval = self.context.settings.fixed.remote_upload_interval_ms.clamp(POLL_MIN_MS, POLL_MAX_MS);
        while self.context.is_leader() {
            let is_ready = !self.context.metadata.image().candidates().is_empty() && !self.awaits_voters();
            if is_ready {
                // It reports its failure.
                let _ = self.follow(uploader, source).await;
            }
            tokio::time::sleep(Duration::from_millis(if is_ready { interval } else { POLL_MIN_MS })).await;
        }
    }

    /// Returns whether a new cluster should wait for its other nodes, so that the mirrors get their replicas.
    fn awaits_voters(&self) -> bool {
        const WAIT_MS: u64 = 30_000;
        self.context.metadata.image().brokers().count() < self.context.settings.fixed.peers.len()
            && self.context.node.now_ms() < WAIT_MS
    }

    /// Reads the source's latest recovery point, and applies it.
    pub(crate) async fn follow(
        &self,
        uploader: &Uploader,
        source: &str,
    ) -> Result<RecoveryPointStatus, String> {
        let outcome = self.apply_latest(uploader, source).await;
        let problem = outcome.as_ref().err().map(|error| format!("following the source cluster: {error}"));
        if let (None, Err(error)) = (std::mem::replace(&mut *self.state.problem.lock(), problem), &outcome) {
            tracing::warn!(%error, "failed to follow the source cluster; retrying");
        }
        outcome
    }

    async fn apply_latest(&self, uploader: &Uploader, source: &str) -> Result<RecoveryPointStatus, String> {
        let (store, mut latest) = (uploader.store.objects(), self.state.latest.lock().await);
        let (cluster, known) = match &*latest {
            Some(point) => (point.image.cluster_id(), point.number),
            None => {
                // With `auto`, a second cluster in the bucket does not end the following of the first.
                let image = self.context.metadata.image();
                let mirrors = image.remote_logs().filter(|(_, log)| log.kind == RemoteLogKind::Mirror);
                let followed = mirrors.map(|(_, log)| log.cluster).find(|cluster| !cluster.is_zero());
                let wanted = source.parse::<Uuid>().ok().or(followed);
                (choose_cluster(&self.context, &*store, wanted, "remote.storage.follow").await?, 0)
            }
        };
        if let Some(point) =
            RecoveryPoint::newest(&*store, cluster, known).await.map_err(|error| error.to_string())?
        {
            *latest = Some(point);
        }
        let point = latest.as_ref().ok_or("the recovery point has just been deleted")?;
        let status = self.context.describe(point, point.time_ms);
        self.state.progress.lock().point = Some(status.clone());
        self.mirror(point).await?;
        Ok(status)
    }

    /// Applies as much as possible, and returns the first failure.
    async fn mirror(&self, point: &RecoveryPoint) -> Result<(), String> {
        let image = self.context.metadata.image();
        let is_gone = |topic: &Topic| {
            image.is_mirror(topic.id)
                && point.image.topic_by_id(&topic.id).is_none_or(|source| !is_mirrored(source))
        };
        let gone = image.topics().filter(|topic| is_gone(topic));
        let mut commands: Vec<_> = gone.map(|topic| Command::DeleteTopic { id: topic.id }).collect();
        let (limit, mut promised, mut failure) =
            (self.context.settings.now().config.max_partitions_per_node, 0, None);
        for topic in point.image.topics().filter(|topic| is_mirrored(topic)) {
            let known = image.topic_by_id(&topic.id).map_or(0, |known| known.partitions.len());
            let more = topic.partitions.len().saturating_sub(known);
            let command = match self.context.broker.check_room(&image, promised, more, limit) {
                _ if image.topic(&topic.name).is_some_and(|own| !image.is_mirror(own.id)) => Err(format!(
                    "this cluster has its own topic {}: delete it to mirror the source's",
                    topic.name
                )),
                Err(error) if more > 0 => Err(error),
                _ => import(&*self.context.broker, &image, point, topic),
            };
            promised += if command.is_ok() { more } else { 0 };
            match command {
                Ok(command) => commands.extend(command),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        for some in commands.chunks(COMMANDS_MAX) {
            let results = self.context.metadata.commit(some.to_vec()).await;
            failure = failure.or(results.into_iter().find_map(Result::err).map(|error| error.to_string()));
        }
        failure.map_or(Ok(()), Err)
    }
}
