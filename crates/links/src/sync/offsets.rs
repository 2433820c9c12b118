//! Reads the source's committed offsets, and passes them to this cluster's group coordinators.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

use chronik_base::{ErrorCode, TopicPartition};
use chronik_meta::Link;
use chronik_status::{LinkNotice, LinkSyncKind, LinkSyncStatus};
use tokio::time::{Instant, sleep};

use super::offset_plan::{
    OffsetBounds, OffsetPlanner, following_notice, local_notice, missing_notice, remedy, select_groups,
};
use super::progress::GroupProgress;
use super::retry::{LinkSyncCause, LinkSyncRetry, RETRY_PAUSE};
use super::visibility::hidden_groups;
use crate::context::LinkContext;
use crate::offset_calls::{GroupSyncBatch, GroupSyncOutcome, PlannedGroup};
use crate::source::{ByName, ByPartition, Source, SourceCommit, SourceResult, printable};

/// How long a periodic or final sync retries groups whose coordinator is starting or moving.
const RETRY_TIME: Duration = Duration::from_secs(2);

/// The offset sync of one link.
#[derive(Default)]
pub(crate) struct OffsetSync {
    /// The source's last offsets, by group. They only show whether a group makes progress there.
    last: BTreeMap<String, BTreeMap<TopicPartition, i64>>,
    /// The recent commits of the groups that have not been used in this cluster.
    pub(crate) progress: GroupProgress,
}

/// One run of an [`OffsetSync`].
struct OffsetRound<'a> {
    context: &'a LinkContext,
    link: &'a Link,
    source: &'a Source,
    cause: LinkSyncCause,
    status: LinkSyncStatus,
    /// The groups that clients of this cluster have used, each with whether it has just committed at the source.
    local: BTreeMap<String, (GroupSyncOutcome, bool)>,
    /// The first group that lacks one of its offsets, by topic name.
    missing: BTreeMap<String, LinkNotice>,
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
        let (local, missing) = (BTreeMap::new(), BTreeMap::new());
        let mut round = OffsetRound { context, link, source, cause, status, local, missing };
        // A mirror that was created after the link's promotion still needs its offsets.
        let image = context.metadata.image();
        let is_promoted = image.is_link_promoted(link.id)
            && image.topics_of_link(link.id).all(|(_, linked)| linked.state.is_promoted());
        if !is_promoted && let Err(error) = round.run(self, bounds).await {
            round.status.error = Some(error.to_string());
        }
        let is_following = |id: &str| self.last.contains_key(id) && !round.local.contains_key(id);
        self.progress.retain(context.node.now_ms(), is_following);
        (round.status, round.missing)
    }

    /// Returns whether a group has a new offset since the last call. Offsets that have expired are no progress.
    fn has_committed(&mut self, id: &str, commits: &ByPartition<SourceCommit>, now_ms: u64) -> bool {
        let is_known = self.last.contains_key(id);
        let last = self.last.entry(id.to_owned()).or_default();
        last.retain(|key, _| commits.contains_key(key));
        let mut has_changed = false;
        for (key, commit) in commits {
            if let Ok(commit) = commit
                && last.insert(key.clone(), commit.offset) != Some(commit.offset)
                && is_known
            {
                has_changed = true;
                self.progress.record(id, &key.topic, now_ms);
            }
        }
        has_changed
    }
}

impl OffsetRound<'_> {
    async fn run(&mut self, sync: &mut OffsetSync, bounds: &OffsetBounds) -> SourceResult<()> {
        self.status.error = hidden_groups(self.link, self.source).await?.map(|notice| notice.to_string());
        let list = self.source.list_groups().await?;
        let mut groups = select_groups(self.link, list, &mut self.status);
        let topics: BTreeSet<&str> = bounds.keys().map(|key| &*key.topic).collect();
        let topics = Vec::from_iter(topics);
        // Only its coordinator at the source knows whether an unlisted group is gone.
        let synced = self.synced_groups(&topics).await;
        groups.extend(synced.iter().cloned());
        sync.last.retain(|id, _| groups.contains(id));
        if groups.is_empty() {
            return Ok(());
        }
        let ids: Vec<&str> = groups.iter().map(String::as_str).collect();
        let is_final = self.cause == LinkSyncCause::Final;
        let commits = self.source.committed_offsets(&ids, is_final).await;
        let metadata = self.source.metadata(Some(&topics)).await?;
        let planner =
            OffsetPlanner::new(&self.context.metadata.image(), self.link.id, bounds, &metadata, is_final);
        let mut planned = self.plan(sync, &planner, commits);
        planned.retain(|id, group| !group.commits.is_empty() || synced.contains(id));
        let mut retry = LinkSyncRetry::new(self.cause, RETRY_TIME);
        for batch in planner.batches(planned) {
            self.deliver(batch, &mut retry).await;
        }
        if !is_final && !self.local.is_empty() {
            self.report_local().await;
        }
        Ok(())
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
    ) -> BTreeMap<String, PlannedGroup> {
        let (mut planned, now_ms) = (BTreeMap::new(), self.context.node.now_ms());
        for (id, commits) in groups {
            let has_committed =
                commits.as_ref().is_ok_and(|commits| sync.has_committed(&id, commits, now_ms));
            match commits.and_then(|commits| planner.commits(&id, commits, &mut self.status)) {
                Ok(commits) => {
                    planned.insert(id, PlannedGroup { commits, has_committed });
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
            self.local.insert(id, (outcome, group.has_committed));
            return;
        }
        self.status.count += u64::from(outcome.skipped < group.commits.len());
        if let Some(notice) = following_notice(&id, &group.commits, outcome.skipped) {
            self.status.note(notice);
        }
    }

    /// Makes the first failure the sync's error, and the others notices.
    fn fail(&mut self, id: &str, cause: impl Display, action: &str) {
        let notice = LinkNotice::new(format!("group {} is not synced: {cause}", printable(id)), action);
        match self.status.error {
            Some(_) => self.status.note(notice),
            None => self.status.error = Some(notice.to_string()),
        }
    }

    async fn report_local(&mut self) {
        let ids: Vec<&str> = self.local.keys().map(String::as_str).collect();
        let described = self.source.describe_groups(&ids).await;
        for (id, (outcome, has_committed)) in &self.local {
            let has_members = matches!(described.get(id), Some(Ok(group)) if !group.members.is_empty());
            if let Some(notice) = local_notice(id, outcome, has_members || *has_committed) {
                self.status.note(notice);
            }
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
            assert_eq!(sync.has_committed("g", &commits.collect(), 0), expected);
            assert_eq!(sync.progress.clone().into_active(0).len(), usize::from(expected));
        }
    }
}
