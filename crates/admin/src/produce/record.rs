//! A record to send, and its JSON form: the lines that `chronik consume --format json` prints.

use anyhow::{Context, anyhow, bail, ensure};
use chronik_records::{NO_TIMESTAMP, RecordPart};
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

const EXAMPLE: &str = r#"--format json reads one record per line, such as {"key":"k","value":"v"}"#;

/// The maximum length of the JSON parser's message, which can quote the input.
const PROBLEM_CHARS: usize = 300;

/// A record from the input.
#[derive(Default)]
pub struct InputRecord {
    pub partition: Option<i32>,
    /// Milliseconds since the Unix epoch.
    pub timestamp: Option<i64>,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// The parts that `chronik consume --schema` decoded to JSON, with their schema ids.
    pub decoded: Vec<(RecordPart, i32)>,
}

/// Unknown fields are errors, so that a misspelled one does not drop data.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonLine<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    key_hex: Option<String>,
    key_schema_id: Option<i32>,
    #[serde(borrow, default, deserialize_with = "even_if_null")]
    value: Option<&'a RawValue>,
    value_hex: Option<String>,
    value_schema_id: Option<i32>,
    #[serde(borrow)]
    headers: Option<Vec<JsonHeader<'a>>>,
    timestamp: Option<i64>,
    partition: Option<i32>,
    #[serde(rename = "topic")]
    _topic: Option<IgnoredAny>,
    #[serde(rename = "offset")]
    _offset: Option<IgnoredAny>,
    #[serde(rename = "delivery_count")]
    _delivery_count: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a header with a name and a value")]
struct JsonHeader<'a> {
    /// rpk calls it `key`.
    #[serde(borrow, alias = "key")]
    name: Option<&'a RawValue>,
    name_hex: Option<String>,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    value_hex: Option<String>,
}

fn even_if_null<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(deserializer).map(Some)
}

impl InputRecord {
    /// Parses one line of JSON.
    pub fn from_json(line: &[u8]) -> anyhow::Result<Self> {
        ensure!(line.trim_ascii_start().starts_with(b"{"), "not a JSON object; {EXAMPLE}");
        let json: JsonLine<'_> =
            serde_json::from_slice(line).map_err(|error| anyhow!("{}; {EXAMPLE}", problem(&error)))?;
        // A tombstone deletes data, so it must be explicit.
        ensure!(
            json.value.is_some() || json.value_hex.is_some(),
            r#"the field value is missing; for a tombstone, write "value":null"#
        );
        if let Some(timestamp @ ..NO_TIMESTAMP) = json.timestamp {
            bail!("timestamp {timestamp} is invalid: use milliseconds since the Unix epoch, or -1 for none");
        }
        let mut decoded = Vec::new();
        let mut part =
            |part: RecordPart, text: Option<&RawValue>, digits: Option<String>, schema_id| match schema_id {
                Some(id) if digits.is_none() => {
                    decoded.push((part, id));
                    Ok(Some(text.map_or("null", RawValue::get).as_bytes().to_vec()))
                }
                _ => bytes(part.name(), text, digits),
            };
        let key = part(RecordPart::Key, json.key, json.key_hex, json.key_schema_id)?;
        let value = part(RecordPart::Value, json.value, json.value_hex, json.value_schema_id)?;
        let header = |header: JsonHeader<'_>| {
            let name = bytes("name", header.name, header.name_hex)?.context("the field name is missing")?;
            Ok((name, bytes("value", header.value, header.value_hex)?))
        };
        let headers = json
            .headers
            .into_iter()
            .flatten()
            .map(header)
            .collect::<anyhow::Result<_>>()
            .context("headers")?;
        Ok(Self { partition: json.partition, timestamp: json.timestamp, key, value, headers, decoded })
    }
}

/// Returns the bytes of the field `name` or `name_hex`. JSON other than a string or null stands for its own text.
fn bytes(name: &str, json: Option<&RawValue>, digits: Option<String>) -> anyhow::Result<Option<Vec<u8>>> {
    match (json.map(RawValue::get).filter(|json| *json != "null"), digits) {
        (Some(_), Some(_)) => bail!("both {name} and {name}_hex are set: remove one"),
        (None, Some(digits)) => hex::decode(digits)
            .map(Some)
            .map_err(|error| anyhow!("{name}_hex needs two hexadecimal digits per byte: {error}")),
        (Some(json), None) if json.starts_with('"') => match serde_json::from_str::<String>(json) {
            Ok(text) => Ok(Some(text.into_bytes())),
            Err(_) => {
                bail!("{name} has a \\u escape that is not a character; use {name}_hex for binary data")
            }
        },
        (json, None) => Ok(json.map(|json| json.as_bytes().to_vec())),
    }
}

/// Returns the parser's message without its line number, which is always 1.
pub(super) fn problem(error: &serde_json::Error) -> String {
    let message = error.to_string();
    let message = message.rsplit_once(" at line ").map_or(&*message, |(message, _)| message);
    let message: String = message.chars().filter(|c| !c.is_control()).take(PROBLEM_CHARS).collect();
    format!("{message}, at byte {}", error.column())
}
