//! Registers a schema, after previewing its compatibility and diff.

use std::time::Instant;

use chronik_http::axum::extract::State;
use chronik_http::axum::http::StatusCode;
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_http::{ApiError, AuditDetail, Query, Requester, Routes};
use chronik_schema_registry::{
    NewSchema, Reference, RegistryError, SchemaType, SubjectSchema, authorize_describe, truncated_name,
};
use maud::{Html, html};
use serde::Deserialize;

use crate::form::{Form, bad, go_to};
use crate::operations::{own_form, page};
use crate::page::{ConsolePage, MenuSection, PageError, prose};
use crate::schemas::{self, COMPARING, NEW_SCHEMA_PATH};
use crate::state::{Console, SharedConsole};
use crate::values::readable;

/// The maximum form size: the largest schema, URL-encoded.
const FORM_BYTES_MAX: usize = 4 << 20;

const TYPES: [SchemaType; 3] = [SchemaType::Avro, SchemaType::Json, SchemaType::Protobuf];

pub(crate) fn add(routes: Routes<SharedConsole>) -> Routes<SharedConsole> {
    routes
        .add(page(NEW_SCHEMA_PATH, "console_new_schema").for_authenticated(), begin)
        .add(
            own_form("/console/new-schema/check", "console_check_schema")
                .for_authenticated()
                .body_limit(FORM_BYTES_MAX),
            check,
        )
        .add(
            own_form(NEW_SCHEMA_PATH, "console_register_schema").writes_data().body_limit(FORM_BYTES_MAX),
            register,
        )
}

/// The subject that gets a new version.
#[derive(Deserialize)]
struct NewSchemaQuery {
    #[serde(default)]
    subject: String,
}

/// The values in the form.
#[derive(Debug, Default)]
struct SchemaDraft {
    subject: String,
    kind: SchemaType,
    text: String,
    /// One reference per line.
    references: String,
}

/// The result of checking or registering a draft.
type DraftOutcome = Result<(SubjectSchema, bool), Vec<String>>;

impl SchemaDraft {
    fn of(form: &Form) -> Self {
        // Browsers send CRLF line endings.
        let lines = |name| form.raw(name).unwrap_or_default().replace("\r\n", "\n");
        let kind = form.text("type").and_then(SchemaType::from_name).unwrap_or_default();
        let subject = form.text("subject").unwrap_or_default().to_owned();
        Self { subject, kind, text: lines("schema"), references: lines("references") }
    }

    fn schema(&self) -> Result<NewSchema, ApiError> {
        let lines = self.references.lines().map(str::trim).filter(|line| !line.is_empty());
        let references = lines.map(reference).collect::<Result<_, _>>()?;
        Ok(NewSchema { kind: self.kind, text: self.text.clone(), references })
    }
}

/// Parses `NAME=SUBJECT:VERSION`.
fn reference(line: &str) -> Result<Reference, ApiError> {
    let found = line.rsplit_once(':').and_then(|(rest, version)| {
        let (name, subject) = rest.rsplit_once('=')?;
        let version = version.trim().parse().ok().filter(|version| *version > 0)?;
        Some(Reference { name: name.trim().to_owned(), subject: subject.trim().to_owned(), version })
    });
    found.ok_or_else(|| {
        bad(format!("invalid reference {:?}: expected NAME=SUBJECT:VERSION", truncated_name(line)))
    })
}

/// Formats a rejection for display: the error, followed by its reasons.
fn words_of(refusal: &RegistryError) -> Vec<String> {
    if refusal.words().is_empty() { vec![refusal.to_string()] } else { refusal.words().to_vec() }
}

async fn begin(
    State(console): State<SharedConsole>,
    requester: Requester,
    Query(NewSchemaQuery { subject }): Query<NewSchemaQuery>,
) -> Result<ConsolePage, PageError> {
    let known = console.registry.subject(&subject).await.map_err(schemas::unavailable)?;
    let known = known.filter(|known| authorize_describe(&requester, &known.name).is_ok());
    let draft = match known.and_then(|mut subject| subject.versions.pop()) {
        None => SchemaDraft { subject, ..SchemaDraft::default() },
        Some(latest) => {
            let line = |one: &Reference| format!("{}={}:{}\n", one.name, one.subject, one.version);
            let references = latest.references.iter().map(line).collect();
            let text = readable(latest.text.as_bytes()).1.into_owned();
            SchemaDraft { subject, kind: latest.kind, text, references }
        }
    };
    Ok(ConsolePage::new(
        &requester,
        MenuSection::Schemas,
        "New schema",
        html! { h1 { "New schema" } (form_of(&draft, false)) },
    ))
}

async fn check(State(console): State<SharedConsole>, requester: Requester, form: Form) -> ConsolePage {
    let draft = SchemaDraft::of(&form);
    let outcome = match draft.schema() {
        Ok(new) => {
            let found = console.registry.would_register_for(&requester, &draft.subject, new).await;
            found.map_err(|refusal| words_of(&refusal))
        }
        Err(error) => Err(vec![error.body().message.clone()]),
    };
    render_outcome(&console, &requester, &draft, outcome).await
}

async fn register(State(console): State<SharedConsole>, requester: Requester, form: Form) -> Response {
    let draft = SchemaDraft::of(&form);
    let (status, recorded, words) = match draft.schema() {
        Ok(new) => match console.registry.register_for(&requester, &draft.subject, new).await {
            Ok((found, is_new)) => {
                let SubjectSchema { subject, version, id, .. } = &found;
                let mut response = go_to(&schemas::path_of(subject));
                response.extensions_mut().insert(match is_new {
                    true => {
                        AuditDetail::This(format!("registered schema {id} as version {version} of {subject}"))
                    }
                    false => AuditDetail::Nothing,
                });
                return response;
            }
            Err(refusal) => (refusal.status(), refusal.recorded(), words_of(&refusal)),
        },
        Err(error) => (error.status().as_u16(), AuditDetail::Nothing, vec![error.body().message.clone()]),
    };
    let mut response = render_outcome(&console, &requester, &draft, Err(words)).await.into_response();
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response.extensions_mut().insert(recorded);
    response
}

/// Renders the form with its outcome.
async fn render_outcome(
    console: &Console,
    requester: &Requester,
    draft: &SchemaDraft,
    outcome: DraftOutcome,
) -> ConsolePage {
    let latest = match &outcome {
        Ok((found, true)) => {
            let known = console.registry.subject(&found.subject).await.ok().flatten();
            known.and_then(|mut subject| subject.versions.pop())
        }
        _ => None,
    };
    let body = html! {
        h1 { "New schema" }
        @match &outcome {
            Ok((found, true)) => {
                p.good role="status" { "The schema is compatible, and would be version " (found.version) " of " (truncated_name(&found.subject)) "." }
                @if let Some(latest) = &latest {
                    (schemas::difference(latest, found.schema.canonical(), Instant::now() + COMPARING))
                }
            }
            Ok((found, false)) => { p role="status" { "The schema is already registered as version " (found.version) " of " (truncated_name(&found.subject)) "." } }
            Err(words) => { (refusal(words)) }
        }
        (form_of(draft, requester.may_write && matches!(outcome, Ok((_, true)))))
    };
    ConsolePage::new(requester, MenuSection::Schemas, "New schema", body)
}

fn refusal(words: &[String]) -> Html {
    html! {
        @if let Some((first, reasons)) = words.split_first() {
            div.error role="alert" {
                p { (prose(first)) }
                @if !reasons.is_empty() { ul { @for reason in reasons { li { (reason) } } } }
            }
        }
    }
}

fn form_of(draft: &SchemaDraft, may_register: bool) -> Html {
    html! {
        form.fields.wide method="post" action="/console/new-schema/check" {
            label { "Subject (orders-value for the values of the topic orders, orders-key for its keys) "
                input name="subject" value=(draft.subject) required autocomplete="off" autocapitalize="none"; }
            label { "Type " select name="type" {
                @for kind in TYPES { option value=(kind.name()) selected[kind == draft.kind] { (schemas::type_name(kind)) } }
            } }
            // Browsers drop the first line break of a text area.
            label { "Schema " textarea name="schema" rows="16" required spellcheck="false" { "\n" (draft.text) } }
            label { "References (NAME=SUBJECT:VERSION, one per line) "
                textarea name="references" rows="2" spellcheck="false" { "\n" (draft.references) } }
            p.actions {
                button.quiet[may_register] { "Check compatibility" }
                @if may_register { button formaction=(NEW_SCHEMA_PATH) { "Register" } }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_are_lines() {
        let found = reference("http://a/b.json = :.lab:to:3").unwrap();
        assert_eq!((&*found.name, &*found.subject, found.version), ("http://a/b.json", ":.lab:to", 3));
        for wrong in ["a", "a=b", "a=b:0", "a:1", "a=b:x"] {
            assert!(reference(wrong).is_err(), "{wrong}");
        }
    }
}
