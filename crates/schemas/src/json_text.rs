//! JSON schema text: parses it within limits, and prints it exactly as JVM registries do, because clients compare the
//! texts.

use std::fmt::Write as _;

use serde_json::{Number, Value};

use crate::InvalidSchema;

/// The maximum size of a schema text, in bytes. This is the default record size limit, and registries store schemas in
/// records.
const MAX_TEXT: usize = 1024 * 1024;

/// Parses a schema text. Accepts C-style comments, as Avro's own parser does.
pub(crate) fn read(text: &str) -> Result<Value, InvalidSchema> {
    check_length(text)?;
    parse(text).or_else(|error| match without_comments(text) {
        Some(bare) => parse(&bare),
        None => Err(error),
    })
}

/// Rejects a schema text that is too long.
pub(crate) fn check_length(text: &str) -> Result<(), InvalidSchema> {
    if text.len() <= MAX_TEXT {
        return Ok(());
    }
    Err(InvalidSchema(format!(
        "the schema has {} bytes, which exceeds the limit of {MAX_TEXT}; move parts of it to referenced \
         schemas",
        text.len()
    )))
}

/// Parses JSON without comments, of any length.
pub(crate) fn parse(text: &str) -> Result<Value, InvalidSchema> {
    crate::parse_stored_value(text.as_bytes())
        .map_err(|error| InvalidSchema(format!("the schema is not valid JSON: {error}")))
}

/// Replaces comments with spaces. Returns `None` if the text has no comments.
fn without_comments(text: &str) -> Option<String> {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    let mut quoted = false;
    let mut found = false;
    while let Some(next) = rest.chars().next() {
        let comment = if quoted {
            None
        } else if rest.starts_with("//") {
            Some(rest.find('\n').unwrap_or(rest.len()))
        } else if rest.starts_with("/*") {
            let end = rest.get(2..).and_then(|comment| comment.find("*/"));
            Some(end.map_or(rest.len(), |at| at + 4))
        } else {
            None
        };
        let taken = match comment {
            Some(length) => {
                found = true;
                out.push(' ');
                length
            }
            None => {
                let escaped =
                    if quoted && next == '\\' { rest.chars().nth(1).map_or(0, char::len_utf8) } else { 0 };
                quoted ^= next == '"';
                let length = next.len_utf8() + escaped;
                out.push_str(rest.get(..length).unwrap_or_default());
                length
            }
        };
        rest = rest.get(taken..).unwrap_or_default();
    }
    found.then_some(out)
}

/// Writes a value without whitespace.
pub(crate) fn write(out: &mut String, value: &Value) {
    write_with(out, value, &write_number);
}

/// Writes a value without whitespace, using `number` for its numbers.
pub(crate) fn write_with(out: &mut String, value: &Value, number: &dyn Fn(&mut String, &Number)) {
    match value {
        Value::Null => out.push_str("null"),
        Value::Bool(true) => out.push_str("true"),
        Value::Bool(false) => out.push_str("false"),
        Value::Number(value) => number(out, value),
        Value::String(text) => write_string(out, text),
        Value::Array(items) => write_list(out, items, |out, item| write_with(out, item, number)),
        Value::Object(fields) => {
            out.push('{');
            for (at, (name, value)) in fields.iter().enumerate() {
                if at > 0 {
                    out.push(',');
                }
                write_string(out, name);
                out.push(':');
                write_with(out, value, number);
            }
            out.push('}');
        }
    }
}

/// Writes an array.
pub(crate) fn write_list<T>(out: &mut String, items: &[T], each: impl Fn(&mut String, &T)) {
    out.push('[');
    for (at, item) in items.iter().enumerate() {
        if at > 0 {
            out.push(',');
        }
        each(out, item);
    }
    out.push(']');
}

/// Writes a string with its quotes.
pub(crate) fn write_string(out: &mut String, text: &str) {
    out.push('"');
    for each in text.chars() {
        match each {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            control if control < ' ' => {
                let _ = write!(out, "\\u{:04X}", u32::from(control));
            }
            other => out.push(other),
        }
    }
    out.push('"');
}

/// Writes a number as Avro's Java library does: an integer with all its digits, anything else as a double.
pub(crate) fn write_number(out: &mut String, number: &Number) {
    if number.is_f64() || number.as_str() == "-0" {
        write_rounded(out, number);
    } else {
        out.push_str(number.as_str());
    }
}

/// Writes a number as a double, unless it is a 64-bit integer or beyond the range of doubles.
pub(crate) fn write_rounded(out: &mut String, number: &Number) {
    let is_integer = (number.is_i64() || number.is_u64()) && number.as_str() != "-0";
    match number.as_f64().filter(|_| !is_integer) {
        Some(double) => write_double(out, double),
        None => out.push_str(number.as_str()),
    }
}

/// Returns the canonical text of an Avro schema with its long integers rounded, if it may have any.
pub(crate) fn rounded(canonical: &str) -> Option<String> {
    canonical.split(|each: char| !each.is_ascii_digit()).find(|digits| digits.len() >= 19)?;
    let mut out = String::new();
    write_with(&mut out, &parse(canonical).ok()?, &write_rounded);
    Some(out)
}

/// Writes a number as Java's `Double.toString` does: in decimal notation from 0.001 to 10,000,000, otherwise with an
/// exponent.
fn write_double(out: &mut String, number: f64) {
    let size = number.abs();
    if size == 0.0 || (1e-3..1e7).contains(&size) {
        let _ = write!(out, "{number:?}");
        return;
    }
    let text = format!("{number:e}");
    let (digits, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    let point = if digits.contains('.') { "" } else { ".0" };
    let _ = write!(out, "{digits}{point}E{exponent}");
}

/// Returns the value with sorted object keys.
pub(crate) fn sorted(value: &Value) -> Value {
    match value {
        Value::Array(list) => list.iter().map(sorted).collect(),
        Value::Object(map) => {
            let mut entries: Vec<_> = map.iter().map(|(name, value)| (name.clone(), sorted(value))).collect();
            entries.sort_by(|one, other| one.0.cmp(&other.0));
            Value::Object(entries.into_iter().collect())
        }
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::json_value::MAX_DEPTH;

    fn written(value: &Value) -> String {
        let mut out = String::new();
        write(&mut out, value);
        out
    }

    #[test]
    fn numbers_look_as_in_java() {
        let cases = [
            (json!(0.0), "0.0"),
            (json!(-0.5), "-0.5"),
            (json!(0.001), "0.001"),
            (json!(0.0001), "1.0E-4"),
            (json!(9_999_999.5), "9999999.5"),
            (json!(1e7), "1.0E7"),
            (json!(1.25e30), "1.25E30"),
            (json!(-7), "-7"),
            (json!(u64::MAX), "18446744073709551615"),
            (json!(u128::MAX), "340282366920938463463374607431768211455"),
            (parse("[-0,0.10,3.141592653589793238]").unwrap(), "[-0.0,0.1,3.141592653589793]"),
        ];
        for (value, text) in cases {
            assert_eq!(written(&value), text);
        }
    }

    #[test]
    fn control_characters_are_escaped_in_capitals() {
        assert_eq!(written(&json!("a\"\\\n\u{1f}\u{7f}é")), "\"a\\\"\\\\\\n\\u001F\u{7f}é\"");
    }

    #[test]
    fn comments_are_stripped_outside_of_strings() {
        let text = "// one\n{\"a\": /* two */ \"http://x/*\\\"//\"} // three";
        assert_eq!(read(text), Ok(json!({"a": "http://x/*\"//"})));
        assert_eq!(read("/*///\n text\n ///*/ 1"), Ok(json!(1)));
        assert!(read("{\"a\" 1}").is_err());
        assert!(read("/*").is_err());
    }

    #[test]
    fn too_large_or_too_deep_input_is_rejected() {
        assert!(read(&" ".repeat(MAX_TEXT + 1)).is_err_and(|error| error.0.contains("limit")));
        let deep = |levels: usize| format!("{}{}", "[".repeat(levels), "]".repeat(levels));
        assert!(read(&deep(MAX_DEPTH)).is_ok());
        assert!(read(&deep(MAX_DEPTH + 1)).is_err());
    }
}
