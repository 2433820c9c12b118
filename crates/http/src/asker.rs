//! Who sent a request, for handlers that check by themselves what they may do, or ask the cluster in their
//! name.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{FromRequestParts, Request};
use axum::http::HeaderValue;
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use chronik_access::{Operation, Principal, ResourceKind};
use chronik_base::{BoxFuture, KafkaApi, NodeId};

use crate::door::failed;
use crate::error::ApiError;
use crate::limiter::ReadQuota;
use crate::slots::{NoSlot, Slot};

/// What somebody may do. Requests of Kafka's protocol that are asked of it are sent in their name.
pub trait Rights: KafkaApi + ReadQuota {
    /// Whether they may do `operation` with a resource that they named. A refusal is recorded.
    fn may(&self, operation: Operation, kind: ResourceKind, name: &str) -> bool;

    /// The same for a resource that they did not name, such as one of a list.
    fn sees(&self, operation: Operation, kind: ResourceKind, name: &str) -> bool;

    /// Whether it is no longer proven who they are: their token has expired, their session has ended, or the user
    /// is gone or has another password. An answer that goes on ends then.
    fn have_ended(&self) -> bool;

    /// Takes a slot for a request in progress (`http.max.requests.per.principal`).
    ///
    /// # Errors
    /// The limit that was reached.
    fn request_slot(&self) -> Result<Slot, NoSlot>;

    /// Takes a slot for a REST consumer instance (`http.max.consumers`, `http.max.consumers.per.principal`).
    ///
    /// # Errors
    /// The limit that was reached.
    fn consumer_slot(&self) -> Result<Slot, NoSlot>;
}

/// Who sent a request. Handlers of operations that are for everybody don't have it.
#[derive(Clone)]
pub struct Asker {
    /// Who it is.
    pub principal: Arc<Principal>,
    /// What they may do.
    pub rights: Arc<dyn Rights>,
    /// Whether nobody on the way can read what is sent.
    pub is_over_tls: bool,
    /// Whether there are users, so that somebody who is not known can sign in.
    pub may_sign_in: bool,
    /// Whether requests like theirs may change state (`http.writes`).
    pub may_write: bool,
    /// The `Authentication-Info` header of the response: with SCRAM, the server's signature (RFC 7804).
    pub authentication_info: Option<HeaderValue>,
}

/// Middleware that adds [`Asker::authentication_info`] to the handler's response.
pub(crate) async fn add_authentication_info(request: Request, next: Next) -> Response {
    let info = request.extensions().get::<Asker>().and_then(|asker| asker.authentication_info.clone());
    let mut response = next.run(request).await;
    if let Some(info) = info {
        response.headers_mut().insert("authentication-info", info);
    }
    response
}

impl fmt::Debug for Asker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Asker({})", self.principal)
    }
}

impl KafkaApi for Asker {
    fn ask(&self, node: Option<NodeId>, request: Bytes, limit: Duration) -> BoxFuture<Result<Bytes, String>> {
        self.rights.ask(node, request, limit)
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Asker {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        parts.extensions.get::<Asker>().cloned().ok_or_else(failed)
    }
}
