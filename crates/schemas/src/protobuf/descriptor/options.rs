//! Options in descriptors. Each option is a field of the options message for its element.

use prost_reflect::{DescriptorPool, DynamicMessage, Kind, ReflectMessage, Value};

use crate::protobuf::file::{Literal, ProtoOption};

/// The number of a list's items that a new one is compared with to drop duplicates. This keeps the cost linear.
const MOST_COMPARED: usize = 200;

/// Reads the options that are set in this message: the built-in ones in the given order, then Confluent's metadata.
/// Other custom options cannot be read, because a descriptor does not define them.
pub(super) fn read(options: &DynamicMessage, names: &[&str], notes: &str) -> Vec<ProtoOption> {
    let mut settings = Vec::new();
    for name in names {
        let Some(field) = options.descriptor().get_field_by_name(name) else { continue };
        if !options.has_field(&field) {
            continue;
        }
        let value = options.get_field(&field);
        let values =
            if let Value::List(values) = value.as_ref() { values.as_slice() } else { &[value.into_owned()] };
        settings.extend(values.iter().filter_map(|value| {
            Some(ProtoOption {
                name: (*name).to_owned(),
                custom: false,
                value: literal(&field.kind(), value)?,
            })
        }));
    }
    let notes = options.extensions().find(|(extension, _)| extension.full_name() == notes);
    if let Some((extension, Value::Message(meta))) = notes {
        let entries = entries_of_notes(meta);
        if !entries.is_empty() {
            let name = extension.full_name().to_owned();
            settings.push(ProtoOption { name, custom: true, value: Literal::Map(entries) });
        }
    }
    settings
}

fn literal(kind: &Kind, value: &Value) -> Option<Literal> {
    Some(match value {
        Value::Bool(value) => Literal::Word(value.to_string()),
        Value::I32(value) => Literal::Number(value.to_string()),
        Value::I64(value) => Literal::Number(value.to_string()),
        Value::U32(value) => Literal::Number(value.to_string()),
        Value::U64(value) => Literal::Number(value.to_string()),
        Value::F32(value) => Literal::Number(value.to_string()),
        Value::F64(value) => Literal::Number(value.to_string()),
        Value::String(text) => Literal::Text(text.clone()),
        Value::EnumNumber(number) => Literal::Word(kind.as_enum()?.get_value(*number)?.name().to_owned()),
        Value::Message(message) => Literal::Map(entries(message)),
        Value::List(items) => Literal::List(items.iter().filter_map(|item| literal(kind, item)).collect()),
        Value::Bytes(_) | Value::Map(_) => return None,
    })
}

fn entries(message: &DynamicMessage) -> Vec<(String, Literal)> {
    let fields = message.fields();
    fields
        .filter_map(|(field, value)| Some((field.name().to_owned(), literal(&field.kind(), value)?)))
        .collect()
}

/// Reads Confluent's metadata, with precision and scale in the order that its registry has always used.
fn entries_of_notes(meta: &DynamicMessage) -> Vec<(String, Literal)> {
    let mut notes = entries(meta);
    for (_, value) in notes.iter_mut().filter(|(name, _)| name == "params") {
        let Literal::List(params) = value else { continue };
        for param in params {
            let Literal::Map(entries) = param else { continue };
            let is_old = |(name, value): &(String, Literal)| {
                name == "key" && matches!(value.plain(), Some("precision" | "scale"))
            };
            if entries.first().is_some_and(is_old) {
                entries.reverse();
            }
        }
    }
    notes
}

/// Builds an element's options message, such as `google.protobuf.FieldOptions`. Returns `None` if it is empty.
pub(super) fn write(pool: &DescriptorPool, place: &str, settings: &[ProtoOption]) -> Option<DynamicMessage> {
    if settings.is_empty() {
        return None;
    }
    let mut options = DynamicMessage::new(pool.get_message_by_name(place)?);
    for setting in settings {
        if setting.custom {
            let name = setting.name.strip_prefix('.').unwrap_or(&setting.name);
            let extension = options.descriptor().get_extension_by_full_name(name);
            if let Some(extension) =
                extension.filter(|one| one.is_group() || one.kind().as_message().is_some())
            {
                merge(options.get_extension_mut(&extension), &setting.value);
            }
        } else {
            set(&mut options, &setting.name, &setting.value);
        }
    }
    let is_empty = options.fields().next().is_none() && options.extensions().next().is_none();
    (!is_empty).then_some(options)
}

/// Merges a value into an existing one: entries into a message, items into a list.
fn merge(there: &mut Value, value: &Literal) {
    let Value::Message(message) = there else { return };
    match value {
        Literal::Map(entries) => entries.iter().for_each(|(name, value)| set(message, name, value)),
        Literal::Inner(setting) => set(message, &setting.name, &setting.value),
        _ => {}
    }
}

/// Sets a field. Invalid options are dropped, because they do not affect values.
fn set(message: &mut DynamicMessage, name: &str, literal: &Literal) {
    let Some(field) = message.descriptor().get_field_by_name(name) else { return };
    if field.is_map() {
        return;
    }
    if !field.is_list() {
        if message.has_field(&field) && matches!(field.kind(), Kind::Message(_)) {
            merge(message.get_field_mut(&field), literal);
        } else if let Some(value) = value(&field.kind(), literal) {
            let _ = message.try_set_field(&field, value);
        }
        return;
    }
    let literals =
        if let Literal::List(items) = literal { items.as_slice() } else { std::slice::from_ref(literal) };
    let values = literals.iter().filter_map(|item| value(&field.kind(), item)).collect::<Vec<_>>();
    if let Value::List(items) = message.get_field_mut(&field) {
        for value in values {
            if !items.iter().take(MOST_COMPARED).any(|item| *item == value) {
                items.push(value);
            }
        }
    }
}

fn value(kind: &Kind, literal: &Literal) -> Option<Value> {
    Some(match kind {
        Kind::Bool => Value::Bool(literal.plain()?.parse().ok()?),
        Kind::Int32 => Value::I32(literal.plain()?.parse().ok()?),
        Kind::String => Value::String(literal.plain()?.to_owned()),
        Kind::Enum(kind) => Value::EnumNumber(kind.get_value_by_name(literal.plain()?)?.number()),
        Kind::Message(kind) => {
            let mut message = Value::Message(DynamicMessage::new(kind.clone()));
            merge(&mut message, literal);
            message
        }
        _ => return None,
    })
}
