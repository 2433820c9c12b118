//! A request in flight: its context, its version and the ways to respond to it.

use std::cell::Cell;
use std::future::Future;

use chronik_coordinator::RequestSource;
use chronik_protocol::{ApiKey, Encode, Str, response_frame};
use chronik_security::access::RequestContext;
use tokio::time::Instant;

use crate::outcome::{Outcome, Response};

/// A request whose header has been decoded.
pub(crate) struct Call<'a> {
    /// The principal and its connection.
    pub(crate) requester: RequestContext<'a>,
    pub(crate) version: i16,
    pub(crate) client_id: Option<Str>,
    pub(crate) responder: Responder,
    /// When the frame arrived.
    pub(crate) began: Instant,
    /// Whether any quotas are configured.
    pub(crate) is_limited: bool,
    /// The throttle time for the usage that the handler recorded, in milliseconds.
    pub(crate) wait_ms: Cell<u64>,
}

/// The data needed to frame a response. It outlives the call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Responder {
    pub(crate) key: ApiKey,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
}

/// A response that may be the last on its connection, because the client must turn to other nodes.
pub(crate) struct MaybeLastResponse<B> {
    pub(crate) body: B,
    pub(crate) last: bool,
}

impl Responder {
    /// Encodes a complete response frame.
    pub(crate) fn frame(self, body: &impl Encode) -> Response {
        self.frame_in_version(body, self.version)
    }

    /// Encodes a response whose body has a different version than the request, as ApiVersions needs.
    pub(crate) fn frame_in_version(self, body: &impl Encode, version: i16) -> Response {
        let chunks = response_frame(self.key, version, self.correlation_id, body);
        Response { chunks, ..Response::default() }
    }

    /// Encodes the last response of a connection.
    pub(crate) fn last_frame(self, body: &impl Encode) -> Response {
        Response { close: true, ..self.frame(body) }
    }

    /// Encodes a response that closes the connection if `last` is set.
    pub(crate) fn frame_of<B: Encode>(
        self,
        MaybeLastResponse { body, last }: &MaybeLastResponse<B>,
    ) -> Response {
        Response { close: *last, ..self.frame(body) }
    }
}

impl Call<'_> {
    /// Returns the client as the sender of a request to a coordinator.
    pub(crate) fn source(&self) -> RequestSource {
        self.requester
            .connection()
            .limited_principal()
            .map_or(RequestSource::Anonymous, RequestSource::Principal)
    }

    /// Responds immediately.
    pub(crate) fn ready(&self, body: &impl Encode) -> Outcome {
        Outcome::Ready(self.responder.frame(body))
    }

    /// Responds immediately and closes the connection.
    pub(crate) fn last(&self, body: &impl Encode) -> Outcome {
        Outcome::Ready(self.responder.last_frame(body))
    }

    /// Responds after all earlier requests on the connection. The response is built only then.
    pub(crate) fn in_turn<B: Encode>(
        &self,
        build_response: impl FnOnce() -> MaybeLastResponse<B> + Send + 'static,
    ) -> Outcome {
        let responder = self.responder;
        Outcome::Pending(Box::pin(async move { responder.frame_of(&build_response()) }))
    }

    /// Runs `work` in its own task and responds with its result.
    pub(crate) fn spawn<B: Encode + Send + 'static>(
        &self,
        work: impl Future<Output = B> + Send + 'static,
    ) -> Outcome {
        let responder = self.responder;
        self.spawn_response(async move { responder.frame(&work.await) })
    }

    /// Like `spawn`, for a response that may close the connection.
    pub(crate) fn spawn_response(&self, work: impl Future<Output = Response> + Send + 'static) -> Outcome {
        let responder = self.responder;
        let task = tokio::spawn(chronik_tasks::panics::contained_task(work));
        Outcome::Pending(Box::pin(async move {
            match task.await {
                Ok(response) => response,
                Err(error) => {
                    tracing::error!(api = responder.key.name(), %error, "request task ended without a response");
                    Response { close: true, ..Response::default() }
                }
            }
        }))
    }
}
