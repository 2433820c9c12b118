//! Loads manifests and pages without the cache, including those of other clusters.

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

/// Loads the latest manifest above `number`, if there is one, as another cluster sees it. Even an uncommitted manifest
/// has only committed records.
pub(crate) async fn load_later(
    store: &dyn ObjectStore,
    prefix: &PartitionPrefix,
    number: u64,
) -> Result<Option<Manifest>, RemoteError> {
    let mut attempts = 1..ATTEMPTS;
    loop {
        let newest = newest_number(store, prefix, number).await?;
        if newest == number {
            return Ok(None);
        }
        match load(store, prefix, newest).await {
            Err(RemoteError::Store(StoreError::NotFound(_))) if attempts.next().is_some() => {}
            loaded => return loaded.map(|manifest| Some(manifest.owned_by(prefix.cluster))),
        }
    }
}

/// Loads another cluster's manifest or, if that cluster has deleted it, its latest successor.
pub(crate) async fn load_foreign(
    store: &dyn ObjectStore,
    prefix: &PartitionPrefix,
    number: u64,
) -> Result<Manifest, RemoteError> {
    match load(store, prefix, number).await {
        Err(error @ RemoteError::Store(StoreError::NotFound(_))) => {
            load_later(store, prefix, number).await?.ok_or(error)
        }
        loaded => loaded.map(|manifest| manifest.owned_by(prefix.cluster)),
    }
}

/// Removes the segments that end above `end`. Returns the one that starts below it, if any.
pub(crate) async fn truncate(
    store: &dyn ObjectStore,
    prefix: &PartitionPrefix,
    manifest: &mut Manifest,
    end: i64,
) -> Result<Option<Extent>, RemoteError> {
    let mut crossing = None;
    while let Some(last) = manifest.extents.pop_if(|last| last.end > end) {
        if last.is_page() {
            manifest.extents.extend(load_page(store, prefix, &last).await?);
        } else {
            manifest.segments = manifest.segments.saturating_sub(1);
            crossing = Some(last).filter(|last| last.base < end);
        }
    }
    manifest.epochs.truncate(end);
    Ok(crossing)
}
