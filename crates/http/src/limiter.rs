//! Middleware that limits what one principal takes: its requests in progress, and the bytes that it reads.
//!
//! Most routes read records with Fetch requests, which the broker charges to `consumer_byte_rate`. Search and the
//! record reads beside it read the log directly, so their responses are charged here.

use std::sync::Arc;
use std::time::Duration;

use axum::body::HttpBody;
use axum::extract::{FromRequestParts, Request, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use chronik_access::Principal;
use tokio::time::Instant;

use crate::access::Need;
use crate::asker::Asker;
use crate::error::ApiError;
use crate::routes::{Route, Routes};
use crate::slots::{NoSlot, Slot, Slots};

/// The quota `consumer_byte_rate`, for reads without a Fetch request.
pub trait ReadQuota: Send + Sync + 'static {
    /// Charges bytes to a principal, and returns its throttle time.
    fn charge(&self, principal: &Principal, bytes: u64) -> Duration;

    /// The most bytes that the quota allows in one response.
    fn bytes_max(&self, principal: &Principal) -> usize;
}

/// The limits of one route.
#[derive(Clone)]
struct Limiter {
    requests: Arc<Slots>,
    /// Only for routes that read topics.
    quota: Option<Arc<dyn ReadQuota>>,
    time_limit: Duration,
}

/// Counts a request as in progress while it exists. A response that outlives its handler keeps it.
#[derive(Clone, Default)]
pub struct InProgress {
    _slot: Option<Arc<Slot>>,
    /// On routes that read topics, the most bytes that the principal's quota allows in one response.
    pub read_bytes_max: Option<usize>,
}

impl<S: Send + Sync> FromRequestParts<S> for InProgress {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        Ok(parts.extensions.get::<Self>().cloned().unwrap_or_default())
    }
}

impl Routes {
    /// Makes each request take one of `requests`, and applies `quota` to routes that read topics. `time_limit`
    /// is that of [`Options`](crate::Options).
    #[must_use]
    pub fn limited(self, requests: &Arc<Slots>, quota: &Arc<dyn ReadQuota>, time_limit: Duration) -> Self {
        let limit = |Route { operation, handler }: Route<()>| {
            let limiter = Limiter {
                requests: requests.clone(),
                quota: matches!(operation.need, Need::ReadNamed(_) | Need::ReadAll).then(|| quota.clone()),
                time_limit: operation.time_limit.unwrap_or(time_limit),
            };
            Route { operation, handler: handler.layer(from_fn_with_state(limiter, serve)) }
        };
        Self { routes: self.routes.into_iter().map(limit).collect(), ..self }
    }
}

async fn serve(State(limiter): State<Limiter>, mut request: Request, next: Next) -> Response {
    let Some(asker) = request.extensions().get::<Asker>().cloned() else { return next.run(request).await };
    let slot = match limiter.requests.acquire(&asker) {
        Ok(slot) => Arc::new(slot),
        Err(NoSlot::Principal(max) | NoSlot::Node(max)) => {
            let message = format!("{} has {max} HTTP requests in progress, the limit", asker.principal);
            return ApiError::new(StatusCode::TOO_MANY_REQUESTS, "too_many_requests", message)
                .hint("close event streams, send fewer requests at once, or raise http.max.requests.per.principal")
                .into_response();
        }
    };
    let read_bytes_max = limiter.quota.as_ref().map(|quota| quota.bytes_max(&asker.principal));
    request.extensions_mut().insert(InProgress { _slot: Some(slot.clone()), read_bytes_max });
    let Some(quota) = &limiter.quota else { return next.run(request).await };
    // Throttling ends well before the time limit, which would discard a response that was already charged.
    let respond_by = Instant::now() + limiter.time_limit * 2 / 3;
    let _permit = match slot.reads() {
        Some(reads) => reads.acquire_owned().await.ok(),
        None => None,
    };
    let owed = quota.charge(&asker.principal, 0);
    if owed > limiter.time_limit / 3 {
        return quota_exceeded(&asker, owed);
    }
    throttle(owed).await;
    let response = next.run(request).await;
    if response.status().is_success() {
        let owed = quota.charge(&asker.principal, response.body().size_hint().lower());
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

fn quota_exceeded(asker: &Asker, owed: Duration) -> Response {
    let seconds = owed.as_secs().saturating_add(1);
    let message = format!("{} has read more than its quota consumer_byte_rate allows", asker.principal);
    let error = ApiError::new(StatusCode::TOO_MANY_REQUESTS, "quota_exceeded", message)
        .hint(format!("retry in {seconds} s, or raise the quota"));
    ([(header::RETRY_AFTER, seconds.to_string())], error).into_response()
}
