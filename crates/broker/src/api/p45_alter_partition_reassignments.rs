//! AlterPartitionReassignments (45), versions 0 to 1: starts or cancels partition reassignments (KIP-455). Any node
//! accepts it.
//!
//! - A reassignment completes when all target replicas are in sync. Until then, ListPartitionReassignments shows it.
//!   The timeout covers only committing the request.
//! - A new target replaces one in progress. `null` cancels it, or gets `NO_REASSIGNMENT_IN_PROGRESS`.
//! - From version 1, the client can forbid changing the replication factor (KIP-860).
//! - A cordoned broker may keep a replica, but gets no new one (`INVALID_REPLICA_ASSIGNMENT`).
//! - A request that names far more partitions than exist gets `INVALID_REQUEST`.

use std::sync::Arc;

use chronik_access::Operation;
use chronik_base::ErrorCode;
use chronik_context::assignment::{check_cordons, check_manual, check_named};
use chronik_context::refusal::{RequestError, outcome_of};
use chronik_meta::{Command, Image, Partition};
use chronik_protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition,
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use chronik_security::audit::AuditEntry;

use super::recorded::{AuditExtractor, CLUSTER, by_error};
use crate::administration::Administration;
use crate::call::Call;
use crate::outcome::Outcome;

/// Builds the response for an unauthorized client.
pub(crate) fn refused(
    request: &AlterPartitionReassignmentsRequest,
    error: ErrorCode,
) -> AlterPartitionReassignmentsResponse {
    let partition = |requested: &ReassignablePartition| ReassignablePartitionResponse {
        partition_index: requested.partition_index,
        error_code: error.code(),
        ..ReassignablePartitionResponse::default()
    };
    let topics = request.topics.iter().map(|topic| ReassignableTopicResponse {
        name: topic.name.clone(),
        partitions: topic.partitions.iter().map(partition).collect(),
    });
    AlterPartitionReassignmentsResponse {
        error_code: error.code(),
        responses: topics.collect(),
        ..AlterPartitionReassignmentsResponse::default()
    }
}

/// Returns the audit entries.
pub(crate) fn changes(
    request: &AlterPartitionReassignmentsRequest,
) -> Option<AuditExtractor<AlterPartitionReassignmentsResponse>> {
    let topics = request.topics.clone();
    Some(Box::new(move |response| {
        if response.responses.is_empty() && response.error_code != 0 {
            return vec![AuditEntry::of_cluster(Operation::Alter, response.error_code, "reassignments")];
        }
        let changes = topics.iter().zip(&response.responses).flat_map(|(topic, result)| {
            let parts = topic.partitions.iter().zip(&result.partitions).map(|(requested, result)| {
                let place = format!("{}-{}", topic.name, requested.partition_index);
                let what = match &requested.replicas {
                    Some(replicas) => format!("{place} to {replicas:?}"),
                    None => format!("{place} reassignment cancelled"),
                };
                (result.error_code, what)
            });
            by_error(CLUSTER, parts)
        });
        changes.collect()
    }))
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: AlterPartitionReassignmentsRequest,
    administration: &Arc<Administration>,
) -> Outcome {
    let image = administration.image();
    let may_resize = request.allow_replication_factor_change;
    let count: usize = request.topics.iter().map(|topic| topic.partitions.len()).sum();
    if let Err(refusal) = check_named(&image, count) {
        return call.ready(&AlterPartitionReassignmentsResponse {
            allow_replication_factor_change: may_resize,
            error_code: refusal.code.code(),
            error_message: refusal.text(),
            ..AlterPartitionReassignmentsResponse::default()
        });
    }
    let partitions = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|requested| plan(&image, &topic.name, requested, may_resize))
    });
    let plans: Vec<Result<Command, RequestError>> = partitions.collect();
    if plans.iter().all(Result::is_err) {
        let outcomes = plans.into_iter().map(|plan| plan.map(|_| ()));
        return call.ready(&build_response(&request, outcomes));
    }
    let administration = administration.clone();
    call.spawn(async move {
        let outcomes = administration.commit_planned(plans, request.timeout_ms).await;
        build_response(&request, outcomes.into_iter())
    })
}

fn plan(
    image: &Image,
    name: &str,
    requested: &ReassignablePartition,
    may_resize: bool,
) -> Result<Command, RequestError> {
    let index = requested.partition_index;
    let topic = image.topic(name).ok_or_else(RequestError::unknown_topic)?;
    let partition = topic.partitions.get(index).ok_or_else(RequestError::unknown_topic)?;
    if let Some(replicas) = &requested.replicas {
        check_manual(image, std::slice::from_ref(replicas), None)?;
        check_cordons(image, replicas.iter().filter(|id| !partition.replicas.contains(id)))?;
        let (before, after) = (size(partition), replicas.len());
        if !may_resize && before != after {
            let message = format!("The replication factor is changed from {before} to {after}");
            return Err(RequestError::new(ErrorCode::InvalidReplicationFactor, message));
        }
    }
    // The quorum decides whether there is a reassignment to cancel, since this node's image may be behind.
    Ok(Command::Reassign { topic: topic.id, partition: index, target: requested.replicas.clone() })
}

/// Returns the replication factor, or the target's during a reassignment.
fn size(partition: &Partition) -> usize {
    partition.target().count()
}

fn build_response(
    request: &AlterPartitionReassignmentsRequest,
    mut outcomes: impl Iterator<Item = Result<(), RequestError>>,
) -> AlterPartitionReassignmentsResponse {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut outcomes).map(|(requested, outcome)| {
            let (error_code, error_message) = outcome_of(&outcome);
            ReassignablePartitionResponse {
                partition_index: requested.partition_index,
                error_code,
                error_message,
            }
        });
        ReassignableTopicResponse { partitions: partitions.collect(), name: topic.name.clone() }
    });
    let responses = topics.collect();
    AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: request.allow_replication_factor_change,
        error_message: None,
        responses,
        ..AlterPartitionReassignmentsResponse::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chronik_context::testing::image;

    fn to(image: &Image, replicas: Option<Vec<i32>>, may_resize: bool) -> Result<Command, RequestError> {
        let requested = ReassignablePartition { partition_index: 0, replicas };
        plan(image, "t", &requested, may_resize)
    }

    #[test]
    fn reassignments_are_validated_and_cancelled() {
        let mut image = image(3, &[]);
        let code = |outcome: Result<Command, RequestError>| outcome.unwrap_err().code;
        let nothing = image.check(&to(&image, None, true).unwrap()).unwrap_err();
        assert_eq!(nothing.code(), ErrorCode::NoReassignmentInProgress);
        assert_eq!(code(to(&image, Some(vec![7]), true)), ErrorCode::InvalidReplicaAssignment);
        assert_eq!(code(to(&image, Some(vec![]), true)), ErrorCode::InvalidReplicaAssignment);
        let refusal = to(&image, Some(vec![1, 2]), false).unwrap_err();
        assert_eq!(
            (refusal.code, refusal.message.as_str()),
            (ErrorCode::InvalidReplicationFactor, "The replication factor is changed from 3 to 2")
        );
        image.apply(&to(&image, Some(vec![3, 2]), true).unwrap());
        // The remaining replicas were in sync, so the reassignment completes at once.
        assert_eq!(*image.partition("t", 0).unwrap().replicas, [3, 2]);
        image.apply(&to(&image, Some(vec![1, 2]), false).unwrap());
        let partition = image.partition("t", 0).unwrap();
        assert_eq!((&*partition.adding, &*partition.removing), (&[1][..], &[3][..]));
        image.apply(&to(&image, None, true).unwrap());
        // The order is that of the cancelled reassignment. As in Kafka, the original order is not kept.
        assert_eq!(*image.partition("t", 0).unwrap().replicas, [2, 3]);
    }

    #[test]
    fn a_partition_that_is_not_there_is_unknown() {
        let requested = ReassignablePartition { partition_index: 4, replicas: Some(vec![1]) };
        for name in ["t", "u"] {
            let refusal = plan(&image(1, &[]), name, &requested, true).unwrap_err();
            assert_eq!(refusal.code, ErrorCode::UnknownTopicOrPartition);
        }
    }
}
