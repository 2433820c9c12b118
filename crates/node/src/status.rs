//! The node's status over HTTP: the broker's view of itself and of the cluster, and the broker and connection metrics.

use std::sync::Arc;

use chronik_base::{BoxFuture, NodeId};
use chronik_broker::Broker;
use chronik_http::NodeStatus;
use chronik_metrics::MetricsPage;
use chronik_status::{
    BalanceReport, ClusterStatus, LagReport, PromoteRequest, PromoteResponse, Refusal, StopCheck,
};

use crate::memory::RequestMemory;
use crate::metrics::NodeMetrics;
use crate::node_services::RunningServices;
use crate::registry::ConnectionRegistry;
use crate::tls::Tls;

/// The node's components that report a status.
pub(crate) struct NodeStatusSource {
    pub(crate) broker: Arc<Broker>,
    pub(crate) registry: Arc<ConnectionRegistry>,
    pub(crate) memory: Arc<RequestMemory>,
    pub(crate) services: Arc<dyn RunningServices>,
    pub(crate) certificates: Vec<Arc<Tls>>,
}

impl NodeStatus for NodeStatusSource {
    fn not_ready(&self) -> Option<String> {
        self.broker.not_ready()
    }

    fn not_in_sync(&self) -> BoxFuture<Option<String>> {
        let broker = self.broker.clone();
        Box::pin(async move { broker.not_in_sync().await })
    }

    fn check_stop(&self, node: Option<NodeId>) -> BoxFuture<StopCheck> {
        let broker = self.broker.clone();
        Box::pin(async move { broker.check_stop(node).await })
    }

    fn metrics(&self) -> String {
        let mut page = MetricsPage::new();
        let node = NodeMetrics {
            is_ready: self.broker.not_ready().is_none(),
            is_apply_failing: self.broker.has_apply_error(),
            has_different_settings: self.broker.has_different_settings(),
            connections: self.registry.count(),
            queued_bytes: self.memory.held(),
            queued_bytes_max: self.memory.limit(),
            data_dir: self.broker.data_path(),
            certificates: self.certificates.iter().flat_map(|tls| tls.certificates()).collect(),
        };
        node.write(&mut page);
        self.broker.write_metrics(&mut page);
        self.services.write_metrics(&mut page);
        page.finish()
    }

    fn cluster_status(&self) -> ClusterStatus {
        self.broker.cluster_status()
    }

    fn lag(&self, topic: Option<&str>, all: bool, limit: usize) -> LagReport {
        self.broker.lag_report(topic, all, limit)
    }

    fn balance(&self) -> BalanceReport {
        self.broker.balance_report()
    }

    fn promote(&self, request: PromoteRequest) -> BoxFuture<Result<PromoteResponse, Refusal>> {
        let broker = self.broker.clone();
        // The promotion is completed even if the connection breaks.
        let work = tokio::spawn(async move { broker.promote(request).await });
        Box::pin(async move {
            work.await.unwrap_or_else(|error| {
                Err(Refusal { error: error.to_string(), see: "the log of this node".to_owned() })
            })
        })
    }
}
