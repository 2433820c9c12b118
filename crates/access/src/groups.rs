//! Groups of users, which ACLs name as `Group:NAME`.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use chronik_base::OrderedMap;

use crate::principal::Principal;

/// The longest name of a local group, in bytes.
const NAME_BYTES_MAX: usize = 255;

static NO_GROUPS: GroupNames = GroupNames { names: None, are_unknown: false };

/// Validates the name of a new local group.
///
/// # Errors
/// Says what is wrong with the name, without repeating it.
pub fn check_group_name(name: &str) -> Result<(), String> {
    if name.is_empty() || name.len() > NAME_BYTES_MAX {
        return Err(format!("a group name has 1 to {NAME_BYTES_MAX} bytes, and this one has {}", name.len()));
    }
    if name.trim() != name || name.contains(char::is_control) {
        return Err("a group name has no control characters, and no spaces at its ends".to_owned());
    }
    if name == "*" {
        return Err("* is not a group name: in an ACL, User:* matches everyone".to_owned());
    }
    Ok(())
}

/// A set of group names that is cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupNames {
    names: Option<Arc<BTreeSet<String>>>,
    are_unknown: bool,
}

impl GroupNames {
    /// The groups of a token that lacks its groups claim. The user may have had the claim omitted, so every Deny for a
    /// group applies, and no Allow.
    pub const UNKNOWN: Self = Self { names: None, are_unknown: true };

    /// Returns whether this is [`GroupNames::UNKNOWN`].
    pub fn are_unknown(&self) -> bool {
        self.are_unknown
    }

    /// Iterates over the names, in order.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.names.iter().flat_map(|names| names.iter()).map(String::as_str)
    }

    /// Returns whether the set has this name. Case matters.
    pub fn contains(&self, name: &str) -> bool {
        self.names.as_ref().is_some_and(|names| names.contains(name))
    }

    /// Returns the number of names.
    pub fn len(&self) -> usize {
        self.names.as_ref().map_or(0, |names| names.len())
    }

    /// Returns whether there are known to be no groups.
    pub fn is_empty(&self) -> bool {
        self.names.is_none() && !self.are_unknown
    }

    fn insert(&mut self, name: &str) {
        Arc::make_mut(self.names.get_or_insert_default()).insert(name.to_owned());
    }

    fn remove(&mut self, name: &str) {
        self.names.take_if(|names| {
            Arc::make_mut(names).remove(name);
            names.is_empty()
        });
    }
}

impl FromIterator<String> for GroupNames {
    fn from_iter<T: IntoIterator<Item = String>>(names: T) -> Self {
        let names: BTreeSet<String> = names.into_iter().collect();
        Self { names: (!names.is_empty()).then(|| Arc::new(names)), are_unknown: false }
    }
}

/// The cluster's local groups. A group exists while it has members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserGroups {
    /// No set is empty, in either map.
    members: OrderedMap<String, Arc<BTreeSet<Principal>>>,
    by_member: OrderedMap<Principal, GroupNames>,
    memberships: usize,
}

impl UserGroups {
    /// Adds a member. Returns false if it already is one.
    pub fn add(&mut self, group: &str, member: Principal) -> bool {
        let is_new =
            self.members.update(group.to_owned(), |members| Arc::make_mut(members).insert(member.clone()));
        if is_new {
            self.by_member.update(member, |groups| groups.insert(group));
            self.memberships += 1;
        }
        is_new
    }

    /// Removes a member. Returns false if it is none.
    pub fn remove(&mut self, group: &str, member: &Principal) -> bool {
        let (Some(members), Some(groups)) = (self.members.get_mut(group), self.by_member.get_mut(member))
        else {
            return false;
        };
        if !Arc::make_mut(members).remove(member) {
            return false;
        }
        groups.remove(group);
        if members.is_empty() {
            self.members.remove(group);
        }
        if groups.is_empty() {
            self.by_member.remove(member);
        }
        self.memberships -= 1;
        true
    }

    /// Returns the members of a group.
    pub fn members(&self, group: &str) -> Option<&BTreeSet<Principal>> {
        self.members.get(group).map(|members| &**members)
    }

    /// Iterates over the groups and their members, ordered by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &BTreeSet<Principal>)> {
        self.members.iter().map(|(group, members)| (group.as_str(), &**members))
    }

    /// Returns the groups of a principal.
    pub fn of(&self, member: &Principal) -> &GroupNames {
        self.by_member.get(member).unwrap_or(&NO_GROUPS)
    }

    /// Returns the number of memberships in all groups.
    pub fn len(&self) -> usize {
        self.memberships
    }

    /// Returns whether there are no groups.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }
}

/// The client that an authorization decides about.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    /// Its principal.
    pub principal: &'a Principal,
    /// Its address.
    pub host: IpAddr,
    /// The groups in its token.
    pub claimed: &'a GroupNames,
    /// The local groups of its principal.
    pub local: &'a GroupNames,
}

impl<'a> Subject<'a> {
    /// Returns a client without groups.
    pub fn alone(principal: &'a Principal, host: IpAddr) -> Self {
        Self { principal, host, claimed: &NO_GROUPS, local: &NO_GROUPS }
    }

    /// Returns whether the client is in a group.
    pub fn is_member(&self, group: &str) -> bool {
        self.claimed.contains(group) || self.local.contains(group)
    }

    /// Returns whether an ACL for `principal` is about this client.
    pub(crate) fn is(&self, principal: &Principal) -> bool {
        principal == self.principal
            || principal.is_wildcard()
            || principal.is_group() && self.is_member(principal.name())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn both_directions_agree_with_a_set_of_memberships(
            changes in proptest::collection::vec((any::<bool>(), "[gh]", "[ab]"), 0..20),
        ) {
            let (mut groups, mut model) = (UserGroups::default(), BTreeSet::new());
            for (adds, group, user) in changes {
                let membership = (group.clone(), Principal::user(user));
                match adds {
                    true => prop_assert_eq!(groups.add(&group, membership.1.clone()), model.insert(membership)),
                    false => prop_assert_eq!(groups.remove(&group, &membership.1), model.remove(&membership)),
                }
            }
            let mut rebuilt = UserGroups::default();
            for (group, member) in &model {
                rebuilt.add(group, member.clone());
            }
            prop_assert_eq!(groups.len(), model.len());
            for user in ["a", "b"].map(Principal::user) {
                let own = model.iter().filter(|(_, member)| *member == user).map(|(group, _)| group.clone());
                prop_assert_eq!(groups.of(&user), &own.collect::<GroupNames>());
            }
            prop_assert_eq!(groups, rebuilt);
        }
    }

    #[test]
    fn names_of_directories_are_valid_and_ambiguous_ones_are_not() {
        for name in ["ops", "/team/ops", "Domain Admins", "CN=a,DC=b", "ü"] {
            assert_eq!(check_group_name(name), Ok(()), "{name}");
        }
        for name in ["", "*", " ops", "a\nb", &"a".repeat(256)] {
            assert!(check_group_name(name).is_err(), "{name}");
        }
    }
}
