//! The `delete.retention.ms` by which a mirror detects missed tombstones.
//!
//! Raising it, or switching compaction off, brings back no expired tombstone. The metadata therefore keeps the lower
//! value until the mirror has every tombstone that could have expired under it.

use chronik_base::{Timestamp, TopicId};
use chronik_meta::{Image, LinkCommand, MirrorOrigin};

/// A longer tombstone retention at the source, which does not count yet.
#[derive(Debug)]
pub(crate) struct RetentionRaise {
    topic: TopicId,
    source: MirrorOrigin,
    /// When this controller first saw it.
    seen_ms: Option<Timestamp>,
}

impl RetentionRaise {
    /// Lowers the retention of `source` to the `stored` one, and returns the raise, if there is one.
    pub(super) fn defer(topic: TopicId, stored: &MirrorOrigin, source: &mut MirrorOrigin) -> Option<Self> {
        let lowest_ms = stored.delete_retention_ms?;
        if source.delete_retention_ms.is_some_and(|ms| ms <= lowest_ms) {
            return None;
        }
        let raise = Self { topic, source: source.clone(), seen_ms: None };
        source.delete_retention_ms = Some(lowest_ms);
        Some(raise)
    }

    /// Returns the command that makes the raise count, once that is safe. `earlier` is from the previous sync.
    pub(super) fn release(
        &mut self,
        earlier: Option<&Self>,
        image: &Image,
        wall_ms: Timestamp,
    ) -> Option<LinkCommand> {
        let same = earlier.filter(|earlier| earlier.topic == self.topic && earlier.source == self.source);
        let seen_ms = *self.seen_ms.insert(same.and_then(|same| same.seen_ms).unwrap_or(wall_ms));
        let (topic, linked) = (image.topic_by_id(&self.topic)?, image.linked_topic(&self.topic)?);
        let lag_ms = seen_ms.saturating_sub(linked.caught_up_ms.unwrap_or(topic.created));
        (lag_ms <= linked.source.delete_retention_ms?)
            .then(|| LinkCommand::SyncTopic { topic: self.topic, source: self.source.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{ORDERS, SOURCE_ORDERS, linked_image};

    fn origin(delete_retention_ms: Option<i64>) -> MirrorOrigin {
        MirrorOrigin { topic_id: SOURCE_ORDERS, delete_retention_ms, ..MirrorOrigin::default() }
    }

    #[test]
    fn the_lowest_retention_is_stored() {
        for (stored, new, is_raise) in [
            (Some(5), Some(9), true),
            (Some(5), None, true),
            (Some(5), Some(5), false),
            (Some(9), Some(5), false),
            (None, Some(5), false),
        ] {
            let mut source = origin(new);
            let raise = RetentionRaise::defer(ORDERS, &origin(stored), &mut source);
            assert_eq!((source.delete_retention_ms, raise.is_some()), (Some(5), is_raise));
        }
    }

    #[test]
    fn a_raise_counts_once_the_mirror_has_caught_up() {
        let (mut image, stored) = (linked_image(), origin(Some(5)));
        let raise = |ms| RetentionRaise::defer(ORDERS, &stored, &mut origin(ms)).unwrap();
        image.apply(&LinkCommand::SyncTopic { topic: ORDERS, source: stored.clone() }.into());
        image.apply(&LinkCommand::RecordCaughtUp { topics: vec![(ORDERS, 94)] }.into());
        let mut first = raise(None);
        assert_eq!(first.release(None, &image, 100), None);
        image.apply(&LinkCommand::RecordCaughtUp { topics: vec![(ORDERS, 95)] }.into());
        assert_eq!(raise(Some(9)).release(Some(&first), &image, 900), None);
        let command = LinkCommand::SyncTopic { topic: ORDERS, source: origin(None) };
        assert_eq!(raise(None).release(Some(&first), &image, 900), Some(command));
    }
}
