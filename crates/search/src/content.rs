//! The searchable content of a record. The index and the matcher both read records through [`visit`], so they agree on
//! every field and its type. Nothing is truncated here: the index applies its own limits.

use chronik_config::{FieldType, SearchSchema};
use chronik_records::{Header, Record};
use serde_json::Value;
use tantivy::DateTime;

use crate::decimal::Decimal;
use crate::fields::{HEADERS_ROOT, VALUE_ROOT};
use crate::json::{BorrowedJson, JsonEntries};
use crate::time;

/// The maximum nesting depth of objects in the index. Deeper values are indexed as words of the record's value.
pub(crate) const DEPTH_MAX: usize = 8;
/// A string without whitespace, up to this length, is indexed as a keyword.
const ONE_WORD_BYTES_MAX: usize = 64;
/// A string with whitespace, up to this length, is indexed both as a keyword and as full text.
const FEW_WORDS_BYTES_MAX: usize = 32;
/// The maximum length of a field name in the index.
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
    /// The whole key.
    Key(&'a [u8]),
    /// Text in the key.
    KeyWords(&'a str),
    /// Text in the value that has no field of its own.
    Words(&'a str),
    /// One value of a field or header, with its path from the root.
    Field(&'a str, FieldValue<'a>),
    /// The same, for a field that the index cannot hold by name. Its text is also passed as `Words`.
    UnindexedField(&'a str, FieldValue<'a>),
    /// The value is JSON beyond the parser's limits, and is passed as `Words`.
    Unparsed,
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
        match *self {
            FieldValue::Number(number) => Some(number.text),
            FieldValue::Date(_, text) => text,
            FieldValue::DateText(_, text) => Some(text),
            FieldValue::String { .. } | FieldValue::Bool(_) => None,
        }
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

/// Returns whether the index can hold a path. It gives some characters a meaning of their own.
pub(crate) fn is_indexable(path: &str) -> bool {
    path.len() <= NAME_BYTES_MAX && !path.bytes().any(|byte| matches!(byte, 0 | 1 | b'\\'))
}

/// Passes each searchable piece of a record's key and value, and of `headers`, to `found`.
pub(crate) fn visit<'a>(
    record: &Record<'_>,
    headers: impl Iterator<Item = Header<'a>>,
    decoded: TypedParts<'_>,
    schema: &SearchSchema,
    found: &mut dyn FnMut(RecordPiece<'_>),
) {
    let mut reader =
        PieceReader { schema, found, path: String::with_capacity(64), has_schema: decoded.value.is_some() };
    if let Some(key) = record.key {
        reader.key(key, decoded.key);
    }
    let value = decoded.value.map(BorrowedJson::of).or_else(|| plain(record.value?, reader.found));
    reader.path.push_str(VALUE_ROOT);
    match value {
        Some(BorrowedJson::Object(entries)) => reader.object(&entries, 0),
        Some(BorrowedJson::Str(text)) => (reader.found)(RecordPiece::Words(&text)),
        Some(other) => reader.words_of(&other, false),
        None => {}
    }
    reader.has_schema = false;
    reader.path.replace_range(.., HEADERS_ROOT);
    for header in headers {
        if let (Ok(name), Some(Ok(value))) = (str::from_utf8(header.key), header.value.map(str::from_utf8)) {
            reader.entry(name, &BorrowedJson::Str(value.into()), 0);
        }
    }
}

/// Reads a value that has no schema as a JSON object, or else as text. Returns `None` if it is binary.
fn plain<'a>(bytes: &'a [u8], found: &mut dyn FnMut(RecordPiece<'_>)) -> Option<BorrowedJson<'a>> {
    let text = str::from_utf8(bytes).ok()?;
    if text.trim_ascii_start().starts_with('{') {
        match (!chronik_http::has_too_many_values(bytes)).then(|| serde_json::from_str(text)) {
            Some(Ok(object)) => return Some(object),
            // serde_json has no error category for its depth limit.
            Some(Err(error)) if !error.to_string().starts_with("recursion limit") => {}
            _ => found(RecordPiece::Unparsed),
        }
    }
    Some(BorrowedJson::Str(text.into()))
}

struct PieceReader<'a> {
    schema: &'a SearchSchema,
    found: &'a mut dyn FnMut(RecordPiece<'_>),
    /// The path of the current field, from its root.
    path: String,
    /// Whether the current field was decoded with a schema.
    has_schema: bool,
}

impl PieceReader<'_> {
    fn key(&mut self, bytes: &[u8], decoded: Option<&Value>) {
        (self.found)(RecordPiece::Key(bytes));
        if let Some(decoded) = decoded.map(BorrowedJson::of) {
            if let Some(text) = decoded.as_text() {
                (self.found)(RecordPiece::Key(text.as_bytes()));
            }
            self.words_of(&decoded, true);
        } else if let Ok(text) = str::from_utf8(bytes) {
            (self.found)(RecordPiece::KeyWords(text));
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
        self.value(value, depth);
        self.path.truncate(length);
    }

    fn value(&mut self, value: &BorrowedJson<'_>, depth: usize) {
        match value {
            BorrowedJson::Array(items) => items.iter().for_each(|item| self.value(item, depth)),
            BorrowedJson::Object(entries) => self.object(entries, depth + 1),
            scalar => self.leaf(scalar, depth),
        }
    }

    fn leaf(&mut self, value: &BorrowedJson<'_>, depth: usize) {
        let declared = match self.path.split_once('.') {
            Some((VALUE_ROOT, name)) => self.schema.of(name),
            _ => FieldType::Auto,
        };
        let Some(text) = value.as_text() else { return };
        let text = &*text;
        let string = |is_keyword, is_text| Some(FieldValue::String { text, is_keyword, is_text });
        let typed = match (declared, value) {
            (FieldType::None, _) => return,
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
        let is_indexed = depth <= DEPTH_MAX && is_indexable(&self.path);
        match typed {
            Some(typed) if is_indexed => (self.found)(RecordPiece::Field(&self.path, typed)),
            Some(typed) => (self.found)(RecordPiece::UnindexedField(&self.path, typed)),
            None => {}
        }
        if !is_indexed {
            (self.found)(RecordPiece::Words(text));
        }
    }

    fn words_of(&mut self, value: &BorrowedJson<'_>, is_key: bool) {
        match value {
            BorrowedJson::Array(items) => items.iter().for_each(|item| self.words_of(item, is_key)),
            BorrowedJson::Object(entries) => {
                entries.iter().for_each(|(_, value)| self.words_of(value, is_key))
            }
            scalar => {
                let Some(text) = scalar.as_text() else { return };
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
    FieldValue::String { text, is_keyword, is_text: has_space || !is_keyword }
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
