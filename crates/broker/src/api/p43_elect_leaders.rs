//! ElectLeaders (43), versions 0 to 2: triggers preferred or unclean leader elections (KIP-183, KIP-460). Any node
//! accepts it.
//!
//! - The preferred leader is a partition's first replica. It must be in sync and not in maintenance mode, else
//!   `PREFERRED_LEADER_NOT_AVAILABLE`.
//! - An unclean election applies to leaderless partitions and picks any live replica whose log directory is online. If
//!   there is none, the error is `ELIGIBLE_LEADERS_NOT_AVAILABLE`.
//! - A null list selects all partitions. As in Kafka, those that need no election are then omitted.
//! - An election that is not committed within the request's timeout gets `REQUEST_TIMED_OUT`, but may still take
//!   effect.
//! - A request that names far more partitions than exist gets `INVALID_REQUEST`.

use std::sync::Arc;

use chronik_access::Operation;
use chronik_base::ErrorCode;
use chronik_context::assignment::check_named;
use chronik_context::refusal::{RequestError, outcome_of};
use chronik_meta::{Command, Image};
use chronik_protocol::Str;
use chronik_protocol::messages::elect_leaders::{
    ElectLeadersRequest, ElectLeadersResponse, PartitionResult, ReplicaElectionResult, TopicPartitions,
};
use chronik_quorum::is_in_maintenance;
use chronik_security::audit::AuditEntry;

use super::recorded::{AuditExtractor, CLUSTER, by_error};
use crate::administration::Administration;
use crate::call::Call;
use crate::outcome::Outcome;

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// Builds the response for an unauthorized client.
pub(crate) fn refused(request: &ElectLeadersRequest, error: ErrorCode) -> ElectLeadersResponse {
    let result = |&partition_id| PartitionResult {
        partition_id,
        error_code: error.code(),
        ..PartitionResult::default()
    };
    let topics = request.topic_partitions.iter().flatten().map(|topic| ReplicaElectionResult {
        topic: topic.topic.clone(),
        partition_result: topic.partitions.iter().map(result).collect(),
    });
    ElectLeadersResponse {
        error_code: error.code(),
        replica_election_results: topics.collect(),
        ..ElectLeadersResponse::default()
    }
}

/// Returns the audit entries.
pub(crate) fn changes(request: &ElectLeadersRequest) -> Option<AuditExtractor<ElectLeadersResponse>> {
    let kind = if request.election_type == UNCLEAN { "unclean" } else { "preferred" };
    Some(Box::new(move |response| {
        if response.replica_election_results.is_empty() && response.error_code != 0 {
            return vec![AuditEntry::of_cluster(
                Operation::Alter,
                response.error_code,
                format!("{kind} leaders"),
            )];
        }
        let changes = response.replica_election_results.iter().flat_map(|topic| {
            let name = &topic.topic;
            let parts = topic.partition_result.iter();
            let part = |part: &PartitionResult| format!("{kind} leader of {name}-{}", part.partition_id);
            by_error(CLUSTER, parts.map(|result| (result.error_code, part(result))))
        });
        changes.collect()
    }))
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: ElectLeadersRequest,
    administration: &Arc<Administration>,
) -> Outcome {
    let unclean = match request.election_type {
        PREFERRED => false,
        UNCLEAN => true,
        _ => {
            let error_code = ErrorCode::InvalidRequest.code();
            return call.ready(&ElectLeadersResponse { error_code, ..ElectLeadersResponse::default() });
        }
    };
    let image = administration.image();
    let count: usize = request.topic_partitions.iter().flatten().map(|topic| topic.partitions.len()).sum();
    if let Err(refusal) = check_named(&image, count) {
        let error_code = refusal.code.code();
        return call.ready(&ElectLeadersResponse { error_code, ..ElectLeadersResponse::default() });
    }
    let planned = match &request.topic_partitions {
        Some(requested) => named(&image, requested, unclean),
        None => all(&image, unclean),
    };
    let (mut keys, mut plans) = (Vec::new(), Vec::new());
    for (key, plan) in planned {
        match plan {
            Ok(Command::ElectLeader { topic, partition, unclean: true }) => {
                match image.plan_unclean_election(topic, partition) {
                    Ok(commands) => plans.extend(commands.into_iter().map(Ok)),
                    Err(error) => plans.push(Err(error.into())),
                }
            }
            plan => plans.push(plan),
        }
        // A partition's last command has its result.
        keys.resize(plans.len().saturating_sub(1), None);
        keys.push(Some(key));
    }
    if plans.iter().all(Result::is_err) {
        return call.ready(&build_response(keys, plans.into_iter().map(|plan| plan.map(|_| ())).collect()));
    }
    let administration = administration.clone();
    call.spawn(async move {
        let outcomes = administration.commit_planned(plans, request.timeout_ms).await;
        build_response(keys, outcomes)
    })
}

/// The partitions of the request, each with its command or error.
type PlannedElections = Vec<((Str, i32), Result<Command, RequestError>)>;

fn named(image: &Image, requested: &[TopicPartitions], unclean: bool) -> PlannedElections {
    let mut planned = PlannedElections::new();
    for topic in requested {
        for index in &topic.partitions {
            planned.push(((topic.topic.clone(), *index), plan(image, &topic.topic, *index, unclean)));
        }
    }
    planned
}

fn plan(image: &Image, name: &str, index: i32, unclean: bool) -> Result<Command, RequestError> {
    let topic = image.topic(name).ok_or_else(RequestError::unknown_topic)?;
    let partition = topic.partitions.get(index).ok_or_else(RequestError::unknown_topic)?;
    if let Some(&preferred) = partition.replicas.first()
        && !unclean
        && ![preferred, -1].contains(&partition.leader)
        && let Some(obstacle) =
            is_in_maintenance(image, preferred).then_some("is in maintenance mode").or_else(|| {
                image
                    .is_unhealthy_replica(preferred, topic.id, index)
                    .then_some("cannot read or write its replica")
            })
    {
        let message = format!("The preferred leader, broker {preferred}, {obstacle}.");
        return Err(RequestError::new(ErrorCode::PreferredLeaderNotAvailable, message));
    }
    Ok(Command::ElectLeader { topic: topic.id, partition: index, unclean })
}

/// Plans every partition that needs an election according to this node's image.
fn all(image: &Image, unclean: bool) -> PlannedElections {
    let mut planned = PlannedElections::new();
    for topic in image.topics() {
        let name = Str::from(&*topic.name);
        for (index, _) in topic.partitions.iter() {
            let check = |command| image.check(&command).map(|()| command).map_err(RequestError::from);
            match plan(image, &name, index, unclean).and_then(check) {
                Err(refusal) if refusal.code == ErrorCode::ElectionNotNeeded => {}
                plan => planned.push(((name.clone(), index), plan)),
            }
        }
    }
    planned
}

fn build_response(
    keys: Vec<Option<(Str, i32)>>,
    outcomes: Vec<Result<(), RequestError>>,
) -> ElectLeadersResponse {
    let mut results: Vec<ReplicaElectionResult> = Vec::new();
    for (key, outcome) in keys.into_iter().zip(outcomes) {
        let Some((topic, partition_id)) = key else { continue };
        let (error_code, error_message) = outcome_of(&outcome);
        let result = PartitionResult { partition_id, error_code, error_message };
        match results.last_mut() {
            Some(last) if last.topic == topic => last.partition_result.push(result),
            _ => results.push(ReplicaElectionResult { topic, partition_result: vec![result] }),
        }
    }
    ElectLeadersResponse { replica_election_results: results, ..ElectLeadersResponse::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chronik_context::testing::image;

    fn unfence(image: &mut Image, id: i32) {
        let epoch = image.broker(id).unwrap().epoch;
        image.apply(&Command::UnfenceBroker { id, epoch });
    }

    #[test]
    fn elections_require_an_eligible_replica() {
        let mut image = image(2, &[1]);
        let code = |image: &Image, index, unclean| {
            let checked = plan(image, "t", index, unclean).and_then(|command| Ok(image.check(&command)?));
            checked.err().map_or(ErrorCode::None, |refusal| refusal.code)
        };
        assert_eq!(code(&image, 0, false), ErrorCode::PreferredLeaderNotAvailable);
        assert_eq!(code(&image, 0, true), ErrorCode::ElectionNotNeeded);
        assert_eq!(code(&image, 1, false), ErrorCode::UnknownTopicOrPartition);
        assert_eq!(all(&image, false).len(), 1);
        assert!(all(&image, true).is_empty());
        // The broker is back, but not in sync yet.
        unfence(&mut image, 1);
        assert_eq!(code(&image, 0, false), ErrorCode::PreferredLeaderNotAvailable);
        // The leader is fenced, and only the out-of-sync replica is alive.
        let epoch = image.broker(2).unwrap().epoch;
        image.apply(&Command::FenceBroker { id: 2, epoch });
        assert_eq!(code(&image, 0, true), ErrorCode::None);
        let command = plan(&image, "t", 0, true).unwrap();
        image.apply(&command);
        assert_eq!(image.partition("t", 0).unwrap().leader, 1);
    }
}
