//! Lists of consumer groups with their lag: all groups, those of a topic, and those that are furthest behind.

mod configs;
mod group;
mod paths;
mod queue;
mod reset;

use std::cmp::Reverse;

use chronik_access::{Operation as Right, ResourceKind};
use chronik_http::axum::extract::State;
use chronik_http::{Query, Requester, Routes};
use chronik_status::{count, names};
use maud::{Html, html};
use serde::Deserialize;

use self::paths::{PATH, path_of};
use crate::group_survey::{GroupLag, LagSum};
use crate::operations::{page, page_form};
use crate::page::{ConsolePage, MenuSection, wrapping};
use crate::paging::{ListWindow, Sort};
use crate::path_name::in_path;
use crate::state::{Console, SharedConsole};

/// The maximum number of groups on a topic's page.
const OF_TOPIC_MAX: usize = 100;

pub(crate) fn add(routes: Routes<SharedConsole>) -> Routes<SharedConsole> {
    routes
        .add(page(PATH, "console_groups").for_authenticated(), list)
        .add(page("/console/groups/{group}", "console_group").for_authenticated(), group::show)
        .add(page("/console/group-configs", "console_open_group_configs").for_authenticated(), configs::open)
        .add(
            page("/console/groups/{group}/configs", "console_group_configs").for_authenticated(),
            configs::show,
        )
        .add(page_form("/console/groups/{group}/configs", "console_alter_group"), configs::alter)
        .add(page_form("/console/groups/{group}/offsets", "console_reset_group"), reset::reset)
        .add(
            page("/console/groups/{group}/dead-letters", "console_dead_letters").for_authenticated(),
            queue::list,
        )
        .add(page_form("/console/groups/{group}/redrive", "console_redrive"), queue::redrive)
        .add(page_form("/console/groups/{group}/delete", "console_delete_group"), group::delete)
}

/// The query of the group list.
#[derive(Default, Deserialize)]
#[serde(default)]
struct GroupListQuery {
    /// Text that the group id or one of its topics must contain.
    find: String,
    sort: Sort,
    from: usize,
}

async fn list(
    State(console): State<SharedConsole>,
    requester: Requester,
    Query(filter): Query<GroupListQuery>,
) -> ConsolePage {
    let survey = console.group_survey(&requester).await;
    let mut groups: Vec<&GroupLag> = survey.groups(&requester).collect();
    let (all, find, sort) = (groups.len(), filter.find.trim().to_lowercase(), &filter.sort);
    let matches = |name: &str| name.to_lowercase().contains(&find);
    groups.retain(|group| matches(&group.summary.group) || topics_of(&requester, group).any(matches));
    match sort.column() {
        "state" => sort.apply(&mut groups, |group| group.summary.state.clone()),
        "type" => sort.apply(&mut groups, |group| group.summary.r#type.clone()),
        "members" => sort.apply(&mut groups, |group| group.members),
        "lag" => sort.apply(&mut groups, |group| group.total.rank()),
        "uncommitted" => sort.apply(&mut groups, |group| group.total.uncommitted),
        _ => sort.apply(&mut groups, |group| group.summary.group.clone()),
    }
    let query = format!("find={}&", in_path(&find));
    let window = ListWindow { from: filter.from };
    let body = html! {
        h1 { "Consumer groups" }
        @if requester.may_write { (configs::open_form()) }
        form.bar method="get" data-find="groups" {
            label { "Filter " input type="search" name="find" value=(filter.find) placeholder="group id or topic"; }
            (sort.field())
            button { "Show" }
            span.hint { (count(all as u64, "group", "groups")) }
        }
        div #groups data-refresh="10" {
            (survey.notes())
            @if all == 0 { @if survey.is_complete() { p { "There are no consumer groups, or none that you may describe." } } }
            @else if groups.is_empty() { p role="status" { "No groups match " (filter.find) "." } }
            @else {
                div.scroll {
                    table {
                        thead { tr {
                            (sort.heading(&query, "group", "Group", false))
                            (sort.heading(&query, "lag", "Lag", true))
                            (sort.heading(&query, "uncommitted", "Without a commit", true))
                            (sort.heading(&query, "state", "State", false))
                            (sort.heading(&query, "members", "Members", true))
                            th { "Topics" }
                            (sort.heading(&query, "type", "Type", false))
                        } }
                        tbody {
                            @for group in window.of(&groups) {
                                @let topics: Vec<String> = topics_of(&requester, group).map(str::to_owned).collect();
                                tr { (cells(group, group.total)) td { (wrapping(names(&topics, 0))) } td { (group.summary.r#type) } }
                            }
                        }
                    }
                }
                (window.links(&format!("{query}{}", sort.query()), groups.len()))
                p.hint { "Lag covers the partitions with a committed offset. The records of the other partitions are counted under " i { "Without a commit" } "." }
            }
        }
    };
    ConsolePage::new(&requester, MenuSection::Groups, "Consumer groups", body)
}

fn topics_of<'a>(requester: &'a Requester, group: &'a GroupLag) -> impl Iterator<Item = &'a str> {
    let topics = group.topics.iter().map(|(topic, _)| topic.as_str());
    topics.filter(|topic| requester.rights.sees(Right::Describe, ResourceKind::Topic, topic))
}

/// Renders a group's id, lag, records in partitions without a committed offset, state and members.
fn cells(group: &GroupLag, lag: LagSum) -> Html {
    let state = &group.summary.state;
    html! {
        th scope="row" { a href=(path_of(&group.summary.group)) { (wrapping(&group.summary.group)) } }
        td.number data-sort=(lag.records.unwrap_or(-1)) { (lag) }
        td.number data-sort=(lag.uncommitted) {
            @if lag.uncommitted > 0 { (count(lag.uncommitted.unsigned_abs(), "record", "records")) } @else { "–" }
        }
        td { @if let Some(phase) = state.strip_suffix("Rebalance") { (phase) wbr; "Rebalance" } @else { (state) } }
        td.number { (group.members.map_or("–".to_owned(), |members| members.to_string())) }
    }
}

/// Renders the `most` groups with the largest lag.
fn largest(mut groups: Vec<(&GroupLag, LagSum)>, most: usize) -> Html {
    groups.sort_by_key(|(_, lag)| Reverse(lag.rank()));
    html! {
        div.scroll {
            table.sortable {
                thead { tr { th { "Group" } th.number { "Lag" } th.number { "Without a commit" } th { "State" } th.number { "Members" } } }
                tbody { @for (group, lag) in groups.iter().take(most) { tr { (cells(group, *lag)) } } }
            }
        }
    }
}

/// Renders the groups that are furthest behind.
pub(crate) async fn furthest_behind(console: &Console, requester: &Requester, most: usize) -> Html {
    let survey = console.group_survey(requester).await;
    let groups: Vec<_> = survey.groups(requester).map(|group| (group, group.total)).collect();
    let all = groups.len();
    html! {
        @if all > 0 { (largest(groups, most)) }
        @else if survey.is_complete() { p.hint { "There are no consumer groups, or none that you may describe." } }
        @if all > most { p { a href={ (PATH) "?sort=-lag" } { "All " (count(all as u64, "group", "groups")) } } }
        (survey.notes())
    }
}

/// Renders the groups that have committed offsets or assigned partitions in a topic, with their lag in it.
pub(crate) async fn of_topic(console: &Console, requester: &Requester, topic: &str) -> Html {
    let survey = console.group_survey(requester).await;
    let in_topic =
        |group: &GroupLag| group.topics.iter().find(|(name, _)| name == topic).map(|(_, lag)| *lag);
    let groups: Vec<_> =
        survey.groups(requester).filter_map(|group| Some((group, in_topic(group)?))).collect();
    let all = groups.len();
    html! {
        @if all > 0 { (largest(groups, OF_TOPIC_MAX)) }
        @else if survey.is_complete() { p { "No consumer group reads this topic, or none that you may describe." } }
        @if all > OF_TOPIC_MAX { p { a href={ (PATH) "?sort=-lag&find=" (topic) } { "All " (count(all as u64, "group", "groups")) } } }
        (survey.notes())
    }
}
