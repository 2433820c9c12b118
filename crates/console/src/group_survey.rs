//! The lag of all groups that a principal may describe, with a few requests per node rather than per group.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use chronik_access::{Operation as Right, ResourceKind};
use chronik_base::NodeId;
use chronik_base::sync::Mutex;
use chronik_client::{
    ClientError, EARLIEST, GroupDescription, GroupOffset, GroupSummary, LATEST, TopicPartition,
};
use chronik_http::Requester;
use chronik_rest::client_of;
use chronik_status::{count, duration};
use maud::{Html, Output, ToHtml, html};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::backend::ConsoleBackend;
use crate::values::signed;

/// How long to wait for one node's groups, and then for one leader's offsets.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The topic whose leaders are the group coordinators.
const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The number of groups per request.
const BATCH: usize = 250;

/// No more groups of a node are described once they have this many partitions.
const PARTITIONS_MAX: usize = 100_000;

/// A survey with more groups and group partitions than this is reused for [`REUSED_FOR`], for at most
/// [`REUSED_MAX`] principals.
const LARGE: usize = 1_000;
const REUSED_FOR: Duration = Duration::from_secs(30);
const REUSED_MAX: usize = 16;

/// The lag in any number of partitions. Like the metric, it covers only those with a committed offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LagSum {
    /// `None` if no partition's lag is known.
    pub(crate) records: Option<i64>,
    /// Partitions with a committed offset, whose end offset is unknown.
    pub(crate) unknown: usize,
    /// The records in partitions without a committed offset, which are not part of the lag.
    pub(crate) uncommitted: i64,
}

impl LagSum {
    pub(crate) fn of(offsets: &[GroupOffset]) -> Self {
        let of_one = |offset: &GroupOffset| match offset.committed {
            Some(_) => {
                Self { records: offset.lag, unknown: usize::from(offset.lag.is_none()), uncommitted: 0 }
            }
            None => Self { uncommitted: record_count(offset.start, offset.end), ..Self::default() },
        };
        offsets.iter().map(of_one).fold(Self::default(), Self::plus)
    }

    /// Returns a group's lag in a topic with `records` in total. It visits only the group's `offsets`, since many
    /// groups may each have one offset in a large topic.
    fn in_topic(offsets: &[GroupOffset], records: i64) -> Self {
        let committed = offsets.iter().filter(|offset| offset.committed.is_some());
        let covered = committed.map(|offset| record_count(offset.start, offset.end));
        Self { uncommitted: covered.fold(records, i64::saturating_sub), ..Self::of(offsets) }
    }

    /// Returns the key by which groups are sorted. One that never committed is behind one that has caught up.
    pub(crate) fn rank(self) -> (i64, i64) {
        (self.records.unwrap_or(0), self.uncommitted)
    }

    fn plus(self, other: Self) -> Self {
        Self {
            records: self.records.into_iter().chain(other.records).reduce(i64::saturating_add),
            uncommitted: self.uncommitted.saturating_add(other.uncommitted),
            unknown: self.unknown + other.unknown,
        }
    }
}

/// Returns the number of offsets in a partition, or 0 if that is unknown.
fn record_count(start: Option<i64>, end: Option<i64>) -> i64 {
    start.zip(end).map_or(0, |(start, end)| end.saturating_sub(start))
}

/// Renders the words before a lag that omits `unknown` partitions.
pub(crate) fn qualifier(unknown: usize) -> Html {
    html! { @if unknown > 0 { small { "at least" } " " } }
}

impl ToHtml for LagSum {
    fn append_html_to(&self, output: &mut Output) {
        output.push(html! {
            @if let Some(records) = self.records { (qualifier(self.unknown)) (signed(records)) }
            @else { "unknown" }
        });
    }
}

/// A group's state and lag.
#[derive(Debug)]
pub(crate) struct GroupLag {
    pub(crate) summary: GroupSummary,
    /// `None` if the group was not described.
    pub(crate) members: Option<usize>,
    pub(crate) total: LagSum,
    pub(crate) topics: Vec<(String, LagSum)>,
}

/// The groups that a principal may describe.
#[derive(Debug)]
pub(crate) struct GroupSurvey {
    taken: Instant,
    /// The number of groups and of their partitions.
    size: usize,
    /// By group id.
    groups: Vec<GroupLag>,
    /// What the survey omits, as sentences.
    gaps: Vec<String>,
}

/// The latest large survey of each principal, so that refreshing pages stay cheap.
#[derive(Default)]
pub(crate) struct SurveyCache(Mutex<HashMap<String, Arc<GroupSurvey>>>);

impl SurveyCache {
    /// Drops all surveys, after a change that the next page must show.
    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }
}

impl GroupSurvey {
    pub(crate) async fn of(
        backend: &dyn ConsoleBackend,
        surveys: &SurveyCache,
        requester: &Requester,
    ) -> Arc<Self> {
        let principal = requester.principal.to_string();
        let reused = {
            let mut cache = surveys.0.lock();
            cache.retain(|_, survey| survey.taken.elapsed() < REUSED_FOR);
            cache.get(&principal).cloned()
        };
        if let Some(survey) = reused {
            return survey;
        }
        let survey = Arc::new(Self::take(backend, requester).await);
        let mut cache = surveys.0.lock();
        if survey.size > LARGE && cache.len() < REUSED_MAX {
            cache.insert(principal, survey.clone());
        }
        survey
    }

    /// Returns the groups. ACLs are checked again, since they may have changed, and may depend on the client's address.
    pub(crate) fn groups<'a>(&'a self, requester: &'a Requester) -> impl Iterator<Item = &'a GroupLag> {
        self.groups.iter().filter(|group| sees_group(requester, &group.summary.group))
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.gaps.is_empty()
    }

    /// Renders what the survey omits, and its age if it is reused.
    pub(crate) fn notes(&self) -> Html {
        let age_ms = u64::try_from(self.taken.elapsed().as_millis()).unwrap_or(u64::MAX);
        html! {
            @for gap in &self.gaps { p.at-risk { (gap) } }
            @if self.size > LARGE { p.hint { "Measured " (duration(age_ms)) " ago, and again every " (REUSED_FOR.as_secs()) " s." } }
        }
    }

    async fn take(backend: &dyn ConsoleBackend, requester: &Requester) -> Self {
        let mut calls = JoinSet::new();
        for (node, _) in backend.brokers().into_iter().filter(|(_, is_fenced)| !is_fenced) {
            let requester = requester.clone();
            calls.spawn(async move {
                let mut found = NodeGroups::default();
                let outcome = timeout(TIMEOUT, found.read(&requester, node)).await;
                let gap = match outcome {
                    Ok(Ok(())) if found.described.len() == found.listed.len() => None,
                    Ok(Err(ClientError::BrokerUnreachable { .. })) => {
                        Some(format!("Node {node} is unreachable, so its groups are missing."))
                    }
                    Ok(Err(error)) => Some(format!("The groups of node {node} are incomplete: {error}.")),
                    Err(_) if found.listed.is_empty() => {
                        Some(format!("Node {node} did not list its groups within {} s.", TIMEOUT.as_secs()))
                    }
                    Ok(Ok(())) | Err(_) => {
                        let rest = found.listed.len().saturating_sub(found.described.len()) as u64;
                        Some(format!(
                            "The lag of {} of node {node} was not measured.",
                            count(rest, "group", "groups")
                        ))
                    }
                };
                (found, gap)
            });
        }
        let (mut listed, mut described, mut gaps) = (Vec::new(), Vec::new(), Vec::new());
        for (found, gap) in calls.join_all().await {
            listed.extend(found.listed);
            described.extend(found.described);
            gaps.extend(gap);
        }
        if backend.topics(&|name| name == OFFSETS_TOPIC).iter().any(|topic| topic.offline > 0) {
            gaps.push(format!("Groups may be missing, because partitions of {OFFSETS_TOPIC} are offline."));
        }
        gaps.sort_by(Ord::cmp);
        let logs = log_offsets(requester, &described).await;
        let size = listed.len() + described.iter().map(|group| group.offsets.len()).sum::<usize>();
        let groups = chronik_tasks::spawn_blocking(move || lags(listed, described, &logs));
        Self { taken: Instant::now(), size, groups: groups.await.unwrap_or_default(), gaps }
    }
}

fn sees_group(requester: &Requester, group: &str) -> bool {
    requester.rights.sees(Right::Describe, ResourceKind::Group, group)
}

/// The groups of one coordinator, as far as they were read.
#[derive(Default)]
struct NodeGroups {
    listed: Vec<GroupSummary>,
    described: Vec<GroupDescription>,
}

impl NodeGroups {
    async fn read(&mut self, requester: &Requester, node: NodeId) -> Result<(), ClientError> {
        let client = client_of(requester);
        let listing = client.groups_of(node, &[]).await?;
        // Describe on the cluster lists all groups. Requesting the others would fill the audit log with denials.
        self.listed =
            listing.groups.into_iter().filter(|group| sees_group(requester, &group.group)).collect();
        let mut partitions = 0;
        for batch in self.listed.chunks(BATCH) {
            let described = client.describe_groups(node, batch).await?;
            partitions += described.iter().map(|group| group.offsets.len()).sum::<usize>();
            self.described.extend(described);
            if partitions >= PARTITIONS_MAX {
                break;
            }
            tokio::task::yield_now().await;
        }
        listing.rejections.into_iter().next().map_or(Ok(()), Err)
    }
}

type Offsets = BTreeMap<TopicPartition, i64>;

/// The partitions of the groups' topics.
#[derive(Default)]
struct LogOffsets {
    starts: Offsets,
    ends: Offsets,
}

/// Returns the start and end offsets in the groups' topics. A leader that does not respond costs only its own.
async fn log_offsets(requester: &Requester, groups: &[GroupDescription]) -> LogOffsets {
    let mut topics: BTreeSet<&str> = BTreeSet::new();
    for group in groups {
        topics.extend(
            group
                .offsets
                .chunk_by(is_same_topic)
                .flat_map(|offsets| offsets.first())
                .map(|offset| offset.topic.as_str()),
        );
    }
    topics.retain(|topic| requester.rights.sees(Right::Describe, ResourceKind::Topic, topic));
    if topics.is_empty() {
        return LogOffsets::default();
    }
    let names: Vec<&str> = topics.into_iter().collect();
    let Ok(metadata) = client_of(requester).metadata(Some(&names), false).await else {
        return LogOffsets::default();
    };
    let mut by_leader: BTreeMap<NodeId, Vec<TopicPartition>> = BTreeMap::new();
    for topic in &metadata.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        for partition in topic.partitions.iter().filter(|partition| partition.leader_id >= 0) {
            by_leader
                .entry(partition.leader_id)
                .or_default()
                .push((name.to_owned(), partition.partition_index));
        }
    }
    let mut calls = JoinSet::new();
    for (leader, partitions) in by_leader {
        let client = client_of(requester);
        calls.spawn(async move {
            let at = |time| client.offsets_on(leader, &partitions, time, false);
            timeout(TIMEOUT, async { Some((at(EARLIEST).await.ok()?, at(LATEST).await.ok()?)) }).await.ok()?
        });
    }
    let (mut starts, mut ends) = (Offsets::new(), Offsets::new());
    for (its_starts, its_ends) in calls.join_all().await.into_iter().flatten() {
        starts.extend(its_starts);
        ends.extend(its_ends);
    }
    LogOffsets { starts, ends }
}

fn is_same_topic(one: &GroupOffset, other: &GroupOffset) -> bool {
    one.topic == other.topic
}

fn lags(
    mut listed: Vec<GroupSummary>,
    described: Vec<GroupDescription>,
    LogOffsets { starts, ends }: &LogOffsets,
) -> Vec<GroupLag> {
    let mut records: HashMap<&str, i64> = HashMap::new();
    for (key, end) in ends {
        let total = records.entry(&key.0).or_default();
        *total = total.saturating_add(record_count(starts.get(key).copied(), Some(*end)));
    }
    let mut described: HashMap<String, GroupDescription> =
        described.into_iter().map(|group| (group.group.clone(), group)).collect();
    listed.sort_by(|one, other| one.group.cmp(&other.group));
    // Two nodes may list a group while its coordinator moves.
    listed.dedup_by(|one, other| one.group == other.group);
    let lag = |summary: GroupSummary| {
        let Some(mut group) = described.remove(&summary.group) else {
            return GroupLag { summary, members: None, total: LagSum::default(), topics: Vec::new() };
        };
        group.set_log_offsets(starts, ends);
        let in_topic = |offsets: &[GroupOffset]| {
            let name = offsets.first()?.topic.as_str();
            Some((name.to_owned(), LagSum::in_topic(offsets, records.get(name).copied().unwrap_or(0))))
        };
        let topics: Vec<_> = group.offsets.chunk_by(is_same_topic).filter_map(in_topic).collect();
        GroupLag {
            summary,
            members: Some(group.members.len()),
            total: topics.iter().map(|(_, lag)| *lag).fold(LagSum::default(), LagSum::plus),
            topics,
        }
    };
    listed.into_iter().map(lag).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_partitions_with_a_committed_offset_have_a_lag() {
        let log = |offset| Offsets::from([0, 1].map(|partition| (("t".to_owned(), partition), offset)));
        // Partition 2 is offline.
        for (commits, shown, uncommitted) in [
            (&[(0, Some(93)), (1, None), (2, None)][..], "7", 60),
            (&[(0, Some(93)), (1, Some(500))], "7", 0),
            (&[(0, Some(93)), (2, Some(3))], "<small>at least</small> 7", 60),
            (&[(0, None)], "unknown", 120),
        ] {
            let offset = |&(partition, committed)| GroupOffset {
                committed,
                ..GroupOffset::uncommitted(("t".to_owned(), partition))
            };
            let mut group =
                GroupDescription { offsets: commits.iter().map(offset).collect(), ..Default::default() };
            group.set_log_offsets(&log(40), &log(100));
            let lag = LagSum::in_topic(&group.offsets, 120);
            assert_eq!(
                (lag.to_html().into_string().as_str(), lag.uncommitted),
                (shown, uncommitted),
                "{commits:?}"
            );
        }
    }
}
