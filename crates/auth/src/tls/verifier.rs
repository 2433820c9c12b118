//! Verifies the certificates of peers with rustls, and adds two things that Java does: a certificate that is
//! itself in the trust store is trusted, even if it calls itself a CA, and X.509 v1 is accepted.

use std::collections::HashSet;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, VerifierBuilderError, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore,
    SignatureScheme,
};
use webpki::KeyUsage;

use super::certificate::{NEW_KEY, NO_HOST_NAME, is_valid_at, unsupported_key, weak_hash};
use super::trust::Trusted;
use super::version1::Version1;

/// The largest RSA key that ring verifies with.
const MAX_RSA_BITS: usize = 8192;

/// Verifies server certificates.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    trusted: Trusted,
    any_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerVerifier {
    pub(super) fn new(trusted: Trusted, any_name: bool, provider: &CryptoProvider) -> Arc<Self> {
        Arc::new(Self { trusted, any_name, algorithms: provider.signature_verification_algorithms })
    }
}

fn rejected(reason: impl Into<String>) -> Error {
    Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::from(Box::from(reason.into())))))
}

/// Names the cause of a failed path validation, where that is a weak signature.
fn explain_path(error: Error, certificate: &CertificateDer<'_>) -> Error {
    match weak_hash(certificate) {
        Some(hash) if error != CertificateError::UnknownIssuer.into() => rejected(format!(
            "the certificate is signed with {hash}, which is not accepted. Issue it again, with the same -extfile if any: openssl x509 -req -sha256 -in NAME.csr -CA CA.pem -CAkey CA.key -CAcreateserial -days 365 -out NEW"
        )),
        _ => error,
    }
}

/// Verifies a handshake signature with `verify`, which gets a certificate that rustls can parse.
fn verify_handshake(
    certificate: &CertificateDer<'_>,
    verify: impl FnOnce(&CertificateDer<'_>) -> Result<HandshakeSignatureValid, Error>,
) -> Result<HandshakeSignatureValid, Error> {
    let version1 = Version1::parse(certificate);
    verify(version1.as_ref().map_or(certificate, |version1| &version1.converted)).map_err(|error| {
        unsupported_key(certificate, MAX_RSA_BITS).map_or(error, |kind| {
            rejected(format!("the certificate's key type is not supported ({kind}). {NEW_KEY}"))
        })
    })
}

fn verify_tls12_signature(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    verify_handshake(certificate, |parsable| {
        crypto::verify_tls12_signature(message, parsable, signature, algorithms)
    })
}

pub(super) fn verify_tls13_signature(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    verify_handshake(certificate, |parsable| {
        crypto::verify_tls13_signature(message, parsable, signature, algorithms)
    })
}

/// Checks the validity period, which is the only check for a directly trusted certificate.
fn check_known(certificate: &CertificateDer<'_>, now: UnixTime) -> Result<(), Error> {
    let valid = is_valid_at(certificate, now.as_secs());
    if valid { Ok(()) } else { Err(Error::InvalidCertificate(CertificateError::Expired)) }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let version1 = Version1::parse(certificate);
        let parsed =
            ParsedCertificate::try_from(version1.as_ref().map_or(certificate, |one| &one.converted))?;
        if self.trusted.certificates.contains(certificate) {
            check_known(certificate, now)?;
        } else {
            let (roots, algorithms) = (&self.trusted.authorities, self.algorithms.all);
            let path = match &version1 {
                Some(one) => one.verify(KeyUsage::server_auth(), roots, intermediates, now, algorithms),
                None => {
                    verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, algorithms)
                }
            };
            path.map_err(|error| explain_path(error, certificate))?;
        }
        if !self.any_name {
            if version1.is_some() {
                return Err(rejected(NO_HOST_NAME));
            }
            verify_server_name(&parsed, server_name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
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

/// Verifies client certificates.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    certificates: HashSet<CertificateDer<'static>>,
    subjects: Vec<DistinguishedName>,
    mandatory: bool,
    authorities: Arc<RootCertStore>,
    /// `None` if no CA is trusted.
    others: Option<Arc<dyn ClientCertVerifier>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ClientVerifier {
    pub(super) fn new(
        trusted: Trusted,
        mandatory: bool,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Arc<Self>, VerifierBuilderError> {
        let Trusted { authorities, certificates, subjects } = trusted;
        let authorities = Arc::new(authorities);
        let others = if authorities.is_empty() {
            None
        } else {
            let others = WebPkiClientVerifier::builder_with_provider(authorities.clone(), provider.clone());
            Some(others.build()?)
        };
        let algorithms = provider.signature_verification_algorithms;
        Ok(Arc::new(Self { certificates, subjects, mandatory, authorities, others, algorithms }))
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.certificates.contains(certificate) {
            return check_known(certificate, now).map(|()| ClientCertVerified::assertion());
        }
        let path = match (Version1::parse(certificate), &self.others) {
            (_, None) => Err(Error::InvalidCertificate(CertificateError::UnknownIssuer)),
            (None, Some(others)) => others.verify_client_cert(certificate, intermediates, now),
            (Some(one), Some(_)) => one
                .verify(KeyUsage::client_auth(), &self.authorities, intermediates, now, self.algorithms.all)
                .map(|()| ClientCertVerified::assertion()),
        };
        path.map_err(|error| explain_path(error, certificate))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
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
