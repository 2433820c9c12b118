//! OffsetFetch (9), versions 1 to 10: returns the committed offsets of groups, for the named partitions or for all.
//!
//! - A request has one group up to version 7, and any number from version 8.
//! - From version 10, topics are identified by id. Unknown ids get `UNKNOWN_TOPIC_ID`, and a fetch of all offsets omits
//!   deleted topics.
//! - The response includes every commit that arrived before this request, even one just pipelined on the same
//!   connection.
//! - With `require_stable` (KIP-447), an offset that an open transaction may still change gets
//!   `UNSTABLE_OFFSET_COMMIT`, and the client retries.
//! - A coordinator that may have been replaced responds to such clients with `NOT_COORDINATOR`, because its successor
//!   may have later offsets. If it cannot know yet, it checks first, and closes the connection without a response if it
//!   was replaced.
//! - Duplicate partitions are listed again, up to a limit.
//! - From version 9, a member of a consumer or Streams group may name itself, and its epoch is then checked (KIP-848).

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::{ErrorCode, TopicId};
use chronik_context::text::{arc, text};
use chronik_coordination::groups::Groups;
use chronik_coordinator as coordinator;
use chronik_partitions::Replicas;
use chronik_protocol::Str;
use chronik_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse,
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use chronik_security::access::RequestContext;

use super::group_requests::forward;
use super::repeats::Repeats;
use crate::call::Call;
use crate::outcome::{Outcome, Response};

const GROUPS_FROM: i16 = 8;
const BY_ID_FROM: i16 = 10;
/// The first version with a group-level error code.
const GROUP_ERROR_FROM: i16 = 2;

pub(crate) fn handle(
    call: &Call<'_>,
    request: OffsetFetchRequest,
    replicas: &Arc<Replicas>,
    groups: &Arc<Groups>,
) -> Outcome {
    let version = call.version;
    let require_stable = request.require_stable;
    let mut requested_groups = if version >= GROUPS_FROM { request.groups } else { vec![single(request)] };
    drop_excess_duplicates(&mut requested_groups);
    // Groups that are not fetched: the client is not authorized, or must not resume from a stale offset.
    let refusal = |group: &Str| match call.requester.may(Operation::Describe, ResourceKind::Group, group) {
        false => Some(ErrorCode::GroupAuthorizationFailed),
        true => (require_stable && groups.may_be_elsewhere(group)).then_some(ErrorCode::NotCoordinator),
    };
    let refused: BTreeMap<Str, ErrorCode> = requested_groups
        .iter()
        .filter_map(|group| Some((group.group_id.clone(), refusal(&group.group_id)?)))
        .collect();
    let seen = requested_groups.iter().filter(|group| !refused.contains_key(&group.group_id));
    let requests = seen.map(|group| {
        let group_id: Arc<str> = arc(&group.group_id);
        let topics = group
            .topics
            .as_ref()
            .map(|topics| topics.iter().map(|topic| requested(replicas, topic, version)).collect());
        let is_member = group.member_id.is_some() || group.member_epoch >= 0;
        let member =
            is_member.then(|| (arc(group.member_id.as_deref().unwrap_or_default()), group.member_epoch));
        let request =
            coordinator::OffsetFetchRequest { group_id: group_id.clone(), topics, require_stable, member };
        (group_id, coordinator::GroupRequest::OffsetFetch(request))
    });
    let requests = requests.collect();
    let own = requested_groups.iter().map(|group| group.group_id.clone());
    let own: Vec<Str> = own
        .filter(|id| require_stable && !refused.contains_key(id) && groups.could_be_elsewhere(id))
        .collect();
    let (replicas, requester) = (replicas.clone(), call.requester.later());
    let refused_groups = if own.is_empty() { Vec::new() } else { requested_groups.clone() };
    let refused_by = (refused.clone(), replicas.clone(), call.requester.later());
    let outcome = forward(call, groups, requests, move |responses| {
        let mut responses = responses.into_iter();
        let results = requested_groups.into_iter().map(|group| {
            let response = match refused.get(&group.group_id) {
                Some(error) => refuse(*error),
                None => responses.next().unwrap_or_else(|| refuse(ErrorCode::CoordinatorNotAvailable)),
            };
            build_response(requester.now(), &replicas, group, response, version)
        });
        whole(results.collect(), version)
    });
    if own.is_empty() {
        return outcome;
    }
    let (responder, groups) = (call.responder, groups.clone());
    with_leadership_check(outcome, async move {
        if groups.still_coordinates(&own).await {
            return None;
        }
        let (refused, replicas, requester) = refused_by;
        let results = refused_groups.into_iter().map(|group| {
            let error = refused.get(&group.group_id).copied().unwrap_or(ErrorCode::NotCoordinator);
            build_response(requester.now(), &replicas, group, refuse(error), version)
        });
        Some(responder.frame(&whole(results.collect(), version)))
    })
}

/// Drops excess duplicates of partitions, and of groups whose offsets are all requested.
fn drop_excess_duplicates(groups: &mut Vec<OffsetFetchRequestGroup>) {
    let (mut met, mut repeats) = (BTreeSet::new(), Repeats::new());
    groups.retain(|group| group.topics.is_some() || repeats.allow(met.insert(group.group_id.clone())));
    let mut met: BTreeMap<(Str, Str, TopicId), BTreeSet<i32>> = BTreeMap::new();
    for group in groups {
        for topic in group.topics.iter_mut().flatten() {
            let met = met.entry((group.group_id.clone(), topic.name.clone(), topic.topic_id)).or_default();
            topic.partition_indexes.retain(|index| repeats.allow(met.insert(*index)));
        }
    }
}

/// Wraps an outcome so that `instead` can replace the response once it is built.
fn with_leadership_check(
    outcome: Outcome,
    instead: impl Future<Output = Option<Response>> + Send + 'static,
) -> Outcome {
    let response: Pin<Box<dyn Future<Output = Response> + Send>> = match outcome {
        Outcome::Ready(response) => Box::pin(std::future::ready(response)),
        Outcome::Pending(response) => response,
        other => return other,
    };
    let work = tokio::spawn(chronik_tasks::panics::contained_task(async move {
        let response = response.await;
        instead.await.unwrap_or(response)
    }));
    Outcome::Pending(Box::pin(async move {
        work.await.unwrap_or_else(|_| Response { close: true, ..Response::default() })
    }))
}

fn whole(groups: Vec<OffsetFetchResponseGroup>, version: i16) -> OffsetFetchResponse {
    if version >= GROUPS_FROM {
        OffsetFetchResponse { groups, ..OffsetFetchResponse::default() }
    } else {
        flat(groups, version)
    }
}

fn refuse(error: ErrorCode) -> coordinator::GroupResponse {
    coordinator::GroupResponse::OffsetFetch(coordinator::OffsetFetchResponse { error, topics: Vec::new() })
}

/// Returns the single group of a request before version 8.
fn single(request: OffsetFetchRequest) -> OffsetFetchRequestGroup {
    let topics = request.topics.map(|topics| {
        let topics = topics.into_iter().map(|topic| OffsetFetchRequestTopics {
            name: topic.name,
            partition_indexes: topic.partition_indexes,
            ..OffsetFetchRequestTopics::default()
        });
        topics.collect()
    });
    OffsetFetchRequestGroup { group_id: request.group_id, topics, ..OffsetFetchRequestGroup::default() }
}

/// Builds the coordinator's query for a topic. An unknown id gives an entry without a name or partitions, so that every
/// topic keeps its position in the response even if topics are created or deleted meanwhile.
fn requested(
    replicas: &Replicas,
    topic: &OffsetFetchRequestTopics,
    version: i16,
) -> coordinator::TopicPartitions {
    let (name, topic_id) = if version >= BY_ID_FROM {
        let Some(found) = replicas.topics().by_id(topic.topic_id) else {
            return coordinator::TopicPartitions::default();
        };
        (arc(&found.name), found.id)
    } else {
        let id = replicas.topics().by_name(&topic.name).map_or(TopicId::ZERO, |found| found.id);
        (arc(&topic.name), id)
    };
    coordinator::TopicPartitions { topic: name, topic_id, partitions: topic.partition_indexes.clone() }
}

fn build_response(
    requester: RequestContext<'_>,
    replicas: &Replicas,
    group: OffsetFetchRequestGroup,
    response: coordinator::GroupResponse,
    version: i16,
) -> OffsetFetchResponseGroup {
    let (error, topics) = match response {
        coordinator::GroupResponse::OffsetFetch(response) => (response.error, response.topics),
        _ => (ErrorCode::UnknownServerError, Vec::new()),
    };
    let by_id = version >= BY_ID_FROM;
    let may_see = |name: &str| requester.sees(Operation::Describe, ResourceKind::Topic, name);
    let topics = match group.topics {
        None => {
            let seen = topics.into_iter().filter(|topic| may_see(&topic.topic));
            seen.filter_map(|topic| one_of_all(replicas, topic, by_id)).collect()
        }
        Some(_) if !error.is_ok() && version >= GROUP_ERROR_FROM => Vec::new(),
        Some(requested) => {
            let mut result = topics.into_iter();
            requested
                .into_iter()
                .map(|topic| {
                    let found = result.next();
                    let name: &str = match &found {
                        Some(found) => &found.topic,
                        None => &topic.name,
                    };
                    match error {
                        ErrorCode::None if by_id && name.is_empty() => {
                            named(topic, None, ErrorCode::UnknownTopicId)
                        }
                        ErrorCode::None if !requester.may(Operation::Describe, ResourceKind::Topic, name) => {
                            named(topic, None, ErrorCode::TopicAuthorizationFailed)
                        }
                        error => named(topic, found, error),
                    }
                })
                .collect()
        }
    };
    OffsetFetchResponseGroup { group_id: group.group_id, topics, error_code: error.code() }
}

/// Builds one topic of a fetch of all offsets. A deleted topic cannot be identified by id. Offsets that were committed
/// for an earlier topic of the same name are omitted.
fn one_of_all(
    replicas: &Replicas,
    topic: coordinator::OffsetFetchTopic,
    by_id: bool,
) -> Option<OffsetFetchResponseTopics> {
    let topic_id = match replicas.topics().by_name(&topic.topic) {
        Some(found) => found.id,
        None if by_id => return None,
        None => TopicId::ZERO,
    };
    let unstable: BTreeSet<i32> = topic.unstable.into_iter().collect();
    let partitions: Vec<_> = (topic.partitions.into_iter())
        .filter(|(_, offset)| offset.as_ref().is_some_and(|offset| offset.is_for(topic_id)))
        .map(|(index, offset)| stable(&unstable, index, offset, ErrorCode::None))
        .collect();
    (!partitions.is_empty()).then(|| OffsetFetchResponseTopics {
        name: text(&topic.topic),
        topic_id,
        partitions,
    })
}

/// Builds the entry for a topic that the request named.
fn named(
    requested: OffsetFetchRequestTopics,
    found: Option<coordinator::OffsetFetchTopic>,
    error: ErrorCode,
) -> OffsetFetchResponseTopics {
    let partitions = match found {
        Some(found) => {
            let unstable: BTreeSet<i32> = found.unstable.into_iter().collect();
            let partitions = found.partitions.into_iter();
            partitions.map(|(index, offset)| stable(&unstable, index, offset, error)).collect()
        }
        None => requested.partition_indexes.into_iter().map(|index| partition(index, None, error)).collect(),
    };
    OffsetFetchResponseTopics { name: requested.name, topic_id: requested.topic_id, partitions }
}

/// Returns the offset, unless it is unstable.
fn stable(
    unstable: &BTreeSet<i32>,
    index: i32,
    committed: Option<coordinator::OffsetCommitRecord>,
    error: ErrorCode,
) -> OffsetFetchResponsePartitions {
    match error {
        ErrorCode::None if unstable.contains(&index) => {
            partition(index, None, ErrorCode::UnstableOffsetCommit)
        }
        error => partition(index, committed, error),
    }
}

fn partition(
    partition_index: i32,
    committed: Option<coordinator::OffsetCommitRecord>,
    error: ErrorCode,
) -> OffsetFetchResponsePartitions {
    let error_code = error.code();
    match committed {
        Some(committed) => OffsetFetchResponsePartitions {
            partition_index,
            committed_offset: committed.offset,
            committed_leader_epoch: committed.leader_epoch,
            metadata: Some(text(&committed.metadata)),
            error_code,
        },
        None => OffsetFetchResponsePartitions {
            partition_index,
            committed_offset: -1,
            committed_leader_epoch: -1,
            metadata: Some(Str::default()),
            error_code,
        },
    }
}

/// Builds the response for versions before 8.
fn flat(results: Vec<OffsetFetchResponseGroup>, version: i16) -> OffsetFetchResponse {
    let Some(group) = results.into_iter().next() else {
        return OffsetFetchResponse {
            error_code: ErrorCode::UnknownServerError.code(),
            ..OffsetFetchResponse::default()
        };
    };
    let topics = group.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| OffsetFetchResponsePartition {
            partition_index: partition.partition_index,
            committed_offset: partition.committed_offset,
            committed_leader_epoch: partition.committed_leader_epoch,
            metadata: partition.metadata,
            error_code: partition.error_code,
        });
        OffsetFetchResponseTopic { name: topic.name, partitions: partitions.collect() }
    });
    OffsetFetchResponse {
        topics: topics.collect(),
        error_code: if version >= GROUP_ERROR_FROM { group.error_code } else { 0 },
        ..OffsetFetchResponse::default()
    }
}
