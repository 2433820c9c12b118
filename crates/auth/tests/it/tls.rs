//! Certificates, keys and stores in every format, with in-memory handshakes.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use chronik_auth::{
    ClientAuth, ClientTls, PrincipalRules, Protocols, ReloadableTls, ServerConfigs, ServerTls, TlsIdentity,
    TlsSettings, TlsSource, TrustStore, make_dev_certificates,
};
use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName};
use rustls::server::Acceptor;
use rustls::{ClientConfig, ClientConnection, HandshakeKind, NamedGroup, RootCertStore, ServerConnection};

const DAY_MS: i64 = 86_400_000;

pub(crate) fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64
}

pub(crate) fn stored(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stores").join(name)
}

/// Returns a certificate or store with the fixture passwords.
pub(crate) fn identity(certificate: &str, key: Option<&str>, password: &str) -> TlsIdentity {
    let password = (!password.is_empty()).then(|| password.into());
    TlsIdentity { store_password: password, ..TlsIdentity::files(stored(certificate), key.map(stored)) }
}

pub(crate) fn trust(name: &str) -> TrustStore {
    TrustStore { source: TlsSource::File(stored(name)), password: Some("changeit".into()) }
}

pub(crate) fn server(identity: TlsIdentity) -> ServerTls {
    ServerTls { identity, trust: None, client_auth: ClientAuth::None, protocols: Protocols::default() }
}

pub(crate) fn client(store: TrustStore) -> ClientTls {
    ClientTls { trust: Some(store), ..ClientTls::default() }
}

pub(crate) fn loaded<S: TlsSettings>(settings: &S) -> Arc<S::Config> {
    settings.load(now_ms()).map(|loaded| loaded.config).unwrap_or_else(|error| panic!("{error}"))
}

pub(crate) fn problem<S: TlsSettings>(settings: &S) -> String {
    let error = settings.load(now_ms()).err().map(|error| error.to_string()).unwrap();
    assert!(!error.contains('\n'), "{error}");
    let folder = format!("{}/", stored("").display().to_string().trim_end_matches('/'));
    error.replace(&folder, "")
}

/// Runs the handshake until it completes or one side rejects it.
pub(crate) fn shake_hands(
    client: Arc<ClientConfig>,
    configs: Arc<ServerConfigs>,
    name: &str,
) -> Result<ServerConnection, rustls::Error> {
    let mut client = ClientConnection::new(client, ServerName::try_from(name.to_owned()).unwrap()).unwrap();
    let mut hello = Vec::new();
    client.write_tls(&mut hello).unwrap();
    let mut server = Acceptor::default();
    server.read_tls(&mut hello.as_slice()).unwrap();
    let begun = server.accept().map_err(|(error, _)| error)?.unwrap();
    let config = configs.for_client(&begun.client_hello());
    let mut server = begun.into_connection(config).map_err(|(error, _)| error)?;
    while client.is_handshaking() || server.is_handshaking() {
        let mut wire = Vec::new();
        server.write_tls(&mut wire).unwrap();
        client.read_tls(&mut wire.as_slice()).unwrap();
        client.process_new_packets()?;
        wire.clear();
        client.write_tls(&mut wire).unwrap();
        server.read_tls(&mut wire.as_slice()).unwrap();
        server.process_new_packets()?;
    }
    Ok(server)
}

#[test]
fn every_form_of_certificate_and_key_is_read() {
    let forms = [
        ("ec.pem", Some("ec.key"), ""),
        ("ec.pem", Some("ec-sec1.key"), ""),
        ("ec.pem", Some("ec-encrypted.key"), "changeit"),
        ("rsa.pem", Some("rsa.key"), ""),
        ("rsa.pem", Some("rsa-pkcs1.key"), ""),
        ("openssl.p12", None, "changeit"),
        ("legacy.p12", None, "changeit"),
        ("pkcs12-inside.jks", None, "changeit"),
        ("java.jks", None, "changeit"),
    ];
    let trusting = loaded(&client(trust("ca.pem")));
    for (certificate, key, password) in forms {
        let server = loaded(&server(identity(certificate, key, password)));
        let done = shake_hands(trusting.clone(), server, "localhost");
        assert!(done.is_ok(), "{certificate} {key:?}: {done:?}");
    }
    let server = loaded(&server(identity("ec.pem", Some("ec.key"), "")));
    for store in ["openssl-trust.p12", "java-trust.p12", "java-trust.jks"] {
        let done = shake_hands(loaded(&client(trust(store))), server.clone(), "localhost");
        assert!(done.is_ok(), "{store}: {done:?}");
    }
}

#[test]
fn no_hello_retry_is_needed_and_p384_only_clients_work() {
    let server = loaded(&server(identity("ec.pem", Some("ec.key"), "")));
    let agreed = |client: Arc<ClientConfig>| {
        let done = shake_hands(client, server.clone(), "localhost").unwrap();
        (done.handshake_kind().unwrap(), done.negotiated_key_exchange_group().unwrap().name())
    };
    let usual = loaded(&client(trust("ca.pem")));
    assert_eq!(agreed(usual), (HandshakeKind::Full, NamedGroup::X25519));
    #[expect(deprecated, reason = "as in the product")]
    let mut provider = ring::default_provider();
    provider.kx_groups.retain(|group| group.name() == NamedGroup::secp384r1);
    let mut trusted = RootCertStore::empty();
    trusted.add(CertificateDer::from_pem_file(stored("ca.pem")).unwrap()).unwrap();
    let strict =
        ClientConfig::builder_with_provider(Arc::new(provider)).with_safe_default_protocol_versions();
    let strict = strict.unwrap().with_root_certificates(trusted).with_no_client_auth();
    assert_eq!(agreed(Arc::new(strict)), (HandshakeKind::Full, NamedGroup::secp384r1));
}

/// `keytool -genkeypair -keyalg EC` makes such keys.
#[test]
fn a_private_key_may_omit_its_public_key() {
    let whole = PrivatePkcs8KeyDer::from_pem_file(stored("ec.key")).unwrap();
    let whole = whole.secret_pkcs8_der();
    // The version and the private key, without the public point that follows.
    let sec1 = [&[0x30, 0x25][..], &whole[31..68]].concat();
    let pkcs8 = [&[0x30, 0x41][..], &whole[3..27], &[0x04, 0x27][..], &sec1].concat();
    let trusting = loaded(&client(trust("ca.pem")));
    for (kind, key) in [("PRIVATE KEY", pkcs8), ("EC PRIVATE KEY", sec1)] {
        let pem = pem::encode(&pem::Pem::new(kind, key));
        let key = TlsSource::Text { setting: "ssl.keystore.key".to_owned(), pem: pem.into() };
        let server = loaded(&server(TlsIdentity { key: Some(key), ..identity("ec.pem", None, "") }));
        shake_hands(trusting.clone(), server, "localhost").unwrap();
    }
}

#[test]
fn a_key_may_have_a_password_of_its_own() {
    let mut own = server(identity("own-key-password.jks", None, "changeit"));
    assert_eq!(
        problem(&own),
        "own-key-password.jks: the password of the key \"node\" is incorrect (ssl.key.password)"
    );
    own.identity.key_password = Some("keychange".into());
    loaded(&own);
}

#[test]
fn the_password_of_a_jks_store_may_have_any_characters() {
    let stored = fs::read(stored("java.jks")).unwrap();
    let mut store = jks::KeyStore::new();
    store.load(stored.as_slice(), b"changeit").unwrap();
    let entry = store.get_private_key_entry("node", b"changeit").unwrap();
    // The crate widens each byte to two bytes, and Java each character. The results agree for Latin-1.
    let password = b"p\xe4ssw\xf6rd";
    let (mut store, mut bytes) = (jks::KeyStore::new(), Vec::new());
    store.set_private_key_entry("node", entry, password).unwrap();
    store.store(&mut bytes, password).unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), bytes).unwrap();
    let own =
        TlsIdentity { store_password: Some("pässwörd".into()), ..TlsIdentity::files(file.path(), None) };
    shake_hands(loaded(&client(trust("ca.pem"))), loaded(&server(own)), "localhost").unwrap();
}

#[test]
fn a_setting_may_hold_the_pem_itself() {
    let text = |name: &str| fs::read_to_string(stored(name)).unwrap();
    let source = |pem: String| TlsSource::Text { setting: "ssl.keystore.key".to_owned(), pem: pem.into() };
    let both = format!("{}{}", text("ec.pem"), text("ec.key"));
    let identity = TlsIdentity { certificate: source(both), ..identity("", None, "") };
    let store = TrustStore { source: source(text("ca.pem")), password: None };
    shake_hands(loaded(&client(store)), loaded(&server(identity)), "localhost").unwrap();
}

#[test]
fn each_problem_is_one_line_with_file_and_remedy() {
    let folder = tempfile::tempdir().unwrap();
    let written = |name: &str, bytes: &[u8]| {
        fs::write(folder.path().join(name), bytes).unwrap();
        folder.path().join(name)
    };
    let damaged = |name: &str| {
        let mut bytes = fs::read(stored(name)).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 0x55;
        written(name, &bytes)
    };
    let of = |identity: TlsIdentity| {
        problem(&server(identity)).replace(&format!("{}/", folder.path().display()), "")
    };
    let cases = [
        (identity("none.pem", None, ""), "none.pem: cannot be read: No such file or directory (os error 2)"),
        (
            TlsIdentity::files(written("empty.pem", b" \n"), None),
            "empty.pem: is empty. Write the certificate or key into it again",
        ),
        (
            TlsIdentity::files(written("notes.txt", b"hello"), None),
            "notes.txt: is not PEM, PKCS#12 or JKS. Check the file name",
        ),
        (
            TlsIdentity::files(written("zeros", &[0x30, 0x82, 0, 0, 0]), None),
            "zeros: is not PEM, PKCS#12 or JKS, or is corrupt. Check the file name",
        ),
        (
            identity("ec.pem", None, ""),
            "ec.pem: contains no private key. Specify the key file, or add the key to this file",
        ),
        (
            identity("ec.key", None, ""),
            "ec.key: contains no certificate. Add it before the key, or specify the certificate file",
        ),
        (
            identity("ec.pem", Some("rsa.key"), ""),
            "rsa.key: the key does not match the first certificate in ec.pem. Specify a matching certificate and key",
        ),
        (
            identity("ec.pem", Some("ec-encrypted.key"), ""),
            "ec-encrypted.key: has an encrypted key that requires a password (ssl.key.password)",
        ),
        (
            identity("ec.pem", Some("ec-encrypted.key"), "wrong"),
            "ec-encrypted.key: has an encrypted key, and the password is incorrect (ssl.key.password)",
        ),
        (
            identity("rsa.pem", Some("rsa-old-encryption.key"), "changeit"),
            "rsa-old-encryption.key: has a key with OpenSSL's traditional encryption (DEK-Info), which is not supported. Convert it: openssl pkcs8 -topk8 -v2 aes256 -in OLD -out NEW",
        ),
        (
            identity("openssl.p12", None, ""),
            "openssl.p12: is a PKCS#12 store that requires a password (ssl.keystore.password, ssl.truststore.password)",
        ),
        (
            identity("openssl.p12", None, "wrong"),
            "openssl.p12: is a PKCS#12 store, and the password is incorrect or the file is corrupt",
        ),
        (
            identity("java.jks", None, ""),
            "java.jks: is a JKS store that requires a password (ssl.keystore.password)",
        ),
        (
            identity("java.jks", None, "wrong"),
            "java.jks: is a JKS store, and the password is incorrect or the file is corrupt",
        ),
        (
            TlsIdentity {
                store_password: Some("changeit".into()),
                ..TlsIdentity::files(damaged("java.jks"), None)
            },
            "java.jks: is a JKS store, and the password is incorrect or the file is corrupt",
        ),
        (
            identity("java-trust.jks", None, "changeit"),
            "java-trust.jks: contains no private key. Specify the key file, or add the key to this file",
        ),
    ];
    for (identity, expected) in cases {
        assert_eq!(of(identity), expected);
    }

    let mut wrong = server(identity("ec.pem", Some("ec.key"), ""));
    wrong.client_auth = "Required".parse().unwrap();
    assert!(problem(&wrong).starts_with("ssl.truststore.location: is not set"));
    wrong.protocols.versions = vec!["TLSv1.1".to_owned()];
    assert_eq!(
        problem(&wrong),
        "ssl.enabled.protocols: unsupported protocol \"TLSv1.1\": use TLSv1.2, TLSv1.3 or both"
    );
    wrong.protocols = Protocols { ciphers: vec!["NULL".to_owned()], ..Protocols::default() };
    assert!(problem(&wrong).starts_with(
        "ssl.cipher.suites: unsupported cipher suite \"NULL\": use any of TLS_AES_256_GCM_SHA384, "
    ));
}

#[test]
fn versions_and_ciphers_are_those_of_the_settings() {
    let mut server = server(identity("ec.pem", Some("ec.key"), ""));
    let mut client = client(trust("ca.pem"));
    let cipher = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";
    for (version, cipher) in [("TLSv1.2", cipher), ("TLSv1.3", "TLS_AES_128_GCM_SHA256")] {
        server.protocols = Protocols { versions: vec![version.to_owned()], ciphers: vec![cipher.to_owned()] };
        let done = shake_hands(loaded(&client), loaded(&server), "localhost").unwrap();
        assert_eq!(format!("{:?}", done.protocol_version().unwrap()), version.replace("TLSv1.", "TLSv1_"));
        assert!(
            format!("{:?}", done.negotiated_cipher_suite().unwrap().suite()).ends_with("_128_GCM_SHA256")
        );
    }
    client.protocols.versions = vec!["TLSv1.2".to_owned()];
    assert!(shake_hands(loaded(&client), loaded(&server), "localhost").is_err());
}

#[test]
fn a_server_must_be_trusted_and_have_the_right_name() {
    let server = loaded(&server(identity("ec.pem", Some("ec.key"), "")));
    let mut client = client(trust("ca.pem"));
    assert!(shake_hands(loaded(&client), server.clone(), "example.com").is_err());
    client.any_name = true;
    assert!(shake_hands(loaded(&client), server.clone(), "example.com").is_ok());
    client.trust = Some(trust("itself.pem"));
    assert!(shake_hands(loaded(&client), server, "localhost").is_err());
}

#[test]
fn a_self_signed_certificate_is_trusted_only_via_the_trust_store() {
    let itself = server(identity("itself.pem", Some("itself.key"), ""));
    let warnings = itself.load(now_ms()).unwrap_or_else(|error| panic!("{error}")).warnings;
    assert!(warnings[0].contains("itself.pem: the certificate of CN=itself is self-signed"), "{warnings:?}");
    let with = |store| shake_hands(loaded(&client(trust(store))), loaded(&itself), "localhost");
    assert!(with("itself.pem").is_ok());
    assert!(with("ca.pem").is_err());

    // A non-CA certificate cannot issue others, even if it is the only trusted one.
    let leaf = |store| {
        shake_hands(
            loaded(&client(trust(store))),
            loaded(&server(identity("ec.pem", Some("ec.key"), ""))),
            "localhost",
        )
    };
    assert!(leaf("ec.pem").is_ok());
    assert!(leaf("rsa.pem").is_err());
}

#[test]
fn clients_are_identified_by_their_certificates() {
    let mut server = server(identity("ec.pem", Some("ec.key"), ""));
    server.trust = Some(trust("ca.pem"));
    let anonymous = client(trust("ca.pem"));
    let with = |certificate, key| ClientTls {
        identity: Some(identity(certificate, Some(key), "")),
        ..anonymous.clone()
    };
    let principal = |server: &ServerTls, client: &ClientTls| {
        let done = shake_hands(loaded(client), loaded(server), "localhost").ok()?;
        let shown = done.peer_certificates().and_then(|chain| chain.first().cloned());
        Some(shown.map(|shown| PrincipalRules::default().principal(&shown).unwrap().to_string()))
    };
    let known = Some(Some("User:CN=rsa,O=Chronik".to_owned()));
    server.client_auth = ClientAuth::Requested;
    assert_eq!(principal(&server, &anonymous), Some(None));
    assert_eq!(principal(&server, &with("rsa.pem", "rsa.key")), known);
    assert_eq!(principal(&server, &with("itself.pem", "itself.key")), None);
    server.client_auth = ClientAuth::Required;
    assert_eq!(principal(&server, &anonymous), None);
    assert_eq!(principal(&server, &with("rsa.pem", "rsa.key")), known);
    // A trust store with only client certificates.
    server.trust = Some(trust("rsa.pem"));
    assert_eq!(principal(&server, &with("rsa.pem", "rsa.key")), known);
    assert_eq!(principal(&server, &with("ec.pem", "ec.key")), None);
}

#[test]
fn development_certificates_work_for_a_year() {
    let folder = tempfile::tempdir().unwrap();
    let files =
        make_dev_certificates(folder.path(), &["10.1.2.3".to_owned(), "kafka.example".to_owned()], now_ms())
            .unwrap();
    let store = TrustStore { source: TlsSource::File(files.authority.clone()), password: None };
    let server = ServerTls {
        trust: Some(store.clone()),
        client_auth: ClientAuth::Required,
        ..server(TlsIdentity::files(&files.node, Some(files.node_key.clone())))
    };
    let client = ClientTls {
        identity: Some(TlsIdentity::files(&files.client, Some(files.client_key.clone()))),
        ..client(store)
    };
    for name in ["10.1.2.3", "kafka.example"] {
        shake_hands(loaded(&client), loaded(&server), name).unwrap();
    }
    assert!(shake_hands(loaded(&client), loaded(&server), "localhost").is_err());

    let at =
        |ms| server.load(now_ms() + ms).map(|loaded| loaded.certificates).map_err(|error| error.to_string());
    let dates = at(364 * DAY_MS).unwrap();
    assert_eq!(dates[0].subject, "CN=node");
    assert!((dates[0].expires_ms - now_ms() - 365 * DAY_MS).abs() < DAY_MS);
    let invalid = |ms| server.load(now_ms() + ms).unwrap().invalid.map(|problem| problem.to_string());
    assert_eq!(invalid(0), None);
    assert!(invalid(366 * DAY_MS).unwrap().contains("node.pem: the certificate of CN=node expired on "));
    assert!(invalid(-DAY_MS).unwrap().contains("node.pem: the certificate of CN=node is not valid until "));
    let late = client.load(now_ms() + 366 * DAY_MS).map(|_| ()).unwrap_err().to_string();
    assert!(late.contains("client.pem: the certificate of CN=client expired on "), "{late}");

    let late = client.trust.as_ref().unwrap().clone();
    let warnings = ClientTls { trust: Some(late), ..ClientTls::default() }.load(now_ms() + 366 * DAY_MS);
    let warnings = warnings.map(|loaded| loaded.warnings).unwrap_or_default();
    assert!(warnings[0].contains("ca.pem: the certificate of CN=Chronik development authority expired on "));

    let again = make_dev_certificates(folder.path(), &[], now_ms()).unwrap_err();
    assert!(again.to_string().ends_with("ca.pem: already exists. Delete it, or choose another directory"));
    #[cfg(unix)]
    for key in ["ca.key", "node.key", "client.key"] {
        use std::os::unix::fs::PermissionsExt;
        assert_eq!(fs::metadata(folder.path().join(key)).unwrap().permissions().mode() & 0o777, 0o600);
    }
}

#[test]
fn changed_files_are_reloaded_if_valid() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    let put = |from: &str, to: &str| fs::copy(stored(from), path(to)).unwrap();
    put("ec.pem", "node.pem");
    put("ec.key", "node.key");
    let live =
        ReloadableTls::new(server(TlsIdentity::files(path("node.pem"), Some(path("node.key")))), now_ms())
            .unwrap();
    let subject = || live.current().certificates[0].subject.clone();
    assert_eq!(live.refresh(now_ms()), Ok(false));

    // Only one file of the pair has been replaced.
    put("rsa.pem", "node.pem");
    assert!(live.refresh(now_ms()).unwrap_err().to_string().contains("the key does not match"));
    assert_eq!(live.refresh(now_ms()), Ok(false));
    assert_eq!(subject(), "CN=ec,O=Chronik");

    put("rsa.key", "node.key");
    assert_eq!(live.refresh(now_ms()), Ok(true));
    assert_eq!(live.refresh(now_ms()), Ok(false));
    assert_eq!(subject(), "CN=rsa,O=Chronik");
    shake_hands(loaded(&client(trust("ca.pem"))), live.current().config.clone(), "localhost").unwrap();

    fs::remove_file(path("node.key")).unwrap();
    assert!(live.refresh(now_ms()).is_err());
    put("rsa.key", "node.key");
    assert_eq!(live.refresh(now_ms()), Ok(false));
}

/// Clients that do not verify the node's certificate can still connect.
#[test]
fn the_trust_store_reloads_even_if_the_node_certificate_has_expired() {
    let folder = tempfile::tempdir().unwrap();
    let files = make_dev_certificates(folder.path(), &[], now_ms()).unwrap();
    let store = |path: &Path| TrustStore { source: TlsSource::File(path.to_owned()), password: None };
    let trusted = folder.path().join("trusted.pem");
    fs::copy(&files.authority, &trusted).unwrap();
    let server = ServerTls {
        trust: Some(store(&trusted)),
        client_auth: ClientAuth::Required,
        ..server(TlsIdentity::files(&files.node, Some(files.node_key.clone())))
    };
    let client = ClientTls {
        identity: Some(TlsIdentity::files(&files.client, Some(files.client_key.clone()))),
        ..client(store(&files.authority))
    };
    let live = ReloadableTls::new(server, now_ms()).unwrap();
    let is_served = || shake_hands(loaded(&client), live.current().config.clone(), "localhost").is_ok();
    assert!(is_served());
    let late = now_ms() + 366 * DAY_MS;
    fs::copy(stored("ca.pem"), &trusted).unwrap();
    assert_eq!(live.refresh(late), Ok(true));
    assert!(!is_served());

    // Another expired certificate does not replace the first.
    fs::copy(&files.client, &files.node).unwrap();
    fs::copy(&files.client_key, &files.node_key).unwrap();
    assert!(live.refresh(late).unwrap_err().to_string().contains("expired on"));
    assert_eq!(live.current().certificates[0].subject, "CN=node");
}

#[test]
fn no_secret_is_shown() {
    const MARK: &str = "marked-secret";
    let pem = fs::read_to_string(stored("ec.key")).unwrap();
    let line = pem.lines().nth(1).unwrap();
    let key = TlsSource::Text { setting: "ssl.keystore.key".to_owned(), pem: pem.as_str().into() };
    let mut settings = server(identity("ec.pem", None, MARK));
    settings.identity.key_password = Some(MARK.into());
    settings.identity.key = Some(key);
    let mut shown = format!("{settings:?} {:?}", loaded(&settings));
    let live = ReloadableTls::new(settings, now_ms()).unwrap();
    shown += &format!("{live:?}");
    for name in ["java.jks", "openssl.p12", "ec-encrypted.key", "rsa-old-encryption.key"] {
        let error = server(identity(name, None, MARK)).load(now_ms()).err().unwrap();
        shown += &format!("{error} {error:?}");
    }
    // The offset of the private scalar in a PKCS#8 EC key.
    let number = pem::parse(&pem).unwrap().contents()[36..44].to_vec();
    let digits = format!("{number:?}");
    for secret in [MARK, line, digits.trim_matches(['[', ']'])] {
        assert!(!shown.contains(secret), "{shown}");
    }
}

#[test]
fn corrupt_files_never_cause_a_panic() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("damaged");
    for (name, places) in
        [("ec.pem", 200), ("ec.key", 100), ("ec-encrypted.key", 20), ("java.jks", 100), ("openssl.p12", 20)]
    {
        let whole = fs::read(stored(name)).unwrap();
        for place in 0..places {
            let mut bytes = whole.clone();
            let at = place * whole.len() / places;
            bytes[at] ^= 1 << (place % 8);
            if place % 4 == 0 {
                bytes.truncate(at);
            }
            fs::write(&path, bytes).unwrap();
            let password = Some("changeit".into());
            let settings =
                server(TlsIdentity { store_password: password, ..TlsIdentity::files(&path, None) });
            if let Err(error) = settings.load(now_ms()) {
                assert!(!error.to_string().contains('\n'), "{error}");
            }
        }
    }
}
