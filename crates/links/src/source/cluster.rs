//! A source's pool of connections, and its metadata.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_base::NodeId;
use chronik_base::sync::Mutex;
use chronik_client::{
    BrokerDialer, BrokerPool, PoolPolicy, PooledConnection, SourceRegistry, metadata_request,
};
use chronik_protocol::Request;
use chronik_protocol::messages::metadata::MetadataRequest;

use super::connection::{SourceConnection, SourceDialer};
use super::error::{SourceError, SourceErrorKind, SourceResult};
use super::metadata::SourceMetadata;

/// The rotation ends the use of an isolated broker, whose metadata stays stale.
const POOL_POLICY: PoolPolicy = PoolPolicy {
    is_serial: false,
    defers_after_failure: true,
    rotation: Duration::from_secs(60),
    search_timeout: Duration::from_secs(12),
};

/// The client of one link's source. Clones share their connections. Every call may be cancelled.
#[derive(Clone)]
pub struct Source(Arc<SourceShared>);

struct SourceShared {
    pool: BrokerPool<SourceDialer>,
    registry: Option<SourceRegistry>,
    coordinators: Mutex<BTreeMap<String, NodeId>>,
}

impl Source {
    pub(super) fn new(dialer: SourceDialer, registry: Option<SourceRegistry>) -> Self {
        let bootstrap = dialer.bootstrap.clone();
        let pool = BrokerPool::new(dialer, bootstrap, POOL_POLICY);
        Self(Arc::new(SourceShared { pool, registry, coordinators: Mutex::default() }))
    }

    fn dialer(&self) -> &SourceDialer {
        self.0.pool.dialer()
    }

    /// Returns the total size of the responses so far.
    pub(crate) fn received_bytes(&self) -> u64 {
        self.dialer().received_bytes.load(Ordering::Relaxed)
    }

    /// Returns whether a connection is usable, and has this client's credentials.
    pub(crate) fn can_reuse(&self, connection: &mut SourceConnection) -> bool {
        connection.is_from(self.dialer()) && connection.is_usable()
    }

    /// Returns how to reach the source's schema registry, if the link has `schema.registry.url`.
    pub fn registry(&self) -> Option<&SourceRegistry> {
        self.0.registry.as_ref()
    }

    /// Returns the metadata of the named topics, or of all with `None`. No topic is created.
    ///
    /// # Errors
    /// Fails if no broker of the link's source sends a valid response.
    pub async fn metadata(&self, topics: Option<&[&str]>) -> SourceResult<SourceMetadata> {
        let (version, response) = self.send_to_any(metadata_request(topics)).await?;
        // A proxy can switch clusters without closing its connections.
        let cluster_id = self.dialer().check_cluster("the source's address", &response);
        let metadata = cluster_id.and_then(|id| SourceMetadata::read(id, topics, version, response));
        match &metadata {
            Ok(metadata) => self.0.pool.set_brokers(metadata.brokers.clone()),
            Err(_) => self.0.pool.reset(),
        }
        metadata
    }

    /// Returns the metadata of the named topics, as the broker of `connection` knows it.
    pub(crate) async fn metadata_from(
        &self,
        connection: &mut SourceConnection,
        topics: &[&str],
    ) -> SourceResult<SourceMetadata> {
        let version = connection.version::<MetadataRequest>(i16::MAX)?;
        let response = connection.call(version, Duration::ZERO, |_| metadata_request(Some(topics))).await?;
        let cluster_id = self.dialer().check_cluster("the source's address", &response)?;
        SourceMetadata::read(cluster_id, Some(topics), version, response)
    }

    /// Opens a dedicated connection to a broker, at its address in the latest metadata.
    ///
    /// # Errors
    /// Fails if the broker is unknown or unreachable, rejects the credentials, or belongs to another cluster.
    pub async fn connect(&self, broker: NodeId) -> SourceResult<SourceConnection> {
        let connection = self.dialer().dial(Some(broker), &self.address(broker).await?).await?;
        Ok(self.dialer().limited(PooledConnection::dedicated(connection).await))
    }

    async fn address(&self, broker: NodeId) -> SourceResult<String> {
        let mut address = self.0.pool.address(broker);
        if address.is_none() {
            address = self.metadata(Some(&[])).await?.brokers.remove(&broker);
        }
        address.ok_or_else(|| {
            let message = format!("the source does not list its broker {broker}: check that it is running");
            SourceError::new(SourceErrorKind::Unreachable, message)
        })
    }

    /// Returns the cached coordinator of each group.
    pub(super) fn coordinators(&self) -> &Mutex<BTreeMap<String, NodeId>> {
        &self.0.coordinators
    }

    /// Sends a request that changes nothing to any broker, and once more if the connection breaks. Returns the version
    /// and the response.
    pub(super) async fn send_to_any<R: Request + Clone>(
        &self,
        request: R,
    ) -> SourceResult<(i16, R::Response)> {
        let mut is_retry = false;
        loop {
            let mut connection = self.acquire_any().await?;
            let (version, request) = (connection.version::<R>(i16::MAX), request.clone());
            let response = connection.call(i16::MAX, Duration::ZERO, move |_| request).await;
            match response {
                Err(error) if error.is_retriable() && !is_retry => is_retry = true,
                response => return Ok((version?, response?)),
            }
        }
    }

    /// Returns an idle or new connection to a broker, or with `None` to any.
    pub(super) async fn acquire(&self, broker: Option<NodeId>) -> SourceResult<SourceConnection> {
        let Some(id) = broker else { return self.acquire_any().await };
        let connection = self.0.pool.acquire(broker, &self.address(id).await?).await?;
        Ok(self.dialer().limited(connection))
    }

    async fn acquire_any(&self) -> SourceResult<SourceConnection> {
        let connection = self.0.pool.acquire_any().await.map_err(|failures| {
            // An error that needs an operator explains more than an unreachable address.
            let errors = failures.into_iter().map(|(_, error)| error);
            errors
                .reduce(|reported, error| if reported.is_retriable() { error } else { reported })
                .unwrap_or_else(|| SourceError::new(SourceErrorKind::Unreachable, "the link has no servers"))
        })?;
        Ok(self.dialer().limited(connection))
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").field("bootstrap", &self.dialer().bootstrap).finish_non_exhaustive()
    }
}
