//! Maps Kerberos names to user names (`sasl.kerberos.principal.to.local.rules`).

use regex::Regex;

use super::KerberosError;
use crate::RuleProblem;
use crate::java_regex::{self, Case, Replacement, UnknownGroup};
use crate::sanitize::shown;

/// Limits a Kerberos name, and with it the work and the result of a rule.
const NAME_BYTES_MAX: usize = 1024;

const SYNTAX: &str =
    "must be DEFAULT or RULE:[COUNT:FORMAT](PATTERN)s/FROM/TO/, optionally followed by g, and by /L or /U";

/// The rules, as in Kafka. The first one that matches applies.
#[derive(Clone, Debug)]
pub struct KerberosRules {
    default_realm: String,
    rules: Vec<NameRule>,
}

#[derive(Clone, Debug)]
enum NameRule {
    /// Uses the first component of a name in the default realm.
    Default,
    Format {
        components: usize,
        /// Texts, each followed by a part of the name: 0 is the realm, and 1 the first component.
        format: Vec<(String, Option<usize>)>,
        filter: Option<Regex>,
        /// With the maximum number of replacements.
        substitution: Option<(Replacement, usize)>,
        case: Case,
    },
}

impl KerberosRules {
    /// Parses the rules. It also rejects references to missing components and groups, on which Kafka fails only when a
    /// client connects.
    pub fn parse(rules: &[String], default_realm: &str) -> Result<Self, RuleProblem> {
        let parse = |rule: &String| {
            NameRule::parse(rule).map_err(|problem| RuleProblem { rule: rule.clone(), problem })
        };
        let rules = rules.iter().map(parse).collect::<Result<_, _>>()?;
        Ok(Self { default_realm: default_realm.to_owned(), rules })
    }

    /// Returns the user name of `NAME[/HOST]@REALM`.
    pub fn name_of(&self, principal: &str) -> Result<String, KerberosError> {
        let rejected =
            |why: &str| KerberosError::new(format!("the Kerberos principal {} {why}", shown(principal)));
        let parts = parts(principal).filter(|_| principal.len() <= NAME_BYTES_MAX).ok_or_else(|| {
            rejected(&format!("is not NAME@REALM or NAME/HOST@REALM in at most {NAME_BYTES_MAX} bytes"))
        })?;
        match self.rules.iter().find_map(|rule| rule.apply(&parts, &self.default_realm)) {
            Some(name) if name.is_empty() || name.contains(['/', '@']) => Err(rejected(&format!(
                "maps to {}, but a user name cannot be empty or contain / or @: correct \
                 sasl.kerberos.principal.to.local.rules",
                shown(&name)
            ))),
            Some(name) => Ok(name),
            None => Err(rejected(&format!(
                "matches no rule in sasl.kerberos.principal.to.local.rules (DEFAULT covers only the realm {}): add \
                 a rule to accept it",
                shown(&self.default_realm)
            ))),
        }
    }
}

/// Returns the realm, followed by one or two components.
fn parts(principal: &str) -> Option<Vec<&str>> {
    let (name, realm) = principal.split_once('@')?;
    let parts: Vec<&str> = std::iter::once(realm).chain(name.splitn(3, '/')).collect();
    (parts.len() <= 3 && !realm.contains(['/', '@'])).then_some(parts)
}

impl NameRule {
    fn parse(rule: &str) -> Result<Self, String> {
        if rule == "DEFAULT" {
            return Ok(Self::Default);
        }
        let (count, rest) =
            rule.strip_prefix("RULE:[").and_then(|rest| rest.split_once(':')).ok_or(SYNTAX)?;
        let components = count.parse().ok().filter(|_| !count.starts_with('+')).ok_or(SYNTAX)?;
        let (format, mut rest) = rest.split_once(']').ok_or(SYNTAX)?;
        let (mut filter, mut substitution) = (None, None);
        if let Some(inside) = rest.strip_prefix('(') {
            let pattern;
            (pattern, rest) = inside.split_once(')').ok_or(SYNTAX)?;
            filter = Some(java_regex::whole(pattern)?);
        }
        if let Some(inside) = rest.strip_prefix("s/") {
            let (from, inside) = inside.split_once('/').ok_or(SYNTAX)?;
            let (to, flags) = inside.split_once('/').ok_or(SYNTAX)?;
            let limit = if flags.starts_with('g') { usize::MAX } else { 1 };
            substitution = Some((Replacement::new(from, to, UnknownGroup::Reject)?, limit));
            rest = flags.strip_prefix('g').unwrap_or(flags);
        }
        let case = Case::parse(rest.strip_prefix('/').unwrap_or(rest)).ok_or(SYNTAX)?;
        Ok(Self::Format { components, format: parse_format(format, components)?, filter, substitution, case })
    }

    fn apply(&self, parts: &[&str], default_realm: &str) -> Option<String> {
        let Self::Format { components, format, filter, substitution, case } = self else {
            return parts
                .get(1)
                .filter(|_| parts.first() == Some(&default_realm))
                .map(|&name| name.to_owned());
        };
        if parts.len().checked_sub(1) != Some(*components) {
            return None;
        }
        let part = |at: &Option<usize>| at.and_then(|at| parts.get(at)).copied().unwrap_or_default();
        let name: String = format.iter().flat_map(|(text, at)| [text.as_str(), part(at)]).collect();
        if filter.as_ref().is_some_and(|filter| !filter.is_match(&name)) {
            return None;
        }
        Some(case.apply(match substitution {
            Some((replacement, limit)) => replacement.apply(&name, *limit),
            None => name,
        }))
    }
}

fn parse_format(mut rest: &str, components: usize) -> Result<Vec<(String, Option<usize>)>, String> {
    let mut format = Vec::new();
    while let Some((text, after)) = rest.split_once('$') {
        rest = after.trim_start_matches(|c: char| c.is_ascii_digit());
        let at = after.strip_suffix(rest).and_then(|digits| digits.parse().ok());
        let at = at.filter(|at| *at <= components);
        let at = at.ok_or_else(|| format!("has a $ in its format that is not one of $0 to ${components}"))?;
        format.push((text.to_owned(), Some(at)));
    }
    format.push((rest.to_owned(), None));
    Ok(format)
}
