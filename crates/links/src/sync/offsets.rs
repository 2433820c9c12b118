//! Reads the offsets and configs of the source's groups, and passes the offsets to this cluster's group coordinators.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

use chronik_base::{ErrorCode, TopicPartition};
use chronik_meta::{Configs, Link};
use chronik_status::{LinkNotice, LinkSyncKind, LinkSyncStatus};
use tokio::time::{Instant, sleep};

use super::group_configs::{dead_letters_notice, source_configs, sync_configs, unsynced_notice};
use super::offset_plan::{
    OffsetBounds, OffsetPlanner, SelectedGroups, diverged_notice, following_notice, further_notice,
    local_notice, missing_notice, omitted_notice, remedy,
};
use super::progress::{CommitCadence, FIRST_COMMIT_MS, GroupProgress};
use super::retry::{LinkSyncCause, LinkSyncRetry, RETRY_PAUSE};
use super::visibility::hidden_groups;
use crate::context::LinkContext;
use crate::offset_calls::{GroupSyncBatch, GroupSyncOutcome, PlannedCommit, PlannedGroup};
use crate::source::{
    ByName, ByPartition, OffsetBound, Source, SourceCommit, SourceMetadata, SourceResult, printable,
};

/// How long a periodic or final sync retries groups whose coordinator is starting or moving.
const RETRY_TIME: Duration = Duration::from_secs(2);

/// The offset sync of one link.
#[derive(Default)]
pub(crate) struct OffsetSync {
    /// The source's last offsets, by group. They only show whether a group makes progress there.
    last: BTreeMap<String, (BTreeMap<TopicPartition, i64>, CommitCadence)>,
    /// The recent commits of the groups that have not been used in this cluster.
    pub(crate) progress: GroupProgress,
    /// The recent first commits of groups without members. A single commit may be a reset, so they block nothing.
    pub(crate) first_commits: GroupProgress,
    /// Whether a sync has seen all groups, so that any other is new.
    knows_groups: bool,
    /// The groups that no longer follow the source although they have not moved, by id. They outlast its failure.
    pub(crate) diverged: BTreeMap<String, LinkNotice>,
    /// How the groups that have been used here differ from the source's otherwise, by id.
    pub(crate) differing: BTreeMap<String, LinkNotice>,
    /// Why the last sync of a group's offsets or configs failed, by id.
    pub(crate) failed: BTreeMap<String, LinkNotice>,
}

/// One run of an [`OffsetSync`].
struct OffsetRound<'a> {
    context: &'a LinkContext,
    link: &'a Link,
    source: &'a Source,
    cause: LinkSyncCause,
    status: LinkSyncStatus,
    /// The groups that have just committed at the source.
    committing: BTreeSet<String>,
    /// The groups that clients of this cluster have used.
    local: BTreeMap<String, GroupSyncOutcome>,
    /// The others, once their offsets are synced.
    following: BTreeSet<String>,
    /// The first group that lacks one of its offsets, by topic name.
    missing: BTreeMap<String, LinkNotice>,
    /// By id.
    failed: BTreeMap<String, LinkNotice>,
}

impl OffsetSync {
    /// Syncs the partitions in `bounds`. A final sync fails while a transaction at the source may change an offset.
    /// Also returns a blocker for each topic in which a group does not get an offset.
    pub(crate) async fn run(
        &mut self,
        context: &LinkContext,
        link: &Link,
        source: &Source,
        bounds: &OffsetBounds,
        cause: LinkSyncCause,
    ) -> (LinkSyncStatus, BTreeMap<String, LinkNotice>) {
        let status = LinkSyncStatus::new(LinkSyncKind::Offsets);
        let (local, missing, failed) = Default::default();
        let (committing, following) = (BTreeSet::new(), BTreeSet::new());
        let mut round = OffsetRound {
            context,
            link,
            source,
            cause,
            status,
            committing,
            local,
            following,
            missing,
            failed,
        };
        // A mirror that was created after the link's promotion still needs its offsets.
        let image = context.metadata.image();
        let is_promoted = image.is_link_promoted(link.id)
            && image.topics_of_link(link.id).all(|(_, linked)| linked.state.is_promoted());
        if !is_promoted && let Err(error) = round.run(self, bounds).await {
            round.status.error = Some(error.to_string());
        }
        if round.status.error.is_none() {
            self.failed.clear();
            self.knows_groups = true;
        }
        self.failed.retain(|id, _| !round.following.contains(id) && link.settings.groups.matches(id));
        // A source that is lost lists no groups.
        for (_, notice) in self.failed.iter().filter(|(id, _)| !round.failed.contains_key(*id)) {
            round.status.note(notice.clone());
        }
        self.failed.append(&mut round.failed);
        let is_following = |id: &str| self.last.contains_key(id) && !round.local.contains_key(id);
        self.progress.retain(context.node.now_ms(), is_following);
        self.first_commits.retain(context.node.now_ms(), is_following);
        (round.status, round.missing)
    }

    /// Returns whether a group has a new offset since the last call. Offsets that have expired are no progress.
    fn has_committed(
        &mut self,
        id: &str,
        commits: &ByPartition<SourceCommit>,
        has_members: bool,
        now_ms: u64,
    ) -> bool {
        let is_known = self.last.contains_key(id);
        let (last, cadence) = self.last.entry(id.to_owned()).or_default();
        last.retain(|key, _| commits.contains_key(key));
        if has_members || !is_known {
            *cadence = CommitCadence::new(now_ms);
        }
        if self.knows_groups && !is_known && !has_members {
            for key in commits.keys() {
                self.first_commits.record(id, &key.topic, now_ms + FIRST_COMMIT_MS);
            }
        }
        let mut active_ms = None;
        for (key, commit) in commits {
            if let Ok(commit) = commit
                && last.insert(key.clone(), commit.offset) != Some(commit.offset)
                && is_known
            {
                self.progress.record(
                    id,
                    &key.topic,
                    now_ms + *active_ms.get_or_insert_with(|| cadence.on_commit(now_ms)),
                );
            }
        }
        cadence.on_idle(now_ms);
        active_ms.is_some()
    }
}

impl OffsetRound<'_> {
    async fn run(&mut self, sync: &mut OffsetSync, bounds: &OffsetBounds) -> SourceResult<()> {
        self.status.error = hidden_groups(self.link, self.source).await?.map(|notice| notice.to_string());
        let list = self.source.list_groups().await?;
        let mut groups = SelectedGroups::new(self.link, list, &mut self.status);
        let topics: BTreeSet<&str> = bounds.keys().map(|key| &*key.topic).collect();
        let topics = Vec::from_iter(topics);
        // Only its coordinator at the source knows whether an unlisted group is gone.
        let synced = self.synced_groups(&topics).await;
        let configs = source_configs(self.link, self.source, &groups.queues, &mut self.status).await;
        let unlisted = synced.iter().chain(configs.keys()).filter(|id| !groups.queues.contains(*id));
        groups.consumers.extend(unlisted.cloned());
        sync.last.retain(|id, _| groups.contains(id));
        if self.status.error.is_none() {
            sync.diverged.retain(|id, _| groups.contains(id));
            sync.differing.retain(|id, _| groups.contains(id));
        }
        if groups == SelectedGroups::default() {
            return Ok(());
        }
        let is_final = self.cause == LinkSyncCause::Final;
        let commits = groups.offsets(self.source, is_final).await;
        let metadata = self.source.metadata(Some(&topics)).await?;
        let planner =
            OffsetPlanner::new(&self.context.metadata.image(), self.link.id, bounds, &metadata, is_final);
        let mut planned = self.plan(sync, &planner, commits, &groups, &configs);
        planned.retain(|id, group| {
            !group.commits.is_empty()
                || (!group.is_queue && (synced.contains(id) || configs.contains_key(id)))
        });
        let omitted = self.find_omitted(&planned, &metadata).await;
        let mut retry = LinkSyncRetry::new(self.cause, RETRY_TIME);
        for batch in planner.batches(planned) {
            self.deliver(batch, &mut retry).await;
        }
        for (id, commit) in omitted.into_iter().filter(|(id, _)| self.following.contains(id)) {
            self.missing.entry(commit.topic.clone()).or_insert_with(|| omitted_notice(&id, &commit));
        }
        self.compare_local(sync, &configs);
        self.follow_configs(configs, &groups.queues).await;
        if let Some(notice) = dead_letters_notice(&self.context.metadata.image(), self.link) {
            self.status.note(notice);
        }
        sync.diverged.retain(|id, _| !self.following.contains(id));
        if !is_final && !self.local.is_empty() {
            self.report_local(sync).await;
        }
        Ok(())
    }

    /// Returns the offsets before the start of a mirror whose records the source still has, each with its group.
    async fn find_omitted(
        &self,
        planned: &BTreeMap<String, PlannedGroup>,
        metadata: &SourceMetadata,
    ) -> Vec<(String, PlannedCommit)> {
        let commits =
            planned.iter().flat_map(|(id, group)| group.commits.iter().map(move |commit| (id, commit)));
        let early = commits.filter(|(_, commit)| commit.source_offset < commit.offset);
        let mut early = Vec::from_iter(early.map(|(id, commit)| (id.clone(), commit.clone())));
        if early.is_empty() {
            return early;
        }
        let key = |commit: &PlannedCommit| TopicPartition::new(commit.topic.as_str(), commit.partition);
        let keys = Vec::from_iter(BTreeSet::from_iter(early.iter().map(|(_, commit)| key(commit))));
        let starts = self.source.offsets(metadata, &keys, OffsetBound::Start).await;
        early.retain(|(_, commit)| match starts.get(&key(commit)) {
            Some(Ok(start)) => *start < commit.offset,
            _ => self.link.settings.start_ms.is_some(),
        });
        early
    }

    /// Notes the groups that are further here than at the source, or have other configs.
    fn compare_local(&mut self, sync: &mut OffsetSync, configs: &ByName<Configs>) {
        let image = self.context.metadata.image();
        sync.differing.retain(|id, _| !self.following.contains(id) && !self.local.contains_key(id));
        for (id, outcome) in &self.local {
            let wanted = configs.get(id).and_then(|wanted| wanted.as_ref().ok());
            if let Some(notice) = further_notice(id, outcome).or_else(|| unsynced_notice(&image, id, wanted?))
            {
                self.status.note(notice.clone());
                sync.differing.insert(id.clone(), notice);
            }
        }
    }

    /// Only the configs of a share group decide which records it gets and when, so only their failure is an error.
    async fn follow_configs(&mut self, mut configs: ByName<Configs>, queues: &BTreeSet<String>) {
        configs.retain(|id, _| self.following.contains(id));
        for (id, wanted) in configs {
            let synced = match wanted {
                Ok(wanted) => sync_configs(self.context, self.link, &id, wanted, &mut self.status).await,
                Err(error) => Err(error.to_string()),
            };
            match synced {
                Ok(()) => {}
                Err(error) if queues.contains(&id) => {
                    self.fail(
                        &id,
                        format!("its configs failed: {error}"),
                        "to do without the group, add it to --exclude-groups",
                    );
                }
                Err(error) => {
                    let what = format!("the configs of group {} are not synced: {error}", printable(&id));
                    self.status.note(LinkNotice::new(what, ""));
                }
            }
        }
    }

    async fn synced_groups(&mut self, topics: &[&str]) -> BTreeSet<String> {
        let topics: BTreeSet<String> = topics.iter().map(|&topic| topic.to_owned()).collect();
        let mut retry = LinkSyncRetry::new(self.cause, Duration::ZERO);
        let result = loop {
            let result = self.context.broker.synced_groups(topics.clone()).await;
            if result.is_ok() || !retry.wait().await {
                break result;
            }
        };
        match result {
            Ok(groups) => groups.into_iter().filter(|id| self.link.settings.groups.matches(id)).collect(),
            Err(error) => {
                self.status.error = Some(format!("failed to list this cluster's groups: {error}"));
                BTreeSet::new()
            }
        }
    }

    fn plan(
        &mut self,
        sync: &mut OffsetSync,
        planner: &OffsetPlanner,
        groups: ByName<ByPartition<SourceCommit>>,
        selected: &SelectedGroups,
        configs: &ByName<Configs>,
    ) -> BTreeMap<String, PlannedGroup> {
        let (mut planned, now_ms) = (BTreeMap::new(), self.context.node.now_ms());
        for (id, commits) in groups {
            let (is_queue, has_members) = (selected.queues.contains(&id), selected.occupied.contains(&id));
            // The workers of a share group are always members.
            if !is_queue
                && commits.as_ref().is_ok_and(|commits| sync.has_committed(&id, commits, has_members, now_ms))
            {
                self.committing.insert(id.clone());
            }
            let has_committed = self.committing.contains(&id) || sync.diverged.contains_key(&id);
            let starts_at_end = matches!(configs.get(&id), Some(Ok(configs))
                if configs.get("share.auto.offset.reset").is_none_or(|reset| reset == "latest"));
            match commits.and_then(|commits| planner.commits(&id, commits, starts_at_end, &mut self.status)) {
                Ok(commits) => {
                    planned.insert(id, PlannedGroup { commits, has_committed, is_queue });
                }
                Err(error) => self.fail(&id, error, ""),
            }
        }
        planned
    }

    async fn deliver(&mut self, mut batch: GroupSyncBatch, retry: &mut LinkSyncRetry) {
        loop {
            let mut results = self.context.broker.sync_offsets(batch.clone()).await;
            for (id, group) in std::mem::take(&mut batch.groups) {
                let error = match results.remove(&id) {
                    Some(Ok(outcome)) => {
                        self.record(id, &group, outcome);
                        continue;
                    }
                    Some(Err(code)) => ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError),
                    None => ErrorCode::CoordinatorNotAvailable,
                };
                if remedy(error).is_none() && retry.allows(Instant::now()) {
                    batch.groups.insert(id, group);
                } else {
                    let action = remedy(error).unwrap_or("if this persists, run `chronik cluster status`");
                    self.fail(&id, format!("{} in this cluster", error.name()), action);
                }
            }
            if batch.groups.is_empty() {
                return;
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    fn record(&mut self, id: String, group: &PlannedGroup, outcome: GroupSyncOutcome) {
        for commit in &group.commits {
            if outcome.first_missing.get(&commit.topic) == Some(&commit.partition) {
                let notice = || missing_notice(&id, commit, outcome.is_local);
                self.missing.entry(commit.topic.clone()).or_insert_with(notice);
            }
        }
        if outcome.is_local {
            self.local.insert(id, outcome);
            return;
        }
        self.status.count += u64::from(outcome.skipped < group.commits.len());
        if let Some(notice) = following_notice(&id, &group.commits, outcome.skipped) {
            self.status.note(notice);
        }
        self.following.insert(id);
    }

    /// Makes the first failure the sync's error, and the others notices.
    fn fail(&mut self, id: &str, cause: impl Display, action: &str) {
        let notice = LinkNotice::new(format!("group {} is not synced: {cause}", printable(id)), action);
        self.failed.insert(id.to_owned(), notice.clone());
        match self.status.error {
            Some(_) => self.status.note(notice),
            None => self.status.error = Some(notice.to_string()),
        }
    }

    async fn report_local(&mut self, sync: &mut OffsetSync) {
        let ids: Vec<&str> = self.local.keys().map(String::as_str).collect();
        let described = self.source.describe_groups(&ids).await;
        for (id, outcome) in &self.local {
            let has_members = matches!(described.get(id), Some(Ok(group)) if !group.members.is_empty());
            let is_active = has_members || self.committing.contains(id);
            if let Some(notice) = local_notice(id, outcome, is_active) {
                self.status.note(notice);
            }
            match diverged_notice(id, outcome, is_active) {
                Some(notice) => sync.diverged.insert(id.clone(), notice),
                None => sync.diverged.remove(id),
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_restart_nor_an_expiry_at_the_source_is_progress() {
        let mut sync = OffsetSync::default();
        for (offsets, expected) in
            [(vec![5, 7], false), (vec![5, 7], false), (vec![5], false), (vec![2], true)]
        {
            let commits = (0..).zip(offsets).map(|(index, offset)| {
                (TopicPartition::new("t", index), Ok(SourceCommit { offset, metadata: String::new() }))
            });
            assert_eq!(sync.has_committed("g", &commits.collect(), false, 0), expected);
            assert_eq!(sync.progress.clone().into_active(0).len(), usize::from(expected));
        }
    }
}
