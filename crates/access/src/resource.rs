//! ACL resource types and patterns.

use std::fmt;

use crate::operation::Operation;

/// The name of the only resource of type [`ResourceKind::Cluster`].
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// A resource type, with Kafka's wire code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(i8)]
pub enum ResourceKind {
    /// Topics, by name.
    Topic = 2,
    /// Consumer groups, by id.
    Group = 3,
    /// The cluster: see [`CLUSTER_NAME`].
    Cluster = 4,
    /// Transactional ids.
    TransactionalId = 5,
    /// Delegation tokens, by id.
    DelegationToken = 6,
    /// Users, as principals.
    User = 7,
}

impl ResourceKind {
    /// All resource types, ordered by code.
    pub const ALL: &'static [ResourceKind] = &[
        ResourceKind::Topic,
        ResourceKind::Group,
        ResourceKind::Cluster,
        ResourceKind::TransactionalId,
        ResourceKind::DelegationToken,
        ResourceKind::User,
    ];

    /// Parses a wire code. Returns `None` for invalid codes, including 0 ("unknown") and 1 ("any").
    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.code() == code)
    }

    /// Parses a name, such as `TransactionalId` or `transactional-id`.
    pub fn from_name(name: &str) -> Option<Self> {
        let plain = name.replace(['-', '_'], "");
        Self::ALL.iter().copied().find(|kind| kind.name().eq_ignore_ascii_case(&plain))
    }

    /// Returns the wire code.
    pub fn code(self) -> i8 {
        self as i8
    }

    /// Returns the name that Kafka's tools use, for example `TransactionalId`.
    pub fn name(self) -> &'static str {
        match self {
            ResourceKind::Topic => "Topic",
            ResourceKind::Group => "Group",
            ResourceKind::Cluster => "Cluster",
            ResourceKind::TransactionalId => "TransactionalId",
            ResourceKind::DelegationToken => "DelegationToken",
            ResourceKind::User => "User",
        }
    }

    /// Returns the operations that apply to this resource type.
    pub fn operations(self) -> &'static [Operation] {
        use Operation::{
            Alter, AlterConfigs, ClusterAction, Create, CreateTokens, Delete, Describe, DescribeConfigs,
            DescribeTokens, IdempotentWrite, Read, Write,
        };
        match self {
            ResourceKind::Topic => {
                &[Read, Write, Create, Describe, Delete, Alter, DescribeConfigs, AlterConfigs]
            }
            ResourceKind::Group => &[Read, Describe, Delete, DescribeConfigs, AlterConfigs],
            ResourceKind::Cluster => {
                &[Create, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite, Alter, Describe]
            }
            ResourceKind::TransactionalId => &[Describe, Write],
            ResourceKind::DelegationToken => &[Describe],
            ResourceKind::User => &[CreateTokens, DescribeTokens],
        }
    }
}

impl fmt::Display for ResourceKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The resource names that an ACL matches.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Pattern {
    /// Exactly this name; `*` matches all.
    Literal(String),
    /// Names with this prefix.
    Prefixed(String),
}

impl Pattern {
    /// The wire code of literal patterns.
    pub const LITERAL: i8 = 3;
    /// The wire code of prefixed patterns.
    pub const PREFIXED: i8 = 4;

    /// Parses a name as people write it: `orders*` is a prefix.
    pub fn from_shorthand(name: &str) -> Self {
        let prefix = name.strip_suffix('*').filter(|prefix| !prefix.is_empty());
        Self::exactly(prefix.unwrap_or(name), prefix.is_some())
    }

    /// Returns the pattern with exactly this name or prefix.
    pub fn exactly(name: &str, is_prefix: bool) -> Self {
        if is_prefix { Self::Prefixed(name.to_owned()) } else { Self::Literal(name.to_owned()) }
    }

    /// Returns the name or prefix.
    pub fn name(&self) -> &str {
        match self {
            Pattern::Literal(name) | Pattern::Prefixed(name) => name,
        }
    }

    /// Returns the wire code.
    pub fn code(&self) -> i8 {
        match self {
            Pattern::Literal(_) => Self::LITERAL,
            Pattern::Prefixed(_) => Self::PREFIXED,
        }
    }

    /// Returns true for the literal `*`.
    pub fn is_everything(&self) -> bool {
        matches!(self, Pattern::Literal(name) if name == "*")
    }

    /// Returns whether the pattern matches the resource `name`.
    pub fn matches(&self, name: &str) -> bool {
        match self {
            Pattern::Literal(own) => own == name || own == "*",
            Pattern::Prefixed(own) => name.starts_with(&**own),
        }
    }
}
