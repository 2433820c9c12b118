//! The known brokers of a source, and the idle connections to them.
//!
//! A call owns its connection, and holds no lock while it waits, so a dead broker delays only the calls to it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_base::NodeId;
use chronik_base::sync::Mutex;
use chronik_client::SourceRegistry;
use chronik_protocol::Request;
use chronik_protocol::messages::metadata::MetadataRequest;
use tokio::time::Instant;

use super::connection::{SourceConnection, SourceDialer};
use super::error::{SourceError, SourceErrorKind, SourceResult};
use super::metadata::{SourceMetadata, metadata_request};

/// The number of idle connections that are kept for each broker.
const IDLE_MAX: usize = 4;

/// How long one broker serves the requests that any broker can serve. An isolated broker's metadata stays stale.
const ROTATION_INTERVAL: Duration = Duration::from_secs(60);

/// After this time, a call tries no further address. The next call continues with the others.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(12);

/// The client of one link's source. Clones share their connections. Every call may be cancelled.
#[derive(Clone)]
pub struct Source(Arc<SourceShared>);

struct SourceShared {
    dialer: SourceDialer,
    registry: Option<SourceRegistry>,
    brokers: Mutex<SourceBrokers>,
    coordinators: Mutex<BTreeMap<String, NodeId>>,
}

#[derive(Default)]
struct SourceBrokers {
    addresses: BTreeMap<NodeId, String>,
    /// The key `None` stands for any broker.
    idle: BTreeMap<Option<NodeId>, Vec<SourceConnection>>,
    /// The position, among the bootstrap servers and the brokers, of the next address to try.
    next_address: usize,
}

impl SourceBrokers {
    fn update(&mut self, addresses: &BTreeMap<NodeId, String>) {
        let previous = std::mem::replace(&mut self.addresses, addresses.clone());
        let is_unchanged =
            |id: NodeId| addresses.get(&id).is_some_and(|address| previous.get(&id) == Some(address));
        self.idle.retain(|broker, _| broker.is_none_or(is_unchanged));
    }

    fn take_idle(&mut self, broker: Option<NodeId>) -> Option<SourceConnection> {
        let idle = self.idle.get_mut(&broker)?;
        idle.retain_mut(|one| one.is_usable() && (broker.is_some() || one.age() < ROTATION_INTERVAL));
        idle.pop()
    }

    /// Returns all addresses, starting with the next one to try.
    fn candidates(&self, bootstrap: &[String]) -> Vec<(Option<NodeId>, String)> {
        let mut all: Vec<_> = bootstrap.iter().map(|address| (None, address.clone())).collect();
        all.extend(self.addresses.iter().map(|(id, address)| (Some(*id), address.clone())));
        let first = self.next_address.checked_rem(all.len()).unwrap_or(0);
        all.rotate_left(first);
        all
    }
}

impl Source {
    pub(super) fn new(dialer: SourceDialer, registry: Option<SourceRegistry>) -> Self {
        Self(Arc::new(SourceShared {
            dialer,
            registry,
            brokers: Mutex::default(),
            coordinators: Mutex::default(),
        }))
    }

    /// Returns the total size of the responses so far.
    pub(crate) fn received_bytes(&self) -> u64 {
        self.0.dialer.received_bytes.load(Ordering::Relaxed)
    }

    /// Returns whether a connection is usable, and has this client's credentials.
    pub(crate) fn can_reuse(&self, connection: &mut SourceConnection) -> bool {
        connection.is_from(&self.0.dialer) && connection.is_usable()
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
        let cluster_id = self.0.dialer.check_cluster("the source's address", &response);
        let metadata = cluster_id.and_then(|id| SourceMetadata::read(id, topics, version, response));
        let mut brokers = self.0.brokers.lock();
        match &metadata {
            Ok(metadata) => brokers.update(&metadata.brokers),
            Err(_) => brokers.idle.clear(),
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
        let cluster_id = self.0.dialer.check_cluster("the source's address", &response)?;
        SourceMetadata::read(cluster_id, Some(topics), version, response)
    }

    /// Opens a dedicated connection to a broker, at its address in the latest metadata.
    ///
    /// # Errors
    /// Fails if the broker is unknown or unreachable, rejects the credentials, or belongs to another cluster.
    pub async fn connect(&self, broker: NodeId) -> SourceResult<SourceConnection> {
        let mut address = self.0.brokers.lock().addresses.get(&broker).cloned();
        if address.is_none() {
            address = self.metadata(Some(&[])).await?.brokers.remove(&broker);
        }
        let address = address.ok_or_else(|| {
            let message = format!("the source does not list its broker {broker}: check that it is running");
            SourceError::new(SourceErrorKind::Unreachable, message)
        })?;
        self.0.dialer.dial(Some(broker), &address).await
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
            self.release(None, connection);
            match response {
                Err(error) if error.is_retriable() && !is_retry => is_retry = true,
                response => return Ok((version?, response?)),
            }
        }
    }

    /// Returns an idle or new connection to a broker, or with `None` to any.
    pub(super) async fn acquire(&self, broker: Option<NodeId>) -> SourceResult<SourceConnection> {
        let Some(id) = broker else { return self.acquire_any().await };
        let idle = self.0.brokers.lock().take_idle(broker);
        match idle {
            Some(connection) => Ok(connection),
            None => self.connect(id).await,
        }
    }

    /// Keeps a connection for the next call. If it has failed, the idle ones have probably failed too.
    pub(super) fn release(&self, broker: Option<NodeId>, mut connection: SourceConnection) {
        let mut brokers = self.0.brokers.lock();
        let idle = brokers.idle.entry(broker).or_default();
        if !connection.is_usable() {
            idle.clear();
        } else if idle.len() < IDLE_MAX {
            idle.push(connection);
        }
    }

    async fn acquire_any(&self) -> SourceResult<SourceConnection> {
        let idle = self.0.brokers.lock().take_idle(None);
        if let Some(connection) = idle {
            return Ok(connection);
        }
        let candidates = self.0.brokers.lock().candidates(&self.0.dialer.bootstrap);
        let started = Instant::now();
        let mut reported = SourceError::new(SourceErrorKind::Unreachable, "the link has no servers");
        for (broker, address) in candidates {
            // Before the attempt, so that cancelled calls do not all wait for the same dead address.
            self.0.brokers.lock().next_address += 1;
            match self.0.dialer.dial(broker, &address).await {
                Ok(connection) => return Ok(connection),
                // An error that needs an operator explains more than an unreachable address.
                Err(error) if reported.is_retriable() => reported = error,
                Err(_) => {}
            }
            if started.elapsed() >= BOOTSTRAP_TIMEOUT {
                break;
            }
        }
        Err(reported)
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").field("bootstrap", &self.0.dialer.bootstrap).finish_non_exhaustive()
    }
}
