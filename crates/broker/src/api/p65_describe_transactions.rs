//! DescribeTransactions (65), version 0: returns the state of transactional ids, for `kafka-transactions.sh describe`
//! (KIP-664).
//!
//! Only an id's coordinator knows it. Topics that the client may not describe are omitted. Duplicate ids are listed
//! again, up to a limit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_context::text::{arc, text};
use chronik_coordination::transactions::Transactions;
use chronik_coordinator::transactions::{TransactionRequest, TransactionResponse};
use chronik_protocol::Str;
use chronik_protocol::messages::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, DescribedTransaction,
    DescribedTransactionTopic,
};
use chronik_security::access::RequestContext;

use super::group_requests::respond;
use super::repeats::Repeats;
use crate::call::Call;
use crate::outcome::Outcome;

pub(crate) fn handle(
    call: &Call<'_>,
    request: DescribeTransactionsRequest,
    transactions: &Arc<Transactions>,
) -> Outcome {
    let mut ids = request.transactional_ids;
    let (mut met, mut repeats) = (BTreeSet::new(), Repeats::new());
    ids.retain(|id| repeats.allow(met.insert(id.clone())));
    let may_see = |id: &Str| call.requester.may(Operation::Describe, ResourceKind::TransactionalId, id);
    let seen: Vec<bool> = ids.iter().map(may_see).collect();
    let requested = ids.iter().zip(&seen).filter(|(_, seen)| **seen);
    let requests = requested.map(|(id, _)| (arc(id), TransactionRequest::Describe(arc(id)))).collect();
    let requester = call.requester.later();
    respond(call, transactions.submit(call.source(), requests), move |responses| {
        let mut responses = responses.into_iter();
        let states = ids.iter().zip(&seen).map(|(id, seen)| match seen {
            true => describe(requester.now(), id, responses.next()),
            false => refused(id, ErrorCode::TransactionalIdAuthorizationFailed),
        });
        DescribeTransactionsResponse {
            transaction_states: states.collect(),
            ..DescribeTransactionsResponse::default()
        }
    })
}

fn describe(
    requester: RequestContext<'_>,
    id: &Str,
    response: Option<TransactionResponse>,
) -> DescribedTransaction {
    let value = match response {
        Some(TransactionResponse::Describe(Ok(value))) => value,
        Some(TransactionResponse::Describe(Err(error))) => return refused(id, error),
        _ => return refused(id, ErrorCode::UnknownServerError),
    };
    let mut topics: BTreeMap<&Arc<str>, Vec<i32>> = BTreeMap::new();
    for partition in &value.partitions {
        topics.entry(&partition.topic).or_default().push(partition.partition);
    }
    topics.retain(|topic, _| requester.sees(Operation::Describe, ResourceKind::Topic, topic));
    let topics = topics
        .into_iter()
        .map(|(topic, partitions)| DescribedTransactionTopic { topic: text(topic), partitions });
    DescribedTransaction {
        transactional_id: id.clone(),
        transaction_state: Str::from_static(value.state.name()),
        transaction_timeout_ms: value.timeout_ms,
        transaction_start_time_ms: value.started_ms,
        producer_id: value.producer_id,
        producer_epoch: value.producer_epoch,
        topics: topics.collect(),
        ..DescribedTransaction::default()
    }
}

fn refused(id: &Str, error: ErrorCode) -> DescribedTransaction {
    DescribedTransaction {
        transactional_id: id.clone(),
        error_code: error.code(),
        ..DescribedTransaction::default()
    }
}
