//! The lines that `kcat -J` prints. Their strings hold a record's bytes, even those that are not UTF-8.

use std::fmt;

use anyhow::{anyhow, ensure};
use serde::de::{IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::record::{InputRecord, problem};

const EXAMPLE: &str = "--format kcat reads the lines of `kcat -C -J`, without -s";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct KcatLine {
    key: Option<RawString>,
    /// Required, because a tombstone deletes data.
    #[serde(deserialize_with = "Deserialize::deserialize")]
    payload: Option<RawString>,
    headers: Option<KcatHeaders>,
    ts: Option<i64>,
    partition: Option<i32>,
    #[serde(rename = "topic")]
    _topic: Option<IgnoredAny>,
    #[serde(rename = "offset")]
    _offset: Option<IgnoredAny>,
    #[serde(rename = "tstype")]
    _tstype: Option<IgnoredAny>,
    #[serde(rename = "broker")]
    _broker: Option<IgnoredAny>,
}

pub(super) fn parse(line: &[u8]) -> anyhow::Result<InputRecord> {
    ensure!(line.trim_ascii_start().starts_with(b"{"), "not a JSON object; {EXAMPLE}");
    let json: KcatLine =
        serde_json::from_slice(line).map_err(|error| anyhow!("{}; {EXAMPLE}", problem(&error)))?;
    Ok(InputRecord {
        partition: json.partition,
        timestamp: json.ts.map(|time| time.max(chronik_records::NO_TIMESTAMP)),
        key: json.key.map(|key| key.0),
        value: json.payload.map(|value| value.0),
        headers: json.headers.map_or_else(Vec::new, |headers| headers.0),
        decoded: Vec::new(),
    })
}

struct RawString(Vec<u8>);

impl<'de> Deserialize<'de> for RawString {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_bytes(Self(Vec::new()))
    }
}

impl Visitor<'_> for RawString {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a string")
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Self, E> {
        Ok(Self(bytes.to_vec()))
    }
}

/// Versions of kcat print either an object, or a list of alternating names and values.
struct KcatHeaders(Vec<(Vec<u8>, Option<Vec<u8>>)>);

impl<'de> Deserialize<'de> for KcatHeaders {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // Unlike `deserialize_any`, this accepts both forms, but no number.
        deserializer.deserialize_struct("headers", &[], Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for KcatHeaders {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a value after each header name")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<Self, A::Error> {
        while let Some(RawString(name)) = items.next_element()? {
            let value: Option<RawString> = items
                .next_element()?
                .ok_or_else(|| serde::de::Error::invalid_length(2 * self.0.len() + 1, &self))?;
            self.0.push((name, value.map(|value| value.0)));
        }
        Ok(self)
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut entries: A) -> Result<Self, A::Error> {
        while let Some((RawString(name), value)) = entries.next_entry::<_, Option<RawString>>()? {
            self.0.push((name, value.map(|value| value.0)));
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_nulls_and_repeated_headers_are_kept() {
        for headers in [r#"["h","1","h",null]"#, r#"{"h":"1","h":null}"#] {
            let start =
                format!(r#"{{"topic":"t","partition":2,"ts":5,"headers":{headers},"key":null,"payload":""#);
            let record = parse(&[start.as_bytes(), b"\\u0000\xff\\n\"}"].concat()).unwrap();
            assert_eq!((record.partition, record.timestamp, record.key), (Some(2), Some(5), None));
            assert_eq!(record.value.unwrap(), b"\0\xff\n");
            assert_eq!(record.headers, [(b"h".to_vec(), Some(b"1".to_vec())), (b"h".to_vec(), None)]);
        }
        assert_eq!(parse(br#"{"payload":null}"#).unwrap().value, None);
        for line in [
            r#"{"key":"k"}"#,
            r#"{"payload":{"a":1}}"#,
            r#"{"payload":[1]}"#,
            r#"{"payload":"","headers":["h"]}"#,
        ] {
            assert!(parse(line.as_bytes()).is_err(), "{line}");
        }
    }
}
