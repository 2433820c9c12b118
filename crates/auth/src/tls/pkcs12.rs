//! PKCS#12 stores, Java's default since version 9 regardless of the file extension.

use p12_keystore::error::Error;
use p12_keystore::{KeyStore, Pkcs12Archive, Pkcs12ImportPolicy};
use pkcs8::ObjectIdentifier;
use pkcs8::der::ErrorKind;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};

use super::contents::{Contents, Purpose};
use super::der::{CONTEXT_0, INTEGER, OCTET_STRING, OID, SEQUENCE, write};

/// Checks for an ASN.1 sequence.
pub(super) fn is_pkcs12(bytes: &[u8]) -> bool {
    bytes.first() == Some(&0x30)
}

pub(super) fn open(bytes: &[u8], purpose: Purpose<'_>) -> Result<Contents, String> {
    let password = purpose.store_password().map(|password| password.expose()).unwrap_or_default();
    let archive = Pkcs12Archive::from_pkcs12(bytes, password).map_err(|error| problem(&error, purpose))?;
    let any_marked = archive.certs.iter().any(|bag| bag.trusted);
    let trusted = archive.certs.iter().filter(|bag| bag.trusted || !any_marked);
    let trusted: Vec<_> = trusted.map(|bag| der(&bag.cert)).collect();
    let Some(first_key) = archive.keys.first() else {
        return Ok(Contents { chain: trusted.clone(), key: None, trusted });
    };
    let store = KeyStore::from_pkcs12(bytes, password, Pkcs12ImportPolicy::Strict)
        .map_err(|error| problem(&error, purpose))?;
    let (key, chain) = match store.private_key_chain() {
        Some((_, entry)) => (entry.key(), entry.certs().iter().map(der).collect()),
        // Some tools do not link the certificate to the key. The leaf then comes first.
        None => (&first_key.key, archive.certs.iter().map(|bag| der(&bag.cert)).collect()),
    };
    let key = PrivatePkcs8KeyDer::from(key.as_der().to_vec());
    Ok(Contents { chain, key: Some(key.into()), trusted })
}

/// Decrypts a PKCS#8 key that is encrypted with a scheme of PKCS#12, such as PBE-SHA1-3DES. The library does
/// that only for keys in a store, so the key is wrapped in a minimal one (RFC 7292).
pub(super) fn decrypt_key(encrypted: &[u8], password: &str) -> Result<PrivatePkcs8KeyDer<'static>, Error> {
    const DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.1");
    const SHROUDED_KEY_BAG: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.12.10.1.2");
    let typed = |oid: ObjectIdentifier, value: &[u8]| {
        write(SEQUENCE, &[&write(OID, &[oid.as_bytes()]), &write(CONTEXT_0, &[value])])
    };
    let content_info = |item: &[u8]| typed(DATA, &write(OCTET_STRING, &[&write(SEQUENCE, &[item])]));
    let safe = content_info(&typed(SHROUDED_KEY_BAG, encrypted));
    let store = write(SEQUENCE, &[&[INTEGER, 1, 3], &content_info(&safe)]);
    let archive = Pkcs12Archive::from_pkcs12(&store, password)?;
    let bag = archive.keys.first().ok_or(Error::InvalidPrivateKey)?;
    Ok(bag.key.as_der().to_vec().into())
}

fn der(certificate: &p12_keystore::Certificate) -> CertificateDer<'static> {
    CertificateDer::from(certificate.as_der().to_vec())
}

fn problem(error: &Error, purpose: Purpose<'_>) -> String {
    let has_password = purpose.store_password().is_some_and(|password| !password.expose().is_empty());
    // A store without a MAC reveals a wrong password only when it is decrypted.
    let is_password = matches!(error, Error::MacError(_) | Error::UnpadError | Error::Pkcs5Error(_));
    match error {
        _ if is_password && has_password => {
            "is a PKCS#12 store, and the password is incorrect or the file is corrupt".to_owned()
        }
        _ if is_password => {
            "is a PKCS#12 store that requires a password (ssl.keystore.password, ssl.truststore.password)"
                .to_owned()
        }
        Error::DerError(cause) if !matches!(cause.kind(), ErrorKind::OidUnknown { .. }) => {
            "is not PEM, PKCS#12 or JKS, or is corrupt. Check the file name".to_owned()
        }
        Error::InvalidVersion => "is not PEM, PKCS#12 or JKS, or is corrupt. Check the file name".to_owned(),
        other => format!(
            "is a PKCS#12 store that cannot be read ({other}). Convert it to PEM: openssl pkcs12 \
             -legacy -in OLD -out NEW"
        ),
    }
}
