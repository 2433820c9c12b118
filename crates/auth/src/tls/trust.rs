//! Whom we trust.

use std::collections::HashSet;

use chronik_base::Timestamp;
use rustls::pki_types::CertificateDer;
use rustls::{DistinguishedName, RootCertStore};

use super::certificate::may_vouch;
use super::store::{Purpose, open};
use super::{CertificateDates, TlsError, TrustStore};

/// Certificates that are trusted.
#[derive(Debug)]
pub(super) struct Trusted {
    /// Authorities: everything that they vouch for is trusted.
    pub(super) authorities: RootCertStore,
    /// All of them, for when somebody shows one of these itself: small clusters often have nothing else.
    pub(super) certificates: HashSet<CertificateDer<'static>>,
    /// The names of all. Clients choose a certificate by them.
    pub(super) subjects: Vec<DistinguishedName>,
}

/// Also gives warnings.
pub(super) fn load(store: &TrustStore, now_ms: Timestamp) -> Result<(Trusted, Vec<String>), TlsError> {
    let source = &store.source;
    let found = open(source, Purpose::Trust { password: store.password.as_ref() })?.trusted;
    let mut all = RootCertStore::empty();
    let (added, ignored) = all.add_parsable_certificates(found.iter().cloned());
    if added == 0 {
        let problem = match ignored {
            0 => "has no certificate. Put those of the authorities that you trust into it".to_owned(),
            _ => format!(
                "none of its {ignored} certificates can be read. Convert each: openssl x509 -in OLD -out NEW"
            ),
        };
        return Err(TlsError::new(source, problem));
    }
    // rustls does not ask whether a root may vouch for others, so only those that may become one.
    let mut authorities = RootCertStore::empty();
    authorities.add_parsable_certificates(found.iter().filter(|one| may_vouch(one)).cloned());
    let dates = found.iter().filter_map(|certificate| CertificateDates::read(source, certificate).ok());
    let warnings =
        dates.filter_map(|dates| dates.problem(now_ms)).map(|problem| problem.to_string()).collect();
    let certificates = found.into_iter().collect();
    Ok((Trusted { authorities, certificates, subjects: all.subjects() }, warnings))
}

/// What the operating system trusts.
pub(super) fn of_system() -> Result<Trusted, TlsError> {
    let found = rustls_native_certs::load_native_certs();
    let mut authorities = RootCertStore::empty();
    let (added, _) = authorities.add_parsable_certificates(found.certs);
    if added == 0 {
        let reason = found.errors.first().map(|error| format!(" ({error})")).unwrap_or_default();
        let problem = format!(
            "is not set, and the operating system has no trusted certificates{reason}. Name a trust store"
        );
        return Err(TlsError::new("ssl.truststore.location", problem));
    }
    Ok(Trusted { authorities, certificates: HashSet::new(), subjects: Vec::new() })
}
