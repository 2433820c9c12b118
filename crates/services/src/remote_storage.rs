//! Connects the routes of tiered storage to the broker.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_base::BoxFuture;
use chronik_broker::{Broker, RemoteStorage, TieringError};
use chronik_http::{RemoteStorageBackend, RemoteStorageFailure, Routes};
use chronik_status::{
    DetachResponse, PurgeResponse, RecoveryPointStatus, RemoteStatus, RestoreRequest, RestoreResponse,
    TopicRestoreRequest, TopicRestoreResponse, VerifyRequest, VerifyResponse,
};

use crate::apply::StartupApply;

/// Tiered storage, and the node's declared resources, if any.
struct BrokerStorage(Arc<RemoteStorage>, Option<Arc<StartupApply>>);

pub(crate) fn routes(broker: &Broker, apply: Option<StartupApply>) -> Routes {
    chronik_http::storage_routes(Arc::new(BrokerStorage(
        broker.remote_storage().clone(),
        apply.map(Arc::new),
    )))
}

fn failure(error: TieringError) -> RemoteStorageFailure {
    RemoteStorageFailure { is_unavailable: error.is_unavailable(), message: error.into() }
}

async fn restore(
    storage: &RemoteStorage,
    apply: Option<&StartupApply>,
    request: RestoreRequest,
) -> Result<RestoreResponse, TieringError> {
    let Some(apply) = apply.filter(|_| !request.dry_run) else {
        return storage.restore(request, BTreeSet::new()).await;
    };
    let declared = apply.before_restore().await.map_err(TieringError::Unavailable)?;
    let mut response = storage.restore(request, declared).await?;
    response.warnings.extend(apply.after_restore().await);
    Ok(response)
}

impl RemoteStorageBackend for BrokerStorage {
    fn status(&self, topic: Option<String>) -> BoxFuture<Result<RemoteStatus, RemoteStorageFailure>> {
        let storage = self.0.clone();
        Box::pin(async move { storage.status(topic).await.map_err(failure) })
    }

    fn sync(&self) -> BoxFuture<Result<RecoveryPointStatus, RemoteStorageFailure>> {
        let storage = self.0.clone();
        Box::pin(async move { storage.sync().await.map_err(failure) })
    }

    fn verify(&self, request: VerifyRequest) -> BoxFuture<Result<VerifyResponse, RemoteStorageFailure>> {
        let storage = self.0.clone();
        Box::pin(async move { storage.verify(request).await.map_err(failure) })
    }

    fn restore_topic(
        &self,
        request: TopicRestoreRequest,
    ) -> BoxFuture<Result<TopicRestoreResponse, RemoteStorageFailure>> {
        let storage = self.0.clone();
        Box::pin(async move { storage.restore_topic(request).await.map_err(failure) })
    }

    fn purge(&self) -> BoxFuture<Result<PurgeResponse, RemoteStorageFailure>> {
        let storage = self.0.clone();
        Box::pin(async move { storage.purge().await.map_err(failure) })
    }

    fn detach(&self) -> BoxFuture<Result<DetachResponse, RemoteStorageFailure>> {
        let storage = self.0.clone();
        Box::pin(async move { storage.detach().await.map_err(failure) })
    }

    fn claim(&self) -> BoxFuture<Result<(), RemoteStorageFailure>> {
        let storage = self.0.clone();
        Box::pin(async move { storage.claim().await.map_err(failure) })
    }

    fn restore(&self, request: RestoreRequest) -> BoxFuture<Result<RestoreResponse, RemoteStorageFailure>> {
        let (storage, apply) = (self.0.clone(), self.1.clone());
        // The restore is completed even if the connection breaks.
        let work =
            tokio::spawn(async move { restore(&storage, apply.as_deref(), request).await.map_err(failure) });
        Box::pin(async move { work.await.unwrap_or_else(|error| Err(failure(error.into()))) })
    }
}
