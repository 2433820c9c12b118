//! The operator's changes to the store: purge, detach, claim, and the last upload before a deletion.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::{Uuid, random};
use chronik_remote::RequestedChange;
use chronik_status::{DetachResponse, PurgeResponse};

use super::collector::Collector;
use super::participant::{AttemptMode, Participant};
use super::publish::Publisher;
use crate::calls::{LogEnds, RemoteStorageCall};
use crate::context::{TICK, TieringContext};
use crate::state::TieringState;

/// A request to detach returns after this long.
const DETACH_MS: u64 = 2_000;
/// The longest time for which a topic's last upload delays its deletion.
pub(crate) const PRESERVE_WAIT: Duration = Duration::from_secs(10);
const CLAIM_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct StoreMaintenance {
    pub(crate) context: Arc<TieringContext>,
    pub(crate) state: Arc<TieringState>,
    pub(crate) participant: Arc<Participant>,
    pub(crate) publisher: Arc<Publisher>,
    pub(crate) collector: Arc<Collector>,
}

impl StoreMaintenance {
    /// Requests a change from all partition leaders, and returns the number of partitions that are still at it.
    async fn request(&self, id: u64, change: RequestedChange) -> Result<u64, String> {
        let image = self.context.metadata.image();
        for ((topic, index), log) in image.remote_logs() {
            let is_concerned = change == RequestedChange::Erase || log.depends_on_other(image.cluster_id());
            if let Some(topic) = image.topic_by_id(&topic).filter(|_| is_concerned)
                && topic.partitions.get(index).is_some_and(|partition| partition.leader < 0)
            {
                return Err(format!("{}-{index} has no leader: see `chronik cluster status`", topic.name));
            }
        }
        let results = self
            .participant
            .call_all::<u64>(&self.context.upgraded_nodes()?, &RemoteStorageCall::Change { id, change })
            .await;
        results.into_iter().map(|(_, count)| count).sum()
    }

    /// See [`crate::RemoteStorage::purge`]. Runs on the metadata leader.
    pub(crate) async fn purge(&self) -> Result<PurgeResponse, String> {
        let (uploader, id) = (self.state.uploader()?, random::u64());
        uploader.store.writable().await?;
        while self.request(id, RequestedChange::Erase).await? > 0 {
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
    pub(crate) async fn detach(&self) -> Result<DetachResponse, String> {
        self.state.uploader()?.store.writable().await?;
        self.context.metadata.quorum().catch_up().await.map_err(|error| error.to_string())?;
        let (id, until_ms) = (random::u64(), self.context.node.now_ms() + DETACH_MS);
        while let dependent_partitions @ 1.. = self.context.dependent_partitions() {
            if self.context.node.now_ms() >= until_ms {
                return Ok(DetachResponse { dependent_partitions });
            }
            self.request(id, RequestedChange::Detach).await.map_err(|error| format!("{error}; if objects are lost, delete the records that `chronik storage verify` lists, and retry"))?;
            tokio::time::sleep(TICK).await;
        }
        // The latest recovery point must not need the other cluster either.
        if self.context.metadata.image().topic_count() > 0 {
            self.publisher.sync().await?;
        }
        Ok(DetachResponse::default())
    }

    /// See [`crate::RemoteStorage::preserve`]. Runs on the metadata leader.
    pub(crate) async fn preserve(&self, topics: &[[u8; 16]]) -> Result<(), String> {
        let uploader = self.state.uploader()?.clone();
        if self.state.deletion_delay_ms() == Some(0) || !uploader.store.is_writable() {
            return Ok(());
        }
        let (nodes, call) =
            (self.context.upgraded_nodes()?, RemoteStorageCall::LogEnds { topics: topics.to_vec() });
        let ends = self.participant.call_all::<LogEnds>(&nodes, &call).await;
        let latest = tokio::time::timeout(PRESERVE_WAIT, self.state.latest.lock())
            .await
            .map_err(|_| "a recovery point is delayed")?;
        let saved =
            |topic, index: i32| Some(latest.as_ref()?.cuts.get(&Uuid(topic))?.get(index as usize)?.end);
        if ends
            .into_iter()
            .flat_map(|(_, ends)| ends.unwrap_or_default())
            .all(|(topic, index, end)| end <= saved(topic, index).unwrap_or(0))
        {
            return Ok(());
        }
        drop(latest);
        self.participant.call_all::<()>(&nodes, &RemoteStorageCall::Flush).await;
        let (publisher, mode) =
            (self.publisher.clone(), AttemptMode { is_scheduled: true, is_lenient: true });
        // A cut must not be cancelled while commits are paused.
        let published = tokio::spawn(async move { publisher.publish(&uploader, mode).await });
        published.await.map_err(|error| error.to_string())?.map(drop)
    }

    /// See [`crate::RemoteStorage::claim`].
    pub(crate) async fn claim(&self) -> Result<(), String> {
        self.state.uploader()?;
        let results = self
            .participant
            .call_all_within::<()>(&self.context.upgraded_nodes()?, &RemoteStorageCall::Claim, CLAIM_TIMEOUT)
            .await;
        results.into_iter().try_for_each(|(_, result)| result)
    }
}
