//! Renders records and hits as JSON.

use std::collections::BTreeMap;

use chronik_schemas::parse_stored_value;
use serde_json::Value;

use crate::model::{Hit, Record};
use crate::query::{HighlightOptions, HighlightTerms, QueryTarget};
use crate::shard::{RawHit, RawRecord};

/// The maximum number of fields of one hit that are scanned for highlights.
const FIELDS_MAX: usize = 256;
/// Fields with a longer path are neither highlighted nor returned individually, because each value would repeat the
/// path.
pub(crate) const PATH_BYTES_MAX: usize = 4 << 10;

/// Renders a record.
pub(crate) fn record(raw: RawRecord) -> Record {
    let mut not_text = Vec::new();
    let mut text = |bytes: Vec<u8>, name: &str| {
        String::from_utf8(bytes).unwrap_or_else(|error| {
            not_text.push(name.to_owned());
            String::from_utf8_lossy(error.as_bytes()).into_owned()
        })
    };
    let key = raw.key.map(|key| text(key, "key"));
    let value = match raw.value {
        None => Value::Null,
        Some(bytes) => parse_stored_value(&bytes).unwrap_or_else(|_| Value::String(text(bytes, "value"))),
    };
    let mut headers = BTreeMap::new();
    for (name, value) in raw.headers {
        let name = text(name, "headers");
        let value = value.map(|value| text(value, "headers"));
        headers.insert(name, value);
    }
    not_text.dedup();
    Record {
        partition: raw.partition.unsigned_abs(),
        offset: raw.offset,
        timestamp: raw.timestamp,
        key,
        value,
        headers,
        not_text,
        base64: raw.base64.map(|exact| *exact),
    }
}

/// Renders a hit, with highlights if the query's terms are given.
pub(crate) fn hit(raw: RawHit, terms: Option<(&HighlightTerms, &HighlightOptions)>) -> Hit {
    let record = record(raw.record);
    let mut highlights = BTreeMap::new();
    if let Some((terms, marks)) = terms.filter(|(terms, _)| !terms.is_empty()) {
        let mut add = |name: String, target: &QueryTarget, text: &str| {
            let found = terms.fragments(target, text, marks);
            if !found.is_empty() && highlights.len() < FIELDS_MAX {
                highlights.insert(name, found);
            }
        };
        if let Some(key) = &record.key {
            add("key".to_owned(), &QueryTarget::Key, key);
        }
        for (name, value) in &record.headers {
            let target = QueryTarget::Header(name.clone());
            add(format!("headers.{name}"), &target, value.as_deref().unwrap_or_default());
        }
        match &record.value {
            object @ Value::Object(_) => each_text(object, &mut String::new(), &mut |path, text| {
                add(path.to_owned(), &QueryTarget::Json(path.to_owned()), text);
            }),
            Value::String(text) => add("value".to_owned(), &QueryTarget::Value, text),
            _ => {}
        }
    }
    Hit { record, score: raw.score, highlights }
}

fn each_text(value: &Value, path: &mut String, found: &mut impl FnMut(&str, &str)) {
    match value {
        _ if path.len() > PATH_BYTES_MAX => {}
        Value::String(text) => found(path, text),
        Value::Array(items) => items.iter().for_each(|item| each_text(item, path, found)),
        Value::Object(entries) => {
            for (name, value) in entries {
                let length = path.len();
                if length > 0 {
                    path.push('.');
                }
                path.push_str(name);
                each_text(value, path, found);
                path.truncate(length);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_shown() {
        let raw = RawRecord {
            partition: 1,
            offset: 7,
            timestamp: 5,
            key: Some(vec![b'k', 0xff]),
            value: Some(b"{\"b\":1,\"a\":2}".to_vec()),
            headers: vec![(b"h".to_vec(), None)],
            ..RawRecord::default()
        };
        let shown = record(raw);
        assert_eq!(shown.key.as_deref(), Some("k\u{fffd}"));
        assert_eq!(shown.not_text, ["key"]);
        assert_eq!(shown.value.to_string(), "{\"b\":1,\"a\":2}", "in the order that it was written in");
        assert_eq!(shown.headers.get("h"), Some(&None));
    }

    #[test]
    fn long_numbers_are_shown_as_they_were_written() {
        let long = r#""value":{"n":18446744073709551616}"#;
        let value = Some(br#"{"n": 18446744073709551616}"#.to_vec());
        let shown = record(RawRecord { value, ..RawRecord::default() });
        assert!(serde_json::to_string(&shown).unwrap().contains(long));
        let hit = Hit { record: shown, ..Hit::default() };
        assert!(serde_json::to_string(&hit).unwrap().contains(long));
    }
}
