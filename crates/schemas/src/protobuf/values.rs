//! Converts values between Protobuf's binary encoding and JSON.
//!
//! Clients prefix a value with its message indexes: a count, and then the message's index at each nesting level, as
//! varints. A single 0 means the first message.

use prost_reflect::prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MessageDescriptor};
use serde_path_to_error::{Path, Segment, Track};

use super::file::{ProtoFile, ProtoMessage, ProtoType, messages};
use super::names::within;
use super::{ProtobufSchema, cost, json, known};
use crate::json_text::short;
use crate::{JsonForm, SchemaMismatch};

/// The maximum number of messages that are tried for a value.
const MOST_TRIED: usize = 100;
/// The maximum number of message indexes. No schema nests deeper.
const DEEPEST: usize = 100;

impl ProtobufSchema {
    pub(crate) fn decode_as(
        &self,
        form: JsonForm,
        bytes: &[u8],
    ) -> Result<serde_json::Value, SchemaMismatch> {
        let (indexes, bytes) = indexes(bytes)?;
        let kind = self.message(&indexes)?;
        if cost::of_decoding(&kind, bytes) > cost::MEMORY_MAX {
            let most = cost::MEMORY_MAX >> 20;
            return Err(SchemaMismatch(format!(
                "the message has too many fields: decoding it takes more than {most} MiB"
            )));
        }
        let message = DynamicMessage::decode(kind, bytes)
            .map_err(|error| SchemaMismatch(format!("the bytes do not match the message type: {error}")))?;
        json::write(&message, bytes.len(), form)
    }

    /// Returns the full name of the first message, or of the first enum if there are no messages.
    pub(crate) fn name(&self) -> Option<String> {
        let file = self.effective();
        let first = file.messages().next().map(|message| message.name.as_str());
        let name = first.or_else(|| file.types.first().map(ProtoType::name))?;
        Some(within(file.package.as_deref().unwrap_or_default(), name))
    }

    /// Encodes the value as the first top-level message that it matches.
    pub(crate) fn encode(&self, value: &serde_json::Value) -> Result<Vec<u8>, SchemaMismatch> {
        let mut first_error = None;
        for index in 0..self.effective().messages().count().clamp(1, MOST_TRIED) {
            let message = self.message(&[index])?;
            let mut track = Track::new();
            let tracked = serde_path_to_error::Deserializer::new(value, &mut track);
            match DynamicMessage::deserialize(message.clone(), tracked) {
                Ok(message) => {
                    let mut bytes = if index == 0 { vec![0] } else { [number(1), number(index)].concat() };
                    bytes.extend(message.encode_to_vec());
                    return Ok(bytes);
                }
                Err(error) => {
                    let describe = || match unfit(message, value, &track.path()) {
                        Some(unfit) => format!("{unfit} ({error})"),
                        None => error.to_string(),
                    };
                    first_error.get_or_insert_with(describe);
                }
            }
        }
        Err(SchemaMismatch(first_error.unwrap_or_default()))
    }

    /// Returns the file that message indexes refer to. A file that only imports another stands for that one.
    fn effective(&self) -> &ProtoFile {
        let file = &self.file;
        let is_empty = file.types.is_empty() && file.extends.is_empty() && file.services.is_empty();
        match file.public_imports.as_slice() {
            [name] if is_empty && file.imports.is_empty() => {
                let imported = self.imported.iter().find(|(known, _)| known == name).map(|(_, file)| file);
                imported.or_else(|| known::file(name)).unwrap_or(file)
            }
            _ => file,
        }
    }

    /// Returns the message at these indexes.
    fn message(&self, indexes: &[usize]) -> Result<MessageDescriptor, SchemaMismatch> {
        let file = self.effective();
        let mut name = file.package.clone().unwrap_or_default();
        let mut types = &file.types;
        for index in indexes {
            let message: &ProtoMessage = messages(types)
                .nth(*index)
                .ok_or_else(|| SchemaMismatch(format!("the schema has no message at indexes {indexes:?}")))?;
            name = within(&name, &message.name);
            types = &message.types;
        }
        let pool = self.pool.get_or_init(|| self.build()).as_ref().map_err(Clone::clone)?;
        pool.get_message_by_name(&name)
            .ok_or_else(|| SchemaMismatch(format!("the schema has no message '{name}'")))
    }

    /// Builds the descriptor pool for decoding. Called for the first value.
    fn build(&self) -> Result<DescriptorPool, SchemaMismatch> {
        let mut pool = DescriptorPool::new();
        let files = self.imported.iter().map(|(name, file)| (name.as_str(), file));
        for (name, file) in files.chain([("default", &*self.file)]) {
            file.imports.iter().chain(&file.public_imports).for_each(|name| add_known(&mut pool, name));
            let bytes = self.descriptor_of(name, file);
            pool.decode_file_descriptor_proto(bytes.as_slice()).map_err(|error| {
                SchemaMismatch(format!("cannot use the schema to encode or decode values: {error}"))
            })?;
        }
        Ok(pool)
    }
}

/// Describes the field with the invalid value and its expected type. Returns `None` if the message itself is invalid.
fn unfit(message: MessageDescriptor, value: &serde_json::Value, path: &Path) -> Option<String> {
    let (mut kind, mut value) = (Kind::Message(message), value);
    for segment in path {
        match segment {
            Segment::Map { key } => {
                let message = kind.as_message()?;
                let field = match message.is_map_entry() {
                    true => message.map_entry_value_field(),
                    false => {
                        message.get_field_by_json_name(key).or_else(|| message.get_field_by_name(key))?
                    }
                };
                (kind, value) = (field.kind(), value.get(key)?);
            }
            Segment::Seq { index } => value = value.get(index)?,
            _ => return None,
        }
    }
    (path.iter().len() > 0).then(|| format!("{path}: {} is not a valid {kind:?}", short(value)))
}

/// Adds a well-known file and its imports.
fn add_known(pool: &mut DescriptorPool, name: &str) {
    let Some(file) = known::pool().get_file_by_name(name) else { return };
    if pool.get_file_by_name(name).is_none() {
        file.dependencies().for_each(|file| add_known(pool, file.name()));
        // This cannot fail: the files come from another pool.
        let _ = pool.decode_file_descriptor_proto(file.encode_to_vec().as_slice());
    }
}

/// Splits a payload into its message indexes and the remaining bytes.
fn indexes(bytes: &[u8]) -> Result<(Vec<usize>, &[u8]), SchemaMismatch> {
    let truncated = || SchemaMismatch("the message indexes are truncated".to_owned());
    let (count, mut rest) = read_number(bytes).ok_or_else(truncated)?;
    if count == 0 {
        return Ok((vec![0], rest));
    }
    let mut indexes = Vec::new();
    for _ in 0..count {
        let index;
        (index, rest) = read_number(rest).ok_or_else(truncated)?;
        indexes.push(index);
        if indexes.len() > DEEPEST {
            return Err(SchemaMismatch(format!("the message indexes exceed {DEEPEST} levels")));
        }
    }
    Ok((indexes, rest))
}

/// Reads a zigzag varint, as Kafka encodes them.
fn read_number(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let mut number = 0_u64;
    for (index, byte) in bytes.iter().enumerate().take(5) {
        number |= u64::from(byte & 127) << (7 * index);
        if byte & 128 == 0 {
            let is_negative = number & 1 == 1;
            return (!is_negative)
                .then(|| Some((usize::try_from(number >> 1).ok()?, bytes.get(index + 1..)?)))?;
        }
    }
    None
}

fn number(value: usize) -> Vec<u8> {
    let mut rest = value << 1;
    let mut bytes = Vec::new();
    while rest > 127 {
        bytes.push((rest & 127) as u8 | 128);
        rest >>= 7;
    }
    bytes.push(rest as u8);
    bytes
}
