//! What became of offsets that come from elsewhere, in a group of any type.

use chronik_base::TopicPartition;

/// The result of an [`OffsetSyncRequest`](crate::OffsetSyncRequest).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OffsetSyncResponse {
    /// Whether clients of this cluster use or have used the group, so that nothing was written.
    pub is_local: bool,
    /// Whether the group has members.
    pub has_members: bool,
    /// The number of the source's offsets that stay absent or, in a local group, are ahead.
    pub skipped: usize,
    /// Whether a local group has got further than the source's in any partition.
    pub is_further: bool,
    /// The partitions of those that stay absent.
    pub missing: Vec<TopicPartition>,
}
