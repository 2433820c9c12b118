//! Gives tiered storage the transaction coordinators and the rules for new partitions.

use std::sync::Arc;

use chronik_context::assignment::{automatic, check_room};
use chronik_coordination::coordinators::Shard;
use chronik_coordination::transactions::{TransactionalIds, Transactions};
use chronik_coordinator::transactions::{TransactionCoordinator, TransactionEvent};
use chronik_log::PartitionKey;
use chronik_meta::{Assignments, Image};
use chronik_tiering::{PausableCoordinator, TieringBroker, TieringError};

/// The broker, as tiered storage sees it.
pub(crate) struct TieringAdapter(pub(crate) Arc<Transactions>);

impl TieringBroker for TieringAdapter {
    fn transaction_coordinators(&self) -> Vec<Arc<dyn PausableCoordinator>> {
        let shards = self.0.shards().into_iter();
        shards.map(|shard| Arc::new(PausableShard { transactions: self.0.clone(), shard }) as _).collect()
    }

    fn assign(
        &self,
        image: &Image,
        first: usize,
        count: usize,
        replicas: usize,
    ) -> Result<Assignments, TieringError> {
        automatic(image, first, count, replicas).map_err(|error| TieringError::Conflict(error.message))
    }

    fn check_room(
        &self,
        image: &Image,
        promised: usize,
        more: usize,
        limit: usize,
    ) -> Result<(), TieringError> {
        check_room(image, promised, more, limit).map_err(|error| TieringError::Conflict(error.message))
    }
}

struct PausableShard {
    transactions: Arc<Transactions>,
    shard: Arc<Shard<TransactionalIds>>,
}

impl PausableCoordinator for PausableShard {
    fn pause_commits(&self, until_ms: u64) {
        self.shard.handle_event(&self.transactions, TransactionEvent::PauseCommits(until_ms));
    }

    fn has_finished_commits(&self) -> bool {
        self.shard.inspect(TransactionCoordinator::has_finished_commits)
    }

    fn leadership(&self) -> (PartitionKey, i32) {
        (self.shard.partition.key(), self.shard.epoch)
    }
}
