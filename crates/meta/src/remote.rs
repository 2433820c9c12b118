//! The committed state of each partition's log in remote storage (KIP-405).

use chronik_base::{NodeId, TopicId};

use crate::error::MetaError;
use crate::image::Image;
use crate::remote_log::{RemoteLog, RemoteLogKind};

impl Image {
    /// Returns a partition's remote log. It outlives its topic, until
    /// [`Command::ForgetRemoteLog`](crate::Command::ForgetRemoteLog).
    pub fn remote_log(&self, topic: TopicId, partition: i32) -> Option<RemoteLog> {
        self.remote_logs.get(&(topic, partition)).copied()
    }

    /// Returns all remote logs, including those of deleted topics, ordered by topic id and partition.
    pub fn remote_logs(&self) -> impl Iterator<Item = ((TopicId, i32), RemoteLog)> {
        self.remote_logs.iter().map(|(key, log)| (*key, *log))
    }

    /// Returns the same metadata with these remote logs added or replaced.
    #[must_use]
    pub fn with_remote_logs(&self, logs: impl IntoIterator<Item = ((TopicId, i32), RemoteLog)>) -> Self {
        let mut image = self.clone();
        for (key, log) in logs {
            image.remote_logs.insert(key, log);
        }
        image
    }

    /// Returns whether a topic is a read replica's copy of another cluster's.
    pub fn is_followed(&self, topic: TopicId) -> bool {
        self.remote_log(topic, 0).is_some_and(|log| log.kind == RemoteLogKind::Followed)
    }

    /// Whether any partition has a remote log, including those of deleted topics.
    pub fn has_remote_logs(&self) -> bool {
        !self.remote_logs.is_empty()
    }

    /// Returns the remote logs that differ, ordered by topic id and partition, each with its state in `after`. If one
    /// image derives from the other, the cost is proportional to the changes.
    pub fn changed_remote_logs(before: &Image, after: &Image) -> Vec<((TopicId, i32), Option<RemoteLog>)> {
        let mut changes = Vec::new();
        before.remote_logs.difference(&after.remote_logs, RemoteLog::eq, |key, _, new| {
            changes.push((*key, new.copied()));
        });
        changes
    }

    pub(crate) fn check_remote_commit(
        &self,
        topic: TopicId,
        partition: i32,
        leader: NodeId,
        leader_epoch: i32,
        log: &RemoteLog,
    ) -> Result<(), MetaError> {
        self.partition_led_by(topic, partition, leader, leader_epoch)?;
        let stored = self.remote_log(topic, partition).unwrap_or_default();
        if log.version.checked_sub(stored.version) == Some(1) && log.manifest >= stored.manifest {
            return Ok(());
        }
        Err(MetaError::RemoteLogVersion {
            topic,
            partition,
            version: log.version,
            manifest: log.manifest,
            stored_version: stored.version,
            stored_manifest: stored.manifest,
        })
    }

    pub(crate) fn check_remote_forget(&self, topic: TopicId, partition: i32) -> Result<(), MetaError> {
        match self.topic_by_id(&topic) {
            Some(topic) => Err(MetaError::RemoteLogInUse { topic: topic.name.to_string(), partition }),
            None => Ok(()),
        }
    }
}
