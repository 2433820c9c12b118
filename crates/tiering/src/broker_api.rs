//! What tiered storage needs from the broker, which depends on this crate.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::{BoxFuture, TopicId};
use chronik_log::PartitionKey;
use chronik_meta::{Assignments, Image, Topic};

use crate::error::TieringError;

/// The broker's coordinators, and its rules for new partitions.
pub trait TieringBroker: Send + Sync {
    /// Returns the transaction coordinators that this node runs.
    fn transaction_coordinators(&self) -> Vec<Arc<dyn PausableCoordinator>>;

    /// Starts collecting what groups had in a topic of a recovery point.
    fn saved_groups(&self, topic: &Topic) -> Box<dyn SavedGroups>;

    /// Assigns `replicas` nodes to each of `count` partitions, from index `first` on.
    ///
    /// # Errors
    /// The cluster has too few nodes.
    fn assign(
        &self,
        image: &Image,
        first: usize,
        count: usize,
        replicas: usize,
    ) -> Result<Assignments, TieringError>;

    /// Checks that `more` partitions fit under `limit`, besides the existing and the `promised` ones.
    ///
    /// # Errors
    /// The limit and the remedy.
    fn check_room(
        &self,
        image: &Image,
        promised: usize,
        more: usize,
        limit: usize,
    ) -> Result<(), TieringError>;
}

/// The committed offsets and the queues of one topic at a recovery point.
pub trait SavedGroups: Send + Sync {
    /// Reads the next batches of a partition of the offsets topic, which have only committed records.
    ///
    /// # Errors
    /// They are corrupt.
    fn read(&mut self, batches: &[u8]) -> Result<(), String>;

    /// Returns the groups that had read the topic.
    fn names(&self) -> BTreeSet<String>;

    /// Gives them their state in the restored `topic`. Returns those that may not continue where they were, with the cause.
    fn restore(&self, topic: TopicId) -> BoxFuture<BTreeMap<String, String>>;
}

/// A transaction coordinator, whose commits a recovery point delays.
pub trait PausableCoordinator: Send + Sync {
    /// Delays new commits until `until_ms` on the monotonic clock. 0 ends the pause.
    fn pause_commits(&self, until_ms: u64);

    /// Returns whether all decided commits have their markers.
    fn has_finished_commits(&self) -> bool;

    /// Returns the coordinator's partition, and the epoch in which this node leads it.
    fn leadership(&self) -> (PartitionKey, i32);
}
