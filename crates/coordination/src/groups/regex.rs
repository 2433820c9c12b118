//! Matches the regular expressions that consumers subscribe with against the topic names. Matching takes linear time.

use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_context::text::pattern_bytes_max;
use chronik_coordinator::{GroupError, MetadataView, ResolvedRegex};
use regex::bytes::{Regex, RegexBuilder};

use super::GroupsView;

/// The maximum size of a compiled expression, in bytes.
const COMPILED_BYTES_MAX: usize = 256 << 10;

impl GroupsView {
    /// Returns the visible topics whose whole name matches. This scans all topics, so do not call it from an async task.
    pub fn resolve(
        &self,
        regex: Arc<str>,
        is_visible: impl Fn(&str) -> bool,
    ) -> Result<ResolvedRegex, GroupError> {
        let compiled = compile(&regex).map_err(|problem| {
            let shown: String = regex.chars().take(200).collect();
            let message =
                format!("SubscribedTopicRegex `{shown}` is not a valid regular expression: {problem}");
            GroupError::new(ErrorCode::InvalidRegularExpression, message)
        })?;
        let names = self.image.topics().map(|topic| &topic.name);
        let topics =
            names.filter(|name| compiled.is_match(name.as_bytes()) && is_visible(name)).cloned().collect();
        Ok(ResolvedRegex { regex, topics, version: self.topics_version() })
    }
}

fn compile(regex: &str) -> Result<Regex, String> {
    let pattern = without_quotes(regex);
    let max = pattern_bytes_max(&pattern);
    if regex.len() > max {
        return Err(format!(
            "it has {} bytes, and the limit is {max}. The flag i lowers the limit.",
            regex.len()
        ));
    }
    let build = |pattern: &str| {
        let build =
            |unicode| RegexBuilder::new(pattern).unicode(unicode).size_limit(COMPILED_BYTES_MAX).build();
        // As in RE2, `\w` is ASCII, but `\pL` is allowed.
        build(false).or_else(|_| build(true)).map_err(|error| match error {
            regex::Error::CompiledTooBig(limit) => {
                format!("it compiles to more than {limit} bytes. Use smaller repetition counts.")
            }
            error => format!("{}.", error.to_string().rsplit("error: ").next().unwrap_or_default()),
        })
    };
    // Alone first, because `a)|(b` would be valid inside the group.
    build(&pattern)?;
    build(&format!("^(?:{pattern})$"))
}

/// Replaces `\Q...\E`, which RE2 has and Java's `Pattern.quote` produces, with escaped text.
fn without_quotes(regex: &str) -> String {
    let (mut pattern, mut rest) = (String::new(), regex);
    while let Some((plain, escaped)) = rest.split_once('\\') {
        pattern.push_str(plain);
        let mut chars = escaped.chars();
        match chars.next() {
            Some('Q') => {
                let (quoted, after) = chars.as_str().split_once("\\E").unwrap_or((chars.as_str(), ""));
                pattern.push_str(&regex::escape(quoted));
                rest = after;
            }
            other => {
                pattern.extend(['\\'].into_iter().chain(other));
                rest = chars.as_str();
            }
        }
    }
    pattern + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_whole_name_must_match() {
        for (regex, name, matches) in [
            ("orders", "orders", true),
            ("orders", "orders-eu", false),
            ("a|orders-.*", "xa", false),
            ("^orders-\\w{1,200}$", "orders-eu", true),
            ("\\pL+", "orders", true),
            ("\\Qa.b\\E\\d", "a.b1", true),
            ("\\Qa.b", "axb", false),
            ("a\\\\Q", "a\\Q", true),
        ] {
            assert_eq!(compile(regex).unwrap().is_match(name.as_bytes()), matches, "{regex} on {name}");
        }
    }

    #[test]
    fn invalid_and_costly_expressions_are_rejected() {
        for (regex, problem) in [
            ("a)|(b", "unopened group"),
            ("[", "unclosed character class"),
            ("a\\", "incomplete escape"),
            ("(a{1000}){1000}", "compiles to more than 262144 bytes"),
            (&"a".repeat(4_097), "the limit is 4096"),
            (&format!("(?\\Qi\\E){}", "\\p{Any}".repeat(20)), "the limit is 128"),
        ] {
            assert!(compile(regex).unwrap_err().contains(problem), "{:?}", compile(regex));
        }
    }
}
