//! The syntax tree of a query, independent of its source language.

use std::ops::Bound;

use serde::{Deserialize, Serialize};

use super::pattern::{TextPattern, has_unspaced_script};
use super::target::QueryTarget;

/// The approximate size of a query node, excluding its strings.
const PART_BYTES: usize = 100;

/// A query.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Ast {
    /// Matches every record.
    All,
    /// Matches no record.
    Nothing,
    /// The field contains the text, as its whole value or as consecutive words.
    Word(QueryTarget, String),
    /// The field contains these words in order, with at most this many other words in between.
    Phrase(QueryTarget, String, u32),
    /// A word of the field has this prefix.
    Prefix(QueryTarget, String),
    /// A word of the field is within this edit distance, 1 or 2.
    Fuzzy(QueryTarget, String, u8),
    /// The field's value is between the bounds.
    Range(QueryTarget, Bound<String>, Bound<String>),
    /// The record has the field.
    Exists(QueryTarget),
    /// A boolean combination of queries.
    Bool(Clauses),
    /// Multiplies the score.
    Boost(Box<Ast>, f32),
    /// Gives every match this score.
    Constant(Box<Ast>, f32),
    /// The field, or one of its words, matches the pattern. This needs a scan, and earlier versions reject it.
    Pattern(QueryTarget, TextPattern),
}

/// The clauses of a boolean query.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Clauses {
    /// All of these must match.
    pub must: Vec<Ast>,
    /// Without `must`, at least one of these must match. Otherwise they only add to the score, unless
    /// [`Clauses::minimum`] is set.
    pub should: Vec<Ast>,
    /// None of these may match.
    pub must_not: Vec<Ast>,
    /// The minimum number of `should` clauses that must match.
    pub minimum: Option<usize>,
}

impl Ast {
    /// Matches records that match all of these queries.
    pub(crate) fn all_of(must: Vec<Ast>) -> Ast {
        Ast::Bool(Clauses { must, ..Clauses::default() })
    }

    /// Matches records that match any of these queries; none if the list is empty.
    pub(crate) fn any_of(should: Vec<Ast>) -> Ast {
        if should.is_empty() {
            return Ast::Nothing;
        }
        Ast::Bool(Clauses { should, ..Clauses::default() })
    }

    /// Returns the cheapest clause for these texts with a `*` between each two.
    pub(crate) fn wildcard(target: QueryTarget, mut parts: Vec<String>) -> Ast {
        let last = parts.pop().unwrap_or_default();
        // Adjacent wildcards are one.
        parts.dedup_by(|part, _| part.is_empty());
        match (parts.as_slice(), last.is_empty()) {
            ([], _) => Ast::Word(target, last),
            ([start], true) if !start.is_empty() => Ast::Prefix(target, start.clone()),
            ([_], true) if target == QueryTarget::Any => Ast::All,
            ([_], true) => Ast::Exists(target),
            _ => {
                parts.push(last);
                Ast::Pattern(target, TextPattern { parts, is_implied: false })
            }
        }
    }

    /// Makes the words and phrases of scripts without spaces match within longer text too.
    pub(crate) fn with_unspaced_text(self) -> Ast {
        match &self {
            Ast::Word(target, text) | Ast::Phrase(target, text, _)
                if has_unspaced_script(text) && *target != QueryTarget::Key && !target.is_attribute() =>
            {
                let parts = vec![String::new(), text.clone(), String::new()];
                let within = Ast::Pattern(target.clone(), TextPattern { parts, is_implied: true });
                Ast::any_of(vec![self, within])
            }
            _ => self.map(&Ast::with_unspaced_text),
        }
    }

    /// Returns the text of a word, a prefix or an exact phrase, if wildcards around it may find more.
    pub(crate) fn whole_word(&self) -> Option<&str> {
        let (Ast::Word(target, text) | Ast::Prefix(target, text) | Ast::Phrase(target, text, 0)) = self
        else {
            return None;
        };
        let is_typed =
            target.path().is_some() && (!text.contains(char::is_alphabetic) || text.parse::<bool>().is_ok());
        let is_scanned =
            !matches!(self, Ast::Prefix(..)) && has_unspaced_script(text) && *target != QueryTarget::Key;
        (!target.is_attribute() && !is_typed && !is_scanned).then_some(text)
    }

    /// Returns whether the query looks for a [whole word](Self::whole_word).
    pub(crate) fn has_whole_word(&self) -> bool {
        self.find(&|clause, _| clause.whole_word().is_some()).is_some()
    }

    /// Replaces the patterns, so that the index finds a superset of the matches, or else a subset.
    pub(crate) fn without_patterns(self, is_superset: bool) -> Ast {
        match self {
            Ast::Pattern(..) if is_superset => Ast::All,
            Ast::Pattern(..) => Ast::Nothing,
            Ast::Bool(Clauses { must, should, must_not, minimum }) => {
                let all = |list: Vec<Ast>, is_superset| {
                    list.into_iter().map(|ast| ast.without_patterns(is_superset)).collect()
                };
                let (must, should) = (all(must, is_superset), all(should, is_superset));
                Ast::Bool(Clauses { must, should, must_not: all(must_not, !is_superset), minimum })
            }
            other => other.map(&|ast| ast.without_patterns(is_superset)),
        }
    }

    /// Estimates the query's memory use, in bytes. A clause that names no field counts once for each of `fields`.
    pub(crate) fn bytes(&self, fields: usize) -> usize {
        // The index looks up each word separately.
        let size = |text: &str| {
            let ends = text.bytes().filter(|byte| byte.is_ascii() && !byte.is_ascii_alphanumeric());
            text.len() + PART_BYTES * ends.count()
        };
        let end = |bound: &Bound<String>| match bound {
            Bound::Included(text) | Bound::Excluded(text) => size(text),
            Bound::Unbounded => 0,
        };
        let (target, texts) = match self {
            Ast::All | Ast::Nothing => return PART_BYTES,
            Ast::Bool(clauses) => {
                let all = clauses.must.iter().chain(&clauses.should).chain(&clauses.must_not);
                return all.fold(PART_BYTES, |bytes, ast| bytes.saturating_add(ast.bytes(fields)));
            }
            Ast::Boost(ast, _) | Ast::Constant(ast, _) => {
                return ast.bytes(fields).saturating_add(PART_BYTES);
            }
            Ast::Word(target, text)
            | Ast::Phrase(target, text, _)
            | Ast::Prefix(target, text)
            | Ast::Fuzzy(target, text, _) => (target, size(text)),
            Ast::Range(target, from, to) => (target, end(from) + end(to)),
            Ast::Exists(target) => (target, 0),
            Ast::Pattern(target, pattern) => {
                (target, pattern.parts.iter().map(|part| PART_BYTES + part.len()).sum())
            }
        };
        match target {
            QueryTarget::Any | QueryTarget::Value => (PART_BYTES + texts).saturating_mul(fields),
            QueryTarget::Json(name) | QueryTarget::Header(name) => PART_BYTES + name.len() + texts,
            QueryTarget::Key | QueryTarget::Timestamp | QueryTarget::Partition | QueryTarget::Offset => {
                PART_BYTES + texts
            }
        }
    }

    /// Applies default fields, each with its boost, to the clauses that name none.
    pub(crate) fn in_fields(self, fields: &[(QueryTarget, f32)]) -> Ast {
        let any = |make: &dyn Fn(QueryTarget) -> Ast| {
            let one = |(target, weight): &(QueryTarget, f32)| match make(target.clone()) {
                ast if *weight == 1.0 => ast,
                ast => Ast::Boost(Box::new(ast), *weight),
            };
            match fields {
                [only] => one(only),
                _ => Ast::any_of(fields.iter().map(one).collect()),
            }
        };
        match self {
            Ast::Word(QueryTarget::Any, text) => any(&|target| Ast::Word(target, text.clone())),
            Ast::Phrase(QueryTarget::Any, text, slop) => {
                any(&|target| Ast::Phrase(target, text.clone(), slop))
            }
            Ast::Prefix(QueryTarget::Any, text) => any(&|target| Ast::Prefix(target, text.clone())),
            Ast::Fuzzy(QueryTarget::Any, text, letters) => {
                any(&|target| Ast::Fuzzy(target, text.clone(), letters))
            }
            Ast::Pattern(QueryTarget::Any, pattern) => any(&|target| Ast::Pattern(target, pattern.clone())),
            other => other.map(&|ast| ast.in_fields(fields)),
        }
    }

    /// Passes the name of each clause's JSON field to `visit`.
    pub(crate) fn each_field(&self, visit: &mut dyn FnMut(&str)) {
        match self {
            Ast::Bool(Clauses { must, should, must_not, .. }) => {
                must.iter().chain(should).chain(must_not).for_each(|ast| ast.each_field(visit));
            }
            Ast::Boost(ast, _) | Ast::Constant(ast, _) => ast.each_field(visit),
            clause => clause.find(&|_, _| true).and_then(QueryTarget::json_field).into_iter().for_each(visit),
        }
    }

    /// Makes each clause on a JSON field match in any of the fields that `fields_of` returns for its name.
    pub(crate) fn with_fields(mut self, fields_of: &dyn Fn(&str) -> Vec<String>) -> Ast {
        let Some(name) = self.field_mut() else { return self.map(&|ast| ast.with_fields(fields_of)) };
        let in_field = |mut clause: Ast, field: String| {
            clause.field_mut().into_iter().for_each(|name| name.clone_from(&field));
            clause
        };
        match <[String; 1]>::try_from(fields_of(name)) {
            Ok([only]) => in_field(self, only),
            Err(fields) => {
                Ast::any_of(fields.into_iter().map(|field| in_field(self.clone(), field)).collect())
            }
        }
    }

    /// Returns the name of a clause's JSON field.
    fn field_mut(&mut self) -> Option<&mut String> {
        match self {
            Ast::Word(QueryTarget::Json(name), _)
            | Ast::Phrase(QueryTarget::Json(name), ..)
            | Ast::Prefix(QueryTarget::Json(name), _)
            | Ast::Fuzzy(QueryTarget::Json(name), ..)
            | Ast::Range(QueryTarget::Json(name), ..)
            | Ast::Pattern(QueryTarget::Json(name), _)
            | Ast::Exists(QueryTarget::Json(name)) => Some(name),
            _ => None,
        }
    }

    /// Removes the clauses that only affect the score, for searches that are not sorted by score.
    pub(crate) fn without_scores(self) -> Ast {
        match self {
            Ast::Boost(ast, _) | Ast::Constant(ast, _) => ast.without_scores(),
            other => other.map(&Ast::without_scores),
        }
    }

    /// Returns the target of the first clause that `is_wanted` accepts.
    pub(crate) fn find(&self, is_wanted: &dyn Fn(&Ast, &QueryTarget) -> bool) -> Option<&QueryTarget> {
        match self {
            Ast::All | Ast::Nothing => None,
            Ast::Bool(clauses) => clauses
                .must
                .iter()
                .chain(&clauses.should)
                .chain(&clauses.must_not)
                .find_map(|ast| ast.find(is_wanted)),
            Ast::Boost(ast, _) | Ast::Constant(ast, _) => ast.find(is_wanted),
            Ast::Word(target, _)
            | Ast::Phrase(target, ..)
            | Ast::Prefix(target, _)
            | Ast::Fuzzy(target, ..)
            | Ast::Range(target, ..)
            | Ast::Pattern(target, _)
            | Ast::Exists(target) => is_wanted(self, target).then_some(target),
        }
    }

    /// Transforms the subqueries.
    fn map(self, change: &dyn Fn(Ast) -> Ast) -> Ast {
        let all = |list: Vec<Ast>| list.into_iter().map(change).collect();
        match self {
            Ast::Bool(clauses) => Ast::Bool(Clauses {
                must: all(clauses.must),
                should: all(clauses.should),
                must_not: all(clauses.must_not),
                minimum: clauses.minimum,
            }),
            Ast::Boost(ast, factor) => Ast::Boost(Box::new(change(*ast)), factor),
            Ast::Constant(ast, score) => Ast::Constant(Box::new(change(*ast)), score),
            other => other,
        }
    }
}
