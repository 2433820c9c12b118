//! Decodes MessagePack and CBOR to JSON. What JSON lacks becomes an object whose member names begin with `@`.
//!
//! The libraries read single items. Their own value types are not used, because they lose some items (MessagePack's
//! reserved marker and CBOR's `undefined` become null), and do not bound their size.

mod cbor;
mod item;
mod message_pack;
#[cfg(test)]
mod tests;

use std::collections::HashSet;

use serde_json::{Map, Value, json};

use self::item::{PackedItem, SELF_DESCRIBED};
use crate::values::{hexadecimal, number};

/// The most bytes, nesting levels and items of a key or a value.
const BYTES_MAX: usize = 1 << 20;
const DEPTH_MAX: usize = 64;
const ITEMS_MAX: usize = 200_000;

/// A binary format that needs no schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PackedFormat {
    MessagePack,
    Cbor,
}

#[derive(Debug)]
enum PackedError {
    /// The item that begins with this many bytes left is invalid or truncated.
    Invalid(usize),
    /// This many bytes follow the value.
    Trailing(usize),
    TooLarge,
    TooDeep,
    TooManyItems,
}

impl PackedFormat {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::MessagePack => "MessagePack",
            Self::Cbor => "CBOR",
        }
    }

    /// Decodes exactly one value. The error says why the bytes do not fit.
    pub(super) fn decode(self, bytes: &[u8]) -> Result<Value, String> {
        PackedReader::new(self, bytes, false).whole().map_err(|error| self.describe(&error, bytes))
    }

    /// Decodes bytes that are hardly anything else: exactly one map with at least one entry, whose keys are all names,
    /// or CBOR that begins with its magic number. The error says which limit they exceed.
    pub(super) fn detect(bytes: &[u8]) -> Option<(Self, Result<Value, String>)> {
        let (format, is_marked) = match bytes {
            [0xd9, 0xd9, 0xf7, ..] => (Self::Cbor, true),
            // About one Integer or Float in 100,000 is such a map too.
            [_, _, _, _] => return None,
            // No map of one format begins like a map of the other.
            [0x81..=0x8f | 0xde | 0xdf, ..] => (Self::MessagePack, false),
            [0xa1..=0xbb | 0xbf, ..] => (Self::Cbor, false),
            _ => return None,
        };
        if str::from_utf8(bytes).is_ok() {
            return None;
        }
        let mut start = PackedReader::new(format, bytes, false);
        let has_name =
            start.item().is_ok() && matches!(start.item(), Ok(PackedItem::Scalar(key)) if is_name(&key));
        if !has_name && !is_marked {
            return None;
        }
        match PackedReader::new(format, bytes, !is_marked).whole() {
            Ok(value) => Some((format, Ok(value))),
            Err(PackedError::Invalid(_) | PackedError::Trailing(_)) => None,
            Err(limit) => Some((format, Err(format.describe(&limit, bytes)))),
        }
    }

    fn describe(self, error: &PackedError, bytes: &[u8]) -> String {
        let name = self.name();
        match *error {
            PackedError::Invalid(left) => {
                format!("not {name}: invalid or truncated at byte {}", bytes.len().saturating_sub(left))
            }
            PackedError::Trailing(left) => {
                format!("not {name}: {} after the value", chronik_status::count(left as u64, "byte", "bytes"))
            }
            PackedError::TooLarge => {
                format!("not decoded as {name}: larger than {}", chronik_status::bytes(BYTES_MAX as u64))
            }
            PackedError::TooDeep => format!("not decoded as {name}: nested deeper than {DEPTH_MAX} levels"),
            PackedError::TooManyItems => {
                format!("not decoded as {name}: more than {} items", number(ITEMS_MAX as u64))
            }
        }
    }
}

fn is_name(key: &Value) -> bool {
    key.as_str().is_some_and(|name| !name.is_empty() && !name.contains(char::is_control))
}

struct PackedReader<'a> {
    format: PackedFormat,
    rest: &'a [u8],
    items: usize,
    /// The keys of the outermost map must be names.
    needs_names: bool,
}

impl<'a> PackedReader<'a> {
    fn new(format: PackedFormat, rest: &'a [u8], needs_names: bool) -> Self {
        Self { format, rest, items: 0, needs_names }
    }

    fn whole(mut self) -> Result<Value, PackedError> {
        if self.rest.len() > BYTES_MAX {
            return Err(PackedError::TooLarge);
        }
        let value = self.required(0)?;
        if self.rest.is_empty() { Ok(value) } else { Err(PackedError::Trailing(self.rest.len())) }
    }

    fn item(&mut self) -> Result<PackedItem, PackedError> {
        self.items += 1;
        if self.items > ITEMS_MAX {
            return Err(PackedError::TooManyItems);
        }
        let left = self.rest.len();
        let item = match self.format {
            PackedFormat::MessagePack => message_pack::item(&mut self.rest),
            PackedFormat::Cbor => cbor::item(&mut self.rest),
        };
        item.ok_or(PackedError::Invalid(left))
    }

    fn required(&mut self, depth: usize) -> Result<Value, PackedError> {
        let left = self.rest.len();
        self.value(depth)?.ok_or(PackedError::Invalid(left))
    }

    /// Reads the element at `index` of an array, or the key of a map's entry. Returns `None` after the last.
    fn element(
        &mut self,
        index: usize,
        count: Option<usize>,
        depth: usize,
    ) -> Result<Option<Value>, PackedError> {
        match count {
            Some(count) if index == count => Ok(None),
            Some(_) => self.required(depth).map(Some),
            None => self.value(depth),
        }
    }

    /// Reads a value within `depth` others. Returns `None` for a break.
    fn value(&mut self, depth: usize) -> Result<Option<Value>, PackedError> {
        Ok(Some(match self.item()? {
            PackedItem::Break => return Ok(None),
            PackedItem::Scalar(value) => value,
            PackedItem::Bytes(bytes) => json!({ "@bytes": hexadecimal(&bytes) }),
            _ if depth == DEPTH_MAX => return Err(PackedError::TooDeep),
            PackedItem::Array(count) => {
                let mut elements = Vec::new();
                while let Some(element) = self.element(elements.len(), count, depth + 1)? {
                    elements.push(element);
                }
                Value::Array(elements)
            }
            PackedItem::Map(count) => {
                let mut entries = Vec::new();
                while let Some(key) = self.element(entries.len(), count, depth + 1)? {
                    if self.needs_names && depth == 0 && !is_name(&key) {
                        return Err(PackedError::Invalid(self.rest.len()));
                    }
                    entries.push((key, self.required(depth + 1)?));
                }
                if self.needs_names && depth == 0 && entries.is_empty() {
                    return Err(PackedError::Invalid(self.rest.len()));
                }
                object(entries)
            }
            PackedItem::Tag(SELF_DESCRIBED) => self.required(depth + 1)?,
            PackedItem::Tag(tag) => {
                Value::from_iter([("@tag", tag.into()), ("@value", self.required(depth + 1)?)])
            }
        }))
    }
}

/// Returns a map as an object if its keys are strings, numbers and booleans with different texts, and else as a list.
fn object(entries: Vec<(Value, Value)>) -> Value {
    let name = |(key, _): &(Value, Value)| match key {
        Value::String(name) => Some(name.clone()),
        Value::Number(_) | Value::Bool(_) => Some(key.to_string()),
        _ => None,
    };
    let names: Vec<String> = entries.iter().map_while(name).collect();
    if names.iter().collect::<HashSet<_>>().len() == entries.len() {
        return Value::Object(Map::from_iter(
            names.into_iter().zip(entries.into_iter().map(|(_, value)| value)),
        ));
    }
    let entries = entries.into_iter().map(|(key, value)| Value::from_iter([("key", key), ("value", value)]));
    Value::from_iter([("@entries", Value::from_iter(entries))])
}
