//! Compiles a parsed query to an index query.

use std::ops::Bound;
use std::sync::Arc;

use tantivy::query::{
    AllQuery, BooleanQuery, BoostQuery, ConstScoreQuery, EmptyQuery, ExistsQuery, FuzzyTermQuery,
    InvertedIndexRangeQuery, Occur, PhraseQuery, Query, RangeQuery, TermQuery,
};
use tantivy::schema::{Field, IndexRecordOption};
use tantivy::{DateTime, Term};

use super::ast::{Ast, Clauses};
use super::forward::Forward;
use super::target::QueryTarget;
use crate::document::{PATHS_MAX, Paths, kinds};
use crate::fields::{
    EXACT, HEADERS_ROOT, IndexFields, VALUE_ROOT, WORD_BYTES_MAX, key_term, lower_cases, words,
};
use crate::time::{self, Time, Zone};

/// Why a syntactically valid query cannot be executed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CompileError {
    /// A value is invalid for its field.
    #[error("invalid value {value:?} for {field}: expected {expected}")]
    Value {
        /// The field.
        field: &'static str,
        /// The value that was given.
        value: String,
        /// The allowed values.
        expected: &'static str,
    },
    /// The index does not support the query.
    #[error("{0}")]
    Unsupported(String),
}

type Compiled = Result<Box<dyn Query>, CompileError>;

/// Compiles queries for the index of one topic.
pub(crate) struct Compiler<'a> {
    pub(crate) fields: &'a IndexFields,
    pub(crate) paths: &'a Paths,
    /// The value of `now` in queries, in ms since the Unix epoch.
    pub(crate) now_ms: i64,
}

/// An index field that can contain words.
enum IndexedField {
    Key,
    Value,
    /// A field's full path, and its value types.
    Path(String, u8),
}

impl Compiler<'_> {
    pub(crate) fn compile(&self, ast: &Ast) -> Compiled {
        match ast {
            Ast::All => Ok(Box::new(AllQuery)),
            Ast::Nothing => Ok(Box::new(EmptyQuery)),
            Ast::Word(target, text) => self.phrase(target, text, 0),
            Ast::Phrase(target, text, slop) => self.phrase(target, text, *slop),
            Ast::Prefix(target, text) => {
                self.everywhere(target, |field_ref| Ok(self.prefix_at(field_ref, text)))
            }
            Ast::Fuzzy(target, text, distance) => {
                self.everywhere(target, |field_ref| Ok(self.fuzzy_at(field_ref, text, *distance)))
            }
            Ast::Range(target, from, to) => self.range(target, from, to),
            Ast::Exists(target) => self.exists(target),
            Ast::Bool(clauses) => self.clauses(clauses),
            Ast::Boost(ast, factor) => Ok(Box::new(BoostQuery::new(self.compile(ast)?, *factor))),
            Ast::Constant(ast, score) => Ok(Box::new(ConstScoreQuery::new(self.compile(ast)?, *score))),
        }
    }

    fn clauses(&self, clauses: &Clauses) -> Compiled {
        let mut parts = Vec::new();
        for (occur, list) in [
            (Occur::Must, &clauses.must),
            (Occur::Should, &clauses.should),
            (Occur::MustNot, &clauses.must_not),
        ] {
            for ast in list {
                let query = self.compile(ast)?;
                let is_excluded = occur == Occur::MustNot;
                parts.push((occur, if is_excluded { Box::new(Forward(Arc::from(query))) } else { query }));
            }
        }
        if clauses.must.is_empty() && clauses.should.is_empty() {
            parts.push((Occur::Must, Box::new(ConstScoreQuery::new(Box::new(AllQuery), 0.0))));
        }
        match clauses.minimum {
            Some(minimum) if minimum > clauses.should.len() => Ok(Box::new(EmptyQuery)),
            Some(minimum) if minimum > 0 => {
                Ok(Box::new(BooleanQuery::with_minimum_required_clauses(parts, minimum)))
            }
            _ => Ok(Box::new(BooleanQuery::new(parts))),
        }
    }

    fn phrase(&self, target: &QueryTarget, text: &str, slop: u32) -> Compiled {
        match target {
            QueryTarget::Timestamp | QueryTarget::Partition | QueryTarget::Offset => {
                let bound = Bound::Included(text.to_owned());
                self.range(target, &bound, &bound)
            }
            _ => self.everywhere(target, |field_ref| Ok(self.phrase_at(field_ref, text, slop))),
        }
    }

    /// Matches in any of the index fields that a name stands for.
    fn everywhere(
        &self,
        target: &QueryTarget,
        mut make: impl FnMut(&IndexedField) -> Result<Vec<Box<dyn Query>>, CompileError>,
    ) -> Compiled {
        let mut any = Vec::new();
        for field_ref in self.indexed_fields(target)? {
            any.extend(make(&field_ref)?);
        }
        Ok(either(any))
    }

    fn indexed_fields(&self, target: &QueryTarget) -> Result<Vec<IndexedField>, CompileError> {
        let within = |root: &str| {
            let begin = format!("{root}.");
            let paths = self.paths.iter().filter(move |(path, _)| path.starts_with(&begin));
            paths.map(|(path, bits)| IndexedField::Path(path.clone(), *bits))
        };
        Ok(match target {
            QueryTarget::Any => {
                [IndexedField::Key, IndexedField::Value].into_iter().chain(within(VALUE_ROOT)).collect()
            }
            QueryTarget::Value => std::iter::once(IndexedField::Value).chain(within(VALUE_ROOT)).collect(),
            QueryTarget::Key => vec![IndexedField::Key],
            QueryTarget::Json(name) => self.named(VALUE_ROOT, name),
            QueryTarget::Header(name) => self.named(HEADERS_ROOT, name),
            QueryTarget::Timestamp | QueryTarget::Partition | QueryTarget::Offset => {
                return Err(CompileError::Unsupported(
                    "timestamp, partition and offset are numeric: they support values and ranges, not \
                     text queries"
                        .to_owned(),
                ));
            }
        })
    }

    fn named(&self, root: &str, name: &str) -> Vec<IndexedField> {
        let path = format!("{root}.{name}");
        match self.paths.get(&path) {
            Some(bits) => vec![IndexedField::Path(path, *bits)],
            // The field may exceed the path limit, and be indexed only as words of the value.
            None if self.paths.len() >= PATHS_MAX => vec![IndexedField::Value],
            None => Vec::new(),
        }
    }

    fn phrase_at(&self, field_ref: &IndexedField, text: &str, slop: u32) -> Vec<Box<dyn Query>> {
        match field_ref {
            IndexedField::Key => {
                let term = Term::from_field_text(self.fields.key, &key_term(text.as_bytes()));
                vec![Box::new(TermQuery::new(term, IndexRecordOption::Basic))]
            }
            IndexedField::Value => {
                let term = |word: &str| Term::from_field_text(self.fields.value, word);
                self.in_order(text, slop, term).into_iter().collect()
            }
            IndexedField::Path(path, bits) => {
                let mut any: Vec<Box<dyn Query>> = Vec::new();
                for term in self.exact_terms(path, *bits, text) {
                    any.push(Box::new(TermQuery::new(term, IndexRecordOption::Basic)));
                }
                // A date matches the whole day. A bare year is treated as a number.
                if bits & kinds::DATE != 0 && text.contains('-') && time::iso(text, Zone::default()).is_some()
                {
                    let day = Bound::Included(text.to_owned());
                    any.extend(self.range_at(&IndexedField::Path(path.clone(), kinds::DATE), &day, &day));
                }
                if bits & kinds::TEXT != 0 {
                    any.extend(self.in_order(text, slop, |word| self.str_term(self.fields.text, path, word)));
                }
                any
            }
        }
    }

    /// Returns the exact terms that the whole text may stand for.
    fn exact_terms(&self, path: &str, bits: u8, text: &str) -> Vec<Term> {
        let base = || Term::from_field_json_path(self.fields.exact, path, true);
        let mut terms = Vec::new();
        if bits & kinds::WORD != 0 {
            let lower = lower_cases(text);
            terms.extend(lower.iter().map(|text| self.str_term(self.fields.exact, path, text)));
        }
        if bits & kinds::NUMBER != 0 {
            let mut term = base();
            match number(text) {
                Some(Number::I64(value)) => term.append_type_and_fast_value(value),
                Some(Number::U64(value)) => term.append_type_and_fast_value(value),
                Some(Number::F64(value)) => term.append_type_and_fast_value(value),
                None => return terms,
            }
            terms.push(term);
        }
        if bits & kinds::BOOL != 0
            && let Ok(value) = text.parse::<bool>()
        {
            let mut term = base();
            term.append_type_and_fast_value(value);
            terms.push(term);
        }
        terms
    }

    /// Builds a query for the words of a text, in sequence.
    fn in_order(&self, text: &str, slop: u32, term: impl Fn(&str) -> Term) -> Option<Box<dyn Query>> {
        let mut terms: Vec<Term> = words(text).iter().map(|(word, _)| term(word)).collect();
        match terms.len() {
            0 => None,
            1 => terms
                .pop()
                .map(|term| Box::new(TermQuery::new(term, IndexRecordOption::WithFreqs)) as Box<dyn Query>),
            _ => {
                let terms = terms.into_iter().enumerate().collect();
                Some(Box::new(PhraseQuery::new_with_offset_and_slop(terms, slop)))
            }
        }
    }

    fn str_term(&self, field: Field, path: &str, text: &str) -> Term {
        let mut term = Term::from_field_json_path(field, path, true);
        term.append_type_and_str(text);
        term
    }

    fn prefix_at(&self, field_ref: &IndexedField, text: &str) -> Vec<Box<dyn Query>> {
        let lower = lower_cases(text);
        match field_ref {
            IndexedField::Key => vec![starts_with(Term::from_field_text(self.fields.key, text))],
            IndexedField::Value => {
                lower.iter().map(|text| starts_with(Term::from_field_text(self.fields.value, text))).collect()
            }
            IndexedField::Path(path, bits) => {
                let mut any = Vec::new();
                for text in &lower {
                    let fields = self.word_fields(*bits);
                    any.extend(fields.map(|field| starts_with(self.str_term(field, path, text))));
                }
                any
            }
        }
    }

    fn fuzzy_at(&self, field_ref: &IndexedField, text: &str, distance: u8) -> Vec<Box<dyn Query>> {
        let lower = text.to_lowercase();
        if lower.len() > WORD_BYTES_MAX {
            return Vec::new();
        }
        let fuzzy = |term| Box::new(FuzzyTermQuery::new(term, distance, true)) as Box<dyn Query>;
        match field_ref {
            IndexedField::Key => vec![fuzzy(Term::from_field_text(self.fields.key, text))],
            IndexedField::Value => vec![fuzzy(Term::from_field_text(self.fields.value, &lower))],
            IndexedField::Path(path, bits) => {
                self.word_fields(*bits).map(|field| fuzzy(self.str_term(field, path, &lower))).collect()
            }
        }
    }

    fn word_fields(&self, bits: u8) -> impl Iterator<Item = Field> {
        let word = (bits & kinds::WORD != 0).then_some(self.fields.exact);
        let text = (bits & kinds::TEXT != 0).then_some(self.fields.text);
        word.into_iter().chain(text)
    }

    fn range(&self, target: &QueryTarget, from: &Bound<String>, to: &Bound<String>) -> Compiled {
        match target {
            QueryTarget::Timestamp => {
                let time = |text: &String, end: bool| {
                    let time = time::parse(text, self.now_ms);
                    let Time { start_ms, end_ms } = time.ok_or_else(|| CompileError::Value {
                        field: "timestamp",
                        value: text.clone(),
                        expected: time::EXPECTED,
                    })?;
                    let millis = if end { end_ms } else { start_ms };
                    Ok(Term::from_field_date(self.fields.timestamp, DateTime::from_timestamp_millis(millis)))
                };
                // A time that names a whole day or second covers that span.
                let from = match from {
                    Bound::Included(text) => Bound::Included(time(text, false)?),
                    Bound::Excluded(text) => Bound::Excluded(time(text, true)?),
                    Bound::Unbounded => Bound::Unbounded,
                };
                let to = match to {
                    Bound::Included(text) => Bound::Included(time(text, true)?),
                    Bound::Excluded(text) => Bound::Excluded(time(text, false)?),
                    Bound::Unbounded => Bound::Unbounded,
                };
                Ok(between(from, to))
            }
            QueryTarget::Offset => {
                let term = |text: &String| {
                    let number = text.parse::<i64>();
                    let number = number.map_err(|_| wrong_number("offset", text))?;
                    Ok(Term::from_field_i64(self.fields.offset, number))
                };
                Ok(between(bound(from, term)?, bound(to, term)?))
            }
            QueryTarget::Partition => {
                let term = |text: &String| {
                    let number = text.parse::<u64>().map_err(|_| wrong_number("partition", text))?;
                    Ok(Term::from_field_u64(self.fields.partition, number))
                };
                Ok(between(bound(from, term)?, bound(to, term)?))
            }
            // The index has no unbounded range query. Any record with a value matches.
            QueryTarget::Key | QueryTarget::Json(_) | QueryTarget::Header(_)
                if matches!((from, to), (Bound::Unbounded, Bound::Unbounded)) =>
            {
                self.exists(target)
            }
            QueryTarget::Key => {
                let term = |text: &String| Ok(Term::from_field_text(self.fields.key, text));
                Ok(Box::new(InvertedIndexRangeQuery::new(bound(from, term)?, bound(to, term)?)))
            }
            QueryTarget::Json(_) | QueryTarget::Header(_) => {
                self.everywhere(target, |field_ref| Ok(self.range_at(field_ref, from, to)))
            }
            QueryTarget::Any | QueryTarget::Value => Err(CompileError::Unsupported(
                "a range requires a field, such as latency:[10 TO 20]".to_owned(),
            )),
        }
    }

    fn range_at(
        &self,
        field_ref: &IndexedField,
        from: &Bound<String>,
        to: &Bound<String>,
    ) -> Vec<Box<dyn Query>> {
        let IndexedField::Path(path, bits) = field_ref else { return Vec::new() };
        let base = || Term::from_field_json_path(self.fields.exact, path, true);
        let mut any: Vec<Box<dyn Query>> = Vec::new();
        let as_number = |text: &String| {
            let mut term = base();
            match number(text)? {
                Number::I64(value) => term.append_type_and_fast_value(value),
                Number::U64(value) => term.append_type_and_fast_value(value),
                Number::F64(value) => term.append_type_and_fast_value(value),
            }
            Some(term)
        };
        let as_date = |millis: i64| {
            let mut term = base();
            term.append_type_and_fast_value(DateTime::from_timestamp_millis(millis));
            term
        };
        if bits & kinds::NUMBER != 0
            && let (Some(from), Some(to)) = (bound_of(from, as_number), bound_of(to, as_number))
        {
            // Both ends must have the same type.
            let (from, to) = alike(from, to, &|value| {
                let mut term = base();
                term.append_type_and_fast_value(value);
                term
            });
            any.push(between(from, to));
        }
        if bits & kinds::DATE != 0
            && let (Some(from), Some(to)) = (self.begin(from), self.end(to))
        {
            any.push(between(from.map(as_date), to.map(as_date)));
        }
        if bits & kinds::WORD != 0 {
            let word = |text: &String| Some(self.str_term(self.fields.exact, path, &text.to_lowercase()));
            let (all_from, all_to) = span(self.str_term(self.fields.exact, path, ""));
            let or = |given: Option<Bound<Term>>, all: Bound<Term>| match given {
                Some(Bound::Unbounded) | None => all,
                Some(given) => given,
            };
            let (from, to) = (or(bound_of(from, word), all_from), or(bound_of(to, word), all_to));
            any.push(Box::new(InvertedIndexRangeQuery::new(from, to)));
        }
        any
    }

    /// Returns the first millisecond of a range that starts with a date, which may be a whole day. Returns `None` if
    /// the bound is not a date.
    fn begin(&self, from: &Bound<String>) -> Option<Bound<i64>> {
        let time = |text: &String| time::parse_date(text, self.now_ms);
        Some(match from {
            Bound::Included(text) => Bound::Included(time(text)?.start_ms),
            Bound::Excluded(text) => Bound::Included(time(text)?.end_ms + 1),
            Bound::Unbounded => Bound::Unbounded,
        })
    }

    /// Returns the first millisecond after a range that ends with a date. Dates are finer than milliseconds.
    fn end(&self, to: &Bound<String>) -> Option<Bound<i64>> {
        let time = |text: &String| time::parse_date(text, self.now_ms);
        Some(match to {
            Bound::Included(text) => Bound::Excluded(time(text)?.end_ms + 1),
            Bound::Excluded(text) => Bound::Excluded(time(text)?.start_ms),
            Bound::Unbounded => Bound::Unbounded,
        })
    }

    fn exists(&self, target: &QueryTarget) -> Compiled {
        let (root, name) = match target {
            QueryTarget::Json(name) => (VALUE_ROOT, name),
            QueryTarget::Header(name) => (HEADERS_ROOT, name),
            QueryTarget::Key => {
                let least = Term::from_field_text(self.fields.key, "");
                return Ok(Box::new(InvertedIndexRangeQuery::new(Bound::Included(least), Bound::Unbounded)));
            }
            // Every record has these.
            QueryTarget::Any
            | QueryTarget::Value
            | QueryTarget::Timestamp
            | QueryTarget::Partition
            | QueryTarget::Offset => {
                return Ok(Box::new(AllQuery));
            }
        };
        let path = format!("{root}.{name}");
        let below = format!("{path}.");
        let mut any: Vec<Box<dyn Query>> = Vec::new();
        for (path, bits) in
            self.paths.iter().filter(|(known, _)| **known == path || known.starts_with(&below))
        {
            if bits & !kinds::TEXT != 0 {
                any.push(Box::new(ExistsQuery::new(format!("{EXACT}.{path}"), false)));
            }
            if bits & kinds::TEXT != 0 {
                let (from, to) = span(self.str_term(self.fields.text, path, ""));
                any.push(Box::new(InvertedIndexRangeQuery::new(from, to)));
            }
        }
        Ok(either(any))
    }
}

fn either(mut any: Vec<Box<dyn Query>>) -> Box<dyn Query> {
    match any.len() {
        0 => Box::new(EmptyQuery),
        1 => any.swap_remove(0),
        _ => Box::new(BooleanQuery::union(any)),
    }
}

fn between(from: Bound<Term>, to: Bound<Term>) -> Box<dyn Query> {
    match (&from, &to) {
        (Bound::Unbounded, Bound::Unbounded) => Box::new(AllQuery),
        _ => Box::new(RangeQuery::new(from, to)),
    }
}

/// Matches the terms with this prefix.
fn starts_with(term: Term) -> Box<dyn Query> {
    let (from, to) = span(term);
    Box::new(InvertedIndexRangeQuery::new(from, to))
}

fn span(term: Term) -> (Bound<Term>, Bound<Term>) {
    let mut end = term.serialized_value_bytes().to_vec();
    // The byte 0xFF occurs neither in UTF-8 nor in type codes.
    match end.last_mut() {
        Some(last) => *last = last.saturating_add(1),
        None => return (Bound::Included(term), Bound::Unbounded),
    }
    let mut after = term.clone();
    after.set_bytes(&end);
    (Bound::Included(term), Bound::Excluded(after))
}

fn bound(
    bound: &Bound<String>,
    term: impl Fn(&String) -> Result<Term, CompileError>,
) -> Result<Bound<Term>, CompileError> {
    Ok(match bound {
        Bound::Included(text) => Bound::Included(term(text)?),
        Bound::Excluded(text) => Bound::Excluded(term(text)?),
        Bound::Unbounded => Bound::Unbounded,
    })
}

/// Converts a bound to a term. Returns `None` if the value is not of that type.
fn bound_of(bound: &Bound<String>, term: impl Fn(&String) -> Option<Term>) -> Option<Bound<Term>> {
    Some(match bound {
        Bound::Included(text) => Bound::Included(term(text)?),
        Bound::Excluded(text) => Bound::Excluded(term(text)?),
        Bound::Unbounded => Bound::Unbounded,
    })
}

/// Converts both bounds to floats, unless both are integers.
fn alike(from: Bound<Term>, to: Bound<Term>, float: &dyn Fn(f64) -> Term) -> (Bound<Term>, Bound<Term>) {
    let kind = |bound: &Bound<Term>| match bound {
        Bound::Included(term) | Bound::Excluded(term) => term.value().json_path_type(),
        Bound::Unbounded => None,
    };
    match (kind(&from), kind(&to)) {
        (Some(one), Some(other)) if one != other => {
            let convert = |bound: Bound<Term>| match bound {
                Bound::Included(term) => Bound::Included(float(value_of(&term))),
                Bound::Excluded(term) => Bound::Excluded(float(value_of(&term))),
                Bound::Unbounded => Bound::Unbounded,
            };
            (convert(from), convert(to))
        }
        _ => (from, to),
    }
}

/// Returns the number at the end of a numeric term.
fn value_of(term: &Term) -> f64 {
    let bytes = term.serialized_value_bytes();
    let start = bytes.len().saturating_sub(8);
    let raw = bytes.get(start..).and_then(|tail| tail.try_into().ok()).map_or(0, u64::from_be_bytes);
    match term.value().json_path_type() {
        Some(tantivy::schema::Type::I64) => tantivy::u64_to_i64(raw) as f64,
        Some(tantivy::schema::Type::F64) => tantivy::u64_to_f64(raw),
        _ => raw as f64,
    }
}

enum Number {
    I64(i64),
    U64(u64),
    F64(f64),
}

/// Parses a number as terms store it: as an integer where possible.
fn number(text: &str) -> Option<Number> {
    if let Ok(value) = text.parse::<i64>() {
        return Some(Number::I64(value));
    }
    if let Ok(value) = text.parse::<u64>() {
        return Some(Number::U64(value));
    }
    let value = text.parse::<f64>().ok().filter(|value| value.is_finite())?;
    if value.fract() == 0.0 && value.abs() < 9.0e15 {
        return Some(Number::I64(value as i64));
    }
    Some(Number::F64(value))
}

fn wrong_number(field: &'static str, value: &str) -> CompileError {
    CompileError::Value { field, value: value.to_owned(), expected: "an integer" }
}
