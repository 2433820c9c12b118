//! Replica assignment for new partitions, manual or automatic.

use chronik_base::random;
use chronik_base::{ErrorCode, NodeId};
use chronik_meta::{Assignments, Image, TooFewBrokers, place};
use chronik_quorum::is_cordoned;

use crate::refusal::RequestError;

/// The maximum number of partitions that one request may create. The node's own limit is usually lower. This one
/// prevents planning two billion partitions in memory.
const MAX_PARTITIONS: usize = 1_000_000;

/// How many partitions a request may name beyond the number that exist.
const NAMED_BESIDE: usize = 10_000;

/// Assigns the partitions of an internal topic. Groups and transactions depend on those topics, so cordoned brokers are
/// used if there are too few others.
pub fn automatic(
    image: &Image,
    first: usize,
    count: usize,
    replicas: usize,
) -> Result<Assignments, RequestError> {
    automatic_uncordoned(image, first, count, replicas)
        .or_else(|_| assign_excluding(image, &[], first, count, replicas))
}

/// Assigns `count` partitions starting at index `first`, with `replicas` replicas each, to brokers that are not
/// cordoned.
pub fn automatic_uncordoned(
    image: &Image,
    first: usize,
    count: usize,
    replicas: usize,
) -> Result<Assignments, RequestError> {
    let cordoned: Vec<NodeId> = image
        .brokers()
        .filter(|broker| !broker.is_controller_only() && is_cordoned(image, broker.id))
        .map(|broker| broker.id)
        .collect();
    assign_excluding(image, &cordoned, first, count, replicas).map_err(|refusal| {
        if cordoned.is_empty() || refusal.code != ErrorCode::InvalidReplicationFactor {
            return refusal;
        }
        let message = format!(
            "{} Brokers {cordoned:?} are cordoned and are not counted: see `chronik cluster uncordon`.",
            refusal.message
        );
        RequestError::new(refusal.code, message)
    })
}

fn assign_excluding(
    image: &Image,
    excluded: &[NodeId],
    first: usize,
    count: usize,
    replicas: usize,
) -> Result<Assignments, RequestError> {
    if count > MAX_PARTITIONS {
        let message = format!("{count} partitions exceed the limit of {MAX_PARTITIONS} per request");
        return Err(RequestError::new(ErrorCode::InvalidPartitions, message));
    }
    let refused =
        |error: TooFewBrokers| RequestError::new(ErrorCode::InvalidReplicationFactor, error.to_string());
    let controllers = image.brokers().filter(|broker| broker.is_controller_only()).map(|broker| broker.id);
    let excluded: Vec<NodeId> = controllers.chain(excluded.iter().copied()).collect();
    let mut there = image.candidates();
    there.retain(|candidate| !excluded.contains(&candidate.id));
    // If there are too few live brokers, offline ones get replicas too. They catch up when they return.
    let down = image.brokers().filter(|broker| !broker.may_lead() && !excluded.contains(&broker.id));
    let down: Vec<NodeId> = down.map(|broker| broker.id).collect();
    if replicas > there.len() + down.len() || there.is_empty() {
        return Err(refused(TooFewBrokers { replicas, brokers: there.len() + down.len() }));
    }
    let missing = replicas.saturating_sub(there.len());
    let mut assignments = place(&there, count, replicas - missing, first, random::u64()).map_err(refused)?;
    for (index, replicas) in assignments.iter_mut().enumerate() {
        replicas.extend(down.iter().cycle().skip(index % down.len().max(1)).take(missing));
    }
    Ok(assignments)
}

/// Validates a manual assignment. Each list must name registered brokers without duplicates, and have length `replicas`
/// (by default, that of the first list). The messages are Kafka's.
pub fn check_manual(
    image: &Image,
    assignments: &[Vec<NodeId>],
    replicas: Option<usize>,
) -> Result<(), RequestError> {
    let bad = |message: String| Err(RequestError::new(ErrorCode::InvalidReplicaAssignment, message));
    let expected = replicas.or_else(|| assignments.first().map(Vec::len)).unwrap_or(0);
    for list in assignments {
        if list.is_empty() {
            return bad("The manual partition assignment includes an empty replica list.".to_owned());
        }
        for (at, id) in list.iter().enumerate() {
            if list.iter().take(at).any(|earlier| earlier == id) {
                return bad(format!(
                    "The manual partition assignment includes the broker {id} more than once."
                ));
            }
            if image.broker(*id).is_none() {
                return bad(format!(
                    "The manual partition assignment includes broker {id}, but no such broker is registered."
                ));
            }
        }
        if list.len() != expected {
            return bad(format!(
                "The manual partition assignment includes a partition with {} replica(s), but this is not consistent with previous partitions, which have {expected} replica(s).",
                list.len()
            ));
        }
    }
    Ok(())
}

/// Rejects new replicas on cordoned brokers (KIP-1066).
pub fn check_cordons<'a>(
    image: &Image,
    mut new_replicas: impl Iterator<Item = &'a NodeId>,
) -> Result<(), RequestError> {
    let Some(id) = new_replicas.find(|id| is_cordoned(image, **id)) else { return Ok(()) };
    if image.broker(*id).is_some_and(|broker| broker.is_controller_only()) {
        let message = format!(
            "The manual partition assignment includes node {id}, which is a dedicated controller. Choose a broker."
        );
        return Err(RequestError::new(ErrorCode::InvalidReplicaAssignment, message));
    }
    let message = format!(
        "The manual partition assignment includes broker {id}, but all its log directories are cordoned. \
         Choose another broker, or run `chronik cluster uncordon {id}`."
    );
    Err(RequestError::new(ErrorCode::InvalidReplicaAssignment, message))
}

/// Checks that `more` partitions fit within `max.partitions.per.node`.
pub fn check_room(image: &Image, promised: usize, more: usize, limit: usize) -> Result<(), RequestError> {
    let total = image.partition_count().saturating_add(promised).saturating_add(more);
    if total <= limit {
        return Ok(());
    }
    Err(RequestError::new(
        ErrorCode::PolicyViolation,
        format!(
            "{total} partitions would exceed max.partitions.per.node ({limit}): raise the limit or \
             delete topics"
        ),
    ))
}

/// Rejects a request that names far more partitions than exist. Each takes four bytes in the request, but hundreds
/// during processing and in the response.
pub fn check_named(image: &Image, named: usize) -> Result<(), RequestError> {
    let there = image.partition_count();
    if named <= there.saturating_add(NAMED_BESIDE) {
        return Ok(());
    }
    let message = format!(
        "The request names {named} partitions, but the cluster has {there}: name each partition \
             only once."
    );
    Err(RequestError::new(ErrorCode::InvalidRequest, message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use chronik_base::Uuid;
    use chronik_meta::Command;

    fn image() -> Image {
        let mut image = Image::default();
        for id in 1..3 {
            let incarnation = Uuid([id as u8; 16]);
            let (endpoints, directory) = (Vec::new(), incarnation);
            let register = Command::RegisterBroker { id, rack: None, endpoints, incarnation, directory };
            image.apply(&register);
            image.apply(&Command::UnfenceBroker { id, epoch: i64::from(id) * 2 - 1 });
        }
        image
    }

    #[test]
    fn manual_assignments_are_held_to_kafkas_rules() {
        let message =
            |assignments: &[Vec<i32>]| check_manual(&image(), assignments, None).unwrap_err().message;
        assert!(check_manual(&image(), &[vec![1, 2], vec![2, 1]], None).is_ok());
        assert!(message(&[vec![]]).contains("empty replica list"));
        assert!(message(&[vec![1, 1]]).contains("the broker 1 more than once"));
        assert!(message(&[vec![7]]).contains("broker 7, but no such"));
        assert!(message(&[vec![1], vec![1, 2]]).contains("with 2 replica(s)"));
        assert!(check_manual(&image(), &[vec![1]], Some(2)).is_err());
    }

    #[test]
    fn a_cordoned_broker_gets_only_the_internal_replicas_that_need_it() {
        let mut image = image();
        let changes = vec![("cordoned.log.dirs".to_owned(), Some("*".to_owned()))];
        image.apply(&Command::AlterBrokerConfigs { broker: Some(2), changes });
        assert_eq!(automatic_uncordoned(&image, 0, 4, 1).unwrap(), vec![vec![1]; 4]);
        assert_eq!(automatic(&image, 0, 4, 1).unwrap(), vec![vec![1]; 4]);
        assert_eq!(automatic(&image, 0, 1, 2).unwrap()[0].len(), 2);
        assert_eq!(
            check_cordons(&image, [1, 2].iter()).unwrap_err().code,
            ErrorCode::InvalidReplicaAssignment
        );
        // A broker that is down is otherwise used as a last resort.
        image.apply(&Command::FenceBroker { id: 2, epoch: 3 });
        let refusal = automatic_uncordoned(&image, 0, 1, 2).unwrap_err();
        assert_eq!(refusal.code, ErrorCode::InvalidReplicationFactor);
        assert!(refusal.message.contains("Brokers [2] are cordoned"), "{}", refusal.message);
    }

    #[test]
    fn limits_are_named() {
        let refusal = automatic(&image(), 0, 1, 3).unwrap_err();
        assert_eq!(refusal.code, ErrorCode::InvalidReplicationFactor);
        assert!(refusal.message.contains("only 2 broker(s) are registered"));
        assert!(check_room(&image(), 3, 4, 7).is_ok());
        assert!(check_room(&image(), 3, 4, 6).unwrap_err().message.contains("max.partitions.per.node (6)"));
        assert!(automatic(&image(), 0, usize::MAX, 1).is_err());
    }
}
