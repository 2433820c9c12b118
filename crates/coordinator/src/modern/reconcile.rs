//! Moves one member towards its target assignment, so that no partition or active task ever has two owners.
//!
//! A member that loses units keeps its epoch until it reports that it has given them up. Only then does it get the
//! epoch of the target assignment, and those of its new units that no other member still holds.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::group::ModernGroup;
use super::member::ModernMember;
use super::record_part::RecordPart;
use crate::context::GroupContext;
use crate::departure::DepartureReason;
use crate::group_type::GroupType;
use crate::member_profile::{WorkSource, WorkUnit};

impl ModernGroup {
    /// Takes the next step for a member that claims this epoch and, if it says so, owns exactly these units. Returns
    /// whether its assignment changed.
    pub(super) fn reconcile(
        &mut self,
        ctx: &mut GroupContext,
        id: &Arc<str>,
        claimed_epoch: i32,
        owned: Option<&BTreeSet<WorkUnit>>,
    ) -> bool {
        let is_exclusive = self.group_type != GroupType::Share;
        let Some(member) = self.members.get_mut(id) else { return false };
        if member.is_reconciled(self.assignment_epoch) {
            return false;
        }
        let may_still_own = |member: &ModernMember| {
            is_exclusive && member.revoking.keys().any(|unit| owned.is_none_or(|owned| owned.contains(unit)))
        };
        if may_still_own(member) {
            return self.revoke_unsubscribed(ctx, id);
        }
        let target = &member.target;
        // A standby task that becomes active stays until it can be promoted, and so keeps its state up to date.
        let is_kept = |unit: &WorkUnit| {
            target.contains(unit) || counterpart(unit, true).is_some_and(|active| target.contains(&active))
        };
        let lost: Vec<_> = member.assigned.extract_if(.., |unit, _| !is_kept(unit)).collect();
        let mut has_changed = !lost.is_empty();
        self.release_revoked(id);
        let Some(member) = self.members.get_mut(id) else { return false };
        member.revoking.extend(lost);
        if may_still_own(member) {
            let timeout = member.rebalance_timeout_ms();
            member.rebalance_deadline = Some((ctx.after(timeout), DepartureReason::NotRevoked(timeout)));
        } else {
            self.release_revoked(id);
            has_changed |= self.assign_free_units(id);
        }
        let Some(member) = self.members.get_mut(id) else { return false };
        if member.revoking.is_empty() && member.epoch != self.assignment_epoch {
            (member.previous_epoch, member.epoch) = (claimed_epoch, self.assignment_epoch);
            self.changed.insert(RecordPart::Current(id.clone()));
        }
        if has_changed {
            self.changed.insert(RecordPart::Current(id.clone()));
        }
        has_changed
    }

    /// Adds the partitions of topics that a revoking member no longer subscribes to. Returns whether there were any.
    fn revoke_unsubscribed(&mut self, ctx: &GroupContext, id: &Arc<str>) -> bool {
        let Some(member) = self.members.get_mut(id).filter(|member| !member.is_classic()) else {
            return false;
        };
        let (names, target) = (member.profile().topics.clone(), &member.target);
        let matched = member.profile().regex.as_ref().and_then(|regex| self.regexes.get(regex));
        let is_unsubscribed = |unit: &WorkUnit| match unit {
            (WorkSource::Topic(topic), _) if !target.contains(unit) => {
                ctx.metadata.topic_by_id(*topic).is_some_and(|topic| {
                    names.binary_search(&topic.name).is_err()
                        && matched.is_none_or(|matched| matched.topics.binary_search(&topic.name).is_err())
                })
            }
            _ => false,
        };
        let before = member.revoking.len();
        member.revoking.extend(member.assigned.extract_if(.., |unit, _| is_unsubscribed(unit)));
        let has_changed = member.revoking.len() > before;
        self.changed.extend(has_changed.then(|| RecordPart::Current(id.clone())));
        has_changed
    }

    /// Frees the units that a member was revoking.
    pub(super) fn release_revoked(&mut self, id: &Arc<str>) {
        let Some(member) = self.members.get_mut(id).filter(|member| !member.revoking.is_empty()) else {
            return;
        };
        member.rebalance_deadline = None;
        for unit in std::mem::take(&mut member.revoking).into_keys() {
            self.holders.remove(&(unit, id.clone()));
        }
        self.changed.insert(RecordPart::Current(id.clone()));
    }

    /// Returns the units of a member's target that it does not have, and that no other member is in the way of.
    pub(crate) fn free_units<'a>(&'a self, member: &'a ModernMember) -> impl Iterator<Item = &'a WorkUnit> {
        let others = move |unit: WorkUnit| {
            let holders = self.holders.range((unit.clone(), Arc::default())..);
            holders
                .take_while(move |(held, _)| *held == unit)
                .map(|(_, id)| id)
                .filter(move |id| **id != member.id)
        };
        // A process has one state directory per task.
        let runs_in_process = move |unit: WorkUnit| {
            let process = member.profile().process_id();
            others(unit)
                .any(|id| self.members.get(id).is_some_and(|other| other.profile().process_id() == process))
        };
        member.target.iter().filter(move |unit| !member.assigned.contains_key(*unit)).filter(move |unit| {
            let is_blocked = match unit.0 {
                _ if self.group_type == GroupType::Share => false,
                WorkSource::Standby(_) => runs_in_process((*unit).clone()),
                _ => others((*unit).clone()).next().is_some(),
            };
            let other_role = counterpart(unit, true).or_else(|| counterpart(unit, false));
            !is_blocked && !other_role.is_some_and(runs_in_process)
        })
    }

    fn assign_free_units(&mut self, id: &Arc<str>) -> bool {
        let Some(member) = self.members.get(id) else { return false };
        let free: Vec<WorkUnit> = self.free_units(member).cloned().collect();
        let Some(member) = self.members.get_mut(id) else { return false };
        for unit in &free {
            if let Some(standby) = counterpart(unit, false) {
                member.assigned.remove(&standby);
                self.holders.remove(&(standby, id.clone()));
            }
            member.assigned.insert(unit.clone(), self.assignment_epoch);
            self.holders.insert((unit.clone(), id.clone()));
        }
        !free.is_empty()
    }
}

/// Returns the active form of a standby task, or the standby form of an active one.
fn counterpart((source, index): &WorkUnit, is_active: bool) -> Option<WorkUnit> {
    match (source, is_active) {
        (WorkSource::Standby(id), true) => Some((WorkSource::Active(id.clone()), *index)),
        (WorkSource::Active(id), false) => Some((WorkSource::Standby(id.clone()), *index)),
        _ => None,
    }
}
