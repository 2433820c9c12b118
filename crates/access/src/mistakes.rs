//! Finds ACLs that cannot match what they seem to name. Kafka's API accepts them, and such a Deny protects nothing.

use std::net::IpAddr;

use crate::acl::{Acl, Permission};
use crate::host::Cidr;
use crate::member::{check_visible, has_wildcard};
use crate::operation::Operation;
use crate::principal::{GROUP, Principal, USER};
use crate::resource::{Pattern, ResourceKind};

/// Kafka's limit for the name of a topic.
const TOPIC_CHARS_MAX: usize = 249;

impl Acl {
    /// Returns why the ACL cannot match what it seems to name, with the form that would.
    pub fn mistake(&self) -> Option<String> {
        let Self { kind, operation, .. } = *self;
        let applies = operation == Operation::Everything || kind.operations().contains(&operation);
        // Tools often allow one list of operations on several resource types, which does no harm.
        if !applies && self.permission == Permission::Deny {
            let names: Vec<&str> = kind.operations().iter().map(|operation| operation.name()).collect();
            return Some(format!("{kind} has no operation {operation}: deny one of {}", names.join(", ")));
        }
        in_resource(kind, &self.pattern)
            .or_else(|| in_principal(&self.principal))
            .or_else(|| in_host(self.address()))
    }
}

/// Quotes the beginning of a name.
fn quoted(name: &str) -> String {
    format!("{:?}", format!("{name:.100}"))
}

fn in_resource(kind: ResourceKind, pattern: &Pattern) -> Option<String> {
    let (name, is_prefix) = (pattern.name(), matches!(pattern, Pattern::Prefixed(_)));
    if pattern.is_everything() {
        return None;
    }
    let is_of_topic = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let is_of_user = name.starts_with("User:") || is_prefix && "User:".starts_with(name);
    // Providers put `|` into the names of users.
    let is_of_pattern = |c: char| "*?^".contains(c) || "|[".contains(c) && kind != ResourceKind::User;
    let problem = if let Some((before, after)) = name.split_once(is_of_pattern) {
        let remedy = match (before, after) {
            ("" | ".", "") => "for all names, use the literal *".to_owned(),
            ("" | ".", _) => "list the names, or give them a common prefix".to_owned(),
            _ => format!(
                "list the names, or use the prefix {before:.100} (written {before:.100}*, or PREFIXED over HTTP)"
            ),
        };
        format!("is not a pattern, because ACLs match only whole names and prefixes: {remedy}")
    } else if is_prefix && name == "." {
        "is a prefix, not the regular expression .*: for all names, use the literal *".to_owned()
    } else if name.contains(',') && kind != ResourceKind::User {
        "is one name, not a list: pass each name separately".to_owned()
    } else if kind == ResourceKind::Topic && (name.len() > TOPIC_CHARS_MAX || !name.chars().all(is_of_topic))
    {
        format!("matches no topic: use up to {TOPIC_CHARS_MAX} ASCII letters, digits, '.', '_' and '-'")
    } else if kind == ResourceKind::Topic && !is_prefix && [".", ".."].contains(&name) {
        "matches no topic, because that name is reserved: for all names, use the literal *".to_owned()
    } else if kind == ResourceKind::User && !is_of_user {
        format!("matches no user: write User:{name:.100}")
    } else {
        return in_spelling("resource", name);
    };
    Some(format!("{kind} {} {problem}", quoted(name)))
}

fn in_principal(principal: &Principal) -> Option<String> {
    let (kind, name) = (principal.kind(), principal.name());
    // A certificate's subject has commas, and a provider's group may.
    let is_list = match principal.is_group() {
        true => {
            name.contains("Group:")
                || name.contains("User:")
                || name.contains([',', ';']) && !name.contains(['=', ' '])
        }
        false => name.contains([',', ';']) && !name.contains('='),
    };
    let problem = if kind != USER && kind != GROUP {
        let meant = if kind.to_ascii_lowercase().contains("group") { GROUP } else { USER };
        format!(
            "matches no client, because its type must be exactly User or Group: write {meant}:{name:.100}"
        )
    } else if name.is_empty() {
        "has no name: name one, or write User:* for everyone".to_owned()
    } else if has_wildcard(name) && !principal.is_wildcard() {
        "is not a pattern: write User:* for everyone, or name each user or group".to_owned()
    } else if name.starts_with("User:") || name.starts_with("Group:") {
        format!("has two types: write {name:.100}")
    } else if is_list {
        "is one name, not a list: create an ACL for each".to_owned()
    } else {
        return in_spelling("principal", name);
    };
    Some(format!("the principal {} {problem}", quoted(&principal.to_string())))
}

fn in_spelling(what: &str, name: &str) -> Option<String> {
    if name.trim() != name || name.contains(char::is_control) {
        return Some(format!(
            "the {what} {} has a space at one end, or a control character: remove it",
            quoted(name)
        ));
    }
    check_visible(what, name).err()
}

fn in_host(host: &str) -> Option<String> {
    let is_valid = match host.parse::<IpAddr>() {
        Ok(address) => !address.is_unspecified() && !address.is_multicast(),
        Err(_) => host == "*" || Cidr::parse(host).is_ok(),
    };
    (!is_valid).then(|| {
        format!(
            "the host {} matches no client: use one IP address, a CIDR range such as 10.0.0.0/8, or * for all",
            quoted(host)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deny() -> Acl {
        Acl {
            kind: ResourceKind::Topic,
            pattern: Pattern::Literal("t".to_owned()),
            principal: Principal::user("a"),
            host: "*".to_owned(),
            operation: Operation::Everything,
            permission: Permission::Deny,
        }
    }

    #[track_caller]
    fn check(acl: &Acl, expected: &str) {
        let found = acl.mistake().unwrap_or("valid".to_owned());
        assert!(found.contains(expected) && found.len() < 500, "{found}");
    }

    #[test]
    fn resources() {
        use ResourceKind::{DelegationToken, Group, Topic, TransactionalId, User};
        for (kind, name, expected) in [
            (Topic, "*", "valid"),
            (Topic, "shop.pii", "valid"),
            (Topic, "*.pii", "common prefix"),
            (Topic, ".*", "the literal *"),
            (Topic, "shop.*.pii", "the prefix shop. "),
            (Topic, "a b", "matches no topic"),
            (Topic, "a".repeat(9_000).as_str(), "matches no topic"),
            (Group, "a b/c", "valid"),
            (Group, "a,b", "not a list"),
            (Group, "app-[0-9]+", "the prefix app- "),
            (TransactionalId, "a|b", "list the names"),
            (User, "User:auth0|7", "valid"),
            (Topic, "..", "matches no topic"),
            (Group, "a\r", "control character"),
            (TransactionalId, "tx-*", "PREFIXED"),
            (DelegationToken, "a?", "not a pattern"),
            (User, "User:CN=a,O=b", "valid"),
            (User, "al", "write User:al"),
        ] {
            check(&Acl { kind, pattern: Pattern::Literal(name.to_owned()), ..deny() }, expected);
        }
        check(&Acl { pattern: Pattern::Prefixed("*".to_owned()), ..deny() }, "the literal *");
        check(&Acl { pattern: Pattern::from_shorthand(".*"), ..deny() }, "the literal *");
        let write = Acl { kind: Group, operation: Operation::Write, ..deny() };
        check(&write, "Group has no operation Write");
        check(&Acl { permission: Permission::Allow, ..write }, "valid");
    }

    #[test]
    fn principals_and_hosts() {
        for (principal, host, expected) in [
            ("User:*", "10.0.0.0/8", "valid"),
            ("User:CN=*.example.com,O=a", "fe80::7%eth0", "valid"),
            ("Group:Ventes, Genève", "::1", "valid"),
            ("user:al", "*", "write User:al"),
            ("Groups:ops", "*", "write Group:ops"),
            ("User:", "*", "no name"),
            ("User:sso/*", "*", "not a pattern"),
            ("Group:*", "*", "write User:*"),
            ("User:a;User:b", "*", "not a list"),
            ("User: al", "*", "space at one end"),
            ("Group:ops\u{200b}", "*", "U+200B"),
            ("Group:a,b", "*", "not a list"),
            ("Group:CN=a,O=b", "0.0.0.0/0", "valid"),
            ("User:Group:a", "*", "write Group:a"),
            ("User:al", "0.0.0.0", "matches no client"),
            ("User:al", "224.0.0.1", "matches no client"),
            ("User:al", "localhost", "IP address"),
            ("User:al", "10.0.*", "CIDR range"),
        ] {
            check(&Acl { principal: principal.parse().unwrap(), host: host.to_owned(), ..deny() }, expected);
        }
    }
}
