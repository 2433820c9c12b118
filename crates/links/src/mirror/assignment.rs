//! The mirror partitions that the metadata assigns to this node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::{NodeId, Timestamp, TopicId};
use chronik_log::PartitionKey;
use chronik_meta::{FIRST_COPY_LEVEL, FirstCopy, Image, Link};

/// The partitions with a forwarded write that is not mirrored yet. Neither the throttle nor a pause holds them back.
pub(crate) type AwaitedPartitions = BTreeSet<PartitionKey>;

/// A partition that this node leads. Times are on the monotonic clock, and negative before its origin.
#[derive(Clone, Debug, Default)]
pub(super) struct MirrorAssignment {
    pub(super) topic: Arc<str>,
    /// Zero before Kafka 2.8.
    pub(super) source_id: TopicId,
    pub(super) leader_epoch: i32,
    /// False while stopped or sealing, and during a pause once no forwarded write awaits it.
    pub(super) is_running: bool,
    pub(super) is_stopped: bool,
    /// `None` until the upgrade that lets the metadata record it is finalized.
    pub(super) first_copy: Option<FirstCopy>,
    /// The link's start time, on the wall clock, unless the topic is compacted.
    pub(super) start_ms: Option<Timestamp>,
    /// The lowest since the mirror was last caught up. `None` if the source has not compacted the topic since.
    pub(super) delete_retention_ms: Option<i64>,
    pub(super) created_ms: i64,
    pub(super) caught_up_ms: Option<i64>,
}

/// This node's share of a link.
#[derive(Debug, Default)]
pub(super) struct LinkAssignment {
    pub(super) partitions: BTreeMap<PartitionKey, MirrorAssignment>,
    pub(super) sealing: Vec<PartitionKey>,
    /// The link's throttle, divided equally among the nodes that mirror.
    pub(super) bytes_per_second: Option<u64>,
}

impl LinkAssignment {
    /// `origin` is the wall-clock time at which the monotonic clock was 0.
    pub(super) fn of(
        image: &Image,
        link: &Link,
        node: NodeId,
        origin: Timestamp,
        awaited: &AwaitedPartitions,
    ) -> Self {
        let (mut assigned, mut leaders) = (Self::default(), BTreeSet::from([node]));
        for (topic, linked) in image.topics_of_link(link.id).filter(|(_, linked)| !linked.state.is_promoted())
        {
            let follows = linked.state.follows_source();
            for (index, state) in topic.partitions.iter() {
                let (key, is_stopped) = (
                    PartitionKey { topic_id: topic.id, partition: index },
                    linked.stopped.contains_key(&index),
                );
                let is_running = follows && !is_stopped && (!link.settings.paused || awaited.contains(&key));
                if is_running && state.leader >= 0 {
                    leaders.insert(state.leader);
                }
                if state.leader != node {
                    continue;
                }
                let assignment = MirrorAssignment {
                    topic: topic.name.clone(),
                    source_id: linked.source.topic_id,
                    leader_epoch: state.leader_epoch,
                    is_running,
                    is_stopped,
                    first_copy: (image.level() >= FIRST_COPY_LEVEL).then(|| linked.first_copy(index)),
                    start_ms: link.settings.start_ms.filter(|_| linked.source.delete_retention_ms.is_none()),
                    delete_retention_ms: linked.source.delete_retention_ms,
                    created_ms: topic.created.saturating_sub(origin),
                    caught_up_ms: linked.caught_up_ms.map(|time| time.saturating_sub(origin)),
                };
                assigned.partitions.insert(key, assignment);
                if !follows {
                    assigned.sealing.push(key);
                }
            }
        }
        let rate = link.settings.throttle_bytes_per_second;
        Self { bytes_per_second: rate.map(|rate| rate / leaders.len() as u64), ..assigned }
    }
}

#[cfg(test)]
mod tests {
    use chronik_meta::MirrorStopCause;

    use super::*;
    use crate::testing::{linked_image, stopped_image};

    #[test]
    fn only_the_leader_mirrors_and_not_while_paused_or_stopped() {
        let running = |image: &Image, node, paused| {
            let mut link = Link::clone(image.link("old").unwrap());
            Arc::make_mut(&mut link.settings).paused = paused;
            let assigned = LinkAssignment::of(image, &link, node, 0, &AwaitedPartitions::new());
            Vec::from_iter(assigned.partitions.values().map(|one| one.is_running))
        };
        assert_eq!(running(&linked_image(), 1, false), [true; 2]);
        assert!(running(&linked_image(), 2, false).is_empty());
        assert_eq!(running(&linked_image(), 1, true), [false; 2]);
        assert_eq!(running(&stopped_image(MirrorStopCause::Truncated), 1, false), [false; 2]);
    }
}
