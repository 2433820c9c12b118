//! The description and the status of a whole link.

use std::collections::{BTreeMap, BTreeSet};

use chronik_meta::{Image, Link};
use chronik_status::{ActiveSourceGroup, LinkDescription, LinkNotice, LinkStatus, LinkSyncKind};

use super::lag::total_lag;
use super::topic::LinkView;
use crate::blockers::{groups_notice, paused_notice};
use crate::context::MirrorTopic;

const GROUPS_MAX: usize = 1_000;
/// How long a sync may be overdue before its result no longer counts.
const OVERDUE_MS: u64 = 60_000;

pub(crate) fn describe(image: &Image, link: &Link) -> LinkDescription {
    let settings = &link.settings;
    let (promoted, mirrors): (Vec<_>, Vec<_>) = image
        .topics_of_link(link.id)
        .map(|(_, linked)| linked)
        .partition(|linked| linked.state.is_promoted());
    LinkDescription {
        name: link.name.to_string(),
        id: link.id.to_string(),
        created_ms: link.created,
        source_cluster_id: crate::source::printable(&link.source_cluster_id),
        bootstrap_servers: settings.bootstrap_servers.join(","),
        topics: settings.topics.include.clone(),
        exclude_topics: settings.topics.exclude.clone(),
        groups: settings.groups.include.clone(),
        exclude_groups: settings.groups.exclude.clone(),
        paused: settings.paused,
        forward_writes: settings.forwards_writes,
        sync_offsets: settings.syncs_offsets,
        sync_acls: settings.syncs_acls,
        sync_quotas: settings.syncs_quotas,
        sync_schemas: settings.syncs_schemas,
        throttle_bytes_per_second: settings.throttle_bytes_per_second,
        sync_interval_ms: settings.sync_interval_ms,
        replication_factor: settings.replication_factor,
        mirror_topics: mirrors.len() as u64,
        promoted_topics: promoted.len() as u64,
        stopped_partitions: mirrors.iter().map(|linked| linked.stopped.len() as u64).sum(),
    }
}

pub(crate) fn link_status(
    image: &Image,
    view: &LinkView<'_>,
    selected: &[MirrorTopic<'_>],
    lists_partitions: bool,
) -> LinkStatus {
    let (blockers, groups) = (link_blockers(view), groups_of(view, selected));
    let mut by_topic: BTreeMap<&str, Vec<&ActiveSourceGroup>> = BTreeMap::new();
    for group in &groups {
        for topic in &group.topics {
            by_topic.entry(topic.as_str()).or_default().push(group);
        }
    }
    let mut topics = Vec::new();
    for mirror @ (topic, linked) in selected.iter().copied() {
        let mut status = view.topic(mirror);
        if linked.state.follows_source() {
            status.blockers.extend(groups_notice(by_topic.remove(&*topic.name).unwrap_or_default()));
        }
        status.safe_to_promote &= blockers.is_empty() && status.blockers.is_empty();
        if !lists_partitions {
            status.partitions = Vec::new();
        }
        topics.push(status);
    }
    let mirrors = selected.iter().filter(|(_, linked)| linked.state.follows_source()).count();
    LinkStatus {
        link: describe(image, view.link),
        lag: total_lag(topics.iter().filter_map(|topic| topic.lag)),
        safe_to_promote: mirrors > 0
            && topics.iter().filter(|topic| topic.safe_to_promote).count() == mirrors,
        blockers: if mirrors > 0 { blockers } else { Vec::new() },
        topics,
        source_groups: groups.iter().take(GROUPS_MAX).cloned().collect(),
        source_groups_omitted: groups.len().saturating_sub(GROUPS_MAX) as u64,
        syncs: view.controller.syncs.clone(),
        incomplete: view.reports.failures.clone(),
    }
}

fn groups_of(view: &LinkView<'_>, selected: &[MirrorTopic<'_>]) -> Vec<ActiveSourceGroup> {
    let names: BTreeSet<&str> = selected.iter().map(|(topic, _)| &*topic.name).collect();
    let mut groups = view.controller.groups.clone();
    groups.retain_mut(|group| {
        group.topics.retain(|topic| names.contains(topic.as_str()));
        !group.topics.is_empty()
    });
    groups
}

fn link_blockers(view: &LinkView<'_>) -> Vec<LinkNotice> {
    if let Some(notice) = paused_notice(view.link) {
        return vec![notice];
    }
    let settings = &view.link.settings;
    let needed = [
        (true, LinkSyncKind::Clients, "the source's clients are unknown"),
        (settings.syncs_offsets, LinkSyncKind::Offsets, "committed offsets are not synced"),
        (settings.syncs_acls, LinkSyncKind::Acls, "ACLs are not synced"),
        (settings.syncs_schemas, LinkSyncKind::Schemas, "schemas are not synced"),
    ];
    let mut blockers = Vec::new();
    for (_, kind, what) in needed.into_iter().filter(|(is_needed, ..)| *is_needed) {
        match view.controller.sync(kind).map(|sync| (&sync.error, sync.success_age_ms)) {
            Some((Some(error), _)) => blockers.push(LinkNotice::new(format!("{what}: {error}"), "")),
            Some((None, Some(age_ms))) if age_ms <= settings.sync_interval_ms + OVERDUE_MS => {}
            _ => blockers.push(LinkNotice::new(what, format!("run `chronik link sync {}`", view.link.name))),
        }
    }
    blockers
}
