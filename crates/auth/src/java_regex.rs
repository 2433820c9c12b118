//! Java's patterns and replacements, as Kafka's principal mapping rules use them. An error continues "the rule …".

use regex::Regex;

/// A pattern, and the text that replaces its matches.
#[derive(Clone, Debug)]
pub(crate) struct Replacement {
    pattern: Regex,
    tokens: Vec<ReplacementToken>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum ReplacementToken {
    Text(String),
    Group(usize),
}

/// How a replacement treats `$3` if its pattern has only two groups.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum UnknownGroup {
    Literal,
    Reject,
}

/// The case conversion at the end of a rule.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Case {
    Keep,
    Lower,
    Upper,
}

impl Case {
    pub(crate) fn parse(flag: &str) -> Option<Self> {
        match flag {
            "" => Some(Self::Keep),
            "L" => Some(Self::Lower),
            "U" => Some(Self::Upper),
            _ => None,
        }
    }

    pub(crate) fn apply(self, name: String) -> String {
        match self {
            Self::Keep => name,
            Self::Lower => name.to_lowercase(),
            Self::Upper => name.to_uppercase(),
        }
    }
}

impl Replacement {
    pub(crate) fn new(pattern: &str, replacement: &str, unknown: UnknownGroup) -> Result<Self, String> {
        let pattern = compile(&in_ascii(pattern))?;
        Ok(Self { tokens: pieces(replacement, &pattern, unknown)?, pattern })
    }

    /// Replaces the first `limit` matches.
    pub(crate) fn apply(&self, name: &str, limit: usize) -> String {
        let mut result = String::new();
        let (mut done, mut from) = (0, 0);
        for _ in 0..limit {
            // Unlike the crate's own `replace_all`, Java also accepts an empty match directly after another match.
            let found = (from <= name.len()).then(|| self.pattern.captures_at(name, from)).flatten();
            let Some((all, found)) = found.and_then(|found| Some((found.get(0)?, found))) else { break };
            result.push_str(&name[done..all.start()]);
            for token in &self.tokens {
                result.push_str(match token {
                    ReplacementToken::Text(text) => text,
                    ReplacementToken::Group(group) => found.get(*group).map_or("", |part| part.as_str()),
                });
            }
            done = all.end();
            let next = name[done..].chars().next().map_or(1, char::len_utf8);
            from = if all.is_empty() { done + next } else { done };
        }
        result + &name[done..]
    }
}

/// Compiles a pattern that must match a whole text, as Java's `matches` requires.
pub(crate) fn whole(pattern: &str) -> Result<Regex, String> {
    compile(&format!(r"\A(?:{})\z", in_ascii(pattern)))
}

/// Compiles a pattern in the syntax of the `regex` crate.
pub(crate) fn compile(pattern: &str) -> Result<Regex, String> {
    Regex::new(pattern).map_err(|error| {
        let error = error.to_string();
        let reason = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
        format!("has an invalid pattern: {reason}")
    })
}

/// Java's `\w`, `\d` and `\s` match only ASCII.
fn in_ascii(pattern: &str) -> String {
    let mut result = String::with_capacity(pattern.len());
    let mut rest = pattern.chars();
    while let Some(c) = rest.next() {
        let escaped = if c == '\\' { rest.next() } else { None };
        match escaped {
            Some('w') => result.push_str("[0-9A-Za-z_]"),
            Some('W') => result.push_str("[^0-9A-Za-z_]"),
            Some('d') => result.push_str("[0-9]"),
            Some('D') => result.push_str("[^0-9]"),
            Some('s') => result.push_str(r"[\t-\r ]"),
            Some('S') => result.push_str(r"[^\t-\r ]"),
            Some(other) => result.extend([c, other]),
            None => result.push(c),
        }
    }
    result
}

/// Parses a replacement in Java's syntax: `$1` is a group, and a backslash escapes the next character.
fn pieces(
    replacement: &str,
    pattern: &Regex,
    unknown: UnknownGroup,
) -> Result<Vec<ReplacementToken>, String> {
    let groups = pattern.captures_len() - 1;
    let mut pieces = Vec::new();
    let mut text = String::new();
    let mut rest = replacement.chars().peekable();
    while let Some(c) = rest.next() {
        match c {
            '\\' => text.extend(rest.next()),
            '$' => {
                let digit = |c: Option<&char>| c.and_then(|c| c.to_digit(10)).map(|digit| digit as usize);
                let Some(mut group) = digit(rest.peek()) else {
                    return Err("has a $ that is not followed by a group number. Write \\$ for a literal $"
                        .to_owned());
                };
                if group > groups && groups == 0 {
                    return Err(format!(
                        "refers to group {group}, but the pattern has no groups. Add parentheses"
                    ));
                }
                if group > groups && unknown == UnknownGroup::Reject {
                    return Err(format!("refers to group {group}, but the pattern has only {groups}"));
                }
                if group > groups {
                    text.push('$');
                    continue;
                }
                rest.next();
                while let Some(longer) =
                    digit(rest.peek()).map(|digit| group * 10 + digit).filter(|n| *n <= groups)
                {
                    group = longer;
                    rest.next();
                }
                pieces.push(ReplacementToken::Text(std::mem::take(&mut text)));
                pieces.push(ReplacementToken::Group(group));
            }
            other => text.push(other),
        }
    }
    pieces.push(ReplacementToken::Text(text));
    pieces.retain(|piece| *piece != ReplacementToken::Text(String::new()));
    Ok(pieces)
}
