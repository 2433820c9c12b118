//! What links need from the crates that depend on this one.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::BoxFuture;
use chronik_meta::{Assignments, Configs, Image, Link};
use chronik_status::LinkSyncStatus;

use crate::offset_calls::{GroupSyncBatch, GroupSyncResults};
use crate::source::Source;

/// The broker's other components.
pub trait LinkBroker: Send + Sync {
    /// Audits a change that a link has made.
    fn audit(&self, operation: Operation, kind: ResourceKind, resource: &str, what: String);

    /// Returns the groups that have synced or deleted offsets of these topics. It fails if a node does not respond.
    fn synced_groups(&self, topics: BTreeSet<String>) -> BoxFuture<Result<BTreeSet<String>, String>>;

    /// Returns the groups that have offsets of these topics, and have been used in this cluster. It fails if a node does
    /// not respond.
    fn local_groups(&self, topics: BTreeSet<String>) -> BoxFuture<Result<BTreeSet<String>, String>>;

    /// Passes the source's offsets to the groups' coordinators, which accept them only from the metadata leader.
    fn sync_offsets(&self, batch: GroupSyncBatch) -> BoxFuture<GroupSyncResults>;

    /// Sets overrides of a group, with the checks of IncrementalAlterConfigs.
    fn set_group_configs(&self, group: String, configs: Configs) -> BoxFuture<Result<(), String>>;

    /// Assigns `count` partitions from index `first`, with `replicas` replicas each.
    ///
    /// # Errors
    /// There are too few brokers.
    fn assign(
        &self,
        image: &Image,
        first: usize,
        count: usize,
        replicas: usize,
    ) -> Result<Assignments, String>;

    /// Checks that `more` partitions fit beside the existing and the `promised` ones.
    ///
    /// # Errors
    /// They would exceed `limit`, which is `max.partitions.per.node`.
    fn check_room(&self, image: &Image, promised: usize, more: usize, limit: usize) -> Result<(), String>;
}

/// How much a [`SchemaSync`] copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SchemaSyncMode {
    /// Nothing: the versions are only compared.
    DryRun,
    /// All versions, and the next part of the configs.
    Incremental,
    /// All versions and all configs.
    Full,
}

/// Copies a source's schemas into this cluster's registry.
pub trait SchemaSync: Send + Sync {
    /// Copies the missing schemas with their ids or, in a dry run, reports what that would do. The future may be dropped
    /// at any point.
    fn sync(&self, link: Arc<Link>, source: Source, mode: SchemaSyncMode) -> BoxFuture<LinkSyncStatus>;
}
