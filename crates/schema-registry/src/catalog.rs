//! The registry's API for other parts of the node: lists schemas and decodes record keys and values.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::SchemaName;
use chronik_http::Requester;
use chronik_records::{RecordPart, written_by};
use chronik_schemas::{ParsedSchema, SchemaType};

use crate::authorization::SubjectAuthorizer;
use crate::contract::Reference;
use crate::error::RegistryError;
use crate::names::{Prefix, split, topic};
use crate::parser::ParseStrictness;
use crate::registry::Registry;
use crate::state::{RegistryState, SchemaVersion};

/// The most Protobuf schemas that are returned for a topic, and the size of their texts after which no more are.
const TOPIC_SCHEMAS_MAX: usize = 100;
const TOPIC_SCHEMA_BYTES: usize = 2 << 20;

/// A subject with its versions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    /// The subject name, qualified with its context if it has one.
    pub name: String,
    /// The topic whose ACLs control access to the subject.
    pub topic: String,
    /// The versions that are not deleted, in ascending order.
    pub versions: Vec<SubjectVersion>,
}

/// A version of a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubjectVersion {
    /// The version number.
    pub version: i32,
    /// The schema id.
    pub id: i32,
    /// The schema's type.
    pub kind: SchemaType,
    /// The schema text; omitted in lists.
    pub text: String,
    /// The schema references; omitted in lists.
    pub references: Vec<Reference>,
    /// The registration time, in milliseconds since the Unix epoch.
    pub time: i64,
}

/// A record key or value, decoded with its schema.
#[derive(Clone, Debug, PartialEq)]
pub struct Decoded {
    /// The schema's id.
    pub schema_id: i32,
    /// The decoded data, as JSON.
    pub json: String,
}

/// The schemas that may be used to decode records. A producer can name any schema id, and the decoded record reveals
/// that schema's fields.
#[derive(Clone, Debug)]
pub enum SchemaScope {
    /// All schemas, because no ACLs are enforced.
    All,
    /// The schemas of the topic's own subjects, which every reader of the topic may describe.
    Topic,
    /// The schemas that this principal may fetch by id.
    Principal(Requester),
}

impl SchemaScope {
    /// Finds the schema that a record names, under a subject in scope. `subject` is the subject of the record's topic.
    fn find<'s>(
        &self,
        state: &'s RegistryState,
        name: SchemaName,
        subject: &str,
    ) -> Option<(&'s str, &'s SchemaVersion)> {
        let found = state.by_name(name, subject)?;
        let is_own = |(other, _): &(&str, &SchemaVersion)| topic(other) == topic(subject);
        match self {
            Self::All => Some(found),
            Self::Topic if is_own(&found) => Some(found),
            Self::Topic => state.uses(found.1.id, split(found.0).0).find(is_own),
            Self::Principal(caller) => SubjectAuthorizer(caller.clone()).visible(state, found),
        }
    }
}

impl Registry {
    /// Returns all subjects, without their schema texts.
    ///
    /// # Errors
    /// A human-readable message if the registry is unavailable.
    pub async fn subjects(&self) -> Result<Vec<Subject>, String> {
        let found = self.read(|state, _| {
            let every = Prefix { context: None, subject: "" };
            Ok(state.subjects(&every).map(|(name, versions)| subject_of(name, versions, false)).collect())
        });
        let found: Vec<Subject> = found.await.map_err(|rejection| rejection.message)?;
        Ok(found.into_iter().filter(|subject| !subject.versions.is_empty()).collect())
    }

    /// Returns a subject with its schemas, or `None` if it does not exist.
    ///
    /// # Errors
    /// A human-readable message if the registry is unavailable.
    pub async fn subject(&self, name: &str) -> Result<Option<Subject>, String> {
        let name = name.to_owned();
        let found = self.read(move |state, _| Ok(subject_of(&name, state.versions(&name), true))).await;
        let found = found.map_err(|rejection| rejection.message)?;
        Ok(Some(found).filter(|subject| !subject.versions.is_empty()))
    }

    /// Returns the named schema for the values of a topic, or `None` if `scope` has no such usable schema.
    ///
    /// # Errors
    /// A human-readable message if the registry is unavailable.
    pub async fn schema_in(
        self: &Arc<Self>,
        scope: SchemaScope,
        topic: &str,
        schema: SchemaName,
    ) -> Result<Option<Arc<ParsedSchema>>, String> {
        let subject = format!("{topic}-value");
        let found = self.read_recent(move |state, parser| {
            let (subject, version) =
                scope.find(state, schema, &subject).ok_or_else(RegistryError::no_schema)?;
            parser.parse(state, subject, &version.schema, ParseStrictness::Stored)
        });
        match found.await {
            Ok(schema) => Ok(Some(schema)),
            Err(rejection) if rejection.status() < 500 => Ok(None),
            Err(rejection) => Err(rejection.message),
        }
    }

    /// Returns the newest Protobuf schemas of the subject `TOPIC-value`, soft-deleted ones included. Every reader of the
    /// topic may describe them. Unless they `must_be_recent`, those that other nodes have registered may be missing.
    ///
    /// # Errors
    /// A human-readable message if the registry is unavailable.
    pub async fn protobuf_schemas(
        self: &Arc<Self>,
        topic: &str,
        must_be_recent: bool,
    ) -> Result<Vec<Arc<ParsedSchema>>, String> {
        let subject = format!("{topic}-value");
        let found = self.read_loaded(must_be_recent, move |state, parser| {
            let mut bytes = 0;
            let schemas = state.versions(&subject).iter().rev().map(|version| &version.schema);
            let schemas =
                schemas.filter(|schema| schema.kind == SchemaType::Protobuf).take(TOPIC_SCHEMAS_MAX);
            let schemas = schemas.take_while(|schema| {
                let has_room = bytes < TOPIC_SCHEMA_BYTES;
                bytes += schema.text.len();
                has_room
            });
            Ok(schemas
                .filter_map(|it| parser.parse(state, &subject, it, ParseStrictness::Stored).ok())
                .collect())
        });
        found.await.map_err(|rejection| rejection.message)
    }

    /// Decodes the keys or values of a topic's records, each given with its schema header if it has one
    /// ([`RecordPart::schema_header`]).
    ///
    /// An entry is `None` if it has no schema or its schema is not in `scope`. Once the JSON would exceed `bytes_max`,
    /// that entry and all later ones are `None`.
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
        // A missing schema may be new, or the topic may not be loaded yet. If the read fails, use the cached state.
        let within = subject.clone();
        let all_there = self.read_recent(move |state, _| {
            let is_there = |name: &SchemaName| state.by_name(*name, &within).is_some();
            if names.iter().all(is_there) { Ok(()) } else { Err(RegistryError::no_schema()) }
        });
        let _ = all_there.await;
        let found = self.read_immutable(move |state, parser| {
            let mut room = Some(bytes_max);
            let decode = |(bytes, header): &(Bytes, Option<Bytes>)| {
                let left = room?;
                let written = written_by(bytes, header.as_deref())?;
                let (subject, version) = scope.find(state, written.schema, &subject)?;
                let schema = parser.parse(state, subject, &version.schema, ParseStrictness::Stored).ok()?;
                let json = schema.decode(&written.bytes).ok()?.to_string();
                room = left.checked_sub(json.len());
                room.map(|_| Decoded { schema_id: version.id, json })
            };
            Ok(parts.iter().map(decode).collect())
        });
        found.await.unwrap_or_else(|_| vec![None; count])
    }
}

fn subject_of(name: &str, versions: &[SchemaVersion], with_texts: bool) -> Subject {
    let version = |one: &SchemaVersion| SubjectVersion {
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
