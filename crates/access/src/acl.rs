//! A single ACL binding.

use std::fmt;

use crate::groups::Subject;
use crate::host::{self, Cidr};
use crate::operation::Operation;
use crate::principal::Principal;
use crate::resource::{CLUSTER_NAME, Pattern, ResourceKind};

/// Whether an ACL allows or denies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(i8)]
pub enum Permission {
    /// Takes precedence over any allow.
    Deny = 2,
    /// Applies unless a [`Permission::Deny`] matches.
    Allow = 3,
}

impl Permission {
    /// Parses a wire code. Returns `None` for invalid codes, including 0 ("unknown") and 1 ("any").
    pub fn from_code(code: i8) -> Option<Self> {
        match code {
            2 => Some(Permission::Deny),
            3 => Some(Permission::Allow),
            _ => None,
        }
    }

    /// Returns the wire code.
    pub fn code(self) -> i8 {
        self as i8
    }
}

/// Allows or denies a principal an operation on matching resources, from matching hosts.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Acl {
    /// The resource type.
    pub kind: ResourceKind,
    /// The resource name pattern.
    pub pattern: Pattern,
    /// The principal; `User:*` matches all principals, and `Group:NAME` the group's members.
    pub principal: Principal,
    /// The client's IP address or a CIDR range (KIP-1276), as text; `*` is any.
    pub host: String,
    /// The operation.
    pub operation: Operation,
    /// Allow or deny.
    pub permission: Permission,
}

/// Why an ACL is invalid. The messages match Kafka's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AclProblem {
    /// The resource name is empty.
    NoName,
    /// The name of the cluster resource is not `kafka-cluster`.
    NotTheCluster,
    /// The host is empty.
    NoHost,
    /// The host has a slash, but is not a CIDR range.
    InvalidCidr {
        /// The host, truncated to 64 characters.
        host: String,
        /// Why the range is invalid.
        reason: &'static str,
    },
}

impl fmt::Display for AclProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            AclProblem::NoName => "Invalid empty resource name",
            AclProblem::NotTheCluster => "The only valid name for the CLUSTER resource is kafka-cluster",
            AclProblem::NoHost => "Host pattern cannot be null or empty",
            AclProblem::InvalidCidr { host, reason } => {
                return write!(f, "Invalid CIDR notation '{host}': {reason}");
            }
        })
    }
}

impl std::error::Error for AclProblem {}

impl Acl {
    /// Validates a new ACL. Stored ACLs are not validated again.
    ///
    /// # Errors
    /// Returns the first check that fails.
    pub fn check(&self) -> Result<(), AclProblem> {
        match self.pattern.name() {
            // Same order of checks as in Kafka.
            name if self.kind == ResourceKind::Cluster && name != CLUSTER_NAME => {
                Err(AclProblem::NotTheCluster)
            }
            "" => Err(AclProblem::NoName),
            _ if self.host.is_empty() => Err(AclProblem::NoHost),
            _ if self.host.contains('/') => Cidr::parse(&self.host).map(drop).map_err(|reason| {
                AclProblem::InvalidCidr { host: self.host.chars().take(64).collect(), reason }
            }),
            _ => Ok(()),
        }
    }

    /// Returns whether the ACL applies to a client's principal and host.
    pub(crate) fn applies_to(&self, subject: &Subject<'_>) -> bool {
        self.is_about(subject) && host::matches(self.address(), subject.host)
    }

    /// Returns whether the ACL applies to a client's principal or groups.
    pub(crate) fn is_about(&self, subject: &Subject<'_>) -> bool {
        subject.is(&self.principal) || subject.claimed.are_unknown() && self.denies_group()
    }

    pub(crate) fn denies_group(&self) -> bool {
        self.permission == Permission::Deny && self.principal.is_group()
    }

    /// Returns the host to match against. In Kafka's ACLs a link-local address includes the interface:
    /// `fe80:0:0:0:0:0:0:7%eth0`. Our client addresses have no interface. So a deny applies on every interface, and an
    /// allow for one interface does not extend to the others.
    pub(crate) fn address(&self) -> &str {
        match (self.permission, self.host.split_once('%')) {
            (Permission::Deny, Some((address, _))) if address.contains(':') => address,
            _ => &self.host,
        }
    }

    /// Returns whether the ACL applies to `operation`.
    pub(crate) fn decides(&self, operation: Operation) -> bool {
        match self.permission {
            Permission::Allow => self.operation.implies(operation),
            Permission::Deny => self.operation == operation || self.operation == Operation::Everything,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_host_and_invalid_ranges_are_rejected() {
        let check = |host: &str| {
            let acl = Acl {
                kind: ResourceKind::Topic,
                pattern: Pattern::Literal("t".to_owned()),
                principal: Principal::user("a"),
                host: host.to_owned(),
                operation: Operation::Read,
                permission: Permission::Deny,
            };
            acl.check().map_err(|problem| problem.to_string())
        };
        for valid in ["*", "10.0.0.7", "localhost", "0.0.0.0/0", "10.0.0.7/32", "::/0", "2001:db8::/128"] {
            assert_eq!(check(valid), Ok(()), "{valid}");
        }
        assert_eq!(check("").unwrap_err(), "Host pattern cannot be null or empty");
        assert_eq!(
            check("10.0.0.0/33").unwrap_err(),
            "Invalid CIDR notation '10.0.0.0/33': the prefix length must be between 0 and 32"
        );
        let long = "/".repeat(100_000);
        for invalid in
            ["::/129", "10.0.0.0/", "10.0.0.0/-1", "10.0.0.0/+8", "10.0.0.256/8", "::/8/8", "a/8", &long]
        {
            let message = check(invalid).unwrap_err();
            assert!(message.starts_with("Invalid CIDR notation") && message.len() < 200, "{message}");
        }
    }

    #[test]
    fn an_address_is_found_in_any_form() {
        let decides = |permission: Permission, written: &str, host: &str| {
            let acl = Acl {
                kind: ResourceKind::Topic,
                pattern: Pattern::Literal("t".to_owned()),
                principal: Principal::user("*"),
                host: written.to_owned(),
                operation: Operation::Read,
                permission,
            };
            acl.applies_to(&Subject::alone(&Principal::user("a"), host.parse().unwrap()))
        };
        let is_from = |written: &str, host: &str| decides(Permission::Deny, written, host);
        for written in ["*", "2001:db8::7", "2001:db8:0:0:0:0:0:7", "2001:DB8::0:7"] {
            assert!(is_from(written, "2001:db8::7"), "{written}");
        }
        assert!(is_from("10.0.0.7", "10.0.0.7"));
        for other in ["2001:db8::8", "10.0.0.7", "a:b", ""] {
            assert!(!is_from(other, "2001:db8::7"), "{other}");
        }
        let by_interface = "fe80:0:0:0:0:0:0:7%eth0";
        assert!(is_from(by_interface, "fe80::7") && !is_from(by_interface, "fe80::8"));
        assert!(!decides(Permission::Allow, by_interface, "fe80::7"));
    }
}
