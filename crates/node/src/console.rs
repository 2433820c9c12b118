//! Connects the web console to the node, and samples the statistics that it shows.

use std::sync::Arc;

use chronik_base::{BoxFuture, NodeId};
use chronik_broker::{Broker, Traffic};
use chronik_console::{ConsoleBackend, LAG_INTERVAL, MetricsHistory, MetricsSample, SAMPLE_INTERVAL};
use chronik_http::Routes;
use chronik_schema_registry::Registry;
use chronik_status::{ClusterStatus, TopicSummary};
use tokio::task::JoinHandle;
use tokio::time::MissedTickBehavior;

struct ConsoleNode(Arc<Broker>);

impl ConsoleBackend for ConsoleNode {
    fn status(&self) -> ClusterStatus {
        self.0.cluster_status()
    }

    fn topics(&self, is_wanted: &dyn Fn(&str) -> bool) -> Vec<TopicSummary> {
        self.0.topics(is_wanted)
    }

    fn group_lags(&self, coordinator: NodeId, group: String) -> BoxFuture<Vec<(u32, u64)>> {
        let broker = self.0.clone();
        Box::pin(async move { broker.group_lags(coordinator, &group).await })
    }
}

/// Returns the console's routes.
pub(crate) fn routes(
    broker: &Arc<Broker>,
    history: &Arc<MetricsHistory>,
    registry: &Arc<Registry>,
) -> Routes {
    chronik_console::routes(Arc::new(ConsoleNode(broker.clone())), history.clone(), registry.clone())
}

/// Samples statistics until the task is aborted.
pub(crate) fn spawn_history(broker: Arc<Broker>, history: Arc<MetricsHistory>) -> JoinHandle<()> {
    tokio::spawn(async move {
        let mut ticks = tokio::time::interval(SAMPLE_INTERVAL);
        loop {
            ticks.tick().await;
            history.add(figures(&broker));
        }
    })
}

/// Samples consumer group lag until the task is aborted.
pub(crate) fn spawn_lags(broker: Arc<Broker>) -> JoinHandle<()> {
    tokio::spawn(async move {
        let mut ticks = tokio::time::interval(LAG_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let broker = broker.clone();
            // This waits for partition leaders, so it runs on a blocking thread.
            let _ = tokio::task::spawn_blocking(move || broker.note_group_lags()).await;
        }
    })
}

fn figures(broker: &Broker) -> MetricsSample {
    let Traffic { records_in, bytes_in, bytes_out, acknowledged, acknowledged_us } = broker.traffic();
    let disk = rustix::fs::statvfs(broker.data_path()).map_or((0, 0), |disk| {
        let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
        (bytes(disk.f_blocks.saturating_sub(disk.f_bavail)), bytes(disk.f_blocks))
    });
    MetricsSample { records_in, bytes_in, bytes_out, acknowledged, acknowledged_us, disk }
}
