//! Filters that select ACLs to describe or delete. A field that is `None` matches any value.

use crate::acl::{Acl, Permission};
use crate::operation::Operation;
use crate::principal::Principal;
use crate::resource::{Pattern, ResourceKind};

/// The patterns that a filter matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PatternFilter {
    /// Literal and prefixed patterns with the given name.
    Any,
    /// Patterns that match the named resource: literal, `*` and prefixed.
    Match,
    /// The literal pattern with the given name.
    Literal,
    /// The prefixed pattern with the given name.
    Prefixed,
}

impl PatternFilter {
    /// Parses a wire code. Returns `None` for invalid codes, including 0 ("unknown").
    pub fn from_code(code: i8) -> Option<Self> {
        match code {
            1 => Some(PatternFilter::Any),
            2 => Some(PatternFilter::Match),
            Pattern::LITERAL => Some(PatternFilter::Literal),
            Pattern::PREFIXED => Some(PatternFilter::Prefixed),
            _ => None,
        }
    }
}

/// Selects ACLs. A field that is `None` matches any value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclFilter {
    /// The resource type.
    pub kind: Option<ResourceKind>,
    /// How names are compared.
    pub pattern: PatternFilter,
    /// The resource name.
    pub name: Option<String>,
    /// The principal, compared literally.
    pub principal: Option<Principal>,
    /// The host, compared literally.
    pub host: Option<String>,
    /// The operation, compared literally.
    pub operation: Option<Operation>,
    /// Allow or deny.
    pub permission: Option<Permission>,
}

impl AclFilter {
    /// Matches every ACL.
    pub const EVERYTHING: AclFilter = AclFilter {
        kind: None,
        pattern: PatternFilter::Any,
        name: None,
        principal: None,
        host: None,
        operation: None,
        permission: None,
    };

    /// Returns whether the filter matches `acl`.
    pub fn finds(&self, acl: &Acl) -> bool {
        fn is<T: PartialEq>(expected: &Option<T>, found: &T) -> bool {
            expected.as_ref().is_none_or(|expected| expected == found)
        }
        is(&self.kind, &acl.kind)
            && self.finds_pattern(&acl.pattern)
            && is(&self.principal, &acl.principal)
            && is(&self.host, &acl.host)
            && is(&self.operation, &acl.operation)
            && is(&self.permission, &acl.permission)
    }

    fn finds_pattern(&self, pattern: &Pattern) -> bool {
        let is_of_kind = match self.pattern {
            PatternFilter::Any | PatternFilter::Match => true,
            PatternFilter::Literal => matches!(pattern, Pattern::Literal(_)),
            PatternFilter::Prefixed => matches!(pattern, Pattern::Prefixed(_)),
        };
        is_of_kind
            && match &self.name {
                None => true,
                Some(name) if self.pattern == PatternFilter::Match => pattern.matches(name),
                Some(name) => pattern.name() == name,
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_are_found_as_by_kafka() {
        let literal = |name: &str| Pattern::Literal(name.to_owned());
        let prefixed = |name: &str| Pattern::Prefixed(name.to_owned());
        let finds = |filter, name: Option<&str>, pattern: Pattern| {
            let filter =
                AclFilter { pattern: filter, name: name.map(str::to_owned), ..AclFilter::EVERYTHING };
            filter.finds_pattern(&pattern)
        };
        assert!(finds(PatternFilter::Any, None, prefixed("x")));
        assert!(finds(PatternFilter::Any, Some("x"), prefixed("x")));
        assert!(!finds(PatternFilter::Any, Some("xy"), prefixed("x")));
        assert!(!finds(PatternFilter::Any, Some("x"), literal("*")));
        assert!(finds(PatternFilter::Match, Some("xy"), prefixed("x")));
        assert!(finds(PatternFilter::Match, Some("xy"), literal("*")));
        assert!(!finds(PatternFilter::Match, Some("xy"), literal("x")));
        assert!(finds(PatternFilter::Literal, Some("*"), literal("*")));
        assert!(!finds(PatternFilter::Literal, Some("x"), prefixed("x")));
        assert!(finds(PatternFilter::Prefixed, None, prefixed("x")));
    }
}
