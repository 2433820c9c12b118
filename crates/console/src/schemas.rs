//! Schema pages: subjects, and the diffs between versions.

use std::time::{Duration, Instant};

use chronik_access::{Operation as Right, ResourceKind};
use chronik_http::axum::extract::State;
use chronik_http::axum::http::StatusCode;
use chronik_http::{ApiError, Path, Requester, Routes};
use chronik_schema_registry::{Reference, Subject, SubjectVersion};
use maud::{Markup, html};
use similar::{ChangeTag, TextDiff};

use crate::page::{ConsolePage, MenuSection, PageError, may_with_topic, page};
use crate::values::{readable, time_of};
use crate::{Console, SharedConsole, new_schema};

pub(crate) const PATH: &str = "/console/schemas";
/// The time limit for computing a page's minimal diffs. Long schemas with nothing in common would take minutes.
pub(crate) const COMPARING: Duration = Duration::from_millis(300);

/// Bytes of schema text on a subject's page. Older versions are omitted.
const TEXT_BYTES_MAX: usize = 1 << 20;
/// The overhead charged per version, for its markup.
const VERSION_BYTES: usize = 512;

pub(crate) fn add(routes: Routes<SharedConsole>) -> Routes<SharedConsole> {
    routes
        .add(page(PATH, "console_schemas").for_authenticated(), list)
        .add(page("/console/schemas/{subject}", "console_schema").for_authenticated(), show)
}

pub(crate) fn sees(requester: &Requester, subject: &Subject) -> bool {
    requester.rights.sees(Right::Describe, ResourceKind::Topic, &subject.topic)
}

/// Returns whether `requester` may write to any topic, and so may register schemas for it.
fn may_register(console: &Console, requester: &Requester) -> bool {
    let may_write = |topic: &str| may_with_topic(requester, Right::Write, topic);
    may_write("*") || !console.node.topics(&may_write).is_empty()
}

pub(crate) fn unavailable(problem: String) -> ApiError {
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", problem)
}

async fn list(State(console): State<SharedConsole>, requester: Requester) -> Result<ConsolePage, PageError> {
    let subjects = console.registry.subjects().await.map_err(unavailable)?;
    let subjects: Vec<&Subject> = subjects.iter().filter(|subject| sees(&requester, subject)).collect();
    let body = html! {
        h1 { "Schemas" }
        @if may_register(&console, &requester) { p { a href=(new_schema::PATH) { "New schema" } } }
        @if subjects.is_empty() {
            p { "No schemas are registered yet. Serializers register them when this node is their " code { "schema.registry.url" } "." }
        } @else {
            div.bar {
                label { "Filter " input type="search" data-filter="schemas" placeholder="subject name"; }
                span.hint { (subjects.len()) " subjects" }
            }
            div.scroll {
                table #schemas {
                    thead { tr { th { "Subject" } th { "Type" } th.number { "Latest version" } th.number { "Id" } th { "Registered" } } }
                    tbody {
                        @for subject in subjects {
                            @if let Some(latest) = subject.versions.last() {
                                tr data-name=(subject.name) {
                                    th scope="row" { a href={ (PATH) "/" (crate::groups::in_path(&subject.name)) } { (subject.name) } }
                                    td { (latest.kind.name()) }
                                    td.number { (latest.version) }
                                    td.number { (latest.id) }
                                    td { (time_of(latest.time)) }
                                }
                            }
                        }
                    }
                }
            }
        }
    };
    Ok(ConsolePage::new(&requester, MenuSection::Schemas, "Schemas", body))
}

async fn show(
    State(console): State<SharedConsole>,
    requester: Requester,
    Path(name): Path<String>,
) -> Result<ConsolePage, PageError> {
    let subject = console.registry.subject(&name).await.map_err(unavailable)?;
    let subject = subject.filter(|subject| sees(&requester, subject)).ok_or_else(|| {
        ApiError::new(StatusCode::NOT_FOUND, "not_found", format!("subject {name} does not exist"))
    })?;
    let deadline = Instant::now() + COMPARING;
    let shown = newest_that_fit(&subject.versions);
    let newest_first = subject.versions.iter().enumerate().rev().take(shown);
    let body = html! {
        h1 { (subject.name) }
        @if may_with_topic(&requester, Right::Write, &subject.topic) {
            p { a href={ (new_schema::PATH) "?subject=" (crate::groups::in_path(&subject.name)) } { "New version" } }
        }
        @for (at, version) in newest_first {
            section {
                h2 { "Version " (version.version) " " small { (version.kind.name()) ", id " (version.id) ", " (time_of(version.time)) } }
                (references(&version.references))
                @match at.checked_sub(1).and_then(|before| subject.versions.get(before)) {
                    Some(before) => {
                        (difference(before, &version.text, deadline))
                        details { summary { "Full schema" } pre { (readable(version.text.as_bytes()).1) } }
                    }
                    None => { pre { (readable(version.text.as_bytes()).1) } }
                }
            }
        }
        @if shown < subject.versions.len() {
            p.hint {
                "This page shows the latest " (shown) " of " (subject.versions.len()) " versions. All are at "
                code { "/subjects/" (crate::groups::in_path(&subject.name)) "/versions" } "."
            }
        }
    };
    Ok(ConsolePage::new(&requester, MenuSection::Schemas, name, body))
}

/// Returns how many of the newest versions a page shows: at least two, if available.
fn newest_that_fit(versions: &[SubjectVersion]) -> usize {
    let mut bytes = 0;
    let fit = versions.iter().rev().take_while(|version| {
        let references = version.references.iter().map(|one| one.name.len() + one.subject.len());
        bytes += VERSION_BYTES + version.text.len() + references.sum::<usize>();
        bytes <= TEXT_BYTES_MAX
    });
    fit.count().max(2)
}

fn references(references: &[Reference]) -> Markup {
    html! {
        @if !references.is_empty() {
            p.hint {
                "References: "
                @for (at, Reference { name, subject, version }) in references.iter().enumerate() {
                    @if at > 0 { ", " }
                    (name) " (" a href={ (PATH) "/" (crate::groups::in_path(subject)) } { (subject) } ", version " (version) ")"
                }
            }
        }
    }
}

/// Renders the changed lines with some context. After the deadline, the diff may not be minimal.
pub(crate) fn difference(before: &SubjectVersion, after: &str, deadline: Instant) -> Markup {
    let (old, new) = (readable(before.text.as_bytes()).1, readable(after.as_bytes()).1);
    let difference = TextDiff::configure().deadline(deadline).diff_lines(&*old, &*new);
    let groups = difference.grouped_ops(3);
    html! {
        @if groups.is_empty() { p { "Identical to version " (before.version) "." } }
        @else {
            pre.difference {
                @for (at, group) in groups.iter().enumerate() {
                    @if at > 0 { "⋯\n" }
                    @for change in group.iter().flat_map(|operation| difference.iter_changes(operation)) {
                        @let line = change.value().trim_end_matches('\n');
                        @match change.tag() {
                            ChangeTag::Equal => { "  " (line) "\n" }
                            ChangeTag::Delete => { del { "- " (line) } "\n" }
                            ChangeTag::Insert => { ins { "+ " (line) } "\n" }
                        }
                    }
                }
            }
        }
    }
}
