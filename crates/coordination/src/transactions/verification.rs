//! Transaction verification (KIP-890): a partition's leader checks with the coordinator before it appends a
//! transaction's first batch. The producer's later batches wait too, to stay in order.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::{ErrorCode, TopicPartition};
use chronik_context::BorrowingFuture;
use chronik_context::node_calls::KafkaCall;
use chronik_context::text::{arc, text};
use chronik_coordinator::RequestSource;
use chronik_coordinator::transactions::{AddPartitionsRequest, TransactionRequest, TransactionResponse};
use chronik_log::{LogAppendInfo, PrincipalLookup, VerificationGuard};
use chronik_partitions::{BatchSender, PartitionAppendError};
use chronik_protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic,
    AddPartitionsToTxnTransaction,
};
use tokio::time::Instant;

use super::Transactions;
use super::pending::{AppendResultSlot, TransactionalAppend, TxnVerificationKey};

/// The AddPartitionsToTxn version used between nodes.
const VERSION: i16 = 5;
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The backoffs, in milliseconds, for retrying a coordinator that is moving to another node.
const MOVING_MS: [u64; 7] = [5, 10, 20, 40, 80, 160, 320];

impl TransactionalAppend {
    /// Appends the batch. An error is reported through `opened` and the waiter.
    fn append(self, transactions: &Transactions, guard: Option<VerificationGuard>) {
        let size = self.batch.len();
        let (partition, acks) = (&self.partition, self.acks);
        let is_appended = append_and_store(&self.opened, || {
            let sender =
                BatchSender { leader_epoch: None, guard, principal: Some(&|| self.principal.clone()) };
            partition.append(self.batch, acks, sender, self.waiter, self.time)
        });
        if is_appended {
            transactions.replicas.on_appended(partition, acks, size, self.count);
        }
    }

    fn refuse(self, guard: VerificationGuard, error: ErrorCode) {
        self.partition.cancel_verification(self.producer.id, self.producer.epoch, guard);
        // After these errors the batch is not retried, so later batches have nothing to wait for.
        let is_final = matches!(
            error,
            ErrorCode::InvalidProducerEpoch
                | ErrorCode::InvalidProducerIdMapping
                | ErrorCode::InvalidTxnState
                | ErrorCode::TransactionAbortable
        );
        if !is_final {
            self.partition.note_rejected(&self.batch, error, self.time.wall_ms);
        }
        self.waiter.settle_now(error);
    }
}

/// Appends and stores the result. Returns whether the batch was appended. It may be acknowledged before `append`
/// returns, so the lock makes the response wait for the result instead of finding none.
fn append_and_store(
    opened: &AppendResultSlot,
    append: impl FnOnce() -> Result<LogAppendInfo, PartitionAppendError>,
) -> bool {
    let mut opened = opened.lock();
    opened.insert(append()).is_ok()
}

impl Transactions {
    /// Appends a transactional batch, immediately or after verification.
    pub fn open(self: &Arc<Self>, mut pending: TransactionalAppend, principal: PrincipalLookup<'_>) {
        // Do not wait for an unreachable coordinator.
        if pending.time.is_isolated && pending.partition.is_stalled(pending.time.now_ms) {
            return pending.append(self, None);
        }
        let sequence = chronik_records::BatchHeader::parse(&pending.batch).map_or(-1, |h| h.base_sequence);
        let producer = pending.producer;
        let version = if pending.joins { 2 } else { 0 };
        let (id, partition, joins) =
            (pending.transactional_id.clone(), pending.partition.clone(), pending.joins);
        let verification = {
            let mut waiting = self.kind.verifications.waiting.lock();
            let guard = partition.begin_verification(producer.id, producer.epoch, sequence, version);
            let Some(guard) = guard else {
                drop(waiting);
                return pending.append(self, None);
            };
            pending.principal = principal();
            let verification = (guard, id.clone());
            if let Some(before) = waiting.get_mut(&verification) {
                return before.push(pending);
            }
            waiting.insert(verification.clone(), vec![pending]);
            verification
        };
        let transactions = self.clone();
        self.runtime.spawn(async move {
            let partition = TopicPartition::new(arc(&partition.topic), partition.index);
            let partitions = vec![partition];
            let request = AddPartitionsRequest { transactional_id: id, producer, partitions };
            loop {
                let covered =
                    transactions.kind.verifications.waiting.lock().get(&verification).map_or(0, Vec::len);
                let joined = transactions.join(request.clone(), joins).await;
                if transactions.finish_verification(&verification, covered, joined) {
                    break;
                }
            }
            transactions.replicas.storage().request_flush();
            transactions.replicas.storage().write();
        });
    }

    /// Appends or rejects the batches that wait for a verification. The first `covered` of them were queued when it
    /// started. Returns false if the others need another verification.
    fn finish_verification(
        &self,
        verification: &TxnVerificationKey,
        covered: usize,
        joined: Result<(), ErrorCode>,
    ) -> bool {
        // Batches that arrive meanwhile must come after these.
        let mut waiting = self.kind.verifications.waiting.lock();
        let mut appends = waiting.remove(verification).unwrap_or_default();
        // The verification may have been for a late batch of the previous transaction, and the partition may have
        // joined the next one since.
        let is_over = joined != Err(ErrorCode::TransactionAbortable) || appends.len() <= covered;
        if !is_over {
            waiting.insert(verification.clone(), appends.split_off(covered));
        }
        let (guard, _) = *verification;
        for pending in appends {
            match joined {
                Ok(()) => pending.append(self, Some(guard)),
                Err(error) => pending.refuse(guard, error),
            }
        }
        is_over
    }

    /// Adds partitions to a transaction or verifies that they were added, with a coordinator on any node. Errors are
    /// mapped to those of a Produce response.
    pub fn join<'a>(
        self: &'a Arc<Self>,
        request: AddPartitionsRequest,
        joins: bool,
    ) -> BorrowingFuture<'a, Result<(), ErrorCode>> {
        Box::pin(async move {
            let (began, mut pauses) = (Instant::now(), MOVING_MS.into_iter());
            let joined = loop {
                let joined = self.call_coordinator(&request, joins).await;
                // The producer would also retry after this error, but with a much longer backoff.
                let is_moving = matches!(
                    joined,
                    Err(ErrorCode::NotCoordinator
                        | ErrorCode::CoordinatorNotAvailable
                        | ErrorCode::CoordinatorLoadInProgress)
                ) && self.has_topic()
                    && !self.node.is_closing()
                    && !self.is_isolated()
                    && began.elapsed() < CALL_TIMEOUT;
                match pauses.next() {
                    Some(pause) if is_moving => tokio::time::sleep(Duration::from_millis(pause)).await,
                    _ => break joined,
                }
            };
            joined.map_err(|error| match error {
                // Producers retry after these errors, and treat others as fatal.
                ErrorCode::CoordinatorNotAvailable
                | ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::NotCoordinator
                // The coordinator's node does not know this local partition yet.
                | ErrorCode::UnknownTopicOrPartition => ErrorCode::NotEnoughReplicas,
                ErrorCode::ConcurrentTransactions if !joins => ErrorCode::NotEnoughReplicas,
                ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
                error => error,
            })
        })
    }

    /// Sends one request to the coordinator that the metadata names.
    async fn call_coordinator(
        self: &Arc<Self>,
        request: &AddPartitionsRequest,
        joins: bool,
    ) -> Result<(), ErrorCode> {
        match self.coordinator(&request.transactional_id) {
            None => Err(ErrorCode::CoordinatorNotAvailable),
            Some(node) if node == self.node.id => self.join_here(request.clone(), joins).await,
            Some(node) => {
                let call =
                    verification_request(request, joins).send(VERSION, &self.kind.peers, node, CALL_TIMEOUT);
                match call.await {
                    Ok(response) => error_of(&response),
                    Err(error) => {
                        tracing::debug!(node, %error, "call to transaction coordinator failed");
                        Err(ErrorCode::CoordinatorNotAvailable)
                    }
                }
            }
        }
    }

    async fn join_here(
        self: &Arc<Self>,
        request: AddPartitionsRequest,
        joins: bool,
    ) -> Result<(), ErrorCode> {
        let id = request.transactional_id.clone();
        let request = match joins {
            true => TransactionRequest::AddPartitions(request),
            false => TransactionRequest::Verify(request),
        };
        match self.submit_one(RequestSource::Node, id, request).await {
            Some(TransactionResponse::AddPartitions(result)) => result,
            Some(TransactionResponse::Verify(result)) => {
                let failed = result?.into_iter().map(|(_, error)| error).find(|error| !error.is_ok());
                failed.map_or(Ok(()), Err)
            }
            _ => Err(ErrorCode::CoordinatorNotAvailable),
        }
    }
}

fn verification_request(request: &AddPartitionsRequest, joins: bool) -> AddPartitionsToTxnRequest {
    let topics = request.partitions.iter().map(|partition| AddPartitionsToTxnTopic {
        name: text(&partition.topic),
        partitions: vec![partition.partition],
    });
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: text(&request.transactional_id),
        producer_id: request.producer.id,
        producer_epoch: request.producer.epoch,
        verify_only: !joins,
        topics: topics.collect(),
    };
    AddPartitionsToTxnRequest { transactions: vec![transaction], ..AddPartitionsToTxnRequest::default() }
}

/// Returns the first error of a response.
fn error_of(response: &AddPartitionsToTxnResponse) -> Result<(), ErrorCode> {
    let topics = response.results_by_transaction.iter().flat_map(|result| &result.topic_results);
    let codes = topics.flat_map(|topic| &topic.results_by_partition).map(|p| p.partition_error_code);
    match std::iter::once(response.error_code).chain(codes).find(|code| *code != 0) {
        Some(code) => Err(ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError)),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_early_response_waits_for_the_offset() {
        let opened = AppendResultSlot::default();
        let (acknowledge, acknowledged) = std::sync::mpsc::channel();
        let reply = std::thread::spawn({
            let opened = opened.clone();
            move || acknowledged.recv().ok().and_then(|()| opened.lock().take())
        });
        let is_appended = append_and_store(&opened, || {
            acknowledge.send(()).unwrap();
            // Give a response that fails to wait time to complete.
            std::thread::sleep(Duration::from_millis(50));
            Ok(LogAppendInfo {
                base_offset: 7,
                last_offset: 7,
                log_append_time: -1,
                log_start_offset: 0,
                duplicate: false,
            })
        });
        assert!(is_appended);
        let stored = reply.join().unwrap().unwrap().unwrap();
        assert_eq!(stored.base_offset, 7);
    }
}
