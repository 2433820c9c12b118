//! Decides what a partition's leader does next with its remote log. It has no clock and does no I/O.

use chronik_meta::{RemoteLog, RemoteLogKind};

use crate::mutant::Mutant;

/// A snapshot may have this many segments more than twice the number that its size needs.
const SPARE_SEGMENTS: u64 = 16;

/// The settings of a tiered topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TieringPolicy {
    /// `remote.storage.enable`. Without it, the remote log is deleted.
    pub is_enabled: bool,
    /// The opposite of `remote.log.copy.disable`.
    pub copies: bool,
    /// Whether `cleanup.policy` has `compact`. The remote log is then a snapshot, and follows the local retention.
    pub is_compacted: bool,
    /// `retention.ms`; negative means unlimited.
    pub retention_ms: i64,
    /// `retention.bytes`, for remote and local records together; negative means unlimited.
    pub retention_bytes: i64,
    /// `remote.segment.bytes`.
    pub segment_bytes: u64,
    /// `remote.upload.interval.ms`.
    pub interval_ms: u64,
}

/// The leader's local log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LocalLog {
    /// The first local offset.
    pub start: i64,
    /// The offset below which records are committed, and their transactions complete.
    pub stable: i64,
    /// The size of the records that are not uploaded.
    pub pending_bytes: u64,
    /// How long the oldest of them has waited, in milliseconds.
    pub pending_ms: u64,
    /// The size of the log.
    pub bytes: u64,
    /// The last stable offset at the latest published recovery point, as far as this leader knows.
    pub recovery_offset: i64,
    /// Whether a snapshot cannot be continued: its records were replaced, or compacted before they were uploaded.
    pub contradicts: bool,
}

/// One change of a remote log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Commit this metadata. It needs no request to the store.
    Commit(RemoteLog),
    /// Write a manifest without the deleted and expired segments, and then delete them.
    Trim,
    /// Upload a segment.
    Upload,
    /// Replace all segments of a snapshot with the compacted local log.
    Rewrite,
}

/// Returns the log start offset that clients see.
pub fn log_start(remote: &RemoteLog, local_start: i64) -> i64 {
    if remote.start < remote.end { remote.start } else { remote.start.max(local_start) }
}

/// Returns the first offset that is not uploaded yet.
pub fn upload_start(remote: Option<&RemoteLog>, local_start: i64) -> i64 {
    remote.map_or(local_start, |remote| remote.uploaded_end().max(local_start))
}

impl TieringPolicy {
    /// Returns whether the oldest segment has expired. `later_bytes` is the size of all records after it.
    pub(crate) fn has_expired(&self, timestamp: i64, later_bytes: u64, wall_ms: i64) -> bool {
        let is_old = self.retention_ms >= 0 && wall_ms.saturating_sub(timestamp) > self.retention_ms;
        let is_excess = u64::try_from(self.retention_bytes).is_ok_and(|most| later_bytes >= most);
        self.is_enabled && !self.is_compacted && (is_old || is_excess)
    }
}

/// Returns the next step, or `None` if nothing is due.
pub fn next_step(
    policy: &TieringPolicy,
    remote: Option<&RemoteLog>,
    local: &LocalLog,
    wall_ms: i64,
) -> Option<Step> {
    let is_due = local.pending_bytes >= policy.segment_bytes || local.pending_ms >= policy.interval_ms;
    let uploads =
        policy.is_enabled && policy.copies && is_due && upload_start(remote, local.start) < local.stable;
    let kind = if policy.is_compacted { RemoteLogKind::Snapshot } else { RemoteLogKind::Tier };
    let Some(remote) = remote else {
        // The metadata names a partition before it has objects, so that deleting its topic finds them.
        let (start, end) = (local.start, local.start);
        let empty = RemoteLog { version: 1, start, end, end_epoch: -1, kind, ..RemoteLog::default() };
        return uploads.then_some(Step::Commit(empty));
    };
    let next = RemoteLog { version: remote.version + 1, ..*remote };
    let moved = |start, end| Some(Step::Commit(RemoteLog { start, end, ..next }));
    if remote.kind == RemoteLogKind::Mirror {
        return None;
    }
    // Records that are only remote cannot become part of a snapshot.
    let may_change_kind = kind == RemoteLogKind::Tier || log_start(remote, local.start) >= local.start;
    if policy.is_enabled && remote.kind != kind && may_change_kind {
        return Some(Step::Commit(RemoteLog { kind, ..next }));
    }
    if policy.is_enabled && remote.kind == RemoteLogKind::Snapshot {
        if remote.start < local.start {
            return moved(local.start, remote.end);
        }
        if remote.recovery_offset < local.recovery_offset.min(remote.end) {
            return Some(Step::Commit(RemoteLog {
                recovery_offset: local.recovery_offset.min(remote.end),
                ..next
            }));
        }
        if policy.copies && local.stable >= remote.end && is_outdated(policy, remote, local) {
            return Some(Step::Rewrite);
        }
    }
    if remote.start < remote.end {
        if !policy.is_enabled {
            let start = remote.start.max(local.start);
            return moved(start, start);
        }
        // Expired records stop being served even while the store is down.
        if policy.has_expired(remote.max_timestamp, local.pending_bytes, wall_ms) {
            return moved(remote.end, remote.end);
        }
        let first_bytes = if Mutant::RetentionOneSegmentTooFar.is_planted() { 0 } else { remote.first_bytes };
        let later_bytes = remote.bytes.saturating_sub(first_bytes).saturating_add(local.pending_bytes);
        if remote.start < remote.first_end && policy.has_expired(remote.first_timestamp, later_bytes, wall_ms)
        {
            return moved(remote.first_end, remote.end);
        }
    }
    if remote.bytes > 0 && remote.start >= remote.first_end.min(remote.end) {
        return Some(Step::Trim);
    }
    uploads.then_some(Step::Upload)
}

/// Returns whether a snapshot has records that compaction has removed, is slow to download, or depends on another
/// cluster's objects.
fn is_outdated(policy: &TieringPolicy, remote: &RemoteLog, local: &LocalLog) -> bool {
    // The first segment may have records that retention has deleted.
    let deleted = if local.start > 0 { remote.first_bytes } else { 0 };
    let needed = local.bytes / policy.segment_bytes.max(1);
    (local.contradicts && !Mutant::ContradictionIgnored.is_planted())
        || remote.inherited_end > 0
        || remote.bytes.saturating_sub(deleted) > local.bytes
        || remote.segments > needed.saturating_mul(2).saturating_add(SPARE_SEGMENTS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps() {
        let keep = TieringPolicy {
            is_enabled: true,
            copies: true,
            is_compacted: false,
            retention_ms: -1,
            retention_bytes: -1,
            segment_bytes: 100,
            interval_ms: 60,
        };
        // Segments 0..10 and 10..20 of 100 bytes each, written at 1,000 and 2,000.
        let remote = RemoteLog {
            version: 3,
            manifest: 2,
            start: 0,
            end: 20,
            end_epoch: 0,
            bytes: 200,
            first_end: 10,
            first_bytes: 100,
            first_timestamp: 1_000,
            max_timestamp: 2_000,
            ..RemoteLog::default()
        };
        let local = LocalLog { start: 15, stable: 25, pending_bytes: 50, ..LocalLog::default() };
        let waited = LocalLog { pending_ms: 60, ..local };
        let moved = |start, end| Some(Step::Commit(RemoteLog { version: 4, start, end, ..remote }));
        let table = [
            (keep, remote, local, None),
            (keep, remote, waited, Some(Step::Upload)),
            (keep, remote, LocalLog { pending_bytes: 100, ..local }, Some(Step::Upload)),
            (keep, remote, LocalLog { stable: 20, ..waited }, None),
            (TieringPolicy { copies: false, ..keep }, remote, waited, None),
            (TieringPolicy { retention_ms: 2_000, ..keep }, remote, local, None),
            (TieringPolicy { retention_ms: 1_999, ..keep }, remote, local, moved(10, 20)),
            (TieringPolicy { retention_ms: 999, ..keep }, remote, local, moved(20, 20)),
            (TieringPolicy { retention_bytes: 151, ..keep }, remote, local, None),
            (TieringPolicy { retention_bytes: 150, ..keep }, remote, local, moved(10, 20)),
            (TieringPolicy { retention_bytes: 50, ..keep }, remote, local, moved(20, 20)),
            (TieringPolicy { is_enabled: false, ..keep }, remote, waited, moved(15, 15)),
            (keep, RemoteLog { start: 9, ..remote }, local, None),
            (keep, RemoteLog { start: 10, ..remote }, waited, Some(Step::Trim)),
            (keep, RemoteLog { start: 5, end: 5, ..remote }, waited, Some(Step::Trim)),
        ];
        for (row, (policy, remote, local, expected)) in table.into_iter().enumerate() {
            assert_eq!(next_step(&policy, Some(&remote), &local, 3_000), expected, "row {row}");
        }
        let compact = TieringPolicy { is_compacted: true, retention_ms: 0, ..keep };
        let snapshot = RemoteLog { kind: RemoteLogKind::Snapshot, segments: 2, ..remote };
        let whole = LocalLog { start: 0, bytes: 250, ..local };
        let commit = |log| Some(Step::Commit(RemoteLog { version: 4, ..log }));
        let table = [
            (snapshot, whole, None),
            (RemoteLog { segments: 2, ..remote }, whole, commit(snapshot)),
            (remote, local, None),
            (snapshot, LocalLog { start: 3, ..whole }, commit(RemoteLog { start: 3, ..snapshot })),
            (
                snapshot,
                LocalLog { recovery_offset: 9, ..whole },
                commit(RemoteLog { recovery_offset: 9, ..snapshot }),
            ),
            (snapshot, LocalLog { bytes: 199, ..whole }, Some(Step::Rewrite)),
            (snapshot, LocalLog { bytes: 199, stable: 19, ..whole }, None),
            (snapshot, LocalLog { contradicts: true, ..whole }, Some(Step::Rewrite)),
            (RemoteLog { segments: 21, ..snapshot }, whole, Some(Step::Rewrite)),
            (RemoteLog { inherited_end: 10, ..snapshot }, whole, Some(Step::Rewrite)),
            (RemoteLog { kind: RemoteLogKind::Mirror, ..remote }, waited, None),
        ];
        for (row, (remote, local, expected)) in table.into_iter().enumerate() {
            assert_eq!(next_step(&compact, Some(&remote), &local, 3_000), expected, "compacted row {row}");
        }
        assert_eq!(next_step(&keep, None, &local, 3_000), None);
        let Some(Step::Commit(first)) = next_step(&keep, None, &waited, 3_000) else { panic!() };
        assert_eq!((first.version, first.start, first.end), (1, 15, 15));
    }
}
