//! The inputs and the result of planning.

use std::collections::BTreeMap;

use super::lockout::Operator;
use crate::change::{ResourceChange, ValueEdit};
use crate::resources::ClusterResources;
use crate::spec::{ClusterSpec, SpecSection};

/// How a file is applied.
#[derive(Clone, Debug)]
pub struct ApplyOptions {
    /// The sections in which undeclared resources are deleted.
    pub prune: Vec<SpecSection>,
    /// The identity that applies the file.
    pub operator: Operator,
}

/// The differences between a file and a cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ApplyPlan {
    /// The changes, in the order in which they are safe.
    pub changes: Vec<PlannedChange>,
    /// How the changes can lock the operator out.
    pub lockout: Option<String>,
    /// Why the file cannot be applied.
    pub problems: Vec<String>,
    /// What may not be as the author meant it. Callers must show these.
    pub warnings: Vec<String>,
    /// The differences that an [`Operator::Node`] leaves, because they lose records or conflict with the cluster.
    pub skipped: Vec<String>,
    /// The resources that are not declared, and not pruned.
    pub kept: BTreeMap<SpecSection, Vec<String>>,
}

/// A change and its risks.
#[derive(Clone, Debug, PartialEq)]
pub struct PlannedChange {
    /// The change.
    pub change: ResourceChange,
    /// The ways in which it can lose records.
    pub data_loss: Vec<String>,
    /// What the brokers validate in its place, because it depends on an earlier change.
    pub(crate) validated_as: Option<ResourceChange>,
}

pub(super) struct ApplyPlanner<'a> {
    pub(super) spec: &'a ClusterSpec,
    pub(super) resources: &'a ClusterResources,
    pub(super) options: &'a ApplyOptions,
    pub(super) plan: ApplyPlan,
}

impl ApplyPlanner<'_> {
    pub(super) fn add(&mut self, change: ResourceChange) {
        self.add_with_loss(change, Vec::new());
    }

    /// Adds a change, and returns false if it is skipped instead.
    pub(super) fn add_with_loss(&mut self, change: ResourceChange, data_loss: Vec<String>) -> bool {
        if self.options.operator == Operator::Node && !data_loss.is_empty() {
            let (what, why) = (change.summary(), data_loss.join("; "));
            self.plan
                .skipped
                .push(format!("{what} can lose records ({why}): run `chronik apply --allow-data-loss`"));
            return false;
        }
        self.plan.changes.push(PlannedChange { change, data_loss, validated_as: None });
        true
    }

    /// Reports a difference that the cluster's state rules out. That state must not keep a node from restarting.
    pub(super) fn conflict(&mut self, reason: String) {
        match self.options.operator {
            Operator::Node => self.plan.skipped.push(reason),
            _ => self.plan.problems.push(reason),
        }
    }

    pub(super) fn prunes(&self, section: SpecSection) -> bool {
        self.options.prune.contains(&section)
    }

    /// Returns whether an undeclared resource is deleted, and otherwise reports it as kept.
    pub(super) fn prune_or_keep(&mut self, section: SpecSection, name: String) -> bool {
        if !self.prunes(section) {
            self.plan.kept.entry(section).or_default().push(name);
        }
        self.prunes(section)
    }
}

/// Returns the edits from `old` to `new`. `removes` decides about each value that only `old` has.
pub(super) fn edits<K: Clone + Ord, V: Clone + PartialEq>(
    old: &BTreeMap<K, V>,
    new: &BTreeMap<K, V>,
    mut removes: impl FnMut(&K) -> bool,
) -> Vec<ValueEdit<K, V>> {
    let set = new.keys().filter(|name| old.get(name) != new.get(name));
    let removed = old.keys().filter(|name| !new.contains_key(name) && removes(name));
    let edit =
        |name: &K| ValueEdit { name: name.clone(), old: old.get(name).cloned(), new: new.get(name).cloned() };
    set.chain(removed).map(edit).collect()
}
