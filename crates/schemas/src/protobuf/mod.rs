//! Schemas in Protocol Buffers.

mod compare;
mod cost;
mod descriptor;
mod difference;
mod file;
mod grammar;
mod json;
mod known;
mod names;
mod normalize;
mod printer;
mod reader;
mod settings;
#[cfg(test)]
mod tests;
mod values;

use std::sync::{Arc, OnceLock};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use prost_reflect::DescriptorPool;

use crate::{Invalid, Misfit, Referred};
use compare::Version;
use file::File;
use names::Names;

/// The longest text of one file. Topics take no longer records, unless they are set so.
const LONGEST: usize = 1 << 20;

/// A schema in Protocol Buffers. Its functions are those of [`ParsedSchema`](crate::ParsedSchema).
#[derive(Clone, Debug)]
pub struct ProtobufSchema {
    file: Arc<File>,
    /// By the names that they are imported by.
    imported: Arc<[(String, File)]>,
    canonical: Arc<str>,
    pool: Arc<OnceLock<Result<DescriptorPool, Misfit>>>,
}

impl ProtobufSchema {
    pub(crate) fn parse(text: &str, references: &[Referred]) -> Result<Self, Invalid> {
        let schema = Self::parse_stored(text, references)?;
        // This looks for all types that are named.
        normalize::normalize(&schema.file, &schema.names())?;
        Ok(schema)
    }

    /// Reads a schema in which types may be missing. Registries didn't always look for them.
    pub(crate) fn parse_stored(text: &str, references: &[Referred]) -> Result<Self, Invalid> {
        let file = read(text)?;
        let imported = references.iter().map(|reference| {
            let file = read(&reference.text);
            let file = file.map_err(|error| Invalid(format!("in '{}': {error}", reference.name)))?;
            Ok((reference.name.clone(), file))
        });
        let imported = imported.collect::<Result<Arc<[_]>, Invalid>>()?;
        let canonical = printer::print(&file).into();
        Ok(ProtobufSchema { file: Arc::new(file), imported, canonical, pool: Arc::default() })
    }

    pub(crate) fn canonical(&self) -> &str {
        &self.canonical
    }

    pub(crate) fn normalized(&self) -> String {
        let normalized = normalize::normalize(&self.file, &self.names());
        normalized.map_or_else(|_| self.canonical.to_string(), |file| printer::print(&file))
    }

    /// The file's descriptor in base64, as some clients ask for it.
    pub fn serialized(&self) -> String {
        BASE64.encode(self.descriptor_of("default", &self.file))
    }

    pub(crate) fn problems_reading(&self, writer: &Self) -> Vec<String> {
        let (before, after) = (writer.names(), self.names());
        let writer = Version { file: &writer.file, names: &before };
        let reader = Version { file: &self.file, names: &after };
        compare::compare(writer, reader).iter().map(ToString::to_string).collect()
    }

    fn names(&self) -> Names<'_> {
        Names::new(Some(&self.file), self.imported.iter().map(|(_, file)| file), Some(known::names()))
    }

    /// The descriptor of the schema, or of a file that it imports.
    fn descriptor_of(&self, name: &str, file: &File) -> Vec<u8> {
        let has = |name: &str| known::has(name) || self.imported.iter().any(|(imported, _)| imported == name);
        descriptor::write(known::pool(), &self.names(), name, file, has)
    }
}

/// Reads a file from its text or from its descriptor in base64.
fn read(text: &str) -> Result<File, Invalid> {
    if text.len() > LONGEST {
        return Err(Invalid(format!("the schema has {} bytes; at most {LONGEST} can be read", text.len())));
    }
    let error = match grammar::parse(text) {
        Ok(file) => return Ok(file),
        Err(error) => error,
    };
    let Ok(bytes) = BASE64.decode(text) else { return Err(error) };
    let file = descriptor::read(known::pool(), &bytes)?;
    // Names in a descriptor can be anything. Those that come back from text are names.
    let text = printer::print(&file);
    grammar::parse(&text)
        .map_err(|error| Invalid(format!("this descriptor's text can't be read: {error}\n{text}")))
}
