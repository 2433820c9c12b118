//! CORS: cross-origin pages are denied unless listed in `http.cors.origins`.

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};

use crate::error::ApiError;
use crate::hosts::host_of;

/// How long a browser may cache a preflight response, in seconds.
const MAX_AGE_SECONDS: HeaderValue = HeaderValue::from_static("600");

/// The origins that may send requests and read the responses.
#[derive(Clone, Debug, Default)]
pub struct Origins {
    named: Vec<String>,
}

/// The result of the CORS check.
pub(crate) enum CorsDecision {
    /// Serve the request. If an origin is given, it may read the response.
    Serve(Option<HeaderValue>),
    /// Send this response without calling the handler.
    Respond(Response),
}

impl Origins {
    /// Allows these origins, such as `https://console.example.com`; `*` allows all.
    pub fn new(origins: impl IntoIterator<Item = String>) -> Self {
        Self {
            named: origins
                .into_iter()
                .map(|origin| origin.trim_end_matches('/').to_ascii_lowercase())
                .collect(),
        }
    }

    /// Checks the request's origin, if it has one.
    pub(crate) fn judge(&self, request: &Request) -> CorsDecision {
        let Some(origin) = request.headers().get(header::ORIGIN) else { return CorsDecision::Serve(None) };
        let requested = request.headers().get(header::ACCESS_CONTROL_REQUEST_METHOD);
        let is_preflight = request.method() == Method::OPTIONS && requested.is_some();
        if self.allows(origin) {
            return if is_preflight {
                CorsDecision::Respond(preflight(origin.clone()))
            } else {
                CorsDecision::Serve(Some(origin.clone()))
            };
        }
        // Without the allow-origin header, the browser hides the response from the page. That suffices for read-only
        // requests.
        let only_reads = matches!(*request.method(), Method::GET | Method::HEAD);
        if only_reads || is_own(request, origin) {
            return CorsDecision::Serve(None);
        }
        let message = format!(
            "cross-origin requests from {} are not allowed",
            String::from_utf8_lossy(origin.as_bytes())
        );
        let refusal = ApiError::new(StatusCode::FORBIDDEN, "origin_refused", message).hint(
            "start the node with that origin in http.cors.origins, or have its proxy pass the Host header on",
        );
        CorsDecision::Respond(refusal.into_response())
    }

    fn allows(&self, origin: &HeaderValue) -> bool {
        let origin = origin.to_str().unwrap_or_default().to_ascii_lowercase();
        self.named.iter().any(|named| *named == "*" || *named == origin)
    }
}

/// Allows `origin` to read a response.
pub(crate) fn allow(headers: &mut HeaderMap, origin: HeaderValue) {
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.append(header::VARY, HeaderValue::from_static("origin"));
}

/// Returns whether the request is same-origin.
fn is_own(request: &Request, origin: &HeaderValue) -> bool {
    let host = host_of(request.uri(), request.headers()).ok().flatten();
    let origin = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
    matches!((host, origin), (Some(host), Some((_, origin))) if host.eq_ignore_ascii_case(origin))
}

fn preflight(origin: HeaderValue) -> Response {
    let mut response = StatusCode::NO_CONTENT.into_response();
    let headers = response.headers_mut();
    let methods = HeaderValue::from_static("GET, HEAD, POST, PUT, PATCH, DELETE");
    headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, methods);
    let allowed_headers =
        HeaderValue::from_static("authorization, content-type, idempotency-key, last-event-id");
    headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, allowed_headers);
    headers.insert(header::ACCESS_CONTROL_MAX_AGE, MAX_AGE_SECONDS);
    allow(headers, origin);
    response
}
