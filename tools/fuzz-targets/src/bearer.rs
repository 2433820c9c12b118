//! Fuzzes bearer tokens, their claims and their verification keys.

use std::sync::LazyLock;

use chronik_auth::{BearerRules, Bearers};
use serde_json::Value;

use crate::input::Input;
use crate::provider::{NOW_MS, Provider};

/// The maximum length of an error about any token.
const REASON_BYTES_MAX: usize = 4 << 10;

/// Reads `data` as a token, as the claims of a correctly signed token, or as a provider's keys. Only tokens signed by
/// the provider, with claims that satisfy the rules, may be accepted.
pub fn bearer(data: &[u8]) {
    static PROVIDER: LazyLock<Provider> = LazyLock::new(Provider::new);
    let mut input = Input::new(data);
    let (kind, choice) = (input.below(3), input.byte());
    let rest = input.rest();
    let rules = rules(choice);
    let bearers = Bearers::new(rules.clone());
    bearers.set_keys(&PROVIDER.keys(), NOW_MS).expect("the provider's keys are valid");
    match kind {
        0 => {
            let text = String::from_utf8_lossy(rest);
            let error = bearers
                .check(&text, NOW_MS)
                .expect_err("the token is not signed by the provider")
                .to_string();
            assert!(error.len() <= REASON_BYTES_MAX, "{} bytes for the log", error.len());
        }
        1 => {
            if let Ok(bearer) = bearers.check(&PROVIDER.token(rest), NOW_MS) {
                let claims: Value = serde_json::from_slice(rest).expect("the claims are JSON");
                let name = claims["sub"].as_str().expect("the token has a subject").trim();
                assert_eq!((bearer.principal.kind(), bearer.principal.name()), ("User", name));
                assert!(!name.is_empty());
                check(&claims, &rules, bearer.expires_ms);
            }
        }
        _ => {
            let good = PROVIDER.token(br#"{"sub":"a","iat":1,"exp":1e11,"iss":"i","aud":"a","scope":"s"}"#);
            let accepts = || bearers.check(&good, NOW_MS).is_ok();
            assert!(accepts() || rules.audiences.is_empty());
            let before = accepts();
            let changed = bearers.set_keys(&String::from_utf8_lossy(rest), NOW_MS).is_ok();
            assert!(changed || accepts() == before, "invalid keys replaced the old ones");
        }
    }
}

fn rules(choice: u8) -> BearerRules {
    let is_set = |bit: u8| choice & (1 << bit) != 0;
    let text = |bit: u8, text: &str| is_set(bit).then(|| text.to_owned());
    BearerRules {
        issuer: text(0, "i"),
        audiences: text(1, "a").into_iter().collect(),
        scopes: text(2, "s").into_iter().collect(),
        ..BearerRules::default()
    }
}

/// Checks that the claims of an accepted token satisfy all rules.
fn check(claims: &Value, rules: &BearerRules, expires_ms: i64) {
    let time = |name: &str| claims[name].as_f64().map(|seconds| seconds * 1000.0);
    let now = NOW_MS as f64;
    let skew = rules.clock_skew_ms as f64;
    let expires = time("exp").expect("the token has an expiry time");
    assert!(expires > now - skew && (expires - expires_ms as f64).abs() < 1.0, "{expires} {expires_ms}");
    assert!(time("iat").is_some(), "the token has an issue time");
    assert!(claims.get("nbf").is_none() || time("nbf").is_some_and(|begins| begins <= now + skew));
    if let Some(issuer) = &rules.issuer {
        assert_eq!(claims["iss"].as_str(), Some(&**issuer));
    }
    let texts = |name: &str| match &claims[name] {
        Value::Array(values) => values.iter().filter_map(Value::as_str).collect(),
        value => Vec::from_iter(value.as_str()),
    };
    let audiences = texts("aud");
    let has_no_audience = audiences.is_empty() && rules.audiences.is_empty();
    assert!(
        has_no_audience || audiences.iter().any(|one| rules.audiences.iter().any(|wanted| wanted == one))
    );
    let scopes: Vec<&str> = texts("scope").into_iter().flat_map(str::split_whitespace).collect();
    assert!(rules.scopes.iter().all(|wanted| scopes.contains(&&**wanted)));
}
