//! Builds an example value of a message.

use std::collections::HashSet;

use prost_reflect::Kind;
use serde_json::{Map, Value, json};

use super::DEEPEST;
use super::types::{FieldLayout, FieldShape, MessageTypes};
use super::well_known::{DECIMAL, NULL_VALUE, WellKnownType};

/// Beyond this depth, or about this many bytes, only `required` fields are added.
const OPTIONAL_DEPTH: usize = 6;
const OPTIONAL_BYTES: usize = 16 << 10;
/// The limit for `required` fields too, which a recursive schema can multiply.
const MOST_BYTES: usize = 1 << 20;
/// The size of a field apart from its names.
const FIELD: usize = 24;

/// Returns an example with one member of each oneof, and one element in each list and map.
pub(in crate::protobuf) fn sample(types: &MessageTypes, name: &str) -> Value {
    ProtoSampler { types, path: Vec::new(), bytes: 0 }.message(name, "value").unwrap_or_else(|| json!({}))
}

struct ProtoSampler<'a> {
    types: &'a MessageTypes,
    /// The names of the enclosing messages.
    path: Vec<&'a str>,
    bytes: usize,
}

impl ProtoSampler<'_> {
    /// Returns `None` if the message requires itself, or too many fields.
    fn message(&mut self, name: &str, label: &str) -> Option<Value> {
        Some(match WellKnownType::of(name) {
            Some(WellKnownType::Wrapper(kind)) => self.value(&kind, label)?,
            Some(WellKnownType::Timestamp) => json!("2026-01-01T12:00:00Z"),
            Some(WellKnownType::Duration) => json!("1.500s"),
            Some(WellKnownType::FieldMask) => json!("id"),
            Some(WellKnownType::Any) => json!({}),
            Some(WellKnownType::Struct) => json!({"key": "value"}),
            Some(WellKnownType::ListValue) => json!([label]),
            Some(WellKnownType::Value) => json!(label),
            None if name == DECIMAL => json!("12.50"),
            None => self.fields(name)?,
        })
    }

    fn fields(&mut self, name: &str) -> Option<Value> {
        let layout = self.types.message(name)?;
        if self.path.contains(&name) || self.path.len() >= DEEPEST {
            return None;
        }
        self.path.push(&layout.name);
        let (mut object, mut oneofs) = (Map::new(), HashSet::new());
        let is_complete = layout.fields.iter().all(|field| {
            let is_required = layout.required.binary_search(&field.number).is_ok();
            let is_wanted = self.path.len() <= OPTIONAL_DEPTH
                && self.bytes < OPTIONAL_BYTES
                && field.oneof.is_none_or(|oneof| !oneofs.contains(&oneof));
            // Skipped fields count too, which bounds the time.
            self.bytes += usize::from(!is_wanted && self.bytes >= OPTIONAL_BYTES);
            let Some(value) = (is_required || is_wanted).then(|| self.field(field)).flatten() else {
                return !is_required;
            };
            oneofs.extend(field.oneof);
            object.insert(field.json_name.clone(), value);
            true
        });
        self.path.pop();
        is_complete.then_some(Value::Object(object))
    }

    fn field(&mut self, field: &FieldLayout) -> Option<Value> {
        let label = field.json_name.as_str();
        self.bytes += FIELD + 2 * label.len();
        if self.bytes > MOST_BYTES {
            return None;
        }
        Some(match &field.shape {
            FieldShape::Implicit | FieldShape::Explicit => self.value(&field.kind, label)?,
            FieldShape::List | FieldShape::Packed => self.value(&field.kind, label).into_iter().collect(),
            FieldShape::Map(key, value) => {
                let key = match key {
                    Kind::String => "key",
                    Kind::Bool => "true",
                    _ => "1",
                };
                self.value(value, "value").into_iter().map(|value| (key, value)).collect()
            }
        })
    }

    fn value(&mut self, kind: &Kind, label: &str) -> Option<Value> {
        Some(match kind {
            Kind::Message(message) => self.message(message.full_name(), label)?,
            Kind::Enum(kind) if kind.full_name() == NULL_VALUE => Value::Null,
            Kind::Enum(kind) => {
                let mut names = kind.enum_descriptor_proto().value.iter().map(|constant| constant.name());
                let first = names.next()?;
                let is_placeholder = first.ends_with("UNSPECIFIED") || first.ends_with("UNKNOWN");
                let name = names.next().filter(|_| is_placeholder).unwrap_or(first);
                self.bytes += name.len();
                json!(name)
            }
            Kind::String => json!(label),
            Kind::Bytes => json!("AQID"),
            Kind::Bool => json!(true),
            Kind::Float | Kind::Double => json!(1.5),
            _ => json!(1),
        })
    }
}
