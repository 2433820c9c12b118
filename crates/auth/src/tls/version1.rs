//! X.509 v1 certificates, which `openssl x509 -req` issues unless it is given extensions.
//!
//! Java accepts them as end-entity certificates, and webpki parses only v3. A v1 certificate means the same
//! as a v3 certificate without extensions, so webpki is given that, and validates the path as usual: dates,
//! issuers, path lengths and name constraints. Only the issuer's signature is verified over the original bytes.
//! Intermediates are never converted, so a v1 certificate that a peer presents can't act as a CA.

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, UnixTime,
};
use rustls::{CertificateError, Error, OtherError, RootCertStore};
use webpki::{EndEntityCert, KeyUsage};

use super::der::{CONTEXT_0, INTEGER, SEQUENCE, read, write};

/// A v1 certificate, and its v3 equivalent.
#[derive(Debug)]
pub(super) struct Version1<'a> {
    /// The `TBSCertificate` that the issuer signed.
    signed: &'a [u8],
    /// The same with a version field.
    converted_signed: Vec<u8>,
    pub(super) converted: CertificateDer<'static>,
}

impl<'a> Version1<'a> {
    /// Returns `None` for other versions, and for anything malformed.
    pub(super) fn parse(certificate: &'a [u8]) -> Option<Self> {
        let (content, []) = read(SEQUENCE, certificate)? else { return None };
        let (fields, signature) = read(SEQUENCE, content)?;
        // The serial number, then algorithm, issuer, validity, subject and key. v1 has no other fields.
        let (_, rest) = read(INTEGER, fields)?;
        let rest = (0..5).try_fold(rest, |rest, _| Some(read(SEQUENCE, rest)?.1))?;
        if !rest.is_empty() {
            return None;
        }
        let converted_signed = write(SEQUENCE, &[&write(CONTEXT_0, &[&[INTEGER, 1, 2]]), fields]);
        let converted = write(SEQUENCE, &[&converted_signed, signature]).into();
        Some(Self { signed: content.strip_suffix(signature)?, converted_signed, converted })
    }

    /// Validates the path from this certificate to one of `roots`.
    pub(super) fn verify(
        &self,
        usage: KeyUsage,
        roots: &RootCertStore,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> Result<(), Error> {
        let algorithms: Vec<_> =
            algorithms.iter().map(|&inner| OverOriginal { inner, certificate: self }).collect();
        let algorithms: Vec<&dyn SignatureVerificationAlgorithm> =
            algorithms.iter().map(|one| one as _).collect();
        let parsed = EndEntityCert::try_from(&self.converted).map_err(tls_error)?;
        let path = parsed.verify_for_usage(&algorithms, &roots.roots, intermediates, now, usage, None, None);
        path.map(|_| ()).map_err(tls_error)
    }
}

/// Verifies the signature of the converted certificate over the original, and all others as they are.
#[derive(Debug)]
struct OverOriginal<'a> {
    inner: &'a dyn SignatureVerificationAlgorithm,
    certificate: &'a Version1<'a>,
}

impl SignatureVerificationAlgorithm for OverOriginal<'_> {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let Version1 { signed, converted_signed, .. } = self.certificate;
        let message = if message == converted_signed.as_slice() { signed } else { message };
        self.inner.verify_signature(key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.signature_alg_id()
    }
}

/// Returns the error that rustls reports for the same fault in a v3 certificate. It selects the TLS alert.
fn tls_error(error: webpki::Error) -> Error {
    Error::InvalidCertificate(match error {
        webpki::Error::CertExpired { time, not_after } => {
            CertificateError::ExpiredContext { time, not_after }
        }
        webpki::Error::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        webpki::Error::UnknownIssuer => CertificateError::UnknownIssuer,
        webpki::Error::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        other => CertificateError::Other(OtherError(std::sync::Arc::new(other))),
    })
}
