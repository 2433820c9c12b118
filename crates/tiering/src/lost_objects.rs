//! Finds the partitions whose latest uploads a store lacks, and names the remedy.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;

use chronik_log::PartitionKey;
use chronik_meta::{Image, RemoteLog};
use chronik_partitions::prefix_of;
use chronik_remote::{RemoteError, verify_segments};
use chronik_store::ObjectStore;

use crate::context::concurrently;
use crate::error::TieringError;

/// The number of topics that an error names.
const NAMED_MAX: usize = 20;

/// A partition whose manifest or latest segment is missing or corrupt.
pub(crate) struct LostObject {
    pub(crate) key: PartitionKey,
    pub(crate) remote: RemoteLog,
    pub(crate) error: RemoteError,
}

/// Returns the remote logs that have records.
pub(crate) fn live_logs(image: &Image) -> impl Iterator<Item = (PartitionKey, RemoteLog)> {
    let logs = image
        .remote_logs()
        .map(|((topic_id, partition), remote)| (PartitionKey { topic_id, partition }, remote));
    logs.filter(|(key, remote)| remote.start < remote.end && image.topic_by_id(&key.topic_id).is_some())
}

/// Checks each partition's manifest and latest segment.
pub(crate) async fn find_lost_objects(
    store: &Arc<dyn ObjectStore>,
    image: &Image,
) -> Result<Vec<LostObject>, TieringError> {
    let checks = live_logs(image).map(|(key, remote)| {
        let (store, prefix) = (store.clone(), prefix_of(image.cluster_id(), key));
        async move {
            let mut checked = verify_segments(&store, prefix, &remote, (remote.end - 1, false)).await?;
            Ok(checked.damaged.pop().map(|(.., error)| LostObject { key, remote, error }))
        }
    });
    Ok(concurrently(Vec::from_iter(checks)).await?.into_iter().flatten().collect())
}

/// Fails unless a store that is new to the node has the cluster's uploads.
pub(crate) async fn require_uploads(store: &Arc<dyn ObjectStore>, image: &Image) -> Result<(), TieringError> {
    reject_lost(image, &find_lost_objects(store, image).await?)
}

/// Fails with the remedy if any objects are lost.
pub(crate) fn reject_lost(image: &Image, lost: &[LostObject]) -> Result<(), TieringError> {
    lost.first()
        .map_or(Ok(()), |first| Err(lost_error(&first.error, image, lost.iter().map(|lost| lost.key))))
}

/// Fails with the remedy if the cluster has uploads, because the store's directory does not exist.
pub(crate) fn require_no_uploads(image: &Image) -> Result<(), TieringError> {
    let cause = "the directory of remote.storage.url does not exist";
    live_logs(image)
        .next()
        .map_or(Ok(()), |_| Err(lost_error(&cause, image, live_logs(image).map(|(key, _)| key))))
}

fn lost_error(cause: &dyn Display, image: &Image, keys: impl Iterator<Item = PartitionKey>) -> TieringError {
    let topics = BTreeSet::from_iter(keys.filter_map(|key| Some(&*image.topic_by_id(&key.topic_id)?.name)));
    let named = Vec::from_iter(topics.iter().copied().take(NAMED_MAX)).join(", ");
    let more = if topics.len() > NAMED_MAX { " and others" } else { "" };
    TieringError::Conflict(format!(
        "{cause}; is remote.storage.url the one that the records were uploaded to, and for file://, is the same volume \
         mounted? If the uploads are lost for good, keep only the local records of {named}{more}: run `chronik topic \
         alter TOPIC --set remote.storage.enable=false --set remote.log.delete.on.disable=true` for each, and enable \
         them again once the store is accepted"
    ))
}
