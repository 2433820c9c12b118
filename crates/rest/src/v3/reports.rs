//! The queue of a streaming produce's response. It lets the request be read on while the client does not read yet.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use chronik_http::axum::body::Body;
use chronik_http::{ApiError, StreamingConnection};
use futures_core::Stream;
use tokio::sync::{mpsc, watch};

use crate::client::numbered as error;

/// Reading pauses while this many bytes of reports are unsent: about 150,000 reports.
const UNSENT_BYTES_MAX: usize = 32 << 20;

/// How long reading pauses for a client that reads nothing. It may intend to read only after it has sent everything.
const STALL_MAX: Duration = Duration::from_secs(5);

/// The largest piece that the connection takes at once, so that a slow client's progress is noticed.
const CHUNK_BYTES: usize = 64 << 10;

/// Counts the queued bytes, and charges them to the connection.
#[derive(Clone)]
struct UnsentBytes {
    count: watch::Sender<usize>,
    connection: Arc<dyn StreamingConnection>,
}

impl UnsentBytes {
    fn update(&self, change: impl FnOnce(usize) -> usize) {
        self.count.send_modify(|count| {
            *count = change(*count);
            self.connection.set_unsent(*count);
        });
    }
}

/// The sending side of the queue. Dropping it ends the response.
pub(super) struct ReportQueue {
    chunks: mpsc::UnboundedSender<Bytes>,
    unsent: UnsentBytes,
}

impl ReportQueue {
    /// Creates the queue, and the response body that drains it.
    pub(super) fn new(connection: Arc<dyn StreamingConnection>) -> (Self, Body) {
        let (sender, receiver) = mpsc::unbounded_channel();
        let unsent = UnsentBytes { count: watch::Sender::new(0), connection };
        let body = Body::from_stream(ReportBody { chunks: receiver, unsent: unsent.clone() });
        (Self { chunks: sender, unsent }, body)
    }

    /// Queues reports. They are dropped if the client has disconnected.
    pub(super) fn push(&self, lines: Vec<u8>) {
        for chunk in lines.chunks(CHUNK_BYTES) {
            self.unsent.update(|count| count + chunk.len());
            let _ = self.chunks.send(Bytes::copy_from_slice(chunk));
        }
    }

    /// Waits until more reports may be queued.
    ///
    /// # Errors
    /// 413 if the queue is full and the client does not read.
    pub(super) async fn wait_for_room(&self) -> Result<(), ApiError> {
        let mut count = self.unsent.count.subscribe();
        loop {
            let unsent = *count.borrow_and_update();
            let is_full = unsent >= UNSENT_BYTES_MAX
                || unsent > 0 && self.unsent.connection.is_response_memory_exhausted();
            if !is_full || self.chunks.is_closed() {
                return Ok(());
            }
            if tokio::time::timeout(STALL_MAX, count.changed()).await.is_err() {
                let message = format!(
                    "{unsent} bytes of reports are unread, and the limit is {UNSENT_BYTES_MAX}, or less while \
                     queued.max.request.bytes is exhausted: read the response while sending, or split the request"
                );
                return Err(error(413, 413, message));
            }
        }
    }
}

struct ReportBody {
    chunks: mpsc::UnboundedReceiver<Bytes>,
    unsent: UnsentBytes,
}

impl Stream for ReportBody {
    type Item = Result<Bytes, Infallible>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let chunk = ready!(self.chunks.poll_recv(cx));
        self.unsent.update(|count| count - chunk.as_ref().map_or(0, Bytes::len));
        Poll::Ready(chunk.map(Ok))
    }
}
