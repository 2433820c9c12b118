//! Gives a new partition the records that another had at a recovery point.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use chronik_meta::{RemoteLog, RemoteLogKind};
use chronik_store::{ObjectStore, StoreError};

use crate::bundle::BundledTail;
use crate::draft::ManifestDraft;
use crate::error::RemoteError;
use crate::format::{self, AbortedRange, Extent, Manifest};
use crate::names::PartitionPrefix;
use crate::recovery_point::PartitionCut;
use crate::segments::LocalBatches;
use crate::{manifests, segments};

/// The remote log of a restored partition.
pub struct InheritedLog {
    /// The metadata to commit, after [`InheritedLog::create`].
    pub log: RemoteLog,
    /// The highest leader epoch that its records may have.
    pub leader_epoch: i32,
    /// The first missing or corrupt object. The log lacks the records of all such objects.
    pub damage: Option<RemoteError>,
    /// Whether keys may be missing, because compaction has replaced their values with later ones that are not restored.
    pub may_lack_keys: bool,
    /// Whether the store lacks records at the start or the end of the cut.
    pub lacks_offsets: bool,
    contents: Option<(PartitionPrefix, Manifest, Vec<RestoredPart>)>,
}

/// What [`InheritedLog::find`] looks for.
#[derive(Clone, Copy, Default)]
pub struct RestoreOptions {
    /// Whether records that were uploaded after the recovery point are kept too, unless any is transactional.
    pub extends: bool,
    /// Whether all checksums are verified. Otherwise only the sizes of the segments are.
    pub reads_records: bool,
}

/// The restored offsets of an extent. A page is always whole.
#[derive(Clone)]
struct RestoredPart {
    extent: Extent,
    offsets: Range<i64>,
}

/// Collects the extents of a restored log in offset order, and checks that their objects exist.
struct PartCollector<'a> {
    store: &'a dyn ObjectStore,
    source: PartitionPrefix,
    listed_directories: BTreeSet<String>,
    keys: HashMap<String, Option<u64>>,
    reads_records: bool,
    parts: Vec<RestoredPart>,
    segments: u64,
    /// The number of missing or corrupt objects, and the first.
    damage: (u64, Option<RemoteError>),
}

impl PartCollector<'_> {
    /// Adds the records that `extents` have within `offsets`.
    async fn add(&mut self, extents: &[Extent], offsets: Range<i64>) -> Result<(), RemoteError> {
        for &extent in extents {
            let (start, end) = (extent.base.max(offsets.start), extent.end.min(offsets.end));
            if start >= end {
                continue;
            }
            let (before, damaged) = (self.parts.len(), self.damage.0);
            let listed = match self.open(&extent).await {
                Err(error) if error.is_damage() => {
                    self.damage = (damaged + 1, self.damage.1.take().or(Some(error)));
                    continue;
                }
                listed => listed?,
            };
            if !extent.is_page() {
                // The log start offset hides the first records of the first segment.
                self.parts.push(RestoredPart {
                    extent,
                    offsets: if before == 0 { extent.base } else { start }..end,
                });
                self.segments += 1;
                continue;
            }
            Box::pin(self.add(&listed, start..end)).await?;
            if before > 0 && self.damage.0 == damaged && (start, end) == (extent.base, extent.end) {
                self.parts.splice(before.., [RestoredPart { extent, offsets: start..end }]);
            }
        }
        Ok(())
    }

    /// Checks that an object exists, and returns the extents of a page.
    async fn open(&mut self, extent: &Extent) -> Result<Vec<Extent>, RemoteError> {
        let key = self.source.extent(extent);
        if extent.is_page() {
            return manifests::load_page(self.store, &self.source, extent).await;
        }
        if extent.bundle.is_some() || self.reads_records {
            return segments::load(self.store, self.source, *extent, 0..0).await.map(|_| Vec::new());
        }
        let directory = key.rsplit_once('/').unwrap_or_default().0;
        if self.listed_directories.insert(directory.to_owned()) {
            self.keys.extend(self.store.list_sizes(directory.to_owned()).await?);
        }
        match self.keys.get(&key) {
            None => Err(StoreError::NotFound(key).into()),
            Some(Some(bytes)) if *bytes < extent.whole_range().end => Err(StoreError::Truncated(key).into()),
            Some(_) => Ok(Vec::new()),
        }
    }
}

/// Separates damage, which a restore can work around, from failed requests.
fn unless_failed<T>(loaded: Result<T, RemoteError>) -> Result<Result<T, RemoteError>, RemoteError> {
    match loaded {
        Err(error) if !error.is_damage() => Err(error),
        loaded => Ok(loaded),
    }
}

impl InheritedLog {
    /// Returns an empty log that continues at `offset`.
    pub fn empty(offset: i64) -> Self {
        let log = RemoteLog { version: 1, start: offset, end: offset, end_epoch: -1, ..RemoteLog::default() };
        Self {
            log,
            leader_epoch: 0,
            damage: None,
            may_lack_keys: false,
            lacks_offsets: false,
            contents: None,
        }
    }

    /// Finds what can be restored of `remote`, the remote log at a recovery point of the cluster that writes to
    /// `source`. Nothing is written.
    ///
    /// # Errors
    /// A request failed, or the source has compacted its log and deleted the objects of the recovery point.
    pub async fn find(
        store: &dyn ObjectStore,
        source: PartitionPrefix,
        remote: &RemoteLog,
        cut: &PartitionCut,
        RestoreOptions { extends, reads_records }: RestoreOptions,
    ) -> Result<Self, RemoteError> {
        let owner = source.of(remote);
        let exact = match remote.manifest > 0 && cut.start < remote.end {
            true => unless_failed(manifests::load(store, &owner, remote.manifest).await)?,
            false => Ok(Manifest { number: remote.manifest, end_epoch: -1, ..Manifest::default() }),
        };
        let found = match exact.map(|exact| exact.owned_by(owner.cluster)) {
            Ok(exact) => {
                let later = match extends {
                    true => unless_failed(manifests::load_later(store, &source, remote.manifest).await)?
                        .ok()
                        .flatten(),
                    false => None,
                };
                let later = extends.then(|| later.as_ref().unwrap_or(&exact));
                Self::assemble(store, source, remote, cut, &exact, later, reads_records).await?
            }
            Err(error) => Self { damage: Some(error), ..Self::empty(cut.end) },
        };
        if found.damage.is_none() {
            return Ok(found);
        }
        // Without a grace period, the source deletes the objects that it has replaced.
        let Ok(Some(later)) = unless_failed(manifests::load_later(store, &owner, remote.manifest).await)?
        else {
            return Ok(found);
        };
        let other =
            Self::assemble(store, source, remote, cut, &later, extends.then_some(&later), reads_records)
                .await?;
        Ok(if other.damage.is_none() || found.contents.is_none() { other } else { found })
    }

    /// Joins the records of `base` up to the cut, those of the cut's tail, and the further ones of `later`.
    async fn assemble(
        store: &dyn ObjectStore,
        source: PartitionPrefix,
        remote: &RemoteLog,
        cut: &PartitionCut,
        base: &Manifest,
        later: Option<&Manifest>,
        reads_records: bool,
    ) -> Result<Self, RemoteError> {
        let is_snapshot = remote.kind == RemoteLogKind::Snapshot;
        // A restored cluster's recovery offset may exceed its snapshot's end, and a later rewrite is compacted that far.
        let base_end = cut.end.min(remote.end).max(base.compacted_end.min(cut.stable())).min(base.end);
        let tail = Vec::from_iter(cut.tail.map(|tail| tail.0));
        let mut ranges = vec![(&base.extents, base.start..base_end)];
        ranges.extend(tail.first().map(|one| (&tail, one.base..one.end)));
        let uploaded = ranges.iter().map(|(_, offsets)| offsets.end).fold(cut.start, i64::max);
        let later = later.filter(|later| {
            let is_continued =
                later.number == base.number || later.cleaned_end <= uploaded || uploaded == cut.start;
            later.end > uploaded && later.transactional_end <= uploaded && is_continued
        });
        if let Some(later) = later {
            if later.start <= cut.start && (!is_snapshot || later.number == base.number) {
                ranges.clear();
            }
            ranges.push((&later.extents, later.start..later.end));
        }
        let (listed_directories, keys, parts, segments, damage) = Default::default();
        let mut found =
            PartCollector { reads_records, store, source, listed_directories, keys, parts, segments, damage };
        let (mut start, mut end, mut lacks_offsets) = (None, cut.start, false);
        for (extents, offsets) in ranges {
            let offsets = offsets.start.max(end)..offsets.end;
            if !offsets.is_empty() {
                lacks_offsets |= end < offsets.start.min(cut.end);
                (start, end) = (start.or(Some(offsets.start)), offsets.end);
                found.add(extents, offsets).await?;
            }
        }
        // Compaction must not have used a record that is omitted, or whose transaction is aborted here.
        let complete_end = end.max(base_end).min(if cut.open.is_empty() { i64::MAX } else { cut.stable() });
        if base.number != remote.manifest && base.compacted_end > complete_end {
            return Err(RemoteError::Local(
                "the source cluster has written a later recovery point; retry".to_owned(),
            ));
        }
        let (last, next_offset) = (later.unwrap_or(base), cut.end.max(end));
        let mut inherited = Self {
            leader_epoch: last.end_epoch,
            damage: found.damage.1,
            may_lack_keys: base.cleaned_end > complete_end,
            lacks_offsets: lacks_offsets || end < cut.end,
            ..Self::empty(next_offset)
        };
        let (Some(start), Some(last_part)) = (start, found.parts.last()) else { return Ok(inherited) };
        let end = if is_snapshot { end } else { last_part.offsets.end };
        let mut manifest = Manifest {
            number: 1,
            leader_epoch: -1,
            start,
            end,
            end_epoch: if end == last.end { last.end_epoch } else { -1 },
            extents: found.parts.iter().map(|part| part.extent).collect(),
            segments: found.segments,
            transactional_end: base.transactional_end.max(last.transactional_end).min(end),
            compacted_end: base.compacted_end.min(end),
            aborted: base.aborted.clone(),
            epochs: base.epochs.clone(),
            ..Manifest::default()
        };
        manifest.epochs.append(&last.epochs, start);
        manifest.epochs.truncate(end);
        let open =
            cut.open.iter().map(|&(producer_id, first)| AbortedRange { producer_id, first, marker: end });
        manifest.aborted.extend(open.filter(|transaction| transaction.first < end));
        let before = RemoteLog { kind: remote.kind, recovery_offset: next_offset, ..RemoteLog::default() };
        inherited.log = manifest.committed_after(&before, source.cluster);
        inherited.contents = Some((source, manifest, found.parts));
        Ok(inherited)
    }

    /// Returns a reader of its committed records. Call it before [`InheritedLog::create`].
    pub fn committed_batches(&self) -> CommittedBatches<'_> {
        let parts = self.contents.iter().flat_map(|(.., parts)| parts.iter().rev().cloned());
        CommittedBatches { log: self, unvisited: parts.collect() }
    }

    /// Creates the first manifest of `target`. It lists the source's whole segments, unless `copied` is given, to which
    /// the size of each copy is added. Another topic needs copies.
    ///
    /// # Errors
    /// A request failed. The call can be repeated.
    pub async fn create(
        &mut self,
        store: &dyn ObjectStore,
        target: PartitionPrefix,
        copied: Option<&AtomicU64>,
    ) -> Result<(), RemoteError> {
        let Some((source, planned, parts)) = &self.contents else { return Ok(()) };
        let mut draft = ManifestDraft {
            store,
            prefix: target,
            manifest: Manifest { extents: Vec::new(), ..planned.clone() },
        };
        for RestoredPart { extent, offsets } in parts {
            if let Some(copied) = copied.filter(|_| self.log.kind == RemoteLogKind::Snapshot) {
                append_without_producers(&mut draft, *source, *extent, offsets).await?;
                copied.fetch_add(extent.bytes, Ordering::Relaxed);
            } else if extent.bundle.is_none() && *offsets == (extent.base..extent.end) {
                draft.manifest.extents.push(*extent);
            } else {
                draft.manifest.segments = draft.manifest.segments.saturating_sub(1);
                draft.append_part(*source, *extent, offsets.clone()).await?;
            }
        }
        while let Some(copied) = copied
            && let Some(bytes) = draft.copy_inherited(*source).await?
        {
            copied.fetch_add(bytes, Ordering::Relaxed);
        }
        let mut manifest = Manifest {
            start: planned.start,
            end: planned.end,
            end_epoch: planned.end_epoch,
            ..draft.manifest
        };
        loop {
            match store.create(target.manifest(manifest.number), vec![format::encode(&manifest).0]).await {
                // It is from an earlier restore that failed.
                Err(StoreError::Exists(_)) => manifest.number += 1,
                created => break created?,
            }
        }
        self.log = manifest.committed_after(&RemoteLog { version: 0, ..self.log }, target.cluster);
        self.contents = None;
        Ok(())
    }
}

/// Reads the committed records of an [`InheritedLog`] in offset order, without their producers.
pub struct CommittedBatches<'a> {
    log: &'a InheritedLog,
    /// The last one is next.
    unvisited: Vec<RestoredPart>,
}

impl CommittedBatches<'_> {
    /// Returns the batches of the next segment.
    ///
    /// # Errors
    /// A request failed, or an object is corrupt.
    pub async fn next(&mut self, store: &dyn ObjectStore) -> Result<Option<Bytes>, RemoteError> {
        let Some((source, manifest, _)) = &self.log.contents else { return Ok(None) };
        let next = next_segment(store, *source, &mut self.unvisited, &manifest.aborted).await?;
        Ok(next.map(|(_, mut batches)| batches.parts.pop().unwrap_or_default()))
    }
}

/// Loads the last segment of `unvisited`, or the first of its last page, and keeps the committed records.
async fn next_segment(
    store: &dyn ObjectStore,
    source: PartitionPrefix,
    unvisited: &mut Vec<RestoredPart>,
    aborted: &[AbortedRange],
) -> Result<Option<(RestoredPart, LocalBatches)>, RemoteError> {
    while let Some(RestoredPart { extent, offsets }) = unvisited.pop() {
        if extent.is_page() {
            let listed = manifests::load_page(store, &source, &extent).await?.into_iter().rev();
            unvisited.extend(listed.map(|extent| RestoredPart { extent, offsets: offsets.clone() }));
            continue;
        }
        let offsets = offsets.start.max(extent.base)..offsets.end;
        let batches = segments::load(store, source, extent, offsets.clone()).await?;
        return Ok(Some((RestoredPart { extent, offsets }, batches.without_producers(aborted))));
    }
    Ok(None)
}

/// Adds the committed records of a snapshot's extent to a new topic of the same cluster, whose replicas download them.
async fn append_without_producers(
    draft: &mut ManifestDraft<'_>,
    source: PartitionPrefix,
    extent: Extent,
    offsets: &Range<i64>,
) -> Result<(), RemoteError> {
    let mut unvisited = vec![RestoredPart { extent, offsets: offsets.clone() }];
    while let Some((RestoredPart { extent, offsets }, batches)) =
        next_segment(draft.store, source, &mut unvisited, &draft.manifest.aborted).await?
    {
        draft.manifest.segments = draft.manifest.segments.saturating_sub(1);
        if !batches.parts.is_empty() {
            draft.append(offsets.start, batches, extent.retention_timestamp).await?;
        }
    }
    Ok(())
}

/// Returns the state after the uploads that follow `remote`, if the metadata has missed any. The records of `tail` get
/// a segment and a manifest, which any other leader would skip as uncommitted.
///
/// # Errors
/// A request failed, or an object is corrupt.
pub async fn later_remote_log(
    store: &dyn ObjectStore,
    prefix: PartitionPrefix,
    remote: RemoteLog,
    tail: Option<BundledTail>,
) -> Result<Option<RemoteLog>, RemoteError> {
    let (number, tail) = (
        manifests::newest_number(store, &prefix, remote.manifest).await?,
        tail.filter(|tail| tail.end() > remote.uploaded_end()),
    );
    if number == remote.manifest && tail.is_none() {
        return Ok(None);
    }
    let manifest =
        if number == 0 { Manifest::default() } else { manifests::load(store, &prefix, number).await? };
    let Some(BundledTail(tail)) = tail.filter(|tail| tail.end() > manifest.end.max(manifest.start)) else {
        return Ok((number > remote.manifest).then(|| manifest.committed_after(&remote, prefix.cluster)));
    };
    let offsets = tail.base.max(manifest.end)..tail.end;
    let manifest = Manifest {
        number: number + 1,
        previous: number,
        leader_epoch: -1,
        writer: String::new(),
        ..manifest
    };
    let mut draft = ManifestDraft { store, prefix, manifest };
    draft.append_part(prefix, tail, offsets).await?;
    store.create(prefix.manifest(number + 1), vec![format::encode(&draft.manifest).0]).await?;
    Ok(Some(draft.manifest.committed_after(&remote, prefix.cluster)))
}
