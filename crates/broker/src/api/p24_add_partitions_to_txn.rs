//! AddPartitionsToTxn (24), versions 0 to 5: adds partitions to a transaction, or lets a broker verify that they were
//! added.
//!
//! - Up to version 3, a producer names its partitions before writing to them. All are added or none.
//! - From version 4, the API is for brokers and takes any number of transactions (KIP-890).
//! - Producers on version 2 of the transaction protocol do not use it: writing to a partition adds it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use chronik_access::{Operation, ResourceKind};
use chronik_base::{BoxFuture, ErrorCode, TopicPartition};
use chronik_context::node_calls::KafkaCall;
use chronik_context::text::{arc, text};
use chronik_context::topic_names::is_internal;
use chronik_coordination::coordinators::CoordinatorResponses;
use chronik_coordination::transactions::Transactions;
use chronik_coordinator::RequestSource;
use chronik_coordinator::transactions::{AddPartitionsRequest, TransactionRequest, TransactionResponse};
use chronik_partitions::Replicas;
use chronik_protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    AddPartitionsToTxnResult, AddPartitionsToTxnTopic, AddPartitionsToTxnTopicResult,
    AddPartitionsToTxnTransaction,
};
use chronik_protocol::{ApiKey, Str, encode_payload};

use super::group_requests::respond;
use super::transaction_requests::{forward, may_write, producer};
use crate::call::Call;
use crate::old_errors::code_in;
use crate::outcome::Outcome;

/// The first version that is for brokers only.
const FOR_BROKERS_FROM: i16 = 4;

pub(crate) fn handle(
    call: &Call<'_>,
    request: AddPartitionsToTxnRequest,
    replicas: &Arc<Replicas>,
    transactions: &Arc<Transactions>,
) -> Outcome {
    if call.version >= FOR_BROKERS_FROM {
        if !call.requester.may_with_cluster(Operation::ClusterAction) {
            let error_code = ErrorCode::ClusterAuthorizationFailed.code();
            return call
                .ready(&AddPartitionsToTxnResponse { error_code, ..AddPartitionsToTxnResponse::default() });
        }
        let requested = request.transactions;
        if let Some(refused) = refuse_unknown(transactions, &requested) {
            return call.ready(&refused);
        }
        let replies =
            transactions.submit(RequestSource::Node, requested.iter().map(to_coordinator).collect());
        return respond(call, replies, move |responses| results(&requested, responses));
    }
    let (id, version) = (request.v3_and_below_transactional_id, call.version);
    let topics = request.v3_and_below_topics;
    let all = move |topics: &[AddPartitionsToTxnTopic], code: &dyn Fn(&str, i32) -> ErrorCode| {
        let results =
            topics.iter().map(|topic| topic_result(topic, version, &|index| code(&topic.name, index)));
        AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below: results.collect(),
            ..AddPartitionsToTxnResponse::default()
        }
    };
    if let Err(error) = may_write(call.requester, &id) {
        return call.ready(&all(&topics, &|_, _| error));
    }
    let wrong = |name: &str, index: i32| {
        if is_internal(name) || !call.requester.may(Operation::Write, ResourceKind::Topic, name) {
            return ErrorCode::TopicAuthorizationFailed;
        }
        let is_there = replicas.topics().by_name(name).is_some_and(|topic| topic.has_partition(index));
        if is_there { ErrorCode::None } else { ErrorCode::UnknownTopicOrPartition }
    };
    let is_wrong =
        |topic: &AddPartitionsToTxnTopic| topic.partitions.iter().any(|p| !wrong(&topic.name, *p).is_ok());
    if topics.iter().any(is_wrong) {
        return call.ready(&all(&each_once(&topics), &|name, index| match wrong(name, index) {
            ErrorCode::None => ErrorCode::OperationNotAttempted,
            error => error,
        }));
    }
    let request = TransactionRequest::AddPartitions(AddPartitionsRequest {
        transactional_id: arc(&id),
        producer: producer(request.v3_and_below_producer_id, request.v3_and_below_producer_epoch),
        partitions: partitions(&topics),
    });
    forward(call, transactions, &id, request, move |response| {
        let error = response.error().unwrap_or(ErrorCode::None);
        all(&topics, &|_, _| error)
    })
}

/// Handles a verification call from another node, before a transaction's first write to one of its partitions.
pub(crate) fn handle_peer_call(
    transactions: &Arc<Transactions>,
    payload: Bytes,
) -> BoxFuture<Result<Bytes, String>> {
    let (version, request) = match AddPartitionsToTxnRequest::receive(payload) {
        Ok(decoded) => decoded,
        Err(error) => return Box::pin(std::future::ready(Err(error))),
    };
    if let Some(refused) = refuse_unknown(transactions, &request.transactions) {
        return Box::pin(std::future::ready(Ok(encode_payload(&refused, version))));
    }
    let replies =
        transactions.submit(RequestSource::Node, request.transactions.iter().map(to_coordinator).collect());
    Box::pin(async move {
        let responses = match replies {
            CoordinatorResponses::Ready(responses) => responses,
            CoordinatorResponses::Deferred(responses) => {
                responses.await.ok_or("the node is shutting down")?
            }
        };
        Ok(encode_payload(&results(&request.transactions, responses), version))
    })
}

/// Rejects a broker's request to add a partition that this node does not know. The caller may have learned of a new
/// topic earlier. When the transaction ends, a partition that is unknown here counts as deleted and would never get its
/// marker.
fn refuse_unknown(
    transactions: &Transactions,
    requested: &[AddPartitionsToTxnTransaction],
) -> Option<AddPartitionsToTxnResponse> {
    let image = transactions.metadata.image();
    let is_known =
        |partition: &TopicPartition| image.partition(&partition.topic, partition.partition).is_some();
    let mut joining = requested.iter().filter(|transaction| !transaction.verify_only);
    if joining.all(|transaction| partitions(&transaction.topics).iter().all(is_known)) {
        return None;
    }
    let refuse = |partition: TopicPartition| {
        let error = match is_known(&partition) {
            true => ErrorCode::OperationNotAttempted,
            false => ErrorCode::UnknownTopicOrPartition,
        };
        (partition, error)
    };
    let refusals = requested.iter().map(|transaction| {
        let partitions = partitions(&transaction.topics).into_iter();
        TransactionResponse::Verify(Ok(partitions.map(refuse).collect()))
    });
    Some(results(requested, refusals.collect()))
}

/// Deduplicates partitions, as Kafka does when it rejects some of them.
fn each_once(topics: &[AddPartitionsToTxnTopic]) -> Vec<AddPartitionsToTxnTopic> {
    let mut named: BTreeMap<&Str, BTreeSet<i32>> = BTreeMap::new();
    for topic in topics {
        named.entry(&topic.name).or_default().extend(&topic.partitions);
    }
    let once = named.into_iter().map(|(name, partitions)| AddPartitionsToTxnTopic {
        name: name.clone(),
        partitions: partitions.into_iter().collect(),
    });
    once.collect()
}

fn partitions(topics: &[AddPartitionsToTxnTopic]) -> Vec<TopicPartition> {
    let of = |topic: &AddPartitionsToTxnTopic| {
        let name = arc(&topic.name);
        topic
            .partitions
            .iter()
            .map(move |index| TopicPartition::new(name.clone(), *index))
            .collect::<Vec<_>>()
    };
    topics.iter().flat_map(of).collect()
}

fn to_coordinator(transaction: &AddPartitionsToTxnTransaction) -> (Arc<str>, TransactionRequest) {
    let id = arc(&transaction.transactional_id);
    let request = AddPartitionsRequest {
        transactional_id: id.clone(),
        producer: producer(transaction.producer_id, transaction.producer_epoch),
        partitions: partitions(&transaction.topics),
    };
    let request = match transaction.verify_only {
        true => TransactionRequest::Verify(request),
        false => TransactionRequest::AddPartitions(request),
    };
    (id, request)
}

/// Returns the coordinators' results for each transaction, in request order.
fn results(
    requested: &[AddPartitionsToTxnTransaction],
    responses: Vec<TransactionResponse>,
) -> AddPartitionsToTxnResponse {
    let results = requested.iter().zip(responses).map(|(transaction, response)| {
        let error = response.error().unwrap_or(ErrorCode::None);
        let each: BTreeMap<(Arc<str>, i32), ErrorCode> = match response {
            TransactionResponse::Verify(Ok(verified)) => {
                verified.into_iter().map(|(p, error)| ((p.topic, p.partition), error)).collect()
            }
            _ => BTreeMap::new(),
        };
        let topic_results = transaction.topics.iter().map(|topic| {
            let name = arc(&topic.name);
            let code = |index| each.get(&(name.clone(), index)).copied().unwrap_or(error);
            topic_result(topic, i16::MAX, &code)
        });
        AddPartitionsToTxnResult {
            transactional_id: text(&transaction.transactional_id),
            topic_results: topic_results.collect(),
        }
    });
    AddPartitionsToTxnResponse {
        results_by_transaction: results.collect(),
        ..AddPartitionsToTxnResponse::default()
    }
}

fn topic_result(
    topic: &AddPartitionsToTxnTopic,
    version: i16,
    code: &dyn Fn(i32) -> ErrorCode,
) -> AddPartitionsToTxnTopicResult {
    let results = topic.partitions.iter().map(|index| AddPartitionsToTxnPartitionResult {
        partition_index: *index,
        partition_error_code: code_in(ApiKey::AddPartitionsToTxn, version, code(*index).code()),
    });
    AddPartitionsToTxnTopicResult { name: topic.name.clone(), results_by_partition: results.collect() }
}
