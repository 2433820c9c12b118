//! Sources of certificates and keys.

use std::fmt;
use std::fs::File;
use std::io::Read;
use std::path::PathBuf;

use zeroize::Zeroizing;

use super::TlsError;
use crate::Secret;

/// The location of a certificate, key or store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TlsSource {
    /// A PEM, PKCS#12 or JKS file. The format is detected from the content, not the name.
    File(PathBuf),
    /// Inline PEM in a setting, such as `ssl.keystore.key`.
    Text {
        /// The name of the setting, for errors.
        setting: String,
        /// The PEM text.
        pem: Secret,
    },
}

impl TlsSource {
    /// Reads the current content. Empty and oversized files are rejected.
    pub(super) fn read(&self) -> Result<Zeroizing<Vec<u8>>, TlsError> {
        /// An operating system's entire trust store is about a quarter of a megabyte.
        const MAX_BYTES: u64 = 16 << 20;
        let bytes = match self {
            TlsSource::File(path) => {
                let unreadable = |error| TlsError::new(self, format!("cannot be read: {error}"));
                let file = File::open(path).map_err(unreadable)?;
                let mut bytes = Zeroizing::new(Vec::new());
                // Devices and pipes do not report a size.
                file.take(MAX_BYTES + 1).read_to_end(&mut bytes).map_err(unreadable)?;
                if bytes.len() as u64 > MAX_BYTES {
                    let problem = "exceeds 16 MiB, so it is not a certificate, key or store";
                    return Err(TlsError::new(self, problem));
                }
                bytes
            }
            TlsSource::Text { pem, .. } => Zeroizing::new(pem.expose().as_bytes().to_vec()),
        };
        if bytes.trim_ascii().is_empty() {
            return Err(TlsError::new(self, "is empty. Write the certificate or key into it again"));
        }
        Ok(bytes)
    }
}

impl fmt::Display for TlsSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TlsSource::File(path) => path.display().fmt(f),
            TlsSource::Text { setting, .. } => f.write_str(setting),
        }
    }
}
