//! Finds the clauses that an index cannot evaluate exactly, because they reach beyond its limits.

use std::ops::Bound;

use super::ast::Ast;
use super::compile::Compiler;
use super::target::QueryTarget;
use crate::content::{DEPTH_MAX, NAME_BYTES_MAX, is_indexable};
use crate::document::PATHS_MAX;
use crate::fields::{KEY_BYTES_MAX, WORD_BYTES_MAX, lowercase, split_words};

const SCAN: &str = "the console's record search scans the log instead";

impl Compiler<'_> {
    /// Returns why a field may be indexed only as words of the value.
    pub(super) fn field_limit(&self, target: &QueryTarget) -> Option<String> {
        let path = target.path().filter(|path| !self.paths.contains_key(path))?;
        let (name, depth) = match target {
            QueryTarget::Json(name) => (name.clone(), name.matches('.').count()),
            QueryTarget::Header(name) => (format!("headers.{name}"), 0),
            _ => return None,
        };
        if !is_indexable(&path) {
            Some(format!(
                "{name} is not indexed by name, because the name is too long (about {NAME_BYTES_MAX} bytes) or has a \
                 backslash or a control character; {SCAN}"
            ))
        } else if depth > DEPTH_MAX {
            Some(format!(
                "{name} is not indexed by name, because it is nested in more than {DEPTH_MAX} objects; {SCAN}"
            ))
        } else if self.paths.len() >= PATHS_MAX {
            Some(format!(
                "{name} is not among the {PATHS_MAX} fields that the index holds by name; list the fields to search in \
                 the topic setting search.schema, followed by *:none"
            ))
        } else {
            None
        }
    }

    /// Returns why the result of a query may be inexact. `has_long_keywords`: the index has truncated keywords.
    pub(crate) fn exceeded_limit(&self, query: &Ast, has_long_keywords: bool) -> Option<String> {
        let (target, texts) = match query {
            Ast::All | Ast::Nothing | Ast::Pattern(..) => return None,
            Ast::Bool(clauses) => {
                let mut all = clauses.must.iter().chain(&clauses.should).chain(&clauses.must_not);
                return all.find_map(|ast| self.exceeded_limit(ast, has_long_keywords));
            }
            Ast::Boost(ast, _) | Ast::Constant(ast, _) => return self.exceeded_limit(ast, has_long_keywords),
            // The index records the existence of fields that it does not hold.
            Ast::Exists(target) => {
                return self
                    .field_limit(target)
                    .filter(|_| target.path().is_some_and(|it| it.len() > NAME_BYTES_MAX));
            }
            Ast::Word(target, text)
            | Ast::Phrase(target, text, _)
            | Ast::Prefix(target, text)
            | Ast::Fuzzy(target, text, _) => (target, [Some(text), None]),
            Ast::Range(target, from, to) => (
                target,
                [from, to].map(|bound| match bound {
                    Bound::Included(text) | Bound::Excluded(text) => Some(text),
                    Bound::Unbounded => None,
                }),
            ),
        };
        // An edit, or the truncation of a key, adds or removes a character of up to four bytes.
        let margin = if let Ast::Fuzzy(_, _, edits) = query { 4 * usize::from(*edits) } else { 0 };
        let is_long = |word: &str| lowercase(word).len() + margin > WORD_BYTES_MAX;
        let length_limit = |text: &String| {
            let has_long_word = match query {
                Ast::Range(..) => false,
                Ast::Word(..) | Ast::Phrase(..) => split_words(text).any(|(_, _, word)| is_long(word)),
                _ => is_long(text),
            };
            let may_be_key = matches!(target, QueryTarget::Key | QueryTarget::Any);
            if *target != QueryTarget::Key && (has_long_word || has_long_keywords && is_long(text)) {
                Some(("a word", WORD_BYTES_MAX))
            } else {
                (may_be_key && text.len() + margin + 4 > KEY_BYTES_MAX).then_some(("a key", KEY_BYTES_MAX))
            }
        };
        self.field_limit(target).or_else(|| {
            let (what, bytes) = texts.into_iter().flatten().find_map(length_limit)?;
            Some(format!(
                "the index compares only the first {bytes} bytes of {what}, so the result may be inexact; {SCAN}"
            ))
        })
    }
}
