//! The audit log page: who changed what, and which requests were denied. It reads `audit.topic` as the principal.

mod scan;

use chronik_access::{Operation as Right, ResourceKind};
use chronik_http::axum::extract::{RawQuery, State};
use chronik_http::{ApiError, Requester, Routes};
use chronik_rest::client_of;
use chronik_status::count;
use maud::{Html, html};

use self::scan::{AuditFields, AuditRow, AuditScan, Positions, scan};
use crate::form::{Form, bad};
use crate::operations::page;
use crate::page::{ConsolePage, MenuSection, PageError, error, prose, wrapping};
use crate::path_name::in_path;
use crate::state::{Console, SharedConsole};
use crate::values::{setting, time_from, time_of};

const PATH: &str = "/console/audit";

/// The fields of the filter form.
const FILTERS: [&str; 6] = ["resource", "type", "principal", "outcome", "text", "since"];

const RESOURCE_TYPES: [&str; 6] = ["Topic", "Group", "Cluster", "User", "TransactionalId", "DelegationToken"];
const OUTCOMES: [&str; 4] = ["done", "denied", "failed", "undecided"];

pub(crate) fn add(routes: Routes<SharedConsole>) -> Routes<SharedConsole> {
    routes.add(page(PATH, "console_audit").for_authenticated(), show)
}

async fn show(
    State(console): State<SharedConsole>,
    requester: Requester,
    RawQuery(query): RawQuery,
) -> ConsolePage {
    let query = Form::of_query(&query.unwrap_or_default());
    let content = match console.node.audit_topic() {
        None => html! {
            p { "This node writes the audit log only to its own log output, which the console cannot read." }
            p { (prose(
                "To see it here, start every node with the setting `audit.topic`, for example with `--audit-topic audit`. \
                 The topic is created if it is missing, and records changes from then on."
            )) }
        },
        Some(topic) if !requester.rights.may(Right::Read, ResourceKind::Topic, &topic) => html! {
            p { "The audit log is in the topic " code { (topic) } ", which you may not read." }
            p { (prose(&format!("Unless a Deny ACL applies, an administrator can allow it with `chronik acl allow {} read --topic {topic}`", quoted(&requester.principal.to_string())))) }
        },
        Some(topic) => html! {
            (filter_form(&query))
            @match entries(&console, &requester, &topic, &query).await {
                Ok(found) => { (results(&topic, &query, &found)) }
                Err(failure) => { (error(failure.message())) }
            }
        },
    };
    ConsolePage::new(&requester, MenuSection::Audit, "Audit log", html! { h1 { "Audit log" } (content) })
}

/// Quotes a word for the shell, if it needs that.
fn quoted(word: &str) -> String {
    let is_plain = word.chars().all(|c| c.is_ascii_alphanumeric() || "@:._-".contains(c));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

async fn entries(
    console: &Console,
    requester: &Requester,
    topic: &str,
    query: &Form,
) -> Result<AuditScan, PageError> {
    let since = query.text("since").map(time_from).transpose()?;
    let before = positions(query.text("before").unwrap_or_default())?;
    // The first entry creates the topic.
    if console.node.topics(&|name| name == topic).is_empty() {
        return Ok(AuditScan::default());
    }
    let filter = AuditFilter::of(query);
    Ok(scan(&client_of(requester), topic, since, &before, &|fields| filter.matches(fields)).await?)
}

/// Parses `PARTITION:OFFSET,…`.
fn positions(text: &str) -> Result<Positions, ApiError> {
    let position = |part: &str| {
        let (partition, offset) = part.split_once(':')?;
        Some((partition.parse().ok()?, offset.parse().ok()?))
    };
    let positions = text.split_terminator(',').map(position).collect::<Option<_>>();
    positions
        .ok_or_else(|| bad(format!("before is {text:?}: expected PARTITION:OFFSET, separated by commas")))
}

struct AuditFilter<'a> {
    resource: Option<&'a str>,
    resource_type: Option<&'a str>,
    outcome: Option<&'a str>,
    /// In lowercase.
    principal: String,
    /// In lowercase.
    text: String,
}

impl<'a> AuditFilter<'a> {
    fn of(query: &'a Form) -> Self {
        let lowercase = |name| query.text(name).unwrap_or_default().to_lowercase();
        Self {
            resource: query.text("resource"),
            resource_type: query.text("type"),
            outcome: query.text("outcome"),
            principal: lowercase("principal"),
            text: lowercase("text"),
        }
    }

    fn matches(&self, entry: &AuditFields) -> bool {
        let contains = |field: &str, text: &str| text.is_empty() || field.to_lowercase().contains(text);
        let (change, error) =
            (entry.change.as_deref().unwrap_or_default(), entry.error.as_deref().unwrap_or_default());
        let searched = [
            change,
            error,
            &entry.resource,
            &entry.api,
            &entry.operation,
            &entry.principal,
            &entry.display_name,
            &entry.host,
        ];
        self.resource_type.is_none_or(|kind| kind == entry.resource_type)
            && self.outcome.is_none_or(|outcome| outcome == entry.outcome)
            && self.resource.is_none_or(|resource| concerns(entry, resource))
            && (contains(&entry.principal, &self.principal) || contains(&entry.display_name, &self.principal))
            && searched.iter().any(|field| contains(field, &self.text))
    }
}

/// Returns whether an entry is about a resource, or with a trailing `*` about a prefix. Changes that are authorized on
/// the cluster, such as ACLs and reassignments, name their subject only in the summary.
fn concerns(entry: &AuditFields, resource: &str) -> bool {
    let is_it =
        |name: &str| resource.strip_suffix('*').map_or(name == resource, |prefix| name.starts_with(prefix));
    let summary = entry.change.as_deref().filter(|_| entry.resource_type == "Cluster").unwrap_or_default();
    let mut words =
        summary.split(|c: char| !c.is_alphanumeric() && !"._-".contains(c)).filter(|word| !word.is_empty());
    // A partition or a subject belongs to its topic.
    let is_suffix = |suffix: &str| matches!(suffix, "key" | "value") || suffix.parse::<u32>().is_ok();
    let is_part =
        |word: &str| word.rsplit_once('-').is_some_and(|(topic, suffix)| is_suffix(suffix) && is_it(topic));
    is_it(&entry.resource) || words.any(|word| is_it(word) || is_part(word))
}

fn filter_form(query: &Form) -> Html {
    let value = |name| query.text(name).unwrap_or_default();
    let choice = |name, options: &[&str]| {
        html! {
            select name=(name) {
                option value="" { "any" }
                @for option in options { option selected[*option == value(name)] { (option) } }
            }
        }
    };
    html! {
        form.bar.audit method="get" action=(PATH) {
            label { "Resource " input name="resource" value=(value("resource")) placeholder="orders or orders*"; }
            label { "Type " (choice("type", &RESOURCE_TYPES)) }
            label { "Principal " input name="principal" value=(value("principal")) placeholder="alice"; }
            label { "Outcome " (choice("outcome", &OUTCOMES)) }
            label { "Text " input name="text" value=(value("text")) placeholder="retention.ms"; }
            label { "Since " input name="since" value=(value("since")) placeholder="2026-01-31 12:00Z"; }
            button { "Filter" }
        }
    }
}

/// Returns the URL of the first page with the current filters, and with `name` set to `value`.
fn link(query: &Form, name: &str, value: &str) -> String {
    let kept = FILTERS
        .into_iter()
        .filter(|filter| *filter != name)
        .filter_map(|filter| Some((filter, query.text(filter)?)));
    let mut url = form_urlencoded::Serializer::new(String::new());
    url.extend_pairs(kept.chain([(name, value)]).filter(|(_, value)| !value.is_empty()));
    format!("{PATH}?{}", url.finish())
}

fn results(topic: &str, query: &Form, found: &AuditScan) -> Html {
    let is_continued = query.text("before").is_some();
    html! {
        p role="status" {
            (count(found.rows.len() as u64, "match", "matches")) " in "
            (count(found.examined, "entry", "entries"))
            @if let Some(oldest) = found.oldest { ", back to " (time_of(oldest)) }
            ". "
            @if found.next.is_some() { "Older entries were not searched yet." }
            @else if !found.unavailable.is_empty() {}
            @else if query.text("since").is_some() { "There are no older entries in this period." }
            @else { "The topic has no older entries." }
        }
        @for partition in &found.unavailable { p.at-risk { (topic) "-" (partition) " is unavailable, so its entries are missing." } }
        @if found.foreign > 0 { p.at-risk { (count(found.foreign, "record is not an audit entry", "records are not audit entries")) "." } }
        @if !found.rows.is_empty() {
            div.scroll {
                table.entries.stacked {
                    thead { tr { th { "Time" } th { "Principal" } th { "Request" } th { "Resource" } th { "Outcome" } th { "Change" } } }
                    tbody { @for entry in &found.rows { (row(topic, query, entry)) } }
                }
            }
        }
        @if is_continued || found.next.is_some() {
            nav.pages aria-label="Pages" {
                @if is_continued { a href=(link(query, "before", "")) { "Newest" } }
                @if let Some(next) = &found.next {
                    @let before: Vec<String> = next.iter().map(|(partition, offset)| format!("{partition}:{offset}")).collect();
                    a href=(link(query, "before", &before.join(","))) rel="next" { "Older entries" }
                }
            }
        }
    }
}

fn row(topic: &str, query: &Form, row: &AuditRow) -> Html {
    let entry = &row.fields;
    let class = match entry.outcome.as_str() {
        "done" => "good",
        "undecided" => "at-risk",
        _ => "failing",
    };
    html! {
        tr {
            th scope="row" { a href={ "/console/topics/" (in_path(topic)) "/records/" (row.partition) "/" (row.offset) } { (time_of(row.timestamp)) } }
            td data-label="Principal" {
                a href=(link(query, "principal", &entry.principal)) { (wrapping(&entry.principal)) }
                @if !entry.display_name.is_empty() { small { (wrapping(&entry.display_name)) } }
                small { (entry.host) }
            }
            td data-label="Request" { (entry.api) small { (entry.operation) ", node " (entry.node) } }
            td data-label="Resource" {
                @if !entry.resource.is_empty() { a href=(link(query, "resource", &entry.resource)) { (wrapping(&entry.resource)) } }
                small { (entry.resource_type) }
            }
            td data-label="Outcome" { span class=(class) { (entry.outcome) } @if let Some(error) = &entry.error { small { (error) } } }
            td.change data-label="Change" { (wrapping(with_units(entry.change.as_deref().unwrap_or("–")))) }
        }
    }
}

/// Adds the readable form to each duration and size in a summary: `retention.ms=259200000 (3 days)`.
fn with_units(change: &str) -> String {
    let annotate = |word: &str| {
        let pair = word.trim_end_matches([',', ';', ' ']);
        let (name, value) = pair.split_once('=')?;
        let (shown, rest) = (setting(name, value), word.strip_prefix(pair)?);
        // The same number with its unit adds nothing.
        let is_same =
            value.parse::<i64>().is_err() || shown.replace(',', "").split(' ').next() == Some(value);
        (!is_same).then(|| format!("{pair} ({shown}){rest}"))
    };
    change.split_inclusive(' ').map(|word| annotate(word).unwrap_or_else(|| word.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_and_sizes_are_readable() {
        assert_eq!(
            with_units("partitions=6, retention.ms=259200000, segment.bytes=1048588, retention.bytes=-1"),
            "partitions=6, retention.ms=259200000 (3 days), segment.bytes=1048588, retention.bytes=-1 (unlimited)"
        );
    }

    #[test]
    fn filters_select_entries() {
        let entry = |kind: &str, resource: &str, change: &str| AuditFields {
            principal: "User:Alice".to_owned(),
            display_name: "Ally".to_owned(),
            resource_type: kind.to_owned(),
            resource: resource.to_owned(),
            outcome: "done".to_owned(),
            change: Some(change.to_owned()),
            ..AuditFields::default()
        };
        let entries = [
            entry("Topic", "orders", "retention.ms=1"),
            entry("Topic", "orders-archive", "like orders"),
            entry("Cluster", "kafka-cluster", "allow User:bob Read on Topic orders"),
        ];
        let matching = |query: &str| {
            let query = Form::of_query(query);
            entries.each_ref().map(|entry| u8::from(AuditFilter::of(&query).matches(entry)))
        };
        assert_eq!(matching("principal=ally"), [1, 1, 1]);
        assert_eq!(matching("resource=&principal=alice&outcome=done"), [1, 1, 1]);
        assert_eq!(matching("resource=orders"), [1, 0, 1]);
        assert_eq!(matching("resource=orders*&type=Topic"), [1, 1, 0]);
        let on_cluster = |change| concerns(&entry("Cluster", "kafka-cluster", change), "orders");
        assert_eq!(
            ["version 1 of orders-value", "orders-3 to 1,2", "orders-eu-3"].map(on_cluster),
            [true, true, false]
        );
        assert_eq!(matching("text=RETENTION"), [1, 0, 0]);
        assert_eq!((matching("principal=bob"), matching("outcome=denied")), ([0; 3], [0; 3]));
        assert_eq!(positions("0:5,2:7"), Ok(Positions::from([(0, 5), (2, 7)])));
        assert!(positions("0:x").is_err() && quoted("User:CN=a b") == "'User:CN=a b'");
    }
}
