//! CreatePartitions (37), versions 0 to 3: adds partitions to topics (KIP-195).
//!
//! - `count` is the new total.
//! - A manual assignment needs one entry per new partition, with the replication factor of the topic's first partition
//!   (its target, during a reassignment).
//! - The checks and messages are Kafka's. `validate_only` stops after them.
//! - The offsets topic cannot grow, because its partition count maps groups to partitions.
//! - A mirror topic gets `POLICY_VIOLATION` for any other count than its own, even an invalid one.
//! - A change that is not committed within the request's timeout gets `REQUEST_TIMED_OUT`, but may still take effect. A
//!   timeout of 0 means none.
//! - A client over its `controller_mutation_rate` gets `THROTTLING_QUOTA_EXCEEDED` (KIP-599). Older clients, which do
//!   not know that error, are throttled.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_context::assignment::{automatic_uncordoned, check_cordons, check_manual, check_room};
use chronik_context::refusal::{RequestError, outcome_of};
use chronik_context::topic_names::is_internal;
use chronik_meta::{Command, Image};
use chronik_protocol::Str;
use chronik_protocol::messages::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic, CreatePartitionsTopicResult,
};
use chronik_security::audit::AuditEntry;
use chronik_security::quotas::QuotaManager;

use super::recorded::{AuditExtractor, unless_checked_only};
use crate::administration::{Administration, NewPartitions, outcomes};
use crate::call::Call;
use crate::outcome::Outcome;

/// Returns the audit entries.
pub(crate) fn changes(request: &CreatePartitionsRequest) -> Option<AuditExtractor<CreatePartitionsResponse>> {
    let (topics, is_checked_only) = (request.topics.clone(), request.validate_only);
    Some(Box::new(move |response| {
        let counts: BTreeMap<&str, i32> = topics.iter().map(|topic| (&*topic.name, topic.count)).collect();
        let changes = response.results.iter().map(|result| {
            let what = counts.get(&*result.name).map(|count| format!("partitions={count}"));
            let (name, error) = (&result.name, result.error_code);
            AuditEntry::new(Operation::Alter, ResourceKind::Topic, name, error, what.unwrap_or_default())
        });
        unless_checked_only(is_checked_only, changes.collect())
    }))
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: CreatePartitionsRequest,
    administration: &Arc<Administration>,
    quotas: &QuotaManager,
) -> Outcome {
    let (administration, image) = (administration.clone(), administration.image());
    let limit = administration.settings().config.max_partitions_per_node;
    let planned = plan_all(call, &image, quotas, &request, limit);
    let (names, plans): (Vec<Str>, Vec<_>) = planned.into_iter().unzip();
    let timeout_ms = request.timeout_ms;
    if request.validate_only || plans.iter().all(Result::is_err) {
        let checked = plans.into_iter().map(|plan| plan.and_then(|plan| Ok(image.check(&plan.command)?)));
        return call.ready(&build_response(names, checked.collect()));
    }
    call.spawn(async move {
        let accepted = plans.iter().flatten().cloned().collect();
        let results = administration.commit_new_partitions(accepted, timeout_ms).await;
        build_response(names, outcomes(plans, results))
    })
}

type PlannedPartitions = Vec<(Str, Result<NewPartitions, RequestError>)>;

fn plan_all(
    call: &Call<'_>,
    image: &Image,
    quotas: &QuotaManager,
    request: &CreatePartitionsRequest,
    limit: usize,
) -> PlannedPartitions {
    let mut times: BTreeMap<&str, usize> = BTreeMap::new();
    for topic in &request.topics {
        *times.entry(&topic.name).or_default() += 1;
    }
    let mut promised = 0;
    let mut planned = PlannedPartitions::new();
    for topic in &request.topics {
        let plan = match times.get(&*topic.name) {
            None => continue,
            Some(1) if !call.requester.may(Operation::Alter, ResourceKind::Topic, &topic.name) => {
                let message = "The topic authorization is failed.";
                Err(RequestError::new(ErrorCode::TopicAuthorizationFailed, message))
            }
            Some(1) => plan(image, topic, promised, limit).and_then(|(plan, additional)| {
                call.change_partitions(quotas, additional)?;
                Ok(plan)
            }),
            Some(_) => {
                times.remove(&*topic.name);
                Err(RequestError::new(ErrorCode::InvalidRequest, "Duplicate topic name."))
            }
        };
        if let Ok(Command::CreatePartitions { assignments, .. }) = &plan {
            promised += assignments.len();
        }
        let plan = plan.map(|command| NewPartitions { command, is_manual: topic.assignments.is_some() });
        planned.push((topic.name.clone(), plan));
    }
    planned
}

fn plan(
    image: &Image,
    requested: &CreatePartitionsTopic,
    promised: usize,
    limit: usize,
) -> Result<(Command, usize), RequestError> {
    let topic = image.topic(&requested.name).ok_or_else(RequestError::unknown_topic)?;
    if is_internal(&topic.name) {
        let message =
            format!("Cannot change the partition count of {}: it maps groups to coordinators.", topic.name);
        return Err(RequestError::new(ErrorCode::InvalidRequest, message));
    }
    let current = topic.partitions.len();
    if usize::try_from(requested.count) != Ok(current) {
        image.check_not_read_only(topic)?;
    }
    let refuse = |message| Err(RequestError::new(ErrorCode::InvalidPartitions, message));
    let count = match usize::try_from(requested.count) {
        Ok(count) if count > current => count,
        Ok(count) if count == current => return refuse(format!("Topic already has {current} partition(s).")),
        _ => {
            return refuse(format!(
                "The topic {} currently has {current} partition(s); {} would not be an increase.",
                topic.name, requested.count
            ));
        }
    };
    let additional = count - current;
    check_room(image, promised, additional, limit)?;
    // During a reassignment, the replica list also includes the brokers being removed.
    let replicas = topic.partitions.get(0).map_or(1, |partition| partition.target().count());
    let assignments = match &requested.assignments {
        None => automatic_uncordoned(image, current, additional, replicas)?,
        Some(lists) => {
            let lists: Vec<Vec<i32>> = lists.iter().map(|list| list.broker_ids.clone()).collect();
            if lists.len() != additional {
                return Err(RequestError::new(
                    ErrorCode::InvalidReplicaAssignment,
                    format!(
                        "Attempted to add {additional} additional partition(s), but only {} assignment(s) were specified.",
                        lists.len()
                    ),
                ));
            }
            check_manual(image, &lists, Some(replicas))?;
            check_cordons(image, lists.iter().flatten())?;
            lists
        }
    };
    let first = i32::try_from(current).unwrap_or(i32::MAX);
    Ok((Command::CreatePartitions { topic: topic.id, first, assignments }, additional))
}

fn build_response(names: Vec<Str>, outcomes: Vec<Result<(), RequestError>>) -> CreatePartitionsResponse {
    let results = names.into_iter().zip(outcomes).map(|(name, outcome)| {
        let (error_code, error_message) = outcome_of(&outcome);
        CreatePartitionsTopicResult { name, error_code, error_message }
    });
    CreatePartitionsResponse { results: results.collect(), ..CreatePartitionsResponse::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chronik_base::Uuid;
    use chronik_context::testing::image;
    use chronik_meta::{LinkCommand, NewLinkedPartition, NewLinkedTopic};
    use chronik_protocol::messages::create_partitions::CreatePartitionsAssignment;

    #[test]
    fn a_count_of_zero_identifies_a_mirror() {
        let (mut image, link) = (image(1, &[]), Uuid([20; 16]));
        let (name, source_cluster_id) = ("old".into(), "source".into());
        image.apply(
            &LinkCommand::Create { name, id: link, created: 0, source_cluster_id, settings: Arc::default() }
                .into(),
        );
        let partitions = vec![NewLinkedPartition { replicas: vec![1], leader_epoch: 10 }];
        let topic =
            NewLinkedTopic { link, name: "m".into(), id: Uuid([21; 16]), partitions, ..Default::default() };
        image.apply(&LinkCommand::CreateTopic(Box::new(topic)).into());
        let code = |(name, count): (&str, i32)| {
            let requested = CreatePartitionsTopic { name: Str::from(name), count, assignments: None };
            plan(&image, &requested, 0, 10).unwrap_err().code
        };
        assert_eq!([("m", 0), ("m", 2)].map(code), [ErrorCode::PolicyViolation; 2]);
        assert_eq!([("m", 1), ("t", 0)].map(code), [ErrorCode::InvalidPartitions; 2]);
    }

    #[test]
    fn replicas_that_a_move_takes_away_are_not_counted() {
        let mut image = image(3, &[]);
        let topic = image.topic("t").unwrap().id;
        for target in [vec![1], vec![2]] {
            image.apply(&Command::Reassign { topic, partition: 0, target: Some(target) });
        }
        assert_eq!(*image.partition("t", 0).unwrap().replicas, [2, 1], "it is on its way from 1 to 2");
        for assignments in [None, Some(vec![CreatePartitionsAssignment { broker_ids: vec![3] }])] {
            let requested = CreatePartitionsTopic { name: Str::from("t"), count: 2, assignments };
            let (command, _) = plan(&image, &requested, 0, 10).unwrap();
            let has_one = |assignments: &[Vec<i32>]| assignments.iter().all(|replicas| replicas.len() == 1);
            assert!(
                matches!(&command, Command::CreatePartitions { assignments, .. } if has_one(assignments)),
                "{command:?}"
            );
        }
    }
}
