//! JSON Schema schemas and values.

mod build;
mod check;
mod compare;
mod documents;
mod draft;
mod exact;
mod fingerprint;
mod matching;
mod messages;
mod model;
mod pattern;
mod sample;
#[cfg(test)]
mod tests;

use std::sync::{Arc, OnceLock};

use serde_json::Value;

use self::documents::SchemaDocuments;
use self::model::{Model, RuleId};
use crate::{InvalidSchema, ReferencedSchema, SchemaMismatch, json_text};

/// A JSON Schema. Its functions mirror those of [`ParsedSchema`](crate::ParsedSchema).
#[derive(Clone, Debug)]
pub struct JsonSchema(Arc<JsonSchemaInner>);

#[derive(Debug)]
struct JsonSchemaInner {
    canonical: String,
    documents: SchemaDocuments,
    /// The validation model, built for the first value.
    checked: OnceLock<Option<(Model, RuleId)>>,
}

impl JsonSchema {
    pub(crate) fn parse(text: &str, references: &[ReferencedSchema]) -> Result<Self, InvalidSchema> {
        let canonical = exact::read(text)?.write();
        let documents = SchemaDocuments::read(json_text::parse(&canonical)?, references)?;
        build::build(&documents, &mut Model::default())?;
        Ok(JsonSchema(Arc::new(JsonSchemaInner { canonical, documents, checked: OnceLock::new() })))
    }

    pub(crate) fn canonical(&self) -> &str {
        &self.0.canonical
    }

    pub(crate) fn normalized(&self) -> String {
        match exact::read(&self.0.canonical) {
            Ok(exact) => exact.sorted().write(),
            Err(_) => self.0.canonical.clone(),
        }
    }

    pub(crate) fn sample(&self) -> Value {
        sample::sample(&self.0.documents)
    }

    pub(crate) fn problems_reading(&self, writer: &Self) -> Vec<String> {
        // The models were already built during parsing, but rebuilding them is cheaper than keeping them in memory.
        let mut model = Model::default();
        let old = build::build(&writer.0.documents, &mut model);
        match (old, build::build(&self.0.documents, &mut model)) {
            (Ok(old), Ok(new)) => compare::problems(&model, old, new),
            (Err(error), _) | (_, Err(error)) => vec![error.0],
        }
    }

    pub(crate) fn decode(&self, bytes: &[u8]) -> Result<Value, SchemaMismatch> {
        crate::parse_stored_value(bytes)
            .map_err(|error| SchemaMismatch(format!("the value is not valid JSON: {error}")))
    }

    pub(crate) fn encode(&self, value: &Value) -> Result<Vec<u8>, SchemaMismatch> {
        self.check(value)?;
        Ok(value.to_string().into_bytes())
    }

    pub(crate) fn name(&self) -> Option<String> {
        self.0.documents.root().value.get("title")?.as_str().map(str::to_owned)
    }

    /// Validates a value against the schema.
    ///
    /// # Errors
    /// The first violation and its location.
    pub fn check(&self, value: &Value) -> Result<(), SchemaMismatch> {
        let built = self.0.checked.get_or_init(|| {
            let mut model = Model::default();
            let root = build::build(&self.0.documents, &mut model).ok()?;
            Some((model, root))
        });
        match built {
            Some((model, root)) => Ok(check::check(model, *root, value)?),
            None => Err(SchemaMismatch("cannot parse the schema".to_owned())),
        }
    }
}
