//! The committed state of each partition's log in remote storage (KIP-405).

use chronik_base::{NodeId, TopicId, Uuid};

use crate::codec::{CodecError, MetaDecoder, MetaEncoder};
use crate::error::MetaError;
use crate::image::Image;

/// How a remote log relates to the local one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RemoteLogKind {
    /// It holds the older records, which the local log may lack.
    #[default]
    Tier = 0,
    /// It is a copy of a compacted log, which the replicas keep whole.
    Snapshot = 1,
    /// It belongs to the cluster that this one follows. The local log stays empty.
    Mirror = 2,
}

/// The part of a partition's log that is in remote storage. A manifest in the object store lists its segments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemoteLog {
    /// Raised by one with each change, starting at 1. A mirror has 1, plus the number of the source's recovery point
    /// if its last records are in a bundle.
    pub version: u64,
    /// The number of the committed manifest; 0 if there is none.
    pub manifest: u64,
    /// The log start offset. It may exceed `end`.
    pub start: i64,
    /// The offset after the last uploaded record.
    pub end: i64,
    /// The leader epoch of the last uploaded record.
    pub end_epoch: i32,
    /// The total size of the manifest's segments, in bytes.
    pub bytes: u64,
    /// The end offset of the manifest's first segment.
    pub first_end: i64,
    /// The size of the manifest's first segment, in bytes.
    pub first_bytes: u64,
    /// The largest timestamp in the manifest's first segment, in milliseconds.
    pub first_timestamp: i64,
    /// The largest timestamp in all of the manifest's segments, in milliseconds.
    pub max_timestamp: i64,
    /// How it relates to the local log.
    pub kind: RemoteLogKind,
    /// The cluster that wrote the manifest. [`Uuid::ZERO`] stands for this cluster.
    pub cluster: Uuid,
    /// The number of the manifest's segments.
    pub segments: u64,
    /// The offset below which the segments are another cluster's objects, which this one never deletes.
    pub inherited_end: i64,
    /// An offset that a recovery point has reached. The local log must reach it, and is not compacted beyond it.
    /// In a tier, the followers' local records below it may be gone from the leader, or contradict the remote ones.
    pub recovery_offset: i64,
}

impl RemoteLog {
    /// Returns whether some of its records are in the objects of a cluster other than `own`.
    pub fn depends_on_other(&self, own: Uuid) -> bool {
        let is_foreign = !self.cluster.is_zero() && self.cluster != own;
        self.start < self.end && (is_foreign || self.inherited_end > 0)
    }

    /// Returns the offset below which no record waits for an upload.
    pub fn uploaded_end(&self) -> i64 {
        self.end.max(self.start).max(self.recovery_offset)
    }
}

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

    /// Returns whether a topic is a read-only mirror of another cluster's.
    pub fn is_mirror(&self, topic: TopicId) -> bool {
        self.remote_log(topic, 0).is_some_and(|log| log.kind == RemoteLogKind::Mirror)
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

pub(crate) fn put_remote_log(out: &mut MetaEncoder, log: &RemoteLog) {
    out.unsigned(log.version);
    out.unsigned(log.manifest);
    out.signed(log.start);
    out.signed(log.end);
    out.signed(i64::from(log.end_epoch));
    out.unsigned(log.bytes);
    out.signed(log.first_end);
    out.unsigned(log.first_bytes);
    out.signed(log.first_timestamp);
    out.signed(log.max_timestamp);
    out.u8(log.kind as u8);
    out.uuid(&log.cluster);
    out.unsigned(log.segments);
    out.signed(log.inherited_end);
    out.signed(log.recovery_offset);
}

/// Decodes a remote log. In the short form, it ends with `max_timestamp`.
pub(crate) fn get_remote_log(input: &mut MetaDecoder<'_>, is_short: bool) -> Result<RemoteLog, CodecError> {
    let short = RemoteLog {
        version: input.unsigned("a remote log's version")?,
        manifest: input.unsigned("a manifest's number")?,
        start: input.signed("an offset")?,
        end: input.signed("an offset")?,
        end_epoch: input.number("a leader epoch")?,
        bytes: input.unsigned("a size")?,
        first_end: input.signed("an offset")?,
        first_bytes: input.unsigned("a size")?,
        first_timestamp: input.signed("a time")?,
        max_timestamp: input.signed("a time")?,
        ..RemoteLog::default()
    };
    if is_short {
        return Ok(short);
    }
    let code = input.u8("a remote log's kind")?;
    let kinds = [RemoteLogKind::Tier, RemoteLogKind::Snapshot, RemoteLogKind::Mirror];
    Ok(RemoteLog {
        kind: *kinds.get(usize::from(code)).ok_or(CodecError::Malformed("a remote log's kind"))?,
        cluster: input.uuid("a cluster id")?,
        segments: input.unsigned("a number of segments")?,
        inherited_end: input.signed("an offset")?,
        recovery_offset: input.signed("an offset")?,
        ..short
    })
}
