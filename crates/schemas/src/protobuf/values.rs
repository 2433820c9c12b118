//! Values: from Protobuf's bytes to JSON and back.
//!
//! Clients write before a value which message of the file it is: a count and then a place among the messages
//! of each level, as numbers of variable length. One 0 stands for the first message.

use prost_reflect::prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MessageDescriptor};
use serde_path_to_error::{Path, Segment, Track};

use super::file::{File, Message, Type, messages};
use super::names::within;
use super::{ProtobufSchema, cost, json, known};
use crate::json_text::short;
use crate::{JsonForm, Misfit};

/// How many messages of a file are tried for a value.
const MOST_TRIED: usize = 100;
/// Levels of messages in a file. No schema has more.
const DEEPEST: usize = 100;

impl ProtobufSchema {
    pub(crate) fn decode_as(&self, form: JsonForm, bytes: &[u8]) -> Result<serde_json::Value, Misfit> {
        let (places, bytes) = places(bytes)?;
        let kind = self.message(&places)?;
        if cost::of_decoding(&kind, bytes) > cost::MEMORY_MAX {
            let most = cost::MEMORY_MAX >> 20;
            return Err(Misfit(format!(
                "the message has too many fields: decoding it takes more than {most} MiB"
            )));
        }
        let message = DynamicMessage::decode(kind, bytes)
            .map_err(|error| Misfit(format!("the bytes don't fit the message: {error}")))?;
        json::write(&message, bytes.len(), form)
    }

    /// The full name of the first message, or of the first enum if there is none.
    pub(crate) fn name(&self) -> Option<String> {
        let file = self.effective();
        let first = file.messages().next().map(|message| message.name.as_str());
        let name = first.or_else(|| file.types.first().map(Type::name))?;
        Some(within(file.package.as_deref().unwrap_or_default(), name))
    }

    /// Writes the first message on the outside of the file that the value fits.
    pub(crate) fn encode(&self, value: &serde_json::Value) -> Result<Vec<u8>, Misfit> {
        let mut first_error = None;
        for place in 0..self.effective().messages().count().clamp(1, MOST_TRIED) {
            let message = self.message(&[place])?;
            let mut track = Track::new();
            let tracked = serde_path_to_error::Deserializer::new(value, &mut track);
            match DynamicMessage::deserialize(message.clone(), tracked) {
                Ok(message) => {
                    let mut bytes = if place == 0 { vec![0] } else { [number(1), number(place)].concat() };
                    bytes.extend(message.encode_to_vec());
                    return Ok(bytes);
                }
                Err(error) => {
                    let told = || match unfit(message, value, &track.path()) {
                        Some(unfit) => format!("{unfit} ({error})"),
                        None => error.to_string(),
                    };
                    first_error.get_or_insert_with(told);
                }
            }
        }
        Err(Misfit(first_error.unwrap_or_default()))
    }

    /// The file that messages are counted in. One that does nothing but import another stands for that one.
    fn effective(&self) -> &File {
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

    /// The message at this place.
    fn message(&self, places: &[usize]) -> Result<MessageDescriptor, Misfit> {
        let file = self.effective();
        let mut name = file.package.clone().unwrap_or_default();
        let mut types = &file.types;
        for place in places {
            let message: &Message = messages(types).nth(*place).ok_or_else(|| {
                Misfit(format!("the value is of the message at {places:?}, which the schema doesn't have"))
            })?;
            name = within(&name, &message.name);
            types = &message.types;
        }
        let pool = self.pool.get_or_init(|| self.build()).as_ref().map_err(Clone::clone)?;
        pool.get_message_by_name(&name).ok_or_else(|| Misfit(format!("the schema has no message '{name}'")))
    }

    /// What values are read by. It's made for the first one.
    fn build(&self) -> Result<DescriptorPool, Misfit> {
        let mut pool = DescriptorPool::new();
        let files = self.imported.iter().map(|(name, file)| (name.as_str(), file));
        for (name, file) in files.chain([("default", &*self.file)]) {
            file.imports.iter().chain(&file.public_imports).for_each(|name| add_known(&mut pool, name));
            let bytes = self.descriptor_of(name, file);
            pool.decode_file_descriptor_proto(bytes.as_slice())
                .map_err(|error| Misfit(format!("the schema can't be used for values: {error}")))?;
        }
        Ok(pool)
    }
}

/// Which field has the wrong value, and what it should be; `None` if it is the message itself.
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
    (path.iter().len() > 0).then(|| format!("{path}: {} is no {kind:?}", short(value)))
}

/// Adds a file that every schema can import, and what that one imports.
fn add_known(pool: &mut DescriptorPool, name: &str) {
    let Some(file) = known::pool().get_file_by_name(name) else { return };
    if pool.get_file_by_name(name).is_none() {
        file.dependencies().for_each(|file| add_known(pool, file.name()));
        // They were in a pool already, so they fit into another one.
        let _ = pool.decode_file_descriptor_proto(file.encode_to_vec().as_slice());
    }
}

/// The place of the message in the file, and the bytes after it.
fn places(bytes: &[u8]) -> Result<(Vec<usize>, &[u8]), Misfit> {
    let cut = || Misfit("the bytes end before they say which message they are".to_owned());
    let (count, mut rest) = read_number(bytes).ok_or_else(cut)?;
    if count == 0 {
        return Ok((vec![0], rest));
    }
    let mut places = Vec::new();
    for _ in 0..count {
        let place;
        (place, rest) = read_number(rest).ok_or_else(cut)?;
        places.push(place);
        if places.len() > DEEPEST {
            return Err(Misfit(format!("the bytes are of a message deeper than {DEEPEST} levels")));
        }
    }
    Ok((places, rest))
}

/// Reads a number as Kafka writes them: seven bits in each byte, and the lowest bit is the sign.
fn read_number(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let mut number = 0_u64;
    for (place, byte) in bytes.iter().enumerate().take(5) {
        number |= u64::from(byte & 127) << (7 * place);
        if byte & 128 == 0 {
            let is_negative = number & 1 == 1;
            return (!is_negative)
                .then(|| Some((usize::try_from(number >> 1).ok()?, bytes.get(place + 1..)?)))?;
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
