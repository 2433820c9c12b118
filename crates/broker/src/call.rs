//! One request on its way through the broker: who asks, in which version, and how it is answered.

use std::cell::Cell;
use std::future::Future;
use std::time::Instant;

use chronik_protocol::{ApiKey, Encode, Str, response_frame};

use crate::access::RequestContext;
use crate::outcome::{Outcome, Response};

/// A request whose header is read.
pub(crate) struct Call<'a> {
    /// Who asks.
    pub(crate) asker: RequestContext<'a>,
    pub(crate) version: i16,
    pub(crate) client_id: Option<Str>,
    pub(crate) responder: Responder,
    /// When its frame was there.
    pub(crate) began: Instant,
    /// Whether there are quotas at all.
    pub(crate) is_limited: bool,
    /// How long the client is held back for what the handler counted, in milliseconds.
    pub(crate) wait_ms: Cell<u64>,
}

/// What is needed to frame an answer; outlives the call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Responder {
    pub(crate) key: ApiKey,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
}

/// An answer that may be the last one of its connection: only other nodes can tell the client more.
pub(crate) struct Parting<B> {
    pub(crate) body: B,
    pub(crate) last: bool,
}

impl Responder {
    /// The whole frame of an answer.
    pub(crate) fn frame(self, body: &impl Encode) -> Response {
        self.frame_in_version(body, self.version)
    }

    /// The same, with the body in another version than the request's: ApiVersions answers so.
    pub(crate) fn frame_in_version(self, body: &impl Encode, version: i16) -> Response {
        let chunks = response_frame(self.key, version, self.correlation_id, body);
        Response { chunks, ..Response::default() }
    }

    /// The same for the last answer of a connection.
    pub(crate) fn last_frame(self, body: &impl Encode) -> Response {
        Response { close: true, ..self.frame(body) }
    }

    /// The same for an answer that sends the client away, if it is `last`.
    pub(crate) fn frame_of<B: Encode>(self, Parting { body, last }: &Parting<B>) -> Response {
        Response { close: *last, ..self.frame(body) }
    }
}

impl Call<'_> {
    /// Answers at once.
    pub(crate) fn ready(&self, body: &impl Encode) -> Outcome {
        Outcome::Ready(self.responder.frame(body))
    }

    /// Answers at once, and ends the connection.
    pub(crate) fn last(&self, body: &impl Encode) -> Outcome {
        Outcome::Ready(self.responder.last_frame(body))
    }

    /// Answers when everything before it on the connection is answered. `answer` is called only then.
    pub(crate) fn in_turn<B: Encode>(&self, answer: impl FnOnce() -> Parting<B> + Send + 'static) -> Outcome {
        let responder = self.responder;
        Outcome::Pending(Box::pin(async move { responder.frame_of(&answer()) }))
    }

    /// Answers when `work` ends. `work` runs in a task of its own.
    pub(crate) fn spawn<B: Encode + Send + 'static>(
        &self,
        work: impl Future<Output = B> + Send + 'static,
    ) -> Outcome {
        let responder = self.responder;
        self.spawn_response(async move { responder.frame(&work.await) })
    }

    /// The same where the answer may be the connection's last one.
    pub(crate) fn spawn_response(&self, work: impl Future<Output = Response> + Send + 'static) -> Outcome {
        let responder = self.responder;
        let task = tokio::spawn(work);
        Outcome::Pending(Box::pin(async move {
            match task.await {
                Ok(response) => response,
                Err(error) => {
                    tracing::error!(api = responder.key.name(), "a request ended without an answer: {error}");
                    Response { close: true, ..Response::default() }
                }
            }
        }))
    }
}
