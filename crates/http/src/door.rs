//! What every request passes on its way in, and every answer on its way out.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use axum::RequestExt;
use axum::extract::{RawPathParams, Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use chronik_access::Wanted;

use crate::access::{Caller, Guard, Need, OnAuthenticated, Writes};
use crate::changes::{Recorder, What};
use crate::cors::{self, Origins, Verdict};
use crate::error::ApiError;
use crate::hosts::Hosts;
use crate::operation::Operation;
use crate::sign_in::Credentials;

/// The longest path with its query, in bytes: 16 KiB.
pub const URL_BYTES_MAX: usize = 16 << 10;

/// What holds for all routes of a node.
#[derive(Clone)]
pub struct Options {
    /// Knows who may do what; without it, everybody may do everything that the others allow.
    pub guard: Option<Arc<dyn Guard>>,
    /// Keeps the record of changes.
    pub recorder: Option<Arc<dyn Recorder>>,
    /// Whether requests may change state (`http.writes`).
    pub writes: Writes,
    /// The names that requests may be for (`http.hosts`, and those that the node is known by).
    pub hosts: Hosts,
    /// Other sites whose pages may ask (`http.cors.origins`).
    pub origins: Origins,
    /// The time limit of operations without their own (`http.request.timeout.ms`).
    pub time_limit: Duration,
    /// The largest body of operations without their own limit, in bytes (`http.request.max.bytes`).
    pub body_bytes_max: usize,
}

impl Default for Options {
    /// As the settings are by default.
    fn default() -> Self {
        Self {
            guard: None,
            recorder: None,
            writes: Writes::default(),
            hosts: Hosts::default(),
            origins: Origins::default(),
            time_limit: Duration::from_secs(30),
            body_bytes_max: 64 << 10,
        }
    }
}

/// Checks what holds for every request, whichever operation it is for.
pub(crate) async fn enter(State(options): State<Arc<Options>>, request: Request, next: Next) -> Response {
    let (mut response, origin) = match admit(&options, &request) {
        Err(refusal) => (refusal.into_response(), None),
        Ok(Verdict::Answer(response)) => (response, None),
        Ok(Verdict::Serve(origin)) => (unpanicking(next.run(request)).await, origin),
    };
    let headers = response.headers_mut();
    if let Some(origin) = origin {
        cors::allow(headers, origin);
    }
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    response
}

fn admit(options: &Options, request: &Request) -> Result<Verdict, ApiError> {
    let length = request.uri().path_and_query().map_or(0, |path| path.as_str().len());
    if length > URL_BYTES_MAX {
        let message = format!("the path and its query have {length} bytes; {URL_BYTES_MAX} is the limit");
        return Err(ApiError::new(StatusCode::URI_TOO_LONG, "url_too_long", message)
            .hint("send what is long in the body of a POST, where there is one"));
    }
    options.hosts.check(request)?;
    Ok(options.origins.judge(request))
}

/// A handler that panics answers its own request with 500, and hurts no other.
async fn unpanicking(work: impl Future<Output = Response>) -> Response {
    let mut work = pin!(work);
    let caught = std::future::poll_fn(|cx| match catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(cx))) {
        Ok(Poll::Pending) => Poll::Pending,
        Ok(Poll::Ready(response)) => Poll::Ready(Some(response)),
        Err(_) => Poll::Ready(None),
    });
    caught.await.unwrap_or_else(|| failed().into_response())
}

/// What a failure of the node's own is answered with.
pub(crate) fn failed() -> ApiError {
    ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "failed", "the node failed to answer")
        .hint("the node's log says where")
}

/// What holds for one operation.
pub(crate) struct Rule {
    pub(crate) operation: Operation,
    pub(crate) options: Arc<Options>,
}

impl Rule {
    /// The largest body, in bytes.
    pub(crate) fn body_bytes_max(&self) -> usize {
        self.operation.body_bytes_max.unwrap_or(self.options.body_bytes_max)
    }
}

/// Checks what holds for the operation, gives it its time, and answers errors in its form.
pub(crate) async fn serve(State(rule): State<Arc<Rule>>, request: Request, next: Next) -> Response {
    let Some(refuse) = rule.operation.refuse else { return let_in(rule, request, next).await };
    let uri = request.uri().clone();
    let response = let_in(rule, request, next).await;
    match response.extensions().get::<ApiError>() {
        Some(error) => refuse(error, &uri),
        None => response,
    }
}

async fn let_in(rule: Arc<Rule>, mut request: Request, next: Next) -> Response {
    let operation = &rule.operation;
    let caller = request.extensions().get::<Caller>().cloned();
    if let Some(guard) = &rule.options.guard {
        request.extensions_mut().insert(guard.clone());
    }
    let mut principal = caller.as_ref().and_then(|caller| caller.certified.clone());
    if let Some(guard) = &rule.options.guard
        && let Some(wanted) = wanted(operation.need, &mut request).await
    {
        let credentials = Credentials::of(request.uri(), request.headers());
        match guard.admit(operation.path, caller.clone(), credentials, wanted).await {
            Ok(mut asker) => {
                if let Some(OnAuthenticated(hook)) = request.extensions().get()
                    && let Err(refusal) = hook(&asker.principal)
                {
                    return refusal.into_response();
                }
                asker.is_over_tls = caller.as_ref().is_some_and(|caller| caller.is_over_tls);
                asker.may_write = rule.options.writes.allows(caller.as_ref());
                principal = Some(asker.principal.clone());
                request.extensions_mut().insert(asker);
            }
            Err(refusal) => {
                let response = refusal.into_response();
                // Who is known and may not is recorded by the guard.
                if response.status() == StatusCode::UNAUTHORIZED {
                    rule.record(caller, None, &response);
                }
                return response;
            }
        }
    }
    // After authentication, so that the audit log has the principal.
    if let Err(refusal) = rule.options.writes.check(operation, caller.as_ref()) {
        let response = refusal.into_response();
        rule.record(caller, principal, &response);
        return response;
    }
    if !operation.writes {
        return answer(&rule, request, next).await;
    }
    // In a task of its own: what is begun is finished and recorded, also when the client is gone.
    let work = tokio::spawn(async move {
        let response = answer(&rule, request, next).await;
        let has_more = matches!(response.extensions().get(), Some(What::OnTheWay(_)));
        if has_more || !rule.operation.is_recorded_elsewhere {
            rule.record(caller, principal, &response);
        }
        response
    });
    work.await.unwrap_or_else(|_| failed().into_response())
}

/// Hands a request that was let in to its handler, within the limits of the operation.
async fn answer(rule: &Rule, request: Request, next: Next) -> Response {
    let operation = &rule.operation;
    let limit = rule.body_bytes_max();
    let length =
        request.headers().get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    if length.is_some_and(|length: u64| length > limit as u64) {
        let message = format!("the body has {} bytes; {limit} is the limit here", length.unwrap_or(0));
        return ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, "body_too_large", message)
            .hint("send less at once")
            .into_response();
    }
    // A body without a known length is counted while it arrives: see `DefaultBodyLimit`.
    let time_limit = operation.time_limit.unwrap_or(rule.options.time_limit);
    match tokio::time::timeout(time_limit, next.run(request)).await {
        Ok(response) => response,
        Err(_) => {
            let message = format!(
                "{} {} took more than {} s",
                operation.method,
                operation.path,
                time_limit.as_secs_f64()
            );
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "timed_out", message)
                .hint("ask for less, or send the body faster")
                .into_response()
        }
    }
}

/// What a request needs of whoever sends it; `None` if that is nothing.
async fn wanted(need: Need, request: &mut Request) -> Option<Wanted> {
    let parameter = match need {
        Need::Nothing => return None,
        Need::Entry => return Some(Wanted::Entry),
        Need::SeeCluster => return Some(Wanted::SeeCluster),
        Need::ChangeCluster => return Some(Wanted::ChangeCluster),
        Need::ReadAll => return Some(Wanted::ReadAllTopics),
        Need::ReadNamed(parameter) => parameter,
    };
    let parameters = request.extract_parts::<RawPathParams>().await.ok();
    let value = parameters.and_then(|parameters| {
        let mut found = parameters.iter().filter(|(name, _)| *name == parameter);
        found.next().map(|(_, value)| value.to_owned())
    });
    let names: Vec<String> =
        value.unwrap_or_default().split(',').map(|name| name.trim().to_owned()).collect();
    // What can't be understood as names is about everything.
    let is_plain =
        |name: &String| !name.is_empty() && !name.contains('*') && !name.starts_with(['-', '_', '<']);
    Some(if names.iter().all(is_plain) { Wanted::ReadTopics(names) } else { Wanted::ReadAllTopics })
}
