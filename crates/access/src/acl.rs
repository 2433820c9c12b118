//! One entry of an access control list.

use std::fmt;
use std::net::IpAddr;

use crate::host::{self, Cidr};
use crate::operation::Operation;
use crate::principal::Principal;
use crate::resource::{CLUSTER_NAME, Pattern, ResourceKind};

/// Whether an ACL allows or denies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(i8)]
pub enum Permission {
    /// It wins over any that allows.
    Deny = 2,
    /// See [`Permission::Deny`].
    Allow = 3,
}

impl Permission {
    /// The permission of a code; `None` for codes that are none (0 is "unknown", 1 "any").
    pub fn from_code(code: i8) -> Option<Self> {
        match code {
            2 => Some(Permission::Deny),
            3 => Some(Permission::Allow),
            _ => None,
        }
    }

    /// The code on the wire.
    pub fn code(self) -> i8 {
        self as i8
    }
}

/// What a principal may or may not do with some resources, from some hosts.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Acl {
    /// The kind of the resources.
    pub kind: ResourceKind,
    /// Which of them.
    pub pattern: Pattern,
    /// Whom it is about; `User:*` is everybody.
    pub principal: Principal,
    /// The client's IP address or a CIDR range (KIP-1276), as text; `*` is any.
    pub host: String,
    /// What they do.
    pub operation: Operation,
    /// Whether they may.
    pub permission: Permission,
}

/// Why an ACL can't be created. The words are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AclProblem {
    /// Its resources have no name.
    NoName,
    /// The cluster has another name.
    NotTheCluster,
    /// The host is empty.
    NoHost,
    /// The host has a slash, but is not a CIDR range.
    InvalidCidr {
        /// The host, truncated to 64 characters.
        host: String,
        /// Which part of it is invalid.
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
    /// Whether it can be created. Stored ACLs are not validated again.
    ///
    /// # Errors
    /// Why not.
    pub fn check(&self) -> Result<(), AclProblem> {
        match self.pattern.name() {
            // In this order, as in Kafka.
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

    /// Whether it is about `principal`, coming from `host`.
    pub(crate) fn is_about(&self, principal: &Principal, host: IpAddr) -> bool {
        (self.principal == *principal || self.principal.is_everybody()) && host::matches(self.address(), host)
    }

    /// The address from which they come. In the lists of Kafka, one that only the same link knows has the interface
    /// with it: `fe80:0:0:0:0:0:0:7%eth0`. Clients are known without theirs. So what is denied is denied by every
    /// interface, and what is allowed by one is not allowed by the others.
    fn address(&self) -> &str {
        match (self.permission, self.host.split_once('%')) {
            (Permission::Deny, Some((address, _))) if address.contains(':') => address,
            _ => &self.host,
        }
    }

    /// Whether it decides about `operation`.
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
            acl.is_about(&Principal::user("a"), host.parse().unwrap())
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
