//! Keeps loaded records in the cache until their reader has passed them.
//!
//! A consumer of many partitions takes a little of each block in turn. If those blocks exceed the cache, each would be
//! evicted before its next read. So a load first needs a lease on its space, and waits while there is none.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::sync::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::names::{PartKey, PartitionPrefix};

/// A lease ends this long after its last use. It exceeds librdkafka's `fetch.queue.backoff.ms`.
const IDLE_MAX: Duration = Duration::from_millis(1_500);
const EXPIRY_INTERVAL: Duration = Duration::from_millis(100);
/// After this long, a load goes on without a lease.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// The least that a lease is charged, which bounds their number.
const KIB_MIN: u64 = 4;

/// A partition, and the offset after the leased records.
pub(crate) type LeaseKey = (PartitionPrefix, i64);

pub(crate) struct CacheLeases {
    kib: u64,
    /// One permit per KiB.
    space: Arc<Semaphore>,
    held: Mutex<HeldLeases>,
}

#[derive(Default)]
struct HeldLeases {
    by_key: BTreeMap<LeaseKey, (PartKey, Instant, OwnedSemaphorePermit)>,
    parts: HashSet<PartKey>,
    expired_at: Option<Instant>,
}

impl CacheLeases {
    pub(crate) fn new(bytes: u64) -> Self {
        let kib = (bytes >> 10).clamp(KIB_MIN, u32::MAX.into());
        Self { kib, space: Arc::new(Semaphore::new(kib as usize)), held: Mutex::default() }
    }

    /// The cast is exact, because `kib` is at most `u32::MAX`.
    fn permits(&self, part: &PartKey) -> u32 {
        part.1
            .as_ref()
            .map_or(0, |range| range.end.saturating_sub(range.start) >> 10)
            .clamp(KIB_MIN, self.kib) as u32
    }

    pub(crate) fn protects(&self, part: &PartKey) -> bool {
        self.held.lock().parts.contains(part)
    }

    /// Extends a lease, and returns whether it exists.
    pub(crate) fn renew(&self, key: LeaseKey) -> bool {
        self.held.lock().by_key.get_mut(&key).map(|(_, used_at, _)| *used_at = Instant::now()).is_some()
    }

    pub(crate) fn release(&self, key: LeaseKey) {
        let mut held = self.held.lock();
        if let Some((part, ..)) = held.by_key.remove(&key) {
            held.parts.remove(&part);
        }
    }

    pub(crate) fn expire(&self) {
        let HeldLeases { by_key, parts, expired_at } = &mut *self.held.lock();
        if expired_at.is_none_or(|at| at.elapsed() >= EXPIRY_INTERVAL) {
            *expired_at = Some(Instant::now());
            for (_, (part, ..)) in by_key.extract_if(.., |_, (_, used_at, _)| used_at.elapsed() >= IDLE_MAX) {
                parts.remove(&part);
            }
        }
    }

    fn insert(&self, key: LeaseKey, part: &PartKey, permit: OwnedSemaphorePermit) {
        let mut held = self.held.lock();
        if let Some((replaced, ..)) = held.by_key.insert(key, (part.clone(), Instant::now(), permit)) {
            held.parts.remove(&replaced);
        }
        held.parts.insert(part.clone());
    }

    /// Takes a new lease, if a third of the space then remains for the loads that readers wait for.
    pub(crate) fn try_ahead(&self, key: LeaseKey, part: &PartKey) -> bool {
        let has_room = self.space.available_permits() as u64 >= u64::from(self.permits(part)) + self.kib / 3;
        has_room && self.try_acquire(key, part)
    }

    pub(crate) fn try_acquire(&self, key: LeaseKey, part: &PartKey) -> bool {
        self.space
            .clone()
            .try_acquire_many_owned(self.permits(part))
            .map(|permit| self.insert(key, part, permit))
            .is_ok()
    }

    /// Waits for a new lease, in the order of arrival.
    pub(crate) async fn acquire(&self, key: LeaseKey, part: &PartKey) {
        let (mut permit, started) =
            (Box::pin(self.space.clone().acquire_many_owned(self.permits(part))), Instant::now());
        while started.elapsed() < WAIT_MAX {
            if let Ok(permit) = tokio::time::timeout(EXPIRY_INTERVAL, &mut permit).await {
                return permit.map_or((), |permit| self.insert(key, part, permit));
            }
            self.expire();
        }
    }
}
