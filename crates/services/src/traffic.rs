//! Samples the node's traffic, and serves it over HTTP.

use std::sync::Arc;

use chronik_access::{Operation as Right, ResourceKind};
use chronik_broker::{Broker, TRAFFIC_INTERVAL};
use chronik_http::axum::extract::State;
use chronik_http::axum::http::StatusCode;
use chronik_http::{ApiError, Json, Operation, Query, Requester, Routes};
use chronik_status::{TRAFFIC_ROWS_MAX, TrafficOrder, TrafficReport};
use serde::Deserialize;
use tokio::task::JoinHandle;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TrafficQuery {
    #[serde(default)]
    sort: TrafficOrder,
    limit: Option<usize>,
}

pub(crate) fn routes(broker: &Arc<Broker>) -> Routes {
    Routes::new("traffic", "Recent traffic")
        .add(
            Operation::get(
                "/v1/cluster/traffic",
                "cluster_traffic",
                "Returns the node's busiest topics, partitions, clients and principals",
            )
            .query::<TrafficOrder>("sort", "The figure to rank by; by default the bytes in and out")
            .query::<u64>("limit", "The maximum number of rows in each table: by default, and at most, 1,000")
            .responds::<TrafficReport>(
                "The rates of the last 10 to 15 seconds, without topics that the principal may not describe",
            ),
            report,
        )
        .with_state(broker.clone())
}

async fn report(
    State(broker): State<Arc<Broker>>,
    requester: Requester,
    Query(query): Query<TrafficQuery>,
) -> Result<Json<TrafficReport>, ApiError> {
    let limit = query.limit.unwrap_or(TRAFFIC_ROWS_MAX).min(TRAFFIC_ROWS_MAX);
    let report = chronik_tasks::spawn_blocking(move || {
        let is_shown = |topic: &str| requester.rights.sees(Right::Describe, ResourceKind::Topic, topic);
        broker.traffic_meter().report(query.sort, limit, &is_shown)
    });
    report.await.map(Json).map_err(|error| {
        ApiError::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            "failed",
            format!("failed to build the report: {error}"),
        )
    })
}

/// Samples the traffic until the task is aborted.
pub(crate) fn spawn_sampling(broker: Arc<Broker>) -> JoinHandle<()> {
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(TRAFFIC_INTERVAL).await;
            let broker = broker.clone();
            let _ = chronik_tasks::spawn_blocking(move || broker.traffic_meter().sample()).await;
        }
    })
}
