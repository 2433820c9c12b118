//! The interface between a connection and the broker.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use chronik_broker::{Broker, CloseReason, ConnectionContext, Outcome};

use crate::owner::Owner;
use crate::registry::RegisteredConnection;

/// Takes the request frames of one connection, in order.
pub trait Service: Send + Unpin + 'static {
    /// Takes one frame, without its length prefix. Everything that fixes the order of requests happens before
    /// this returns, or before an [`Outcome::Later`] ends.
    fn handle(&self, frame: Bytes) -> Outcome;

    /// Whether the client is served: where it must sign in, once it has. From then on it always is.
    fn serves_client(&self) -> bool;

    /// Called once, when the client is served and speaks Kafka's protocol. Returns whom it is charged to.
    ///
    /// # Errors
    /// A limit on connections leaves no room for it.
    fn admit(&self) -> Result<Owner, CloseReason>;

    /// All frames of one read were handled. They had so many bytes.
    fn end_of_read(&mut self, bytes: usize);

    /// Ready if more requests may be read. Otherwise the task is woken when they may.
    fn poll_unpressured(&mut self, cx: &mut Context<'_>) -> Poll<()>;
}

/// A connection whose read brought so many bytes sends in bulk, and gives way while the log has a backlog: 32 KiB.
const BULK_BYTES: usize = 32 << 10;

/// The broker, from the side of one connection.
pub struct BrokerService {
    broker: Arc<Broker>,
    context: Arc<ConnectionContext>,
    registered: Arc<RegisteredConnection>,
    /// Ends when storage has caught up. Only present while it is behind.
    relief: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl BrokerService {
    /// Passes requests of the connection `context` to `broker`.
    pub fn new(
        broker: Arc<Broker>,
        context: Arc<ConnectionContext>,
        registered: Arc<RegisteredConnection>,
    ) -> Self {
        Self { broker, context, registered, relief: None }
    }
}

impl Service for BrokerService {
    fn handle(&self, frame: Bytes) -> Outcome {
        self.broker.handle(&self.context, frame)
    }

    fn serves_client(&self) -> bool {
        self.broker.serves(&self.context)
    }

    fn admit(&self) -> Result<Owner, CloseReason> {
        let owner = Owner::new(self.context.principal(), self.context.peer.ip());
        match self.registered.identify(&owner, false) {
            Ok(()) => Ok(owner),
            Err(limit) => Err(CloseReason { kind: "connection limit", detail: limit.to_string() }),
        }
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
