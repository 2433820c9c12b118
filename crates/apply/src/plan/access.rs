//! Plans quotas, ACLs and user groups.

use std::collections::BTreeSet;

use chronik_access::{Acl, Permission, Principal, Quotas};

use super::lockout::{AccessState, decides_administration};
use super::planner::{ApplyPlanner, edits};
use crate::change::{ResourceChange, acl_text, entity_text};
use crate::spec::{GroupMembers, SpecSection};

/// The most users in one change of a group.
const MEMBERS_MAX: usize = 1_000;

pub(super) fn quotas(planner: &mut ApplyPlanner<'_>) {
    let (Some(declared), current) = (&planner.spec.quotas, &planner.resources.quotas) else { return };
    let none = Quotas::new();
    for entity in declared.keys().chain(current.keys()).collect::<BTreeSet<_>>() {
        let edits =
            edits(current.get(entity).unwrap_or(&none), declared.get(entity).unwrap_or(&none), |key| {
                planner.prune_or_keep(SpecSection::Quotas, format!("{key} of {}", entity_text(entity)))
            });
        if !edits.is_empty() {
            planner.add(ResourceChange::AlterQuotas(entity.clone(), edits));
        }
    }
}

pub(super) fn acls_and_groups(planner: &mut ApplyPlanner<'_>) {
    let resources = planner.resources;
    let (mut created, mut deleted) = acl_changes(planner);
    let (added, removed) = member_changes(planner);

    let before = AccessState {
        acls: resources.acls.iter().flatten().collect(),
        groups: resources.user_groups.clone().unwrap_or_default(),
    };
    let mut state = before.clone();
    state.acls.extend(&created);
    for (group, users) in &added {
        state.groups.entry(group.clone()).or_default().extend(users.iter().cloned());
    }
    let denied: BTreeSet<&str> = (state.acls.iter())
        .filter(|acl| acl.permission == Permission::Deny && acl.principal.is_group())
        .map(|acl| acl.principal.name())
        .collect();
    // Everything is added before anything is removed, and a denial in between would stop the run.
    let half_way = planner.options.operator.lockout(resources, &before, &state);
    for acl in &deleted {
        state.acls.remove(acl);
    }
    for (group, users) in &removed {
        state.groups.entry(group.clone()).or_default().retain(|user| !users.contains(user));
    }
    planner.plan.lockout = planner.options.operator.lockout(resources, &before, &state).or(half_way);

    // A run that stops half-way must leave its administrators, and no allow without the deny that limits it. So denials
    // and the members of their groups come first, and go last.
    let rank =
        |acl: &&Acl| (!(decides_administration(acl) && acl.permission == Permission::Allow), acl.permission);
    created.sort_by_key(rank);
    deleted.sort_by_key(rank);
    let in_order = |acls: &[&Acl],
                    groups: &GroupMembers,
                    of_acl: fn(Acl) -> ResourceChange,
                    of_group: fn(String, Vec<Principal>) -> ResourceChange| {
        let (first, last): (Vec<&Acl>, Vec<&Acl>) =
            acls.iter().copied().partition(|acl| rank(acl) != (true, Permission::Allow));
        let mut changes: Vec<ResourceChange> = first.into_iter().cloned().map(of_acl).collect();
        let mut groups: Vec<_> = groups.iter().collect();
        groups.sort_by_key(|(group, _)| !denied.contains(group.as_str()));
        for (group, users) in groups {
            let users: Vec<Principal> = users.iter().cloned().collect();
            changes.extend(users.chunks(MEMBERS_MAX).map(|some| of_group(group.clone(), some.to_vec())));
        }
        changes.extend(last.into_iter().cloned().map(of_acl));
        changes
    };
    let additions = in_order(&created, &added, ResourceChange::CreateAcl, ResourceChange::AddMembers);
    let removals = in_order(&deleted, &removed, ResourceChange::DeleteAcl, ResourceChange::RemoveMembers);
    additions.into_iter().chain(removals.into_iter().rev()).for_each(|change| planner.add(change));
}

/// Returns the ACLs to create and to delete.
fn acl_changes<'a>(planner: &mut ApplyPlanner<'a>) -> (Vec<&'a Acl>, Vec<&'a Acl>) {
    let (Some(declared), resources) = (&planner.spec.acls, planner.resources) else {
        return Default::default();
    };
    let Some(current) = &resources.acls else {
        if !declared.is_empty() {
            planner.conflict(
                "the file has ACLs, but the cluster enforces none: set `security` or `authorizer.class.name` on its nodes".to_owned(),
            );
        }
        return Default::default();
    };
    let created: Vec<&Acl> = declared.difference(current).collect();
    reject_mistakes(planner, &created);
    let deleted =
        current.difference(declared).filter(|acl| planner.prune_or_keep(SpecSection::Acls, acl_text(acl)));
    (created, deleted.collect())
}

/// Returns the members to add and to remove.
fn member_changes(planner: &mut ApplyPlanner<'_>) -> (GroupMembers, GroupMembers) {
    let (Some(declared), resources) = (&planner.spec.user_groups, planner.resources) else {
        return Default::default();
    };
    let Some(current) = &resources.user_groups else {
        if !declared.is_empty() {
            planner.conflict(
                "the file has user groups, but the brokers do not serve /v1/user-groups: check that they are Chronik nodes of this version".to_owned(),
            );
        }
        return Default::default();
    };
    let lacking = |all: &GroupMembers, others: &GroupMembers| -> GroupMembers {
        let none = BTreeSet::new();
        all.iter().map(|(group, users)| (group.clone(), users - others.get(group).unwrap_or(&none))).collect()
    };
    let mut removed = lacking(current, declared);
    for (group, users) in &mut removed {
        users.retain(|user| planner.prune_or_keep(SpecSection::UserGroups, format!("{user} in {group}")));
    }
    (lacking(declared, current), removed)
}

/// Existing ACLs pass, so that a file that was once applied does not keep a node from starting.
fn reject_mistakes(planner: &mut ApplyPlanner<'_>, created: &[&Acl]) {
    let mistakes: BTreeSet<&String> =
        created.iter().filter_map(|acl| planner.spec.acl_mistakes.get(*acl)).collect();
    let problems =
        mistakes.iter().map(|mistake| format!("{mistake}. If you mean exactly this, add `literal: true`"));
    planner.plan.problems.extend(problems);
}
