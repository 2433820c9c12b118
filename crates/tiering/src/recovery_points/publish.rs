//! Writes a recovery point in each `remote.upload.interval.ms` in which the cluster has changed.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::random;
use chronik_config::FeaturesUpgrade;
use chronik_meta::{Image, MetaError, REMOTE_LOG_LEVEL};
use chronik_remote::RecoveryPoint;
use chronik_status::RecoveryPointStatus;

use super::participant::{ClusterCut, Participant};
use super::read_replica::ReadReplica;
use super::report::Reporter;
use crate::calls::RemoteStorageCall;
use crate::context::{TICK, TieringContext};
use crate::state::{RecoveryProgress, TieringState};
use crate::uploads::Uploader;

/// The shortest interval. The delay after a failure doubles from this up to [`BACKOFF_MAX_MS`].
const INTERVAL_MIN_MS: u64 = 1_000;
const BACKOFF_MAX_MS: u64 = 30_000;
/// Recovery points are overdue after two intervals and this.
const GRACE_MS: u64 = 60_000;
/// An attempt waits this long for its uploads, or for one interval.
const UPLOAD_WAIT_MS: u64 = 20 * 60_000;
const UPLOAD_POLL: Duration = Duration::from_millis(50);
/// How long a requested recovery point is retried after failures such as an election, and how long it may take.
const SYNC_RETRY_MS: u64 = 5_000;
const SYNC_TIMEOUT: Duration = Duration::from_secs(600);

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

    fn interval_ms(&self) -> u64 {
        self.context.settings.fixed.remote_upload_interval_ms.max(INTERVAL_MIN_MS)
    }

    pub(crate) async fn publish_while_leader(&self, uploader: &Uploader) {
        let (mut due_ms, mut backoff_ms) = (None, INTERVAL_MIN_MS);
        while self.context.is_leader() {
            let (image, now_ms) = (self.context.metadata.image(), self.context.node.now_ms());
            if uploader.store.is_writable() && due_ms.is_none_or(|due_ms| due_ms <= now_ms) {
                self.state.progress.lock().current_at_ms.get_or_insert(now_ms);
                let outcome = match due_ms {
                    None => self.first_delay_ms(uploader, &image).await,
                    Some(_) => self.publish(uploader).await.map(|_| self.interval_ms()),
                };
                due_ms = Some(match outcome {
                    Ok(delay_ms) => {
                        backoff_ms = INTERVAL_MIN_MS;
                        now_ms.saturating_add(delay_ms)
                    }
                    Err(error) => {
                        self.report_delay(error, false);
                        backoff_ms = BACKOFF_MAX_MS.min(2 * backoff_ms);
                        self.context.node.now_ms() + backoff_ms.min(self.interval_ms())
                    }
                });
            }
            tokio::time::sleep(TICK).await;
        }
    }

    /// Returns the rest of the previous leader's interval, so that elections cannot postpone recovery points forever.
    async fn first_delay_ms(&self, uploader: &Uploader, image: &Image) -> Result<u64, String> {
        let mut latest = self.state.latest.lock().await;
        *latest = uploader.store.own_recovery_point(&self.context.metadata).await?;
        self.state.progress.lock().point =
            latest.as_ref().map(|point| self.context.describe(point, point.time_ms));
        let since =
            latest.as_ref().map(|point| point.time_ms).or(image.topics().map(|topic| topic.created).min());
        let elapsed_ms =
            since.and_then(|since| u64::try_from(self.context.node.wall_ms().saturating_sub(since)).ok());
        Ok(self.interval_ms().saturating_sub(elapsed_ms.unwrap_or(0)))
    }

    /// Records why the next recovery point is not written yet. That becomes a problem once it is overdue.
    fn report_delay(&self, delay: String, waits_for_transactions: bool) {
        let mut progress = self.state.progress.lock();
        let waited_ms = progress.current_at_ms.map_or(0, |at| self.context.node.now_ms().saturating_sub(at));
        if waited_ms > self.interval_ms().saturating_mul(2).saturating_add(GRACE_MS) {
            let problem = format!(
                "recovery points are overdue, and compaction of tiered topics waits for them: {delay}"
            );
            if self.state.problem.lock().replace(problem).is_none() {
                tracing::warn!(error = %delay, waited_ms, "recovery points are overdue");
            }
        }
        (progress.delay, progress.waits_for_transactions) = (Some(delay), waits_for_transactions);
    }

    /// See [`crate::RemoteStorage::sync`].
    pub(crate) async fn sync(&self) -> Result<RecoveryPointStatus, String> {
        self.state.uploader()?;
        match self.context.metadata.quorum().leader() {
            Some(leader) if leader == self.context.node.id => self.sync_here().await,
            Some(leader) => self.participant.call(leader, &RemoteStorageCall::Sync, SYNC_TIMEOUT).await,
            None => Err("the cluster has no metadata leader: see `chronik cluster status`".to_owned()),
        }
    }

    pub(crate) async fn sync_here(&self) -> Result<RecoveryPointStatus, String> {
        let (uploader, until_ms) = (self.state.uploader()?, self.context.node.now_ms() + SYNC_RETRY_MS);
        if let Some(source) = &self.context.settings.fixed.remote_storage_follow {
            let followed =
                tokio::time::timeout(SYNC_TIMEOUT, self.read_replica.follow(uploader, source)).await;
            return followed.map_err(|_| format!("timed out after {} s", SYNC_TIMEOUT.as_secs()))?;
        }
        let running = Vec::from_iter(
            self.context.metadata.image().brokers().filter(|broker| !broker.fenced).map(|broker| broker.id),
        );
        // The cut reports a leader that is unreachable.
        self.participant.call_all::<()>(&running, &RemoteStorageCall::Flush).await;
        let attempts = async {
            // The object may have been lost.
            *self.state.latest.lock().await = None;
            loop {
                match self.publish(uploader).await {
                    Err(_) if self.context.node.now_ms() < until_ms => tokio::time::sleep(TICK).await,
                    outcome => return outcome,
                }
            }
        };
        let published = tokio::time::timeout(SYNC_TIMEOUT, attempts).await.map_err(|_| {
            let delay = self.state.progress.lock().delay.clone().unwrap_or_default();
            format!("timed out after {} s: {delay}", SYNC_TIMEOUT.as_secs())
        })?;
        let point = published?.ok_or("the cluster has no topics, so it writes no recovery point")?;
        self.reporter.check_latest_objects(uploader).await.map_err(|error| {
            format!(
                "recovery point {} is written, but a restore may not find all records: {error}",
                point.number
            )
        })?;
        Ok(point)
    }

    /// Returns `None` for a cluster that has never had a topic, which a restore should not offer.
    async fn publish(&self, uploader: &Uploader) -> Result<Option<RecoveryPointStatus>, String> {
        let mut latest = self.state.latest.lock().await;
        uploader.store.writable().await?;
        let mut status = None;
        if latest.is_some() || self.context.metadata.image().topic_count() > 0 {
            // The number is chosen before the cut, so a deposed leader cannot publish an older cut as the latest.
            if latest.is_none() {
                *latest = uploader.store.own_recovery_point(&self.context.metadata).await?;
            }
            let (attempt, time_ms) = (random::u64(), self.context.node.wall_ms());
            let cut = self.participant.cut(attempt).await?;
            let uploaded = self.wait_for_uploads(&cut).await?;
            let image = cut.image.exported(&uploaded);
            let cuts = cut.topics.into_iter().filter(|(id, _)| image.topic_by_id(id).is_some());
            let cuts = cuts
                .map(|(id, reports)| (id, reports.into_iter().map(|report| report.cut).collect()))
                .collect();
            let number = latest.as_ref().map_or(0, |point| point.number).saturating_add(1);
            let point = RecoveryPoint { number, time_ms, position: uploaded.position(), image, cuts };
            // After a restart or an election, the new position is what distinguishes this cluster from earlier copies.
            let epoch = |point: &RecoveryPoint| point.position.map(|position| position.digest);
            if latest.as_ref().is_none_or(|last| !last.is_equivalent(&point) || epoch(last) != epoch(&point))
            {
                *latest = None;
                point.publish(&*uploader.store.objects()).await.map_err(|error| error.to_string())?;
                *latest = Some(point);
            }
            // A node that misses this learns of the next one.
            self.participant.call_all::<()>(&cut.nodes, &RemoteStorageCall::Published { attempt }).await;
            status = latest.as_ref().map(|point| self.context.describe(point, time_ms));
        }
        let current_at_ms = Some(self.context.node.now_ms());
        *self.state.progress.lock() =
            RecoveryProgress { point: status.clone(), current_at_ms, ..RecoveryProgress::default() };
        *self.state.problem.lock() = None;
        Ok(status)
    }

    /// Returns an image in which the remote logs reach the cut.
    async fn wait_for_uploads(&self, cut: &ClusterCut) -> Result<Arc<Image>, String> {
        let all = cut
            .topics
            .iter()
            .flat_map(|(id, cuts)| (0..).zip(cuts).map(move |(index, cut)| (*id, index, cut)));
        let mut waiting: Vec<_> = all.filter(|(.., report)| report.is_awaited).collect();
        while self.context.is_leader() {
            let (image, mut behind) = (self.context.metadata.image(), Vec::new());
            for (id, index, report) in waiting {
                let (Some(topic), Some(before)) = (image.topic_by_id(&id), cut.image.topic_by_id(&id)) else {
                    continue;
                };
                // Only this leader ends a segment at the cut, and only with these settings.
                let epoch = topic.partitions.get(index).map(|partition| partition.leader_epoch);
                if epoch != Some(report.epoch) || topic.configs != before.configs {
                    return Err(format!("the leader or the settings of {}-{index} have changed", topic.name));
                }
                if image.remote_log(id, index).is_none_or(|remote| remote.uploaded_end() < report.cut.end) {
                    behind.push((id, index, report));
                }
            }
            let Some((id, index, report)) = behind.first() else { return Ok(image) };
            let is_manual = self.context.settings.fixed.features_upgrade == FeaturesUpgrade::Manual;
            if is_manual && image.level() < REMOTE_LOG_LEVEL {
                return Err(MetaError::Held { level: image.level(), needed: REMOTE_LOG_LEVEL }.to_string());
            }
            let name = image.topic_by_id(id).map_or("", |topic| &topic.name);
            let hint = match report.cut.open.is_empty() {
                true => "",
                false => ", where transactions were open (`chronik transaction list`)",
            };
            self.report_delay(
                format!("waiting for the upload of {name}-{index} up to offset {}{hint}", report.cut.end),
                !report.cut.open.is_empty(),
            );
            // Records that retention deletes before their upload never arrive.
            if self.context.node.now_ms()
                > cut.taken_at_ms.saturating_add(self.interval_ms().max(UPLOAD_WAIT_MS))
            {
                return Err(self.state.progress.lock().delay.clone().unwrap_or_default());
            }
            waiting = behind;
            tokio::time::sleep(UPLOAD_POLL).await;
        }
        Err("the metadata leader has changed".to_owned())
    }
}
