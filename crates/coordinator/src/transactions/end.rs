//! EndTxn: the decision to commit or to abort.

use chronik_base::{ErrorCode, Timestamp};

use super::coordinator::{RequestOutcome, TransactionCoordinator};
use super::event::{EndRequest, Marker, ProducerIdAndEpoch, TransactionResponse};
use super::record::{TransactionState, TransactionValue};
use super::{LAST_EPOCH, NO_PRODUCER_ID};
use crate::correlation::RequestId;

/// The result of validating an EndTxn request.
#[derive(Debug, PartialEq, Eq)]
enum EndTxnVerdict {
    Reject(ErrorCode),
    /// The request is a retry of a completed EndTxn whose response was lost.
    Retry,
    /// The previous transaction or a write is still in progress.
    Wait,
    Decide,
}

impl TransactionCoordinator {
    pub(super) fn end(&mut self, request_id: RequestId, request: &EndRequest) -> RequestOutcome {
        let respond = |result| RequestOutcome::Respond(TransactionResponse::End(result));
        let id = &request.transactional_id;
        if id.is_empty() {
            return respond(Err(ErrorCode::InvalidRequest));
        }
        let Some(transaction) = self.transactions.get(id) else {
            return respond(Err(ErrorCode::InvalidProducerIdMapping));
        };
        let value = &transaction.value;
        match classify_end(value, request, transaction.is_changing) {
            EndTxnVerdict::Reject(error) => return respond(Err(error)),
            // A transaction in the last epoch timed out. The epoch that it was aborted with must not be given to a
            // client.
            EndTxnVerdict::Retry if value.producer_epoch > LAST_EPOCH => {
                let Some(new) = self.spare_id.take() else { return RequestOutcome::NeedsProducerId };
                let next = TransactionValue {
                    producer_id: new,
                    previous_producer_id: value.producer_id,
                    producer_epoch: 0,
                    updated_ms: self.now.wall_ms,
                    ..value.clone()
                };
                let response = TransactionResponse::End(Ok(next.producer()));
                return self.change(id, next, LAST_EPOCH, Some((request_id, response)));
            }
            EndTxnVerdict::Retry => return respond(Ok(value.producer())),
            EndTxnVerdict::Wait => return RequestOutcome::Wait,
            EndTxnVerdict::Decide if request.commit && self.now.monotonic_ms < self.paused_until => {
                return RequestOutcome::Wait;
            }
            EndTxnVerdict::Decide => {}
        }
        let mut next = TransactionValue {
            state: match request.commit {
                true => TransactionState::PrepareCommit,
                false => TransactionState::PrepareAbort,
            },
            next_producer_id: NO_PRODUCER_ID,
            client_version: if request.bumps_epoch { 2 } else { 0 },
            updated_ms: self.now.wall_ms,
            ..value.clone()
        };
        let mut last_epoch = transaction.last_epoch;
        if request.bumps_epoch {
            last_epoch = value.producer_epoch;
            next.producer_epoch = value.producer_epoch.saturating_add(1);
            if value.is_exhausted() {
                let Some(new) = self.spare_id.take() else { return RequestOutcome::NeedsProducerId };
                next.next_producer_id = new;
            }
        }
        let producer = next.completed(0).producer();
        self.change(id, next, last_epoch, Some((request_id, TransactionResponse::End(Ok(producer)))))
    }
}

/// Classifies an EndTxn request. When the epoch is bumped with each transaction, the producer's epoch shows whether the
/// request retries the last EndTxn or ends the next transaction (the table in KIP-890):
///
/// | state | abort retry | abort | commit retry | commit |
/// |---|---|---|---|---|
/// | Empty | fenced | executed | fenced | rejected |
/// | CompleteAbort | same response | executed | fenced | rejected |
/// | CompleteCommit | rejected | executed | same response | rejected |
fn classify_end(value: &TransactionValue, request: &EndRequest, is_changing: bool) -> EndTxnVerdict {
    let producer = request.producer;
    let is_current = producer == value.producer();
    // The epoch was bumped by the end of this producer's transaction. If the last transaction instead ended without a
    // bump, by a client that keeps its epoch, that client has fenced this one.
    let next_epoch = value.client_version >= 2 && producer.epoch.checked_add(1) == Some(value.producer_epoch);
    let ends_last = request.bumps_epoch && producer.id == value.producer_id && next_epoch;
    let is_retry = ends_last
        || (request.bumps_epoch
            && producer.id == value.previous_producer_id
            && producer.epoch == LAST_EPOCH
            && value.producer_epoch == 0);
    if producer.id != value.producer_id && !is_retry {
        return match producer == value.next_producer() {
            true => EndTxnVerdict::Wait,
            false => EndTxnVerdict::Reject(ErrorCode::InvalidProducerIdMapping),
        };
    }
    use TransactionState::*;
    let is_valid = match value.state {
        _ if !request.bumps_epoch => is_current,
        Ongoing | Empty => is_current,
        PrepareCommit | PrepareAbort => ends_last || is_current,
        CompleteCommit | CompleteAbort => is_retry || is_current,
    };
    if !is_valid {
        return EndTxnVerdict::Reject(ErrorCode::ProducerFenced);
    }
    // A producer that already has the next epoch is ending the next transaction. Kafka treats it as fenced until the
    // current one completes.
    if is_changing || (value.state.is_ending() && request.bumps_epoch && is_current) {
        return EndTxnVerdict::Wait;
    }
    let rejected = EndTxnVerdict::Reject(ErrorCode::InvalidTxnState);
    match (value.state, request.commit) {
        (Ongoing, _) => EndTxnVerdict::Decide,
        (PrepareCommit, true) | (PrepareAbort, false) => EndTxnVerdict::Wait,
        // The coordinator aborted the transaction, for example on its timeout, before the commit arrived.
        // Clients recover from PRODUCER_FENCED, but not from INVALID_TXN_STATE (KAFKA-20785).
        (PrepareAbort | CompleteAbort, true) if is_retry => EndTxnVerdict::Reject(ErrorCode::ProducerFenced),
        (PrepareCommit, false) | (PrepareAbort, true) => rejected,
        (CompleteCommit, true) | (CompleteAbort, false) if is_retry || !request.bumps_epoch => {
            EndTxnVerdict::Retry
        }
        // An abort without a transaction gives the producer a new epoch.
        (Empty | CompleteCommit | CompleteAbort, false) if request.bumps_epoch && !is_retry => {
            EndTxnVerdict::Decide
        }
        _ => rejected,
    }
}

impl TransactionValue {
    /// Returns the producer id and epoch as clients know them.
    pub fn producer(&self) -> ProducerIdAndEpoch {
        ProducerIdAndEpoch { id: self.producer_id, epoch: self.producer_epoch }
    }

    /// Returns the producer of the next transaction. While a transaction is ending, its client may already have
    /// received a new producer id.
    pub(super) fn next_producer(&self) -> ProducerIdAndEpoch {
        match self.next_producer_id {
            NO_PRODUCER_ID => self.producer(),
            id => ProducerIdAndEpoch { id, epoch: 0 },
        }
    }

    /// Returns the marker that ends the transaction in its partitions.
    pub(super) fn marker(&self) -> Marker {
        Marker {
            producer: self.producer(),
            commit: self.state == TransactionState::PrepareCommit,
            bumps_epoch: self.client_version >= 2,
        }
    }

    /// Returns the state after every partition has its marker.
    pub(super) fn completed(&self, now_ms: Timestamp) -> Self {
        let has_next = self.next_producer_id != NO_PRODUCER_ID;
        Self {
            producer_id: if has_next { self.next_producer_id } else { self.producer_id },
            previous_producer_id: if has_next { self.producer_id } else { self.previous_producer_id },
            next_producer_id: NO_PRODUCER_ID,
            producer_epoch: if has_next { 0 } else { self.producer_epoch },
            state: match self.state {
                TransactionState::PrepareCommit => TransactionState::CompleteCommit,
                _ => TransactionState::CompleteAbort,
            },
            partitions: Default::default(),
            updated_ms: now_ms,
            ..self.clone()
        }
    }
}
