//! What other parts of a node ask the registry: which schemas there are, and what the values of records mean.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::SchemaName;
use chronik_http::Asker;
use chronik_records::{RecordPart, written_by};
use chronik_schemas::{ParsedSchema, SchemaType};

use crate::contract::Reference;
use crate::names::{Prefix, split, topic};
use crate::parser::Age;
use crate::refusal::Refusal;
use crate::registry::Registry;
use crate::rights::Rights;
use crate::state::{State, Version};

/// A subject with its versions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    /// Its name, with its context if it has one.
    pub name: String,
    /// The topic whose access control lists say who may see it.
    pub topic: String,
    /// Its versions that are not deleted, in order.
    pub versions: Vec<SubjectVersion>,
}

/// A version of a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubjectVersion {
    /// Its number.
    pub version: i32,
    /// The id of its schema.
    pub id: i32,
    /// The schema's type.
    pub kind: SchemaType,
    /// Its text; left out in lists.
    pub text: String,
    /// The schemas that it refers to; left out in lists.
    pub references: Vec<Reference>,
    /// When it was registered, in milliseconds since 1970.
    pub time: i64,
}

/// A key or a value that was written by a schema.
#[derive(Clone, Debug, PartialEq)]
pub struct Decoded {
    /// The schema's id.
    pub schema_id: i32,
    /// What it says, as JSON.
    pub json: String,
}

/// Which schemas may be used to decode records. A producer can name any schema id, and the decoded record shows that
/// schema's fields.
#[derive(Clone, Debug)]
pub enum SchemaScope {
    /// All, because no ACLs are enforced.
    All,
    /// Those of the topic's own subjects, which every reader of the topic may describe.
    Topic,
    /// Those that this principal may get by their ids.
    Principal(Asker),
}

impl SchemaScope {
    /// The schema that a record names, under a subject in scope. `subject` is that of the record's topic.
    fn find<'s>(&self, state: &'s State, name: SchemaName, subject: &str) -> Option<(&'s str, &'s Version)> {
        let found = state.by_name(name, subject)?;
        let is_own = |(other, _): &(&str, &Version)| topic(other) == topic(subject);
        match self {
            Self::All => Some(found),
            Self::Topic if is_own(&found) => Some(found),
            Self::Topic => state.uses(found.1.id, split(found.0).0).find(is_own),
            Self::Principal(asker) => Rights(asker.clone()).visible(state, found).ok(),
        }
    }
}

impl Registry {
    /// All subjects, without the texts of their schemas.
    ///
    /// # Errors
    /// Why they can't be told, for people.
    pub async fn subjects(&self) -> Result<Vec<Subject>, String> {
        let found = self.read(|state, _| {
            let every = Prefix { context: None, subject: "" };
            Ok(state.subjects(&every).map(|(name, versions)| subject_of(name, versions, false)).collect())
        });
        let found: Vec<Subject> = found.await.map_err(|refusal| refusal.message)?;
        Ok(found.into_iter().filter(|subject| !subject.versions.is_empty()).collect())
    }

    /// A subject with its schemas; `None` if there is none of this name.
    ///
    /// # Errors
    /// Why that can't be told, for people.
    pub async fn subject(&self, name: &str) -> Result<Option<Subject>, String> {
        let name = name.to_owned();
        let found = self.read(move |state, _| Ok(subject_of(&name, state.versions(&name), true))).await;
        let found = found.map_err(|refusal| refusal.message)?;
        Ok(Some(found).filter(|subject| !subject.versions.is_empty()))
    }

    /// The schema of that name, for values of a topic; `None` if there is none in `scope` that can be used.
    ///
    /// # Errors
    /// Why that can't be told now, for people.
    pub async fn schema_in(
        self: &Arc<Self>,
        scope: SchemaScope,
        topic: &str,
        schema: SchemaName,
    ) -> Result<Option<Arc<ParsedSchema>>, String> {
        let subject = format!("{topic}-value");
        let found = self.read_often(move |state, parser| {
            let (subject, version) = scope.find(state, schema, &subject).ok_or_else(Refusal::no_schema)?;
            parser.parse(state, subject, &version.schema, Age::Stored)
        });
        match found.await {
            Ok(schema) => Ok(Some(schema)),
            Err(refusal) if refusal.status() < 500 => Ok(None),
            Err(refusal) => Err(refusal.message),
        }
    }

    /// Keys or values of a topic's records that were written by schemas, each with the header that names its
    /// schema if there is one ([`RecordPart::schema_header`]). `None` for those that were not, or by a schema
    /// that is not in `scope`, and for all from the one on with which the JSON would exceed `bytes_max`.
    pub async fn decode(
        self: &Arc<Self>,
        scope: SchemaScope,
        topic: &str,
        part: RecordPart,
        parts: Vec<(Bytes, Option<Bytes>)>,
        bytes_max: usize,
    ) -> Vec<Option<Decoded>> {
        let count = parts.len();
        let named =
            |(bytes, header): &(Bytes, Option<Bytes>)| Some(written_by(bytes, header.as_deref())?.schema);
        let names: BTreeSet<SchemaName> = parts.iter().filter_map(named).collect();
        if names.is_empty() {
            return vec![None; count];
        }
        let subject = format!("{topic}-{}", part.name());
        // One that is missing may be new, or nothing is read yet. If it can't be read now, what is known will do.
        let within = subject.clone();
        let all_there = self.read_often(move |state, _| {
            let is_there = |name: &SchemaName| state.by_name(*name, &within).is_some();
            if names.iter().all(is_there) { Ok(()) } else { Err(Refusal::no_schema()) }
        });
        let _ = all_there.await;
        let found = self.read_lasting(move |state, parser| {
            let mut room = Some(bytes_max);
            let decode = |(bytes, header): &(Bytes, Option<Bytes>)| {
                let left = room?;
                let written = written_by(bytes, header.as_deref())?;
                let (subject, version) = scope.find(state, written.schema, &subject)?;
                let schema = parser.parse(state, subject, &version.schema, Age::Stored).ok()?;
                let json = schema.decode(&written.bytes).ok()?.to_string();
                room = left.checked_sub(json.len());
                room.map(|_| Decoded { schema_id: version.id, json })
            };
            Ok(parts.iter().map(decode).collect())
        });
        found.await.unwrap_or_else(|_| vec![None; count])
    }
}

fn subject_of(name: &str, versions: &[Version], with_texts: bool) -> Subject {
    let version = |one: &Version| SubjectVersion {
        version: one.version,
        id: one.id,
        kind: one.schema.kind,
        text: if with_texts { one.schema.text.to_string() } else { String::new() },
        references: if with_texts { one.schema.references.to_vec() } else { Vec::new() },
        time: one.time,
    };
    let versions = versions.iter().filter(|one| !one.deleted).map(version).collect();
    Subject { name: name.to_owned(), topic: topic(name).to_owned(), versions }
}
