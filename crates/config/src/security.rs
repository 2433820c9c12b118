//! Value types of the security settings.

use chronik_access::Principal;

use crate::value::{FromValue, Value};

/// The authentication mode (`security`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum SecurityMode {
    /// No authentication.
    #[default]
    Open,
    /// Authentication is optional; ACLs apply to authenticated clients.
    Mixed,
    /// Clients must authenticate with SASL or a certificate.
    Required,
}

impl SecurityMode {
    /// The accepted values.
    pub const WORDS: &'static [&'static str] = &["open", "mixed", "required"];
}

impl FromValue for SecurityMode {
    fn from_value(value: Option<&Value>) -> Option<Self> {
        let Some(Value::Text(text)) = value else { return None };
        match text.as_str() {
            "open" => Some(Self::Open),
            "mixed" => Some(Self::Mixed),
            "required" => Some(Self::Required),
            _ => None,
        }
    }
}

/// Whether inter-broker traffic is encrypted (`cluster.encryption`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ClusterEncryption {
    /// Never.
    Off,
    /// With every node that supports it.
    #[default]
    Preferred,
    /// Always: nodes that do not encrypt are rejected.
    Required,
}

impl ClusterEncryption {
    /// The accepted values.
    pub const WORDS: &'static [&'static str] = &["off", "preferred", "required"];
}

impl FromValue for ClusterEncryption {
    fn from_value(value: Option<&Value>) -> Option<Self> {
        let Some(Value::Text(text)) = value else { return None };
        match text.as_str() {
            "off" => Some(Self::Off),
            "preferred" => Some(Self::Preferred),
            "required" => Some(Self::Required),
            _ => None,
        }
    }
}

/// The authorizer (`authorizer.class.name`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Authorizer {
    /// The built-in ACL authorizer, which follows Kafka's rules.
    #[default]
    Acl,
}

impl Authorizer {
    /// The accepted values: Chronik's name, then the equivalent Kafka class names.
    pub const WORDS: &'static [&'static str] = &[
        "acl",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "kafka.security.authorizer.AclAuthorizer",
    ];
}

impl FromValue for Authorizer {
    fn from_value(value: Option<&Value>) -> Option<Self> {
        matches!(value, Some(Value::Text(_))).then_some(Self::Acl)
    }
}

/// A list of principals, as in `super.users` and `cluster.principals`.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Principals(pub Vec<Principal>);

impl Principals {
    /// Parses semicolon-separated principals, as in Kafka; distinguished names contain commas.
    ///
    /// # Errors
    /// An element is not a valid principal.
    pub fn parse(text: &str) -> Result<Self, String> {
        let names = text.split(';').map(str::trim).filter(|name| !name.is_empty());
        let parsed = names.map(|name| {
            let problem =
                |_| format!("invalid principal {name:?}: expected User:NAME, with ; between principals");
            name.parse().map_err(problem)
        });
        parsed.collect::<Result<_, _>>().map(Self)
    }
}

impl FromValue for Principals {
    fn from_value(value: Option<&Value>) -> Option<Self> {
        match value {
            Some(Value::Text(text)) => Self::parse(text).ok(),
            None => Some(Self::default()),
            Some(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn principals_are_separated_by_semicolons() {
        let names = |text: &str| {
            let users = Principals::parse(text).unwrap().0;
            users.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        assert_eq!(names("User:CN=a,O=b; User:admin;"), ["User:CN=a,O=b", "User:admin"]);
        assert_eq!(names(""), [""; 0]);
        assert!(Principals::parse("admin").unwrap_err().contains("\"admin\""));
    }
}
