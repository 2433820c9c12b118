//! A group's page: why it is behind, its lag in each partition, and its members.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use chronik_access::{Operation as Right, ResourceKind};
use chronik_base::Timestamp;
use chronik_charts::Series;
use chronik_client::{Client, GroupDescription, GroupMember, GroupOffset, GroupType, ReadOptions};
use chronik_http::axum::extract::{RawQuery, State};
use chronik_http::axum::response::Response;
use chronik_http::{Query, Requester};
use chronik_rest::client_of;
use chronik_status::{count, duration, names};
use maud::{Html, html};
use serde::Deserialize;

use super::configs::{GroupConfigs, configs_path};
use super::paths::{PATH, path_of};
use super::{queue, reset};
use crate::charts::{ChartUnit, chart};
use crate::form::{Form, go_to};
use crate::group_survey::{LagSum, qualifier};
use crate::page::{ConsolePage, MenuSection, PageError, confirm, may_with_group, prose, wrapping};
use crate::paging::{ListWindow, Sort};
use crate::path_name::{PathName, in_path};
use crate::samples::LAG_INTERVAL;
use crate::state::SharedConsole;
use crate::values::{now_ms, signed};

/// The time lag costs a fetch per partition, so it is limited to this many partitions, and to [`OLDEST_TIMEOUT`].
const OLDEST_MAX: usize = 50;
const OLDEST_TIMEOUT: Duration = Duration::from_secs(2);

/// How many batches of transaction markers and aborted records are skipped to find a record.
const BATCHES_MAX: usize = 4;

/// The order and range of the partitions.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct PartitionQuery {
    sort: Sort,
    from: usize,
}

/// The offset and timestamp of the oldest unread record, by topic and partition.
type OldestUnread<'a> = HashMap<(&'a str, i32), (i64, Timestamp)>;

pub(super) async fn show(
    State(console): State<SharedConsole>,
    requester: Requester,
    PathName(id): PathName,
    Query(query): Query<PartitionQuery>,
    RawQuery(raw): RawQuery,
) -> Result<ConsolePage, PageError> {
    let client = client_of(&requester);
    let group = client.describe_group_with_all_partitions(&id).await?;
    let history = console.node.group_lags(client.coordinator(&id).await?, id.clone()).await;
    let oldest = oldest_unread(&client, &requester, &group).await;
    let may_reset = may_with_group(&requester, Right::Read, &id) && !group.offsets.is_empty();
    let target = Form::of_query(raw.as_deref().unwrap_or_default());
    let reset = if may_reset { Some(reset::form(&client, &group, &target).await) } else { None };
    let may_see_configs = requester.rights.sees(Right::DescribeConfigs, ResourceKind::Group, &id);
    let has_configs = may_see_configs && group.r#type != GroupType::Classic;
    let is_queue = has_configs && group.r#type == GroupType::Share;
    let queue_configs =
        if is_queue { Some(GroupConfigs::load(&client, &requester, &id).await?) } else { None };
    let configs = match &queue_configs {
        Some(configs) => configs.overrides(),
        None if has_configs => client.group_overrides(&id).await?,
        None => Vec::new(),
    };
    let body = html! {
        h1 { (id) }
        @if let Some(configs) = &queue_configs { (configs.notices(raw.as_deref())) }
        div #state data-refresh="10" {
            (tiles(&group, &oldest))
            @let causes = causes(&group);
            @if !causes.is_empty() { ul.problems.causes { @for cause in causes { li { (prose(&cause)) } } } }
            (queue::counts(&group, &configs))
            (lag_chart(&history))
        }
        div #partitions data-refresh="10" { (GroupPartitions::new(&requester, &group, &oldest, may_reset).render(&query)) }
        div #members data-refresh="10" { (members(&group)) }
        @if let Some(configs) = &queue_configs {
            (configs.of_queue())
        } @else if !configs.is_empty() {
            h2 { "Config overrides" }
            div.scroll { table {
                thead { tr { th { "Name" } th { "Value" } } }
                tbody { @for (name, value) in &configs { tr { th scope="row" { (name) } td { (wrapping(value)) } } } }
            } }
        }
        p.actions {
            @if has_configs { a href=(configs_path(&id)) { "All configs" } }
            a href={ "/console/audit?type=Group&resource=" (in_path(&id)) } { "Changes to this group" }
        }
        @if let Some(reset) = reset { (reset) }
        @if may_with_group(&requester, Right::Delete, &id) && group.members.is_empty() { (delete_form(&id, group.r#type)) }
    };
    Ok(ConsolePage::new(&requester, MenuSection::Groups, id.clone(), body))
}

/// Reads the oldest unread record of the partitions with the largest lag, in the topics that the principal may read.
async fn oldest_unread<'a>(
    client: &Client,
    requester: &Requester,
    group: &'a GroupDescription,
) -> OldestUnread<'a> {
    let mut behind: Vec<&GroupOffset> = group.offsets.iter().filter(|offset| offset.lag > Some(0)).collect();
    behind.sort_by_key(|offset| Reverse(offset.lag));
    let readable = behind.into_iter().filter(|offset| may_read(requester, offset)).take(OLDEST_MAX);
    let readable: Vec<&GroupOffset> = readable.collect();
    let mut oldest = OldestUnread::new();
    let read = async {
        for offset in readable {
            if let Some(record) = first_record(client, offset).await {
                oldest.insert((&offset.topic, offset.partition), record);
            }
        }
    };
    // The table shows which partitions were not reached.
    let _ = tokio::time::timeout(OLDEST_TIMEOUT, read).await;
    oldest
}

fn may_read(requester: &Requester, offset: &GroupOffset) -> bool {
    requester.rights.sees(Right::Read, ResourceKind::Topic, &offset.topic)
}

/// Returns the first offset that the group has not consumed and that still exists.
fn next_offset(offset: &GroupOffset) -> Option<i64> {
    offset.committed.max(offset.start)
}

async fn first_record(client: &Client, offset: &GroupOffset) -> Option<(i64, Timestamp)> {
    // A broker returns one whole batch, however small the limit.
    let options =
        ReadOptions { max_bytes: 1, partition_max_bytes: 1, max_wait: Duration::ZERO, read_committed: true };
    let mut reader =
        client.read(&offset.topic, BTreeMap::from([(offset.partition, next_offset(offset)?)]), options);
    let mut first = None;
    for _ in 0..BATCHES_MAX {
        let poll = reader.poll(|_, record| {
            first = Some((record.offset, record.timestamp));
            false
        });
        poll.await.ok()?;
        if first.is_some() || reader.is_at_end() {
            break;
        }
    }
    first
}

/// Returns a record's age, or `None` if it has no timestamp or one in the future.
fn age_ms(timestamp: Timestamp) -> Option<u64> {
    u64::try_from(now_ms().saturating_sub(timestamp)).ok().filter(|_| timestamp >= 0)
}

fn tiles(group: &GroupDescription, oldest: &OldestUnread<'_>) -> Html {
    let ages: Vec<u64> = oldest.values().filter_map(|(_, timestamp)| age_ms(*timestamp)).collect();
    let lag = LagSum::of(&group.offsets);
    let behind =
        group.offsets.iter().filter(|offset| offset.committed.is_some() && offset.lag != Some(0)).count();
    html! {
        dl.tiles {
            div { dt { "Type" } dd { (group.r#type.name()) } }
            div { dt { "State" } dd { (group.state) } }
            div { dt { "Members" } dd { (group.members.len()) } }
            div { dt { "Lag" } dd { (lag) } }
            @if let Some(ms) = ages.iter().max() {
                div { dt { "Time lag" } dd { (qualifier(behind.saturating_sub(ages.len()))) (duration(*ms)) } }
            }
            @if !group.protocol.is_empty() { div { dt { "Assignor" } dd { (group.protocol) } } }
        }
    }
}

/// Returns the visible reasons for a group's lag, and for doubting it.
fn causes(group: &GroupDescription) -> Vec<String> {
    let lag = LagSum::of(&group.offsets);
    let records = lag.records.unwrap_or(0);
    let partitions = |number: usize| count(number as u64, "partition", "partitions");
    let committed = group.offsets.iter().filter(|offset| offset.committed.is_some()).count();
    let mut causes = Vec::new();
    let is_share = group.r#type == GroupType::Share;
    if group.members.is_empty() && (records > 0 || lag.uncommitted > 0) {
        let other = if is_share { "receive over HTTP" } else { "assign their partitions manually" };
        causes.push(format!("The group has no members: its consumers are stopped, or {other}."));
    }
    if group.state.ends_with("Rebalance") {
        causes.push("The group is rebalancing, which pauses consumption. If that repeats, check whether a member exceeds `max.poll.interval.ms`.".to_owned());
    }
    if lag.uncommitted > 0 {
        causes.push(format!(
            "The group has never {} {}. The lag does not include the {} there.",
            if is_share { "fetched from" } else { "committed an offset in" },
            partitions(group.offsets.len() - committed),
            count(lag.uncommitted.unsigned_abs(), "record", "records")
        ));
    }
    if lag.unknown > 0 {
        causes.push(format!(
            "The lag is unknown in {}: there is no leader, or you may not describe the topic.",
            partitions(lag.unknown)
        ));
    }
    let deleted = group
        .offsets
        .iter()
        .filter_map(|offset| Some(offset.start?.saturating_sub(offset.committed?).max(0)));
    let deleted = deleted.fold(0, i64::saturating_add).unsigned_abs();
    if deleted > 0 && !is_share {
        causes.push(format!(
            "{} deleted before the group consumed them, and the lag includes them. Consumers continue according to `auto.offset.reset`.",
            count(deleted, "record was", "records were")
        ));
    }
    if let Some(worst) = group.offsets.iter().max_by_key(|offset| offset.lag)
        && let Some(unread) = worst.lag
        && committed > 2
        && records >= 100
        && unread >= records / 10 * 8
    {
        causes.push(format!(
            "Most of the lag is in {}-{}. Its consumer may be stuck on the next record, or one key may get most records.",
            worst.topic, worst.partition
        ));
    }
    let idle = group.members.iter().filter(|member| member.partitions.is_empty()).count();
    let has_partitions = idle < group.members.len();
    if idle > 0 && has_partitions && records > 0 && group.state == "Stable" {
        causes.push(format!(
            "{} no partition, so more members would not help.",
            count(idle as u64, "member has", "members have")
        ));
    }
    let mut problems = group.members.iter().filter_map(|member| member.problem.as_ref());
    if let Some(problem) = problems.next().filter(|_| !has_partitions && !group.state.ends_with("Rebalance"))
    {
        causes.push(format!("No member has a partition, for example because {problem}."));
    }
    causes.extend(group.warnings.iter().map(|warning| format!("Warning: {warning}.")));
    causes
}

fn lag_chart(history: &[(u32, u64)]) -> Html {
    let points = history.iter().map(|(seconds, lag)| (f64::from(*seconds), *lag as f64));
    let series = [Series { name: "lag".to_owned(), points: points.collect() }];
    // A new group has too few samples for a line.
    html! {
        @if history.len() > 1 { div #lag { (chart("Lag behind committed offsets", &series, ChartUnit::Records, LAG_INTERVAL)) } }
    }
}

/// The tables of a group's partitions: those with a committed offset, and those without.
struct GroupPartitions<'a> {
    requester: &'a Requester,
    group: &'a GroupDescription,
    oldest: &'a OldestUnread<'a>,
    /// By partition name.
    owners: HashMap<&'a str, &'a GroupMember>,
    may_reset: bool,
    is_share: bool,
}

fn name_of(offset: &GroupOffset) -> String {
    format!("{}-{}", offset.topic, offset.partition)
}

fn name_cell(offset: &GroupOffset) -> Html {
    html! { th scope="row" { a href={ "/console/topics/" (in_path(&offset.topic)) } { (wrapping(name_of(offset))) } } }
}

fn offset_cell(label: &str, offset: Option<i64>) -> Html {
    html! { td.number data-label=(label) { (offset.map_or("–".to_owned(), signed)) } }
}

impl<'a> GroupPartitions<'a> {
    fn new(
        requester: &'a Requester,
        group: &'a GroupDescription,
        oldest: &'a OldestUnread<'a>,
        may_reset: bool,
    ) -> Self {
        let owners = (group.members.iter())
            .flat_map(|member| member.partitions.iter().map(move |name| (name.as_str(), member)))
            .collect();
        Self { requester, group, oldest, owners, may_reset, is_share: group.r#type == GroupType::Share }
    }

    fn oldest_in(&self, offset: &GroupOffset) -> Option<(i64, Timestamp)> {
        self.oldest.get(&(offset.topic.as_str(), offset.partition)).copied()
    }

    fn render(&self, query: &PartitionQuery) -> Html {
        let (mut rows, sort): (Vec<&GroupOffset>, _) = (self.group.offsets.iter().collect(), &query.sort);
        match sort.column() {
            "partition" => sort.apply(&mut rows, |offset| (offset.topic.clone(), offset.partition)),
            "member" => sort.apply(&mut rows, |offset| offset.client_id.clone()),
            "lag" => sort.apply(&mut rows, |offset| offset.lag),
            "time" => sort.apply(&mut rows, |offset| self.oldest_in(offset).map(|(_, time)| Reverse(time))),
            _ => rows.sort_by_key(|offset| Reverse(offset.unread())),
        }
        // The two tables are paged as one list.
        rows.sort_by_key(|offset| offset.committed.is_none());
        let window = ListWindow { from: query.from };
        let (committed, uncommitted): (Vec<&GroupOffset>, Vec<_>) =
            window.of(&rows).iter().copied().partition(|offset| offset.committed.is_some());
        html! {
            @if rows.is_empty() { h2 { "Partitions" } p { "The group has no committed offsets and no assigned partitions." } }
            @if !committed.is_empty() { (self.committed(&committed, sort)) }
            @if !uncommitted.is_empty() { (self.uncommitted(&uncommitted)) }
            (window.links(&sort.query(), rows.len()))
        }
    }

    fn committed(&self, rows: &[&GroupOffset], sort: &Sort) -> Html {
        let position = if self.is_share { "Start offset" } else { "Committed offset" };
        html! {
            h2 { "Partitions" }
            div.scroll {
                table.unbroken.stacked {
                    thead { tr {
                        (sort.heading("", "partition", "Partition", false))
                        (sort.heading("", "lag", "Lag", true))
                        (sort.heading("", "time", "Time lag", true))
                        (sort.heading("", "member", "Member", false))
                        th.number { (position) } th.number { "End offset" }
                        th { span.unseen { "Actions" } }
                    } }
                    tbody {
                        @for offset in rows {
                            tr {
                                (name_cell(offset))
                                td.number data-label="Lag" { (LagSum::of(std::slice::from_ref(*offset))) }
                                td.number data-label="Time lag" { (self.oldest_in(offset).and_then(|(_, time)| age_ms(time)).map_or("–".to_owned(), duration)) }
                                (self.member_cell(offset))
                                (offset_cell(position, offset.committed))
                                (offset_cell("End offset", offset.end))
                                (self.actions_cell(offset))
                            }
                        }
                    }
                }
            }
            p.hint {
                "Time lag is the age of the oldest unread record. It needs Read on the topic, and is measured in the "
                (OLDEST_MAX) " partitions with the largest lag."
                @if self.may_reset && !self.is_share && !self.group.members.is_empty() { " To skip a record, stop the group's members first." }
            }
        }
    }

    fn uncommitted(&self, rows: &[&GroupOffset]) -> Html {
        html! {
            h2 { "Partitions without a commit" }
            div.scroll {
                table.unbroken.stacked #uncommitted {
                    thead { tr {
                        th { "Partition" } th.number { "Records" } th { "Member" } th.number { "First offset" } th.number { "End offset" }
                        th { span.unseen { "Actions" } }
                    } }
                    tbody {
                        @for offset in rows {
                            tr {
                                (name_cell(offset))
                                (offset_cell("Records", offset.unread()))
                                (self.member_cell(offset))
                                (offset_cell("First offset", offset.start))
                                (offset_cell("End offset", offset.end))
                                (self.actions_cell(offset))
                            }
                        }
                    }
                }
            }
            p.hint {
                "These partitions are not part of the lag: " code { @if self.is_share { "share." } "auto.offset.reset" }
                " decides whether the group reads or skips their records."
            }
        }
    }

    fn member_cell(&self, offset: &GroupOffset) -> Html {
        html! {
            td data-label="Member" {
                @match self.owners.get(name_of(offset).as_str()) {
                    Some(_) if offset.client_id.is_none() => { "several" }
                    Some(member) => { (wrapping(&member.client_id)) " " small { (wrapping(&member.host)) } }
                    None => { span.hint { "unassigned" } }
                }
            }
        }
    }

    fn actions_cell(&self, offset: &GroupOffset) -> Html {
        let (name, topic, is_committed) =
            (name_of(offset), in_path(&offset.topic), offset.committed.is_some());
        let target = format!("?topic={topic}&partition={}", offset.partition);
        let next = self.oldest_in(offset).map(|(next, _)| next).or(next_offset(offset));
        let next = next.filter(|_| offset.unread() > Some(0));
        // The coordinator accepts a reset only for an empty group. It would make a share group deliver acknowledged records again.
        let may_skip = self.may_reset && self.group.members.is_empty() && !self.is_share && is_committed;
        html! {
            td.links {
                @if let Some(next) = next.filter(|_| may_read(self.requester, offset)) {
                    a href={ "/console/topics/" (topic) "/records/" (offset.partition) "/" (next) } {
                        @if is_committed { "Next record" } @else { "First record" } span.unseen { " of " (name) }
                    }
                }
                @if let Some(next) = next.filter(|_| may_skip) {
                    a href={ (target) "&to=skip&value=" (next) "#reset" } { "Skip it" span.unseen { " in " (name) } }
                }
                @if self.may_reset { a href={ (target) "&to=earliest#reset" } { "Reset" span.unseen { " " (name) } } }
            }
        }
    }
}

fn members(group: &GroupDescription) -> Html {
    let offsets: HashMap<String, &GroupOffset> =
        group.offsets.iter().map(|offset| (name_of(offset), offset)).collect();
    let is_streams = group.r#type == GroupType::Streams;
    let tasks = |tasks: &Option<Vec<String>>| {
        tasks.as_ref().filter(|all| !all.is_empty()).map_or("–".to_owned(), |all| names(all, 0))
    };
    html! {
        @if !group.members.is_empty() {
            h2 { "Members" }
            div.scroll {
                table.sortable.unbroken.stacked {
                    thead { tr { th { "Client id" } th.number { "Lag" } th { "Host" } th { "Partitions" } @if is_streams { th { "Active tasks" } th { "Standby tasks" } } th { "Instance id" } th { "Member id" } } }
                    tbody {
                        @for member in &group.members {
                            @let own: Vec<GroupOffset> = member.partitions.iter().filter_map(|name| offsets.get(name).copied().cloned()).collect();
                            @let lag = LagSum::of(&own);
                            tr {
                                th scope="row" { (wrapping(&member.client_id)) @if member.is_classic && group.r#type != GroupType::Classic { " " small { "classic" } } }
                                td.number data-label="Lag" data-sort=(lag.records.unwrap_or(-1)) { @if own.is_empty() { "–" } @else { (lag) } }
                                td data-label="Host" { (wrapping(&member.host)) }
                                td data-label="Partitions" data-sort=(member.partitions.len()) {
                                    (wrapping(names(&member.partitions, 0)))
                                    @if let Some(problem) = &member.problem { div.at-risk { (wrapping(problem)) } }
                                }
                                @if is_streams {
                                    td data-label="Active tasks" { (wrapping(tasks(&member.active_tasks))) }
                                    td data-label="Standby tasks" { (wrapping(tasks(&member.standby_tasks))) }
                                }
                                td data-label="Instance id" { (wrapping(member.instance_id.as_deref().unwrap_or("–"))) }
                                td data-label="Member id" { small { (wrapping(&member.id)) } }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn delete_form(group: &str, group_type: GroupType) -> Html {
    let form = html! {
        form.fields method="post" action={ (path_of(group)) "/delete" } data-command="chronik group delete {group}" {
            input type="hidden" name="group" value=(group);
            button.danger { "Delete " (group) }
        }
    };
    let consequence = match group_type {
        GroupType::Share => {
            "The group's offsets and delivery counts will be deleted. Consumers that return will start according to share.auto.offset.reset."
        }
        _ => {
            "The group's committed offsets will be deleted. Consumers that rejoin will start according to auto.offset.reset."
        }
    };
    confirm("Delete the group", consequence, form)
}

pub(super) async fn delete(
    State(console): State<SharedConsole>,
    requester: Requester,
    PathName(group): PathName,
) -> Result<Response, PageError> {
    client_of(&requester).delete_group(&group).await?;
    console.surveys.clear();
    Ok(go_to(PATH))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_causes_of_lag_are_named() {
        let causes = |state: &str, committed: [Option<i64>; 3], start| {
            let offset = |(partition, committed): (i32, Option<i64>)| GroupOffset {
                topic: "orders".to_owned(),
                partition,
                committed,
                start: Some(start),
                end: Some(1_000),
                lag: committed.map(|offset| 1_000 - offset),
                ..GroupOffset::default()
            };
            let offsets = (0..).zip(committed).map(offset).collect();
            causes(&GroupDescription { state: state.to_owned(), offsets, ..GroupDescription::default() })
                .join("\n")
        };
        assert_eq!(causes("Empty", [Some(1_000); 3], 0), "");
        let stuck = causes("Empty", [Some(1_000), Some(10), Some(990)], 50);
        for cause in ["no members", "Most of the lag is in orders-1", "40 records were deleted"] {
            assert!(stuck.contains(cause), "{stuck}");
        }
        let new = causes("PreparingRebalance", [None, None, Some(0)], 0);
        assert!(
            new.contains("rebalancing") && new.contains("never committed an offset in 2 partitions"),
            "{new}"
        );
        assert!(!new.contains("Most of") && !new.contains("deleted"), "{new}");
    }
}
