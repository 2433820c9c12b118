//! The context of a request: the names in its path, and the content type of its response.

use chronik_http::axum::extract::FromRequestParts;
use chronik_http::axum::http::request::Parts;
use chronik_http::axum::http::{StatusCode, header};
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_http::{ApiError, AuditDetail, Path, Requester};
use chronik_schemas::SchemaType;
use serde::{Deserialize, Serialize};

use crate::authorization::SubjectAuthorizer;
use crate::error::RegistryError;
use crate::names;

/// The content types, in order of preference. All carry the same JSON.
pub(super) const TYPES: [&str; 3] =
    ["application/vnd.schemaregistry.v1+json", "application/vnd.schemaregistry+json", "application/json"];
/// The content type of schemas that are not JSON.
pub(super) const PLAIN: &str = "text/plain";

/// The path parameters of all routes.
#[derive(Clone, Debug, Default, Deserialize)]
pub(super) struct RegistryPath {
    pub(super) context: Option<String>,
    pub(super) subject: Option<String>,
    version: Option<String>,
}

/// The request context of a handler: everything except the query and body.
pub(super) struct RegistryRequest {
    pub(super) path_params: RegistryPath,
    pub(super) rights: SubjectAuthorizer,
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
    pub(super) fn name(&self) -> String {
        self.named(self.path_params.subject.as_deref().unwrap_or_default())
    }

    /// Resolves a subject that a parameter names.
    pub(super) fn named(&self, subject: &str) -> String {
        names::below(self.path_params.context.as_deref(), subject)
    }

    /// Returns the version in the path; -1 for the latest.
    pub(super) fn version(&self) -> Result<i32, RegistryError> {
        let written = self.path_params.version.as_deref().unwrap_or_default().trim();
        if written.eq_ignore_ascii_case("latest") {
            return Ok(-1);
        }
        let number = written.parse().ok().filter(|number| *number > 0 || *number == -1);
        number.ok_or_else(|| RegistryError::version(written))
    }

    pub(super) fn respond(&self, found: Result<impl Serialize, RegistryError>) -> Response {
        match found.map(|body| serde_json::to_vec(&body)) {
            Ok(Ok(json)) => ([(header::CONTENT_TYPE, self.media_type)], json).into_response(),
            Ok(Err(error)) => rejected(&RegistryError::store(error)),
            Err(rejection) => rejected(&rejection),
        }
    }

    /// Responds with the raw schema text.
    pub(super) fn text(&self, found: Result<(SchemaType, String), RegistryError>) -> Response {
        match found {
            Ok((SchemaType::Protobuf, text)) => ([(header::CONTENT_TYPE, PLAIN)], text).into_response(),
            Ok((_, text)) => ([(header::CONTENT_TYPE, self.media_type)], text).into_response(),
            Err(rejection) => rejected(&rejection),
        }
    }

    /// Responds to a mutating request, and attaches a description of the change for the audit log. An empty description
    /// means no change.
    pub(super) fn changed<T: Serialize>(&self, found: Result<(T, String), RegistryError>) -> Response {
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
