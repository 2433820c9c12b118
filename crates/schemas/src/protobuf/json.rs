//! Writes a message in Protobuf's JSON mapping. The human-readable form differs in one way: 64-bit integers are numbers
//! instead of strings, as with the other schema types.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use prost_reflect::{DynamicMessage, Kind, MapKey, ReflectMessage, SerializeOptions, Value};
use serde_json::{Map, Number, Value as Json};

use super::cost;
use crate::{JsonForm, SchemaMismatch};

/// The maximum message nesting depth, including within `google.protobuf.Any`.
const DEEPEST: usize = 100;
/// The memory cost of one value, in bytes.
const VALUE: usize = 64;

/// Converts the message to JSON. Unset fields get their defaults, unless there are too many for a record of this size.
pub(super) fn write(message: &DynamicMessage, size: usize, form: JsonForm) -> Result<Json, SchemaMismatch> {
    let room = size.saturating_mul(256).saturating_add(1 << 20).min(cost::MEMORY_MAX);
    match (ProtoJsonWriter { defaults: true, room, decoding_room: cost::MEMORY_MAX, form })
        .message(message, 0)
    {
        Err(Stop::Room) => {}
        other => return other.map_err(SchemaMismatch::from),
    }
    ProtoJsonWriter { defaults: false, room, decoding_room: cost::MEMORY_MAX, form }
        .message(message, 0)
        .map_err(SchemaMismatch::from)
}

enum Stop {
    /// The schema's names and defaults expand the record beyond its budget.
    Room,
    Depth,
    /// The value is invalid for a well-known type with a special JSON form.
    Value(String),
}

impl From<Stop> for SchemaMismatch {
    fn from(stop: Stop) -> Self {
        SchemaMismatch(match stop {
            Stop::Room => "too many values for the size of the record".to_owned(),
            Stop::Depth => format!("messages nest deeper than {DEEPEST} levels"),
            Stop::Value(error) => format!("cannot convert the message to JSON: {error}"),
        })
    }
}

struct ProtoJsonWriter {
    defaults: bool,
    room: usize,
    /// The memory budget, in bytes, for decoding the messages in `google.protobuf.Any`.
    decoding_room: usize,
    form: JsonForm,
}

impl ProtoJsonWriter {
    fn spend(&mut self, bytes: usize) -> Result<(), Stop> {
        self.room = self.room.checked_sub(bytes + VALUE).ok_or(Stop::Room)?;
        Ok(())
    }

    fn message(&mut self, message: &DynamicMessage, depth: usize) -> Result<Json, Stop> {
        if depth > DEEPEST {
            return Err(Stop::Depth);
        }
        let kind = message.descriptor();
        match kind.full_name().strip_prefix("google.protobuf.") {
            Some("Any") => self.any(message, depth),
            Some(
                "BoolValue" | "BytesValue" | "DoubleValue" | "Duration" | "Empty" | "FieldMask"
                | "FloatValue" | "Int32Value" | "Int64Value" | "ListValue" | "StringValue" | "Struct"
                | "Timestamp" | "UInt32Value" | "UInt64Value" | "Value",
            ) => {
                let options =
                    SerializeOptions::new().stringify_64_bit_integers(self.form == JsonForm::Standard);
                let json = message.serialize_with_options(serde_json::value::Serializer, &options);
                json.map_err(|error| Stop::Value(error.to_string()))
            }
            _ => Ok(Json::Object(self.fields(message, depth)?)),
        }
    }

    fn fields(&mut self, message: &DynamicMessage, depth: usize) -> Result<Map<String, Json>, Stop> {
        let mut fields = Map::new();
        if self.defaults {
            for field in message.descriptor().fields() {
                self.spend(field.json_name().len())?;
                if !field.supports_presence() || message.has_field(&field) {
                    let value = self.value(&field.kind(), &message.get_field(&field), depth)?;
                    fields.insert(field.json_name().to_owned(), value);
                }
            }
            return Ok(fields);
        }
        for (field, value) in message.fields() {
            self.spend(field.json_name().len())?;
            fields.insert(field.json_name().to_owned(), self.value(&field.kind(), value, depth)?);
        }
        Ok(fields)
    }

    /// Writes the type name and the embedded message, or its bytes if the schema does not know the type.
    fn any(&mut self, message: &DynamicMessage, depth: usize) -> Result<Json, Stop> {
        let (name, value) = (message.get_field_by_number(1), message.get_field_by_number(2));
        let name = name.as_deref().and_then(Value::as_str).unwrap_or_default();
        let bytes = value.as_deref().and_then(Value::as_bytes).cloned().unwrap_or_default();
        let kind = name
            .rsplit_once('/')
            .and_then(|(_, name)| message.descriptor().parent_pool().get_message_by_name(name));
        let mut json = Map::new();
        if name.is_empty() && bytes.is_empty() {
            return Ok(Json::Object(json));
        }
        json.insert("@type".to_owned(), Json::from(name));
        if let Some(kind) = &kind {
            // Each message stays in memory while its nested messages are decoded.
            let cost = cost::of_decoding(kind, &bytes);
            self.decoding_room = self.decoding_room.checked_sub(cost).ok_or(Stop::Room)?;
        }
        match kind.and_then(|kind| DynamicMessage::decode(kind, bytes.clone()).ok()) {
            None => {
                json.insert("value".to_owned(), Json::from(BASE64.encode(bytes)));
            }
            Some(inner) => match self.message(&inner, depth + 1)? {
                Json::Object(fields) if !is_special(&inner) => json.extend(fields),
                special => {
                    json.insert("value".to_owned(), special);
                }
            },
        }
        Ok(Json::Object(json))
    }

    fn value(&mut self, kind: &Kind, value: &Value, depth: usize) -> Result<Json, Stop> {
        Ok(match value {
            Value::Bool(value) => Json::from(*value),
            Value::I32(value) => Json::from(*value),
            Value::I64(value) if self.form == JsonForm::Standard => Json::from(value.to_string()),
            Value::U64(value) if self.form == JsonForm::Standard => Json::from(value.to_string()),
            Value::I64(value) => Json::from(*value),
            Value::U32(value) => Json::from(*value),
            Value::U64(value) => Json::from(*value),
            // Use the shortest digits that round-trip as an `f32`, not those of the nearest double.
            Value::F32(value) => float(value.to_string().parse().unwrap_or(f64::from(*value))),
            Value::F64(value) => float(*value),
            Value::String(text) => Json::from(text.as_str()),
            Value::Bytes(bytes) => Json::from(BASE64.encode(bytes)),
            Value::EnumNumber(number) => {
                let constants = kind.as_enum().filter(|kind| kind.full_name() != "google.protobuf.NullValue");
                let Some(constants) = constants else { return Ok(Json::Null) };
                let Some(constant) = constants.get_value(*number) else { return Ok(Json::from(*number)) };
                self.spend(constant.name().len())?;
                Json::from(constant.name())
            }
            Value::Message(message) => self.message(message, depth + 1)?,
            Value::List(items) => {
                let mut list = Vec::with_capacity(items.len());
                for item in items {
                    self.spend(0)?;
                    list.push(self.value(kind, item, depth)?);
                }
                Json::Array(list)
            }
            Value::Map(entries) => {
                let Some(entry) = kind.as_message() else { return Ok(Json::Null) };
                let kind = entry.map_entry_value_field().kind();
                let mut entries = entries.iter().map(|(key, value)| (text(key), value)).collect::<Vec<_>>();
                entries.sort_by(|(a, _), (b, _)| a.cmp(b));
                let mut map = Map::new();
                for (key, value) in entries {
                    self.spend(0)?;
                    map.insert(key, self.value(&kind, value, depth)?);
                }
                Json::Object(map)
            }
        })
    }
}

/// Returns whether a message has a special JSON form instead of an object of its fields.
fn is_special(message: &DynamicMessage) -> bool {
    message.descriptor().full_name().starts_with("google.protobuf.")
}

fn float(value: f64) -> Json {
    match Number::from_f64(value) {
        Some(number) => Json::Number(number),
        None if value.is_nan() => Json::from("NaN"),
        None => Json::from(if value > 0.0 { "Infinity" } else { "-Infinity" }),
    }
}

fn text(key: &MapKey) -> String {
    match key {
        MapKey::Bool(key) => key.to_string(),
        MapKey::I32(key) => key.to_string(),
        MapKey::I64(key) => key.to_string(),
        MapKey::U32(key) => key.to_string(),
        MapKey::U64(key) => key.to_string(),
        MapKey::String(key) => key.clone(),
    }
}
