//! Encodes keys and values with schemas.

use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail};
use chronik_base::text;
use chronik_client::{HttpUrl, SchemaReference, SchemaRegistry};
use chronik_records::RecordPart;
use chronik_schemas::{FieldForms, ParsedSchema, SchemaType, frame, parse_value};
use clap::{Args, ValueEnum};

use super::{parse, registry, registry_error, registry_url};
use crate::arg_parsers;
use crate::connect::ConnectArgs;

/// Flags that select the key and value schemas.
#[derive(Args)]
pub struct SchemaArgs {
    /// Read each value as JSON and encode it with the schema that has this id
    #[arg(long, value_name = "N", value_parser = arg_parsers::positive::<i32>)]
    value_schema_id: Option<i32>,
    /// Encode values with the latest schema of this subject
    #[arg(long, value_name = "SUBJECT", conflicts_with = "value_schema_id")]
    value_schema_subject: Option<String>,
    /// Encode values with the schema in this file, which is registered under TOPIC-value or --value-schema-subject
    #[arg(long, value_name = "FILE", conflicts_with = "value_schema_id")]
    value_schema_file: Option<PathBuf>,
    /// The type of the value schema file [default: by extension: .avsc, .proto or .json (JSON Schema)]
    #[arg(long, value_name = "TYPE", requires = "value_schema_file", conflicts_with = "value_schema_id")]
    value_schema_type: Option<SchemaTypeArg>,
    /// A registered schema that the file references, by its name in the file: an import, a type name or a URL. Defaults
    /// to the latest version of the subject with that name
    #[arg(long, value_name = "NAME[=SUBJECT][:VERSION]", value_parser = reference, requires = "value_schema_file")]
    #[arg(conflicts_with = "value_schema_id")]
    value_schema_reference: Vec<SchemaReference>,
    /// Read each key as JSON and encode it with the schema that has this id
    #[arg(long, value_name = "N", value_parser = arg_parsers::positive::<i32>)]
    key_schema_id: Option<i32>,
    /// Encode keys with the latest schema of this subject
    #[arg(long, value_name = "SUBJECT", conflicts_with = "key_schema_id")]
    key_schema_subject: Option<String>,
    /// Encode keys with the schema in this file, which is registered under TOPIC-key or --key-schema-subject
    #[arg(long, value_name = "FILE", conflicts_with = "key_schema_id")]
    key_schema_file: Option<PathBuf>,
    /// The type of the key schema file
    #[arg(long, value_name = "TYPE", requires = "key_schema_file", conflicts_with = "key_schema_id")]
    key_schema_type: Option<SchemaTypeArg>,
    /// A registered schema that the key schema file references
    #[arg(long, value_name = "NAME[=SUBJECT][:VERSION]", value_parser = reference, requires = "key_schema_file")]
    #[arg(conflicts_with = "key_schema_id")]
    key_schema_reference: Vec<SchemaReference>,
    /// Schema registry URL, if not the cluster's built-in registry
    #[arg(long, value_name = "URL[,...]", value_delimiter = ',', value_parser = registry_url)]
    schema_registry: Vec<HttpUrl>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum SchemaTypeArg {
    Avro,
    Json,
    Protobuf,
}

/// The schema flags for either the key or the value.
struct SchemaSelection<'a> {
    part: RecordPart,
    id: Option<i32>,
    subject: Option<&'a str>,
    file: Option<&'a Path>,
    kind: Option<SchemaTypeArg>,
    references: &'a [SchemaReference],
}

/// Encodes the keys and values that have a schema.
pub struct SchemaWriter {
    key: Option<PartWriter>,
    value: Option<PartWriter>,
}

/// Encodes JSON with one schema.
struct PartWriter {
    part: RecordPart,
    schema_id: i32,
    schema: ParsedSchema,
}

impl SchemaArgs {
    /// Returns whether a flag selects a schema for keys.
    pub fn has_key_schema(&self) -> bool {
        self.key_schema_id.is_some() || self.key_schema_subject.is_some() || self.key_schema_file.is_some()
    }

    /// Creates the encoder for a topic's records.
    pub async fn writer(&self, cluster: &ConnectArgs, topic: &str) -> anyhow::Result<SchemaWriter> {
        let key = SchemaSelection {
            part: RecordPart::Key,
            id: self.key_schema_id,
            subject: self.key_schema_subject.as_deref(),
            file: self.key_schema_file.as_deref(),
            kind: self.key_schema_type,
            references: &self.key_schema_reference,
        };
        let value = SchemaSelection {
            part: RecordPart::Value,
            id: self.value_schema_id,
            subject: self.value_schema_subject.as_deref(),
            file: self.value_schema_file.as_deref(),
            kind: self.value_schema_type,
            references: &self.value_schema_reference,
        };
        if !key.is_any() && !value.is_any() {
            anyhow::ensure!(
                self.schema_registry.is_empty(),
                "--schema-registry is set, but no schema is selected: add --value-schema-id, \
                 --value-schema-subject or --value-schema-file"
            );
            return Ok(SchemaWriter { key: None, value: None });
        }
        let registry = registry(cluster, &self.schema_registry)?;
        Ok(SchemaWriter {
            key: key.writer(&registry, topic).await?,
            value: value.writer(&registry, topic).await?,
        })
    }
}

impl SchemaSelection<'_> {
    fn is_any(&self) -> bool {
        self.id.is_some() || self.subject.is_some() || self.file.is_some()
    }

    /// Creates the encoder for the key or value. Returns `None` if it is sent unchanged.
    async fn writer(&self, registry: &SchemaRegistry, topic: &str) -> anyhow::Result<Option<PartWriter>> {
        let part = self.part.name();
        let of_topic = format!("{topic}-{part}");
        let found = if let Some(path) = self.file {
            let kind = file_type(path, self.kind, &format!("--{part}-schema-type"))?.name();
            let text = std::fs::read(path).map_err(anyhow::Error::from);
            let text = text
                .and_then(|bytes| Ok(text::text(bytes)?))
                .with_context(|| format!("failed to read {}", path.display()))?;
            let subject = self.subject.unwrap_or(&of_topic);
            let registered = registry.register(subject, kind, &text, self.references).await;
            registered
                .map_err(registry_error)
                .with_context(|| format!("failed to register {}", path.display()))?
        } else if let Some(id) = self.id {
            let found = registry.by_id(id, &of_topic).await.map_err(registry_error)?;
            found.with_context(|| format!("the registry has no schema {id} (--{part}-schema-id)"))?
        } else if let Some(subject) = self.subject {
            let found = registry.latest(subject).await.map_err(registry_error)?;
            found.with_context(|| {
                format!(
                    "the registry has no subject {subject} (--{part}-schema-subject): the topic's \
                     default subject is {of_topic}"
                )
            })?
        } else {
            return Ok(None);
        };
        Ok(Some(PartWriter { part: self.part, schema_id: found.id, schema: parse(&found)? }))
    }
}

/// Returns the type of a schema file: the one given with `flag`, otherwise that of its extension.
pub fn file_type(path: &Path, given: Option<SchemaTypeArg>, flag: &str) -> anyhow::Result<SchemaType> {
    let extension = path.extension().unwrap_or_default().to_string_lossy().to_lowercase();
    match (given, extension.as_str()) {
        (Some(SchemaTypeArg::Avro), _) | (None, "avsc") => Ok(SchemaType::Avro),
        (Some(SchemaTypeArg::Json), _) | (None, "json") => Ok(SchemaType::Json),
        (Some(SchemaTypeArg::Protobuf), _) | (None, "proto") => Ok(SchemaType::Protobuf),
        _ => bail!(
            "cannot infer the schema type from the name of {}: add {flag} avro, json or protobuf",
            path.display()
        ),
    }
}

impl SchemaWriter {
    /// Whether this part is read as JSON and encoded.
    pub fn has_schema(&self, part: RecordPart) -> bool {
        self.of(part).is_some()
    }

    /// Returns the fields of the value's schema, if there is one.
    pub fn value_fields(&self) -> Option<FieldForms> {
        self.value.as_ref().map(|writer| writer.schema.field_forms())
    }

    /// Returns the JSON for a key without a type: a string, unless the key's schema rejects that.
    pub fn key_from_text(&self, text: Vec<u8>) -> Vec<u8> {
        let Some(writer) = &self.key else { return text };
        let string = serde_json::Value::from(String::from_utf8_lossy(&text)).to_string().into_bytes();
        if writer.write(&string).is_ok() { string } else { text }
    }

    /// Encodes a key or value from JSON, if it has a schema. Null stays null.
    ///
    /// # Errors
    /// What is invalid, and where.
    pub fn write(&self, part: RecordPart, bytes: Option<Vec<u8>>) -> anyhow::Result<Option<Vec<u8>>> {
        match (self.of(part), bytes) {
            (Some(writer), Some(json)) => writer.write(&json).map(Some),
            (_, bytes) => Ok(bytes),
        }
    }

    fn of(&self, part: RecordPart) -> Option<&PartWriter> {
        match part {
            RecordPart::Key => self.key.as_ref(),
            RecordPart::Value => self.value.as_ref(),
        }
    }
}

impl PartWriter {
    fn write(&self, json: &[u8]) -> anyhow::Result<Vec<u8>> {
        let part = self.part.name();
        let value = parse_value(json).map_err(|error| {
            // The parser's lines are those of the value, not of the input.
            let line = if error.line > 1 { format!(" of its line {}", error.line) } else { String::new() };
            anyhow!("the {part} is not valid JSON: {}, at byte {}{line}", error.problem, error.column)
        })?;
        let payload = self.schema.encode(&value);
        let payload = payload
            .map_err(|misfit| anyhow!("the {part} does not match schema {}: {misfit}", self.schema_id))?;
        Ok(frame(self.schema_id, &payload))
    }
}

/// Parses `NAME[=SUBJECT][:VERSION]`.
pub fn reference(text: &str) -> Result<SchemaReference, String> {
    let version =
        text.rsplit_once(':').and_then(|(rest, version)| Some((rest, version.parse::<i32>().ok()?)));
    let (rest, version) = version.map_or((text, None), |(rest, version)| (rest, Some(version)));
    let (name, subject) = rest.rsplit_once('=').unwrap_or((rest, rest));
    if name.is_empty() || subject.is_empty() || version.is_some_and(|version| version < 1) {
        return Err(
            "expected NAME, NAME=SUBJECT or NAME=SUBJECT:VERSION, for example geo/to.proto".to_owned()
        );
    }
    Ok(SchemaReference { name: name.to_owned(), subject: subject.to_owned(), version })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_are_read() {
        for (typed, name, subject, version) in [
            ("geo/to.proto", "geo/to.proto", "geo/to.proto", None),
            ("geo/to.proto:2", "geo/to.proto", "geo/to.proto", Some(2)),
            ("shop.To=to-value", "shop.To", "to-value", None),
            ("http://a/to.json=to:3", "http://a/to.json", "to", Some(3)),
            ("a=:.lab:to", "a", ":.lab:to", None),
        ] {
            let meant = SchemaReference { name: name.to_owned(), subject: subject.to_owned(), version };
            assert_eq!(reference(typed), Ok(meant), "{typed}");
        }
        for wrong in ["", "=a", "a=", "a:0", ":1"] {
            assert!(reference(wrong).is_err(), "{wrong}");
        }
    }
}
