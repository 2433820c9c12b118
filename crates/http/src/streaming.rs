//! Requests whose body is still read while their response is sent
//! ([`Operation::streams_body`](crate::Operation::streams_body)).

use std::sync::Arc;
use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;

use crate::audit::AuditDetail;
use crate::error::{ApiError, failed};
use crate::response_memory::WeakMemoryLease;

/// The connection of a request, which the listener adds to it as an `Arc<dyn StreamingConnection>`. The listener charges
/// every byte of a body that it reads to the memory pool. A handler that streams reports here what it still holds.
pub trait StreamingConnection: Send + Sync {
    /// The response begins before the request ends, and must close the connection. Until
    /// [`end_stream`](Self::end_stream), the body stays charged, and the handler enforces the idle timeouts.
    fn begin_stream(&self);

    /// The handler no longer reads or holds the body.
    fn end_stream(&self);

    /// The handler works on the bytes that it has read, so the client is not the cause of a delay.
    fn pause_body(&self);

    /// The handler has dropped all but `kept` bytes of the body, and continues to read.
    fn release_body(&self, kept: usize);

    /// The handler has queued `bytes` of the response that the connection has not taken yet.
    fn set_unsent(&self, bytes: usize);

    /// Returns whether the unsent responses of all connections exceed the memory pool.
    fn is_response_memory_exhausted(&self) -> bool;

    /// A request has begun. The listener closes the connection if the client reads slowly while `lease` blocks others.
    fn watch_lease(&self, lease: WeakMemoryLease);

    /// Returns whether the node is shutting down.
    fn is_draining(&self) -> bool;
}

/// What a handler needs to apply the node's limits and audit log after its response has begun.
#[derive(Clone)]
pub struct StreamContext {
    /// The request's connection.
    pub connection: Arc<dyn StreamingConnection>,
    /// How long the client may send nothing between two items (`connections.max.idle.ms`).
    pub idle_limit: Duration,
    /// How long the client may send nothing within an item (`http.request.timeout.ms`).
    pub time_limit: Duration,
    pub(crate) record: Arc<dyn Fn(AuditDetail) + Send + Sync>,
}

impl StreamContext {
    /// Writes a change to the audit log at once.
    pub fn audit(&self, detail: AuditDetail) {
        (self.record)(detail);
    }
}

impl<S: Send + Sync> FromRequestParts<S> for StreamContext {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        parts.extensions.remove::<Self>().ok_or_else(failed)
    }
}
