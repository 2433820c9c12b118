//! Gives tiered storage the coordinators and the rules for new partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::{BoxFuture, TopicId};
use chronik_context::assignment::{automatic, check_room};
use chronik_coordination::coordinators::Shard;
use chronik_coordination::groups::Groups;
use chronik_coordination::transactions::{TransactionalIds, Transactions};
use chronik_coordinator::TopicGroups;
use chronik_coordinator::transactions::{TransactionCoordinator, TransactionEvent};
use chronik_log::PartitionKey;
use chronik_meta::{Assignments, Image, Topic};
use chronik_tiering::{PausableCoordinator, SavedGroups, TieringBroker, TieringError};

/// The broker, as tiered storage sees it.
pub(crate) struct TieringAdapter {
    pub(crate) transactions: Arc<Transactions>,
    pub(crate) groups: Arc<Groups>,
}

impl TieringBroker for TieringAdapter {
    fn transaction_coordinators(&self) -> Vec<Arc<dyn PausableCoordinator>> {
        let shards = self.transactions.shards().into_iter();
        shards
            .map(|shard| Arc::new(PausableShard { transactions: self.transactions.clone(), shard }) as _)
            .collect()
    }

    fn saved_groups(&self, topic: &Topic) -> Box<dyn SavedGroups> {
        Box::new(TopicReplay {
            groups: self.groups.clone(),
            saved: TopicGroups::new(topic.name.clone(), topic.id),
        })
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

struct TopicReplay {
    groups: Arc<Groups>,
    saved: TopicGroups,
}

impl SavedGroups for TopicReplay {
    fn read(&mut self, batches: &[u8]) -> Result<(), String> {
        self.groups.read_saved(&mut self.saved, batches).map_err(|error| error.to_string())
    }

    fn names(&self) -> BTreeSet<String> {
        let consumers = self.saved.offsets().map(|(group, ..)| group.to_string());
        consumers.chain(self.saved.queues().map(|(group, ..)| group.to_string())).collect()
    }

    fn restore(&self, topic: TopicId) -> BoxFuture<BTreeMap<String, String>> {
        self.groups.clone().restore_saved(&self.saved, topic)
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
