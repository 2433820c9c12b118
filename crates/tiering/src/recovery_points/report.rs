//! The status of tiered storage, and the verification of its objects.

use std::sync::Arc;

use chronik_base::NodeId;
use chronik_context::topic_names::is_tiered;
use chronik_log::PartitionKey;
use chronik_meta::{Image, Topic};
use chronik_partitions::prefix_of;
use chronik_remote::verify_segments;
use chronik_status::{
    DamagedObject, RemoteNodeStatus, RemoteStatus, VerifyPosition, VerifyRequest, VerifyResponse,
};

use super::participant::Participant;
use crate::calls::RemoteStorageCall;
use crate::context::TieringContext;
use crate::error::TieringError;
use crate::lost_objects::{LostObject, find_lost_objects};
use crate::state::{TieringState, merged};
use crate::uploads::Uploader;

/// A verification request ends after this long, or with this many damaged objects.
const VERIFY_MS: u64 = 2_000;
const DAMAGED_MAX: usize = 1_000;

fn uses_store(image: &Image, topic: &Topic) -> bool {
    is_tiered(&topic.name, &topic.configs) || image.is_followed(topic.id)
}

fn check_topic(image: &Image, name: Option<&str>) -> Result<(), TieringError> {
    match name.map(|name| (name, image.topic(name))) {
        Some((name, None)) => Err(TieringError::Conflict(format!("topic {name:.300} does not exist"))),
        Some((name, Some(topic))) if !uses_store(image, topic) => Err(TieringError::Conflict(format!(
            "topic {name} is not tiered: enable it with `chronik topic alter {name} --set remote.storage.enable=true`"
        ))),
        _ => Ok(()),
    }
}

/// Collects the cluster's status, and verifies its objects.
pub(crate) struct Reporter {
    context: Arc<TieringContext>,
    state: Arc<TieringState>,
    participant: Arc<Participant>,
}

impl Reporter {
    pub(crate) fn new(
        context: &Arc<TieringContext>,
        state: &Arc<TieringState>,
        participant: &Arc<Participant>,
    ) -> Arc<Self> {
        Arc::new(Self { context: context.clone(), state: state.clone(), participant: participant.clone() })
    }

    /// See [`crate::RemoteStorage::status`].
    pub(crate) async fn status(&self, topic: Option<String>) -> Result<RemoteStatus, TieringError> {
        let image = self.context.metadata.image();
        check_topic(&image, topic.as_deref())?;
        let is_running = |id: &NodeId| {
            *id == self.context.node.id || image.broker(*id).is_some_and(|broker| !broker.fenced)
        };
        let (running, fenced): (Vec<NodeId>, Vec<NodeId>) =
            image.brokers().map(|broker| broker.id).partition(is_running);
        let mut results =
            self.participant.call_all::<RemoteStatus>(&running, &RemoteStorageCall::Status { topic }).await;
        results.extend(
            fenced.into_iter().map(|id| (id, Err(TieringError::Unavailable(format!("node {id} is fenced"))))),
        );
        let mut all = RemoteStatus::default();
        for (node_id, result) in results {
            let status = result.unwrap_or_else(|error| RemoteStatus {
                nodes: vec![RemoteNodeStatus {
                    node_id,
                    error: Some(error.to_string()),
                    ..RemoteNodeStatus::default()
                }],
                ..RemoteStatus::default()
            });
            all.recovery_point = all.recovery_point.or(status.recovery_point);
            all.recovery_point_delay = all.recovery_point_delay.or(status.recovery_point_delay);
            all.waits_for_transactions |= status.waits_for_transactions;
            if status.deletion_delay_ms.is_some() {
                (all.deletion_delay_ms, all.restorable_since_ms) =
                    (status.deletion_delay_ms, status.restorable_since_ms);
                (all.deleted_topics, all.deleted_topics_omitted) =
                    (status.deleted_topics, status.deleted_topics_omitted);
            }
            all.notices.extend(status.notices);
            all.nodes.extend(status.nodes);
            all.logs.extend(status.logs);
        }
        all.nodes.sort_by_key(|node| node.node_id);
        all.notices.sort();
        all.notices.dedup();
        all.logs = merged(all.logs.into_iter());
        Ok(all)
    }

    /// Checks each partition's manifest and latest segment.
    pub(crate) async fn check_latest_objects(&self, uploader: &Uploader) -> Result<(), TieringError> {
        let image = self.context.metadata.image();
        let lost = find_lost_objects(&uploader.store.objects(), &image).await?;
        if lost.is_empty() {
            return Ok(());
        }
        // The leader may have deleted the object meanwhile.
        self.context.metadata.quorum().catch_up().await?;
        let now = self.context.metadata.image();
        for LostObject { key, remote, error } in lost {
            if let Some(topic) = now.topic_by_id(&key.topic_id)
                && now.remote_log(topic.id, key.partition) == Some(remote)
            {
                uploader.store.reader.note_failure(&prefix_of(now.cluster_id(), key), remote.end - 1);
                return Err(TieringError::Conflict(format!(
                    "{}-{}: {error}; see `chronik storage verify`",
                    topic.name, key.partition
                )));
            }
        }
        Ok(())
    }

    /// See [`crate::RemoteStorage::verify`].
    pub(crate) async fn verify(&self, request: VerifyRequest) -> Result<VerifyResponse, TieringError> {
        let (store, image) = (self.state.uploader()?.store.objects(), self.context.metadata.image());
        check_topic(&image, request.topic.as_deref())?;
        if request.from.is_none() && request.topic.is_none() && self.state.uploader()?.store.is_writable() {
            let known = self.status(None).await?.recovery_point;
            if let (None, Some(known)) =
                (self.state.uploader()?.store.own_recovery_point(&self.context.metadata).await?, known)
            {
                return Err(TieringError::Conflict(format!(
                    "recovery point {} is missing from the bucket, so the cluster cannot be restored: write a new one \
                     with `chronik storage sync`",
                    known.number
                )));
            }
        }
        let (from, until_ms) = (request.from.unwrap_or_default(), self.context.node.now_ms() + VERIFY_MS);
        let is_wanted =
            |topic: &&Arc<Topic>| request.topic.as_deref().is_none_or(|wanted| &*topic.name == wanted);
        let topics: Vec<_> = image.topics_from(&from.topic).filter(is_wanted).collect();
        let mut response = VerifyResponse::default();
        for topic in topics {
            let (first, mut offset) =
                if *topic.name == from.topic { (from.partition.max(0), from.offset) } else { (0, 0) };
            for partition in first..i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX) {
                let prefix = prefix_of(image.cluster_id(), PartitionKey { topic_id: topic.id, partition });
                let current = || {
                    let image = self.context.metadata.image();
                    image.topic_by_id(&topic.id).and(image.remote_log(topic.id, partition))
                };
                while let Some(remote) = current().filter(|remote| offset.max(remote.start) < remote.end) {
                    if self.context.node.now_ms() >= until_ms || response.damaged.len() >= DAMAGED_MAX {
                        let next = VerifyPosition { topic: topic.name.to_string(), partition, offset };
                        return Ok(VerifyResponse { next: Some(next), ..response });
                    }
                    let checked = verify_segments(
                        &store,
                        prefix,
                        &remote,
                        (offset.max(remote.start), request.read_records),
                    );
                    let checked = checked.await?;
                    if !checked.damaged.is_empty() {
                        // They may have been replaced meanwhile.
                        self.context.metadata.quorum().catch_up().await?;
                        let is_appended = |now: &chronik_meta::RemoteLog| {
                            now.manifest == remote.manifest
                                || (checked.segments > 0
                                    && (now.start, now.first_bytes) == (remote.start, remote.first_bytes)
                                    && now.segments > remote.segments)
                        };
                        if !current().as_ref().is_some_and(is_appended) {
                            continue;
                        }
                    }
                    if let Some((first, ..)) = checked.damaged.first() {
                        self.state.uploader()?.store.reader.note_failure(&prefix, remote.start.max(*first));
                    }
                    response.segments += checked.segments;
                    response.other_clusters.extend(checked.other_clusters.iter().map(|id| id.to_hex()));
                    response.bytes = response.bytes.saturating_add(checked.bytes);
                    response.damaged.extend(checked.damaged.into_iter().map(
                        |(first_offset, next_offset, error)| DamagedObject {
                            topic: topic.name.to_string(),
                            partition,
                            first_offset,
                            next_offset,
                            error: error.to_string(),
                        },
                    ));
                    offset = checked.next_offset;
                }
                offset = 0;
            }
        }
        Ok(response)
    }
}
