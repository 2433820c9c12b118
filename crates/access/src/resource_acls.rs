//! The ACLs of one resource pattern, which can be looked up by principal.

use std::borrow::Borrow;
use std::cmp::Ordering;

use chronik_base::OrderedMap;

use crate::acl::Acl;
use crate::groups::Subject;
use crate::principal::{GROUP, USER};

/// ACLs with the same resource type and pattern, and thus ordered by principal. Most resources have few, so a map for
/// each principal would multiply their memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ResourceAcls {
    acls: OrderedMap<Acl, ()>,
    /// How many are for groups.
    of_groups: usize,
}

impl ResourceAcls {
    pub(crate) fn insert(&mut self, acl: Acl) -> bool {
        let is_of_group = acl.principal.is_group();
        let is_new = self.acls.insert(acl, ()).is_none();
        self.of_groups += usize::from(is_new && is_of_group);
        is_new
    }

    pub(crate) fn remove(&mut self, acl: &Acl) -> bool {
        let removed = self.acls.remove::<Acl>(acl).is_some();
        self.of_groups -= usize::from(removed && acl.principal.is_group());
        removed
    }

    pub(crate) fn contains(&self, acl: &Acl) -> bool {
        self.acls.contains_key::<Acl>(acl)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.acls.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Acl> {
        self.acls.keys()
    }

    /// Returns the ACLs for the subject's principal, for its groups and for everyone, whatever their host. It scans the
    /// ACLs for groups or the subject's groups, whichever are fewer.
    pub(crate) fn naming<'a>(&'a self, subject: Subject<'_>) -> impl Iterator<Item = &'a Acl> {
        let scans_acls =
            subject.claimed.are_unknown() || self.of_groups <= subject.claimed.len() + subject.local.len();
        let scanned = self.starting_at(GROUP, "").take(if scans_acls { self.of_groups } else { 0 });
        let scanned = scanned.filter(move |acl| acl.is_about(&subject));
        let groups = subject.claimed.iter().chain(subject.local.iter()).take_while(move |_| !scans_acls);
        self.of(subject.principal.kind(), subject.principal.name())
            .chain(scanned)
            .chain(groups.flat_map(move |group| self.of(GROUP, group)))
            .chain(self.of(USER, "*"))
    }

    /// Returns the ACLs of the principal with this type and name.
    pub(crate) fn of<'a>(&'a self, kind: &str, name: &str) -> impl Iterator<Item = &'a Acl> {
        let is_own = move |acl: &&Acl| acl.principal.name() == name && acl.principal.kind() == kind;
        self.starting_at(kind, name).take_while(is_own)
    }

    fn starting_at<'a>(&'a self, kind: &str, name: &str) -> impl Iterator<Item = &'a Acl> {
        self.acls.iter_from::<dyn AclPosition>(&(kind, name)).map(|(acl, ())| acl)
    }
}

/// A position among the ACLs of a resource: an ACL, or the place before a principal's first. A lookup thus needs no
/// allocated [`Acl`].
trait AclPosition {
    fn key(&self) -> (&str, &str, Option<&Acl>);
}

impl AclPosition for Acl {
    fn key(&self) -> (&str, &str, Option<&Acl>) {
        (self.principal.kind(), self.principal.name(), Some(self))
    }
}

impl AclPosition for (&str, &str) {
    fn key(&self) -> (&str, &str, Option<&Acl>) {
        (self.0, self.1, None)
    }
}

impl<'a> Borrow<dyn AclPosition + 'a> for Acl {
    fn borrow(&self) -> &(dyn AclPosition + 'a) {
        self
    }
}

impl Ord for dyn AclPosition + '_ {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key().cmp(&other.key())
    }
}

impl PartialOrd for dyn AclPosition + '_ {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for dyn AclPosition + '_ {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for dyn AclPosition + '_ {}
