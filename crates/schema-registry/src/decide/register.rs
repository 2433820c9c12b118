//! Schema registration.

use super::candidate::{CandidateSchema, SchemaRequest};
use super::{RegistryDecision, compatibility};
use crate::contract::RuleSet;
use crate::error::RegistryError;
use crate::names::{NAME_BYTES_MAX, is_valid, split};
use crate::parser::{CachingParser, ParseStrictness};
use crate::record::{ContextValue, RegistryKey, RegistryValue, SchemaValue};
use crate::schema::Schema;
use crate::state::{DeletedFilter, RegistryState, SchemaVersion};

/// The highest id that `keepId` accepts. Later schemas get higher ones, which must not run out.
const KEPT_ID_MAX: i32 = 2_000_000_000;

/// A registered schema.
#[derive(Clone, Debug)]
pub(crate) struct RegisteredVersion {
    pub(crate) id: i32,
    pub(crate) version: i32,
    pub(crate) schema: Schema,
}

impl RegisteredVersion {
    fn of(version: &SchemaVersion) -> Self {
        Self { id: version.id, version: version.version, schema: (*version.schema).clone() }
    }
}

/// The query parameters of a registration.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RegisterOptions {
    pub(crate) normalize: bool,
    /// Skips the compatibility check.
    pub(crate) force: bool,
    /// Accepts the request's id outside of IMPORT mode.
    pub(crate) keep_id: bool,
}

/// Registers a schema under a subject, unless it is already registered.
pub(crate) fn register(
    state: &RegistryState,
    parser: &CachingParser,
    subject: &str,
    request: &SchemaRequest,
    RegisterOptions { normalize, force, keep_id }: RegisterOptions,
) -> Result<RegistryDecision<RegisteredVersion>, RegistryError> {
    if !is_valid(subject, false) {
        return Err(RegistryError::subject(subject));
    }
    // Existing subjects may have longer names.
    if subject.len() > NAME_BYTES_MAX && state.versions(subject).is_empty() {
        return Err(RegistryError::subject_too_long(subject));
    }
    if let Some(problem) = request.rule_set.as_ref().and_then(|rules| RuleSet::check(rules).err()) {
        return Err(RegistryError::rules(&problem));
    }
    let (config, mode) = (state.config_in_scope(subject), state.mode_in_scope(subject));
    let normalize = (normalize || config.normalize == Some(true)) && !mode.imports();
    let requested = request.requested_id();
    let has_id = |version: &&SchemaVersion| requested.is_none_or(|id| id == version.id);
    // An existing schema is found even in read-only mode.
    if !config.adds_to_schemas()
        && let Ok(sent) = request.plain()
    {
        let candidate =
            CandidateSchema::read(state, parser, subject, sent, normalize, ParseStrictness::Stored)?;
        let known = match request.version {
            0 => candidate.find(state, parser, subject, DeletedFilter::Hidden),
            // Only an import may repeat a version number.
            1.. if requested.is_none() => None,
            number => state
                .version(subject, number, DeletedFilter::Hidden)
                .filter(|version| candidate.equals(state, parser, subject, version)),
        };
        if let Some(version) = known.filter(has_id) {
            return Ok(RegistryDecision::known(RegisteredVersion::of(version)));
        }
    }
    check_mode(state, subject, requested, keep_id)?;

    let versions = state.versions(subject);
    let next = versions.last().map_or(1, |last| last.version.saturating_add(1));
    let sent = if mode.imports() {
        request.plain()?
    } else {
        request.complete(&config, state.version(subject, -1, DeletedFilter::Hidden), Some(next))?
    };
    let candidate = if mode.imports() {
        CandidateSchema::read(state, parser, subject, sent, normalize, ParseStrictness::Stored)?
    } else {
        CandidateSchema::read_new(state, parser, subject, sent, normalize, &config)?
    };
    if request.version == 0
        && let Some(version) = candidate.find(state, parser, subject, DeletedFilter::Hidden).filter(has_id)
    {
        return Ok(RegistryDecision::known(RegisteredVersion::of(version)));
    }
    if !mode.imports() {
        candidate.check_defaults(&config)?;
    }
    if !mode.imports() && !force {
        let previous = versions.iter().filter(|version| !version.deleted).collect();
        if let Some(incompatibility) =
            compatibility::incompatibility(state, parser, subject, &config, &candidate, previous)?
        {
            let words = incompatibility.to_readable();
            return Err(RegistryError::incompatible(subject, words, &incompatibility.messages()));
        }
    }
    let version = match request.version {
        ..=0 => next,
        number if number == next || mode.imports() => number,
        number => {
            return Err(RegistryError::invalid(format!(
                "version {number} was requested, but the next version is {next}; omit \"version\" to register or find the schema"
            )));
        }
    };
    let id = id_for(state, subject, &candidate.schema, requested)?;
    let registered = RegisteredVersion { id, version, schema: candidate.schema };
    let records = records(state, subject, &registered);
    Ok(RegistryDecision { response: registered, records })
}

/// Rejects requests that the mode does not allow. An id is required when importing, and otherwise needs `keep_id`.
fn check_mode(
    state: &RegistryState,
    subject: &str,
    requested: Option<i32>,
    keep_id: bool,
) -> Result<(), RegistryError> {
    let mode = state.mode_in_scope(subject);
    if mode.is_readonly() {
        return Err(read_only(subject));
    }
    match (requested, mode.imports()) {
        (Some(_), false) if !keep_id => Err(RegistryError::not_permitted(format!(
            "subject '{subject}' is not in IMPORT mode, which is required to register a schema with an id"
        ))),
        (Some(id), false) if id > KEPT_ID_MAX => Err(RegistryError::not_permitted(format!(
            "id {id} exceeds {KEPT_ID_MAX}, and would leave too few ids for new schemas: use a lower one, or IMPORT mode"
        ))),
        (None, true) => Err(RegistryError::not_permitted(format!(
            "subject '{subject}' is in IMPORT mode, which requires a schema id; use READWRITE mode to \
             have ids assigned"
        ))),
        _ => Ok(()),
    }
}

/// Returns the error for a change to a read-only subject.
pub(super) fn read_only(subject: &str) -> RegistryError {
    RegistryError::not_permitted(format!("subject '{subject}' is in READONLY mode"))
}

/// Returns the schema's existing id in the context, or the id to assign.
fn id_for(
    state: &RegistryState,
    subject: &str,
    schema: &Schema,
    requested: Option<i32>,
) -> Result<i32, RegistryError> {
    let context = split(subject).0;
    let known = state.id_of(context, schema.kind, schema.guid);
    if let Some(id) = known.filter(|id| requested.is_none_or(|requested| requested == *id)) {
        return Ok(id);
    }
    let Some(id) = requested else {
        let next = state.last_id(context).checked_add(1);
        return next
            .ok_or_else(|| RegistryError::store(format!("context {context} has run out of schema ids")));
    };
    match state.uses(id, context).next() {
        Some((_, other)) if *other.schema != *schema => Err(RegistryError::not_permitted(format!(
            "id {id} already belongs to another schema in context {context}"
        ))),
        _ => Ok(id),
    }
}

fn records(
    state: &RegistryState,
    subject: &str,
    registered: &RegisteredVersion,
) -> Vec<(RegistryKey, Option<RegistryValue>)> {
    let RegisteredVersion { id, version, schema } = registered;
    let mut records = Vec::new();
    let context = split(subject).0;
    if !state.has_context(context) {
        let key = RegistryKey::Context { context: context.to_owned() };
        records.push((key, Some(RegistryValue::Context(ContextValue::new(context)))));
    }
    // Replace soft-deleted versions of the same schema, unless they are referenced.
    let replaced = state.versions(subject).iter().filter(|old| {
        old.deleted
            && old.id == *id
            && old.version < *version
            && state.referrers(subject, old.version, DeletedFilter::Shown).is_empty()
    });
    records.extend(
        replaced.map(|old| (RegistryKey::Schema { subject: subject.to_owned(), version: old.version }, None)),
    );
    let key = RegistryKey::Schema { subject: subject.to_owned(), version: *version };
    let value = schema_value(subject, *version, *id, schema, false);
    records.push((key, Some(RegistryValue::Schema(value))));
    records
}

/// Returns the record value for a version.
pub(super) fn schema_value(
    subject: &str,
    version: i32,
    id: i32,
    schema: &Schema,
    deleted: bool,
) -> SchemaValue {
    SchemaValue {
        subject: subject.to_owned(),
        version,
        id,
        schema_type: schema.kind.name().to_owned(),
        references: schema.references.to_vec(),
        metadata: schema.metadata.as_deref().cloned(),
        rule_set: schema.rules.as_deref().cloned(),
        schema: schema.text.to_string(),
        deleted,
    }
}
