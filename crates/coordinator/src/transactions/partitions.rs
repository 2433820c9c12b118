//! Adds partitions to a transaction, and verifies that they were added.

use std::collections::BTreeSet;

use chronik_base::ErrorCode;

use super::coordinator::{RequestOutcome, TransactionChange, TransactionCoordinator};
use super::event::{AddPartitionsRequest, TransactionAction, TransactionResponse};
use super::record::{TransactionState, TransactionValue};
use super::used_partitions::UsedPartition;
use crate::correlation::RequestId;
use crate::limits::{CoordinatorResource, RequestSource};

impl TransactionCoordinator {
    pub(super) fn add_partitions(
        &mut self,
        request_id: RequestId,
        request: &AddPartitionsRequest,
        source: &RequestSource,
    ) -> RequestOutcome {
        let respond = |result| RequestOutcome::Respond(TransactionResponse::AddPartitions(result));
        let value = match self.admit_partitions(request, source).and_then(|()| self.value_of(request)) {
            Ok(value) => value,
            Err(error) => return respond(Err(error)),
        };
        let id = &request.transactional_id;
        let is_busy = self.transactions.get(id).is_some_and(|transaction| transaction.is_busy());
        if is_busy {
            // Coalesce concurrently added partitions into one write.
            return if self.join_unsent(request_id, request) {
                RequestOutcome::Writing
            } else {
                RequestOutcome::Wait
            };
        }
        let is_ongoing = value.state == TransactionState::Ongoing;
        if request.partitions.is_empty()
            || (is_ongoing && request.partitions.iter().all(|partition| value.partitions.contains(partition)))
        {
            return respond(Ok(()));
        }
        let mut next = TransactionValue {
            state: TransactionState::Ongoing,
            started_ms: if is_ongoing { value.started_ms } else { self.now.wall_ms },
            updated_ms: self.now.wall_ms,
            ..value.clone()
        };
        next.partitions.extend(request.partitions.iter().cloned());
        let last_epoch = self.transactions.get(id).map_or(super::NO_PRODUCER_EPOCH, |t| t.last_epoch);
        self.change(id, next, last_epoch, Some((request_id, TransactionResponse::AddPartitions(Ok(())))))
    }

    /// Checks that the partitions that are new to the transaction fit the limits.
    fn admit_partitions(
        &mut self,
        request: &AddPartitionsRequest,
        source: &RequestSource,
    ) -> Result<(), ErrorCode> {
        let value = self.value_of(request)?;
        if value.state.is_ending() {
            // The request waits, and is checked again once the ending transaction has released its partitions.
            return Ok(());
        }
        let new = request.partitions.iter().filter(|partition| !value.partitions.contains(partition));
        let new: BTreeSet<_> =
            new.map(|partition| UsedPartition::new(request.producer.id, partition)).collect();
        let id = &request.transactional_id;
        let Some(known) = self.transactions.get(id) else { return Ok(()) };
        let unused = new.iter().filter(|partition| !known.used_partitions.contains(**partition)).count();
        let growth = [
            (CoordinatorResource::TransactionPartitions, new.len()),
            (CoordinatorResource::TransactionProducerIds, unused),
        ];
        let account = known.account().clone();
        self.admit(id, &account, source, &growth)?;
        if let Some(known) = self.transactions.get_mut(id) {
            known.used_partitions.add(new, self.now.wall_ms);
        }
        Ok(())
    }

    /// Merges the partitions into a write of the same producer that has not been returned to the caller yet. Returns
    /// false if there is no such write.
    fn join_unsent(&mut self, request_id: RequestId, request: &AddPartitionsRequest) -> bool {
        for action in self.actions.iter_mut().rev() {
            let TransactionAction::Persist { token, records, .. } = action else { continue };
            let (Some(TransactionChange::Next { id, value, replies, .. }), [record]) =
                (self.writes.get_mut(token), &mut records[..])
            else {
                continue;
            };
            if *id != request.transactional_id {
                continue;
            }
            if value.state != TransactionState::Ongoing {
                return false;
            }
            value.partitions.extend(request.partitions.iter().cloned());
            record.value = Some(value.clone());
            replies.push((request_id, TransactionResponse::AddPartitions(Ok(()))));
            return true;
        }
        false
    }

    /// Verifies that partitions are in the transaction, for a partition leader that is about to open the transaction in
    /// its log (KIP-890).
    pub(super) fn verify(&self, request: &AddPartitionsRequest) -> TransactionResponse {
        TransactionResponse::Verify(self.value_of(request).and_then(|value| {
            if value.state.is_ending() {
                return Err(ErrorCode::ConcurrentTransactions);
            }
            let is_changing = self.transactions.get(&request.transactional_id).is_some_and(|t| t.is_changing);
            let joined = |partition| match value.partitions.contains(partition) {
                true => ErrorCode::None,
                // The in-flight write may be adding this partition.
                false if is_changing => ErrorCode::ConcurrentTransactions,
                false => ErrorCode::TransactionAbortable,
            };
            Ok(request.partitions.iter().map(|partition| (partition.clone(), joined(partition))).collect())
        }))
    }

    /// Returns the state of the request's transactional id, if the producer holds its current epoch.
    fn value_of(&self, request: &AddPartitionsRequest) -> Result<&TransactionValue, ErrorCode> {
        if request.transactional_id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        let transaction = self.transactions.get(&request.transactional_id);
        let value = transaction.map(|transaction| &transaction.value);
        let value = value.ok_or(ErrorCode::InvalidProducerIdMapping)?;
        let (known, producer) = (value.next_producer(), request.producer);
        if producer == known {
            Ok(value)
        } else if producer.id == known.id {
            Err(ErrorCode::ProducerFenced)
        } else {
            Err(ErrorCode::InvalidProducerIdMapping)
        }
    }
}
