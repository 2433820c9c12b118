//! Changes a remote log, as its partition's leader.
//!
//! Each change writes its objects, creates the next manifest, and commits that to the metadata. A leader deletes nothing.

use std::sync::Arc;

use chronik_base::debug_invariant;
use chronik_meta::{RemoteLog, RemoteLogKind};
use chronik_store::{ObjectStore, StoreError};

use crate::draft::ManifestDraft;
use crate::error::RemoteError;
use crate::format::{self, Manifest};
use crate::manifests;
use crate::names::PartitionPrefix;
use crate::plan::{LocalLog, Step, TieringPolicy, upload_start};
use crate::segments::LocalBatches;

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

/// The latest manifest above the committed one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LaterManifest {
    /// The offset after its last record.
    pub end: i64,
    /// The leader epoch of that record, or -1.
    pub end_epoch: i32,
    /// The leader epoch of its writer.
    pub leader_epoch: i32,
    /// Whether it succeeds a commit that the metadata lacks. Otherwise its writer may have failed before its own commit.
    pub follows_lost_commit: bool,
}

/// Writes one partition's remote log in one leader epoch.
pub struct RemoteWriter {
    store: Arc<dyn ObjectStore>,
    prefix: PartitionPrefix,
    leader_epoch: i32,
    incarnation: String,
}

impl RemoteWriter {
    /// `incarnation` identifies this process.
    pub fn new(
        store: Arc<dyn ObjectStore>,
        prefix: PartitionPrefix,
        leader_epoch: i32,
        incarnation: String,
    ) -> Self {
        Self { store, prefix, leader_epoch, incarnation }
    }

    /// Executes the step that [`next_step`](crate::next_step) returned for `before`, `policy` and `local`.
    ///
    /// # Errors
    /// The step may or may not have been committed. The caller plans again.
    pub async fn execute(
        &self,
        partition: &impl LedPartition,
        (step, before): (Step, RemoteLog),
        (policy, local): (&TieringPolicy, &LocalLog),
        wall_ms: i64,
    ) -> Result<(), RemoteError> {
        if let Step::Commit(next) = step {
            return partition.commit(next).await.map_err(RemoteError::Local);
        }
        let mut draft = match step {
            Step::Bridge => match self.lost_uploads(&before, local.start).await? {
                Some(draft) => draft,
                None => {
                    return partition
                        .commit(with_gap(&before, local.start))
                        .await
                        .map_err(RemoteError::Local);
                }
            },
            _ => self.successor(&before, step != Step::Rewrite).await?,
        };
        let (was_well_formed, end) = (draft.manifest.is_well_formed(), draft.manifest.end);
        let was_well_formed =
            was_well_formed && draft.manifest.extents.last().is_none_or(|last| last.end <= end);
        match step {
            Step::Bridge | Step::Trim => draft.trim(policy, local, wall_ms).await?,
            Step::Erase => draft.erase_deleted().await?,
            Step::Detach => _ = draft.copy_inherited(self.prefix).await?,
            Step::Rewrite => {
                draft.manifest.compacted_end = before.recovery_offset;
                rewrite(partition, &mut draft, (policy, local), wall_ms).await?;
            }
            Step::Upload | Step::Commit(_) => {
                upload(partition, &mut draft, &before, (policy, local), wall_ms).await?
            }
        }
        let mut manifest = draft.manifest;
        debug_invariant(
            || !was_well_formed || manifest.is_well_formed(),
            "a manifest keeps its segments in order",
        );
        debug_invariant(
            || step == Step::Rewrite || !was_well_formed || manifest.end >= end,
            "only a rewrite shortens a remote log",
        );
        while let Some(found) = self.create(&manifest).await? {
            let is_own = found.writer == self.incarnation && found.leader_epoch == self.leader_epoch;
            if is_own && found.previous == before.manifest {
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
            .map_err(RemoteError::Local)
    }

    /// Looks for uploads that `committed` does not list. Without any, that costs one read.
    ///
    /// # Errors
    /// A request failed, or the manifest is unreadable.
    pub async fn later_manifest(&self, committed: &RemoteLog) -> Result<Option<LaterManifest>, RemoteError> {
        let (store, prefix) = (&*self.store, &self.prefix);
        let later = match manifests::load(store, prefix, committed.manifest + 1).await {
            Err(RemoteError::Store(StoreError::NotFound(_))) => return Ok(None),
            Err(error) => return Err(error),
            Ok(next) => manifests::load_later(store, prefix, next.number).await?.unwrap_or(next),
        };
        let Manifest { end, end_epoch, leader_epoch, previous, .. } = later;
        Ok(Some(LaterManifest {
            end,
            end_epoch,
            leader_epoch,
            follows_lost_commit: previous > committed.manifest,
        }))
    }

    /// Starts the next manifest, with the committed one's segments if it `continues` them.
    async fn successor(&self, before: &RemoteLog, continues: bool) -> Result<ManifestDraft<'_>, RemoteError> {
        let (store, owner) = (&*self.store, self.prefix.of(before));
        let previous = match before.manifest {
            // An empty log needs no manifest, so deleting all records is the remedy for a lost one.
            _ if !continues || before.start >= before.end => Manifest::default(),
            number if owner == self.prefix => manifests::load(store, &owner, number).await?,
            // After `chronik cluster new-id`, it is the former cluster's.
            number => manifests::load_foreign(store, &owner, number).await?,
        };
        let is_later = previous.number > before.manifest;
        let manifest =
            Manifest { start: before.start, end: before.end, end_epoch: before.end_epoch, ..previous };
        let mut draft = self.draft(before, before.manifest + 1, manifest);
        if is_later {
            draft.truncate(owner, before.end).await?;
        }
        Ok(draft)
    }

    /// Starts the next manifest with the segments below `local_start` of a later one, if that has further records. The
    /// local log decides from there on, so no record is replaced.
    async fn lost_uploads(
        &self,
        before: &RemoteLog,
        local_start: i64,
    ) -> Result<Option<ManifestDraft<'_>>, RemoteError> {
        let (store, owner) = (&*self.store, self.prefix.of(before));
        let number = manifests::newest_number(store, &owner, before.manifest).await?;
        if number == before.manifest {
            return Ok(None);
        }
        let later = manifests::load(store, &owner, number).await?;
        // A deposed leader's manifest may list objects that have been swept.
        if later.previous < before.manifest || later.end <= before.uploaded_end() {
            return Ok(None);
        }
        let (start, end) = (before.start.max(later.start.min(local_start)), later.end.min(local_start));
        let end_epoch = if end == later.end { later.end_epoch } else { -1 };
        let later = if owner == self.prefix { later } else { later.owned_by(owner.cluster) };
        let mut draft = self.draft(before, number + 1, Manifest { start, end, end_epoch, ..later });
        draft.truncate(owner, end).await?;
        Ok(Some(draft))
    }

    /// Starts this leader's manifest `number`, with the records of `contents`.
    fn draft(&self, before: &RemoteLog, number: u64, contents: Manifest) -> ManifestDraft<'_> {
        let (leader_epoch, writer) = (self.leader_epoch, self.incarnation.clone());
        let manifest = Manifest { number, previous: before.manifest, leader_epoch, writer, ..contents };
        ManifestDraft { store: &*self.store, prefix: self.prefix, manifest }
    }

    /// Creates a manifest. Returns the existing one if its number is taken.
    async fn create(&self, manifest: &Manifest) -> Result<Option<Manifest>, RemoteError> {
        match self.store.create(self.prefix.manifest(manifest.number), vec![format::encode(manifest).0]).await
        {
            Ok(()) => Ok(None),
            Err(StoreError::Exists(_)) => {
                manifests::load(&*self.store, &self.prefix, manifest.number).await.map(Some)
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Returns the successor of a remote log that will never have the records up to the local log's `start`.
fn with_gap(before: &RemoteLog, start: i64) -> RemoteLog {
    let next = RemoteLog { version: before.version + 1, ..*before };
    match before.version {
        0 => RemoteLog { start, end: start, end_epoch: -1, ..next },
        _ if before.start < before.end => RemoteLog { recovery_offset: start, ..next },
        _ => RemoteLog { start, ..next },
    }
}

/// Uploads the next segment.
async fn upload(
    partition: &impl LedPartition,
    draft: &mut ManifestDraft<'_>,
    before: &RemoteLog,
    (policy, local): (&TieringPolicy, &LocalLog),
    wall_ms: i64,
) -> Result<(), RemoteError> {
    let from = upload_start(Some(before), local.start);
    let read = partition.read(from, local.stable, policy.segment_bytes).await.map_err(RemoteError::Local)?;
    // Compaction has no limit while copying is disabled, which may have happened since the step was planned. The snapshot
    // would keep the values whose tombstones are gone.
    let is_continued = before.kind == RemoteLogKind::Snapshot && before.start < before.end;
    if is_continued && read.compaction.0 > from {
        return Err(RemoteError::Local("the log was compacted before its upload".to_owned()));
    }
    if !is_continued && policy.is_compacted {
        draft.manifest.cleaned_end = read.compaction.0;
    }
    if read.parts.is_empty() && policy.is_compacted {
        // Compaction has removed the last records.
        (draft.manifest.end, draft.manifest.end_epoch) = (local.stable, -1);
        return Ok(());
    }
    match local.may_merge && read.bytes() <= policy.segment_bytes / 2 {
        true => draft.merge(from, read, policy, wall_ms).await,
        false => draft.append(from, read, wall_ms).await,
    }
}

/// Uploads the whole compacted log into an empty manifest.
async fn rewrite(
    partition: &impl LedPartition,
    draft: &mut ManifestDraft<'_>,
    (policy, local): (&TieringPolicy, &LocalLog),
    wall_ms: i64,
) -> Result<(), RemoteError> {
    (draft.manifest.start, draft.manifest.end) = (local.start, local.start);
    let mut compaction = None;
    while draft.manifest.end < local.stable {
        let from = draft.manifest.end;
        let read =
            partition.read(from, local.stable, policy.segment_bytes).await.map_err(RemoteError::Local)?;
        // Otherwise the copy could have a value, but not the tombstone that deleted it.
        if *compaction.get_or_insert(read.compaction) != read.compaction {
            return Err(RemoteError::Local("the log was compacted during its upload".to_owned()));
        }
        draft.manifest.cleaned_end = read.compaction.0;
        if read.parts.is_empty() {
            (draft.manifest.end, draft.manifest.end_epoch) = (local.stable, -1);
        } else {
            draft.append(from, read, wall_ms).await?;
        }
    }
    Ok(())
}
