//! Timeouts of transactions and waiting requests, and the expiry of unused transactional ids.

use std::collections::VecDeque;
use std::sync::Arc;

use chronik_base::{Capacity, ErrorCode};

use super::coordinator::{TransactionChange, TransactionCoordinator};
use super::event::{TransactionAction, TransactionResponse};
use super::record::{TransactionRecord, TransactionState};

/// The maximum number of ids removed by one write.
const EXPIRY_BATCH_SIZE: Capacity = Capacity::new(1_000, 1);

impl TransactionCoordinator {
    pub(super) fn tick(&mut self) {
        let now = self.now.monotonic_ms;
        if (1..=now).contains(&self.paused_until) {
            self.pause_commits(0);
        }
        while let Some((at, _)) = self.due.first()
            && *at <= now
        {
            let Some((_, id)) = self.due.pop_first() else { break };
            self.reject_timed_out(&id);
            self.abort_timed_out(&id);
        }
        if self.next_expiry <= now {
            self.next_expiry = now.saturating_add(self.config.expiry_interval_ms.max(1));
            self.expire();
            let oldest = self.now.wall_ms.saturating_sub(self.config.producer_id_expiration_ms);
            self.transactions.values_mut().for_each(|transaction| transaction.used_partitions.expire(oldest));
        }
    }

    /// Rejects the waiting requests that have timed out.
    fn reject_timed_out(&mut self, id: &Arc<str>) {
        let now = self.now.monotonic_ms;
        let Some(transaction) = self.transactions.get_mut(id) else { return };
        let (late, waiting): (VecDeque<_>, _) =
            std::mem::take(&mut transaction.waiting).into_iter().partition(|waiting| waiting.until <= now);
        transaction.waiting = waiting;
        for waiting in late {
            let error = ErrorCode::ConcurrentTransactions;
            self.reply(waiting.id, TransactionResponse::refusal(&waiting.request, error));
        }
    }

    /// Aborts a transaction that has exceeded its timeout.
    fn abort_timed_out(&mut self, id: &Arc<str>) {
        let now = self.now.monotonic_ms;
        let Some(transaction) = self.transactions.get_mut(id) else { return };
        if transaction.deadline.is_none_or(|deadline| deadline > now) {
            return;
        }
        transaction.deadline = None;
        // Do not interfere with a decision in progress. If its write fails, the deadline is set again.
        if transaction.is_changing || transaction.value.state != TransactionState::Ongoing {
            return;
        }
        self.actions.push(TransactionAction::TimedOut {
            transactional_id: id.clone(),
            started_ms: transaction.value.started_ms,
            timeout_ms: transaction.value.timeout_ms,
        });
        // The producer may abort the already aborted transaction and continue (KIP-890).
        let epoch = transaction.value.producer_epoch;
        self.abort_and_fence(id, epoch);
    }

    /// Removes ids that had no transaction for `transactional.id.expiration.ms`.
    fn expire(&mut self) {
        let oldest = self.now.wall_ms.saturating_sub(self.config.expiration_ms);
        let expired: Vec<Arc<str>> = self
            .transactions
            .iter()
            .filter(|(_, t)| t.value.state.is_idle() && !t.is_busy() && t.value.updated_ms <= oldest)
            .map(|(id, _)| id.clone())
            .collect();
        for ids in expired.chunks(EXPIRY_BATCH_SIZE.get()) {
            for id in ids {
                if let Some(transaction) = self.transactions.get_mut(id) {
                    transaction.is_changing = true;
                }
            }
            let tombstone = |id: &Arc<str>| TransactionRecord { transactional_id: id.clone(), value: None };
            self.persist(ids.iter().map(tombstone).collect(), true, TransactionChange::Expired(ids.to_vec()));
        }
    }

    /// Handles the result of writing the tombstones of these ids.
    pub(super) fn expired(&mut self, ids: &[Arc<str>], is_ok: bool) {
        for id in ids {
            let Some(transaction) = self.transactions.get_mut(id) else { continue };
            transaction.is_changing = false;
            let waiting = std::mem::take(&mut transaction.waiting);
            if is_ok {
                self.transactions.remove(id);
            }
            waiting.into_iter().for_each(|waiting| self.process(waiting));
        }
    }
}

impl TransactionResponse {
    /// Converts the response into an error, because the write that it was waiting for failed.
    pub(super) fn failed(self, error: ErrorCode) -> Self {
        match self {
            TransactionResponse::Init(_) => TransactionResponse::Init(Err(error)),
            TransactionResponse::AddPartitions(_) => TransactionResponse::AddPartitions(Err(error)),
            TransactionResponse::Verify(_) => TransactionResponse::Verify(Err(error)),
            TransactionResponse::End(_) => TransactionResponse::End(Err(error)),
            other => other,
        }
    }
}
