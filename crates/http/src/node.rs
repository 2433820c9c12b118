//! The node's own routes: health, metrics, and its view of the cluster.

use axum::Extension;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use chronik_base::NodeId;
use chronik_status::{
    BalanceReport, ClusterStatus, LagReport, PARTITIONS_DEFAULT, PromoteRequest, PromoteResponse, StopCheck,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::audit::AuditDetail;
use crate::error::ApiError;
use crate::extract::{Json, Query};
use crate::metrics;
use crate::node_status::{SharedNodeStatus, on_own_thread};
use crate::operation::{JSON, Operation};
use crate::routes::Routes;

/// The hard limit on the partitions in a lag report.
const LIMIT_MAX: usize = 100_000;

#[derive(Serialize, JsonSchema)]
struct Health {
    /// `live`, `ready`, `not ready`, `in sync` or `not in sync`.
    status: &'static str,
    /// Why the check failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

/// The parameters of a lag request.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LagQuery {
    topic: Option<String>,
    #[serde(default)]
    all: bool,
    limit: Option<usize>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StopQuery {
    node: Option<NodeId>,
}

/// Returns the health and metrics routes.
pub(crate) fn observability(node: SharedNodeStatus) -> Routes {
    Routes::new("observability", "Health and metrics")
        .add(
            Operation::get("/health/live", "health_live", "Liveness check")
                .public()
                .responds::<Health>("The process is running"),
            live,
        )
        .add(
            Operation::get("/health/ready", "health_ready", "Readiness check")
                .public()
                .responds::<Health>("The node can serve all requests")
                .responds_with::<Health>(503, JSON, "The node is not ready; the body has the reason"),
            ready,
        )
        .add(
            Operation::get(
                "/health/in-sync",
                "health_in_sync",
                "Checks whether the node's replicas and metadata are in sync",
            )
            .public()
            .responds::<Health>("The node is ready and in sync")
            .responds_with::<Health>(
                503,
                JSON,
                "The node is not in sync; the body has the reason",
            ),
            in_sync,
        )
        .add(
            Operation::get("/metrics", "metrics", "Returns all metrics")
                .responds_as::<String>("text/plain", "The metrics")
                .responds_as::<String>("application/openmetrics-text", "The metrics"),
            metrics::metrics,
        )
        .with_state(node)
}

/// Returns the cluster status and administration routes.
pub(crate) fn cluster(node: SharedNodeStatus) -> Routes {
    Routes::new("cluster", "Cluster status and administration")
        .add(
            Operation::get("/v1/cluster/status", "cluster_status", "Returns the node's view of the cluster")
                .responds::<ClusterStatus>("Nodes, unhealthy partitions, and problems"),
            status,
        )
        .add(
            Operation::get(
                "/v1/cluster/lag",
                "cluster_lag",
                "Returns the follower lag of the partitions that this node leads",
            )
            .query::<String>("topic", "Only this topic")
            .query::<bool>("all", "Include partitions without lag")
            .query::<u64>("limit", "The maximum number of partitions: 1,000 by default, capped at 100,000")
            .responds::<LagReport>("The lag of each follower, and of each partition"),
            lag,
        )
        .add(
            Operation::get(
                "/v1/cluster/safe-to-stop",
                "cluster_safe_to_stop",
                "Checks whether a node is safe to stop",
            )
            .query::<NodeId>("node", "The node's id; by default the node that responds")
            .responds::<StopCheck>("Every partition and the metadata quorum stay available without it")
            .refuses(409, "The node is not safe to stop, or safety cannot be determined"),
            safe_to_stop,
        )
        .add(
            Operation::get(
                "/v1/cluster/balance",
                "cluster_balance",
                "Returns the state and the plan of the background balancer",
            )
            .responds::<BalanceReport>("The plan with its reasons, if this node is the metadata leader"),
            balance,
        )
        .add(
            Operation::post(
                "/v1/cluster/promote",
                "cluster_promote",
                "Promotes the node to the only voter of the metadata quorum, or previews the effect",
            )
            .body::<PromoteRequest>("Without `voters_are_gone`, this is a dry run")
            .responds::<PromoteResponse>("The result, or the preview")
            .refuses(409, "The node cannot be promoted")
            .writes(),
            promote,
        )
        .with_state(node)
}

async fn live() -> Json<Health> {
    Json(Health { status: "live", reason: None })
}

async fn ready(State(node): State<SharedNodeStatus>) -> Response {
    match node.not_ready() {
        None => Json(Health { status: "ready", reason: None }).into_response(),
        Some(reason) => {
            let health = Health { status: "not ready", reason: Some(reason) };
            (StatusCode::SERVICE_UNAVAILABLE, Json(health)).into_response()
        }
    }
}

async fn in_sync(State(node): State<SharedNodeStatus>) -> (StatusCode, Json<Health>) {
    match node.not_in_sync().await {
        None => (StatusCode::OK, Json(Health { status: "in sync", reason: None })),
        reason => (StatusCode::SERVICE_UNAVAILABLE, Json(Health { status: "not in sync", reason })),
    }
}

async fn safe_to_stop(
    State(node): State<SharedNodeStatus>,
    Query(query): Query<StopQuery>,
) -> Result<Json<StopCheck>, ApiError> {
    let check = node.check_stop(query.node).await;
    if check.safe {
        return Ok(Json(check));
    }
    let hint = "`chronik cluster status` lists the nodes, and what is down or behind; a partition with no replica to spare \
                needs a higher replication factor";
    Err(ApiError::new(StatusCode::CONFLICT, "not_safe_to_stop", check.reasons.join("; ")).hint(hint))
}

async fn status(State(node): State<SharedNodeStatus>) -> Result<Json<ClusterStatus>, ApiError> {
    on_own_thread(node, |node| node.cluster_status()).await.map(Json)
}

async fn lag(
    State(node): State<SharedNodeStatus>,
    Query(query): Query<LagQuery>,
) -> Result<Json<LagReport>, ApiError> {
    let limit = query.limit.unwrap_or(PARTITIONS_DEFAULT).min(LIMIT_MAX);
    on_own_thread(node, move |node| node.lag(query.topic.as_deref(), query.all, limit)).await.map(Json)
}

async fn balance(State(node): State<SharedNodeStatus>) -> Result<Json<BalanceReport>, ApiError> {
    on_own_thread(node, |node| node.balance()).await.map(Json)
}

async fn promote(
    State(node): State<SharedNodeStatus>,
    Json(request): Json<PromoteRequest>,
) -> Result<(Extension<AuditDetail>, Json<PromoteResponse>), ApiError> {
    let response = node.promote(request).await.map_err(|refusal| {
        ApiError::new(StatusCode::CONFLICT, "not_promoted", refusal.error)
            .hint(format!("see {}", refusal.see))
    })?;
    let what = if response.done {
        AuditDetail::This(format!(
            "promoted node {} to the only voter, removing {:?}",
            response.node_id, response.former_voters
        ))
    } else {
        AuditDetail::Nothing
    };
    Ok((Extension(what), Json(response)))
}
