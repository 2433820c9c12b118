//! Keeps a read replica's topics equal to the tiered topics in another cluster's latest recovery point.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::Uuid;
use chronik_context::topic_names::{SCHEMAS_TOPIC, is_internal, is_tiered};
use chronik_meta::{Command, Image, ImportedPartition, ImportedTopic, RemoteLog, RemoteLogKind, Topic};
use chronik_remote::{PartitionCut, RecoveryPoint};
use chronik_status::RecoveryPointStatus;

use super::collector::forget;
use super::import::{assign, choose_cluster, effective_configs, source_log};
use super::participant::Participant;
use crate::calls::{LogEnds, RemoteStorageCall};
use crate::context::{COMMANDS_MAX, TieringContext};
use crate::error::TieringError;
use crate::state::TieringState;
use crate::uploads::Uploader;

/// The bucket is listed at this interval, or at `remote.upload.interval.ms` within these limits.
const POLL_MIN_MS: u64 = 250;
const POLL_MAX_MS: u64 = 10_000;

fn is_followable(topic: &Topic) -> bool {
    !is_internal(&topic.name) && is_tiered(&topic.name, &topic.configs)
}

/// Returns a followed log that ends where no transaction was open at the cut of recovery point `number`.
fn followed_log(source: RemoteLog, cut: &PartitionCut, number: u64, reads_bundles: bool) -> RemoteLog {
    let mut log = RemoteLog { kind: RemoteLogKind::Followed, version: 1, ..source };
    if let Some(tail) = cut.tail.filter(|tail| reads_bundles && tail.end() > source.end) {
        if source.start >= source.end {
            (log.manifest, log.start) = (0, cut.start);
        }
        (log.version, log.end, log.max_timestamp) =
            (number.saturating_add(1), tail.end(), log.max_timestamp.max(tail.max_timestamp()));
    }
    log.end = log.end.min(cut.stable());
    log
}

/// Returns the command that brings a followed topic up to date, unless it is.
fn import(
    context: &TieringContext,
    image: &Image,
    point: &RecoveryPoint,
    topic: &Topic,
) -> Result<Option<Command>, TieringError> {
    let known = image.topic_by_id(&topic.id).map_or(0, |known| known.partitions.len());
    let mut added = if known < topic.partitions.len() {
        assign(&*context.broker, image, topic, known)?
    } else {
        Vec::new()
    }
    .into_iter();
    let mut partitions = Vec::new();
    for (index, cut) in (0..).zip(point.cuts.get(&topic.id).into_iter().flatten()) {
        let source = source_log(point, topic, index);
        let log = Some(followed_log(source, cut, point.number, context.has_bundle_format()));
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
    // A read replica uploads nothing, and a followed topic has no local records.
    let mut configs = if known == 0 {
        effective_configs(point, topic, &context.settings.now().settings)
    } else {
        Default::default()
    };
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
    participant: Arc<Participant>,
}

impl ReadReplica {
    pub(crate) fn new(
        context: &Arc<TieringContext>,
        state: &Arc<TieringState>,
        participant: &Arc<Participant>,
    ) -> Arc<Self> {
        Arc::new(Self { context: context.clone(), state: state.clone(), participant: participant.clone() })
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

    /// Returns whether a new cluster should wait for its other nodes, so that the followed topics get their replicas.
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
    ) -> Result<RecoveryPointStatus, TieringError> {
        let outcome = self.apply_latest(uploader, source).await;
        let problem = outcome.as_ref().err().map(|error| format!("following the source cluster: {error}"));
        if let (None, Err(error)) = (std::mem::replace(&mut *self.state.problem.lock(), problem), &outcome) {
            tracing::warn!(%error, "failed to follow the source cluster; retrying");
        }
        outcome
    }

    async fn apply_latest(
        &self,
        uploader: &Uploader,
        source: &str,
    ) -> Result<RecoveryPointStatus, TieringError> {
        let (store, mut latest) = (uploader.store.objects(), self.state.latest.lock().await);
        let (cluster, known) = match &*latest {
            Some(point) => (point.image.cluster_id(), point.number),
            None => {
                // With `auto`, a second cluster in the bucket does not end the following of the first.
                let image = self.context.metadata.image();
                let logs = image.remote_logs().filter(|(_, log)| log.kind == RemoteLogKind::Followed);
                let followed = logs.map(|(_, log)| log.cluster).find(|cluster| !cluster.is_zero());
                let wanted = source.parse::<Uuid>().ok().or(followed);
                (choose_cluster(&self.context, &*store, wanted, "remote.storage.follow").await?, 0)
            }
        };
        if let Some(point) = RecoveryPoint::newest(&*store, cluster, known).await? {
            *latest = Some(point);
        }
        let point = latest.as_ref().ok_or_else(|| {
            TieringError::Unavailable("the recovery point has just been deleted".to_owned())
        })?;
        let status = self.context.describe(point, point.time_ms);
        self.state.progress.lock().point = Some(status.clone());
        let image = self.context.metadata.image();
        let own = point
            .image
            .topics()
            .filter(|topic| is_followable(topic))
            .filter_map(|topic| image.topic(&topic.name));
        let own = Vec::from_iter(own.filter(|own| !image.is_followed(own.id)));
        for topic in own {
            self.delete_if_unused(topic).await;
        }
        self.import_topics(point).await?;
        forget(&self.context, |_, log| log.kind == RemoteLogKind::Followed).await?;
        Ok(status)
    }

    /// Deletes a topic without settings and records, as a consumer creates when it subscribes before the followed topic exists.
    /// After any failure the topic stays, which [`ReadReplica::import_topics`] reports.
    async fn delete_if_unused(&self, topic: &Topic) {
        // This rejects all writes, so that none is lost between the last check and the deletion.
        const SEAL: (&str, &str) = ("max.message.bytes", "0");
        let metadata = &self.context.metadata;
        let seal = |value: Option<&str>| {
            vec![Command::AlterTopicConfigs {
                topic: topic.id,
                changes: vec![(SEAL.0.to_owned(), value.map(str::to_owned))],
            }]
        };
        let is_sealed = topic.configs.get(SEAL.0).is_some_and(|value| value == SEAL.1);
        let is_automatic = topic.configs.len() == usize::from(is_sealed) || &*topic.name == SCHEMAS_TOPIC;
        if !is_automatic || (!is_sealed && !self.is_empty(topic).await) {
            return;
        }
        let is_closed = metadata.commit(seal(Some(SEAL.1))).await.iter().all(Result::is_ok);
        if is_closed && self.is_empty(topic).await {
            tracing::info!(topic = %topic.name, "replacing an unused topic with the source's");
            metadata.commit(vec![Command::DeleteTopic { id: topic.id }]).await;
        } else {
            metadata.commit(seal(None)).await;
        }
    }

    async fn is_empty(&self, topic: &Topic) -> bool {
        let call = RemoteStorageCall::LogEnds { topics: vec![topic.id.0] };
        let results = self.participant.call_all::<LogEnds>(&self.context.running_nodes(), &call).await;
        BTreeSet::from_iter(
            results.into_iter().flat_map(|(_, ends)| ends.unwrap_or_default()).filter(|(.., end)| *end == 0),
        )
        .len()
            == topic.partitions.len()
    }

    /// Applies as much as possible, and returns the first failure.
    async fn import_topics(&self, point: &RecoveryPoint) -> Result<(), TieringError> {
        let image = self.context.metadata.image();
        let is_gone = |topic: &Topic| {
            image.is_followed(topic.id)
                && point.image.topic_by_id(&topic.id).is_none_or(|source| !is_followable(source))
        };
        let gone = image.topics().filter(|topic| is_gone(topic));
        let mut commands: Vec<_> = gone.map(|topic| Command::DeleteTopic { id: topic.id }).collect();
        let (limit, mut promised, mut failure) =
            (self.context.settings.now().config.max_partitions_per_node, 0, None);
        for topic in point.image.topics().filter(|topic| is_followable(topic)) {
            let known = image.topic_by_id(&topic.id).map_or(0, |known| known.partitions.len());
            let more = topic.partitions.len().saturating_sub(known);
            let command = match self.context.broker.check_room(&image, promised, more, limit) {
                _ if image.topic(&topic.name).is_some_and(|own| !image.is_followed(own.id)) => {
                    Err(TieringError::Conflict(format!(
                        "this cluster has its own topic {}: delete it to follow the source's",
                        topic.name
                    )))
                }
                Err(error) if more > 0 => Err(error),
                _ => import(&self.context, &image, point, topic),
            };
            promised += if command.is_ok() { more } else { 0 };
            match command {
                Ok(command) => commands.extend(command),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        for some in commands.chunks(COMMANDS_MAX) {
            let results = self.context.metadata.commit(some.to_vec()).await;
            failure = failure.or(results.into_iter().find_map(Result::err).map(TieringError::from));
        }
        failure.map_or(Ok(()), Err)
    }
}
