//! Writes a recovery point in each `remote.upload.interval.ms` in which the cluster has changed.

use std::sync::Arc;

use chronik_base::Backoff;
use chronik_meta::Image;
use chronik_remote::RecoveryPoint;
use chronik_status::{RecoveryPointStatus, count};

use super::completion::PendingPoint;
use super::participant::{AttemptMode, Participant};
use super::read_replica::ReadReplica;
use super::report::Reporter;
use crate::calls::{LEADER_TIMEOUT, RemoteStorageCall, on_leader};
use crate::context::{INTERVAL_MIN_MS, TICK, TieringContext, incomplete_partitions};
use crate::error::TieringError;
use crate::state::{RecoveryProgress, TieringState};
use crate::uploads::Uploader;

/// The delays after failed attempts.
const BACKOFF: Backoff = Backoff::from_millis(2 * INTERVAL_MIN_MS, 30_000);
/// How long attempts fail, as during an election, before a point goes on without the unavailable partitions.
const STRICT_MS: u64 = 5_000;
/// How long a requested recovery point is retried.
const SYNC_RETRY_MS: u64 = 8_000;

/// Writes recovery points, on the metadata leader.
pub(crate) struct Publisher {
    context: Arc<TieringContext>,
    state: Arc<TieringState>,
    participant: Arc<Participant>,
    reporter: Arc<Reporter>,
    read_replica: Arc<ReadReplica>,
}

impl Publisher {
    pub(crate) fn new(
        context: &Arc<TieringContext>,
        state: &Arc<TieringState>,
        participant: &Arc<Participant>,
        reporter: &Arc<Reporter>,
        read_replica: &Arc<ReadReplica>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            state: state.clone(),
            participant: participant.clone(),
            reporter: reporter.clone(),
            read_replica: read_replica.clone(),
        })
    }

    pub(crate) async fn publish_while_leader(&self, uploader: &Uploader) {
        let (mut due_ms, mut backoff, mut failing_since_ms) = (None, BACKOFF, None::<u64>);
        let mut seen = self.context.metadata.image();
        while self.context.is_leader() {
            let (image, now_ms) = (self.context.metadata.image(), self.context.node.now_ms());
            // The latest point keeps the objects of deleted topics, or has not waited for transactions because of them.
            let is_outdated = self.state.deletion_delay_ms() == Some(0) || self.state.is_latest_incomplete();
            if is_outdated && has_deleted_logs(&seen, &image) {
                due_ms = due_ms.map(|_| now_ms);
            }
            if uploader.store.is_writable() && due_ms.is_none_or(|due_ms| due_ms <= now_ms) {
                self.state.progress.lock().current_at_ms.get_or_insert(now_ms);
                let mode = AttemptMode {
                    is_scheduled: true,
                    is_lenient: failing_since_ms.is_some_and(|since| now_ms >= since + STRICT_MS),
                };
                let outcome = match due_ms {
                    None => self.first_delay_ms(uploader, &image).await,
                    Some(_) => self.publish(uploader, mode).await.map(|_| self.context.interval_ms()),
                };
                due_ms = Some(match outcome {
                    Ok(delay_ms) => {
                        let latest = self.state.latest.lock().await;
                        let still_fails = latest
                            .as_ref()
                            .is_some_and(|point| point.cuts.values().flatten().any(|cut| cut.incomplete));
                        (backoff, failing_since_ms) = (BACKOFF, failing_since_ms.filter(|_| still_fails));
                        now_ms.saturating_add(delay_ms)
                    }
                    Err(error) => {
                        self.state.report_delay(error.to_string(), false);
                        failing_since_ms.get_or_insert(now_ms);
                        self.context.node.now_ms() + backoff.on_failure_ms().min(self.context.interval_ms())
                    }
                });
            }
            seen = image;
            tokio::time::sleep(TICK).await;
        }
    }

    /// Returns the rest of the previous leader's interval, so that elections cannot postpone recovery points forever.
    async fn first_delay_ms(&self, uploader: &Uploader, image: &Image) -> Result<u64, TieringError> {
        let mut latest = self.state.latest.lock().await;
        *latest = uploader.store.own_recovery_point(&self.context.metadata).await?;
        if let Some(point) = &*latest {
            self.state.note_point(point, point.time_ms);
        }
        let since =
            latest.as_ref().map(|point| point.time_ms).or(image.topics().map(|topic| topic.created).min());
        let elapsed_ms =
            since.and_then(|since| u64::try_from(self.context.node.wall_ms().saturating_sub(since)).ok());
        Ok(self.context.interval_ms().saturating_sub(elapsed_ms.unwrap_or(0)))
    }

    /// See [`crate::RemoteStorage::sync`].
    pub(crate) async fn sync(&self) -> Result<RecoveryPointStatus, TieringError> {
        self.state.uploader()?;
        on_leader(&self.context, RemoteStorageCall::Sync, || self.sync_here()).await
    }

    pub(crate) async fn sync_here(&self) -> Result<RecoveryPointStatus, TieringError> {
        let uploader = self.state.uploader()?;
        if let Some(source) = &self.context.settings.fixed.remote_storage_follow {
            let followed =
                tokio::time::timeout(LEADER_TIMEOUT, self.read_replica.follow(uploader, source)).await;
            return followed.map_err(|_| {
                TieringError::Unavailable(format!("timed out after {} s", LEADER_TIMEOUT.as_secs()))
            })?;
        }
        let point = self.publish_now(uploader).await?.ok_or_else(|| {
            TieringError::Conflict("the cluster has no topics, so it writes no recovery point".to_owned())
        })?;
        self.reporter.check_latest_objects(uploader).await.map_err(|error| {
            error.reworded(|error| {
                format!(
                    "recovery point {} is written, but a restore may not find all records: {error}",
                    point.number
                )
            })
        })?;
        Ok(point)
    }

    /// Writes a point without bundles. It is an error if that is incomplete.
    pub(crate) async fn publish_now(
        &self,
        uploader: &Uploader,
    ) -> Result<Option<RecoveryPointStatus>, TieringError> {
        // The cut reports a leader that is unreachable.
        self.participant.call_all::<()>(&self.context.running_nodes(), &RemoteStorageCall::Flush).await;
        let attempts = async {
            // The object may have been lost.
            *self.state.latest.lock().await = None;
            let mut failing_since_ms = None;
            loop {
                let failed_ms =
                    failing_since_ms.map_or(0, |since| self.context.node.now_ms().saturating_sub(since));
                match self
                    .publish(
                        uploader,
                        AttemptMode { is_scheduled: false, is_lenient: failed_ms >= STRICT_MS },
                    )
                    .await
                {
                    Err(_) if failed_ms < SYNC_RETRY_MS && self.context.is_leader() => {
                        tokio::time::sleep(TICK).await
                    }
                    outcome => return outcome,
                }
                failing_since_ms.get_or_insert(self.context.node.now_ms());
            }
        };
        let outcome = tokio::time::timeout(LEADER_TIMEOUT, attempts).await;
        let delay = self.state.progress.lock().delay.clone().unwrap_or_default();
        match outcome.map_err(|_| {
            TieringError::Unavailable(format!("timed out after {} s: {delay}", LEADER_TIMEOUT.as_secs()))
        })?? {
            Some(point) if point.incomplete_partitions > 0 => Err(TieringError::Unavailable(delay)),
            point => Ok(point),
        }
    }

    /// Returns `None` for a cluster that has never had a topic, which a restore should not offer.
    pub(crate) async fn publish(
        &self,
        uploader: &Uploader,
        mode: AttemptMode,
    ) -> Result<Option<RecoveryPointStatus>, TieringError> {
        let Self { context, state, participant, .. } = self;
        let mut latest = state.latest.lock().await;
        uploader.store.writable().await?;
        // The number is chosen before the cut, so a deposed leader cannot publish an older cut as the latest.
        if latest.is_none() {
            *latest = uploader.store.own_recovery_point(&context.metadata).await?;
        }
        let (image, mut status) = (context.metadata.image(), None);
        if latest.is_some() || image.topic_count() > 0 || image.has_remote_logs() {
            let cut = participant.cut(mode).await?;
            let (attempt, time_ms, nodes) = (cut.attempt, cut.time_ms, cut.nodes.clone());
            let point = PendingPoint { context, state, participant, previous: latest.as_ref(), cut }
                .complete()
                .await?;
            // After a restart or an election, the new position is what distinguishes this cluster from earlier copies.
            let epoch = |point: &RecoveryPoint| point.position.map(|position| position.digest);
            let point =
                match latest.take().filter(|last| last.is_equivalent(&point) && epoch(last) == epoch(&point))
                {
                    Some(last) => latest.insert(last),
                    None => {
                        point.publish(&*uploader.store.objects()).await?;
                        latest.insert(point)
                    }
                };
            // A node that misses this learns of the next one.
            participant.call_all::<()>(&nodes, &RemoteStorageCall::Published { attempt }).await;
            let described = status.insert(state.note_point(point, time_ms));
            if let Some(first) = incomplete_partitions(point).next() {
                let lacking = count(described.incomplete_partitions, "partition", "partitions");
                let delay = format!(
                    "recovery point {} is written, but may lack records of {lacking}, such as {first}: see `chronik cluster status`",
                    point.number
                );
                state.report_delay(delay, false);
                return Ok(status);
            }
        }
        let current_at_ms = Some(context.node.now_ms());
        *state.progress.lock() =
            RecoveryProgress { point: status.clone(), current_at_ms, ..RecoveryProgress::default() };
        *state.problem.lock() = None;
        Ok(status)
    }
}

/// Returns whether a topic with remote logs was deleted between two images.
fn has_deleted_logs(before: &Image, after: &Image) -> bool {
    let is_deleted = |topic| after.topic_by_id(&topic).is_none() && before.topic_by_id(&topic).is_some();
    after.topic_count() < before.topic_count() && after.remote_logs().any(|((topic, _), _)| is_deleted(topic))
}
