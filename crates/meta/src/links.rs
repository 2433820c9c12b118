//! Cluster links: their settings, and their part of the image.

use std::fmt;
use std::sync::Arc;

use chronik_base::{OrderedMap, Timestamp, TopicId, Uuid};

use crate::configs::Configs;
use crate::links_topic::LinkedTopic;
use crate::security::SecurityMetadata;

/// A link to a source cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Link {
    /// Its name, which is unique in the cluster.
    pub name: Arc<str>,
    /// Its id, which is never reused.
    pub id: Uuid,
    /// Raised by one with each change of `settings`, starting at 1.
    pub version: u64,
    /// The creation time, in milliseconds.
    pub created: Timestamp,
    /// The cluster id that every source broker must report.
    pub source_cluster_id: String,
    /// What an operator can change.
    pub settings: Arc<LinkSettings>,
    /// The names of its topics that were deleted here, promoted or not. They are not mirrored again.
    pub deleted_topics: OrderedMap<Arc<str>, ()>,
    /// The ACLs that the link has created, and the quotas last taken from the source. It has no credentials.
    pub synced: Arc<SecurityMetadata>,
    /// Set when its last mirror is promoted or deleted, so that [`Image::is_link_promoted`](crate::Image::is_link_promoted) outlasts later topics.
    pub stays_promoted: bool,
}

/// The settings of a [`Link`]. [`LinkSettings::check`] enforces their limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkSettings {
    /// The source's addresses, each as `HOST:PORT`.
    pub bootstrap_servers: Vec<String>,
    /// The properties of the source's client.
    pub properties: LinkProperties,
    /// The topics to mirror.
    pub topics: NamePatterns,
    /// The groups whose committed offsets follow the source's.
    pub groups: NamePatterns,
    /// Whether mirroring and syncing are suspended.
    pub paused: bool,
    /// Whether writes to mirror topics go to the source.
    pub forwards_writes: bool,
    /// Whether committed offsets follow the source's.
    pub syncs_offsets: bool,
    /// Whether ACLs follow the source's.
    pub syncs_acls: bool,
    /// Whether quotas follow the source's.
    pub syncs_quotas: bool,
    /// Whether schemas follow the source's.
    pub syncs_schemas: bool,
    /// The limit of the fetch rate; `None` for no limit.
    pub throttle_bytes_per_second: Option<u64>,
    /// The time between two syncs of topics, configs and offsets, in milliseconds.
    pub sync_interval_ms: u64,
    /// The replication factor of new mirror topics, if the operator chose one.
    pub replication_factor: Option<u16>,
    /// The first copy of a partition that is not compacted omits the records before this time, in milliseconds.
    pub start_ms: Option<Timestamp>,
}

impl Default for LinkSettings {
    fn default() -> Self {
        Self {
            bootstrap_servers: Vec::new(),
            properties: LinkProperties::default(),
            topics: NamePatterns::all(),
            groups: NamePatterns::all(),
            paused: false,
            forwards_writes: false,
            syncs_offsets: true,
            syncs_acls: false,
            syncs_quotas: false,
            syncs_schemas: false,
            throttle_bytes_per_second: None,
            sync_interval_ms: 5_000,
            replication_factor: None,
            start_ms: None,
        }
    }
}

/// A link's client properties. All are secret, including their names: a line of a broken file can be part of a key.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct LinkProperties(Configs);

impl LinkProperties {
    /// Returns the properties, which must not be logged or shown.
    pub fn expose(&self) -> &Configs {
        &self.0
    }
}

impl From<Configs> for LinkProperties {
    fn from(properties: Configs) -> Self {
        Self(properties)
    }
}

impl fmt::Debug for LinkProperties {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("[hidden]")
    }
}

/// A selection of names. In a pattern, `*` stands for any text.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamePatterns {
    /// A name must match one of these.
    pub include: Vec<String>,
    /// A name must match none of these.
    pub exclude: Vec<String>,
}

impl NamePatterns {
    /// Returns the selection of all names.
    pub fn all() -> Self {
        Self { include: vec!["*".to_owned()], exclude: Vec::new() }
    }

    /// Returns whether `name` is selected.
    pub fn matches(&self, name: &str) -> bool {
        let any = |patterns: &[String]| patterns.iter().any(|pattern| glob_matches(pattern, name));
        any(&self.include) && !any(&self.exclude)
    }
}

/// Returns whether all of `name` matches `pattern`, in which `*` stands for any text. It takes linear time.
pub fn glob_matches(pattern: &str, name: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == name };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let Some(inner) = name.strip_prefix(first).and_then(|name| name.strip_suffix(last)) else { return false };
    middle.split('*').try_fold(inner, |text, part| text.split_once(part).map(|(_, after)| after)).is_some()
}

/// The links' part of an [`Image`](crate::Image).
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct LinkTables {
    pub(crate) by_name: OrderedMap<Arc<str>, Arc<Link>>,
    /// By local topic id. An entry lives as long as its topic.
    pub(crate) topics: OrderedMap<TopicId, Arc<LinkedTopic>>,
    /// The end of [`Image::colliding_producer_ids`](crate::Image::colliding_producer_ids); `None` until the allocator has moved.
    pub(crate) colliding_end: Option<i64>,
}
