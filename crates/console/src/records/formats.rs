//! The formats that a user can choose for keys and values: those of Kafka's serializers, MessagePack, CBOR, Kafka
//! Streams' windowed keys, and the internal topics. A topic may also have Protobuf types from the node's settings.

use chronik_base::Uuid;
use chronik_http::ApiError;
use chronik_records::RecordPart;
use chronik_schemas::ProtobufMessage;
use chronik_status::count;
use maud::{Html, html};
use serde_json::{Value, json};

use super::internal;
use super::packed::PackedFormat;
use crate::form::{Form, bad};
use crate::protobuf_topics::ProtobufTopics;
use crate::values::{DisplayFormat, floating_point, hexadecimal, readable, utc};

/// The URL parameters.
pub(super) const KEY_FORMAT: &str = "key_format";
pub(super) const KEY_WINDOW: &str = "key_window";
pub(super) const VALUE_FORMAT: &str = "value_format";

/// A larger key or value is not decoded with a chosen format.
const BYTES_MAX: usize = 1 << 20;

/// The format of a key or a value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum PartFormat {
    #[default]
    Auto,
    Text,
    Json,
    Packed(PackedFormat),
    Hex,
    Short,
    Integer,
    Long,
    Float,
    Double,
    Uuid,
    ConsumerOffsets,
    TransactionState,
}

/// What Kafka Streams appends to a key. All numbers are big-endian.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum KeyWindow {
    #[default]
    None,
    /// The window's start.
    Time,
    /// The window's start, and a sequence number that distinguishes the records of a join.
    TimeChangelog,
    /// The session's end, and then its start.
    Session,
}

/// The options of a menu, each with its name in URLs and its label. The first is the default.
type MenuOptions<T> = &'static [(T, &'static str, &'static str)];

const FORMATS: MenuOptions<PartFormat> = &[
    (PartFormat::Auto, "auto", "auto"),
    (PartFormat::Text, "text", "text"),
    (PartFormat::Json, "json", "JSON"),
    (PartFormat::Packed(PackedFormat::MessagePack), "msgpack", "MessagePack"),
    (PartFormat::Packed(PackedFormat::Cbor), "cbor", "CBOR"),
    (PartFormat::Hex, "hex", "hex"),
    (PartFormat::Short, "short", "Short"),
    (PartFormat::Integer, "integer", "Integer"),
    (PartFormat::Long, "long", "Long"),
    (PartFormat::Float, "float", "Float"),
    (PartFormat::Double, "double", "Double"),
    (PartFormat::Uuid, "uuid", "UUID"),
    (PartFormat::ConsumerOffsets, "consumer-offsets", "__consumer_offsets"),
    (PartFormat::TransactionState, "transaction-state", "__transaction_state"),
];

const WINDOWS: MenuOptions<KeyWindow> = &[
    (KeyWindow::None, "none", "none"),
    (KeyWindow::Time, "time", "time"),
    (KeyWindow::TimeChangelog, "time-changelog", "time, in a changelog"),
    (KeyWindow::Session, "session", "session"),
];

fn chosen<T: Copy + Default>(form: &Form, field: &str, options: MenuOptions<T>) -> Result<T, ApiError> {
    let Some(text) = form.text(field) else { return Ok(T::default()) };
    let found = options.iter().find(|(_, name, _)| name.eq_ignore_ascii_case(text));
    found.map(|(option, ..)| *option).ok_or_else(|| {
        let names: Vec<&str> = options.iter().map(|(_, name, _)| *name).collect();
        bad(format!("invalid {field} {text:?}: expected one of {}", names.join(", ")))
    })
}

/// Returns a URL parameter, unless it has its default.
fn parameter<T: PartialEq>(field: &str, options: MenuOptions<T>, chosen: T) -> Option<String> {
    options
        .iter()
        .skip(1)
        .find(|(option, ..)| *option == chosen)
        .map(|(_, name, _)| format!("{field}={name}"))
}

/// Renders a menu. `message` is the type that its first option stands for.
fn menu<T: PartialEq>(
    field: &str,
    options: MenuOptions<T>,
    chosen: T,
    message: Option<&ProtobufMessage>,
) -> Html {
    html! {
        select name=(field) {
            @for (at, (one, name, label)) in options.iter().enumerate() {
                option value=(name) selected[*one == chosen] {
                    (label)
                    @if let Some(message) = message.filter(|_| at == 0) { " (" (message.name().rsplit('.').next().unwrap_or_default()) ")" }
                }
            }
        }
    }
}

/// How a page decodes records.
#[derive(Clone, Debug, Default)]
pub(super) struct RecordFormats {
    key: PartFormat,
    window: KeyWindow,
    value: PartFormat,
    /// What `auto` stands for in this topic.
    of_topic: PartFormat,
    /// The types for `auto`, of keys and values that no schema of the registry decodes.
    key_message: Option<ProtobufMessage>,
    value_message: Option<ProtobufMessage>,
}

impl RecordFormats {
    pub(super) fn of(protobuf: &ProtobufTopics, topic: &str, form: &Form) -> Result<Self, ApiError> {
        Ok(Self {
            key: chosen(form, KEY_FORMAT, FORMATS)?,
            window: chosen(form, KEY_WINDOW, WINDOWS)?,
            value: chosen(form, VALUE_FORMAT, FORMATS)?,
            of_topic: match topic {
                "__consumer_offsets" => PartFormat::ConsumerOffsets,
                "__transaction_state" => PartFormat::TransactionState,
                _ => PartFormat::Auto,
            },
            key_message: protobuf.message_of(topic, RecordPart::Key),
            value_message: protobuf.message_of(topic, RecordPart::Value),
        })
    }

    /// Returns the URL parameters after `prefix`, or nothing if all have their defaults.
    pub(super) fn query(&self, prefix: &str) -> String {
        let parameters = [
            parameter(KEY_FORMAT, FORMATS, self.key),
            parameter(KEY_WINDOW, WINDOWS, self.window),
            parameter(VALUE_FORMAT, FORMATS, self.value),
        ];
        let query = parameters.into_iter().flatten().collect::<Vec<_>>().join("&");
        if query.is_empty() { query } else { format!("{prefix}{query}") }
    }

    /// Renders the menus, for a form.
    pub(super) fn menus(&self) -> Html {
        html! {
            div.record-formats {
                label { "Key format " (menu(KEY_FORMAT, FORMATS, self.key, self.key_message.as_ref())) }
                label { "Streams window " (menu(KEY_WINDOW, WINDOWS, self.window, None)) }
                label { "Value format " (menu(VALUE_FORMAT, FORMATS, self.value, self.value_message.as_ref())) }
                button.quiet { "Decode" }
            }
        }
    }

    fn layout(&self, part: RecordPart) -> (PartFormat, KeyWindow) {
        let (format, window) = match part {
            RecordPart::Key => (self.key, self.window),
            RecordPart::Value => (self.value, KeyWindow::None),
        };
        (if format == PartFormat::Auto { self.of_topic } else { format }, window)
    }

    /// Returns the Protobuf type of a part, unless another format applies.
    pub(super) fn message(&self, part: RecordPart) -> Option<&ProtobufMessage> {
        let message = if part == RecordPart::Key { &self.key_message } else { &self.value_message };
        message.as_ref().filter(|_| self.layout(part).0 == PartFormat::Auto)
    }

    /// Returns whether a part has no format, so that it is decoded with its schema, by detection, or not at all.
    pub(super) fn is_default_for(&self, part: RecordPart) -> bool {
        self.layout(part) == (PartFormat::Auto, KeyWindow::None) && self.message(part).is_none()
    }

    pub(super) fn is_default(&self) -> bool {
        self.is_default_for(RecordPart::Key) && self.is_default_for(RecordPart::Value)
    }

    /// Returns the bytes that a schema describes, or `None` if a format replaces the schema.
    pub(super) fn schema_payload<'b>(&self, part: RecordPart, bytes: &'b [u8]) -> Option<&'b [u8]> {
        let (format, window) = self.layout(part);
        window.split(bytes).map(|(inner, _)| inner).filter(|_| format == PartFormat::Auto)
    }

    /// Returns a decoded key without its window.
    pub(super) fn inner_key<'k>(&self, key: &'k Value) -> &'k Value {
        key.get("key").filter(|_| self.window != KeyWindow::None).unwrap_or(key)
    }

    /// Decodes the `bytes` of a part. `by_schema` is its decoded [`Self::schema_payload`]. In internal topics, the
    /// record's `key` determines the type of its value. The error says why the bytes do not fit.
    pub(super) fn decode(
        &self,
        part: RecordPart,
        bytes: &[u8],
        key: Option<&[u8]>,
        by_schema: Option<Value>,
    ) -> Result<Value, String> {
        if bytes.len() > BYTES_MAX {
            return Err(format!("not decoded: larger than {}", chronik_status::bytes(BYTES_MAX as u64)));
        }
        let (format, window) = self.layout(part);
        let no_window = || "not a windowed key of this type".to_owned();
        let (inner, suffix) = window.split(bytes).ok_or_else(no_window)?;
        let inner = match (by_schema, self.message(part)) {
            (Some(decoded), _) => decoded,
            (None, Some(message)) => {
                message.decode(inner).map_err(|error| format!("not {}: {error}", message.name()))?
            }
            (None, None) => format.decode(part, inner, key)?,
        };
        window.wrap(inner, suffix).ok_or_else(no_window)
    }
}

impl PartFormat {
    fn decode(self, part: RecordPart, bytes: &[u8], key: Option<&[u8]>) -> Result<Value, String> {
        Ok(match self {
            Self::Auto if let Some((_, decoded)) = PackedFormat::detect(bytes) => decoded?,
            Self::Auto if readable(bytes).0 == DisplayFormat::Bytes => spaced_hexadecimal(bytes).into(),
            Self::Auto | Self::Text => escaped_text(bytes).into(),
            Self::Json => chronik_schemas::parse_stored_value(bytes).map_err(|_| "not JSON")?,
            Self::Packed(format) => format.decode(bytes)?,
            Self::Hex => spaced_hexadecimal(bytes).into(),
            Self::Short => i16::from_be_bytes(sized(bytes, "a Short")?).into(),
            Self::Integer => i32::from_be_bytes(sized(bytes, "an Integer")?).into(),
            Self::Long => i64::from_be_bytes(sized(bytes, "a Long")?).into(),
            Self::Float => floating_point(f32::from_be_bytes(sized(bytes, "a Float")?)),
            Self::Double => floating_point(f64::from_be_bytes(sized(bytes, "a Double")?)),
            Self::Uuid => uuid(bytes).ok_or("not a UUID of 36 characters or 16 bytes")?.into(),
            Self::ConsumerOffsets => match part {
                RecordPart::Key => internal::group_key(bytes),
                RecordPart::Value => key.and_then(|key| internal::group_value(key, bytes)),
            }
            .ok_or("not a known record of __consumer_offsets")?,
            Self::TransactionState => match part {
                RecordPart::Key => internal::transaction_key(bytes),
                RecordPart::Value => internal::transaction_value(bytes),
            }
            .ok_or("not a known record of __transaction_state")?,
        })
    }
}

impl KeyWindow {
    /// Splits a key into the application's key and the window.
    fn split(self, bytes: &[u8]) -> Option<(&[u8], &[u8])> {
        let length = match self {
            Self::None => 0,
            Self::Time => 8,
            Self::TimeChangelog => 12,
            Self::Session => 16,
        };
        bytes.split_at_checked(bytes.len().checked_sub(length)?)
    }

    /// Adds the window to a decoded key. Returns `None` unless its times are in the years 1970 to 9999.
    fn wrap(self, key: Value, window: &[u8]) -> Option<Value> {
        let time =
            |bytes: Option<&[u8; 8]>| Some(i64::from_be_bytes(*bytes?)).filter(|ms| *ms >= 0).and_then(utc);
        let first = time(window.first_chunk());
        Some(match self {
            Self::None => key,
            Self::Time => json!({ "key": key, "start": first? }),
            Self::TimeChangelog => {
                json!({ "key": key, "start": first?, "sequence": i32::from_be_bytes(*window.last_chunk()?) })
            }
            Self::Session => json!({ "key": key, "start": time(window.last_chunk())?, "end": first? }),
        })
    }
}

fn sized<const N: usize>(bytes: &[u8], name: &str) -> Result<[u8; N], String> {
    bytes
        .try_into()
        .map_err(|_| format!("not {name}: {} instead of {N}", count(bytes.len() as u64, "byte", "bytes")))
}

/// Reads the text that Kafka's `UUIDSerializer` writes, or the 16 bytes that other serializers write.
fn uuid(bytes: &[u8]) -> Option<String> {
    const DASHES: [usize; 4] = [8, 13, 18, 23];
    if let Ok(binary) = bytes.try_into() {
        let mut text = Uuid(binary).to_hex();
        DASHES.into_iter().for_each(|at| text.insert(at, '-'));
        return Some(text);
    }
    let fits = |(at, byte): (usize, &u8)| {
        if DASHES.contains(&at) { *byte == b'-' } else { byte.is_ascii_hexdigit() }
    };
    (bytes.len() == 36 && bytes.iter().enumerate().all(fits)).then(|| escaped_text(bytes))
}

fn spaced_hexadecimal(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len() * 3);
    for (at, digit) in hexadecimal(bytes).char_indices() {
        text.extend((at > 0 && at.is_multiple_of(2)).then_some(' '));
        text.push(digit);
    }
    text
}

/// Reads UTF-8, with `\xNN` for each invalid byte and each byte of a control character.
fn escaped_text(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            if c.is_control() && !matches!(c, '\n' | '\r' | '\t') {
                text.extend(c.encode_utf8(&mut [0; 4]).as_bytes().escape_ascii().map(char::from));
            } else {
                text.push(c);
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::values::from_hexadecimal;

    fn key(query: &str, bytes: &[u8]) -> Result<String, String> {
        let formats = RecordFormats::of(&ProtobufTopics::default(), "t", &Form::of_query(query)).unwrap();
        assert_eq!(formats.query(""), query);
        formats.decode(RecordPart::Key, bytes, Some(bytes), None).map(|json| json.to_string())
    }

    #[test]
    fn the_output_of_kafkas_serializers_is_decoded_exactly() {
        const UUID: &str = "123e4567-e89b-12d3-a456-426614174000";
        let (quoted, as_text) = (format!("{UUID:?}"), hexadecimal(UUID.as_bytes()));
        for (query, bytes, expected) in [
            ("key_format=short", "fffe", "-2"),
            ("key_format=integer", "00001267", "4711"),
            ("key_format=long", "7fffffffffffffff", "9223372036854775807"),
            ("key_format=float", "3dcccccd", "0.1"),
            ("key_format=float", "7fc00000", r#""NaN""#),
            ("key_format=double", "3fb999999999999a", "0.1"),
            ("key_format=double", "fff0000000000000", r#""-Infinity""#),
            ("key_format=uuid", "123e4567e89b12d3a456426614174000", &quoted),
            ("key_format=uuid", &as_text, &quoted),
            ("key_format=text", "00c3a9ff", r#""\\x00é\\xff""#),
            ("key_format=hex", "6162", r#""61 62""#),
            ("key_format=msgpack", "9201a161", r#"[1,"a"]"#),
            ("key_format=cbor", "82016161", r#"[1,"a"]"#),
            (
                "key_window=time",
                "a162696407 000000000000ea60",
                r#"{"key":{"id":7},"start":"1970-01-01 00:01:00Z"}"#,
            ),
            ("key_format=json", "312e3530", "1.50"),
            ("key_window=time", "61 000000000000ea60", r#"{"key":"a","start":"1970-01-01 00:01:00Z"}"#),
            (
                "key_format=short&key_window=time-changelog",
                "0007 000000000000ea60 00000002",
                r#"{"key":7,"start":"1970-01-01 00:01:00Z","sequence":2}"#,
            ),
            (
                "key_window=session",
                "ff 000000000000ea60 00000000000003e8",
                r#"{"key":"ff","start":"1970-01-01 00:00:01Z","end":"1970-01-01 00:01:00Z"}"#,
            ),
        ] {
            assert_eq!(key(query, &from_hexadecimal(bytes).unwrap()).as_deref(), Ok(expected), "{query}");
        }
    }

    #[test]
    fn bytes_that_do_not_fit_are_reported() {
        for (query, bytes, reason) in [
            ("key_format=long", &b"123456789"[..], "not a Long: 9 bytes instead of 8"),
            ("key_format=uuid", &[b'a'; 36], "not a UUID"),
            ("key_format=json", b"{", "not JSON"),
            ("key_window=time", b"an ordinary key", "not a windowed key"),
            ("key_window=session", b"", "not a windowed key"),
            ("key_format=consumer-offsets", b"\0\x02\0\x01g and more", "not a known record"),
            ("key_format=hex", &vec![0; BYTES_MAX + 1], "not decoded: larger than"),
        ] {
            assert!(key(query, bytes).unwrap_err().starts_with(reason), "{query}");
        }
    }
}
