//! Converts key stores and trust stores to PEM, for a process that cannot read their files.

use ::pem::{EncodeConfig, LineEnding, Pem};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::contents::Purpose;
use super::store::open;
use super::{TlsError, TlsIdentity, TrustStore, identity};
use crate::Secret;

impl TlsIdentity {
    /// Returns the certificate chain and the decrypted key, as PEM.
    ///
    /// # Errors
    /// Fails if a file is unusable, or has no key.
    pub fn to_pem(&self) -> Result<(String, Secret), TlsError> {
        let (chain, key) = identity::read(self)?;
        let tag = match &key {
            PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
            PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
            _ => "PRIVATE KEY",
        };
        Ok((certificates(&chain), Secret::from(block(tag, key.secret_der()))))
    }
}

impl TrustStore {
    /// Returns the trusted certificates as PEM, without any key that the store also contains.
    ///
    /// # Errors
    /// Fails if the file is unusable, or has no certificate.
    pub fn to_pem(&self) -> Result<String, TlsError> {
        let trusted = open(&self.source, Purpose::Trust { password: self.password.as_ref() })?.trusted;
        if trusted.is_empty() {
            let problem = "contains no certificate. Add the certificates of the trusted CAs";
            return Err(TlsError::new(&self.source, problem));
        }
        Ok(certificates(&trusted))
    }
}

fn certificates(all: &[CertificateDer<'_>]) -> String {
    all.iter().map(|certificate| block("CERTIFICATE", certificate)).collect()
}

fn block(tag: &str, der: &[u8]) -> String {
    ::pem::encode_config(&Pem::new(tag, der), EncodeConfig::new().set_line_ending(LineEnding::LF))
}
