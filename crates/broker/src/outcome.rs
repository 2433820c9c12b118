//! The outcome of one request frame: the boundary between the broker and the owner of the socket.

use std::future::Future;
use std::pin::Pin;

use chronik_base::Chunk;
use chronik_security::access::CloseReason;

/// The result of [`crate::KafkaConnection::handle`] for one frame.
pub enum Outcome {
    /// The response is ready.
    Ready(Response),
    /// The future yields the response. The connection polls only its oldest pending request, so the future must only
    /// wait: the work must progress without it being polled.
    Pending(Pin<Box<dyn Future<Output = Response> + Send>>),
    /// The request is not ordered yet. The connection processes no other request until the future yields the outcome.
    Deferred(Pin<Box<dyn Future<Output = Outcome> + Send>>),
    /// The request has no response (`acks=0`).
    NoResponse,
    /// The frame is malformed, or there is no other way to signal an error. Close the connection after sending all
    /// earlier responses.
    Close(CloseReason),
}

/// A complete response frame: length, header and body.
#[derive(Debug, Default)]
pub struct Response {
    /// The frame's chunks, in order.
    pub chunks: Vec<Chunk>,
    /// Whether to close the connection after sending this response.
    pub close: bool,
    /// The quota throttle time in milliseconds, during which the connection reads no further request.
    pub throttle_ms: u32,
}

impl Response {
    /// Returns the size of the frame, including its length prefix.
    pub fn len(&self) -> usize {
        self.chunks.iter().map(Chunk::len).sum()
    }

    /// Returns whether there is nothing to send.
    pub fn is_empty(&self) -> bool {
        self.chunks.iter().all(Chunk::is_empty)
    }
}
