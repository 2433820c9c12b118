//! The HTTP errors for invalid parameters and queries.

use chronik_http::ApiError;
use chronik_http::axum::http::StatusCode;

use crate::query::{Ast, parse};

/// Returns a 400 error with this code.
pub(crate) fn bad(code: &str, message: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::BAD_REQUEST, code, message)
}

/// Parses a query in the search syntax. An error has its position and a remedy.
pub(crate) fn parse_query(text: &str) -> Result<Ast, ApiError> {
    parse(text)
        .map_err(|error| bad("bad_query", error.to_string()).position(error.position as u64).hint(error.hint))
}
