//! Keys of elliptic curves that lack their public half, as those have that Java makes. RFC 5915 allows that,
//! and ring refuses them.

use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::certificate::parse;
use super::der::{CONTEXT_0, CONTEXT_1, INTEGER, OCTET_STRING, SEQUENCE, read, write};

/// The same key. If it lacks its public half, it gets that of the certificate; ring checks that the two fit.
pub(super) fn whole(key: PrivateKeyDer<'static>, certificate: &CertificateDer<'_>) -> PrivateKeyDer<'static> {
    completed(&key, certificate).unwrap_or(key)
}

/// `None` for keys that lack nothing, and for those of other kinds.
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
    // The curve, in a key that is not in PKCS#8.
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
