//! Sends frames to the socket.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use chronik_base::Chunk;
use tokio::io::AsyncWrite;

use crate::link_socket::LinkSocket;
use crate::out_frame::{FramePayload, Outgoing};
use crate::send_queue::SendQueue;

/// At this size the copied bytes are sealed into their own chunk, which bounds the buffer's growth: 128 KiB.
const COPIED_BYTES_MAX: usize = 128 << 10;

/// Frames that are being sent, in order.
#[derive(Debug, Default)]
pub(crate) struct FrameOutput {
    queue: SendQueue,
}

impl FrameOutput {
    /// True if everything was sent.
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Bytes that are not sent yet.
    pub(crate) fn unsent_bytes(&self) -> usize {
        self.queue.unsent_bytes()
    }

    /// Adds a frame.
    pub(crate) fn push(&mut self, frame: Outgoing) {
        self.queue.copy(&frame.header());
        match frame.payload {
            FramePayload::One(bytes) => self.push_chunk(Chunk::Bytes(bytes)),
            FramePayload::Many(chunks) => chunks.into_iter().for_each(|chunk| self.push_chunk(chunk)),
        }
    }

    /// Adds the remainder of a frame that a sender has partly written. The output must be empty.
    pub(crate) fn push_rest(&mut self, rest: Bytes) {
        if !rest.is_empty() {
            self.push_chunk(Chunk::Bytes(rest));
        }
    }

    fn push_chunk(&mut self, chunk: Chunk) {
        self.queue.push(chunk);
        if self.queue.copied_bytes() >= COPIED_BYTES_MAX {
            self.queue.seal();
        }
    }

    /// Sends until the queue is empty or the socket is full. Adds the sent bytes to `sent_bytes`.
    pub(crate) fn poll_send(
        &mut self,
        socket: &mut LinkSocket,
        cx: &mut Context<'_>,
        sent_bytes: &mut u64,
    ) -> Poll<io::Result<()>> {
        ready!(self.queue.poll_send(socket, cx, LinkSocket::poll_send_file, sent_bytes))?;
        // TLS may still have buffered data.
        Pin::new(socket).poll_flush(cx)
    }

    /// Frees memory that a burst left over.
    pub(crate) fn settle(&mut self) {
        self.queue.settle();
    }
}
