//! Query parameters, and the OpenAPI descriptions that operations share.

use chronik_http::Operation;
use chronik_http::axum::http::Method;
use chronik_http::schemars::JsonSchema;
use serde::Deserialize;
use serde::de::{Deserializer, Error};

use super::request::{PLAIN, TYPES};
use crate::decide::SchemaRequest;
use crate::state::DeletedFilter;

const SUBJECT: &str = "The subject: usually the topic name followed by -key or -value";
const VERSION: &str = "The version: a positive integer or `latest`";
const NO_SUBJECT: &str = "Subject (40401), version (40402) or schema (40403) not found, or already or not yet soft-deleted \
     (40404 to 40407)";
const UNPROCESSABLE: &str =
    "The schema is invalid (42201), or a limit, the mode or a reference prevents the operation";
/// The description of `format`.
pub(super) const FORMAT: &str = "`serialized`: the Protobuf descriptor in base64; `resolved`: the Avro schema with its references \
     inlined";
/// The description of `deleted`.
pub(super) const DELETED: &str = "Include soft-deleted entries";
/// The description of `deletedOnly`.
pub(super) const DELETED_ONLY: &str = "Return only soft-deleted entries";

/// The query parameters of the subject routes.
#[derive(Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct SubjectQuery {
    #[serde(deserialize_with = "flag")]
    pub(super) deleted: bool,
    #[serde(deserialize_with = "flag")]
    pub(super) deleted_only: bool,
    #[serde(deserialize_with = "flag")]
    pub(super) deleted_as_negative: bool,
    #[serde(deserialize_with = "flag")]
    pub(super) normalize: bool,
    #[serde(deserialize_with = "flag")]
    pub(super) permanent: bool,
    #[serde(deserialize_with = "flag")]
    pub(super) force: bool,
    #[serde(deserialize_with = "flag")]
    pub(super) keep_id: bool,
    #[serde(deserialize_with = "flag")]
    pub(super) verbose: bool,
    pub(super) format: String,
    pub(super) reference_format: String,
    pub(super) subject_prefix: Option<String>,
    pub(super) context_prefix: String,
    pub(super) offset: i64,
    pub(super) limit: Option<i64>,
}

impl SubjectQuery {
    /// Returns the filter for soft-deleted versions.
    pub(super) fn deleted(&self) -> DeletedFilter {
        if self.deleted_only { DeletedFilter::Only } else { DeletedFilter::shown(self.deleted) }
    }

    /// Returns the requested page.
    pub(super) fn page(&self) -> Pagination {
        Pagination { offset: self.offset, limit: self.limit }
    }
}

/// Describes an operation with a subject in its path.
pub(super) fn of_subject(operation: Operation) -> Operation {
    common(operation).path::<String>("subject", SUBJECT).refuses(404, NO_SUBJECT)
}

/// Describes an operation with a subject and a version in its path.
pub(super) fn of_version(operation: Operation) -> Operation {
    of_subject(operation).path::<String>("version", VERSION).refuses(422, "Invalid version (42202)")
}

/// Describes an operation with a schema in its body.
pub(super) fn with_schema(operation: Operation) -> Operation {
    takes::<SchemaRequest>(operation, "The schema")
        .query::<bool>("normalize", "Normalize the schema, so that equivalent schemas are treated as equal")
        .refuses(422, UNPROCESSABLE)
}

/// Describes a delete operation.
pub(super) fn deletes(path: &'static str, id: &'static str, about: &'static str) -> Operation {
    Operation::new(Method::DELETE, path, id, about)
        .writes_data()
        .query::<bool>("permanent", "Permanently delete soft-deleted versions")
        .refuses(422, UNPROCESSABLE)
}

/// Describes an operation that returns a paginated list.
pub(super) fn paged(operation: Operation) -> Operation {
    operation
        .query::<i64>("offset", "The number of results to skip")
        .query::<i64>("limit", "The maximum number of results")
}

/// The maximum body size: the largest schema that the topic accepts, plus JSON quoting.
const BODY_BYTES_MAX: usize = 4 << 20;

/// Adds the description that all operations share.
pub(super) fn common(operation: Operation) -> Operation {
    operation.for_authenticated().numbers_errors().body_limit(BODY_BYTES_MAX)
}

/// Declares an operation's response body, in each content type.
pub(super) fn with_response<T: JsonSchema>(operation: Operation, about: &'static str) -> Operation {
    TYPES.into_iter().fold(operation, |operation, media_type| operation.responds_as::<T>(media_type, about))
}

/// Declares a response of schema text, which is JSON except for Protobuf.
pub(super) fn text(operation: Operation) -> Operation {
    with_response::<serde_json::Value>(operation, "The schema text")
        .responds_as::<String>(PLAIN, "The schema text")
}

/// Declares an operation's request body, in each content type.
pub(super) fn takes<T: JsonSchema>(operation: Operation, about: &'static str) -> Operation {
    TYPES.into_iter().fold(operation, |operation, media_type| operation.body_as::<T>(media_type, about))
}

/// Deserializes `true` and `false`, and also `True` and `False`, which some clients send.
pub(super) fn flag<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    let written = String::deserialize(deserializer)?;
    match written.to_ascii_lowercase().as_str() {
        "true" => Ok(true),
        "false" => Ok(false),
        _ => Err(D::Error::custom(format!("invalid boolean {written:?}: expected true or false"))),
    }
}

/// Pagination parameters.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
pub(super) struct Pagination {
    #[serde(default)]
    pub(super) offset: i64,
    pub(super) limit: Option<i64>,
}

impl Pagination {
    /// Returns the requested page. A missing or out-of-range limit defaults to `most`.
    pub(super) fn of<T>(self, all: impl Iterator<Item = T>, most: usize) -> Vec<T> {
        let limit = self.limit.and_then(|limit| usize::try_from(limit).ok());
        let limit = limit.filter(|limit| (1..=most).contains(limit)).unwrap_or(most);
        all.skip(usize::try_from(self.offset).unwrap_or(0)).take(limit).collect()
    }
}
