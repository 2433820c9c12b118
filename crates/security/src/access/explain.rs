//! Explains an authorization. The decision is the authorizer's own.

use std::net::IpAddr;

use chronik_access::{
    AccessDecision, Acl, Acls, AuthorizerRules, CLUSTER_NAME, GroupNames, Operation, Pattern, Permission,
    Principal, ResourceKind, Subject,
};
use chronik_status::{AclExplainRequest, AclExplanation, DecidingRule, ExplainedAcl};

use super::Access;

/// The most ACLs for other hosts in an explanation.
const OTHER_HOSTS_MAX: usize = 100;

/// An operation on a resource.
#[derive(Clone, Copy)]
struct ExplainedAction<'a> {
    operation: Operation,
    kind: ResourceKind,
    name: &'a str,
}

impl<'a> ExplainedAction<'a> {
    fn parse(request: &'a AclExplainRequest) -> Result<Self, String> {
        let AclExplainRequest { operation, resource_type, resource, .. } = request;
        let kind = ResourceKind::from_name(resource_type).ok_or_else(|| {
            let names: Vec<&str> = ResourceKind::ALL.iter().map(|kind| kind.name()).collect();
            format!("unknown resource type {resource_type:.100}: expected one of {}", names.join(", "))
        })?;
        let found = Operation::from_name(operation).filter(|found| kind.operations().contains(found));
        let operation = found.ok_or_else(|| {
            let names: Vec<&str> = kind.operations().iter().map(|operation| operation.name()).collect();
            format!("{kind} has no operation {operation:.100}: expected one of {}", names.join(", "))
        })?;
        let name = if kind == ResourceKind::Cluster { CLUSTER_NAME } else { resource.as_str() };
        if name.is_empty() {
            return Err(format!("the resource has no name: name one {kind}"));
        }
        if name.ends_with('*') {
            let kind = kind.name().to_lowercase();
            return Err(format!(
                "{name:.100} is a pattern, and each of its matches can have other ACLs: name one {kind}"
            ));
        }
        Ok(Self { operation, kind, name })
    }

    fn decide<'b>(
        self,
        acls: &'b Acls,
        rules: &AuthorizerRules,
        subject: &Subject<'_>,
    ) -> AccessDecision<'b> {
        acls.decide(rules, subject, self.operation, self.kind, self.name)
    }

    /// Returns the ACLs that fail to apply only because of the subject's host.
    fn for_other_hosts(self, acls: &Acls, subject: &Subject<'_>) -> Vec<ExplainedAcl> {
        let applies = |acl: Acl| {
            let mut alone = Acls::default();
            alone.insert(acl);
            matches!(self.decide(&alone, &AuthorizerRules::default(), subject), AccessDecision::ByAcl(_))
        };
        let mut found: Vec<&Acl> = acls
            .iter()
            .filter(|acl| acl.kind == self.kind && acl.host != "*" && acl.pattern.matches(self.name))
            .filter(|acl| {
                applies(Acl { host: "*".to_owned(), ..Acl::clone(acl) }) && !applies(Acl::clone(acl))
            })
            .collect();
        found.sort_by_key(|acl| acl.permission);
        found.into_iter().take(OTHER_HOSTS_MAX).map(explained).collect()
    }
}

impl Access {
    /// Explains the operation of `request` for `principal` at `host`, whose token claims `claimed`.
    pub fn explain(
        &self,
        principal: &Principal,
        host: IpAddr,
        claimed: &GroupNames,
        request: &AclExplainRequest,
    ) -> Result<AclExplanation, String> {
        let action = ExplainedAction::parse(request)?;
        let image = self.metadata.image();
        let (acls, local) = (image.security().acls(), image.security().user_groups().of(principal));
        let subject = Subject { principal, host, claimed, local };
        let mut explanation = AclExplanation {
            allowed: true,
            user: principal.to_string(),
            operation: action.operation.to_string(),
            resource: format!("{}:{}", action.kind, action.name),
            host: host.to_string(),
            local_groups: local.iter().map(str::to_owned).collect(),
            claimed_groups: claimed.iter().map(str::to_owned).collect(),
            ..AclExplanation::default()
        };
        let is_known = *principal != Principal::anonymous();
        if !(self.is_for_all || is_known && self.has_users) {
            let whom = if self.has_users { "clients that do not authenticate" } else { "any client" };
            explanation.rule = DecidingRule::NotEnforced;
            explanation.reason = format!(
                "node {} does not apply ACLs to {whom}: set security=required, or authorizer.class.name=acl",
                self.node.id
            );
            return Ok(explanation);
        }
        let decision = action.decide(acls, &self.rules, &subject);
        explanation.allowed = decision.is_allowed();
        (explanation.rule, explanation.reason) = reason(decision, &subject);
        if let AccessDecision::ByAcl(acl) = decision {
            explanation.acl = Some(explained(acl));
            explanation.group = acl.principal.is_group().then(|| acl.principal.name().to_owned());
        }
        if explanation.rule != DecidingRule::SuperUser {
            explanation.other_hosts = action.for_other_hosts(acls, &subject);
            explanation.notes = self.caveats(is_known);
        }
        Ok(explanation)
    }

    fn caveats(&self, is_known: bool) -> Vec<String> {
        let caveats = [
            (!self.metadata.is_loaded(), super::ACLS_NOT_LOADED),
            (!self.checks(None, is_known), "ACLs apply only on the listeners that require authentication"),
        ];
        caveats.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned()).collect()
    }
}

fn reason(decision: AccessDecision<'_>, subject: &Subject<'_>) -> (DecidingRule, String) {
    match decision {
        AccessDecision::SuperUser => (
            DecidingRule::SuperUser,
            "the user is a super user (super.users or admin.password.file), to which no ACL applies"
                .to_owned(),
        ),
        AccessDecision::ByAcl(acl) => {
            let name = acl.principal.name();
            let whom = match (acl.principal.is_group(), subject.local.contains(name)) {
                (true, true) if subject.claimed.contains(name) => {
                    format!("the local and claimed group {name}")
                }
                (true, true) => format!("the local group {name}"),
                (true, false) if subject.claimed.are_unknown() => {
                    format!("the group {name}, which counts because the token lacks its groups claim,")
                }
                (true, false) => format!("the claimed group {name}"),
                _ if acl.principal.is_wildcard() => "all users".to_owned(),
                _ => "the user".to_owned(),
            };
            let effect = match acl.permission {
                Permission::Allow => "allows it, and none denies it",
                Permission::Deny => "denies it, which overrides any allow",
            };
            (DecidingRule::Acl, format!("an ACL for {whom} {effect}"))
        }
        AccessDecision::WithoutAcl(allowed) => (
            DecidingRule::NoAclFound,
            format!("the resource has no ACL, and allow.everyone.if.no.acl.found is {allowed}"),
        ),
        AccessDecision::NotAllowed => (
            DecidingRule::NoAclAllows,
            "the resource has ACLs, but none allows it for the user or its groups".to_owned(),
        ),
    }
}

fn explained(acl: &Acl) -> ExplainedAcl {
    let star = if matches!(acl.pattern, Pattern::Prefixed(_)) { "*" } else { "" };
    ExplainedAcl {
        permission: if acl.permission == Permission::Allow { "allow" } else { "deny" }.to_owned(),
        principal: acl.principal.to_string(),
        operation: acl.operation.to_string(),
        resource: format!("{}:{}{star}", acl.kind, acl.pattern.name()),
        host: acl.host.clone(),
    }
}
