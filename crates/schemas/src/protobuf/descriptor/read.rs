//! Converts a descriptor to a file, with the names and order that Confluent's registry uses.

use std::collections::{HashMap, HashSet};

use prost_reflect::{DescriptorPool, DynamicMessage, Value};

use super::options;
use crate::InvalidSchema;
use crate::protobuf::file::{
    Constant, Enum, Extend, Extensions, Label, Literal, Oneof, ProtoField, ProtoFieldType, ProtoFile,
    ProtoMessage, ProtoOption, ProtoService, ProtoType, Range, Rpc, Syntax,
};
use crate::protobuf::reader::ProtoLexer;

const OF_FILE: &[&str] = &[
    "java_package",
    "java_outer_classname",
    "java_multiple_files",
    "java_generate_equals_and_hash",
    "java_string_check_utf8",
    "optimize_for",
    "go_package",
    "cc_generic_services",
    "java_generic_services",
    "py_generic_services",
    "deprecated",
    "cc_enable_arenas",
    "objc_class_prefix",
    "csharp_namespace",
    "swift_prefix",
    "php_class_prefix",
    "php_namespace",
    "php_metadata_namespace",
    "ruby_package",
    "features",
];
const OF_MESSAGE: &[&str] = &["no_standard_descriptor_accessor", "deprecated", "map_entry", "features"];
const OF_FIELD: &[&str] = &[
    "ctype",
    "packed",
    "jstype",
    "deprecated",
    "debug_redact",
    "retention",
    "targets",
    "edition_defaults",
    "features",
    "feature_support",
];
const OF_ENUM: &[&str] = &["allow_alias", "deprecated", "features"];
const OF_CONSTANT: &[&str] = &["deprecated", "debug_redact", "features", "feature_support"];
const OF_CALL: &[&str] = &["deprecated", "idempotency_level", "features"];

/// Decodes a file descriptor. `pool` provides the descriptor message types.
///
/// # Errors
/// The bytes are not a valid descriptor.
pub(in crate::protobuf) fn read(pool: &DescriptorPool, bytes: &[u8]) -> Result<ProtoFile, InvalidSchema> {
    let kind = pool.get_message_by_name("google.protobuf.FileDescriptorProto");
    let kind = kind.ok_or_else(|| InvalidSchema("cannot read descriptors".to_owned()))?;
    let message = DynamicMessage::decode(kind, bytes)
        .map_err(|error| InvalidSchema(format!("invalid file descriptor: {error}")))?;
    Ok(file(&DescriptorView(&message)))
}

/// A message of the descriptor.
struct DescriptorView<'a>(&'a DynamicMessage);

impl DescriptorView<'_> {
    fn text(&self, name: &str) -> Option<String> {
        self.0.has_field_by_name(name).then(|| self.0.get_field_by_name(name)?.as_str().map(str::to_owned))?
    }

    fn name(&self) -> String {
        self.text("name").unwrap_or_default()
    }

    fn number(&self, name: &str) -> i32 {
        let value = self.0.get_field_by_name(name);
        value.and_then(|value| value.as_i32().or(value.as_enum_number())).unwrap_or(0)
    }

    fn flag(&self, name: &str) -> bool {
        self.0.get_field_by_name(name).and_then(|value| value.as_bool()).unwrap_or(false)
    }

    fn texts(&self, name: &str) -> Vec<String> {
        self.list(name, |value| value.as_str().map(str::to_owned))
    }

    fn parts<T>(&self, name: &str, mut make: impl FnMut(&DescriptorView) -> T) -> Vec<T> {
        self.list(name, |value| value.as_message().map(|message| make(&DescriptorView(message))))
    }

    fn list<T>(&self, name: &str, make: impl FnMut(&Value) -> Option<T>) -> Vec<T> {
        let value = self.0.get_field_by_name(name);
        value
            .and_then(|value| value.as_list().map(|list| list.iter().filter_map(make).collect()))
            .unwrap_or_default()
    }

    fn options(&self, names: &[&str], notes: &str) -> Vec<ProtoOption> {
        let value = self.0.get_field_by_name("options");
        value
            .and_then(|value| value.as_message().map(|one| options::read(one, names, notes)))
            .unwrap_or_default()
    }
}

fn file(part: &DescriptorView) -> ProtoFile {
    let syntax = match part.text("syntax").as_deref() {
        Some("proto2") => Some(Syntax::Proto2),
        Some("proto3") => Some(Syntax::Proto3),
        _ => None,
    };
    let is_proto3 = syntax == Some(Syntax::Proto3);
    let places = |name| part.list(name, Value::as_i32).into_iter().collect::<HashSet<_>>();
    let (public, weak) = (places("public_dependency"), places("weak_dependency"));
    let mut file = ProtoFile {
        syntax,
        package: part.text("package").filter(|package| !package.is_empty()),
        options: part.options(OF_FILE, "confluent.file_meta"),
        types: types(part, "message_type", is_proto3),
        extends: extends(part, is_proto3),
        services: part.parts("service", service),
        ..ProtoFile::default()
    };
    for (place, name) in (0..).zip(part.texts("dependency")) {
        if public.contains(&place) {
            file.public_imports.push(name);
        } else if !weak.contains(&place) {
            file.imports.push(name);
        }
    }
    file
}

fn types(part: &DescriptorView, messages: &str, is_proto3: bool) -> Vec<ProtoType> {
    let mut types = part.parts(messages, |part| ProtoType::Message(message(part, is_proto3)));
    types.extend(part.parts("enum_type", |part| ProtoType::Enum(one_enum(part))));
    types
}

fn message(part: &DescriptorView, is_proto3: bool) -> ProtoMessage {
    let mut message = ProtoMessage {
        name: part.name(),
        reserved: reserved(part, 1),
        options: part.options(OF_MESSAGE, "confluent.message_meta"),
        oneofs: part.parts("oneof_decl", |part| Oneof {
            name: part.name(),
            options: part.options(&["features"], ""),
            fields: Vec::new(),
            groups: Vec::new(),
        }),
        extensions: part.parts("extension_range", |part| Extensions {
            ranges: vec![range(part, 1)],
            options: part.options(&["declaration", "features", "verification"], ""),
        }),
        extends: extends(part, is_proto3),
        types: types(part, "nested_type", is_proto3),
        ..ProtoMessage::default()
    };
    for (mut field, oneof) in part.parts("field", |part| (field(part, is_proto3), oneof_of(part))) {
        match oneof.and_then(|place| message.oneofs.get_mut(place)) {
            Some(oneof) => {
                field.label = None;
                oneof.fields.push(field);
            }
            None => message.fields.push(field),
        }
    }
    message.oneofs.retain(|oneof| !oneof.fields.is_empty());
    message
}

/// Returns the oneof that a field is in, ignoring the synthetic oneofs of proto3 optional fields.
fn oneof_of(part: &DescriptorView) -> Option<usize> {
    let is_in_one = part.0.has_field_by_name("oneof_index") && !part.flag("proto3_optional");
    is_in_one.then(|| usize::try_from(part.number("oneof_index")).ok())?
}

fn field(part: &DescriptorView, is_proto3: bool) -> ProtoField {
    let label = match part.number("label") {
        _ if part.flag("proto3_optional") => Some(Label::Optional),
        3 => Some(Label::Repeated),
        _ if is_proto3 => None,
        2 => Some(Label::Required),
        _ => Some(Label::Optional),
    };
    ProtoField {
        label,
        kind: ProtoFieldType::Named(
            part.text("type_name").unwrap_or_else(|| scalar(part.number("type")).to_owned()),
        ),
        name: part.name(),
        number: part.number("number"),
        default: part
            .text("default_value")
            .filter(|_| !is_proto3)
            .map(|text| default(part.number("type"), text)),
        json_name: part.text("json_name"),
        options: part.options(OF_FIELD, "confluent.field_meta"),
    }
}

/// Converts a default. Bytes are escaped as in source code.
fn default(kind: i32, text: String) -> Literal {
    if scalar(kind) == "bytes" {
        ProtoLexer::new(&format!("\"{text}\"")).string().unwrap_or(Literal::Text(text))
    } else {
        Literal::Text(text)
    }
}

/// Returns the scalar type with this number. Groups and messages have names instead.
fn scalar(number: i32) -> &'static str {
    let found = super::write::SCALARS.iter().find(|(_, its)| *its == number);
    found.map_or("double", |(name, _)| name)
}

/// Reads reserved ranges, one per statement. The end is exclusive for messages and inclusive for enums.
fn reserved(part: &DescriptorView, beyond: i32) -> Vec<Vec<Range>> {
    let ranges = part.parts("reserved_range", |part| vec![range(part, beyond)]);
    let names = part.texts("reserved_name").into_iter().map(|name| vec![Range::Name(name)]);
    ranges.into_iter().chain(names).collect()
}

fn range(part: &DescriptorView, beyond: i32) -> Range {
    let (first, last) = (part.number("start"), part.number("end").saturating_sub(beyond));
    if first == last { Range::Number(first) } else { Range::Numbers(first, last) }
}

fn one_enum(part: &DescriptorView) -> Enum {
    Enum {
        name: part.name(),
        reserved: reserved(part, 0),
        options: part.options(OF_ENUM, "confluent.enum_meta"),
        constants: part.parts("value", |part| Constant {
            name: part.name(),
            number: part.number("number"),
            options: part.options(OF_CONSTANT, "confluent.enum_value_meta"),
        }),
    }
}

/// Groups extension fields by the message that they extend.
fn extends(part: &DescriptorView, is_proto3: bool) -> Vec<Extend> {
    let mut extends: Vec<Extend> = Vec::new();
    let fields =
        part.parts("extension", |part| (part.text("extendee").unwrap_or_default(), field(part, is_proto3)));
    let mut places = HashMap::new();
    for (name, field) in fields {
        let place = *places.entry(name.clone()).or_insert(extends.len());
        match extends.get_mut(place) {
            Some(extend) => extend.fields.push(field),
            None => extends.push(Extend { name, fields: vec![field] }),
        }
    }
    extends
}

fn service(part: &DescriptorView) -> ProtoService {
    ProtoService {
        name: part.name(),
        options: part.options(&["deprecated", "features"], ""),
        calls: part.parts("method", |part| Rpc {
            name: part.name(),
            request: part.text("input_type").unwrap_or_default(),
            request_streams: part.flag("client_streaming"),
            response: part.text("output_type").unwrap_or_default(),
            response_streams: part.flag("server_streaming"),
            options: part.options(OF_CALL, ""),
        }),
    }
}
