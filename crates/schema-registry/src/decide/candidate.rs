//! Converts schemas from clients to the stored form, and looks them up among the registered ones.

use std::collections::HashSet;
use std::sync::Arc;

use chronik_http::schemars::{self, JsonSchema};
use chronik_schemas::{ParsedSchema, SchemaType};
use serde::Deserialize;

use crate::contract::{
    Metadata, Reference, RuleSet, merge_metadata, merge_rules, object, objects, or_default,
};
use crate::error::RegistryError;
use crate::names::{DEFAULT_CONTEXT, seen_from, split};
use crate::parser::{CachingParser, ParseStrictness};
use crate::schema::Schema;
use crate::settings::Config;
use crate::state::{DeletedFilter, RegistryState, SchemaVersion};

/// No schema type rejects a text of this size as too long.
const REPARSED_BYTES_MIN: usize = 1 << 20;

/// A schema in a request.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SchemaRequest {
    /// The version to register, which must be the next one. IMPORT mode accepts any version.
    #[serde(default, deserialize_with = "or_default")]
    #[schemars(with = "Option<i32>")]
    pub(crate) version: i32,
    /// The schema id, in IMPORT mode or with `keepId`.
    #[serde(default)]
    pub(crate) id: Option<i32>,
    /// `AVRO` (the default), `JSON` or `PROTOBUF`.
    #[serde(default)]
    pub(crate) schema_type: Option<String>,
    /// References to other schemas.
    #[serde(default, deserialize_with = "objects")]
    #[schemars(with = "Option<Vec<Reference>>")]
    pub(crate) references: Vec<Reference>,
    /// Schema metadata.
    #[serde(default, deserialize_with = "object")]
    #[schemars(with = "Option<Metadata>")]
    pub(crate) metadata: Option<Metadata>,
    /// The rules that serializers apply to records.
    #[serde(default, deserialize_with = "object")]
    #[schemars(with = "Option<RuleSet>")]
    pub(crate) rule_set: Option<RuleSet>,
    /// The schema text.
    #[serde(default)]
    pub(crate) schema: Option<String>,
}

impl SchemaRequest {
    /// Returns the requested schema id.
    pub(super) fn requested_id(&self) -> Option<i32> {
        self.id.filter(|id| *id >= 0)
    }

    fn text(&self) -> Option<&str> {
        self.schema.as_deref().filter(|text| !text.trim().is_empty())
    }

    /// Returns the schema with the parts that it inherits from the previous version and from the config. `version` is
    /// written to the metadata if the metadata or the request specifies a version.
    pub(super) fn complete(
        &self,
        config: &Config,
        previous: Option<&SchemaVersion>,
        version: Option<i32>,
    ) -> Result<Schema, RegistryError> {
        let before = previous.map(|version| &*version.schema);
        let (kind, text, references) = match (self.text(), before) {
            (Some(text), _) => (self.kind()?, text, self.references.clone()),
            (None, Some(before)) => (before.kind, &*before.text, before.references.to_vec()),
            (None, None) => return Err(RegistryError::invalid("the schema is empty")),
        };
        let own = self.metadata.clone().or_else(|| Some(*before?.metadata.clone()?));
        let metadata =
            merge_metadata([config.default_metadata.clone(), own, config.override_metadata.clone()]);
        let own = self.rule_set.clone().or_else(|| Some(*before?.rules.clone()?));
        let rules = merge_rules([config.default_rule_set.clone(), own, config.override_rule_set.clone()]);
        let names_version = self.version != 0 || metadata.as_ref().is_some_and(Metadata::has_version);
        let metadata = match version.filter(|_| names_version) {
            Some(version) => Some(metadata.unwrap_or_default().with_version(Some(version))),
            None => metadata,
        };
        Ok(Schema::new(kind, text, references, metadata, rules))
    }

    /// Returns the schema as it was sent.
    pub(super) fn plain(&self) -> Result<Schema, RegistryError> {
        let text = self.text().ok_or_else(|| RegistryError::invalid("the schema is empty"))?;
        Ok(Schema::new(
            self.kind()?,
            text,
            self.references.clone(),
            self.metadata.clone(),
            self.rule_set.clone(),
        ))
    }

    fn kind(&self) -> Result<SchemaType, RegistryError> {
        match self.schema_type.as_deref() {
            None | Some("") => Ok(SchemaType::default()),
            Some(name) => SchemaType::from_name(name).ok_or_else(|| {
                RegistryError::invalid(format!("unknown schema type {name}: expected AVRO, JSON or PROTOBUF"))
            }),
        }
    }
}

/// A parsed schema, with its text in the stored form.
pub(super) struct CandidateSchema {
    pub(super) schema: Schema,
    pub(super) parsed: Arc<ParsedSchema>,
}

impl CandidateSchema {
    /// Parses a schema for a subject.
    pub(super) fn read(
        state: &RegistryState,
        parser: &CachingParser,
        subject: &str,
        mut sent: Schema,
        normalize: bool,
        age: ParseStrictness,
    ) -> Result<Self, RegistryError> {
        // Pin references to the latest version, so that a new version of the target cannot change this schema.
        if sent.references.iter().any(|reference| reference.version == -1) {
            sent = rewritten(&sent, &sent.text, numbered(state, subject, &sent.references));
        }
        let parsed = parser.parse(state, subject, &sent, age)?;
        if normalize {
            let schema = rewritten(&sent, &parsed.normalized(), sorted(&sent.references));
            let parsed = parser.parse(state, subject, &schema, age)?;
            return Ok(Self { schema, parsed });
        }
        let schema = if *parsed.canonical() == *sent.text {
            sent
        } else {
            let schema = rewritten(&sent, parsed.canonical(), sent.references.to_vec());
            // Formatting may take the text past the size limit, and then it could never be read again.
            if schema.text.len() > sent.text.len().max(REPARSED_BYTES_MIN) {
                parser.parse(state, subject, &schema, ParseStrictness::Stored)?;
            }
            schema
        };
        Ok(Self { schema, parsed })
    }

    /// Parses a schema for registration, as strictly as the config requires.
    pub(super) fn read_new(
        state: &RegistryState,
        parser: &CachingParser,
        subject: &str,
        sent: Schema,
        normalize: bool,
        config: &Config,
    ) -> Result<Self, RegistryError> {
        let age = if config.validate_new_schemas == Some(false) {
            ParseStrictness::Stored
        } else {
            ParseStrictness::New
        };
        Self::read(state, parser, subject, sent, normalize, age)
    }

    /// Rejects defaults that do not match their types, unless the config allows them. A reader would fail on each
    /// record that needs such a default.
    pub(super) fn check_defaults(&self, config: &Config) -> Result<(), RegistryError> {
        if config.validate_new_schemas == Some(false) {
            return Ok(());
        }
        self.parsed.check_defaults().map_err(|problem| {
            RegistryError::invalid(format!(
                "{problem}; correct the default or its type (a default of null needs a union with \"null\"), or set \
                 validateNewSchemas=false in the subject's config"
            ))
        })
    }

    /// Finds the schema among the versions of a subject, latest first.
    pub(super) fn find<'s>(
        &self,
        state: &'s RegistryState,
        parser: &CachingParser,
        subject: &str,
        deleted: DeletedFilter,
    ) -> Option<&'s SchemaVersion> {
        let context = split(subject).0;
        let known = state.id_of(context, self.schema.kind, self.schema.guid);
        let versions = || state.versions(subject).iter().rev().filter(|one| deleted.admits(one.deleted));
        let same = versions().find(|version| Some(version.id) == known);
        same.or_else(|| versions().find(|version| self.equals(state, parser, subject, version)))
    }

    /// Returns whether a version is an equivalent schema.
    pub(super) fn equals(
        &self,
        state: &RegistryState,
        parser: &CachingParser,
        subject: &str,
        version: &SchemaVersion,
    ) -> bool {
        let other = &version.schema;
        if self.schema.kind != other.kind
            || self.schema.rules != other.rules
            || !self.has_metadata_of(version)
        {
            return false;
        }
        let parsed = || parser.parse(state, subject, other, ParseStrictness::Stored);
        if sorted(&self.schema.references) == sorted(&numbered(state, subject, &other.references)) {
            // Another registry may format the same schema differently.
            return self.schema.text == other.text
                || self.parsed.was_rounded_to(&other.text)
                || parsed().is_ok_and(|parsed| parsed.canonical() == self.parsed.canonical());
        }
        // Classes generated from Avro schemas inline all referenced types into one text.
        self.schema.references.is_empty()
            && parsed().is_ok_and(|parsed| parsed.formatted("resolved") == self.parsed.canonical())
    }

    /// Returns whether the metadata is equal, ignoring a version that only one side specifies.
    fn has_metadata_of(&self, version: &SchemaVersion) -> bool {
        let (own, other) = (self.schema.metadata.as_deref(), version.schema.metadata.as_deref());
        let bare = |metadata: Option<&Metadata>| metadata.cloned().unwrap_or_default().with_version(None);
        match (own.and_then(Metadata::version), other.and_then(Metadata::version)) {
            (None, Some(_)) => bare(own) == bare(other),
            (Some(named), None) => named == version.version && bare(own) == bare(other),
            _ => own == other,
        }
    }
}

/// Copies a schema with a different text and references.
fn rewritten(schema: &Schema, text: &str, references: Vec<Reference>) -> Schema {
    let (metadata, rules) = (schema.metadata.as_deref().cloned(), schema.rules.as_deref().cloned());
    Schema::new(schema.kind, text, references, metadata, rules)
}

/// Resolves references to the latest version to the current version number.
fn numbered(state: &RegistryState, subject: &str, references: &[Reference]) -> Vec<Reference> {
    let number = |reference: &Reference| match reference.version {
        -1 => {
            let target = seen_from(subject, &reference.subject);
            state.version(&target, -1, DeletedFilter::Hidden).map_or(-1, |latest| latest.version)
        }
        number => number,
    };
    references.iter().map(|one| Reference { version: number(one), ..one.clone() }).collect()
}

/// Sorts and deduplicates references, as in normalized schemas.
fn sorted(references: &[Reference]) -> Vec<Reference> {
    let mut seen = HashSet::new();
    let mut each: Vec<Reference> = references.iter().filter(|one| seen.insert(*one)).cloned().collect();
    each.sort_by_cached_key(|one| (one.subject.clone(), one.version));
    each
}

/// Looks up a client's schema under a subject, or under the same subject in another context. Returns the subject name
/// and the version.
pub(crate) fn lookup<'s>(
    state: &'s RegistryState,
    parser: &CachingParser,
    subject: &str,
    request: &SchemaRequest,
    normalize: bool,
    deleted: DeletedFilter,
) -> Result<(String, &'s SchemaVersion), RegistryError> {
    let found = state.in_any_context(subject, |subject| {
        let config = state.config_in_scope(subject);
        let normalize = normalize || config.normalize == Some(true);
        let find = |sent: Schema| {
            let candidate =
                CandidateSchema::read(state, parser, subject, sent, normalize, ParseStrictness::Stored)?;
            Ok(candidate.find(state, parser, subject, deleted))
        };
        let found = request.plain().and_then(find).and_then(|found| {
            let latest = state.version(subject, -1, DeletedFilter::Hidden);
            match (found, latest) {
                (None, Some(_)) => find(request.complete(&config, latest, None)?),
                (found, _) => Ok(found),
            }
        });
        match found {
            Ok(None) => None,
            Ok(Some(version)) => Some(Ok((subject.to_owned(), version))),
            // A schema that is invalid in one context may be valid in another.
            Err(_) if split(subject).0 != DEFAULT_CONTEXT => None,
            Err(rejection) => Some(Err(rejection)),
        }
    });
    found.unwrap_or_else(|| {
        let is_known = state.has_any(subject, deleted);
        Err(if is_known { RegistryError::no_schema() } else { RegistryError::no_subject(subject) })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arrays_are_rejected_as_objects() {
        let is_read = |text: &str| serde_json::from_str::<SchemaRequest>(text).is_ok();
        assert!(is_read(
            r#"{"metadata": {}, "references": [{"name": "a"}], "ruleSet": {"domainRules": [{}]}}"#
        ));
        assert!(is_read(r#"{"metadata": null, "references": null, "ruleSet": {"domainRules": null}}"#));
        assert!(!is_read(r#"{"metadata": [null]}"#));
        assert!(!is_read(r#"{"references": [["a", "b", 1]]}"#));
        assert!(!is_read(r#"{"ruleSet": {"domainRules": [[null, null]]}}"#));
    }
}
