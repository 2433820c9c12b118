//! The keys of a partition's objects.

use chronik_base::{TopicId, Uuid};

use crate::format::Extent;

/// The directory of one partition's objects. Each name starts with a manifest number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionPrefix(pub(crate) String);

impl PartitionPrefix {
    /// Ids are written in hex, because some file systems ignore case.
    pub fn new(cluster: Uuid, topic: TopicId, partition: i32) -> Self {
        Self(format!("{}/{}/{partition}", cluster.to_hex(), topic.to_hex()))
    }

    pub(crate) fn manifest(&self, number: u64) -> String {
        format!("{}/{number:020}.manifest", self.0)
    }

    pub(crate) fn extent(&self, extent: &Extent) -> String {
        let Extent { manifest, leader_epoch, base, end, crc, .. } = extent;
        let suffix = if extent.is_page() { "page" } else { "segment" };
        format!("{}/{manifest:020}-{leader_epoch}-{base}-{end}-{crc:08x}.{suffix}", self.0)
    }

    /// Returns the manifest number in a key, or `None` if the object is not one of this partition's.
    pub(crate) fn number_of(&self, key: &str) -> Option<u64> {
        let name = key.strip_prefix(&self.0)?.strip_prefix('/')?;
        let (_, suffix) = name.split_once('.')?;
        name.get(..20).filter(|_| matches!(suffix, "manifest" | "page" | "segment"))?.parse().ok()
    }
}
