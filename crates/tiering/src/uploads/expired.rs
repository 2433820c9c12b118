//! Confirms that the store still has the records that local retention has expired, before a replica deletes them.

use std::sync::Arc;

use chronik_meta::RemoteLog;
use chronik_partitions::{Partition, prefix_of};
use chronik_remote::{PartitionPrefix, verify_segments};

use super::uploader::Uploader;
use crate::context::concurrently;

/// Checks each replica's records up to the given offset. After a failure, retention expires them again at its next pass.
pub(super) async fn confirm_expired(uploader: Arc<Uploader>, expired: Vec<(Arc<Partition>, i64)>) {
    let checks = expired.into_iter().map(|(partition, end)| {
        let uploader = uploader.clone();
        async move {
            let prefix = prefix_of(uploader.context.metadata.image().cluster_id(), partition.key());
            if let Some(offset) = confirm(&uploader, &partition, prefix, end).await {
                // The scrubber reports it in the status.
                uploader.store.reader.note_failure(&prefix, offset);
            }
            Ok(())
        }
    });
    if let Err(error) = concurrently(Vec::from_iter(checks)).await {
        tracing::warn!(%error, "failed to check the uploads of expired records");
    }
}

/// Reads the index of each remote segment. Stops at an unreadable one, and returns an offset of it.
async fn confirm(
    uploader: &Uploader,
    partition: &Partition,
    prefix: PartitionPrefix,
    end: i64,
) -> Option<i64> {
    let (objects, mut offset) = (uploader.store.objects(), partition.local_start());
    while offset < end {
        // An upload may replace the manifest between two steps.
        let remote = partition.remote().filter(|remote| end <= remote.uploaded_end())?;
        let expired = RemoteLog { end: end.min(remote.end), ..remote };
        offset = offset.max(remote.start);
        if offset >= expired.end {
            // The remote log has deleted the others.
            offset = end;
        } else {
            let Ok(checked) = verify_segments(&objects, prefix, &expired, (offset, false)).await else {
                return Some(offset);
            };
            if let Some((first, ..)) = checked.damaged.first() {
                return Some(offset.max(*first));
            }
            offset = checked.next_offset;
        }
        partition.confirm_uploads(offset);
    }
    None
}
