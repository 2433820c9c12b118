//! Logic shared by OffsetCommit and TxnOffsetCommit: selects the partitions that go to the group coordinator, and
//! builds the result for each.

use chronik_access::{Operation, ResourceKind};
use chronik_base::{ErrorCode, TopicId};
use chronik_context::text::arc;
use chronik_coordinator::{OffsetCommitPartition, OffsetCommitTopic, TopicErrors};
use chronik_partitions::Replicas;
use chronik_protocol::Str;
use chronik_security::access::RequestContext;

/// A topic of the request.
pub(super) struct RequestedTopic {
    /// Empty if the topic is identified by id.
    pub(super) name: Str,
    pub(super) topic_id: TopicId,
    pub(super) partitions: Vec<OffsetCommitPartition>,
}

/// A topic of the response in progress. Partitions without an error await the coordinator's result.
pub(super) struct PendingTopicResult {
    name: Str,
    topic_id: TopicId,
    partitions: Vec<(i32, Option<ErrorCode>)>,
}

/// A topic of the response, with an error code for each partition.
pub(super) struct TopicCommitResult {
    pub(super) name: Str,
    pub(super) topic_id: TopicId,
    pub(super) partitions: Vec<(i32, ErrorCode)>,
}

/// Splits a topic into the commits for the coordinator and the results that are already known. `refused` is an error
/// that rejects all commits.
pub(super) fn sort(
    requester: RequestContext<'_>,
    replicas: &Replicas,
    topic: RequestedTopic,
    by_id: bool,
    refused: Option<ErrorCode>,
) -> (Option<OffsetCommitTopic>, PendingTopicResult) {
    let (found, missing) = if by_id {
        (replicas.topics().by_id(topic.topic_id), ErrorCode::UnknownTopicId)
    } else {
        (replicas.topics().by_name(&topic.name), ErrorCode::UnknownTopicOrPartition)
    };
    let name = found.as_ref().map_or(&topic.name, |found| &found.name);
    let refused = match refused {
        None if found.is_none() && by_id => None,
        None => (!requester.may(Operation::Read, ResourceKind::Topic, name))
            .then_some(ErrorCode::TopicAuthorizationFailed),
        refused => refused,
    };
    let mut result = Vec::with_capacity(topic.partitions.len());
    let mut partitions = Vec::with_capacity(topic.partitions.len());
    for partition in topic.partitions {
        let error = match &found {
            _ if refused.is_some() => refused,
            None => Some(missing),
            Some(topic) if !topic.has_partition(partition.partition) => {
                Some(ErrorCode::UnknownTopicOrPartition)
            }
            Some(_) => None,
        };
        result.push((partition.partition, error));
        if error.is_none() {
            partitions.push(partition);
        }
    }
    let for_coordinator = found.filter(|_| !partitions.is_empty()).map(|topic| OffsetCommitTopic {
        topic: arc(&topic.name),
        topic_id: topic.id,
        partitions,
    });
    (for_coordinator, PendingTopicResult { name: topic.name, topic_id: topic.topic_id, partitions: result })
}

/// Merges the coordinator's results, which are in submission order, into request order. Partitions without a result get
/// `missing`.
pub(super) fn merge_results(
    result: Vec<PendingTopicResult>,
    coordinators: Vec<TopicErrors>,
    missing: ErrorCode,
) -> impl Iterator<Item = TopicCommitResult> {
    let mut coordinators = coordinators.into_iter().flat_map(|topic| topic.partitions);
    result.into_iter().map(move |topic| {
        let partitions = topic.partitions.into_iter().map(|(index, error)| {
            let error = error.or_else(|| coordinators.next().map(|(_, error)| error));
            (index, error.unwrap_or(missing))
        });
        TopicCommitResult { partitions: partitions.collect(), name: topic.name, topic_id: topic.topic_id }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_matched_to_their_partitions() {
        let result = |name, partitions| PendingTopicResult {
            name: Str::from(name),
            topic_id: TopicId::ZERO,
            partitions,
        };
        let unknown = Some(ErrorCode::UnknownTopicOrPartition);
        let responses = merge_results(
            vec![
                result("no", vec![(0, unknown)]),
                result("a", vec![(0, None), (9, unknown), (1, None)]),
                result("b", vec![(0, None)]),
            ],
            vec![
                TopicErrors {
                    topic: "a".into(),
                    partitions: vec![(0, ErrorCode::None), (1, ErrorCode::OffsetMetadataTooLarge)],
                },
                TopicErrors { topic: "b".into(), partitions: vec![(0, ErrorCode::None)] },
            ],
            ErrorCode::UnknownServerError,
        );
        let codes: Vec<Vec<i16>> =
            responses.map(|topic| topic.partitions.iter().map(|(_, error)| error.code()).collect()).collect();
        assert_eq!(codes, [vec![3], vec![0, 3, 12], vec![0]]);
    }
}
