//! Reads the user and its groups from the claims of a verified token.

use std::collections::HashSet;

use chronik_access::{GroupNames, Principal};
use serde_json::Value;

use super::claims::{Claims, texts};
use super::problem::BearerProblem;
use super::rules::BearerRules;

/// The start of the name of every user of single sign-on. It keeps the provider's names apart from all others.
pub const SSO_PREFIX: &str = "sso/";

/// The longest name of a user of single sign-on, in bytes: OpenID Connect's limit for `sub`.
const NAME_BYTES_MAX: usize = 255;

const DISPLAY_NAME_CLAIMS: [&str; 4] = ["preferred_username", "email", "upn", "name"];

/// The most groups in a token, and the most bytes in their names. Sessions and forwarded requests hold them.
const GROUPS_MAX: usize = 2_000;
const GROUP_BYTES_MAX: usize = 64 << 10;

impl BearerRules {
    /// Returns the user and the groups that a verified token names.
    ///
    /// # Errors
    /// The token has no usable name, or its groups are incomplete or too many.
    pub fn identify(&self, claims: &Claims) -> Result<(Principal, GroupNames), BearerProblem> {
        let groups = self.groups_claim.as_deref().map(|claim| groups(claims, claim)).transpose()?;
        // A user can often have the claim omitted, by not requesting a scope.
        let groups =
            groups.and_then(|found| found.or((!self.allows_missing_groups).then_some(GroupNames::UNKNOWN)));
        let principal = self.principal(claims)?.with_display_name(self.display_name(claims));
        Ok((principal, groups.unwrap_or_default()))
    }

    /// Returns the first usable readable name, unless it is the principal's name anyway.
    fn display_name<'a>(&self, claims: &'a Claims) -> Option<&'a str> {
        let text = |claim: &str| claims.get(claim).and_then(Value::as_str);
        let is_usable = |name: &&str| {
            !name.trim().is_empty() && name.len() <= NAME_BYTES_MAX && !name.contains(char::is_control)
        };
        let name = DISPLAY_NAME_CLAIMS.into_iter().filter_map(text).find(is_usable);
        name.filter(|name| Some(*name) != text(&self.principal_claim))
    }

    fn principal(&self, claims: &Claims) -> Result<Principal, BearerProblem> {
        let claim = &self.principal_claim;
        let name = claims.get(claim).and_then(Value::as_str).unwrap_or_default();
        if name.trim().is_empty() {
            return Err(BearerProblem::new(format!("the token has no principal claim ({claim})")));
        }
        if !self.is_sso {
            return Ok(Principal::user(name.trim()));
        }
        if name.len() > NAME_BYTES_MAX || name.trim() != name || name.contains(char::is_control) {
            return Err(BearerProblem::new(format!(
                "the token's {claim} has more than {NAME_BYTES_MAX} bytes, a control character, or a space at one end"
            )));
        }
        // Some providers let users enter any address.
        if claim == "email" && claims.get("email_verified").is_some_and(|verified| !is_true(verified)) {
            return Err(BearerProblem::new("the token's email is not verified: verify it at the provider"));
        }
        Ok(Principal::user(format!("{SSO_PREFIX}{name}")))
    }
}

fn is_true(value: &Value) -> bool {
    *value == true || *value == "true"
}

/// Returns whether a claim is a list within one string. Splitting it could grant a part of one name.
fn is_joined(claim: &Value) -> bool {
    claim.as_str().is_some_and(|text| {
        text.starts_with('[')
            || text.contains(|c: char| c == ';' || c == '|' || c.is_control())
            || text.contains(',') && !is_one_distinguished_name(text)
    })
}

/// Returns whether `text` is one LDAP name. Several differ from it by an attribute that returns after another one.
fn is_one_distinguished_name(text: &str) -> bool {
    let text = text.replace("\\,", "").to_ascii_lowercase();
    let attributes = text.split(',').map(|part| Some(part.split_once('=')?.0.trim()));
    let Some(mut attributes) = attributes.collect::<Option<Vec<_>>>() else { return false };
    attributes.dedup();
    attributes.iter().collect::<HashSet<_>>().len() == attributes.len()
}

/// Returns the groups in `claim`, or `None` if it is absent.
fn groups(claims: &Claims, claim: &str) -> Result<Option<GroupNames>, BearerProblem> {
    let is_elsewhere = claims.get("_claim_names").is_some_and(|names| names.get(claim).is_some());
    if is_elsewhere || claim == "groups" && claims.get("hasgroups").is_some_and(is_true) {
        return Err(BearerProblem::new(format!(
            "the provider omitted the token's {claim}, as it does if there are too many: have it send only the \
             groups that are assigned to this application, or use a claim with roles"
        )));
    }
    let nested = || {
        let mut path = claim.split('.');
        let outer = claims.get(path.next()?)?;
        path.try_fold(outer, |value, name| value.get(name))
    };
    let Some(value) = claims.get(claim).or_else(nested).filter(|value| !value.is_null()) else {
        return Ok(None);
    };
    if is_joined(value) {
        return Ok(Some(GroupNames::UNKNOWN));
    }
    let names = texts(Some(value), claim)?;
    let bytes: usize = names.iter().map(String::len).sum();
    if names.len() > GROUPS_MAX || bytes > GROUP_BYTES_MAX {
        return Err(BearerProblem::new(format!(
            "the token's {claim} has {} names of {bytes} bytes, and the limits are {GROUPS_MAX} and \
             {GROUP_BYTES_MAX}: have the provider send only the groups that ACLs name",
            names.len()
        )));
    }
    Ok(Some(names.into_iter().collect()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn identify(principal_claim: &str, groups_claim: Option<&str>, claims: Value) -> Result<String, String> {
        let rules = BearerRules {
            principal_claim: principal_claim.to_owned(),
            groups_claim: groups_claim.map(str::to_owned),
            is_sso: true,
            ..BearerRules::default()
        };
        let (principal, groups) =
            rules.identify(claims.as_object().unwrap()).map_err(|error| error.to_string())?;
        Ok(format!("{principal} {}", groups.iter().collect::<Vec<_>>().join("|")))
    }

    #[test]
    fn groups_are_read_as_providers_write_them() {
        let claims = json!({
            "sub": "admin", "groups": ["/b c", "a", "a"], "one": "x y", "none": null,
            "realm_access": {"roles": ["r"]}, "https://example.com/groups": ["u"],
        });
        for (claim, expected) in [
            (Some("groups"), "/b c|a"),
            (Some("one"), "x y"),
            (Some("realm_access.roles"), "r"),
            (Some("https://example.com/groups"), "u"),
            (Some("none"), ""),
            (Some("absent"), ""),
            (None, ""),
        ] {
            assert_eq!(identify("sub", claim, claims.clone()), Ok(format!("User:sso/admin {expected}")));
        }
    }

    #[test]
    fn groups_are_unknown_without_their_claim() {
        let claims = json!({"sub": "a", "empty": [], "null": null, "joined": "a,b"});
        for (claim, allows_missing_groups, expected) in [
            (Some("absent"), false, GroupNames::UNKNOWN),
            (Some("null"), false, GroupNames::UNKNOWN),
            (Some("empty"), false, GroupNames::default()),
            (Some("absent"), true, GroupNames::default()),
            (Some("joined"), true, GroupNames::UNKNOWN),
            (None, false, GroupNames::default()),
        ] {
            let rules = BearerRules {
                groups_claim: claim.map(str::to_owned),
                allows_missing_groups,
                ..BearerRules::default()
            };
            assert_eq!(rules.identify(claims.as_object().unwrap()).unwrap().1, expected, "{claim:?}");
        }
    }

    #[test]
    fn incomplete_groups_are_rejected() {
        for (claims, expected) in [
            (json!({"sub": "a", "_claim_names": {"groups": "src1"}}), "omitted"),
            (json!({"sub": "a", "hasgroups": true}), "omitted"),
            (json!({"sub": "a", "groups": ["a", 1]}), "not a string or an array of strings"),
            (json!({"sub": "a", "groups": vec!["g"; 2_001]}), "2001 names"),
            (json!({"sub": "a", "groups": "g".repeat(65_537)}), "65537 bytes"),
        ] {
            let problem = identify("sub", Some("groups"), claims.clone()).unwrap_err();
            assert!(problem.contains(expected), "{problem}");
            assert!(identify("sub", Some("roles"), claims).is_ok());
        }
    }

    #[test]
    fn a_name_that_could_pass_for_another_is_rejected() {
        for name in ["", " a", "a\n", "a\u{0}b", &"a".repeat(256)] {
            assert!(identify("sub", None, json!({"sub": name})).is_err(), "{name:?}");
        }
        for (verified, is_valid) in [(json!(true), true), (json!("true"), true), (json!(false), false)] {
            let claims = json!({"email": "a@example.com", "email_verified": verified});
            assert_eq!(identify("email", None, claims).is_ok(), is_valid);
        }
    }

    #[test]
    fn a_list_within_one_string_is_not_taken_for_a_name() {
        let names = ["Domain Users", "CN=a,O=b", "CN=a, CN=Users, DC=b, DC=c", "CN=Sales\\, EU,O=b"];
        let lists = [
            "a,b",
            "a; b",
            "a|b",
            "a\nb",
            "[\"a\"]",
            "role=a,b",
            "CN=a,O=x;CN=b,O=x",
            "CN=a,O=x,CN=b,O=y",
            "CN=a,O=x, ou=b,o=x",
        ];
        for text in names.into_iter().chain(lists) {
            let is_name = names.contains(&text);
            let found = groups(json!({"groups": text}).as_object().unwrap(), "groups").unwrap().unwrap();
            assert_eq!((found.contains(text), found.are_unknown()), (is_name, !is_name), "{text}");
        }
    }
}
