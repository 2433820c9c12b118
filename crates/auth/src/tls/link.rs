//! Inter-broker TLS. Peers authenticate each other with certificates (mTLS) or with SCRAM over the session.

use std::sync::Arc;
use std::time::Duration;

use chronik_access::Principal;
use chronik_base::Timestamp;
use rcgen::CertificateParams;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, Resumption};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{
    ClientConfig, DigitallySignedStruct, DistinguishedName, Error, PeerIncompatible, ServerConfig,
    SignatureScheme,
};

use super::config::provider;
use super::dev::new_key;
use super::verifier::{ClientVerifier, verify_tls13_signature};
use super::{
    LoadedTls, PrincipalRules, TlsError, TlsIdentity, TlsSettings, TlsSource, TrustStore, groups, identity,
    trust,
};

/// TLS 1.3 for both ends of a connection.
///
/// The handshake accepts any certificate, so by itself it only prevents eavesdropping. Before exchanging other data,
/// the peer must be authenticated with [`LinkTls::principal`], or both sides must authenticate with
/// [`Binding::Session`](crate::Binding::Session). Either fails if a man in the middle has a session with each side.
#[derive(Clone, Debug)]
pub struct LinkTls {
    /// For the side that accepts.
    pub server: Arc<ServerConfig>,
    /// For the side that connects.
    pub client: Arc<ClientConfig>,
    known: Option<PeerTrust>,
}

/// The trusted certificates, and their mapping to principals.
#[derive(Clone, Debug)]
struct PeerTrust {
    trusted: Arc<ClientVerifier>,
    rules: PrincipalRules,
}

/// Settings for peers that authenticate with certificates (mTLS).
#[derive(Clone, Debug)]
pub struct LinkTlsSettings {
    /// The identity presented to the peer, as client or server.
    pub identity: TlsIdentity,
    /// The trusted certificates.
    pub trust: TrustStore,
    /// Maps certificates to principals.
    pub rules: PrincipalRules,
}

impl LinkTls {
    /// Creates a configuration with a generated, anonymous certificate.
    ///
    /// # Errors
    /// Fails if the system provides no random bytes.
    pub fn unnamed() -> Result<Self, TlsError> {
        let key = new_key().map_err(unusable)?;
        let certificate = CertificateParams::default().self_signed(&key).map_err(unusable)?;
        let key = PrivatePkcs8KeyDer::from(key.serialize_der());
        let key = provider().key_provider.load_private_key(key.into()).map_err(unusable)?;
        let key = CertifiedKey::new(vec![certificate.der().clone()], key);
        Self::showing(Arc::new(SingleCertAndKey::from(key)), None)
    }

    fn showing(own: Arc<SingleCertAndKey>, known: Option<PeerTrust>) -> Result<Self, TlsError> {
        let provider = Arc::new(groups::usual(provider()));
        let accept_any =
            Arc::new(AcceptAnyCertificate { algorithms: provider.signature_verification_algorithms });
        let server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])
            .map_err(unusable)?;
        let client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .map_err(unusable)?
            .dangerous()
            .with_custom_certificate_verifier(accept_any.clone());
        let (server, mut client) = if known.is_some() {
            let shown: Arc<dyn ResolvesClientCert> = own.clone();
            (server.with_client_cert_verifier(accept_any), client.with_client_cert_resolver(shown))
        } else {
            (server.with_no_client_auth(), client.with_no_client_auth())
        };
        let mut server = server.with_cert_resolver(own);
        // Connections are few and long-lived.
        server.send_tls13_tickets = 0;
        client.resumption = Resumption::disabled();
        client.enable_sni = false;
        Ok(Self { server: Arc::new(server), client: Arc::new(client), known })
    }

    /// Authenticates the peer's certificate chain and returns its principal.
    ///
    /// # Errors
    /// Returns the reason, phrased to follow "the peer".
    pub fn principal(&self, shown: &[CertificateDer<'_>], now_ms: Timestamp) -> Result<Principal, String> {
        let (Some(known), [certificate, others @ ..]) = (&self.known, shown) else {
            return Err("presented no certificate".to_owned());
        };
        let now = UnixTime::since_unix_epoch(Duration::from_millis(u64::try_from(now_ms).unwrap_or(0)));
        let checked = known.trusted.verify_client_cert(certificate, others, now);
        checked.map_err(|error| format!("presented an untrusted certificate ({error})"))?;
        let principal = known.rules.principal(certificate);
        principal.ok_or_else(|| {
            "presented a certificate whose subject matches no rule in ssl.principal.mapping.rules".to_owned()
        })
    }
}

impl TlsSettings for LinkTlsSettings {
    type Config = LinkTls;

    fn load(&self, now_ms: Timestamp) -> Result<LoadedTls<LinkTls>, TlsError> {
        let provider = Arc::new(provider());
        let shown = identity::load(&self.identity, &provider, now_ms)?;
        let (trusted, mut warnings) = trust::load(&self.trust, now_ms)?;
        let trusted = ClientVerifier::new(trusted, false, &provider)
            .map_err(|error| TlsError::new(&self.trust.source, error))?;
        let known = PeerTrust { trusted, rules: self.rules.clone() };
        let config = Arc::new(LinkTls::showing(shown.resolver, Some(known))?);
        warnings.extend(shown.warnings);
        Ok(LoadedTls { config, certificates: shown.certificates, warnings, invalid: shown.invalid })
    }

    fn sources(&self) -> Vec<&TlsSource> {
        let own = [Some(&self.identity.certificate), self.identity.key.as_ref()];
        own.into_iter().flatten().chain([&self.trust.source]).collect()
    }
}

fn unusable(problem: impl std::fmt::Display) -> TlsError {
    TlsError::new("inter-broker TLS", problem)
}

/// Accepts any certificate whose private key the peer holds.
#[derive(Debug)]
struct AcceptAnyCertificate {
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for AcceptAnyCertificate {
    fn verify_server_cert(
        &self,
        _certificate: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerIncompatible::ServerDoesNotSupportTls12Or13.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for AcceptAnyCertificate {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _certificate: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ServerCertVerifier::verify_tls12_signature(self, message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ServerCertVerifier::verify_tls13_signature(self, message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
