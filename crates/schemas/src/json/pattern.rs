//! Regular expressions in the comparison of schemas.

use std::sync::OnceLock;

use regex::{Regex, RegexBuilder};

/// The memory limit for one regular expression, which also bounds its run time.
const MAX_SIZE: usize = 256 * 1024;

/// The cost of compiling a pattern, in comparison steps.
const READY_STEPS: usize = 2_000;

/// A regular expression, compiled on first use.
#[derive(Debug)]
pub(super) struct LazyRegex {
    pub(super) text: String,
    ready: OnceLock<Option<Regex>>,
}

impl LazyRegex {
    pub(super) fn new(text: &str) -> Self {
        LazyRegex { text: text.to_owned(), ready: OnceLock::new() }
    }

    /// Returns the cost of matching a string, in comparison steps.
    pub(super) fn steps(&self, text: &str) -> usize {
        let ready = if self.ready.get().is_some() { 1 } else { READY_STEPS };
        ready + text.len() / 8
    }

    /// Returns whether the pattern matches anywhere in `text`, or `None` if it needs non-regular features such as
    /// lookahead.
    pub(super) fn is_in(&self, text: &str) -> Option<bool> {
        let ready =
            self.ready.get_or_init(|| RegexBuilder::new(&self.text).size_limit(MAX_SIZE).build().ok());
        ready.as_ref().map(|expression| expression.is_match(text))
    }
}
