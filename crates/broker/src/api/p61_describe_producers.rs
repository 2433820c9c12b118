//! DescribeProducers (61), version 0: lists the idempotent producers that a partition tracks (KIP-664).
//!
//! - Any replica responds from its own log, as in Kafka: `kafka-transactions.sh --broker-id` queries all of a broker's
//!   partitions.
//! - Producers that were idle for `producer.id.expiration.ms` are omitted, unless they have an open transaction.
//! - Duplicate partitions are listed again, up to a limit.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_context::refusal::RequestError;
use chronik_meta::topic_name_problem;
use chronik_partitions::Replicas;
use chronik_protocol::messages::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, PartitionResponse, ProducerState, TopicResponse,
};
use chronik_security::access::RequestContext;

use super::repeats::Repeats;
use crate::call::Call;
use crate::outcome::Outcome;

pub(crate) fn handle(
    call: &Call<'_>,
    request: DescribeProducersRequest,
    replicas: &Arc<Replicas>,
) -> Outcome {
    let (mut met, mut repeats) = (BTreeSet::new(), Repeats::new());
    let topics = request.topics.into_iter().map(|topic| {
        let indexes = topic.partition_indexes.iter().copied();
        let partitions = match refusal(call.requester, &topic.name) {
            Some(error) => indexes.map(|index| refused(index, error)).collect(),
            None => {
                let result = indexes.filter(|index| repeats.allow(met.insert((topic.name.clone(), *index))));
                result.map(|index| one(replicas, &topic.name, index)).collect()
            }
        };
        TopicResponse { partitions, name: topic.name }
    });
    let topics = topics.collect();
    call.ready(&DescribeProducersResponse { topics, ..DescribeProducersResponse::default() })
}

/// Returns the error that applies to all partitions of a topic, if any.
fn refusal(requester: RequestContext<'_>, topic: &str) -> Option<ErrorCode> {
    if topic_name_problem(topic).is_some() {
        return Some(ErrorCode::InvalidTopicException);
    }
    let may_read = requester.may(Operation::Read, ResourceKind::Topic, topic);
    (!may_read).then_some(ErrorCode::TopicAuthorizationFailed)
}

/// Builds an error entry without a message. A message would repeat the topic name, which can be a hundred times as long
/// as a partition index, for every partition.
fn refused(partition_index: i32, error: ErrorCode) -> PartitionResponse {
    PartitionResponse { partition_index, error_code: error.code(), ..PartitionResponse::default() }
}

fn one(replicas: &Replicas, topic: &str, index: i32) -> PartitionResponse {
    let found = replicas.topics().by_name(topic);
    let found =
        found.as_ref().ok_or(ErrorCode::UnknownTopicOrPartition).and_then(|topic| topic.replica(index));
    let partition = match found {
        Ok(partition) => partition,
        Err(error) => {
            let refusal = match error {
                ErrorCode::NotLeaderOrFollower => {
                    RequestError::new(error, "This node has no replica of the partition.")
                }
                _ => RequestError::unknown_topic(),
            };
            return PartitionResponse {
                partition_index: index,
                error_code: refusal.code.code(),
                error_message: refusal.text(),
                ..PartitionResponse::default()
            };
        }
    };
    let producers = replicas.active_producers(partition).map(|producer| ProducerState {
        producer_id: producer.producer_id,
        producer_epoch: i32::from(producer.producer_epoch),
        last_sequence: producer.last_sequence,
        last_timestamp: producer.last_timestamp,
        coordinator_epoch: producer.coordinator_epoch,
        current_txn_start_offset: producer.current_txn_start_offset,
    });
    PartitionResponse {
        partition_index: index,
        error_code: ErrorCode::None.code(),
        error_message: None,
        active_producers: producers.collect(),
    }
}
