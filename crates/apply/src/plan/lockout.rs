//! Finds changes of ACLs and user groups that the operator could not undo: those that take away Alter on the cluster.

use std::collections::{BTreeMap, BTreeSet};

use chronik_access::{Acl, Operation, Permission, Principal, ResourceKind};

use crate::resources::{BrokerLayers, ClusterResources};
use crate::spec::GroupMembers;

/// The settings with which tokens can claim groups.
const CLAIM_SETTINGS: [&str; 2] = ["sasl.oauthbearer.groups.claim.name", "sso.issuer.url"];

/// The ACLs and the local user groups at some point of a run.
#[derive(Clone)]
pub(super) struct AccessState<'a> {
    pub(super) acls: BTreeSet<&'a Acl>,
    pub(super) groups: GroupMembers,
}

/// The identity that applies a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operator {
    /// A client with this principal, which must keep its access.
    Principal(Principal),
    /// A client whose principal only the broker knows, as with a certificate. Every administrator must keep access.
    Unknown,
    /// A node at startup. It never loses records, and some administrator must keep access.
    Node,
}

impl Operator {
    /// Returns whether it is certain that no ACL applies to the operator.
    pub(super) fn is_unrestricted(&self, resources: &ClusterResources) -> bool {
        let on_broker = |broker: &BrokerLayers| match self {
            Self::Principal(principal) => unrestricted(broker).contains(principal),
            _ => false,
        };
        *self == Self::Node || !resources.brokers.is_empty() && resources.brokers.iter().all(on_broker)
    }

    /// Describes how replacing `before` with `after` can lock the operator out.
    pub(super) fn lockout(
        &self,
        resources: &ClusterResources,
        before: &AccessState<'_>,
        after: &AccessState<'_>,
    ) -> Option<String> {
        let settings: Vec<&str> = resources.broker_values("allow.everyone.if.no.acl.found").collect();
        // If the setting is unknown, assume that access depends on it now, and that it does not help later.
        let before = Administrators::new(before, settings.is_empty() || settings.contains(&"true"));
        let is_open = before.is_open || !settings.is_empty() && !settings.contains(&"false");
        let after = Administrators::new(after, is_open);
        let loses = |principal: &&Principal| after.restricts(&before, principal);
        let principal = match self {
            Self::Principal(principal) => {
                Some(principal).filter(loses).filter(|_| !self.is_unrestricted(resources))
            }
            Self::Unknown => {
                // A token can claim any groups: one that is denied, and one that gives a denied user its access.
                let has_group = before.principals().any(|one| one.is_group() && before.includes(one));
                let is_at_risk =
                    |one: &&Principal| (has_group || one.is_group()) && after.denies_more(&before, one);
                before.principals().chain(after.principals()).find(|one| loses(one) || is_at_risk(one))
            }
            Self::Node => {
                let has_super_user = resources.brokers.iter().any(|broker| !unrestricted(broker).is_empty());
                let is_set = |name: &&str| resources.broker_values(name).any(|value| !value.is_empty());
                let has_claims = CLAIM_SETTINGS.iter().any(is_set);
                // Without claims, a group has only its local members, which count as users.
                let is_client = |principal: &&Principal| has_claims || !principal.is_group();
                let remains =
                    has_super_user || after.principals().filter(is_client).any(|one| after.includes(one));
                before.principals().filter(is_client).find(|principal| !remains && before.includes(principal))
            }
        }?;
        Some(format!("{principal} can lose Alter on the cluster, and with it the permission to change ACLs"))
    }
}

/// Returns whether some broker applies no ACLs to a principal.
pub(super) fn is_super_user(resources: &ClusterResources, principal: &Principal) -> bool {
    resources.brokers.iter().any(|broker| unrestricted(broker).contains(principal))
}

/// Returns the principals to which a broker applies no ACLs.
fn unrestricted(broker: &BrokerLayers) -> Vec<Principal> {
    let value = |name: &str| broker.fixed.get(name).map_or("", String::as_str);
    let super_users = value("super.users").split(';').filter_map(|name| name.trim().parse().ok());
    let admin = (!value("admin.password.file").is_empty()).then(|| Principal::user("admin"));
    let checks_anonymous = value("security") == "required" || !value("authorizer.class.name").is_empty();
    super_users.chain(admin).chain((!checks_anonymous).then(Principal::anonymous)).collect()
}

/// Returns whether an ACL allows or denies changing ACLs.
pub(crate) fn decides_administration(acl: &Acl) -> bool {
    acl.kind == ResourceKind::Cluster && matches!(acl.operation, Operation::Alter | Operation::Everything)
}

/// The hosts from which principals are allowed and denied Alter on the cluster. A group's hosts are also those of
/// its local members.
struct Administrators<'a> {
    hosts: BTreeMap<(Principal, Permission), BTreeSet<&'a str>>,
    /// All principals are allowed, because the cluster has no ACL.
    is_open: bool,
}

impl<'a> Administrators<'a> {
    fn new(state: &AccessState<'a>, allows_without_acl: bool) -> Self {
        let mut hosts: BTreeMap<_, BTreeSet<&str>> = BTreeMap::new();
        for acl in state.acls.iter().copied().filter(|acl| decides_administration(acl)) {
            let members = state.groups.get(acl.principal.name()).filter(|_| acl.principal.is_group());
            for principal in members.into_iter().flatten().chain([&acl.principal]) {
                hosts.entry((principal.clone(), acl.permission)).or_default().insert(&acl.host);
            }
        }
        let is_open = allows_without_acl && state.acls.iter().all(|acl| acl.kind != ResourceKind::Cluster);
        if is_open {
            hosts.insert((Principal::user("*"), Permission::Allow), BTreeSet::from(["*"]));
        }
        Self { hosts, is_open }
    }

    fn principals(&self) -> impl Iterator<Item = &Principal> {
        self.hosts.keys().map(|(principal, _)| principal)
    }

    fn hosts_of(&self, principal: &Principal, permission: Permission) -> BTreeSet<&'a str> {
        let keys = [(principal.clone(), permission), (Principal::user("*"), permission)];
        keys.iter().filter_map(|key| self.hosts.get(key)).flatten().copied().collect()
    }

    fn includes(&self, principal: &Principal) -> bool {
        let denied = self.hosts_of(principal, Permission::Deny);
        !denied.contains("*") && !self.hosts_of(principal, Permission::Allow).is_subset(&denied)
    }

    /// Returns whether a principal loses access from any host: a client does not know the address that the broker sees.
    fn restricts(&self, before: &Self, principal: &Principal) -> bool {
        let allowed = self.hosts_of(principal, Permission::Allow);
        let keeps_hosts =
            allowed.contains("*") || before.hosts_of(principal, Permission::Allow).is_subset(&allowed);
        before.includes(principal) && (self.denies_more(before, principal) || !keeps_hosts)
    }

    fn denies_more(&self, before: &Self, principal: &Principal) -> bool {
        !self.hosts_of(principal, Permission::Deny).is_subset(&before.hosts_of(principal, Permission::Deny))
    }
}
