//! Records as JSON, for `chronik consume --json` and the console's downloads.

use serde::Serialize;
use serde_json::{Map, Value};

/// A record as JSON. Bytes are shown as text under their own name if they are UTF-8, else as hexadecimal digits
/// under `NAME_hex`.
#[derive(Debug, Serialize)]
pub struct JsonRecord<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
    timestamp: i64,
    #[serde(flatten)]
    parts: Map<String, Value>,
    headers: Vec<Map<String, Value>>,
}

impl<'a> JsonRecord<'a> {
    /// Creates a record without its key and value.
    pub fn new<'h>(
        topic: &'a str,
        (partition, offset, timestamp): (i32, i64, i64),
        headers: impl Iterator<Item = (&'h [u8], Option<&'h [u8]>)>,
    ) -> Self {
        Self { topic, partition, offset, timestamp, parts: Map::new(), headers: json_headers(headers) }
    }

    /// Adds the raw key or value.
    pub fn add(&mut self, name: &str, bytes: Option<&[u8]>) {
        put(&mut self.parts, name, bytes);
    }

    /// Adds how often a share group has delivered the record.
    pub fn add_delivery_count(&mut self, count: i16) {
        self.parts.insert("delivery_count".to_owned(), count.into());
    }

    /// Adds a key or value that was decoded with its schema.
    pub fn add_meaning(&mut self, name: &str, schema_id: i32, value: Value) {
        self.parts.insert(name.to_owned(), value);
        self.parts.insert(format!("{name}_schema_id"), schema_id.into());
    }
}

/// Converts a record's headers to JSON, in the same format.
pub fn json_headers<'h>(
    headers: impl Iterator<Item = (&'h [u8], Option<&'h [u8]>)>,
) -> Vec<Map<String, Value>> {
    let header = |(name, value)| {
        let mut entry = Map::new();
        put(&mut entry, "name", Some(name));
        put(&mut entry, "value", value);
        entry
    };
    headers.map(header).collect()
}

fn put(map: &mut Map<String, Value>, name: &str, bytes: Option<&[u8]>) {
    match bytes.map(|bytes| (bytes, std::str::from_utf8(bytes))) {
        None => map.insert(name.to_owned(), Value::Null),
        Some((_, Ok(text))) => map.insert(name.to_owned(), text.into()),
        Some((bytes, Err(_))) => {
            let digits: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            map.insert(format!("{name}_hex"), digits.into())
        }
    };
}
