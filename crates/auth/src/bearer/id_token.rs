//! Distinguishes an ID token for our client from the provider's other tokens.
//!
//! The audience does not suffice. Keycloak, for one, adds a client to the audience of every access token of a user who
//! has a role of that client, and another application's token lacks the groups.

use super::claims::{Claims, texts};
use super::problem::BearerProblem;
use super::rules::BearerRules;
use crate::sanitize::shown;

/// The claims that name the client that requested a token: in OpenID Connect, RFC 9068, Okta and Entra ID.
const PARTY_CLAIMS: [&str; 4] = ["azp", "client_id", "cid", "appid"];

/// The claims that name a token's type: in Keycloak and Cognito.
const TYPE_CLAIMS: [&str; 2] = ["typ", "token_use"];

/// `media_type` is the `typ` of the token's header.
pub(super) fn check(
    media_type: Option<&str>,
    claims: &Claims,
    rules: &BearerRules,
) -> Result<(), BearerProblem> {
    let text = |name: &'static str| {
        Some((name, claims.get(name).filter(|value| !value.is_null())?.as_str().unwrap_or_default()))
    };
    let is_own = |client: &str| rules.audiences.iter().any(|own| own == client);
    let parties: Vec<_> = PARTY_CLAIMS.into_iter().filter_map(text).collect();
    if let Some((claim, client)) = parties.iter().find(|(_, client)| !is_own(client)) {
        return Err(BearerProblem::new(format!(
            "the token was issued to the client {} ({claim}), expected {:?}; an application's token must not have that audience",
            shown(client),
            rules.audiences
        )));
    }

    // Such as `at+jwt` and `logout+jwt` (RFC 8725).
    let is_other = |name: &&str| {
        let name = name.to_ascii_lowercase();
        name.ends_with("+jwt") && !name.trim_start_matches("application/").starts_with("id")
    };
    let mut claimed = TYPE_CLAIMS.into_iter().filter_map(text).map(|(_, name)| name);
    let claimed = claimed.find(|name| !["id", "jwt"].iter().any(|own| name.eq_ignore_ascii_case(own)));
    if let Some(name) = media_type.filter(is_other).or(claimed) {
        return Err(BearerProblem::new(format!(
            "the token has the type {}, and single sign-on needs an ID token",
            shown(name)
        )));
    }

    let audiences = texts(claims.get("aud"), "aud")?;
    match audiences.iter().find(|one| !is_own(one) && !rules.trusted_audiences.contains(one)) {
        Some(other) if parties.is_empty() => Err(BearerProblem::new(format!(
            "the token also has the audience {}, and does not name its client (azp): if that audience is not \
             another application, add it to sso.trusted.audiences",
            shown(other)
        ))),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_id_token_of_our_client_passes() {
        let rules = BearerRules {
            audiences: vec!["cli".to_owned()],
            trusted_audiences: vec!["project".to_owned()],
            ..BearerRules::default()
        };
        for (media_type, claims, expected) in [
            ("JWT", json!({"aud": "cli"}), "valid"),
            ("JWT", json!({"aud": "cli", "azp": "cli", "typ": "ID"}), "valid"),
            ("JWT", json!({"aud": ["cli", "123"], "azp": "cli", "client_id": "cli"}), "valid"),
            ("id_token+jwt", json!({"aud": ["cli", "project"], "token_use": "id"}), "valid"),
            (
                "JWT",
                json!({"aud": ["cli", "account"], "azp": "wiki", "typ": "Bearer"}),
                "client \"wiki\" (azp)",
            ),
            ("JWT", json!({"aud": ["cli", "project"], "azp": "project"}), "client \"project\" (azp)"),
            ("JWT", json!({"aud": "cli", "azp": ["wiki"]}), "(azp)"),
            ("JWT", json!({"aud": "cli", "cid": "wiki"}), "(cid)"),
            ("JWT", json!({"aud": "cli", "azp": "cli", "typ": "Bearer"}), "type \"Bearer\""),
            ("JWT", json!({"aud": "cli", "token_use": "access"}), "type \"access\""),
            ("application/AT+JWT", json!({"aud": "cli"}), "needs an ID token"),
            ("JWT", json!({"aud": ["cli", "wiki"]}), "sso.trusted.audiences"),
        ] {
            let checked = check(Some(media_type), claims.as_object().unwrap(), &rules);
            let outcome = checked.err().map_or("valid".to_owned(), |problem| problem.to_string());
            assert!(outcome.contains(expected), "{claims}: {outcome}");
        }
    }
}
