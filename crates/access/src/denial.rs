//! Why an operation was denied, as far as the remedy depends on it.

use crate::acl::Permission;
use crate::acls::AccessDecision;
use crate::groups::Subject;

/// The cause of a denial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DenialCause {
    /// No ACL allows the operation.
    NotAllowed,
    /// An ACL denies it.
    Deny,
    /// An ACL denies it to a group, and the client's groups are unknown.
    UnknownGroups,
}

impl DenialCause {
    /// Returns the cause of a decision against `subject`.
    pub fn of(decision: AccessDecision<'_>, subject: &Subject<'_>) -> Self {
        match decision {
            AccessDecision::ByAcl(acl) if !subject.is(&acl.principal) => Self::UnknownGroups,
            AccessDecision::ByAcl(acl) if acl.permission == Permission::Deny => Self::Deny,
            _ => Self::NotAllowed,
        }
    }

    /// Returns the remedy. It names no ACL or resource, which the client may not be allowed to know of.
    pub fn remedy(self) -> &'static str {
        match self {
            Self::NotAllowed => "an administrator can grant the permission with `chronik acl allow`",
            Self::Deny => {
                "a Deny ACL applies, which overrides any Allow: `chronik acl explain` names it, and an administrator \
                 can remove it"
            }
            Self::UnknownGroups => {
                "the token lacks its groups claim, so every Deny for a group applies: have the provider send the \
                 claim as an array, or see sasl.oauthbearer.allow.missing.groups and sso.allow.missing.groups"
            }
        }
    }
}
