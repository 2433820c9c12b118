//! Consumer instances that run on this node as group members, and that HTTP clients poll.

mod lifecycle;
mod offsets;
mod records;
mod subscriptions;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik_access::Principal;
use chronik_base::sync::Mutex;
use chronik_base::{BoxFuture, KafkaApi, NodeId};
use chronik_client::{ClientError, Consumer, TopicPartition};
use chronik_http::axum::http::Method;
use chronik_http::schemars::JsonSchema;
use chronik_http::{ApiError, Operation, Path, Requester, Rights, Routes, Slot};
use serde::Deserialize;
use tokio::sync::oneshot;

use self::subscriptions::PatternSubscription;
use super::format::EmbeddedFormat;
use super::{V2State, error};
use crate::lenient::Lenient;

/// The consumers of this node, by group and name.
pub(super) type Consumers = Arc<Mutex<InstancesByName>>;
type InstancesByName = HashMap<(String, String), Arc<Instance>>;

pub(super) struct Instance {
    /// The only principal that may use the instance.
    principal: Arc<Principal>,
    rights: Arc<LatestRights>,
    format: EmbeddedFormat,
    commits: bool,
    used: Mutex<Instant>,
    consumer: tokio::sync::Mutex<InstanceState>,
    _slot: Slot,
    /// Dropping it ends the task that watches for idleness.
    _exists: oneshot::Sender<()>,
}

/// The permissions of an instance's latest request, whose token may name other groups than the first.
struct LatestRights(Mutex<Arc<dyn Rights>>);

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

struct InstanceState {
    consumer: Consumer,
    committed: Instant,
    /// The topic pattern, for a pattern subscription.
    pattern: Option<PatternSubscription>,
}

#[derive(Deserialize, JsonSchema)]
struct RequestedPartition {
    topic: String,
    partition: Lenient<i32>,
}

#[derive(Deserialize, JsonSchema)]
struct RequestedPartitions {
    partitions: Vec<RequestedPartition>,
}

impl RequestedPartitions {
    fn into_vec(self) -> Vec<TopicPartition> {
        self.partitions.into_iter().map(|one| (one.topic, one.partition.0)).collect()
    }
}

type InstancePath = Path<(String, String)>;

pub(super) fn add(routes: Routes<V2State>) -> Routes<V2State> {
    offsets::add(records::add(subscriptions::add(lifecycle::add(routes))))
}

/// Declares an operation on one consumer instance.
fn of(method: Method, path: &'static str, id: &'static str, about: &'static str) -> Operation {
    Operation::new(method, path, id, about)
        .for_authenticated()
        .numbers_errors()
        .path::<String>("group", "The group")
        .path::<String>("instance", "The consumer instance")
        .refuses(404, "The consumer instance does not exist on this node")
}

/// Returns the consumer instance, if it exists and belongs to `requester`.
fn find(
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
    async fn commit(&mut self) {
        let _ = self.commit_positions().await;
        self.committed = Instant::now();
    }

    async fn commit_positions(&self) -> Result<(), ClientError> {
        let positions = self.consumer.positions().iter();
        let offsets =
            positions.map(|(partition, offset)| (partition.clone(), (*offset, String::new()))).collect();
        self.consumer.commit(&offsets).await
    }
}
