//! Maps client certificates to principals (`ssl.principal.mapping.rules`).

use std::str::FromStr;

use chronik_access::Principal;
use regex::Regex;
use rustls::pki_types::CertificateDer;

use super::certificate::parse;
use super::names::distinguished_name;
use crate::java_regex::{Case, Replacement, UnknownGroup, compile, whole};

/// Kafka's pattern for a rule.
const RULE: &str = r"(DEFAULT)|RULE:((\\.|[^\\/])*)/((\\.|[^\\/])*)/([LU]?).*?|(.*?)";

/// Maps a certificate's subject to a principal. The first matching rule applies.
#[derive(Clone, Debug)]
pub struct PrincipalRules(Vec<MappingRule>);

/// An invalid rule.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the rule \"{rule}\" {problem}")]
pub struct RuleProblem {
    /// The rule.
    pub rule: String,
    /// The cause and the remedy.
    pub problem: String,
}

#[derive(Clone, Debug)]
enum MappingRule {
    /// Uses the name unchanged.
    Default,
    Replace {
        whole: Regex,
        replacement: Replacement,
        case: Case,
    },
}

impl Default for PrincipalRules {
    fn default() -> Self {
        Self(vec![MappingRule::Default])
    }
}

impl PrincipalRules {
    /// Returns the certificate's principal. Returns `None` if no rule matches, in which case the client is rejected.
    pub fn principal(&self, certificate: &CertificateDer<'_>) -> Option<Principal> {
        let parsed = parse(certificate).ok()?;
        self.name_of(&distinguished_name(parsed.subject())).map(Principal::user)
    }

    /// Applies the rules to a name in RFC 2253 format.
    pub fn name_of(&self, distinguished_name: &str) -> Option<String> {
        self.0.iter().find_map(|rule| rule.apply(distinguished_name))
    }
}

impl FromStr for PrincipalRules {
    type Err = RuleProblem;

    /// `RULE:pattern/replacement/[LU]` and `DEFAULT`, separated by commas.
    fn from_str(text: &str) -> Result<Self, RuleProblem> {
        let splitter = compile(&format!(r"\s*({RULE})\s*(,\s*|$)"));
        let parser = compile(&format!("^(?:{RULE})"));
        let (splitter, parser) = splitter
            .and_then(|splitter| Ok((splitter, parser?)))
            .map_err(|problem| RuleProblem { rule: text.to_owned(), problem })?;
        let mut rules = Vec::new();
        for found in splitter.captures_iter(text.trim()) {
            let rule = found.get(1).map_or("", |rule| rule.as_str());
            let problem = |problem: String| RuleProblem { rule: rule.to_owned(), problem };
            let parts =
                parser.captures(rule).filter(|parts| parts[0].len() == rule.len()).ok_or_else(|| {
                    problem(
                        "must be DEFAULT or RULE:pattern/replacement/, optionally followed by L or U"
                            .to_owned(),
                    )
                })?;
            if parts.get(1).is_some() {
                rules.push(MappingRule::Default);
            } else if let Some(pattern) = parts.get(2) {
                let replacement = parts.get(4).map_or("", |part| part.as_str());
                let case = parts.get(6).and_then(|part| Case::parse(part.as_str())).unwrap_or(Case::Keep);
                rules.push(MappingRule::new(pattern.as_str(), replacement, case).map_err(problem)?);
            }
        }
        Ok(Self(rules))
    }
}

impl MappingRule {
    fn new(pattern: &str, replacement: &str, case: Case) -> Result<Self, String> {
        let replacement = Replacement::new(pattern, replacement, UnknownGroup::Literal)?;
        Ok(Self::Replace { whole: whole(pattern)?, replacement, case })
    }

    /// As in Java, the pattern must match the whole name, and then every match is replaced.
    fn apply(&self, name: &str) -> Option<String> {
        let Self::Replace { whole, replacement, case } = self else { return Some(name.to_owned()) };
        whole.is_match(name).then(|| case.apply(replacement.apply(name, usize::MAX)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cases of Kafka's `SslPrincipalMapperTest`.
    #[test]
    fn rules_mean_what_they_mean_in_kafka() {
        let rules = "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/L, \
                     RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L, \
                     RULE:^cn=(.*?),ou=(.*?),dc=(.*?),dc=(.*?)$/$1@$2/U, \
                     RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/U, DEFAULT";
        let cases = [
            ("CN=Duke,OU=ServiceUsers,O=Org,C=US", "duke"),
            ("CN=Duke,OU=SME,O=mycp,L=Fulton,ST=MD,C=US", "duke@sme"),
            ("cn=duke,ou=sme,dc=mycp,dc=com", "DUKE@SME"),
            ("cN=duke,OU=JavaSoft,O=Sun Microsystems", "DUKE"),
            ("OU=JavaSoft,O=Sun Microsystems,C=US", "OU=JavaSoft,O=Sun Microsystems,C=US"),
        ];
        for (name, expected) in cases {
            assert_eq!(name_by(rules, name).as_deref(), Some(expected));
        }
        let comma = r"RULE:^CN=((\\, *|\w)+)(,.*|$)/$1/,DEFAULT";
        assert_eq!(name_by(comma, r"CN=Tkac\, Adam,OU=ITZ,DC=geodis,DC=cz").unwrap(), r"Tkac\, Adam");
    }

    #[test]
    fn input_that_kafka_rejects_is_rejected() {
        let bad = [
            "default",
            "DEFAUL",
            "DEFAULT/L",
            "DEFAULT/U",
            "RULE:CN=(.*?),OU=ServiceUsers.*/$1",
            "rule:^CN=(.*?),OU=ServiceUsers.*$/$1/",
            "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/L/U",
            "RULE:^CN=(.*?),OU=ServiceUsers.*$/L",
            "RULE:^CN=(.*?),OU=ServiceUsers.*$/U",
            "RULE:^CN=(.*?),OU=ServiceUsers.*$/LU",
            "RULE:CN=(/x/",
            "RULE:CN=.*/$1/",
            "RULE:CN=(.*)/a$/",
        ];
        for rules in bad {
            assert!(rules.parse::<PrincipalRules>().is_err(), "{rules}");
        }
        let good =
            ["RULE:^CN=([^,ADEFLTU,]+)(,.*|$)/$1/", "RULE:^CN=([^,DEFAULT,]+)(,.*|$)/$1/", " , ,DEFAULT, "];
        for rules in good {
            assert!(rules.parse::<PrincipalRules>().is_ok(), "{rules}");
        }
    }

    #[test]
    fn replacements_are_written_as_in_java() {
        let replaced =
            |replacement: &str| name_by(&format!("RULE:^CN=(.)(.*)$/{replacement}/"), "CN=duke").unwrap();
        assert_eq!(replaced("$2-$1"), "uke-d");
        assert_eq!(replaced("$12"), "d2");
        assert_eq!(replaced("$3"), "$3");
        assert_eq!(replaced(r"\$1\/$0"), "$1/CN=duke");
        assert_eq!(name_by(r"RULE:^CN=([\w.]+)(\W).*$/$1$2/", "CN=Zo.ë").unwrap(), "Zo.ë");
        // Java also replaces the empty match at the end.
        assert_eq!(name_by("RULE:.*/x/", "CN=duke").unwrap(), "xx");
        assert_eq!(name_by("RULE:CN=a/x/", "CN=duke"), None);
    }

    fn name_by(rules: &str, name: &str) -> Option<String> {
        rules.parse::<PrincipalRules>().unwrap().name_of(name)
    }

    proptest::proptest! {
        #[test]
        fn arbitrary_rules_and_names_do_not_panic(
            rules in r"((DEFAULT|RULE:[aé.*()\[\]\\|^$?+,]{0,8}/[aé$0-9\\/]{0,5}/[LU]?),? ?){0,3}",
            name in "[aéA, =\\\\]{0,6}",
        ) {
            if let Ok(rules) = rules.parse::<PrincipalRules>() {
                rules.name_of(&name);
            }
        }
    }
}
