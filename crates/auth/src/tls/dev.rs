//! Generates development certificates.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use chronik_base::Timestamp;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use time::{Duration, OffsetDateTime};

use super::TlsError;

const DAYS: i64 = 365;

/// The generated files, all in PEM format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DevFiles {
    /// The CA certificate, for the trust stores of nodes and clients.
    pub authority: PathBuf,
    /// The node certificate.
    pub node: PathBuf,
    /// The node's private key.
    pub node_key: PathBuf,
    /// The client certificate, for the principal `User:CN=client`.
    pub client: PathBuf,
    /// The client's private key.
    pub client_key: PathBuf,
}

/// Generates a CA and node and client certificates, valid for one year. `names` are the host names and addresses of the
/// nodes; if empty, the certificate covers only localhost.
pub fn make_dev_certificates(
    folder: &Path,
    names: &[String],
    now_ms: Timestamp,
) -> Result<DevFiles, TlsError> {
    let in_folder = |name: &str| folder.join(name);
    let files = DevFiles {
        authority: in_folder("ca.pem"),
        node: in_folder("node.pem"),
        node_key: in_folder("node.key"),
        client: in_folder("client.pem"),
        client_key: in_folder("client.key"),
    };
    let local = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
    let names = if names.is_empty() { local.to_vec() } else { names.to_vec() };
    let made = make(names, now_ms).map_err(|error| TlsError::new(folder.display(), error))?;
    fs::create_dir_all(folder).map_err(|error| unwritable(folder, &error))?;
    write(&files.authority, &made.authority, 0o644)?;
    write(&in_folder("ca.key"), &made.authority_key, 0o600)?;
    write(&files.node, &made.node.0, 0o644)?;
    write(&files.node_key, &made.node.1, 0o600)?;
    write(&files.client, &made.client.0, 0o644)?;
    write(&files.client_key, &made.client.1, 0o600)?;
    Ok(files)
}

struct DevCertificates {
    authority: String,
    authority_key: String,
    node: (String, String),
    client: (String, String),
}

/// rcgen's default is P-384, and a handshake with that costs several times as much.
pub(super) fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

fn make(names: Vec<String>, now_ms: Timestamp) -> Result<DevCertificates, rcgen::Error> {
    let mut params = params("Chronik development authority", Vec::new(), now_ms)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let key = new_key()?;
    let authority_key = key.serialize_pem();
    let authority = CertifiedIssuer::self_signed(params, key)?;
    let signed = |name: &str, names: Vec<String>, uses: Vec<ExtendedKeyUsagePurpose>| {
        let mut params = self::params(name, names, now_ms)?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = uses;
        params.use_authority_key_identifier_extension = true;
        let key = new_key()?;
        Ok::<_, rcgen::Error>((params.signed_by(&key, &authority)?.pem(), key.serialize_pem()))
    };
    // Nodes are also clients of each other.
    let both = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    Ok(DevCertificates {
        node: signed("node", names, both)?,
        client: signed("client", Vec::new(), vec![ExtendedKeyUsagePurpose::ClientAuth])?,
        authority: authority.pem(),
        authority_key,
    })
}

fn params(name: &str, names: Vec<String>, now_ms: Timestamp) -> Result<CertificateParams, rcgen::Error> {
    let now = OffsetDateTime::from_unix_timestamp(now_ms / 1000).map_err(|_| rcgen::Error::Time)?;
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    // Allow for clock skew.
    params.not_before = now - Duration::HOUR;
    params.not_after = now + Duration::days(DAYS);
    Ok(params)
}

/// Creates a file. Never overwrites an existing one.
fn write(path: &Path, text: &str, mode: u32) -> Result<(), TlsError> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, mode);
    #[cfg(not(unix))]
    let _ = mode;
    let mut file = options.open(path).map_err(|error| unwritable(path, &error))?;
    file.write_all(text.as_bytes()).map_err(|error| unwritable(path, &error))
}

fn unwritable(path: &Path, error: &io::Error) -> TlsError {
    let problem = match error.kind() {
        io::ErrorKind::AlreadyExists => "already exists. Delete it, or choose another directory".to_owned(),
        _ => format!("cannot be written: {error}"),
    };
    TlsError::new(path.display(), problem)
}
