//! Decides which of the source's ACLs to add and remove.
//!
//! - Only ACLs for topics, groups and transactional ids follow. Those for the cluster would let the source's principals
//!   administer this one, and the first of them could lock its own administrators out.
//! - ACLs that name a topic that any link has sealed do not change, so the source's topic can be closed afterwards.
//! - Of those that name a local or internal topic, only denials follow: they limit the wildcards that follow too.
//! - The link removes only what it has added, and does not restore what was removed here.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use chronik_access::{Acl, Pattern, Permission, ResourceKind};
use chronik_client::AclBinding;
use chronik_context::topic_names::{SCHEMAS_TOPIC, is_internal};
use chronik_meta::{ACL_TEXT_BYTES_MAX, Image, Link};
use chronik_status::{LinkNotice, LinkSyncStatus};

use crate::source::printable;

/// The number of ACLs that a notice names.
const ACLS_SHOWN: usize = 10;

/// The changes, in an order that never allows what neither the old nor the new ACLs allow.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct AclSyncPlan {
    /// Applied first. Denials lead.
    pub(super) added: Vec<Acl>,
    /// Denials come last.
    pub(super) removed: Vec<Acl>,
}

pub(super) fn plan_acls(
    image: &Image,
    link: &Link,
    bindings: Vec<AclBinding>,
    status: &mut LinkSyncStatus,
) -> AclSyncPlan {
    let (local, owned) = (image.security().acls(), link.synced.acls());
    let topics = own_topics(image, link);
    let is_own = |name: &str| topics.contains(name) || is_internal(name) || name == SCHEMAS_TOPIC;
    let is_frozen = |acl: &Acl| match &acl.pattern {
        _ if acl.kind != ResourceKind::Topic => false,
        Pattern::Literal(name) if acl.permission == Permission::Deny => is_sealed(image, name),
        Pattern::Literal(name) => is_own(name),
        Pattern::Prefixed(_) => false,
    };
    let source: BTreeSet<Acl> =
        bindings.into_iter().filter_map(|binding| validated(binding, status)).collect();
    let mut plan = AclSyncPlan::default();
    let mut skipped: BTreeMap<&str, Vec<&Acl>> = BTreeMap::new();
    let mut wide: Option<(&str, Vec<&Acl>)> = None;
    for acl in &source {
        let cause = match acl.kind {
            _ if local.contains(acl) => None,
            ResourceKind::Cluster | ResourceKind::DelegationToken | ResourceKind::User => {
                Some("the resource is for administration")
            }
            _ if is_frozen(acl) => Some("the topic is not a mirror here"),
            _ if owned.contains(acl) => Some("of a removal here"),
            _ => {
                plan.added.push(acl.clone());
                None
            }
        };
        if let Some(cause) = cause {
            skipped.entry(cause).or_default().push(acl);
            continue;
        }
        status.count += 1;
        if acl.permission == Permission::Deny && acl.principal.is_group() {
            let what = format!(
                "the ACL \"{}\" denies only the group's members in this cluster, and the source's are not synced",
                describe_acl(acl)
            );
            let action =
                "unless tokens claim the group, add any that are missing with `chronik user group add`";
            status.note(LinkNotice::new(what, action));
        }
        if let Some(topic) = covered_topic(acl, &topics) {
            wide.get_or_insert_with(|| (topic, Vec::new())).1.push(acl);
        }
    }
    for (cause, acls) in skipped {
        let what = format!("not synced, because {cause}: {}", list_acls(&acls));
        status.note(LinkNotice::new(what, "add those that are needed with `chronik acl`"));
    }
    if let Some((topic, acls)) = wide {
        let what = format!("topics that are not mirrors, such as {topic}, also get {}", list_acls(&acls));
        status.note(LinkNotice::new(what, ""));
    }
    plan.removed = owned.iter().filter(|&acl| !source.contains(acl) && !is_frozen(acl)).cloned().collect();
    plan.added.sort_by_key(|acl| acl.permission == Permission::Allow);
    plan.removed.sort_by_key(|acl| acl.permission == Permission::Deny);
    plan
}

/// Returns whether `name` is a sealing or promoted topic of any link, including a deleted one.
fn is_sealed(image: &Image, name: &str) -> bool {
    let linked = image.topic(name).and_then(|topic| image.linked_topic(&topic.id));
    linked.is_some_and(|linked| !linked.state.follows_source())
}

/// Returns the users' topics that do not follow this link's source.
fn own_topics<'a>(image: &'a Image, link: &Link) -> BTreeSet<&'a str> {
    let own = image.topics().filter(|topic| {
        !image
            .linked_topic(&topic.id)
            .is_some_and(|linked| linked.link == link.id && linked.state.follows_source())
    });
    own.map(|topic| &*topic.name).filter(|name| !is_internal(name)).collect()
}

/// Returns the first of `topics` that a wildcard or prefixed ACL matches.
fn covered_topic<'a>(acl: &Acl, topics: &BTreeSet<&'a str>) -> Option<&'a str> {
    let prefix = match &acl.pattern {
        _ if acl.kind != ResourceKind::Topic => return None,
        Pattern::Prefixed(prefix) => prefix.as_str(),
        Pattern::Literal(name) if name == "*" => "",
        Pattern::Literal(_) => return None,
    };
    let first = topics.range::<str, _>((Bound::Included(prefix), Bound::Unbounded)).next();
    first.copied().filter(|name| name.starts_with(prefix))
}

pub(super) fn validated(binding: AclBinding, status: &mut LinkSyncStatus) -> Option<Acl> {
    let resource = binding.resource();
    let AclBinding { permission, principal, operation, kind, pattern, host } = binding;
    let fits = pattern.name().len() + principal.len() + host.len() <= ACL_TEXT_BYTES_MAX;
    let acl =
        principal.parse().ok().map(|principal| Acl { kind, pattern, principal, host, operation, permission });
    let acl = acl.filter(|acl| fits && acl.check().is_ok());
    if acl.is_none() {
        let (principal, resource) = (printable(&principal), printable(&resource));
        status.note(LinkNotice::new(
            format!("an ACL for {principal} on {resource} is invalid or exceeds {ACL_TEXT_BYTES_MAX} bytes"),
            "it is not synced until it is corrected at the source",
        ));
    }
    acl
}

fn list_acls(acls: &[&Acl]) -> String {
    let shown: Vec<String> =
        acls.iter().take(ACLS_SHOWN).map(|acl| format!("\"{}\"", describe_acl(acl))).collect();
    let subject = if acls.len() == 1 { "the ACL" } else { "the ACLs" };
    match acls.len().saturating_sub(ACLS_SHOWN) {
        0 => format!("{subject} {}", shown.join(", ")),
        more => format!("{subject} {} and {more} more", shown.join(", ")),
    }
}

/// Describes an ACL as the audit log does for CreateAcls.
pub(super) fn describe_acl(acl: &Acl) -> String {
    let permission = if acl.permission == Permission::Allow { "allow" } else { "deny" };
    let star = if matches!(acl.pattern, Pattern::Prefixed(_)) { "*" } else { "" };
    let (principal, name, host) =
        (printable(&acl.principal.to_string()), printable(acl.pattern.name()), printable(&acl.host));
    format!("{permission} {principal} {} {} {name}{star} from {host}", acl.operation.name(), acl.kind.name())
}

#[cfg(test)]
mod tests {
    use chronik_access::{CLUSTER_NAME, Operation};
    use chronik_meta::{Command, LinkCommand, MirrorState, MirrorTransition};

    use super::*;
    use crate::testing::{LINK, ORDERS, linked_image};

    fn allow(topic: &str) -> AclBinding {
        AclBinding {
            permission: Permission::Allow,
            principal: "User:a".into(),
            operation: Operation::Read,
            kind: ResourceKind::Topic,
            pattern: Pattern::Literal(topic.into()),
            host: "*".into(),
        }
    }

    fn acl(topic: &str) -> Acl {
        validated(allow(topic), &mut LinkSyncStatus::default()).unwrap()
    }

    /// Applies a plan, and returns its changes in order with the number of notices.
    fn sync(image: &mut Image, source: Vec<AclBinding>) -> (String, usize) {
        let mut status = LinkSyncStatus::default();
        let AclSyncPlan { added, removed } =
            plan_acls(image, image.link("old").unwrap(), source, &mut status);
        let names = |acls: &[Acl]| acls.iter().map(|acl| acl.pattern.name()).collect::<Vec<_>>().join(",");
        let changes = format!("+{} -{}", names(&added), names(&removed));
        image.apply(&LinkCommand::SyncAcls { link: LINK, added, removed }.into());
        (changes, status.notices.len())
    }

    #[test]
    fn changes_follow_in_a_safe_order_and_local_acls_stay() {
        let mut image = linked_image();
        image.apply(&Command::CreateAcls { acls: vec![acl("own")] });
        let source = vec![
            allow("a"),
            AclBinding { permission: Permission::Deny, ..allow("b") },
            allow("c"),
            allow("own"),
        ];
        assert_eq!(sync(&mut image, source.clone()).0, "+b,a,c -");
        assert_eq!(sync(&mut image, source).0, "+ -");
        assert_eq!(sync(&mut image, Vec::new()).0, "+ -a,c,b");
        assert!(image.security().acls().contains(&acl("own")));
    }

    #[test]
    fn access_to_the_cluster_and_its_own_topics_is_rejected_or_reported() {
        let cluster = AclBinding { kind: ResourceKind::Cluster, ..allow(CLUSTER_NAME) };
        let source = vec![cluster, allow("t"), allow("__consumer_offsets"), allow(""), allow("*")];
        assert_eq!(sync(&mut linked_image(), source), ("+* -".to_owned(), 4));
    }

    #[test]
    fn denials_follow_unless_the_link_has_sealed_their_topic() {
        let deny = |topic: &str| AclBinding { permission: Permission::Deny, ..allow(topic) };
        for state in [
            MirrorState::Sealing { is_failover: false },
            MirrorState::Promoted { at_ms: 0, is_failover: false },
        ] {
            let mut image = linked_image();
            let topics = vec![MirrorTransition { topic: ORDERS, version: 1, ends: Default::default() }];
            image.apply(&LinkCommand::ChangeState { state, rollback: None, topics }.into());
            let source = vec![allow("*"), deny("__consumer_offsets"), deny("orders"), deny("t")];
            assert_eq!(sync(&mut image, source).0, "+__consumer_offsets,t,* -");
            assert_eq!(sync(&mut image, Vec::new()).0, "+ -*,__consumer_offsets,t");
        }
    }

    #[test]
    fn a_denial_does_not_close_a_topic_that_another_link_has_promoted() {
        let mut image = linked_image();
        let other = Link { id: chronik_base::Uuid([9; 16]), ..Link::clone(image.link("old").unwrap()) };
        let topics = vec![MirrorTransition { topic: ORDERS, version: 1, ends: Default::default() }];
        let state = MirrorState::Promoted { at_ms: 0, is_failover: false };
        for command in
            [LinkCommand::ChangeState { state, rollback: None, topics }, LinkCommand::Delete { link: LINK }]
        {
            image.apply(&command.into());
            let source = vec![AclBinding { permission: Permission::Deny, ..allow("orders") }];
            let mut status = LinkSyncStatus::default();
            assert_eq!(plan_acls(&image, &other, source, &mut status), AclSyncPlan::default());
            assert!(status.notices[0].what.contains("the topic is not a mirror here"));
        }
    }

    #[test]
    fn local_removals_and_the_acls_of_promoted_topics_stay() {
        let mut image = linked_image();
        assert_eq!(sync(&mut image, vec![allow("a"), allow("orders")]).0, "+a,orders -");
        image.apply(&Command::DeleteAcls { acls: vec![acl("a")] });
        let topics = vec![MirrorTransition { topic: ORDERS, version: 1, ends: Default::default() }];
        let state = MirrorState::Promoted { at_ms: 0, is_failover: false };
        image.apply(&LinkCommand::ChangeState { state, rollback: None, topics }.into());
        assert_eq!(sync(&mut image, vec![allow("a")]), ("+ -".to_owned(), 1));
    }

    #[test]
    fn acls_share_the_notice_of_their_cause() {
        let (image, mut status) = (linked_image(), LinkSyncStatus::default());
        let source = (0..12).flat_map(|user| {
            [AclBinding { kind: ResourceKind::Cluster, ..allow(CLUSTER_NAME) }, allow("*")]
                .map(|binding| AclBinding { principal: format!("User:{user}"), ..binding })
        });
        plan_acls(&image, image.link("old").unwrap(), source.collect(), &mut status);
        let [cluster, wide] = &status.notices[..] else { panic!("{status:?}") };
        assert!(cluster.what.contains("for administration") && cluster.what.ends_with("and 2 more"));
        assert!(wide.what.contains("not mirrors") && wide.what.ends_with("and 2 more"));
    }

    #[test]
    fn a_denial_for_a_group_is_reported_even_if_it_has_local_members() {
        let mut image = linked_image();
        let source =
            vec![AclBinding { permission: Permission::Deny, principal: "Group:g".into(), ..allow("a") }];
        assert_eq!(sync(&mut image, source.clone()).1, 1);
        let added = vec!["User:a".parse().unwrap()];
        image.apply(&Command::AlterUserGroup { group: "g".into(), added, removed: Vec::new() });
        assert!(image.security().user_groups().members("g").is_some());
        assert_eq!(sync(&mut image, source).1, 1);
    }
}
