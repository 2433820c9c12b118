//! Reads a JSON array element by element. Each becomes a value as it is written, without the space between its tokens.

use std::cell::Cell;
use std::collections::HashMap;
use std::fmt;
use std::io::{self, BufRead, Read};

use anyhow::{Context, anyhow, ensure};
use serde::Deserializer;
use serde::de::{Error, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::record::InputRecord;
use crate::input::InputLimit;

/// Passes each element to `emit` with its number, for as long as that returns true. With `is_key_json`, a key that is a
/// string keeps its quotes.
pub(super) fn read(
    input: impl BufRead,
    key_field: Option<(&str, bool)>,
    limit: &InputLimit,
    mut emit: impl FnMut(u64, InputRecord) -> bool,
) -> anyhow::Result<()> {
    let (left, mut number, mut stop) = (Cell::new(limit.bytes), 1, None);
    let mut parser = serde_json::Deserializer::from_reader(LimitedReader { input, left: &left });
    let parsed = parser.deserialize_seq(ElementVisitor(|element: &RawValue| {
        stop = match record(element.get(), key_field).with_context(|| format!("element {number}")) {
            Ok(record) => (!emit(number, record)).then_some(Ok(())),
            Err(error) => Some(Err(error)),
        };
        left.set(limit.bytes);
        number += 1;
        stop.is_none()
    }));
    stop.unwrap_or_else(|| {
        parsed.and_then(|()| parser.end()).map_err(|error| match left.get() {
            0 => anyhow!(limit.exceeded_by(&format!("element {number}"))),
            // The message would quote the input.
            _ if error.is_data() => anyhow!(
                "the input is not a JSON array: for one JSON value per line, omit --format; for an array within an \
                 object, extract it first, as with `jq .items`"
            ),
            _ => anyhow!("the JSON array is invalid: {error}"),
        })
    })
}

fn record(element: &str, key_field: Option<(&str, bool)>) -> anyhow::Result<InputRecord> {
    let (value, mut key) = (compact(element), None);
    if let Some((name, is_key_json)) = key_field {
        let fields = serde_json::from_slice::<HashMap<String, &RawValue>>(&value).unwrap_or_default();
        ensure!(fields.contains_key(name), "it has no field {name:?} (--key-column)");
        key = match fields.get(name).map(|json| json.get()).filter(|json| *json != "null") {
            Some(json) if json.starts_with('"') && !is_key_json => {
                Some(serde_json::from_str::<String>(json).context("its key is not valid text")?.into_bytes())
            }
            json => json.map(|json| json.as_bytes().to_vec()),
        };
    }
    Ok(InputRecord { key, value: Some(value), ..InputRecord::default() })
}

/// Removes the space between the tokens of valid JSON. Parsing and printing it would rewrite numbers and escapes.
fn compact(json: &str) -> Vec<u8> {
    let (mut is_in_string, mut is_escaped) = (false, false);
    let is_kept = |byte: &u8| {
        is_in_string ^= *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        is_in_string || !byte.is_ascii_whitespace()
    };
    json.bytes().filter(is_kept).collect()
}

struct ElementVisitor<F>(F);

impl<'de, F: FnMut(&RawValue) -> bool> Visitor<'de> for ElementVisitor<F> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut elements: A) -> Result<(), A::Error> {
        while let Some(element) = elements.next_element::<Box<RawValue>>()? {
            if !self.0(&element) {
                return Err(A::Error::custom("stopped"));
            }
        }
        Ok(())
    }
}

struct LimitedReader<'a, R> {
    input: R,
    left: &'a Cell<usize>,
}

impl<R: Read> Read for LimitedReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.left.get() == 0 {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let count = self.input.read(buffer)?;
        self.left.update(|left| left.saturating_sub(count));
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns `KEY VALUE` for each element, and then any error.
    fn elements(input: &str, key_field: Option<(&str, bool)>) -> Vec<String> {
        let (mut found, limit) = (Vec::new(), InputLimit { bytes: 100, remedy: String::new() });
        let result = read(input.as_bytes(), key_field, &limit, |_, record| {
            let parts = [record.key.unwrap_or(b"-".to_vec()), record.value.unwrap()];
            found.push(String::from_utf8(parts.join(&b' ')).unwrap());
            true
        });
        found.extend(result.err().map(|error| format!("{error:#}")));
        found
    }

    #[test]
    fn elements_are_kept_as_written() {
        let input =
            "[\r\n  {\"id\": \"\\u0061 \\\" \\\\\", \"n\": 1.50E+400},\n  {\"id\": null}, {\"id\": 7}\n]\n";
        let first = r#"{"id":"\u0061 \" \\","n":1.50E+400}"#;
        assert_eq!(
            elements(input, Some(("id", false))),
            [&format!("a \" \\ {first}"), r#"- {"id":null}"#, r#"7 {"id":7}"#]
        );
        assert_eq!(elements(r#"[{"id":"a"}]"#, Some(("id", true))), [r#""a" {"id":"a"}"#]);
        assert_eq!(elements(&format!("[{}null]", "1,".repeat(200)), None).len(), 201);
    }

    #[test]
    fn invalid_input_stops_after_the_earlier_elements() {
        for (input, key, sent, expected) in [
            ("[1,2", None, 2, "EOF"),
            ("[1] [2]", None, 1, "trailing characters"),
            ("{\"items\":[]}", None, 0, "not a JSON array"),
            ("[{\"id\":1},3]", Some(("id", false)), 1, "element 2: it has no field \"id\""),
            (&format!("[1,\"{}\"]", "x".repeat(100)), None, 1, "element 2 exceeds 100 bytes"),
        ] {
            let found = elements(input, key);
            assert!(found.len() == sent + 1 && found[sent].contains(expected), "{input:?}: {found:?}");
        }
    }
}
