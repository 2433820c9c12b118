//! Gives a partition of a new cluster the remote log of another cluster, without copying records.

use chronik_meta::{RemoteLog, RemoteLogKind};
use chronik_store::{ObjectStore, StoreError};

use crate::error::RemoteError;
use crate::format::{self, AbortedRange, Manifest};
use crate::manifests;
use crate::mutant::Mutant;
use crate::names::PartitionPrefix;
use crate::recovery_point::PartitionCut;

/// The remote log of a restored partition.
pub struct InheritedLog {
    /// The metadata to commit, after [`InheritedLog::create`].
    pub log: RemoteLog,
    /// The highest leader epoch that its records may have.
    pub leader_epoch: i32,
    /// Why the source's records are lost: its manifest is missing or corrupt.
    pub damage: Option<RemoteError>,
    /// Whether keys may be missing, because compaction has replaced their values with later ones that are not restored.
    pub may_lack_keys: bool,
    manifest: Option<(PartitionPrefix, Manifest)>,
}

impl InheritedLog {
    /// Returns an empty log that continues at `offset`.
    pub fn empty(offset: i64) -> Self {
        let log = RemoteLog { version: 1, start: offset, end: offset, end_epoch: -1, ..RemoteLog::default() };
        Self { log, leader_epoch: 0, damage: None, may_lack_keys: false, manifest: None }
    }

    /// Finds what can be restored of `source`, the remote log at a recovery point, for the cluster that writes to
    /// `prefix`. `source.cluster` must be set. With `extends`, records that were uploaded after the recovery point are
    /// kept too, unless any is transactional. Nothing is written.
    ///
    /// # Errors
    /// A request failed, an object is corrupt, or the source has compacted its log since the recovery point.
    pub async fn find(
        store: &dyn ObjectStore,
        prefix: PartitionPrefix,
        source: &RemoteLog,
        cut: &PartitionCut,
        extends: bool,
    ) -> Result<Self, RemoteError> {
        let mut manifest = match manifests::load_foreign(store, &prefix, source).await {
            Err(error @ (RemoteError::Store(StoreError::NotFound(_)) | RemoteError::Unreadable { .. })) => {
                return Ok(Self {
                    damage: (source.start < source.end).then_some(error),
                    ..Self::empty(cut.end)
                });
            }
            loaded => loaded?,
        };
        let (leader_epoch, is_snapshot) = (manifest.end_epoch, source.kind == RemoteLogKind::Snapshot);
        // A restored cluster's recovery offset may exceed its snapshot's end, and a later rewrite is compacted that far.
        let stable = cut.open.iter().map(|(_, first)| *first).fold(cut.end, i64::min);
        let uploaded = cut.end.min(source.end).max(manifest.compacted_end.min(stable));
        let is_extended = extends && manifest.transactional_end <= uploaded;
        let end = if is_extended { manifest.end.max(uploaded) } else { uploaded };
        // Compaction must not have used a record that is omitted, or whose transaction is aborted here.
        let complete_end = if cut.open.is_empty() { end } else { end.min(stable) };
        if manifest.compacted_end > complete_end {
            return Err(RemoteError::Local(
                "the source cluster has written a later recovery point; retry".to_owned(),
            ));
        }
        let may_lack_keys = std::mem::take(&mut manifest.cleaned_end) > complete_end;
        manifests::truncate(store, &prefix, &mut manifest, (end, is_snapshot)).await?;
        manifest.start = manifest.start.max(source.start).max(cut.start);
        let next_offset = cut.end.max(manifest.end).max(manifest.start);
        if manifest.start >= manifest.end {
            return Ok(Self { leader_epoch, may_lack_keys, ..Self::empty(next_offset) });
        }
        let marker = manifest.end;
        let open = cut.open.iter().map(|&(producer_id, first)| AbortedRange { producer_id, first, marker });
        if !Mutant::OpenTransactionsKept.is_planted() {
            manifest.aborted.extend(open.filter(|transaction| transaction.first < marker));
        }
        manifest.transactional_end = manifest.transactional_end.min(manifest.end);
        let manifest =
            Manifest { number: 1, previous: 0, leader_epoch: -1, writer: String::new(), ..manifest };
        let before = RemoteLog { kind: source.kind, recovery_offset: next_offset, ..RemoteLog::default() };
        let log = manifest.committed_after(&before, prefix.cluster);
        Ok(Self { log, leader_epoch, damage: None, may_lack_keys, manifest: Some((prefix, manifest)) })
    }

    /// Creates the new cluster's first manifest.
    ///
    /// # Errors
    /// A request failed. The call can be repeated.
    pub async fn create(&mut self, store: &dyn ObjectStore) -> Result<(), RemoteError> {
        let Some((prefix, manifest)) = &mut self.manifest else { return Ok(()) };
        loop {
            match store.create(prefix.manifest(manifest.number), vec![format::encode(manifest).0]).await {
                // It is from an earlier restore that failed.
                Err(StoreError::Exists(_)) => manifest.number += 1,
                created => break created?,
            }
        }
        self.log.manifest = manifest.number;
        self.manifest = None;
        Ok(())
    }
}
