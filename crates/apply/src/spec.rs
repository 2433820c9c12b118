//! What a file declares, after validation.

use std::collections::{BTreeMap, BTreeSet};

use chronik_access::{Acl, Principal, QuotaEntity, Quotas};
use chronik_client::{SchemaDefinition, Secret};

use crate::configs::ConfigValues;

/// The name of the default user, client id or IP address in a quota.
pub(crate) const DEFAULT_ENTITY: &str = "<default>";

/// The members of local user groups, by group.
pub(crate) type GroupMembers = BTreeMap<String, BTreeSet<Principal>>;

/// The declared resources. A section is `None` if the file lacks it, and can then not be pruned.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterSpec {
    /// The cluster-wide dynamic configs.
    pub configs: Option<ConfigValues>,
    /// The topics by name.
    pub topics: Option<BTreeMap<String, TopicSpec>>,
    /// The configs of consumer, share and Streams groups, by group id.
    pub groups: Option<BTreeMap<String, ConfigValues>>,
    /// The passwords of SCRAM users.
    pub users: Option<BTreeMap<String, Secret>>,
    /// The ACLs.
    pub acls: Option<BTreeSet<Acl>>,
    /// Why some of them cannot match what they seem to name. These are rejected unless they exist.
    pub acl_mistakes: BTreeMap<Acl, String>,
    /// The members of local user groups, by group.
    pub user_groups: Option<GroupMembers>,
    /// The quotas by entity.
    pub quotas: Option<BTreeMap<QuotaEntity, Quotas>>,
    /// The schemas, in the order of registration.
    pub schemas: Option<Vec<SchemaSpec>>,
    /// The compatibility levels of subjects, and (`None`) of the registry.
    pub compatibility: BTreeMap<Option<String>, String>,
    /// What may not be as the author meant it. Callers must show these.
    pub warnings: Vec<String>,
}

impl ClusterSpec {
    /// Lowers the replication factors to `max`, and the minimum ISR sizes that would then reject all writes.
    pub fn limit_replication_factor(&mut self, max: i16) {
        let limit = |configs: &mut ConfigValues| {
            for name in ["default.replication.factor", "min.insync.replicas"] {
                let is_above =
                    |value: &&mut String| value.parse::<i64>().is_ok_and(|count| count > max.into());
                if let Some(value) = configs.get_mut(name).filter(is_above) {
                    *value = max.to_string();
                }
            }
        };
        self.configs.iter_mut().for_each(limit);
        for topic in self.topics.iter_mut().flat_map(BTreeMap::values_mut) {
            topic.replication_factor = topic.replication_factor.map(|factor| factor.min(max));
            limit(&mut topic.configs);
        }
    }
}

/// A declared topic. An omitted number is the broker's default for a new topic, and is not compared afterwards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicSpec {
    /// The partition count.
    pub partitions: Option<i32>,
    /// The replication factor.
    pub replication_factor: Option<i16>,
    /// The overrides, in the form of Kafka's protocol.
    pub configs: ConfigValues,
}

/// A schema that must be a version of a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaSpec {
    /// The subject.
    pub subject: String,
    /// The id that the schema must have, because records name it.
    pub id: Option<i32>,
    /// The version by which later entries reference it. The registry may give it another.
    pub version: Option<i32>,
    /// The schema.
    pub definition: SchemaDefinition,
}

impl SchemaSpec {
    /// Returns the schema's subject, and those that it references.
    pub(crate) fn subjects(&self) -> Vec<String> {
        let referenced = self.definition.references.iter().map(|one| qualified(&self.subject, &one.subject));
        referenced.chain([self.subject.clone()]).collect()
    }
}

/// A kind of resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SpecSection {
    /// Topics.
    Topics,
    /// Cluster-wide configs and, for pruning, the overrides of declared topics.
    Configs,
    /// The configs of groups.
    Groups,
    /// SCRAM users.
    Users,
    /// ACLs.
    Acls,
    /// Local user groups and their members.
    UserGroups,
    /// Quotas.
    Quotas,
    /// Subjects.
    Schemas,
}

impl SpecSection {
    /// All sections.
    pub const ALL: [Self; 8] = [
        Self::Topics,
        Self::Configs,
        Self::Groups,
        Self::Users,
        Self::Acls,
        Self::UserGroups,
        Self::Quotas,
        Self::Schemas,
    ];

    /// Returns the name in files and flags.
    pub fn name(self) -> &'static str {
        match self {
            Self::Topics => "topics",
            Self::Configs => "configs",
            Self::Groups => "groups",
            Self::Users => "users",
            Self::Acls => "acls",
            Self::UserGroups => "user_groups",
            Self::Quotas => "quotas",
            Self::Schemas => "schemas",
        }
    }
}

/// Returns whether the cluster itself creates and configures a topic.
pub(crate) fn is_system_topic(name: &str) -> bool {
    ["__consumer_offsets", "__transaction_state", "__share_group_state", "_schemas"].contains(&name)
}

/// Returns the context of a subject, within which ids are unique. It is empty for the default context.
pub(crate) fn context_of(subject: &str) -> &str {
    subject.strip_prefix(":.").and_then(|rest| rest.split_once(':')).map_or("", |(context, _)| context)
}

/// Returns the full name of a subject that `referrer` references: without a context, it is in the referrer's.
pub(crate) fn qualified(referrer: &str, subject: &str) -> String {
    match referrer.strip_prefix(":.").and_then(|rest| rest.split_once(':')) {
        Some((context, _)) if !subject.starts_with(":.") => format!(":.{context}:{subject}"),
        _ => subject.strip_prefix(":.:").unwrap_or(subject).to_owned(),
    }
}
