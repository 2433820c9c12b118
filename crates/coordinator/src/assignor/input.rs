//! The input of an assignor: members, and pools of topics.

use std::sync::Arc;

/// A topic's number and a partition index.
pub type NumberedPartition = (usize, i32);

/// A member, as an assignor sees it.
#[derive(Clone, Debug, Default)]
pub struct AssignorMember {
    /// The member's rack.
    pub rack: Option<Arc<str>>,
    /// The member's previous target assignment.
    pub previous: Vec<NumberedPartition>,
}

/// Topics that have the same subscribers.
#[derive(Clone, Debug, Default)]
pub struct TopicPool {
    /// The subscribers, as ascending positions in the list of members. Never empty.
    pub members: Vec<usize>,
    /// The topics.
    pub topics: Vec<PoolTopic>,
}

impl TopicPool {
    /// Returns the partitions ordered by index, so that any run of them is spread over the topics.
    pub(super) fn partitions(&self) -> Vec<(i32, &PoolTopic)> {
        let all = self.topics.iter().flat_map(|topic| (0..topic.partitions).map(move |index| (index, topic)));
        let mut all: Vec<_> = all.collect();
        all.sort_unstable_by_key(|(index, topic)| (*index, topic.number));
        all
    }

    pub(super) fn racks<'a>(&self, members: &'a [AssignorMember]) -> Vec<Option<&'a str>> {
        self.members.iter().map(|member| members[*member].rack.as_deref()).collect()
    }
}

/// A topic in a [`TopicPool`].
#[derive(Clone, Debug, Default)]
pub struct PoolTopic {
    /// The topic's number.
    pub number: usize,
    /// The partition count.
    pub partitions: i32,
    /// For each partition, the racks that have a replica. May be empty.
    pub racks: Vec<Vec<String>>,
}

impl PoolTopic {
    pub(super) fn racks_of(&self, partition: i32) -> &[String] {
        usize::try_from(partition).ok().and_then(|at| self.racks.get(at)).map_or(&[], Vec::as_slice)
    }
}
