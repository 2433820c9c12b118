//! Connects the routes of tiered storage to the broker.

use std::sync::Arc;

use chronik_base::BoxFuture;
use chronik_broker::{Broker, RemoteStorage};
use chronik_http::{RemoteStorageBackend, Routes};
use chronik_status::{
    RecoveryPointStatus, RemoteStatus, RestoreRequest, RestoreResponse, VerifyRequest, VerifyResponse,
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

    fn restore(&self, request: RestoreRequest) -> BoxFuture<Result<RestoreResponse, String>> {
        let storage = self.0.clone();
        // The restore is completed even if the connection breaks.
        let work = tokio::spawn(async move { storage.restore(request).await });
        Box::pin(async move { work.await.unwrap_or_else(|error| Err(error.to_string())) })
    }
}
