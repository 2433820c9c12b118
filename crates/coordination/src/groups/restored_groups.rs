//! Reads what groups had in a topic at a recovery point, and takes it to their coordinators for the restored topic.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{BoxFuture, ErrorCode, NodeId, TopicId, Uuid};
use chronik_context::node_calls::{JsonCall, RESTORE_GROUP, json_payload, json_response};
use chronik_context::text::text;
use chronik_context::topic_names::OFFSETS_TOPIC;
use chronik_coordinator::{
    GroupRequest, GroupResponse, ModernOperation, OffsetRestoreRequest, RequestSource, TopicGroups,
};
use chronik_protocol::messages::share_group_records::ShareStateCall;
use chronik_protocol::{decode_payload, encode_payload};
use chronik_records::Batches;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use super::modern::modern_request;
use super::{Groups, codec};
use crate::coordinators::CoordinatorResponses;

const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Calls are retried until none has succeeded for this long.
const RETRY_MS: u64 = 30_000;
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const CONCURRENT_CALLS: usize = 32;

#[derive(Clone, Serialize, Deserialize)]
struct GroupRestoreCall {
    group: String,
    topic: [u8; 16],
    state: RestoredState,
}

#[derive(Clone, Serialize, Deserialize)]
enum RestoredState {
    /// The partition, offset and metadata of each commit.
    Offsets(Vec<(i32, i64, String)>),
    /// The encoded [`ShareStateCall`] of one partition.
    Queue(Vec<u8>),
}

#[derive(Serialize, Deserialize)]
enum GroupRestoreOutcome {
    Done,
    /// Why the group may not continue where it was.
    Final(String),
    Retry(String),
}

impl JsonCall for GroupRestoreCall {
    const KIND: u8 = RESTORE_GROUP;
}

impl Groups {
    /// Applies batches of the offsets topic, which have only committed records.
    ///
    /// # Errors
    /// A batch or record is corrupt.
    pub fn read_saved(
        &self,
        saved: &mut TopicGroups,
        batches: &[u8],
    ) -> Result<(), Box<dyn std::error::Error>> {
        for batch in Batches::new(batches) {
            for record in &batch?.records(self.settings.fixed.max_decompressed_bytes)? {
                let record = record?;
                let [key, value] = [record.key, record.value].map(|part| part.map(Bytes::copy_from_slice));
                if let Some(record) = codec::decode(key.unwrap_or_default(), value)? {
                    saved.apply(record)?;
                }
            }
        }
        Ok(())
    }

    /// Gives the groups what they had, in `topic`. Returns those that may not continue where they were, with the cause.
    pub fn restore_saved(
        self: Arc<Self>,
        saved: &TopicGroups,
        topic: TopicId,
    ) -> BoxFuture<BTreeMap<String, String>> {
        let mut calls = calls(saved, topic);
        Box::pin(async move {
            let (mut problems, mut until_ms) = (BTreeMap::new(), self.node.now_ms() + RETRY_MS);
            while !calls.is_empty() {
                let mut retries = Vec::new();
                for some in calls.chunks(CONCURRENT_CALLS) {
                    let mut sent = JoinSet::new();
                    for call in some.iter().cloned() {
                        let this = self.clone();
                        sent.spawn(async move { (this.send_restored(&call).await, call) });
                    }
                    for (outcome, call) in sent.join_all().await {
                        match outcome.unwrap_or_else(GroupRestoreOutcome::Retry) {
                            GroupRestoreOutcome::Done => until_ms = self.node.now_ms() + RETRY_MS,
                            GroupRestoreOutcome::Retry(_) if self.node.now_ms() < until_ms => {
                                retries.push(call)
                            }
                            GroupRestoreOutcome::Retry(cause) | GroupRestoreOutcome::Final(cause) => {
                                problems.entry(call.group).or_insert(cause);
                            }
                        }
                    }
                }
                calls = retries;
                if !calls.is_empty() {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
            problems
        })
    }

    async fn send_restored(self: &Arc<Self>, call: &GroupRestoreCall) -> Result<GroupRestoreOutcome, String> {
        let image = self.metadata.image();
        let partition =
            self.partition_of(&call.group).and_then(|index| image.partition(OFFSETS_TOPIC, index));
        let node = partition.map(|partition| partition.leader).filter(|leader| *leader >= 0);
        let node: NodeId = node.ok_or("it has no coordinator")?;
        let response = match node == self.node.id {
            true => json_response(node, &self.handle_restore_call(&json_payload(call)?).await?),
            false => call.send(&self.kind.peers, node, CALL_TIMEOUT).await,
        };
        response.map_err(|error| error.to_string())
    }

    /// Handles a [`RESTORE_GROUP`] call.
    pub fn handle_restore_call(self: &Arc<Self>, payload: &[u8]) -> BoxFuture<Result<Bytes, String>> {
        let responses = GroupRestoreCall::receive(payload)
            .and_then(request)
            .map(|request| self.submit(RequestSource::Node, vec![request]));
        Box::pin(async move {
            let mut responses = match responses? {
                CoordinatorResponses::Ready(responses) => responses,
                CoordinatorResponses::Deferred(responses) => responses.await.unwrap_or_default(),
            };
            json_payload(&outcome(responses.pop()))
        })
    }
}

fn calls(saved: &TopicGroups, topic: TopicId) -> Vec<GroupRestoreCall> {
    let mut offsets: BTreeMap<&Arc<str>, Vec<_>> = BTreeMap::new();
    for (group, partition, commit) in saved.offsets() {
        offsets.entry(group).or_default().push((partition, commit.offset, commit.metadata.to_string()));
    }
    let queues = saved.queues().map(|(group, partition, state, pages)| {
        let (group_id, state) = (text(group), state.clone());
        let call =
            ShareStateCall { group_id, topic_id: topic, partition, state, pages, ..Default::default() };
        (group, RestoredState::Queue(encode_payload(&call, 0).to_vec()))
    });
    let all =
        offsets.into_iter().map(|(group, commits)| (group, RestoredState::Offsets(commits))).chain(queues);
    all.map(|(group, state)| GroupRestoreCall { group: group.to_string(), topic: topic.0, state }).collect()
}

fn request(call: GroupRestoreCall) -> Result<(Arc<str>, GroupRequest), String> {
    let group_id: Arc<str> = call.group.into();
    Ok(match call.state {
        RestoredState::Offsets(commits) => {
            let commits =
                commits.into_iter().map(|(index, offset, metadata)| (index, offset, metadata.into()));
            let request = OffsetRestoreRequest {
                group_id: group_id.clone(),
                topic: Uuid(call.topic),
                commits: commits.collect(),
            };
            (group_id, GroupRequest::OffsetRestore(request))
        }
        RestoredState::Queue(encoded) => {
            let (_, state) = decode_payload(encoded.into()).map_err(|error| error.to_string())?;
            modern_request(group_id, ModernOperation::RestoreShareState(Box::new(state)))
        }
    })
}

fn outcome(response: Option<GroupResponse>) -> GroupRestoreOutcome {
    let ended = |cause: &str| GroupRestoreOutcome::Final(cause.to_owned());
    let code = match response {
        Some(GroupResponse::OffsetSync(Ok(response))) if response.skipped > 0 => {
            return ended("it has committed other offsets in the restored topic");
        }
        Some(GroupResponse::OffsetSync(Ok(response))) if response.has_members => {
            return ended("it has members, which may have started before its offsets were restored");
        }
        Some(GroupResponse::OffsetSync(Ok(_)) | GroupResponse::Modern(Ok(_))) => {
            return GroupRestoreOutcome::Done;
        }
        Some(GroupResponse::OffsetSync(Err(code))) => code,
        Some(GroupResponse::Modern(Err(error))) => error.code,
        _ => ErrorCode::NotCoordinator,
    };
    match code {
        ErrorCode::GroupIdNotFound => ended("a group of another type has its id"),
        ErrorCode::NotCoordinator
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::UnknownTopicId
        | ErrorCode::UnstableOffsetCommit => {
            GroupRestoreOutcome::Retry(format!("its coordinator returned {code}"))
        }
        _ => ended(&format!("its coordinator returned {code}")),
    }
}
