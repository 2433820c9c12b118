//! The operator's changes to the store: purge, detach, claim, and the last upload before a deletion.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::{NodeId, Uuid, random};
use chronik_context::topic_names::OFFSETS_TOPIC;
use chronik_remote::{RecoveryPoint, RequestedChange};
use chronik_status::{DetachResponse, PurgeResponse};

use super::collector::Collector;
use super::participant::{AttemptMode, Participant};
use super::publish::Publisher;
use crate::calls::{LEADER_TIMEOUT, LogEnds, RemoteStorageCall, UnsavedTopics};
use crate::context::{TICK, TieringContext};
use crate::error::TieringError;
use crate::state::TieringState;

/// The recovery point before a deletion can fail for a passing cause, such as an election in any partition.
const PRESERVE_RETRIES: u32 = 2;

/// A request to detach returns after this long.
const DETACH_MS: u64 = 2_000;
/// A topic's last upload delays its deletion by half of the request's timeout at most, within these limits. The lower one
/// is enough for a healthy cluster, so that a short timeout loses no records.
pub(crate) const PRESERVE_WAIT_MIN: Duration = Duration::from_secs(2);
pub(crate) const PRESERVE_WAIT: Duration = Duration::from_secs(10);
const CLAIM_TIMEOUT: Duration = Duration::from_secs(60);
const IF_LOST: &str =
    "if objects are lost, delete the records that `chronik storage verify` lists, and retry";

/// What the latest recovery point has of topics that are about to be deleted.
struct LastCuts {
    is_whole: bool,
    /// The topics whose records or groups it lacks because of an open transaction, and the message for each.
    unsaved: BTreeMap<[u8; 16], String>,
}

fn unsaved_message(topic: &str, partition: i32, offset: i64) -> String {
    format!(
        "The topic could not be restored whole, because a transaction that is open at offset {offset} of \
         {topic}-{partition} keeps the later records from being uploaded. Retry once it has ended (`chronik transaction \
         list`), or give those records up with `chronik topic delete --force`."
    )
}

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
    pub(crate) async fn preserve(&self, topics: &[[u8; 16]]) -> Result<UnsavedTopics, TieringError> {
        let uploader = self.state.uploader()?.clone();
        if self.state.deletion_delay_ms() == Some(0) {
            return Ok(None);
        }
        let ids = Arc::<[_]>::from_iter(topics.iter().copied().map(Uuid));
        self.state.note_unsaved(&ids);
        tokio::time::timeout(PRESERVE_WAIT, uploader.store.writable())
            .await
            .map_err(|_| TieringError::Unavailable("the object store is not checked yet".to_owned()))??;
        let nodes = self.context.upgraded_nodes()?;
        let waiting = self.state.begin_deletion(ids);
        if self.mark_last_cuts(&nodes, topics, false).await?.is_whole {
            // Those that no point has are empty.
            let mut history = self.state.history.lock();
            waiting.iter().for_each(|id| _ = history.unsaved.remove(id));
            return Ok(None);
        }
        self.participant.call_all::<()>(&nodes, &RemoteStorageCall::Flush).await;
        let (mode, mut retries) = (AttemptMode { is_scheduled: true, is_lenient: true }, 0..PRESERVE_RETRIES);
        loop {
            let (publisher, uploader) = (self.publisher.clone(), uploader.clone());
            // A cut must not be cancelled while commits are paused.
            match tokio::spawn(async move { publisher.publish(&uploader, mode).await }).await? {
                Ok(_) => break,
                Err(error) if retries.next().is_none() => return Err(error),
                Err(_) => {}
            }
        }
        match self.mark_last_cuts(&nodes, topics, true).await? {
            LastCuts { unsaved, .. } if !unsaved.is_empty() => Ok(Some(unsaved.into_iter().collect())),
            LastCuts { is_whole: true, .. } => Ok(None),
            _ => Err(TieringError::Unavailable(
                "the topic has newer records than the recovery point".to_owned(),
            )),
        }
    }

    /// Compares the latest recovery point with the records that the leaders report. If it has all, including the
    /// groups', or with `is_new`, repeats that point, marking the partitions that it has whole.
    async fn mark_last_cuts(
        &self,
        nodes: &[NodeId],
        topics: &[[u8; 16]],
        is_new: bool,
    ) -> Result<LastCuts, TieringError> {
        let mut latest = tokio::time::timeout(PRESERVE_WAIT, self.state.latest.lock())
            .await
            .map_err(|_| TieringError::Unavailable("a recovery point is delayed".to_owned()))?;
        let image = self.context.metadata.image();
        // A restore takes the groups from the point too.
        let offsets = image.topic(OFFSETS_TOPIC).map(|topic| topic.id.0);
        let call = RemoteStorageCall::LogEnds { topics: topics.iter().copied().chain(offsets).collect() };
        let ends = self.participant.call_all::<LogEnds>(nodes, &call).await;
        let mut cuts = latest.as_ref().map(|point| point.cuts.clone()).unwrap_or_default();
        let (mut has_all, mut has_groups) = (true, true);
        let (mut unsaved, mut unsaved_groups) = (BTreeMap::new(), None);
        for (topic, index, end) in ends.into_iter().flat_map(|(_, ends)| ends.unwrap_or_default()) {
            let cut = cuts.get_mut(&Uuid(topic)).and_then(|cuts| cuts.get_mut(index as usize));
            let is_whole = cut.as_ref().map_or(end == 0, |cut| end <= cut.end && !cut.incomplete);
            let cause = cut.as_ref().filter(|cut| cut.ends_at_transaction()).and_then(|cut| {
                Some(unsaved_message(&image.topic_by_id(&Uuid(topic))?.name, index, cut.stable()))
            });
            if Some(topic) == offsets {
                // After a new point, the groups may have committed again.
                has_groups &= is_whole || is_new;
                unsaved_groups = unsaved_groups.or(cause);
                continue;
            }
            has_all &= is_whole;
            unsaved.extend(cause.map(|cause| (topic, cause)));
            if let Some(cut) = cut {
                cut.last = is_whole;
            }
        }
        if let Some(cause) = unsaved_groups {
            topics.iter().for_each(|topic| _ = unsaved.entry(*topic).or_insert_with(|| cause.clone()));
        }
        // After a failure, the next attempt looks the latest point up.
        if let Some(point) = latest.take_if(|point| ((has_all && has_groups) || is_new) && point.cuts != cuts)
        {
            let point = RecoveryPoint { number: point.number.saturating_add(1), cuts, ..point };
            point.publish(&*self.state.uploader()?.store.objects()).await?;
            self.state.note_point(&point, point.time_ms);
            *latest = Some(point);
        }
        Ok(LastCuts { is_whole: has_all && has_groups, unsaved })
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
