//! Checks a schema's compatibility with earlier versions.

use chronik_schemas::readable_reason;

use super::candidate::{CandidateSchema, SchemaRequest};
use crate::error::RegistryError;
use crate::parser::{CachingParser, ParseStrictness};
use crate::settings::{Compatibility, Config};
use crate::state::{DeletedFilter, RegistryState, SchemaVersion};

/// Messages truncate schemas to this many characters.
const SHOWN_MAX: usize = 10_000;

/// Why a schema is incompatible with a version.
#[derive(Debug)]
pub(super) struct Incompatibility {
    /// The output of the comparison: each reason is plain text, or has an `errorType` and a `description`.
    reasons: Vec<String>,
    version: i32,
    /// The schema text of that version, possibly truncated.
    text: String,
    level: Compatibility,
}

impl Incompatibility {
    /// Returns one message per reason, followed by what was compared, in the format of Confluent's registry.
    pub(super) fn messages(self) -> Vec<String> {
        let Self { mut reasons, version, text, level } = self;
        reasons.push(format!("{{oldSchemaVersion: {version}}}"));
        reasons.push(format!("{{oldSchema: '{text}'}}"));
        reasons.push(format!("{{compatibility: '{}'}}", level.name()));
        reasons
    }

    /// Returns the human-readable form: a summary, followed by the reasons.
    pub(super) fn to_readable(&self) -> Vec<String> {
        let first = format!(
            "The schema is incompatible with version {} (compatibility {})",
            self.version,
            self.level.name()
        );
        [first].into_iter().chain(self.reasons.iter().map(|reason| readable_reason(reason))).collect()
    }
}

/// Returns one message per reason why a schema is incompatible with `version`. Without a version, checks the schema as
/// registration would.
pub(crate) fn check(
    state: &RegistryState,
    parser: &CachingParser,
    subject: &str,
    version: Option<i32>,
    request: &SchemaRequest,
    normalize: bool,
) -> Result<Vec<String>, RegistryError> {
    let previous: Vec<&SchemaVersion> = match version {
        None => state.versions(subject).iter().filter(|version| !version.deleted).collect(),
        Some(number) => match state.version(subject, number, DeletedFilter::Hidden) {
            Some(version) => vec![version],
            // The first version is always compatible.
            None if number == -1 => Vec::new(),
            None => return Err(RegistryError::no_version(number)),
        },
    };
    let config = state.config_in_scope(subject);
    let normalize = normalize || config.normalize == Some(true);
    let candidate = CandidateSchema::read_new(state, parser, subject, request.plain()?, normalize, &config)?;
    candidate.check_defaults(&config)?;
    let incompatibility = incompatibility(state, parser, subject, &config, &candidate, previous)?;
    Ok(incompatibility.map(Incompatibility::messages).unwrap_or_default())
}

/// Checks the compatibility of a parsed schema. `previous` is in ascending version order.
pub(super) fn incompatibility(
    state: &RegistryState,
    parser: &CachingParser,
    subject: &str,
    config: &Config,
    candidate: &CandidateSchema,
    mut previous: Vec<&SchemaVersion>,
) -> Result<Option<Incompatibility>, RegistryError> {
    let level = config.compatibility_level.unwrap_or_default();
    if let Some(group) = &config.compatibility_group {
        let of = |schema: &crate::schema::Schema| schema.metadata.as_ref()?.properties.get(group).cloned();
        let own = of(&candidate.schema);
        previous.retain(|version| of(&version.schema) == own);
    }
    let compared = if level.is_transitive() { previous.len() } else { 1 };
    for version in previous.into_iter().rev().take(compared) {
        if !level.is_backward() && !level.is_forward() {
            break;
        }
        let old =
            parser.parse(state, subject, &version.schema, ParseStrictness::Stored).map_err(|rejection| {
                RegistryError::invalid(format!(
                    "cannot compare the schema with version {}: {rejection}",
                    version.version
                ))
            })?;
        let too_complex = |limit| {
            RegistryError::too_large(format!(
                "cannot check the compatibility with version {}: {limit}; change fewer types in one version, or \
                 check it yourself and register it with the subject's compatibility set to NONE",
                version.version
            ))
        };
        let mut reasons = Vec::new();
        if level.is_forward() {
            reasons.extend(candidate.parsed.problems_read_by(&old).map_err(too_complex)?);
        }
        // Different schema types are never compatible; report that only once.
        if level.is_backward() && (reasons.is_empty() || old.kind() == candidate.parsed.kind()) {
            reasons.extend(candidate.parsed.problems_reading(&old).map_err(too_complex)?);
        }
        if !reasons.is_empty() {
            let mut text: String = version.schema.text.chars().take(SHOWN_MAX).collect();
            if text.len() < version.schema.text.len() {
                text.push_str("...");
            }
            return Ok(Some(Incompatibility { reasons, version: version.version, text, level }));
        }
    }
    Ok(None)
}
