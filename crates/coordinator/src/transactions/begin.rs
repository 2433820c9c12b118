//! InitProducerId: initializes or reinitializes a producer, and fences the previous holder of its transactional id.

use std::sync::Arc;

use chronik_base::ErrorCode;

use super::coordinator::{RequestOutcome, TransactionCoordinator};
use super::event::{InitRequest, ProducerIdAndEpoch, TransactionResponse};
use super::record::{TransactionState, TransactionValue};
use super::transaction::{Transaction, weight};
use super::{LAST_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID};
use crate::correlation::RequestId;
use crate::limits::{CoordinatorResource, RequestSource, UsageAccount};

impl TransactionCoordinator {
    pub(super) fn init(
        &mut self,
        request_id: RequestId,
        request: &InitRequest,
        source: &RequestSource,
    ) -> RequestOutcome {
        let reject = |error| RequestOutcome::Respond(TransactionResponse::Init(Err(error)));
        let id = &request.transactional_id;
        if id.is_empty() {
            return reject(ErrorCode::InvalidRequest);
        }
        if request.timeout_ms <= 0 || request.timeout_ms > self.config.max_timeout_ms {
            return reject(ErrorCode::InvalidTransactionTimeout);
        }
        if !self.transactions.contains_key(id) {
            let account = UsageAccount::new(&self.config.limits);
            if let Err(error) =
                self.admit(id, &account, source, &[(CoordinatorResource::TransactionalIds, weight(id))])
            {
                return reject(error);
            }
            let Some(producer_id) = self.spare_id.take() else { return RequestOutcome::NeedsProducerId };
            let value = TransactionValue::new(producer_id, request.timeout_ms, self.now.wall_ms);
            self.transactions.insert(id.clone(), Transaction::new(id, value, &account));
        }
        let Some(transaction) = self.transactions.get(id) else { return RequestOutcome::Wait };
        // A loaded id needs its owner now, because the partitions' leaders may add all of its partitions.
        transaction.account().set_owner(source);
        if transaction.is_busy() {
            return RequestOutcome::Wait;
        }
        let value = &transaction.value;
        if request.current.is_some_and(|current| !is_known(value, current)) {
            return reject(ErrorCode::ProducerFenced);
        }
        if value.state == TransactionState::Ongoing {
            // Only the producer with the current epoch may continue with the epoch that results from the abort.
            let last_epoch = match request.current {
                Some(current) if current.epoch != value.producer_epoch => {
                    return reject(ErrorCode::ProducerFenced);
                }
                Some(current) => current.epoch,
                None => NO_PRODUCER_EPOCH,
            };
            self.abort_and_fence(&id.clone(), last_epoch);
            return RequestOutcome::Wait;
        }
        let Some((next, last_epoch)) = next_epoch(transaction, request.current) else {
            return reject(ErrorCode::ProducerFenced);
        };
        let (producer_id, previous_producer_id) = match next {
            NextEpoch::Epoch(_) => (value.producer_id, value.previous_producer_id),
            NextEpoch::ProducerId => match self.spare_id.take() {
                Some(new) => (new, value.producer_id),
                None => return RequestOutcome::NeedsProducerId,
            },
        };
        let producer_epoch = match next {
            NextEpoch::Epoch(epoch) => epoch,
            NextEpoch::ProducerId => 0,
        };
        let value = TransactionValue {
            producer_id,
            previous_producer_id,
            producer_epoch,
            ..TransactionValue::new(producer_id, request.timeout_ms, self.now.wall_ms)
        };
        let producer = ProducerIdAndEpoch { id: producer_id, epoch: producer_epoch };
        self.change(id, value, last_epoch, Some((request_id, TransactionResponse::Init(Ok(producer)))))
    }

    /// Aborts the open transaction with an epoch that no producer holds. `last_epoch` is the epoch of the producer, if
    /// any, that may continue with the new one.
    pub(super) fn abort_and_fence(&mut self, id: &Arc<str>, last_epoch: i16) {
        let Some(transaction) = self.transactions.get(id) else { return };
        let value = TransactionValue {
            state: TransactionState::PrepareAbort,
            producer_epoch: transaction.value.producer_epoch.saturating_add(1),
            next_producer_id: NO_PRODUCER_ID,
            client_version: 2,
            updated_ms: self.now.wall_ms,
            ..transaction.value.clone()
        };
        self.change(id, value, last_epoch, None);
    }
}

/// The next epoch or id to assign to a producer.
enum NextEpoch {
    Epoch(i16),
    /// A new producer id with epoch 0, because the old id's epochs are exhausted.
    ProducerId,
}

/// Returns true if the producer holds the transactional id's producer id, or held the previous one and may have missed
/// the change. An entry without an epoch was just created, and accepts any producer.
fn is_known(value: &TransactionValue, current: ProducerIdAndEpoch) -> bool {
    value.producer_epoch == NO_PRODUCER_EPOCH
        || current.id == value.producer_id
        || (current.id == value.previous_producer_id && current.epoch >= LAST_EPOCH)
}

/// Returns the producer's next epoch, and the epoch that identifies a retry of this request. Returns `None` if the
/// producer is fenced.
fn next_epoch(transaction: &Transaction, current: Option<ProducerIdAndEpoch>) -> Option<(NextEpoch, i16)> {
    let (epoch, last) = (transaction.value.producer_epoch, transaction.last_epoch);
    let is_new = epoch == NO_PRODUCER_EPOCH;
    // This is a retry after a lost response. No other producer has initialized since, or the last epoch would be unset.
    let is_retry = current.is_some_and(|current| !is_new && current.epoch != epoch && current.epoch == last);
    if current.is_some_and(|current| !is_new && current.epoch != epoch) && !is_retry {
        return None;
    }
    let known_by = match current {
        Some(current) if !is_new => current.epoch,
        _ => NO_PRODUCER_EPOCH,
    };
    Some(match (is_retry, transaction.value.is_exhausted()) {
        (true, _) if epoch <= LAST_EPOCH => (NextEpoch::Epoch(epoch), last),
        (false, false) => (NextEpoch::Epoch(epoch + 1), known_by),
        _ => (NextEpoch::ProducerId, known_by),
    })
}
