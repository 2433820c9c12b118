//! Explains why a query may have no matches: syntax from another language, a field that recent records lack, or part of
//! a word.

use std::ops::Range;
use std::sync::Arc;

use chronik_http::ApiError;
use chronik_search::{FieldNames, with_wildcards};
use maud::{Html, html};

use super::filter::RecordFilter;
use super::find::TopicAccess;
use super::formats::{KEY_FORMAT, KEY_WINDOW, VALUE_FORMAT};
use super::query::{COLUMN_BYTES_MAX, COLUMNS_MAX, QueryLink, RecordQuery};
use super::rows::{self, RecordRow};
use crate::form::{Form, without_grouping};

/// The number of recent records whose fields are compared with those of the query.
const SAMPLED_RECORDS: usize = 20;

/// The names that queries have for a record's own parts.
const RECORD_PARTS: [&str; 5] = ["key", "value", "timestamp", "partition", "offset"];

/// Operators of other languages, each with the sign before the field and the operator that a query has instead.
const OPERATORS: [(&str, &str, &str); 5] =
    [("==", "", ":"), ("=", "", ":"), ("!=", "-", ":"), (">", "", ":>"), ("<", "", ":<")];

/// Returns the hints for the query of `form`, which matched nothing.
pub(super) async fn for_no_matches(
    access: &TopicAccess<'_>,
    form: &Form,
    partitions: Range<i32>,
) -> Result<Html, ApiError> {
    let typed = form.text("q").unwrap_or_default();
    let mut named: Vec<String> = Vec::new();
    corrected(typed, &mut |name| {
        let is_new = is_decoded_field(name) && !named.iter().any(|known| known == name);
        named.extend((is_new && named.len() < COLUMNS_MAX).then(|| name.to_owned()));
        name.to_owned()
    });
    let mut sample = Vec::new();
    let columns = named.clone();
    if !columns.is_empty() {
        let newest = QueryLink::first_page(form)
            .without(|name, _| ![KEY_FORMAT, KEY_WINDOW, VALUE_FORMAT].contains(&name));
        let newest = columns.iter().fold(newest, |link, name| link.with("column", name));
        let newest = Form::of_query(newest.href().trim_start_matches('?'));
        let query = RecordQuery { limit: SAMPLED_RECORDS, partitions, ..RecordQuery::of(&newest, 1)? };
        let everything = Arc::new(RecordFilter::of(access.console, access.topic, &newest).await?);
        sample = access.find(&query, &everything).await?.rows;
    }
    let has_field = |name: &str| {
        let column = columns.iter().position(|column| column == name);
        column.is_some_and(|column| sample.iter().any(|row: &RecordRow| row.has_cell(column)))
    };
    named.retain(|name| !sample.is_empty() && !has_field(name));
    let fields = rows::suggestions(&sample);
    let suggestion = corrected(typed, &mut |name| {
        if !named.iter().any(|missing| missing == name) {
            return name.to_owned();
        }
        let letters = |name: &str| name.replace('_', "").to_lowercase();
        fields.iter().copied().find(|field| letters(field) == letters(name)).unwrap_or(name).to_owned()
    });
    let is_usable = suggestion != typed
        && access.console.search.matcher(access.topic, &suggestion, &FieldNames::default()).is_ok();
    let widened = with_wildcards(typed).filter(|_| !is_usable && named.is_empty());
    let link =
        |query: &str| QueryLink::first_page(form).without(|name, _| name == "q").with("q", query).href();
    Ok(html! {
        @if !named.is_empty() {
            p.hint {
                "The newest records have no field " (code_list(named.iter().map(String::as_str), " or ")) "."
                @if !fields.is_empty() {
                    " Their fields include " (code_list(fields.iter().copied(), ", ")) "."
                }
            }
        }
        @if is_usable { p { "Did you mean " a href=(link(&suggestion)) { (suggestion) } "?" } }
        @if let Some(query) = widened {
            p { "Only whole words match. To scan for text within words, search for " a href=(link(&query)) { (query) } "." }
        }
    })
}

fn code_list<'a>(names: impl Iterator<Item = &'a str>, separator: &str) -> Html {
    html! { @for (at, name) in names.enumerate() { @if at > 0 { (separator) } code { (name) } } }
}

/// Returns whether a name is that of a value's field or of a header, in the form that a column has.
fn is_decoded_field(name: &str) -> bool {
    let is_alias = name.starts_with(['_', '@']) || name.ends_with(".keyword");
    !is_alias && !RECORD_PARTS.contains(&name) && name.len() <= COLUMN_BYTES_MAX
}

/// Corrects the operators and grouped digits of a query, and passes its field names through `rename`. Phrases and words
/// with escapes are unchanged.
fn corrected(query: &str, rename: &mut dyn FnMut(&str) -> String) -> String {
    let (mut result, mut rest) = (String::new(), query);
    while !rest.is_empty() {
        let (unquoted, quoted) = rest.split_at(unescaped_quote(rest).unwrap_or(rest.len()));
        let length = quoted.get(1..).and_then(unescaped_quote).map_or(quoted.len(), |end| end + 2);
        let phrase;
        (phrase, rest) = quoted.split_at(length);
        let spaced = ["==", "=", "!=", ">=", "<=", ">", "<"].into_iter();
        let unquoted = spaced.fold(unquoted.to_owned(), |text, it| text.replace(&format!(" {it} "), it));
        let is_boundary = |c: char| c.is_whitespace() || "()[]{}".contains(c);
        for piece in unquoted.split_inclusive(is_boundary) {
            let word = piece.trim_end_matches(is_boundary);
            let boundary = piece.strip_prefix(word).unwrap_or_default();
            let precedes_value =
                matches!(boundary, "(" | "[" | "{") || boundary.is_empty() && !phrase.is_empty();
            result += &corrected_word(word, precedes_value, rename);
            result += boundary;
        }
        result += phrase;
    }
    result
}

fn unescaped_quote(text: &str) -> Option<usize> {
    let mut is_escaped = false;
    text.bytes().position(|byte| {
        let is_quote = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        is_quote
    })
}

/// Corrects one word. With `precedes_value`, its value may be the phrase, group or range that follows.
fn corrected_word(word: &str, precedes_value: bool, rename: &mut dyn FnMut(&str) -> String) -> String {
    if word.contains('\\') {
        return word.to_owned();
    }
    let clause = word.trim_start_matches(['-', '+', '!']);
    let sign = word.strip_suffix(clause).unwrap_or_default();
    let is_name = |c: char| c.is_alphanumeric() || "_.-@".contains(c);
    let (name, rest) = clause.split_at(clause.find(|c| !is_name(c)).unwrap_or(clause.len()));
    let mut operators = [(":", "", ":")].into_iter().chain(OPERATORS);
    let split =
        operators.find_map(|(typed, sign, operator)| Some((sign, operator, rest.strip_prefix(typed)?)));
    let ungrouped = |value: &str| {
        let number = value.trim_start_matches(['<', '>', '=']);
        format!("{}{}", value.strip_suffix(number).unwrap_or_default(), without_grouping(number))
    };
    match split.filter(|(.., value)| !name.is_empty() && (precedes_value || !value.is_empty())) {
        Some((negation, operator, value)) => {
            format!("{sign}{negation}{}{operator}{}", rename(name), ungrouped(value))
        }
        None => ungrouped(word),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operators_grouped_digits_and_names_are_corrected() {
        for (typed, expected) in [
            ("status=SHIPPED", "status:SHIPPED"),
            ("status == NEW OR (a!=1 -b=2)", "status:NEW OR (-a:1 -b:2)"),
            (r#"city="a=\"b 1,000" état=(x OR y)"#, r#"city:"a=\"b 1,000" état:(x OR y)"#),
            ("4,711 price>=1,000 n:<2,000 n:[1,000 TO 2,000]", "4711 price:>=1000 n:<2000 n:[1000 TO 2000]"),
            ("order_id=4,711 ship_to.zip_code:a_b", "orderid:4711 shipto.zipcode:a_b"),
        ] {
            assert_eq!(corrected(typed, &mut |name| name.replace('_', "")), expected);
        }
        for valid in ["", "1,5", "key:a=b", "YQ== x", r"a\=b", "=a", "\"open=1", "a  b\u{a0}c", "\""] {
            assert_eq!(corrected(valid, &mut |name| name.replace('_', "")), valid);
        }
    }
}
