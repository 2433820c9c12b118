//! The operator's changes to the store: purge, detach, claim, and the last upload before a deletion.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::{NodeId, Uuid, random};
use chronik_context::topic_names::OFFSETS_TOPIC;
use chronik_remote::{RecoveryPoint, RequestedChange};
use chronik_status::{DetachResponse, PurgeResponse};

use super::collector::Collector;
use super::participant::{AttemptMode, Participant};
use super::publish::Publisher;
use crate::calls::{LEADER_TIMEOUT, LogEnds, RemoteStorageCall};
use crate::context::{TICK, TieringContext};
use crate::error::TieringError;
use crate::state::TieringState;

/// A request to detach returns after this long.
const DETACH_MS: u64 = 2_000;
/// The longest time for which a topic's last upload delays its deletion.
pub(crate) const PRESERVE_WAIT: Duration = Duration::from_secs(10);
const CLAIM_TIMEOUT: Duration = Duration::from_secs(60);
const IF_LOST: &str =
    "if objects are lost, delete the records that `chronik storage verify` lists, and retry";

pub(crate) struct StoreMaintenance {
    pub(crate) context: Arc<TieringContext>,
    pub(crate) state: Arc<TieringState>,
    pub(crate) participant: Arc<Participant>,
    pub(crate) publisher: Arc<Publisher>,
    pub(crate) collector: Arc<Collector>,
}

impl StoreMaintenance {
    /// Requests a change from all partition leaders, and returns the number of partitions that are still at it.
    async fn request(&self, id: u64, change: RequestedChange) -> Result<u64, TieringError> {
        let image = self.context.metadata.image();
        for ((topic, index), log) in image.remote_logs() {
            let is_concerned = change == RequestedChange::Erase || log.depends_on_other(image.cluster_id());
            if let Some(topic) = image.topic_by_id(&topic).filter(|_| is_concerned)
                && topic.partitions.get(index).is_some_and(|partition| partition.leader < 0)
            {
                return Err(TieringError::Unavailable(format!(
                    "{}-{index} has no leader: see `chronik cluster status`",
                    topic.name
                )));
            }
        }
        let results = self
            .participant
            .call_all::<u64>(&self.context.upgraded_nodes()?, &RemoteStorageCall::Change { id, change })
            .await;
        results.into_iter().map(|(_, count)| count).sum()
    }

    /// See [`crate::RemoteStorage::purge`]. Runs on the metadata leader.
    pub(crate) async fn purge(&self) -> Result<PurgeResponse, TieringError> {
        let (uploader, id) = (self.state.uploader()?, random::u64());
        uploader.store.writable().await?;
        let started = tokio::time::Instant::now();
        while let remaining @ 1.. = self.request(id, RequestedChange::Erase).await? {
            if started.elapsed() >= LEADER_TIMEOUT {
                return Err(TieringError::Unavailable(format!(
                    "{remaining} partitions are still erasing their deleted records: see `chronik storage status`, and retry"
                )));
            }
            tokio::time::sleep(TICK).await;
        }
        self.publisher.publish_now(uploader).await?;
        let (recovery_points, objects) = self.collector.purge(&uploader.store).await?;
        tracing::info!(recovery_points, objects, "purged the object store");
        Ok(PurgeResponse {
            recovery_points,
            objects,
            dependent_partitions: self.context.dependent_partitions(),
        })
    }

    /// See [`crate::RemoteStorage::detach`].
    pub(crate) async fn detach(&self) -> Result<DetachResponse, TieringError> {
        self.state.uploader()?.store.writable().await?;
        self.context.metadata.quorum().catch_up().await?;
        let (id, until_ms) = (random::u64(), self.context.node.now_ms() + DETACH_MS);
        while let dependent_partitions @ 1.. = self.context.dependent_partitions() {
            if self.context.node.now_ms() >= until_ms {
                return Ok(DetachResponse { dependent_partitions });
            }
            let requested = self.request(id, RequestedChange::Detach).await;
            requested.map_err(|error| error.reworded(|error| format!("{error}; {IF_LOST}")))?;
            tokio::time::sleep(TICK).await;
        }
        // The latest recovery point must not need the other cluster either.
        if self.context.metadata.image().topic_count() > 0 {
            self.publisher.sync().await?;
        }
        Ok(DetachResponse::default())
    }

    /// See [`crate::RemoteStorage::preserve`]. Runs on the metadata leader.
    pub(crate) async fn preserve(&self, topics: &[[u8; 16]]) -> Result<(), TieringError> {
        let uploader = self.state.uploader()?.clone();
        if self.state.deletion_delay_ms() == Some(0) {
            return Ok(());
        }
        tokio::time::timeout(PRESERVE_WAIT, uploader.store.writable())
            .await
            .map_err(|_| TieringError::Unavailable("the object store is not checked yet".to_owned()))??;
        let (nodes, _waiting) = (self.context.upgraded_nodes()?, self.state.deletions.clone());
        if self.mark_last_cuts(&nodes, topics, false).await? {
            return Ok(());
        }
        self.participant.call_all::<()>(&nodes, &RemoteStorageCall::Flush).await;
        let (publisher, mode) =
            (self.publisher.clone(), AttemptMode { is_scheduled: true, is_lenient: true });
        // A cut must not be cancelled while commits are paused.
        let published = tokio::spawn(async move { publisher.publish(&uploader, mode).await });
        published.await??;
        match self.mark_last_cuts(&nodes, topics, true).await? {
            true => Ok(()),
            false => Err(TieringError::Unavailable(
                "the topic has newer records than the recovery point".to_owned(),
            )),
        }
    }

    /// Returns whether the latest recovery point has all records that the leaders report. If so, or with `always`, repeats
    /// that point, marking the partitions that it has whole.
    async fn mark_last_cuts(
        &self,
        nodes: &[NodeId],
        topics: &[[u8; 16]],
        always: bool,
    ) -> Result<bool, TieringError> {
        let mut latest = tokio::time::timeout(PRESERVE_WAIT, self.state.latest.lock())
            .await
            .map_err(|_| TieringError::Unavailable("a recovery point is delayed".to_owned()))?;
        // A restore takes the groups from the point too. After a new point, they may have committed again.
        let offsets =
            self.context.metadata.image().topic(OFFSETS_TOPIC).map(|topic| topic.id.0).filter(|_| !always);
        let call = RemoteStorageCall::LogEnds { topics: topics.iter().copied().chain(offsets).collect() };
        let (ends, mut has_groups) = (self.participant.call_all::<LogEnds>(nodes, &call).await, true);
        let (mut cuts, mut has_all) =
            (latest.as_ref().map(|point| point.cuts.clone()).unwrap_or_default(), true);
        for (topic, index, end) in ends.into_iter().flat_map(|(_, ends)| ends.unwrap_or_default()) {
            match cuts.get_mut(&Uuid(topic)).and_then(|cuts| cuts.get_mut(index as usize)) {
                cut if Some(topic) == offsets => has_groups &= end <= cut.map_or(0, |cut| cut.end),
                Some(cut) => {
                    cut.last = end <= cut.end;
                    has_all &= cut.last;
                }
                None => has_all &= end == 0,
            }
        }
        // After a failure, the next attempt looks the latest point up.
        if let Some(point) = latest.take_if(|point| (has_all || always) && point.cuts != cuts) {
            let point = RecoveryPoint { number: point.number.saturating_add(1), cuts, ..point };
            point.publish(&*self.state.uploader()?.store.objects()).await?;
            self.state.note_point(&point, point.time_ms);
            *latest = Some(point);
        }
        Ok(has_all && has_groups)
    }

    /// See [`crate::RemoteStorage::claim`].
    pub(crate) async fn claim(&self) -> Result<(), TieringError> {
        self.state.uploader()?;
        let results = self
            .participant
            .call_all_within::<()>(&self.context.upgraded_nodes()?, &RemoteStorageCall::Claim, CLAIM_TIMEOUT)
            .await;
        results.into_iter().try_for_each(|(_, result)| result)
    }
}
