//! The one shape of an error.

use axum::Json;
use axum::http::{HeaderValue, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a request that fails is answered with, whichever route it was for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ErrorBody {
    /// What went wrong, as a word for programs: `bad_query`, `not_found`, `timed_out`, …
    pub code: String,
    /// What went wrong, for people: what was asked for, and the limit or the setting that governs it.
    pub message: String,
    /// What to do about it; may be empty.
    pub hint: String,
    /// Where in a query it went wrong, in characters from 0, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<u64>,
}

/// The same in the form of Confluent's registry and REST proxy, for their clients.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NumberedError {
    /// What went wrong, as a number. The first three digits are the status.
    pub error_code: u32,
    /// What went wrong and what to do, for people.
    pub message: String,
}

/// A refusal or a failure, on its way to become an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    status: StatusCode,
    body: ErrorBody,
    challenge: Option<Box<str>>,
}

impl ApiError {
    /// An error with this status, code and message. The code is a word in snake case, and never changes once
    /// it was published.
    pub fn new(status: StatusCode, code: &str, message: impl Into<String>) -> Self {
        let body =
            ErrorBody { code: code.to_owned(), message: message.into(), hint: String::new(), position: None };
        Self { status, body, challenge: None }
    }

    /// Says what to do about it.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.body.hint = hint.into();
        self
    }

    /// Says where in a query it went wrong, in characters from 0.
    #[must_use]
    pub fn position(mut self, position: u64) -> Self {
        self.body.position = Some(position);
        self
    }

    /// Sets the `WWW-Authenticate` header of a response with status 401. The default asks for Basic.
    #[must_use]
    pub fn challenge(mut self, challenge: String) -> Self {
        self.challenge = Some(challenge.into());
        self
    }

    /// The status that it is answered with.
    pub fn status(&self) -> StatusCode {
        self.status
    }

    /// The body of the answer.
    pub fn body(&self) -> &ErrorBody {
        &self.body
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let mut response = (self.status, Json(&self.body)).into_response();
        if self.status == StatusCode::UNAUTHORIZED {
            let own = self.challenge.as_deref().and_then(|challenge| HeaderValue::from_str(challenge).ok());
            let way =
                own.unwrap_or_else(|| HeaderValue::from_static("Basic realm=\"chronik\", charset=\"UTF-8\""));
            response.headers_mut().insert(header::WWW_AUTHENTICATE, way);
        }
        // For operations with errors of another form.
        response.extensions_mut().insert(self);
        response
    }
}

/// Answers with a [`NumberedError`]. A code that is a number stays, and the status stands for words.
pub(crate) fn numbered(error: &ApiError, _: &Uri) -> Response {
    let ErrorBody { code, message, hint, .. } = &error.body;
    let error_code = code.parse().unwrap_or_else(|_| u32::from(error.status.as_u16()));
    let message = if hint.is_empty() { message.clone() } else { format!("{message}; {hint}") };
    let mut response = error.clone().into_response();
    *response.body_mut() = Json(NumberedError { error_code, message }).into_response().into_body();
    response
}
