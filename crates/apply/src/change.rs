//! The changes of a plan, and how they are shown.

use std::collections::BTreeMap;
use std::fmt;

use chronik_access::{Acl, Limit, Pattern, Permission, Principal, QuotaEntity, QuotaKey, ScramMechanism};
use chronik_client::{SchemaDefinition, SchemaImport, Secret};
use chronik_config::readable_value;
use serde::Serialize;

use crate::spec::{DEFAULT_ENTITY, TopicSpec};

/// One change, which the cluster makes completely or not at all. A user's takes a request for each mechanism.
#[derive(Clone, Debug, PartialEq)]
pub enum ResourceChange {
    /// Creates the named topic.
    CreateTopic(String, TopicSpec),
    /// Raises a topic's partition count from the first number to the second.
    AddPartitions(String, i32, i32),
    /// Changes the configs of a topic, or (`None`) of the cluster.
    AlterConfigs(Option<String>, Vec<ValueEdit>),
    /// Changes the configs of a group.
    AlterGroup(String, Vec<ValueEdit>),
    /// Deletes a topic.
    DeleteTopic(String),
    /// Creates a user with this password.
    CreateUser(String, Secret),
    /// Changes a user's password.
    SetPassword(String, Secret),
    /// Deletes a user, who has credentials for these mechanisms.
    DeleteUser(String, Vec<ScramMechanism>),
    /// Creates an ACL.
    CreateAcl(Acl),
    /// Deletes an ACL.
    DeleteAcl(Acl),
    /// Adds users to a local group.
    AddMembers(String, Vec<Principal>),
    /// Removes users from a local group.
    RemoveMembers(String, Vec<Principal>),
    /// Changes the quotas of an entity.
    AlterQuotas(QuotaEntity, Vec<ValueEdit<QuotaKey, Limit>>),
    /// Changes the compatibility level of a subject, or (`None`) of the registry, from the old to the new one.
    SetCompatibility(Option<String>, Option<String>, String),
    /// Removes this compatibility level from a subject, which then inherits one.
    UnsetCompatibility(String, String),
    /// Registers a schema under a subject, where it will get this version.
    RegisterSchema(String, i32, SchemaDefinition, SchemaImport),
    /// Soft-deletes a subject.
    DeleteSubject(String),
}

/// A value that is set, changed or removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ValueEdit<K = String, V = String> {
    /// The name of the value.
    pub name: K,
    /// The current value, if it is set.
    pub old: Option<V>,
    /// The new value; `None` removes it.
    pub new: Option<V>,
}

/// A change in the form for people and for JSON. It is displayed without its values.
#[derive(Clone, Debug, Serialize)]
pub struct ChangeSummary {
    /// `create`, `update` or `delete`.
    pub action: &'static str,
    /// `topic`, `cluster`, `group`, `user`, `acl`, `user_group`, `quota` or `schema`.
    pub kind: &'static str,
    /// The resource; empty for the cluster.
    pub name: String,
    /// The values that change.
    pub values: Vec<ValueEdit>,
}

impl ResourceChange {
    /// Describes the change.
    pub fn summary(&self) -> ChangeSummary {
        let (action, kind, name, values) = match self {
            Self::CreateTopic(name, topic) => ("create", "topic", name.clone(), topic_values(topic)),
            Self::AddPartitions(name, old, new) => {
                ("update", "topic", name.clone(), vec![edit("partitions", Some(old), Some(new))])
            }
            Self::AlterConfigs(Some(name), edits) => ("update", "topic", name.clone(), edits.clone()),
            Self::AlterConfigs(None, edits) => ("update", "cluster", String::new(), edits.clone()),
            Self::AlterGroup(name, edits) => ("update", "group", name.clone(), edits.clone()),
            Self::DeleteTopic(name) => ("delete", "topic", name.clone(), Vec::new()),
            Self::CreateUser(name, _) => ("create", "user", name.clone(), Vec::new()),
            Self::SetPassword(name, _) => {
                ("update", "user", name.clone(), vec![edit("password", None, Some("(changed)"))])
            }
            Self::DeleteUser(name, _) => ("delete", "user", name.clone(), Vec::new()),
            Self::CreateAcl(acl) => ("create", "acl", acl_text(acl), Vec::new()),
            Self::DeleteAcl(acl) => ("delete", "acl", acl_text(acl), Vec::new()),
            Self::AddMembers(group, users) => {
                let values = users.iter().map(|user| edit(&user.to_string(), None, Some("member")));
                ("update", "user_group", group.clone(), values.collect())
            }
            Self::RemoveMembers(group, users) => {
                let values = users.iter().map(|user| edit(&user.to_string(), Some("member"), None));
                ("update", "user_group", group.clone(), values.collect())
            }
            Self::AlterQuotas(entity, edits) => {
                let values = edits
                    .iter()
                    .map(|one| edit(one.name.name(), one.old.map(f64::from), one.new.map(f64::from)));
                ("update", "quota", entity_text(entity), values.collect())
            }
            Self::SetCompatibility(Some(subject), old, new) => {
                ("update", "schema", subject.clone(), vec![edit("compatibility", old.as_ref(), Some(new))])
            }
            Self::SetCompatibility(None, old, new) => (
                "update",
                "cluster",
                String::new(),
                vec![edit("schema_compatibility", old.as_ref(), Some(new))],
            ),
            Self::UnsetCompatibility(subject, old) => {
                ("update", "schema", subject.clone(), vec![edit("compatibility", Some(old), None)])
            }
            Self::RegisterSchema(subject, version, _, import) => {
                let values = [edit("version", None, Some(*version)), edit("id", None, import.id)];
                (
                    "create",
                    "schema",
                    subject.clone(),
                    values.into_iter().filter(|one| one.new.is_some()).collect(),
                )
            }
            Self::DeleteSubject(subject) => ("delete", "schema", subject.clone(), Vec::new()),
        };
        ChangeSummary { action, kind, name, values }
    }
}

fn edit<T: ToString>(name: &str, old: Option<T>, new: Option<T>) -> ValueEdit {
    let text = |value: T| value.to_string();
    ValueEdit { name: name.to_owned(), old: old.map(text), new: new.map(text) }
}

fn topic_values(topic: &TopicSpec) -> Vec<ValueEdit> {
    let counts = [
        edit("partitions", None, topic.partitions),
        edit("replication_factor", None, topic.replication_factor),
    ];
    let configs = topic.configs.iter().map(|(name, value)| edit(name, None, Some(value)));
    counts.into_iter().filter(|count| count.new.is_some()).chain(configs).collect()
}

pub(crate) fn acl_text(acl: &Acl) -> String {
    let permission = if acl.permission == Permission::Allow { "allow" } else { "deny" };
    let star = if matches!(acl.pattern, Pattern::Prefixed(_)) { "*" } else { "" };
    let host = if acl.host == "*" { String::new() } else { format!(" from {}", acl.host) };
    format!(
        "{permission} {} {} on {}:{}{star}{host}",
        acl.principal,
        acl.operation,
        acl.kind,
        acl.pattern.name()
    )
}

pub(crate) fn entity_text(entity: &QuotaEntity) -> String {
    let parts =
        entity.iter().map(|(kind, name)| format!("{kind}={}", name.as_deref().unwrap_or(DEFAULT_ENTITY)));
    parts.collect::<Vec<_>>().join(",")
}

/// Escapes control characters, so that names from a file or a cluster stay text on a terminal.
pub fn printable(text: &str) -> String {
    text.chars()
        .map(|c| if c.is_control() { c.escape_default().to_string() } else { c.to_string() })
        .collect()
}

impl fmt::Display for ChangeSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let space = if self.name.is_empty() { "" } else { " " };
        write!(f, "{} {}{space}{}", self.action, self.kind, printable(&self.name))
    }
}

impl fmt::Display for ValueEdit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = |value: &String| readable_value(&self.name, value).unwrap_or_else(|| printable(value));
        let old = self.old.as_ref().map(|old| format!("{} -> ", shown(old))).unwrap_or_default();
        write!(f, "{}: {old}{}", self.name, self.new.as_ref().map_or_else(|| "(unset)".to_owned(), shown))
    }
}

/// Returns `values` after `edits`.
pub(crate) fn edited<K: Clone + Ord, V: Clone>(
    values: &BTreeMap<K, V>,
    edits: &[ValueEdit<K, V>],
) -> BTreeMap<K, V> {
    let mut values = values.clone();
    for edit in edits {
        match &edit.new {
            Some(value) => values.insert(edit.name.clone(), value.clone()),
            None => values.remove(&edit.name),
        };
    }
    values
}
