//! The memory pools for requests (`queued.max.request.bytes`).
//!
//! A connection is charged for the bytes that it has received and not yet responded to. It may read when one of
//! these holds:
//!
//! 1. **Portion.** Its [`ConnectionOwner`] holds less than the pool has free. One owner therefore takes half of the pool at
//!    most, and every other owner finds room.
//! 2. **Allowance.** The connection holds less than [`ALLOWANCE_BYTES`], so small requests never wait.
//! 3. **Reservation.** It has reserved the rest of its current request in a reserve beside the pool. There is one
//!    reserve for each of three size classes, the largest of which fits any legal request, and owners take turns.
//!    Partly received requests can therefore not block each other.
//!
//! A connection that keeps memory without making progress while others wait for it is closed: see [`Lease`].
//! Connections that have not authenticated use a second, small pool with the same rules, and HTTP a third.

mod lease;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use chronik_base::sync::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::owner::ConnectionOwner;
pub(crate) use lease::{Lease, LeaseUsage, WaitsFor};

/// The bytes that a connection may always hold, regardless of the pool's free space: 8 KiB.
pub(crate) const ALLOWANCE_BYTES: usize = 8 << 10;

/// The size of the pool for connections that have not authenticated: 8 MiB.
const UNAUTHENTICATED_BYTES: usize = 8 << 20;

/// No HTTP route with a limit of its own accepts a larger body: 8 MiB.
const ROUTE_BODY_BYTES_MAX: usize = 8 << 20;

/// The largest reservations of the small and the medium size class: 64 KiB and 2 MiB.
const CLASS_BYTES_MAX: [usize; 2] = [64 << 10, 2 << 20];

/// The memory pools of a node.
#[derive(Debug)]
pub struct RequestMemory {
    pub(crate) clients: Arc<MemoryPool>,
    pub(crate) unauthenticated: Arc<MemoryPool>,
    pub(crate) http: Arc<MemoryPool>,
}

impl RequestMemory {
    /// Pools for `limit` bytes of requests. A request has up to `request_bytes_max` bytes, and up to
    /// `unauthenticated_bytes_max` before its client has authenticated. `http_body_bytes_max` is
    /// `http.request.max.bytes`.
    pub fn new(
        limit: usize,
        request_bytes_max: usize,
        unauthenticated_bytes_max: usize,
        http_body_bytes_max: usize,
    ) -> Self {
        Self {
            clients: MemoryPool::new(limit, request_bytes_max),
            unauthenticated: MemoryPool::new(UNAUTHENTICATED_BYTES, unauthenticated_bytes_max),
            http: MemoryPool::new(limit, http_body_bytes_max.max(ROUTE_BODY_BYTES_MAX)),
        }
    }

    /// The size of the clients' pool in bytes, without its reserves.
    pub fn limit(&self) -> usize {
        self.clients.limit
    }

    /// Bytes of requests in all pools and their reserves.
    pub fn held(&self) -> usize {
        self.clients.held() + self.unauthenticated.held() + self.http.held()
    }
}

/// One pool with its reserves. The counters only steer reading, so relaxed ordering is enough.
#[derive(Debug)]
pub(crate) struct MemoryPool {
    limit: usize,
    request_bytes_max: usize,
    /// Bytes of requests that are charged to the owners' portions.
    shared_bytes: AtomicUsize,
    /// Bytes of requests that were received under reservations.
    reserved_bytes: AtomicUsize,
    /// Bytes of responses that wait for clients to read them.
    unsent_bytes: AtomicUsize,
    /// Connections that wait for a reservation.
    waiters: AtomicUsize,
    /// One permit is one byte.
    reserves: [Arc<Semaphore>; 3],
    accounts: Mutex<HashMap<ConnectionOwner, Weak<Account>>>,
}

impl MemoryPool {
    fn new(limit: usize, request_bytes_max: usize) -> Arc<Self> {
        let [small, medium] = CLASS_BYTES_MAX;
        let sizes = [small.max(limit / 16), medium.max(limit / 4), request_bytes_max];
        Arc::new(Self {
            limit,
            request_bytes_max,
            shared_bytes: AtomicUsize::new(0),
            reserved_bytes: AtomicUsize::new(0),
            unsent_bytes: AtomicUsize::new(0),
            waiters: AtomicUsize::new(0),
            reserves: sizes.map(|bytes| Arc::new(Semaphore::new(bytes.min(Semaphore::MAX_PERMITS)))),
            accounts: Mutex::default(),
        })
    }

    /// The largest request that is certain to complete.
    pub(crate) fn request_bytes_max(&self) -> usize {
        self.request_bytes_max
    }

    /// Whether the responses that wait for clients to read them exceed the pool's size.
    pub(crate) fn has_too_many_unsent(&self) -> bool {
        self.unsent_bytes.load(Ordering::Relaxed) > self.limit
    }

    fn held(&self) -> usize {
        self.shared_bytes.load(Ordering::Relaxed) + self.reserved_bytes.load(Ordering::Relaxed)
    }

    /// The account that all connections of `owner` share.
    pub(crate) fn account(self: &Arc<Self>, owner: ConnectionOwner) -> Arc<Account> {
        let mut accounts = self.accounts.lock();
        if let Some(account) = accounts.get(&owner).and_then(Weak::upgrade) {
            return account;
        }
        let account = Arc::new(Account {
            pool: self.clone(),
            owner: owner.clone(),
            shared_bytes: AtomicUsize::new(0),
            turns: Default::default(),
        });
        accounts.insert(owner, Arc::downgrade(&account));
        account
    }
}

/// One owner's portion of a pool.
#[derive(Debug)]
pub(crate) struct Account {
    pool: Arc<MemoryPool>,
    owner: ConnectionOwner,
    shared_bytes: AtomicUsize,
    /// Only one connection of an owner at a time queues at each reserve, so that owners take turns.
    turns: [tokio::sync::Mutex<()>; 3],
}

impl Account {
    /// Whether the owner holds less than the pool has free.
    fn is_within_portion(&self) -> bool {
        let pool = &self.pool;
        self.shared_bytes.load(Ordering::Relaxed) + pool.shared_bytes.load(Ordering::Relaxed) < pool.limit
    }

    /// Waits until `bytes` are reserved. They must not exceed the pool's largest request.
    async fn reserve(self: Arc<Self>, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let class = CLASS_BYTES_MAX.iter().filter(|max| bytes > **max).count();
        let _turn = self.turns.get(class)?.lock().await;
        self.pool.reserves.get(class)?.clone().acquire_many_owned(u32::try_from(bytes).ok()?).await.ok()
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        let mut accounts = self.pool.accounts.lock();
        // A new connection may have replaced the entry already.
        if accounts.get(&self.owner).is_some_and(|account| account.strong_count() == 0) {
            accounts.remove(&self.owner);
        }
    }
}
