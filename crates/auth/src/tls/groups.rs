//! Key exchange groups.

use std::fmt;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::server::ClientHello;
use rustls::{NamedGroup, ServerConfig};

/// Server configurations, selected by the key exchange groups that a client supports.
///
/// rustls picks P-384 whenever both sides support it. Few clients send a key share for it, which forces a
/// HelloRetryRequest, and a P-384 handshake costs ten times as much as X25519 or P-256. So P-384 is not offered to
/// clients that support one of those two.
pub struct ServerConfigs {
    /// X25519 and P-256.
    usual: Arc<ServerConfig>,
    /// Includes P-384, for clients that support nothing else.
    every_curve: Arc<ServerConfig>,
}

impl ServerConfigs {
    pub(super) fn new(usual: ServerConfig, every_curve: ServerConfig) -> Self {
        Self { usual: Arc::new(usual), every_curve: Arc::new(every_curve) }
    }

    /// Selects the configuration for a ClientHello.
    pub fn for_client(&self, hello: &ClientHello<'_>) -> Arc<ServerConfig> {
        let is_served = match hello.named_groups() {
            Some(known) => known.iter().any(|group| is_usual(*group)),
            // A TLS 1.2 client that leaves the choice to the server.
            None => true,
        };
        if is_served { self.usual.clone() } else { self.every_curve.clone() }
    }
}

impl fmt::Debug for ServerConfigs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerConfigs").finish_non_exhaustive()
    }
}

/// Returns `provider` without P-384.
pub(super) fn usual(mut provider: CryptoProvider) -> CryptoProvider {
    provider.kx_groups.retain(|group| is_usual(group.name()));
    provider
}

fn is_usual(group: NamedGroup) -> bool {
    matches!(group, NamedGroup::X25519 | NamedGroup::secp256r1)
}
