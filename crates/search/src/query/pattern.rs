//! Text within words, which the index cannot find: `*Timeout*`, and words of scripts without spaces.

use std::borrow::Cow;

use chronik_config::{FieldType, SearchSchema};
use serde::{Deserialize, Serialize};

use super::target::QueryTarget;
use crate::fields::lowercase;

/// A pattern in which `*` is any text.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TextPattern {
    /// The literal text before, between and after the wildcards.
    pub(crate) parts: Vec<String>,
    /// The query has no wildcards, but text of a script without spaces.
    pub(crate) is_implied: bool,
}

impl TextPattern {
    /// Returns whether the pattern is evaluated on a target. A declared keyword needs explicit wildcards.
    pub(crate) fn applies_to(&self, target: &QueryTarget, schema: &SearchSchema) -> bool {
        !self.is_implied
            || !matches!(target, QueryTarget::Json(name) if schema.of(name) == FieldType::Keyword)
    }

    /// Returns the pattern for texts that went through [`fold_case`].
    pub(crate) fn folded(&self) -> Self {
        Self { parts: self.parts.iter().map(|part| fold_case(part).into_owned()).collect(), ..*self }
    }

    /// Returns whether the pattern has a wildcard at both ends, and so matches a text if it matches any of its words.
    pub(crate) fn is_unanchored(&self) -> bool {
        matches!(self.parts.as_slice(), [first, .., last] if first.is_empty() && last.is_empty())
    }

    /// Matches a whole text, in linear time.
    pub(crate) fn matches(&self, text: &str) -> bool {
        let [first, middle @ .., last] = self.parts.as_slice() else { return false };
        let inner = text.strip_prefix(first.as_str()).and_then(|rest| rest.strip_suffix(last.as_str()));
        inner.is_some_and(|inner| {
            // `contains` is much faster than `split_once`, and most texts do not match.
            let found = middle.iter().try_fold(inner, |rest, part| {
                rest.contains(part.as_str()).then(|| Some(rest.split_once(part.as_str())?.1))?
            });
            found.is_some()
        })
    }
}

/// Lowercases a text. A sigma at the end of a pattern may be in the middle of a word.
pub(crate) fn fold_case(text: &str) -> Cow<'_, str> {
    let lower = lowercase(text);
    if lower.contains('ς') { lower.replace('ς', "σ").into() } else { lower }
}

/// Returns whether a text has a letter of a script that puts no spaces between words.
pub(crate) fn has_unspaced_script(text: &str) -> bool {
    text.contains(|letter| {
        matches!(
            letter,
            '\u{0E00}'..='\u{109F}' // Thai, Lao, Tibetan, Myanmar
                | '\u{1780}'..='\u{17FF}' // Khmer
                | '\u{3040}'..='\u{312F}' // Hiragana, Katakana, Bopomofo
                | '\u{FF66}'..='\u{FF9F}' // Halfwidth Katakana
                | '\u{3400}'..='\u{9FFF}' // Han
                | '\u{F900}'..='\u{FAFF}'
                | '\u{20000}'..='\u{3FFFF}'
        )
    })
}
