//! The periodic syncs of one link. Each kind runs on its own, so that a slow one does not delay the others.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use chronik_base::sync::Mutex;
use chronik_base::{Timestamp, TopicId, TopicPartition, Uuid};
use chronik_meta::{Link, LinkCommand, MirrorState};
use chronik_status::{ActiveSourceGroup, LinkSyncKind, LinkSyncStatus};
use futures_util::future::join_all;
use tokio::sync::{Mutex as AsyncMutex, Notify};
use tokio::time::{Instant, sleep};

use super::clients::{active_groups, late_writes};
use super::topics::{REFRESHED_MAX, TopicFollower};
use crate::broker_api::{SchemaSync, SchemaSyncMode};
use crate::context::{LinkContext, MirrorTopic};
use crate::report::{ControllerFaults, ControllerReport, MirrorReports};
use crate::reporter::MirrorReporter;
use crate::source::Source;
use crate::sync::{
    GroupProgress, LinkSyncCause, LinkSyncRetry, OffsetSync, hidden_groups, hidden_subjects, sync_acls,
    sync_quotas,
};

/// Topics come first, because offsets need them.
pub(super) const ALL_SYNCS: [LinkSyncKind; 6] = [
    LinkSyncKind::Topics,
    LinkSyncKind::Offsets,
    LinkSyncKind::Acls,
    LinkSyncKind::Quotas,
    LinkSyncKind::Schemas,
    LinkSyncKind::Clients,
];
/// The bounds of the time between two records that a mirror has caught up.
const CAUGHT_UP_STEP_MIN_MS: i64 = 1_000;
const CAUGHT_UP_STEP_MAX_MS: i64 = 300_000;
/// The syncs that find the source's topics and groups.
const REFRESHED_SYNCS: [LinkSyncKind; 3] =
    [LinkSyncKind::Topics, LinkSyncKind::Offsets, LinkSyncKind::Clients];
/// The age from which a status repeats those, and how long it waits for them.
const REFRESH_AGE_MS: u64 = 10_000;
const REFRESH_WAIT: Duration = Duration::from_secs(1);
const REFRESH_POLL: Duration = Duration::from_millis(20);

/// The node's [`SchemaSync`], once its registry has started.
#[derive(Clone, Default)]
pub(crate) struct SchemaSlot(Arc<OnceLock<Arc<dyn SchemaSync>>>);

impl SchemaSlot {
    pub(crate) fn set(&self, schemas: Arc<dyn SchemaSync>) {
        let _ = self.0.set(schemas);
    }

    pub(crate) async fn sync(
        &self,
        link: &Arc<Link>,
        source: &Source,
        mode: SchemaSyncMode,
    ) -> LinkSyncStatus {
        match self.0.get() {
            Some(schemas) => schemas.sync(link.clone(), source.clone(), mode).await,
            None => LinkSyncStatus::failed(
                LinkSyncKind::Schemas,
                "the schema registry is not running: enable it on every node",
            ),
        }
    }
}

pub(super) struct LinkSyncer {
    pub(super) context: Arc<LinkContext>,
    pub(super) reporter: Arc<MirrorReporter>,
    pub(super) link: Uuid,
    schemas: SchemaSlot,
    /// Held while a sync of that kind runs.
    running: BTreeMap<LinkSyncKind, AsyncMutex<()>>,
    /// Ends the pauses of the [`REFRESHED_SYNCS`].
    refresh: Notify,
    progress: Mutex<GroupProgress>,
    first_commits: Mutex<GroupProgress>,
    topics: AsyncMutex<TopicFollower>,
    offsets: AsyncMutex<OffsetSync>,
    /// The latest result of each kind, and the monotonic time of its last success.
    results: Mutex<BTreeMap<LinkSyncKind, (LinkSyncStatus, Option<u64>)>>,
    /// The rest of the report.
    findings: Mutex<ControllerReport>,
    pub(super) faults: Mutex<ControllerFaults>,
}

impl LinkSyncer {
    pub(super) fn new(reporter: &Arc<MirrorReporter>, schemas: &SchemaSlot, link: Uuid) -> Arc<Self> {
        Arc::new(Self {
            context: reporter.context.clone(),
            reporter: reporter.clone(),
            link,
            schemas: schemas.clone(),
            running: ALL_SYNCS.map(|kind| (kind, AsyncMutex::new(()))).into(),
            refresh: Notify::new(),
            progress: Mutex::default(),
            first_commits: Mutex::default(),
            topics: AsyncMutex::default(),
            offsets: AsyncMutex::default(),
            results: Mutex::default(),
            findings: Mutex::default(),
            faults: Mutex::default(),
        })
    }

    fn current(&self) -> Option<Arc<Link>> {
        self.context.metadata.image().link_by_id(&self.link).cloned()
    }

    pub(super) fn report(&self) -> ControllerReport {
        let (mut report, now_ms) = (self.findings.lock().clone(), self.context.node.now_ms());
        let Some(link) = self.current() else { return report };
        if link.settings.syncs_offsets {
            report.committing = self.committing_groups();
            report.new_groups = self.first_commits.lock().clone().into_active(now_ms);
        }
        let results = self.results.lock();
        for (_, (status, success_ms)) in results.iter().filter(|(kind, _)| is_enabled(&link, **kind)) {
            let success_age_ms = success_ms.map(|at_ms| now_ms.saturating_sub(at_ms));
            report.syncs.push(LinkSyncStatus { success_age_ms, ..status.clone() });
        }
        report
    }

    /// Returns the groups that the offset sync has recently seen committing at the source.
    pub(super) fn committing_groups(&self) -> Vec<ActiveSourceGroup> {
        self.progress.lock().clone().into_active(self.context.node.now_ms())
    }

    /// Looks for the source's topics and groups again if the sync interval is too long for a status, and waits briefly.
    pub(super) async fn refresh(&self) {
        let Some(link) = self.current() else { return };
        if link.settings.paused || link.settings.sync_interval_ms <= REFRESH_AGE_MS {
            return;
        }
        let is_stale = || {
            let (results, now_ms) = (self.results.lock(), self.context.node.now_ms());
            let kinds = REFRESHED_SYNCS.into_iter().filter(|kind| is_enabled(&link, *kind));
            kinds
                .filter_map(|kind| results.get(&kind)?.1)
                .any(|at_ms| now_ms.saturating_sub(at_ms) > REFRESH_AGE_MS)
        };
        if is_stale() {
            self.refresh.notify_waiters();
        }
        let started = Instant::now();
        while is_stale() && started.elapsed() < REFRESH_WAIT {
            sleep(REFRESH_POLL).await;
        }
    }

    /// Runs until the link is deleted.
    pub(super) async fn run(self: Arc<Self>) {
        let syncs = ALL_SYNCS.map(|kind| Box::pin(self.repeat(kind)));
        tokio::join!(join_all(syncs), self.record_caught_up());
    }

    async fn repeat(&self, kind: LinkSyncKind) {
        while let Some(link) = self.current() {
            self.sync(kind, LinkSyncCause::Periodic).await;
            tokio::select! {
                biased;
                () = self.pause(&link) => {}
                () = self.refresh.notified(), if REFRESHED_SYNCS.contains(&kind) => {}
            }
        }
    }

    /// Waits for the link's sync interval, or until its settings change.
    async fn pause(&self, link: &Link) {
        let (id, version) = (link.id, link.version);
        let changed = self
            .context
            .metadata
            .quorum()
            .wait_for(move |image| image.link_by_id(&id).is_none_or(|now| now.version != version));
        let _ = tokio::time::timeout(Duration::from_millis(link.settings.sync_interval_ms), changed).await;
    }

    /// Runs one sync, if it is enabled. Returns the error, if any.
    pub(super) async fn sync(&self, kind: LinkSyncKind, cause: LinkSyncCause) -> Option<String> {
        let running = self.running.get(&kind)?;
        let _running = running.lock().await;
        let link = self.current().filter(|link| !link.settings.paused && is_enabled(link, kind))?;
        let (refreshed_max, mode) = match cause {
            LinkSyncCause::Periodic => (REFRESHED_MAX, SchemaSyncMode::Incremental),
            LinkSyncCause::Explicit => (usize::MAX, SchemaSyncMode::Incremental),
            LinkSyncCause::Final => (REFRESHED_MAX, SchemaSyncMode::Full),
        };
        let status = match (self.context.sources.of(&link), kind) {
            (Err(error), _) => {
                self.faults.lock().record_contact(Some(error.to_string()), self.context.node.now_ms());
                LinkSyncStatus::failed(kind, error)
            }
            (Ok(source), LinkSyncKind::Topics) => self.sync_topics(&link, &source, refreshed_max).await,
            (Ok(source), LinkSyncKind::Offsets) => self.sync_offsets(&link, &source, cause).await,
            (Ok(source), LinkSyncKind::Acls) => sync_acls(&self.context, &link, &source).await,
            (Ok(source), LinkSyncKind::Quotas) => sync_quotas(&self.context, &link, &source).await,
            (Ok(source), LinkSyncKind::Schemas) => {
                let status = self.schemas.sync(&link, &source, mode).await;
                let hidden = hidden_subjects(&self.context.metadata.image(), &link, &source).await;
                LinkSyncStatus { error: status.error.or(hidden), ..status }
            }
            (Ok(source), LinkSyncKind::Clients) => self.find_clients(&link, &source).await,
        };
        let error = status.error.clone();
        self.record(&link.name, status);
        error
    }

    fn record(&self, link: &str, status: LinkSyncStatus) {
        self.faults.lock().record_sync(status.kind, status.error.is_some(), self.context.node.now_ms());
        let mut results = self.results.lock();
        let ((last, success_ms), sync) = (results.entry(status.kind).or_default(), status.kind.name());
        match (&last.error, status.error.as_deref()) {
            (None, Some(error)) => tracing::warn!(link, sync, error, "failed to sync a link"),
            (Some(_), None) => tracing::info!(link, sync, "the sync of a link has recovered"),
            _ => {}
        }
        if status.error.is_none() {
            *success_ms = Some(self.context.node.now_ms());
        }
        *last = status;
    }

    async fn sync_topics(&self, link: &Link, source: &Source, refreshed_max: usize) -> LinkSyncStatus {
        let mut follower = self.topics.lock().await;
        let status = follower.run(&self.context, link, source, refreshed_max).await;
        let failure = status.as_ref().err().map(ToString::to_string);
        self.faults.lock().record_contact(failure, self.context.node.now_ms());
        let errors =
            follower.outcomes.iter().filter_map(|(name, plan)| Some((name.clone(), plan.error.clone()?)));
        let mut findings = self.findings.lock();
        (findings.topic_errors, findings.namesakes) = (errors.collect(), follower.namesakes.clone());
        status.unwrap_or_else(|error| LinkSyncStatus::failed(LinkSyncKind::Topics, error))
    }

    async fn sync_offsets(&self, link: &Link, source: &Source, cause: LinkSyncCause) -> LinkSyncStatus {
        // The topics are chosen under the lock, and without draining ones, so a final sync is never overwritten.
        let mut offsets = self.offsets.lock().await;
        let mut retry = LinkSyncRetry::new(cause, Duration::ZERO);
        let (bounds, failures) = loop {
            let image = self.context.metadata.image();
            let topics: Vec<_> = image
                .topics_of_link(link.id)
                .filter(|(_, linked)| linked.state == MirrorState::Mirroring)
                .collect();
            let reports = self.reporter.collect(&image, &topics).await;
            let is_complete = reports.failures.is_empty() && !has_starting_mirror(&topics, &reports);
            if is_complete || !retry.wait().await {
                break (offset_bounds(&topics, &reports), reports.failures);
            }
        };
        let (status, missing) = offsets.run(&self.context, link, source, &bounds, cause).await;
        {
            let mut findings = self.findings.lock();
            (findings.missing_offsets, findings.diverged_groups) = (missing, offsets.diverged.clone());
            (findings.differing_groups, findings.failed_groups) =
                (offsets.differing.clone(), offsets.failed.clone());
        }
        self.record_commits(&offsets);
        LinkSyncStatus { error: status.error.or(failures.into_iter().next()), ..status }
    }

    fn record_commits(&self, offsets: &OffsetSync) {
        *self.progress.lock() = offsets.progress.clone();
        *self.first_commits.lock() = offsets.first_commits.clone();
    }

    /// Syncs what clients need to use promoted topics. Quotas are not essential, so their error is only recorded.
    pub(super) async fn sync_final_resources(&self) -> Result<(), String> {
        let kinds = [LinkSyncKind::Acls, LinkSyncKind::Quotas, LinkSyncKind::Schemas];
        let syncs = kinds.map(|kind| Box::pin(self.sync(kind, LinkSyncCause::Final)));
        let errors = join_all(syncs).await;
        for (kind, error) in kinds.into_iter().zip(errors) {
            if let Some(error) = error.filter(|_| kind != LinkSyncKind::Quotas) {
                return Err(format!(
                    "a sync failed (to promote without it, alter the link with --sync-{}=false): {error}",
                    kind.name()
                ));
            }
        }
        Ok(())
    }

    /// Syncs the committed offsets of drained topics for the last time. Returns the error, if any.
    pub(super) async fn sync_final_offsets(
        &self,
        link: &Link,
        source: &Source,
        topics: &[MirrorTopic<'_>],
        reports: &MirrorReports,
    ) -> Option<String> {
        let mut offsets = self.offsets.lock().await;
        let bounds = offset_bounds(topics, reports);
        let (status, missing) = offsets.run(&self.context, link, source, &bounds, LinkSyncCause::Final).await;
        self.record_commits(&offsets);
        status.error.or_else(|| missing.values().next().map(ToString::to_string))
    }

    async fn find_clients(&self, link: &Link, source: &Source) -> LinkSyncStatus {
        let image = self.context.metadata.image();
        // The patterns cover the mirrors that are created before the next sync.
        let is_selected = |name: &str| {
            let linked = image.topic(name).and_then(|topic| image.linked_topic(&topic.id));
            linked.is_some_and(|linked| linked.link == link.id) || link.settings.topics.matches(name)
        };
        let (groups, groups_error) = active_groups(source, &is_selected).await;
        let groups_error = groups_error.map(|error| error.message);
        let hidden = hidden_groups(link, source).await;
        let (late, late_error) = late_writes(&image, link, source, self.context.node.wall_ms()).await;
        let (count, mut findings) = (groups.len() as u64, self.findings.lock());
        findings.groups = groups;
        findings.hides_groups = matches!(hidden, Ok(Some(_)));
        findings.late_writes.retain(|name, _| {
            image
                .topic(name)
                .and_then(|topic| image.linked_topic(&topic.id))
                .is_some_and(|linked| linked.state.is_promoted())
        });
        for (topic, writes) in late {
            if !findings.late_writes.contains_key(&topic) {
                tracing::warn!(
                    link = &*link.name,
                    topic = topic.as_str(),
                    records = writes.records,
                    "the source has records that a promoted topic lacks"
                );
            }
            findings.late_writes.insert(topic, writes);
        }
        LinkSyncStatus {
            count,
            error: groups_error.or_else(|| hidden.err().map(|error| error.to_string())).or(late_error),
            ..LinkSyncStatus::new(LinkSyncKind::Clients)
        }
    }

    /// Records when mirrors were caught up, by which a new partition leader detects missed tombstones.
    async fn record_caught_up(&self) {
        while let Some(link) = self.current() {
            self.pause(&link).await;
            let (image, wall_ms) = (self.context.metadata.image(), self.context.node.wall_ms());
            let due: Vec<_> =
                image.topics_of_link(link.id).filter(|mirror| is_worth_recording(*mirror, wall_ms)).collect();
            let reports = self.reporter.collect(&image, &due).await;
            let topics: Vec<_> =
                due.iter().filter_map(|mirror| caught_up_time(*mirror, &reports, wall_ms)).collect();
            if !topics.is_empty()
                && let Err(error) = self.context.commit(LinkCommand::RecordCaughtUp { topics }).await
            {
                tracing::debug!(link = &*link.name, %error, "failed to record the progress of mirror topics");
            }
        }
    }
}

fn is_enabled(link: &Link, kind: LinkSyncKind) -> bool {
    match kind {
        LinkSyncKind::Topics | LinkSyncKind::Clients => true,
        LinkSyncKind::Offsets => link.settings.syncs_offsets,
        LinkSyncKind::Acls => link.settings.syncs_acls,
        LinkSyncKind::Quotas => link.settings.syncs_quotas,
        LinkSyncKind::Schemas => link.settings.syncs_schemas,
    }
}

/// Returns the offsets that groups may get. A stopped partition has none: the source's may refer to other records.
fn offset_bounds(
    topics: &[MirrorTopic<'_>],
    reports: &MirrorReports,
) -> BTreeMap<TopicPartition, RangeInclusive<i64>> {
    let mut bounds = BTreeMap::new();
    for (topic, linked) in topics {
        for (index, _) in topic.partitions.iter().filter(|(index, _)| !linked.stopped.contains_key(index)) {
            let Some(report) = reports.get(topic.id, index).filter(|report| report.source_end.is_some())
            else {
                continue;
            };
            let range = report.log_start..=report.high_watermark.max(report.log_start);
            bounds.insert(TopicPartition::new(topic.name.clone(), index), range);
        }
    }
    bounds
}

/// Returns whether the leader of a partition has neither reached the source yet nor failed to.
fn has_starting_mirror(topics: &[MirrorTopic<'_>], reports: &MirrorReports) -> bool {
    topics.iter().any(|(topic, linked)| {
        topic.partitions.iter().any(|(index, partition)| {
            let report = reports.get(topic.id, index);
            partition.leader >= 0
                && !linked.stopped.contains_key(&index)
                && report.is_none_or(|report| report.source_end.is_none() && report.problem.is_none())
        })
    })
}

fn is_worth_recording((_, linked): MirrorTopic<'_>, caught_up_ms: Timestamp) -> bool {
    let step_ms = (linked.source.delete_retention_ms.unwrap_or(i64::MAX) / 4)
        .clamp(CAUGHT_UP_STEP_MIN_MS, CAUGHT_UP_STEP_MAX_MS);
    linked.state.follows_source()
        && linked.caught_up_ms.is_none_or(|last| caught_up_ms.saturating_sub(last) >= step_ms)
}

/// Returns the time up to which all partitions have the source's records, if it should be recorded.
fn caught_up_time(
    mirror @ (topic, _): MirrorTopic<'_>,
    reports: &MirrorReports,
    wall_ms: Timestamp,
) -> Option<(TopicId, Timestamp)> {
    let mut ages = topic.partitions.iter().map(|(index, _)| reports.get(topic.id, index)?.caught_up_age_ms);
    let time_ms =
        wall_ms.saturating_sub_unsigned(ages.try_fold(0, |oldest: u64, age| Some(oldest.max(age?)))?);
    is_worth_recording(mirror, time_ms).then_some((topic.id, time_ms))
}

#[cfg(test)]
mod tests {
    use chronik_meta::MirrorStopCause;

    use super::*;
    use crate::report::MirrorReport;
    use crate::testing::{ORDERS, caught_up, linked_image, orders, reports, stopped_image};

    #[test]
    fn offsets_are_synced_only_for_verified_and_running_partitions() {
        let reports = reports([caught_up(5), MirrorReport::default()]);
        let bounds = offset_bounds(&[orders(&linked_image())], &reports);
        assert_eq!(bounds, BTreeMap::from([(TopicPartition::new("orders", 0), 0..=5)]));
        assert!(offset_bounds(&[orders(&stopped_image(MirrorStopCause::Recreated))], &reports).is_empty());
    }

    #[test]
    fn a_mirror_is_starting_until_it_reaches_the_source_or_fails() {
        let failed = MirrorReport { problem: Some("denied".to_owned()), ..MirrorReport::default() };
        for (second, expected) in [(MirrorReport::default(), true), (failed, false), (caught_up(0), false)] {
            let reports = reports([caught_up(5), second]);
            assert_eq!(has_starting_mirror(&[orders(&linked_image())], &reports), expected);
        }
        assert!(has_starting_mirror(&[orders(&linked_image())], &reports([caught_up(5)])));
    }

    #[test]
    fn the_slowest_partition_decides_when_a_topic_was_caught_up() {
        let mut image = linked_image();
        let both = reports([caught_up(5), MirrorReport { caught_up_age_ms: Some(700), ..caught_up(5) }]);
        assert_eq!(caught_up_time(orders(&image), &reports([caught_up(5)]), 1_000), None);
        assert_eq!(caught_up_time(orders(&image), &both, 1_000), Some((ORDERS, 300)));
        image.apply(&LinkCommand::RecordCaughtUp { topics: vec![(ORDERS, 300)] }.into());
        assert_eq!(caught_up_time(orders(&image), &both, 300_999), None);
        assert_eq!(caught_up_time(orders(&image), &both, 301_000), Some((ORDERS, 300_300)));
    }
}
