//! Principals.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::str::FromStr;

/// The principal type of users.
pub(crate) const USER: &str = "User";

/// The principal type of groups of users.
pub(crate) const GROUP: &str = "Group";

/// A client identity, as named in ACLs: `User:alice`.
#[derive(Clone, Debug, Eq)]
pub struct Principal {
    kind: String,
    name: String,
    /// Not part of the identity: comparisons ignore it.
    display_name: Option<Box<str>>,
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
        Self { kind: USER.to_owned(), name: name.into(), display_name: None }
    }

    /// Returns the principal `Group:<name>`, which in an ACL matches the group's members.
    pub fn group(name: impl Into<String>) -> Self {
        Self { kind: GROUP.to_owned(), name: name.into(), display_name: None }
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

    /// Attaches the readable name from a token. Users may choose it, so it is only ever shown.
    #[must_use]
    pub fn with_display_name(self, name: Option<&str>) -> Self {
        Self { display_name: name.map(Box::from), ..self }
    }

    /// Returns the readable name of a user whose name is an opaque id.
    pub fn display_name(&self) -> Option<&str> {
        self.display_name.as_deref()
    }

    fn identity(&self) -> (&str, &str) {
        (&self.kind, &self.name)
    }

    /// Returns true for `User:*`, which in an ACL matches all principals.
    pub fn is_wildcard(&self) -> bool {
        self.kind == USER && self.name == "*"
    }
}

impl PartialEq for Principal {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.identity() == other.identity()
    }
}

impl Ord for Principal {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.identity().cmp(&other.identity())
    }
}

impl PartialOrd for Principal {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for Principal {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.identity().hash(state);
    }
}

impl FromStr for Principal {
    type Err = PrincipalProblem;

    fn from_str(text: &str) -> Result<Self, PrincipalProblem> {
        match text.split_once(':') {
            Some((kind, name)) if !kind.is_empty() => {
                Ok(Self { kind: kind.to_owned(), name: name.to_owned(), display_name: None })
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
