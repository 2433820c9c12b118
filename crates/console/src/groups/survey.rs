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
use maud::{Markup, Render, html};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::Console;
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

/// The lag in any number of partitions, and how exact it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LagSum {
    /// `None` if no partition's lag is known.
    pub(crate) records: Option<i64>,
    /// Partitions with records but no committed offset. All their records are counted.
    pub(crate) uncommitted: usize,
    /// Partitions whose offsets are unknown.
    pub(crate) unknown: usize,
}

impl LagSum {
    pub(crate) fn of(offsets: &[GroupOffset]) -> Self {
        let mut sum = Self::default();
        for offset in offsets {
            match offset.unread() {
                Some(unread) => {
                    sum.records = Some(sum.records.unwrap_or(0).saturating_add(unread));
                    sum.uncommitted += usize::from(offset.committed.is_none() && unread > 0);
                }
                None => sum.unknown += 1,
            }
        }
        sum
    }

    fn plus(self, other: Self) -> Self {
        Self {
            records: self.records.into_iter().chain(other.records).reduce(i64::saturating_add),
            uncommitted: self.uncommitted + other.uncommitted,
            unknown: self.unknown + other.unknown,
        }
    }
}

/// A topic as a group without any committed offset sees it.
#[derive(Clone, Copy, Default)]
struct UnreadTopic {
    partitions: i32,
    lag: LagSum,
}

impl UnreadTopic {
    fn new(name: &str, partitions: i32, starts: &Offsets, ends: &Offsets) -> Self {
        let lag_of = |partition| {
            let key = (name.to_owned(), partition);
            let (start, end) = (starts.get(&key).copied(), ends.get(&key).copied());
            LagSum::of(&[GroupOffset { start, end, ..GroupOffset::uncommitted(key) }])
        };
        Self { partitions, lag: (0..partitions).map(lag_of).fold(LagSum::default(), LagSum::plus) }
    }

    /// Returns a group's lag in all partitions of the topic. It visits only the group's `offsets`, since many groups
    /// may each have one offset in a large topic.
    fn lag_with(self, offsets: &[GroupOffset]) -> LagSum {
        let existing = offsets.iter().filter(|offset| (0..self.partitions).contains(&offset.partition));
        let existing: Vec<_> =
            existing.map(|offset| GroupOffset { committed: None, ..offset.clone() }).collect();
        let covered = LagSum::of(&existing);
        LagSum::of(offsets).plus(LagSum {
            records: self.lag.records.map(|all| all.saturating_sub(covered.records.unwrap_or(0))),
            uncommitted: self.lag.uncommitted.saturating_sub(covered.uncommitted),
            unknown: self.lag.unknown.saturating_sub(covered.unknown),
        })
    }
}

/// Renders the words before a lag that includes partitions without a committed offset, or omits unknown ones.
pub(super) fn qualifier(uncommitted: usize, unknown: usize) -> Markup {
    let words = match (uncommitted, unknown) {
        (0, 0) => return html! {},
        (_, 0) => "up to",
        (0, _) => "at least",
        _ => "about",
    };
    html! { small { (words) } " " }
}

impl Render for LagSum {
    fn render(&self) -> Markup {
        html! {
            @if let Some(records) = self.records { (qualifier(self.uncommitted, self.unknown)) (signed(records)) }
            @else { "unknown" }
        }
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
    pub(crate) async fn of(console: &Console, requester: &Requester) -> Arc<Self> {
        let principal = requester.principal.to_string();
        let reused = {
            let mut cache = console.surveys.0.lock();
            cache.retain(|_, survey| survey.taken.elapsed() < REUSED_FOR);
            cache.get(&principal).cloned()
        };
        if let Some(survey) = reused {
            return survey;
        }
        let survey = Arc::new(Self::take(console, requester).await);
        let mut cache = console.surveys.0.lock();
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
    pub(crate) fn notes(&self) -> Markup {
        let age_ms = u64::try_from(self.taken.elapsed().as_millis()).unwrap_or(u64::MAX);
        html! {
            @for gap in &self.gaps { p.at-risk { (gap) } }
            @if self.size > LARGE { p.hint { "Measured " (duration(age_ms)) " ago, and again every " (REUSED_FOR.as_secs()) " s." } }
        }
    }

    async fn take(console: &Console, requester: &Requester) -> Self {
        let mut calls = JoinSet::new();
        for (node, _) in console.node.brokers().into_iter().filter(|(_, is_fenced)| !is_fenced) {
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
        if console.node.topics(&|name| name == OFFSETS_TOPIC).iter().any(|topic| topic.offline > 0) {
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
    partition_counts: Vec<(String, i32)>,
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
    let mut partition_counts = Vec::new();
    for topic in &metadata.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        partition_counts.push((name.to_owned(), i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX)));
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
    LogOffsets { partition_counts, starts, ends }
}

fn is_same_topic(one: &GroupOffset, other: &GroupOffset) -> bool {
    one.topic == other.topic
}

fn lags(
    mut listed: Vec<GroupSummary>,
    described: Vec<GroupDescription>,
    LogOffsets { partition_counts, starts, ends }: &LogOffsets,
) -> Vec<GroupLag> {
    let unread: HashMap<&str, UnreadTopic> = (partition_counts.iter())
        .map(|(name, partitions)| (name.as_str(), UnreadTopic::new(name, *partitions, starts, ends)))
        .collect();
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
            Some((name.to_owned(), unread.get(name).copied().unwrap_or_default().lag_with(offsets)))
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
    fn a_lag_that_is_not_exact_says_so() {
        let offset = |committed, log: Option<(i64, i64)>| GroupOffset {
            committed,
            start: log.map(|log| log.0),
            end: log.map(|log| log.1),
            ..GroupOffset::default()
        };
        let (exact, offline) = (offset(Some(3), Some((0, 10))), offset(Some(3), None));
        let (uncommitted, empty) = (offset(None, Some((500, 20_500))), offset(None, Some((4, 4))));
        let shown = |offsets: &[&GroupOffset]| {
            let offsets: Vec<GroupOffset> = offsets.iter().copied().cloned().collect();
            LagSum::of(&offsets).render().into_string()
        };
        assert_eq!(shown(&[&exact, &empty]), "7");
        assert_eq!(shown(&[&uncommitted]), "<small>up to</small> 20,000");
        assert_eq!(shown(&[&exact, &offline]), "<small>at least</small> 7");
        assert_eq!(shown(&[&uncommitted, &offline]), "<small>about</small> 20,000");
        assert_eq!((shown(&[&offline]), shown(&[])), ("unknown".to_owned(), "unknown".to_owned()));
    }
}
