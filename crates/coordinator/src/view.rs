//! The cluster metadata and the group configs, as a coordinator sees them.

use std::fmt::Debug;
use std::sync::Arc;

use chronik_base::{Timestamp, TopicId};

use crate::group_type::GroupType;

/// An immutable snapshot of the metadata. [`Event::MetadataChanged`](crate::Event::MetadataChanged) replaces it.
pub trait MetadataView: Debug + Send + Sync {
    /// Looks up a topic by name.
    fn topic(&self, name: &str) -> Option<TopicView>;
    /// Looks up a topic by id.
    fn topic_by_id(&self, id: TopicId) -> Option<TopicView>;
    /// Returns the racks of a partition's replicas, sorted and without duplicates.
    fn racks(&self, topic: TopicId, partition: i32) -> Vec<String>;
    /// Returns a number that changes whenever a regular expression may match other topics. It is never negative.
    fn topics_version(&self) -> i64;
    /// Returns the effective configs of a group.
    fn settings(&self, group: &str, group_type: GroupType) -> GroupSettings;
    /// Returns the stage of a topic that a cluster link has created.
    fn mirror(&self, _topic: TopicId) -> Option<MirrorView> {
        None
    }
}

/// The stage of a cluster link's topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MirrorView {
    /// It follows its source.
    Following,
    /// It is about to be promoted.
    Sealing,
    /// It was promoted at this wall-clock time, in milliseconds.
    Promoted(Timestamp),
}

/// A topic in a [`MetadataView`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicView {
    /// The topic's id.
    pub id: TopicId,
    /// The topic's name.
    pub name: Arc<str>,
    /// The number of partitions.
    pub partitions: i32,
}

/// The configs of a consumer, share or Streams group, without the prefix of its type. `Default` has Kafka's timeouts
/// and no delays.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSettings {
    /// `session.timeout.ms`.
    pub session_timeout_ms: u64,
    /// `heartbeat.interval.ms`.
    pub heartbeat_interval_ms: i32,
    /// `assignment.interval.ms`: the minimum time between two target assignments.
    pub assignment_interval_ms: u64,
    /// With more assigned partitions and subscribed topics in all members, the caller computes the assignment.
    pub inline_assignment_max: usize,
    /// `initial.rebalance.delay.ms`: how long the first assignment waits for more members.
    pub initial_delay_ms: u64,
    /// `max.size`: the maximum number of members.
    pub max_size: usize,
    /// `num.standby.replicas` of a Streams group.
    pub standby_replicas: usize,
    /// `rack.aware.assignment.tags` of a Streams group.
    pub rack_aware_tags: Vec<String>,
    /// `task.offset.interval.ms` of a Streams group.
    pub task_offset_interval_ms: i32,
    /// `acceptable.recovery.lag` of a Streams group, in records.
    pub acceptable_recovery_lag: i64,
}

impl Default for GroupSettings {
    fn default() -> Self {
        Self {
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            assignment_interval_ms: 0,
            inline_assignment_max: usize::MAX,
            initial_delay_ms: 0,
            max_size: usize::MAX,
            standby_replicas: 0,
            rack_aware_tags: Vec::new(),
            task_offset_interval_ms: 60_000,
            acceptable_recovery_lag: 10_000,
        }
    }
}

/// The view of a coordinator that has not received one yet.
#[derive(Debug)]
pub(crate) struct NoTopics;

impl MetadataView for NoTopics {
    fn topic(&self, _name: &str) -> Option<TopicView> {
        None
    }

    fn topic_by_id(&self, _id: TopicId) -> Option<TopicView> {
        None
    }

    fn racks(&self, _topic: TopicId, _partition: i32) -> Vec<String> {
        Vec::new()
    }

    fn topics_version(&self) -> i64 {
        0
    }

    fn settings(&self, _group: &str, _group_type: GroupType) -> GroupSettings {
        GroupSettings::default()
    }
}
