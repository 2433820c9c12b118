//! The response to a change that the registry rejected.

use chronik_http::ApiError;
use chronik_http::axum::http::StatusCode;
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_schema_registry::RegistryError;

/// Returns the error with this `code`, and its entry for the audit log.
pub(super) fn rejected(code: &str, rejection: &RegistryError) -> Response {
    let status = StatusCode::from_u16(rejection.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut response = ApiError::new(status, code, rejection.to_string()).into_response();
    response.extensions_mut().insert(rejection.recorded());
    response
}
