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
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use crate::error::ApiError;
use crate::operation::AccessRequirement;
use crate::requester::Requester;
use crate::slots::{NoSlot, Slot};

/// How often a throttled response checks whether it blocks others.
const THROTTLE_STEP: Duration = Duration::from_millis(500);

/// Counts a request as in progress while it exists. A response that outlives its handler keeps it.
#[derive(Clone, Default)]
pub struct InProgress {
    slot: Option<Arc<Slot>>,
}

/// Counts as one of a principal's concurrent reads while it exists.
pub struct ReadPermit {
    _permit: Option<OwnedSemaphorePermit>,
}

impl InProgress {
    /// Applies the checks of [`Operation::reads`](crate::Operation::reads) within a handler that requires only
    /// authentication. The handler charges what it reads with [`ReadQuota::charge_read`](crate::ReadQuota::charge_read).
    ///
    /// # Errors
    /// 403 if the principal may not read the topic, which is audited; 429 if it is far over its quota.
    pub async fn begin_read(&self, requester: &Requester, topic: &str) -> Result<ReadPermit, ApiError> {
        requester.authorize_read(topic)?;
        self.wait_to_read(requester).await.map_err(|seconds| quota_exceeded(requester, seconds))
    }

    /// Waits for a permit and for the quota. The error is the number of seconds after which to retry.
    async fn wait_to_read(&self, requester: &Requester) -> Result<ReadPermit, u64> {
        let permit = match self.slot.as_ref().and_then(|slot| slot.reads()) {
            Some(reads) => reads.acquire_owned().await.ok(),
            None => None,
        };
        let owed = requester.rights.charge_read(0);
        if owed > requester.rights.read_time_limit() / 3 {
            return Err(owed.as_secs().saturating_add(1));
        }
        throttle(owed).await;
        Ok(ReadPermit { _permit: permit })
    }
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
    let is_limited = matches!(need, AccessRequirement::Entry | AccessRequirement::Read(_));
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
    let in_progress = InProgress { slot: Some(slot) };
    request.extensions_mut().insert(in_progress.clone());
    if need == AccessRequirement::Entry {
        return next.run(request).await;
    }
    // Throttling ends well before the time limit, which would discard a response that was already charged.
    let respond_by = Instant::now() + requester.rights.read_time_limit() * 2 / 3;
    let _permit = match in_progress.wait_to_read(&requester).await {
        Ok(permit) => permit,
        Err(seconds) => {
            return ([(header::RETRY_AFTER, seconds.to_string())], quota_exceeded(&requester, seconds))
                .into_response();
        }
    };
    let response = next.run(request).await;
    if response.status().is_success() {
        let owed = requester.rights.charge_read(response.body().size_hint().lower());
        let until = Instant::now() + owed.min(respond_by.saturating_duration_since(Instant::now()));
        // If others need the response's memory, the principal's next read is throttled for the rest.
        while Instant::now() < until && !requester.memory.blocks_others() {
            tokio::time::sleep_until(until.min(Instant::now() + THROTTLE_STEP)).await;
        }
    }
    response
}

async fn throttle(time: Duration) {
    // Even an empty sleep waits for the timer's next tick.
    if !time.is_zero() {
        tokio::time::sleep(time).await;
    }
}

fn quota_exceeded(requester: &Requester, seconds: u64) -> ApiError {
    let message = format!("{} has exceeded its consumer_byte_rate quota", requester.principal);
    ApiError::new(StatusCode::TOO_MANY_REQUESTS, "quota_exceeded", message)
        .hint(format!("retry in {seconds} s, or raise the quota"))
}

#[cfg(test)]
mod tests {
    use axum::body::Bytes;
    use chronik_access::{Operation, Principal, ResourceKind};
    use chronik_base::{BoxFuture, KafkaApi, NodeId};

    use super::*;
    use crate::requester::{ReadQuota, Rights};

    /// May read only `orders`, and is throttled for this long.
    struct OrdersReader(Duration);

    impl KafkaApi for OrdersReader {
        fn send_request(&self, _: Option<NodeId>, _: Bytes, _: Duration) -> BoxFuture<Result<Bytes, String>> {
            Box::pin(std::future::ready(Err("no broker".to_owned())))
        }
    }

    impl ReadQuota for OrdersReader {
        fn charge_read(&self, _: u64) -> Duration {
            self.0
        }
        fn read_bytes_max(&self) -> usize {
            usize::MAX
        }
        fn read_time_limit(&self) -> Duration {
            Duration::from_secs(30)
        }
    }

    impl Rights for OrdersReader {
        fn may(&self, operation: Operation, kind: ResourceKind, name: &str) -> bool {
            (operation, kind, name) == (Operation::Read, ResourceKind::Topic, "orders")
        }
        fn sees(&self, _: Operation, _: ResourceKind, _: &str) -> bool {
            true
        }
        fn has_expired(&self) -> bool {
            false
        }
        fn request_slot(&self) -> Result<Slot, NoSlot> {
            Err(NoSlot::Total(0))
        }
        fn consumer_slot(&self) -> Result<Slot, NoSlot> {
            Err(NoSlot::Total(0))
        }
    }

    #[tokio::test]
    async fn a_read_within_a_handler_needs_the_acl_and_the_quota() {
        for (topic, throttled, status) in
            [("orders", 0, None), ("salaries", 0, Some(403)), ("orders", 11, Some(429))]
        {
            let requester = Requester {
                principal: Arc::new(Principal::user("alice")),
                rights: Arc::new(OrdersReader(Duration::from_secs(throttled))),
                is_over_tls: false,
                is_authentication_enabled: true,
                may_write: false,
                authentication_info: None,
                memory: crate::MemoryLease::unlimited(),
            };
            let permit = InProgress::default().begin_read(&requester, topic).await;
            assert_eq!(permit.err().map(|error| error.status().as_u16()), status, "{topic}");
        }
    }
}
