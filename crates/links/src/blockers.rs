//! Why a partition or a topic cannot be promoted, with the remedy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_meta::{Image, Link, MirrorStop, MirrorStopCause, Topic, glob_matches};
use chronik_status::{ActiveSourceGroup, LinkNotice, count, duration, names};

use crate::context::MirrorTopic;
use crate::report::{ControllerReport, MirrorReport};

/// What keeps a partition from being promoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PartitionBlocker<'a> {
    Stopped(MirrorStop),
    Unreported,
    Failing(&'a str),
    Written { age_ms: u64 },
    Unwatched { watched_ms: u64, quiet_ms: u64 },
    OpenTransaction { producer_id: i64, first_offset: i64 },
    Forwarding,
    UnknownLag,
    Behind { records: u64 },
    Ahead { log_end: i64, source_end: i64 },
    Unsealed,
}

impl PartitionBlocker<'_> {
    pub(crate) fn notice(self, link: &str, topic: &str, partition: i32) -> LinkNotice {
        let (what, action) = match self {
            Self::Stopped(stop) => return stop_notice(link, topic, partition, stop),
            Self::Unreported => {
                ("has no responding leader in this cluster".to_owned(), "see `chronik cluster status`")
            }
            Self::Failing(problem) => (format!("makes no progress: {problem}"), ""),
            Self::Written { age_ms } => (
                format!("is still written at the source, last {} ago", duration(age_ms)),
                "stop its producers, or move them to this cluster with --forward-writes",
            ),
            Self::Unwatched { watched_ms, quiet_ms } => (
                format!(
                    "has been watched for writes at the source for only {} of {}",
                    duration(watched_ms),
                    duration(quiet_ms)
                ),
                "wait; each new leader in this cluster starts over",
            ),
            Self::OpenTransaction { producer_id, first_offset } => (
                format!("has an open transaction of producer {producer_id}, from offset {first_offset}"),
                "wait until it ends, or abort it at the source",
            ),
            Self::Forwarding => (
                "has a forwarded write that the source has not acknowledged".to_owned(),
                "check the source's replicas",
            ),
            Self::UnknownLag => (
                "has no recent response from the source".to_owned(),
                "check that every node can reach the source's brokers",
            ),
            Self::Behind { records } => (
                format!("is {} behind the source", count(records, "record", "records")),
                "wait until it has caught up",
            ),
            Self::Ahead { log_end, source_end } => (
                format!("ends at offset {log_end}, but the source ends at {source_end}"),
                "check the source for an unclean leader election",
            ),
            Self::Unsealed => (
                "has not committed its last records yet".to_owned(),
                "if this persists, check its replicas with `chronik cluster status`",
            ),
        };
        LinkNotice::new(format!("{topic}-{partition} {what}"), action)
    }
}

/// Returns the report of a partition that is being mirrored.
pub(crate) fn check_mirroring<'a>(
    stop: Option<&MirrorStop>,
    report: Option<&'a MirrorReport>,
) -> Result<&'a MirrorReport, PartitionBlocker<'a>> {
    if let Some(stop) = stop {
        return Err(PartitionBlocker::Stopped(*stop));
    }
    let report = report.ok_or(PartitionBlocker::Unreported)?;
    report.problem.as_deref().map_or(Ok(report), |problem| Err(PartitionBlocker::Failing(problem)))
}

/// For this long after a direct write, its producer is assumed to be running.
pub(crate) const PRODUCER_QUIET_MS: u64 = 10_000;
/// The pause in direct writes that a drain needs.
pub(crate) const DRAIN_QUIET_MS: u64 = 2_000;

/// Returns why a producer may have written directly to the source within `quiet_ms`.
pub(crate) fn recent_write(report: &MirrorReport, quiet_ms: u64) -> Option<PartitionBlocker<'static>> {
    match (report.direct_write_age_ms, report.watched_ms) {
        (Some(age_ms), _) if age_ms < quiet_ms => Some(PartitionBlocker::Written { age_ms }),
        (_, Some(watched_ms)) if watched_ms < quiet_ms => {
            Some(PartitionBlocker::Unwatched { watched_ms, quiet_ms })
        }
        _ => None,
    }
}

/// Checks that no producer has written directly to the source for `quiet_ms`.
pub(crate) fn check_quiet(report: &MirrorReport, quiet_ms: u64) -> Result<(), PartitionBlocker<'static>> {
    match recent_write(report, quiet_ms) {
        // An open transaction is known already, and may need an operator.
        Some(unwatched @ PartitionBlocker::Unwatched { .. }) => {
            check_transactions(report).and(Err(unwatched))
        }
        written => written.map_or(Ok(()), Err),
    }
}

/// Checks that no transaction is open. Only a partition that has caught up shows the source's.
pub(crate) fn check_transactions(report: &MirrorReport) -> Result<(), PartitionBlocker<'static>> {
    match report.transactions.first() {
        Some(&(producer_id, first_offset)) => {
            Err(PartitionBlocker::OpenTransaction { producer_id, first_offset })
        }
        None => Ok(()),
    }
}

/// Returns the number of offsets from `start` to `end`, or 0 if `end` is lower.
pub(crate) fn offsets_between(start: i64, end: i64) -> u64 {
    u64::try_from(end.saturating_sub(start)).unwrap_or(0)
}

pub(crate) fn paused_notice(link: &Link) -> Option<LinkNotice> {
    let name = &link.name;
    link.settings.paused.then(|| {
        LinkNotice::new(format!("link {name} is paused"), format!("run `chronik link resume {name}`"))
    })
}

/// Returns the config that makes a topic validate schemas.
pub(crate) fn validation_config(topic: &Topic) -> Option<&'static str> {
    let is_on =
        |name: &&str| topic.configs.get(*name).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    ["schema.validation.value", "schema.validation.key"].into_iter().find(is_on)
}

/// After its promotion, a topic that validates schemas would reject every record whose schema stayed at the source.
pub(crate) fn schemas_notice(link: &Link, topic: &Topic) -> Option<LinkNotice> {
    let config = validation_config(topic)?;
    (!link.settings.syncs_schemas).then(|| {
        LinkNotice::new(
            format!("topic {} has {config}=true, but the link does not sync schemas", topic.name),
            format!(
                "run `chronik link alter {} --sync-schemas`, with schema.registry.url in --source-config, or turn the \
                 validation off at the source until the promotion",
                link.name
            ),
        )
    })
}

pub(crate) fn groups_notice<'a>(
    groups: impl IntoIterator<Item = &'a ActiveSourceGroup>,
) -> Option<LinkNotice> {
    let groups = Vec::from_iter(groups);
    let ids: Vec<String> = groups.iter().map(|group| group.group.clone()).collect();
    let subject = count(ids.len() as u64, "group still consumes", "groups still consume");
    let mut action =
        "move each group to this cluster as a whole, or promote with --allow-active-groups".to_owned();
    if let Some(left_ms) = groups.iter().filter_map(|group| group.active_for_ms).max() {
        action += &format!(
            "; a group without members counts for another {} unless it commits again",
            duration(left_ms)
        );
    }
    (!ids.is_empty())
        .then(|| LinkNotice::new(format!("{subject} at the source ({})", names(&ids, 0)), action))
}

/// Describes those of `groups` that consume one of `topics`.
pub(crate) fn consumers_notice(
    groups: &[ActiveSourceGroup],
    topics: &[MirrorTopic<'_>],
) -> Option<LinkNotice> {
    groups_notice(consuming(groups, topics))
}

fn consuming<'a>(
    groups: &'a [ActiveSourceGroup],
    topics: &[MirrorTopic<'a>],
) -> impl Iterator<Item = &'a ActiveSourceGroup> {
    let selected: BTreeSet<&str> = topics.iter().map(|(topic, _)| &*topic.name).collect();
    groups.iter().filter(move |group| group.topics.iter().any(|name| selected.contains(name.as_str())))
}

pub(crate) fn unknown_groups_notice(cause: &str) -> LinkNotice {
    LinkNotice::new(
        format!("groups may still consume at the source: {cause}"),
        "retry, or pass --allow-active-groups; if the source is lost, use `chronik link failover`",
    )
}

pub(crate) fn hidden_groups_notice() -> LinkNotice {
    LinkNotice {
        action: "allow it Describe on the groups at the source, or check them yourself and promote with \
                 --allow-active-groups"
            .to_owned(),
        ..unknown_groups_notice("the link's principal may not describe them all")
    }
}

/// Returns whether a name matches one of `patterns`, if there are any.
fn requested(patterns: &[String]) -> impl Fn(&str) -> bool {
    let (wildcards, exact): (BTreeSet<&str>, BTreeSet<&str>) =
        patterns.iter().map(|pattern| pattern.trim()).partition(|pattern| pattern.contains('*'));
    move |name| {
        patterns.is_empty()
            || exact.contains(name)
            || wildcards.iter().any(|pattern| glob_matches(pattern, name))
    }
}

impl ControllerReport {
    /// Describes the topics that match `patterns`, if there are any, and whose records stay at the source.
    pub(crate) fn unmirrored_notices(
        &self,
        image: &Image,
        link: &Link,
        patterns: &[String],
    ) -> Vec<LinkNotice> {
        let missing = unmirrored_notice(image, link, patterns, &self.topic_errors);
        missing.into_iter().chain(namesakes_notice(image, link, patterns, &self.namesakes)).collect()
    }
}

/// Describes those of `namesakes` that both clusters still have, and that match `patterns`, if there are any.
pub(crate) fn namesakes_notice(
    image: &Image,
    link: &Link,
    patterns: &[String],
    namesakes: &BTreeSet<String>,
) -> Option<LinkNotice> {
    let is_requested = requested(patterns);
    let is_other =
        |topic: &Arc<Topic>| image.linked_topic(&topic.id).is_none_or(|linked| linked.link != link.id);
    let found = namesakes.iter().filter(|name| {
        image.topic(name).is_some_and(is_other) && link.settings.topics.matches(name) && is_requested(name)
    });
    let found = Vec::from_iter(found.cloned());
    let subject = count(found.len() as u64, "topic exists", "topics exist");
    let replace = match found.iter().find(|name| link.deleted_topics.contains_key(name.as_str())) {
        Some(name) => format!("then run `chronik link recopy {} --topics {name} --execute`", link.name),
        None => "which a mirror then replaces".to_owned(),
    };
    (!found.is_empty()).then(|| {
        LinkNotice::new(
            format!("{subject} in both clusters, so the source's records are not mirrored ({})", names(&found, 0)),
            format!(
                "save any local records with `chronik consume`, and delete the local topic, {replace}; or add it to the \
                 link's --exclude-topics"
            ),
        )
    })
}

/// Names the link's topics that match `patterns`, and were deleted in this cluster only.
pub(crate) fn deleted_notice(image: &Image, link: &Link, patterns: &[String]) -> Option<LinkNotice> {
    let is_requested = requested(patterns);
    let mut deleted = Vec::from_iter(link.deleted_topics.iter().map(|(name, _)| name.to_string()));
    deleted.retain(|name| {
        image.topic(name).is_none() && link.settings.topics.matches(name) && is_requested(name)
    });
    let subject = count(deleted.len() as u64, "topic was", "topics were");
    (!deleted.is_empty()).then(|| {
        LinkNotice::new(
            format!("{subject} deleted in this cluster, and not promoted ({})", names(&deleted, 0)),
            format!("to mirror one again, run `chronik link recopy {} --topics TOPIC`", link.name),
        )
    })
}

/// Names those of `groups` that have committed in one of `topics`.
pub(crate) fn new_groups_notice(
    groups: &[ActiveSourceGroup],
    topics: &[MirrorTopic<'_>],
) -> Option<LinkNotice> {
    let ids = Vec::from_iter(consuming(groups, topics).map(|group| group.group.clone()));
    let subject = count(ids.len() as u64, "group has", "groups have");
    (!ids.is_empty()).then(|| {
        LinkNotice::new(
            format!("{subject} just committed at the source for the first time ({})", names(&ids, 0)),
            "if such a group is still running there, move it to this cluster",
        )
    })
}

/// Describes the topics in `causes` that should have a mirror but have none, and match `patterns`, if there are any.
pub(crate) fn unmirrored_notice(
    image: &Image,
    link: &Link,
    patterns: &[String],
    causes: &BTreeMap<String, String>,
) -> Option<LinkNotice> {
    let is_requested = requested(patterns);
    let is_missing = |name: &str| {
        image.topic(name).is_none()
            && !link.deleted_topics.contains_key(name)
            && link.settings.topics.matches(name)
    };
    let mut missing = causes.iter().filter(|(name, _)| is_missing(name) && is_requested(name));
    let (name, cause) = missing.next()?;
    let others = match missing.count() as u64 {
        0 => String::new(),
        others => format!(" (and {})", count(others, "more topic", "more topics")),
    };
    Some(LinkNotice::new(
        format!("topic {name}{others} has no mirror: {cause}"),
        format!(
            "correct any cause and run `chronik link sync {}`, or add the topic to the link's --exclude-topics",
            link.name
        ),
    ))
}

/// Returns a cause's name in JSON.
pub(crate) fn stop_name(cause: MirrorStopCause) -> &'static str {
    match cause {
        MirrorStopCause::Truncated => "truncated",
        MirrorStopCause::Recreated => "recreated",
        MirrorStopCause::SourceDeleted => "source_deleted",
        MirrorStopCause::RetentionOvertook => "retention_overtook",
        MirrorStopCause::MissedTombstones => "missed_tombstones",
        MirrorStopCause::OldFormat => "old_format",
        MirrorStopCause::DifferentCluster => "different_cluster",
        MirrorStopCause::InvalidBatch => "invalid_batch",
    }
}

pub(crate) fn stop_notice(link: &str, topic: &str, partition: i32, stop: MirrorStop) -> LinkNotice {
    let at = |offset: Option<i64>| offset.map(|offset| format!(" at offset {offset}")).unwrap_or_default();
    let there = at(stop.source_offset);
    let recopy = format!("replace the mirror with `chronik link recopy {link} --topics {topic}`");
    let resume = format!("run `chronik link resume {link}`");
    let (cause, remedy) = match stop.cause {
        MirrorStopCause::Truncated => (format!("the source's log was truncated{there}"), recopy),
        MirrorStopCause::Recreated => ("the topic was re-created at the source".to_owned(), recopy),
        MirrorStopCause::SourceDeleted => (
            "the topic was deleted at the source".to_owned(),
            format!("delete the mirror with `chronik topic delete {topic}`"),
        ),
        MirrorStopCause::RetentionOvertook => (
            format!("the source deleted records before they were mirrored, and now starts later{there}"),
            format!(
                "continue there with `chronik link recopy {link} --topics {topic} --partitions {partition}`"
            ),
        ),
        MirrorStopCause::MissedTombstones => (
            "it lagged for longer than the source's delete.retention.ms, and may have missed tombstones"
                .to_owned(),
            format!("raise delete.retention.ms at the source, and {recopy}"),
        ),
        MirrorStopCause::OldFormat => (
            format!("the source has message format v0 or v1{there}"),
            format!("raise message.format.version at the source, delete the old records there, and {recopy}"),
        ),
        MirrorStopCause::DifferentCluster => (
            "a different cluster responds at the source's address".to_owned(),
            format!("correct the address with `chronik link alter {link} --from`, and {resume}"),
        ),
        MirrorStopCause::InvalidBatch => (
            format!("the source sent a corrupt or oversized batch{there}"),
            format!("elect an intact replica at the source, and {resume}"),
        ),
    };
    LinkNotice::new(
        format!("{topic}-{partition} stopped{}, because {cause}", at(stop.local_offset)),
        format!(
            "{remedy}; or keep it as an ordinary topic with `chronik link failover {link} --topics {topic}`"
        ),
    )
}
