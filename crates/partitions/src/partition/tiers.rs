//! A partition's bounds as clients see them: the remote log, followed by the local one.

use std::ops::Range;
use std::sync::atomic::Ordering;

use chronik_log::{LogError, OffsetOutOfRange, ReadError};
use chronik_meta::{RemoteLog, RemoteLogKind};
use chronik_replica::FollowerState;

use super::role::ReplicaRole;
use super::state::Partition;

/// Discarding a metadata history, as a promotion or a recovery of the quorum does, raises leader epochs by 10,000 or more.
/// That history may have used some of those.
const FORCED_EPOCH_GAP: i32 = 5_000;

/// Returns whether no metadata history was discarded between two leader epochs.
pub(crate) fn are_of_one_history(earlier: i32, later: i32) -> bool {
    (0..FORCED_EPOCH_GAP).contains(&later.saturating_sub(earlier))
}

/// Where an offset below the local log start is.
pub(crate) enum RemoteLocation {
    Remote(RemoteLog),
    /// The records up to this offset expired or were lost before they were uploaded.
    Skipped(i64),
}

/// Where a partition's records come from. The metadata decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteSource {
    /// Producers and coordinators append to the leader's local log.
    Producers,
    /// Another cluster's uploads, on a read replica. The local log stays empty.
    Bucket,
    /// A cluster link appends its source's batches to the leader's local log.
    Link,
    /// Nothing but the abort markers of a promotion, after which producers take over from the link.
    Sealing,
}

impl WriteSource {
    /// Returns whether this cluster's clients may append and delete records.
    #[inline]
    pub fn accepts_writes(self) -> bool {
        match self {
            Self::Producers => true,
            Self::Bucket | Self::Link | Self::Sealing => false,
        }
    }
}

impl Partition {
    /// Returns where the partition's records come from.
    #[inline]
    pub fn write_source(&self) -> WriteSource {
        match self.link_source.load(Ordering::Acquire) {
            source if source == WriteSource::Link as u8 => WriteSource::Link,
            source if source == WriteSource::Sealing as u8 => WriteSource::Sealing,
            _ if self.bucket_end() < 0 => WriteSource::Producers,
            _ => WriteSource::Bucket,
        }
    }

    /// Returns the committed state of the remote log, if the partition has ever had one.
    #[inline]
    pub fn remote(&self) -> Option<RemoteLog> {
        if self.has_remote.load(Ordering::Acquire) { self.remote.lock().as_deref().copied() } else { None }
    }

    pub(crate) fn set_remote(&self, remote: Option<RemoteLog>) {
        *self.remote.lock() = remote.map(Box::new);
        self.has_remote.store(remote.is_some(), Ordering::Release);
        let followed = remote.filter(|remote| remote.kind == RemoteLogKind::Followed);
        self.bucket_end.store(followed.map_or(-1, |remote| remote.uploaded_end()), Ordering::Release);
        self.log.set_uploaded(remote.map_or(0, |remote| match remote.kind {
            // Compaction beyond the recovery point would remove values that a restore needs.
            RemoteLogKind::Snapshot => remote.recovery_offset,
            // Only `allow_local_retention` raises it.
            RemoteLogKind::Tier | RemoteLogKind::Followed => remote.uploaded_end().min(self.log.uploaded()),
        }));
    }

    /// Lets local retention expire the uploaded records, if this node has verified that it can read them remotely. It must
    /// also lead or follow: until then, its records at those offsets may be others.
    pub fn allow_local_retention(&self, is_store_verified: bool) {
        let is_allowed = is_store_verified && self.is_reconciled();
        if let Some(tier) = self.remote.lock().as_deref().filter(|remote| remote.kind == RemoteLogKind::Tier)
        {
            self.log.set_uploaded(if is_allowed { tier.uploaded_end() } else { 0 });
        }
    }

    /// See [`PartitionLog::take_expired_uploads`](chronik_log::PartitionLog::take_expired_uploads).
    pub fn take_expired_uploads(&self) -> Option<i64> {
        self.log.take_expired_uploads()
    }

    /// See [`PartitionLog::confirm_uploads`](chronik_log::PartitionLog::confirm_uploads).
    pub fn confirm_uploads(&self, end: i64) {
        self.log.confirm_uploads(end);
    }

    fn is_reconciled(&self) -> bool {
        let state = self.role.lock();
        !state.is_truncating
            && match &state.role {
                ReplicaRole::Follower(follower) => follower.state() == FollowerState::Streaming,
                role => matches!(role, ReplicaRole::Leader(_)),
            }
    }

    /// Returns the offsets that are both local and uploaded, unless leader epochs show that the records are the same. A
    /// recovered quorum adopts the uploads of a history that may have used the same epochs.
    pub(crate) fn doubtful_uploads(&self, leader_epoch: i32) -> Option<(RemoteLog, Range<i64>)> {
        let tier = self.tier().filter(|_| self.log.offline().is_none())?;
        let offsets = tier.start.max(self.log.log_start_offset())..tier.end.min(self.log_end());
        // A mirror has its source's epochs.
        let is_one_history =
            are_of_one_history(tier.end_epoch, leader_epoch) || self.write_source() == WriteSource::Link;
        let is_same = || is_one_history && self.log.epoch_at(offsets.end - 1) == Some(tier.end_epoch);
        (!offsets.is_empty() && !is_same()).then_some((tier, offsets))
    }

    /// Returns the remote log, if it has records that a replica need not keep.
    pub(crate) fn tier(&self) -> Option<RemoteLog> {
        self.remote().filter(|remote| remote.kind == RemoteLogKind::Tier && remote.start < remote.end)
    }

    /// Returns the offset below which every record is uploaded or deleted.
    pub fn uploaded_end(&self) -> i64 {
        self.remote().map_or(0, |remote| remote.uploaded_end())
    }

    /// Returns the offset from which records are read locally.
    #[inline]
    pub fn local_start(&self) -> i64 {
        self.log.log_start_offset().max(self.bucket_end())
    }

    #[cold]
    pub(crate) fn out_of_range(&self, offset: i64) -> ReadError {
        ReadError::OutOfRange(OffsetOutOfRange {
            offset,
            log_start: self.log_start(),
            log_end: self.log_end(),
        })
    }

    /// Returns the first offset that clients can read.
    #[inline]
    pub fn log_start(&self) -> i64 {
        self.log_start_with(self.log.log_start_offset())
    }

    /// As [`Partition::log_start`], for a known local log start offset.
    #[inline]
    pub(crate) fn log_start_with(&self, local: i64) -> i64 {
        // Replicas do not read a snapshot, whose start follows theirs.
        let remote = self.remote().filter(|remote| remote.kind != RemoteLogKind::Snapshot);
        remote.map_or(local, |remote| chronik_remote::log_start(&remote, local))
    }

    /// Locates an offset that the local log rejected. Returns `None` if it is out of range.
    pub(crate) fn locate_remote(&self, offset: i64) -> Option<Result<RemoteLocation, ReadError>> {
        let local = self.local_start();
        let remote = self.remote()?;
        if offset >= local || offset < self.log_start() {
            return None;
        }
        Some(match offset < remote.end {
            true => Ok(RemoteLocation::Remote(remote)),
            false if offset < remote.uploaded_end() => {
                Ok(RemoteLocation::Skipped(remote.uploaded_end().min(local)))
            }
            // The metadata may have lost the upload. The leader looks for it, and commits either it or the gap.
            false if self.is_leader() => Err(LogError::Remote(format!(
                "offsets {} to {} are not local, and the metadata has no upload of them; retry, and see `chronik cluster status`",
                remote.uploaded_end(),
                local - 1
            ))
            .into()),
            // A follower can learn of its leader's local log start before it learns of the upload.
            false => Err(LogError::Remote("this replica's metadata is behind; retry".to_owned()).into()),
        })
    }

    /// Returns the snapshot, if it has records that the local log lacks.
    pub(crate) fn missing_snapshot(&self) -> Option<RemoteLog> {
        let snapshot = self.remote().filter(|remote| remote.kind == RemoteLogKind::Snapshot)?;
        let is_ahead = snapshot.start < snapshot.end && self.log_end() < snapshot.uploaded_end();
        (is_ahead && self.settings().tiering.is_enabled).then_some(snapshot)
    }
}

/// Returns the remote log, if it has records that the local log lacks.
pub(crate) fn only_remote(partition: &Partition) -> Option<RemoteLog> {
    let (start, local) = (partition.log_start(), partition.local_start());
    partition.remote().filter(|remote| start < remote.end.min(local))
}
