//! Encodes keys and values with schemas from the registry.

use std::collections::HashMap;
use std::fmt::Display;
use std::sync::Arc;

use bytes::Bytes;
use chronik_http::axum::http::StatusCode;
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_http::{ApiError, AuditDetail, Requester};
use chronik_records::RecordPart;
use chronik_schema_registry::{
    NewSchema, Registry, RegistryError, SchemaSelector, SchemaType, SubjectSchema,
};
use chronik_schemas::{InvalidSchema, JsonForm, ParsedSchema, SchemaMismatch, frame};
use serde_json::Value;

use crate::client::numbered;

/// The registry error codes that are handled separately here.
const DENIED: u32 = 40_301;
const INVALID: u32 = 42_201;

const NAMELESS: &str = "the subject is derived from the schema name, but the schema is unnamed or not given: specify the \
     subject";

/// The subject name strategy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum SubjectStrategy {
    /// `TOPIC-key` or `TOPIC-value`.
    #[default]
    OfTopic,
    /// The schema's record name.
    OfRecord,
    /// `TOPIC-NAME`, with the schema's record name.
    OfTopicAndRecord,
    /// An explicit subject.
    Named(String),
}

/// Selects a schema within the subject.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum SchemaChoice {
    /// An existing schema.
    Known(SchemaSelector),
    /// This schema text, which is registered if necessary.
    Text(SchemaType, String),
}

/// The requested schema for keys or values.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct RequestedSchema {
    pub(crate) part: RecordPart,
    pub(crate) subject: SubjectStrategy,
    pub(crate) choice: SchemaChoice,
}

/// Why a schema cannot be resolved, or a value cannot be encoded with it.
#[derive(Clone, Debug)]
pub(crate) enum EncodingProblem {
    /// The registry rejected the request.
    Refused(RegistryError),
    /// The schema text is invalid.
    Invalid(InvalidSchema),
    /// The subject is derived from the schema name, but the schema is unnamed or not resolved yet.
    Nameless,
    /// The value does not conform to the schema.
    Unfit(SchemaMismatch),
}

/// Resolves the schemas of one request, each at most once.
pub(crate) struct SchemaResolver<'a> {
    registry: &'a Arc<Registry>,
    requester: &'a Requester,
    topic: &'a str,
    found: HashMap<RequestedSchema, Result<Arc<SubjectSchema>, EncodingProblem>>,
    /// Short descriptions of the schemas that were registered.
    registered: Vec<String>,
}

impl<'a> SchemaResolver<'a> {
    pub(crate) fn new(registry: &'a Arc<Registry>, requester: &'a Requester, topic: &'a str) -> Self {
        Self { registry, requester, topic, found: HashMap::new(), registered: Vec::new() }
    }

    /// Resolves a schema, and registers it if necessary.
    pub(crate) async fn find(
        &mut self,
        requested: RequestedSchema,
    ) -> Result<Arc<SubjectSchema>, EncodingProblem> {
        if let Some(found) = self.found.get(&requested) {
            return found.clone();
        }
        let found = self.look(&requested).await.map(Arc::new);
        self.found.insert(requested, found.clone());
        found
    }

    async fn look(&mut self, requested: &RequestedSchema) -> Result<SubjectSchema, EncodingProblem> {
        let (registry, requester) = (self.registry, self.requester);
        let subject = self.subject(requested).await?;
        match &requested.choice {
            SchemaChoice::Known(which) => Ok(registry.schema_for(requester, &subject, *which).await?),
            SchemaChoice::Text(kind, text) => {
                let new = NewSchema { kind: *kind, text: text.clone(), references: Vec::new() };
                let (found, is_new) = registry.register_for(requester, &subject, new).await?;
                if is_new {
                    let SubjectSchema { subject, version, id, .. } = &found;
                    self.registered.push(format!("registered schema {id} as version {version} of {subject}"));
                }
                Ok(found)
            }
        }
    }

    async fn subject(&self, requested: &RequestedSchema) -> Result<String, EncodingProblem> {
        let of_topic = || format!("{}-{}", self.topic, requested.part.name());
        let before = match &requested.subject {
            SubjectStrategy::OfTopic => return Ok(of_topic()),
            SubjectStrategy::Named(name) => return Ok(name.clone()),
            SubjectStrategy::OfRecord => String::new(),
            SubjectStrategy::OfTopicAndRecord => format!("{}-", self.topic),
        };
        let name = match &requested.choice {
            SchemaChoice::Known(SchemaSelector::Id(id)) => {
                self.registry.schema_of_id_for(self.requester, &of_topic(), *id).await?.name()
            }
            SchemaChoice::Known(_) => None,
            SchemaChoice::Text(kind, text) => {
                ParsedSchema::parse(*kind, text, &[]).map_err(EncodingProblem::Invalid)?.name()
            }
        };
        name.map(|name| before + &name).ok_or(EncodingProblem::Nameless)
    }

    /// Describes the schemas that were registered, if any.
    pub(crate) fn into_audit_detail(self) -> Option<AuditDetail> {
        (!self.registered.is_empty()).then(|| AuditDetail::SideEffect(self.registered.join(", ")))
    }

    /// Attaches the registered schemas to the response, so that they are audited even if producing failed.
    pub(crate) fn respond(self, response: impl IntoResponse) -> Response {
        let mut response = response.into_response();
        if let Some(registered) = self.into_audit_detail() {
            response.extensions_mut().insert(registered);
        }
        response
    }
}

/// Encodes a key or a value, prefixed with its schema id.
pub(crate) fn encode(
    schema: &SubjectSchema,
    form: JsonForm,
    value: &Value,
) -> Result<Bytes, EncodingProblem> {
    let bytes = schema.schema.encode_as(form, value).map_err(EncodingProblem::Unfit)?;
    Ok(Bytes::from(frame(schema.id, &bytes)))
}

/// Encodes records on the blocking pool, because compiling a schema and validating values can take seconds.
pub(crate) async fn encode_blocking<T: Send + 'static>(
    encode: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    chronik_tasks::spawn_blocking(encode).await.unwrap_or_else(|error| {
        Err(ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "failed", format!("failed to encode: {error}")))
    })
}

impl From<RegistryError> for EncodingProblem {
    fn from(refusal: RegistryError) -> Self {
        Self::Refused(refusal)
    }
}

impl EncodingProblem {
    /// Returns whether the schema or subject does not exist.
    pub(crate) fn is_missing(&self) -> bool {
        matches!(self, Self::Refused(refusal) if refusal.status() == 404)
    }

    /// Converts to the error format of Confluent's REST Proxy.
    pub(crate) fn numbered(&self) -> ApiError {
        match self {
            Self::Refused(refusal) => match refusal.code() {
                DENIED => numbered(403, DENIED, refusal.to_string()),
                INVALID => numbered(422, 42_205, refusal.to_string()),
                _ if refusal.status() >= 500 => numbered(500, 50_003, refusal.to_string()),
                _ => numbered(422, 42_207, format!("Error serializing message. {refusal}")),
            },
            Self::Invalid(invalid) => numbered(422, 42_205, format!("Invalid schema: {invalid}")),
            Self::Nameless => numbered(400, 400, NAMELESS),
            Self::Unfit(misfit) => {
                numbered(422, 42_203, format!("Conversion of JSON to Object failed: {misfit}"))
            }
        }
    }

    /// Converts to the native error format, with the error's location in the request.
    pub(crate) fn in_words(&self, place: &str) -> ApiError {
        let error =
            |status, code, problem: &dyn Display| ApiError::new(status, code, format!("{place}: {problem}"));
        match self {
            Self::Refused(refusal) if refusal.code() == DENIED => {
                error(StatusCode::FORBIDDEN, "topic_authorization_failed", refusal)
            }
            Self::Refused(refusal) if refusal.status() >= 500 => {
                error(StatusCode::SERVICE_UNAVAILABLE, "unavailable", refusal).hint("retry the request")
            }
            Self::Refused(refusal) => error(StatusCode::BAD_REQUEST, "no_schema", refusal)
                .hint("GET /subjects lists the registered subjects"),
            Self::Invalid(invalid) => error(StatusCode::BAD_REQUEST, "no_schema", invalid),
            Self::Nameless => error(StatusCode::BAD_REQUEST, "no_schema", &NAMELESS),
            Self::Unfit(misfit) => error(StatusCode::BAD_REQUEST, "bad_record", misfit),
        }
    }
}
