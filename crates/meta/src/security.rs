//! ACLs, user groups, SCRAM credentials and quotas in the metadata.

use chronik_access::{
    Acl, Acls, Limit, Principal, QuotaEntity, QuotaKey, Quotas, ScramCredential, ScramMechanism, UserGroups,
};
use chronik_base::OrderedMap;

/// Identifies a credential: user name and mechanism.
pub type CredentialKey = (String, ScramMechanism);

/// The replicated ACLs, user groups, credentials and quotas. A change shares all else with earlier clones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecurityMetadata {
    pub(crate) acls: Acls,
    pub(crate) user_groups: UserGroups,
    pub(crate) credentials: OrderedMap<CredentialKey, ScramCredential>,
    /// The number of names in `credentials`.
    user_count: usize,
    pub(crate) quotas: OrderedMap<QuotaEntity, Quotas>,
}

impl SecurityMetadata {
    /// Returns the ACLs.
    pub fn acls(&self) -> &Acls {
        &self.acls
    }

    /// Returns the local user groups.
    pub fn user_groups(&self) -> &UserGroups {
        &self.user_groups
    }

    /// Returns a user's SCRAM credential for a mechanism.
    pub fn credential(&self, user: &str, mechanism: ScramMechanism) -> Option<&ScramCredential> {
        self.credentials.get(&(user.to_owned(), mechanism))
    }

    /// Iterates over all credentials, one per user and mechanism, ordered by name.
    pub fn credentials(&self) -> impl Iterator<Item = (&str, ScramMechanism, &ScramCredential)> {
        self.credentials.iter().map(|((user, mechanism), credential)| (&**user, *mechanism, credential))
    }

    pub(crate) fn has_user(&self, user: &str) -> bool {
        ScramMechanism::ALL.into_iter().any(|mechanism| self.credential(user, mechanism).is_some())
    }

    pub(crate) fn user_count(&self) -> usize {
        self.user_count
    }

    /// Every entity with quotas.
    pub fn quotas(&self) -> &OrderedMap<QuotaEntity, Quotas> {
        &self.quotas
    }

    pub(crate) fn create_acls(&mut self, acls: &[Acl]) {
        for acl in acls {
            self.acls.insert(acl.clone());
        }
    }

    pub(crate) fn delete_acls(&mut self, acls: &[Acl]) {
        for acl in acls {
            self.acls.remove(acl);
        }
    }

    pub(crate) fn put_credential(&mut self, key: CredentialKey, credential: ScramCredential) {
        self.user_count += usize::from(!self.has_user(&key.0));
        self.credentials.insert(key, credential);
    }

    pub(crate) fn delete_credential(&mut self, key: &CredentialKey) {
        if self.credentials.remove(key).is_some() && !self.has_user(&key.0) {
            self.user_count -= 1;
        }
    }

    pub(crate) fn alter_user_group(&mut self, group: &str, added: &[Principal], removed: &[Principal]) {
        for member in removed {
            self.user_groups.remove(group, member);
        }
        for member in added {
            self.user_groups.add(group, member.clone());
        }
    }

    pub(crate) fn alter_quotas(&mut self, entity: &QuotaEntity, changes: &[(QuotaKey, Option<Limit>)]) {
        let is_empty = self.quotas.update(entity.clone(), |quotas| {
            for (key, limit) in changes {
                match limit {
                    Some(limit) => quotas.insert(*key, *limit),
                    None => quotas.remove(key),
                };
            }
            quotas.is_empty()
        });
        if is_empty {
            self.quotas.remove(entity);
        }
    }
}
