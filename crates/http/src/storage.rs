//! The routes of tiered storage: status, recovery points, verification and restores.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::http::StatusCode;
use chronik_base::BoxFuture;
use chronik_status::{
    RecoveryPointStatus, RemoteStatus, RestoreRequest, RestoreResponse, VerifyRequest, VerifyResponse,
};
use serde::Deserialize;

use crate::audit::AuditDetail;
use crate::error::ApiError;
use crate::extract::{Json, Query};
use crate::operation::Operation;
use crate::routes::Routes;

/// The timeout of the requests that wait for the object store.
const STORAGE_TIME_LIMIT: Duration = Duration::from_secs(660);

/// The cluster's view of the object store. Errors have the cause and the remedy.
pub trait RemoteStorageBackend: Send + Sync + 'static {
    /// Returns the figures by topic, or for the partitions of one topic.
    fn status(&self, topic: Option<String>) -> BoxFuture<Result<RemoteStatus, String>>;

    /// Writes a recovery point or, on a read replica, reads the latest one.
    fn sync(&self) -> BoxFuture<Result<RecoveryPointStatus, String>>;

    /// Checks some remote segments.
    fn verify(&self, request: VerifyRequest) -> BoxFuture<Result<VerifyResponse, String>>;

    /// Restores the cluster, or reports what that would do.
    fn restore(&self, request: RestoreRequest) -> BoxFuture<Result<RestoreResponse, String>>;
}

type Backend = State<Arc<dyn RemoteStorageBackend>>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StatusQuery {
    topic: Option<String>,
}

/// Returns the routes of tiered storage.
pub fn storage_routes(backend: Arc<dyn RemoteStorageBackend>) -> Routes {
    Routes::new("storage", "Tiered storage")
        .add(
            Operation::get(
                "/v1/storage/status",
                "storage_status",
                "Returns the cluster's use of the object store",
            )
            .query::<String>("topic", "List this topic's partitions instead of all topics")
            .responds::<RemoteStatus>("Sizes, upload lag, operations and the latest recovery point")
            .refuses(409, "The topic does not exist, or is not tiered"),
            status,
        )
        .add(
            Operation::post(
                "/v1/storage/sync",
                "storage_sync",
                "Uploads all committed records and writes a recovery point",
            )
            .responds::<RecoveryPointStatus>("The recovery point")
            .refuses(409, "No recovery point was written")
            .time_limit(STORAGE_TIME_LIMIT)
            .writes(),
            sync,
        )
        .add(
            Operation::post(
                "/v1/storage/verify",
                "storage_verify",
                "Checks remote segments for a few seconds",
            )
            .body::<VerifyRequest>("Repeat the request with `from` until `next` is null")
            .responds::<VerifyResponse>("The missing and corrupt objects")
            .refuses(409, "The segments cannot be checked")
            .time_limit(STORAGE_TIME_LIMIT)
            .writes(),
            verify,
        )
        .add(
            Operation::post(
                "/v1/cluster/restore",
                "cluster_restore",
                "Restores an empty cluster from a recovery point",
            )
            .body::<RestoreRequest>("The source")
            .responds::<RestoreResponse>("The recovery point of each partition")
            .refuses(409, "The cluster was not restored")
            .time_limit(STORAGE_TIME_LIMIT)
            .writes(),
            restore,
        )
        .with_state(backend)
}

fn conflict(code: &'static str) -> impl FnOnce(String) -> ApiError {
    move |error| ApiError::new(StatusCode::CONFLICT, code, error)
}

async fn status(
    State(backend): Backend,
    Query(query): Query<StatusQuery>,
) -> Result<Json<RemoteStatus>, ApiError> {
    let status = backend.status(query.topic).await;
    status.map(Json).map_err(conflict("not_tiered"))
}

async fn sync(
    State(backend): Backend,
) -> Result<(Extension<AuditDetail>, Json<RecoveryPointStatus>), ApiError> {
    let point = backend.sync().await.map_err(conflict("not_synced"))?;
    Ok((Extension(AuditDetail::This(format!("recovery point {}", point.number))), Json(point)))
}

async fn verify(
    State(backend): Backend,
    Json(request): Json<VerifyRequest>,
) -> Result<(Extension<AuditDetail>, Json<VerifyResponse>), ApiError> {
    let response = backend.verify(request).await.map_err(conflict("not_verified"))?;
    Ok((Extension(AuditDetail::Nothing), Json(response)))
}

async fn restore(
    State(backend): Backend,
    Json(request): Json<RestoreRequest>,
) -> Result<(Extension<AuditDetail>, Json<RestoreResponse>), ApiError> {
    let response = backend.restore(request).await.map_err(conflict("not_restored"))?;
    let RestoreResponse { recovery_point: point, users, acls, quotas, .. } = &response;
    let detail = match response.done {
        true => AuditDetail::This(format!(
            "restored recovery point {} of cluster {}: partitions={}, users={users}, acls={acls}, quotas={quotas}",
            point.number,
            point.cluster_id,
            response.partitions.len()
        )),
        false => AuditDetail::Nothing,
    };
    Ok((Extension(detail), Json(response)))
}
