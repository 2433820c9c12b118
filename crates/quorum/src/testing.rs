//! Starts a single node for unit tests. `tests/` has whole clusters.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{BoxFuture, CallError, Clock, NodeId, Timestamp, Transport, Uuid};
use tempfile::TempDir;
use tokio::time::Instant;

use crate::options::{QuorumMode, QuorumOptions, RegistrationOptions};
use crate::quorum::Quorum;

struct RealClock(Instant);

impl Clock for RealClock {
    fn wall_ms(&self) -> Timestamp {
        1_700_000_000_000
    }

    fn monotonic_ms(&self) -> u64 {
        self.0.elapsed().as_millis() as u64
    }
}

/// The incarnation of every other node.
pub(crate) const CALLER: Uuid = Uuid([9; 16]);

/// A transport that reaches no node.
struct Nowhere;

impl Transport for Nowhere {
    fn caller_incarnation(&self, _: NodeId) -> Option<Uuid> {
        Some(CALLER)
    }

    fn call(&self, to: NodeId, _: u8, _: Bytes, _: Duration) -> BoxFuture<Result<Bytes, CallError>> {
        Box::pin(std::future::ready(Err(CallError::UnknownNode(to))))
    }
}

/// Starts node 1, with its data in a temporary directory.
pub(crate) async fn node(mode: QuorumMode) -> (Quorum, TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let id = Uuid::from_random([1; 16]);
    let options = QuorumOptions {
        data_dir: folder.path().to_owned(),
        host: Default::default(),
        mode,
        registration: RegistrationOptions {
            node_id: 1,
            keeps_id: false,
            rack: None,
            endpoints: Vec::new(),
            incarnation: id,
            directory: id,
        },
        cluster_id: None,
        new_cluster_id: id,
        transport: Some(Arc::new(Nowhere)),
        clock: Arc::new(RealClock(Instant::now())),
        durable: false,
        timing: Default::default(),
        raft: Default::default(),
        ready: true,
        replicate_everything: false,
        rebalance_leaders: true,
        manual_feature_upgrades: false,
        on_change: Box::new(|_| {}),
        on_restart: Box::new(|_| {}),
    };
    (Quorum::start(options).await.unwrap(), folder)
}
