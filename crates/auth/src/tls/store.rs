//! Reads certificate and key files in any supported format.

use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::contents::{Contents, Purpose};
use super::{TlsError, TlsSource, jks, pem, pkcs12};

/// Returns whether `bytes` are a key in PKCS#8, PKCS#1 or SEC1. rustls would mistake a PKCS#12 store for PKCS#8.
fn is_der_key(bytes: &[u8]) -> bool {
    pkcs8::PrivateKeyInfoRef::try_from(bytes).is_ok()
        || matches!(PrivateKeyDer::try_from(bytes), Ok(PrivateKeyDer::Pkcs1(_) | PrivateKeyDer::Sec1(_)))
}

/// Reads a file, and detects its format from the content.
pub(super) fn open(source: &TlsSource, purpose: Purpose<'_>) -> Result<Contents, TlsError> {
    let bytes = source.read()?;
    let contents = if pem::is_pem(&bytes) {
        pem::open(&bytes, purpose)
    } else if jks::is_jks(&bytes) {
        jks::open(&bytes, purpose)
    } else if X509Certificate::from_der(&bytes).is_ok() {
        let certificate = CertificateDer::from(bytes.to_vec());
        Ok(Contents { chain: vec![certificate.clone()], key: None, trusted: vec![certificate] })
    } else if is_der_key(&bytes) {
        Err("is a private key in DER format. Convert it to PEM: openssl pkey -inform DER -in OLD -out NEW"
            .to_owned())
    } else if pkcs12::is_pkcs12(&bytes) {
        pkcs12::open(&bytes, purpose)
    } else {
        Err("is not PEM, PKCS#12 or JKS. Check the file name".to_owned())
    };
    contents.map_err(|problem| TlsError::new(source, problem))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn der_keys_are_distinguished_from_pkcs12_stores() {
        for text in
            [include_str!("../../tests/stores/rsa-pkcs1.key"), include_str!("../../tests/stores/ec-sec1.key")]
        {
            let blocks = ::pem::parse_many(text).unwrap();
            let key = blocks.iter().find(|block| block.tag().ends_with("PRIVATE KEY")).unwrap();
            assert!(is_der_key(key.contents()), "{}", key.tag());
        }
        assert!(!is_der_key(include_bytes!("../../tests/stores/openssl.p12")));
    }
}
