//! Builds rustls configurations from the settings.

use std::sync::Arc;

use chronik_base::Timestamp;
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::{self, kx_group};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion};

use super::certificate::NO_HOST_NAME;
use super::verifier::{ClientVerifier, ServerVerifier};
use super::{
    ClientAuth, ClientTls, LoadedTls, Protocols, ServerConfigs, ServerTls, TlsError, TlsSettings, TlsSource,
};
use super::{algorithms, groups, identity, trust};

impl TlsSettings for ServerTls {
    type Config = ServerConfigs;

    fn load(&self, now_ms: Timestamp) -> Result<LoadedTls<ServerConfigs>, TlsError> {
        let (provider, versions) = enabled_protocols(&self.protocols)?;
        let mut shown = identity::load(&self.identity, &provider, now_ms)?;
        if shown.is_version_1 {
            shown.warnings.push(format!("{}: {NO_HOST_NAME}", self.identity.certificate));
        }
        let clients = match (self.client_auth, &self.trust) {
            (ClientAuth::None, _) => None,
            (_, None) => {
                let problem = "is not set, but ssl.client.auth requests client certificates. Configure a trust \
                     store with the trusted CAs";
                return Err(TlsError::new("ssl.truststore.location", problem));
            }
            (client_auth, Some(store)) => {
                let mandatory = client_auth == ClientAuth::Required;
                let (trusted, warnings) = trust::load(store, now_ms)?;
                shown.warnings.extend(warnings);
                let clients = ClientVerifier::new(trusted, mandatory, &provider);
                Some(clients.map_err(|error| TlsError::new(&store.source, error))?)
            }
        };
        let with = |provider: CryptoProvider| {
            let builder = ServerConfig::builder_with_provider(Arc::new(provider));
            let builder = builder.with_protocol_versions(&versions).map_err(unusable)?;
            let builder = match &clients {
                Some(clients) => builder.with_client_cert_verifier(clients.clone()),
                None => builder.with_no_client_auth(),
            };
            Ok(builder.with_cert_resolver(shown.resolver.clone()))
        };
        let usual = with(groups::usual((*provider).clone()))?;
        Ok(LoadedTls {
            config: Arc::new(ServerConfigs::new(usual, with((*provider).clone())?)),
            certificates: shown.certificates,
            warnings: shown.warnings,
            invalid: shown.invalid,
        })
    }

    fn sources(&self) -> Vec<&TlsSource> {
        sources(Some(&self.identity), self.trust.as_ref())
    }
}

impl TlsSettings for ClientTls {
    type Config = ClientConfig;

    fn load(&self, now_ms: Timestamp) -> Result<LoadedTls<ClientConfig>, TlsError> {
        let (provider, versions) = enabled_protocols(&self.protocols)?;
        let (mut trusted, mut warnings) = match &self.trust {
            Some(store) => trust::load(store, now_ms)?,
            None => (trust::of_system()?, Vec::new()),
        };
        if self.also_trusts_system
            && self.trust.is_some()
            && let Ok(system) = trust::of_system()
        {
            trusted.authorities.extend(system.authorities.roots);
        }
        let servers = ServerVerifier::new(trusted, self.any_name, &provider);
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&versions)
            .map_err(unusable)?
            .dangerous()
            .with_custom_certificate_verifier(servers);
        let Some(identity) = &self.identity else {
            let config = Arc::new(builder.with_no_client_auth());
            return Ok(LoadedTls { config, certificates: Vec::new(), warnings, invalid: None });
        };
        let shown = identity::load(identity, &provider, now_ms)?;
        // Every server would reject this certificate.
        if let Some(problem) = shown.invalid {
            return Err(problem);
        }
        warnings.extend(shown.warnings);
        let config = Arc::new(builder.with_client_cert_resolver(shown.resolver));
        Ok(LoadedTls { config, certificates: shown.certificates, warnings, invalid: None })
    }

    fn sources(&self) -> Vec<&TlsSource> {
        sources(self.identity.as_ref(), self.trust.as_ref())
    }
}

fn sources<'a>(
    identity: Option<&'a super::TlsIdentity>,
    trust: Option<&'a super::TrustStore>,
) -> Vec<&'a TlsSource> {
    let own = identity.map(|identity| [Some(&identity.certificate), identity.key.as_ref()]);
    own.into_iter().flatten().flatten().chain(trust.map(|store| &store.source)).collect()
}

/// Selects the configured protocol versions and cipher suites. Only safe ones are supported.
fn enabled_protocols(
    protocols: &Protocols,
) -> Result<(Arc<CryptoProvider>, Vec<&'static SupportedProtocolVersion>), TlsError> {
    let mut versions = Vec::new();
    for name in &protocols.versions {
        versions.push(match name.as_str() {
            "TLSv1.2" => &TLS12,
            "TLSv1.3" => &TLS13,
            other => {
                let problem = format!("unsupported protocol \"{other}\": use TLSv1.2, TLSv1.3 or both");
                return Err(TlsError::new("ssl.enabled.protocols", problem));
            }
        });
    }
    if versions.is_empty() {
        versions = vec![&TLS12, &TLS13];
    }
    let mut provider = provider();
    if !protocols.ciphers.is_empty() {
        let known = std::mem::take(&mut provider.cipher_suites);
        for name in &protocols.ciphers {
            let found = known.iter().find(|suite| name_of(suite) == *name).ok_or_else(|| {
                let names: Vec<String> = known.iter().map(name_of).collect();
                let problem = format!("unsupported cipher suite \"{name}\": use any of {}", names.join(", "));
                TlsError::new("ssl.cipher.suites", problem)
            })?;
            provider.cipher_suites.push(*found);
        }
    }
    Ok((Arc::new(provider), versions))
}

#[expect(deprecated, reason = "ring has no post-quantum algorithms, and aws-lc is slow to compile")]
pub(super) fn provider() -> CryptoProvider {
    // Clients send a key share for the first group.
    let kx_groups = vec![kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1];
    let signature_verification_algorithms = algorithms::for_verification();
    CryptoProvider { kx_groups, signature_verification_algorithms, ..ring::default_provider() }
}

/// Returns the IANA name, which Java also uses.
fn name_of(suite: &SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
}

fn unusable(error: rustls::Error) -> TlsError {
    TlsError::new("ssl.cipher.suites", format!("is incompatible with ssl.enabled.protocols: {error}"))
}
