//! Writes a recovery point in each `remote.upload.interval.ms` in which the cluster has changed.

use std::sync::Arc;
use std::time::Duration;

use chronik_meta::Image;
use chronik_remote::RecoveryPoint;
use chronik_status::RecoveryPointStatus;

use super::cut::ClusterCut;
use super::{RecoveryProgress, RemoteStorage, RemoteStorageCall, TICK};
use crate::replicas::Tiering;
use chronik_base::random;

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
/// How long a requested recovery point waits for fsyncs. Below `min.insync.replicas`, they commit nothing.
const FLUSH_WAIT: Duration = Duration::from_secs(2);

impl RemoteStorage {
    fn interval_ms(&self) -> u64 {
        self.settings.fixed.remote_upload_interval_ms.max(INTERVAL_MIN_MS)
    }

    pub(super) async fn publish_while_leader(self: &Arc<Self>, tiering: &Tiering) {
        let (mut due_ms, mut backoff_ms) = (None, INTERVAL_MIN_MS);
        while self.is_leader() {
            let (image, now_ms) = (self.metadata.image(), self.node.now_ms());
            if tiering.store.is_writable() && due_ms.is_none_or(|due_ms| due_ms <= now_ms) {
                self.progress.lock().current_at_ms.get_or_insert(now_ms);
                let outcome = match due_ms {
                    None => self.first_delay_ms(tiering, &image).await,
                    Some(_) => self.publish(tiering).await.map(|_| self.interval_ms()),
                };
                due_ms = Some(match outcome {
                    Ok(delay_ms) => {
                        backoff_ms = INTERVAL_MIN_MS;
                        now_ms.saturating_add(delay_ms)
                    }
                    Err(error) => {
                        self.report_delay(tiering, error, false);
                        backoff_ms = BACKOFF_MAX_MS.min(2 * backoff_ms);
                        self.node.now_ms() + backoff_ms.min(self.interval_ms())
                    }
                });
            }
            tokio::time::sleep(TICK).await;
        }
    }

    /// Returns the rest of the previous leader's interval, so that elections cannot postpone recovery points forever.
    async fn first_delay_ms(&self, tiering: &Tiering, image: &Image) -> Result<u64, String> {
        let mut latest = self.latest.lock().await;
        *latest = tiering.store.own_recovery_point(&self.metadata).await?;
        self.progress.lock().point = latest.as_ref().map(|point| self.describe(point, point.time_ms));
        let since =
            latest.as_ref().map(|point| point.time_ms).or(image.topics().map(|topic| topic.created).min());
        let elapsed_ms =
            since.and_then(|since| u64::try_from(self.node.wall_ms().saturating_sub(since)).ok());
        Ok(self.interval_ms().saturating_sub(elapsed_ms.unwrap_or(0)))
    }

    /// Records why the next recovery point is not written yet. That becomes a problem once it is overdue.
    fn report_delay(&self, tiering: &Tiering, delay: String, waits_for_transactions: bool) {
        let mut progress = self.progress.lock();
        let waited_ms = progress.current_at_ms.map_or(0, |at| self.node.now_ms().saturating_sub(at));
        if waited_ms > self.interval_ms().saturating_mul(2).saturating_add(GRACE_MS) {
            let problem = format!(
                "recovery points are overdue, and compaction of tiered topics waits for them: {delay}"
            );
            if tiering.recovery_problem.lock().replace(problem).is_none() {
                tracing::warn!(error = %delay, waited_ms, "recovery points are overdue");
            }
        }
        (progress.delay, progress.waits_for_transactions) = (Some(delay), waits_for_transactions);
    }

    /// Uploads all committed records, and writes a recovery point unless nothing has changed.
    ///
    /// # Errors
    /// The cause.
    pub async fn sync(self: &Arc<Self>) -> Result<RecoveryPointStatus, String> {
        self.tiering()?;
        match self.metadata.quorum().leader() {
            Some(leader) => self.call(leader, &RemoteStorageCall::Sync, SYNC_TIMEOUT).await,
            None => Err("the cluster has no metadata leader: see `chronik cluster status`".to_owned()),
        }
    }

    pub(super) async fn sync_here(self: &Arc<Self>) -> Result<RecoveryPointStatus, String> {
        let (tiering, until_ms) = (self.tiering()?, self.node.now_ms() + SYNC_RETRY_MS);
        if let Some(source) = &self.settings.fixed.remote_storage_follow {
            let followed = tokio::time::timeout(SYNC_TIMEOUT, self.follow(tiering, source)).await;
            return followed.map_err(|_| format!("timed out after {} s", SYNC_TIMEOUT.as_secs()))?;
        }
        let running = Vec::from_iter(
            self.metadata.image().brokers().filter(|broker| !broker.fenced).map(|broker| broker.id),
        );
        // The cut reports a leader that is unreachable.
        self.call_all::<()>(&running, &RemoteStorageCall::Flush).await;
        let attempts = async {
            // The object may have been lost.
            *self.latest.lock().await = None;
            loop {
                match self.publish(tiering).await {
                    Err(_) if self.node.now_ms() < until_ms => tokio::time::sleep(TICK).await,
                    outcome => return outcome,
                }
            }
        };
        let published = tokio::time::timeout(SYNC_TIMEOUT, attempts).await.map_err(|_| {
            let delay = self.progress.lock().delay.clone().unwrap_or_default();
            format!("timed out after {} s: {delay}", SYNC_TIMEOUT.as_secs())
        })?;
        let point = published?.ok_or("the cluster has no topics, so it writes no recovery point")?;
        self.check_latest_objects(tiering).await.map_err(|error| {
            format!(
                "recovery point {} is written, but a restore may not find all records: {error}",
                point.number
            )
        })?;
        Ok(point)
    }

    /// Fsyncs the records that were acknowledged with `acks=1`, here and on the followers, so that a cut includes them.
    pub(super) async fn flush_led_partitions(&self) {
        let mut waiting = Vec::new();
        for topic in self.replicas.topics.all().iter() {
            for partition in topic.partitions().filter(|partition| partition.led_epoch().is_some()) {
                if partition.has_unflushed() {
                    waiting.push((partition.clone(), partition.log.written_offset()));
                }
            }
        }
        self.replicas.wait_until_flushed(&waiting, FLUSH_WAIT).await;
    }

    /// Returns `None` for a cluster that has never had a topic, which a restore should not offer.
    async fn publish(self: &Arc<Self>, tiering: &Tiering) -> Result<Option<RecoveryPointStatus>, String> {
        let mut latest = self.latest.lock().await;
        tiering.store.writable().await?;
        let mut status = None;
        if latest.is_some() || self.metadata.image().topic_count() > 0 {
            // The number is chosen before the cut, so a deposed leader cannot publish an older cut as the latest.
            if latest.is_none() {
                *latest = tiering.store.own_recovery_point(&self.metadata).await?;
            }
            let (attempt, time_ms) = (random::u64(), self.node.wall_ms());
            let cut = self.cut(attempt).await?;
            let uploaded = self.wait_for_uploads(tiering, &cut).await?;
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
                point.publish(&*tiering.store.objects()).await.map_err(|error| error.to_string())?;
                *latest = Some(point);
            }
            // A node that misses this learns of the next one.
            self.call_all::<()>(&cut.nodes, &RemoteStorageCall::Published { attempt }).await;
            status = latest.as_ref().map(|point| self.describe(point, time_ms));
        }
        let current_at_ms = Some(self.node.now_ms());
        *self.progress.lock() =
            RecoveryProgress { point: status.clone(), current_at_ms, ..RecoveryProgress::default() };
        *tiering.recovery_problem.lock() = None;
        Ok(status)
    }

    /// Returns an image in which the remote logs reach the cut.
    async fn wait_for_uploads(&self, tiering: &Tiering, cut: &ClusterCut) -> Result<Arc<Image>, String> {
        let all = cut
            .topics
            .iter()
            .flat_map(|(id, cuts)| (0..).zip(cuts).map(move |(index, cut)| (*id, index, cut)));
        let mut waiting: Vec<_> = all.filter(|(.., report)| report.is_awaited).collect();
        while self.is_leader() {
            let (image, mut behind) = (self.metadata.image(), Vec::new());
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
            let name = image.topic_by_id(id).map_or("", |topic| &topic.name);
            let hint = match report.cut.open.is_empty() {
                true => "",
                false => ", where transactions were open (`chronik transaction list`)",
            };
            self.report_delay(
                tiering,
                format!("waiting for the upload of {name}-{index} up to offset {}{hint}", report.cut.end),
                !report.cut.open.is_empty(),
            );
            // Records that retention deletes before their upload never arrive.
            if self.node.now_ms() > cut.taken_at_ms.saturating_add(self.interval_ms().max(UPLOAD_WAIT_MS)) {
                return Err(self.progress.lock().delay.clone().unwrap_or_default());
            }
            waiting = behind;
            tokio::time::sleep(UPLOAD_POLL).await;
        }
        Err("the metadata leader has changed".to_owned())
    }
}
