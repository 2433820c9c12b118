//! Elasticsearch's query DSL.

use std::ops::Bound;

use serde_json::{Map, Value};

use super::EsError;
use super::formats::DateFormats;
use super::object::{Object, object, scalar, short};
use super::{simple, wildcard};
use crate::document::PATHS_MAX;
use crate::query::{Ast, Clauses, Lucene, QueryTarget, parse_lucene};
use crate::time::Zone;

/// The maximum nesting depth of queries.
const DEPTH_MAX: usize = 32;
/// The maximum number of queries in one array.
const LIST_MAX: usize = 1024;
/// The maximum length of a field name, in bytes.
const NAME_BYTES_MAX: usize = 1 << 10;
/// The memory limit of a parsed query, in bytes. A few kilobytes of words and fields can expand to millions of pairs.
const BYTES_MAX: usize = 8 << 20;
/// The memory limit of a query during execution, on a topic with the maximum number of fields.
const EXECUTION_BYTES_MAX: usize = 64 << 20;

const KINDS: &str = "match_all, match_none, match, match_phrase, multi_match, term, terms, ids, range, exists, prefix, fuzzy, \
                     wildcard, bool, constant_score, query_string or simple_query_string";

/// Elasticsearch metadata fields that records do not have.
const NOT_OURS: &[&str] = &[
    "_index",
    "_type",
    "_source",
    "_routing",
    "_ignored",
    "_field_names",
    "_size",
    "_doc_count",
    "_tier",
    "_nested_path",
    "_seq_no",
    "_version",
];

/// The query parser. `now` in queries is the time when the parser was created.
#[derive(Clone, Copy)]
pub(crate) struct Queries {
    pub(crate) now_ms: i64,
}

impl Queries {
    /// Parses a query.
    pub(crate) fn read(self, value: &Value, path: &str, depth: usize) -> Result<Ast, EsError> {
        let ast = self.read_any(value, path, depth)?;
        if ast.bytes(PATHS_MAX) > EXECUTION_BYTES_MAX {
            return Err(too_large(path));
        }
        Ok(ast)
    }

    /// Parses a query without checking its total size. Arrays are limited during parsing.
    fn read_any(self, value: &Value, path: &str, depth: usize) -> Result<Ast, EsError> {
        if depth > DEPTH_MAX {
            return Err(EsError::new(path, format!("queries are nested deeper than {DEPTH_MAX} levels")));
        }
        let (kind, inner) = only(value, path, &format!("an object with one query: {KINDS}"))?;
        let path = &format!("{path}.{kind}");
        match kind.as_str() {
            "match_all" => object(inner, path, |all| Ok(boosted(Ast::All, all.boost()?))),
            "match_none" => object(inner, path, |_| Ok(Ast::Nothing)),
            "match" => of_field(inner, path, "query", matching).map(Ast::with_unspaced_text),
            "match_phrase" => of_field(inner, path, "query", |target, text, options| {
                options.without_effect(&["zero_terms_query"]);
                let slop = options.number("slop")?.unwrap_or(0);
                let slop = u32::try_from(slop).ok().filter(|slop| *slop <= 100);
                let slop =
                    slop.ok_or_else(|| EsError::new(&options.at("slop"), "exceeds the limit of 100"))?;
                Ok(Ast::Phrase(target, text, slop).with_unspaced_text())
            }),
            "multi_match" => object(inner, path, multi_match).map(Ast::with_unspaced_text),
            "term" => of_field(inner, path, "value", |target, text, options| {
                // Matching is always case-insensitive.
                options.without_effect(&["case_insensitive"]);
                Ok(Ast::Word(target, text))
            }),
            "terms" => object(inner, path, terms),
            "ids" => object(inner, path, |ids| {
                let named = ids.texts("values")?.unwrap_or_default();
                Ok(Ast::any_of(named.iter().map(|id| by_id(id)).collect()))
            }),
            "range" => self.range(inner, path),
            "exists" => object(inner, path, |exists| {
                let (at, name) = (exists.at("field"), exists.required_text("field")?);
                let found = if name == "_id" { Ast::All } else { Ast::Exists(target(&name, &at)?) };
                Ok(boosted(found, exists.boost()?))
            }),
            "prefix" => of_field(inner, path, "value", |target, text, options| {
                options.without_effect(&["case_insensitive", "rewrite"]);
                Ok(Ast::Prefix(target, text))
            }),
            "wildcard" => of_field(inner, path, "value", wildcard::read),
            "fuzzy" => of_field(inner, path, "value", |target, text, options| {
                options.without_effect(&["max_expansions", "rewrite"]);
                options.only("prefix_length", &["0"], "")?;
                options.only("transpositions", &["true"], "")?;
                let fuzziness = fuzziness(options)?.unwrap_or(Fuzziness::Auto);
                Ok(fuzziness.of(&target, &text))
            }),
            "bool" => object(inner, path, |clauses| self.boolean(clauses, depth)),
            "constant_score" => object(inner, path, |constant_score| {
                let at = constant_score.at("filter");
                let filter = constant_score.take("filter").ok_or_else(|| EsError::new(&at, "is missing"))?;
                Ok(constant(self.read(filter, &at, depth + 1)?, constant_score.boost()?))
            }),
            "query_string" => object(inner, path, query_string),
            "simple_query_string" => object(inner, path, simple_query_string),
            _ => Err(EsError::new(path, format!("unsupported query: expected {KINDS}"))),
        }
    }

    fn range(self, value: &Value, path: &str) -> Result<Ast, EsError> {
        let (field, bounds) = only(value, path, "an object with one field")?;
        let path = &format!("{path}.{field}");
        let target = target(field, path)?;
        object(bounds, path, |bounds| {
            // A record has one value or a list of them, but never a range.
            bounds.only("relation", &["intersects", "within", "contains"], "")?;
            let dates = RangeDateFormat::read(bounds, self.now_ms)?;
            let (mut from, mut to) = (Bound::Unbounded, Bound::Unbounded);
            let include_lower = bounds.flag("include_lower")?.unwrap_or(true);
            let include_upper = bounds.flag("include_upper")?.unwrap_or(true);
            for (name, is_from, is_included) in [
                ("from", true, include_lower),
                ("to", false, include_upper),
                ("gte", true, true),
                ("gt", true, false),
                ("lte", false, true),
                ("lt", false, false),
            ] {
                let at = bounds.at(name);
                let Some(value) = bounds.take(name) else { continue };
                let side = if is_from { &mut from } else { &mut to };
                if *side != Bound::Unbounded {
                    return Err(EsError::new(&at, "this bound of the range is set twice"));
                }
                *side = dates.bound(&target, &scalar(value, &at)?, &at, is_from, is_included)?;
            }
            Ok(boosted(Ast::Range(target.clone(), from, to), bounds.boost()?))
        })
    }

    fn boolean(self, entries: &mut Object<'_>, depth: usize) -> Result<Ast, EsError> {
        let mut clauses = Clauses::default();
        let mut room = QueryBudget::default();
        entries.without_effect(&["adjust_pure_negative"]);
        for name in ["must", "filter", "should", "must_not"] {
            let path = entries.at(name);
            let Some(value) = entries.take(name) else { continue };
            let mut found = Vec::new();
            if let Value::Array(_) = value {
                for (index, one) in list(value, &path)?.iter().enumerate() {
                    let path = format!("{path}[{index}]");
                    found.push(room.take(self.read(one, &path, depth + 1)?, &path)?);
                }
            } else {
                found.push(room.take(self.read(value, &path, depth + 1)?, &path)?);
            }
            match name {
                "must" => clauses.must.append(&mut found),
                // A filter selects records, and adds nothing to the score.
                "filter" => clauses.must.extend(found.into_iter().map(|ast| boosted(ast, 0.0))),
                "should" => clauses.should = found,
                _ => clauses.must_not = found,
            }
        }
        let count = clauses.should.len();
        clauses.minimum = minimum(entries, count)?;
        let is_empty = clauses.must.is_empty() && count == 0 && clauses.must_not.is_empty();
        let boost = entries.boost()?;
        Ok(boosted(if is_empty { Ast::All } else { Ast::Bool(clauses) }, boost))
    }
}

/// The remaining memory budget that several queries share.
pub(crate) struct QueryBudget(usize);

impl Default for QueryBudget {
    fn default() -> Self {
        Self(BYTES_MAX)
    }
}

impl QueryBudget {
    /// Charges a query against the budget, and returns it if it fits.
    pub(crate) fn take(&mut self, ast: Ast, path: &str) -> Result<Ast, EsError> {
        self.0 = self.0.checked_sub(ast.bytes(1)).ok_or_else(|| too_large(path))?;
        Ok(ast)
    }
}

fn too_large(path: &str) -> EsError {
    EsError::new(path, "the query is too large: use fewer fields or fewer words")
}

/// The format of the dates in a range.
struct RangeDateFormat {
    formats: Option<DateFormats>,
    zone: Option<Zone>,
    now_ms: i64,
}

impl RangeDateFormat {
    fn read(bounds: &mut Object<'_>, now_ms: i64) -> Result<Self, EsError> {
        let (format, zone) = (bounds.text("format")?, zone(bounds)?);
        let formats = format.as_deref().map(DateFormats::parse).transpose();
        let formats = formats.map_err(|problem| EsError::new(&bounds.at("format"), problem))?;
        Ok(Self { formats, zone, now_ms })
    }

    /// Converts a range bound to the index's form. A date without a time is included or excluded as a whole.
    fn bound(
        &self,
        target: &QueryTarget,
        text: &str,
        path: &str,
        is_from: bool,
        is_included: bool,
    ) -> Result<Bound<String>, EsError> {
        let plain =
            if is_included { Bound::Included(text.to_owned()) } else { Bound::Excluded(text.to_owned()) };
        let is_date = match target {
            QueryTarget::Timestamp => true,
            // Only the nodes that hold the records know this field's type, so parse only text that must be a date.
            QueryTarget::Json(_) | QueryTarget::Header(_) => {
                self.formats.is_some()
                    || self.zone.is_some()
                    || text.contains("||")
                    || text.starts_with("now")
            }
            _ => false,
        };
        if !is_date {
            return Ok(plain);
        }
        let (formats, zone) = (self.formats.clone().unwrap_or_default(), self.zone.unwrap_or_default());
        let Some(time) = formats.read(text, self.now_ms, zone) else {
            if *target != QueryTarget::Timestamp && self.formats.is_none() {
                return Ok(plain);
            }
            let expected = match self.formats {
                Some(_) => "a date in the specified format",
                None => crate::time::EXPECTED,
            };
            return Err(EsError::new(path, format!("invalid value {text:?}: expected {expected}")));
        };
        let millis = if is_from == is_included { time.start_ms } else { time.end_ms };
        let is_number = *target == QueryTarget::Timestamp || text.parse::<i64>().is_ok();
        // A small number would be parsed as a year.
        let written = if is_number && (*target == QueryTarget::Timestamp || millis.abs() > 9999) {
            millis.to_string()
        } else {
            DateFormats::default().write(millis, Zone(0))
        };
        Ok(if is_included { Bound::Included(written) } else { Bound::Excluded(written) })
    }
}

/// Parses `time_zone`.
pub(crate) fn zone(entries: &mut Object<'_>) -> Result<Option<Zone>, EsError> {
    let Some(text) = entries.text("time_zone")? else { return Ok(None) };
    let zone = Zone::parse(&text).ok_or_else(|| {
        EsError::new(
            &entries.at("time_zone"),
            format!(
                "invalid value {text:?}: expected UTC or an offset such as +01:00; named time zones are \
                 not supported"
            ),
        )
    });
    zone.map(Some)
}

/// Resolves a field name.
pub(crate) fn target(name: &str, path: &str) -> Result<QueryTarget, EsError> {
    if NOT_OURS.contains(&name) {
        return Err(EsError::new(path, format!("records have no field {name}")));
    }
    if name.len() > NAME_BYTES_MAX {
        let problem = format!("a field name of {} bytes exceeds the limit of {NAME_BYTES_MAX}", name.len());
        return Err(EsError::new(path, problem));
    }
    if name == "_id" {
        return Err(EsError::new(path, "_id is supported only in ids, term, terms, match and exists"));
    }
    if name.contains(['*', '?']) && name != "*" {
        return Err(EsError::new(
            path,
            format!("field pattern {name:?} is not supported: expected a full field name, or *"),
        ));
    }
    Ok(QueryTarget::of(name))
}

/// Parses `{field: value}` or `{field: {name: value, …}}`. Every query type may have a boost.
fn of_field(
    value: &Value,
    path: &str,
    name: &'static str,
    read: impl FnOnce(QueryTarget, String, &mut Object<'_>) -> Result<Ast, EsError>,
) -> Result<Ast, EsError> {
    let (field, inner) = only(value, path, "an object with one field")?;
    let path = &format!("{path}.{field}");
    let long_form;
    let inner = if inner.is_object() {
        inner
    } else {
        scalar(inner, path)?;
        long_form = Value::Object(Map::from_iter([(name.to_owned(), inner.clone())]));
        &long_form
    };
    object(inner, path, |options| {
        let text = options.required_text(name)?;
        let boost = options.boost()?;
        if field == "_id" {
            return Ok(constant(by_id(&text), boost));
        }
        Ok(boosted(read(target(field, path)?, text, options)?, boost))
    })
}

/// Matches the record with this `_id`.
fn by_id(id: &str) -> Ast {
    let place = id.split_once('-').and_then(|(partition, offset)| {
        Some((
            partition.parse::<u32>().ok()?,
            offset.parse::<u64>().ok().filter(|at| i64::try_from(*at).is_ok())?,
        ))
    });
    let Some((partition, offset)) = place else { return Ast::Nothing };
    Ast::all_of(vec![
        Ast::Word(QueryTarget::Partition, partition.to_string()),
        Ast::Word(QueryTarget::Offset, offset.to_string()),
    ])
}

/// `match`: any of the words, or all of them with `operator: and`.
fn matching(target: QueryTarget, text: String, options: &mut Object<'_>) -> Result<Ast, EsError> {
    let all = is_and(options, "operator")?;
    options.without_effect(&[
        "lenient",
        "max_expansions",
        "fuzzy_rewrite",
        "auto_generate_synonyms_phrase_query",
    ]);
    options.only("prefix_length", &["0"], "")?;
    options.only("fuzzy_transpositions", &["true"], "")?;
    let fuzziness = fuzziness(options)?;
    let of_nothing = match options.text("zero_terms_query")?.as_deref() {
        None | Some("none") => Ast::Nothing,
        Some("all") => Ast::All,
        Some(other) => {
            let problem = format!("invalid value {other:?}: expected none or all");
            return Err(EsError::new(&options.at("zero_terms_query"), problem));
        }
    };
    let count = text.split_whitespace().count();
    let minimum = minimum(options, count)?;
    if count == 0 {
        return Ok(of_nothing);
    }
    if count > LIST_MAX {
        return Err(EsError::new(
            &options.at("query"),
            format!("{count} words exceed the limit of {LIST_MAX}"),
        ));
    }
    Ok(words(&target, &text, all, minimum, fuzziness))
}

/// Splits a text at whitespace. Each piece matches one word, or several consecutive ones.
fn words(
    target: &QueryTarget,
    text: &str,
    all: bool,
    minimum: Option<usize>,
    fuzziness: Option<Fuzziness>,
) -> Ast {
    let word = |word: &str| match fuzziness {
        None => Ast::Word(target.clone(), word.to_owned()),
        Some(fuzziness) => fuzziness.of(target, word),
    };
    let each: Vec<Ast> = text.split_whitespace().map(word).collect();
    if each.len() == 1 {
        return word(text.trim());
    }
    // A keyword field matches only the whole text.
    let whole = Ast::Word(target.clone(), text.trim().to_owned());
    let apart = if all {
        Ast::all_of(each)
    } else {
        Ast::Bool(Clauses { should: each, minimum, ..Clauses::default() })
    };
    Ast::any_of(vec![apart, whole])
}

/// The allowed edit distance.
#[derive(Clone, Copy)]
enum Fuzziness {
    /// Based on the length of the word.
    Auto,
    /// This many edits, up to 2.
    Letters(u8),
}

impl Fuzziness {
    fn of(self, target: &QueryTarget, word: &str) -> Ast {
        let letters = match self {
            Fuzziness::Letters(letters) => letters,
            Fuzziness::Auto => match word.chars().count() {
                0..=2 => 0,
                3..=5 => 1,
                _ => 2,
            },
        };
        match letters {
            0 => Ast::Word(target.clone(), word.to_owned()),
            letters => Ast::Fuzzy(target.clone(), word.to_owned(), letters),
        }
    }
}

fn fuzziness(options: &mut Object<'_>) -> Result<Option<Fuzziness>, EsError> {
    let Some(text) = options.text("fuzziness")? else { return Ok(None) };
    match text.as_str() {
        "AUTO" | "auto" | "AUTO:3,6" => Ok(Some(Fuzziness::Auto)),
        "0" | "0.0" => Ok(Some(Fuzziness::Letters(0))),
        "1" | "1.0" => Ok(Some(Fuzziness::Letters(1))),
        "2" | "2.0" => Ok(Some(Fuzziness::Letters(2))),
        _ => Err(EsError::new(
            &options.at("fuzziness"),
            format!("invalid value {text:?}: expected 0, 1, 2 or AUTO"),
        )),
    }
}

/// Parses the minimum number of `count` queries that must match: `2`, `-1` for all but one, `75%`, `-25%`.
fn minimum(entries: &mut Object<'_>, count: usize) -> Result<Option<usize>, EsError> {
    let Some(text) = entries.text("minimum_should_match")? else { return Ok(None) };
    let all = i64::try_from(count).unwrap_or(i64::MAX);
    let number = match text.strip_suffix('%') {
        Some(percent) => percent
            .parse::<i64>()
            .ok()
            .filter(|percent| (-100..=100).contains(percent))
            .map(|percent| percent.signum() * (all.saturating_mul(percent.abs()) / 100)),
        None => text.parse::<i64>().ok(),
    };
    let is_rest = text.starts_with('-');
    let number = number.map(|number| if is_rest { all.saturating_add(number).max(0) } else { number });
    let number = number.and_then(|number| usize::try_from(number).ok());
    number.map(Some).ok_or_else(|| {
        let problem =
            format!("invalid value {text:?}: expected a number such as 2 or -1, or a percentage such as 75%");
        EsError::new(&entries.at("minimum_should_match"), problem)
    })
}

/// Returns true for `and`; the default is `or`.
fn is_and(entries: &mut Object<'_>, name: &'static str) -> Result<bool, EsError> {
    match entries.text(name)?.map(|text| text.to_ascii_lowercase()).as_deref() {
        None | Some("or") => Ok(false),
        Some("and") => Ok(true),
        Some(other) => {
            Err(EsError::new(&entries.at(name), format!("invalid value {other:?}: expected AND or OR")))
        }
    }
}

/// Parses fields with their boosts, such as `title^3`.
fn weighted(fields: Option<Vec<String>>, path: &str) -> Result<Vec<(QueryTarget, f32)>, EsError> {
    let read = |field: &String| {
        let (name, weight) = field.split_once('^').unwrap_or((field.as_str(), "1"));
        let weight = weight.parse::<f32>().ok().filter(|weight| (0.0..=1e6).contains(weight));
        let weight = weight.ok_or_else(|| {
            EsError::new(
                path,
                format!(
                    "invalid field {field:?}: expected a field name with an optional boost, such as title^3"
                ),
            )
        })?;
        Ok((target(name, path)?, weight))
    };
    fields.iter().flatten().map(read).collect()
}

fn multi_match(options: &mut Object<'_>) -> Result<Ast, EsError> {
    let text = options.required_text("query")?;
    let mut fields = weighted(options.texts("fields")?, &options.at("fields"))?;
    if fields.is_empty() {
        fields.push((QueryTarget::Any, 1.0));
    }
    let kind = options.text("type")?;
    options.without_effect(&[
        "lenient",
        "max_expansions",
        "tie_breaker",
        "auto_generate_synonyms_phrase_query",
    ]);
    options.only("prefix_length", &["0"], "")?;
    let all = is_and(options, "operator")?;
    let fuzziness = fuzziness(options)?;
    let minimum = minimum(options, text.split_whitespace().count())?;
    let slop = options.number("slop")?.unwrap_or(0);
    let one = |target: &QueryTarget| match kind.as_deref() {
        None | Some("best_fields" | "most_fields") => Ok(words(target, &text, all, minimum, fuzziness)),
        Some("phrase") => {
            Ok(Ast::Phrase(target.clone(), text.clone(), u32::try_from(slop).unwrap_or(100).min(100)))
        }
        Some(other) => Err(EsError::new(
            &options.at("type"),
            format!("invalid value {other:?}: expected best_fields, most_fields or phrase"),
        )),
    };
    let (mut room, at) = (QueryBudget::default(), options.at("fields"));
    let any = fields.iter().map(|(target, weight)| room.take(boosted(one(target)?, *weight), &at));
    let any = any.collect::<Result<_, EsError>>()?;
    if text.trim().is_empty() {
        return Ok(Ast::Nothing);
    }
    let boost = options.boost()?;
    Ok(boosted(Ast::any_of(any), boost))
}

fn terms(entries: &mut Object<'_>) -> Result<Ast, EsError> {
    let boost = entries.boost()?;
    let names = entries.names();
    let [field] = names.as_slice() else {
        return Err(EsError::new(
            &entries.at("terms"),
            format!("found {} fields: expected exactly one", names.len()),
        ));
    };
    let path = entries.at(field);
    let Some(values) = entries.take_any(field) else { return Ok(Ast::Nothing) };
    let values = list(values, &path)?.iter().map(|value| scalar(value, &path));
    let target = if *field == "_id" { None } else { Some(target(field, &path)?) };
    let one = |text: String| match &target {
        Some(target) => Ast::Word(target.clone(), text),
        None => by_id(&text),
    };
    Ok(constant(Ast::any_of(values.map(|value| value.map(one)).collect::<Result<_, _>>()?), boost))
}

fn query_string(options: &mut Object<'_>) -> Result<Ast, EsError> {
    let text = options.required_text("query")?;
    let fields = fields_of_text(options)?;
    let all = is_and(options, "default_operator")?;
    options.without_effect(&[
        "analyze_wildcard",
        "allow_leading_wildcard",
        "lenient",
        "fuzzy_max_expansions",
        "max_determinized_states",
        "enable_position_increments",
        "auto_generate_synonyms_phrase_query",
        "rewrite",
        "tie_breaker",
    ]);
    options.only("phrase_slop", &["0"], "")?;
    options.only("fuzzy_prefix_length", &["0"], "")?;
    options.only("fuzzy_transpositions", &["true"], "")?;
    options.only("escape", &["false"], "")?;
    options.only("type", &["best_fields", "most_fields"], "")?;
    if zone(options)?.is_some_and(|zone| zone != Zone(0)) {
        let problem = "only UTC is supported: write times with their offset, as in 2026-11-25T12:00:00+01:00";
        return Err(EsError::new(&options.at("time_zone"), problem));
    }
    let found = of_text(&text, all, &fields, &options.at("query"))?;
    Ok(boosted(found, options.boost()?))
}

/// Parses a query in Lucene syntax. Also used for the `q` parameter.
pub(crate) fn of_text(
    text: &str,
    all: bool,
    fields: &[(QueryTarget, f32)],
    path: &str,
) -> Result<Ast, EsError> {
    let found = parse_lucene(text, Lucene { all }).map_err(|error| EsError::new(path, error.to_string()))?;
    in_fields(found, fields, path)
}

/// Applies default fields to the clauses that name none.
fn in_fields(found: Ast, fields: &[(QueryTarget, f32)], path: &str) -> Result<Ast, EsError> {
    match fields {
        [] => Ok(found.with_unspaced_text()),
        _ if found.bytes(fields.len()) > BYTES_MAX => Err(too_large(path)),
        _ => Ok(found.in_fields(fields).with_unspaced_text()),
    }
}

fn fields_of_text(options: &mut Object<'_>) -> Result<Vec<(QueryTarget, f32)>, EsError> {
    let mut fields = weighted(options.texts("fields")?, &options.at("fields"))?;
    let at = options.at("default_field");
    if let Some(field) = options.text("default_field")? {
        fields.push((target(&field, &at)?, 1.0));
    }
    Ok(fields)
}

fn simple_query_string(options: &mut Object<'_>) -> Result<Ast, EsError> {
    let text = options.required_text("query")?;
    let fields = fields_of_text(options)?;
    let all = is_and(options, "default_operator")?;
    options.without_effect(&[
        "analyze_wildcard",
        "lenient",
        "fuzzy_max_expansions",
        "auto_generate_synonyms_phrase_query",
    ]);
    options.only("flags", &["ALL", "-1"], "")?;
    options.only("fuzzy_prefix_length", &["0"], "")?;
    options.only("fuzzy_transpositions", &["true"], "")?;
    let found = simple::parse(&text, all).map_err(|problem| EsError::new(&options.at("query"), problem))?;
    let found = in_fields(found, &fields, &options.at("query"))?;
    Ok(boosted(found, options.boost()?))
}

/// Multiplies the score.
fn boosted(ast: Ast, boost: f32) -> Ast {
    if boost == 1.0 { ast } else { Ast::Boost(Box::new(ast), boost) }
}

/// Gives every match the same score.
fn constant(ast: Ast, score: f32) -> Ast {
    Ast::Constant(Box::new(ast), score)
}

/// Returns the only entry of an object.
fn only<'a>(value: &'a Value, path: &str, expected: &str) -> Result<(&'a String, &'a Value), EsError> {
    let entries = value.as_object().filter(|entries| entries.len() == 1);
    let entry = entries.and_then(|entries| entries.iter().next());
    entry.ok_or_else(|| EsError::new(path, format!("invalid value {}: expected {expected}", short(value))))
}

fn list<'a>(value: &'a Value, path: &str) -> Result<&'a Vec<Value>, EsError> {
    let list = value
        .as_array()
        .ok_or_else(|| EsError::new(path, format!("invalid value {}: expected an array", short(value))))?;
    if list.len() > LIST_MAX {
        return Err(EsError::new(path, format!("{} entries exceed the limit of {LIST_MAX}", list.len())));
    }
    Ok(list)
}

#[cfg(test)]
mod tests {
    use chronik_base::Random;

    use serde_json::json;

    use super::*;

    fn read(value: &Value, path: &str, depth: usize) -> Result<Ast, EsError> {
        Queries { now_ms: 0 }.read(value, path, depth)
    }

    fn word(name: &str, text: &str) -> Ast {
        Ast::Word(QueryTarget::of(name), text.to_owned())
    }

    #[test]
    fn queries_are_read() {
        let query = json!({"bool": {
            "must": [{"term": {"level": "error"}}, {"range": {"n": {"gte": 3, "lt": 9}}}],
            "filter": {"exists": {"field": "user"}},
            "must_not": [{"prefix": {"key": {"value": "a"}}}],
            "should": [{"match": {"msg": {"query": "a b", "operator": "and"}}}],
            "minimum_should_match": 1
        }});
        let mut clauses = match read(&query, "query", 0).unwrap() {
            Ast::Bool(clauses) => clauses,
            other => panic!("{other:?}"),
        };
        clauses.must.sort_by_key(|ast| format!("{ast:?}"));
        assert_eq!(
            clauses.must,
            [
                // Filters do not affect the score.
                boosted(Ast::Exists(QueryTarget::of("user")), 0.0),
                Ast::Range(
                    QueryTarget::of("n"),
                    Bound::Included("3".to_owned()),
                    Bound::Excluded("9".to_owned())
                ),
                word("level", "error"),
            ]
        );
        assert_eq!(clauses.must_not, [Ast::Prefix(QueryTarget::Key, "a".to_owned())]);
        assert_eq!(
            clauses.should,
            [Ast::any_of(vec![Ast::all_of(vec![word("msg", "a"), word("msg", "b")]), word("msg", "a b")])]
        );
        assert_eq!(clauses.minimum, Some(1));
    }

    #[test]
    fn errors_have_a_path() {
        let cases = [
            (json!({"bool": {"must": [{"regexp": {"a": "b"}}]}}), "query.bool.must[0].regexp"),
            (json!({"term": {"a": []}}), "query.term.a"),
            (json!({"range": {"a": {"above": 1}}}), "query.range.a.above"),
            (json!([]), "query"),
            (json!({"query_string": {"query": "a AND"}}), "query.query_string.query"),
        ];
        for (query, path) in cases {
            assert_eq!(read(&query, "query", 0).unwrap_err().path, path);
        }
        let mut deep = json!({"match_all": {}});
        for _ in 0..100 {
            deep = json!({"bool": {"must": deep}});
        }
        assert!(read(&deep, "query", 0).unwrap_err().problem.contains("deep"));
    }

    #[test]
    fn a_query_takes_no_more_memory_than_a_search_may() {
        let (words, fields) = ("a ".repeat(100_000), vec!["b"; 100_000]);
        let (some, one) = ("a ".repeat(1_000), json!({"match": {"*": "a ".repeat(500)}}));
        for (query, path) in [
            (json!({"multi_match": {"query": words, "fields": fields}}), "query.multi_match.fields"),
            (json!({"query_string": {"query": "a b", "fields": fields}}), "query.query_string.query"),
            (
                json!({"simple_query_string": {"query": "a b", "fields": fields}}),
                "query.simple_query_string.query",
            ),
            (json!({"bool": {"should": vec![json!({"match": {"b": some}}); 100]}}), "query.bool.should["),
            (json!({"bool": {"should": vec![one; 10]}}), "query"),
        ] {
            let error = read(&query, "query", 0).unwrap_err();
            assert!(error.path.starts_with(path) && error.problem.contains("too large"), "{error}");
        }
        let named = json!({"terms": {"b": vec!["customer-0000001"; 1_000]}});
        for query in [
            json!({"multi_match": {"query": "a b c d e", "fields": vec!["b"; 256]}}),
            json!({"bool": {"filter": [named, named, {"match": {"*": "a ".repeat(100)}}]}}),
        ] {
            assert!(read(&query, "query", 0).is_ok());
        }
    }

    /// Random JSON built from the keywords of the query DSL.
    fn made_up(random: &mut Random, depth: usize) -> Value {
        let names = [
            "bool",
            "must",
            "should",
            "term",
            "range",
            "match",
            "terms",
            "a",
            "gte",
            "query",
            "filter",
            "query_string",
            "prefix",
        ];
        match random.below(if depth > 5 { 4 } else { 10 }) {
            0 => Value::Null,
            1 => json!(random.below(5)),
            2 => json!(random.pick(&names)),
            3 => json!(random.pick(&["a*", "(", "~", "x:1"])),
            4 | 5 => (0..random.below(3)).map(|_| made_up(random, depth + 1)).collect::<Vec<_>>().into(),
            _ => {
                let count = 1 + random.below(2);
                let mut entries = Map::new();
                for _ in 0..count {
                    let name = random.pick(&names);
                    entries.insert(name.to_owned(), made_up(random, depth + 1));
                }
                Value::Object(entries)
            }
        }
    }

    #[test]
    fn arbitrary_json_is_parsed_or_rejected() {
        let mut random = Random::new(7);
        let mut read_ones = 0;
        for _ in 0..50_000 {
            read_ones += usize::from(read(&made_up(&mut random, 0), "query", 0).is_ok());
        }
        assert!(read_ones > 10, "{read_ones}");
    }
}
