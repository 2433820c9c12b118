//! The interface through which the node's own routes read its state.

use std::sync::Arc;

use chronik_base::{BoxFuture, NodeId};
use chronik_status::{
    BalanceReport, ClusterStatus, LagReport, PromoteRequest, PromoteResponse, Refusal, StopCheck,
};

use crate::error::{ApiError, failed};

/// The node state that the routes expose.
pub trait NodeStatus: Send + Sync + 'static {
    /// Returns why the node is not ready, or `None` if it is.
    fn not_ready(&self) -> Option<String>;

    /// Returns why the node's replicas or metadata are not in sync, or `None` if they are.
    fn not_in_sync(&self) -> BoxFuture<Option<String>>;

    /// Checks whether a node, by default this one, is safe to stop.
    fn check_stop(&self, node: Option<NodeId>) -> BoxFuture<StopCheck>;

    /// Returns all metrics as OpenMetrics text.
    fn metrics(&self) -> String;

    /// Returns the node's view of the cluster.
    fn cluster_status(&self) -> ClusterStatus;

    /// Returns the follower lag of the partitions that this node leads, for one topic or all. Lists at most `limit`
    /// partitions: those with lag, or all of them with `all`.
    fn lag(&self, topic: Option<&str>, all: bool, limit: usize) -> LagReport;

    /// Returns the state and the plan of the background balancer.
    fn balance(&self) -> BalanceReport;

    /// Makes the node the only voter, or previews the effect.
    fn promote(&self, request: PromoteRequest) -> BoxFuture<Result<PromoteResponse, Refusal>>;
}

/// The handlers' reference to the node.
pub(crate) type SharedNodeStatus = Arc<dyn NodeStatus>;

/// Runs work that may take milliseconds on a blocking thread, so that it does not delay other requests.
pub(crate) async fn on_own_thread<T: Send + 'static>(
    node: SharedNodeStatus,
    work: impl FnOnce(&dyn NodeStatus) -> T + Send + 'static,
) -> Result<T, ApiError> {
    chronik_tasks::spawn_blocking(move || work(&*node)).await.map_err(|_| failed())
}
