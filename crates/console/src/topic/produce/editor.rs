//! Renders the record editor.

use chronik_http::ApiError;
use chronik_records::RecordPart;
use chronik_schema_registry::SchemaType;
use maud::{Html, html};

use super::draft::{DraftField, FieldFormat, RecordDraft};
use super::encoding::{EncodedDraft, EncodedPart, PartOrigin, RecordEncoder};
use crate::page;
use crate::schemas::{self, type_name};
use crate::values::{bytes, signed};

/// The number of a subject's newest versions that the editor offers.
const VERSIONS_MAX: usize = 100;

/// The schemas that a key or value can be encoded with.
#[derive(Default)]
struct SchemaChoices {
    /// The topic's subject, if it has versions.
    subject: Option<String>,
    /// The id and label of each schema, newest first.
    versions: Vec<(i32, String)>,
    is_protobuf: bool,
    /// Why the schemas are unknown.
    problem: Option<String>,
}

impl SchemaChoices {
    async fn load(encoder: &RecordEncoder<'_>, part: RecordPart, chosen: FieldFormat) -> Self {
        let latest = match encoder.latest(part).await {
            Ok(Some(latest)) => latest,
            Ok(None) => return Self::default(),
            Err(error) => return Self { problem: Some(error.body().message.clone()), ..Self::default() },
        };
        let known = encoder.registry.subject(&latest.subject).await.ok().flatten();
        let label = |kind, version| format!("{}, version {version}", type_name(kind));
        let older =
            known.iter().flat_map(|subject| &subject.versions).rev().filter(|one| one.id != latest.id);
        let older = older
            .zip(1..)
            .filter(|(one, at)| *at < VERSIONS_MAX || chosen == FieldFormat::Schema(one.id))
            .map(|(one, _)| (one.id, label(one.kind, one.version)));
        let first = (latest.id, label(latest.schema.kind(), latest.version) + " (latest)");
        let versions = [first].into_iter().chain(older).collect();
        let is_protobuf = latest.schema.kind() == SchemaType::Protobuf;
        Self { subject: Some(latest.subject), versions, is_protobuf, problem: None }
    }

    /// Replaces `Automatic` with the format that it stands for, if that is known.
    fn resolve(&self, format: FieldFormat) -> FieldFormat {
        match (format, self.versions.first()) {
            (FieldFormat::Automatic, Some((id, _))) => FieldFormat::Schema(*id),
            (FieldFormat::Automatic, None) if self.problem.is_none() => FieldFormat::Text,
            _ => format,
        }
    }

    fn label(&self, format: FieldFormat) -> String {
        match format {
            FieldFormat::Schema(id) => {
                let version = self.versions.iter().find(|(one, _)| *one == id);
                return version.map_or_else(|| format!("Schema {id}"), |(_, label)| label.clone());
            }
            FieldFormat::Automatic => "Latest schema, if any",
            FieldFormat::Text if self.subject.is_some() => "Text, without the schema",
            FieldFormat::Text => "Text",
            FieldFormat::Crlf => "Text with CRLF",
            FieldFormat::Hex => "Hexadecimal",
            FieldFormat::Escaped => "Text with %XX escapes",
            FieldFormat::Empty => "Empty, not null",
            FieldFormat::Original => "Bytes of the original",
        }
        .to_owned()
    }

    /// Renders a field's format menu: the schemas, `plain`, and the current format.
    fn menu(&self, name: &str, title: &str, current: FieldFormat, plain: &[FieldFormat]) -> Html {
        let current = self.resolve(current);
        let schemas = self.versions.iter().map(|(id, _)| FieldFormat::Schema(*id));
        let mut formats: Vec<_> = schemas.chain(plain.iter().copied()).collect();
        if !formats.contains(&current) {
            formats.insert(0, current);
        }
        html! {
            select name={ (name) "_as" } aria-label={ (title) " format" } {
                @for format in formats { option value=(format.name()) selected[format == current] { (self.label(format)) } }
            }
        }
    }
}

/// A draft, with what its form offers.
pub(super) struct RecordEditor<'a> {
    topic: &'a str,
    draft: &'a RecordDraft,
    partitions: i32,
    key: SchemaChoices,
    value: SchemaChoices,
}

impl<'a> RecordEditor<'a> {
    pub(super) async fn new(encoder: &RecordEncoder<'a>, draft: &'a RecordDraft, partitions: i32) -> Self {
        let (key, value) = tokio::join!(
            SchemaChoices::load(encoder, RecordPart::Key, draft.key.format),
            SchemaChoices::load(encoder, RecordPart::Value, draft.value.format),
        );
        Self { topic: encoder.topic, draft, partitions, key, value }
    }

    fn choices(&self, part: RecordPart) -> &SchemaChoices {
        match part {
            RecordPart::Key => &self.key,
            RecordPart::Value => &self.value,
        }
    }

    /// Renders the form. After a failed submission, `encoded` has the outcome of each field.
    pub(super) fn render(&self, encoded: Option<&EncodedDraft>, problem: Option<&str>) -> Html {
        let Self { topic, draft, .. } = self;
        let path = format!("/console/topics/{topic}/produce");
        let header_formats = [FieldFormat::Text, FieldFormat::Escaped, FieldFormat::Hex];
        let headers_error = encoded.and_then(|encoded| encoded.headers.as_ref().err());
        html! {
            form.fields.wide.editor method="post" action=(path) data-check={ (path) "/check" } {
                @if let Some(problem) = problem { (page::error(problem)) }
                @if let Some(again) = draft.again {
                    input type="hidden" name="again" value=(again);
                    p.hint {
                        "A copy of " a href={ "/console/topics/" (topic) "/records/" (again.partition) "/" (again.offset) } {
                            "partition " (again.partition) ", offset " (signed(again.offset))
                        }
                        ". Fields that you do not edit keep their exact bytes. " a href=(path) { "Start a new record" }
                    }
                }
                (self.part(RecordPart::Key, encoded))
                (self.part(RecordPart::Value, encoded))
                label.choice { input type="checkbox" name="null" value="1" checked[draft.is_null]; " Null value (a tombstone: deletes the key in a compacted topic)" }
                div.editor-field {
                    div.editor-head {
                        label for="record-headers" { "Headers" }
                        (SchemaChoices::default().menu("headers", "Headers", draft.headers.format, &header_formats))
                    }
                    (text_area("headers", &draft.headers, 2, "name=value, one per line", headers_error.is_some()))
                    (self.headers_status(headers_error))
                }
                label.editor-partition { "Partition "
                    input type="number" name="partition" min="0" max=(self.partitions - 1) value=(draft.partition) placeholder="by key";
                }
                button { "Produce to " (topic) }
            }
        }
    }

    /// Renders only the status lines.
    pub(super) fn statuses(&self, encoded: &EncodedDraft) -> Html {
        html! {
            (self.part_status(RecordPart::Key, Some(&encoded.key)))
            (self.part_status(RecordPart::Value, Some(&encoded.value)))
            (self.headers_status(encoded.headers.as_ref().err()))
        }
    }

    fn part(&self, part: RecordPart, encoded: Option<&EncodedDraft>) -> Html {
        use FieldFormat::{Crlf, Empty, Hex, Text};
        let (title, rows, placeholder, plain) = match part {
            RecordPart::Key => ("Key", 1, "null", &[Text, Crlf, Hex, Empty][..]),
            RecordPart::Value => ("Value", 8, "", &[Text, Crlf, Hex][..]),
        };
        let (name, field, choices) = (part.name(), self.draft.field(part), self.choices(part));
        let outcome = encoded.map(|encoded| encoded.part(part));
        html! {
            div.editor-field {
                div.editor-head {
                    label for={ "record-" (name) } { (title) }
                    (choices.menu(name, title, field.format, plain))
                    button.quiet type="button" hidden data-sample=(name) { "Insert a sample" span.unseen { " " (name) } }
                    @if let Some(subject) = &choices.subject { a href=(schemas::path_of(subject)) { (subject) } }
                }
                (text_area(name, field, rows, placeholder, outcome.is_some_and(Result::is_err)))
                (self.part_status(part, outcome))
            }
        }
    }

    fn part_status(&self, part: RecordPart, outcome: Option<&Result<EncodedPart, ApiError>>) -> Html {
        let (choices, format) = (self.choices(part), self.draft.field(part).format);
        let skips_schema = matches!(format, FieldFormat::Text | FieldFormat::Crlf) && !self.draft.lacks(part);
        let size = |encoded: &[u8]| bytes(encoded.len() as u64);
        let content = html! {
            @match outcome {
                Some(Err(error)) => { span.failing { (page::prose(&error.body().message)) } " " }
                Some(Ok(EncodedPart { bytes: Some(encoded), origin })) => @match origin {
                    PartOrigin::Schema(id) => { span.good { "Matches schema " (id) } ", " (size(encoded)) ". " }
                    PartOrigin::Original => { "Unchanged, " (size(encoded)) ". " }
                    PartOrigin::Form => { (size(encoded)) ". " }
                },
                Some(Ok(_)) => {}
                None => { @if let Some(problem) = &choices.problem { span.at-risk { (page::prose(problem)) } } }
            }
            @if let Some(subject) = choices.subject.as_ref().filter(|_| skips_schema) {
                span.at-risk { "Consumers that expect the schema of " (subject) " cannot read text." }
            }
            @if choices.is_protobuf && self.draft.again.is_some() && matches!(format, FieldFormat::Schema(_)) {
                "An edit drops any fields that the schema does not declare."
            }
            @if format == FieldFormat::Original { "It is too large to edit here." }
        };
        status(part.name(), content)
    }

    fn headers_status(&self, error: Option<&ApiError>) -> Html {
        let content = html! {
            @if let Some(error) = error { span.failing { (page::prose(&error.body().message)) } }
            @else if self.draft.headers.format == FieldFormat::Original { "The headers are copied, but cannot be edited here." }
        };
        status("headers", content)
    }
}

fn status(name: &str, content: Html) -> Html {
    html! { p.editor-status id={ "record-" (name) "-status" } aria-live="polite" { (content) } }
}

fn text_area(name: &str, field: &DraftField, rows: usize, placeholder: &str, is_invalid: bool) -> Html {
    html! {
        textarea id={ "record-" (name) } name=(name) rows=(field.text.lines().count().clamp(rows, 24)) placeholder=(placeholder)
            spellcheck="false" autocapitalize="none" readonly[field.format == FieldFormat::Original]
            aria-describedby={ "record-" (name) "-status" } aria-invalid=[is_invalid.then_some("true")] {
            // Browsers drop the first line break of a text area.
            "\n" (field.text)
        }
    }
}
