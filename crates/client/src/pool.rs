//! The addresses of one cluster's brokers, and the connections to them. [`crate::Client`] and cluster links both reach
//! brokers through a pool.
//!
//! No lock of the whole pool is held while a caller waits, so a dead broker delays only the calls to it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::NodeId;
use chronik_base::sync::Mutex;
use futures_util::future::BoxFuture;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};
use tokio::time::Instant;

use crate::connection::BrokerConnection;

/// The number of connections that are kept for each address.
const KEPT_MAX: usize = 4;

/// Opens the connections of a pool.
pub trait BrokerDialer: Sync {
    /// Why a connection could not be opened, or must not be used.
    type Error: Send;

    /// Connects to a broker, or with `None` to a bootstrap server.
    fn dial<'a>(
        &'a self,
        broker: Option<NodeId>,
        address: &'a str,
    ) -> BoxFuture<'a, Result<BrokerConnection, Self::Error>>;
}

/// How a pool uses its addresses.
#[derive(Clone, Copy, Debug)]
pub struct PoolPolicy {
    /// Whether the calls to an address take turns on one connection. Otherwise a call opens another if all are in use.
    pub is_serial: bool,
    /// Whether a search begins elsewhere after any failed or cancelled call, and not only after
    /// [`PooledConnection::defer`].
    pub defers_after_failure: bool,
    /// How long one address serves the requests that any broker can serve, unless it fails.
    pub rotation: Duration,
    /// After this time, a search for any broker tries no further address. The next one continues with the others.
    pub search_timeout: Duration,
}

/// The connections to one cluster. Every call may be cancelled.
pub struct BrokerPool<D> {
    dialer: D,
    policy: PoolPolicy,
    addresses: Arc<Mutex<PoolAddresses>>,
}

struct PoolAddresses {
    bootstrap: Vec<String>,
    brokers: BTreeMap<NodeId, String>,
    endpoints: BTreeMap<String, Arc<PoolEndpoint>>,
    /// The number of times that an address has been deferred.
    deferrals: u64,
    rotated_at: Instant,
}

/// The connections to one address.
#[derive(Default)]
struct PoolEndpoint {
    turn: Arc<AsyncMutex<()>>,
    state: Mutex<EndpointState>,
}

#[derive(Default)]
struct EndpointState {
    /// A connection is locked while it is in use.
    connections: Vec<Arc<AsyncMutex<BrokerConnection>>>,
    /// A search for any broker tries the lowest rank first.
    rank: u64,
}

impl PoolEndpoint {
    fn take_idle(&self) -> Option<OwnedMutexGuard<BrokerConnection>> {
        let connections = &mut self.state.lock().connections;
        connections.retain(|one| one.try_lock().map_or(true, |mut idle| idle.is_usable()));
        connections.iter().find_map(|one| Arc::clone(one).try_lock_owned().ok())
    }

    fn close_all(&self) {
        self.state.lock().connections.clear();
    }
}

impl PoolAddresses {
    fn endpoint(&mut self, address: &str) -> Arc<PoolEndpoint> {
        Arc::clone(self.endpoints.entry(address.to_owned()).or_default())
    }

    /// Returns the bootstrap servers and then the brokers, with the deferred ones last, and each address once.
    fn candidates(&self) -> Vec<(Option<NodeId>, String)> {
        let bootstrap = self.bootstrap.iter().map(|address| (None, address));
        let mut seen = BTreeSet::new();
        let mut all: Vec<_> = bootstrap
            .chain(self.brokers.iter().map(|(id, address)| (Some(*id), address)))
            .filter(|(_, address)| seen.insert(*address))
            .map(|(broker, address)| (broker, address.clone()))
            .collect();
        all.sort_by_cached_key(|(_, address)| {
            self.endpoints.get(address).map_or(0, |one| one.state.lock().rank)
        });
        all
    }

    /// Makes an address the last one that a search tries.
    fn defer(&mut self, endpoint: &PoolEndpoint) {
        self.deferrals += 1;
        endpoint.state.lock().rank = self.deferrals;
    }

    /// Closes the connections to the address that is tried first, and defers it.
    fn rotate(&mut self) {
        self.rotated_at = Instant::now();
        let Some((_, first)) = self.candidates().into_iter().next() else { return };
        let endpoint = self.endpoint(&first);
        endpoint.close_all();
        self.defer(&endpoint);
    }
}

impl<D: BrokerDialer> BrokerPool<D> {
    /// Creates a pool, without connecting.
    pub fn new(dialer: D, bootstrap: Vec<String>, policy: PoolPolicy) -> Self {
        let (brokers, endpoints) = (BTreeMap::new(), BTreeMap::new());
        let addresses =
            PoolAddresses { bootstrap, brokers, endpoints, deferrals: 0, rotated_at: Instant::now() };
        Self { dialer, policy, addresses: Arc::new(Mutex::new(addresses)) }
    }

    /// Returns the pool's dialer.
    pub fn dialer(&self) -> &D {
        &self.dialer
    }

    /// Returns a broker's `HOST:PORT`, if it is known.
    pub fn address(&self, broker: NodeId) -> Option<String> {
        self.addresses.lock().brokers.get(&broker).cloned()
    }

    pub(crate) fn broker_ids(&self) -> Vec<NodeId> {
        self.addresses.lock().brokers.keys().copied().collect()
    }

    pub(crate) fn bootstrap_count(&self) -> usize {
        self.addresses.lock().bootstrap.len()
    }

    pub(crate) fn add_broker(&self, broker: NodeId, address: String) {
        self.addresses.lock().brokers.insert(broker, address);
    }

    /// Replaces the brokers, and closes the connections to addresses that none has any more.
    pub fn set_brokers(&self, brokers: BTreeMap<NodeId, String>) {
        let mut addresses = self.addresses.lock();
        if addresses.brokers == brokers {
            return;
        }
        let previous = std::mem::replace(&mut addresses.brokers, brokers);
        let PoolAddresses { bootstrap, brokers, endpoints, .. } = &mut *addresses;
        let current: BTreeSet<&String> = bootstrap.iter().chain(brokers.values()).collect();
        for address in previous.values().filter(|address| !current.contains(address)) {
            endpoints.remove(address);
        }
    }

    /// Closes all connections, and begins the next search at another address.
    pub fn reset(&self) {
        let mut addresses = self.addresses.lock();
        addresses.endpoints.values().for_each(|endpoint| endpoint.close_all());
        addresses.rotate();
    }

    /// Returns an idle or new connection to an address.
    ///
    /// # Errors
    /// The dialer's.
    pub async fn acquire(&self, broker: Option<NodeId>, address: &str) -> Result<PooledConnection, D::Error> {
        self.acquire_at(broker, address, false).await
    }

    /// Returns a connection to any broker. An address that has failed is tried after the others.
    ///
    /// # Errors
    /// Each address that was tried, with its error.
    pub async fn acquire_any(&self) -> Result<PooledConnection, Vec<(String, D::Error)>> {
        let started = Instant::now();
        let candidates = {
            let mut addresses = self.addresses.lock();
            if addresses.rotated_at.elapsed() >= self.policy.rotation {
                addresses.rotate();
            }
            addresses.candidates()
        };
        let mut failures = Vec::new();
        for (broker, address) in candidates {
            match self.acquire_at(broker, &address, true).await {
                Ok(connection) => return Ok(connection),
                Err(error) => failures.push((address, error)),
            }
            if started.elapsed() >= self.policy.search_timeout {
                break;
            }
        }
        Err(failures)
    }

    async fn acquire_at(
        &self,
        broker: Option<NodeId>,
        address: &str,
        is_search: bool,
    ) -> Result<PooledConnection, D::Error> {
        let endpoint = self.addresses.lock().endpoint(address);
        let turn = match self.policy.is_serial {
            true => Some(Arc::clone(&endpoint.turn).lock_owned().await),
            false => None,
        };
        let (search, defers_after_failure) =
            (is_search.then(|| Arc::clone(&self.addresses)), self.policy.defers_after_failure);
        if let Some(connection) = endpoint.take_idle() {
            return Ok(PooledConnection { connection, _turn: turn, endpoint, search, defers_after_failure });
        }
        let rank = endpoint.state.lock().rank;
        if is_search {
            // Before the attempt, so that cancelled calls do not all wait for the same dead address.
            self.addresses.lock().defer(&endpoint);
        }
        let shared = Arc::new(AsyncMutex::new(self.dialer.dial(broker, address).await?));
        let connection = Arc::clone(&shared).lock_owned().await;
        {
            let mut state = endpoint.state.lock();
            if is_search {
                state.rank = rank;
            }
            if state.connections.len() < KEPT_MAX {
                state.connections.push(shared);
            }
        }
        Ok(PooledConnection { connection, _turn: turn, endpoint, search, defers_after_failure })
    }
}

/// The exclusive use of a connection, which returns to its pool when this is dropped.
pub struct PooledConnection {
    connection: OwnedMutexGuard<BrokerConnection>,
    /// Declared after `connection`, so that the next caller finds that idle.
    _turn: Option<OwnedMutexGuard<()>>,
    endpoint: Arc<PoolEndpoint>,
    /// The pool's addresses, if this is the result of a search for any broker.
    search: Option<Arc<Mutex<PoolAddresses>>>,
    defers_after_failure: bool,
}

impl PooledConnection {
    /// Wraps a connection that belongs to no pool, and closes when this is dropped.
    pub async fn dedicated(connection: BrokerConnection) -> Self {
        let connection = Arc::new(AsyncMutex::new(connection)).lock_owned().await;
        Self { connection, _turn: None, endpoint: Arc::default(), search: None, defers_after_failure: false }
    }

    /// Makes the next search try the other addresses first, if a search found this one.
    pub fn defer(&self) {
        if let Some(addresses) = &self.search {
            addresses.lock().defer(&self.endpoint);
        }
    }
}

impl Drop for PooledConnection {
    fn drop(&mut self) {
        if self.connection.has_failed() {
            // The others have probably failed too.
            self.endpoint.close_all();
            if self.defers_after_failure {
                self.defer();
            }
        }
    }
}

impl Deref for PooledConnection {
    type Target = BrokerConnection;

    fn deref(&self) -> &BrokerConnection {
        &self.connection
    }
}

impl DerefMut for PooledConnection {
    fn deref_mut(&mut self) -> &mut BrokerConnection {
        &mut self.connection
    }
}

#[cfg(test)]
mod tests;
