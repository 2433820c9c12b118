//! Computes the target assignment of a group, and notices when the metadata requires a new one.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher;
use std::sync::Arc;

use super::group::{ModernGroup, UNIT_BYTES};
use super::member::{ModernMember, WorkSource, WorkUnit};
use super::records::RecordPart;
use super::request::GroupError;
use crate::assignor::{Assignor, AssignorMember, PoolTopic, TopicPool, assign_shared};
use crate::context::GroupContext;
use crate::group_type::GroupType;
use crate::limits::CoordinatorResource;
use crate::view::{MetadataView, TopicView};

/// How long a group whose assignment exceeded the node's limits waits before it tries again, in milliseconds.
const RETRY_MS: u64 = 1_000;

/// Each member's target assignment.
pub(super) type TargetAssignment = Vec<(Arc<str>, BTreeSet<WorkUnit>)>;

/// FNV-1a. The result is stored, so it must not depend on the build.
pub(super) struct MetadataHasher(u64);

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

impl ModernGroup {
    /// Reloads the group's configs after a metadata change, and raises the epoch if the assignment is affected.
    pub(super) fn refresh(&mut self, ctx: &GroupContext) {
        if self.metadata_number == ctx.metadata_number {
            return;
        }
        self.metadata_number = ctx.metadata_number;
        self.settings = ctx.metadata.settings(&self.id, self.group_type);
        if let Some(streams) = &mut self.streams {
            streams.configure(&*ctx.metadata);
        }
        let is_current = self.epoch == self.assignment_epoch && !self.members.is_empty();
        if is_current && self.hash(&*ctx.metadata) != self.metadata_hash {
            self.raise_epoch();
        }
    }

    /// Groups the members' positions by subscription.
    fn subscriptions(&self, members: &[&ModernMember]) -> Vec<(BTreeSet<Arc<str>>, Vec<usize>)> {
        let mut alike: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for (at, member) in members.iter().enumerate() {
            alike.entry((&member.profile().topics, &member.profile().regex)).or_default().push(at);
        }
        let subscriptions = alike.into_iter().map(|((names, regex), members)| {
            let matched =
                regex.iter().filter_map(|regex| self.regexes.get(regex)).flat_map(|found| &found.topics);
            (names.iter().chain(matched).cloned().collect(), members)
        });
        subscriptions.collect()
    }

    /// Returns the topics that any member reads.
    pub(crate) fn subscribed_topics(&self) -> BTreeSet<Arc<str>> {
        match &self.streams {
            Some(streams) if !self.members.is_empty() => streams.input_topics().map(Arc::from).collect(),
            _ => {
                let members: Vec<_> = self.members.values().map(Box::as_ref).collect();
                self.subscriptions(&members).into_iter().flat_map(|(topics, _)| topics).collect()
            }
        }
    }

    fn has_racks(&self) -> bool {
        self.members.values().any(|member| member.profile().rack_id.is_some())
    }

    pub(super) fn hash(&self, metadata: &dyn MetadataView) -> i64 {
        let mut hasher = MetadataHasher::default();
        if let Some(streams) = &self.streams {
            streams.hash(&self.settings, &mut hasher);
            return hasher.finish().cast_signed();
        }
        let has_racks = self.has_racks();
        for topic in self.subscribed_topics().iter().filter_map(|name| metadata.topic(name)) {
            hasher.write(&topic.id.0);
            hasher.write(&topic.partitions.to_be_bytes());
            for partition in (0..topic.partitions).filter(|_| has_racks) {
                hasher.write(metadata.racks(topic.id, partition).join(",").as_bytes());
            }
        }
        hasher.finish().cast_signed()
    }

    /// Returns the assignor that most members prefer, or else the default.
    pub(super) fn assignor(&self, ctx: &GroupContext) -> Assignor {
        let votes = |assignor: &Assignor| {
            self.members.values().filter(|member| member.profile().assignor == Some(*assignor)).count()
        };
        ctx.config.assignors.iter().rev().copied().max_by_key(votes).unwrap_or(Assignor::Uniform)
    }

    /// Computes the target assignment if it is outdated and the assignment interval has passed.
    pub(super) fn assign_if_due(&mut self, ctx: &mut GroupContext) -> Result<(), GroupError> {
        if self.epoch == self.assignment_epoch || ctx.now.monotonic_ms < self.next_assignment_ms {
            return Ok(());
        }
        self.next_assignment_ms = ctx.after(self.settings.assignment_interval_ms.max(RETRY_MS));
        self.is_over_limit = true;
        let targets = match &self.streams {
            Some(streams) => {
                let count = if self.members.is_empty() { 0 } else { streams.task_count(&self.settings) };
                self.admit_units(ctx, count)?;
                self.assign_tasks()
            }
            None => self.assign_partitions(ctx)?,
        };
        self.is_over_limit = false;
        self.unit_count = targets.iter().map(|(_, target)| target.len()).sum();
        for (id, target) in targets {
            if let Some(member) = self.members.get_mut(&id).filter(|member| member.target != target) {
                member.target = target;
                self.changed.insert(RecordPart::Target(id));
            }
        }
        let used: BTreeSet<_> =
            self.members.values().filter_map(|member| member.profile().regex.as_ref()).collect();
        let unused = self.regexes.extract_if(.., |regex, _| !used.contains(regex));
        self.changed.extend(unused.map(|(regex, _)| RecordPart::Regex(regex)));
        self.metadata_hash = self.hash(&*ctx.metadata);
        self.assignment_epoch = self.epoch;
        self.assignment_timestamp_ms = ctx.now.wall_ms;
        self.next_assignment_ms = ctx.after(self.settings.assignment_interval_ms);
        self.changed.extend([RecordPart::Epoch, RecordPart::TargetEpoch]);
        self.recharge();
        Ok(())
    }

    fn admit_units(&self, ctx: &mut GroupContext, count: usize) -> Result<(), GroupError> {
        let growth = count.saturating_sub(self.unit_count).saturating_mul(UNIT_BYTES);
        Ok(ctx.admit(&self.id, &[(CoordinatorResource::GroupBytes, growth)])?)
    }

    fn assign_partitions(&mut self, ctx: &mut GroupContext) -> Result<TargetAssignment, GroupError> {
        let metadata = ctx.metadata.clone();
        let topics: Vec<TopicView> =
            self.subscribed_topics().iter().filter_map(|name| metadata.topic(name)).collect();
        self.admit_units(ctx, topics.iter().map(|topic| topic.partitions.unsigned_abs() as usize).sum())?;
        if self.group_type == GroupType::Share {
            topics.iter().try_for_each(|topic| self.add_share_topic(ctx, topic))?;
        }
        // Static members come first, so that `range` gives a restarted member the same partitions.
        let mut members: Vec<&ModernMember> = self.members.values().map(Box::as_ref).collect();
        members.sort_by_key(|member| (member.profile().instance_id.is_none(), &member.profile().instance_id));

        let subscriptions = self.subscriptions(&members);
        let mut subscribed_by: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (at, (names, _)) in subscriptions.iter().enumerate() {
            names.iter().for_each(|name| subscribed_by.entry(name).or_default().push(at));
        }
        let has_racks = self.has_racks();
        let mut pools: BTreeMap<Vec<usize>, Vec<PoolTopic>> = BTreeMap::new();
        for (number, topic) in topics.iter().enumerate() {
            let racks =
                (0..topic.partitions).filter(|_| has_racks).map(|index| metadata.racks(topic.id, index));
            let pool = pools.entry(subscribed_by.remove(&*topic.name).unwrap_or_default()).or_default();
            pool.push(PoolTopic { number, partitions: topic.partitions, racks: racks.collect() });
        }
        let pools: Vec<TopicPool> = (pools.into_iter())
            .map(|(subscribers, topics)| {
                let members =
                    subscribers.iter().filter_map(|at| subscriptions.get(*at)).flat_map(|(_, of)| of);
                let mut members: Vec<usize> = members.copied().collect();
                members.sort();
                TopicPool { members, topics }
            })
            .filter(|pool| !pool.members.is_empty())
            .collect();

        let sources: Vec<WorkSource> = topics.iter().map(|topic| WorkSource::Topic(topic.id)).collect();
        let numbers: BTreeMap<&WorkSource, usize> = sources.iter().zip(0..).collect();
        let inputs: Vec<AssignorMember> = (members.iter())
            .map(|member| {
                let previous =
                    member.target.iter().filter_map(|(source, index)| Some((*numbers.get(source)?, *index)));
                AssignorMember { rack: member.profile().rack_id.clone(), previous: previous.collect() }
            })
            .collect();
        let assignment = match self.group_type {
            GroupType::Share => assign_shared(&inputs, &pools),
            _ => self.assignor(ctx).assign(&inputs, &pools),
        };
        let targets = members.iter().zip(assignment).map(|(member, partitions)| {
            let units = partitions
                .into_iter()
                .filter_map(|(number, index)| Some((sources.get(number)?.clone(), index)));
            (member.id.clone(), units.collect())
        });
        Ok(targets.collect())
    }
}
