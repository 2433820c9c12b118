//! The keys of a partition's objects.

use chronik_base::{TopicId, Uuid};
use chronik_meta::RemoteLog;

use crate::format::Extent;

/// An object's key, and the byte range if it is not read whole.
pub(crate) type PartKey = (String, Option<std::ops::Range<u64>>);

pub(crate) fn bundle_directory(cluster: Uuid) -> String {
    format!("{}/bundles", cluster.to_hex())
}

pub(crate) fn bundle_key(cluster: Uuid, point: u64, id: u64) -> String {
    format!("{}/{point:020}-{id:016x}.bundle", bundle_directory(cluster))
}

/// The directory of one partition's objects in one cluster. Each name starts with a manifest number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionPrefix {
    pub(crate) cluster: Uuid,
    pub(crate) topic: TopicId,
    pub(crate) partition: i32,
}

impl PartitionPrefix {
    /// Returns the prefix that `cluster` writes to.
    pub fn new(cluster: Uuid, topic: TopicId, partition: i32) -> Self {
        Self { cluster, topic, partition }
    }

    /// Returns the prefix that has the manifest of `remote`.
    pub(crate) fn of(self, remote: &RemoteLog) -> Self {
        if remote.cluster.is_zero() { self } else { Self { cluster: remote.cluster, ..self } }
    }

    /// Ids are written in hex, because some file systems ignore case.
    pub(crate) fn directory(&self) -> String {
        format!("{}/{}/{}", self.cluster.to_hex(), self.topic.to_hex(), self.partition)
    }

    /// Returns what the keys with this manifest number start with.
    pub(crate) fn numbered(&self, number: u64) -> String {
        format!("{}/{number:020}", self.directory())
    }

    pub(crate) fn manifest(&self, number: u64) -> String {
        self.numbered(number) + ".manifest"
    }

    pub(crate) fn extent(&self, extent: &Extent) -> String {
        let Extent { manifest, leader_epoch, base, end, crc, origin, .. } = extent;
        let suffix = if extent.is_page() { "page" } else { "segment" };
        let owner = Self { cluster: origin.map_or(self.cluster, |origin| origin.0), ..*self };
        if let Some((id, _)) = extent.bundle {
            return bundle_key(owner.cluster, *manifest, id);
        }
        format!("{}-{leader_epoch}-{base}-{end}-{crc:08x}.{suffix}", owner.numbered(*manifest))
    }

    /// Returns the topic in a key.
    pub(crate) fn topic_of(key: &str) -> Option<TopicId> {
        Uuid::from_hex(key.split('/').nth(1)?)
    }

    /// Returns the first offset in the key of a segment or page.
    pub(crate) fn base_of(key: &str) -> Option<i64> {
        key.rsplit('-').nth(2)?.parse().ok()
    }

    /// Returns the leader epoch in the key of a segment or page.
    pub(crate) fn epoch_of(key: &str) -> Option<i32> {
        key.rsplit('-').nth(3)?.parse().ok()
    }

    /// Returns the manifest number in a key, or `None` if the object is not one of this partition's.
    pub(crate) fn number_of(&self, key: &str) -> Option<u64> {
        let name = key.strip_prefix(&self.directory())?.strip_prefix('/')?;
        let (_, suffix) = name.split_once('.')?;
        name.get(..20).filter(|_| matches!(suffix, "manifest" | "page" | "segment"))?.parse().ok()
    }
}
