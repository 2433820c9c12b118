//! Certificate inspection.

use chronik_base::Timestamp;
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer};
use x509_parser::asn1_rs::Tag;
use x509_parser::oid_registry as oids;
use x509_parser::prelude::{ASN1Time, FromDer, X509Certificate, X509Version};
use x509_parser::public_key::PublicKey;

use super::names::distinguished_name;
use super::{TlsError, TlsSource};

/// The remedy for a key of an unsupported type, which can't be converted.
pub(super) const NEW_KEY: &str = "Use RSA with 2048 to 4096 bits, ECDSA with P-256, P-384 or P-521, or Ed25519. \
    Create a key, and have this request signed: openssl req -newkey rsa:2048 -nodes -subj /CN=NAME -keyout NEW.key -out NEW.csr";

/// Why a server certificate of X.509 v1 fails hostname verification, and the remedy.
pub(super) const NO_HOST_NAME: &str = "the certificate is X.509 v1, so it has no subjectAltName to verify the host name against. \
    Issue it again: echo subjectAltName=DNS:HOST > san.ext && openssl x509 -req -in NAME.csr -CA CA.pem -CAkey CA.key -CAcreateserial -days 365 -extfile san.ext -out NEW";

/// The validity period of one of our certificates. Alert on the earliest expiry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateDates {
    /// The file or setting that the certificate came from.
    pub place: String,
    /// The subject, formatted as in Java.
    pub subject: String,
    /// The start of validity, in milliseconds since the Unix epoch.
    pub begins_ms: Timestamp,
    /// The expiry, in milliseconds since the Unix epoch.
    pub expires_ms: Timestamp,
}

impl CertificateDates {
    pub(super) fn read(source: &TlsSource, certificate: &CertificateDer<'_>) -> Result<Self, TlsError> {
        let parsed = parse(certificate)
            .map_err(|problem| TlsError::new(source, format!("contains a corrupt certificate: {problem}")))?;
        let validity = parsed.validity();
        Ok(Self {
            place: source.to_string(),
            subject: distinguished_name(parsed.subject()),
            begins_ms: validity.not_before.timestamp().saturating_mul(1000),
            expires_ms: validity.not_after.timestamp().saturating_mul(1000),
        })
    }

    /// Returns an error if the certificate is not valid at `now_ms`.
    pub(super) fn problem(&self, now_ms: Timestamp) -> Option<TlsError> {
        let Self { place, subject, begins_ms, expires_ms } = self;
        let date = |ms: &Timestamp| ASN1Time::from_timestamp(ms / 1000).map(|time| time.to_string());
        let problem = if *expires_ms < now_ms {
            let ended = date(expires_ms).unwrap_or_default();
            format!("the certificate of {subject} expired on {ended}. Renew it")
        } else if *begins_ms > now_ms {
            let begins = date(begins_ms).unwrap_or_default();
            format!("the certificate of {subject} is not valid until {begins}. Check the system clock")
        } else {
            return None;
        };
        Some(TlsError::new(place, problem))
    }
}

/// Returns whether the certificate is self-signed, so that only peers that have it in their trust store accept it.
pub(super) fn is_self_signed(certificate: &CertificateDer<'_>) -> bool {
    parse(certificate).is_ok_and(|parsed| parsed.subject().as_raw() == parsed.issuer().as_raw())
}

/// Returns whether the certificate may act as a CA. X.509 v1 cannot express that and is accepted, as in Java.
pub(super) fn is_ca(certificate: &CertificateDer<'_>) -> bool {
    is_x509_v1(certificate) || parse(certificate).is_ok_and(|parsed| parsed.is_ca())
}

/// Returns whether the certificate is X.509 v1, which has no extensions.
pub(super) fn is_x509_v1(certificate: &CertificateDer<'_>) -> bool {
    parse(certificate).is_ok_and(|parsed| parsed.version() == X509Version::V1)
}

/// Describes the certificate's key if its type is not supported. RSA keys may have up to `max_rsa_bits`.
pub(super) fn unsupported_key(certificate: &CertificateDer<'_>, max_rsa_bits: usize) -> Option<String> {
    let parsed = parse(certificate).ok()?;
    let algorithm = &parsed.public_key().algorithm;
    let kind = &algorithm.algorithm;
    if let Ok(PublicKey::RSA(key)) = parsed.public_key().parsed() {
        let bits = key.modulus.iter().skip_while(|byte| **byte == 0).count() * 8;
        (!(2048..=max_rsa_bits).contains(&bits)).then(|| format!("RSA with {bits} bits"))
    } else if *kind == oids::OID_KEY_TYPE_EC_PUBLIC_KEY {
        let supported = [oids::OID_EC_P256, oids::OID_NIST_EC_P384, oids::OID_NIST_EC_P521];
        let named = algorithm.parameters.as_ref().filter(|parameters| parameters.tag() == Tag::Oid);
        match named.and_then(|name| name.as_oid().ok()) {
            Some(curve) => (!supported.contains(&curve))
                .then(|| format!("ECDSA with the curve {:.60}", curve.to_string())),
            None => Some("ECDSA with explicit curve parameters".to_owned()),
        }
    } else if *kind == oids::OID_SIG_ED25519 {
        None
    } else {
        let names = [
            (oids::OID_KEY_TYPE_DSA, "DSA"),
            (oids::OID_SIG_ED448, "Ed448"),
            (oids::OID_PKCS1_RSASSAPSS, "RSASSA-PSS"),
        ];
        let name = names.iter().find(|(oid, _)| oid == kind);
        Some(name.map_or_else(|| format!("{:.60}", kind.to_string()), |(_, name)| (*name).to_owned()))
    }
}

/// Names the hash of the certificate's signature if it is too weak to be accepted.
pub(super) fn weak_hash(certificate: &CertificateDer<'_>) -> Option<&'static str> {
    match parse(certificate).ok()?.signature_algorithm.algorithm.to_id_string().as_str() {
        "1.2.840.113549.1.1.4" => Some("MD5"),
        "1.2.840.113549.1.1.5" | "1.2.840.10045.4.1" => Some("SHA-1"),
        "1.2.840.113549.1.1.14" | "1.2.840.10045.4.3.1" => Some("SHA-224"),
        _ => None,
    }
}

/// Returns whether the certificate contains this public key.
pub(super) fn is_for(certificate: &CertificateDer<'_>, key: &SubjectPublicKeyInfoDer<'_>) -> bool {
    parse(certificate).is_ok_and(|parsed| parsed.public_key().raw == key.as_ref())
}

/// Returns whether the certificate is valid at the given time.
pub(super) fn is_valid_at(certificate: &CertificateDer<'_>, seconds: u64) -> bool {
    let seconds = i64::try_from(seconds).unwrap_or(i64::MAX);
    parse(certificate).is_ok_and(|parsed| {
        let validity = parsed.validity();
        (validity.not_before.timestamp()..=validity.not_after.timestamp()).contains(&seconds)
    })
}

pub(super) fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, String> {
    X509Certificate::from_der(certificate).map(|(_, parsed)| parsed).map_err(|error| error.to_string())
}
