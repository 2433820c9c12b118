//! Answers that only the coordinator in office may give.
//!
//! A coordinator that was replaced, and does not know it yet, lacks what its successor has decided. If it
//! answered on its own, a producer that did nothing wrong might have to give up, or one might hear that its
//! transaction is committed because the last one was. So these answers wait for a write, which only the
//! coordinator in office can make.

use std::sync::Arc;

use chronik_base::ErrorCode;

use super::coordinator::{TransactionChange, TransactionCoordinator};
use super::event::TransactionResponse;
use super::record::TransactionRecord;
use crate::event::RequestId;

impl TransactionCoordinator {
    /// Answers once it is known that this is still the coordinator.
    pub(super) fn confirm(&mut self, id: RequestId, response: TransactionResponse) {
        // No producer has an empty id, so the record changes nothing.
        let nothing = TransactionRecord { transactional_id: Arc::default(), value: None };
        self.persist(vec![nothing], true, TransactionChange::Confirmed(id, response));
    }
}

impl TransactionRecord {
    /// Whether it is written only to learn whether this is still the coordinator. Who has nobody that could
    /// replace it need not write it.
    pub fn changes_nothing(&self) -> bool {
        self.transactional_id.is_empty()
    }
}

impl TransactionResponse {
    /// Whether a producer acts on the answer, and can't get over a wrong one by asking again.
    pub(super) fn is_final(&self) -> bool {
        match self {
            TransactionResponse::AddPartitions(Ok(()))
            | TransactionResponse::Verify(Ok(_))
            | TransactionResponse::End(Ok(_)) => true,
            _ => matches!(
                self.error(),
                Some(
                    ErrorCode::InvalidProducerIdMapping
                        | ErrorCode::InvalidTxnState
                        | ErrorCode::ProducerFenced
                )
            ),
        }
    }
}
