//! One member of a consumer, share or Streams group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::TopicId;
use chronik_protocol::Str;
use chronik_protocol::messages::consumer_group_records::ClassicMemberMetadata;
use chronik_protocol::messages::streams_group_heartbeat::TaskOffset;

use super::request::HeartbeatSender;
use crate::assignor::Assignor;
use crate::departure::DepartureReason;
use crate::limits::{Charge, CoordinatorResource, UsageAccount};
use crate::timers::TimerHandle;

/// The member epoch with which a member leaves.
pub(super) const LEAVE_EPOCH: i32 = -1;
/// The member epoch of a static member that has left, and whose assignment awaits its return.
pub(super) const STATIC_LEAVE_EPOCH: i32 = -2;
/// The memory overhead of a name in a list, in bytes.
pub(super) const NAME_OVERHEAD: usize = 48;

/// A topic, or one role of the tasks of a subtopology.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WorkSource {
    Topic(TopicId),
    Active(Arc<str>),
    Standby(Arc<str>),
}

/// What is assigned: a partition or a task.
pub(crate) type WorkUnit = (WorkSource, i32);

/// Units, each with the epoch in which the member received it (KIP-1251).
pub(super) type HeldUnits = BTreeMap<WorkUnit, i32>;

/// What a member has reported about itself.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct MemberProfile {
    pub(super) instance_id: Option<Arc<str>>,
    pub(super) rack_id: Option<Arc<str>>,
    pub(super) client_id: Arc<str>,
    pub(super) client_host: Arc<str>,
    pub(super) rebalance_timeout_ms: i32,
    /// Sorted, without duplicates.
    pub(super) topics: Arc<[Arc<str>]>,
    pub(super) regex: Option<Arc<str>>,
    pub(super) assignor: Option<Assignor>,
    /// Set for a member of a consumer group that uses the classic protocol.
    pub(super) classic: Option<Arc<ClassicMemberMetadata>>,
    pub(super) streams: Option<Arc<StreamsProfile>>,
}

/// The part of a profile that only Streams members have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct StreamsProfile {
    pub(super) topology_epoch: i32,
    pub(super) process_id: Arc<str>,
    pub(super) endpoint: Option<(Arc<str>, u16)>,
    pub(super) tags: BTreeMap<Arc<str>, Arc<str>>,
}

impl MemberProfile {
    /// Applies the fields that all heartbeats have. A missing value, or a timeout of -1, is unchanged.
    pub(super) fn update(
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

    pub(super) fn subscribe(&mut self, topics: &[Str]) {
        let topics: BTreeSet<&str> = topics.iter().map(Str::as_str).collect();
        self.topics = topics.into_iter().map(Arc::from).collect();
    }

    /// Returns true if the assignor would treat both profiles alike.
    pub(super) fn is_assigned_like(&self, other: &Self) -> bool {
        (&self.topics, &self.regex, &self.rack_id, self.assignor, &self.streams)
            == (&other.topics, &other.regex, &other.rack_id, other.assignor, &other.streams)
    }

    pub(super) fn process_id(&self) -> &str {
        self.streams.as_ref().map_or("", |streams| &streams.process_id)
    }

    /// Returns the memory that the profile uses, in bytes.
    pub(super) fn bytes(&self) -> usize {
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

/// A member.
#[derive(Debug)]
pub(crate) struct ModernMember {
    pub(super) id: Arc<str>,
    /// `None` only during loading, until the member's metadata record is read.
    profile: Option<MemberProfile>,
    pub(super) epoch: i32,
    /// The epoch that the member still has if the response with the current one was lost.
    pub(super) previous_epoch: i32,
    pub(super) target: BTreeSet<WorkUnit>,
    pub(super) assigned: HeldUnits,
    /// Units that the member has lost, and has not given up yet.
    pub(super) revoking: HeldUnits,
    /// The changelog offsets and end offsets that a Streams member last reported. They are not stored.
    pub(super) task_offsets: [Vec<TaskOffset>; 2],
    pub(super) session_deadline: u64,
    /// When the member is removed unless it has revoked, rejoined or synced, and for which reason.
    pub(super) rebalance_deadline: Option<(u64, DepartureReason)>,
    /// Fires at or before the earlier deadline.
    pub(super) timer: Option<TimerHandle>,
    charge: Charge,
}

impl ModernMember {
    pub(super) fn new(id: Arc<str>, account: &UsageAccount) -> Box<Self> {
        Box::new(Self {
            id,
            profile: None,
            epoch: 0,
            previous_epoch: -1,
            target: BTreeSet::new(),
            assigned: HeldUnits::new(),
            revoking: HeldUnits::new(),
            task_offsets: Default::default(),
            session_deadline: 0,
            rebalance_deadline: None,
            timer: None,
            charge: account.charge([CoordinatorResource::Members, CoordinatorResource::GroupBytes], [1, 0]),
        })
    }

    pub(super) fn has_profile(&self) -> bool {
        self.profile.is_some()
    }

    pub(super) fn profile(&self) -> &MemberProfile {
        static BLANK: std::sync::LazyLock<MemberProfile> = std::sync::LazyLock::new(MemberProfile::default);
        self.profile.as_ref().unwrap_or(&BLANK)
    }

    pub(super) fn set_profile(&mut self, profile: MemberProfile) {
        self.profile = Some(profile);
        self.recharge();
    }

    pub(super) fn recharge(&mut self) {
        let offsets = self.task_offsets.iter().map(|offsets| task_offset_bytes(offsets)).sum::<usize>();
        self.charge.set([1, self.id.len() + self.profile().bytes() + offsets]);
    }

    pub(super) fn is_classic(&self) -> bool {
        self.profile().classic.is_some()
    }

    pub(super) fn rebalance_timeout_ms(&self) -> u64 {
        u64::try_from(self.profile().rebalance_timeout_ms).unwrap_or(0)
    }

    /// Returns the epoch in which the member received a unit that it has not given up.
    pub(super) fn held_since(&self, unit: &WorkUnit) -> Option<i32> {
        self.assigned.get(unit).or_else(|| self.revoking.get(unit)).copied()
    }

    /// Returns true if the member has exactly its part of the target assignment of this epoch.
    pub(super) fn is_reconciled(&self, assignment_epoch: i32) -> bool {
        self.epoch == assignment_epoch && self.revoking.is_empty() && self.assigned.keys().eq(&self.target)
    }
}

/// Returns the memory that reported task offsets use, in bytes.
pub(super) fn task_offset_bytes(offsets: &[TaskOffset]) -> usize {
    offsets.iter().map(|offset| offset.subtopology_id.len() + size_of::<TaskOffset>() + NAME_OVERHEAD).sum()
}

/// Groups sorted units by their source.
pub(super) fn by_source<'a>(
    units: impl IntoIterator<Item = &'a WorkUnit>,
) -> Vec<(&'a WorkSource, Vec<i32>)> {
    let mut sources: Vec<(&WorkSource, Vec<i32>)> = Vec::new();
    for (source, index) in units {
        match sources.last_mut() {
            Some((last, indexes)) if *last == source => indexes.push(*index),
            _ => sources.push((source, vec![*index])),
        }
    }
    sources
}

/// Returns the partitions among sorted units, by topic.
pub(super) fn by_topic<'a>(
    units: impl IntoIterator<Item = &'a WorkUnit>,
) -> impl Iterator<Item = (TopicId, Vec<i32>)> {
    by_source(units).into_iter().filter_map(|(source, partitions)| match source {
        WorkSource::Topic(id) => Some((*id, partitions)),
        _ => None,
    })
}

/// Returns the active or the standby tasks among sorted units, by subtopology.
pub(super) fn by_subtopology<'a>(
    units: impl IntoIterator<Item = &'a WorkUnit>,
    is_active: bool,
) -> impl Iterator<Item = (Str, Vec<i32>)> {
    by_source(units).into_iter().filter_map(move |(source, partitions)| match (source, is_active) {
        (WorkSource::Active(id), true) | (WorkSource::Standby(id), false) => {
            Some((Str::from(&**id), partitions))
        }
        _ => None,
    })
}

/// Returns the units of one source.
pub(super) fn units_of(source: WorkSource, indexes: &[i32]) -> impl Iterator<Item = WorkUnit> + '_ {
    indexes.iter().map(move |index| (source.clone(), *index))
}
