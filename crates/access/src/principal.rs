//! Principals.

use std::fmt;
use std::str::FromStr;

/// The principal type of users.
pub(crate) const USER: &str = "User";

/// The principal type of groups of users.
pub(crate) const GROUP: &str = "Group";

/// A client identity, as named in ACLs: `User:alice`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Principal {
    kind: String,
    name: String,
}

/// A string that is not a valid principal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrincipalProblem(String);

impl fmt::Display for PrincipalProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "expected a string in format principalType:principalName but got {}", self.0)
    }
}

impl std::error::Error for PrincipalProblem {}

impl Principal {
    /// Returns the principal `User:<name>`.
    pub fn user(name: impl Into<String>) -> Self {
        Self { kind: USER.to_owned(), name: name.into() }
    }

    /// Returns the principal `Group:<name>`, which in an ACL matches the group's members.
    pub fn group(name: impl Into<String>) -> Self {
        Self { kind: GROUP.to_owned(), name: name.into() }
    }

    /// Returns whether the type is `Group`.
    pub fn is_group(&self) -> bool {
        self.kind == GROUP
    }

    /// Returns the principal of unauthenticated clients.
    pub fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }

    /// Returns the principal type, for example `User`.
    pub fn kind(&self) -> &str {
        &self.kind
    }

    /// Returns the name, for example `alice`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns true for `User:*`, which in an ACL matches all principals.
    pub fn is_wildcard(&self) -> bool {
        self.kind == USER && self.name == "*"
    }
}

impl FromStr for Principal {
    type Err = PrincipalProblem;

    fn from_str(text: &str) -> Result<Self, PrincipalProblem> {
        match text.split_once(':') {
            Some((kind, name)) if !kind.is_empty() => {
                Ok(Self { kind: kind.to_owned(), name: name.to_owned() })
            }
            _ => Err(PrincipalProblem(text.to_owned())),
        }
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_is_written_as_kafka_writes_it() {
        for text in ["User:alice", "User:CN=a,O=b:c", "Team:x", "User:"] {
            assert_eq!(text.parse::<Principal>().unwrap().to_string(), text);
        }
        assert_eq!(Principal::anonymous().to_string(), "User:ANONYMOUS");
        for bad in ["", "alice", ":alice"] {
            assert!(bad.parse::<Principal>().is_err(), "{bad:?}");
        }
    }

    #[test]
    fn only_user_star_is_the_wildcard() {
        let is_wildcard = |text: &str| text.parse::<Principal>().unwrap().is_wildcard();
        assert!(is_wildcard("User:*") && !is_wildcard("Team:*") && !is_wildcard("User:a*"));
    }
}
