//! Middleware that limits each principal's concurrent requests and read throughput.
//!
//! Most routes read records with Fetch requests, which the broker charges to `consumer_byte_rate`. Search and its
//! record reads access the log directly, so their responses are charged here.

use std::sync::Arc;
use std::time::Duration;

use axum::body::HttpBody;
use axum::extract::{FromRequestParts, Request, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use tokio::time::Instant;

use crate::access::AccessRequirement;
use crate::error::ApiError;
use crate::requester::Requester;
use crate::slots::{NoSlot, Slot};

/// A principal's quota `consumer_byte_rate`, for reads without a Fetch request.
pub trait ReadQuota {
    /// Charges bytes, and returns the throttle time.
    fn charge_read(&self, bytes: u64) -> Duration;

    /// Returns the maximum bytes that the quota allows in one response.
    fn read_bytes_max(&self) -> usize;

    /// Returns the read timeout, including throttling (`http.request.timeout.ms`).
    fn read_time_limit(&self) -> Duration;
}

/// Counts a request as in progress while it exists. A response that outlives its handler keeps it.
#[derive(Clone, Default)]
pub struct InProgress {
    _slot: Option<Arc<Slot>>,
}

impl<S: Send + Sync> FromRequestParts<S> for InProgress {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        Ok(parts.extensions.get::<Self>().cloned().unwrap_or_default())
    }
}

/// Applies the limits to a request for an operation with this `need`.
pub(crate) async fn serve(
    State(need): State<AccessRequirement>,
    mut request: Request,
    next: Next,
) -> Response {
    // The cluster's status and its administration stay available to a principal at its limit.
    let is_limited = matches!(
        need,
        AccessRequirement::Entry | AccessRequirement::ReadNamed(_) | AccessRequirement::ReadAll
    );
    let requester = request.extensions().get::<Requester>().filter(|_| is_limited).cloned();
    let Some(requester) = requester else { return next.run(request).await };
    let slot = match requester.rights.request_slot() {
        Ok(slot) => Arc::new(slot),
        Err(NoSlot::Principal(max) | NoSlot::Total(max)) => {
            let message =
                format!("{} has reached the limit of {max} concurrent HTTP requests", requester.principal);
            return ApiError::new(StatusCode::TOO_MANY_REQUESTS, "too_many_requests", message)
                .hint("close event streams, send fewer requests at once, or raise http.max.requests.per.principal")
                .into_response();
        }
    };
    request.extensions_mut().insert(InProgress { _slot: Some(slot.clone()) });
    if need == AccessRequirement::Entry {
        return next.run(request).await;
    }
    // Throttling ends well before the time limit, which would discard a response that was already charged.
    let time_limit = requester.rights.read_time_limit();
    let respond_by = Instant::now() + time_limit * 2 / 3;
    let _permit = match slot.reads() {
        Some(reads) => reads.acquire_owned().await.ok(),
        None => None,
    };
    let owed = requester.rights.charge_read(0);
    if owed > time_limit / 3 {
        return quota_exceeded(&requester, owed);
    }
    throttle(owed).await;
    let response = next.run(request).await;
    if response.status().is_success() {
        let owed = requester.rights.charge_read(response.body().size_hint().lower());
        throttle(owed.min(respond_by.saturating_duration_since(Instant::now()))).await;
    }
    response
}

async fn throttle(time: Duration) {
    // Even an empty sleep waits for the timer's next tick.
    if !time.is_zero() {
        tokio::time::sleep(time).await;
    }
}

fn quota_exceeded(requester: &Requester, owed: Duration) -> Response {
    let seconds = owed.as_secs().saturating_add(1);
    let message = format!("{} has exceeded its consumer_byte_rate quota", requester.principal);
    let error = ApiError::new(StatusCode::TOO_MANY_REQUESTS, "quota_exceeded", message)
        .hint(format!("retry in {seconds} s, or raise the quota"));
    ([(header::RETRY_AFTER, seconds.to_string())], error).into_response()
}
