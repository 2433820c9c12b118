//! The record editor: produces a new record, or a copy of an existing one.
//!
//! JSON is encoded with the topic's schema, unless the user chooses another format.

mod draft;
mod editor;
mod encoding;

use std::time::Duration;

use chronik_access::{Operation as Right, ResourceKind};
use chronik_client::partition_for_key;
use chronik_http::axum::extract::{RawQuery, State};
use chronik_http::axum::http::StatusCode;
use chronik_http::axum::response::{Html as HtmlResponse, IntoResponse, Response};
use chronik_http::{ApiError, Path, Requester, Routes};
use chronik_records::{BatchBuilder, BatchOptions, RecordPart};
use chronik_rest::{authorize_topic, client_of, refusal};
use maud::{Html, html};

use self::draft::{FORM_BYTES_MAX, FieldFormat, RawRecord, RecordAddress, RecordDraft};
use self::editor::RecordEditor;
use self::encoding::{CopiedRecord, EncodedDraft, RecordEncoder};
use super::navigation::tabs;
use crate::failure::inline_message;
use crate::form::{Form, bad, go_to};
use crate::operations::{own_form, page, page_form};
use crate::page::{self, ConsolePage, MenuSection, PageError};
use crate::state::SharedConsole;
use crate::values::{now_ms, signed};

/// The produce timeout.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn add(routes: Routes<SharedConsole>) -> Routes<SharedConsole> {
    const PATH: &str = "/console/topics/{topic}/produce";
    let check_route = own_form("/console/topics/{topic}/produce/check", "console_check_record");
    let records_route = page_form("/console/topics/{topic}/records", "console_write_record");
    routes
        .add(page(PATH, "console_record_editor").for_authenticated(), show)
        .add(page_form(PATH, "console_produce").body_limit(FORM_BYTES_MAX), submit)
        .add(check_route.for_authenticated().body_limit(FORM_BYTES_MAX), check)
        .add(records_route.body_limit(FORM_BYTES_MAX), submit_to_records)
}

/// Shows the editor with a sample, with the record `again`, or with the record that was just `sent`.
async fn show(
    State(console): State<SharedConsole>,
    requester: Requester,
    Path(topic): Path<String>,
    RawQuery(query): RawQuery,
) -> Result<ConsolePage, PageError> {
    let encoder = RecordEncoder { registry: &console.registry, requester: &requester, topic: &topic };
    let partitions = partition_count(&encoder).await?;
    if !page::may_with_topic(&requester, Right::Write, &topic) {
        let reason = match requester.may_write {
            true => format!("You are not authorized to produce to {topic}: that needs Write on the topic."),
            false => "This listener is read-only (`http.writes`), so it cannot produce records.".to_owned(),
        };
        return Ok(page_of(&encoder, html! { p { (page::prose(&reason)) } }));
    }
    let query = Form::of_query(&query.unwrap_or_default());
    let mut draft = RecordDraft::of_form(&query)?;
    let sent: Option<RecordAddress> = query.text("sent").map(str::parse).transpose()?;
    let may_read = requester.rights.sees(Right::Read, ResourceKind::Topic, &topic);
    let copied = match (draft.again, sent) {
        (Some(again), _) => Some(encoder.copy(again).await?.ok_or_else(|| missing(&topic, again))?),
        // The record was produced, even if it cannot be read back.
        (None, Some(sent)) if may_read => encoder.copy(sent).await.ok().flatten(),
        _ => None,
    };
    match copied {
        Some(copied) => draft = copy_of(copied, partitions),
        None => add_samples(&encoder, &mut draft).await,
    }
    let editor = RecordEditor::new(&encoder, &draft, partitions).await;
    let body = html! {
        @if let Some(RecordAddress { partition, offset }) = sent {
            p.produced role="status" {
                "Produced to partition " (partition) " at offset " (signed(offset)) ". "
                @if may_read { a href={ "/console/topics/" (topic) "/records/" (partition) "/" (offset) } { "Open the record" } }
            }
        }
        (editor.render(None, None))
    };
    Ok(page_of(&encoder, body))
}

fn page_of(encoder: &RecordEncoder<'_>, body: Html) -> ConsolePage {
    let body = html! { (tabs(encoder.requester, encoder.topic, "/produce")) (body) };
    ConsolePage::new(encoder.requester, MenuSection::Topics, format!("Produce to {}", encoder.topic), body)
}

fn missing(topic: &str, address: RecordAddress) -> ApiError {
    let message = format!("{topic} has no record {address}: retention or compaction may have deleted it");
    ApiError::new(StatusCode::NOT_FOUND, "not_found", message)
}

/// Returns the draft of a copy. It goes to the original's partition; where the key chose that, an edited key chooses too.
fn copy_of(copied: CopiedRecord, partitions: i32) -> RecordDraft {
    let by_key = default_partition(&copied.record, partitions);
    let own = copied.draft.again.map(|again| again.partition).filter(|own| by_key != *own);
    RecordDraft { partition: own.map(|own| own.to_string()).unwrap_or_default(), ..copied.draft }
}

fn default_partition(record: &RawRecord, partitions: i32) -> i32 {
    record.key.as_ref().map_or(0, |key| partition_for_key(key, partitions))
}

async fn add_samples(encoder: &RecordEncoder<'_>, draft: &mut RecordDraft) {
    for part in [RecordPart::Key, RecordPart::Value] {
        let field = draft.field_mut(part);
        field.text = encoder.sample(part, field.format).await.unwrap_or_default();
        if !field.fits_a_form() {
            field.text.clear();
        }
    }
}

async fn partition_count(encoder: &RecordEncoder<'_>) -> Result<i32, ApiError> {
    let known = client_of(encoder.requester).topic(encoder.topic, false).await.map_err(refusal)?;
    Ok(i32::try_from(known.partitions.len()).unwrap_or(i32::MAX))
}

/// Encodes a submitted draft. If it needs a copied record that is gone, the draft stops referring to that.
async fn encode(encoder: &RecordEncoder<'_>, draft: &mut RecordDraft) -> Result<EncodedDraft, ApiError> {
    let needs_original = [&draft.key, &draft.value, &draft.headers]
        .iter()
        .any(|field| matches!(field.format, FieldFormat::Schema(_) | FieldFormat::Original));
    let Some(again) = draft.again.filter(|_| needs_original) else {
        return Ok(encoder.encode(draft, None).await);
    };
    let Some(copied) = encoder.copy(again).await? else {
        draft.again = None;
        return Err(bad(format!(
            "record {again} no longer exists, so its bytes cannot be copied: submit again to encode the form as it is"
        )));
    };
    Ok(encoder.encode(draft, Some(&copied)).await)
}

/// Responds with the status lines of a draft, which the script shows while the user types.
async fn check(
    State(console): State<SharedConsole>,
    requester: Requester,
    Path(topic): Path<String>,
    form: Form,
) -> Result<HtmlResponse<String>, PageError> {
    authorize_topic(&requester, Right::Write, &topic)?;
    let encoder = RecordEncoder { registry: &console.registry, requester: &requester, topic: &topic };
    let mut draft = RecordDraft::of_form(&form)?;
    let encoded = encode(&encoder, &mut draft).await?;
    Ok(HtmlResponse(RecordEditor::new(&encoder, &draft, 0).await.statuses(&encoded).into_string()))
}

async fn submit(
    State(console): State<SharedConsole>,
    requester: Requester,
    Path(topic): Path<String>,
    form: Form,
) -> Result<Response, PageError> {
    let encoder = RecordEncoder { registry: &console.registry, requester: &requester, topic: &topic };
    produce_form(&encoder, &form, |sent| format!("/console/topics/{topic}/produce?sent={sent}")).await
}

/// Like [`submit`], but continues to the topic's records.
async fn submit_to_records(
    State(console): State<SharedConsole>,
    requester: Requester,
    Path(topic): Path<String>,
    form: Form,
) -> Result<Response, PageError> {
    let encoder = RecordEncoder { registry: &console.registry, requester: &requester, topic: &topic };
    produce_form(&encoder, &form, |_| format!("/console/topics/{topic}/records")).await
}

/// Produces the record in a form and redirects to `next`, or shows the editor with each error at its field.
async fn produce_form(
    encoder: &RecordEncoder<'_>,
    form: &Form,
    next: impl FnOnce(RecordAddress) -> String,
) -> Result<Response, PageError> {
    authorize_topic(encoder.requester, Right::Write, encoder.topic)?;
    let partitions = partition_count(encoder).await?;
    let mut draft = RecordDraft::of_form(form)?;
    let encoded = encode(encoder, &mut draft).await;
    let (status, problem) = match encoded.as_ref().map(EncodedDraft::record) {
        Err(error) => (error.status(), inline_message(error)),
        Ok(Err(error)) => (error.status(), "Nothing was produced: correct the marked field.".to_owned()),
        Ok(Ok(record)) => match produce(encoder, form, &record, partitions).await {
            Ok(sent) => return Ok(go_to(&next(sent))),
            Err(error) => (error.status(), inline_message(&error)),
        },
    };
    let editor = RecordEditor::new(encoder, &draft, partitions).await;
    Ok((status, page_of(encoder, editor.render(encoded.as_ref().ok(), Some(&problem)))).into_response())
}

async fn produce(
    encoder: &RecordEncoder<'_>,
    form: &Form,
    record: &RawRecord,
    partitions: i32,
) -> Result<RecordAddress, ApiError> {
    let topic = encoder.topic;
    let partition = form.number("partition")?.unwrap_or_else(|| default_partition(record, partitions));
    if !(0..partitions).contains(&partition) {
        return Err(bad(format!("{topic} has no partition {partition}: choose 0 to {}", partitions - 1)));
    }
    let headers: Vec<_> = record.headers.iter().map(|(name, value)| (&name[..], value.as_deref())).collect();
    let mut batch = BatchBuilder::new(BatchOptions::default());
    let appended = batch.append(now_ms(), record.key.as_deref(), record.value.as_deref(), &headers);
    appended.map_err(|problem| bad(problem.to_string()))?;
    let batch = batch.finish().map_err(|problem| bad(problem.to_string()))?;
    let ack = client_of(encoder.requester).produce(topic, partition, batch, -1, TIMEOUT).await;
    Ok(RecordAddress { partition, offset: ack.map_err(refusal)?.base_offset.unwrap_or_default() })
}
