//! Key sets as identity providers serve them, with tokens that OpenSSL signed (`stores/variants/tokens.py`).

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE, URL_SAFE_NO_PAD};
use chronik_auth::{BearerRules, Bearers, KeysProblem};
use serde_json::{Value, json};

const NOW_MS: i64 = 1_700_000_000_000;

fn fixture() -> Value {
    serde_json::from_str(include_str!("../stores/variants/tokens.json")).unwrap()
}

fn token(algorithm: &str) -> String {
    fixture()["tokens"][algorithm].as_str().unwrap().to_owned()
}

fn key(id: &str) -> Value {
    fixture()["keys"].as_array().unwrap().iter().find(|key| key["kid"] == id).unwrap().clone()
}

/// The key with some members replaced.
fn key_with(id: &str, members: Value) -> Value {
    let mut key = key(id);
    key.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
    key
}

fn check(keys: Value, token: &str) -> Result<String, String> {
    let bearers = Bearers::new(BearerRules::default());
    bearers.set_keys(&json!({"keys": keys}).to_string(), NOW_MS).map_err(|problem| problem.to_string())?;
    let bearer = bearers.check(token, NOW_MS).map_err(|problem| problem.to_string())?;
    Ok(bearer.principal.to_string())
}

fn alice() -> Result<String, String> {
    Ok("User:alice".to_owned())
}

#[test]
fn every_algorithm_is_verified() {
    let keys = || fixture()["keys"].clone();
    let payload = json!({"sub": "bob", "iat": 1_700_000_000, "exp": 1_700_000_600});
    let payload = URL_SAFE_NO_PAD.encode(payload.to_string());
    for algorithm in
        ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA"]
    {
        let token = token(algorithm);
        assert_eq!(check(keys(), &token), alice(), "{algorithm}");
        let parts: Vec<&str> = token.split('.').collect();
        let zeros = "A".repeat(parts[2].len());
        for forged in [[parts[0], &payload, parts[2]], [parts[0], parts[1], &zeros], [parts[0], parts[1], ""]]
        {
            assert_eq!(check(keys(), &forged.join(".")).unwrap_err(), "the token's signature is invalid");
        }
    }
}

#[test]
fn numbers_may_be_encoded_in_other_ways() {
    let encodings: [fn(&[u8]) -> String; 5] = [
        |bytes| URL_SAFE.encode(bytes),
        |bytes| STANDARD.encode(bytes),
        |bytes| format!("{}\r\n", STANDARD.encode(bytes)),
        // Java's BigInteger adds a sign byte, and drops leading zeros.
        |bytes| URL_SAFE_NO_PAD.encode([&[0], bytes].concat()),
        |bytes| URL_SAFE_NO_PAD.encode(bytes.strip_prefix(&[0]).unwrap_or(bytes)),
    ];
    for (algorithm, id, members) in
        [("RS256", "rsa", ["n", "e"]), ("ES256", "P-256", ["x", "y"]), ("ES512", "P-521", ["x", "y"])]
    {
        for encode in encodings {
            let mut key = key(id);
            for name in members {
                key[name] = encode(&URL_SAFE_NO_PAD.decode(key[name].as_str().unwrap()).unwrap()).into();
            }
            assert_eq!(check(json!([key]), &token(algorithm)), alice(), "{key}");
        }
    }
}

#[test]
fn optional_members_restrict_a_key_only_explicitly() {
    let certificate = STANDARD.encode(pem::parse(include_str!("../stores/rsa.pem")).unwrap().contents());
    for members in [
        json!({"n": null, "e": null, "x5c": [certificate]}),
        json!({"use": null, "alg": null, "key_ops": null, "x5c": "", "issuer": {"any": 1}}),
        json!({"alg": "RSA", "use": "", "key_ops": []}),
        json!({"alg": "RS256", "use": "sig", "key_ops": ["verify"]}),
    ] {
        assert_eq!(check(json!([key_with("rsa", members.clone())]), &token("RS256")), alice(), "{members}");
    }
    let other_algorithm = check(json!([key_with("rsa", json!({"alg": "PS256"}))]), &token("RS256"));
    assert!(other_algorithm.unwrap_err().contains("an unknown key (kid \"rsa\", RS256)"));
}

#[test]
fn an_unusable_key_is_skipped_and_its_tokens_get_the_cause() {
    for (members, cause) in [
        (json!({"use": "enc"}), "is for encryption"),
        (json!({"alg": "RSA-OAEP-256"}), "is for encryption"),
        (json!({"key_ops": ["encrypt"]}), "is for encryption"),
        (json!({"alg": "ES256"}), "has the algorithm ES256, which is for another type of key"),
        (json!({"n": URL_SAFE.encode([0xff; 128])}), "is RSA with 1024 bits"),
        (json!({"n": "*"}), "has invalid base64 in \"n\""),
        (json!({"e": 65537}), "has no \"e\""),
        (json!({"kty": "EC", "crv": "secp256k1"}), "has the unsupported curve \"secp256k1\""),
        (json!({"kty": "oct", "k": "AAAA"}), "has the unsupported type \"oct\""),
    ] {
        let (unusable, cause) = (key_with("rsa", members), format!("key \"rsa\" {cause}"));
        let mixed = json!([unusable, null, "text", key("P-256")]);
        assert_eq!(check(mixed.clone(), &token("ES256")), alice());
        for keys in [mixed, json!([unusable])] {
            let problem = check(keys, &token("RS256")).unwrap_err();
            assert!(problem.contains(&cause), "{problem}");
        }
        // An encryption key often has the same id as the signing key.
        assert_eq!(check(json!([unusable, key("rsa")]), &token("RS256")), alice());
    }
}

#[test]
fn other_documents_and_critical_headers_are_rejected() {
    let set = |document: Value| Bearers::new(BearerRules::default()).set_keys(&document.to_string(), NOW_MS);
    let discovery = set(json!({"jwks_uri": "https://id.example/keys"})).unwrap_err().to_string();
    assert!(discovery.ends_with("use the URL in its jwks_uri, \"https://id.example/keys\""), "{discovery}");
    assert_eq!(set(json!({"keys": vec![key("rsa"); 1000]})), Ok(()));
    assert_eq!(set(json!({"keys": vec![key("rsa"); 1001]})), Err(KeysProblem::TooMany(1001)));

    let header = URL_SAFE_NO_PAD.encode(json!({"alg": "RS256", "crit": ["b64"], "b64": false}).to_string());
    assert!(check(json!([key("rsa")]), &format!("{header}.e30.AAAA")).unwrap_err().contains("(crit)"));
}
