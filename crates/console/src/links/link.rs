//! The page of one link: its lag, what blocks a promotion, its syncs and its settings.

use chronik_status::{
    LinkDescription, LinkNotice, LinkStatus, LinkSyncStatus, MirrorLag, MirrorTopicStatus, count, names,
};
use maud::{Html, html};

use crate::page::{command, confirm, error, prose, wrapping};
use crate::paging::ListWindow;
use crate::values::{bytes, duration, number, time_of};

/// The maximum number of groups, and of one sync's notices, on the page.
const SHOWN_MAX: usize = 20;

pub(super) fn render(mut status: LinkStatus, window: ListWindow, may_alter: bool) -> Html {
    // Topics that need an operator belong on the first page.
    status.topics.sort_by_key(|topic| topic.stopped_partitions == 0 && topic.late_writes.is_none());
    let link = &status.link;
    html! {
        h1 { "Link " (link.name) }
        div #link data-refresh="5" {
            @for reason in &status.incomplete { (error(&format!("This page is incomplete: {reason}"))) }
            (tiles(&status))
            @for blocker in &status.blockers { p.at-risk { (notice(blocker)) } }
            @if may_alter { (actions(link)) }
            h2 { "Topics" }
            @if status.topics.is_empty() { p { "The link has no topics." } } @else { (topic_table(window.of(&status.topics))) }
            (window.links("", status.topics.len()))
            @if !status.source_groups.is_empty() { h2 { "Groups that consume at the source" } (group_table(&status)) }
            h2 { "Syncs" }
            @if status.syncs.is_empty() { p { "No results are available." } } @else { (sync_table(&status.syncs)) }
            h2 { "Settings" }
            (settings(link))
        }
        (command(&format!("chronik link status {} --partitions", link.name)))
    }
}

pub(super) fn state(link: &LinkDescription) -> Html {
    html! { @if link.paused { span.at-risk { "paused" } } @else { "active" } }
}

fn notice(notice: &LinkNotice) -> Html {
    // The cause may quote the source, whose backticks must not become a command to copy.
    html! { (notice.what) @if !notice.action.is_empty() { ": " (prose(&notice.action)) } }
}

fn lag_figure(value: Option<u64>, lag: MirrorLag, format: fn(u64) -> String) -> Html {
    html! { @if let Some(value) = value { (format(value)) @if lag.stale { " " small.at-risk { "stale" } } } @else { "unknown" } }
}

fn tiles(status: &LinkStatus) -> Html {
    let (link, lag) = (&status.link, status.lag);
    html! {
        dl.tiles {
            div { dt { "State" } dd { (state(link)) } }
            div { dt { "Mirror topics" } dd { (number(link.mirror_topics)) } }
            div { dt { "Promoted topics" } dd { (number(link.promoted_topics)) } }
            @if link.mirror_topics > 0 {
                div { dt { "Lag in records" } dd { (lag_figure(lag.records, lag, number)) } }
                div { dt { "Lag in time" } dd { (lag_figure(lag.ms, lag, duration)) } }
                div { dt { "Stopped partitions" } dd.failing[link.stopped_partitions > 0] { (number(link.stopped_partitions)) } }
                div { dt { "Safe to promote" } @if status.safe_to_promote { dd.good { "yes" } } @else { dd.at-risk { "no" } } }
            }
        }
    }
}

fn actions(link: &LinkDescription) -> Html {
    let form = |verb: &str, label: &str| {
        html! { form.actions method="post" action={ "/console/links/" (link.name) "/" (verb) } { button { (label) } } }
    };
    if link.paused {
        return form("resume", "Resume");
    }
    let consequence = "Mirroring, syncs and forwarded writes will be suspended. If the source deletes records before \
                       they are mirrored, their topics will have to be copied again.";
    confirm("Pause the link", consequence, form("pause", "Pause"))
}

fn topic_table(topics: &[MirrorTopicStatus]) -> Html {
    html! {
        div.scroll { table {
            thead { tr { th { "Topic" } th { "State" } th.number { "Partitions" } th.number { "Lag in records" } th.number { "Lag in time" } th { "Promotion" } } }
            tbody { @for topic in topics { tr {
                th scope="row" { a href={ "/console/topics/" (topic.topic) } { (wrapping(&topic.topic)) } }
                td { (topic.state.name().replace('_', " ")) }
                td.number {
                    (number(topic.partition_count))
                    @if topic.stopped_partitions > 0 { " " small.failing { "(" (number(topic.stopped_partitions)) " stopped)" } }
                }
                td.number { @if let Some(lag) = topic.lag { (lag_figure(lag.records, lag, number)) } }
                td.number { @if let Some(lag) = topic.lag { (lag_figure(lag.ms, lag, duration)) } }
                td { (promotion(topic)) }
            } } }
        } }
    }
}

fn promotion(topic: &MirrorTopicStatus) -> Html {
    html! {
        @if let Some(at_ms) = topic.promoted_ms { (time_of(at_ms)) }
        @else if topic.safe_to_promote { span.good { "safe" } }
        @else if topic.lag.is_some() { span.at-risk { "not safe" } }
        @for blocker in &topic.blockers { div { (notice(blocker)) } }
        @if let Some(skipped) = topic.skipped_notice() { div { (skipped) } }
        @if let Some(reason) = &topic.rollback { div { "The last promotion was rolled back: " (reason) } }
        @if let Some(late) = &topic.late_writes {
            div.failing { "The source has " (count(late.records, "offset", "offsets")) " that this topic lacks: records or transaction markers." }
        }
    }
}

/// Counts the entries of a list that the page or the status omits.
fn omitted(listed: usize, unlisted: u64) -> Html {
    let more = unlisted.saturating_add(listed.saturating_sub(SHOWN_MAX) as u64);
    html! { @if more > 0 { div.hint { "and " (number(more)) " more" } } }
}

fn group_table(status: &LinkStatus) -> Html {
    html! {
        div.scroll { table {
            thead { tr { th { "Group" } th { "Members" } th { "Topics" } } }
            tbody { @for group in status.source_groups.iter().take(SHOWN_MAX) { tr {
                th scope="row" { (wrapping(&group.group)) }
                td { (wrapping(names(&group.clients, group.members.saturating_sub(group.clients.len() as u64)))) }
                td { (wrapping(names(&group.topics, 0))) }
            } } }
        } }
        (omitted(status.source_groups.len(), status.source_groups_omitted))
    }
}

fn sync_table(syncs: &[LinkSyncStatus]) -> Html {
    html! {
        div.scroll { table {
            thead { tr { th { "Sync" } th.number { "Count" } th.number { "Last success" } th { "Result" } } }
            tbody { @for sync in syncs { tr {
                th scope="row" { (sync.kind.name()) }
                td.number { (number(sync.count)) }
                td.number { @if let Some(age_ms) = sync.success_age_ms { (duration(age_ms)) " ago" } @else { "unknown" } }
                td {
                    @if let Some(cause) = &sync.error { span.failing { (cause) } } @else { span.good { "succeeded" } }
                    @for one in sync.notices.iter().take(SHOWN_MAX) { div { (notice(one)) } }
                    (omitted(sync.notices.len(), sync.notices_omitted))
                }
            } } }
        } }
    }
}

fn settings(link: &LinkDescription) -> Html {
    let patterns = |included: &[String], excluded: &[String]| match (included, excluded) {
        ([], _) => "none".to_owned(),
        (_, []) => names(included, 0),
        _ => format!("{}, except {}", names(included, 0), names(excluded, 0)),
    };
    let switch = |is_on: bool| String::from(if is_on { "on" } else { "off" });
    let throttle = link.throttle_bytes_per_second.map(|rate| format!("{}/s", bytes(rate)));
    let replicas = link.replication_factor.map(|factor| factor.to_string());
    let rows = [
        ("Source", link.bootstrap_servers.clone()),
        ("Source cluster id", link.source_cluster_id.clone()),
        ("Topics", patterns(&link.topics, &link.exclude_topics)),
        ("Groups", patterns(&link.groups, &link.exclude_groups)),
        ("Forward writes", switch(link.forward_writes)),
        ("Sync offsets", switch(link.sync_offsets)),
        ("Sync ACLs", switch(link.sync_acls)),
        ("Sync quotas", switch(link.sync_quotas)),
        ("Sync schemas", switch(link.sync_schemas)),
        ("Sync interval", format!("{} ms", number(link.sync_interval_ms))),
        ("Throttle", throttle.unwrap_or_else(|| "none".to_owned())),
        ("Replication factor", replicas.unwrap_or_else(|| "default".to_owned())),
    ];
    html! { div.scroll { table { tbody { @for (name, value) in rows { tr { th scope="row" { (name) } td { (wrapping(value)) } } }
        @if let Some(time_ms) = link.start_time_ms { tr { th scope="row" { "Start time" } td { (time_of(time_ms)) } } }
    } } } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_viewer_gets_no_forms_and_the_text_of_the_source_stays_text() {
        let blockers = vec![LinkNotice::new("group <b>`x`", "")];
        let status = LinkStatus { blockers, ..Default::default() };
        let page = |may_alter| render(status.clone(), ListWindow::default(), may_alter).into_string();
        assert!(page(true).contains("<form") && !page(false).contains("<form"));
        assert!(page(false).contains("group &lt;b&gt;`x`"));
    }
}
