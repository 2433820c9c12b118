//! Brings the metadata of `chronik cluster recover` up to date with the uploads that the survivor has missed.
//!
//! This happens before the metadata is opened, so that no leader can reuse an uploaded offset.

use std::path::Path;
use std::sync::Arc;

use chronik_base::Uuid;
use chronik_config::{Settings, TopicConfig};
use chronik_context::Node;
use chronik_context::topic_names::is_tiered;
use chronik_meta::{Image, RemoteLog, RemoteLogKind, Topic};
use chronik_quorum::{Host, QuorumDataDir, amend_recovered, read_metadata};
use chronik_remote::{PartitionPrefix, RecoveryPoint, later_remote_log};
use chronik_store::ObjectStore;
use serde::{Deserialize, Serialize};

use crate::context::concurrently;
use crate::error::TieringError;

const FILE: &str = "recovered.json";

#[derive(Serialize, Deserialize)]
struct RecoveryMarker {
    /// The metadata offset after the recovery. With any other, the node has run since.
    offset: u64,
    /// The old quorum's last recovery point, once the metadata has its uploads.
    point: Option<u64>,
}

fn write(dir: &QuorumDataDir, marker: &RecoveryMarker) -> Result<(), String> {
    let bytes = serde_json::to_vec(marker).map_err(|error| error.to_string())?;
    dir.host.replace(&dir.path.join(FILE), &bytes, true).map_err(|error| error.to_string())
}

/// Makes the next start of a node whose quorum has just been recovered look for later uploads.
///
/// # Errors
/// The data directory cannot be read or written.
pub fn mark_recovered(host: Host, data_dir: &Path) -> Result<(), String> {
    let dir = QuorumDataDir { host, path: data_dir.to_owned(), durable: true };
    let offset = read_metadata(&dir).map_err(|error| error.to_string())?.image.offset();
    write(&dir, &RecoveryMarker { offset, point: None })
}

/// Returns the old quorum's recovery point that this cluster may succeed, if it was recovered. Blocks on disk I/O.
pub(crate) async fn adopt_uploads(
    node: &Node,
    settings: &Settings,
    store: &Arc<dyn ObjectStore>,
    is_copy: impl FnOnce(Uuid) -> bool,
) -> Result<Option<u64>, TieringError> {
    let dir = QuorumDataDir { host: node.host.clone(), path: node.data_path.clone(), durable: true };
    let bytes = dir.host.read(&dir.path.join(FILE)).ok().flatten().unwrap_or_default();
    let offset = match serde_json::from_slice(&bytes) {
        Ok(RecoveryMarker { offset, point: None }) => offset,
        marker => return Ok(marker.ok().and_then(|marker| marker.point)),
    };
    let stored = read_metadata(&dir).ok().filter(|stored| stored.is_voter && stored.image.offset() == offset);
    let Some(stored) = stored else { return Ok(None) };
    let may_write = !is_copy(stored.image.cluster_id());
    let (image, point) = with_later_uploads(&stored.image, settings, store, may_write).await.map_err(|error| {
        error.reworded(|error| format!(
            "failed to find the uploads that this recovered node has missed: {error}. Start it again once the object \
             store works, or give those uploads up by deleting {}",
            dir.path.join(FILE).display()
        ))
    })?;
    amend_recovered(&dir, |_| image).map_err(|error| TieringError::Unavailable(error.to_string()))?;
    write(&dir, &RecoveryMarker { offset, point: Some(point) })
        .map(|()| Some(point))
        .map_err(TieringError::Unavailable)
}

async fn with_later_uploads(
    image: &Image,
    settings: &Settings,
    store: &Arc<dyn ObjectStore>,
    may_write: bool,
) -> Result<(Image, u64), TieringError> {
    let cluster = image.cluster_id();
    let point = RecoveryPoint::newest(&**store, cluster, 0).await?;
    let mut searches = Vec::new();
    for topic in image.topics().filter(|topic| is_tiered(&topic.name, &topic.configs)) {
        let is_compacted = TopicConfig::resolve(&topic.configs, settings).cleanup_policy.compact;
        let kind = if is_compacted { RemoteLogKind::Snapshot } else { RemoteLogKind::Tier };
        for (index, _) in topic.partitions.iter() {
            let known =
                image.remote_log(topic.id, index).unwrap_or(RemoteLog { kind, ..RemoteLog::default() });
            let (store, id) = (store.clone(), topic.id);
            let tail = point
                .as_ref()
                .filter(|_| may_write)
                .and_then(|point| point.cuts.get(&id)?.get(index as usize)?.stable_tail());
            searches.push(async move {
                let later =
                    later_remote_log(&*store, PartitionPrefix::new(cluster, id, index), known, tail).await;
                Ok(later?.map(|later| ((id, index), later)))
            });
        }
    }
    let found = Vec::from_iter(concurrently(searches).await?.into_iter().flatten());
    tracing::info!(partitions = found.len(), "adopted the uploads that the recovered metadata had missed");
    let image = image.with_remote_logs(found);
    if let Some(point) = &point {
        for topic in lost_topics(point, &image) {
            tracing::warn!(
                topic,
                at = point.time_ms,
                "the recovered metadata lacks tiered partitions; `chronik topic restore --at` brings them back"
            );
        }
    }
    Ok((image, point.map_or(0, |point| point.number)))
}

/// Returns the tiered topics of `point` of which `image` lacks partitions or bundled records.
pub(crate) fn lost_topics<'a>(point: &'a RecoveryPoint, image: &'a Image) -> impl Iterator<Item = &'a str> {
    let tiered =
        |topic: &Arc<Topic>| if is_tiered(&topic.name, &topic.configs) { topic.partitions.len() } else { 0 };
    let lacks_tail = |id: Uuid| {
        (0..).zip(point.cuts.get(&id).into_iter().flatten()).any(|(index, cut)| {
            cut.stable_tail().map(|tail| tail.end())
                > image.remote_log(id, index).map(|log| log.uploaded_end())
        })
    };
    point
        .image
        .topics()
        .filter(move |topic| {
            image.topic_by_id(&topic.id).map_or(0, tiered) < tiered(topic) || lacks_tail(topic.id)
        })
        .map(|topic| &*topic.name)
}
