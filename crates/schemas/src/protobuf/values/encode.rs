//! Converts a value in Protobuf's JSON mapping to a message.

use std::collections::{BTreeMap, HashMap, HashSet};

use base64::Engine as _;
use base64::alphabet::{STANDARD, URL_SAFE};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use prost_reflect::{EnumDescriptor, Kind, Syntax};
use serde_json::Value;

use super::types::{FieldLayout, FieldShape, MessageLayout, MessageTypes};
use super::well_known::{self, DECIMAL, EMPTY, NULL_VALUE, WellKnownType};
use super::wire::WireValue;
use super::{DEEPEST, TYPE_KEY, number};
use crate::fault::ValueFault;
use crate::json_value::short;

type Encoded = Result<Vec<u8>, ValueFault>;

fn invalid(json: &Value, kind: impl std::fmt::Display, reason: impl std::fmt::Display) -> ValueFault {
    ValueFault::new(format!("{} is not a valid {kind} ({reason})", short(json)))
}

fn check_depth(depth: usize) -> Result<(), ValueFault> {
    if depth > DEEPEST {
        return Err(ValueFault::new(format!("messages nest deeper than {DEEPEST} levels")));
    }
    Ok(())
}

impl MessageTypes {
    /// Encodes the message with this name. `depth` counts the enclosing messages, including map entries.
    pub(super) fn encode(&self, name: &str, json: &Value, depth: usize) -> Encoded {
        check_depth(depth)?;
        match (WellKnownType::of(name), json) {
            (Some(kind), _) => self.well_known(&kind, json, depth),
            (None, Value::Object(object)) => self.fields(name, object.iter(), depth),
            (None, _) if name == DECIMAL => decimal(json),
            (None, _) => Err(invalid(json, name, "expected an object")),
        }
    }

    /// Encodes an object that has its type in `@type`: beside the fields, or beside the `value` of a well-known type.
    pub(super) fn encode_typed(&self, name: &str, json: &Value, depth: usize) -> Encoded {
        check_depth(depth)?;
        let entries = json.as_object().into_iter().flatten().filter(|(key, _)| *key != TYPE_KEY);
        let value = json.get("value").filter(|_| entries.clone().count() == 1);
        match (WellKnownType::of(name), value) {
            (Some(kind), Some(value)) => self.well_known(&kind, value, depth),
            (Some(_), None) => Err(invalid(json, name, r#"expected only "@type" and "value""#)),
            // Some implementations give `Empty` a value like the other well-known types, and some do not.
            (None, Some(value)) if name == EMPTY => self.encode(name, value, depth),
            (None, _) => self.fields(name, entries, depth),
        }
    }

    fn fields<'a>(
        &self,
        name: &str,
        entries: impl Iterator<Item = (&'a String, &'a Value)>,
        depth: usize,
    ) -> Encoded {
        let layout = self.message(name);
        let mut given = BTreeMap::new();
        let mut oneofs = HashMap::new();
        for (key, json) in entries {
            let Some(field) = layout.and_then(|layout| layout.named(key)) else {
                return Err(unknown_field(name, layout, key));
            };
            if json.is_null() && !has_null(field) {
                continue;
            }
            if let Some((other, ..)) = given.insert(field.number, (key, field, json)) {
                return Err(ValueFault::new(format!("'{other}' and '{key}' are the same field: remove one")));
            }
            if let Some(other) = field.oneof.and_then(|oneof| oneofs.insert(oneof, key)) {
                return Err(ValueFault::new(format!(
                    "'{other}' and '{key}' are in the same oneof: remove one"
                )));
            }
        }
        let missing = layout.and_then(|layout| {
            layout.field(*layout.required.iter().find(|number| !given.contains_key(number))?)
        });
        if let Some(field) = missing {
            return Err(ValueFault::new(format!(
                "the required field '{}' of {name} is missing",
                field.json_name
            )));
        }
        let mut out = Vec::new();
        for (key, field, json) in given.into_values() {
            self.field(field, key, json, depth, &mut out)?;
        }
        Ok(out)
    }

    fn field(
        &self,
        field: &FieldLayout,
        key: &str,
        json: &Value,
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), ValueFault> {
        let mut buffer = Vec::new();
        match (&field.shape, json) {
            (FieldShape::Implicit | FieldShape::Explicit, _) => {
                let value = self.value(&field.kind, field.is_group, json, depth, &mut buffer);
                let value = value.map_err(|fault| fault.within(key))?;
                if matches!(field.shape, FieldShape::Explicit) || !value.is_default() {
                    value.write(field.number, out);
                }
            }
            (FieldShape::List | FieldShape::Packed, Value::Array(items)) => {
                let mut packed = Vec::new();
                for (index, item) in items.iter().enumerate() {
                    let value = self.value(&field.kind, field.is_group, item, depth, &mut buffer);
                    let value = value.map_err(|fault| fault.within(&format!("{key}[{index}]")))?;
                    match field.shape {
                        FieldShape::Packed => value.write_packed(&mut packed),
                        _ => value.write(field.number, out),
                    }
                }
                WireValue::Bytes(&packed).write_unless_default(field.number, out);
            }
            (FieldShape::Map(keys, values), Value::Object(entries)) => {
                let mut seen = HashSet::new();
                for (name, json) in entries {
                    let entry = self.entry((keys, values), name, json, depth + 1, &mut seen);
                    let entry = entry.map_err(|fault| fault.within(name).within(key))?;
                    WireValue::Bytes(&entry).write(field.number, out);
                }
            }
            (FieldShape::Map(..), _) => return Err(invalid(json, "map", "expected an object").within(key)),
            _ => return Err(invalid(json, "repeated field", "expected an array").within(key)),
        }
        Ok(())
    }

    /// Encodes a map entry. `seen` has the encoded keys of the earlier entries.
    fn entry(
        &self,
        (keys, values): (&Kind, &Kind),
        key: &str,
        json: &Value,
        depth: usize,
        seen: &mut HashSet<Vec<u8>>,
    ) -> Encoded {
        check_depth(depth)?;
        let key = match (keys, key.parse::<bool>()) {
            (Kind::Bool, Ok(key)) => Value::from(key),
            _ => Value::from(key),
        };
        let (mut out, mut buffer) = (Vec::new(), Vec::new());
        self.value(keys, false, &key, depth, &mut buffer)?.write(1, &mut out);
        if !seen.insert(out.clone()) {
            return Err(ValueFault::new("the map has this key twice: remove one"));
        }
        self.value(values, false, json, depth, &mut buffer)?.write(2, &mut out);
        Ok(out)
    }

    /// Converts one value. The result may borrow from `buffer`.
    fn value<'a>(
        &self,
        kind: &Kind,
        is_group: bool,
        json: &'a Value,
        depth: usize,
        buffer: &'a mut Vec<u8>,
    ) -> Result<WireValue<'a>, ValueFault> {
        let Kind::Message(message) = kind else {
            return scalar(kind, json, buffer).map_err(|reason| invalid(json, format!("{kind:?}"), reason));
        };
        *buffer = self.encode(message.full_name(), json, depth + 1)?;
        Ok(if is_group { WireValue::Group(buffer) } else { WireValue::Bytes(buffer) })
    }

    fn well_known(&self, kind: &WellKnownType, json: &Value, depth: usize) -> Encoded {
        check_depth(depth)?;
        let expected = |what: &str| invalid(json, format!("{kind:?}"), format!("expected {what}"));
        let mut out = Vec::new();
        match kind {
            WellKnownType::Wrapper(kind) => {
                self.value(kind, false, json, depth, &mut Vec::new())?.write_unless_default(1, &mut out);
            }
            WellKnownType::Timestamp => {
                let what =
                    r#"a time like "2026-01-31T12:00:00.5Z", in whole nanoseconds of the years 1 to 9999"#;
                out = time(json.as_str().and_then(well_known::timestamp).ok_or_else(|| expected(what))?);
            }
            WellKnownType::Duration => {
                let what = r#"seconds like "1.5s", in whole nanoseconds and up to 10,000 years"#;
                out = time(json.as_str().and_then(well_known::duration).ok_or_else(|| expected(what))?);
            }
            WellKnownType::FieldMask => {
                let fault = || expected(r#"paths in lower camel case like "id,user.firstName""#);
                for text in json.as_str().ok_or_else(fault)?.split(',').filter(|text| !text.is_empty()) {
                    WireValue::Bytes(well_known::mask_path(text).ok_or_else(fault)?.as_bytes())
                        .write(1, &mut out);
                }
            }
            WellKnownType::Struct => {
                for (key, json) in json.as_object().ok_or_else(|| expected("an object"))? {
                    let value = self.well_known(&WellKnownType::Value, json, depth + 2);
                    let mut entry = Vec::new();
                    WireValue::Bytes(key.as_bytes()).write(1, &mut entry);
                    WireValue::Bytes(&value.map_err(|fault| fault.within(key))?).write(2, &mut entry);
                    WireValue::Bytes(&entry).write(1, &mut out);
                }
            }
            WellKnownType::ListValue => {
                for item in json.as_array().ok_or_else(|| expected("an array"))? {
                    WireValue::Bytes(&self.well_known(&WellKnownType::Value, item, depth + 1)?)
                        .write(1, &mut out);
                }
            }
            WellKnownType::Value => out = self.dynamic(json, depth)?,
            WellKnownType::Any if json.as_object().is_some_and(|object| object.is_empty()) => {}
            WellKnownType::Any => {
                let url = json.get(TYPE_KEY).and_then(Value::as_str).unwrap_or_default();
                let what = r#"an object with a "@type" like "type.googleapis.com/shop.Order""#;
                let (_, name) = url.rsplit_once('/').ok_or_else(|| expected(what))?;
                if WellKnownType::of(name).is_none() && name != EMPTY && self.message(name).is_none() {
                    return Err(expected(r#"a "@type" that the schema defines or imports"#));
                }
                WireValue::Bytes(url.as_bytes()).write(1, &mut out);
                WireValue::Bytes(&self.encode_typed(name, json, depth + 1)?)
                    .write_unless_default(2, &mut out);
            }
        }
        Ok(out)
    }

    /// Encodes a `google.protobuf.Value`.
    fn dynamic(&self, json: &Value, depth: usize) -> Encoded {
        let mut out = Vec::new();
        let nested = |kind| self.well_known(&kind, json, depth + 1);
        match json {
            Value::Null => WireValue::Varint(0).write(1, &mut out),
            Value::Number(_) => {
                self.value(&Kind::Double, false, json, depth, &mut Vec::new())?.write(2, &mut out)
            }
            Value::String(text) => WireValue::Bytes(text.as_bytes()).write(3, &mut out),
            Value::Bool(value) => WireValue::Varint(u64::from(*value)).write(4, &mut out),
            Value::Object(_) => WireValue::Bytes(&nested(WellKnownType::Struct)?).write(5, &mut out),
            Value::Array(_) => WireValue::Bytes(&nested(WellKnownType::ListValue)?).write(6, &mut out),
        }
        Ok(out)
    }
}

/// Returns whether `null` is a value of this field. For all others it means that the field is not set.
fn has_null(field: &FieldLayout) -> bool {
    let name = match &field.kind {
        Kind::Message(message) => message.full_name(),
        Kind::Enum(one) => one.full_name(),
        _ => return false,
    };
    matches!(name, "google.protobuf.Value" | NULL_VALUE)
        && matches!(field.shape, FieldShape::Implicit | FieldShape::Explicit)
}

fn unknown_field(name: &str, layout: Option<&MessageLayout>, key: &str) -> ValueFault {
    let fields = layout.iter().flat_map(|layout| &layout.fields).take(100);
    let names = fields.map(|field| field.json_name.as_str()).collect();
    ValueFault::new(format!("{name} has no field {}; its fields are {}", short(&key.into()), short(&names)))
}

/// Converts a value that is not a message. The error is the reason for the rejection.
fn scalar<'a>(kind: &Kind, json: &'a Value, buffer: &'a mut Vec<u8>) -> Result<WireValue<'a>, String> {
    // The casts keep the two's complement of negative numbers.
    let integer = |least: i128, greatest: i128| {
        let value = number::text(json).and_then(number::integer);
        let value = value.filter(|value| (least..=greatest).contains(value));
        value.ok_or_else(|| format!("expected a whole number from {least} to {greatest}"))
    };
    let int32 = || integer(i32::MIN.into(), i32::MAX.into());
    let int64 = || integer(i64::MIN.into(), i64::MAX.into());
    let zigzag = |value: i128| ((value << 1) ^ (value >> 127)) as u64;
    let text = || number::text(json).ok_or(number::NOT_A_NUMBER);
    Ok(match kind {
        Kind::Int32 => WireValue::Varint(int32()? as u64),
        Kind::Int64 => WireValue::Varint(int64()? as u64),
        Kind::Uint32 => WireValue::Varint(integer(0, u32::MAX.into())? as u64),
        Kind::Uint64 => WireValue::Varint(integer(0, u64::MAX.into())? as u64),
        Kind::Sint32 => WireValue::Varint(zigzag(int32()?)),
        Kind::Sint64 => WireValue::Varint(zigzag(int64()?)),
        Kind::Fixed32 => WireValue::Fixed32(integer(0, u32::MAX.into())? as u32),
        Kind::Fixed64 => WireValue::Fixed64(integer(0, u64::MAX.into())? as u64),
        Kind::Sfixed32 => WireValue::Fixed32(int32()? as u32),
        Kind::Sfixed64 => WireValue::Fixed64(int64()? as u64),
        Kind::Float => WireValue::Fixed32(number::float(text()?)?.to_bits()),
        Kind::Double => WireValue::Fixed64(number::double(text()?)?.to_bits()),
        Kind::Bool => WireValue::Varint(json.as_bool().ok_or("expected true or false")?.into()),
        Kind::String => WireValue::Bytes(json.as_str().ok_or("expected a string")?.as_bytes()),
        Kind::Bytes => {
            *buffer = json.as_str().and_then(base64).ok_or("expected a Base64 string")?;
            WireValue::Bytes(buffer)
        }
        Kind::Enum(kind) => WireValue::Varint(i64::from(constant(kind, json)?).cast_unsigned()),
        Kind::Message(_) => return Err("expected a scalar type".to_owned()),
    })
}

/// Returns the number of an enum constant. Only the open enums of proto3 can have numbers without a name.
fn constant(kind: &EnumDescriptor, json: &Value) -> Result<i32, String> {
    if json.is_null() && kind.full_name() == NULL_VALUE {
        return Ok(0);
    }
    let named = json.as_str().and_then(|name| kind.get_value_by_name(name)).map(|one| one.number());
    let number = named.or_else(|| i32::try_from(number::integer(number::text(json)?)?).ok());
    let is_open = kind.parent_file().syntax() == Syntax::Proto3;
    number.filter(|number| is_open || kind.get_value(*number).is_some()).ok_or_else(|| {
        let names = kind.enum_descriptor_proto().value.iter().take(100).map(|one| one.name()).collect();
        format!("expected one of {}", short(&names))
    })
}

/// Decodes either alphabet, with or without padding.
fn base64(text: &str) -> Option<Vec<u8>> {
    const CONFIG: GeneralPurposeConfig = GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent);
    const ENGINES: &[GeneralPurpose] =
        &[GeneralPurpose::new(&STANDARD, CONFIG), GeneralPurpose::new(&URL_SAFE, CONFIG)];
    ENGINES.iter().find_map(|engine| engine.decode(text).ok())
}

/// Encodes a `Timestamp` or a `Duration`.
fn time((seconds, nanos): (i64, i32)) -> Vec<u8> {
    let mut out = Vec::new();
    WireValue::Varint(seconds.cast_unsigned()).write_unless_default(1, &mut out);
    WireValue::Varint(i64::from(nanos).cast_unsigned()).write_unless_default(2, &mut out);
    out
}

/// Encodes a number as a `confluent.type.Decimal`, with the scale that it is written in.
fn decimal(json: &Value) -> Encoded {
    let (unscaled, precision, scale) = number::text(json).and_then(number::decimal).ok_or_else(|| {
        invalid(json, DECIMAL, format!("expected a number of up to {} digits", number::MOST_DIGITS))
    })?;
    let mut out = Vec::new();
    WireValue::Bytes(&unscaled).write(1, &mut out);
    WireValue::Varint(precision as u64).write(2, &mut out);
    WireValue::Varint(i64::from(scale).cast_unsigned()).write_unless_default(3, &mut out);
    Ok(out)
}
