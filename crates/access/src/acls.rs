//! The ACLs of a cluster, and authorization against them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use chronik_base::OrderedMap;

use crate::acl::{Acl, Permission};
use crate::filter::{AclFilter, PatternFilter};
use crate::groups::Subject;
use crate::operation::Operation;
use crate::principal::Principal;
use crate::resource::{Pattern, ResourceKind};
use crate::resource_acls::ResourceAcls;

/// Authorizer settings that apply in addition to the ACLs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthorizerRules {
    /// Principals that are allowed every operation (`super.users`).
    pub super_users: BTreeSet<Principal>,
    /// Allows all principals to use a resource that no ACL matches (`allow.everyone.if.no.acl.found`).
    pub allow_without_acl: bool,
}

/// An authorization result, with its reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessDecision<'a> {
    /// Allowed: the principal is a super user.
    SuperUser,
    /// Allowed or denied by this ACL.
    ByAcl(&'a Acl),
    /// No ACL matches the resource: allowed if [`AuthorizerRules::allow_without_acl`].
    WithoutAcl(bool),
    /// Denied: the resource has ACLs, and none allows the operation.
    NotAllowed,
}

impl AccessDecision<'_> {
    /// Returns whether the operation is allowed.
    pub fn is_allowed(self) -> bool {
        match self {
            AccessDecision::SuperUser => true,
            AccessDecision::ByAcl(acl) => acl.permission == Permission::Allow,
            AccessDecision::WithoutAcl(allowed) => allowed,
            AccessDecision::NotAllowed => false,
        }
    }
}

/// ACLs indexed by resource pattern. Authorization does not allocate, and a change shares all else with earlier clones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acls {
    /// By resource type and [`Pattern::code`]. No inner map or set is empty.
    by_pattern: BTreeMap<(ResourceKind, i8), AclsByName>,
    count: usize,
    /// How many deny something to a group.
    group_denials: usize,
    /// Those with an [`Acl::mistake`], so that the status need not scan all.
    mistaken: OrderedMap<Acl, ()>,
}

/// ACLs of one resource type and pattern type, by the name in their pattern.
type AclsByName = OrderedMap<String, ResourceAcls>;

impl Acls {
    /// Adds an ACL. Returns false if it already exists.
    pub fn insert(&mut self, acl: Acl) -> bool {
        if acl.mistake().is_some() {
            self.mistaken.insert(acl.clone(), ());
        }
        let denies_group = acl.denies_group();
        let by_name = self.by_pattern.entry((acl.kind, acl.pattern.code())).or_default();
        let is_new = by_name.update(acl.pattern.name().to_owned(), |of_resource| of_resource.insert(acl));
        self.count += usize::from(is_new);
        self.group_denials += usize::from(is_new && denies_group);
        is_new
    }

    /// Removes an ACL. Returns false if it does not exist.
    pub fn remove(&mut self, acl: &Acl) -> bool {
        let (key, name) = ((acl.kind, acl.pattern.code()), acl.pattern.name());
        let Some(by_name) = self.by_pattern.get_mut(&key) else { return false };
        let Some(of_resource) = by_name.get_mut(name) else { return false };
        let removed = of_resource.remove(acl);
        self.mistaken.remove::<Acl>(acl);
        if of_resource.is_empty() {
            by_name.remove(name);
        }
        if by_name.is_empty() {
            self.by_pattern.remove(&key);
        }
        self.count -= usize::from(removed);
        self.group_denials -= usize::from(removed && acl.denies_group());
        removed
    }

    /// Returns whether the ACL exists.
    pub fn contains(&self, acl: &Acl) -> bool {
        self.named(acl.kind, acl.pattern.code(), acl.pattern.name()).is_some_and(|acls| acls.contains(acl))
    }

    /// Iterates over all ACLs in a deterministic order.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> {
        self.by_pattern.values().flat_map(AclsByName::values).flat_map(ResourceAcls::iter)
    }

    /// Returns the number of ACLs.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Returns whether there are no ACLs.
    pub fn is_empty(&self) -> bool {
        self.by_pattern.is_empty()
    }

    /// Returns the ACLs that cannot match what they seem to name.
    pub fn mistaken(&self) -> impl ExactSizeIterator<Item = &Acl> {
        self.mistaken.iter().map(|(acl, ())| acl)
    }

    /// Returns whether any ACL denies something to a group.
    pub fn deny_any_group(&self) -> bool {
        self.group_denials > 0
    }

    /// Returns the ACLs that match `filter`.
    pub fn find<'a>(&'a self, filter: &'a AclFilter) -> impl Iterator<Item = &'a Acl> {
        self.candidates(filter).filter(|acl| filter.finds(acl))
    }

    /// Returns the ACLs that [`Acls::find`] compares with `filter`: for an exact name, only those of that name and of the
    /// filter's principal.
    pub fn candidates<'a>(&'a self, filter: &'a AclFilter) -> Box<dyn Iterator<Item = &'a Acl> + Send + 'a> {
        let Some(name) = filter.name.as_deref().filter(|_| filter.pattern != PatternFilter::Match) else {
            return Box::new(self.iter());
        };
        let named = self.by_pattern.values().filter_map(move |by_name| by_name.get(name));
        match &filter.principal {
            Some(principal) => Box::new(named.flat_map(|acls| acls.of(principal.kind(), principal.name()))),
            None => Box::new(named.flat_map(ResourceAcls::iter)),
        }
    }

    /// Authorizes a client for `operation` on the resource `name`. A deny takes precedence over any allow, whichever
    /// group it comes from. ACLs for other principals add no cost.
    pub fn decide(
        &self,
        rules: &AuthorizerRules,
        subject: &Subject<'_>,
        operation: Operation,
        kind: ResourceKind,
        name: &str,
    ) -> AccessDecision<'_> {
        if rules.super_users.contains(subject.principal) {
            return AccessDecision::SuperUser;
        }
        let mut allowed = None;
        let mut has_acls = false;
        for acls in self.about(kind, name) {
            has_acls = true;
            for acl in acls.naming(*subject).filter(|acl| acl.decides(operation) && acl.applies_to(subject)) {
                match acl.permission {
                    Permission::Deny => return AccessDecision::ByAcl(acl),
                    Permission::Allow => allowed = allowed.or(Some(acl)),
                }
            }
        }
        match allowed {
            Some(acl) => AccessDecision::ByAcl(acl),
            None if has_acls => AccessDecision::NotAllowed,
            None => AccessDecision::WithoutAcl(rules.allow_without_acl),
        }
    }

    /// Returns the ACLs that match a resource: literal, prefixed and wildcard (`*`).
    fn about(&self, kind: ResourceKind, name: &str) -> impl Iterator<Item = &ResourceAcls> {
        let literal = self.named(kind, Pattern::LITERAL, name);
        let wildcard = self.named(kind, Pattern::LITERAL, "*").filter(|_| name != "*");
        literal.into_iter().chain(wildcard).chain(self.prefixes_of(kind, name))
    }

    fn named(&self, kind: ResourceKind, pattern_code: i8, name: &str) -> Option<&ResourceAcls> {
        self.by_pattern.get(&(kind, pattern_code))?.get(name)
    }

    /// The prefixed ACLs that match `name`, longest prefix first. Each step finds a different stored prefix and
    /// compares no more bytes than stored prefixes have, so a longer `name` adds no cost.
    fn prefixes_of(&self, kind: ResourceKind, name: &str) -> impl Iterator<Item = &ResourceAcls> {
        let by_name = self.by_pattern.get(&(kind, Pattern::PREFIXED));
        let mut upper = Bound::Included(name);
        let next = move || {
            loop {
                let (prefix, acls) = by_name?.last_within::<str>(upper)?;
                if name.starts_with(prefix.as_str()) {
                    upper = Bound::Excluded(name.get(..prefix.len())?);
                    return Some(acls);
                }
                // Any remaining match is a prefix of what the two have in common.
                let common = name.chars().zip(prefix.chars()).take_while(|(a, b)| a == b);
                upper = Bound::Included(name.get(..common.map(|(c, _)| c.len_utf8()).sum())?);
            }
        };
        std::iter::from_fn(next)
    }

    /// Returns whether a client is authorized for `operation` on at least one resource of a type. As in Kafka, only
    /// ACLs for the operation itself and for all operations count.
    pub fn decide_for_any(
        &self,
        rules: &AuthorizerRules,
        subject: &Subject<'_>,
        operation: Operation,
        kind: ResourceKind,
    ) -> bool {
        // Kafka first authorizes a resource of this name, to cover super users and resources without an ACL.
        if self.decide(rules, subject, operation, kind, "hardcode").is_allowed() {
            return true;
        }
        let applies = |acl: &Acl, permission| {
            acl.permission == permission
                && (acl.operation == operation || acl.operation == Operation::Everything)
                && acl.applies_to(subject)
        };
        let denies = |acls: &ResourceAcls| acls.naming(*subject).any(|acl| applies(acl, Permission::Deny));
        let denies_literal = |name| self.named(kind, Pattern::LITERAL, name).is_some_and(denies);
        if denies_literal("*") {
            return false;
        }
        // An allow counts unless a deny covers its whole pattern.
        let mut allowed = self.iter().filter(|acl| acl.kind == kind && applies(acl, Permission::Allow));
        allowed.any(|acl| match &acl.pattern {
            pattern if pattern.is_everything() => true,
            Pattern::Literal(name) if denies_literal(name) => false,
            pattern => !self.prefixes_of(kind, pattern.name()).any(denies),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use proptest::prelude::*;

    use super::*;
    use crate::GroupNames;

    const HOST: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    /// The reference implementation: a slow but obviously correct linear scan.
    fn by_hand(
        acls: &Acls,
        rules: &AuthorizerRules,
        subject: &Subject<'_>,
        op: Operation,
        name: &str,
    ) -> bool {
        let about = |acl: &&Acl| acl.kind == ResourceKind::Topic && acl.pattern.matches(name);
        let decides = |acl: &&Acl| acl.applies_to(subject) && acl.decides(op);
        let all: Vec<&Acl> = acls.iter().filter(about).collect();
        let own: Vec<&&Acl> = all.iter().filter(|acl| decides(acl)).collect();
        match (rules.super_users.contains(subject.principal), all.is_empty(), own.is_empty()) {
            (true, ..) => true,
            (_, true, _) => rules.allow_without_acl,
            (_, _, true) => false,
            _ => own.iter().all(|acl| acl.permission == Permission::Allow),
        }
    }

    fn name() -> impl Strategy<Value = String> {
        prop_oneof![Just("*".to_owned()), "[aé]{1,4}"]
    }

    fn principal() -> impl Strategy<Value = Principal> {
        "User:[*ab]|Team:[ag]|Group:[*agh]".prop_map(|text| text.parse().unwrap())
    }

    fn groups() -> impl Strategy<Value = GroupNames> {
        proptest::collection::vec("[bgh]", 0..3).prop_map(GroupNames::from_iter)
    }

    fn acl() -> impl Strategy<Value = Acl> {
        let pattern =
            prop_oneof![name().prop_map(Pattern::Literal), "[aéè]{1,3}".prop_map(Pattern::Prefixed)];
        let kind = prop_oneof![4 => Just(ResourceKind::Topic), 1 => Just(ResourceKind::Group)];
        let host = prop_oneof![Just("*"), Just("10.0.0.1"), Just("10.0.0.2/31")].prop_map(str::to_owned);
        let operation = proptest::sample::select(Operation::ALL);
        let permission = prop_oneof![Just(Permission::Allow), Just(Permission::Deny)];
        (kind, pattern, principal(), host, operation, permission).prop_map(
            |(kind, pattern, principal, host, operation, permission)| Acl {
                kind,
                pattern,
                principal,
                host,
                operation,
                permission,
            },
        )
    }

    proptest! {
        #[test]
        fn the_index_agrees_with_a_linear_scan(
            all in proptest::collection::vec(acl(), 0..12),
            user in "[ab]",
            (claimed, local) in (prop_oneof![3 => groups(), 1 => Just(GroupNames::UNKNOWN)], groups()),
            host in prop_oneof![Just("10.0.0.1"), Just("10.0.0.2")],
            expected in "[aéè]{0,5}",
            allow_without_acl: bool,
            is_super: bool,
        ) {
            let host: IpAddr = host.parse().unwrap();
            let subject = Subject { principal: &Principal::user(user), host, claimed: &claimed, local: &local };
            let mut acls = Acls::default();
            for acl in &all {
                acls.insert(acl.clone());
            }
            // Snapshots are written in this order.
            prop_assert!(acls.iter().eq(all.iter().collect::<BTreeSet<_>>()));
            prop_assert_eq!(acls.len(), acls.iter().count());
            let matching = |acl: &&Acl| acl.kind == ResourceKind::Topic && acl.pattern.matches(&expected);
            let mut found: Vec<&Acl> = acls.about(ResourceKind::Topic, &expected).flat_map(ResourceAcls::iter).collect();
            found.sort();
            prop_assert!(acls.iter().filter(matching).eq(found));
            let super_users = if is_super { [Principal::user("a")].into() } else { BTreeSet::new() };
            let rules = AuthorizerRules { super_users, allow_without_acl };
            for op in Operation::ALL.iter().filter(|op| **op != Operation::Everything) {
                let decision = acls.decide(&rules, &subject, *op, ResourceKind::Topic, &expected);
                prop_assert_eq!(
                    decision.is_allowed(),
                    by_hand(&acls, &rules, &subject, *op, &expected),
                    "{} {}", op, expected
                );
            }
            for (pattern, principal) in [(PatternFilter::Any, None), (PatternFilter::Literal, Some(subject.principal.clone()))] {
                let filter = AclFilter { name: Some("a".to_owned()), pattern, principal, ..AclFilter::EVERYTHING };
                prop_assert!(acls.find(&filter).eq(acls.iter().filter(|acl| filter.finds(acl))));
            }
            for acl in &all {
                acls.remove(acl);
            }
            prop_assert_eq!(acls, Acls::default());
        }
    }

    fn allow(pattern: Pattern, operation: Operation, permission: Permission) -> Acl {
        let principal = Principal::user("a");
        Acl { kind: ResourceKind::Topic, pattern, principal, host: "*".to_owned(), operation, permission }
    }

    #[test]
    fn a_deny_for_any_group_wins_over_an_allow_for_the_user() {
        let rule = |principal: &str, permission| Acl {
            principal: principal.parse().unwrap(),
            ..allow(Pattern::Literal("t".to_owned()), Operation::Write, permission)
        };
        let (allow, deny) = (rule("Group:g", Permission::Allow), rule("Group:h", Permission::Deny));
        let mut acls = Acls::default();
        for acl in [&allow, &deny, &rule("User:a", Permission::Allow), &rule("Group:*", Permission::Allow)] {
            acls.insert(acl.clone());
        }
        let (rules, write, topic) = (AuthorizerRules::default(), Operation::Write, ResourceKind::Topic);
        for (user, claimed, local, expected) in [
            ("b", "g", "", AccessDecision::ByAcl(&allow)),
            ("b", "", "g,x,y,z", AccessDecision::ByAcl(&allow)),
            ("a", "g", "h", AccessDecision::ByAcl(&deny)),
            ("a", "h,x,y,z", "g", AccessDecision::ByAcl(&deny)),
            ("g", "G,a", "", AccessDecision::NotAllowed),
        ] {
            let [claimed, local]: [GroupNames; 2] =
                [claimed, local].map(|names| names.split_terminator(',').map(str::to_owned).collect());
            let subject =
                Subject { principal: &Principal::user(user), host: HOST, claimed: &claimed, local: &local };
            assert_eq!(acls.decide(&rules, &subject, write, topic, "t"), expected, "{subject:?}");
            assert_eq!(acls.decide_for_any(&rules, &subject, write, topic), expected.is_allowed());
        }
    }

    #[test]
    fn unknown_groups_get_the_denials_of_all_groups_and_the_permissions_of_none() {
        let mut acls = Acls::default();
        for (principal, topic, permission) in [
            ("User:a", "own", Permission::Allow),
            ("User:b", "own", Permission::Deny),
            ("User:a", "denied", Permission::Allow),
            ("Group:g", "of-group", Permission::Allow),
            ("Group:g", "denied", Permission::Deny),
        ] {
            assert!(!acls.deny_any_group());
            let acl = allow(Pattern::Literal(topic.to_owned()), Operation::Read, permission);
            acls.insert(Acl { principal: principal.parse().unwrap(), ..acl });
        }
        assert!(acls.deny_any_group());
        let (user, rules) = (Principal::user("a"), AuthorizerRules::default());
        let subject = Subject { claimed: &GroupNames::UNKNOWN, ..Subject::alone(&user, HOST) };
        let may_read =
            |topic| acls.decide(&rules, &subject, Operation::Read, ResourceKind::Topic, topic).is_allowed();
        assert_eq!(["own", "denied", "of-group"].map(may_read), [true, false, false]);
    }

    #[test]
    fn a_change_copies_few_acls_however_they_are_spread() {
        for (topics, users) in [(20_000, 1), (1, 20_000)] {
            let numbered = |n: usize| Acl {
                principal: Principal::user(format!("u{}", n % users)),
                ..allow(Pattern::Literal(format!("t{}", n % topics)), Operation::Read, Permission::Allow)
            };
            let mut acls = Acls::default();
            (0..20_000).for_each(|n| assert!(acls.insert(numbered(n))));
            let snapshot = acls.clone();
            assert!(acls.remove(&numbered(7)) && acls.insert(numbered(7)));
            let copied = acls.iter().zip(snapshot.iter()).filter(|(new, old)| !std::ptr::eq(*new, *old));
            assert!((1..=64).contains(&copied.count()), "{topics} topics");
            let (name, principal) =
                (Some(numbered(7).pattern.name().to_owned()), Some(numbered(7).principal));
            assert_eq!(acls.candidates(&AclFilter { name, principal, ..AclFilter::EVERYTHING }).count(), 1);
        }
    }

    /// A lookup that copied each prefix of this name would need 500 GB.
    #[test]
    fn a_name_of_a_megabyte_is_authorized_like_a_short_one() {
        let mut acls = Acls::default();
        for (prefix, permission) in [("a", Permission::Allow), ("aab", Permission::Deny)] {
            acls.insert(allow(Pattern::Prefixed(prefix.to_owned()), Operation::Read, permission));
        }
        let (rules, subject) = (AuthorizerRules::default(), Principal::user("a"));
        for (start, is_allowed) in [("aaa", true), ("aab", false), ("aac", true), ("b", false)] {
            let name = start.to_owned() + &"a".repeat(1_000_000);
            let decision = acls.decide(
                &rules,
                &Subject::alone(&subject, HOST),
                Operation::Read,
                ResourceKind::Topic,
                &name,
            );
            assert_eq!(decision.is_allowed(), is_allowed, "{start}");
        }
    }

    #[test]
    fn any_topic_will_do_unless_all_that_is_allowed_is_denied() {
        let prefixed = |name: &str| Pattern::Prefixed(name.to_owned());
        let literal = |name: &str| Pattern::Literal(name.to_owned());
        let may = |all: &[(Pattern, Permission)]| {
            let mut acls = Acls::default();
            for (pattern, permission) in all {
                acls.insert(allow(pattern.clone(), Operation::Write, *permission));
            }
            let subject = Principal::user("a");
            acls.decide_for_any(
                &AuthorizerRules::default(),
                &Subject::alone(&subject, HOST),
                Operation::Write,
                ResourceKind::Topic,
            )
        };
        use Permission::{Allow, Deny};
        assert!(!may(&[]));
        assert!(may(&[(literal("x"), Allow)]));
        assert!(!may(&[(literal("x"), Allow), (literal("x"), Deny)]));
        assert!(!may(&[(literal("xy"), Allow), (prefixed("x"), Deny)]));
        assert!(may(&[(prefixed("x"), Allow), (prefixed("xy"), Deny)]));
        assert!(!may(&[(prefixed("x"), Allow), (literal("*"), Deny)]));
    }
}
