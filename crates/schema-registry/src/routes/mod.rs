//! The HTTP API of Confluent's registry: its paths, parameters, bodies, error codes and content types.

mod associations;
mod compatibility;
mod contexts;
mod options;
mod response;
mod schemas;
mod settings;
mod subjects;
mod versions;

use std::sync::Arc;

use chronik_http::axum::extract::FromRequestParts;
use chronik_http::axum::http::request::Parts;
use chronik_http::axum::http::{StatusCode, header};
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_http::schemars::JsonSchema;
use chronik_http::{ApiError, AuditDetail, Operation, Path, Requester, Routes};
use chronik_schemas::SchemaType;
use serde::de::{Deserializer, Error};
use serde::{Deserialize, Serialize};

use crate::authorization::SubjectAuthorizer;
use crate::error::RegistryError;
use crate::names;
use crate::registry::Registry;
use crate::state::RegistryState;

/// The content types, in order of preference. All carry the same JSON.
const TYPES: [&str; 3] =
    ["application/vnd.schemaregistry.v1+json", "application/vnd.schemaregistry+json", "application/json"];
/// The content type of schemas that are not JSON.
const PLAIN: &str = "text/plain";
/// The maximum body size: the largest schema that the topic accepts, plus JSON quoting.
const BODY_BYTES_MAX: usize = 4 << 20;

/// Returns all routes. Each is also served under `/registry`, and most under `/contexts/CONTEXT`. Confluent's registry
/// accepts a trailing slash on any path, and its Java client sends one.
pub fn routes(registry: Arc<Registry>) -> Vec<Routes> {
    let about = "Confluent-compatible schema registry; also served under /registry and /contexts/{context}";
    let routes = Routes::new("schemas", about);
    let routes = versions::add(subjects::add(schemas::add(routes)));
    let routes = associations::add(settings::add(compatibility::add(routes)));
    let contexts = Routes::new("schema contexts", "Schema contexts; also served under /registry");
    let routes = routes
        .also_below("/registry")
        .also_below("/contexts/{context}")
        .also_below("/registry/contexts/{context}");
    let contexts = contexts::add(contexts).also_below("/registry");
    vec![
        routes.also_with_slash().with_state(registry.clone()),
        contexts.also_with_slash().with_state(registry),
    ]
}

/// Adds the description that all operations share.
fn common(operation: Operation) -> Operation {
    operation.for_authenticated().numbers_errors().body_limit(BODY_BYTES_MAX)
}

/// Declares an operation's response body, in each content type.
fn with_response<T: JsonSchema>(operation: Operation, about: &'static str) -> Operation {
    TYPES.into_iter().fold(operation, |operation, media_type| operation.responds_as::<T>(media_type, about))
}

/// Declares a response of schema text, which is JSON except for Protobuf.
fn text(operation: Operation) -> Operation {
    with_response::<serde_json::Value>(operation, "The schema text")
        .responds_as::<String>(PLAIN, "The schema text")
}

/// Declares an operation's request body, in each content type.
fn takes<T: JsonSchema>(operation: Operation, about: &'static str) -> Operation {
    TYPES.into_iter().fold(operation, |operation, media_type| operation.body_as::<T>(media_type, about))
}

/// The path parameters of all routes.
#[derive(Clone, Debug, Default, Deserialize)]
struct RegistryPath {
    context: Option<String>,
    subject: Option<String>,
    version: Option<String>,
}

/// The request context of a handler: everything except the query and body.
struct RegistryRequest {
    path_params: RegistryPath,
    rights: SubjectAuthorizer,
    /// The content type that the client accepts.
    media_type: &'static str,
}

impl<S: Send + Sync> FromRequestParts<S> for RegistryRequest {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let rights = SubjectAuthorizer(Requester::from_request_parts(parts, state).await?);
        let Path(mut path_params): Path<RegistryPath> = Path::from_request_parts(parts, state).await?;
        if let Some(written) = &path_params.context {
            let context = names::context(written).ok_or_else(|| {
                ApiError::new(
                    StatusCode::BAD_REQUEST,
                    "400",
                    format!("invalid context {written:?}: it must not contain a colon"),
                )
            })?;
            path_params.context = Some(context);
        }
        let accepted = parts.headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
        let accepted: Vec<&str> = accepted.flat_map(|value| value.split(',')).map(bare).collect();
        let named = TYPES.into_iter().find(|known| accepted.contains(known));
        Ok(Self { path_params, rights, media_type: named.unwrap_or(TYPES[0]) })
    }
}

/// Strips the parameters from a content type.
fn bare(accepted: &str) -> &str {
    accepted.split(';').next().unwrap_or_default().trim()
}

impl RegistryRequest {
    /// Returns the subject in the path, or the name of the context or global scope that the path addresses.
    fn name(&self) -> String {
        self.named(self.path_params.subject.as_deref().unwrap_or_default())
    }

    /// Resolves a subject that a parameter names.
    fn named(&self, subject: &str) -> String {
        names::below(self.path_params.context.as_deref(), subject)
    }

    /// Returns the version in the path; -1 for the latest.
    fn version(&self) -> Result<i32, RegistryError> {
        let written = self.path_params.version.as_deref().unwrap_or_default().trim();
        if written.eq_ignore_ascii_case("latest") {
            return Ok(-1);
        }
        let number = written.parse().ok().filter(|number| *number > 0 || *number == -1);
        number.ok_or_else(|| RegistryError::version(written))
    }

    fn respond(&self, found: Result<impl Serialize, RegistryError>) -> Response {
        match found.map(|body| serde_json::to_vec(&body)) {
            Ok(Ok(json)) => ([(header::CONTENT_TYPE, self.media_type)], json).into_response(),
            Ok(Err(error)) => rejected(&RegistryError::store(error)),
            Err(rejection) => rejected(&rejection),
        }
    }

    /// Responds with the raw schema text.
    fn text(&self, found: Result<(SchemaType, String), RegistryError>) -> Response {
        match found {
            Ok((SchemaType::Protobuf, text)) => ([(header::CONTENT_TYPE, PLAIN)], text).into_response(),
            Ok((_, text)) => ([(header::CONTENT_TYPE, self.media_type)], text).into_response(),
            Err(rejection) => rejected(&rejection),
        }
    }

    /// Responds to a mutating request, and attaches a description of the change for the audit log. An empty description
    /// means no change.
    fn changed<T: Serialize>(&self, found: Result<(T, String), RegistryError>) -> Response {
        let what = match &found {
            Ok((_, what)) if what.is_empty() => AuditDetail::Nothing,
            Ok((_, what)) => AuditDetail::This(what.clone()),
            Err(rejection) => rejection.recorded(),
        };
        let mut response = self.respond(found.map(|(body, _)| body));
        response.extensions_mut().insert(what);
        response
    }
}

fn rejected(rejection: &RegistryError) -> Response {
    let status = StatusCode::from_u16(rejection.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    ApiError::new(status, &rejection.code().to_string(), rejection.to_string()).into_response()
}

/// Resolves a subject's alias, if the config has one.
pub(crate) fn aliased(state: &RegistryState, name: String) -> String {
    match state.own_config(&name).and_then(|config| config.alias.as_deref()) {
        Some(alias) if !alias.is_empty() => names::seen_from(&name, alias),
        _ => name,
    }
}

/// Deserializes `true` and `false`, and also `True` and `False`, which some clients send.
fn flag<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    let written = String::deserialize(deserializer)?;
    match written.to_ascii_lowercase().as_str() {
        "true" => Ok(true),
        "false" => Ok(false),
        _ => Err(D::Error::custom(format!("invalid boolean {written:?}: expected true or false"))),
    }
}

/// Pagination parameters.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
struct Pagination {
    #[serde(default)]
    offset: i64,
    limit: Option<i64>,
}

impl Pagination {
    /// Returns the requested page. A missing or out-of-range limit defaults to `most`.
    fn of<T>(self, all: impl Iterator<Item = T>, most: usize) -> Vec<T> {
        let limit = self.limit.and_then(|limit| usize::try_from(limit).ok());
        let limit = limit.filter(|limit| (1..=most).contains(limit)).unwrap_or(most);
        all.skip(usize::try_from(self.offset).unwrap_or(0)).take(limit).collect()
    }
}
