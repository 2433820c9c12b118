//! Changes a remote log, as its partition's leader.
//!
//! Each change writes its objects, creates the next manifest, commits that to the metadata, and only then deletes what
//! the manifest no longer lists. A manifest lists only what its predecessor listed, and new objects, which are numbered
//! above that predecessor. So an object numbered up to the committed manifest that it does not list is garbage for good,
//! and even a deposed leader may delete it.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::Capacity;
use chronik_meta::{RemoteLog, RemoteLogKind};
use chronik_store::{ObjectStore, StoreError};

use crate::error::RemoteError;
use crate::format::{self, AbortedRange, Extent, Manifest, RemoteIndex, SegmentLayout, total_bytes};
use crate::manifests;
use crate::mutant::Mutant;
use crate::names::PartitionPrefix;
use crate::plan::{LocalLog, Step, TieringPolicy, upload_start};
use crate::sweep::Sweep;

/// Equal to consumers' default `max.partition.fetch.bytes`.
const BLOCK_BYTES: Capacity = Capacity::new(1 << 20, 300);
/// The number of extents in a page. Pages nest, so a manifest grows with the logarithm of the number of segments.
const PAGE_EXTENTS: Capacity = Capacity::new(128, 2);
/// The maximum number of objects that one change deletes, apart from pages.
const TRIMMED_MAX: Capacity = Capacity::new(1_000, 2);

/// Consecutive batches of the local log.
#[derive(Debug, Default)]
pub struct LocalBatches {
    /// Each part holds whole batches.
    pub parts: Vec<Bytes>,
    /// The aborted transactions with records among them.
    pub aborted: Vec<AbortedRange>,
    /// The offset below which the log is compacted, and a second value. The pair changes with each compaction.
    pub compaction: (i64, i64),
}

/// A partition, as seen by its leader in one epoch.
pub trait LedPartition: Sync {
    /// Returns the committed state of the remote log, as far as this node knows.
    fn remote(&self) -> Option<RemoteLog>;

    /// Commits the next state. It must be rejected if this leader is deposed, or if its version is not the next one.
    fn commit(&self, remote: RemoteLog) -> impl Future<Output = Result<(), String>> + Send;

    /// Reads about `bytes` of batches, from the one that contains `from`, and below `to`.
    fn read(
        &self,
        from: i64,
        to: i64,
        bytes: u64,
    ) -> impl Future<Output = Result<LocalBatches, String>> + Send;
}

/// Writes one partition's remote log in one leader epoch.
pub struct RemoteWriter {
    store: Arc<dyn ObjectStore>,
    prefix: PartitionPrefix,
    leader_epoch: i32,
    incarnation: String,
    sweep: Sweep,
}

impl RemoteWriter {
    /// `incarnation` identifies this process.
    pub fn new(
        store: Arc<dyn ObjectStore>,
        prefix: PartitionPrefix,
        leader_epoch: i32,
        incarnation: String,
    ) -> Self {
        Self { store, prefix, leader_epoch, incarnation, sweep: Sweep::Due }
    }

    /// Executes the step that [`next_step`](crate::next_step) returned for `before`, `policy` and `local`.
    ///
    /// # Errors
    /// The step may or may not have been committed. The caller plans again.
    pub async fn execute(
        &mut self,
        partition: &impl LedPartition,
        (step, before): (Step, RemoteLog),
        (policy, local): (&TieringPolicy, &LocalLog),
        wall_ms: i64,
    ) -> Result<(), RemoteError> {
        if let Step::Commit(next) = step {
            return partition.commit(next).await.map_err(RemoteError::Local);
        }
        // It stays due if this change fails.
        let sweep = std::mem::replace(&mut self.sweep, Sweep::Due);
        let is_foreign = self.prefix.of(&before) != self.prefix;
        // A rewrite replaces all segments. The sweep finds the old ones.
        let previous = if step == Step::Rewrite { None } else { self.committed(&before).await? };
        let mut sweeps = previous.is_none() || is_foreign;
        let previous = previous.unwrap_or_default();
        let obsolete = previous.previous;
        let mut manifest = Manifest {
            number: before.manifest + 1,
            previous: before.manifest,
            leader_epoch: self.leader_epoch,
            writer: self.incarnation.clone(),
            start: before.start,
            end: before.end,
            end_epoch: before.end_epoch,
            ..previous
        };
        let mut garbage = Vec::new();
        match step {
            Step::Trim => match self.trim(&mut manifest, policy, local, wall_ms).await? {
                Some(keys) => garbage = keys,
                None => sweeps = true,
            },
            Step::Rewrite => {
                manifest.compacted_end = before.recovery_offset;
                self.rewrite(partition, &mut manifest, (policy, local), wall_ms).await?;
            }
            Step::Upload | Step::Commit(_) => {
                let from = upload_start(Some(&before), local.start);
                let read = partition.read(from, local.stable, policy.segment_bytes).await;
                let read = read.map_err(RemoteError::Local)?;
                // Compaction has no limit while copying is disabled, which may have happened since the step was planned.
                // The snapshot would keep the values whose tombstones are gone.
                let is_continued = before.kind == RemoteLogKind::Snapshot && before.start < before.end;
                if is_continued && read.compaction.0 > from {
                    return Err(RemoteError::Local("the log was compacted before its upload".to_owned()));
                }
                if !is_continued && policy.is_compacted {
                    manifest.cleaned_end = read.compaction.0;
                }
                if read.parts.is_empty() && policy.is_compacted {
                    // Compaction has removed the last records.
                    (manifest.end, manifest.end_epoch) = (local.stable, -1);
                } else {
                    self.append(&mut manifest, from, read, wall_ms).await?;
                }
            }
        }
        while let Some(found) = self.create(&manifest).await? {
            sweeps = true;
            let is_own = found.writer == self.incarnation && found.leader_epoch == self.leader_epoch;
            if (is_own || Mutant::EarlierManifestAdopted.is_planted()) && found.previous == before.manifest {
                // An earlier attempt got this far.
                manifest = found;
                break;
            }
            if !is_own && (found.leader_epoch >= self.leader_epoch || found.previous > before.manifest) {
                return Err(RemoteError::OtherWriter(self.prefix.manifest(found.number)));
            }
            // It was never committed. After an unclean election, its records are not even this leader's.
            manifest.number += 1;
        }
        // DeleteRecords may have moved the start meanwhile.
        let now = partition.remote().filter(|now| now.manifest == before.manifest).unwrap_or(before);
        partition
            .commit(manifest.committed_after(&now, self.prefix.cluster))
            .await
            .map_err(RemoteError::Local)?;
        if sweeps {
            return self.delete_garbage(Vec::new(), &Sweep::Due, &manifest).await;
        }
        // The previous manifest stays for readers whose metadata lags.
        garbage.extend((obsolete > 0).then(|| self.prefix.manifest(obsolete)));
        self.delete_garbage(garbage, &sweep, &manifest).await
    }

    /// Returns whether a sweep has begun, and has more objects to check.
    pub fn is_sweeping(&self) -> bool {
        matches!(self.sweep, Sweep::After(_))
    }

    /// Continues a sweep, or begins one if a change has failed.
    ///
    /// # Errors
    /// A request failed. The call can be repeated.
    pub async fn delete_orphans(&mut self, committed: &RemoteLog) -> Result<(), RemoteError> {
        if self.sweep == Sweep::Done || committed.manifest == 0 || self.prefix.of(committed) != self.prefix {
            return Ok(());
        }
        let manifest = self.load(committed.manifest).await?;
        self.delete_garbage(Vec::new(), &self.sweep.clone(), &manifest).await
    }

    /// Deletes `garbage`, and the next orphans of a sweep. `manifest` must be committed.
    async fn delete_garbage(
        &mut self,
        garbage: Vec<String>,
        sweep: &Sweep,
        manifest: &Manifest,
    ) -> Result<(), RemoteError> {
        let (mut keys, next) = sweep.next_orphans(&*self.store, &self.prefix, manifest).await?;
        // A bulk deletion may reject a repeated key.
        let known: HashSet<&String> = garbage.iter().collect();
        keys.retain(|key| !known.contains(key));
        keys.extend(garbage);
        if !keys.is_empty() {
            self.store.delete(keys).await?;
        }
        self.sweep = next;
        Ok(())
    }

    async fn load(&self, number: u64) -> Result<Manifest, RemoteError> {
        manifests::load(&*self.store, &self.prefix, number).await
    }

    async fn load_page(&self, page: &Extent) -> Result<Vec<Extent>, RemoteError> {
        manifests::load_page(&*self.store, &self.prefix, page).await
    }

    /// Loads the committed manifest. After `chronik cluster new-id`, it is the former cluster's.
    async fn committed(&self, remote: &RemoteLog) -> Result<Option<Manifest>, RemoteError> {
        let inherit = async || {
            let mut manifest = manifests::load_foreign(&*self.store, &self.prefix, remote).await?;
            manifests::truncate(&*self.store, &self.prefix, &mut manifest, (remote.end, false)).await?;
            Ok(manifest)
        };
        let loaded = match remote.manifest {
            0 => return Ok(None),
            number if self.prefix.of(remote) == self.prefix => self.load(number).await,
            _ => inherit().await,
        };
        match loaded {
            // Discarding all records is the remedy for a lost manifest.
            Err(RemoteError::Store(StoreError::NotFound(_)) | RemoteError::Unreadable { .. })
                if remote.start >= remote.end =>
            {
                Ok(None)
            }
            loaded => loaded.map(Some),
        }
    }

    /// Uploads the whole compacted log into an empty manifest.
    async fn rewrite(
        &self,
        partition: &impl LedPartition,
        manifest: &mut Manifest,
        (policy, local): (&TieringPolicy, &LocalLog),
        wall_ms: i64,
    ) -> Result<(), RemoteError> {
        (manifest.start, manifest.end) = (local.start, local.start);
        let mut compaction = None;
        while manifest.end < local.stable {
            let from = manifest.end;
            let read = partition.read(from, local.stable, policy.segment_bytes).await;
            let read = read.map_err(RemoteError::Local)?;
            // Otherwise the copy could have a value, but not the tombstone that deleted it.
            if *compaction.get_or_insert(read.compaction) != read.compaction
                && !Mutant::CompactionDuringRewriteIgnored.is_planted()
            {
                return Err(RemoteError::Local("the log was compacted during its upload".to_owned()));
            }
            manifest.cleaned_end = read.compaction.0;
            if read.parts.is_empty() {
                (manifest.end, manifest.end_epoch) = (local.stable, -1);
            } else {
                self.append(manifest, from, read, wall_ms).await?;
            }
        }
        Ok(())
    }

    /// Creates a manifest. Returns the existing one if its number is taken.
    async fn create(&self, manifest: &Manifest) -> Result<Option<Manifest>, RemoteError> {
        match self.store.create(self.prefix.manifest(manifest.number), vec![format::encode(manifest).0]).await
        {
            Ok(()) => Ok(None),
            Err(StoreError::Exists(_)) => self.load(manifest.number).await.map(Some),
            Err(error) => Err(error.into()),
        }
    }

    /// Uploads a segment, and adds it to the manifest.
    async fn append(
        &self,
        manifest: &mut Manifest,
        from: i64,
        LocalBatches { mut parts, aborted, .. }: LocalBatches,
        wall_ms: i64,
    ) -> Result<(), RemoteError> {
        let checked = parts.clone();
        let divided =
            chronik_tasks::spawn_blocking(move || format::divide(&checked, BLOCK_BYTES.get() as u64));
        let SegmentLayout { blocks, end_epoch, transactional_end, epochs } = divided
            .await
            .unwrap_or_else(|error| Err(error.to_string()))
            .map_err(|what| RemoteError::Local(format!("the local log is corrupt: {what}")))?;
        let Some(last) = blocks.last().copied().filter(|last| last.end > from) else {
            return Err(RemoteError::Local(format!("the local log has no batch at offset {from}")));
        };
        let max_timestamp = blocks.iter().map(|block| block.max_timestamp).fold(-1, i64::max);
        let (index, crc) = format::encode(&RemoteIndex { blocks, aborted });
        let segment = Extent {
            level: 0,
            manifest: manifest.number,
            leader_epoch: self.leader_epoch,
            crc,
            base: from,
            end: last.end,
            bytes: last.position + last.bytes,
            index_bytes: index.len() as u64,
            max_timestamp,
            retention_timestamp: if max_timestamp < 0 { wall_ms } else { max_timestamp },
            origin: None,
        };
        parts.push(index);
        self.store.create(self.prefix.extent(&segment), parts).await?;
        if manifest.start >= manifest.end {
            manifest.start = from;
        }
        (manifest.end, manifest.end_epoch) = (segment.end, end_epoch);
        manifest.extents.push(segment);
        manifest.epochs.append(&epochs, manifest.start);
        manifest.segments = manifest.segments.saturating_add(1);
        manifest.transactional_end = manifest.transactional_end.max(transactional_end);
        self.pack(manifest).await
    }

    /// Moves the last extents into a page while enough of them have the same level. The first extent stays, and so do
    /// inherited ones.
    async fn pack(&self, manifest: &mut Manifest) -> Result<(), RemoteError> {
        while let Some(at) = manifest.extents.len().checked_sub(PAGE_EXTENTS.get()).filter(|at| *at > 0)
            && let Some(listed @ [first, .., last]) = manifest.extents.get(at..)
            && listed.iter().all(|extent| extent.level == last.level && extent.origin.is_none())
        {
            let (bytes, crc) = format::encode(&listed);
            let largest = |of: fn(&Extent) -> i64| listed.iter().map(of).fold(-1, i64::max);
            let page = Extent {
                level: last.level.saturating_add(1),
                manifest: manifest.number,
                leader_epoch: self.leader_epoch,
                crc,
                base: first.base,
                end: last.end,
                bytes: total_bytes(listed),
                index_bytes: 0,
                max_timestamp: largest(|extent| extent.max_timestamp),
                retention_timestamp: largest(|extent| extent.retention_timestamp),
                origin: None,
            };
            self.store.create(self.prefix.extent(&page), vec![bytes]).await?;
            manifest.extents.truncate(at);
            manifest.extents.push(page);
        }
        Ok(())
    }

    /// Removes the deleted and expired segments from the manifest. Returns this cluster's keys that it no
    /// longer lists, or `None` if some were listed in a lost page.
    async fn trim(
        &self,
        manifest: &mut Manifest,
        policy: &TieringPolicy,
        local: &LocalLog,
        wall_ms: i64,
    ) -> Result<Option<Vec<String>>, RemoteError> {
        let mut later_bytes = total_bytes(&manifest.extents).saturating_add(local.pending_bytes);
        let mut extents = VecDeque::from(std::mem::take(&mut manifest.extents));
        let (mut garbage, mut knows_all) = (Vec::new(), true);
        while let Some(first) = extents.pop_front() {
            let bytes_after = later_bytes.saturating_sub(first.bytes);
            let is_deleted = manifest.start >= first.end.min(manifest.end);
            let goes = is_deleted || policy.has_expired(first.retention_timestamp, bytes_after, wall_ms);
            let listed = match first.is_page() {
                true => match self.load_page(&first).await {
                    // Deleting its records is the remedy for a lost page.
                    Err(RemoteError::Store(StoreError::NotFound(_)) | RemoteError::Unreadable { .. })
                        if goes =>
                    {
                        knows_all = false;
                        None
                    }
                    loaded => Some(loaded?),
                },
                false => None,
            };
            if let Some(listed) = listed {
                listed.into_iter().rev().for_each(|listed| extents.push_front(listed));
            } else {
                if !first.is_page() && (!goes || garbage.len() >= TRIMMED_MAX.get()) {
                    extents.push_front(first);
                    break;
                }
                later_bytes = bytes_after;
                if !is_deleted {
                    manifest.start = first.end;
                }
                let segments = (PAGE_EXTENTS.get() as u64).saturating_pow(first.level.into());
                manifest.segments = manifest.segments.saturating_sub(segments);
            }
            if first.origin.is_none() || Mutant::InheritedObjectsDeleted.is_planted() {
                garbage.push(self.prefix.extent(&first));
            }
        }
        manifest.extents = extents.into();
        let start = manifest.start;
        manifest.aborted.retain(|transaction| transaction.marker > start);
        Ok(knows_all.then_some(garbage))
    }
}
