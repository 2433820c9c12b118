//! A JSON tree that borrows from its record, and keeps every digit of its numbers.

use std::borrow::Cow;
use std::fmt;

use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};

/// With `arbitrary_precision`, serde_json passes every number but a 64-bit integer as a map with this one key.
const NUMBER_KEY: &str = "$serde_json::private::Number";

/// The fields of an object, in their order.
pub(crate) type JsonEntries<'a> = Vec<(Cow<'a, str>, BorrowedJson<'a>)>;

/// JSON that borrows from the record.
pub(crate) enum BorrowedJson<'a> {
    Null,
    Bool(bool),
    I64(i64),
    U64(u64),
    /// Any other number, as it was written.
    Number(Cow<'a, str>),
    Str(Cow<'a, str>),
    Array(Vec<BorrowedJson<'a>>),
    Object(JsonEntries<'a>),
}

impl<'a> BorrowedJson<'a> {
    pub(crate) fn of(value: &'a serde_json::Value) -> Self {
        match value {
            serde_json::Value::Null => BorrowedJson::Null,
            serde_json::Value::Bool(value) => BorrowedJson::Bool(*value),
            serde_json::Value::Number(number) => BorrowedJson::Number(Cow::Borrowed(number.as_str())),
            serde_json::Value::String(text) => BorrowedJson::Str(Cow::Borrowed(text)),
            serde_json::Value::Array(items) => {
                BorrowedJson::Array(items.iter().map(BorrowedJson::of).collect())
            }
            serde_json::Value::Object(entries) => BorrowedJson::Object(
                entries.iter().map(|(name, value)| (Cow::Borrowed(name.as_str()), Self::of(value))).collect(),
            ),
        }
    }

    /// Returns the text of a string, number or boolean.
    pub(crate) fn as_text(&self) -> Option<Cow<'_, str>> {
        match self {
            BorrowedJson::Str(text) | BorrowedJson::Number(text) => Some(Cow::Borrowed(text)),
            BorrowedJson::Bool(value) => Some(Cow::Borrowed(if *value { "true" } else { "false" })),
            BorrowedJson::I64(value) => Some(value.to_string().into()),
            BorrowedJson::U64(value) => Some(value.to_string().into()),
            BorrowedJson::Null | BorrowedJson::Array(_) | BorrowedJson::Object(_) => None,
        }
    }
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
            // The parser passes an owned string only for the digits under `NUMBER_KEY`.
            fn visit_string<E>(self, digits: String) -> Result<Self::Value, E> {
                Ok(BorrowedJson::Number(Cow::Owned(digits)))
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
                    if entries.is_empty() && name == NUMBER_KEY && matches!(value, BorrowedJson::Number(_)) {
                        return Ok(value);
                    }
                    entries.push((name, value));
                }
                Ok(BorrowedJson::Object(entries))
            }
        }
        deserializer.deserialize_any(JsonVisitor)
    }
}
