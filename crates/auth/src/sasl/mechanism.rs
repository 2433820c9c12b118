//! SASL mechanisms.

use std::fmt;
use std::str::FromStr;

use chronik_access::ScramMechanism;

/// A SASL mechanism, as named in `sasl.enabled.mechanisms` and `SaslHandshake`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Mechanism {
    /// `PLAIN`: sends the password itself. Use only over TLS.
    Plain,
    /// `SCRAM-SHA-256` and `SCRAM-SHA-512`: mutual authentication without sending the password.
    Scram(ScramMechanism),
    /// `OAUTHBEARER`: a token from an identity provider. Use only over TLS.
    OauthBearer,
    /// `GSSAPI`: a Kerberos ticket.
    Gssapi,
}

/// An unknown mechanism name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown SASL mechanism \"{name}\": use one of {}", names())]
pub struct UnknownMechanism {
    /// The given name.
    pub name: String,
}

impl Mechanism {
    /// All mechanisms.
    pub const ALL: [Mechanism; 5] = [
        Mechanism::Plain,
        Mechanism::Scram(ScramMechanism::Sha256),
        Mechanism::Scram(ScramMechanism::Sha512),
        Mechanism::OauthBearer,
        Mechanism::Gssapi,
    ];

    /// Returns the SASL name.
    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Plain => "PLAIN",
            Mechanism::Scram(mechanism) => mechanism.name(),
            Mechanism::OauthBearer => "OAUTHBEARER",
            Mechanism::Gssapi => "GSSAPI",
        }
    }
}

fn names() -> String {
    Mechanism::ALL.map(Mechanism::name).join(", ")
}

impl fmt::Display for Mechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Mechanism {
    type Err = UnknownMechanism;

    fn from_str(text: &str) -> Result<Self, UnknownMechanism> {
        let found = Self::ALL.into_iter().find(|mechanism| mechanism.name() == text);
        found.ok_or_else(|| UnknownMechanism { name: text.to_owned() })
    }
}
