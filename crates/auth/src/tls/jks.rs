//! JKS stores, Java's default before version 9. JCEKS stores have the same layout, and other key encryption.

use jks::{KeyStore, KeyStoreError, KeyStoreOptions};
use ring::digest;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};

use super::contents::{Contents, Purpose};

const JKS: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const JCEKS: [u8; 4] = [0xce; 4];

/// Java mixes this into the checksum.
const WHITENER: &[u8] = b"Mighty Aphrodite";

const CONVERT: &str =
    "Convert it: keytool -importkeystore -srckeystore OLD -destkeystore NEW -deststoretype PKCS12";

pub(super) fn is_jks(bytes: &[u8]) -> bool {
    bytes.starts_with(&JKS) || bytes.starts_with(&JCEKS)
}

pub(super) fn open(bytes: &[u8], purpose: Purpose<'_>) -> Result<Contents, String> {
    let is_jceks = bytes.starts_with(&JCEKS);
    let format = if is_jceks { "JCEKS" } else { "JKS" };
    let unreadable = || match is_jceks {
        true => format!("is a JCEKS store that contains keys, or is corrupt. {CONVERT}"),
        false => "is a truncated or corrupt JKS store. Copy it again".to_owned(),
    };
    let (body, checksum) = bytes.split_last_chunk::<20>().ok_or_else(unreadable)?;
    // As in Java, the password only protects the integrity of a store, which is not checked without it.
    if purpose.store_password().is_some_and(|password| sum(body, password.expose()) != checksum) {
        return Err(format!("is a {format} store, and the password is incorrect or the file is corrupt"));
    }
    let trusted = certificates(body).ok_or_else(unreadable)?;
    let mut contents = Contents { chain: trusted.clone(), key: None, trusted };
    if matches!(purpose, Purpose::Trust { .. }) {
        return Ok(contents);
    }
    if is_jceks {
        return Err(format!("is a JCEKS store, which is supported only as a trust store. {CONVERT}"));
    }
    let (Some(_), Some(key_password)) = (purpose.store_password(), purpose.key_password()) else {
        return Err("is a JKS store that requires a password (ssl.keystore.password)".to_owned());
    };
    let damaged = |error: KeyStoreError| format!("is a corrupt JKS store: {error}");
    let options = KeyStoreOptions { password_bytes: in_java, ..Default::default() };
    let mut store = KeyStore::with_options(options);
    // For the checksum, the crate treats each password byte as a character, regardless of its options. So pass it the
    // checksum for an empty password.
    store.load([body, &sum(body, "")].concat().as_slice(), &[]).map_err(damaged)?;
    let with_key = store.aliases().into_iter().filter(|alias| store.is_private_key_entry(alias));
    if let Some(alias) = with_key.min() {
        let entry = store.get_private_key_entry(&alias, key_password.expose().as_bytes());
        let entry = entry.map_err(|error| match error {
            KeyStoreError::InvalidDigest => {
                format!("the password of the key \"{alias}\" is incorrect (ssl.key.password)")
            }
            other => damaged(other),
        })?;
        contents.chain = entry.certificate_chain.into_iter().map(|one| one.content.into()).collect();
        contents.key = Some(PrivatePkcs8KeyDer::from(entry.private_key).into());
    }
    Ok(contents)
}

/// Returns the certificates that Java trusts: those of certificate entries, and the first of each key's chain. Returns
/// `None` unless the entries fill `body` exactly.
///
/// The crate `jks` allocates whatever lengths and counts a file claims, so it gets only files that pass here.
fn certificates(body: &[u8]) -> Option<Vec<CertificateDer<'static>>> {
    const KEY_ENTRY: usize = 1;
    const CERTIFICATE_ENTRY: usize = 2;
    let mut reader = JksReader(body);
    let (_magic, version, entries) = (reader.take(4)?, reader.number(4)?, reader.number(4)?);
    let mut found = Vec::new();
    for _ in 0..entries {
        let (tag, _alias, _created) = (reader.number(4)?, reader.prefixed(2)?, reader.take(8)?);
        let chain_length = match tag {
            KEY_ENTRY => reader.prefixed(4).and_then(|_key| reader.number(4))?,
            CERTIFICATE_ENTRY => 1,
            _ => return None,
        };
        for position in 0..chain_length {
            if version > 1 {
                let _certificate_type = reader.prefixed(2)?;
            }
            let certificate = reader.prefixed(4).filter(|bytes| !bytes.is_empty())?;
            if position == 0 {
                found.push(certificate.to_vec().into());
            }
        }
    }
    reader.0.is_empty().then_some(found)
}

struct JksReader<'a>(&'a [u8]);

impl<'a> JksReader<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }

    /// Reads a big-endian number of `width` bytes.
    fn number(&mut self, width: usize) -> Option<usize> {
        Some(self.take(width)?.iter().fold(0, |sum, byte| (sum << 8) | usize::from(*byte)))
    }

    /// Reads bytes with a length prefix of `width` bytes.
    fn prefixed(&mut self, width: usize) -> Option<&'a [u8]> {
        let length = self.number(width)?;
        self.take(length)
    }
}

fn sum(body: &[u8], password: &str) -> Vec<u8> {
    let mut context = digest::Context::new(&digest::SHA1_FOR_LEGACY_USE_ONLY);
    context.update(&in_java(password.as_bytes()));
    context.update(WHITENER);
    context.update(body);
    context.finish().as_ref().to_vec()
}

/// Encodes a password as Java hashes it: two bytes per character.
fn in_java(password: &[u8]) -> Vec<u8> {
    String::from_utf8_lossy(password).encode_utf16().flat_map(u16::to_be_bytes).collect()
}
