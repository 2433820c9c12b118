//! Finds the groups and producers that still use the source.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::{Timestamp, TopicPartition};
use chronik_meta::{Image, Link, LinkedTopic, MirrorState};
use chronik_status::{ActiveSourceGroup, LateWrites, LinkNotice};

use super::selection::{origin_of, stop_cause};
use crate::blockers::{groups_notice, hidden_groups_notice, offsets_between, unknown_groups_notice};
use crate::context::MirrorTopic;
use crate::error::{LinkError, LinkErrorKind};
use crate::source::{OffsetBound, Source, SourceGroup, SourceMetadata, printable};
use crate::sync::hidden_groups;

/// How long the source is watched after a promotion.
const WATCH_MS: i64 = 24 * 60 * 60 * 1_000;
const CLIENTS_MAX: usize = 5;
const PRODUCERS_MAX: usize = 20;

/// Returns why promoting these topics could leave consumers behind, and whether the source's failure is the cause.
pub(crate) async fn groups_blocker(
    link: &Link,
    source: &Source,
    topics: &[MirrorTopic<'_>],
) -> Option<(LinkErrorKind, LinkNotice)> {
    let selected: BTreeSet<&str> = topics.iter().map(|(topic, _)| &*topic.name).collect();
    let is_selected = |name: &str| selected.contains(name);
    let (groups, failure) = active_groups(source, &is_selected).await;
    let unknown = |error: LinkError| (error.kind, unknown_groups_notice(&error.message));
    let blocker =
        groups_notice(&groups).map(|notice| (LinkErrorKind::Conflict, notice)).or(failure.map(unknown));
    // The offset sync has its own check for hidden groups.
    if blocker.is_some() || link.settings.syncs_offsets {
        return blocker;
    }
    match hidden_groups(link, source).await {
        Ok(hidden) => hidden.map(|_| (LinkErrorKind::Conflict, hidden_groups_notice())),
        Err(error) => Some(unknown(error.into())),
    }
}

/// Returns the groups whose members consume a selected topic, and why there may be more.
pub(super) async fn active_groups(
    source: &Source,
    is_selected: &(dyn Fn(&str) -> bool + Sync),
) -> (Vec<ActiveSourceGroup>, Option<LinkError>) {
    let listed = match source.list_groups().await {
        Ok(listed) => listed,
        Err(error) => return (Vec::new(), Some(error.into())),
    };
    let ids: Vec<&str> = listed
        .groups
        .iter()
        .filter(|(_, group)| !matches!(group.state.as_deref(), Some("Empty" | "Dead")))
        .map(|(id, _)| id.as_str())
        .collect();
    let (mut described, mut failure) =
        (BTreeMap::new(), listed.failures.first().cloned().map(LinkError::from));
    for (id, group) in source.describe_groups(&ids).await {
        match group {
            Ok(group) => drop(described.insert(id, group)),
            Err(error) => failure = Some(error.into()),
        }
    }
    let failure = add_committed_topics(source, &mut described).await.or(failure);
    let groups = described.into_iter().filter_map(|(id, group)| active_group(&id, group, is_selected));
    (groups.collect(), failure)
}

/// Takes the topics of groups without subscriptions from their offsets. Returns why some topics stay unknown.
async fn add_committed_topics(
    source: &Source,
    groups: &mut BTreeMap<String, SourceGroup>,
) -> Option<LinkError> {
    let ids: Vec<&str> =
        groups.iter().filter(|(_, group)| group.has_unknown_topics).map(|(id, _)| id.as_str()).collect();
    let (found, mut failure) = (source.committed_offsets(&ids, false).await, None);
    for (id, commits) in found {
        let Some(group) = groups.get_mut(&id) else { continue };
        match commits {
            Ok(commits) if commits.is_empty() => {
                let cause =
                    if group.state == "Stable" { "has an unreadable subscription" } else { "is rebalancing" };
                let message = format!("group {} {cause}, so its topics are unknown", printable(&id));
                failure = Some(LinkErrorKind::Conflict.error(message));
            }
            Ok(commits) => group.topics.extend(commits.keys().map(|key| key.topic.to_string())),
            Err(error) => failure = Some(error.into()),
        }
    }
    failure
}

fn active_group(
    id: &str,
    group: SourceGroup,
    is_selected: impl Fn(&str) -> bool,
) -> Option<ActiveSourceGroup> {
    let topics: Vec<String> = group.topics.into_iter().filter(|topic| is_selected(topic)).collect();
    let clients = group
        .members
        .iter()
        .map(|member| printable(&format!("{}@{}", member.client_id, member.host.trim_start_matches('/'))));
    (!topics.is_empty() && !group.members.is_empty()).then(|| ActiveSourceGroup {
        group: printable(id),
        members: group.members.len() as u64,
        clients: clients.take(CLIENTS_MAX).collect(),
        active_for_ms: None,
        topics,
    })
}

/// Returns the time of a topic's promotion, while its source is watched.
pub(crate) fn watched_since(linked: &LinkedTopic, wall_ms: Timestamp) -> Option<Timestamp> {
    match linked.state {
        MirrorState::Promoted { at_ms, .. } if wall_ms.saturating_sub(at_ms) < WATCH_MS => Some(at_ms),
        _ => None,
    }
}

/// Returns what only the source has of the recently promoted topics, by name, and why there may be more.
pub(crate) async fn late_writes(
    image: &Image,
    link: &Link,
    source: &Source,
    wall_ms: Timestamp,
) -> (BTreeMap<String, LateWrites>, Option<String>) {
    let watched: BTreeMap<&str, (MirrorTopic<'_>, Timestamp)> = image
        .topics_of_link(link.id)
        .filter_map(|(topic, linked)| {
            Some((&*topic.name, ((topic, linked), watched_since(linked, wall_ms)?)))
        })
        .collect();
    let mut late: BTreeMap<String, LateWrites> = BTreeMap::new();
    if watched.is_empty() {
        return (late, None);
    }
    let names: Vec<&str> = watched.keys().copied().collect();
    let metadata = match source.metadata(Some(&names)).await {
        Ok(metadata) => metadata,
        Err(error) => return (late, Some(error.to_string())),
    };
    let (partitions, mut failure) =
        watched_partitions(&metadata, watched.values().map(|(mirror, _)| *mirror));
    let mut grown = Vec::new();
    for (key, end) in source.offsets(&metadata, &partitions, OffsetBound::End).await {
        let Some(((_, linked), _)) = watched.get(&*key.topic) else { continue };
        match end {
            Ok(end) => grown.extend(count_late(&mut late, linked, &key, end).then_some(key)),
            Err(error) => failure = Some(error.to_string()),
        }
    }
    for (key, producers) in source.producers(&metadata, &grown).await {
        let (Some((_, since)), Some(writes)) = (watched.get(&*key.topic), late.get_mut(&*key.topic)) else {
            continue;
        };
        // Old sources do not name their producers.
        let recent = producers.into_iter().flatten().filter(|producer| producer.last_timestamp >= *since);
        writes.producer_ids.extend(recent.map(|producer| producer.id));
        writes.producer_ids.sort_unstable();
        writes.producer_ids.dedup();
        writes.producer_ids.truncate(PRODUCERS_MAX);
    }
    (late, failure)
}

/// Returns the source's partitions of the topics that it has neither deleted nor re-created, as for a failback.
fn watched_partitions<'a>(
    metadata: &SourceMetadata,
    topics: impl Iterator<Item = MirrorTopic<'a>>,
) -> (Vec<TopicPartition>, Option<String>) {
    let (mut partitions, mut failure) = (Vec::new(), None);
    for mirror in topics.filter(|mirror| stop_cause(metadata, *mirror).is_none()) {
        let key = |index| TopicPartition::new(mirror.0.name.clone(), index);
        match origin_of(metadata, mirror) {
            Ok(found) => partitions.extend((0..).take(found.partitions.len()).map(key)),
            Err(error) => failure = Some(error),
        }
    }
    (partitions, failure)
}

/// Adds a partition's records beyond the promotion, and returns whether it has any.
fn count_late(
    late: &mut BTreeMap<String, LateWrites>,
    linked: &LinkedTopic,
    key: &TopicPartition,
    source_end: i64,
) -> bool {
    let first = linked.ends.get(&key.partition).map_or(0, |end| end.local_end);
    let records = offsets_between(first, source_end);
    if records > 0 {
        let writes = late.entry(key.topic.to_string()).or_default();
        writes.records = writes.records.saturating_add(records);
        writes.first_offsets.insert(key.partition, first);
    }
    records > 0
}

#[cfg(test)]
mod tests {
    use chronik_base::Uuid;
    use chronik_meta::MirrorEnd;

    use super::*;
    use crate::testing::{SOURCE_ORDERS, linked_image, orders, source_metadata};

    #[test]
    fn late_writes_include_partitions_that_the_source_added() {
        let ends = (0..2).map(|index| (index, MirrorEnd { local_end: 10, ..Default::default() })).collect();
        let (linked, mut late) = (LinkedTopic { ends, ..Default::default() }, BTreeMap::new());
        for (index, end) in [(0, 9), (1, 13), (2, 4)] {
            count_late(&mut late, &linked, &TopicPartition::new("orders", index), end);
        }
        assert_eq!(
            (late["orders"].records, &late["orders"].first_offsets),
            (7, &BTreeMap::from([(1, 10), (2, 0)]))
        );
    }

    #[test]
    fn the_watch_ends_after_a_day_or_with_the_source_topic() {
        let linked = LinkedTopic {
            state: MirrorState::Promoted { at_ms: 5, is_failover: false },
            ..Default::default()
        };
        assert_eq!((watched_since(&linked, WATCH_MS), watched_since(&linked, WATCH_MS + 5)), (Some(5), None));
        let image = linked_image();
        for (id, count) in [(SOURCE_ORDERS, 3), (Uuid([1; 16]), 0)] {
            let (partitions, failure) =
                watched_partitions(&source_metadata(&["orders"], id, 3), std::iter::once(orders(&image)));
            assert_eq!((partitions.len(), failure), (count, None));
        }
    }
}
