//! Converts ACLs between the wire format and `chronik_access`.

use std::str::FromStr;

use chronik_access::{
    Acl, AclFilter, Operation, Pattern, PatternFilter, Permission, Principal, ResourceKind,
};
use chronik_base::ErrorCode;
use chronik_context::refusal::RequestError;
use chronik_protocol::Str;

/// Kafka's message, which tools match on.
pub(super) const NO_AUTHORIZER: &str = "No Authorizer is configured.";

/// The code that matches any value in a filter.
const ANY: i8 = 1;

/// An ACL in its wire representation.
pub(super) struct WireAcl<'a> {
    pub(super) kind: i8,
    pub(super) name: &'a str,
    pub(super) pattern: i8,
    pub(super) principal: &'a str,
    pub(super) host: &'a str,
    pub(super) operation: i8,
    pub(super) permission: i8,
}

/// An ACL filter in its wire representation.
pub(super) struct WireFilter<'a> {
    pub(super) kind: i8,
    pub(super) name: Option<&'a Str>,
    pub(super) pattern: i8,
    pub(super) principal: Option<&'a Str>,
    pub(super) host: Option<&'a Str>,
    pub(super) operation: i8,
    pub(super) permission: i8,
}

fn invalid(what: &str, code: i8) -> RequestError {
    RequestError::new(ErrorCode::InvalidRequest, format!("Invalid {what} {code}"))
}

impl WireAcl<'_> {
    /// Parses and validates the ACL.
    pub(super) fn read(&self) -> Result<Acl, RequestError> {
        let name = self.name.to_owned();
        let acl = Acl {
            kind: ResourceKind::from_code(self.kind).ok_or_else(|| invalid("resourceType", self.kind))?,
            pattern: match self.pattern {
                Pattern::LITERAL => Pattern::Literal(name),
                Pattern::PREFIXED => Pattern::Prefixed(name),
                code => return Err(invalid("patternType", code)),
            },
            principal: Principal::from_str(self.principal)
                .map_err(|problem| RequestError::new(ErrorCode::InvalidRequest, problem.to_string()))?,
            host: self.host.to_owned(),
            operation: Operation::from_code(self.operation)
                .ok_or_else(|| invalid("operation", self.operation))?,
            permission: Permission::from_code(self.permission)
                .ok_or_else(|| invalid("permissionType", self.permission))?,
        };
        acl.check().map_err(|problem| RequestError::new(ErrorCode::InvalidRequest, problem.to_string()))?;
        Ok(acl)
    }
}

impl WireAcl<'_> {
    /// Describes the ACL for the audit log, even if it is invalid.
    pub(super) fn describe_for_audit(&self) -> String {
        fn name(known: Option<&'static str>) -> &'static str {
            known.unwrap_or("(any)")
        }
        let permission = match Permission::from_code(self.permission) {
            Some(Permission::Allow) => "allow",
            Some(Permission::Deny) => "deny",
            None => "(any)",
        };
        let operation = name(Operation::from_code(self.operation).map(Operation::name));
        let kind = name(ResourceKind::from_code(self.kind).map(ResourceKind::name));
        let star = if self.pattern == Pattern::PREFIXED { "*" } else { "" };
        let (principal, resource, host) = (self.principal, self.name, self.host);
        format!("{permission} {principal} {operation} {kind} {resource}{star} from {host}")
    }
}

impl WireFilter<'_> {
    /// Parses the filter. As in Kafka, a malformed principal matches nothing.
    pub(super) fn read(&self) -> Result<Option<AclFilter>, RequestError> {
        let principal = match self.principal.map(|text| Principal::from_str(text)) {
            None => None,
            Some(Ok(principal)) => Some(principal),
            Some(Err(_)) => return Ok(None),
        };
        Ok(Some(AclFilter {
            kind: part("resourceType", self.kind, ResourceKind::from_code)?,
            pattern: PatternFilter::from_code(self.pattern)
                .ok_or_else(|| invalid("patternType", self.pattern))?,
            name: self.name.map(|name| name.to_string()),
            principal,
            host: self.host.map(|host| host.to_string()),
            operation: part("operation", self.operation, Operation::from_code)?,
            permission: part("permissionType", self.permission, Permission::from_code)?,
        }))
    }
}

/// Parses one field of a filter. `None` matches any value.
fn part<T>(what: &str, code: i8, from_code: impl FnOnce(i8) -> Option<T>) -> Result<Option<T>, RequestError> {
    match from_code(code) {
        None if code == ANY => Ok(None),
        None => Err(invalid(what, code)),
        found => Ok(found),
    }
}
