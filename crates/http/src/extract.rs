//! Wrappers for axum's extractors that report errors in the common format.

use axum::body::Bytes;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::ApiError;
use crate::value_count::{VALUES_MAX, has_too_many_values};

/// A JSON request or response body. A request must declare the JSON content type, which a cross-site page cannot make a
/// browser send without CORS permission.
#[derive(Clone, Copy, Debug)]
pub struct Json<T>(pub T);

/// The query parameters.
#[derive(Clone, Copy, Debug)]
pub struct Query<T>(pub T);

/// The path parameters.
#[derive(Clone, Copy, Debug)]
pub struct Path<T>(pub T);

/// The hint that points to the API description.
pub(crate) const SEE: &str = "the API is described at /v1/openapi.json";

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for Json<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, state: &S) -> Result<Self, ApiError> {
        let kind = request.headers().get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
        let kind =
            kind.and_then(|kind| kind.split(';').next()).unwrap_or_default().trim().to_ascii_lowercase();
        if kind != "application/json" && !kind.ends_with("+json") {
            let message = format!("the content type is {kind:?}: expected JSON");
            return Err(ApiError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "not_json", message)
                .hint("send the header `content-type: application/json`"));
        }
        let body = Bytes::from_request(request, state).await.map_err(|rejection| {
            let status = rejection.status();
            let code = if status == StatusCode::PAYLOAD_TOO_LARGE { "body_too_large" } else { "bad_body" };
            ApiError::new(status, code, rejection.body_text()).hint("send a smaller request")
        })?;
        // Some editors and shells start a file with a byte order mark.
        let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&body);
        // serde would also accept an array in field order, which is never intended.
        if body.trim_ascii_start().starts_with(b"[") {
            return Err(bad_body("the body is an array: expected an object"));
        }
        check_value_count(body)?;
        match axum::Json::from_bytes(body) {
            Ok(axum::Json(value)) => Ok(Self(value)),
            // A client error: always 400, whether the syntax or the content is wrong.
            Err(rejection) => Err(bad_body(&rejection.body_text())),
        }
    }
}

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        axum::Json(self.0).into_response()
    }
}

impl<T: DeserializeOwned, S: Send + Sync> FromRequestParts<S> for Query<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let found: Result<_, QueryRejection> = axum::extract::Query::from_request_parts(parts, state).await;
        found.map(|axum::extract::Query(value)| Self(value)).map_err(|rejection| {
            ApiError::new(StatusCode::BAD_REQUEST, "bad_parameter", rejection.body_text()).hint(SEE)
        })
    }
}

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequestParts<S> for Path<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let found: Result<_, PathRejection> = axum::extract::Path::from_request_parts(parts, state).await;
        found.map(|axum::extract::Path(value)| Self(value)).map_err(|rejection| {
            ApiError::new(rejection.status(), "bad_path", rejection.body_text()).hint(SEE)
        })
    }
}

/// Rejects a JSON body that would take too much memory once it is parsed.
///
/// # Errors
/// 413 if it has more than a million values.
pub fn check_value_count(body: &[u8]) -> Result<(), ApiError> {
    if !has_too_many_values(body) {
        return Ok(());
    }
    let message = format!("the body exceeds the limit of {VALUES_MAX} JSON values");
    Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, "body_too_large", message).hint("split the request"))
}

fn bad_body(text: &str) -> ApiError {
    ApiError::new(StatusCode::BAD_REQUEST, "bad_body", text).hint(SEE)
}
