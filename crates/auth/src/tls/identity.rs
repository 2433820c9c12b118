//! Loads and validates our own certificate chain and private key.

use std::sync::Arc;

use chronik_base::Timestamp;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::certificate::{NEW_KEY, is_for, is_self_signed, is_x509_v1, unsupported_key};
use super::contents::Purpose;
use super::store::open;
use super::{CertificateDates, TlsError, TlsIdentity, algorithms, ec_key};

/// The largest RSA key that ring signs with.
const MAX_RSA_BITS: usize = 4096;

/// The certificate chain presented to peers, with diagnostics.
pub(super) struct LoadedIdentity {
    pub(super) resolver: Arc<SingleCertAndKey>,
    pub(super) certificates: Vec<CertificateDates>,
    pub(super) warnings: Vec<String>,
    /// Why the leaf certificate is not currently valid.
    pub(super) invalid: Option<TlsError>,
    /// Whether the certificate is X.509 v1.
    pub(super) is_version_1: bool,
}

/// Reads the certificate chain and the key, without validating them.
pub(super) fn read(
    identity: &TlsIdentity,
) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), TlsError> {
    let purpose = Purpose::Identity {
        store_password: identity.store_password.as_ref(),
        key_password: identity.key_password.as_ref(),
    };
    let source = &identity.certificate;
    let mut contents = open(source, purpose)?;
    let key_source = identity.key.as_ref().unwrap_or(source);
    if identity.key.is_some() {
        contents.key = open(key_source, purpose)?.key;
    }
    let key = contents.key.ok_or_else(|| {
        TlsError::new(
            key_source,
            "contains no private key. Specify the key file, or add the key to this file",
        )
    })?;
    Ok((contents.chain, key))
}

pub(super) fn load(
    identity: &TlsIdentity,
    provider: &CryptoProvider,
    now_ms: Timestamp,
) -> Result<LoadedIdentity, TlsError> {
    let (chain, key) = read(identity)?;
    let source = &identity.certificate;
    let key_source = identity.key.as_ref().unwrap_or(source);
    let Some(leaf) = chain.first() else {
        return Err(TlsError::new(
            source,
            "contains no certificate. Add it before the key, or specify the certificate file",
        ));
    };
    let dates = chain.iter().map(|certificate| CertificateDates::read(source, certificate));
    let certificates = dates.collect::<Result<Vec<_>, _>>()?;
    let (mut warnings, mut invalid) = (Vec::new(), None);
    for (place, certificate) in certificates.iter().enumerate() {
        match certificate.problem(now_ms) {
            Some(problem) if place == 0 => invalid = Some(problem),
            // Clients often have a newer certificate of the CA, so this may be harmless.
            Some(problem) => warnings.push(problem.to_string()),
            None => {}
        }
    }
    if is_self_signed(leaf) {
        let subject = certificates.first().map(|first| first.subject.as_str()).unwrap_or_default();
        warnings.push(format!(
            "{source}: the certificate of {subject} is self-signed, so only clients that have it in \
             their trust store can connect"
        ));
    }
    let is_version_1 = is_x509_v1(leaf);
    let key = algorithms::signing_key(ec_key::whole(key, leaf), provider).ok_or_else(|| {
        let problem = match unsupported_key(leaf, MAX_RSA_BITS) {
            Some(kind) => format!("the key type is not supported ({kind}). {NEW_KEY}"),
            None => format!(
                "the key is corrupt, has unsupported parameters, or does not match the first \
                 certificate in {source}. {NEW_KEY}"
            ),
        };
        TlsError::new(key_source, problem)
    })?;
    // `CertifiedKey::keys_match` would reject X.509 v1 certificates.
    if key.public_key().is_some_and(|key| !is_for(leaf, &key)) {
        let problem = format!(
            "the key does not match the first certificate in {source}. Specify a matching certificate \
             and key"
        );
        return Err(TlsError::new(key_source, problem));
    }
    let key = CertifiedKey::new(chain, key);
    Ok(LoadedIdentity {
        resolver: Arc::new(SingleCertAndKey::from(key)),
        certificates,
        warnings,
        invalid,
        is_version_1,
    })
}
