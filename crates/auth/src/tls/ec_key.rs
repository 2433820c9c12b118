//! Completes EC private keys that omit the public key, as Java generates them. RFC 5915 allows that, but ring rejects
//! such keys.

use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::certificate::parse;
use super::der::{CONTEXT_0, CONTEXT_1, INTEGER, OCTET_STRING, SEQUENCE, read, write};

/// Adds the certificate's public key to `key` if it has none. ring verifies that the two match.
pub(super) fn whole(key: PrivateKeyDer<'static>, certificate: &CertificateDer<'_>) -> PrivateKeyDer<'static> {
    completed(&key, certificate).unwrap_or(key)
}

/// Returns `None` for complete keys and for other key types.
fn completed(key: &PrivateKeyDer<'_>, certificate: &CertificateDer<'_>) -> Option<PrivateKeyDer<'static>> {
    let key = match key {
        PrivateKeyDer::Pkcs8(key) => {
            let (info, _) = read(SEQUENCE, key.secret_pkcs8_der())?;
            let (_version, info) = read(INTEGER, info)?;
            let (_algorithm, info) = read(SEQUENCE, info)?;
            read(OCTET_STRING, info)?.0
        }
        PrivateKeyDer::Sec1(key) => key.secret_sec1_der(),
        _ => return None,
    };
    let (key, _) = read(SEQUENCE, key)?;
    let (version, key) = read(INTEGER, key)?;
    let (secret, rest) = read(OCTET_STRING, key)?;
    // The curve, in a key that is not PKCS#8.
    let rest = read(CONTEXT_0, rest).map_or(rest, |(_, rest)| rest);
    if version != [1] || !rest.is_empty() {
        return None;
    }
    let certificate = parse(certificate).ok()?;
    let (public, _) = read(SEQUENCE, certificate.public_key().raw)?;
    let (algorithm, point) = read(SEQUENCE, public)?;
    let key =
        write(SEQUENCE, &[&[INTEGER, 1, 1], &write(OCTET_STRING, &[secret]), &write(CONTEXT_1, &[point])]);
    let info =
        write(SEQUENCE, &[&[INTEGER, 1, 0], &write(SEQUENCE, &[algorithm]), &write(OCTET_STRING, &[&key])]);
    Some(PrivatePkcs8KeyDer::from(info).into())
}
