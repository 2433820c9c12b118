//! Loads trust stores.

use std::collections::HashSet;

use chronik_base::Timestamp;
use rustls::pki_types::CertificateDer;
use rustls::{DistinguishedName, RootCertStore};

use super::certificate::is_ca;
use super::contents::Purpose;
use super::store::open;
use super::{CertificateDates, TlsError, TrustStore};

/// Trusted certificates.
#[derive(Debug)]
pub(super) struct Trusted {
    /// The CAs: every certificate issued by them is trusted.
    pub(super) authorities: RootCertStore,
    /// All certificates, for peers that present one of them directly. Small clusters often have no CA.
    pub(super) certificates: HashSet<CertificateDer<'static>>,
    /// The subjects of all certificates, which clients use to select their certificate.
    pub(super) subjects: Vec<DistinguishedName>,
}

/// Loads a trust store, and returns it with any warnings.
pub(super) fn load(store: &TrustStore, now_ms: Timestamp) -> Result<(Trusted, Vec<String>), TlsError> {
    let source = &store.source;
    let found = open(source, Purpose::Trust { password: store.password.as_ref() })?.trusted;
    let mut all = RootCertStore::empty();
    let (added, ignored) = all.add_parsable_certificates(found.iter().cloned());
    if added == 0 {
        let problem = match ignored {
            0 => "contains no certificate. Add the certificates of the trusted CAs".to_owned(),
            _ => format!(
                "none of its {ignored} certificates can be read. Convert each: openssl x509 -in OLD -out NEW"
            ),
        };
        return Err(TlsError::new(source, problem));
    }
    // rustls does not check whether a root is a CA, so only CA certificates are added as roots.
    let mut authorities = RootCertStore::empty();
    authorities.add_parsable_certificates(found.iter().filter(|one| is_ca(one)).cloned());
    let dates = found.iter().filter_map(|certificate| CertificateDates::read(source, certificate).ok());
    let warnings =
        dates.filter_map(|dates| dates.problem(now_ms)).map(|problem| problem.to_string()).collect();
    let certificates = found.into_iter().collect();
    Ok((Trusted { authorities, certificates, subjects: all.subjects() }, warnings))
}

/// Loads the operating system's trust store.
pub(super) fn of_system() -> Result<Trusted, TlsError> {
    let found = rustls_native_certs::load_native_certs();
    let mut authorities = RootCertStore::empty();
    let (added, _) = authorities.add_parsable_certificates(found.certs);
    if added == 0 {
        let reason = found.errors.first().map(|error| format!(" ({error})")).unwrap_or_default();
        let problem = format!(
            "is not set, and the operating system has no trusted certificates{reason}. Configure a \
             trust store"
        );
        return Err(TlsError::new("ssl.truststore.location", problem));
    }
    Ok(Trusted { authorities, certificates: HashSet::new(), subjects: Vec::new() })
}
