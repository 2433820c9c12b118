//! Identity provider tokens, and OAUTHBEARER authentication with them.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chronik_access::{Principal, ScramCredential, ScramMechanism};
use chronik_auth::{
    BearerRules, Bearers, Credentials, Mechanism, SaslClient, SaslClientError, SaslServer, SaslStep, Secret,
};
use proptest::prelude::*;
use ring::rand::SystemRandom;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair, RSA_PKCS1_SHA256, RsaKeyPair,
    RsaPublicKeyComponents,
};
use serde_json::{Value, json};

const NOW_MS: i64 = 1_700_000_000_000;
const NOW: i64 = NOW_MS / 1000;

/// An identity provider with two keys.
struct Provider {
    rsa: RsaKeyPair,
    ec: EcdsaKeyPair,
}

impl Provider {
    fn new() -> Self {
        let key = |text: &str| pem::parse(text).unwrap().into_contents();
        let ec = key(include_str!("../stores/ec.key"));
        Self {
            rsa: RsaKeyPair::from_pkcs8(&key(include_str!("../stores/rsa.key"))).unwrap(),
            ec: EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &ec, &SystemRandom::new())
                .unwrap(),
        }
    }

    fn keys(&self) -> String {
        let rsa: RsaPublicKeyComponents<Vec<u8>> = self.rsa.public().into();
        let (x, y) = self.ec.public_key().as_ref()[1..].split_at(32);
        let text = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
        json!({"keys": [
            {"kty": "RSA", "kid": "r", "use": "sig", "alg": "RS256", "n": text(&rsa.n),
             "e": text(&rsa.e)},
            {"kty": "EC", "kid": "e", "crv": "P-256", "x": text(x), "y": text(y)},
            {"kty": "oct", "kid": "o", "k": text(b"shared")},
            {"kty": "new", "kid": "n"},
        ]})
        .to_string()
    }

    fn token(&self, kid: &str, claims: &Value) -> String {
        let text = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
        let algorithm = if kid == "r" { "RS256" } else { "ES256" };
        let signed = format!("{}.{}", text(&json!({"alg": algorithm, "kid": kid})), text(claims));
        let random = SystemRandom::new();
        let signature = if kid == "r" {
            let mut signature = vec![0; self.rsa.public().modulus_len()];
            self.rsa.sign(&RSA_PKCS1_SHA256, &random, signed.as_bytes(), &mut signature).unwrap();
            signature
        } else {
            self.ec.sign(&random, signed.as_bytes()).unwrap().as_ref().to_vec()
        };
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}

fn claims() -> Value {
    json!({"sub": "alice", "iss": "https://id", "aud": ["kafka", "mail"], "scope": "read write", "iat": NOW, "exp": NOW + 600})
}

fn rules() -> BearerRules {
    BearerRules {
        issuer: Some("https://id".to_owned()),
        audiences: vec!["kafka".to_owned()],
        scopes: vec!["write".to_owned()],
        ..BearerRules::default()
    }
}

fn bearers(provider: &Provider, rules: BearerRules) -> Bearers {
    let bearers = Bearers::new(rules);
    bearers.set_keys(&provider.keys(), NOW_MS).unwrap();
    bearers
}

#[test]
fn names_of_single_sign_on_and_of_other_tokens_stay_apart() {
    let provider = Provider::new();
    let of_sso =
        BearerRules { audiences: vec!["cli".to_owned()], scopes: Vec::new(), is_sso: true, ..rules() };
    let any_audience = BearerRules { any_audience: true, ..BearerRules::default() };
    let both = bearers(&provider, any_audience).with_sso(Some(bearers(&provider, of_sso).into()));
    let token = |subject: &str, audience: &str| {
        let mut claims = claims();
        (claims["sub"], claims["aud"]) = (subject.into(), audience.into());
        provider.token("e", &claims)
    };
    let name = |token: &str| both.check(token, NOW_MS).ok().map(|bearer| bearer.principal.to_string());
    let (of_cli, of_kafka) = (token("alice", "cli"), token("alice", "kafka"));
    assert_eq!(name(&of_cli).as_deref(), Some("User:sso/alice"));
    assert_eq!(name(&of_kafka).as_deref(), Some("User:alice"));
    let forged = format!("{}.{}", of_cli.rsplit_once('.').unwrap().0, of_kafka.rsplit_once('.').unwrap().1);
    assert_eq!((name(&token("sso/alice", "kafka")), name(&forged)), (None, None));
}

#[test]
fn token_claims_must_satisfy_the_rules() {
    let provider = Provider::new();
    let bearers = bearers(&provider, rules());
    for kid in ["r", "e"] {
        let bearer = bearers.check(&provider.token(kid, &claims()), NOW_MS).unwrap();
        assert_eq!((bearer.principal, bearer.expires_ms), (Principal::user("alice"), NOW_MS + 600_000));
    }
    let cases = [
        ("exp", json!(NOW - 31), "the token expired 31 s ago"),
        ("exp", json!(null), "the token's exp is not a valid timestamp"),
        ("exp", json!("never"), "the token's exp is not a valid timestamp"),
        ("iat", json!("x"), "the token's iat is not a valid timestamp"),
        ("nbf", json!("9999999999"), "the token's nbf is not a valid timestamp"),
        ("nbf", json!(NOW + 31), "the token is not valid yet (nbf)"),
        ("iss", json!("https://other"), "the token's issuer is https://other, expected https://id"),
        ("aud", json!("mail"), "the token's audience is [\"mail\"], expected [\"kafka\"]"),
        ("aud", json!([]), "the token's audience is [], expected [\"kafka\"]"),
        ("aud", json!([1]), "the token's aud is not a string or an array of strings"),
        ("scope", json!("read"), "the token's scope is [\"read\"], but write is required"),
        ("sub", json!(" "), "the token has no principal claim (sub)"),
    ];
    for (name, value, expected) in cases {
        let mut claims = claims();
        claims[name] = value;
        let problem = bearers.check(&provider.token("e", &claims), NOW_MS).unwrap_err();
        assert_eq!(problem.to_string(), expected);
    }
    let mut late = claims();
    late["exp"] = json!(NOW - 29);
    assert!(bearers.check(&provider.token("e", &late), NOW_MS).is_ok(), "clocks may differ by 30 s");
    // As in Kafka: with no expected audience, a token that has an audience is rejected.
    let unrestricted = self::bearers(&provider, BearerRules::default());
    assert!(unrestricted.check(&provider.token("e", &claims()), NOW_MS).is_err());
    // Unless explicitly allowed. A configured audience is still enforced.
    for (audiences, is_taken) in [(Vec::new(), true), (vec!["other".to_owned()], false)] {
        let rules = BearerRules { audiences, any_audience: true, ..BearerRules::default() };
        let checked = self::bearers(&provider, rules).check(&provider.token("e", &claims()), NOW_MS);
        assert_eq!(checked.is_ok(), is_taken);
    }
}

#[test]
fn a_token_must_be_signed_by_the_provider() {
    let provider = Provider::new();
    let bearers = bearers(&provider, rules());
    let reason = |token: &str| bearers.check(token, NOW_MS).unwrap_err().to_string();
    let good = provider.token("e", &claims());
    let (_, signature) = good.rsplit_once('.').unwrap();
    let mut other = claims();
    other["sub"] = json!("bob");
    let (signed, _) =
        provider.token("e", &other).rsplit_once('.').map(|(a, b)| (a.to_owned(), b.to_owned())).unwrap();
    assert_eq!(reason(&format!("{signed}.{signature}")), "the token's signature is invalid");

    let text = |value: Value| URL_SAFE_NO_PAD.encode(value.to_string());
    let unsigned = format!("{}.{}.", text(json!({"alg": "none"})), text(claims()));
    assert!(reason(&unsigned).starts_with("the token's algorithm \"none\" is not supported"));
    for (header, expected) in [
        (json!({"alg": "HS256", "kid": "o"}), "the token's algorithm \"HS256\" is not supported"),
        (json!({"alg": "HS256", "kid": "e"}), "the token's algorithm \"HS256\" is not supported"),
        (json!({"alg": "RS256", "kid": "e"}), "the token is signed with an unknown key (kid "),
    ] {
        let problem = reason(&format!("{}.{}.{signature}", text(header), text(claims())));
        assert!(problem.starts_with(expected), "{problem}");
    }
}

#[test]
fn keys_are_fetched_when_they_are_old_or_one_is_missing() {
    let provider = Provider::new();
    let bearers = Bearers::new(rules());
    assert!(bearers.keys_due(NOW_MS));
    assert!(!bearers.keys_due(NOW_MS + 9_999), "fetches from an unavailable provider are rate-limited");
    assert!(bearers.keys_due(NOW_MS + 10_000));
    let problems =
        ["", "{}", r#"{"keys": []}"#].map(|text| bearers.set_keys(text, NOW_MS).unwrap_err().to_string());
    assert!(problems[0].starts_with("is not a JSON Web Key Set (JWKS): "), "{problems:?}");
    assert!(problems[2].starts_with("has 0 keys, but none can verify signatures"), "{problems:?}");

    bearers.set_keys(&provider.keys(), NOW_MS).unwrap();
    assert!(!bearers.keys_due(NOW_MS + 3_599_999));
    assert!(bearers.keys_due(NOW_MS + 3_600_000));
    bearers.set_keys(&provider.keys(), NOW_MS).unwrap();
    bearers.check(&provider.token("new", &claims()), NOW_MS).unwrap_err();
    assert!(!bearers.keys_due(NOW_MS + 1_999) && bearers.keys_due(NOW_MS + 2_000));
}

#[test]
fn a_token_waits_for_the_keys_of_its_own_validator() {
    let provider = Provider::new();
    let of_sso = std::sync::Arc::new(Bearers::new(BearerRules { is_sso: true, ..rules() }));
    let both = bearers(&provider, BearerRules::default()).with_sso(Some(of_sso.clone()));
    let tokens = ["e", "unknown"].map(|kid| provider.token(kid, &claims()));
    assert!(of_sso.keys_due(NOW_MS));
    let [known, unknown] = tokens.each_ref().map(|token| both.request_key(token).unwrap());
    assert!(!known.is_settled());
    of_sso.set_keys(&provider.keys(), NOW_MS).unwrap();
    assert!(known.is_settled() && both.request_key(&tokens[0]).is_none());
    assert!(!unknown.is_settled(), "that fetch began before the token arrived");
    assert!(of_sso.keys_due(NOW_MS + 2_000));
    of_sso.set_keys(&provider.keys(), NOW_MS + 2_000).unwrap();
    assert!(unknown.is_settled() && !of_sso.keys_due(NOW_MS + 60_000));
}

struct Only(Bearers);

impl Credentials for Only {
    fn credential(&self, _: &str, _: ScramMechanism) -> Option<ScramCredential> {
        None
    }

    fn bearers(&self) -> Option<&Bearers> {
        Some(&self.0)
    }
}

#[test]
fn a_client_authenticates_with_its_token() {
    let provider = Provider::new();
    let users = Only(bearers(&provider, rules()));
    let token = Secret::from(provider.token("r", &claims()));
    let (mut client, message) = SaslClient::with_bearer_token(&token).unwrap();
    let server = || SaslServer::new(Mechanism::OauthBearer);
    let SaslStep::Done(done) = server().session_max_ms(3_600_000).step(&message, &users, NOW_MS).unwrap()
    else {
        panic!()
    };
    assert_eq!((done.principal.to_string().as_str(), done.lifetime_ms(NOW_MS)), ("User:alice", 600_000));
    assert_eq!(client.step(&done.reply), Ok(None));

    let with = |authorization: &str| {
        let message =
            format!("n,{authorization},\u{1}auth=bearer {}\u{1}logicalCluster=x\u{1}\u{1}", token.expose());
        server().step(message.as_bytes(), &users, NOW_MS)
    };
    assert!(with("").is_ok() && with("a=alice").is_ok());
    assert_eq!(
        with("a=bob").unwrap_err().to_client,
        "Authentication failed: Client requested an authorization id (bob) that is different from the token's principal name (alice)"
    );
}

#[test]
fn a_rejection_follows_rfc_7628() {
    let provider = Provider::new();
    let users = Only(bearers(&provider, rules()));
    for (claim, expected) in [
        ("exp", r#"{"status":"invalid_token"}"#),
        ("scope", r#"{"status":"insufficient_scope", "scope":"write"}"#),
    ] {
        let mut claims = claims();
        claims[claim] = if claim == "exp" { json!(1) } else { json!("read") };
        let token = provider.token("e", &claims);
        let (mut client, message) = SaslClient::with_bearer_token(&Secret::from(&*token)).unwrap();
        let mut server = SaslServer::new(Mechanism::OauthBearer);
        let SaslStep::Challenge(challenge) = server.step(&message, &users, NOW_MS).unwrap() else { panic!() };
        assert_eq!(str::from_utf8(&challenge).unwrap(), expected);
        let end = client.step(&challenge).unwrap().unwrap();
        assert_eq!(end, [1]);
        let error = server.step(&end, &users, NOW_MS).unwrap_err();
        assert_eq!(error.to_client, expected);
        assert_eq!(client.step(b""), Err(SaslClientError::Refused(expected.to_owned())));
        assert!(
            !format!("{error:?} {error} {server:?} {client:?} {users:?}", users = users.0).contains(&token)
        );
    }
}

proptest! {
    #[test]
    fn garbage_is_not_a_token(token in "([a-zA-Z0-9_-]{0,40}\\.?){0,4}", header in "\\PC{0,40}", claims in "\\PC{0,40}") {
        let bearers = bearers(&Provider::new(), rules());
        prop_assert!(bearers.check(&token, NOW_MS).is_err());
        let token = format!("{}.{}.AAAA", URL_SAFE_NO_PAD.encode(header), URL_SAFE_NO_PAD.encode(claims));
        prop_assert!(bearers.check(&token, NOW_MS).is_err());
        prop_assert!(bearers.set_keys(&token, NOW_MS).is_err());
    }
}
