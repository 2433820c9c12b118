//! Checks that the objects of a remote log exist and are intact. It bypasses the cache.

use std::sync::Arc;

use chronik_base::Uuid;
use chronik_meta::{RemoteLog, RemoteLogKind};
use chronik_store::ObjectStore;
use tokio::task::JoinSet;

use crate::error::RemoteError;
use crate::format::{self, Extent, Manifest, RemoteIndex};
use crate::manifests;
use crate::names::PartitionPrefix;

/// The number of segments that one call checks, concurrently.
const SEGMENTS_PER_CALL: usize = 8;

/// The result of checking some consecutive segments.
#[derive(Debug, Default)]
pub struct VerifiedSegments {
    /// The number of segments.
    pub segments: u64,
    /// The size of their record batches.
    pub bytes: u64,
    /// The offset range that each missing or corrupt object makes unreadable, and the cause.
    pub damaged: Vec<(i64, i64, RemoteError)>,
    /// The other clusters whose objects they are.
    pub other_clusters: Vec<Uuid>,
    /// The offset at which to go on.
    pub next_offset: i64,
}

impl VerifiedSegments {
    /// Records damage. Any other failure says nothing about the objects.
    fn note<T>(
        &mut self,
        from: i64,
        to: i64,
        result: Result<T, RemoteError>,
    ) -> Result<Option<T>, RemoteError> {
        match result {
            Err(error) if error.is_damage() => {
                self.damaged.push((from, to, error));
                Ok(None)
            }
            result => result.map(Some),
        }
    }
}

/// Checks the next segments from `offset` on: their indexes, and with `reads_records` all their blocks.
///
/// # Errors
/// A request failed. The call can be repeated.
pub async fn verify_segments(
    store: &Arc<dyn ObjectStore>,
    prefix: PartitionPrefix,
    remote: &RemoteLog,
    (offset, reads_records): (i64, bool),
) -> Result<VerifiedSegments, RemoteError> {
    let mut result = VerifiedSegments { next_offset: remote.end, ..VerifiedSegments::default() };
    let manifest = match prefix.of(remote) == prefix {
        _ if remote.manifest == 0 => return Ok(result),
        true => manifests::load(&**store, &prefix, remote.manifest).await,
        false => manifests::load_foreign(&**store, &prefix.of(remote), remote.manifest).await,
    };
    let Manifest { extents: mut unvisited, start, .. } =
        result.note(offset, remote.end, manifest)?.unwrap_or_default();
    if start > offset && remote.kind != RemoteLogKind::Followed {
        let error = RemoteError::unreadable(
            &prefix.of(remote).manifest(remote.manifest),
            "its cluster has deleted these records",
        );
        result.damaged.push((offset, start.min(remote.end), error));
    }
    unvisited.reverse();
    let mut checks = JoinSet::new();
    while let Some(extent) = unvisited.pop().filter(|extent| extent.base < remote.end) {
        if extent.end <= offset {
            continue;
        }
        if checks.len() + result.damaged.len() >= SEGMENTS_PER_CALL && extent.base > offset {
            result.next_offset = extent.base;
            break;
        }
        if extent.is_page() {
            let listed = manifests::load_page(&**store, &prefix, &extent).await;
            unvisited.extend(result.note(extent.base, extent.end, listed)?.into_iter().flatten().rev());
        } else {
            let store = store.clone();
            checks.spawn(async move {
                (extent, check(&*store, prefix.extent(&extent), extent, reads_records).await)
            });
        }
    }
    for (segment, checked) in checks.join_all().await {
        result.segments += 1;
        result.other_clusters.extend(segment.origin.map(|origin| origin.0));
        result.bytes = result.bytes.saturating_add(segment.bytes);
        result.note(segment.base, segment.end, checked)?;
    }
    result.damaged.sort_by_key(|(from, ..)| *from);
    Ok(result)
}

async fn check(
    store: &dyn ObjectStore,
    key: String,
    segment: Extent,
    reads_records: bool,
) -> Result<(), RemoteError> {
    let range = segment.range(segment.bytes, segment.index_bytes);
    let index: RemoteIndex =
        format::decode(&key, &store.get(key.clone(), Some(range)).await?, Some(segment.crc))?;
    for block in index.blocks.iter().filter(|_| reads_records) {
        block
            .verify(&key, &store.get(key.clone(), Some(segment.range(block.position, block.bytes))).await?)?;
    }
    Ok(())
}
