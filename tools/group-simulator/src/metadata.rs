//! The topics and the group configs.

use std::collections::BTreeSet;

use chronik_base::{TopicId, Uuid};
use chronik_coordinator::{GroupSettings, GroupType, MetadataView, TopicView};
use chronik_protocol::messages::streams_group_heartbeat::{Subtopology, TopicInfo, Topology};

pub(crate) const GROUP: &str = "g";
/// For a Streams group, `b` is a repartition topic and `c` a changelog.
pub(crate) const TOPICS: [&str; 3] = ["a", "b", "c"];
pub(crate) const SESSION_MS: u64 = 1_200;
pub(crate) const HEARTBEAT_MS: u64 = 200;

/// An index into [`TOPICS`] and a partition. It also names the task that reads the partition.
pub(crate) type GroupPartition = (usize, i32);
pub(crate) type PartitionSet = BTreeSet<GroupPartition>;

#[derive(Clone, Debug)]
pub(crate) struct SimulatedMetadata {
    /// The partition count of each topic; 0 until the topic is created.
    pub(crate) partitions: [i32; 3],
    pub(crate) settings: GroupSettings,
}

impl SimulatedMetadata {
    /// Returns the partitions of the first `topics` topics.
    pub(crate) fn partitions_of(&self, topics: usize) -> impl Iterator<Item = GroupPartition> + '_ {
        (0..topics).flat_map(|topic| (0..self.partitions[topic]).map(move |index| (topic, index)))
    }
}

impl MetadataView for SimulatedMetadata {
    fn topic(&self, name: &str) -> Option<TopicView> {
        self.topic_by_id(topic_id(topic_named(name)))
    }

    fn topic_by_id(&self, id: TopicId) -> Option<TopicView> {
        let topic = topic_with(id);
        let partitions = self.partitions[topic];
        (partitions > 0).then(|| TopicView { id, name: TOPICS[topic].into(), partitions })
    }

    fn racks(&self, _topic: TopicId, _partition: i32) -> Vec<String> {
        Vec::new()
    }

    fn topics_version(&self) -> i64 {
        self.partitions.iter().filter(|count| **count > 0).count() as i64
    }

    fn settings(&self, _group: &str, _group_type: GroupType) -> GroupSettings {
        self.settings.clone()
    }
}

pub(crate) fn topic_id(topic: usize) -> TopicId {
    Uuid([topic as u8 + 1; 16])
}

pub(crate) fn topic_with(id: TopicId) -> usize {
    usize::from(id.0[0] - 1)
}

pub(crate) fn topic_named(name: &str) -> usize {
    usize::from(name.as_bytes()[0] - b'a')
}

/// Builds one list entry for each topic among the partitions.
pub(crate) fn by_topic<T>(partitions: &PartitionSet, build: impl Fn(usize, Vec<i32>) -> T) -> Vec<T> {
    let indexes = |topic| partitions.range((topic, 0)..(topic + 1, 0)).map(|(_, index)| *index).collect();
    let topics = (0..TOPICS.len()).map(|topic| -> (usize, Vec<i32>) { (topic, indexes(topic)) });
    topics.filter(|(_, indexes)| !indexes.is_empty()).map(|(topic, indexes)| build(topic, indexes)).collect()
}

/// The reverse of [`by_topic`].
pub(crate) fn flatten<T>(topics: Vec<T>, split: impl Fn(T) -> (usize, Vec<i32>)) -> PartitionSet {
    let topics = topics.into_iter().map(split);
    topics.flat_map(|(topic, indexes)| indexes.into_iter().map(move |index| (topic, index))).collect()
}

/// Returns a stateless subtopology that feeds a stateful one. Each is named after the topic that it reads.
pub(crate) fn topology() -> Topology {
    let internal = |name: &str, partitions| TopicInfo { name: name.into(), partitions, ..Default::default() };
    let stateless = Subtopology {
        subtopology_id: "a".into(),
        source_topics: vec!["a".into()],
        repartition_sink_topics: vec!["b".into()],
        ..Default::default()
    };
    let stateful = Subtopology {
        subtopology_id: "b".into(),
        repartition_source_topics: vec![internal("b", 4)],
        state_changelog_topics: vec![internal("c", 0)],
        ..Default::default()
    };
    Topology { epoch: 0, subtopologies: vec![stateless, stateful] }
}
