//! The routes of tiered storage: status, recovery points, verification and restores.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Bytes;
use axum::extract::{FromRequest, Request, State};
use axum::http::StatusCode;
use chronik_base::BoxFuture;
use chronik_status::{
    DetachResponse, PurgeResponse, RecoveryPointStatus, RemoteStatus, RestoreRequest, RestoreResponse,
    TopicRestoreRequest, TopicRestoreResponse, VerifyRequest, VerifyResponse,
};
use serde::Deserialize;

use crate::audit::AuditDetail;
use crate::error::ApiError;
use crate::extract::{Json, Query};
use crate::operation::Operation;
use crate::routes::Routes;

/// The timeout of the requests that wait for the object store.
const STORAGE_TIME_LIMIT: Duration = Duration::from_secs(660);
const UNAVAILABLE: &str = "The object store, a node or a leader is unavailable, or the request timed out";

/// Why a request to a [`RemoteStorageBackend`] failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteStorageFailure {
    /// Whether the cause is an outage, so that the same request may succeed later.
    pub is_unavailable: bool,
    /// The cause and the remedy.
    pub message: String,
}

/// The cluster's view of the object store.
pub trait RemoteStorageBackend: Send + Sync + 'static {
    /// Returns the figures by topic, or for the partitions of one topic.
    fn status(&self, topic: Option<String>) -> BoxFuture<Result<RemoteStatus, RemoteStorageFailure>>;

    /// Writes a recovery point or, on a read replica, reads the latest one.
    fn sync(&self) -> BoxFuture<Result<RecoveryPointStatus, RemoteStorageFailure>>;

    /// Checks some remote segments.
    fn verify(&self, request: VerifyRequest) -> BoxFuture<Result<VerifyResponse, RemoteStorageFailure>>;

    /// Restores the cluster, or reports what that would do.
    fn restore(&self, request: RestoreRequest) -> BoxFuture<Result<RestoreResponse, RemoteStorageFailure>>;

    /// Starts restoring a topic, and returns the result or the progress.
    fn restore_topic(
        &self,
        request: TopicRestoreRequest,
    ) -> BoxFuture<Result<TopicRestoreResponse, RemoteStorageFailure>>;

    /// Deletes everything that only the grace period keeps.
    fn purge(&self) -> BoxFuture<Result<PurgeResponse, RemoteStorageFailure>>;

    /// Starts copying a source cluster's objects, and returns the progress.
    fn detach(&self) -> BoxFuture<Result<DetachResponse, RemoteStorageFailure>>;

    /// Lets a copy of a cluster take the original's place in the store.
    fn claim(&self) -> BoxFuture<Result<(), RemoteStorageFailure>>;
}

type Backend = State<Arc<dyn RemoteStorageBackend>>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StatusQuery {
    topic: Option<String>,
}

/// Rejects a query and any body but `{}`, so that a guessed `dry_run` or `topic` does not erase everything.
struct NoParameters;

impl<S: Send + Sync> FromRequest<S> for NoParameters {
    type Rejection = ApiError;

    async fn from_request(request: Request, state: &S) -> Result<Self, ApiError> {
        let has_query = request.uri().query().is_some_and(|query| !query.is_empty());
        match Bytes::from_request(request, state).await {
            Ok(body) if !has_query && matches!(body.trim_ascii(), b"" | b"{}") => Ok(Self),
            _ => Err(ApiError::new(
                StatusCode::BAD_REQUEST,
                "bad_body",
                "this operation has no parameters, and applies to the whole cluster",
            )
            .hint("send no query and no body")),
        }
    }
}

/// Returns the routes of tiered storage.
pub fn storage_routes(backend: Arc<dyn RemoteStorageBackend>) -> Routes {
    with_maintenance(Routes::new("storage", "Tiered storage"))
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
            .refuses(503, UNAVAILABLE)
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
            .refuses(503, UNAVAILABLE)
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
            .refuses(503, UNAVAILABLE)
            .time_limit(STORAGE_TIME_LIMIT)
            .writes(),
            restore,
        )
        .with_state(backend)
}

/// Adds the routes that undo or complete deletions, and those that change who owns the objects.
fn with_maintenance(routes: Routes<Arc<dyn RemoteStorageBackend>>) -> Routes<Arc<dyn RemoteStorageBackend>> {
    let change = |path, id, summary| {
        Operation::post(path, id, summary)
            .refuses(400, "A parameter is unknown or invalid")
            .refuses(409, "The cause, and the remedy")
            .refuses(503, UNAVAILABLE)
            .time_limit(STORAGE_TIME_LIMIT)
            .writes()
    };
    routes
        .add(
            change(
                "/v1/storage/restore-topic",
                "storage_restore_topic",
                "Creates a topic from a recovery point",
            )
            .body::<TopicRestoreRequest>("Repeat the request while `running` is true")
            .responds::<TopicRestoreResponse>("The progress, or the restored partitions"),
            restore_topic,
        )
        .add(
            change(
                "/v1/storage/purge",
                "storage_purge",
                "Erases deleted records and earlier recovery points",
            )
            .responds::<PurgeResponse>("The number of deleted objects"),
            purge,
        )
        .add(
            change("/v1/storage/detach", "storage_detach", "Copies the objects of a source cluster")
                .responds::<DetachResponse>("The progress after a few seconds"),
            detach,
        )
        .add(
            change(
                "/v1/storage/claim",
                "storage_claim",
                "Lets a copied cluster, or a new directory of the bucket, replace its original",
            )
            .responds::<RemoteStatus>("The status afterwards"),
            claim,
        )
}

fn failed_as(code: &'static str) -> impl FnOnce(RemoteStorageFailure) -> ApiError {
    move |RemoteStorageFailure { is_unavailable, message }| {
        let status = if is_unavailable { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::CONFLICT };
        ApiError::new(status, code, message)
    }
}

async fn status(
    State(backend): Backend,
    Query(query): Query<StatusQuery>,
) -> Result<Json<RemoteStatus>, ApiError> {
    let status = backend.status(query.topic).await;
    status.map(Json).map_err(failed_as("not_tiered"))
}

async fn sync(
    State(backend): Backend,
) -> Result<(Extension<AuditDetail>, Json<RecoveryPointStatus>), ApiError> {
    let point = backend.sync().await.map_err(failed_as("not_synced"))?;
    Ok((Extension(AuditDetail::This(format!("recovery point {}", point.number))), Json(point)))
}

async fn verify(
    State(backend): Backend,
    Json(request): Json<VerifyRequest>,
) -> Result<(Extension<AuditDetail>, Json<VerifyResponse>), ApiError> {
    let response = backend.verify(request).await.map_err(failed_as("not_verified"))?;
    Ok((Extension(AuditDetail::Nothing), Json(response)))
}

async fn restore(
    State(backend): Backend,
    Json(request): Json<RestoreRequest>,
) -> Result<(Extension<AuditDetail>, Json<RestoreResponse>), ApiError> {
    let response = backend.restore(request).await.map_err(failed_as("not_restored"))?;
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

async fn restore_topic(
    State(backend): Backend,
    Json(request): Json<TopicRestoreRequest>,
) -> Result<(Extension<AuditDetail>, Json<TopicRestoreResponse>), ApiError> {
    let configs = String::from_iter(request.configs.iter().map(|(name, value)| format!(" {name}={value}")));
    let names = format!(
        "topic {:.300} as {:.300}{configs:.1000}",
        request.topic,
        request.new_name.as_ref().unwrap_or(&request.topic)
    );
    let dry_run = request.dry_run;
    let response = backend.restore_topic(request).await.map_err(failed_as("not_restored"))?;
    let detail = match &response.recovery_point {
        _ if dry_run => AuditDetail::Nothing,
        Some(point) => AuditDetail::This(format!("restored {names} from recovery point {}", point.number)),
        // It completes without another request.
        None => AuditDetail::This(format!("restoring {names}")),
    };
    Ok((Extension(detail), Json(response)))
}

async fn purge(
    State(backend): Backend,
    _: NoParameters,
) -> Result<(Extension<AuditDetail>, Json<PurgeResponse>), ApiError> {
    let response = backend.purge().await.map_err(failed_as("not_purged"))?;
    let detail =
        format!("purged: recovery_points={}, objects={}", response.recovery_points, response.objects);
    Ok((Extension(AuditDetail::This(detail)), Json(response)))
}

async fn detach(
    State(backend): Backend,
    _: NoParameters,
) -> Result<(Extension<AuditDetail>, Json<DetachResponse>), ApiError> {
    let response = backend.detach().await.map_err(failed_as("not_detached"))?;
    let detail = format!("dependent_partitions={}", response.dependent_partitions);
    Ok((Extension(AuditDetail::This(detail)), Json(response)))
}

async fn claim(
    State(backend): Backend,
    _: NoParameters,
) -> Result<(Extension<AuditDetail>, Json<RemoteStatus>), ApiError> {
    backend.claim().await.map_err(failed_as("not_claimed"))?;
    let status = backend.status(None).await.map_err(failed_as("not_claimed"))?;
    Ok((Extension(AuditDetail::This("claimed the object store".to_owned())), Json(status)))
}
