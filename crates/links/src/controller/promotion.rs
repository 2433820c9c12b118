//! Drives topics from draining to sealing or back, and from sealing to promoted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_access::{Operation, ResourceKind};
use chronik_base::{Timestamp, TopicPartition, Uuid};
use chronik_meta::{Image, Link, LinkCommand, MirrorState, MirrorTransition};
use chronik_status::{CUTOVER_TIMEOUT_MAX_MS, LinkSyncStatus};
use tokio::time::{Instant, sleep};

use super::clients::groups_blocker;
use super::drain::{DrainStep, MirrorDrain, compare};
use super::planner::{PlanMode, summarize};
use super::seal::{final_ends, provisional_ends, transition};
use super::selection::origin_of;
use super::syncer::LinkSyncer;
use super::topics::{commit_plans, plan_topics};
use crate::blockers::{consumers_notice, paused_notice};
use crate::context::{LinkContext, MirrorTopic};
use crate::report::MirrorReports;
use crate::source::{OffsetBound, Source, SourceMetadata};

const POLL_MIN: Duration = Duration::from_millis(25);
const POLL_MAX: Duration = Duration::from_millis(500);

/// Polls quickly while a cutover may still be short.
async fn poll_pause(started: Instant) {
    sleep((started.elapsed() / 10).clamp(POLL_MIN, POLL_MAX)).await;
}

fn topics_in(image: &Image, link: Uuid, state: MirrorState) -> Vec<MirrorTopic<'_>> {
    image.topics_of_link(link).filter(|(_, linked)| linked.state == state).collect()
}

/// Seals the topics that drain until `deadline_ms`, or rolls them back.
pub(super) async fn drain_topics(
    syncer: Arc<LinkSyncer>,
    deadline_ms: Timestamp,
    allows_active_groups: bool,
) {
    let (context, link) = (&syncer.context, syncer.link);
    let state = MirrorState::Draining { deadline_ms, allows_active_groups };
    let left_ms = u64::try_from(deadline_ms.saturating_sub(context.node.wall_ms())).unwrap_or(0);
    let mut drain = MirrorDrain::default();
    tokio::select! {
        biased;
        () = context.metadata.quorum().wait_for(move |image| topics_in(image, link, state).is_empty()) => return,
        () = sleep(Duration::from_millis(left_ms.min(CUTOVER_TIMEOUT_MAX_MS))) => {}
        () = advance_until_sealed(&syncer, state, &mut drain) => return,
    }
    // If a seal is still in flight, the topics' versions let only one of the two changes succeed.
    loop {
        let image = context.metadata.image();
        let topics: Vec<_> = topics_in(&image, link, state)
            .into_iter()
            .map(|mirror| transition(mirror, BTreeMap::new()))
            .collect();
        if topics.is_empty() || conclude(context, MirrorState::Mirroring, Some(drain.reason()), topics).await
        {
            return;
        }
        sleep(POLL_MAX).await;
    }
}

async fn advance_until_sealed(syncer: &LinkSyncer, state: MirrorState, drain: &mut MirrorDrain) {
    let started = Instant::now();
    loop {
        match advance(syncer, state, drain).await {
            Ok(DrainStep::Seal) => return,
            Ok(DrainStep::Sync) => continue,
            Ok(DrainStep::Wait) => {}
            Err(reason) => drain.on_blocked(reason),
        }
        poll_pause(started).await;
    }
}

/// Compares the topics with the source, and executes the next step.
async fn advance(
    syncer: &LinkSyncer,
    state: MirrorState,
    drain: &mut MirrorDrain,
) -> Result<DrainStep, String> {
    let (context, image) = (&*syncer.context, syncer.context.metadata.image());
    let link = image.link_by_id(&syncer.link).ok_or("the link was deleted")?;
    if let Some(notice) = paused_notice(link) {
        return Err(notice.to_string());
    }
    let topics = topics_in(&image, link.id, state);
    let reports = syncer.reporter.collect(&image, &topics).await;
    let source = context.sources.of(link).map_err(|error| error.to_string())?;
    let names: Vec<&str> = topics.iter().map(|(topic, _)| &*topic.name).collect();
    let metadata = source.metadata(Some(&names)).await.map_err(|error| error.to_string())?;
    if has_new_partitions(&metadata, &topics) {
        sync_topics(context, link, &source, &metadata, &names).await?;
    }
    let source_ends = source.offsets(&metadata, &partitions_of(&topics), OffsetBound::End).await;
    let step =
        drain.on_drained(context.node.now_ms(), compare(link, &topics, &reports, &metadata, &source_ends)?);
    match step {
        DrainStep::Wait => {}
        DrainStep::Sync => {
            // Local retention starts with the promotion, so it must be the source's latest.
            sync_topics(context, link, &source, &metadata, &names).await?;
            syncer.sync_final_resources().await?;
            // The offsets come after this check, so they include the last commits of a group that has just left.
            let checks_groups = matches!(state, MirrorState::Draining { allows_active_groups: false, .. });
            if checks_groups && let Some((_, notice)) = groups_blocker(link, &source, &topics).await {
                return Err(notice.to_string());
            }
            if link.settings.syncs_offsets
                && let Some(error) = syncer.sync_final_offsets(link, &source, &topics, &reports).await
            {
                return Err(format!("failed to sync the committed offsets: {error}"));
            }
            if checks_groups
                && link.settings.syncs_offsets
                && let Some(notice) = consumers_notice(&syncer.committing_groups(), &topics)
            {
                return Err(notice.to_string());
            }
            drain.on_synced();
        }
        DrainStep::Seal => start_sealing(context, &topics, &reports).await?,
    }
    Ok(step)
}

fn has_new_partitions(metadata: &SourceMetadata, topics: &[MirrorTopic<'_>]) -> bool {
    topics.iter().any(|mirror| {
        origin_of(metadata, *mirror).is_ok_and(|found| found.partitions.len() > mirror.0.partitions.len())
    })
}

fn partitions_of(topics: &[MirrorTopic<'_>]) -> Vec<TopicPartition> {
    let mut partitions = Vec::new();
    for (topic, _) in topics {
        partitions
            .extend(topic.partitions.iter().map(|(index, _)| TopicPartition::new(topic.name.clone(), index)));
    }
    partitions
}

async fn sync_topics(
    context: &LinkContext,
    link: &Link,
    source: &Source,
    metadata: &SourceMetadata,
    names: &[&str],
) -> Result<(), String> {
    let mut plans = plan_topics(context, link, source, metadata, names, PlanMode::Follow).await;
    commit_plans(context, link, &mut plans).await;
    let mut status = LinkSyncStatus::default();
    summarize(&plans, &mut status);
    status.error.map_or(Ok(()), Err)
}

async fn start_sealing(
    context: &LinkContext,
    topics: &[MirrorTopic<'_>],
    reports: &MirrorReports,
) -> Result<(), String> {
    let topics =
        topics.iter().map(|mirror| transition(*mirror, provisional_ends(*mirror, reports))).collect();
    let command = LinkCommand::ChangeState {
        state: MirrorState::Sealing { is_failover: false },
        rollback: None,
        topics,
    };
    context.commit(command).await.map_err(|error| error.to_string())
}

/// Promotes each sealing topic once its leaders are ready. It never contacts the source.
pub(super) async fn finish_sealing(syncer: Arc<LinkSyncer>, is_failover: bool) {
    let (context, started) = (&syncer.context, Instant::now());
    loop {
        let image = context.metadata.image();
        syncer.faults.lock().record_sealing(&image, syncer.link, context.node.now_ms());
        let topics = topics_in(&image, syncer.link, MirrorState::Sealing { is_failover });
        if topics.is_empty() {
            return;
        }
        let reports = syncer.reporter.collect(&image, &topics).await;
        let sealed: Vec<_> = topics
            .iter()
            .filter_map(|mirror| Some(transition(*mirror, final_ends(*mirror, &reports)?)))
            .collect();
        let state = MirrorState::Promoted { at_ms: context.node.wall_ms(), is_failover };
        if sealed.is_empty() || !conclude(context, state, None, sealed).await {
            poll_pause(started).await;
        }
    }
}

/// Commits and audits the outcome of a cutover. Returns whether that succeeded.
async fn conclude(
    context: &LinkContext,
    state: MirrorState,
    rollback: Option<String>,
    topics: Vec<MirrorTransition>,
) -> bool {
    let image = context.metadata.image();
    let changed: Vec<_> = topics.iter().filter_map(|change| image.topic_by_id(&change.topic)).collect();
    let what = match (&rollback, state) {
        (Some(reason), _) => format!("rolled back the promotion: {reason}"),
        (None, MirrorState::Promoted { is_failover: true, .. }) => "failed over the mirror".to_owned(),
        (None, _) => "promoted the mirror".to_owned(),
    };
    if let Err(error) = context.commit(LinkCommand::ChangeState { state, rollback, topics }).await {
        tracing::warn!(%error, state = state.name(), "failed to change the state of mirror topics");
        return false;
    }
    for topic in changed {
        context.broker.audit(Operation::Alter, ResourceKind::Topic, &topic.name, what.clone());
    }
    true
}
