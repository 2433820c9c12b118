//! ACLs, SCRAM credentials and quotas in the metadata.

use std::collections::BTreeMap;

use chronik_access::{Acl, Acls, Limit, QuotaEntity, QuotaKey, Quotas, ScramCredential, ScramMechanism};

/// Identifies a credential: user name and mechanism.
pub type CredentialKey = (String, ScramMechanism);

/// The replicated ACLs, credentials and quotas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecurityMetadata {
    pub(crate) acls: Acls,
    pub(crate) credentials: BTreeMap<CredentialKey, ScramCredential>,
    pub(crate) quotas: BTreeMap<QuotaEntity, Quotas>,
}

impl SecurityMetadata {
    /// Returns the ACLs.
    pub fn acls(&self) -> &Acls {
        &self.acls
    }

    /// Returns a user's SCRAM credential for a mechanism.
    pub fn credential(&self, user: &str, mechanism: ScramMechanism) -> Option<&ScramCredential> {
        self.credentials.get(&(user.to_owned(), mechanism))
    }

    /// Iterates over all credentials, one per user and mechanism, ordered by name.
    pub fn credentials(&self) -> impl Iterator<Item = (&str, ScramMechanism, &ScramCredential)> {
        self.credentials.iter().map(|((user, mechanism), credential)| (&**user, *mechanism, credential))
    }

    /// Every entity with quotas.
    pub fn quotas(&self) -> &BTreeMap<QuotaEntity, Quotas> {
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

    pub(crate) fn alter_quotas(&mut self, entity: &QuotaEntity, changes: &[(QuotaKey, Option<Limit>)]) {
        let quotas = self.quotas.entry(entity.clone()).or_default();
        for (key, limit) in changes {
            match limit {
                Some(limit) => quotas.insert(*key, *limit),
                None => quotas.remove(key),
            };
        }
        if quotas.is_empty() {
            self.quotas.remove(entity);
        }
    }
}
