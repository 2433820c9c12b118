//! Encodes the keys and values of produced records, for all data types.

use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use chronik_http::ApiError;
use chronik_http::schemars::JsonSchema;
use chronik_records::{RecordPart, written_by};
use chronik_schema_registry::{SchemaSelector, SchemaType, SubjectSchema};
use chronik_schemas::{JsonForm, SchemaMismatch};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::client::numbered as error;
use crate::lenient::Lenient;
use crate::schemas::{
    EncodingProblem, RequestedSchema, SchemaChoice, SchemaResolver, SubjectStrategy, encode,
};

/// The valid combinations of fields.
const TYPES: &str = "AVRO, JSONSCHEMA and PROTOBUF require `schema`; schema_id, schema_version or subject is used \
     without a type";

/// A key or a value.
#[derive(Deserialize, JsonSchema)]
pub(super) struct Data {
    /// `BINARY` (Base64), `JSON` or `STRING`; with a `schema`, `AVRO`, `JSONSCHEMA` or `PROTOBUF`. Without a type, the
    /// named schema is used, or else the topic's latest schema. If there is none, the type is `BINARY`.
    r#type: Option<String>,
    /// The schema's subject.
    subject: Option<String>,
    /// The subject name strategy: `TOPIC_NAME` (default), `RECORD_NAME` or `TOPIC_RECORD_NAME`.
    subject_name_strategy: Option<String>,
    schema_id: Option<Lenient<i32>>,
    schema_version: Option<Lenient<i32>>,
    /// The schema text, which is registered if necessary.
    schema: Option<String>,
    #[serde(default, deserialize_with = "chronik_schemas::deserialize_value")]
    data: Value,
}

/// How a key or a value was encoded.
#[derive(Clone, Serialize, JsonSchema)]
pub(super) struct Encoded {
    /// The size in bytes.
    size: usize,
    r#type: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_version: Option<i32>,
}

type EncodedField = (Option<Bytes>, Encoded);

/// How the data is interpreted.
enum DataInterpretation {
    Binary,
    Json,
    Text,
    Written(RequestedSchema),
    /// The request specifies no type. This is the candidate schema.
    Unspecified(RequestedSchema),
}

impl Data {
    /// Returns the bytes to produce.
    pub(super) async fn encode(
        &self,
        part: RecordPart,
        schemas: &mut SchemaResolver<'_>,
    ) -> Result<EncodedField, ApiError> {
        match self.meaning(part)? {
            DataInterpretation::Written(requested) => {
                let schema = schemas.find(requested).await.map_err(record_error)?;
                self.by_schema(&schema).await.map_err(record_error)
            }
            DataInterpretation::Unspecified(latest) => self.guessed(latest, schemas).await,
            plain => self.plain(&plain),
        }
    }

    fn meaning(&self, part: RecordPart) -> Result<DataInterpretation, ApiError> {
        let names_schema = self.subject.is_some()
            || self.subject_name_strategy.is_some()
            || self.schema_id.is_some()
            || self.schema_version.is_some()
            || self.schema.is_some();
        let kind = self.r#type.as_deref().map(str::to_uppercase);
        let choice = match kind.as_deref() {
            Some(kind @ ("BINARY" | "JSON" | "STRING")) if names_schema => {
                return Err(error(400, 400, format!("the type {kind} does not use schemas: {TYPES}")));
            }
            Some("BINARY") => return Ok(DataInterpretation::Binary),
            Some("JSON") => return Ok(DataInterpretation::Json),
            Some("STRING") => return Ok(DataInterpretation::Text),
            Some("AVRO") => self.given(SchemaType::Avro)?,
            Some("JSONSCHEMA") => self.given(SchemaType::Json)?,
            Some("PROTOBUF") => self.given(SchemaType::Protobuf)?,
            Some(other) => {
                let known = "BINARY, STRING, JSON, AVRO, JSONSCHEMA or PROTOBUF";
                return Err(error(400, 400, format!("unsupported type {other}: use {known}")));
            }
            None => SchemaChoice::Known(self.named()?),
        };
        let requested = RequestedSchema { part, subject: self.subject()?, choice };
        Ok(if names_schema {
            DataInterpretation::Written(requested)
        } else {
            DataInterpretation::Unspecified(requested)
        })
    }

    /// Selects the schema given as text.
    fn given(&self, kind: SchemaType) -> Result<SchemaChoice, ApiError> {
        match (&self.schema, self.schema_id, self.schema_version) {
            (Some(text), None, None) => Ok(SchemaChoice::Text(kind, text.clone())),
            _ => Err(error(400, 400, TYPES)),
        }
    }

    /// Selects an existing schema.
    fn named(&self) -> Result<SchemaSelector, ApiError> {
        match (self.schema_id, self.schema_version, &self.schema) {
            (Some(Lenient(id)), None, None) => Ok(SchemaSelector::Id(id)),
            (None, Some(Lenient(version)), None) => Ok(SchemaSelector::Version(version)),
            (None, None, None) => Ok(SchemaSelector::Latest),
            _ => Err(error(400, 400, TYPES)),
        }
    }

    fn subject(&self) -> Result<SubjectStrategy, ApiError> {
        match (&self.subject, self.subject_name_strategy.as_deref()) {
            (Some(_), Some(_)) => {
                Err(error(400, 400, "subject and subject_name_strategy are mutually exclusive"))
            }
            (Some(name), None) => Ok(SubjectStrategy::Named(name.clone())),
            (None, None | Some("TOPIC_NAME")) => Ok(SubjectStrategy::OfTopic),
            (None, Some("RECORD_NAME")) => Ok(SubjectStrategy::OfRecord),
            (None, Some("TOPIC_RECORD_NAME")) => Ok(SubjectStrategy::OfTopicAndRecord),
            (None, Some(other)) => {
                let known = "TOPIC_NAME, RECORD_NAME or TOPIC_RECORD_NAME";
                Err(error(400, 400, format!("the subject_name_strategy is {other:?}: expected {known}")))
            }
        }
    }

    fn plain(&self, meaning: &DataInterpretation) -> Result<EncodedField, ApiError> {
        let name = match meaning {
            DataInterpretation::Json => "JSON",
            DataInterpretation::Text => "STRING",
            _ => "BINARY",
        };
        let bytes = match (&self.data, meaning) {
            (Value::Null, _) => None,
            (_, DataInterpretation::Json) => Some(Bytes::from(self.data.to_string())),
            (Value::String(text), DataInterpretation::Text) => Some(Bytes::from(text.clone())),
            (Value::String(text), _) => {
                let bytes = BASE64_STANDARD.decode(text);
                let problem = |problem| error(400, 400, format!("{text:?} is not valid Base64: {problem}"));
                Some(Bytes::from(bytes.map_err(problem)?))
            }
            (other, _) => {
                return Err(error(400, 400, format!("{other} is not a string, which {name} requires")));
            }
        };
        Ok(Encoded::of(bytes, name, None))
    }

    async fn by_schema(&self, schema: &Arc<SubjectSchema>) -> Result<EncodedField, EncodingProblem> {
        let name = match schema.schema.kind() {
            SchemaType::Avro => "AVRO",
            SchemaType::Json => "JSONSCHEMA",
            SchemaType::Protobuf => "PROTOBUF",
        };
        let bytes = match &self.data {
            Value::Null => None,
            // Compiling a JSON Schema and validating a value can take seconds.
            data if schema.schema.kind() == SchemaType::Json => {
                let (schema, data) = (Arc::clone(schema), data.clone());
                let encoded =
                    chronik_tasks::spawn_blocking(move || encode(&schema, JsonForm::Standard, &data)).await;
                Some(encoded.map_err(|error| EncodingProblem::Unfit(SchemaMismatch(error.to_string())))??)
            }
            _ => Some(encode(schema, JsonForm::Standard, &self.data)?),
        };
        Ok(Encoded::of(bytes, name, Some(schema)))
    }

    /// Encodes untyped data with the topic's latest schema, as Confluent's proxy does. Clients may also rely on the
    /// `BINARY` default, so that is the fallback if there is no schema, or the bytes already carry a schema id.
    async fn guessed(
        &self,
        latest: RequestedSchema,
        schemas: &mut SchemaResolver<'_>,
    ) -> Result<EncodedField, ApiError> {
        let bytes = self.data.as_str().and_then(|text| BASE64_STANDARD.decode(text).ok());
        let names_schema = bytes.as_ref().is_some_and(|bytes| written_by(bytes, None).is_some());
        if self.data.is_null() || names_schema {
            return self.plain(&DataInterpretation::Binary);
        }
        match schemas.find(latest).await {
            Ok(schema) => match self.by_schema(&schema).await {
                Err(EncodingProblem::Unfit(mismatch)) if bytes.is_some() => {
                    let remedy = r#"to write Base64-encoded bytes without the schema, set "type":"BINARY""#;
                    let subject = &schema.subject;
                    Err(error(
                        400,
                        400,
                        format!("the data does not match the schema of {subject}: {mismatch}; {remedy}"),
                    ))
                }
                written => written.map_err(record_error),
            },
            Err(problem) if problem.is_missing() => self.plain(&DataInterpretation::Binary),
            Err(problem) => Err(record_error(problem)),
        }
    }
}

/// Version 3 reports a value that does not conform to its schema as 400, like any other invalid record.
fn record_error(problem: EncodingProblem) -> ApiError {
    match problem {
        EncodingProblem::Unfit(mismatch) => error(400, 400, mismatch.to_string()),
        other => other.numbered(),
    }
}

impl Encoded {
    fn of(bytes: Option<Bytes>, kind: &str, schema: Option<&SubjectSchema>) -> EncodedField {
        let encoded = Self {
            size: bytes.as_ref().map_or(0, Bytes::len),
            r#type: kind.to_owned(),
            subject: schema.map(|schema| schema.subject.clone()),
            schema_id: schema.map(|schema| schema.id),
            schema_version: schema.map(|schema| schema.version),
        };
        (bytes, encoded)
    }
}
