//! Finds uploaded records that both the metadata and the leader's log lack, because both went back in time.
//!
//! The ownership checks notice that only by a later recovery point, but a full segment is uploaded without one.

use std::ops::Range;

use chronik_meta::{Image, UNCLEAN_EPOCH_LEVEL};
use chronik_partitions::Partition;
use chronik_remote::{LaterManifest, upload_start};

/// Returns whether a leader must look for such uploads. A compacted topic has all records in its replicas, and a mirror
/// in its source.
pub(super) fn may_have_lost_uploads(partition: &Partition) -> bool {
    let policy = partition.settings().tiering;
    policy.is_enabled && !policy.is_compacted && partition.write_source().accepts_writes()
}

/// Returns the offsets at which the local log lacks the records of `later`. Those below it need only be adopted.
pub(super) fn lost_offsets(image: &Image, partition: &Partition, later: LaterManifest) -> Option<Range<i64>> {
    let state = image.topic_by_id(&partition.key().topic_id)?.partitions.get(partition.index)?;
    // An unclean election gives up the records of an upload that was never committed.
    let may_be_given_up = image.level() < UNCLEAN_EPOCH_LEVEL || state.unclean_epoch > later.leader_epoch;
    if may_be_given_up && !later.follows_lost_commit {
        return None;
    }
    let log = partition.local_log();
    let agreed = match log.end_offset_for_epoch(later.end_epoch) {
        Some((_, end)) => end,
        None => log.log_end_offset(),
    };
    let first = upload_start(partition.remote().as_ref(), log.log_start_offset()).max(agreed);
    Some(first..later.end).filter(|offsets| !offsets.is_empty())
}
