//! Keeps the ACLs and quotas that a link syncs within this cluster's limits.

use chronik_access::Permission;
use chronik_config::NodeConfig;
use chronik_meta::{SecurityBudget, SecurityLimitError, SecurityLimits, SecurityMetadata};
use chronik_status::LinkSyncStatus;

use super::acl_plan::AclSyncPlan;
use super::quota_plan::QuotaSyncChange;

fn limits(config: &NodeConfig) -> SecurityLimits {
    SecurityLimits { acls: config.max_acls, users: config.max_users, quotas: config.max_quotas }
}

/// Omits the additions that exceed `max.acls`, and the removals that are not safe without them. A plan that removes as
/// many ACLs as it adds always fits.
pub(super) fn limit_acls(
    stored: &SecurityMetadata,
    config: &NodeConfig,
    plan: &mut AclSyncPlan,
    status: &mut LinkSyncStatus,
) {
    let freed = plan.removed.iter().filter(|acl| stored.acls().contains(acl)).count();
    if plan.added.len()
        <= config.max_acls.saturating_sub(stored.acls().len().saturating_sub(freed)).max(freed)
    {
        return;
    }
    let mut budget = SecurityBudget::new(stored, limits(config));
    let mut added = plan.added.iter().enumerate();
    let Some((fitting, error)) = added.find_map(|(at, acl)| Some((at, budget.admit_acl(acl).err()?))) else {
        return;
    };
    report(status, plan.added.len() - fitting, "ACLs", &error);
    // Denials lead, so no permission is added without them.
    plan.added.truncate(fitting);
    // An omitted denial may replace a removed one. And with that setting, a resource is open without its last ACL.
    plan.removed.retain(|acl| acl.permission == Permission::Allow && !config.allow_everyone_if_no_acl_found);
}

/// Omits the new entities that exceed `max.quotas`.
pub(super) fn limit_quotas(
    stored: &SecurityMetadata,
    config: &NodeConfig,
    plan: Vec<QuotaSyncChange>,
    status: &mut LinkSyncStatus,
) -> Vec<QuotaSyncChange> {
    let mut budget = SecurityBudget::new(stored, limits(config));
    let (mut fitting, mut last_error) = (Vec::new(), None);
    for change in &plan {
        match budget.admit_quotas(&change.0, &change.1) {
            Ok(()) => fitting.push(change.clone()),
            Err(error) => last_error = Some(error),
        }
    }
    if let Some(error) = last_error {
        report(status, plan.len() - fitting.len(), "quota entities", &error);
    }
    fitting
}

fn report(status: &mut LinkSyncStatus, omitted: usize, what: &str, error: &SecurityLimitError) {
    status.count = status.count.saturating_sub(omitted as u64);
    status.error = Some(format!("failed to store {omitted} of the source's {what}. {error}"));
}

#[cfg(test)]
mod tests {
    use chronik_access::{
        Acl, EntityKind, Limit, Operation, Pattern, Principal, QuotaEntity, QuotaKey, ResourceKind,
    };
    use chronik_meta::{Command, Image};

    use super::*;

    fn config(max: usize) -> NodeConfig {
        NodeConfig { max_acls: max, max_quotas: max, ..NodeConfig::default() }
    }

    /// Names that begin with `!` are denials.
    fn acls(names: &[&str]) -> Vec<Acl> {
        let acl = |name: &&str| Acl {
            kind: ResourceKind::Topic,
            pattern: Pattern::Literal((*name).to_owned()),
            principal: Principal::user("a"),
            host: "*".to_owned(),
            operation: Operation::Read,
            permission: if name.starts_with('!') { Permission::Deny } else { Permission::Allow },
        };
        names.iter().map(acl).collect()
    }

    fn plan(added: &[&str], removed: &[&str]) -> AclSyncPlan {
        AclSyncPlan { added: acls(added), removed: acls(removed) }
    }

    #[test]
    fn acls_are_replaced_and_revoked_at_the_limit_but_not_added() {
        let mut image = Image::default();
        image.apply(&Command::CreateAcls { acls: acls(&["a", "!b"]) });
        let limited = |config: NodeConfig, added: &[&str]| {
            let (mut plan, mut status) = (plan(added, &["a", "!b"]), LinkSyncStatus::default());
            limit_acls(image.security(), &config, &mut plan, &mut status);
            (plan, status.error)
        };
        assert_eq!(limited(config(1), &["!c", "d"]), (plan(&["!c", "d"], &["a", "!b"]), None));
        assert_eq!(limited(config(3), &["!c", "d", "e"]), (plan(&["!c", "d", "e"], &["a", "!b"]), None));
        let error = "failed to store 3 of the source's ACLs. The cluster would have 4 ACLs, but max.acls is 3: delete \
                     unused ACLs, or raise the setting.";
        let too_many = ["!c", "d", "e", "f"];
        assert_eq!(limited(config(3), &too_many), (plan(&["!c"], &["a"]), Some(error.to_owned())));
        let open = NodeConfig { allow_everyone_if_no_acl_found: true, ..config(3) };
        assert_eq!(limited(open, &too_many).0, plan(&["!c"], &[]));
    }

    #[test]
    fn only_new_quota_entities_are_omitted_at_the_limit() {
        let set = |user: &str| {
            let entity = QuotaEntity::from([(EntityKind::User, Some(user.to_owned()))]);
            (entity, vec![(QuotaKey::ProducerByteRate, Some(Limit::from(5.0)))])
        };
        let (mut image, (entity, changes)) = (Image::default(), set("stored"));
        image.apply(&Command::AlterQuotas { entity, changes });
        let mut status = LinkSyncStatus { count: 3, ..LinkSyncStatus::default() };
        let plan =
            limit_quotas(image.security(), &config(2), ["a", "b", "stored"].map(set).to_vec(), &mut status);
        assert_eq!((plan, status.count), (["a", "stored"].map(set).to_vec(), 2));
        assert!(status.error.unwrap().contains("3 quota entities, but max.quotas is 2"));
    }
}
