//! Operations that other parts of the node run on behalf of a principal, subject to its ACLs.

use std::sync::Arc;

use chronik_access::Operation as Right;
use chronik_http::Requester;
use chronik_schemas::{ParsedSchema, SchemaType};

use crate::authorization::SubjectAuthorizer;
use crate::contract::Reference;
use crate::decide::{self, RegistryDecision, SchemaRequest};
use crate::error::RegistryError;
use crate::parser::{CachingParser, ParseStrictness};
use crate::registry::Registry;
use crate::state::{DeletedFilter, RegistryState, aliased};

/// Selects a schema of a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SchemaSelector {
    /// The latest version that is not deleted.
    Latest,
    /// The schema of this version.
    Version(i32),
    /// The schema with this id.
    Id(i32),
}

/// A schema to register.
#[derive(Clone, Debug)]
pub struct NewSchema {
    /// The schema type.
    pub kind: SchemaType,
    /// The schema text.
    pub text: String,
    /// References to other schemas.
    pub references: Vec<Reference>,
}

/// A parsed schema of a subject, ready for encoding and decoding.
#[derive(Clone, Debug)]
pub struct SubjectSchema {
    /// The requested subject, or the target of its alias.
    pub subject: String,
    /// The version within the subject.
    pub version: i32,
    /// The schema id.
    pub id: i32,
    /// The schema.
    pub schema: Arc<ParsedSchema>,
}

/// Authorizes reading a subject that the request named, whether or not it exists. A denial is audited.
///
/// # Errors
/// The caller is not authorized.
pub fn authorize_describe(caller: &Requester, subject: &str) -> Result<(), RegistryError> {
    SubjectAuthorizer(caller.clone()).check(Right::Describe, subject)
}

impl Registry {
    /// Returns a schema of a subject, if the caller may describe it.
    ///
    /// # Errors
    /// The caller is not authorized, the schema does not exist, or the registry is unavailable.
    pub async fn schema_for(
        self: &Arc<Self>,
        caller: &Requester,
        subject: &str,
        which: SchemaSelector,
    ) -> Result<SubjectSchema, RegistryError> {
        let (rights, subject) = (SubjectAuthorizer(caller.clone()), subject.to_owned());
        let look = move |state: &RegistryState, parser: &CachingParser| {
            let name = aliased(state, subject.clone());
            rights.check(Right::Describe, &name)?;
            let found = match which {
                SchemaSelector::Latest => state.version(&name, -1, DeletedFilter::Hidden),
                SchemaSelector::Version(version) => state.version(&name, version, DeletedFilter::Hidden),
                SchemaSelector::Id(id) => state.versions(&name).iter().find(|version| version.id == id),
            };
            let found = found.ok_or_else(|| match which {
                SchemaSelector::Id(_) => RegistryError::no_schema(),
                SchemaSelector::Version(version) if state.has_any(&name, DeletedFilter::Hidden) => {
                    RegistryError::no_version(version)
                }
                _ => RegistryError::no_subject(&name),
            })?;
            let schema = parser.parse(state, &name, &found.schema, ParseStrictness::Stored)?;
            Ok(SubjectSchema { version: found.version, id: found.id, schema, subject: name })
        };
        match which {
            SchemaSelector::Latest => self.read(look).await,
            // These are immutable.
            SchemaSelector::Version(_) | SchemaSelector::Id(_) => self.read_immutable(look).await,
        }
    }

    /// Returns the schema with this id, if the caller may describe a subject that has it. The id is resolved in the
    /// context of `subject`.
    ///
    /// # Errors
    /// The caller is not authorized, the schema does not exist, or the registry is unavailable.
    pub async fn schema_of_id_for(
        self: &Arc<Self>,
        caller: &Requester,
        subject: &str,
        id: i32,
    ) -> Result<Arc<ParsedSchema>, RegistryError> {
        let (rights, subject) = (SubjectAuthorizer(caller.clone()), subject.to_owned());
        let look = move |state: &RegistryState, parser: &CachingParser| {
            let found = state.by_id(id, &subject).ok_or_else(RegistryError::no_schema)?;
            let (subject, version) = rights.check_id(state, found)?;
            parser.parse(state, subject, &version.schema, ParseStrictness::Stored)
        };
        self.read_immutable(look).await
    }

    /// Registers a schema under a subject, unless it is already registered. The returned flag is true if it is new.
    ///
    /// # Errors
    /// The caller is not authorized, the schema is invalid or incompatible with earlier versions, or the registry is
    /// unavailable.
    pub async fn register_for(
        &self,
        caller: &Requester,
        subject: &str,
        new: NewSchema,
    ) -> Result<(SubjectSchema, bool), RegistryError> {
        self.write(registration(caller, subject, new)).await
    }

    /// Returns the outcome of a registration without changing anything.
    ///
    /// # Errors
    /// The same as for a real registration.
    pub async fn would_register_for(
        &self,
        caller: &Requester,
        subject: &str,
        new: NewSchema,
    ) -> Result<(SubjectSchema, bool), RegistryError> {
        let decide = registration(caller, subject, new);
        self.read(move |state, parser| Ok(decide(state, parser)?.response)).await
    }
}

/// Evaluates a registration.
fn registration(
    caller: &Requester,
    subject: &str,
    new: NewSchema,
) -> impl Fn(&RegistryState, &CachingParser) -> Result<RegistryDecision<(SubjectSchema, bool)>, RegistryError>
+ Send
+ Sync
+ use<> {
    let (rights, subject) = (SubjectAuthorizer(caller.clone()), subject.to_owned());
    let request = SchemaRequest {
        schema_type: Some(new.kind.name().to_owned()),
        schema: Some(new.text),
        references: new.references,
        ..SchemaRequest::default()
    };
    move |state, parser| {
        let name = aliased(state, subject.clone());
        rights.check_schema(Right::Write, &name, &request.references)?;
        let RegistryDecision { response, records } =
            decide::register(state, parser, &name, &request, decide::RegisterOptions::default())?;
        let schema = parser.parse(state, &name, &response.schema, ParseStrictness::Stored)?;
        let found = SubjectSchema { version: response.version, id: response.id, schema, subject: name };
        Ok(RegistryDecision { response: (found, !records.is_empty()), records })
    }
}
