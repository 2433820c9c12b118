//! Gives cluster links the group coordinators, the audit log and the rules for new partitions.

use std::collections::BTreeSet;
use std::sync::Weak;

use chronik_access::{Operation, ResourceKind};
use chronik_base::BoxFuture;
use chronik_context::assignment::{automatic_uncordoned, check_room};
use chronik_links::{GroupSyncBatch, GroupSyncResults, LinkBroker};
use chronik_meta::{Assignments, Configs, Image};
use chronik_security::audit::AuditEntry;

use crate::administration::{ConfigTarget, NO_TIMEOUT, limit_new_resources};
use crate::parts::Parts;

/// The broker, as cluster links see it.
pub(crate) struct LinkAdapter(pub(crate) Weak<Parts>);

impl LinkBroker for LinkAdapter {
    fn audit(&self, operation: Operation, kind: ResourceKind, resource: &str, what: String) {
        if let Some(parts) = self.0.upgrade() {
            parts.audit.record(&parts.audit.by_node(), [AuditEntry::new(operation, kind, resource, 0, what)]);
        }
    }

    fn synced_groups(&self, topics: BTreeSet<String>) -> BoxFuture<Result<BTreeSet<String>, String>> {
        let groups = self.0.upgrade().map(|parts| parts.groups.clone());
        Box::pin(async move { groups.ok_or("the node is shutting down")?.synced_groups(topics).await })
    }

    fn local_groups(&self, topics: BTreeSet<String>) -> BoxFuture<Result<BTreeSet<String>, String>> {
        let groups = self.0.upgrade().map(|parts| parts.groups.clone());
        Box::pin(async move { groups.ok_or("the node is shutting down")?.local_groups(topics).await })
    }

    fn sync_offsets(&self, batch: GroupSyncBatch) -> BoxFuture<GroupSyncResults> {
        let groups = self.0.upgrade().map(|parts| parts.groups.clone());
        Box::pin(async move {
            match groups {
                Some(groups) => groups.sync_offsets(batch).await,
                None => GroupSyncResults::new(),
            }
        })
    }

    fn set_group_configs(&self, group: String, configs: Configs) -> BoxFuture<Result<(), String>> {
        let administration = self.0.upgrade().map(|parts| parts.administration.clone());
        Box::pin(async move {
            let administration = administration.ok_or("the node is shutting down")?;
            let image = administration.image();
            let changes = configs.into_iter().map(|(name, value)| (name, Some(value))).collect();
            let mut plans = [ConfigTarget::Group(&group).command(&administration, &image, changes)];
            limit_new_resources(&image, &mut plans);
            let planned = plans.into_iter().filter_map(Result::transpose).collect();
            let results = administration.commit_planned(planned, NO_TIMEOUT).await;
            results.into_iter().try_for_each(|result| result.map_err(|error| error.message))
        })
    }

    fn assign(
        &self,
        image: &Image,
        first: usize,
        count: usize,
        replicas: usize,
    ) -> Result<Assignments, String> {
        automatic_uncordoned(image, first, count, replicas).map_err(|error| error.message)
    }

    fn check_room(&self, image: &Image, promised: usize, more: usize, limit: usize) -> Result<(), String> {
        check_room(image, promised, more, limit).map_err(|error| error.message)
    }
}
