//! The leader epochs of records that are only remote, for ListOffsets and OffsetForLeaderEpoch.
//!
//! Both APIs have a safe response without them, so a slow store delays a request only briefly and never fails it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_log::PartitionKey;
use chronik_remote::EpochStarts;
use tokio::task::JoinSet;

use super::remote::RemoteReads;
use crate::partition::state::Partition;
use crate::partition::tiers::only_remote;

/// How long a request waits for manifests.
const WAIT: Duration = Duration::from_millis(500);
/// The number of manifests that a request loads at once.
const CONCURRENCY: usize = 32;

/// The epochs that one request has loaded.
#[derive(Default)]
pub struct RemoteEpochs(HashMap<PartitionKey, EpochStarts>);

impl RemoteEpochs {
    /// Returns whether only a manifest has the epoch of the partition's first record, or the end of an early epoch.
    pub fn are_needed(partition: &Partition) -> bool {
        only_remote(partition).is_some_and(|remote| remote.end_epoch != 0)
    }

    /// Loads as many as it can within [`WAIT`].
    pub(crate) async fn load(reads: &Arc<RemoteReads>, partitions: Vec<Arc<Partition>>) -> Self {
        let (mut due, mut running, mut loaded) = (partitions.into_iter(), JoinSet::new(), HashMap::new());
        let all = async {
            loop {
                for partition in due.by_ref().take(CONCURRENCY - running.len()) {
                    let reads = reads.clone();
                    running.spawn(async move {
                        let (reader, prefix) = reads.source(partition.key()).ok()?;
                        Some((partition.key(), reader.epochs(&prefix, &partition.remote()?).await.ok()?))
                    });
                }
                let Some(done) = running.join_next().await else { return };
                loaded.extend(done.ok().flatten());
            }
        };
        let _ = tokio::time::timeout(WAIT, all).await;
        Self(loaded)
    }

    /// Returns the epoch of the record at `offset`, which is only remote.
    pub fn epoch_at(&self, partition: &Partition, offset: i64) -> Option<i32> {
        match self.0.get(&partition.key()) {
            Some(epochs) => epochs.epoch_at(offset),
            None => only_remote(partition).map(|remote| remote.end_epoch).filter(|epoch| *epoch == 0),
        }
    }

    /// Returns the largest epoch up to `epoch`, and its end offset. No local record may be that old.
    pub fn end_of(&self, partition: &Partition, epoch: i32) -> (i32, i64) {
        let local_start = partition.local_start();
        let (found, end) = match (self.0.get(&partition.key()), only_remote(partition)) {
            (Some(epochs), _) => epochs.end_of(epoch),
            (None, Some(remote)) if (0..epoch).contains(&remote.end_epoch) => (remote.end_epoch, None),
            (None, _) => (epoch, None),
        };
        (found, end.map_or(local_start, |end| end.max(partition.log_start()).min(local_start)))
    }
}
