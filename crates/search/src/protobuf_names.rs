//! Lets queries use the declared names of Protobuf fields.
//!
//! Decoded values, and so the indexes, have only the JSON names. The node that receives a query looks up its fields in
//! the topic's Protobuf schemas, and rewrites it, so other nodes and stored indexes need to know nothing of this.

use std::sync::Arc;

use chronik_http::ApiError;
use chronik_schemas::ParsedSchema;

use crate::field_names::FieldNames;
use crate::gather::Search;
use crate::host::TopicInfo;

impl Search {
    /// Adds the JSON names that the fields have in the Protobuf schemas of a topic. The topic needs no index.
    ///
    /// # Errors
    /// The topic does not exist.
    pub async fn resolve_names(&self, topic: &str, names: FieldNames) -> Result<FieldNames, ApiError> {
        Ok(self.with_json_names(&self.find(topic)?, names).await)
    }

    pub(crate) async fn with_json_names(&self, topic: &TopicInfo, mut names: FieldNames) -> FieldNames {
        if names.is_empty() {
            return names;
        }
        // A query for fields that the index has neither waits for the registry, nor depends on it.
        let indexed = self.fields_here(&topic.id.to_hex()).unwrap_or_default();
        let has_unknown = !names.are_all_in(&indexed);
        let resolved = match self.host.protobuf_schemas(&topic.name, has_unknown).await {
            Ok(schemas) if schemas.is_empty() => return names,
            // The first use of a schema builds its types.
            Ok(schemas) => {
                let names = names.clone();
                self.reads.run(move || with_schemas(names, &schemas)).await.map_err(|error| error.to_string())
            }
            Err(error) => Err(error),
        };
        resolved.unwrap_or_else(|error| {
            let warning = format!("fields were not searched by their declared Protobuf names: {error}");
            names.warning = has_unknown.then_some(warning).or(names.warning.take());
            names
        })
    }

    /// Like [`Self::with_json_names`], for a search of the topic's indexes.
    pub(crate) async fn indexed_names(&self, topic: &TopicInfo, names: FieldNames) -> FieldNames {
        self.fit_to_index(topic, self.with_json_names(topic, names).await).await
    }

    /// Adapts the paths to the fields that the topic's indexes have.
    pub(crate) async fn fit_to_index(&self, topic: &TopicInfo, mut names: FieldNames) -> FieldNames {
        if names.has_other_paths() || names.warning.is_some() {
            // If the fields are unavailable, the search itself reports the problem.
            names.fit_to_index(&self.fields_of(topic).await.unwrap_or_default());
        }
        names
    }
}

fn with_schemas(mut names: FieldNames, schemas: &[Arc<ParsedSchema>]) -> FieldNames {
    for schema in schemas {
        if let ParsedSchema::Protobuf(schema) = &**schema {
            names.add_json_paths(|name| schema.json_paths(name).collect::<Vec<_>>());
        }
    }
    names
}
