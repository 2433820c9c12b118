//! What a transaction coordinator does beyond its state machine: writing markers and allocating producer ids.

use std::sync::Arc;

use chronik_coordinator::transactions::{TransactionAction, TransactionEvent};

use super::{TransactionalIds, Transactions, for_clients, markers};
use crate::coordinators::{CoordinatorHooks, Shard};

impl CoordinatorHooks for TransactionalIds {
    fn carry_out(transactions: &Arc<Transactions>, shard: &Arc<Shard<Self>>, other: TransactionAction) {
        match other {
            TransactionAction::WriteMarkers { ending, marker, partitions } => {
                let ending = markers::TransactionCompletion { shard: shard.clone(), id: ending, marker };
                transactions.runtime.spawn(ending.write(Arc::downgrade(transactions), partitions));
            }
            TransactionAction::NeedProducerId => {
                let (transactions, shard) = (transactions.clone(), shard.clone());
                transactions.runtime.clone().spawn(async move {
                    let id = transactions.kind.producers.next_id().await;
                    shard.handle_event(&transactions, TransactionEvent::ProducerId(id.map_err(for_clients)));
                });
            }
            TransactionAction::TimedOut { transactional_id, started_ms, timeout_ms } => {
                transactions.kind.timed_out.inc();
                let age_ms = transactions.node.wall_ms().saturating_sub(started_ms);
                // Clients control the ids. Quote them to prevent log injection.
                tracing::info!(transactional_id = ?transactional_id, age_ms, timeout_ms, "aborting transaction that exceeded its timeout");
            }
            TransactionAction::LimitExceeded(exceeded) => {
                transactions.kind.groups.kind.limits.report(&exceeded, transactions.node.now_ms());
            }
            // The shard executes these: see `todo`.
            TransactionAction::Reply { .. } | TransactionAction::Persist { .. } => {}
        }
    }
}
