//! One member of a consumer, share or Streams group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::TopicId;
use chronik_protocol::Str;
use chronik_protocol::messages::streams_group_heartbeat::TaskOffset;

use crate::departure::DepartureReason;
use crate::limits::{Charge, CoordinatorResource, UsageAccount};
use crate::member_profile::{MemberProfile, NAME_OVERHEAD, WorkSource, WorkUnit};
use crate::timers::TimerHandle;

/// The member epoch with which a member leaves.
pub(crate) const LEAVE_EPOCH: i32 = -1;
/// The member epoch of a static member that has left, and whose assignment awaits its return.
pub(super) const STATIC_LEAVE_EPOCH: i32 = -2;

/// Units, each with the epoch in which the member received it (KIP-1251).
pub(super) type HeldUnits = BTreeMap<WorkUnit, i32>;

/// A member.
#[derive(Debug)]
pub(crate) struct ModernMember {
    pub(crate) id: Arc<str>,
    /// `None` only during loading, until the member's metadata record is read.
    profile: Option<MemberProfile>,
    pub(crate) epoch: i32,
    /// The epoch that the member still has if the response with the current one was lost.
    pub(crate) previous_epoch: i32,
    pub(crate) target: BTreeSet<WorkUnit>,
    pub(crate) assigned: HeldUnits,
    /// Units that the member has lost, and has not given up yet.
    pub(crate) revoking: HeldUnits,
    /// The changelog offsets and end offsets that a Streams member last reported. They are not stored.
    pub(crate) task_offsets: [Vec<TaskOffset>; 2],
    pub(super) session_deadline: u64,
    /// When the member is removed unless it has revoked, rejoined or synced, and for which reason.
    pub(crate) rebalance_deadline: Option<(u64, DepartureReason)>,
    /// Fires at or before the earlier deadline.
    pub(crate) timer: Option<TimerHandle>,
    charge: Charge,
}

impl ModernMember {
    pub(crate) fn new(id: Arc<str>, account: &UsageAccount) -> Box<Self> {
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

    pub(crate) fn profile(&self) -> &MemberProfile {
        static BLANK: std::sync::LazyLock<MemberProfile> = std::sync::LazyLock::new(MemberProfile::default);
        self.profile.as_ref().unwrap_or(&BLANK)
    }

    pub(crate) fn set_profile(&mut self, profile: MemberProfile) {
        self.profile = Some(profile);
        self.recharge();
    }

    pub(crate) fn recharge(&mut self) {
        let offsets = self.task_offsets.iter().map(|offsets| task_offset_bytes(offsets)).sum::<usize>();
        self.charge.set([1, self.id.len() + self.profile().bytes() + offsets]);
    }

    pub(crate) fn is_classic(&self) -> bool {
        self.profile().classic.is_some()
    }

    pub(crate) fn rebalance_timeout_ms(&self) -> u64 {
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
pub(crate) fn task_offset_bytes(offsets: &[TaskOffset]) -> usize {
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
pub(crate) fn by_topic<'a>(
    units: impl IntoIterator<Item = &'a WorkUnit>,
) -> impl Iterator<Item = (TopicId, Vec<i32>)> {
    by_source(units).into_iter().filter_map(|(source, partitions)| match source {
        WorkSource::Topic(id) => Some((*id, partitions)),
        _ => None,
    })
}

/// Returns the active or the standby tasks among sorted units, by subtopology.
pub(crate) fn by_subtopology<'a>(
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
pub(crate) fn units_of(source: WorkSource, indexes: &[i32]) -> impl Iterator<Item = WorkUnit> + '_ {
    indexes.iter().map(move |index| (source.clone(), *index))
}
