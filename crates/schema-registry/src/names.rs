//! Subject names. A subject may be in a context, which has its own ids and versions: `:.CONTEXT:SUBJECT`. The default
//! context `.` is omitted.

use std::borrow::Cow;

/// The maximum length of a new subject's name, in bytes. Even if it is percent-encoded twice, its URLs stay within
/// [`chronik_http::URL_BYTES_MAX`].
pub(crate) const NAME_BYTES_MAX: usize = 2048;
/// The number of characters of a name that errors and pages show: more than the name of any topic's subject.
const SHOWN_MAX: usize = 300;

/// The context of unqualified subjects.
pub(crate) const DEFAULT_CONTEXT: &str = ".";
/// A context without subjects, whose config applies to all contexts that have none.
pub(crate) const GLOBAL_CONTEXT: &str = ".__GLOBAL";
/// The wildcard for all contexts in a prefix.
const EVERY_CONTEXT: &str = ":*:";

/// Splits a name into context and subject. An empty subject denotes the context itself.
pub(crate) fn split(name: &str) -> (&str, &str) {
    match name.strip_prefix(':').filter(|rest| rest.starts_with('.')) {
        Some(rest) => rest.split_once(':').unwrap_or((rest, "")),
        None => (DEFAULT_CONTEXT, name),
    }
}

/// Qualifies a subject with a context.
pub(crate) fn join(context: &str, subject: &str) -> String {
    if context == DEFAULT_CONTEXT { subject.to_owned() } else { format!(":{context}:{subject}") }
}

/// Returns the canonical form of a name, which omits the default context. The global config is under the empty name.
pub(crate) fn normal(name: &str) -> String {
    let (context, subject) = split(name);
    join(context, subject)
}

/// Resolves a subject name relative to the context of `parent`.
pub(crate) fn seen_from(parent: &str, name: &str) -> String {
    match (split(parent), split(name)) {
        ((context, _), (DEFAULT_CONTEXT, subject)) => join(context, subject),
        (_, (context, subject)) => join(context, subject),
    }
}

/// Parses a context from a path, with or without the dot and colons. Returns `None` if it contains a colon.
pub(crate) fn context(written: &str) -> Option<String> {
    let bare = written.strip_prefix(':').unwrap_or(written);
    let bare = bare.strip_suffix(':').unwrap_or(bare);
    let dotted = if bare.starts_with('.') { bare.to_owned() } else { format!(".{bare}") };
    (!dotted.contains(':')).then_some(dotted)
}

/// Resolves a name under `/contexts/CONTEXT`.
pub(crate) fn below(context: Option<&str>, name: &str) -> String {
    match context {
        Some(context) if !name.starts_with(":.") && !name.starts_with(EVERY_CONTEXT) => join(context, name),
        _ => normal(name),
    }
}

/// Returns whether this is a valid subject name or, with `settings`, a valid name for a config.
pub(crate) fn is_valid(name: &str, settings: bool) -> bool {
    let (context, subject) = split(name);
    !name.chars().any(char::is_control)
        && !matches!(subject, "__GLOBAL" | "__EMPTY")
        && (settings || (!subject.is_empty() && context != GLOBAL_CONTEXT))
}

/// Truncates a long name for display, and marks that with an ellipsis.
pub fn truncated_name(name: &str) -> Cow<'_, str> {
    match name.chars().nth(SHOWN_MAX) {
        Some(_) => name.chars().take(SHOWN_MAX).chain(['…']).collect::<String>().into(),
        None => name.into(),
    }
}

/// A prefix that selects subjects.
pub(crate) struct Prefix<'a> {
    /// `None` for every context.
    pub(crate) context: Option<&'a str>,
    /// The subject prefix within the context.
    pub(crate) subject: &'a str,
}

impl<'a> Prefix<'a> {
    /// Parses a prefix such as `orders`, `:.CONTEXT:orders` or `:*:orders`.
    pub(crate) fn of(written: &'a str) -> Self {
        if let Some(subject) = written.strip_prefix(EVERY_CONTEXT) {
            return Self { context: None, subject };
        }
        let (context, subject) = split(written);
        Self { context: Some(context), subject }
    }

    /// Returns whether the prefix selects a qualified subject name.
    pub(crate) fn selects(&self, name: &str) -> bool {
        let (context, subject) = split(name);
        self.context.is_none_or(|own| own == context) && subject.starts_with(self.subject)
    }
}

/// Returns the topic that a subject belongs to: its name without `-key` or `-value`.
pub(crate) fn topic(subject: &str) -> &str {
    let (_, subject) = split(subject);
    subject.strip_suffix("-value").or_else(|| subject.strip_suffix("-key")).unwrap_or(subject)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_split_and_joined() {
        for (name, parts) in [
            ("orders", (".", "orders")),
            (":.lab:orders", (".lab", "orders")),
            (":.lab:", (".lab", "")),
            (":.lab", (".lab", "")),
            (":.:orders", (".", "orders")),
            (":odd", (".", ":odd")),
            (":.lab:a:b", (".lab", "a:b")),
        ] {
            assert_eq!(split(name), parts, "{name}");
        }
        assert_eq!([normal(":.:orders"), normal(":.lab"), normal(":.:")], ["orders", ":.lab:", ""]);
        assert_eq!(seen_from(":.lab:a", "b"), ":.lab:b");
        assert_eq!(seen_from(":.lab:a", ":.other:b"), ":.other:b");
        assert_eq!(seen_from("a", "b"), "b");
        assert_eq!(
            [context("lab"), context(":.lab:"), context("a:b")],
            [Some(".lab".into()), Some(".lab".into()), None]
        );
        assert_eq!(
            [below(Some(".lab"), "a"), below(Some(".lab"), ":.x:a"), below(None, ":.:a")],
            [":.lab:a", ":.x:a", "a"]
        );
    }

    #[test]
    fn subjects_belong_to_topics() {
        assert_eq!(
            [topic("orders-value"), topic(":.lab:orders-key"), topic("com.acme.Order")],
            ["orders", "orders", "com.acme.Order"]
        );
    }

    #[test]
    fn invalid_names_are_rejected() {
        assert!(is_valid("orders", false) && is_valid(":.lab:", true) && is_valid("", true));
        for name in ["a\nb", "__GLOBAL", ":.lab:__EMPTY", ":.__GLOBAL:a", ""] {
            assert!(!is_valid(name, false), "{name:?}");
        }
    }
}
