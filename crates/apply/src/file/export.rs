//! Writes a cluster's resources as a file.

use std::collections::{BTreeMap, BTreeSet};

use chronik_access::{Acl, EntityKind, Pattern, Permission, ResourceKind};
use chronik_config::readable_value;
use serde::Serialize;
use serde_saphyr::{Location, SerializeError, Spanned};

use super::access::applies;
use super::document::{
    ConfigEntries, DeclaredAcls, DeclaredCluster, DeclaredGroup, DeclaredQuotas, DeclaredReference,
    DeclaredSchema, DeclaredTopic, DeclaredUserGroup, SpecDocument,
};
use crate::change::{acl_text, entity_text};
use crate::configs::{ConfigLevel, ConfigValues, is_temporary};
use crate::resources::ClusterResources;
use crate::spec::{DEFAULT_ENTITY, GroupMembers, SpecSection, is_system_topic};

/// An exported file. It serializes as its contents.
#[derive(Serialize)]
#[serde(transparent)]
pub struct ExportedFile {
    document: SpecDocument,
    /// What the file does not reproduce. Callers must show these.
    #[serde(skip)]
    pub warnings: Vec<String>,
}

impl ExportedFile {
    /// Returns the file as YAML.
    ///
    /// # Errors
    /// A value has no YAML form.
    pub fn to_yaml(&self) -> Result<String, SerializeError> {
        serde_saphyr::to_string_with_options(
            &self.document,
            serde_saphyr::ser_options! { compact_list_indent: false },
        )
    }
}

/// Returns the file that declares these sections of `resources`.
pub fn export(resources: &ClusterResources, sections: &[SpecSection]) -> ExportedFile {
    let has = |section| sections.contains(&section);
    let mut warnings = resources.omissions.clone();
    let level = resources.compatibility.get(&None).filter(|level| *level != "BACKWARD");
    let cluster = DeclaredCluster {
        configs: has(SpecSection::Configs)
            .then(|| configs(ConfigLevel::Cluster, "the cluster", &resources.configs, &mut warnings)),
        schema_compatibility: level.cloned().map(unplaced),
    };
    let document = SpecDocument {
        cluster: (cluster.configs.is_some() || level.is_some()).then_some(cluster),
        topics: has(SpecSection::Topics).then(|| topics(resources, &mut warnings)),
        groups: has(SpecSection::Groups).then(|| groups(resources, &mut warnings)),
        users: None,
        acls: resources.acls.as_ref().filter(|_| has(SpecSection::Acls)).map(|all| acls(all, &mut warnings)),
        user_groups: resources.user_groups.as_ref().filter(|_| has(SpecSection::UserGroups)).map(user_groups),
        quotas: has(SpecSection::Quotas).then(|| quotas(resources, &mut warnings)),
        schemas: has(SpecSection::Schemas).then(|| schemas(resources, &mut warnings)),
    };
    ExportedFile { document, warnings }
}

fn unplaced<T>(value: T) -> Spanned<T> {
    Spanned::new(value, Location::UNKNOWN, Location::UNKNOWN)
}

fn configs(
    level: ConfigLevel,
    owner: &str,
    values: &ConfigValues,
    warnings: &mut Vec<String>,
) -> ConfigEntries {
    let mut entries = ConfigEntries::new();
    for (name, value) in values.iter().filter(|(name, _)| !is_temporary(name)) {
        match level.canonical(name, value) {
            Ok(value) => {
                drop(entries.insert(name.clone(), unplaced(readable_value(name, &value).unwrap_or(value))))
            }
            Err(problem) => warnings.push(format!("omitted a config of {owner}: {problem}")),
        }
    }
    entries
}

fn topics(resources: &ClusterResources, warnings: &mut Vec<String>) -> Vec<Spanned<DeclaredTopic>> {
    let topics = resources.topics.iter().filter(|(name, _)| !is_system_topic(name));
    let entries = topics.map(|(name, topic)| DeclaredTopic {
        name: name.clone(),
        partitions: Some(unplaced(topic.partitions)),
        replication_factor: Some(unplaced(topic.replication_factor)),
        configs: configs(ConfigLevel::Topic, &format!("topic {name}"), &topic.configs, warnings),
    });
    entries.map(unplaced).collect()
}

fn groups(resources: &ClusterResources, warnings: &mut Vec<String>) -> Vec<Spanned<DeclaredGroup>> {
    let entries = resources.groups.iter().map(|(name, values)| DeclaredGroup {
        name: name.clone(),
        configs: configs(ConfigLevel::Group, &format!("group {name}"), values, warnings),
    });
    entries.map(unplaced).collect()
}

/// Makes one entry of all resources on which a principal has the same operations.
fn acls(acls: &BTreeSet<Acl>, warnings: &mut Vec<String>) -> Vec<Spanned<DeclaredAcls>> {
    let mut by_resource: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for acl in acls {
        if acl.kind == ResourceKind::Cluster && matches!(acl.pattern, Pattern::Prefixed(_)) {
            warnings
                .push(format!("omitted the ACL {}: a file has no prefixes for the cluster", acl_text(acl)));
            continue;
        }
        let key = (&acl.principal, &acl.host, acl.kind, &acl.pattern, acl.mistake().is_some());
        by_resource.entry(key).or_default().push((acl.permission, acl.operation));
    }
    let mut entries = BTreeMap::new();
    for ((principal, host, kind, pattern, is_mistaken), operations) in &by_resource {
        let (literal, is_prefix) = (*is_mistaken, matches!(pattern, Pattern::Prefixed(_)));
        let prefixed = literal && is_prefix;
        let name = format!("{}{}", pattern.name(), if is_prefix && !literal { "*" } else { "" });
        let names = |permission| {
            operations.iter().filter(|one| one.0 == permission).map(|one| one.1.to_string()).collect()
        };
        // An operation that does not apply would be dropped from an entry with other resource types.
        let own_kind = operations.iter().any(|(_, operation)| !applies(*operation, *kind)).then_some(kind);
        let entry =
            entries.entry((principal, host, operations, literal, prefixed, own_kind)).or_insert_with(|| {
                DeclaredAcls {
                    principal: principal.to_string(),
                    host: (*host != "*").then(|| host.to_string()),
                    allow: names(Permission::Allow),
                    deny: names(Permission::Deny),
                    literal,
                    prefixed,
                    ..DeclaredAcls::default()
                }
            });
        match kind {
            ResourceKind::Topic => entry.topics.push(name),
            ResourceKind::Group => entry.groups.push(name),
            ResourceKind::TransactionalId => entry.transactional_ids.push(name),
            ResourceKind::DelegationToken => entry.delegation_tokens.push(name),
            ResourceKind::User => entry.users.push(name),
            ResourceKind::Cluster => entry.cluster = true,
        }
    }
    entries.into_values().map(unplaced).collect()
}

fn user_groups(groups: &GroupMembers) -> Vec<Spanned<DeclaredUserGroup>> {
    let entries = groups.iter().map(|(name, members)| DeclaredUserGroup {
        name: name.clone(),
        members: members.iter().map(ToString::to_string).collect(),
    });
    entries.map(unplaced).collect()
}

fn quotas(resources: &ClusterResources, warnings: &mut Vec<String>) -> Vec<Spanned<DeclaredQuotas>> {
    let mut entries = Vec::new();
    for (entity, quotas) in &resources.quotas {
        if entity.values().flatten().any(|name| name == DEFAULT_ENTITY) {
            warnings.push(format!(
                "omitted the quota {}: in a file, its name means the default",
                entity_text(entity)
            ));
            continue;
        }
        let name = |kind| entity.get(&kind).map(|name| name.as_deref().unwrap_or(DEFAULT_ENTITY).to_owned());
        let limits =
            quotas.iter().map(|(key, limit)| (key.to_string(), unplaced(f64::from(*limit).to_string())));
        entries.push(unplaced(DeclaredQuotas {
            user: name(EntityKind::User),
            client_id: name(EntityKind::ClientId),
            ip: name(EntityKind::Ip),
            limits: limits.collect(),
        }));
    }
    entries
}

fn schemas(resources: &ClusterResources, warnings: &mut Vec<String>) -> Vec<Spanned<DeclaredSchema>> {
    for (name, subject) in &resources.subjects {
        if subject.versions.len() < usize::try_from(subject.last_version).unwrap_or(0) {
            warnings.push(format!(
                "omitted the deleted versions of subject {name}: do not copy records that use them byte for byte, because \
                 another cluster can give their ids to other schemas"
            ));
        }
    }
    let mut levels = resources.compatibility.clone();
    let entries = resources.schemas_in_order().into_iter().map(|(subject, version, schema)| {
        let references = schema.references.iter().map(|one| DeclaredReference {
            name: one.name.clone(),
            subject: one.subject.clone(),
            version: one.version,
        });
        DeclaredSchema {
            subject: subject.to_owned(),
            id: resources.subjects.get(subject).and_then(|one| one.ids.get(&version)).copied(),
            version: Some(version),
            kind: Some(schema.kind.clone()),
            compatibility: levels.remove(&Some(subject.to_owned())).map(unplaced),
            references: references.collect(),
            file: None,
            schema: Some(schema.text.clone()),
        }
    });
    entries.map(unplaced).collect()
}
