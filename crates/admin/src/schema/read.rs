//! Decodes schema-encoded keys and values.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use anyhow::Context;
use chronik_base::SchemaName;
use chronik_client::{HttpUrl, SchemaRegistry};
use chronik_records::{Record, RecordPart};
use chronik_schemas::ParsedSchema;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use serde_json::Value;

use super::{parse, registry, registry_error, wait};
use crate::connect::ConnectArgs;
use crate::output;

/// How many decoding failures get an individual warning.
const NAMED: u64 = 5;

/// Parses `key` or `value`.
pub fn record_part() -> impl TypedValueParser<Value = RecordPart> {
    let names = [RecordPart::Key, RecordPart::Value].map(RecordPart::name);
    PossibleValuesParser::new(names).map(|name| match &*name {
        "key" => RecordPart::Key,
        _ => RecordPart::Value,
    })
}

/// A decoded key or value.
pub struct DecodedPart {
    /// The schema's id.
    pub schema_id: i32,
    /// The value as JSON.
    pub value: Value,
}

struct FetchedSchema {
    id: i32,
    schema: ParsedSchema,
}

/// Decodes keys and values, and fetches their schemas on demand.
pub struct SchemaReader {
    registry: SchemaRegistry,
    parts: Vec<RecordPart>,
    /// The fetched schemas, or why they are unusable. The topic's subject selects the context of an id.
    schemas: HashMap<(String, SchemaName), Result<FetchedSchema, String>>,
    unread: u64,
}

impl SchemaReader {
    /// Creates a reader. Does not contact the registry yet.
    pub fn new(cluster: &ConnectArgs, urls: &[HttpUrl], parts: &[RecordPart]) -> anyhow::Result<Self> {
        Ok(Self {
            registry: registry(cluster, urls)?,
            parts: parts.to_vec(),
            schemas: HashMap::new(),
            unread: 0,
        })
    }

    /// Decodes a key or value. Returns `None` if it should be printed unchanged, with a warning if it appears to
    /// reference a schema.
    ///
    /// # Errors
    /// The registry does not respond.
    pub fn read(
        &mut self,
        part: RecordPart,
        topic: &str,
        partition: i32,
        record: &Record<'_>,
    ) -> anyhow::Result<Option<DecodedPart>> {
        if !self.parts.contains(&part) {
            return Ok(None);
        }
        let Some(written) = record.written_by(part) else { return Ok(None) };
        let (name, named) = (part.name(), written.schema);
        let fetched = match self.schemas.entry((topic.to_owned(), named)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let subject = format!("{topic}-{name}");
                let found = wait(self.registry.by_name(named, &subject))?
                    .map_err(registry_error)
                    .with_context(|| format!("failed to fetch {named}"))?;
                new.insert(match found {
                    Some(found) => parse(&found)
                        .map(|schema| FetchedSchema { id: found.id, schema })
                        .map_err(|problem| format!("{problem:#}")),
                    None => Err(format!("the registry has no {named}")),
                })
            }
        };
        let meaning = match fetched {
            Ok(FetchedSchema { id, schema }) => schema
                .decode(&written.bytes)
                .map(|value| DecodedPart { schema_id: *id, value })
                .map_err(|misfit| misfit.to_string()),
            Err(problem) => Err(problem.clone()),
        };
        match meaning {
            Ok(meaning) => Ok(Some(meaning)),
            Err(problem) => {
                self.unread += 1;
                if self.unread <= NAMED {
                    output::warning(&format!(
                        "printing the {name} at offset {} of partition {partition} of {topic} undecoded: it \
                         appears to use {named}, but {problem}",
                        record.offset
                    ));
                }
                Ok(None)
            }
        }
    }

    /// Prints the total number of decoding failures, if some were not reported individually.
    pub fn finish(&self) {
        if self.unread > NAMED {
            output::warning(&format!("{} keys and values were printed undecoded", self.unread));
        }
    }
}
