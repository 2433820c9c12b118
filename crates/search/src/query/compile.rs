//! Compiles a parsed query to an index query.

use std::ops::{Bound, Range};
use std::sync::Arc;

use tantivy::query::{
    AllQuery, BooleanQuery, BoostQuery, ConstScoreQuery, EmptyQuery, ExistsQuery, FuzzyTermQuery,
    InvertedIndexRangeQuery, Occur, PhraseQuery, Query, RangeQuery, TermQuery,
};
use tantivy::schema::{Field, IndexRecordOption};
use tantivy::{DateTime, Term};

use super::ast::{Ast, Clauses};
use super::column::ColumnRangeQuery;
use super::condition::{
    CompileError, NumberRange, RangeCondition, TermRange, WordCondition, attribute_range, is_inverted,
    is_within,
};
use super::forward::Forward;
use super::near::SloppyPhraseQuery;
use super::target::QueryTarget;
use crate::decimal::{float_term, integer_term};
use crate::document::{Paths, kinds};
use crate::fields::{
    EXACT, IndexFields, VALUE_ROOT, WORD_BYTES_MAX, indexed_word, key_term, lower_cases, markers, tags,
};

type Compiled = Result<Box<dyn Query>, CompileError>;
/// Queries of which any may match.
type Alternatives = Vec<Box<dyn Query>>;

/// Compiles queries for the index of one topic.
pub(crate) struct Compiler<'a> {
    pub(crate) fields: &'a IndexFields,
    pub(crate) paths: &'a Paths,
    /// The value of `now` in queries, in ms since the Unix epoch.
    pub(crate) now_ms: i64,
}

/// An index field that can contain words.
#[derive(Clone, Copy)]
enum IndexedField<'a> {
    Key,
    /// Words that have no path.
    Words(Field),
    /// A field's full path, and its value types.
    Path(&'a str, u8),
}

impl Compiler<'_> {
    pub(crate) fn compile(&self, ast: &Ast) -> Compiled {
        match ast {
            Ast::All => Ok(Box::new(AllQuery)),
            // A pattern that applies to its field was replaced by the result of a scan.
            Ast::Nothing | Ast::Pattern(..) => Ok(Box::new(EmptyQuery)),
            Ast::Word(target, text) => self.phrase(target, text, 0),
            Ast::Phrase(target, text, slop) => self.phrase(target, text, *slop),
            Ast::Prefix(target, text) => self.everywhere(target, |field| self.prefix_at(field, text)),
            Ast::Fuzzy(target, text, distance) => {
                self.everywhere(target, |field| self.fuzzy_at(field, text, *distance))
            }
            Ast::Range(target, from, to) => self.range(target, from, to),
            Ast::Exists(target) => Ok(self.exists(target)),
            Ast::Bool(clauses) => self.clauses(clauses),
            Ast::Boost(ast, factor) => Ok(Box::new(BoostQuery::new(self.compile(ast)?, *factor))),
            Ast::Constant(ast, score) => Ok(Box::new(ConstScoreQuery::new(self.compile(ast)?, *score))),
        }
    }

    /// Returns the term of one of the [`markers`].
    pub(crate) fn marker(&self, marker: char, text: &str) -> Term {
        self.typed_term(markers::ROOT, marker, text)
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
        if target.is_attribute() {
            let bound = Bound::Included(text.to_owned());
            return self.range(target, &bound, &bound);
        }
        let wanted = WordCondition::new(target, text, slop)?;
        self.everywhere(target, |field| self.phrase_at(field, &wanted))
    }

    /// Matches in any of the index fields that a name stands for.
    fn everywhere(&self, target: &QueryTarget, make: impl Fn(IndexedField<'_>) -> Alternatives) -> Compiled {
        let paths = self.paths.iter().map(|(path, bits)| IndexedField::Path(path, *bits));
        let value = IndexedField::Words(self.fields.value);
        let fields: Vec<IndexedField<'_>> = match target {
            QueryTarget::Any => [IndexedField::Key, value, IndexedField::Words(self.fields.parts)]
                .into_iter()
                .chain(paths)
                .collect(),
            QueryTarget::Value => {
                let is_in_value = |field: &IndexedField<'_>| matches!(field, IndexedField::Path(path, _) if path.starts_with(VALUE_ROOT));
                std::iter::once(value).chain(paths.filter(is_in_value)).collect()
            }
            QueryTarget::Key => vec![IndexedField::Key],
            _ if self.field_limit(target).is_some() => vec![value],
            _ => {
                let known = self.paths.get_key_value(&target.path().ok_or_else(CompileError::not_text)?);
                known.map(|(path, bits)| IndexedField::Path(path, *bits)).into_iter().collect()
            }
        };
        Ok(either(fields.into_iter().flat_map(make).collect()))
    }

    fn phrase_at(&self, field: IndexedField<'_>, wanted: &WordCondition) -> Alternatives {
        let (path, bits) = match field {
            IndexedField::Key => return vec![equals(self.key(&wanted.key))],
            IndexedField::Words(field) => {
                return in_order(wanted, |word| Term::from_field_text(field, word)).into_iter().collect();
            }
            IndexedField::Path(path, bits) => (path, bits),
        };
        let mut terms = Vec::new();
        if bits & kinds::WORD != 0 {
            terms.extend(
                wanted.keywords.iter().map(|text| str_term(self.fields.keywords, path, indexed_word(text))),
            );
        }
        if bits & kinds::NUMBER != 0 {
            terms.extend(wanted.number.iter().map(|term| self.typed_term(path, tags::NUMBER, term)));
            terms.extend(wanted.spelling.iter().map(|text| self.typed_term(path, tags::SPELLING, text)));
        }
        if bits & kinds::BOOL != 0 {
            terms.extend(wanted.boolean.map(|value| self.typed_term(path, tags::BOOL, &value.to_string())));
        }
        let mut any: Alternatives = terms.into_iter().map(equals).collect();
        any.extend(wanted.times.iter().flat_map(|times| self.times_at(path, bits, times)));
        if bits & kinds::TEXT != 0 {
            any.extend(in_order(wanted, |word| str_term(self.fields.text, path, word)));
        }
        any
    }

    fn key(&self, text: &str) -> Term {
        Term::from_field_text(self.fields.key, &key_term(text.as_bytes()))
    }

    fn typed_term(&self, path: &str, tag: char, text: &str) -> Term {
        str_term(self.fields.typed, path, &format!("{tag}{text}"))
    }

    fn prefix_at(&self, field: IndexedField<'_>, text: &str) -> Alternatives {
        let forms = lower_cases(text);
        let lower: Vec<&str> = forms.iter().map(|form| indexed_word(form)).collect();
        let mut terms = Vec::new();
        match field {
            IndexedField::Key => terms.push(self.key(text)),
            IndexedField::Words(field) => {
                terms.extend(lower.iter().map(|text| Term::from_field_text(field, text)))
            }
            IndexedField::Path(path, bits) => {
                for text in &lower {
                    terms.extend(self.word_fields(bits).map(|field| str_term(field, path, text)));
                    if !text.starts_with(char::is_alphabetic) {
                        terms.push(self.typed_term(path, tags::SPELLING, text));
                    }
                }
            }
        }
        terms.into_iter().map(starts_with).collect()
    }

    fn fuzzy_at(&self, field: IndexedField<'_>, text: &str, distance: u8) -> Alternatives {
        let lower = text.to_lowercase();
        if lower.len() > WORD_BYTES_MAX {
            return Vec::new();
        }
        let fuzzy = |term| Box::new(FuzzyTermQuery::new(term, distance, true)) as Box<dyn Query>;
        match field {
            IndexedField::Key => vec![fuzzy(Term::from_field_text(self.fields.key, text))],
            IndexedField::Words(field) => vec![fuzzy(Term::from_field_text(field, &lower))],
            IndexedField::Path(path, bits) => {
                self.word_fields(bits).map(|field| fuzzy(str_term(field, path, &lower))).collect()
            }
        }
    }

    fn word_fields(&self, bits: u8) -> impl Iterator<Item = Field> {
        let word = (bits & kinds::WORD != 0).then_some(self.fields.keywords);
        let text = (bits & kinds::TEXT != 0).then_some(self.fields.text);
        word.into_iter().chain(text)
    }

    fn range(&self, target: &QueryTarget, from: &Bound<String>, to: &Bound<String>) -> Compiled {
        let fields = self.fields;
        match target {
            QueryTarget::Any | QueryTarget::Value => Err(CompileError::range_without_field()),
            // The index has no unbounded range query. Any record with a value matches.
            _ if matches!((from, to), (Bound::Unbounded, Bound::Unbounded)) => Ok(self.exists(target)),
            QueryTarget::Timestamp | QueryTarget::Partition | QueryTarget::Offset => {
                let term = |value: i64| match target {
                    QueryTarget::Timestamp => {
                        Term::from_field_date(fields.timestamp, DateTime::from_timestamp_millis(value))
                    }
                    QueryTarget::Partition => Term::from_field_u64(fields.partition, value.unsigned_abs()),
                    _ => Term::from_field_i64(fields.offset, value),
                };
                let (from, to) = attribute_range(target, from, to, self.now_ms)?;
                Ok(Box::new(RangeQuery::new(from.map(term), to.map(term))))
            }
            QueryTarget::Key => {
                Ok(term_range(&(from.clone(), to.clone()), |text| Term::from_field_text(fields.key, text)))
            }
            QueryTarget::Json(_) | QueryTarget::Header(_) => {
                let wanted = RangeCondition::new(from, to, self.now_ms)?;
                let any = self.everywhere(target, |field| self.range_at(field, &wanted))?;
                Ok(Box::new(ConstScoreQuery::new(any, 1.0)))
            }
        }
    }

    fn range_at(&self, field: IndexedField<'_>, wanted: &RangeCondition) -> Alternatives {
        let IndexedField::Path(path, bits) = field else { return Vec::new() };
        let mut any = Vec::new();
        if bits & kinds::NUMBER != 0 {
            any.extend(wanted.numbers.iter().flat_map(|numbers| self.numbers_at(path, numbers)));
        }
        any.extend(wanted.times.iter().flat_map(|times| self.times_at(path, bits, times)));
        if bits & kinds::WORD != 0 {
            let term = |text: &str| str_term(self.fields.keywords, path, text);
            any.extend(wanted.keywords.iter().map(|range| term_range(range, term)));
        }
        any
    }

    /// Matches a range of numbers exactly. The column is fast, but may hold rounded values. Rounding keeps the order, so
    /// the column decides for all numbers whose float is strictly between those of the bounds, and the exact terms for
    /// the few next to each bound.
    fn numbers_at(&self, path: &str, NumberRange { terms, floats }: &NumberRange) -> Alternatives {
        let exact = |range: &TermRange| term_range(range, |term| self.typed_term(path, tags::NUMBER, term));
        let (min, max) = (floats.0.map_or(f64::MIN, f64::next_up), floats.1.map_or(f64::MAX, f64::next_down));
        // The terms overlap the column's range, because a float's shortest decimal form is not its exact value.
        let inside = |float| float_term(float).filter(|term| is_within(terms, term)).map(Bound::Included);
        let (Some(after_min), Some(before_max)) = (inside(min.next_up()), inside(max.next_down())) else {
            return vec![exact(terms)];
        };
        let column = (format!("{EXACT}.{path}"), Term::from_field_json_path(self.fields.exact, path, true));
        let mut any: Alternatives = vec![Box::new(ColumnRangeQuery { column, min, max })];
        any.extend(floats.0.map(|_| exact(&(terms.0.clone(), after_min))));
        any.extend(floats.1.map(|_| exact(&(before_max, terms.1.clone()))));
        any
    }

    fn times_at(&self, path: &str, bits: u8, times: &Range<i128>) -> Alternatives {
        let mut any: Alternatives = Vec::new();
        let first = i64::try_from(times.start.max(i64::MIN.into()));
        let last = i64::try_from((times.end - 1).min(i64::MAX.into()));
        if let (Ok(first), Ok(last)) = (first, last)
            && bits & kinds::DATE != 0
            && first <= last
        {
            let bound = |nanos: i64| {
                let mut term = Term::from_field_json_path(self.fields.exact, path, true);
                term.append_type_and_fast_value(DateTime::from_timestamp_nanos(nanos));
                Bound::Included(term)
            };
            any.push(Box::new(RangeQuery::new(bound(first), bound(last))));
        }
        if bits & kinds::WORD != 0 {
            let range =
                (Bound::Included(integer_term(times.start)), Bound::Excluded(integer_term(times.end)));
            any.push(term_range(&range, |term| self.typed_term(path, tags::TIME, term)));
        }
        any
    }

    fn exists(&self, target: &QueryTarget) -> Box<dyn Query> {
        if *target == QueryTarget::Key {
            return starts_with(Term::from_field_text(self.fields.key, ""));
        }
        // Every record has the other parts.
        let Some(path) = target.path() else { return Box::new(AllQuery) };
        let below = format!("{path}.");
        let mut any = vec![
            equals(self.marker(markers::EXISTS, &path)),
            starts_with(self.marker(markers::EXISTS, &below)),
        ];
        for (path, bits) in
            self.paths.iter().filter(|(known, _)| **known == path || known.starts_with(&below))
        {
            if bits & !kinds::TEXT != 0 {
                any.push(Box::new(ExistsQuery::new(format!("{EXACT}.{path}"), false)));
            }
            if bits & kinds::TEXT != 0 {
                any.push(starts_with(str_term(self.fields.text, path, "")));
            }
        }
        Box::new(ConstScoreQuery::new(either(any), 1.0))
    }
}

fn either(mut any: Alternatives) -> Box<dyn Query> {
    match any.len() {
        0 => Box::new(EmptyQuery),
        1 => any.swap_remove(0),
        _ => Box::new(BooleanQuery::union(any)),
    }
}

fn equals(term: Term) -> Box<dyn Query> {
    Box::new(TermQuery::new(term, IndexRecordOption::Basic))
}

/// Builds a query for the words of a text, in sequence.
fn in_order(wanted: &WordCondition, term: impl Fn(&str) -> Term) -> Option<Box<dyn Query>> {
    let mut terms: Vec<Term> = wanted.words.iter().map(|word| term(indexed_word(word))).collect();
    let scored = |term| Box::new(TermQuery::new(term, IndexRecordOption::WithFreqs)) as Box<dyn Query>;
    match (terms.len(), wanted.slop) {
        (0 | 1, _) => terms.pop().map(scored),
        (2, slop) | (_, slop @ 0) => Some(Box::new(PhraseQuery::new_with_offset_and_slop(
            terms.into_iter().enumerate().collect(),
            slop,
        ))),
        (_, slop) => {
            let phrase: Box<dyn Query> = Box::new(SloppyPhraseQuery::new(&terms, slop));
            Some(Box::new(BooleanQuery::intersection(
                terms.into_iter().map(scored).chain([phrase]).collect(),
            )))
        }
    }
}

fn str_term(field: Field, path: &str, text: &str) -> Term {
    let mut term = Term::from_field_json_path(field, path, true);
    term.append_type_and_str(text);
    term
}

/// Matches an interval of the terms that `term` makes.
fn term_range(range: &TermRange, term: impl Fn(&str) -> Term) -> Box<dyn Query> {
    if is_inverted(range) {
        return Box::new(EmptyQuery);
    }
    let all = span(term(""));
    let bound = |given: &Bound<String>, open| match given {
        Bound::Unbounded => open,
        given => given.as_ref().map(|text| term(text)),
    };
    Box::new(InvertedIndexRangeQuery::new(bound(&range.0, all.0), bound(&range.1, all.1)))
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
