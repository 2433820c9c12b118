//! Compares a file with a cluster. Nothing here does I/O.

mod access;
mod data_loss;
mod defaults;
mod lockout;
mod planner;
mod schemas;
mod topics;
mod users;

pub use self::lockout::Operator;
pub(crate) use self::lockout::decides_administration;
use self::planner::ApplyPlanner;
pub use self::planner::{ApplyOptions, ApplyPlan, PlannedChange};
pub(crate) use self::schemas::WITHOUT_IDS;
use crate::resources::ClusterResources;
use crate::spec::{ClusterSpec, SpecSection};

/// Returns the changes that give a cluster with `resources` what `spec` declares.
///
/// Schemas come first, because their permissions cannot be validated. Groups precede new topics, so that no record is
/// delivered under the defaults. Topics are deleted only once the others exist.
/// Quotas, ACLs, user groups and users come last, because they may restrict the operator.
pub fn plan(spec: &ClusterSpec, resources: &ClusterResources, options: &ApplyOptions) -> ApplyPlan {
    let mut planner = ApplyPlanner { spec, resources, options, plan: ApplyPlan::default() };
    for (section, is_declared) in [
        (SpecSection::Topics, spec.topics.is_some()),
        (SpecSection::Groups, spec.groups.is_some()),
        (SpecSection::Users, spec.users.is_some()),
        (SpecSection::Acls, spec.acls.is_some()),
        (SpecSection::UserGroups, spec.user_groups.is_some()),
        (SpecSection::Quotas, spec.quotas.is_some()),
        (SpecSection::Schemas, spec.schemas.is_some()),
    ] {
        if planner.prunes(section) && !is_declared {
            let name = section.name();
            planner
                .plan
                .problems
                .push(format!("--prune {name} needs a list of {name} in the file; `{name}: []` deletes all"));
        }
    }
    schemas::register(&mut planner);
    let defaults = topics::alter_configs(&mut planner);
    topics::alter_groups(&mut planner);
    topics::create_and_grow(&mut planner);
    defaults::validate_with(&mut planner, &defaults);
    defaults::warn_if_overridden(&mut planner, &defaults);
    schemas::prune(&mut planner);
    topics::prune(&mut planner, &defaults);
    access::quotas(&mut planner);
    access::acls_and_groups(&mut planner);
    users::users(&mut planner);
    planner.plan
}
