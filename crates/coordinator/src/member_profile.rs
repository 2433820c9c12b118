//! What a member of a consumer, share or Streams group says about itself, and the units of work that it can get.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::TopicId;
use chronik_protocol::Str;
use chronik_protocol::messages::consumer_group_records::ClassicMemberMetadata;

use crate::assignor::Assignor;
use crate::modern_request::HeartbeatSender;

/// The memory overhead of a name in a list, in bytes.
pub(crate) const NAME_OVERHEAD: usize = 48;

/// A topic, or one role of the tasks of a subtopology.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WorkSource {
    Topic(TopicId),
    Active(Arc<str>),
    Standby(Arc<str>),
}

/// What is assigned: a partition or a task.
pub(crate) type WorkUnit = (WorkSource, i32);

/// What a member has reported about itself.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct MemberProfile {
    pub(crate) instance_id: Option<Arc<str>>,
    pub(crate) rack_id: Option<Arc<str>>,
    pub(crate) client_id: Arc<str>,
    pub(crate) client_host: Arc<str>,
    pub(crate) rebalance_timeout_ms: i32,
    /// Sorted, without duplicates.
    pub(crate) topics: Arc<[Arc<str>]>,
    pub(crate) regex: Option<Arc<str>>,
    pub(crate) assignor: Option<Assignor>,
    /// Set for a member of a consumer group that uses the classic protocol.
    pub(crate) classic: Option<Arc<ClassicMemberMetadata>>,
    pub(crate) streams: Option<Arc<StreamsProfile>>,
}

/// The part of a profile that only Streams members have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StreamsProfile {
    pub(crate) topology_epoch: i32,
    pub(crate) process_id: Arc<str>,
    pub(crate) endpoint: Option<(Arc<str>, u16)>,
    pub(crate) tags: BTreeMap<Arc<str>, Arc<str>>,
}

impl MemberProfile {
    /// Applies the fields that all heartbeats have. A missing value, or a timeout of -1, is unchanged.
    pub(crate) fn update(
        &mut self,
        sender: &HeartbeatSender,
        instance_id: Option<&str>,
        rack_id: Option<&str>,
        rebalance_timeout_ms: i32,
    ) {
        self.client_id = sender.client_id.clone();
        self.client_host = sender.client_host.clone();
        self.instance_id = instance_id.map(Arc::from).or(self.instance_id.take());
        self.rack_id = rack_id.map(Arc::from).or(self.rack_id.take());
        if rebalance_timeout_ms != -1 {
            self.rebalance_timeout_ms = rebalance_timeout_ms;
        }
    }

    pub(crate) fn subscribe(&mut self, topics: &[Str]) {
        let topics: BTreeSet<&str> = topics.iter().map(Str::as_str).collect();
        self.topics = topics.into_iter().map(Arc::from).collect();
    }

    /// Returns true if the assignor would treat both profiles alike.
    pub(crate) fn is_assigned_like(&self, other: &Self) -> bool {
        (&self.topics, &self.regex, &self.rack_id, self.assignor, &self.streams)
            == (&other.topics, &other.regex, &other.rack_id, other.assignor, &other.streams)
    }

    pub(crate) fn process_id(&self) -> &str {
        self.streams.as_ref().map_or("", |streams| &streams.process_id)
    }

    /// Returns the memory that the profile uses, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        let optional = [&self.instance_id, &self.rack_id, &self.regex].into_iter().flatten();
        let names = optional.chain([&self.client_id, &self.client_host]).chain(self.topics.iter());
        let protocols = self.classic.iter().flat_map(|classic| &classic.supported_protocols);
        let streams = self.streams.iter().flat_map(|streams| {
            let tags = streams.tags.iter().flat_map(|(key, value)| [key, value]);
            tags.chain([&streams.process_id]).chain(streams.endpoint.iter().map(|(host, _)| host))
        });
        let lengths = names.chain(streams).map(|name| name.len());
        let lengths = lengths.chain(protocols.map(|protocol| protocol.name.len() + protocol.metadata.len()));
        lengths.map(|length| length + NAME_OVERHEAD).sum()
    }
}
