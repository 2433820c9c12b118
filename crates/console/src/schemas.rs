//! Schema pages: subjects, the diffs between versions, and deletion.

mod compatibility;
mod paths;
mod rejection;

use std::time::{Duration, Instant};

use chronik_access::{Operation as Right, ResourceKind};
use chronik_http::axum::extract::State;
use chronik_http::axum::http::StatusCode;
use chronik_http::axum::response::Response;
use chronik_http::{ApiError, AuditDetail, Requester, Routes, URL_BYTES_MAX};
use chronik_schema_registry::{
    Reference, SchemaSelector, SchemaType, SoftDeleted, Subject, SubjectVersion, authorize_describe,
    truncated_name,
};
use maud::{Html, html};
use similar::{ChangeTag, TextDiff};

use self::paths::PATH;
pub(crate) use self::paths::path_of;
use self::rejection::rejected;
use crate::form::{Form, bad, go_to};
use crate::operations::{own_form, page};
use crate::page::{ConsolePage, MenuSection, PageError, confirm, may_with_topic, prose, wrapping};
use crate::path_name::{PathName, in_path};
use crate::state::{Console, SharedConsole};
use crate::values::{readable, time_of};

/// The time limit for computing a page's minimal diffs. Long schemas with nothing in common would take minutes.
pub(crate) const COMPARING: Duration = Duration::from_millis(300);

/// Bytes of schema text on a subject's page. Older versions are omitted.
const TEXT_BYTES_MAX: usize = 1 << 20;
/// The overhead charged per version, for its markup.
const VERSION_BYTES: usize = 1024;
/// The number of soft-deleted versions on a subject's page.
const DELETED_MAX: usize = 200;

pub(crate) const NEW_SCHEMA_PATH: &str = "/console/new-schema";

pub(crate) fn add(routes: Routes<SharedConsole>) -> Routes<SharedConsole> {
    routes
        .add(page(PATH, "console_schemas").for_authenticated(), list)
        .add(page("/console/schemas/{subject}", "console_schema").for_authenticated(), show)
        .add(own_form("/console/schemas/{subject}/delete", "console_delete_schema").writes_data(), delete)
        .add(
            own_form("/console/schemas/{subject}/compatibility", "console_set_compatibility").writes_data(),
            compatibility::alter,
        )
}

/// Renders a subject's name, as a link unless the URL would be too long.
fn link(subject: &str) -> Html {
    let path = (subject.len() <= URL_BYTES_MAX).then(|| path_of(subject));
    html! {
        @match path.filter(|path| path.len() <= URL_BYTES_MAX) {
            Some(path) => { a href=(path) { (wrapping(truncated_name(subject))) } }
            None => { (wrapping(truncated_name(subject))) }
        }
    }
}

pub(crate) fn type_name(kind: SchemaType) -> &'static str {
    match kind {
        SchemaType::Avro => "Avro",
        SchemaType::Json => "JSON Schema",
        SchemaType::Protobuf => "Protobuf",
    }
}

/// Renders the latest schemas of a topic's values and keys.
pub(crate) async fn of_topic(console: &Console, requester: &Requester, topic: &str) -> Html {
    let row = async |title: &str, subject: String| {
        let latest = console.registry.schema_for(requester, &subject, SchemaSelector::Latest).await;
        html! {
            dt { (title) }
            dd {
                @match latest {
                    Ok(latest) => {
                        (link(&latest.subject)) ": "
                        (type_name(latest.schema.kind())) ", version " (latest.version) ", id " (latest.id)
                    }
                    Err(rejection) if rejection.status() == 404 => {
                        "No schema. "
                        @if may_with_topic(requester, Right::Write, topic) {
                            a href={ (NEW_SCHEMA_PATH) "?subject=" (subject) } { "Register " (subject) }
                        }
                    }
                    Err(rejection) => { span.at-risk { (prose(&rejection.to_string())) } }
                }
            }
        }
    };
    let (value, key) =
        (row("Value", format!("{topic}-value")).await, row("Key", format!("{topic}-key")).await);
    html! { dl.topic-schemas { (value) (key) } }
}

async fn soft_deleted(
    console: &Console,
    requester: &Requester,
    subject: Option<&str>,
) -> Result<Vec<SoftDeleted>, ApiError> {
    console
        .registry
        .soft_deleted_for(requester, subject)
        .await
        .map_err(|rejection| unavailable(rejection.to_string()))
}

fn sees(requester: &Requester, subject: &Subject) -> bool {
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
    let deleted = soft_deleted(&console, &requester, None).await?;
    let body = html! {
        h1 { "Schemas" }
        @if may_register(&console, &requester) { p { a href=(NEW_SCHEMA_PATH) { "New schema" } } }
        @if subjects.is_empty() {
            p { "No schemas are registered yet. Serializers register them when this node is their " code { "schema.registry.url" } "." }
        } @else {
            div.bar {
                label { "Filter " input type="search" data-filter="schemas" placeholder="subject name"; }
                span.hint { (chronik_status::count(subjects.len() as u64, "subject", "subjects")) }
            }
            div.scroll {
                table.sortable #schemas {
                    thead { tr { th { "Subject" } th { "Type" } th.number { "Latest version" } th.number { "Id" } th { "Registered" } } }
                    tbody {
                        @for subject in subjects {
                            @if let Some(latest) = subject.versions.last() {
                                tr data-name=(truncated_name(&subject.name)) {
                                    th scope="row" { (link(&subject.name)) }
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
        @if !deleted.is_empty() {
            h2 { "Subjects with soft-deleted versions" }
            ul { @for SoftDeleted { subject, versions, .. } in &deleted {
                li { (link(subject)) ": " (chronik_status::count(versions.len() as u64, "version", "versions")) }
            } }
        }
    };
    Ok(ConsolePage::new(&requester, MenuSection::Schemas, "Schemas", body))
}

async fn show(
    State(console): State<SharedConsole>,
    requester: Requester,
    PathName(name): PathName,
) -> Result<ConsolePage, PageError> {
    authorize_describe(&requester, &name).map_err(|denial| {
        ApiError::new(StatusCode::FORBIDDEN, "topic_authorization_failed", denial.to_string())
    })?;
    let subject = console.registry.subject(&name).await.map_err(unavailable)?;
    let deleted = soft_deleted(&console, &requester, Some(&name)).await?.pop();
    let only_deleted = || {
        deleted.as_ref().map(|one| Subject {
            name: name.clone(),
            topic: one.topic.clone(),
            versions: Vec::new(),
        })
    };
    let subject =
        subject.filter(|subject| sees(&requester, subject)).or_else(only_deleted).ok_or_else(|| {
            ApiError::new(
                StatusCode::NOT_FOUND,
                "not_found",
                format!("subject {} does not exist", truncated_name(&name)),
            )
        })?;
    let may_alter = may_with_topic(&requester, Right::Alter, &subject.topic);
    let level = console
        .registry
        .level_for(&requester, &name)
        .await
        .map_err(|rejection| unavailable(rejection.to_string()))?;
    let has_topic = !console.node.topics(&|topic| topic == subject.topic).is_empty();
    let deadline = Instant::now() + COMPARING;
    let shown = newest_that_fit(&subject.versions);
    let newest_first = subject.versions.iter().enumerate().rev().take(shown);
    let body = html! {
        h1 { (truncated_name(&subject.name)) }
        p.actions {
            @if may_with_topic(&requester, Right::Write, &subject.topic) {
                a href={ (NEW_SCHEMA_PATH) "?subject=" (in_path(&subject.name)) } { "New version" }
            }
            @if has_topic { a href={ "/console/topics/" (subject.topic) } { "Topic " (subject.topic) } }
        }
        (compatibility::render(&name, level, may_alter))
        @if subject.versions.is_empty() { p { "All versions of this subject are soft-deleted." } }
        @else if may_alter { (deletion(&name, None, false)) }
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
                @if may_alter { (deletion(&name, Some(version.version), false)) }
            }
        }
        @if shown < subject.versions.len() {
            p.hint {
                "This page shows the latest " (shown) " of " (subject.versions.len()) " versions. All are at "
                code { "/subjects/" (in_path(&subject.name)) "/versions" } "."
            }
        }
        @if let Some(deleted) = &deleted { (deleted_versions(deleted, may_alter, subject.versions.is_empty())) }
    };
    Ok(ConsolePage::new(&requester, MenuSection::Schemas, truncated_name(&name), body))
}

fn deleted_versions(deleted: &SoftDeleted, may_delete: bool, is_whole_subject: bool) -> Html {
    let SoftDeleted { subject, versions, .. } = deleted;
    html! {
        h2 { "Soft-deleted versions" }
        p.hint { "Their ids still resolve, so consumers can decode the records that use them." }
        div.scroll {
            table {
                thead { tr { th { "Version" } th { "Id" } @if may_delete { td {} } } }
                tbody {
                    @for (version, id) in versions.iter().rev().take(DELETED_MAX) {
                        tr { th scope="row" { (version) } td { (id) } @if may_delete { td.row-end { (deletion(subject, Some(*version), true)) } } }
                    }
                }
            }
        }
        @if versions.len() > DELETED_MAX { p.hint { "The table shows the latest " (DELETED_MAX) " of " (versions.len()) "." } }
        @if may_delete && is_whole_subject { (deletion(subject, None, true)) }
    }
}

/// Renders the form that deletes a version, or the whole subject.
fn deletion(subject: &str, version: Option<i32>, is_permanent: bool) -> Html {
    let what = version.map_or("the subject".to_owned(), |version| format!("version {version}"));
    let (summary, verb, consequence) = match is_permanent {
        true => (
            format!("Delete {what} permanently"),
            "Permanently delete",
            "This cannot be undone. Records that use a deleted schema will no longer be decodable, unless another subject has \
             the same schema.",
        ),
        false => (
            format!("Delete {what}"),
            "Soft-delete",
            "Producers and compatibility checks will no longer find a soft-deleted version. Existing records will remain \
             decodable, and you can delete it permanently afterwards.",
        ),
    };
    let form = html! {
        form.fields method="post" action={ (path_of(subject)) "/delete" } {
            @if let Some(version) = version { input type="hidden" name="version" value=(version); }
            @if is_permanent {
                input type="hidden" name="permanent" value="1";
                label { "Type the subject name to confirm " input name="name" required autocomplete="off" autocapitalize="none"; }
            }
            button.danger { (verb) " " (what) }
        }
    };
    confirm(&summary, consequence, form)
}

async fn delete(
    State(console): State<SharedConsole>,
    requester: Requester,
    PathName(subject): PathName,
    form: Form,
) -> Result<Response, PageError> {
    let (version, permanent) = (form.number::<i32>("version")?, form.text("permanent").is_some());
    if permanent && form.text("name") != Some(subject.trim()) {
        let subject = truncated_name(&subject);
        return Err(bad(format!("the name entered does not match {subject:?}: nothing was deleted")).into());
    }
    let versions = match console.registry.delete_for(&requester, &subject, version, permanent).await {
        Ok(versions) => versions,
        Err(rejection) => return Ok(rejected("not_deleted", &rejection)),
    };
    let what = match (version, versions.first()) {
        (Some(_), Some(version)) => format!("version {version} of"),
        _ => "subject".to_owned(),
    };
    let remains = console.registry.subject(&subject).await.is_ok_and(|found| found.is_some())
        || soft_deleted(&console, &requester, Some(&subject)).await.is_ok_and(|found| !found.is_empty());
    let mut response = go_to(&if remains { path_of(&subject) } else { PATH.to_owned() });
    response
        .extensions_mut()
        .insert(AuditDetail::This(format!("deleted {what} {subject}, permanent={permanent}")));
    Ok(response)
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

fn references(references: &[Reference]) -> Html {
    html! {
        @if !references.is_empty() {
            p.hint {
                "References: "
                @for (at, Reference { name, subject, version }) in references.iter().enumerate() {
                    @if at > 0 { ", " }
                    (truncated_name(name)) " (" (link(subject)) ", version " (version) ")"
                }
            }
        }
    }
}

/// Renders the changed lines with some context. After the deadline, the diff may not be minimal.
pub(crate) fn difference(before: &SubjectVersion, after: &str, deadline: Instant) -> Html {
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
