//! Takes a cluster link's offsets from the metadata leader to the groups' coordinators.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{BoxFuture, NodeId, TopicPartition, Uuid};
use chronik_context::node_calls::{JsonCall, SYNC_OFFSETS, json_payload, json_response};
use chronik_context::topic_names::OFFSETS_TOPIC;
use chronik_coordinator::{
    GroupCoordinator, GroupRequest, GroupResponse, GroupType, ModernOperation, ModernResponse,
    OffsetSyncRequest, OffsetSyncResponse, OffsetSyncScope, RequestSource, SyncedCommit,
};
use chronik_links::{GroupSyncBatch, GroupSyncOutcome, GroupSyncResults, PlannedCommit, PlannedGroup};
use chronik_meta::Image;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Groups;
use super::modern::modern_request;
use crate::coordinators::CoordinatorResponses;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Serialize, Deserialize)]
enum OffsetSyncCall {
    /// Lists the synced groups of these topics.
    List(BTreeSet<String>),
    /// Lists the groups with offsets of these topics that are not synced.
    ListLocal(BTreeSet<String>),
    /// The response is [`GroupSyncResults`].
    Apply(GroupSyncBatch),
    /// The same for share groups. A node that does not know them must not store their offsets as a consumer group's.
    ApplyQueues(GroupSyncBatch),
}

impl JsonCall for OffsetSyncCall {
    const KIND: u8 = SYNC_OFFSETS;
}

impl Groups {
    /// Returns the groups of all nodes that have synced or deleted offsets of these topics.
    pub fn synced_groups(
        self: Arc<Self>,
        topics: BTreeSet<String>,
    ) -> BoxFuture<Result<BTreeSet<String>, String>> {
        Box::pin(async move { self.list_for_link(OffsetSyncCall::List(topics)).await })
    }

    /// Returns the groups of all nodes that have offsets of these topics, and have been used in this cluster.
    pub fn local_groups(
        self: Arc<Self>,
        topics: BTreeSet<String>,
    ) -> BoxFuture<Result<BTreeSet<String>, String>> {
        Box::pin(async move { self.list_for_link(OffsetSyncCall::ListLocal(topics)).await })
    }

    async fn list_for_link(self: Arc<Self>, call: OffsetSyncCall) -> Result<BTreeSet<String>, String> {
        let mut groups = BTreeSet::new();
        for node in coordinating_nodes(&self.metadata.image()) {
            let found: Vec<String> = self.call_for_link(node, call.clone()).await?;
            groups.extend(found);
        }
        Ok(groups)
    }

    /// Passes each group to its coordinator.
    pub fn sync_offsets(self: Arc<Self>, batch: GroupSyncBatch) -> BoxFuture<GroupSyncResults> {
        Box::pin(async move {
            let mut results = GroupSyncResults::new();
            if self.create_topic().await.is_err() {
                return results;
            }
            let image = self.metadata.image();
            let mut by_node: BTreeMap<(NodeId, bool), BTreeMap<String, PlannedGroup>> = BTreeMap::new();
            let has_queues = self.check_enabled(GroupType::Share).map_err(|error| error.code.code());
            for (id, group) in batch.groups {
                if let (true, Err(code)) = (group.is_queue, has_queues) {
                    results.insert(id, Err(code));
                    continue;
                }
                let partition =
                    self.partition_of(&id).and_then(|index| image.partition(OFFSETS_TOPIC, index));
                if let Some(partition) = partition.filter(|partition| partition.leader >= 0) {
                    by_node.entry((partition.leader, group.is_queue)).or_default().insert(id, group);
                }
            }
            for ((node, are_queues), groups) in by_node {
                let call = if are_queues { OffsetSyncCall::ApplyQueues } else { OffsetSyncCall::Apply };
                let call = call(GroupSyncBatch { topics: batch.topics.clone(), groups });
                match self.call_for_link::<GroupSyncResults>(node, call).await {
                    Ok(found) => results.extend(found),
                    Err(error) => tracing::debug!(node, %error, "failed to send a link's offsets"),
                }
            }
            results
        })
    }

    async fn call_for_link<T: DeserializeOwned + 'static>(
        self: &Arc<Self>,
        node: NodeId,
        call: OffsetSyncCall,
    ) -> Result<T, String> {
        let response = match node == self.node.id {
            true => json_response(node, &self.handle_link_call(node, &json_payload(&call)?).await?),
            false => call.send(&self.kind.peers, node, CALL_TIMEOUT).await,
        };
        response.map_err(|error| error.to_string())
    }

    /// Handles a [`SYNC_OFFSETS`] call. The offsets are submitted before it returns, so a later call cannot overtake it.
    pub fn handle_link_call(
        self: &Arc<Self>,
        from: NodeId,
        payload: &[u8],
    ) -> BoxFuture<Result<Bytes, String>> {
        let response = match OffsetSyncCall::receive(payload) {
            Ok(OffsetSyncCall::List(topics)) => {
                let mut groups = Vec::new();
                for shard in self.shards() {
                    let found = shard.inspect(|coordinator| coordinator.synced_groups(&topics));
                    groups.extend(found.iter().map(ToString::to_string));
                }
                json_payload(&groups)
            }
            Ok(OffsetSyncCall::ListLocal(topics)) => {
                let mut groups = Vec::new();
                for shard in self.shards() {
                    groups.extend(shard.inspect(|coordinator| local_groups_of(coordinator, &topics)));
                }
                json_payload(&groups)
            }
            Ok(OffsetSyncCall::Apply(batch) | OffsetSyncCall::ApplyQueues(batch))
                if from == self.metadata.controller() =>
            {
                return self.submit_batch(batch);
            }
            // A deposed leader's offsets may be older than its successor's.
            Ok(OffsetSyncCall::Apply(_) | OffsetSyncCall::ApplyQueues(_)) => {
                Err(format!("node {from} is not the metadata leader"))
            }
            Err(error) => Err(error),
        };
        Box::pin(ready(response))
    }

    fn submit_batch(self: &Arc<Self>, batch: GroupSyncBatch) -> BoxFuture<Result<Bytes, String>> {
        let topics = batch.topics.into_iter();
        let scope: OffsetSyncScope =
            topics.map(|(name, (id, partitions))| (name.into(), (Uuid(id), partitions))).collect();
        let scope = Arc::new(scope);
        let ids: Vec<String> = batch.groups.keys().cloned().collect();
        let requests = batch.groups.into_iter().map(|(id, group)| request(id.into(), group, &scope));
        let responses = self.submit(RequestSource::Node, requests.collect());
        Box::pin(async move {
            let responses = match responses {
                CoordinatorResponses::Ready(responses) => responses,
                CoordinatorResponses::Deferred(responses) => responses.await.unwrap_or_default(),
            };
            let results = ids.into_iter().zip(responses).filter_map(|(id, response)| match response {
                GroupResponse::OffsetSync(result) => Some((id, result.map(outcome).map_err(i16::from))),
                GroupResponse::Modern(Ok(response)) => match *response {
                    ModernResponse::ShareOffsetsSynced(response) => Some((id, Ok(outcome(response)))),
                    _ => None,
                },
                GroupResponse::Modern(Err(error)) => Some((id, Err(error.code.code()))),
                _ => None,
            });
            json_payload(&results.collect::<GroupSyncResults>())
        })
    }
}

fn local_groups_of(coordinator: &GroupCoordinator, topics: &BTreeSet<String>) -> BTreeSet<String> {
    let mut local = BTreeSet::from_iter(coordinator.local_queues(topics).iter().map(ToString::to_string));
    let mut synced_by_topic = BTreeMap::new();
    for (id, topic, _, commit) in coordinator.committed_offsets() {
        let Some(topic) = topics.get(&**topic) else { continue };
        let synced = synced_by_topic
            .entry(topic)
            .or_insert_with(|| coordinator.synced_groups(&BTreeSet::from([topic.clone()])));
        if commit.source_offset.is_none() || !synced.contains(id) {
            local.insert(id.to_string());
        }
    }
    local
}

fn coordinating_nodes(image: &Image) -> BTreeSet<NodeId> {
    let partitions = image.topic(OFFSETS_TOPIC).into_iter().flat_map(|topic| topic.partitions.iter());
    partitions.map(|(_, partition)| partition.leader).filter(|leader| *leader >= 0).collect()
}

fn request(id: Arc<str>, group: PlannedGroup, scope: &Arc<OffsetSyncScope>) -> (Arc<str>, GroupRequest) {
    if group.is_queue {
        let offsets = group
            .commits
            .iter()
            .filter_map(|one| Some((scope.get(&*one.topic)?.0, one.partition, one.offset)));
        return modern_request(id, ModernOperation::SyncShareOffsets(offsets.collect()));
    }
    let commits = group.commits.into_iter().map(|commit| {
        let PlannedCommit { topic, partition, offset, source_offset, metadata } = commit;
        (
            TopicPartition::new(topic, partition),
            SyncedCommit { offset, source_offset, metadata: metadata.into() },
        )
    });
    let request = OffsetSyncRequest {
        group_id: id.clone(),
        scope: scope.clone(),
        commits: commits.collect(),
        has_committed: group.has_committed,
    };
    (id, GroupRequest::OffsetSync(request))
}

fn outcome(
    OffsetSyncResponse { is_local, has_members, skipped, is_further, missing }: OffsetSyncResponse,
) -> GroupSyncOutcome {
    let mut first_missing = BTreeMap::new();
    for key in missing {
        first_missing.entry(key.topic.to_string()).or_insert(key.partition);
    }
    GroupSyncOutcome { is_local, has_members, skipped, is_further, first_missing }
}
