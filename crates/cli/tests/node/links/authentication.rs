//! The mechanisms, besides SCRAM, with which a link authenticates at its source.

use std::fs;

use base64::prelude::*;
use chronik_client::timestamp;
use rustls::SignatureScheme;
use rustls::crypto::ring::sign::any_eddsa_type;
use serde_json::json;

use super::security::{admin, file};
use super::{assert_contains, standalone};
use crate::common::stdout;
use crate::fleet::wait_until;
use crate::security::{Secured, make_certificates};

/// Checks that a link fails with the `wrong` properties, and mirrors as `user` with the `right` ones.
fn assert_authenticates(source: &Secured, user: &str, wrong: &[u8], right: &[u8]) {
    admin(source, "topic create orders -p 1");
    admin(source, &format!("produce orders --file {}", file(source, "value", "mirrored")));
    admin(source, &format!("acl allow User:{user} read,describe-configs --topic orders"));
    let (target, path) = (standalone(&[]), source.file("link.properties"));
    let (address, ca) = (&source.node.bootstrap, source.file("certs/ca.pem"));
    let common = format!("bootstrap.servers={address}\nssl.truststore.location={}\n", ca.display());
    let create =
        format!("link create old --topics orders --sync-offsets=false --source-config {}", path.display());
    fs::write(&path, [common.as_bytes(), wrong].concat()).unwrap();
    assert_contains(&target.fails(&create), address);
    fs::write(&path, [common.as_bytes(), right].concat()).unwrap();
    target.ok(&create);
    wait_until("the record is mirrored", || stdout(&target.attempt("consume orders")) == "mirrored\n");
}

#[test]
fn a_link_authenticates_with_a_certificate() {
    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [trusted, other] = folders.each_ref().map(|folder| {
        make_certificates(folder.path());
        let both = ["client.pem", "client.key"].map(|name| fs::read(folder.path().join(name)).unwrap());
        let store = folder.path().join("both.pem");
        fs::write(&store, both.concat()).unwrap();
        format!("security.protocol=SSL\nssl.keystore.location={}\n", store.display())
    });
    let ca = format!("--ssl-truststore-location={}", folders[0].path().join("ca.pem").display());
    let source = Secured::start(&["--ssl-client-auth=requested", &ca]);
    assert_authenticates(&source, "CN=client", other.as_bytes(), trusted.as_bytes());
}

#[test]
fn a_link_authenticates_with_plain_and_a_password_in_latin_1() {
    let source = Secured::start(&["--sasl-enabled-mechanisms=SCRAM-SHA-512,PLAIN"]);
    admin(&source, &format!("user create alice --password-file {}", file(&source, "alice.pw", "größe")));
    let plain = b"security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=alice\nsasl.password=";
    let with = |password: &[u8]| [&plain[..], password].concat();
    assert_authenticates(&source, "alice", &with(b"grosse"), &with(b"gr\xf6\xdfe"));
}

/// Returns the key set of an identity provider whose Ed25519 key comes from `seed`, and its token for alice.
fn keys_and_token(seed: u8) -> (String, String) {
    const PKCS8_HEADER: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
    let key = any_eddsa_type(&[PKCS8_HEADER, &[seed; 32]].concat().into()).unwrap();
    let public = BASE64_URL_SAFE_NO_PAD.encode(key.public_key().unwrap().last_chunk::<32>().unwrap());
    let now = timestamp::now_ms() / 1_000;
    let parts = [
        json!({"alg": "EdDSA", "kid": "k"}),
        json!({"sub": "alice", "iss": "provider", "aud": "kafka", "iat": now, "exp": now + 3_600}),
    ];
    let signed = parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let signature = key.choose_scheme(&[SignatureScheme::ED25519]).unwrap().sign(signed.as_bytes()).unwrap();
    let keys = json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "k", "x": public}]});
    (keys.to_string(), format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature)))
}

#[test]
fn a_link_authenticates_with_a_bearer_token() {
    let ((keys, token), (_, foreign)) = (keys_and_token(1), keys_and_token(2));
    let key_file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&key_file, keys).unwrap();
    let source = Secured::start(&[
        "--sasl-enabled-mechanisms=SCRAM-SHA-512,OAUTHBEARER",
        &format!("--sasl-oauthbearer-jwks-endpoint-url=file://{}", key_file.path().display()),
        "--sasl-oauthbearer-expected-issuer=provider",
        "--sasl-oauthbearer-expected-audience=kafka",
    ]);
    let with = |token: &str| {
        format!("security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token={token}\n")
    };
    assert_authenticates(&source, "alice", with(&foreign).as_bytes(), with(&token).as_bytes());
}
