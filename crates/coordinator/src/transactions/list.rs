//! DescribeTransactions and ListTransactions (KIP-664).

use std::sync::Arc;

use chronik_base::ErrorCode;

use super::coordinator::TransactionCoordinator;
use super::event::{ListFilter, TransactionListing, TransactionResponse};

impl TransactionCoordinator {
    pub(super) fn describe(&self, id: &Arc<str>) -> TransactionResponse {
        let error =
            if id.is_empty() { ErrorCode::InvalidRequest } else { ErrorCode::TransactionalIdNotFound };
        TransactionResponse::Describe(self.transaction(id).cloned().ok_or(error))
    }

    pub(super) fn list(&self, filter: &ListFilter) -> TransactionResponse {
        let now = self.now.wall_ms;
        let matches_filter = |t: &super::transaction::Transaction| {
            (filter.states.is_empty() || filter.states.contains(&t.value.state))
                && (filter.producer_ids.is_empty() || filter.producer_ids.contains(&t.value.producer_id))
                && filter.longer_than_ms.is_none_or(|ms| now.saturating_sub(t.value.started_ms) > ms)
        };
        let listings =
            self.transactions.iter().filter(|(_, t)| matches_filter(t)).map(|(id, t)| TransactionListing {
                transactional_id: id.clone(),
                producer_id: t.value.producer_id,
                state: t.value.state,
            });
        TransactionResponse::List(Ok(listings.collect()))
    }
}
