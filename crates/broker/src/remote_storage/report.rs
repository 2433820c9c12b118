//! The status of tiered storage, and the verification of its objects.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::NodeId;
use chronik_log::PartitionKey;
use chronik_meta::{Image, Topic};
use chronik_remote::verify_segments;
use chronik_status::{
    DamagedObject, RemoteNodeStatus, RemoteStatus, RemoteUsage, VerifyPosition, VerifyRequest, VerifyResponse,
};
use tokio::task::JoinSet;

use super::{CONCURRENCY, RemoteStorage, RemoteStorageCall};
use crate::replicas::{Tiering, prefix_of};
use crate::topic_names::is_tiered;

/// A verification request ends after this long, or with this many damaged objects.
const VERIFY_MS: u64 = 2_000;
const DAMAGED_MAX: usize = 1_000;

fn uses_store(image: &Image, topic: &Topic) -> bool {
    is_tiered(&topic.name, &topic.configs) || image.is_mirror(topic.id)
}

fn check_topic(image: &Image, name: Option<&str>) -> Result<(), String> {
    match name.map(|name| (name, image.topic(name))) {
        Some((name, None)) => Err(format!("topic {name:.300} does not exist")),
        Some((name, Some(topic))) if !uses_store(image, topic) => Err(format!(
            "topic {name} is not tiered: enable it with `chronik topic alter {name} --set remote.storage.enable=true`"
        )),
        _ => Ok(()),
    }
}

/// Sums the entries with the same topic and partition, and orders them.
fn merged(entries: impl Iterator<Item = RemoteUsage>) -> Vec<RemoteUsage> {
    let mut sums = BTreeMap::<_, RemoteUsage>::new();
    for entry in entries {
        sums.entry((entry.topic.clone(), entry.partition)).and_modify(|sum| sum.add(&entry)).or_insert(entry);
    }
    sums.into_values().collect()
}

impl RemoteStorage {
    /// Returns the figures of all nodes, by topic or for the partitions of one topic.
    ///
    /// # Errors
    /// The topic does not exist, or is not tiered.
    pub async fn status(self: &Arc<Self>, topic: Option<String>) -> Result<RemoteStatus, String> {
        let image = self.metadata.image();
        check_topic(&image, topic.as_deref())?;
        let is_running =
            |id: &NodeId| *id == self.node.id || image.broker(*id).is_some_and(|broker| !broker.fenced);
        let (running, fenced): (Vec<NodeId>, Vec<NodeId>) =
            image.brokers().map(|broker| broker.id).partition(is_running);
        let mut results = self.call_all::<RemoteStatus>(&running, &RemoteStorageCall::Status { topic }).await;
        results.extend(fenced.into_iter().map(|id| (id, Err(format!("node {id} is fenced")))));
        let mut all = RemoteStatus::default();
        for (node_id, result) in results {
            let status = result.unwrap_or_else(|error| RemoteStatus {
                nodes: vec![RemoteNodeStatus { node_id, error: Some(error), ..RemoteNodeStatus::default() }],
                ..RemoteStatus::default()
            });
            all.recovery_point = all.recovery_point.or(status.recovery_point);
            all.recovery_point_delay = all.recovery_point_delay.or(status.recovery_point_delay);
            all.waits_for_transactions |= status.waits_for_transactions;
            all.nodes.extend(status.nodes);
            all.logs.extend(status.logs);
        }
        all.nodes.sort_by_key(|node| node.node_id);
        all.logs = merged(all.logs.into_iter());
        Ok(all)
    }

    pub(super) fn own_status(&self, wanted: Option<&str>) -> RemoteStatus {
        let mut node = RemoteNodeStatus {
            node_id: self.node.id,
            url: self.settings.fixed.remote_storage_url.clone(),
            follows: self.settings.fixed.remote_storage_follow.clone(),
            problem: self.replicas.tiering_problem(),
            ..RemoteNodeStatus::default()
        };
        let mut logs = Vec::new();
        if let Ok(tiering) = self.tiering() {
            node.operations = tiering.store.operations().map(|(name, count)| (name.to_owned(), count)).into();
            (node.cache_bytes, node.cache_disk_bytes) = tiering.store.reader.cached_bytes();
            let (topics, now_ms) = (self.replicas.topics.all(), self.node.now_ms());
            let listed = topics.iter().filter(|topic| wanted.is_none_or(|wanted| &*topic.name == wanted));
            let led = listed.flat_map(|topic| topic.partitions()).filter(|partition| {
                let is_tiered = partition.settings().tiering.is_enabled && !tiering.store.is_read_replica;
                partition.is_leader() && (is_tiered || partition.is_mirror())
            });
            let entries = led.map(|partition| tiering.usage(partition, now_ms));
            logs = merged(entries.map(|entry| RemoteUsage {
                partition: entry.partition.filter(|_| wanted.is_some()),
                ..entry
            }));
        }
        let progress = self.progress.lock();
        RemoteStatus {
            recovery_point: progress.point.clone().map(|point| self.aged(point)),
            recovery_point_delay: progress.delay.clone(),
            waits_for_transactions: progress.waits_for_transactions,
            nodes: vec![node],
            logs,
        }
    }

    /// Checks each partition's manifest and latest segment.
    pub(super) async fn check_latest_objects(&self, tiering: &Tiering) -> Result<(), String> {
        let image = self.metadata.image();
        let mut due = image
            .remote_logs()
            .filter(|(_, remote)| remote.start < remote.end)
            .collect::<Vec<_>>()
            .into_iter();
        let mut running = JoinSet::new();
        loop {
            for ((topic_id, partition), remote) in due.by_ref().take(CONCURRENCY - running.len()) {
                let (store, key) = (tiering.store.objects(), PartitionKey { topic_id, partition });
                let prefix = prefix_of(image.cluster_id(), key);
                running.spawn(async move {
                    (key, remote, verify_segments(&store, prefix, &remote, (remote.end - 1, false)).await)
                });
            }
            let Some(done) = running.join_next().await else { return Ok(()) };
            let (key, remote, checked) = done.map_err(|error| error.to_string())?;
            let Some((.., error)) = checked.map_err(|error| error.to_string())?.damaged.pop() else {
                continue;
            };
            // The leader may have deleted the object meanwhile.
            self.metadata.quorum().catch_up().await.map_err(|error| error.to_string())?;
            let now = self.metadata.image();
            if let Some(topic) = now.topic_by_id(&key.topic_id)
                && now.remote_log(topic.id, key.partition) == Some(remote)
            {
                return Err(format!(
                    "{}-{}: {error}; see `chronik storage verify`",
                    topic.name, key.partition
                ));
            }
        }
    }

    /// Checks remote segments for a few seconds.
    ///
    /// # Errors
    /// The topic is unknown, or a request to the store failed.
    pub async fn verify(self: &Arc<Self>, request: VerifyRequest) -> Result<VerifyResponse, String> {
        let (store, image) = (self.tiering()?.store.objects(), self.metadata.image());
        check_topic(&image, request.topic.as_deref())?;
        if request.from.is_none() && request.topic.is_none() && self.tiering()?.store.is_writable() {
            let known = self.status(None).await?.recovery_point;
            if let (None, Some(known)) =
                (self.tiering()?.store.own_recovery_point(&self.metadata).await?, known)
            {
                return Err(format!(
                    "recovery point {} is missing from the bucket, so the cluster cannot be restored: write a new one \
                     with `chronik storage sync`",
                    known.number
                ));
            }
        }
        let (from, until_ms) = (request.from.unwrap_or_default(), self.node.now_ms() + VERIFY_MS);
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
                    let image = self.metadata.image();
                    image.topic_by_id(&topic.id).and(image.remote_log(topic.id, partition))
                };
                while let Some(remote) = current().filter(|remote| offset.max(remote.start) < remote.end) {
                    if self.node.now_ms() >= until_ms || response.damaged.len() >= DAMAGED_MAX {
                        let next = VerifyPosition { topic: topic.name.to_string(), partition, offset };
                        return Ok(VerifyResponse { next: Some(next), ..response });
                    }
                    let checked = verify_segments(
                        &store,
                        prefix,
                        &remote,
                        (offset.max(remote.start), request.read_records),
                    );
                    let checked = checked.await.map_err(|error| error.to_string())?;
                    if !checked.damaged.is_empty() {
                        // The leader may have deleted them meanwhile. Uploads delete only manifests.
                        self.metadata.quorum().catch_up().await.map_err(|error| error.to_string())?;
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
