//! Less common certificates, keys and stores, made by `stores/variants/make.sh` with openssl and keytool.

use std::fs;

use chronik_auth::{
    ClientAuth, ClientTls, LinkTlsSettings, PrincipalRules, Protocols, ServerTls, TlsIdentity, TlsSettings,
    TlsSource, TrustStore,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::tls::{client, identity, loaded, now_ms, problem, server, shake_hands, stored, trust};

const ROOTS: &str = "variants/roots.pem";
const VERSIONS: [&str; 2] = ["TLSv1.2", "TLSv1.3"];

fn variant(certificate: &str, key: &str) -> TlsIdentity {
    identity(&format!("variants/{certificate}"), Some(key), "")
}

fn only(version: &str) -> Protocols {
    Protocols { versions: vec![version.to_owned()], ciphers: Vec::new() }
}

/// Returns the principal of a client with this identity, or why the server rejects it.
fn authenticate(own: TlsIdentity, roots: &str, version: &str) -> Result<String, String> {
    let server = ServerTls {
        trust: Some(trust(roots)),
        client_auth: ClientAuth::Required,
        protocols: only(version),
        ..server(identity("ec.pem", Some("ec.key"), ""))
    };
    let client = ClientTls { identity: Some(own), ..client(trust("ca.pem")) };
    let done =
        shake_hands(loaded(&client), loaded(&server), "localhost").map_err(|error| error.to_string())?;
    Ok(PrincipalRules::default().principal(&done.peer_certificates().unwrap()[0]).unwrap().to_string())
}

/// Checks whether a client accepts a server with this identity.
fn serve(own: TlsIdentity, client: &ClientTls, version: &str) -> Result<(), String> {
    let server = ServerTls { protocols: only(version), ..server(own) };
    shake_hands(loaded(client), loaded(&server), "localhost").map(|_| ()).map_err(|error| error.to_string())
}

#[test]
fn clients_authenticate_with_v1_certificates() {
    for version in VERSIONS {
        for (name, key) in [
            ("v1", "ec.key"),
            ("v1-rsa", "rsa.key"),
            ("v1-by-intermediate", "ec.key"),
            ("p521-v1", "variants/p521.key"),
        ] {
            let principal = authenticate(variant(&format!("{name}.pem"), key), ROOTS, version);
            assert_eq!(principal, Ok(format!("User:CN={name}")), "{version}");
        }
    }
}

#[test]
fn v1_certificates_get_full_path_validation() {
    let settings = LinkTlsSettings {
        identity: variant("v1.pem", "ec.key"),
        trust: trust(ROOTS),
        rules: PrincipalRules::default(),
    };
    let link = loaded(&settings);
    let chain = |name: &str| -> Vec<CertificateDer<'static>> {
        CertificateDer::pem_file_iter(stored(name)).unwrap().map(Result::unwrap).collect()
    };
    let good = chain("variants/v1.pem");
    assert_eq!(link.principal(&good, now_ms()).unwrap().to_string(), "User:CN=v1");
    assert!(link.principal(&good, 1_000_000).unwrap_err().contains("not valid yet"));
    for (name, expected) in [
        ("version1.pem", "UnknownIssuer"),
        ("variants/v1-expired.pem", "InvalidCertValidity"),
        ("variants/v1-by-namesake.pem", "BadSignature"),
        ("variants/v1-by-servers-only.pem", "RequiredEkuNotFound"),
        // A client with a v1 certificate can't issue certificates.
        ("variants/v1-by-v1-issuer.pem", "UnsupportedCertVersion"),
    ] {
        let problem = link.principal(&chain(name), now_ms()).unwrap_err();
        assert!(problem.contains(expected), "{name}: {problem}");
    }
    // The signature covers every byte.
    for at in 0..good[0].len() {
        let mut changed = good[0].to_vec();
        changed[at] ^= 1;
        assert!(link.principal(&[changed.into()], now_ms()).is_err(), "{at}");
    }
}

#[test]
fn a_v1_server_certificate_is_accepted_only_without_hostname_verification() {
    let own = variant("v1.pem", "ec.key");
    let warnings = server(own.clone()).load(now_ms()).unwrap().warnings;
    assert!(warnings[0].contains("v1.pem: the certificate is X.509 v1, so it has no subjectAltName"));
    let mut client = client(trust(ROOTS));
    assert!(serve(own.clone(), &client, "TLSv1.3").unwrap_err().contains("-extfile san.ext"));
    assert_eq!(serve(variant("converted-v1.pem", "ec.key"), &client, "TLSv1.3"), Ok(()));
    client.any_name = true;
    assert_eq!(serve(own, &client, "TLSv1.3"), Ok(()));
    let forged = serve(variant("v1-by-namesake.pem", "ec.key"), &client, "TLSv1.3");
    assert!(forged.unwrap_err().contains("BadSignature"));
}

#[test]
fn p521_and_sha512_work_for_servers_clients_and_cas() {
    for (certificate, key) in [
        ("p521.pem", "variants/p521.key"),
        ("p521.pem", "variants/p521-sec1.key"),
        ("sha384-by-p521.pem", "ec.key"),
        ("sha512-by-p384.pem", "ec.key"),
        ("sha512-by-p256.pem", "ec.key"),
    ] {
        for version in VERSIONS {
            assert_eq!(
                serve(variant(certificate, key), &client(trust(ROOTS)), version),
                Ok(()),
                "{certificate}"
            );
            authenticate(variant(certificate, key), ROOTS, version).unwrap();
        }
    }
    // keytool omits the public key.
    let java = identity("variants/p521.jks", None, "changeit");
    assert_eq!(authenticate(java, "variants/p521.jks", "TLSv1.3").unwrap(), "User:CN=java");
    assert!(problem(&server(variant("v1.pem", "variants/p521.key"))).contains("the key does not match"));

    let link = LinkTlsSettings {
        identity: variant("v1.pem", "ec.key"),
        trust: trust(ROOTS),
        rules: PrincipalRules::default(),
    };
    let mut forged = CertificateDer::from_pem_file(stored("variants/p521.pem")).unwrap().to_vec();
    *forged.last_mut().unwrap() ^= 1;
    assert!(loaded(&link).principal(&[forged.into()], now_ms()).unwrap_err().contains("BadSignature"));
}

#[test]
fn a_java_trust_store_needs_no_password() {
    let own = || identity("ec.pem", Some("ec.key"), "");
    // The last store's key has a different password, which a trust store does not need.
    for name in ["java-trust.jks", "variants/trust.jceks", "own-key-password.jks"] {
        for password in [None, Some("changeit".into())] {
            assert_eq!(
                serve(own(), &client(TrustStore { password, ..trust(name) }), "TLSv1.3"),
                Ok(()),
                "{name}"
            );
        }
        let wrong = TrustStore { password: Some("wrong".into()), ..trust(name) };
        assert!(problem(&client(wrong)).contains("the password is incorrect"), "{name}");
    }
    let encrypted = TrustStore { password: None, ..trust("java-trust.p12") };
    assert!(problem(&client(encrypted)).contains("requires a password"));
}

/// Without a password there is no checksum to reject them first.
#[test]
fn lengths_in_a_jks_store_are_bounded_by_its_size() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let whole = fs::read(stored("java.jks")).unwrap();
    let load = |bytes: &[u8]| {
        fs::write(file.path(), bytes).unwrap();
        let store = TrustStore { source: TlsSource::File(file.path().to_owned()), password: None };
        let key_store = server(TlsIdentity::files(file.path(), None));
        assert!(key_store.load(now_ms()).is_err());
        client(store).load(now_ms()).map(|_| ()).map_err(|error| error.problem)
    };
    for at in 4..whole.len() - 4 {
        assert_eq!(load(&whole[..at]).unwrap_err(), "is a truncated or corrupt JKS store. Copy it again");
        let mut huge = whole.clone();
        huge[at..at + 4].fill(0xff);
        let _ = load(&huge);
    }
}

#[test]
fn keys_with_older_encryption_are_read() {
    for name in ["sha1-3des", "sha1-rc2-40", "pbes2-3des", "pbes2-sha1", "converted-md5-des"] {
        let with = |password| identity("ec.pem", Some(&format!("variants/{name}.key")), password);
        assert_eq!(serve(with("changeit"), &client(trust("ca.pem")), "TLSv1.3"), Ok(()), "{name}");
        assert!(problem(&server(with("wrong"))).ends_with("the password is incorrect (ssl.key.password)"));
    }
    for (name, roots) in
        [("no-mac.p12", ROOTS), ("converted-rc4.pem", ROOTS), ("converted-jceks.p12", "ca.pem")]
    {
        let own = identity(&format!("variants/{name}"), None, "changeit");
        assert_eq!(serve(own, &client(trust(roots)), "TLSv1.3"), Ok(()), "{name}");
    }
}

#[test]
fn an_unsupported_file_is_rejected_with_its_cause_and_a_command() {
    let encryption = "openssl pkcs8 -topk8 -v2 aes256 -provider default -provider legacy";
    let new_key = "openssl req -newkey rsa:2048";
    for (name, cause, command) in [
        ("md5-des.key", "encryption is not supported (scheme 1.2.840.113549.1.5.3)", encryption),
        ("sha1-rc4.key", "encryption is not supported (scheme 1.2.840.113549.1.12.1.1)", encryption),
        ("camellia.key", "encryption is not supported (PBES2", encryption),
        ("key.der", "is a private key in DER format", "openssl pkey -inform DER"),
        ("ca.p7b", "is a PKCS#7 bundle", "openssl pkcs7 -print_certs"),
        ("rc4.p12", "Unsupported encryption scheme", "openssl pkcs12 -legacy"),
        ("key.jceks", "supported only as a trust store", "keytool -importkeystore -srckeystore OLD"),
        ("rsa1024.pem", "(RSA with 1024 bits)", new_key),
        ("secp256k1.pem", "(ECDSA with the curve 1.3.132.0.10)", new_key),
        ("explicit.pem", "(ECDSA with explicit curve parameters)", new_key),
        ("ed448.pem", "(Ed448)", new_key),
    ] {
        let problem = problem(&server(identity(&format!("variants/{name}"), None, "changeit")));
        assert!(problem.contains(cause) && problem.contains(command), "{problem}");
    }
    let wrong = problem(&server(identity("variants/no-mac.p12", None, "wrong")));
    assert!(wrong.contains("the password is incorrect"), "{wrong}");

    let weak = authenticate(variant("sha1.pem", "ec.key"), ROOTS, "TLSv1.3").unwrap_err();
    assert!(weak.contains("signed with SHA-1") && weak.contains("openssl x509 -req -sha256"), "{weak}");
    assert_eq!(
        authenticate(variant("converted-sha1.pem", "ec.key"), ROOTS, "TLSv1.3").unwrap(),
        "User:CN=converted-sha1"
    );
}
