//! Runs the scheduler's jobs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::{ErrorCode, TopicPartition};
use chronik_log::PartitionKey;
use chronik_meta::{Command, Link, LinkCommand, MirrorStop};
use chronik_protocol::messages::fetch::FetchRequest;

use super::job::{MirrorCommit, MirrorEvent, MirrorJob, MirrorTicket, ValidationQuery};
use super::lane::LaneFetch;
use super::logs::last_batch;
use super::session::{BY_NAME_VERSION_MAX, MirrorResponse};
use super::validation::{MirrorSetback, ValidationFindings};
use crate::context::LinkContext;
use crate::source::{
    ByName, ByPartition, OffsetBound, Source, SourceConfig, SourceEpochEnd, SourceMetadata, SourceResult,
};

pub(super) struct MirrorExecutor {
    pub(super) context: Arc<LinkContext>,
    pub(super) link: Arc<Link>,
}

/// The responses of one source broker.
#[derive(Default)]
struct ValidationResponses {
    starts: ByPartition<i64>,
    ends: ByPartition<i64>,
    /// At the link's start time. They are read after `ends`, so that no record in between is omitted.
    firsts: ByPartition<i64>,
    epoch_ends: ByPartition<SourceEpochEnd>,
    /// Of the topics that lag. They may have changed during a pause or an outage.
    configs: ByName<BTreeMap<String, SourceConfig>>,
}

impl ValidationResponses {
    /// Returns the topics whose mirrors end before the source does.
    fn lagging_topics<'a>(&self, queries: &'a [ValidationQuery]) -> Vec<&'a str> {
        let is_lagging = |query: &&ValidationQuery| matches!(self.ends.get(&query.name), Some(Ok(end)) if query.validation.position.log_end < *end);
        let topics: BTreeSet<&str> =
            queries.iter().filter(is_lagging).map(|query| &*query.name.topic).collect();
        topics.into_iter().collect()
    }

    fn delete_retention_ms(&self, topic: &str) -> SourceResult<Option<i64>> {
        let configs = self.configs.get(topic).map(Result::as_ref).transpose().map_err(Clone::clone)?;
        let value = |name: &str| Some(configs?.get(name)?.value.as_str());
        let is_compacted = value("cleanup.policy").is_some_and(|policy| policy.contains("compact"));
        let retention_ms = value("delete.retention.ms").and_then(|ms| ms.parse().ok());
        Ok(is_compacted.then_some(retention_ms.unwrap_or(i64::MAX)))
    }
}

impl MirrorExecutor {
    /// Fails if this node cannot use the link's properties.
    fn source(&self) -> SourceResult<Source> {
        self.context.sources.of(&self.link)
    }

    pub(super) async fn run(self: Arc<Self>, job: MirrorJob) -> MirrorEvent {
        // Boxing keeps the task of a fetch small.
        match job {
            MirrorJob::Metadata { topics, tickets } => {
                let result = Box::pin(self.metadata(topics)).await;
                MirrorEvent::Metadata { tickets, result }
            }
            MirrorJob::Validate { metadata, queries } => Box::pin(self.validate(metadata, queries)).await,
            MirrorJob::Ends { metadata, partitions } => Box::pin(self.ends(metadata, partitions)).await,
            MirrorJob::Commit(changes) => Box::pin(self.commit(changes)).await,
            MirrorJob::Record(partitions) => {
                if let Err(error) =
                    Box::pin(self.context.commit(LinkCommand::RecordCopies { partitions })).await
                {
                    tracing::debug!(link = &*self.link.name, %error, "failed to record the first copies of partitions");
                }
                MirrorEvent::Recorded
            }
            MirrorJob::Fetch(mut fetch) => {
                self.context.replicas.mirror_writer().ready().await;
                if fetch.lane.is_backfill {
                    // All appends share one queue.
                    self.context.replicas.storage().backlog_shrunk().await;
                }
                let sent_ms = self.context.node.now_ms();
                let result = self.fetch(&mut fetch).await;
                MirrorEvent::Fetched { fetch, sent_ms, result }
            }
        }
    }

    async fn metadata(&self, topics: Vec<Arc<str>>) -> Result<Arc<SourceMetadata>, MirrorSetback> {
        let source = self.source()?;
        let names: Vec<&str> = topics.iter().map(|name| &**name).collect();
        Ok(Arc::new(source.metadata(Some(names.as_slice())).await?))
    }

    async fn fetch(&self, fetch: &mut LaneFetch) -> Result<MirrorResponse, MirrorSetback> {
        let source = self.source()?;
        let mut connection = match fetch.client.connection.take() {
            Some(mut connection) => {
                if !source.can_reuse(&mut connection) {
                    return Err(MirrorSetback::Revalidate);
                }
                connection
            }
            None => source.connect(fetch.lane.broker).await?,
        };
        let version_max = if fetch.lane.has_topic_ids { i16::MAX } else { BY_NAME_VERSION_MAX };
        let version = connection.version::<FetchRequest>(version_max)?;
        let request = fetch.request();
        let wait = Duration::from_millis(fetch.wait_ms);
        let (response, reservation) = connection.call_reserving(version, wait, move |_| request).await?;
        let mut checked = fetch.client.session.read(version, &response, fetch.includes_idle)?;
        drop(response);
        let topics = checked.unidentified_topics();
        if !topics.is_empty() {
            // This broker has served the records, so it knows of a deletion before them. Another may not.
            let metadata = Box::pin(source.metadata_from(&mut connection, &topics)).await?;
            checked.check_topic_ids(&metadata);
        }
        if reservation.is_some() {
            // Many lanes may have started before the append queue filled up.
            self.context.replicas.mirror_writer().ready().await;
        }
        fetch.client.connection = Some(connection);
        Ok(MirrorResponse { reservation, ..checked })
    }

    async fn ends(
        &self,
        metadata: Arc<SourceMetadata>,
        partitions: Vec<(MirrorTicket, TopicPartition)>,
    ) -> MirrorEvent {
        let sent_ms = self.context.node.now_ms();
        let names = Vec::from_iter(partitions.iter().map(|(_, name)| name.clone()));
        let mut found = match &self.source() {
            Ok(source) => source.offsets(&metadata, &names, OffsetBound::End).await,
            Err(_) => ByPartition::default(),
        };
        let ends = partitions.iter().filter_map(|(ticket, name)| Some((*ticket, found.remove(name)?.ok()?)));
        MirrorEvent::Ends { sent_ms, ends: ends.collect() }
    }

    async fn validate(&self, metadata: Arc<SourceMetadata>, queries: Vec<ValidationQuery>) -> MirrorEvent {
        let sent_ms = self.context.node.now_ms();
        let mut responses = ValidationResponses::default();
        if let Ok(source) = &self.source() {
            let names: Vec<TopicPartition> = queries.iter().map(|query| query.name.clone()).collect();
            let epochs: Vec<(TopicPartition, i32)> = queries
                .iter()
                .filter_map(|query| Some((query.name.clone(), query.validation.position.last_epoch?)))
                .collect();
            responses.starts = source.offsets(&metadata, &names, OffsetBound::Start).await;
            // A frozen broker costs one timeout.
            let has_responded = responses.starts.values().any(Result::is_ok);
            if has_responded {
                responses.ends = source.offsets(&metadata, &names, OffsetBound::End).await;
                if let Some(start_ms) = queries.iter().find_map(|query| query.validation.start_ms) {
                    let empty = queries.iter().filter(|query| query.validation.start_ms.is_some());
                    let empty = Vec::from_iter(empty.map(|query| query.name.clone()));
                    responses.firsts = source.offsets(&metadata, &empty, OffsetBound::Time(start_ms)).await;
                }
                responses.epoch_ends = source.epoch_ends(&metadata, &epochs).await;
                responses.configs = source.topic_configs(&responses.lagging_topics(&queries)).await;
            }
        }
        let mut results = Vec::with_capacity(queries.len());
        for query in queries {
            let found = self.findings(&query, &mut responses).await;
            results.push((query, found));
        }
        MirrorEvent::Validated { sent_ms, results }
    }

    async fn findings(
        &self,
        query: &ValidationQuery,
        responses: &mut ValidationResponses,
    ) -> Result<ValidationFindings, MirrorSetback> {
        let start = responses.starts.remove(&query.name).ok_or(MirrorSetback::Revalidate)??;
        let end = responses.ends.remove(&query.name).ok_or(MirrorSetback::Revalidate)??;
        let start = match query.validation.start_ms {
            Some(_) => {
                responses.firsts.remove(&query.name).ok_or(MirrorSetback::Revalidate)??.min(end).max(start)
            }
            None => start,
        };
        let epoch_end = match responses.epoch_ends.remove(&query.name) {
            // Before Kafka 2.3, the query needs a broker's permissions.
            Some(Err(error)) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => None,
            other => other.transpose()?,
        };
        let last_batch = match query.validation.needs_last_batch() {
            true => {
                last_batch(&self.context.replicas, query.ticket.0, query.validation.position.log_end).await?
            }
            false => None,
        };
        let delete_retention_ms = responses.delete_retention_ms(&query.name.topic)?;
        Ok(ValidationFindings { start, end, epoch_end, last_batch, delete_retention_ms })
    }

    async fn commit(&self, changes: Vec<(MirrorTicket, MirrorCommit)>) -> MirrorEvent {
        let commands: Vec<Command> =
            changes.iter().map(|&((key, _), change)| self.command(key, change).into()).collect();
        let mut results = self.context.metadata.commit(commands).await.into_iter();
        let image = self.context.metadata.image();
        let outcomes = changes.into_iter().map(|(ticket, change)| {
            let error = results.next().and_then(Result::err);
            if error.is_none()
                && let MirrorCommit::Stop { evidence: (cause, source_offset), log_end, .. } = change
                && let Some(topic) = image.topic_by_id(&ticket.0.topic_id)
            {
                let (topic, partition) = (&*topic.name, ticket.0.partition);
                tracing::warn!(
                    topic,
                    partition,
                    ?cause,
                    log_end,
                    source_offset,
                    "stopped mirroring a partition"
                );
            }
            (ticket, error.map(|error| format!("this cluster's metadata cannot be changed: {error}")))
        });
        MirrorEvent::Committed(outcomes.collect())
    }

    fn command(&self, key: PartitionKey, change: MirrorCommit) -> LinkCommand {
        let (node, topic, partition) = (&self.context.node, key.topic_id, key.partition);
        match change {
            MirrorCommit::RaiseEpoch(epoch) => {
                LinkCommand::RaiseLeaderEpochs { partitions: vec![(topic, partition, epoch)] }
            }
            MirrorCommit::Stop { evidence: (cause, source_offset), leader_epoch, log_end } => {
                let stop = MirrorStop { cause, at_ms: node.wall_ms(), local_offset: log_end, source_offset };
                LinkCommand::StopPartition { topic, partition, leader: node.id, leader_epoch, stop }
            }
        }
    }
}
