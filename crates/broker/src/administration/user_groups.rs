//! Lists and changes the local user groups. The caller authorizes and audits.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_access::{Principal, check_new_group, parse_local_group, parse_member, parse_new_member};
use chronik_base::ErrorCode;
use chronik_config::FeaturesUpgrade;
use chronik_context::BorrowingFuture;
use chronik_meta::{Command, Image, MetaError};
use chronik_status::{UserGroup, UserGroupChanges, UserGroupList, UserGroupOutcome};

use super::Administration;

/// The most users in one request.
const CHANGES_MAX: usize = 10_000;

/// Why a request for a local group failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UserGroupError {
    /// A name or the request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The group has no members.
    #[error("user group {0} has no local members: `chronik user group list` shows all local groups")]
    NotFound(String),
    /// A limit or an unfinished upgrade rules the change out.
    #[error("{0}")]
    Conflict(String),
    /// The change was not confirmed, and may still take effect.
    #[error("{0}")]
    Unavailable(String),
}

impl From<MetaError> for UserGroupError {
    fn from(error: MetaError) -> Self {
        match error.code() {
            ErrorCode::UnsupportedVersion => Self::Conflict(error.to_string()),
            _ => Self::Unavailable(error.to_string()),
        }
    }
}

/// The administration of local groups. Reads include all earlier changes, made through any node.
#[derive(Clone)]
pub struct UserGroupAdmin(pub(crate) Arc<Administration>);

impl UserGroupAdmin {
    /// Returns all groups, or those of one user.
    ///
    /// # Errors
    /// The user's name is invalid.
    pub fn list<'a>(
        &'a self,
        member: Option<&'a str>,
    ) -> BorrowingFuture<'a, Result<UserGroupList, UserGroupError>> {
        Box::pin(async move {
            let member = member.map(parse_member).transpose().map_err(UserGroupError::Invalid)?;
            self.0.catch_up().await;
            let image = self.0.image();
            let all = image.security().user_groups().iter();
            let selected = all.filter(|(_, members)| member.as_ref().is_none_or(|one| members.contains(one)));
            let groups =
                selected.map(|(name, members)| UserGroup { name: name.to_owned(), members: texts(members) });
            Ok(UserGroupList { groups: groups.collect() })
        })
    }

    /// Returns one group.
    ///
    /// # Errors
    /// The name is invalid, or the group has no members.
    pub fn describe<'a>(&'a self, name: &'a str) -> BorrowingFuture<'a, Result<UserGroup, UserGroupError>> {
        Box::pin(async move {
            let name = parse_local_group(name).map_err(UserGroupError::Invalid)?;
            self.0.catch_up().await;
            let image = self.0.image();
            Ok(UserGroup { name: name.to_owned(), members: texts(members_of(&image, name)?) })
        })
    }

    /// Adds and removes members. Repeating it changes nothing.
    ///
    /// # Errors
    /// See [`UserGroupError`].
    pub fn alter<'a>(
        &'a self,
        name: &'a str,
        changes: &'a UserGroupChanges,
    ) -> BorrowingFuture<'a, Result<UserGroupOutcome, UserGroupError>> {
        Box::pin(async move {
            let name = parse_local_group(name).map_err(UserGroupError::Invalid)?;
            let (mut added, mut removed) = validated(name, changes).map_err(UserGroupError::Invalid)?;
            let image = self.latest_image().await?;
            let groups = image.security().user_groups();
            let is_member =
                |user: &Principal| groups.members(name).is_some_and(|members| members.contains(user));
            added.retain(|user| !is_member(user));
            removed.retain(is_member);
            let limit = self.0.settings().config.max_user_group_memberships;
            let total = (groups.len() + added.len()).saturating_sub(removed.len());
            if total > limit.max(groups.len()) {
                return Err(UserGroupError::Conflict(format!(
                    "the user groups would have {total} memberships, which exceeds max.user.group.memberships \
                     ({limit}): remove members, or raise the setting"
                )));
            }
            self.commit(name, &added, &removed, changes.dry_run).await
        })
    }

    /// Removes all members.
    ///
    /// # Errors
    /// See [`UserGroupError`].
    pub fn delete<'a>(
        &'a self,
        name: &'a str,
    ) -> BorrowingFuture<'a, Result<UserGroupOutcome, UserGroupError>> {
        Box::pin(async move {
            let name = parse_local_group(name).map_err(UserGroupError::Invalid)?;
            let image = self.latest_image().await?;
            self.commit(name, &BTreeSet::new(), members_of(&image, name)?, false).await
        })
    }

    /// With a stale image, a removal could be skipped as already made.
    async fn latest_image(&self) -> Result<Arc<Image>, MetaError> {
        self.0.metadata.quorum().catch_up().await?;
        Ok(self.0.image())
    }

    async fn commit(
        &self,
        name: &str,
        added: &BTreeSet<Principal>,
        removed: &BTreeSet<Principal>,
        dry_run: bool,
    ) -> Result<UserGroupOutcome, UserGroupError> {
        let outcome =
            UserGroupOutcome { name: name.to_owned(), added: texts(added), removed: texts(removed) };
        if added.is_empty() && removed.is_empty() {
            return Ok(outcome);
        }
        let command = Command::AlterUserGroup {
            group: name.to_owned(),
            added: added.iter().cloned().collect(),
            removed: removed.iter().cloned().collect(),
        };
        self.check_level(&command)?;
        if !dry_run {
            self.0.metadata.commit(vec![command]).await.pop().unwrap_or(Err(MetaError::Closed))?;
        }
        Ok(outcome)
    }

    /// Anticipates the metadata leader's check. An older leader cannot decode the command, which would time out.
    fn check_level(&self, command: &Command) -> Result<(), MetaError> {
        let image = self.0.image();
        let (level, needed) = (image.level(), command.level());
        if level < needed && self.0.settings.fixed.features_upgrade == FeaturesUpgrade::Manual {
            return Err(MetaError::Held { level, needed });
        }
        image.check_level(command)
    }
}

/// Returns the users to add and to remove.
fn validated(
    group: &str,
    changes: &UserGroupChanges,
) -> Result<(BTreeSet<Principal>, BTreeSet<Principal>), String> {
    let count = changes.add.len() + changes.remove.len();
    if !(1..=CHANGES_MAX).contains(&count) {
        return Err(format!("a request must add or remove 1 to {CHANGES_MAX} users, not {count}"));
    }
    let added = changes.add.iter().map(|user| parse_new_member(user)).collect::<Result<BTreeSet<_>, _>>()?;
    let removed = changes.remove.iter().map(|user| parse_member(user)).collect::<Result<BTreeSet<_>, _>>()?;
    if !added.is_empty() {
        check_new_group(group)?;
    }
    if let Some(user) = added.intersection(&removed).next() {
        return Err(format!("{user} is both added and removed: omit one of them"));
    }
    Ok((added, removed))
}

fn members_of<'a>(image: &'a Image, name: &str) -> Result<&'a BTreeSet<Principal>, UserGroupError> {
    image.security().user_groups().members(name).ok_or_else(|| UserGroupError::NotFound(name.to_owned()))
}

fn texts(users: &BTreeSet<Principal>) -> Vec<String> {
    users.iter().map(Principal::to_string).collect()
}
