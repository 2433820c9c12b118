//! Response bodies.

use chronik_http::schemars::{self, JsonSchema};
use serde::Serialize;

use crate::contract::{Metadata, Reference, RuleSet};
use crate::decide::RegisteredVersion;
use crate::schema::Schema;
use crate::state::SchemaVersion;

/// A schema. The fields that are present depend on the request.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct SchemaResponse {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) id: Option<i32>,
    /// The schema's GUID, which is the same in every registry.
    guid: String,
    schema_type: &'static str,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) references: Vec<Reference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<Metadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_set: Option<RuleSet>,
    pub(super) schema: String,
    /// The highest schema id in the context.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) max_id: Option<i32>,
    /// The registration time, in milliseconds since the Unix epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    ts: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<bool>,
    /// The aliases of the subject, if requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) aliases: Option<Vec<String>>,
}

impl SchemaResponse {
    fn bare(schema: &Schema) -> Self {
        Self {
            guid: schema.guid.to_string(),
            schema_type: schema.kind.name(),
            references: schema.references.to_vec(),
            metadata: schema.metadata.as_deref().cloned(),
            rule_set: schema.rules.as_deref().cloned(),
            schema: schema.text.to_string(),
            ..Self::default()
        }
    }

    /// Describes the schema alone, without a subject.
    pub(super) fn of_id(version: &SchemaVersion) -> Self {
        Self { ts: Some(version.time), deleted: Some(version.deleted), ..Self::bare(&version.schema) }
    }

    /// Describes a version of a subject.
    pub(super) fn of_version(subject: &str, version: &SchemaVersion) -> Self {
        Self {
            subject: Some(subject.to_owned()),
            version: Some(version.version),
            id: Some(version.id),
            ..Self::of_id(version)
        }
    }

    /// Describes the result of a registration, new or existing.
    pub(super) fn of_registered(registered: &RegisteredVersion) -> Self {
        let RegisteredVersion { id, version, schema } = registered;
        Self { version: Some(*version), id: Some(*id), ..Self::bare(schema) }
    }
}

/// A subject and a version.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub(super) struct SubjectVersionPair {
    pub(super) subject: String,
    pub(super) version: i32,
}

/// A schema id and its context.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub(super) struct ContextId {
    pub(super) context: String,
    pub(super) id: i32,
}

/// The result of a compatibility check.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub(super) struct CompatibilityResponse {
    pub(super) is_compatible: bool,
    /// The reasons for an incompatibility, with `verbose=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) messages: Option<Vec<String>>,
}
