//! The key of a deletion mark's record.

use std::sync::Arc;

use chronik_base::{TopicId, Uuid};

/// The version of a mark's key.
pub(crate) const DELETION_MARK_KEY: i16 = 1003;

/// A group and a topic.
pub(crate) type DeletionMark = (Arc<str>, TopicId);

/// Returns `None` for any other key.
pub(crate) fn decode_key(key: &[u8]) -> Option<DeletionMark> {
    let (topic, group) = key.strip_prefix(&DELETION_MARK_KEY.to_be_bytes())?.split_first_chunk::<16>()?;
    Some((std::str::from_utf8(group).ok()?.into(), Uuid(*topic)))
}
