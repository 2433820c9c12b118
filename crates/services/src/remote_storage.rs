//! Connects the routes of tiered storage to the broker.

use std::sync::Arc;

use chronik_base::BoxFuture;
use chronik_broker::{Broker, RemoteStorage};
use chronik_http::{RemoteStorageBackend, Routes};
use chronik_status::{
    DetachResponse, PurgeResponse, RecoveryPointStatus, RemoteStatus, RestoreRequest, RestoreResponse,
    TopicRestoreRequest, TopicRestoreResponse, VerifyRequest, VerifyResponse,
};

struct BrokerStorage(Arc<RemoteStorage>);

pub(crate) fn routes(broker: &Broker) -> Routes {
    chronik_http::storage_routes(Arc::new(BrokerStorage(broker.remote_storage().clone())))
}

impl RemoteStorageBackend for BrokerStorage {
    fn status(&self, topic: Option<String>) -> BoxFuture<Result<RemoteStatus, String>> {
        let storage = self.0.clone();
        Box::pin(async move { storage.status(topic).await })
    }

    fn sync(&self) -> BoxFuture<Result<RecoveryPointStatus, String>> {
        let storage = self.0.clone();
        Box::pin(async move { storage.sync().await })
    }

    fn verify(&self, request: VerifyRequest) -> BoxFuture<Result<VerifyResponse, String>> {
        let storage = self.0.clone();
        Box::pin(async move { storage.verify(request).await })
    }

    fn restore_topic(&self, request: TopicRestoreRequest) -> BoxFuture<Result<TopicRestoreResponse, String>> {
        let storage = self.0.clone();
        Box::pin(async move { storage.restore_topic(request).await })
    }

    fn purge(&self) -> BoxFuture<Result<PurgeResponse, String>> {
        let storage = self.0.clone();
        Box::pin(async move { storage.purge().await })
    }

    fn detach(&self) -> BoxFuture<Result<DetachResponse, String>> {
        let storage = self.0.clone();
        Box::pin(async move { storage.detach().await })
    }

    fn claim(&self) -> BoxFuture<Result<(), String>> {
        let storage = self.0.clone();
        Box::pin(async move { storage.claim().await })
    }

    fn restore(&self, request: RestoreRequest) -> BoxFuture<Result<RestoreResponse, String>> {
        let storage = self.0.clone();
        // The restore is completed even if the connection breaks.
        let work = tokio::spawn(async move { storage.restore(request).await });
        Box::pin(async move { work.await.unwrap_or_else(|error| Err(error.to_string())) })
    }
}
