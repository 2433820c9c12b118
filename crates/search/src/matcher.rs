//! Evaluates a query on single records, for scans and live views. The verdict is the one that the index gives, except
//! that the matcher has none of its limits on fields, headers and the length of words, texts and keys.

use std::ops::{Bound, RangeBounds};

use chronik_config::SearchSchema;
use chronik_http::ApiError;
use chronik_records::Record;

use crate::bad_request::{bad, parse_query};
use crate::content::{self, FieldValue, RecordPiece, TypedParts};
use crate::field_names::FieldNames;
use crate::fields::{VALUE_ROOT, key_text, lower_cases, lowercase, split_words};
use crate::query::{
    Ast, CompileError, QueryTarget, RangeCondition, TermRange, TextPattern, WordCondition, attribute_range,
    fold_case, has_phrase, is_within,
};
use crate::time;
use crate::time::now_ms;

/// The maximum number of words in all phrases of a query. Each costs a pass over a record's text.
const PHRASE_WORDS_MAX: usize = 256;

/// The same for all clauses.
const CLAUSES_MAX: usize = 1024;

/// A compiled query that tests records without an index.
#[derive(Debug)]
pub struct RecordMatcher {
    schema: SearchSchema,
    root: Verdict,
    clauses: Vec<ContentClause>,
}

/// The result of testing a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MatchResult {
    /// The record matches.
    pub is_match: bool,
    /// The query names a field, but the value is JSON beyond the parser's limits, and was searched only as text.
    pub is_partial: bool,
}

/// How the results of the clauses combine.
#[derive(Debug)]
enum Verdict {
    Always(bool),
    /// The timestamp, partition or offset is in a range.
    Attribute(QueryTarget, (Bound<i64>, Bound<i64>)),
    /// Some piece of the record satisfies the clause with this index.
    Clause(usize),
    Bool {
        must: Vec<Verdict>,
        should: Vec<Verdict>,
        must_not: Vec<Verdict>,
        minimum: usize,
    },
}

/// A clause on the key, the value or the headers.
#[derive(Debug)]
struct ContentClause {
    target: QueryTarget,
    /// The path of the target, if it is a field or a header.
    path: Option<String>,
    test: ContentTest,
}

#[derive(Debug)]
enum ContentTest {
    Word(WordCondition),
    /// The prefix as written, and its lowercase forms.
    Prefix(String, Vec<String>),
    /// The word as written and in lowercase, and the edit distance.
    Fuzzy(String, String, u8),
    /// The pattern as written, and in lowercase.
    Pattern(TextPattern, TextPattern),
    KeyRange(TermRange),
    Range(RangeCondition),
    Exists,
}

impl RecordMatcher {
    /// Compiles a query, given the topic setting `search.schema` and the paths of its fields. `now` in the query is the
    /// current time.
    ///
    /// # Errors
    /// `bad_query`, with the position of a syntax error and a remedy.
    pub fn new(query: &str, search_schema: &str, names: &FieldNames) -> Result<Self, ApiError> {
        // The setting was validated when it was set.
        let schema = SearchSchema::parse(search_schema).unwrap_or_default();
        Self::of(&names.apply(parse_query(query)?), schema, now_ms())
    }

    pub(crate) fn of(query: &Ast, schema: SearchSchema, now_ms: i64) -> Result<Self, ApiError> {
        let mut matcher = Self { schema, root: Verdict::Always(true), clauses: Vec::new() };
        let root = matcher.compile(query, now_ms);
        matcher.root = root.map_err(|error| bad("bad_query", error.to_string()))?;
        let words = |clause: &ContentClause| match &clause.test {
            ContentTest::Word(wanted) if wanted.words.len() > 1 => wanted.words.len(),
            _ => 0,
        };
        let words: usize = matcher.clauses.iter().map(words).sum();
        if words > PHRASE_WORDS_MAX {
            let message =
                format!("the phrases have {words} words, which exceeds the limit of {PHRASE_WORDS_MAX}");
            return Err(bad("bad_query", message).hint("search for a shorter part of the text"));
        }
        if matcher.clauses.len() > CLAUSES_MAX {
            let count = matcher.clauses.len();
            return Err(bad(
                "bad_query",
                format!("{count} clauses exceed the limit of {CLAUSES_MAX} for a scan: split the query"),
            ));
        }
        Ok(matcher)
    }

    /// Returns whether the query looks for text within words, which an index cannot find.
    pub fn needs_scan(&self) -> bool {
        self.clauses.iter().any(|clause| matches!(clause.test, ContentTest::Pattern(..)))
    }

    /// Returns whether every record matches, so that none needs to be decoded.
    pub fn matches_all(&self) -> bool {
        matches!(self.root, Verdict::Always(true))
    }

    /// Tests a record, in time linear in its size.
    pub fn evaluate(&self, partition: i32, record: &Record<'_>, decoded: TypedParts<'_>) -> MatchResult {
        let (mut satisfied, mut is_partial) = (vec![false; self.clauses.len()], false);
        if !self.clauses.is_empty() {
            content::visit(record, record.headers, decoded, &self.schema, &mut |piece| {
                for (clause, is_satisfied) in self.clauses.iter().zip(&mut satisfied) {
                    *is_satisfied = *is_satisfied || clause.accepts(piece);
                    is_partial |=
                        matches!((piece, &clause.target), (RecordPiece::Unparsed, QueryTarget::Json(_)));
                }
            });
        }
        MatchResult { is_match: self.root.holds(partition, record, &satisfied), is_partial }
    }

    fn compile(&mut self, ast: &Ast, now_ms: i64) -> Result<Verdict, CompileError> {
        let attribute = |target: &QueryTarget, from: &Bound<String>, to: &Bound<String>| {
            Ok(Verdict::Attribute(target.clone(), attribute_range(target, from, to, now_ms)?))
        };
        let (target, test) = match ast {
            Ast::All => return Ok(Verdict::Always(true)),
            Ast::Nothing => return Ok(Verdict::Always(false)),
            Ast::Boost(ast, _) | Ast::Constant(ast, _) => return self.compile(ast, now_ms),
            Ast::Bool(clauses) => {
                let mut all = |list: &[Ast]| -> Result<Vec<_>, _> {
                    list.iter().map(|ast| self.compile(ast, now_ms)).collect()
                };
                let (must, should, must_not) =
                    (all(&clauses.must)?, all(&clauses.should)?, all(&clauses.must_not)?);
                let minimum =
                    clauses.minimum.unwrap_or(0).max(usize::from(must.is_empty() && !should.is_empty()));
                return Ok(Verdict::Bool { must, should, must_not, minimum });
            }
            Ast::Word(target, text) | Ast::Phrase(target, text, _) if target.is_attribute() => {
                let bound = Bound::Included(text.clone());
                return attribute(target, &bound, &bound);
            }
            Ast::Range(target, from, to) if target.is_attribute() => return attribute(target, from, to),
            Ast::Prefix(target, _) | Ast::Fuzzy(target, ..) | Ast::Pattern(target, _)
                if target.is_attribute() =>
            {
                return Err(CompileError::not_text());
            }
            Ast::Range(QueryTarget::Any | QueryTarget::Value, ..) => {
                return Err(CompileError::range_without_field());
            }
            Ast::Exists(target) if *target != QueryTarget::Key && target.path().is_none() => {
                return Ok(Verdict::Always(true));
            }
            Ast::Exists(target) | Ast::Range(target, Bound::Unbounded, Bound::Unbounded) => {
                (target, ContentTest::Exists)
            }
            Ast::Range(target @ QueryTarget::Key, from, to) => {
                (target, ContentTest::KeyRange((from.clone(), to.clone())))
            }
            Ast::Range(target, from, to) => {
                (target, ContentTest::Range(RangeCondition::new(from, to, now_ms)?))
            }
            Ast::Word(target, text) => (target, ContentTest::Word(WordCondition::new(target, text, 0)?)),
            Ast::Phrase(target, text, slop) => {
                (target, ContentTest::Word(WordCondition::new(target, text, *slop)?))
            }
            Ast::Pattern(target, pattern) if !pattern.applies_to(target, &self.schema) => {
                return Ok(Verdict::Always(false));
            }
            Ast::Pattern(target, pattern) => {
                (target, ContentTest::Pattern(pattern.clone(), pattern.folded()))
            }
            Ast::Prefix(target, text) => (target, ContentTest::Prefix(text.clone(), lower_cases(text))),
            Ast::Fuzzy(target, text, distance) => {
                (target, ContentTest::Fuzzy(text.clone(), text.to_lowercase(), *distance))
            }
        };
        self.clauses.push(ContentClause { target: target.clone(), path: target.path(), test });
        Ok(Verdict::Clause(self.clauses.len() - 1))
    }
}

impl Verdict {
    fn holds(&self, partition: i32, record: &Record<'_>, satisfied: &[bool]) -> bool {
        let holds = |verdict: &Verdict| verdict.holds(partition, record, satisfied);
        match self {
            Verdict::Always(verdict) => *verdict,
            Verdict::Attribute(QueryTarget::Timestamp, range) => {
                range.contains(&time::clamp(record.timestamp))
            }
            Verdict::Attribute(QueryTarget::Partition, range) => range.contains(&i64::from(partition)),
            Verdict::Attribute(_, range) => range.contains(&record.offset),
            Verdict::Clause(index) => satisfied.get(*index) == Some(&true),
            Verdict::Bool { must, should, must_not, minimum } => {
                must.iter().all(holds)
                    && !must_not.iter().any(holds)
                    && should.iter().filter(|verdict| holds(verdict)).count() >= *minimum
            }
        }
    }
}

impl ContentClause {
    fn accepts(&self, piece: RecordPiece<'_>) -> bool {
        let test = &self.test;
        match (&self.target, piece) {
            (QueryTarget::Any | QueryTarget::Key, RecordPiece::Key(key)) => {
                test.accepts_key(&key_text(key, usize::MAX))
            }
            (QueryTarget::Any, RecordPiece::KeyWords(text))
            | (QueryTarget::Any | QueryTarget::Value, RecordPiece::Words(text)) => test.accepts_text(text),
            (QueryTarget::Any, RecordPiece::Field(_, value)) => {
                test.accepts_value(value) || value.compound().is_some_and(|text| test.accepts_text(text))
            }
            (QueryTarget::Value, RecordPiece::Field(path, value)) => {
                path.starts_with(VALUE_ROOT) && test.accepts_value(value)
            }
            (_, RecordPiece::Field(path, value) | RecordPiece::UnindexedField(path, value)) => {
                let below = self.path.as_deref().and_then(|wanted| path.strip_prefix(wanted));
                let is_named = |below: &str| {
                    below.is_empty() || matches!(test, ContentTest::Exists) && below.starts_with('.')
                };
                below.is_some_and(is_named) && test.accepts_value(value)
            }
            _ => false,
        }
    }
}

impl ContentTest {
    fn accepts_key(&self, term: &str) -> bool {
        match self {
            ContentTest::Word(wanted) => term == wanted.key,
            ContentTest::Prefix(prefix, _) => term.starts_with(prefix),
            ContentTest::Fuzzy(word, _, distance) => is_near(term, word, *distance),
            // A binary key's term is a zero and hexadecimal digits.
            ContentTest::Pattern(pattern, _) => !term.starts_with('\0') && pattern.matches(term),
            ContentTest::KeyRange(range) => is_within(range, term),
            ContentTest::Range(_) => false,
            ContentTest::Exists => true,
        }
    }

    fn accepts_value(&self, value: FieldValue<'_>) -> bool {
        let times = match self {
            ContentTest::Word(wanted) => wanted.times.as_ref(),
            ContentTest::Range(wanted) => wanted.times.as_ref(),
            _ => None,
        };
        match (self, value) {
            (ContentTest::Exists, _) => true,
            (_, FieldValue::String { text, is_keyword, is_text }) => {
                is_keyword && self.accepts_keyword(&lowercase(text)) || is_text && self.accepts_text(text)
            }
            (ContentTest::Prefix(..) | ContentTest::Pattern(..), _) => {
                value.spelling().is_some_and(|text| self.accepts_keyword(&lowercase(text)))
            }
            (ContentTest::Word(wanted), FieldValue::Number(number)) => {
                wanted.number.as_ref().is_some_and(|term| *term == number.term())
                    || wanted.spelling.as_ref().is_some_and(|text| text.eq_ignore_ascii_case(number.text))
            }
            (ContentTest::Range(wanted), FieldValue::Number(number)) => {
                wanted.numbers.as_ref().is_some_and(|range| is_within(&range.terms, &number.term()))
            }
            (ContentTest::Word(wanted), FieldValue::Bool(value)) => wanted.boolean == Some(value),
            (_, FieldValue::Date(date, _)) => {
                times.is_some_and(|times| times.contains(&i128::from(date.into_timestamp_nanos())))
            }
            (_, FieldValue::DateText(nanos, _)) => times.is_some_and(|times| times.contains(&nanos)),
            _ => false,
        }
    }

    /// Tests a keyword in lowercase.
    fn accepts_keyword(&self, keyword: &str) -> bool {
        match self {
            ContentTest::Word(wanted) => wanted.keywords.iter().any(|form| form == keyword),
            ContentTest::Prefix(_, forms) => forms.iter().any(|form| keyword.starts_with(form)),
            ContentTest::Fuzzy(_, word, distance) => is_near(keyword, word, *distance),
            ContentTest::Range(wanted) => wanted.keywords.iter().any(|range| is_within(range, keyword)),
            ContentTest::Pattern(_, folded) => folded.matches(&fold_case(keyword)),
            ContentTest::KeyRange(_) => false,
            ContentTest::Exists => true,
        }
    }

    fn accepts_text(&self, text: &str) -> bool {
        let mut words = split_words(text).map(|(position, _, word)| (position, lowercase(word)));
        match self {
            ContentTest::Word(WordCondition { words: phrase, slop, .. }) => {
                if let [only] = phrase.as_slice() {
                    return words.any(|(_, word)| word == **only);
                }
                // A word that the phrase repeats has its positions at its first place.
                let place = |word: &str| phrase.iter().position(|wanted| wanted == word);
                let mut positions: Vec<Vec<u32>> = Vec::new();
                for (position, word) in words {
                    let Some(place) = place(&word) else { continue };
                    positions.resize(phrase.len(), Vec::new());
                    positions.get_mut(place).into_iter().for_each(|list| list.push(position));
                }
                let of_word = |word: &String| Some(positions.get(place(word)?)?.as_slice());
                !positions.is_empty() && has_phrase(phrase.iter().filter_map(of_word), *slop)
            }
            ContentTest::Pattern(_, folded) => {
                let text = fold_case(text);
                let mut pieces = text.split_whitespace().chain(split_words(&text).map(|(_, _, word)| word));
                folded.matches(&text) || !folded.is_unanchored() && pieces.any(|piece| folded.matches(piece))
            }
            ContentTest::Range(_) | ContentTest::KeyRange(_) => false,
            _ => words.any(|(_, word)| self.accepts_keyword(&word)),
        }
    }
}

/// Returns whether at most `edits` insertions, deletions, substitutions and swaps of adjacent characters turn one word
/// into the other. `edits` is at most 2, which bounds the recursion.
fn is_near(one: &str, other: &str, edits: u8) -> bool {
    let same = one.chars().zip(other.chars()).take_while(|(a, b)| a == b).map(|(a, _)| a.len_utf8()).sum();
    let (one, other) = (one.get(same..).unwrap_or_default(), other.get(same..).unwrap_or_default());
    let Some(edits) = edits.checked_sub(1) else { return one.is_empty() && other.is_empty() };
    let (mut one_rest, mut other_rest) = (one.chars(), other.chars());
    let (a, b) = (one_rest.next(), other_rest.next());
    is_near(one_rest.as_str(), other_rest.as_str(), edits)
        || is_near(one_rest.as_str(), other, edits)
        || is_near(one, other_rest.as_str(), edits)
        || (one_rest.next(), other_rest.next()) == (b, a)
            && is_near(one_rest.as_str(), other_rest.as_str(), edits)
}
