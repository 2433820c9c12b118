//! The node-level state that all components share.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use chronik_base::sync::Mutex;
use chronik_base::{Clock, NodeId, Timestamp, Uuid};
use chronik_identity::{DiskEvidence, DiskVerdict};
use chronik_quorum::Host;
use tokio::sync::Notify;

/// The node's identity, address, clock and shutdown signal.
pub struct Node {
    /// The node's id.
    pub id: NodeId,
    /// Identifies this process in the metadata. Generated at each start.
    pub incarnation: Uuid,
    /// The listen address.
    pub address: SocketAddr,
    /// The data directory.
    pub data_path: PathBuf,
    /// The file system.
    pub host: Host,
    disk: Mutex<DiskEvidence>,
    clock: Arc<dyn Clock>,
    is_closing: AtomicBool,
    closed: Notify,
}

impl Node {
    /// Creates a node that is running.
    pub fn new(
        id: NodeId,
        incarnation: Uuid,
        address: SocketAddr,
        data_path: PathBuf,
        host: Host,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let (is_closing, closed) = (AtomicBool::new(false), Notify::new());
        Self { id, incarnation, address, data_path, host, disk: Mutex::default(), clock, is_closing, closed }
    }

    /// Adds to what is known about the node's disks, and returns the verdict on all of it.
    pub fn judge_disk(&self, add: impl FnOnce(&mut DiskEvidence)) -> DiskVerdict {
        let mut evidence = self.disk.lock();
        add(&mut evidence);
        evidence.verdict()
    }

    /// Returns the monotonic time since the node started, for timeouts.
    #[inline]
    pub fn now_ms(&self) -> u64 {
        self.clock.monotonic_ms()
    }

    /// Returns the wall-clock time, for record timestamps.
    #[inline]
    pub fn wall_ms(&self) -> Timestamp {
        self.clock.wall_ms()
    }

    /// Signals shutdown, which completes [`Node::closing`].
    pub fn close(&self) {
        self.is_closing.store(true, Ordering::Release);
        self.closed.notify_waiters();
    }

    /// Returns whether the node is shutting down.
    #[inline]
    pub fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::Acquire)
    }

    /// Completes when the node starts shutting down.
    pub async fn closing(&self) {
        let closed = self.closed.notified();
        if !self.is_closing() {
            closed.await;
        }
    }
}
