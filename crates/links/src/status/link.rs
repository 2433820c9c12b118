//! The description and the status of a whole link.

use std::collections::{BTreeMap, BTreeSet};

use chronik_meta::{Image, Link};
use chronik_status::{
    ActiveSourceGroup, LinkDescription, LinkNotice, LinkStatus, LinkSyncKind, LinkSyncStatus, StateKind,
    names,
};

use super::lag::total_lag;
use super::topic::LinkView;
use crate::blockers::{groups_notice, hidden_groups_notice, new_groups_notice, paused_notice};
use crate::context::MirrorTopic;
use crate::controller::watched_since;
use crate::report::GROUP_SYNCS;
use crate::sync::sync_of;

const GROUPS_MAX: usize = 1_000;
/// How long a sync may be overdue before its result no longer counts.
const OVERDUE_MS: u64 = 60_000;
/// How old the syncs that find the source's groups may be, whatever the sync interval is.
const GROUPS_AGE_MAX_MS: u64 = 15_000;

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
        source_config_file: crate::source::config_file_name(settings).map(crate::source::printable),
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
        start_time_ms: settings.start_ms,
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
    let unmirrored = view.controller.unmirrored_notices(image, view.link, view.patterns);
    let mut incomplete = view.reports.failures.clone();
    if view.link.settings.paused
        && selected.iter().any(|(_, linked)| watched_since(linked, view.wall_ms).is_some())
    {
        incomplete.push("later writes at the source are unknown, because the link is paused".to_owned());
    }
    LinkStatus {
        link: describe(image, view.link),
        lag: total_lag(topics.iter().filter_map(|topic| topic.lag)),
        safe_to_promote: mirrors > 0
            && unmirrored.is_empty()
            && topics.iter().filter(|topic| topic.safe_to_promote).count() == mirrors,
        blockers: blockers.into_iter().filter(|_| mirrors > 0).chain(unmirrored).collect(),
        topics,
        source_groups: groups.iter().take(GROUPS_MAX).cloned().collect(),
        source_groups_omitted: groups.len().saturating_sub(GROUPS_MAX) as u64,
        syncs: syncs(view, selected),
        incomplete,
    }
}

/// Returns the latest syncs. Those that have ended name the mirrors that were created since.
fn syncs(view: &LinkView<'_>, selected: &[MirrorTopic<'_>]) -> Vec<LinkSyncStatus> {
    let mut syncs = view.controller.syncs.clone();
    for sync in &mut syncs {
        let notice = match sync.kind {
            LinkSyncKind::Topics => throttle_notice(view.link),
            LinkSyncKind::Offsets => new_groups_notice(&view.controller.new_groups, selected),
            _ => None,
        };
        notice.into_iter().for_each(|notice| sync.note(notice));
    }
    let later =
        selected.iter().filter(|(_, linked)| view.link.stays_promoted && linked.state.follows_source());
    let later: Vec<String> = later.map(|(topic, _)| topic.name.to_string()).collect();
    for sync in syncs.iter_mut().filter(|_| !later.is_empty()) {
        let subject = match sync.kind {
            LinkSyncKind::Acls => "ACLs",
            LinkSyncKind::Quotas => "quotas",
            LinkSyncKind::Schemas => "schemas",
            LinkSyncKind::Topics | LinkSyncKind::Offsets | LinkSyncKind::Clients => continue,
        };
        let alter = format!("chronik link alter {} --sync-{}", view.link.name, sync.kind.name());
        sync.note(LinkNotice::new(
            format!(
                "{subject} do not follow for {}, because the link's earlier topics were all promoted",
                names(&later, 0)
            ),
            format!("to restart the link's syncs, run `{alter}=false`, and then `{alter}`"),
        ));
    }
    syncs
}

fn throttle_notice(link: &Link) -> Option<LinkNotice> {
    (link.settings.forwards_writes && link.settings.throttle_bytes_per_second.is_some()).then(|| {
        LinkNotice::new(
            "the throttle also slows down the producers whose writes are forwarded",
            format!("after the first copy, lift it with `chronik link alter {} --throttle 0`", link.name),
        )
    })
}

fn groups_of(view: &LinkView<'_>, selected: &[MirrorTopic<'_>]) -> Vec<ActiveSourceGroup> {
    let names: BTreeSet<&str> = selected.iter().map(|(topic, _)| &*topic.name).collect();
    let mut by_id: BTreeMap<&str, ActiveSourceGroup> = BTreeMap::new();
    for group in view.controller.groups.iter().chain(&view.controller.committing) {
        let topics = &mut by_id.entry(group.group.as_str()).or_insert_with(|| group.clone()).topics;
        topics.extend(group.topics.iter().cloned());
        topics.sort_unstable();
        topics.dedup();
    }
    let mut groups = Vec::from_iter(by_id.into_values());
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
    let carrying = StateKind::ALL.into_iter().filter_map(|kind| sync_of(settings, kind));
    let mut needed = Vec::from_iter([LinkSyncKind::Clients].into_iter().chain(carrying));
    needed.dedup();
    let (mut blockers, sync_now) = (Vec::new(), format!("run `chronik link sync {}`", view.link.name));
    // A failed sync blocks only the topics that it concerns.
    let is_overdue = |sync: &LinkSyncStatus| sync.error.is_none() && sync.success_age_ms > Some(OVERDUE_MS);
    if view.controller.sync(LinkSyncKind::Topics).is_none_or(is_overdue) {
        blockers.push(LinkNotice::new("the source's topics are unknown", &sync_now));
    }
    // Otherwise the offset sync fails.
    if view.controller.hides_groups && !settings.syncs_offsets {
        blockers.push(hidden_groups_notice());
    }
    for kind in needed {
        let what = match kind {
            LinkSyncKind::Clients => "the source's clients are unknown",
            LinkSyncKind::Offsets => "committed offsets are not synced",
            LinkSyncKind::Acls => "ACLs are not synced",
            LinkSyncKind::Schemas => "schemas are not synced",
            // Topics are checked one by one, and clients work without their quotas.
            LinkSyncKind::Topics | LinkSyncKind::Quotas => continue,
        };
        let age_max_ms = match GROUP_SYNCS.contains(&kind) {
            true => GROUPS_AGE_MAX_MS,
            false => settings.sync_interval_ms + OVERDUE_MS,
        };
        match view.controller.sync(kind).map(|sync| (&sync.error, sync.success_age_ms)) {
            Some((Some(error), _)) => blockers.push(LinkNotice::new(format!("{what}: {error}"), "")),
            Some((None, Some(age_ms))) if age_ms <= age_max_ms => {}
            _ => blockers.push(LinkNotice::new(what, &sync_now)),
        }
    }
    blockers
}
