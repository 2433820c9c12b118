//! Computes the target assignment of a group, and notices when the metadata requires a new one.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher;
use std::sync::Arc;

use super::group::{ModernGroup, UNIT_BYTES};
use super::record_part::RecordPart;
use crate::assignor::Assignor;
use crate::context::GroupContext;
use crate::event::Action;
use crate::group_type::GroupType;
use crate::limits::CoordinatorResource;
use crate::member_profile::WorkUnit;
use crate::metadata_hash::{MetadataHasher, hash_topics};
use crate::modern_request::GroupError;
use crate::partition_assignment::{AssignedMember, AssignmentJob, ComputedAssignment, subscriptions};
use crate::view::MetadataView;

/// How long a group whose assignment exceeded the node's limits waits before it tries again, in milliseconds.
const RETRY_MS: u64 = 1_000;

/// Each member's target assignment.
pub(super) type TargetAssignment = Vec<(Arc<str>, BTreeSet<WorkUnit>)>;

impl ModernGroup {
    /// Reloads the group's configs after a metadata change, and raises the epoch if the assignment is affected.
    pub(crate) fn refresh(&mut self, ctx: &GroupContext) {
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

    /// Returns the topics that any member reads.
    pub(crate) fn subscribed_topics(&self) -> BTreeSet<Arc<str>> {
        match &self.streams {
            Some(streams) if !self.members.is_empty() => streams.input_topics().map(Arc::from).collect(),
            _ => {
                let profiles = self.members.values().map(|member| member.profile());
                subscriptions(profiles, &self.regexes).into_iter().flat_map(|(topics, _)| topics).collect()
            }
        }
    }

    fn has_racks(&self) -> bool {
        self.members.values().any(|member| member.profile().rack_id.is_some())
    }

    pub(super) fn hash(&self, metadata: &dyn MetadataView) -> i64 {
        if let Some(streams) = &self.streams {
            let mut hasher = MetadataHasher::default();
            streams.hash(&self.settings, &mut hasher);
            return hasher.finish().cast_signed();
        }
        let topics = Vec::from_iter(self.subscribed_topics().iter().filter_map(|name| metadata.topic(name)));
        hash_topics(metadata, &topics, self.has_racks())
    }

    /// Returns the assignor that most members prefer, or else the default.
    pub(super) fn assignor(&self, ctx: &GroupContext) -> Assignor {
        let votes = |assignor: &Assignor| {
            self.members.values().filter(|member| member.profile().assignor == Some(*assignor)).count()
        };
        ctx.config.assignors.iter().rev().copied().max_by_key(votes).unwrap_or(Assignor::Uniform)
    }

    /// Computes the target assignment if it is outdated and the assignment interval has passed. A large one is left to
    /// the caller, and the changes until its result arrives go into the next.
    pub(crate) fn assign_if_due(&mut self, ctx: &mut GroupContext) -> Result<(), GroupError> {
        self.running_job.take_if(|_| self.members.is_empty());
        if self.epoch == self.assignment_epoch
            || ctx.now.monotonic_ms < self.next_assignment_ms
            || self.running_job.is_some()
        {
            return Ok(());
        }
        if let Some(streams) = &self.streams {
            let count = if self.members.is_empty() { 0 } else { streams.task_count(&self.settings) };
            self.admit_units(ctx, count)?;
            self.set_targets(ctx, self.epoch, self.assign_tasks(), self.hash(&*ctx.metadata));
            return Ok(());
        }
        ctx.job_count += 1;
        let members = self.members.values().map(|member| AssignedMember {
            id: member.id.clone(),
            profile: member.profile().clone(),
            target: member.target.clone(),
        });
        let job = AssignmentJob {
            group: self.id.clone(),
            number: ctx.job_count,
            epoch: self.epoch,
            assignor: (self.group_type != GroupType::Share).then(|| self.assignor(ctx)),
            members: members.collect(),
            regexes: self.regexes.clone(),
            metadata: ctx.metadata.clone(),
        };
        let size = |AssignedMember { profile, target, .. }: &AssignedMember| {
            let matched = profile.regex.as_ref().and_then(|regex| self.regexes.get(regex));
            target.len() + profile.topics.len() + matched.map_or(0, |matched| matched.topics.len())
        };
        if job.members.iter().map(size).sum::<usize>() <= self.settings.inline_assignment_max {
            return self.apply(ctx, job.run());
        }
        self.running_job = Some(job.number);
        ctx.actions.push(Action::Assign(Box::new(job)));
        Ok(())
    }

    /// Handles the result of an [`Action::Assign`].
    pub(crate) fn on_assigned(&mut self, ctx: &mut GroupContext, computed: ComputedAssignment) {
        if self.running_job.take_if(|number| *number == computed.job.number).is_some() {
            if !Arc::ptr_eq(&computed.job.metadata, &ctx.metadata) {
                // The next heartbeat compares the hash.
                self.metadata_number = 0;
            }
            // The limit is reported, and a later heartbeat retries.
            let _: Result<(), GroupError> = self.apply(ctx, computed);
        }
    }

    fn apply(
        &mut self,
        ctx: &mut GroupContext,
        ComputedAssignment { job, topics, metadata_hash }: ComputedAssignment,
    ) -> Result<(), GroupError> {
        self.admit_units(ctx, job.members.iter().map(|member| member.target.len()).sum())?;
        if self.group_type == GroupType::Share {
            topics.iter().try_for_each(|topic| self.add_share_topic(ctx, topic))?;
        }
        let mut targets = BTreeMap::from_iter(self.members.keys().map(|id| (id.clone(), BTreeSet::new())));
        for AssignedMember { id, profile, target } in job.members {
            // A static member may have returned with another id.
            let id =
                self.static_member(profile.instance_id.as_deref()).map_or(id, |member| member.id.clone());
            targets.entry(id).and_modify(|own| own.extend(target));
        }
        self.set_targets(ctx, job.epoch, targets.into_iter().collect(), metadata_hash);
        Ok(())
    }

    fn set_targets(&mut self, ctx: &GroupContext, epoch: i32, targets: TargetAssignment, metadata_hash: i64) {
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
        (self.metadata_hash, self.assignment_epoch) = (metadata_hash, epoch);
        self.assignment_timestamp_ms = ctx.now.wall_ms;
        self.next_assignment_ms = ctx.after(self.settings.assignment_interval_ms);
        self.changed.extend([RecordPart::Epoch, RecordPart::TargetEpoch]);
        self.recharge();
    }

    /// The group counts as over the limit until its targets are set.
    fn admit_units(&mut self, ctx: &mut GroupContext, count: usize) -> Result<(), GroupError> {
        self.next_assignment_ms = ctx.after(self.settings.assignment_interval_ms.max(RETRY_MS));
        self.is_over_limit = true;
        let growth = count.saturating_sub(self.unit_count).saturating_mul(UNIT_BYTES);
        Ok(ctx.admit(&self.id, self.account(), &[(CoordinatorResource::GroupBytes, growth)])?)
    }
}
