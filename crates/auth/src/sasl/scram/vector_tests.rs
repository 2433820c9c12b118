//! The test vector of RFC 7677, and its SHA-512 equivalent: each side must send exactly these messages.

use chronik_access::{Principal, ScramCredential, ScramMechanism};

use super::{ScramClient, ScramServer};
use crate::sasl::{Binding, Credentials};
use crate::{Secret, credential_of};

struct One(ScramCredential);

impl Credentials for One {
    fn credential(&self, user: &str, _: ScramMechanism) -> Option<ScramCredential> {
        (user == "user").then(|| self.0.clone())
    }
}

struct Vector {
    mechanism: ScramMechanism,
    nonces: [&'static str; 2],
    salt: &'static str,
    messages: [&'static str; 4],
}

fn check(vector: &Vector) {
    use base64::Engine;
    let Vector { mechanism, nonces: [client_nonce, server_nonce], salt, messages } = vector;
    let salt = base64::engine::general_purpose::STANDARD.decode(salt).unwrap();
    let users = One(credential_of("pencil", *mechanism, 4096, &salt).unwrap());
    let (client, first) = ScramClient::with_nonce(
        *mechanism,
        "user",
        &Secret::from("pencil"),
        false,
        Binding::Unsupported,
        (*client_nonce).to_owned(),
    );
    assert_eq!(str::from_utf8(&first).unwrap(), messages[0]);
    let (server, challenge) =
        ScramServer::with_nonce(*mechanism, messages[0], &users, Binding::Unsupported, server_nonce).unwrap();
    assert_eq!(str::from_utf8(&challenge).unwrap(), messages[1]);
    let (client, proof) = client.step(messages[1]).unwrap().unwrap();
    assert_eq!(str::from_utf8(&proof).unwrap(), messages[2]);
    let done = server.finish(messages[2], 0).unwrap();
    assert_eq!(str::from_utf8(&done.reply).unwrap(), messages[3]);
    assert_eq!(done.principal, Principal::user("user"));
    assert!(client.step(messages[3]).unwrap().is_none());
}

#[test]
fn the_example_of_rfc_7677() {
    check(&Vector {
        mechanism: ScramMechanism::Sha256,
        nonces: ["rOprNGfwEbeRWgbNEkqO", "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"],
        salt: "W22ZaJ0SNY7soEsUEjb6gQ==",
        messages: [
            "n,,n=user,r=rOprNGfwEbeRWgbNEkqO",
            "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096",
            "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
             p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
            "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
        ],
    });
}

/// No RFC has a vector for SHA-512. These bytes were computed from the one above with Python's hashlib.
#[test]
fn the_same_with_sha_512() {
    check(&Vector {
        mechanism: ScramMechanism::Sha512,
        nonces: ["rOprNGfwEbeRWgbNEkqO", "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"],
        salt: "W22ZaJ0SNY7soEsUEjb6gQ==",
        messages: [
            "n,,n=user,r=rOprNGfwEbeRWgbNEkqO",
            "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096",
            "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
             p=gMGXRcevScNtxZ6/8lQYpGtnsNAc3mGcmNomv+xnoOMw+3R2xNJdMNnzMlTN8PPC6wdp6dybEmDYXYTxwnYPJQ==",
            "v=ZQnYEgWQMFmmsM8aQMF0nDDCy/AgCzkwk8CmMZYcMg0vSVlKDanekLtifDSeVGT4+5ZxXnJq199RVG2rR7N7Zw==",
        ],
    });
}
