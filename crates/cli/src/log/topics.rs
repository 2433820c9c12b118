//! Resolves the topic names of a data directory, and selects logs by the command's arguments.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, anyhow, bail};
use chronik_base::Uuid;
use chronik_log::PartitionKey;
use chronik_log::offline::OfflineLogs;
use chronik_meta::{IdentityRole, MetaStore, NodeIdentity, StoreOptions};

/// The ids of the topics by name, and the metadata.
pub struct StoredTopics(BTreeMap<String, Uuid>, std::sync::Arc<chronik_meta::Image>);

/// A partition that has a log, with the name of its topic.
pub struct StoredPartition {
    /// The topic name, or its id if the name is no longer known.
    pub topic: String,
    /// The partition.
    pub key: PartitionKey,
    /// Its number of replicas, or 0 if that is unknown.
    pub replicas: usize,
}

/// Copies a flat directory. Returns `None` if it does not exist.
fn copy(directory: &Path) -> anyhow::Result<Option<tempfile::TempDir>> {
    let entries = match std::fs::read_dir(directory) {
        Ok(entries) => entries,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("failed to read {}", directory.display())),
    };
    let copy = tempfile::tempdir().context("failed to create a temporary directory")?;
    for entry in entries {
        let path = entry?.path();
        if let Some(name) = path.file_name() {
            std::fs::copy(&path, copy.path().join(name))
                .with_context(|| format!("failed to copy {}", path.display()))?;
        }
    }
    Ok(Some(copy))
}

impl StoredTopics {
    /// Reads the topics from a copy, because opening the metadata truncates torn writes.
    pub fn read(data_dir: &Path) -> anyhow::Result<Self> {
        let identity = NodeIdentity::find(data_dir)?;
        let is_voter = match &identity {
            Some(identity) => identity.role == IdentityRole::Voter,
            None => data_dir.join("raft").exists(),
        };
        let Some(copy) = copy(&data_dir.join(if is_voter { "raft" } else { "meta" }))? else {
            return Ok(Self(BTreeMap::new(), Default::default()));
        };
        let image = if is_voter {
            std::sync::Arc::new(chronik_raft::read_stored(&Default::default(), copy.path())?.committed)
        } else {
            let options = StoreOptions { flush: false, ..StoreOptions::default() };
            MetaStore::open(copy.path(), options)?.0.image().clone()
        };
        Ok(Self(image.topics().map(|topic| (topic.name.to_string(), topic.id)).collect(), image.clone()))
    }

    /// Selects the partitions of `topic` (a name or an id), or of every topic. With `partition`, selects only that
    /// index.
    pub fn select(
        &self,
        logs: &OfflineLogs,
        topic: Option<&str>,
        partition: Option<i32>,
    ) -> anyhow::Result<Vec<StoredPartition>> {
        let wanted = topic.map(|topic| self.id(topic)).transpose()?;
        let names: BTreeMap<Uuid, &String> = self.0.iter().map(|(name, id)| (*id, name)).collect();
        let mut found: Vec<StoredPartition> = logs
            .partitions()
            .into_iter()
            .filter(|key| wanted.is_none_or(|wanted| wanted == key.topic_id))
            .filter(|key| partition.is_none_or(|wanted| wanted == key.partition))
            .map(|key| {
                let topic = names.get(&key.topic_id);
                StoredPartition {
                    topic: topic.map_or_else(|| key.topic_id.to_string(), |name| (*name).clone()),
                    key,
                    replicas: self
                        .1
                        .topic_by_id(&key.topic_id)
                        .and_then(|topic| topic.partitions.get(key.partition))
                        .map_or(0, |state| state.replicas.len()),
                }
            })
            .collect();
        found.sort_by(|a, b| (&a.topic, a.key.partition).cmp(&(&b.topic, b.key.partition)));
        if let (Some(topic), true) = (topic, found.is_empty()) {
            match partition {
                Some(partition) => bail!("no log for {topic}-{partition} in this data directory"),
                None => bail!("no log for topic {topic} in this data directory: it was never written to"),
            }
        }
        Ok(found)
    }

    /// Returns the name of the topic with this id.
    pub fn name(&self, id: Uuid) -> Option<String> {
        self.0.iter().find(|(_, known)| **known == id).map(|(name, _)| name.clone())
    }

    fn id(&self, topic: &str) -> anyhow::Result<Uuid> {
        if let Some(id) = self.0.get(topic) {
            return Ok(*id);
        }
        topic.parse().map_err(|_| {
            let names: Vec<&str> = self.0.keys().map(String::as_str).collect();
            let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
            anyhow!("no topic with the name or id {topic} in this data directory; topics: {names}")
        })
    }
}
