//! What a cluster has.

use std::collections::{BTreeMap, BTreeSet};

use chronik_access::{Acl, QuotaEntity, Quotas, ScramMechanism};
use chronik_client::SchemaDefinition;

use crate::configs::ConfigValues;
use crate::spec::{GroupMembers, qualified};

/// The resources of a cluster, as far as they were read.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterResources {
    /// The cluster-wide dynamic configs.
    pub(crate) configs: ConfigValues,
    /// Empty if the principal may not describe the cluster's configs.
    pub(crate) brokers: Vec<BrokerLayers>,
    pub(crate) topics: BTreeMap<String, ExistingTopic>,
    /// The overrides of the groups that have any.
    pub(crate) groups: BTreeMap<String, ConfigValues>,
    pub(crate) users: BTreeMap<String, ExistingUser>,
    /// Why the declared passwords could not be compared.
    pub(crate) password_check_error: Option<String>,
    /// `None` if the cluster has no authorizer.
    pub(crate) acls: Option<BTreeSet<Acl>>,
    /// `None` if they were not read, or if the cluster is not one that has them.
    pub(crate) user_groups: Option<GroupMembers>,
    pub(crate) quotas: BTreeMap<QuotaEntity, Quotas>,
    pub(crate) subjects: BTreeMap<String, ExistingSubject>,
    /// The compatibility levels that are set for subjects, and (`None`) for the registry.
    pub(crate) compatibility: BTreeMap<Option<String>, String>,
    /// A subject and its schema for each declared id that is in use, by context and id.
    pub(crate) schema_ids: SchemaIds,
    /// The highest id that a schema has ever had, for the contexts in which a declared id is not in use.
    pub(crate) max_schema_ids: BTreeMap<String, Option<i32>>,
    /// Whether the registry may be another product, which cannot skip the compatibility check of one version.
    pub(crate) is_registry_external: bool,
    /// What an export could not read.
    pub(crate) omissions: Vec<String>,
}

pub(crate) type SchemaIds = BTreeMap<(String, i32), (String, SchemaDefinition)>;

/// The configs of one broker, other than the cluster-wide ones.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct BrokerLayers {
    /// Dynamic values for this broker, which override the cluster's.
    pub(crate) dynamic: ConfigValues,
    /// Static values and defaults, which the cluster's override.
    pub(crate) fixed: ConfigValues,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ExistingTopic {
    pub(crate) partitions: i32,
    pub(crate) replication_factor: i16,
    /// The overrides.
    pub(crate) configs: ConfigValues,
    /// The values of the other configs. Only read if the brokers' configs cannot be.
    pub(crate) inherited: ConfigValues,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ExistingUser {
    pub(crate) mechanisms: Vec<ScramMechanism>,
    /// Whether the user is known to lack the declared password, for some mechanism.
    pub(crate) has_other_password: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ExistingSubject {
    /// The versions that are not deleted.
    pub(crate) versions: BTreeMap<i32, SchemaDefinition>,
    /// Their ids, by version.
    pub(crate) ids: BTreeMap<i32, i32>,
    /// The highest version, including soft-deleted ones.
    pub(crate) last_version: i32,
    /// The level that applies to a subject in a named context.
    pub(crate) context_compatibility: Option<String>,
    /// The mode, unless it is `READWRITE`.
    pub(crate) restricted_mode: Option<String>,
}

impl ClusterResources {
    /// Returns the values that the brokers have for a static setting.
    pub(crate) fn broker_values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.brokers.iter().filter_map(move |broker| broker.fixed.get(name).map(String::as_str))
    }

    /// Returns the number of versions that were registered, including soft-deleted ones.
    pub fn schema_count(&self) -> usize {
        self.subjects.values().map(|subject| usize::try_from(subject.last_version).unwrap_or(0)).sum()
    }

    /// Returns all subjects and versions, each after the earlier versions of its subject and the schemas that it references.
    pub(crate) fn schemas_in_order(&self) -> Vec<(&str, i32, &SchemaDefinition)> {
        let latest = self.subjects.iter().filter_map(|(name, subject)| {
            subject.versions.keys().next_back().map(|version| (name.as_str(), *version))
        });
        let definition = |(name, version): (&str, i32)| self.subjects.get(name)?.versions.get(&version);
        let ordered = dependencies_first(latest.collect(), |(name, version)| {
            let previous = self.subjects.get(name).and_then(|one| one.versions.range(..version).next_back());
            let references = definition((name, version)).into_iter().flat_map(|schema| &schema.references);
            let references = references.filter_map(|one| {
                let (target, _) = self.subjects.get_key_value(&qualified(name, &one.subject))?;
                Some((target.as_str(), one.version?))
            });
            previous.map(|(version, _)| (name, *version)).into_iter().chain(references).collect()
        });
        ordered.into_iter().filter_map(|key| Some((key.0, key.1, definition(key)?))).collect()
    }
}

impl ExistingSubject {
    /// Returns the subjects that the versions of this subject, `name`, reference.
    pub(crate) fn referenced_subjects(&self, name: &str) -> Vec<String> {
        let references = self.versions.values().flat_map(|schema| &schema.references);
        references.map(|reference| qualified(name, &reference.subject)).collect()
    }
}

/// Returns `roots` and all that they depend on, each once and after its dependencies.
pub(crate) fn dependencies_first<T: Clone + Ord>(
    roots: Vec<T>,
    dependencies: impl Fn(T) -> Vec<T>,
) -> Vec<T> {
    let unvisited = |items: Vec<T>| items.into_iter().rev().map(|item| (item, false));
    let (mut ordered, mut seen) = (Vec::new(), BTreeSet::new());
    let mut stack: Vec<(T, bool)> = unvisited(roots).collect();
    while let Some((item, is_visited)) = stack.pop() {
        if is_visited {
            ordered.push(item);
        } else if seen.insert(item.clone()) {
            stack.push((item.clone(), true));
            stack.extend(unvisited(dependencies(item)));
        }
    }
    ordered
}
