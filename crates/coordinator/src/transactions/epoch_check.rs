//! The coordinator epoch check, for responses that only the active coordinator may send.
//!
//! A coordinator that has been replaced without knowing it lacks its successor's decisions. If it responded from
//! memory, a well-behaved producer might get a fatal error, or a producer might see its transaction reported as
//! committed because the previous one was. So these responses wait for a write, which only the active coordinator can
//! complete.

use std::sync::Arc;

use chronik_base::ErrorCode;

use super::coordinator::{TransactionChange, TransactionCoordinator};
use super::event::TransactionResponse;
use super::record::TransactionRecord;
use crate::correlation::RequestId;

impl TransactionCoordinator {
    /// Sends the response once a write has confirmed that this is still the active coordinator.
    pub(super) fn confirm(&mut self, id: RequestId, response: TransactionResponse) {
        // No producer has an empty id, so the record changes nothing.
        let nothing = TransactionRecord { transactional_id: Arc::default(), value: None };
        self.persist(vec![nothing], true, TransactionChange::Confirmed(id, response));
    }
}

impl TransactionRecord {
    /// Returns true if the record is written only to confirm that this is still the active coordinator. A coordinator
    /// that no other node could replace may skip the write.
    pub fn changes_nothing(&self) -> bool {
        self.transactional_id.is_empty()
    }
}

impl TransactionResponse {
    /// Returns true if a producer acts on the response and cannot recover from a wrong one by retrying.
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
