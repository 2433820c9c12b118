//! The partition leader's part in transactions: it verifies new transactions with the coordinator, and writes markers.

use chronik_base::{ErrorCode, NodeId};
use chronik_coordinator::transactions::{AddPartitionsRequest, ProducerIdAndEpoch, TransactionRequest};
use chronik_coordinator::{Event, GroupRequest, TransactionalWrite, TxnOffsetCommitRequest};
use chronik_log::{LoggedBatch, SequenceError, TransactionError, VerificationGuard};
use chronik_records::{BatchHeader, EndTransaction};
use chronik_replica::EpochLog;

use super::coordinator::{MarkerFor, partitions};
use super::{Call, IDS, TransactionContext};
use crate::event::{ClientAttempt, Process, Reply, Tp};
use crate::groups::GROUPS;
use crate::log::{Batch, Sequence, SimLog};
use crate::mutant::Mutant;
use crate::node::{ReplicaRole, Waiter};
use crate::world::World;

/// The timeout of a verification, in microseconds.
const VERIFICATION_TIMEOUT_US: u64 = 1_500_000;

/// What a client writes in a transaction.
#[derive(Debug)]
pub(crate) enum Write {
    Batch(Batch),
    /// Written through the group coordinator.
    Offsets(TxnOffsetCommitRequest),
}

impl Write {
    /// Returns the batch metadata that the log needs before the write.
    fn noted(&self) -> Option<LoggedBatch> {
        let Write::Offsets(request) = self else {
            let Write::Batch(batch) = self else { return None };
            return batch.noted();
        };
        let TransactionalWrite { producer_id: id, producer_epoch: epoch, .. } = request.transaction;
        let producer = ProducerIdAndEpoch { id, epoch };
        let transaction = Some(super::InTransaction { producer, of_epoch: None, sequence: -1, marker: None });
        Batch { count: 1, transaction, ..Batch::default() }.noted()
    }
}

/// Writes that wait, in order, until the coordinator has added their partition to the transaction.
#[derive(Debug)]
pub(crate) struct PendingVerification {
    number: u64,
    tp: Tp,
    /// The verification that the writes wait for.
    guard: VerificationGuard,
    until_us: u64,
    within: TransactionContext,
    writes: Vec<(ClientAttempt, Write)>,
}

impl World {
    /// Writes in a transaction, immediately or after verification.
    pub(crate) fn begin_write(
        &mut self,
        id: NodeId,
        requester: ClientAttempt,
        tp: Tp,
        write: Write,
        within: TransactionContext,
    ) {
        let now = self.now;
        let verifies = self.mutant != Some(Mutant::FencedAtCoordinatorOnly);
        let node = self.node_mut(id);
        let (Some(ReplicaRole::Leader(_)), Some(log), Some((header, _))) =
            (node.roles.get(&tp), node.logs.get_mut(&tp), write.noted())
        else {
            return self.respond(id, requester, Reply::Produced(Err(ErrorCode::NotLeaderOrFollower)));
        };
        let guard = log.transactions.begin_verification(&header, within.joins, now as i64 / 1000);
        let producer = ProducerIdAndEpoch { id: header.producer_id, epoch: header.producer_epoch };
        let Some(guard) = guard.filter(|_| verifies) else {
            return self.go_on_writing(id, requester, tp, write, guard);
        };
        if let Some(before) = node.verifications.iter_mut().find(|before| before.guard == guard) {
            return before.writes.push((requester, write));
        }
        node.calls += 1;
        let (number, until_us) = (node.calls, now + VERIFICATION_TIMEOUT_US);
        let writes = vec![(requester, write)];
        node.verifications.push(PendingVerification {
            number,
            tp,
            guard,
            until_us,
            within: within.clone(),
            writes,
        });
        let coordinator = node.partition(IDS).map_or(-1, |partition| partition.leader);
        let TransactionContext { id: transactional_id, joins } = within;
        let request = AddPartitionsRequest { transactional_id, producer, partitions: partitions(tp) };
        let request = match joins {
            true => TransactionRequest::AddPartitions(request),
            false => TransactionRequest::Verify(request),
        };
        self.call(id, coordinator, Call::Join(number, request));
    }

    fn go_on_writing(
        &mut self,
        id: NodeId,
        requester: ClientAttempt,
        tp: Tp,
        write: Write,
        guard: Option<VerificationGuard>,
    ) {
        let batch = match write {
            Write::Batch(batch) => batch,
            Write::Offsets(mut request) => {
                request.transaction.guard = guard.map(VerificationGuard::number);
                return self.on_group_request(id, requester, GroupRequest::TxnOffsetCommit(request));
            }
        };
        let arrived_us = self.now;
        let waiter = |base, end| Waiter::Produce { requester, arrived_us, all: true, base, end };
        if let Err(error) = self.append(id, tp, batch, true, guard, waiter) {
            self.respond(id, requester, Reply::Produced(Err(error)));
        }
    }

    /// Handles the coordinator's response.
    pub(crate) fn on_joined(&mut self, id: NodeId, number: u64, result: Result<(), ErrorCode>) {
        let node = self.node_mut(id);
        let Some(at) = node.verifications.iter().position(|verification| verification.number == number)
        else {
            return;
        };
        let verification = node.verifications.remove(at);
        for (place, (requester, write)) in verification.writes.into_iter().enumerate() {
            if let (Err(_), Some((header, _)), Some(log)) =
                (result, write.noted(), self.node_mut(id).logs.get_mut(&verification.tp))
            {
                log.transactions.cancel_verification(&header, verification.guard);
            }
            match result {
                // The partition may have been added between the verification request and this write.
                Err(ErrorCode::TransactionAbortable) if place > 0 => {
                    self.begin_write(id, requester, verification.tp, write, verification.within.clone());
                }
                Ok(()) => self.go_on_writing(id, requester, verification.tp, write, Some(verification.guard)),
                Err(error) => self.respond(id, requester, Reply::Produced(Err(error))),
            }
        }
    }

    /// Rejects the writes whose verification has timed out.
    pub(crate) fn tick_verifications(&mut self, id: NodeId) {
        let now = self.now;
        let late: Vec<u64> =
            self.node(id).verifications.iter().filter(|o| o.until_us <= now).map(|o| o.number).collect();
        for number in late {
            self.on_joined(id, number, Err(ErrorCode::CoordinatorNotAvailable));
        }
    }

    pub(crate) fn write_marker(&mut self, id: NodeId, from: Process, marker: MarkerFor) {
        let MarkerFor { tp, marker: what, epoch, .. } = marker;
        let end = EndTransaction { commit: what.commit, coordinator_epoch: epoch };
        let of_epoch = (!what.bumps_epoch).then_some(0);
        let transaction =
            super::InTransaction { producer: what.producer, of_epoch, sequence: -1, marker: Some(end) };
        self.batch_ids += 1;
        let transaction = Some(transaction);
        let batch = Batch { count: 1, id: self.batch_ids, transaction, ..Batch::default() };
        let waiter = |base, end| Waiter::Marker { from, marker, base, end };
        if let Err(error) = self.append(id, tp, batch, true, None, waiter) {
            self.call(id, from.node, Call::Marked(marker, Err(error)));
        }
    }

    /// Handles a marker that is committed or has failed.
    pub(crate) fn on_marker_settled(
        &mut self,
        id: NodeId,
        from: Process,
        marker: MarkerFor,
        result: Result<(), ErrorCode>,
    ) {
        self.trace.line(self.now, || format!("n{id} {} has {:?}: {result:?}", marker.tp, marker.marker));
        if result.is_ok() && marker.tp == GROUPS {
            let is_committed = marker.marker.commit || self.mutant == Some(Mutant::OffsetsOfAborted);
            let ProducerIdAndEpoch { id: producer_id, epoch } = marker.marker.producer;
            let next_epoch = epoch + i16::from(!marker.marker.bumps_epoch);
            self.notify_group_coordinator(
                id,
                Event::TransactionEnded { producer_id, next_epoch, is_committed },
            );
        }
        self.call(id, from.node, Call::Marked(marker, result));
    }
}

/// Validates a transactional batch or a marker against the product's producer state.
pub(crate) fn judge(
    log: &mut SimLog,
    batch: &Batch,
    guard: Option<VerificationGuard>,
    led: (i64, i64),
    high_watermark: i64,
    now_ms: u64,
    mutant: Option<Mutant>,
) -> Sequence {
    let Some((header, marker)) = batch.noted() else { return log.sequence(batch.producer) };
    let judged = match marker {
        Some(_) if mutant == Some(Mutant::NothingToEnd) && !log.has_open(batch) => {
            return Sequence::Duplicate(log.log_end());
        }
        Some(marker) => {
            let end = log.log_end();
            let has_own_epoch = batch.transaction.is_some_and(|marker| marker.of_epoch.is_none());
            let version = if has_own_epoch { 2 } else { 0 };
            if mutant == Some(Mutant::MarkerStopsNext) {
                let next = BatchHeader { producer_epoch: header.producer_epoch + 1, ..header };
                let _ = log.transactions.check_marker(&next, marker.coordinator_epoch, version);
            }
            log.transactions.check_marker(&header, marker.coordinator_epoch, version).map(|ends| {
                let twice = mutant == Some(Mutant::MarkerTwice);
                (!ends && !twice).then_some(end - 1)
            })
        }
        None => log.transactions.check(&header, guard, Some(led), high_watermark, now_ms as i64),
    };
    match judged {
        Ok(None) => Sequence::Fresh,
        Ok(Some(last)) => Sequence::Duplicate(last + 1),
        Err(TransactionError::Sequence(SequenceError::OfAbortedTransaction { .. }))
            if mutant == Some(Mutant::SequenceOfAborted) =>
        {
            Sequence::Duplicate(log.log_end())
        }
        Err(error) => Sequence::Refused(error.error_code()),
    }
}
