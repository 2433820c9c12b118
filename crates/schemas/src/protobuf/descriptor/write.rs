//! Writes the descriptor of a file, for decoding values and for clients that request it.

use prost_reflect::DescriptorPool;
use prost_reflect::prost::Message as _;

use super::options;
use crate::protobuf::file::{
    Enum, Extend, Label, Literal, ProtoField, ProtoFieldType, ProtoFile, ProtoGroup, ProtoMessage,
    ProtoOption, ProtoService, ProtoType, Range, Rpc, Syntax, enums, is_scalar, messages,
};
use crate::protobuf::literal;
use crate::protobuf::names::{NameResolver, TypeDefinition, within};

/// The scalar types with their descriptor type numbers.
pub(super) const SCALARS: &[(&str, i32)] = &[
    ("double", 1),
    ("float", 2),
    ("int64", 3),
    ("uint64", 4),
    ("int32", 5),
    ("fixed64", 6),
    ("fixed32", 7),
    ("bool", 8),
    ("string", 9),
    ("bytes", 12),
    ("uint32", 13),
    ("sfixed32", 15),
    ("sfixed64", 16),
    ("sint32", 17),
    ("sint64", 18),
];
const GROUP: i32 = 10;
const MESSAGE: i32 = 11;
const ENUM: i32 = 14;

/// Writes the descriptor of the file with this import name. Imports that `has` does not know are omitted.
pub(in crate::protobuf) fn write(
    pool: &DescriptorPool,
    names: &NameResolver,
    name: &str,
    file: &ProtoFile,
    has: impl Fn(&str) -> bool,
) -> Vec<u8> {
    let writer = DescriptorWriter { pool, names, is_proto3: file.syntax == Some(Syntax::Proto3) };
    let package = file.package.as_deref().unwrap_or("");
    let mut out = DescriptorBuffer::default();
    out.text(1, name);
    if !package.is_empty() {
        out.text(2, package);
    }
    let imports = file.imports.iter().filter(|name| has(name)).collect::<Vec<_>>();
    let public = file.public_imports.iter().filter(|name| has(name)).collect::<Vec<_>>();
    imports.iter().chain(&public).for_each(|name| out.text(3, name));
    writer.types(&mut out, (4, 5), package, &file.types);
    file.services.iter().for_each(|service| out.part(6, |out| writer.service(out, package, service)));
    writer.extends(&mut out, 7, package, &file.extends);
    writer.options(&mut out, 8, "google.protobuf.FileOptions", &file.options);
    (imports.len()..imports.len() + public.len()).for_each(|place| out.count(10, place));
    match file.syntax {
        Some(Syntax::Proto2) => out.text(12, "proto2"),
        Some(Syntax::Proto3) => out.text(12, "proto3"),
        None => {}
    }
    out.0
}

struct DescriptorWriter<'a> {
    pool: &'a DescriptorPool,
    names: &'a NameResolver<'a>,
    is_proto3: bool,
}

impl DescriptorWriter<'_> {
    fn options(&self, out: &mut DescriptorBuffer, tag: u8, place: &str, settings: &[ProtoOption]) {
        if let Some(message) = options::write(self.pool, place, settings) {
            out.bytes(tag, &message.encode_to_vec());
        }
    }

    fn types(
        &self,
        out: &mut DescriptorBuffer,
        (of_messages, of_enums): (u8, u8),
        scope: &str,
        types: &[ProtoType],
    ) {
        messages(types).for_each(|message| out.part(of_messages, |out| self.message(out, scope, message)));
        enums(types).for_each(|one| out.part(of_enums, |out| self.one_enum(out, one)));
    }

    fn message(&self, out: &mut DescriptorBuffer, scope: &str, message: &ProtoMessage) {
        let scope = within(scope, &message.name);
        out.text(1, &message.name);
        // Declared oneofs come first, then the synthetic ones of proto3 optional fields.
        let mut oneofs = message.oneofs.iter().map(|oneof| oneof.name.clone()).collect::<Vec<_>>();
        let mut entries = Vec::new();
        for (place, oneof) in message.oneofs.iter().enumerate() {
            oneof
                .fields
                .iter()
                .for_each(|field| out.part(2, |out| self.field(out, &scope, field, Some(place), None)));
            oneof
                .groups
                .iter()
                .for_each(|group| out.part(2, |out| group_field(out, &scope, group, Some(place))));
        }
        for field in &message.fields {
            if let ProtoFieldType::Map(key, value) = &field.kind {
                entries.push((entry_name(&field.name), key, value));
            }
            let is_optional = self.is_proto3 && field.label == Some(Label::Optional);
            let oneof = is_optional.then_some(oneofs.len());
            out.part(2, |out| {
                self.field(out, &scope, field, oneof, None);
                if is_optional {
                    out.flag(17);
                }
            });
            if is_optional {
                oneofs.push(format!("_{}", field.name));
            }
        }
        let in_oneofs = message.oneofs.iter().flat_map(|oneof| &oneof.groups);
        message.groups.iter().for_each(|group| out.part(2, |out| group_field(out, &scope, group, None)));
        messages(&message.types).for_each(|one| out.part(3, |out| self.message(out, &scope, one)));
        for group in message.groups.iter().chain(in_oneofs) {
            let inner = ProtoMessage {
                name: group.name.clone(),
                fields: group.fields.clone(),
                ..ProtoMessage::default()
            };
            out.part(3, |out| self.message(out, &scope, &inner));
        }
        entries
            .iter()
            .for_each(|(name, key, value)| out.part(3, |out| self.entry(out, &scope, name, key, value)));
        enums(&message.types).for_each(|one| out.part(4, |out| self.one_enum(out, one)));
        for extensions in &message.extensions {
            for (first, last) in extensions.ranges.iter().filter_map(bounds) {
                out.part(5, |out| {
                    out.number(1, first);
                    out.number(2, last.saturating_add(1));
                    self.options(out, 3, "google.protobuf.ExtensionRangeOptions", &extensions.options);
                });
            }
        }
        self.extends(out, 6, &scope, &message.extends);
        if !message.is_map_entry() || is_entry(message) {
            self.options(out, 7, "google.protobuf.MessageOptions", &message.options);
        }
        for (place, name) in oneofs.iter().enumerate() {
            out.part(8, |out| {
                out.text(1, name);
                let options = message.oneofs.get(place).map_or(&[][..], |oneof| &oneof.options);
                self.options(out, 2, "google.protobuf.OneofOptions", options);
            });
        }
        reserved(out, (9, 10), 1, &message.reserved);
    }

    /// Writes the synthetic message for a map entry.
    fn entry(&self, out: &mut DescriptorBuffer, scope: &str, name: &str, key: &str, value: &str) {
        let scope = within(scope, name);
        out.text(1, name);
        for (number, name, kind) in [(1, "key", key), (2, "value", value)] {
            out.part(2, |out| {
                out.text(1, name);
                out.number(3, number);
                out.number(4, 1);
                self.kind(out, &scope, kind);
            });
        }
        out.part(7, |out| out.flag(7));
    }

    fn field(
        &self,
        out: &mut DescriptorBuffer,
        scope: &str,
        field: &ProtoField,
        oneof: Option<usize>,
        extended: Option<&str>,
    ) {
        out.text(1, &field.name);
        if let Some(extended) = extended {
            out.text(2, extended);
        }
        out.number(3, field.number);
        let label = match (&field.kind, field.label) {
            (ProtoFieldType::Map(..), _) | (_, Some(Label::Repeated)) => Some(3),
            (_, Some(Label::Required)) => Some(2),
            (_, Some(Label::Optional)) => Some(1),
            _ => oneof.map(|_| 1),
        };
        label.into_iter().for_each(|label| out.number(4, label));
        match &field.kind {
            ProtoFieldType::Named(name) => self.kind(out, scope, name),
            ProtoFieldType::Map(..) => {
                out.number(5, MESSAGE);
                out.text(6, &format!(".{}", within(scope, &entry_name(&field.name))));
            }
        }
        if let Some(value) = &field.default {
            out.text(7, &default(&field.kind, value));
        }
        self.options(out, 8, "google.protobuf.FieldOptions", &field.options);
        oneof.into_iter().for_each(|place| out.count(9, place));
        if let Some(name) = &field.json_name {
            out.text(10, name);
        }
    }

    /// Writes a type's number, and its full name if it has one.
    fn kind(&self, out: &mut DescriptorBuffer, scope: &str, name: &str) {
        if let Some((_, number)) = SCALARS.iter().find(|(scalar, _)| *scalar == name) {
            return out.number(5, *number);
        }
        let found = self.names.find(scope, name);
        let is_enum = matches!(found, Some((_, found)) if matches!(found.definition, TypeDefinition::Enum));
        out.number(5, if is_enum { ENUM } else { MESSAGE });
        out.text(6, &self.full_name(scope, name));
    }

    /// Returns the full name with a leading dot, or the name unchanged if it does not resolve.
    fn full_name(&self, scope: &str, name: &str) -> String {
        self.names.find(scope, name).map_or_else(|| name.to_owned(), |(full, _)| format!(".{full}"))
    }

    fn one_enum(&self, out: &mut DescriptorBuffer, one: &Enum) {
        out.text(1, &one.name);
        for constant in &one.constants {
            out.part(2, |out| {
                out.text(1, &constant.name);
                out.number(2, constant.number);
                self.options(out, 3, "google.protobuf.EnumValueOptions", &constant.options);
            });
        }
        self.options(out, 3, "google.protobuf.EnumOptions", &one.options);
        reserved(out, (4, 5), 0, &one.reserved);
    }

    fn extends(&self, out: &mut DescriptorBuffer, tag: u8, scope: &str, extends: &[Extend]) {
        for extend in extends {
            let extended = self.full_name(scope, &extend.name);
            let fields = extend.fields.iter().filter(|field| matches!(field.kind, ProtoFieldType::Named(_)));
            fields
                .for_each(|field| out.part(tag, |out| self.field(out, scope, field, None, Some(&extended))));
        }
    }

    fn service(&self, out: &mut DescriptorBuffer, scope: &str, service: &ProtoService) {
        out.text(1, &service.name);
        service.calls.iter().for_each(|call| out.part(2, |out| self.call(out, scope, call)));
        self.options(out, 3, "google.protobuf.ServiceOptions", &service.options);
    }

    fn call(&self, out: &mut DescriptorBuffer, scope: &str, call: &Rpc) {
        out.text(1, &call.name);
        out.text(2, &self.full_name(scope, &call.request));
        out.text(3, &self.full_name(scope, &call.response));
        self.options(out, 4, "google.protobuf.MethodOptions", &call.options);
        if call.request_streams {
            out.flag(5);
        }
        if call.response_streams {
            out.flag(6);
        }
    }
}

fn group_field(out: &mut DescriptorBuffer, scope: &str, group: &ProtoGroup, oneof: Option<usize>) {
    let label = match group.label {
        Some(Label::Repeated) => 3,
        Some(Label::Required) => 2,
        Some(Label::Optional) | None => 1,
    };
    out.text(1, &group.name.to_lowercase());
    out.number(3, group.number);
    out.number(4, label);
    out.number(5, GROUP);
    out.text(6, &format!(".{}", within(scope, &group.name)));
    oneof.into_iter().for_each(|place| out.count(9, place));
}

/// Returns the name that `protoc` gives to a map entry message.
fn entry_name(field: &str) -> String {
    let mut name = String::with_capacity(field.len() + 5);
    for part in field.split('_') {
        let mut letters = part.chars();
        name.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        name.push_str(letters.as_str());
    }
    name + "Entry"
}

/// Returns whether a message is a valid map entry. Decoders rely on this if the message is marked as one.
fn is_entry(message: &ProtoMessage) -> bool {
    let [key, value] = message.fields.as_slice() else { return false };
    let is_key = |name: &str| is_scalar(name) && !matches!(name, "bytes" | "double" | "float");
    (key.number, value.number) == (1, 2) && matches!(&key.kind, ProtoFieldType::Named(name) if is_key(name))
}

/// Converts a default. Descriptors store integers in decimal, and bytes with escape sequences.
fn default(kind: &ProtoFieldType, value: &Literal) -> String {
    let bytes = match value {
        Literal::Bytes(bytes) => bytes,
        other => other.plain().unwrap_or_default().as_bytes(),
    };
    let text = String::from_utf8_lossy(bytes);
    let name = if let ProtoFieldType::Named(name) = kind { name.as_str() } else { "" };
    match (name, literal::integer(&text)) {
        ("bytes", _) => literal::escape(bytes),
        ("double" | "float", Some(0)) if text.starts_with('-') => "-0".to_owned(),
        (name, Some(number)) if name != "string" => number.to_string(),
        // Clients reject a number that is out of range, where `protoc` writes infinity or zero.
        ("float", _)
            if let Ok(number) = text.parse::<f32>()
                && !number.is_normal() =>
        {
            format!("{number:?}").to_lowercase()
        }
        ("double", _)
            if let Ok(number) = text.parse::<f64>()
                && !number.is_normal() =>
        {
            format!("{number:?}").to_lowercase()
        }
        _ => text.into_owned(),
    }
}

fn bounds(range: &Range) -> Option<(i32, i32)> {
    match range {
        Range::Number(number) => Some((*number, *number)),
        Range::Numbers(first, last) => Some((*first, *last)),
        Range::Name(_) => None,
    }
}

fn reserved(out: &mut DescriptorBuffer, (of_ranges, of_names): (u8, u8), beyond: i32, lines: &[Vec<Range>]) {
    for (first, last) in lines.iter().flatten().filter_map(bounds) {
        out.part(of_ranges, |out| {
            out.number(1, first);
            out.number(2, last.saturating_add(beyond));
        });
    }
    for range in lines.iter().flatten() {
        if let Range::Name(name) = range {
            out.text(of_names, name);
        }
    }
}

/// An encoded message. Tags are below 32.
#[derive(Default)]
struct DescriptorBuffer(Vec<u8>);

impl DescriptorBuffer {
    fn varint(&mut self, mut value: u64) {
        while value > 127 {
            self.0.push((value & 127) as u8 | 128);
            value >>= 7;
        }
        self.0.push(value as u8);
    }

    fn tag(&mut self, tag: u8, wire_type: u8) {
        self.varint(u64::from(tag) << 3 | u64::from(wire_type));
    }

    fn number(&mut self, tag: u8, value: i32) {
        self.tag(tag, 0);
        self.varint(i64::from(value).cast_unsigned());
    }

    fn count(&mut self, tag: u8, value: usize) {
        self.number(tag, i32::try_from(value).unwrap_or(i32::MAX));
    }

    fn flag(&mut self, tag: u8) {
        self.number(tag, 1);
    }

    fn bytes(&mut self, tag: u8, bytes: &[u8]) {
        self.tag(tag, 2);
        self.varint(bytes.len() as u64);
        self.0.extend_from_slice(bytes);
    }

    fn text(&mut self, tag: u8, text: &str) {
        self.bytes(tag, text.as_bytes());
    }

    fn part(&mut self, tag: u8, write: impl FnOnce(&mut DescriptorBuffer)) {
        let mut part = DescriptorBuffer::default();
        write(&mut part);
        self.bytes(tag, &part.0);
    }
}
