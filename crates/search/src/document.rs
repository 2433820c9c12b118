//! Converts records to index documents.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use chronik_records::Record;
use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};
use tantivy::DateTime;
use tantivy::time::OffsetDateTime;
use tantivy::time::format_description::well_known::Rfc3339;

use crate::arena::{ArenaDocument, ArenaNode, DocumentArena, PendingIndexBytes, Tree};
use crate::fields::{HEADERS_ROOT, IndexFields, VALUE_ROOT, key_term};
use crate::schemas::ValueInterpretation;
use chronik_config::{FieldType, SearchSchema};

/// The maximum number of JSON fields and headers that are indexed by name, per topic. The values of further fields are
/// indexed as words of the record's value.
pub(crate) const PATHS_MAX: usize = 256;
/// The maximum nesting depth of objects. Deeper values are indexed as words of the record's value.
const DEPTH_MAX: usize = 8;
/// The indexed prefix of a long text: 1 MiB.
const TEXT_BYTES_MAX: usize = 1 << 20;
/// A string without whitespace, up to this length, is indexed as a keyword.
const ONE_WORD_BYTES_MAX: usize = 64;
/// A string with whitespace, up to this length, is indexed both as a keyword and as full text.
const FEW_WORDS_BYTES_MAX: usize = 32;
/// The maximum length of a field name.
const NAME_BYTES_MAX: usize = 256;

/// Bit flags for the value types that a field has had.
pub(crate) mod kinds {
    /// Keywords.
    pub(crate) const WORD: u8 = 1;
    /// Full text.
    pub(crate) const TEXT: u8 = 2;
    /// Numbers.
    pub(crate) const NUMBER: u8 = 4;
    /// Booleans.
    pub(crate) const BOOL: u8 = 8;
    /// Dates.
    pub(crate) const DATE: u8 = 16;
}

/// The known fields of a topic, with their value types. Names start with the root.
pub(crate) type Paths = BTreeMap<String, u8>;

/// The fields of an object, in their order.
type JsonEntries<'a> = Vec<(Cow<'a, str>, BorrowedJson<'a>)>;

/// JSON that borrows from the record.
enum BorrowedJson<'a> {
    Null,
    Bool(bool),
    I64(i64),
    U64(u64),
    F64(f64),
    Str(Cow<'a, str>),
    Array(Vec<BorrowedJson<'a>>),
    Object(JsonEntries<'a>),
}

impl<'a> BorrowedJson<'a> {
    fn of(value: &'a serde_json::Value) -> Self {
        match value {
            serde_json::Value::Null => BorrowedJson::Null,
            serde_json::Value::Bool(value) => BorrowedJson::Bool(*value),
            serde_json::Value::Number(number) => match (number.as_i64(), number.as_u64()) {
                (Some(number), _) => BorrowedJson::I64(number),
                (None, Some(number)) => BorrowedJson::U64(number),
                (None, None) => number.as_f64().map_or(BorrowedJson::Null, BorrowedJson::F64),
            },
            serde_json::Value::String(text) => BorrowedJson::Str(Cow::Borrowed(text)),
            serde_json::Value::Array(items) => {
                BorrowedJson::Array(items.iter().map(BorrowedJson::of).collect())
            }
            serde_json::Value::Object(entries) => BorrowedJson::Object(entries_of(entries)),
        }
    }
}

fn entries_of(entries: &serde_json::Map<String, serde_json::Value>) -> JsonEntries<'_> {
    entries.iter().map(|(name, value)| (Cow::Borrowed(name.as_str()), BorrowedJson::of(value))).collect()
}

/// A string that is borrowed if it has no escapes.
struct Text<'a>(Cow<'a, str>);

impl<'de> Deserialize<'de> for Text<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct TextVisitor;
        impl<'de> Visitor<'de> for TextVisitor {
            type Value = Text<'de>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a string")
            }
            fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Self::Value, E> {
                Ok(Text(Cow::Borrowed(text)))
            }
            fn visit_str<E>(self, text: &str) -> Result<Self::Value, E> {
                Ok(Text(Cow::Owned(text.to_owned())))
            }
        }
        deserializer.deserialize_str(TextVisitor)
    }
}

impl<'de> Deserialize<'de> for BorrowedJson<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct JsonVisitor;
        impl<'de> Visitor<'de> for JsonVisitor {
            type Value = BorrowedJson<'de>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("JSON")
            }
            fn visit_unit<E>(self) -> Result<Self::Value, E> {
                Ok(BorrowedJson::Null)
            }
            fn visit_bool<E>(self, value: bool) -> Result<Self::Value, E> {
                Ok(BorrowedJson::Bool(value))
            }
            fn visit_i64<E>(self, value: i64) -> Result<Self::Value, E> {
                Ok(BorrowedJson::I64(value))
            }
            fn visit_u64<E>(self, value: u64) -> Result<Self::Value, E> {
                Ok(BorrowedJson::U64(value))
            }
            fn visit_f64<E>(self, value: f64) -> Result<Self::Value, E> {
                Ok(BorrowedJson::F64(value))
            }
            fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Self::Value, E> {
                Ok(BorrowedJson::Str(Cow::Borrowed(text)))
            }
            fn visit_str<E>(self, text: &str) -> Result<Self::Value, E> {
                Ok(BorrowedJson::Str(Cow::Owned(text.to_owned())))
            }
            fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Self::Value, A::Error> {
                let mut items = Vec::new();
                while let Some(item) = access.next_element()? {
                    items.push(item);
                }
                Ok(BorrowedJson::Array(items))
            }
            fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Self::Value, A::Error> {
                let mut entries = Vec::new();
                while let Some((Text(name), value)) = access.next_entry()? {
                    entries.push((name, value));
                }
                Ok(BorrowedJson::Object(entries))
            }
        }
        deserializer.deserialize_any(JsonVisitor)
    }
}

/// Builds documents from the records of one topic.
pub(crate) struct DocumentBuilder<'a> {
    fields: &'a IndexFields,
    schema: &'a SearchSchema,
    /// Grows as fields are discovered.
    paths: &'a mut Paths,
    /// The finished documents.
    arena: DocumentArena,
    /// The current record's exact values, and its full-text values.
    exact: Tree,
    text: Tree,
    /// The path of the current field, from its root.
    path: String,
    /// The words of values that have no field of their own.
    rest: String,
}

/// A node index in each of the two trees.
type TreePositions = (usize, usize);

impl<'a> DocumentBuilder<'a> {
    pub(crate) fn new(fields: &'a IndexFields, schema: &'a SearchSchema, paths: &'a mut Paths) -> Self {
        Self {
            fields,
            schema,
            paths,
            arena: DocumentArena::default(),
            exact: Tree::default(),
            text: Tree::default(),
            path: String::new(),
            rest: String::new(),
        }
    }

    /// Returns the memory use of the finished documents.
    pub(crate) fn bytes(&self) -> usize {
        self.arena.bytes()
    }

    /// Takes the finished documents.
    pub(crate) fn take(
        &mut self,
        pending: &PendingIndexBytes,
    ) -> impl ExactSizeIterator<Item = ArenaDocument> + use<> {
        std::mem::take(&mut self.arena).documents(pending)
    }

    /// Builds the document for a record whose value is interpreted as `meaning`.
    pub(crate) fn add(&mut self, partition: i32, record: &Record<'_>, meaning: &ValueInterpretation) {
        let fields = self.fields;
        let time = DateTime::from_timestamp_millis(record.timestamp.clamp(-MILLIS_MAX, MILLIS_MAX));
        self.arena.add(fields.partition, ArenaNode::U64(u64::from(partition.unsigned_abs())));
        self.arena.add(fields.offset, ArenaNode::I64(record.offset));
        self.arena.add(fields.timestamp, ArenaNode::Date(time));
        if let Some(key) = record.key {
            let key = self.arena.text(&key_term(key));
            self.arena.add(fields.key, key);
        }
        self.rest.clear();
        let whole = self.open(ArenaNode::Object(0));
        let value = match meaning {
            ValueInterpretation::Schema(value) => Some(RecordValue::of_schema(value)),
            ValueInterpretation::Plain | ValueInterpretation::Later(_) => record.value.map(RecordValue::of),
        };
        match value {
            Some(RecordValue::Object(entries)) => {
                let root = self.open_root(VALUE_ROOT);
                self.object(entries, 0);
                self.close_root(root);
            }
            Some(RecordValue::Text(value)) => {
                let value = self.arena.text(indexed_prefix(value));
                self.arena.add(fields.value, value);
            }
            Some(RecordValue::Other(value)) => self.words_of(&value),
            Some(RecordValue::Bytes) | None => {}
        }
        if !record.headers.is_empty() {
            let root = self.open_root(HEADERS_ROOT);
            for header in record.headers.to_copy() {
                let name = std::str::from_utf8(header.key);
                let value = header.value.map(std::str::from_utf8);
                if let (Ok(name), Some(Ok(value))) = (name, value) {
                    self.entry(name, BorrowedJson::Str(value.into()), 0);
                }
            }
            self.close_root(root);
        }
        self.close(whole);
        self.arena.add_tree(fields.exact, &mut self.exact);
        self.arena.add_tree(fields.text, &mut self.text);
        if !self.rest.is_empty() {
            let rest = self.arena.text(&self.rest);
            self.arena.add(fields.value, rest);
        }
        self.arena.end();
    }

    fn open(&mut self, node: ArenaNode) -> TreePositions {
        (self.exact.open(node), self.text.open(node))
    }

    fn close(&mut self, (exact, text): TreePositions) {
        self.exact.close(exact);
        self.text.close(text);
    }

    /// Opens the object that holds all fields of a value, or all headers.
    fn open_root(&mut self, root: &str) -> (TreePositions, TreePositions) {
        self.path.clear();
        self.path.push_str(root);
        let name = self.arena.text(root);
        (self.open(name), self.open(ArenaNode::Object(0)))
    }

    fn close_root(&mut self, (name, object): (TreePositions, TreePositions)) {
        self.close(object);
        self.close(name);
    }

    fn object(&mut self, entries: JsonEntries<'_>, depth: usize) {
        for (name, value) in entries {
            self.entry(&name, value, depth);
        }
    }

    fn entry(&mut self, name: &str, value: BorrowedJson<'_>, depth: usize) {
        let length = self.path.len();
        self.path.push('.');
        self.path.push_str(name);
        let name = self.arena.text(name);
        let name = self.open(name);
        match value {
            BorrowedJson::Array(items) => {
                let array = self.open(ArenaNode::Array(0));
                for item in items {
                    self.value(item, depth);
                }
                self.close(array);
            }
            value => self.value(value, depth),
        }
        self.close(name);
        self.path.truncate(length);
    }

    /// Adds an object or a scalar.
    fn value(&mut self, value: BorrowedJson<'_>, depth: usize) {
        match value {
            BorrowedJson::Object(entries) if depth < DEPTH_MAX => {
                let object = self.open(ArenaNode::Object(0));
                self.object(entries, depth + 1);
                self.close(object);
            }
            leaf => self.leaf(&leaf),
        }
    }

    /// Adds a scalar, as an exact value and as full text.
    fn leaf(&mut self, value: &BorrowedJson<'_>) {
        let wanted = match self.path.split_once('.') {
            Some((VALUE_ROOT, name)) => self.schema.of(name),
            _ => FieldType::Auto,
        };
        let plain;
        let (exact, text) = match (wanted, value) {
            (FieldType::None, _) | (_, BorrowedJson::Null) => return,
            (FieldType::Auto, BorrowedJson::Str(string)) => automatic(string),
            (FieldType::Text, value) => {
                plain = as_text(value);
                (None, plain.as_deref().map(indexed_prefix))
            }
            (FieldType::Keyword, value) => {
                plain = as_text(value);
                (plain.as_deref().map(Leaf::Str), None)
            }
            (FieldType::Long, value) => (as_long(value).map(Leaf::I64), None),
            (FieldType::Double, value) => (as_double(value).map(Leaf::F64), None),
            (FieldType::Boolean, value) => (as_bool(value).map(Leaf::Bool), None),
            (FieldType::Date, value) => (as_date(value).map(Leaf::Date), None),
            (FieldType::Auto, BorrowedJson::Bool(value)) => (Some(Leaf::Bool(*value)), None),
            (FieldType::Auto, BorrowedJson::I64(value)) => (Some(Leaf::I64(*value)), None),
            (FieldType::Auto, BorrowedJson::U64(value)) => (Some(Leaf::U64(*value)), None),
            (FieldType::Auto, BorrowedJson::F64(value)) => (Some(Leaf::F64(*value)), None),
            // Too deep, or a nested array: index only its words.
            (FieldType::Auto, other) => return self.words_of(other),
        };
        let mut bits = match &exact {
            Some(Leaf::Str(_)) => kinds::WORD,
            Some(Leaf::Bool(_)) => kinds::BOOL,
            Some(Leaf::Date(_)) => kinds::DATE,
            Some(_) => kinds::NUMBER,
            None => 0,
        };
        if text.is_some() {
            bits |= kinds::TEXT;
        }
        if bits == 0 {
            return;
        }
        if self.note(bits) {
            if let Some(exact) = exact {
                let node = match exact {
                    Leaf::Str(text) => self.arena.text(text),
                    Leaf::I64(value) => ArenaNode::I64(value),
                    Leaf::U64(value) => ArenaNode::U64(value),
                    Leaf::F64(value) => ArenaNode::F64(value),
                    Leaf::Bool(value) => ArenaNode::Bool(value),
                    Leaf::Date(value) => ArenaNode::Date(value),
                };
                self.exact.push(node);
            }
            if let Some(text) = text {
                let node = self.arena.text(text);
                self.text.push(node);
            }
            return;
        }
        match exact {
            Some(Leaf::Str(text)) => self.add_words(text),
            Some(Leaf::I64(number)) => self.add_words(&number.to_string()),
            Some(Leaf::U64(number)) => self.add_words(&number.to_string()),
            Some(Leaf::F64(number)) => self.add_words(&number.to_string()),
            Some(Leaf::Bool(_) | Leaf::Date(_)) | None => {}
        }
        if let Some(text) = text {
            self.add_words(text);
        }
    }

    /// Records the field's value types. Returns false if the field limit is reached.
    fn note(&mut self, bits: u8) -> bool {
        if let Some(known) = self.paths.get_mut(self.path.as_str()) {
            *known |= bits;
            return true;
        }
        let usable = self.path.len() <= NAME_BYTES_MAX && !self.path.contains(['\0', '\u{1}']);
        if self.paths.len() >= PATHS_MAX || !usable {
            return false;
        }
        self.paths.insert(self.path.clone(), bits);
        true
    }

    fn words_of(&mut self, value: &BorrowedJson<'_>) {
        match value {
            BorrowedJson::Null => {}
            BorrowedJson::Bool(value) => self.add_words(if *value { "true" } else { "false" }),
            BorrowedJson::I64(value) => self.add_words(&value.to_string()),
            BorrowedJson::U64(value) => self.add_words(&value.to_string()),
            BorrowedJson::F64(value) => self.add_words(&value.to_string()),
            BorrowedJson::Str(text) => self.add_words(text),
            BorrowedJson::Array(items) => items.iter().for_each(|item| self.words_of(item)),
            BorrowedJson::Object(entries) => entries.iter().for_each(|(_, value)| self.words_of(value)),
        }
    }

    fn add_words(&mut self, text: &str) {
        let room = TEXT_BYTES_MAX.saturating_sub(self.rest.len());
        if text.len() < room {
            self.rest.push('\n');
            self.rest.push_str(text);
        }
    }
}

/// Dates must fit in 64 bits of nanoseconds.
const MILLIS_MAX: i64 = i64::MAX / 1_000_000;

/// A record's parsed value.
enum RecordValue<'a> {
    Object(JsonEntries<'a>),
    Text(&'a str),
    /// A schema-decoded value that is neither an object nor text.
    Other(BorrowedJson<'a>),
    Bytes,
}

impl<'a> RecordValue<'a> {
    fn of_schema(value: &'a serde_json::Value) -> Self {
        match value {
            serde_json::Value::Object(entries) => RecordValue::Object(entries_of(entries)),
            serde_json::Value::String(text) => RecordValue::Text(text),
            other => RecordValue::Other(BorrowedJson::of(other)),
        }
    }

    fn of(bytes: &'a [u8]) -> Self {
        let begins = bytes.iter().find(|byte| !byte.is_ascii_whitespace());
        if begins == Some(&b'{')
            && !chronik_http::has_too_many_values(bytes)
            && let Ok(BorrowedJson::Object(entries)) = serde_json::from_slice(bytes)
        {
            return RecordValue::Object(entries);
        }
        std::str::from_utf8(bytes).map_or(RecordValue::Bytes, RecordValue::Text)
    }
}

/// An exact value.
enum Leaf<'a> {
    Str(&'a str),
    I64(i64),
    U64(u64),
    F64(f64),
    Bool(bool),
    Date(DateTime),
}

/// Infers how to index a string: as a date, a keyword, full text, or both keyword and full text.
fn automatic(string: &str) -> (Option<Leaf<'_>>, Option<&str>) {
    if let Some(date) = date(string) {
        return (Some(Leaf::Date(date)), None);
    }
    let has_space = string.contains(char::is_whitespace);
    let one = string.len() <= if has_space { FEW_WORDS_BYTES_MAX } else { ONE_WORD_BYTES_MAX };
    (one.then_some(Leaf::Str(string)), (has_space || !one).then(|| indexed_prefix(string)))
}

/// Parses an RFC 3339 timestamp.
pub(crate) fn date(text: &str) -> Option<DateTime> {
    let bytes = text.as_bytes();
    let looks_like = (20..=35).contains(&bytes.len())
        && bytes.first().is_some_and(u8::is_ascii_digit)
        && bytes.get(4) == Some(&b'-')
        && bytes.get(10).is_some_and(|byte| matches!(byte, b'T' | b't' | b' '));
    if !looks_like {
        return None;
    }
    let time = OffsetDateTime::parse(text, &Rfc3339).ok()?;
    let nanoseconds = i64::try_from(time.unix_timestamp_nanos()).ok()?;
    Some(DateTime::from_timestamp_nanos(nanoseconds))
}

fn as_text<'a>(value: &'a BorrowedJson<'_>) -> Option<Cow<'a, str>> {
    match value {
        BorrowedJson::Str(text) => Some(Cow::Borrowed(text)),
        BorrowedJson::Bool(value) => Some(value.to_string().into()),
        BorrowedJson::I64(value) => Some(value.to_string().into()),
        BorrowedJson::U64(value) => Some(value.to_string().into()),
        BorrowedJson::F64(value) => Some(value.to_string().into()),
        BorrowedJson::Null | BorrowedJson::Array(_) | BorrowedJson::Object(_) => None,
    }
}

fn as_long(value: &BorrowedJson<'_>) -> Option<i64> {
    match value {
        BorrowedJson::I64(value) => Some(*value),
        BorrowedJson::U64(value) => i64::try_from(*value).ok(),
        BorrowedJson::F64(value) => (value.fract() == 0.0 && value.abs() < 9e15).then_some(*value as i64),
        BorrowedJson::Str(text) => text.parse().ok(),
        _ => None,
    }
}

fn as_double(value: &BorrowedJson<'_>) -> Option<f64> {
    match value {
        BorrowedJson::I64(value) => Some(*value as f64),
        BorrowedJson::U64(value) => Some(*value as f64),
        BorrowedJson::F64(value) => Some(*value),
        BorrowedJson::Str(text) => text.parse().ok().filter(|value: &f64| value.is_finite()),
        _ => None,
    }
}

fn as_bool(value: &BorrowedJson<'_>) -> Option<bool> {
    match value {
        BorrowedJson::Bool(value) => Some(*value),
        BorrowedJson::Str(text) => text.parse().ok(),
        _ => None,
    }
}

fn as_date(value: &BorrowedJson<'_>) -> Option<DateTime> {
    match value {
        // The `date` type also accepts partial dates.
        BorrowedJson::Str(text) => date(text).or_else(|| {
            Some(DateTime::from_timestamp_millis(
                crate::time::iso(text, crate::time::Zone::default())?.start_ms,
            ))
        }),
        other => {
            let millis = as_long(other).filter(|millis| (-MILLIS_MAX..=MILLIS_MAX).contains(millis));
            millis.map(DateTime::from_timestamp_millis)
        }
    }
}

/// Returns the indexed prefix of a text.
fn indexed_prefix(text: &str) -> &str {
    let mut end = text.len().min(TEXT_BYTES_MAX);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    text.get(..end).unwrap_or_default()
}
