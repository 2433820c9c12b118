//! Local user groups, checks of passwords, and explanations of authorization decisions.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A local group. It exists while it has members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UserGroup {
    /// The name, which ACLs have as `Group:NAME`.
    pub name: String,
    /// The members as `User:NAME`, in order.
    pub members: Vec<String>,
}

/// Local groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UserGroupList {
    /// The groups, ordered by name.
    pub groups: Vec<UserGroup>,
}

/// Changes of a group's members, which are made together or not at all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct UserGroupChanges {
    /// The users to add, as `NAME` or `User:NAME`.
    pub add: Vec<String>,
    /// The users to remove.
    pub remove: Vec<String>,
    /// Only validate the changes.
    pub dry_run: bool,
}

/// What a request has changed in a group, or would change in a dry run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UserGroupOutcome {
    /// The group's name.
    pub name: String,
    /// The users that were not members before.
    pub added: Vec<String>,
    /// The users that are no longer members.
    pub removed: Vec<String>,
}

/// SCRAM credentials to compare with the stored ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CredentialCheckRequest {
    /// At most 1,000 credentials, and only one per user and mechanism.
    pub credentials: Vec<CredentialCandidate>,
}

/// A credential to compare.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CredentialCandidate {
    /// The user's name.
    pub user: String,
    /// `SCRAM-SHA-256` or `SCRAM-SHA-512`.
    pub mechanism: String,
    /// The StoredKey of RFC 5802, in Base64. Omit it to get the salt that it is derived with.
    pub stored_key: Option<String>,
}

/// How credentials compare with the stored ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CredentialCheckResponse {
    /// A result for each credential, in the order of the request; null if none is stored.
    pub results: Vec<Option<CredentialCheck>>,
}

/// The public part of a stored credential, and whether a candidate equals it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CredentialCheck {
    /// The salt, in Base64.
    pub salt: String,
    /// The iteration count.
    pub iterations: u32,
    /// Whether the request has the stored key.
    pub matches: bool,
}

/// An operation whose authorization is to be explained.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AclExplainRequest {
    /// The user, as `NAME` or `User:NAME`.
    pub user: String,
    /// The operation, such as `Read`.
    pub operation: String,
    /// `Topic`, `Group`, `TransactionalId`, `DelegationToken`, `User` or `Cluster`.
    pub resource_type: String,
    /// The resource's name. The cluster needs none.
    #[serde(default)]
    pub resource: String,
    /// The client's IP address; by default, the caller's.
    #[serde(default)]
    pub host: Option<String>,
    /// The groups that the user's token claims. The default is none, or for the caller itself, its own.
    #[serde(default)]
    pub claimed_groups: Option<Vec<String>>,
}

/// The rule that decides an authorization.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DecidingRule {
    /// The node applies no ACLs to this user.
    NotEnforced,
    /// The user is a super user.
    SuperUser,
    /// An ACL allows or denies the operation.
    Acl,
    /// The resource has no ACL, so `allow.everyone.if.no.acl.found` decides.
    NoAclFound,
    /// The resource has ACLs, and none allows the operation.
    #[default]
    NoAclAllows,
}

/// An ACL in an explanation, with the fields of `chronik acl list`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ExplainedAcl {
    /// `allow` or `deny`.
    pub permission: String,
    /// The user, `User:*` or a group.
    pub principal: String,
    /// The operation.
    pub operation: String,
    /// The resource, as `Topic:orders`. A trailing `*` marks a prefix.
    pub resource: String,
    /// `*`, an IP address or a CIDR range.
    pub host: String,
}

/// A node's authorization decision, with its reason.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AclExplanation {
    /// Whether the operation is allowed.
    pub allowed: bool,
    /// The user, as `User:NAME`.
    pub user: String,
    /// The operation.
    pub operation: String,
    /// The resource, as `Topic:orders`.
    pub resource: String,
    /// The client address that was assumed.
    pub host: String,
    /// The kind of rule that decides.
    pub rule: DecidingRule,
    /// The reason in words.
    pub reason: String,
    /// The ACL that decides, if one does.
    pub acl: Option<ExplainedAcl>,
    /// The group through which that ACL applies, if it names one.
    pub group: Option<String>,
    /// The user's local groups.
    pub local_groups: Vec<String>,
    /// The claimed groups that were assumed.
    pub claimed_groups: Vec<String>,
    /// Up to 100 ACLs that would apply if the client had another address, denials first.
    pub other_hosts: Vec<ExplainedAcl>,
    /// What else can change the decision.
    pub notes: Vec<String>,
}

impl ExplainedAcl {
    /// Returns the ACL on one line.
    pub fn text(&self) -> String {
        let host = if self.host == "*" { "any host" } else { &self.host };
        format!("{} {} {} on {} from {host}", self.permission, self.principal, self.operation, self.resource)
    }
}

impl AclExplanation {
    /// Returns what was decided, such as `User:alice may not Read Topic:orders from 10.0.0.7`.
    pub fn verdict(&self) -> String {
        let may = if self.allowed { "may" } else { "may not" };
        format!("{} {may} {} {} from {}", self.user, self.operation, self.resource, self.host)
    }

    /// Returns the details as labels and texts, for display.
    pub fn details(&self) -> Vec<(&'static str, String)> {
        let mut details = vec![("reason", self.reason.clone())];
        details.extend(self.acl.iter().map(|acl| ("ACL", acl.text())));
        for (label, groups) in
            [("local groups", &self.local_groups), ("claimed groups", &self.claimed_groups)]
        {
            details.extend((!groups.is_empty()).then(|| (label, groups.join(", "))));
        }
        details.extend(self.other_hosts.iter().map(|acl| ("for other hosts", acl.text())));
        details.extend(self.notes.iter().map(|note| ("note", note.clone())));
        details
    }
}
