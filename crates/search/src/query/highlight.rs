//! The terms of a query, for highlighting hits.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use super::ast::Ast;
use super::pattern::{TextPattern, fold_case};
use super::target::QueryTarget;
use crate::fields::{lower_cases, lowercase, split_words, words};

/// Highlighting options.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct HighlightOptions {
    /// The tags before and after a match.
    pub(crate) tags: (String, String),
    /// The size of a fragment, in bytes.
    pub(crate) fragment_bytes: usize,
    /// The maximum number of fragments per field.
    pub(crate) fragments_max: usize,
}

impl Default for HighlightOptions {
    fn default() -> Self {
        Self { tags: ("<em>".to_owned(), "</em>".to_owned()), fragment_bytes: 160, fragments_max: 3 }
    }
}

/// The terms that a query searches for.
#[derive(Debug, Default)]
pub(crate) struct HighlightTerms {
    words: TermTargets,
    /// Word prefixes.
    prefixes: TermTargets,
    /// In lowercase.
    patterns: Vec<(QueryTarget, TextPattern)>,
}

/// The fields in which each term is searched.
type TermTargets = HashMap<String, HashSet<QueryTarget>>;

impl HighlightTerms {
    /// Collects the terms of a query, except the excluded ones.
    pub(crate) fn of(ast: &Ast) -> Self {
        let mut wanted = Self::default();
        wanted.add(ast);
        wanted
    }

    fn add(&mut self, ast: &Ast) {
        match ast {
            Ast::Word(target, text) | Ast::Phrase(target, text, _) => {
                for (word, _) in words(text) {
                    self.words.entry(word).or_default().insert(target.clone());
                }
            }
            Ast::Prefix(target, text) => {
                for lower in lower_cases(text) {
                    self.prefixes.entry(lower).or_default().insert(target.clone());
                }
            }
            // A fuzzy match probably has the same prefix.
            Ast::Fuzzy(target, text, _) => {
                let begin: String =
                    text.to_lowercase().chars().take(text.chars().count().max(3) - 2).collect();
                self.prefixes.entry(begin).or_default().insert(target.clone());
            }
            Ast::Pattern(target, pattern) => self.patterns.push((target.clone(), pattern.folded())),
            Ast::Bool(clauses) => clauses.must.iter().chain(&clauses.should).for_each(|ast| self.add(ast)),
            Ast::Boost(ast, _) | Ast::Constant(ast, _) => self.add(ast),
            Ast::All | Ast::Nothing | Ast::Range(..) | Ast::Exists(_) => {}
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.words.is_empty() && self.prefixes.is_empty() && self.patterns.is_empty()
    }

    /// Returns fragments of a field's text with the matches marked. The text is not escaped: escape it before rendering
    /// it as HTML.
    pub(crate) fn fragments(&self, field: &QueryTarget, text: &str, marks: &HighlightOptions) -> Vec<String> {
        let whole = if matches!(field, QueryTarget::Json(_)) { &QueryTarget::Value } else { field };
        let names = [field, whole, &QueryTarget::Any];
        let has_field = |places: &TermTargets, word: &str| {
            places.get(word).is_some_and(|targets| names.iter().any(|name| targets.contains(*name)))
        };
        let has_pattern = |word: &str| {
            let mut patterns = self.patterns.iter().take(PATTERNS_MAX);
            patterns.any(|(target, pattern)| names.contains(&target) && pattern.matches(&fold_case(word)))
        };
        let has_prefix = |word: &str| {
            let mut prefixes = (0..=word.len()).filter_map(|end| word.get(..end));
            !self.prefixes.is_empty() && prefixes.any(|prefix| has_field(&self.prefixes, prefix))
        };
        let is_wanted = |word: &str| has_field(&self.words, word) || has_prefix(word) || has_pattern(word);
        let found: Vec<Range<usize>> = split_words(text)
            .filter(|(_, _, word)| is_wanted(&lowercase(word)))
            .map(|(_, start, word)| start..start + word.len())
            .take(MARKS_MAX)
            .collect();
        let mut fragments = Vec::new();
        let mut next = found.as_slice();
        while let Some(first) = next.first()
            && fragments.len() < marks.fragments_max
        {
            let start = floor(text, first.start.saturating_sub(marks.fragment_bytes / 4));
            let end = floor(text, start.saturating_add(marks.fragment_bytes).max(first.end).min(text.len()));
            let within = next.iter().take_while(|range| range.end <= end).count().max(1);
            let (these, rest) = next.split_at_checked(within).unwrap_or((next, &[]));
            fragments.push(mark(text, start, end, these, &marks.tags));
            next = rest;
        }
        fragments
    }
}

/// The maximum number of marked words in one field. The tags can be far longer than the word.
const MARKS_MAX: usize = 1_000;

/// The maximum number of highlighted patterns. Each is tested on every word.
const PATTERNS_MAX: usize = 16;

fn floor(text: &str, mut at: usize) -> usize {
    while !text.is_char_boundary(at) {
        at -= 1;
    }
    at
}

fn mark(text: &str, start: usize, end: usize, found: &[Range<usize>], tags: &(String, String)) -> String {
    let piece = |from: usize, to: usize| text.get(from..to).unwrap_or_default();
    let mut marked = String::new();
    let mut at = start;
    for range in found {
        marked.push_str(piece(at, range.start));
        marked.push_str(&tags.0);
        marked.push_str(piece(range.start, range.end));
        marked.push_str(&tags.1);
        at = range.end;
    }
    marked.push_str(piece(at, end.max(at)));
    marked
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::parse;

    #[test]
    fn matches_are_highlighted() {
        let marks = HighlightOptions::default();
        let wanted = HighlightTerms::of(&parse("reset msg:conn* -other").unwrap());
        let field = QueryTarget::Json("msg".to_owned());
        assert_eq!(
            wanted.fragments(&field, "Connection reset by other", &marks),
            ["<em>Connection</em> <em>reset</em> by other"]
        );
        let other = QueryTarget::Json("b".to_owned());
        assert_eq!(wanted.fragments(&other, "connection, Reset!", &marks), ["connection, <em>Reset</em>!"]);
        assert!(wanted.fragments(&other, "nothing", &marks).is_empty());
        let short = HighlightTerms::of(&parse("é* b:conn").unwrap());
        assert_eq!(short.fragments(&other, "conn Éa connect", &marks), ["<em>conn</em> <em>Éa</em> connect"]);
        let long = format!("{} reset {}", "é".repeat(300), "ü".repeat(300));
        let fragments = wanted.fragments(&other, &long, &marks);
        assert!(fragments[0].contains("<em>reset</em>") && fragments[0].len() < 200);
    }

    #[test]
    fn long_texts_are_marked_for_long_queries_in_time() {
        let numbers = |count: usize| (0..count).map(|at| at.to_string()).collect::<Vec<_>>().join(" ");
        let wanted = HighlightTerms::of(&Ast::Word(QueryTarget::Any, numbers(50_000)));
        let marks = HighlightOptions { fragments_max: 1, ..HighlightOptions::default() };
        let began = std::time::Instant::now();
        for _ in 0..5 {
            assert_eq!(wanted.fragments(&QueryTarget::Value, &numbers(50_000), &marks).len(), 1);
        }
        assert!(began.elapsed().as_secs() < 20, "{:?}", began.elapsed());
    }
}
