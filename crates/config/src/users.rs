//! The setting `sasl.users`, whose syntax is that of JAAS options: `alice="secret" bob="other"`.

use std::collections::BTreeMap;

use crate::value::{FromValue, Password, Value};

/// The maximum number of users. Each password is hashed at startup, which takes milliseconds.
const USERS_MAX: usize = 256;

/// Users that are defined in the settings, with their passwords.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct ConfiguredUsers(pub BTreeMap<String, Password>);

impl ConfiguredUsers {
    /// Parses the setting. The error quotes nothing.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let tokens = tokens(text)?;
        let (mut rest, mut users) = (tokens.as_slice(), BTreeMap::new());
        while !rest.is_empty() {
            rest = match rest {
                [Token::Mark(',' | ';'), rest @ ..] => rest,
                [Token::Text(name), Token::Mark('='), Token::Text(password), rest @ ..] => {
                    if name.is_empty() || password.is_empty() {
                        return Err("a user name or a password is empty".to_owned());
                    }
                    users.insert(name.clone(), Password::new(password));
                    rest
                }
                _ => return Err("expected NAME=\"PASSWORD\" for each user, separated by spaces".to_owned()),
            };
        }
        if users.len() > USERS_MAX {
            return Err(format!("more than {USERS_MAX} users: create the others with `chronik user`"));
        }
        Ok(Self(users))
    }
}

impl FromValue for ConfiguredUsers {
    fn from_value(value: Option<&Value>) -> Option<Self> {
        match value {
            Some(Value::Secret(text)) => Self::parse(text.expose()).ok(),
            None => Some(Self::default()),
            Some(_) => None,
        }
    }
}

/// Formats names and passwords as a value of the setting.
pub(crate) fn format(users: &[(String, String)]) -> String {
    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    let pairs = users.iter().map(|(name, password)| format!("{}={}", quoted(name), quoted(password)));
    pairs.collect::<Vec<_>>().join(" ")
}

/// A token of the JAAS syntax.
#[derive(PartialEq, Eq)]
pub(crate) enum Token {
    /// A word, or the content of a quoted string.
    Text(String),
    Mark(char),
}

/// Splits text into tokens, and skips comments.
pub(crate) fn tokens(text: &str) -> Result<Vec<Token>, &'static str> {
    let is_mark = |c: char| matches!(c, '=' | ';' | ',' | '{' | '}');
    let (mut tokens, mut rest) = (Vec::new(), text.trim_start());
    while let Some(first) = rest.chars().next() {
        let mut chars = rest.chars();
        chars.next();
        rest = if rest.starts_with("//") {
            rest.split_once(['\r', '\n']).map_or("", |(_, rest)| rest)
        } else if let Some(comment) = rest.strip_prefix("/*") {
            comment.split_once("*/").ok_or("a comment is not closed")?.1
        } else if is_mark(first) {
            tokens.push(Token::Mark(first));
            chars.as_str()
        } else if matches!(first, '"' | '\'') {
            let mut content = String::new();
            loop {
                content.push(match chars.next().ok_or("a quote is not closed")? {
                    '\\' => match chars.next().ok_or("a quote is not closed")? {
                        'n' => '\n',
                        'r' => '\r',
                        't' => '\t',
                        escaped => escaped,
                    },
                    closing if closing == first => break,
                    other => other,
                });
            }
            tokens.push(Token::Text(content));
            chars.as_str()
        } else {
            let (word, rest) =
                rest.split_at(rest.find(|c: char| c.is_whitespace() || is_mark(c)).unwrap_or(rest.len()));
            tokens.push(Token::Text(word.to_owned()));
            rest
        }
        .trim_start();
    }
    Ok(tokens)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Settings;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn any_name_and_password_is_kept_exactly(name in "[a-c\"\\\\ =/*ä]{1,6}", password in "[a-c\"'\\\\ ;\n/n]{1,8}") {
            let users = ConfiguredUsers::parse(&format(&[(name.clone(), password.clone())])).unwrap();
            prop_assert_eq!(users.0[&name].expose(), password);
        }
    }

    #[test]
    fn errors_hide_the_passwords() {
        assert_eq!(ConfiguredUsers::parse("a=b, c='d e'").unwrap().0.len(), 2);
        for text in ["alice:hunter2", "alice=\"hunter2", "alice=hunter2 bob=\"\""] {
            let error = Settings::from_pairs(&[("sasl.users", text)]).unwrap_err().to_string();
            assert!(error.starts_with("sasl.users") && !error.contains("hunter2"), "{error}");
        }
    }
}
