//! Hashes the metadata that a target assignment is based on.

use std::hash::Hasher;

use crate::view::{MetadataView, TopicView};

/// FNV-1a. The result is stored, so it must not depend on the build.
pub(crate) struct MetadataHasher(u64);

impl Default for MetadataHasher {
    fn default() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }
}

impl Hasher for MetadataHasher {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes.iter().chain(&[0xff]) {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

pub(crate) fn hash_topics(metadata: &dyn MetadataView, topics: &[TopicView], has_racks: bool) -> i64 {
    let mut hasher = MetadataHasher::default();
    for topic in topics {
        hasher.write(&topic.id.0);
        hasher.write(&topic.partitions.to_be_bytes());
        for partition in (0..topic.partitions).filter(|_| has_racks) {
            hasher.write(metadata.racks(topic.id, partition).join(",").as_bytes());
        }
    }
    hasher.finish().cast_signed()
}
