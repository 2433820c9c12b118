//! The node-level state that all components share.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use chronik_base::{Clock, NodeId, Timestamp, Uuid};
use chronik_quorum::Host;
use tokio::sync::Notify;

/// The node's identity, address, clock and shutdown signal.
pub(crate) struct Node {
    pub(crate) id: NodeId,
    /// Identifies this process in the metadata. Generated at each start.
    pub(crate) incarnation: Uuid,
    /// The listen address.
    pub(crate) address: SocketAddr,
    /// The data directory.
    pub(crate) data_path: PathBuf,
    /// The file system.
    pub(crate) host: Host,
    clock: Arc<dyn Clock>,
    is_closing: AtomicBool,
    closed: Notify,
}

impl Node {
    pub(crate) fn new(
        id: NodeId,
        incarnation: Uuid,
        address: SocketAddr,
        data_path: PathBuf,
        host: Host,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let (is_closing, closed) = (AtomicBool::new(false), Notify::new());
        Self { id, incarnation, address, data_path, host, clock, is_closing, closed }
    }

    /// Returns the monotonic time since the node started, for timeouts.
    pub(crate) fn now_ms(&self) -> u64 {
        self.clock.monotonic_ms()
    }

    /// Returns the wall-clock time, for record timestamps.
    pub(crate) fn wall_ms(&self) -> Timestamp {
        self.clock.wall_ms()
    }

    /// Signals shutdown, which completes [`Node::closing`].
    pub(crate) fn close(&self) {
        self.is_closing.store(true, Ordering::Release);
        self.closed.notify_waiters();
    }

    /// Returns whether the node is shutting down.
    pub(crate) fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::Acquire)
    }

    /// Completes when the node starts shutting down.
    pub(crate) async fn closing(&self) {
        let closed = self.closed.notified();
        if !self.is_closing() {
            closed.await;
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    struct Stopped;

    impl Clock for Stopped {
        fn wall_ms(&self) -> Timestamp {
            0
        }

        fn monotonic_ms(&self) -> u64 {
            0
        }
    }

    /// Node 1, whose clock stands still.
    pub(crate) fn node() -> Arc<Node> {
        let address = SocketAddr::from(([127, 0, 0, 1], 9092));
        Arc::new(Node::new(1, Uuid([1; 16]), address, PathBuf::new(), Host::default(), Arc::new(Stopped)))
    }
}
