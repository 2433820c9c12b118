//! The state of the consumer instances on this node.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik_access::Principal;
use chronik_base::sync::Mutex;
use chronik_base::{BoxFuture, KafkaApi, NodeId};
use chronik_client::{ClientError, Consumer};
use chronik_http::{ApiError, Requester, Rights, Slot};
use regex::bytes::Regex;
use tokio::sync::oneshot;

use super::format::EmbeddedFormat;
use crate::client::numbered as error;

/// The consumers of this node, by group and name.
pub(super) type Consumers = Arc<Mutex<InstancesByName>>;
pub(super) type InstancesByName = HashMap<(String, String), Arc<Instance>>;

pub(super) struct Instance {
    /// The only principal that may use the instance.
    pub(super) principal: Arc<Principal>,
    pub(super) rights: Arc<LatestRights>,
    pub(super) format: EmbeddedFormat,
    pub(super) commits: bool,
    pub(super) used: Mutex<Instant>,
    pub(super) consumer: tokio::sync::Mutex<InstanceState>,
    pub(super) _slot: Slot,
    /// Dropping it ends the task that watches for idleness.
    pub(super) _exists: oneshot::Sender<()>,
}

/// The permissions of an instance's latest request, whose token may name other groups than the first.
pub(super) struct LatestRights(pub(super) Mutex<Arc<dyn Rights>>);

impl KafkaApi for LatestRights {
    fn send_request(
        &self,
        node: Option<NodeId>,
        request: Bytes,
        limit: Duration,
    ) -> BoxFuture<Result<Bytes, String>> {
        let rights = self.0.lock().clone();
        rights.send_request(node, request, limit)
    }
}

pub(super) struct InstanceState {
    pub(super) consumer: Consumer,
    pub(super) committed: Instant,
    /// The topic pattern, for a pattern subscription.
    pub(super) pattern: Option<PatternSubscription>,
}

/// Returns the consumer instance, if it exists and belongs to `requester`.
pub(super) fn find(
    consumers: &Consumers,
    requester: &Requester,
    key: (String, String),
) -> Result<Arc<Instance>, ApiError> {
    let found = consumers.lock().get(&key).filter(|one| one.principal == requester.principal).cloned();
    let found = found.ok_or_else(|| error(404, 40_403, "Consumer instance not found."))?;
    *found.used.lock() = Instant::now();
    *found.rights.0.lock() = requester.rights.clone();
    Ok(found)
}

impl InstanceState {
    /// Commits the current positions. If the group has rebalanced without this member, it rejoins.
    pub(super) async fn commit(&mut self) {
        let _ = self.commit_positions().await;
        self.committed = Instant::now();
    }

    pub(super) async fn commit_positions(&self) -> Result<(), ClientError> {
        let positions = self.consumer.positions().iter();
        let offsets =
            positions.map(|(partition, offset)| (partition.clone(), (*offset, String::new()))).collect();
        self.consumer.commit(&offsets).await
    }
}

/// A pattern subscription.
pub(super) struct PatternSubscription {
    pub(super) names: Regex,
    /// When the pattern was last matched against all topics.
    pub(super) looked: Option<Instant>,
}
