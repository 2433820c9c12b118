//! The parser of JSON keys and values.
//!
//! `serde_json` alone is not enough. It has no limit on the number of values, it drops the first of two values with the
//! same key, and it reads an object with one of its private keys, such as `$serde_json::private::Number`, as a number.

use std::fmt::Write as _;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::map::Entry;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

/// The maximum number of values in a text. Two bytes of text can be a value that takes 72 bytes of memory or more. A
/// record of the default `message.max.bytes` has fewer.
const MAX_VALUES: usize = 1_000_000;

/// The maximum nesting depth of JSON, which is also that of `serde_json`.
pub(crate) const MAX_DEPTH: usize = 127;

/// Why a text cannot be parsed, and where.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{problem} at line {line} column {column}")]
pub struct InvalidJson {
    /// The cause, without its position.
    pub problem: String,
    /// The line, from 1.
    pub line: usize,
    /// The byte within the line, from 1.
    pub column: usize,
}

/// Parses a key or value that is about to be written. Numbers keep all their digits, and objects their order. A
/// leading byte order mark is skipped.
///
/// # Errors
/// The text is not JSON, nests deeper than 127 levels, has more than a million values, or repeats a key in an object.
pub fn parse_value(json: &[u8]) -> Result<Value, InvalidJson> {
    JsonParser::new(json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json), true).document()
}

/// Parses a key or value that is already in a topic. Like [`parse_value`], but the last value of a repeated key wins,
/// as it does for the topic's consumers.
///
/// # Errors
/// The text is not JSON, nests deeper than 127 levels, or has more than a million values.
pub fn parse_stored_value(json: &[u8]) -> Result<Value, InvalidJson> {
    JsonParser::new(json, false).document()
}

/// Applies [`parse_value`] to a field of a JSON request, with `#[serde(deserialize_with)]`.
///
/// # Errors
/// As for [`parse_value`].
pub fn deserialize_value<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Value, D::Error> {
    let raw = Box::<RawValue>::deserialize(deserializer)?;
    // The deserializer adds the position within the whole request.
    parse_value(raw.get().as_bytes()).map_err(|error| D::Error::custom(error.problem))
}

struct JsonParser<'a> {
    json: &'a [u8],
    /// The offset of the next byte.
    at: usize,
    values: usize,
    rejects_duplicates: bool,
}

impl<'a> JsonParser<'a> {
    fn new(json: &'a [u8], rejects_duplicates: bool) -> Self {
        Self { json, at: 0, values: 0, rejects_duplicates }
    }

    fn document(mut self) -> Result<Value, InvalidJson> {
        let value = self.value(0)?;
        if self.peek().is_some() { Err(self.error("trailing characters")) } else { Ok(value) }
    }

    fn value(&mut self, depth: usize) -> Result<Value, InvalidJson> {
        self.values += 1;
        if self.values > MAX_VALUES {
            return Err(self.error(format!("the number of values exceeds the limit of {MAX_VALUES}")));
        }
        match self.peek() {
            Some(b'[' | b'{') if depth >= MAX_DEPTH => {
                Err(self.error(format!("the nesting exceeds the limit of {MAX_DEPTH} levels")))
            }
            Some(b'[') => self.array(depth + 1),
            Some(b'{') => self.object(depth + 1),
            Some(b'"') => self.string().map(Value::String),
            Some(b'-' | b'0'..=b'9') => self.number(),
            _ if self.skip(b"null") => Ok(Value::Null),
            _ if self.skip(b"true") => Ok(Value::Bool(true)),
            _ if self.skip(b"false") => Ok(Value::Bool(false)),
            _ => Err(self.error("expected value")),
        }
    }

    fn array(&mut self, depth: usize) -> Result<Value, InvalidJson> {
        self.at += 1;
        let mut items = Vec::new();
        while !self.skip(b"]") {
            if !items.is_empty() && !self.skip(b",") {
                return Err(self.error("expected `,` or `]`"));
            }
            items.push(self.value(depth)?);
        }
        Ok(Value::Array(items))
    }

    fn object(&mut self, depth: usize) -> Result<Value, InvalidJson> {
        self.at += 1;
        let mut fields = Map::new();
        while !self.skip(b"}") {
            if !fields.is_empty() && !self.skip(b",") {
                return Err(self.error("expected `,` or `}`"));
            }
            if self.peek() != Some(b'"') {
                return Err(self.error("expected a key in double quotes"));
            }
            let start = self.at;
            let entry = fields.entry(self.string()?);
            if self.rejects_duplicates && matches!(entry, Entry::Occupied(_)) {
                self.at = start;
                return Err(self.error(format!("duplicate key {}", short(&entry.key().as_str().into()))));
            }
            if !self.skip(b":") {
                return Err(self.error("expected `:`"));
            }
            *entry.or_insert(Value::Null) = self.value(depth)?;
        }
        Ok(Value::Object(fields))
    }

    fn string(&mut self) -> Result<String, InvalidJson> {
        let mut strings = serde_json::Deserializer::from_slice(self.rest()).into_iter::<String>();
        match strings.next() {
            Some(Ok(text)) => {
                self.at += strings.byte_offset();
                Ok(text)
            }
            Some(Err(error)) if !error.is_eof() => {
                let message = error.to_string();
                Err(self.error(format!(
                    "invalid string: {}",
                    message.split(" at line ").next().unwrap_or_default()
                )))
            }
            _ => Err(self.error("the string has no closing quote")),
        }
    }

    fn number(&mut self) -> Result<Value, InvalidJson> {
        let is_other = |byte: &u8| !matches!(byte, b'0'..=b'9' | b'+' | b'-' | b'.' | b'e' | b'E');
        let token = self.rest().split(is_other).next().unwrap_or_default();
        let number = std::str::from_utf8(token).ok().and_then(|text| text.parse().ok());
        let number = number.ok_or_else(|| self.error("invalid number"))?;
        self.at += token.len();
        Ok(Value::Number(number))
    }

    fn rest(&self) -> &'a [u8] {
        self.json.get(self.at..).unwrap_or_default()
    }

    /// Skips whitespace, and returns the next byte.
    fn peek(&mut self) -> Option<u8> {
        while let Some(b' ' | b'\n' | b'\r' | b'\t') = self.json.get(self.at) {
            self.at += 1;
        }
        self.json.get(self.at).copied()
    }

    /// Skips a token, if it comes next.
    fn skip(&mut self, token: &[u8]) -> bool {
        let is_next = self.peek().is_some() && self.rest().starts_with(token);
        if is_next {
            self.at += token.len();
        }
        is_next
    }

    fn error(&self, problem: impl Into<String>) -> InvalidJson {
        let lines = self.json.get(..self.at).unwrap_or_default().split(|byte| *byte == b'\n');
        let (line, before) = lines.fold((0, 0), |(count, _), line| (count + 1, line.len()));
        InvalidJson { problem: problem.into(), line, column: before + 1 }
    }
}

/// Formats JSON for a message, truncating it if it is long.
pub(crate) fn short(json: &Value) -> String {
    struct Beginning(String);
    impl std::fmt::Write for Beginning {
        fn write_str(&mut self, text: &str) -> std::fmt::Result {
            let room = 200usize.saturating_sub(self.0.len());
            if text.len() <= room {
                self.0.push_str(text);
                return Ok(());
            }
            let end = (0..=room).rev().find(|end| text.is_char_boundary(*end)).unwrap_or(0);
            self.0.push_str(text.get(..end).unwrap_or_default());
            // The error stops the formatting.
            Err(std::fmt::Error)
        }
    }
    let mut shown = Beginning(String::new());
    let whole = write!(shown, "{json}").is_ok();
    shown.0 + if whole { "" } else { "…" }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    use super::*;

    fn error(json: &str) -> String {
        parse_value(json.as_bytes()).unwrap_err().to_string()
    }

    #[test]
    fn values_are_printed_as_they_were_written() {
        for json in [
            r#"{"z":18446744073709551616,"a":[-9223372036854775809,1.50,-0,1e-400,1e+999999999]}"#,
            "0.12345678901234567890123",
            r#"["\"é\\",true,false,null,{},[]]"#,
            r#"{"$serde_json::private::Number":"1"}"#,
            r#"[{"$serde_json::private::RawValue":"[1]","b":2}]"#,
        ] {
            assert_eq!(parse_value(json.as_bytes()).unwrap().to_string(), json);
            assert_eq!(parse_stored_value(json.as_bytes()).unwrap().to_string(), json);
            let field = deserialize_value(&mut serde_json::Deserializer::from_str(json));
            assert_eq!(field.unwrap().to_string(), json);
        }
    }

    #[test]
    fn a_duplicate_key_is_rejected_unless_it_is_stored() {
        let json = "[{\"a\":1,\"b\":2,\n \"\\u0061\":3}]";
        assert_eq!(error(json), "duplicate key \"a\" at line 2 column 2");
        assert!(deserialize_value(&mut serde_json::Deserializer::from_str(json)).is_err());
        assert_eq!(parse_stored_value(json.as_bytes()).unwrap().to_string(), r#"[{"a":3,"b":2}]"#);
    }

    #[test]
    fn errors_have_a_position() {
        for (json, message) in [
            ("", "expected value at line 1 column 1"),
            ("{\n  \"a\": 1,\n}", "expected a key in double quotes at line 3 column 1"),
            ("[1 2]", "expected `,` or `]` at line 1 column 4"),
            ("[01]", "invalid number at line 1 column 2"),
            ("[\"a", "the string has no closing quote at line 1 column 2"),
            ("\"\\x\"", "invalid string: invalid escape at line 1 column 1"),
            ("1 1", "trailing characters at line 1 column 3"),
        ] {
            assert_eq!(error(json), message);
        }
        assert!(parse_value(b"\"\xff\"").is_err());
        assert_eq!(parse_value("\u{feff}true".as_bytes()), Ok(Value::Bool(true)));
    }

    #[test]
    fn depth_and_count_are_bounded() {
        let deep = |levels: usize| format!("{}{}", "[".repeat(levels), "]".repeat(levels));
        assert!(parse_value(deep(MAX_DEPTH).as_bytes()).is_ok());
        assert!(error(&deep(MAX_DEPTH + 1)).contains("127 levels"));
        let list = |items: usize| format!("[{}null]", "null,".repeat(items - 1));
        assert!(parse_value(list(MAX_VALUES - 1).as_bytes()).is_ok());
        assert!(error(&list(MAX_VALUES)).contains("limit of 1000000"));
    }

    proptest! {
        #![proptest_config(Config { cases: 5_000, rng_seed: RngSeed::Fixed(1), ..Config::default() })]

        #[test]
        fn the_grammar_is_that_of_serde_json(tokens in prop::collection::vec(prop::sample::select(&[
            "[", "]", "{", "}", "{\"a\":", ",\"a\":", ",", ":", " ", "\n", "\"", "\\", "\"b\"", "0", "1", "-", ".", "E",
            "null", "true", "[1]", "{}",
        ][..]), 0..7)) {
            let json = tokens.concat();
            prop_assert_eq!(parse_stored_value(json.as_bytes()).ok(), serde_json::from_str(&json).ok());
        }
    }
}
