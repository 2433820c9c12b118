//! Certificates and keys in PEM format.

use ::pem::{Pem, PemError};
use pkcs8::{EncryptedPrivateKeyInfoRef, ObjectIdentifier};
use rustls::pki_types::{
    CertificateDer, PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer,
};

use super::certificate::NEW_KEY;
use super::contents::{Contents, Purpose};
use super::der::{OID, SEQUENCE, read};
use super::pkcs12;
use crate::Secret;

const BEGIN: &[u8] = b"-----BEGIN ";

pub(super) fn is_pem(bytes: &[u8]) -> bool {
    bytes.windows(BEGIN.len()).any(|window| window == BEGIN)
}

pub(super) fn open(bytes: &[u8], purpose: Purpose<'_>) -> Result<Contents, String> {
    let blocks = ::pem::parse_many(bytes).map_err(invalid)?;
    let (mut contents, mut is_pkcs7) = (Contents::default(), false);
    let wants_key = matches!(purpose, Purpose::Identity { .. });
    for block in blocks {
        match block.tag() {
            "CERTIFICATE" | "X509 CERTIFICATE" | "TRUSTED CERTIFICATE" => {
                contents.chain.push(CertificateDer::from(block.into_contents()));
            }
            "PKCS7" if contents.chain.is_empty() => is_pkcs7 = true,
            tag if wants_key && tag.ends_with("PRIVATE KEY") && contents.key.is_none() => {
                contents.key = Some(key_of(block, purpose.key_password())?);
            }
            _ => {}
        }
    }
    if contents.chain.is_empty() && contents.key.is_none() {
        return Err(match (is_pkcs7, wants_key) {
            (true, _) => "is a PKCS#7 bundle. Convert it: openssl pkcs7 -print_certs -in OLD -out NEW",
            (false, true) => "contains no certificate or private key. Check the file name",
            (false, false) => "contains no certificate. Check the file name",
        }
        .to_owned());
    }
    contents.trusted.clone_from(&contents.chain);
    Ok(contents)
}

/// Describes a syntax error. The library's own message can quote lines of a private key.
fn invalid(error: PemError) -> String {
    let problem = match error {
        PemError::InvalidHeader(_) => "a block contains an empty line or an invalid header",
        PemError::InvalidData(_) | PemError::MissingData | PemError::NotUtf8(_) => "a block is not Base64",
        _ => "the BEGIN and END lines do not match",
    };
    format!("is invalid PEM: {problem}. Copy it again")
}

fn key_of(block: Pem, password: Option<&Secret>) -> Result<PrivateKeyDer<'static>, String> {
    if block.headers().get("DEK-Info").is_some() {
        return Err(
            "has a key with OpenSSL's traditional encryption (DEK-Info), which is not supported. Convert it: openssl pkcs8 -topk8 -v2 aes256 -in OLD -out NEW"
                .to_owned(),
        );
    }
    Ok(match block.tag() {
        "PRIVATE KEY" => PrivatePkcs8KeyDer::from(block.into_contents()).into(),
        "RSA PRIVATE KEY" => PrivatePkcs1KeyDer::from(block.into_contents()).into(),
        "EC PRIVATE KEY" => PrivateSec1KeyDer::from(block.into_contents()).into(),
        "ENCRYPTED PRIVATE KEY" => {
            let password =
                password.ok_or("has an encrypted key that requires a password (ssl.key.password)")?;
            decrypt(block.contents(), password.expose())?.into()
        }
        "OPENSSH PRIVATE KEY" => {
            return Err("has an OpenSSH key. Convert a copy of it: ssh-keygen -p -m PKCS8 -f COPY".to_owned());
        }
        other => {
            return Err(format!("has a key of the unsupported type \"{other}\". {NEW_KEY}"));
        }
    })
}

/// Decrypts a PKCS#8 `EncryptedPrivateKeyInfo`.
fn decrypt(der: &[u8], password: &str) -> Result<PrivatePkcs8KeyDer<'static>, String> {
    use p12_keystore::error::Error as Pkcs12Error;
    use pkcs8::pkcs5::Error::UnsupportedAlgorithm;
    use pkcs8::pkcs5::pbes2::PBES2_OID;

    let scheme = || {
        let (algorithm, _) = read(SEQUENCE, read(SEQUENCE, der)?.0)?;
        ObjectIdentifier::from_bytes(read(OID, algorithm)?.0).ok()
    };
    let scheme = scheme().ok_or("has a corrupt key. Copy the file again")?;
    let wrong_password =
        || "has an encrypted key, and the password is incorrect (ssl.key.password)".to_owned();
    let unsupported = |what: String| {
        format!(
            "has a key whose encryption is not supported ({what}). Convert it: openssl pkcs8 -topk8 -v2 aes256 -provider default -provider legacy -in OLD -out NEW"
        )
    };
    if scheme != PBES2_OID {
        return pkcs12::decrypt_key(der, password).map_err(|error| match error {
            Pkcs12Error::UnsupportedEncryptionScheme => unsupported(format!("scheme {scheme}")),
            Pkcs12Error::InvalidParameters => unsupported("more than 1,000,000 iterations".to_owned()),
            _ => wrong_password(),
        });
    }
    let encrypted = EncryptedPrivateKeyInfoRef::try_from(der);
    let encrypted = encrypted.map_err(|error| unsupported(format!("PBES2: {error}")))?;
    let key = encrypted.decrypt(password).map_err(|error| match error {
        pkcs8::Error::EncryptedPrivateKey(UnsupportedAlgorithm { oid }) => {
            unsupported(format!("PBES2: {oid}"))
        }
        _ => wrong_password(),
    })?;
    Ok(key.as_bytes().to_vec().into())
}
