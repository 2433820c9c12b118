//! Plans SCRAM users.

use chronik_access::Principal;

use super::lockout::{Operator, is_super_user};
use super::planner::ApplyPlanner;
use crate::change::ResourceChange;
use crate::spec::SpecSection;

pub(super) fn users(planner: &mut ApplyPlanner<'_>) {
    let (Some(declared), resources) = (&planner.spec.users, planner.resources) else { return };
    if let Some(error) = &resources.password_check_error {
        planner.plan.warnings.push(format!(
            "the passwords of existing users were not compared, and stay as they are: {error}"
        ));
    }
    let mut changes = Vec::new();
    let has_admin_file = resources.broker_values("admin.password.file").any(|path| !path.is_empty());
    for (name, password) in declared {
        match resources.users.get(name) {
            _ if name == "admin" && has_admin_file => {
                planner.conflict(
                    "the password of user admin comes from admin.password.file: remove the entry".to_owned(),
                );
            }
            None => changes.push((name, ResourceChange::CreateUser(name.clone(), password.clone()))),
            Some(user) if user.has_other_password => {
                changes.push((name, ResourceChange::SetPassword(name.clone(), password.clone())));
            }
            Some(_) => {}
        }
    }
    let operator = &planner.options.operator;
    let is_own = |name: &str| *operator == Operator::Principal(Principal::user(name));
    for (name, user) in resources.users.iter().filter(|(name, _)| !declared.contains_key(*name)) {
        if planner.prune_or_keep(SpecSection::Users, name.clone()) {
            if is_own(name) || is_super_user(resources, &Principal::user(name)) {
                planner
                    .plan
                    .lockout
                    .get_or_insert(format!("User:{name} is deleted, and can no longer authenticate"));
            }
            changes.push((name, ResourceChange::DeleteUser(name.clone(), user.mechanisms.clone())));
        }
    }
    // After a change of its own user, the run may be unable to log in again.
    changes.sort_by_key(|(name, _)| is_own(name));
    changes.into_iter().for_each(|(_, change)| planner.add(change));
}
