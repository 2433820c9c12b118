//! One listener: its security protocol, its addresses and its overrides.

use crate::setting::Setting;
use crate::sources::Layer;

/// Kafka's default listener name.
pub(crate) const PLAINTEXT: &str = "PLAINTEXT";

/// A listener's security protocol, as in Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// Neither TLS nor SASL.
    Plaintext,
    /// TLS.
    Ssl,
    /// SASL authentication.
    SaslPlaintext,
    /// TLS and SASL authentication.
    SaslSsl,
}

impl Protocol {
    const ALL: [(&'static str, Self); 4] = [
        (PLAINTEXT, Self::Plaintext),
        ("SSL", Self::Ssl),
        ("SASL_PLAINTEXT", Self::SaslPlaintext),
        ("SASL_SSL", Self::SaslSsl),
    ];

    pub(crate) fn parse(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(known, _)| name.eq_ignore_ascii_case(known)).map(|(_, protocol)| *protocol)
    }

    /// Returns Kafka's name for the protocol.
    pub fn name(self) -> &'static str {
        Self::ALL.iter().find(|(_, protocol)| *protocol == self).map_or(PLAINTEXT, |(name, _)| name)
    }

    /// Whether clients must use TLS. Otherwise they must not.
    pub fn is_over_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    /// Whether clients must authenticate with SASL.
    pub fn uses_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }
}

/// One of the node's listeners.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerConfig {
    /// The uppercase name. The listener of `listen` has none.
    pub name: Option<String>,
    /// The bind address, as HOST:PORT.
    pub listen: String,
    /// The advertised address, as HOST:PORT. Defaults to the address that the client connected to.
    pub advertise: Option<String>,
    /// The security protocol. If unset, `security` and `tls.required` apply.
    pub protocol: Option<Protocol>,
    /// Whether this is the inter-broker listener.
    pub is_for_nodes: bool,
}

impl ListenerConfig {
    /// Returns the name to use in messages.
    pub fn title(&self) -> &str {
        self.name.as_deref().unwrap_or("listen")
    }

    /// Returns the port; 0 means any free port.
    pub fn port(&self) -> Option<u16> {
        self.listen.rsplit_once(':').and_then(|(_, port)| port.parse().ok())
    }
}

/// The prefix of per-listener setting names.
pub(crate) const PREFIX: &str = "listener.name.";

/// A per-listener override.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ListenerOverride {
    /// The listener, by its [`key_of`].
    pub(crate) listener: String,
    pub(crate) setting: &'static Setting,
    pub(crate) layer: Layer,
}

impl ListenerOverride {
    /// Returns the full setting name.
    pub(crate) fn title(&self) -> String {
        title(&self.listener, self.setting.name)
    }
}

/// Returns the full name of a setting of the listener with this [`key_of`].
pub(crate) fn title(listener: &str, setting: &str) -> String {
    format!("{PREFIX}{}.{setting}", listener.to_lowercase())
}

/// Returns a listener's name in the form used in environment variables.
pub(crate) fn key_of(listener: &str) -> String {
    listener.chars().map(|c| if c.is_alphanumeric() { c.to_ascii_uppercase() } else { '_' }).collect()
}
