//! Text output of `chronik link`. A source chooses much of the text, so every line and cell is escaped.

use chronik_status::{
    CutoverPartition, CutoverResponse, LinkDescription, LinkNotice, LinkPlan, LinkStatus, LinkSyncStatus,
    MirrorLag, MirrorTopicState, StateKind, bytes, count, duration, names,
};

use crate::consume::format::iso;
use crate::output::{or_dash, printable, table_text};

/// A longer progress line would wrap, and could not be replaced.
const PROGRESS_CHARS_MAX: usize = 79;

/// Renders the links as a table.
pub fn list(links: &[LinkDescription]) -> String {
    let rows = links.iter().map(|link| {
        [
            link.name.clone(),
            if link.paused { "paused" } else { "active" }.to_owned(),
            link.mirror_topics.to_string(),
            link.promoted_topics.to_string(),
            link.stopped_partitions.to_string(),
            link.bootstrap_servers.clone(),
        ]
    });
    table_text(["LINK", "STATE", "MIRROR-TOPICS", "PROMOTED", "STOPPED-PARTITIONS", "SOURCE"], rows)
}

/// Describes a new link, or its dry run.
pub fn creation(name: &str, plan: &LinkPlan) -> String {
    let topics = format!("{} of cluster {}", topic_count(plan.topics.len()), plan.source_cluster_id);
    let summary = match plan.done {
        true => format!("created link {name}, which mirrors {topics}"),
        false => format!("link {name} would mirror {topics}; nothing was created"),
    };
    sections([planned_topics(plan), sync_notices(&plan.syncs), line(&summary)])
}

/// Describes a new copy of topics, or its preview.
pub fn recopy(plan: &LinkPlan, is_partial: bool) -> String {
    let verb = if plan.done { "copying" } else { "would copy" };
    let subject = match plan.topics.first().filter(|_| is_partial) {
        Some(topic) => count(topic.partitions, "partition", "partitions"),
        None => topic_count(plan.topics.len()),
    };
    let summary = format!("{verb} {subject} again");
    sections([planned_topics(plan), sync_notices(&plan.syncs), line(&summary)])
}

fn planned_topics(plan: &LinkPlan) -> String {
    let rows = plan.topics.iter().map(|topic| {
        let configs: Vec<String> = topic
            .configs
            .iter()
            .filter(|(name, _)| *name == "cleanup.policy" || name.starts_with("retention."))
            .map(|(name, value)| format!("{name}={value}"))
            .collect();
        [
            topic.topic.clone(),
            topic.partitions.to_string(),
            topic.replication_factor.to_string(),
            configs.join(" "),
        ]
    });
    table(["TOPIC", "PARTITIONS", "REPLICAS", "RETENTION"], rows)
}

/// Renders a link's status, which ends with the verdict.
pub fn status(status: &LinkStatus) -> String {
    sections([
        settings(&status.link),
        topics(status),
        partitions(status),
        source_groups(status),
        sync_table(&status.syncs),
        problems(status),
        sync_notices(&status.syncs),
        line(&verdict(status)),
    ])
}

fn settings(link: &LinkDescription) -> String {
    let selection = |include: &[String], exclude: &[String]| match exclude {
        [] => names(include, 0),
        _ => format!("{}, except {}", names(include, 0), names(exclude, 0)),
    };
    let parts = [
        link.paused.then(|| "PAUSED".to_owned()),
        Some(format!("topics {}", selection(&link.topics, &link.exclude_topics))),
        Some(match link.sync_offsets {
            true => format!("groups {}", selection(&link.groups, &link.exclude_groups)),
            false => "offsets are not synced".to_owned(),
        }),
        Some(if link.forward_writes { "writes are forwarded" } else { "mirrors are read-only" }.to_owned()),
        link.throttle_bytes_per_second.map(|rate| format!("throttled to {}/s", bytes(rate))),
        link.start_time_ms.map(|time_ms| format!("copies start at {}", iso(time_ms))),
        link.source_config_file.as_ref().map(|name| format!("properties in {name}")),
    ];
    let title =
        format!("link {} from cluster {} at {}", link.name, link.source_cluster_id, link.bootstrap_servers);
    line(&title) + &line(&parts.into_iter().flatten().collect::<Vec<_>>().join("; "))
}

fn topics(status: &LinkStatus) -> String {
    let rows = status.topics.iter().map(|topic| {
        let state = match topic.stopped_partitions {
            0 => topic.state.name().to_owned(),
            stopped => format!("{} ({stopped} stopped)", topic.state.name()),
        };
        let [records, time] = lag_cells(topic.lag);
        let safe = is_mirror(topic.state).then_some(if topic.safe_to_promote { "yes" } else { "no" });
        let written = or_dash(topic.source_write_age_ms.map(ago));
        [topic.topic.clone(), state, topic.partition_count.to_string(), records, time, written, or_dash(safe)]
    });
    table(["TOPIC", "STATE", "PARTITIONS", "LAG", "LAG-TIME", "WRITTEN-AT-SOURCE", "SAFE"], rows)
}

fn partitions(status: &LinkStatus) -> String {
    let rows = status.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(move |partition| {
            let [records, time] = lag_cells(partition.lag);
            [
                format!("{}-{}", topic.topic, partition.partition),
                or_dash(partition.leader),
                or_dash(partition.end_offset),
                or_dash(partition.source_end_offset),
                records,
                time,
                or_dash(partition.problem.as_ref().map(|problem| &problem.what)),
            ]
        })
    });
    table(["PARTITION", "LEADER", "END", "SOURCE-END", "LAG", "LAG-TIME", "PROBLEM"], rows)
}

/// Returns the lag in records and in time. An outdated figure is a lower bound.
fn lag_cells(lag: Option<MirrorLag>) -> [String; 2] {
    let figures = lag.unwrap_or_default();
    [figures.records.map(|records| records.to_string()), figures.ms.map(duration)].map(
        |figure| match figure {
            None if lag.is_some() => "unknown".to_owned(),
            Some(figure) if figures.stale => format!(">={figure}"),
            figure => or_dash(figure),
        },
    )
}

fn lag_text(lag: MirrorLag) -> String {
    let Some(records) = lag.records else { return "lag unknown".to_owned() };
    let time = lag.ms.map(|ms| format!(", {}", duration(ms))).unwrap_or_default();
    format!("lag {}{}{time}", if lag.stale { "at least " } else { "" }, count(records, "record", "records"))
}

fn source_groups(status: &LinkStatus) -> String {
    let rows = status.source_groups.iter().map(|group| {
        let unnamed = group.members.saturating_sub(group.clients.len() as u64);
        [
            group.group.clone(),
            group.members.to_string(),
            names(&group.topics, 0),
            names(&group.clients, unnamed),
        ]
    });
    table(["GROUP-AT-SOURCE", "MEMBERS", "TOPICS", "CLIENTS"], rows) + &omitted(status.source_groups_omitted)
}

/// Renders the latest syncs, with their errors and what does not carry over.
pub fn syncs(syncs: &[LinkSyncStatus]) -> String {
    sections([sync_table(syncs), sync_notices(syncs)])
}

fn sync_table(syncs: &[LinkSyncStatus]) -> String {
    let rows = syncs.iter().map(|sync| {
        [sync.kind.name().to_owned(), sync.count.to_string(), or_dash(sync.success_age_ms.map(ago))]
    });
    table(["SYNC", "COUNT", "LAST-SUCCESS"], rows)
}

fn sync_notices(syncs: &[LinkSyncStatus]) -> String {
    let mut text = String::new();
    for sync in syncs {
        text.extend(
            sync.error.iter().map(|error| marked("FAILING", &format!("{}: {error}", sync.kind.name()))),
        );
        text.extend(sync.notices.iter().map(|one| notice("NOTICE", one)));
        text.push_str(&omitted(sync.notices_omitted));
    }
    text
}

fn problems(status: &LinkStatus) -> String {
    let mut text = incomplete(status);
    text.extend(blockers(status).map(|blocker| notice("UNSAFE", blocker)));
    for topic in &status.topics {
        if let Some(reason) = &topic.rollback {
            let what = format!("the last promotion of {} was rolled back: {reason}", topic.topic);
            text.push_str(&marked("NOTICE", &what));
        }
        text.extend(topic.skipped_notice().map(|what| marked("NOTICE", &what)));
        text.extend(topic.late_writes.iter().map(|writes| notice("MISSING", &writes.notice(&topic.topic))));
    }
    text
}

fn incomplete(status: &LinkStatus) -> String {
    status.incomplete.iter().map(|cause| marked("PARTIAL", cause)).collect()
}

fn blockers(status: &LinkStatus) -> impl Iterator<Item = &LinkNotice> {
    status.blockers.iter().chain(status.topics.iter().flat_map(|topic| &topic.blockers))
}

fn verdict(status: &LinkStatus) -> String {
    if !has_mirrors(status) {
        return "no mirror topics to promote".to_owned();
    }
    format!("{}; {}safe to promote", lag_text(status.lag), if status.safe_to_promote { "" } else { "NOT " })
}

/// Returns whether any of the selected topics has yet to be promoted.
pub fn has_mirrors(status: &LinkStatus) -> bool {
    status.topics.iter().any(|topic| is_mirror(topic.state))
}

fn is_mirror(state: MirrorTopicState) -> bool {
    !matches!(state, MirrorTopicState::Promoted | MirrorTopicState::FailedOver)
}

/// Summarizes in one short line what a promotion waits for.
pub fn progress(status: &LinkStatus) -> String {
    let cause = blockers(status).next().map(|blocker| format!("; {}", blocker.what)).unwrap_or_default();
    printable(&(lag_text(status.lag) + &cause)).chars().take(PROGRESS_CHARS_MAX).collect()
}

/// Describes what a failover would do.
pub fn failover_preview(status: &LinkStatus) -> String {
    let mirrors = topic_count(status.topics.iter().filter(|topic| is_mirror(topic.state)).count());
    let summary = format!(
        "would fail over {mirrors}, abort open transactions, and miss what is not mirrored: {}",
        lag_text(status.lag)
    );
    let link = &status.link;
    let unsynced = StateKind::ALL.into_iter().filter(|kind| !link.carries(*kind));
    let unsynced = Vec::from_iter(unsynced.map(StateKind::name)).join(", ");
    let unsynced =
        marked("NOTICE", &format!("the link does not copy the source's {unsynced}, if it has any"));
    let notices = incomplete(status) + &sync_notices(&status.syncs) + &unsynced;
    sections([topics(status), notices, line(&summary)])
}

/// Renders the result of a promotion or a failover.
pub fn cutover(response: &CutoverResponse) -> String {
    let (mut rows, mut notices) = (Vec::new(), String::new());
    for topic in &response.topics {
        for end in &topic.partitions {
            let name = format!("{}-{}", topic.topic, end.partition);
            notices.push_str(&aborted_transactions(&name, end));
            let stale = topic.state == MirrorTopicState::FailedOver;
            let [missing, _] = lag_cells(Some(MirrorLag { records: end.missing_records, ms: None, stale }));
            rows.push([name, end.end_offset.to_string(), or_dash(end.source_end_offset), missing]);
        }
    }
    notices.extend(response.notices.iter().map(|one| notice("NOTICE", one)));
    let outcomes = response.topics.iter().map(|topic| match topic.state {
        MirrorTopicState::Promoted => line(&format!("promoted {}", topic.topic)),
        MirrorTopicState::FailedOver => line(&format!("failed over {}", topic.topic)),
        state => line(&format!("{} is still {}", topic.topic, state.name())),
    });
    sections([table(["PARTITION", "END", "SOURCE-END", "MISSING"], rows), notices, outcomes.collect()])
}

fn aborted_transactions(partition: &str, end: &CutoverPartition) -> String {
    let lines = end.aborted_transactions.iter().map(|abort| {
        let (id, offset) = (abort.producer_id, abort.first_offset);
        marked("ABORTED", &format!("the transaction of producer {id} in {partition}, from offset {offset}"))
    });
    lines.chain([omitted(end.aborted_transactions_omitted)]).collect()
}

fn topic_count(number: usize) -> String {
    count(number as u64, "topic", "topics")
}

fn ago(ms: u64) -> String {
    format!("{} ago", duration(ms))
}

fn omitted(number: u64) -> String {
    if number == 0 { String::new() } else { marked("", &format!("and {number} more")) }
}

fn notice(mark: &str, notice: &LinkNotice) -> String {
    match notice.action.as_str() {
        "" => marked(mark, &notice.what),
        action => marked(mark, &notice.what) + &marked("", &format!("-> {action}")),
    }
}

fn marked(mark: &str, text: &str) -> String {
    line(&format!("{mark:9}{text}"))
}

fn line(text: &str) -> String {
    printable(text) + "\n"
}

/// Renders a table, or nothing if it has no rows.
fn table<const N: usize>(head: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let mut rows = rows.into_iter().peekable();
    if rows.peek().is_some() { table_text(head, rows) } else { String::new() }
}

/// Joins the parts that are not empty with blank lines.
fn sections<const N: usize>(parts: [String; N]) -> String {
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("\n")
}
