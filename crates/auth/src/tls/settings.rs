//! TLS settings.

use std::str::FromStr;

use super::TlsSource;
use crate::Secret;

/// The TLS settings of a listener.
#[derive(Clone, Debug)]
pub struct ServerTls {
    /// The identity presented to clients.
    pub identity: TlsIdentity,
    /// The trust store for client certificates.
    pub trust: Option<TrustStore>,
    /// Whether clients must present a certificate.
    pub client_auth: ClientAuth,
    /// The enabled protocol versions and cipher suites.
    pub protocols: Protocols,
}

/// The TLS settings of the CLI, and of nodes that connect to other nodes.
#[derive(Clone, Debug, Default)]
pub struct ClientTls {
    /// The identity presented to a server that requests one.
    pub identity: Option<TlsIdentity>,
    /// The trust store for server certificates. Defaults to that of the operating system.
    pub trust: Option<TrustStore>,
    /// Whether the operating system's trust store applies besides `trust`.
    pub also_trusts_system: bool,
    /// Disables hostname verification, like an empty `ssl.endpoint.identification.algorithm`. The certificate must
    /// still be trusted.
    pub any_name: bool,
    /// The enabled protocol versions and cipher suites.
    pub protocols: Protocols,
}

/// A certificate chain and its private key.
#[derive(Clone, Debug)]
pub struct TlsIdentity {
    /// The certificate: a PEM file, or a key store that also contains the key.
    pub certificate: TlsSource,
    /// The key, if it is in a separate file.
    pub key: Option<TlsSource>,
    /// The key store password (`ssl.keystore.password`).
    pub store_password: Option<Secret>,
    /// The key password, if it differs from the store's (`ssl.key.password`).
    pub key_password: Option<Secret>,
}

impl TlsIdentity {
    /// Creates an identity from PEM files. The certificate file may also contain the key.
    pub fn files(certificate: impl Into<std::path::PathBuf>, key: Option<std::path::PathBuf>) -> Self {
        Self {
            certificate: TlsSource::File(certificate.into()),
            key: key.map(TlsSource::File),
            store_password: None,
            key_password: None,
        }
    }
}

/// Trusted certificates. Certificates issued by them are trusted too.
#[derive(Clone, Debug)]
pub struct TrustStore {
    /// A PEM file or a store.
    pub source: TlsSource,
    /// The trust store password (`ssl.truststore.password`).
    pub password: Option<Secret>,
}

/// Whether clients must present a certificate (`ssl.client.auth`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// No certificate is requested.
    #[default]
    None,
    /// A certificate is requested, but optional.
    Requested,
    /// Clients without a certificate are rejected.
    Required,
}

/// An invalid value of `ssl.client.auth`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid value \"{found}\": use none, requested or required")]
pub struct UnknownClientAuth {
    /// The given value.
    pub found: String,
}

impl FromStr for ClientAuth {
    type Err = UnknownClientAuth;

    fn from_str(text: &str) -> Result<Self, UnknownClientAuth> {
        match text.to_ascii_lowercase().as_str() {
            "none" => Ok(Self::None),
            "requested" => Ok(Self::Requested),
            "required" => Ok(Self::Required),
            _ => Err(UnknownClientAuth { found: text.to_owned() }),
        }
    }
}

/// The enabled protocol versions and cipher suites. An empty list enables all safe ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Protocols {
    /// Like `ssl.enabled.protocols`: `TLSv1.2`, `TLSv1.3`.
    pub versions: Vec<String>,
    /// Like `ssl.cipher.suites`: `TLS_AES_256_GCM_SHA384`, …
    pub ciphers: Vec<String>,
}
