//! Loads manifests and pages without the cache, including those of other clusters.

use chronik_meta::RemoteLog;
use chronik_store::{ObjectStore, StoreError};

use crate::error::RemoteError;
use crate::format::{self, Extent, Manifest};
use crate::names::PartitionPrefix;

/// A running cluster may delete a manifest between its listing and its read.
const ATTEMPTS: usize = 4;

pub(crate) async fn load(
    store: &dyn ObjectStore,
    prefix: &PartitionPrefix,
    number: u64,
) -> Result<Manifest, RemoteError> {
    let key = prefix.manifest(number);
    let manifest: Manifest = format::decode(&key, &store.get(key.clone(), None).await?, None)?;
    if manifest.number != number {
        return Err(RemoteError::unreadable(&key, format!("it has the number {}", manifest.number)));
    }
    Ok(manifest)
}

pub(crate) async fn load_page(
    store: &dyn ObjectStore,
    prefix: &PartitionPrefix,
    page: &Extent,
) -> Result<Vec<Extent>, RemoteError> {
    let key = prefix.extent(page);
    format::decode_page(&key, &store.get(key.clone(), None).await?, page)
}

/// Returns the highest manifest number, or `least` if there is no higher one. Older objects are not listed.
pub(crate) async fn newest_number(
    store: &dyn ObjectStore,
    prefix: &PartitionPrefix,
    least: u64,
) -> Result<u64, RemoteError> {
    let keys = store.list(prefix.directory(), Some(prefix.numbered(least)), usize::MAX).await?;
    let manifests = keys.iter().filter(|key| key.ends_with(".manifest"));
    Ok(manifests.filter_map(|key| prefix.number_of(key)).fold(least, u64::max))
}

/// Loads the latest successor of another cluster's manifest, since that cluster may have deleted the one that `remote`
/// names. Even an uncommitted manifest has only committed records.
pub(crate) async fn load_foreign(
    store: &dyn ObjectStore,
    prefix: &PartitionPrefix,
    remote: &RemoteLog,
) -> Result<Manifest, RemoteError> {
    let (source, mut attempts) = (prefix.of(remote), 1..ATTEMPTS);
    loop {
        let number = newest_number(store, &source, remote.manifest).await?;
        match load(store, &source, number).await {
            Err(RemoteError::Store(StoreError::NotFound(_))) if attempts.next().is_some() => {}
            loaded => return loaded.map(|manifest| manifest.owned_by(source.cluster)),
        }
    }
}

/// Removes the segments from `end` on. One that contains `end` stays only with `keeps_partial`; readers must then stop
/// at the manifest's end.
pub(crate) async fn truncate(
    store: &dyn ObjectStore,
    prefix: &PartitionPrefix,
    manifest: &mut Manifest,
    (end, keeps_partial): (i64, bool),
) -> Result<(), RemoteError> {
    while let Some(last) = manifest.extents.pop_if(|last| last.end > end) {
        if last.is_page() {
            manifest.extents.extend(load_page(store, prefix, &last).await?);
        } else if last.base < end && keeps_partial {
            manifest.extents.push(last);
            break;
        } else {
            manifest.segments = manifest.segments.saturating_sub(1);
        }
    }
    if manifest.end > end {
        let last = manifest.extents.last().map_or(manifest.start, |last| last.end);
        (manifest.end, manifest.end_epoch) = (last.min(end), -1);
        manifest.start = manifest.start.min(manifest.end);
        manifest.epochs.truncate(manifest.end);
    }
    Ok(())
}
