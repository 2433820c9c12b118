//! The error format.

use axum::Json;
use axum::http::{HeaderValue, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The body of an error response, on any route.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ErrorBody {
    /// A machine-readable error code: `bad_query`, `not_found`, `timed_out`, …
    pub code: String,
    /// A human-readable description, including the relevant limit or setting.
    pub message: String,
    /// A suggested remedy; may be empty.
    pub hint: String,
    /// The zero-based character position of the error in a query, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<u64>,
}

/// An error in the format of Confluent's Schema Registry and REST Proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NumberedError {
    /// The numeric error code. Its first three digits are the HTTP status.
    pub error_code: u32,
    /// A human-readable description and remedy.
    pub message: String,
}

/// An error that converts into a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    status: StatusCode,
    body: ErrorBody,
    challenges: Box<[String]>,
}

impl ApiError {
    /// Requests a user name and password (RFC 7617).
    pub const BASIC_CHALLENGE: &str = "Basic realm=\"chronik\", charset=\"UTF-8\"";

    /// Creates an error. The code is in snake case, and never changes once published.
    pub fn new(status: StatusCode, code: &str, message: impl Into<String>) -> Self {
        let body =
            ErrorBody { code: code.to_owned(), message: message.into(), hint: String::new(), position: None };
        Self { status, body, challenges: Box::default() }
    }

    /// Adds a suggested remedy.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.body.hint = hint.into();
        self
    }

    /// Adds the zero-based character position of the error in a query.
    #[must_use]
    pub fn position(mut self, position: u64) -> Self {
        self.body.position = Some(position);
        self
    }

    /// Sets the `WWW-Authenticate` headers of a 401 response. The default is [`ApiError::BASIC_CHALLENGE`].
    #[must_use]
    pub fn challenges(mut self, challenges: impl IntoIterator<Item = String>) -> Self {
        self.challenges = challenges.into_iter().collect();
        self
    }

    /// Returns the response status.
    pub fn status(&self) -> StatusCode {
        self.status
    }

    /// Returns the response body.
    pub fn body(&self) -> &ErrorBody {
        &self.body
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let mut response = (self.status, Json(&self.body)).into_response();
        if self.status == StatusCode::UNAUTHORIZED {
            let headers = response.headers_mut();
            // Browsers read one challenge per header.
            for challenge in self.challenges.iter().filter_map(|text| HeaderValue::from_str(text).ok()) {
                headers.append(header::WWW_AUTHENTICATE, challenge);
            }
            headers
                .entry(header::WWW_AUTHENTICATE)
                .or_insert(HeaderValue::from_static(Self::BASIC_CHALLENGE));
        }
        // For operations with a different error format.
        response.extensions_mut().insert(self);
        response
    }
}

/// Renders a [`NumberedError`]. A numeric code is kept, and any other is replaced by the status.
pub(crate) fn numbered(error: &ApiError, _: &Uri) -> Response {
    let ErrorBody { code, message, hint, .. } = &error.body;
    let error_code = code.parse().unwrap_or_else(|_| u32::from(error.status.as_u16()));
    let message = if hint.is_empty() { message.clone() } else { format!("{message}; {hint}") };
    let mut response = error.clone().into_response();
    *response.body_mut() = Json(NumberedError { error_code, message }).into_response().into_body();
    response
}

/// Returns the error for an internal failure.
pub(crate) fn failed() -> ApiError {
    ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "failed", "internal server error")
        .hint("see the node's log for details")
}
