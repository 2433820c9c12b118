//! ListTransactions (66), versions 0 to 2: lists the transactional ids that this node coordinates, for
//! `kafka-transactions.sh list` (KIP-664).
//!
//! The filters are state, producer id, duration (KIP-994) and, from version 2, a regular expression that must match the
//! whole id (KIP-1152). Ids that the client may not describe are omitted.

use std::collections::HashSet;
use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_context::text::{pattern_bytes_max, text};
use chronik_coordination::transactions::Transactions;
use chronik_coordinator::transactions::{
    ListFilter, TransactionRequest, TransactionResponse, TransactionState,
};
use chronik_protocol::Str;
use chronik_protocol::messages::list_transactions::{
    ListTransactionsRequest, ListTransactionsResponse, ListedTransaction,
};
use regex::Regex;

use super::group_requests::respond;
use crate::call::Call;
use crate::outcome::Outcome;

/// Kafka transaction states that never occur here.
const NEVER_SEEN: [&str; 2] = ["Dead", "PrepareEpochFence"];

/// Compiles the pattern. Returns `None` if it is invalid or too long.
fn compile(pattern: &str) -> Option<Regex> {
    if pattern.len() > pattern_bytes_max(pattern) {
        return None;
    }
    Regex::new(&format!("^(?:{pattern})$")).ok()
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: ListTransactionsRequest,
    transactions: &Arc<Transactions>,
) -> Outcome {
    let pattern = request.transactional_id_pattern.filter(|pattern| !pattern.is_empty());
    let pattern = match pattern.map(|pattern| compile(&pattern)) {
        None => None,
        Some(Some(pattern)) => Some(pattern),
        Some(None) => {
            let error_code = ErrorCode::InvalidRegularExpression.code();
            return call
                .ready(&ListTransactionsResponse { error_code, ..ListTransactionsResponse::default() });
        }
    };
    let state = |name: &Str| TransactionState::ALL.into_iter().find(|state| state.name() == &**name);
    let unknown = |name: &&Str| state(name).is_none() && !NEVER_SEEN.contains(&&***name);
    let mut seen = HashSet::new();
    let distinct = request.state_filters.iter().filter(unknown).filter(|name| seen.insert(&***name));
    let unknown_state_filters: Vec<Str> = distinct.cloned().collect();
    let filter = ListFilter {
        states: request.state_filters.iter().filter_map(state).collect(),
        producer_ids: Arc::new(request.producer_id_filters.into_iter().collect()),
        longer_than_ms: (request.duration_filter >= 0).then_some(request.duration_filter),
    };
    if !request.state_filters.is_empty() && filter.states.is_empty() {
        // An unknown state matches nothing.
        return call.ready(&ListTransactionsResponse {
            unknown_state_filters,
            ..ListTransactionsResponse::default()
        });
    }
    let requester = call.requester.later();
    respond(call, transactions.submit_to_all(&TransactionRequest::List(filter)), move |responses| {
        let mut body = ListTransactionsResponse { unknown_state_filters, ..Default::default() };
        for response in responses {
            let listed = match response {
                TransactionResponse::List(Ok(listed)) => listed,
                // As in Kafka, a coordinator that is still loading makes the client retry.
                response => {
                    body.error_code = response.error().unwrap_or(ErrorCode::UnknownServerError).code();
                    continue;
                }
            };
            let may_see =
                |id: &str| requester.now().sees(Operation::Describe, ResourceKind::TransactionalId, id);
            let matches = |id: &str| pattern.as_ref().is_none_or(|pattern| pattern.is_match(id));
            let seen = listed
                .into_iter()
                .filter(|one| matches(&one.transactional_id) && may_see(&one.transactional_id));
            body.transaction_states.extend(seen.map(|one| ListedTransaction {
                transactional_id: text(&one.transactional_id),
                producer_id: one.producer_id,
                transaction_state: Str::from_static(one.state.name()),
            }));
        }
        if body.error_code != 0 {
            body.transaction_states.clear();
        }
        body
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_have_a_length_limit() {
        let compiles = |start: &str, length: usize| compile(&format!("{start:a<length$}")).is_some();
        for (start, most) in [("", 4096), ("x?id(?:i)", 4096), ("(?i)", 128), ("x(?s-m)(?mi:y)", 128)] {
            assert!(compiles(start, most) && !compiles(start, most + 1), "{start}");
        }
    }
}
