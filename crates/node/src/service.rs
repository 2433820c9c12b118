//! The interface between a connection and the broker.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use chronik_broker::{Broker, CloseReason, ConnectionContext, KafkaConnection, Outcome};
use tokio::sync::Semaphore;

use crate::owner::ConnectionOwner;
use crate::registry::RegisteredConnection;

/// Handles the request frames of one connection, in order.
pub trait Service: Send + Unpin + 'static {
    /// Handles one frame, without its length prefix. The request is sequenced before this returns, or before an
    /// [`Outcome::Deferred`] completes.
    fn handle(&self, frame: Bytes) -> Outcome;

    /// Returns whether the client is served, which is after authentication if that is required. Once true, it stays
    /// true.
    fn serves_client(&self) -> bool;

    /// Called once, when the client is served and uses the Kafka protocol. Returns the owner that it is charged to.
    ///
    /// # Errors
    /// A connection limit is reached.
    fn admit(&self) -> Result<ConnectionOwner, CloseReason>;

    /// Signals that all frames of one read, `bytes` in total, were handled.
    fn end_of_read(&mut self, bytes: usize);

    /// Signals that the client has closed its end. Pending requests still get their responses.
    fn end_of_input(&self) {}

    /// Ready if more requests may be read. Otherwise the task is woken when they may.
    fn poll_unpressured(&mut self, cx: &mut Context<'_>) -> Poll<()>;
}

/// A connection whose read returned this many bytes is a bulk sender, and gets backpressure while the log has a
/// backlog: 32 KiB.
const BULK_BYTES: usize = 32 << 10;

/// A request of this size may have enough elements to occupy a thread for tens of milliseconds: 256 KiB. That does
/// not apply to Produce, whose size is mostly records.
const LARGE_REQUEST_BYTES: usize = 256 << 10;

/// The first bytes of a Produce request: its API key.
const PRODUCE: [u8; 2] = [0, 0];

/// The broker, as used by one connection.
pub struct BrokerService {
    broker: Arc<Broker>,
    connection: Arc<KafkaConnection>,
    context: Arc<ConnectionContext>,
    registered: Arc<RegisteredConnection>,
    large_requests: Arc<Semaphore>,
    /// Completes when storage has caught up. Present only while storage is behind.
    relief: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl BrokerService {
    /// Passes requests of the connection `context` to `broker`. Each large request takes a permit of
    /// `large_requests` while it is handled.
    pub fn new(
        broker: Arc<Broker>,
        context: Arc<ConnectionContext>,
        registered: Arc<RegisteredConnection>,
        large_requests: Arc<Semaphore>,
    ) -> Self {
        let connection = broker.connect(context.clone());
        Self { broker, connection, context, registered, large_requests, relief: None }
    }

    /// Handles a request on a blocking thread, so that the workers go on serving other connections.
    #[cold]
    fn handle_large(&self, frame: Bytes) -> Outcome {
        let (broker, connection, permits) =
            (self.broker.clone(), self.connection.clone(), self.large_requests.clone());
        Outcome::Deferred(Box::pin(async move {
            let permit = permits.acquire_owned().await;
            let handled = chronik_tasks::spawn_blocking(move || {
                let _permit = permit;
                let outcome = connection.handle(frame);
                broker.end_of_read();
                // Many handlers build their response when they are first polled.
                let mut cx = Context::from_waker(Waker::noop());
                match outcome {
                    Outcome::Pending(mut work) => match work.as_mut().poll(&mut cx) {
                        Poll::Ready(response) => Outcome::Ready(response),
                        Poll::Pending => Outcome::Pending(work),
                    },
                    outcome => outcome,
                }
            });
            handled.await.unwrap_or_else(|error| {
                Outcome::Close(CloseReason { kind: "request handler failed", detail: error.to_string() })
            })
        }))
    }
}

impl Service for BrokerService {
    fn handle(&self, frame: Bytes) -> Outcome {
        if frame.len() >= LARGE_REQUEST_BYTES && !frame.starts_with(&PRODUCE) && self.serves_client() {
            return self.handle_large(frame);
        }
        self.connection.handle(frame)
    }

    fn serves_client(&self) -> bool {
        self.broker.serves(&self.context)
    }

    fn admit(&self) -> Result<ConnectionOwner, CloseReason> {
        let owner = ConnectionOwner::new(self.context.principal(), self.context.peer.ip());
        match self.registered.identify(&owner, false) {
            Ok(()) => Ok(owner),
            Err(limit) => Err(CloseReason { kind: "connection limit", detail: limit.to_string() }),
        }
    }

    fn end_of_input(&self) {
        self.context.note_closed();
    }

    fn end_of_read(&mut self, bytes: usize) {
        self.broker.end_of_read();
        if bytes >= BULK_BYTES && self.broker.has_backlog() {
            let broker = self.broker.clone();
            self.relief = Some(Box::pin(async move { broker.backlog_shrunk().await }));
        }
    }

    fn poll_unpressured(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            if let Some(relief) = &mut self.relief {
                ready!(relief.as_mut().poll(cx));
                self.relief = None;
            }
            if !self.broker.pressured() {
                return Poll::Ready(());
            }
            let broker = self.broker.clone();
            self.relief = Some(Box::pin(async move { broker.pressure_relieved().await }));
        }
    }
}
