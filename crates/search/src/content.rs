//! The searchable content of a record. The index and the matcher both read records through [`visit`], so they agree on
//! every field and its type.

use chronik_config::{FieldType, SearchSchema};
use chronik_records::Record;
use serde_json::Value;
use tantivy::DateTime;

use crate::decimal::Decimal;
use crate::fields::{HEADERS_ROOT, VALUE_ROOT, WORD_BYTES_MAX, key_term};
use crate::json::{BorrowedJson, JsonEntries};
use crate::time;

/// The maximum nesting depth of objects. Deeper values are indexed as words of the record's value.
const DEPTH_MAX: usize = 8;
/// The indexed prefix of a long text: 1 MiB.
pub(crate) const TEXT_BYTES_MAX: usize = 1 << 20;
/// A string without whitespace, up to this length, is indexed as a keyword.
const ONE_WORD_BYTES_MAX: usize = 64;
/// A string with whitespace, up to this length, is indexed both as a keyword and as full text.
const FEW_WORDS_BYTES_MAX: usize = 32;
/// The maximum length of a field name.
pub(crate) const NAME_BYTES_MAX: usize = 256;

/// The key and value of a record, decoded by [`searchable_value`](crate::searchable_value).
#[derive(Clone, Copy, Debug, Default)]
pub struct TypedParts<'a> {
    /// The key, or `None` if it has no schema or fails to decode.
    pub key: Option<&'a Value>,
    /// The value, or `None` if it has no schema or fails to decode.
    pub value: Option<&'a Value>,
}

/// One searchable piece of a record.
#[derive(Clone, Copy)]
pub(crate) enum RecordPiece<'a> {
    /// The whole key, as a term.
    Key(&'a str),
    /// Text in the key.
    KeyWords(&'a str),
    /// Text in the value that has no field of its own.
    Words(&'a str),
    /// One value of a field or header, with its path from the root.
    Field(&'a str, FieldValue<'a>),
}

/// A scalar, by the type that it is searched as.
#[derive(Clone, Copy)]
pub(crate) enum FieldValue<'a> {
    /// A string: as one keyword, as full text, or both.
    String {
        text: &'a str,
        is_keyword: bool,
        is_text: bool,
    },
    Number(Decimal<'a>),
    Bool(bool),
    /// A time that is aggregated as a date, with its text if prefixes match that.
    Date(DateTime, Option<&'a str>),
    /// A time that is aggregated as its text, in nanoseconds since the Unix epoch: one outside the years 1678 to 2261,
    /// or one without a zone in a value that has no schema.
    DateText(i128, &'a str),
}

impl<'a> FieldValue<'a> {
    /// Returns the text that a prefix of a number or a time is compared with.
    pub(crate) fn spelling(&self) -> Option<&'a str> {
        let text = match *self {
            FieldValue::Number(number) => number.text,
            FieldValue::Date(_, text) => text?,
            FieldValue::DateText(_, text) => text,
            FieldValue::String { .. } | FieldValue::Bool(_) => return None,
        };
        Some(text).filter(|text| text.len() <= WORD_BYTES_MAX)
    }

    /// Returns a keyword such as `order-4711`, whose words only a query without a field finds.
    pub(crate) fn compound(&self) -> Option<&'a str> {
        match *self {
            FieldValue::String { text, is_text: false, .. } if !text.chars().all(char::is_alphanumeric) => {
                Some(text)
            }
            _ => None,
        }
    }
}

/// Passes each searchable piece of a record to `found`.
pub(crate) fn visit(
    record: &Record<'_>,
    decoded: TypedParts<'_>,
    schema: &SearchSchema,
    found: &mut dyn FnMut(RecordPiece<'_>),
) {
    let mut reader = PieceReader {
        schema,
        found,
        path: String::with_capacity(64),
        has_schema: decoded.value.is_some(),
        room: TEXT_BYTES_MAX,
    };
    if let Some(key) = record.key {
        reader.key(key, decoded.key);
    }
    let value = decoded.value.map(BorrowedJson::of).or_else(|| plain(record.value?));
    reader.path.push_str(VALUE_ROOT);
    match value {
        Some(BorrowedJson::Object(entries)) => reader.object(&entries, 0),
        Some(BorrowedJson::Str(text)) => (reader.found)(RecordPiece::Words(indexed_prefix(&text))),
        Some(other) => reader.words_of(&other, false),
        None => {}
    }
    reader.has_schema = false;
    reader.path.replace_range(.., HEADERS_ROOT);
    for header in record.headers.to_copy() {
        if let (Ok(name), Some(Ok(value))) = (str::from_utf8(header.key), header.value.map(str::from_utf8)) {
            reader.entry(name, &BorrowedJson::Str(value.into()), 0);
        }
    }
}

/// Reads a value that has no schema as a JSON object, or else as text. Returns `None` if it is binary.
fn plain(bytes: &[u8]) -> Option<BorrowedJson<'_>> {
    let text = str::from_utf8(bytes).ok()?;
    let is_object = text.trim_ascii_start().starts_with('{') && !chronik_http::has_too_many_values(bytes);
    let object = is_object.then(|| serde_json::from_str(text).ok()).flatten();
    Some(object.unwrap_or(BorrowedJson::Str(text.into())))
}

struct PieceReader<'a> {
    schema: &'a SearchSchema,
    found: &'a mut dyn FnMut(RecordPiece<'_>),
    /// The path of the current field, from its root.
    path: String,
    /// Whether the current field was decoded with a schema.
    has_schema: bool,
    /// The bytes that remain for text without a field of its own.
    room: usize,
}

impl PieceReader<'_> {
    fn key(&mut self, bytes: &[u8], decoded: Option<&Value>) {
        (self.found)(RecordPiece::Key(&key_term(bytes)));
        if let Some(decoded) = decoded.map(BorrowedJson::of) {
            if let Some(text) = decoded.as_text() {
                (self.found)(RecordPiece::Key(&key_term(text.as_bytes())));
            }
            self.words_of(&decoded, true);
        } else if let Ok(text) = str::from_utf8(bytes) {
            (self.found)(RecordPiece::KeyWords(indexed_prefix(text)));
        }
    }

    fn object(&mut self, entries: &JsonEntries<'_>, depth: usize) {
        for (name, value) in entries {
            self.entry(name, value, depth);
        }
    }

    fn entry(&mut self, name: &str, value: &BorrowedJson<'_>, depth: usize) {
        let length = self.path.len();
        self.path.push('.');
        self.path.push_str(name);
        let values = match value {
            BorrowedJson::Array(items) => items.as_slice(),
            value => std::slice::from_ref(value),
        };
        for value in values {
            match value {
                BorrowedJson::Object(entries) if depth < DEPTH_MAX => self.object(entries, depth + 1),
                leaf => self.leaf(leaf),
            }
        }
        self.path.truncate(length);
    }

    fn leaf(&mut self, value: &BorrowedJson<'_>) {
        let declared = match self.path.split_once('.') {
            Some((VALUE_ROOT, name)) => self.schema.of(name),
            _ => FieldType::Auto,
        };
        // The index's paths give these characters a meaning of their own.
        let is_usable =
            self.path.len() <= NAME_BYTES_MAX && !self.path.bytes().any(|byte| matches!(byte, 0 | 1 | b'\\'));
        let Some(text) = value.as_text().filter(|_| is_usable) else {
            // Too deep, a nested array or an unusable name: only the words are indexed.
            if declared == FieldType::Auto || declared != FieldType::None && !is_usable {
                self.words_of(value, false);
            }
            return;
        };
        let text = &*text;
        let string = |is_keyword, is_text| {
            Some(FieldValue::String { text: indexed_prefix(text), is_keyword, is_text })
        };
        let typed = match (declared, value) {
            (FieldType::None, _) => None,
            (FieldType::Auto, BorrowedJson::Str(_)) => Some(inferred(text, self.has_schema)),
            (FieldType::Boolean, _) | (FieldType::Auto, BorrowedJson::Bool(_)) => {
                text.parse().ok().map(FieldValue::Bool)
            }
            (FieldType::Auto | FieldType::Double, _) => Decimal::parse(text).map(FieldValue::Number),
            (FieldType::Long, _) => Decimal::parse(text).filter(Decimal::is_integer).map(FieldValue::Number),
            (FieldType::Text, _) => string(false, true),
            (FieldType::Keyword, _) => string(true, false),
            (FieldType::Date, _) => declared_date(text, matches!(value, BorrowedJson::Str(_))),
        };
        if let Some(typed) = typed {
            (self.found)(RecordPiece::Field(&self.path, typed));
        }
    }

    fn words_of(&mut self, value: &BorrowedJson<'_>, is_key: bool) {
        match value {
            BorrowedJson::Array(items) => items.iter().for_each(|item| self.words_of(item, is_key)),
            BorrowedJson::Object(entries) => {
                entries.iter().for_each(|(_, value)| self.words_of(value, is_key))
            }
            scalar => {
                let Some(text) = scalar.as_text().filter(|text| text.len() < self.room) else { return };
                self.room -= text.len() + 1;
                (self.found)(if is_key { RecordPiece::KeyWords(&text) } else { RecordPiece::Words(&text) });
            }
        }
    }
}

/// Infers the type of a string: a time, a keyword, full text, or both keyword and full text.
fn inferred(text: &str, has_schema: bool) -> FieldValue<'_> {
    if let Some(nanos) = time::rfc3339_nanos(text) {
        return date(nanos, text, None);
    }
    // Avro's `date` and `local-timestamp` types have these forms.
    if let Some(nanos) = time::local_nanos(text) {
        return if has_schema { date(nanos, text, Some(text)) } else { FieldValue::DateText(nanos, text) };
    }
    let has_space = text.contains(char::is_whitespace);
    let is_keyword = text.len() <= if has_space { FEW_WORDS_BYTES_MAX } else { ONE_WORD_BYTES_MAX };
    FieldValue::String { text: indexed_prefix(text), is_keyword, is_text: has_space || !is_keyword }
}

/// Reads a field of the type `date`: a full or partial date, or a number of milliseconds.
fn declared_date(text: &str, is_string: bool) -> Option<FieldValue<'_>> {
    let nanos = if is_string {
        time::rfc3339_nanos(text).or_else(|| Some(time::iso_nanos(text)?.start))?
    } else {
        Decimal::parse(text)?.as_i128()?.checked_mul(time::NANOS_PER_MILLI)?
    };
    Some(date(nanos, text, None))
}

fn date<'a>(nanos: i128, text: &'a str, spelling: Option<&'a str>) -> FieldValue<'a> {
    match i64::try_from(nanos) {
        Ok(nanos) => FieldValue::Date(DateTime::from_timestamp_nanos(nanos), spelling),
        Err(_) => FieldValue::DateText(nanos, text),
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
