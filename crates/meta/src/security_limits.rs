//! Limits on new ACLs, users and quota entities.
//!
//! The limits are settings, so they are checked before a command is submitted, and never when it is applied or loaded.
//! Concurrent requests can therefore exceed a limit by their own size.

use std::collections::BTreeSet;

use chronik_access::{Acl, Limit, QuotaEntity, QuotaKey};

use crate::command::Command;
use crate::security::SecurityMetadata;

/// The limit on the resource name, principal and host of a new ACL, together.
pub const ACL_TEXT_BYTES_MAX: usize = 4096;
/// The limit on the name of a new user, and on each name of a new quota entity.
pub const SECURITY_NAME_BYTES_MAX: usize = 2048;

/// The most entries of each kind in the cluster.
#[derive(Clone, Copy, Debug)]
pub struct SecurityLimits {
    /// `max.acls`.
    pub acls: usize,
    /// `max.users`.
    pub users: usize,
    /// `max.quotas`.
    pub quotas: usize,
}

/// Why a new entry is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SecurityLimitError {
    /// The cluster has no room for it.
    #[error(
        "The cluster would have {count} {what}, but {setting} is {limit}: delete unused {what}, or raise the setting."
    )]
    TooMany {
        /// The kind of entries.
        what: &'static str,
        /// Their number with the new one.
        count: usize,
        /// The name of the setting.
        setting: &'static str,
        /// Its value.
        limit: usize,
    },
    /// Its names are too long.
    #[error("The length of {what} is {bytes} bytes, but the limit is {limit}: use a shorter name.")]
    TooLong {
        /// The text that is limited.
        what: &'static str,
        /// Its length.
        bytes: usize,
        /// The limit.
        limit: usize,
    },
}

/// Checks a sequence of changes against the limits. Changing or deleting an existing entry is always accepted.
#[derive(Debug)]
pub struct SecurityBudget<'a> {
    stored: &'a SecurityMetadata,
    limits: SecurityLimits,
    /// The entries that the accepted changes add.
    acls: BTreeSet<&'a Acl>,
    users: BTreeSet<&'a str>,
    quotas: BTreeSet<&'a QuotaEntity>,
}

impl<'a> SecurityBudget<'a> {
    /// Starts with the stored entries.
    pub fn new(stored: &'a SecurityMetadata, limits: SecurityLimits) -> Self {
        Self { stored, limits, acls: BTreeSet::new(), users: BTreeSet::new(), quotas: BTreeSet::new() }
    }

    /// Counts the entries that a command adds.
    ///
    /// # Errors
    /// One of them exceeds a limit.
    pub fn admit(&mut self, command: &'a Command) -> Result<(), SecurityLimitError> {
        match command {
            Command::CreateAcls { acls } => acls.iter().try_for_each(|acl| self.admit_acl(acl)),
            Command::PutCredential { user, .. } => self.admit_user(user),
            Command::AlterQuotas { entity, changes } => self.admit_quotas(entity, changes),
            _ => Ok(()),
        }
    }

    /// Counts an ACL, if it is new.
    ///
    /// # Errors
    /// It exceeds a limit.
    pub fn admit_acl(&mut self, acl: &'a Acl) -> Result<(), SecurityLimitError> {
        if self.stored.acls().contains(acl) || self.acls.contains(acl) {
            return Ok(());
        }
        let bytes = acl.pattern.name().len() + acl.principal.to_string().len() + acl.host.len();
        check_length("the ACL's resource name, principal and host", bytes, ACL_TEXT_BYTES_MAX)?;
        check_room("ACLs", self.stored.acls().len() + self.acls.len(), "max.acls", self.limits.acls)?;
        self.acls.insert(acl);
        Ok(())
    }

    fn admit_user(&mut self, user: &'a str) -> Result<(), SecurityLimitError> {
        if self.stored.has_user(user) || self.users.contains(user) {
            return Ok(());
        }
        check_length("the user's name", user.len(), SECURITY_NAME_BYTES_MAX)?;
        check_room("users", self.stored.user_count() + self.users.len(), "max.users", self.limits.users)?;
        self.users.insert(user);
        Ok(())
    }

    /// Counts a quota entity, if the changes give it its first quota.
    ///
    /// # Errors
    /// It exceeds a limit.
    pub fn admit_quotas(
        &mut self,
        entity: &'a QuotaEntity,
        changes: &[(QuotaKey, Option<Limit>)],
    ) -> Result<(), SecurityLimitError> {
        let only_removes = changes.iter().all(|(_, limit)| limit.is_none());
        if only_removes || self.stored.quotas().contains_key(entity) || self.quotas.contains(entity) {
            return Ok(());
        }
        let longest = entity.values().flatten().map(String::len).max().unwrap_or(0);
        check_length("the quota entity's name", longest, SECURITY_NAME_BYTES_MAX)?;
        let count = self.stored.quotas().len() + self.quotas.len();
        check_room("quota entities", count, "max.quotas", self.limits.quotas)?;
        self.quotas.insert(entity);
        Ok(())
    }
}

fn check_length(what: &'static str, bytes: usize, limit: usize) -> Result<(), SecurityLimitError> {
    if bytes > limit { Err(SecurityLimitError::TooLong { what, bytes, limit }) } else { Ok(()) }
}

/// Checks that one more entry fits beside `used` others.
fn check_room(
    what: &'static str,
    used: usize,
    setting: &'static str,
    limit: usize,
) -> Result<(), SecurityLimitError> {
    if used < limit {
        Ok(())
    } else {
        Err(SecurityLimitError::TooMany { what, count: used + 1, setting, limit })
    }
}

#[cfg(test)]
mod tests {
    use chronik_access::{ScramCredential, ScramMechanism};

    use super::*;
    use crate::image::Image;

    fn put(user: &str, mechanism: ScramMechanism) -> Command {
        let credential =
            ScramCredential { salt: vec![1], iterations: 4096, stored_key: vec![2], server_key: vec![3] };
        Command::PutCredential { user: user.to_owned(), mechanism, credential }
    }

    #[test]
    fn a_user_counts_once_until_its_last_credential_is_deleted() {
        let [first, second] = ScramMechanism::ALL;
        let delete = |mechanism| Command::DeleteCredential { user: "a".to_owned(), mechanism };
        let mut image = Image::default();
        let commands = [
            put("a", first),
            put("a", first),
            put("a", second),
            put("b", first),
            delete(first),
            delete(second),
        ];
        let counts = commands.map(|command| {
            image.apply(&command);
            image.security().user_count()
        });
        assert_eq!(counts, [1, 1, 1, 2, 2, 1]);
    }

    #[test]
    fn accepted_changes_count_against_later_ones() {
        let [first, second] = ScramMechanism::ALL;
        let mut image = Image::default();
        image.apply(&put("stored", first));
        let commands = [put("a", first), put("b", first), put("a", second), put("stored", second)];
        let mut budget =
            SecurityBudget::new(image.security(), SecurityLimits { acls: 0, users: 2, quotas: 0 });
        let full = SecurityLimitError::TooMany { what: "users", count: 3, setting: "max.users", limit: 2 };
        assert_eq!(
            commands.each_ref().map(|command| budget.admit(command)),
            [Ok(()), Err(full), Ok(()), Ok(())]
        );
    }
}
