//! Message types from compiled descriptor sets, for records that are plain Protobuf messages, without a registry's frame.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost_reflect::DescriptorPool;
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::{FileDescriptorProto, FileDescriptorSet};
use serde_json::Value;

use super::known;
use super::payload::add_known;
use super::values::{self, MessageTypes};
use crate::{InvalidSchema, JsonForm, SchemaMismatch};

/// The most message types that an error lists.
const LISTED_MAX: usize = 10;

/// The message types of several serialized `FileDescriptorSet`s.
#[derive(Debug)]
pub struct DescriptorSets {
    types: Arc<MessageTypes>,
    /// The full names of the messages in the sets.
    names: Vec<String>,
}

/// One message type.
#[derive(Clone, Debug)]
pub struct ProtobufMessage {
    types: Arc<MessageTypes>,
    name: Arc<str>,
}

impl DescriptorSets {
    /// Parses sets, each given with its name for errors. Their files may import each other, and the well-known files.
    ///
    /// # Errors
    /// A set is invalid, an import is missing, or two sets have different versions of a file.
    pub fn parse(sets: &[(&str, Vec<u8>)]) -> Result<Self, InvalidSchema> {
        let mut files: BTreeMap<String, (&str, FileDescriptorProto)> = BTreeMap::new();
        for (set, bytes) in sets {
            for mut file in files_of(set, bytes)? {
                file.source_code_info = None;
                let name = file.name().to_owned();
                let (other, first) = files.entry(name.clone()).or_insert_with(|| (*set, file.clone()));
                // Each compiler brings its own version of the well-known files.
                if *first != file && !known::has(&name) {
                    return Err(InvalidSchema(format!(
                        "{other} and {set} have different versions of {name}: build them from the same sources"
                    )));
                }
            }
        }
        files.retain(|name, _| !known::has(name));
        let mut pool = DescriptorPool::new();
        for (name, (set, file)) in &files {
            for import in file.dependency.iter().filter(|import| !files.contains_key(*import)) {
                if !known::has(import) {
                    return Err(InvalidSchema(format!(
                        "{name} in {set} imports {import}, which no descriptor set has: build the set with \
                         `protoc --include_imports`"
                    )));
                }
                add_known(&mut pool, import);
            }
        }
        pool.add_file_descriptor_protos(files.into_values().map(|(_, file)| file))
            .map_err(|error| InvalidSchema(format!("the descriptors are invalid: {error}")))?;
        let own =
            pool.all_messages().filter(|one| !one.is_map_entry() && !known::has(one.parent_file().name()));
        let names = own.map(|one| one.full_name().to_owned()).collect();
        Ok(Self { types: Arc::new(MessageTypes::new(&pool, Vec::new())), names })
    }

    /// Returns the message type with this full name.
    ///
    /// # Errors
    /// There is none. The error lists similar names, or else the first ones.
    pub fn message(&self, name: &str) -> Result<ProtobufMessage, InvalidSchema> {
        let name = name.strip_prefix('.').unwrap_or(name);
        if self.types.has_message(name) {
            return Ok(ProtobufMessage { types: self.types.clone(), name: name.into() });
        }
        let last = |name: &str| name.rsplit('.').next().unwrap_or_default().to_lowercase();
        let mut listed: Vec<&str> = self.names.iter().map(String::as_str).collect();
        if listed.iter().any(|other| last(other) == last(name)) {
            listed.retain(|other| last(other) == last(name));
        }
        let more = if listed.len() > LISTED_MAX { ", …" } else { "" };
        listed.truncate(LISTED_MAX);
        Err(InvalidSchema(match listed.is_empty() {
            true => format!("unknown message type {name:?}: the descriptor sets declare no messages"),
            false => format!(
                "unknown message type {name:?}: expected a full name such as {}{more}",
                listed.join(", ")
            ),
        }))
    }
}

fn files_of(set: &str, bytes: &[u8]) -> Result<Vec<FileDescriptorProto>, InvalidSchema> {
    let files = FileDescriptorSet::decode(bytes).map(|set| set.file).unwrap_or_default();
    if files.is_empty() || files.iter().any(|file| file.name().is_empty()) {
        return Err(InvalidSchema(format!(
            "{set} is not a binary descriptor set: build one with `protoc --include_imports \
             --descriptor_set_out=FILE` or `buf build -o FILE.binpb`"
        )));
    }
    match files.iter().find(|file| !matches!(file.syntax(), "" | "proto2" | "proto3")) {
        Some(file) => Err(InvalidSchema(format!(
            "{} in {set} has the syntax {:?}: only proto2 and proto3 are supported",
            file.name(),
            file.syntax()
        ))),
        None => Ok(files),
    }
}

impl ProtobufMessage {
    /// Returns the full name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Decodes a message to [`JsonForm::Typed`].
    ///
    /// # Errors
    /// The bytes do not match the type.
    pub fn decode(&self, bytes: &[u8]) -> Result<Value, SchemaMismatch> {
        values::decode(&self.types, &self.name, bytes, JsonForm::Typed)
    }

    /// Returns a dotted path of field names as decoded values have it, or `None` if the message lacks a field.
    pub fn json_path(&self, path: &str) -> Option<String> {
        self.types.json_path(&self.name, path)
    }
}
