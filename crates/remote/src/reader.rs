//! Reads remote logs by offset and by time. A first read needs the manifest, and either a small segment, or a
//! segment's index and one block.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_base::{Capacity, TopicId};
use chronik_meta::{RemoteLog, RemoteLogKind};
use chronik_records::Batches;
use chronik_store::{ObjectStore, StoreError};
use lru::LruCache;

use crate::cache::{CachedPart, PartCache};
use crate::disk_cache::DiskCache;
use crate::error::RemoteError;
use crate::format::{self, AbortedRange, Block, EpochStarts, Extent, Manifest, RemoteIndex};
use crate::names::{PartKey, PartitionPrefix};
use crate::{manifests, recovery_point, segments};

/// The number of blocks that are loaded ahead of a reader.
const PREFETCHED_BLOCKS: usize = 16;
/// A segment up to this size is loaded whole, with one request.
const SMALL_SEGMENT_BYTES: Capacity = Capacity::new(1 << 20, 400);
/// The number of partitions for which a later manifest of another cluster is remembered.
const SUCCESSORS_MAX: NonZeroUsize = NonZeroUsize::MIN.saturating_add(4_095);

/// A read by offset.
#[derive(Clone, Copy, Debug)]
pub struct RemoteRead {
    /// The first offset.
    pub offset: i64,
    /// The offset below which the batches must end.
    pub upper_bound: i64,
    /// The maximum size of the batches.
    pub max_bytes: usize,
    /// Whether the first batch may exceed `max_bytes`.
    pub at_least_one: bool,
}

/// The result of a [`RemoteRead`].
#[derive(Clone, Debug, Default)]
pub struct RemoteBatches {
    /// Whole batches. The first may start before the offset.
    pub bytes: Bytes,
    /// The offset after the last record, or the requested offset if there are no batches.
    pub next_offset: i64,
    /// The aborted transactions that overlap the batches.
    pub aborted: Vec<AbortedRange>,
}

/// The result of a lookup by time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundRecord {
    /// The record's timestamp.
    pub timestamp: i64,
    /// Its offset.
    pub offset: i64,
    /// The epoch of the leader that appended it.
    pub leader_epoch: i32,
}

/// The latest known manifest of a partition whose metadata names one that cannot be read, as when another cluster has
/// deleted it.
#[derive(Clone, Copy)]
struct ManifestSuccessor {
    /// It replaces no manifest after this one, because it may be a deposed leader's, which is never committed.
    replaces: u64,
    number: u64,
}

/// Reads all remote logs of a node through one cache. Its futures are ready at once if they need no request, and must
/// be polled within a tokio runtime.
#[derive(Clone)]
pub struct RemoteReader {
    cache: Arc<PartCache>,
    successors: Arc<Mutex<LruCache<PartitionPrefix, ManifestSuccessor>>>,
    /// The offset of the last failed read of each partition.
    failed: Arc<Mutex<BTreeMap<(TopicId, i32), i64>>>,
}

impl RemoteReader {
    /// Creates a reader that uses about `cache_bytes` of memory.
    pub fn new(store: Arc<dyn ObjectStore>, cache_bytes: u64, disk: Option<DiskCache>) -> Self {
        let successors = Arc::new(Mutex::new(LruCache::sparse(SUCCESSORS_MAX)));
        Self { cache: Arc::new(PartCache::new(store, cache_bytes, disk)), successors, failed: Arc::default() }
    }

    /// Records an offset that could not be read.
    pub fn note_failure(&self, prefix: &PartitionPrefix, offset: i64) {
        self.failed.lock().insert((prefix.topic, prefix.partition), offset);
    }

    /// Returns and forgets the partitions with failed reads, each with the last such offset.
    pub fn take_failures(&self) -> BTreeMap<(TopicId, i32), i64> {
        std::mem::take(&mut self.failed.lock())
    }

    /// Returns the size of the cached data in memory, and on disk.
    pub fn cached_bytes(&self) -> (u64, u64) {
        self.cache.bytes()
    }

    /// Frees the cached data of deleted topics, in memory and on disk.
    pub async fn evict_topics(&self, is_deleted: impl Fn(&TopicId) -> bool) {
        self.cache.evict_topics(is_deleted).await;
    }

    /// Runs a read. If another cluster has deleted an object that it needs, repeats it with that cluster's latest
    /// manifest. The read gets the prefix of the manifest.
    async fn with_manifest<T, F: Future<Output = Result<T, RemoteError>>>(
        &self,
        own: &PartitionPrefix,
        remote: &RemoteLog,
        read: impl Fn(PartitionPrefix, RemoteLog) -> F,
    ) -> Result<T, RemoteError> {
        let prefix = own.of(remote);
        if prefix == *own && remote.kind != RemoteLogKind::Tier {
            return read(prefix, *remote).await;
        }
        let successor = self.successors.lock().get(&prefix).copied();
        let known =
            successor.filter(|one| remote.manifest <= one.replaces).map_or(remote.manifest, |one| one.number);
        match read(prefix, RemoteLog { manifest: known, ..*remote }).await {
            // The own metadata is behind the store after a backup was restored, or a lagging follower promoted.
            Err(RemoteError::Store(StoreError::NotFound(key)))
                if prefix != *own || key.ends_with(".manifest") =>
            {
                let manifest = manifests::newest_number(self.cache.store(), &prefix, known).await?;
                self.successors
                    .lock()
                    .put(prefix, ManifestSuccessor { replaces: remote.manifest, number: manifest });
                read(prefix, RemoteLog { manifest, ..*remote }).await
            }
            outcome => outcome,
        }
    }

    /// Reads batches from one block. Offsets that the log lacks are skipped.
    ///
    /// # Errors
    /// A request failed, or an object is corrupt.
    pub async fn read(
        &self,
        prefix: &PartitionPrefix,
        remote: &RemoteLog,
        read: RemoteRead,
    ) -> Result<RemoteBatches, RemoteError> {
        let read = RemoteRead { upper_bound: read.upper_bound.min(remote.end), ..read };
        self.with_manifest(prefix, remote, |prefix, remote| async move {
            self.read_block(&prefix, &remote, read).await
        })
        .await
        .inspect_err(|_| self.note_failure(prefix, read.offset))
    }

    async fn read_block(
        &self,
        prefix: &PartitionPrefix,
        remote: &RemoteLog,
        read: RemoteRead,
    ) -> Result<RemoteBatches, RemoteError> {
        let mut result = RemoteBatches { next_offset: read.offset, ..RemoteBatches::default() };
        let manifest = self.manifest(prefix, remote).await?;
        check_covers(prefix, remote, &manifest, read.offset)?;
        let Some(segment) = self.segment_at(prefix, &manifest, read.offset).await? else {
            // Compaction, or retention in the cluster that a read replica follows, has removed the last records.
            if remote.kind != RemoteLogKind::Tier {
                return Ok(result);
            }
            let what = format!("it has no segment for offset {}", read.offset);
            return Err(RemoteError::unreadable(&prefix.manifest(remote.manifest), what));
        };
        self.cache.leases.release((*prefix, read.offset));
        if is_small(&segment) {
            self.cache.lease((*prefix, segment.end), &whole_key(prefix, &segment), read.max_bytes).await;
            self.prefetch(prefix, &manifest, &segment, &[]);
        }
        let (index, batches) = self.index(prefix, &segment).await?;
        let at = index.blocks.partition_point(|block| block.end <= read.offset);
        let Some((block, later)) = index.blocks.get(at..).and_then(<[Block]>::split_first) else {
            return Err(RemoteError::unreadable(&prefix.extent(&segment), "its index ends too early"));
        };
        let bytes = match batches {
            Some(batches) => block.within(&batches),
            None => {
                let key = block_key(prefix, &segment, block);
                self.cache.lease((*prefix, block.end), &key, read.max_bytes).await;
                self.prefetch(prefix, &manifest, &segment, later);
                self.block(key, *block).await?
            }
        };
        let (mut from, mut to) = (0, 0);
        for batch in Batches::new(&bytes) {
            let batch = batch.map_err(|error| RemoteError::unreadable(&prefix.extent(&segment), error))?;
            let (header, size) = (batch.header(), batch.bytes().len());
            if header.last_offset() < read.offset {
                (from, to) = (to + size, to + size);
                continue;
            }
            let fits = to - from + size <= read.max_bytes || (to == from && read.at_least_one);
            if !fits || header.last_offset() >= read.upper_bound {
                break;
            }
            (to, result.next_offset) = (to + size, header.next_offset());
        }
        result.bytes = bytes.slice(from..to);
        match result.next_offset >= read.upper_bound.min(block.end) {
            true => self.cache.leases.release((*prefix, block.end)),
            false => _ = self.cache.leases.renew((*prefix, block.end)),
        }
        // A transaction whose marker the consumer does not get would hide its producer's later records.
        let overlaps = |one: &&AbortedRange| one.marker >= read.offset && one.first < result.next_offset;
        // After a restore, the segment's index may list the transaction too.
        let is_new = |one: &&AbortedRange| {
            !manifest
                .aborted
                .iter()
                .any(|open| (open.producer_id, open.first) == (one.producer_id, one.first))
        };
        let aborted = index.aborted.iter().filter(overlaps).filter(is_new);
        // In a restored topic, the same producer may write again from the restored end on.
        let open = manifest.aborted.iter().filter(overlaps).filter(|one| one.marker > read.offset);
        result.aborted = aborted.chain(open).copied().collect();
        Ok(result)
    }

    /// Returns the first record at or above the log start offset with a timestamp of at least `timestamp`.
    ///
    /// # Errors
    /// A request failed, an object is corrupt, or a batch exceeds `max_decompressed_bytes`.
    pub async fn offset_for_timestamp(
        &self,
        prefix: &PartitionPrefix,
        remote: &RemoteLog,
        timestamp: i64,
        max_decompressed_bytes: usize,
    ) -> Result<Option<FoundRecord>, RemoteError> {
        let find = |prefix, remote| async move {
            self.find(&prefix, &remote, timestamp, max_decompressed_bytes).await
        };
        Ok(self.with_manifest(prefix, remote, find).await?.filter(|found| found.offset < remote.end))
    }

    async fn find(
        &self,
        prefix: &PartitionPrefix,
        remote: &RemoteLog,
        timestamp: i64,
        max_decompressed_bytes: usize,
    ) -> Result<Option<FoundRecord>, RemoteError> {
        let may_have = |end: i64, max_timestamp: i64| end > remote.start && max_timestamp >= timestamp;
        let manifest = self.manifest(prefix, remote).await?;
        check_covers(prefix, remote, &manifest, remote.start)?;
        let mut unvisited: Vec<Extent> = manifest.extents.iter().rev().copied().collect();
        while let Some(extent) = unvisited.pop() {
            if !may_have(extent.end, extent.max_timestamp) {
                continue;
            }
            if extent.is_page() {
                unvisited.extend(self.page(prefix, &extent).await?.iter().rev());
                continue;
            }
            let note = |_: &RemoteError| self.note_failure(prefix, extent.base.max(remote.start));
            let (index, batches) = self.index(prefix, &extent).await.inspect_err(note)?;
            for block in index.blocks.iter().filter(|block| may_have(block.end, block.max_timestamp)) {
                let bytes = match &batches {
                    Some(batches) => block.within(batches),
                    None => self.block(block_key(prefix, &extent, block), *block).await.inspect_err(note)?,
                };
                let start = remote.start;
                // Decompression may be slow.
                let found = chronik_tasks::spawn_blocking(move || {
                    search(&bytes, start, timestamp, max_decompressed_bytes)
                })
                .await
                .map_err(|error| RemoteError::Local(error.to_string()))?
                .map_err(|error| RemoteError::unreadable(&prefix.extent(&extent), error))?;
                if found.is_some() {
                    return Ok(found);
                }
            }
        }
        Ok(None)
    }

    /// Returns the largest timestamp of the segments that reach above the log start offset, or -1.
    ///
    /// # Errors
    /// A request failed, or the manifest is corrupt.
    pub async fn max_timestamp(
        &self,
        prefix: &PartitionPrefix,
        remote: &RemoteLog,
    ) -> Result<i64, RemoteError> {
        let load = |prefix, remote| async move { self.manifest(&prefix, &remote).await };
        let manifest = self.with_manifest(prefix, remote, load).await?;
        let live =
            manifest.extents.iter().filter(|extent| extent.end > remote.start && extent.base < remote.end);
        Ok(live.map(|extent| extent.max_timestamp).fold(-1, i64::max))
    }

    /// Returns the leader epochs of the records.
    ///
    /// # Errors
    /// A request failed, or the manifest is corrupt.
    pub async fn epochs(
        &self,
        prefix: &PartitionPrefix,
        remote: &RemoteLog,
    ) -> Result<EpochStarts, RemoteError> {
        let load = |prefix, remote| async move { self.manifest(&prefix, &remote).await };
        Ok(self.with_manifest(prefix, remote, load).await?.epochs.clone())
    }

    /// Starts loading the blocks that a sequential reader needs next: the `later` ones of `segment`, and then the
    /// first ones of the next segments.
    fn prefetch(
        &self,
        prefix: &PartitionPrefix,
        manifest: &Arc<Manifest>,
        segment: &Extent,
        later: &[Block],
    ) {
        self.prefetch_blocks(prefix, segment, later, PREFETCHED_BLOCKS);
        let mut left = PREFETCHED_BLOCKS.saturating_sub(later.len());
        if left == 0 || segment.end >= manifest.end {
            return;
        }
        let (reader, prefix, manifest, mut offset) = (self.clone(), *prefix, manifest.clone(), segment.end);
        tokio::spawn(async move {
            // The read that needs them reports any error.
            while left > 0
                && let Ok(Some(next)) = reader.segment_at(&prefix, &manifest, offset).await
            {
                let mut blocks = 1;
                if !is_small(&next) {
                    let Ok((index, _)) = reader.index(&prefix, &next).await else { return };
                    reader.prefetch_blocks(&prefix, &next, &index.blocks, left);
                    blocks = index.blocks.len().max(1);
                } else if reader.cache.admit_prefetch((prefix, next.end), &whole_key(&prefix, &next)) {
                    let reader = reader.clone();
                    tokio::spawn(async move { reader.index(&prefix, &next).await.is_ok() });
                }
                (offset, left) = (next.end, left.saturating_sub(blocks));
            }
        });
    }

    fn prefetch_blocks(&self, prefix: &PartitionPrefix, segment: &Extent, blocks: &[Block], count: usize) {
        for block in blocks.iter().take(count) {
            let (key, block) = (block_key(prefix, segment, block), *block);
            if self.cache.admit_prefetch((*prefix, block.end), &key) {
                let reader = self.clone();
                tokio::spawn(async move { reader.block(key, block).await.is_ok() });
            }
        }
    }

    /// Returns the first segment that ends above `offset`.
    async fn segment_at(
        &self,
        prefix: &PartitionPrefix,
        manifest: &Manifest,
        offset: i64,
    ) -> Result<Option<Extent>, RemoteError> {
        let first =
            |extents: &[Extent]| extents.get(extents.partition_point(|one| one.end <= offset)).copied();
        let mut found = first(&manifest.extents);
        while let Some(page) = found.filter(Extent::is_page) {
            found = first(&self.page(prefix, &page).await?);
        }
        Ok(found)
    }

    async fn manifest(
        &self,
        prefix: &PartitionPrefix,
        remote: &RemoteLog,
    ) -> Result<Arc<Manifest>, RemoteError> {
        if remote.start >= remote.end {
            return Ok(Arc::default());
        }
        let decode =
            |key: &str, bytes: Bytes| Ok(CachedPart::Manifest(Arc::new(format::decode(key, &bytes, None)?)));
        let mut manifest = match remote.manifest {
            0 => Arc::default(),
            number => match self.cache.get((prefix.manifest(number), None), decode).await? {
                CachedPart::Manifest(manifest) => manifest,
                _ => return Err(overlapping_parts()),
            },
        };
        if remote.kind == RemoteLogKind::Followed && remote.version > 1 && manifest.end < remote.end {
            let key = (recovery_point::key(prefix.cluster, remote.version - 1), None);
            let decode = |key: &str, bytes: Bytes| {
                Ok(CachedPart::Tails(Arc::new(recovery_point::decode_tails(key, &bytes)?)))
            };
            let CachedPart::Tails(tails) = self.cache.get(key, decode).await? else {
                return Err(overlapping_parts());
            };
            Arc::make_mut(&mut manifest).extents.extend(tails.get(&(prefix.topic, prefix.partition)));
        }
        Ok(manifest)
    }

    async fn page(&self, prefix: &PartitionPrefix, page: &Extent) -> Result<Arc<[Extent]>, RemoteError> {
        let decode =
            |key: &str, bytes: Bytes| Ok(CachedPart::Page(format::decode_page(key, &bytes, page)?.into()));
        match self.cache.get((prefix.extent(page), None), decode).await? {
            CachedPart::Page(extents) => Ok(extents),
            _ => Err(overlapping_parts()),
        }
    }

    /// Returns a segment's index, and the batches of a small one.
    async fn index(
        &self,
        prefix: &PartitionPrefix,
        segment: &Extent,
    ) -> Result<(Arc<RemoteIndex>, Option<Bytes>), RemoteError> {
        let key = match is_small(segment) {
            true => whole_key(prefix, segment),
            false => (prefix.extent(segment), Some(segment.range(segment.bytes, segment.index_bytes))),
        };
        let decode = |key: &str, bytes: Bytes| match is_small(segment) {
            true => segments::decode(key, bytes, segment)
                .map(|(index, batches)| CachedPart::Segment(index.into(), batches)),
            false => Ok(CachedPart::Index(Arc::new(format::decode(key, &bytes, Some(segment.crc))?))),
        };
        match self.cache.get(key, decode).await? {
            CachedPart::Index(index) => Ok((index, None)),
            CachedPart::Segment(index, batches) => Ok((index, Some(batches))),
            _ => Err(overlapping_parts()),
        }
    }

    async fn block(&self, key: PartKey, block: Block) -> Result<Bytes, RemoteError> {
        let verify = |key: &str, bytes: Bytes| block.verify(key, &bytes).map(|()| CachedPart::Block(bytes));
        match self.cache.get(key, verify).await? {
            CachedPart::Block(bytes) => Ok(bytes),
            _ => Err(overlapping_parts()),
        }
    }
}

/// Rejects the successor of a tier's manifest if it has lost records from `offset` on, which a reader would skip.
fn check_covers(
    prefix: &PartitionPrefix,
    remote: &RemoteLog,
    manifest: &Manifest,
    offset: i64,
) -> Result<(), RemoteError> {
    // A deposed leader's manifest is never committed, and may have records that an unclean election has replaced.
    let has_diverged = (manifest.end, manifest.end_epoch) != (remote.end, remote.end_epoch)
        && manifest
            .epochs
            .epoch_at(remote.end.saturating_sub(1))
            .is_some_and(|epoch| epoch < remote.end_epoch);
    let has_lost = manifest.start > offset || manifest.end < remote.end || has_diverged;
    match has_lost && remote.kind == RemoteLogKind::Tier && remote.start < remote.end {
        true => Err(StoreError::NotFound(format!("with offset {offset} in {}", prefix.directory())).into()),
        false => Ok(()),
    }
}

fn overlapping_parts() -> RemoteError {
    RemoteError::Local("a remote segment's index lists its own bytes as a block".to_owned())
}

fn block_key(prefix: &PartitionPrefix, segment: &Extent, block: &Block) -> PartKey {
    (prefix.extent(segment), Some(segment.range(block.position, block.bytes)))
}

fn whole_key(prefix: &PartitionPrefix, segment: &Extent) -> PartKey {
    (prefix.extent(segment), Some(segment.whole_range()))
}

fn is_small(segment: &Extent) -> bool {
    segment.bytes <= SMALL_SEGMENT_BYTES.get() as u64
}

/// Returns the first record of a block at or above `start` with a timestamp of at least `timestamp`.
fn search(
    block: &[u8],
    start: i64,
    timestamp: i64,
    max_decompressed_bytes: usize,
) -> Result<Option<FoundRecord>, Box<dyn std::error::Error + Send + Sync>> {
    for batch in Batches::new(block) {
        let batch = batch?;
        let header = batch.header();
        if header.max_timestamp < timestamp || header.last_offset() < start {
            continue;
        }
        for record in batch.records(max_decompressed_bytes)?.iter() {
            let record = record?;
            if record.timestamp >= timestamp && record.offset >= start {
                let leader_epoch = header.partition_leader_epoch;
                return Ok(Some(FoundRecord {
                    timestamp: record.timestamp,
                    offset: record.offset,
                    leader_epoch,
                }));
            }
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use chronik_base::Uuid;

    use super::*;

    #[test]
    fn the_manifest_of_a_deposed_leader_is_no_successor() {
        let prefix = PartitionPrefix::new(Uuid([1; 16]), Uuid([2; 16]), 0);
        let remote = RemoteLog { end: 10, end_epoch: 5, kind: RemoteLogKind::Tier, ..RemoteLog::default() };
        let is_accepted = |epoch| {
            let mut later = Manifest { end: 12, end_epoch: epoch, ..Manifest::default() };
            later.epochs.note(epoch, 0);
            check_covers(&prefix, &remote, &later, 0).is_ok()
        };
        assert_eq!([4, 5].map(is_accepted), [false, true]);
    }
}
