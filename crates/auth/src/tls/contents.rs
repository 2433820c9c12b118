//! What a certificate or key file is opened for, and what it contains, in any format.

use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::secret::Secret;

/// The certificates and key in a file.
#[derive(Debug, Default)]
pub(super) struct Contents {
    /// The key's certificate chain, or all certificates if there is no key.
    pub(super) chain: Vec<CertificateDer<'static>>,
    pub(super) key: Option<PrivateKeyDer<'static>>,
    /// The certificates that the file marks as trusted.
    pub(super) trusted: Vec<CertificateDer<'static>>,
}

/// The role of a file, and its passwords.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose<'a> {
    /// A key store: a certificate chain and its key.
    Identity { store_password: Option<&'a Secret>, key_password: Option<&'a Secret> },
    /// A trust store: only certificates, so keys in it need no password.
    Trust { password: Option<&'a Secret> },
}

impl<'a> Purpose<'a> {
    pub(super) fn store_password(self) -> Option<&'a Secret> {
        match self {
            Self::Identity { store_password, .. } => store_password,
            Self::Trust { password } => password,
        }
    }

    /// Returns the key password, which defaults to the store password.
    pub(super) fn key_password(self) -> Option<&'a Secret> {
        match self {
            Self::Identity { store_password, key_password } => key_password.or(store_password),
            Self::Trust { .. } => None,
        }
    }
}
