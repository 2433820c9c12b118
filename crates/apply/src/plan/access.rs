//! Plans quotas and ACLs.

use std::collections::BTreeSet;

use chronik_access::{Acl, Permission, Quotas};

use super::lockout::decides_administration;
use super::planner::{ApplyPlanner, edits};
use crate::change::{ResourceChange, acl_text, entity_text};
use crate::spec::SpecSection;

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

pub(super) fn acls(planner: &mut ApplyPlanner<'_>) {
    let (Some(declared), resources) = (&planner.spec.acls, planner.resources) else { return };
    let Some(current) = &resources.acls else {
        if !declared.is_empty() {
            planner.conflict(
                "the file has ACLs, but the cluster enforces none: set `security` or `authorizer.class.name` on its nodes".to_owned(),
            );
        }
        return;
    };
    let mut created: Vec<&Acl> = declared.difference(current).collect();
    check_principals(planner, &created);
    let mut deleted: Vec<&Acl> = current
        .difference(declared)
        .filter(|acl| planner.prune_or_keep(SpecSection::Acls, acl_text(acl)))
        .collect();
    // A run that stops half-way must leave its administrators, and no allow without the deny that limits it.
    let rank =
        |acl: &&Acl| (!(decides_administration(acl) && acl.permission == Permission::Allow), acl.permission);
    created.sort_by_key(rank);
    deleted.sort_by_key(rank);
    let after = if deleted.is_empty() { current | declared } else { declared.clone() };
    planner.plan.lockout = planner.options.operator.lockout(resources, current, &after);
    created.into_iter().for_each(|acl| planner.add(ResourceChange::CreateAcl(acl.clone())));
    deleted.into_iter().rev().for_each(|acl| planner.add(ResourceChange::DeleteAcl(acl.clone())));
}

/// Rejects principals such as `user:al`. Brokers accept them, so existing ACLs may have them and are not checked.
fn check_principals(planner: &mut ApplyPlanner<'_>, created: &[&Acl]) {
    for principal in created.iter().map(|acl| &acl.principal).collect::<BTreeSet<_>>() {
        if principal.kind() != "User" && principal.kind().eq_ignore_ascii_case("User") {
            planner.plan.problems.push(format!(
                "the principal {principal} matches no client, because its type is case-sensitive: write User:{}",
                principal.name()
            ));
        }
    }
}
