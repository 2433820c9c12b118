//! Keeps parts of objects in memory within a budget, and loads each only once at a time.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::TopicId;
use chronik_base::sync::Mutex;
use chronik_store::ObjectStore;
use lru::LruCache;
use tokio::sync::{OnceCell, Semaphore};

use crate::disk_cache::{DiskCache, remove_topics};
use crate::error::RemoteError;
use crate::format::{Extent, Manifest, RemoteIndex};
use crate::leases::{CacheLeases, LeaseKey};
use crate::names::{PartKey, PartitionPrefix};
use crate::recovery_point::TailTable;

/// The charge for an entry's bookkeeping, and for a load of unknown size.
const ENTRY_BYTES: u64 = 512;
const DOCUMENT_BYTES: u64 = 64 << 10;

/// A verified and decoded part of an object.
#[derive(Clone)]
pub(crate) enum CachedPart {
    Manifest(Arc<Manifest>),
    Page(Arc<[Extent]>),
    Index(Arc<RemoteIndex>),
    Block(Bytes),
    /// A small segment: its index, and its batches.
    Segment(Arc<RemoteIndex>, Bytes),
    Tails(Arc<TailTable>),
}

/// Half of the budget is for entries, and a quarter for loads in progress. The rest is left for the store's connections,
/// and for results that wait for their fetches.
pub(crate) struct PartCache {
    store: Arc<dyn ObjectStore>,
    disk: Option<Arc<DiskCache>>,
    quarter: u64,
    /// One permit per KiB.
    loading: Semaphore,
    /// They protect up to three quarters of the entries.
    pub(crate) leases: CacheLeases,
    entries: Mutex<CacheEntries>,
}

struct CacheEntries {
    by_key: LruCache<PartKey, CacheEntry>,
    /// The topics that may have parts here or on disk.
    topics: BTreeSet<TopicId>,
    bytes: u64,
}

#[derive(Default)]
struct CacheEntry {
    part: Arc<OnceCell<CachedPart>>,
    bytes: u64,
}

impl CacheEntries {
    fn entry(&mut self, key: &PartKey) -> &mut CacheEntry {
        self.by_key.get_or_insert_mut_ref(key, || {
            self.bytes += ENTRY_BYTES;
            self.topics.extend(PartitionPrefix::topic_of(&key.0));
            CacheEntry { bytes: ENTRY_BYTES, ..CacheEntry::default() }
        })
    }

    fn evict_topics(&mut self, topics: &BTreeSet<TopicId>) {
        for evicted in remove_topics(&mut self.by_key, topics) {
            self.bytes -= evicted.bytes;
        }
    }

    /// Evicts down to `most` bytes. The latest entry stays, so that a batch above the budget can be read.
    fn evict(&mut self, most: u64, leases: &CacheLeases) {
        for _ in 1..self.by_key.len() {
            if self.bytes <= most {
                return;
            }
            match self.by_key.pop_lru() {
                Some((key, entry)) if leases.protects(&key) => _ = self.by_key.put(key, entry),
                Some((_, evicted)) => self.bytes -= evicted.bytes,
                None => return,
            }
        }
    }
}

fn size_of(key: &PartKey) -> u64 {
    key.1.as_ref().map_or(DOCUMENT_BYTES, |range| range.end.saturating_sub(range.start))
}

impl PartCache {
    pub(crate) fn new(store: Arc<dyn ObjectStore>, budget: u64, disk: Option<DiskCache>) -> Self {
        let quarter = (budget / 4).clamp(1 << 10, 1 << 40);
        let entries = CacheEntries { by_key: LruCache::unbounded(), topics: BTreeSet::new(), bytes: 0 };
        Self {
            store,
            disk: disk.map(Arc::new),
            quarter,
            loading: Semaphore::new((quarter >> 10) as usize),
            leases: CacheLeases::new(quarter + quarter / 2),
            entries: Mutex::new(entries),
        }
    }

    pub(crate) fn store(&self) -> &dyn ObjectStore {
        &*self.store
    }

    /// Returns the size of the entries in memory, and on disk.
    pub(crate) fn bytes(&self) -> (u64, u64) {
        (self.entries.lock().bytes, self.disk.as_ref().map_or(0, |disk| disk.bytes()))
    }

    pub(crate) async fn evict_topics(&self, is_deleted: impl Fn(&TopicId) -> bool) {
        self.leases.expire();
        let deleted = BTreeSet::from_iter(self.entries.lock().topics.extract_if(.., is_deleted));
        if deleted.is_empty() {
            return;
        }
        self.entries.lock().evict_topics(&deleted);
        if let Some(disk) = &self.disk {
            disk.evict_topics(deleted).await;
        }
    }

    /// Loads and decodes a part, and also returns its size. The disk has only parts of a topic's own segments.
    async fn load(
        &self,
        key: &PartKey,
        decode: impl Fn(&str, Bytes) -> Result<CachedPart, RemoteError>,
    ) -> Result<(CachedPart, u64), RemoteError> {
        let disk = self.disk.as_ref().filter(|_| key.1.is_some() && !key.0.ends_with(".bundle"));
        if let Some(disk) = disk
            && let Some(bytes) = disk.get(key).await
            && let Ok(part) = decode(&key.0, bytes.clone())
        {
            return Ok((part, bytes.len() as u64));
        }
        let bytes = self.store.get(key.0.clone(), key.1.clone()).await?;
        let (part, size) = (decode(&key.0, bytes.clone())?, bytes.len() as u64);
        if let Some(disk) = disk {
            disk.put(key.clone(), bytes).await;
        }
        Ok((part, size))
    }

    /// Returns whether the caller should prefetch a part: it is new, and would neither delay the loads that readers wait
    /// for, nor crowd out parts that are in use.
    pub(crate) fn admit_prefetch(&self, lease: LeaseKey, key: &PartKey) -> bool {
        let is_busy = (self.loading.available_permits() as u64) < size_of(key).min(self.quarter) >> 10;
        !self.leases.renew(lease) && !is_busy && !self.has(key) && self.leases.try_ahead(lease, key)
    }

    /// Keeps a part until its reader has passed it. Waits for space, unless the part is cached, or fits into the
    /// `read_bytes` of one read.
    pub(crate) async fn lease(&self, lease: LeaseKey, key: &PartKey, read_bytes: usize) {
        let is_held = self.leases.renew(lease);
        self.leases.expire();
        if !is_held
            && !self.leases.try_acquire(lease, key)
            && !self.has(key)
            && size_of(key) > read_bytes as u64
        {
            self.leases.acquire(lease, key).await;
        }
    }

    fn has(&self, key: &PartKey) -> bool {
        self.entries.lock().by_key.peek(key).is_some_and(|entry| entry.part.initialized())
    }

    /// Returns a part, without waiting if it is cached. Failures are not cached.
    pub(crate) async fn get(
        &self,
        key: PartKey,
        decode: impl Fn(&str, Bytes) -> Result<CachedPart, RemoteError>,
    ) -> Result<CachedPart, RemoteError> {
        let cell = {
            let mut entries = self.entries.lock();
            let entry = entries.entry(&key);
            let cell = entry.part.clone();
            entries.evict(2 * self.quarter, &self.leases);
            cell
        };
        let load = async || {
            // `quarter` is at most 2^40, so the KiB fit.
            let _permit = self.loading.acquire_many((size_of(&key).min(self.quarter) >> 10) as u32).await;
            let (part, size) = self.load(&key, decode).await?;
            // The entry may have been evicted while it was loading.
            let mut entries = self.entries.lock();
            let entry = entries.entry(&key);
            entry.part = cell.clone();
            let before = std::mem::replace(&mut entry.bytes, ENTRY_BYTES + size);
            entries.bytes = entries.bytes - before + ENTRY_BYTES + size;
            entries.evict(2 * self.quarter, &self.leases);
            Ok(part)
        };
        cell.get_or_try_init(load).await.cloned()
    }
}
