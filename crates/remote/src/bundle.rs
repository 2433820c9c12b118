//! Bundles: the few pending records of many partitions, in one object that only recovery points refer to.

use std::collections::BTreeSet;

use bytes::Bytes;
use chronik_base::{Uuid, random};
use chronik_store::ObjectStore;
use serde::{Deserialize, Serialize};

use crate::error::RemoteError;
use crate::format::{Extent, HexId};
use crate::names::{bundle_directory, bundle_key};
use crate::segments::{self, LocalBatches};

/// The records between a partition's manifest and its cut, as a segment within a bundle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BundledTail(pub(crate) Extent);

impl BundledTail {
    /// Returns the offset after the last record.
    pub fn end(&self) -> i64 {
        self.0.end
    }

    /// Returns the largest record timestamp, or -1.
    pub fn max_timestamp(&self) -> i64 {
        self.0.max_timestamp
    }
}

/// A bundle that is not stored yet.
pub struct BundleBuilder {
    cluster: Uuid,
    point: u64,
    id: u64,
    parts: Vec<Bytes>,
    bytes: u64,
}

impl BundleBuilder {
    /// Starts a bundle for the recovery point with the number `point`.
    pub fn new(cluster: Uuid, point: u64) -> Self {
        Self { cluster, point, id: random::u64(), parts: Vec::new(), bytes: 0 }
    }

    /// Returns its size.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Adds a partition's batches, which start at offset `from`.
    ///
    /// # Errors
    /// They are corrupt.
    pub async fn add(
        &mut self,
        from: i64,
        batches: LocalBatches,
        wall_ms: i64,
    ) -> Result<BundledTail, RemoteError> {
        let encoded = segments::encode(from, batches, wall_ms).await?;
        let (origin, bundle) = (Some(HexId(self.cluster)), Some((self.id, self.bytes)));
        let tail = Extent { manifest: self.point, origin, bundle, ..encoded.extent };
        self.parts.extend(encoded.parts);
        self.bytes = tail.whole_range().end;
        Ok(BundledTail(tail))
    }

    /// Stores the bundle unless it is empty, and starts the next one.
    ///
    /// # Errors
    /// The request failed.
    pub async fn flush(&mut self, store: &dyn ObjectStore) -> Result<(), RemoteError> {
        let Self { cluster, point, id, parts, .. } =
            std::mem::replace(self, Self::new(self.cluster, self.point));
        if !parts.is_empty() {
            store.create(bundle_key(cluster, point, id), parts).await?;
        }
        Ok(())
    }
}

/// Deletes the bundles that were written for the recovery points up to `last`, except those with one of the `kept`
/// tails. Returns how many there were, and whether later ones remain that are not kept.
pub(crate) async fn delete_bundles(
    store: &dyn ObjectStore,
    cluster: Uuid,
    last: u64,
    kept: &[BundledTail],
) -> Result<(u64, bool), RemoteError> {
    let kept = BTreeSet::from_iter(
        kept.iter().filter_map(|tail| Some(bundle_key(cluster, tail.0.manifest, tail.0.bundle?.0))),
    );
    let mut keys = store.list(bundle_directory(cluster), None, usize::MAX).await?;
    let highest = bundle_key(cluster, last, u64::MAX);
    keys.retain(|key| key.ends_with(".bundle") && !kept.contains(key));
    let later = keys.split_off(keys.partition_point(|key| *key <= highest));
    Ok((crate::sweep::delete_all(store, keys).await?, !later.is_empty()))
}
