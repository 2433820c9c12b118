//! Registry errors. Clients distinguish them by error code. The codes are those of Confluent's registry, and their
//! first three digits are the HTTP status.

use std::fmt::Display;

use chronik_http::AuditDetail;

use crate::names::{NAME_BYTES_MAX, truncated_name};

/// The error code for requests that ACLs deny.
const DENIED: u32 = 40301;
/// The maximum length of an error message in the audit log, in characters.
const RECORDED_MAX: usize = 300;

/// Why a request was rejected or failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct RegistryError {
    code: u32,
    pub(crate) message: String,
    words: Vec<String>,
}

impl RegistryError {
    fn new(code: u32, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), words: Vec::new() }
    }

    /// Returns the error code.
    pub fn code(&self) -> u32 {
        self.code
    }

    /// Returns the HTTP status.
    pub fn status(&self) -> u16 {
        u16::try_from(if self.code >= 1_000 { self.code / 100 } else { self.code }).unwrap_or(500)
    }

    /// Returns a human-readable explanation of an incompatibility: a summary, followed by the reasons. Empty if the
    /// message is readable as it is.
    pub fn words(&self) -> &[String] {
        &self.words
    }

    /// Returns the detail for the audit log.
    pub fn recorded(&self) -> AuditDetail {
        // Denials are already audited. Other errors may quote whole schemas.
        match self.is_denied() {
            true => AuditDetail::Nothing,
            false => AuditDetail::This(self.message.chars().take(RECORDED_MAX).collect()),
        }
    }

    pub(crate) fn body(problem: &str) -> Self {
        Self::new(422, problem)
    }

    pub(crate) fn denied(why: &str) -> Self {
        Self::new(
            DENIED,
            format!(
                "{why}; unless a Deny ACL applies, an administrator can grant access with `chronik acl allow`"
            ),
        )
    }

    /// Returns whether this is an authorization failure.
    pub(crate) fn is_denied(&self) -> bool {
        self.code == DENIED
    }

    pub(crate) fn no_subject(subject: &str) -> Self {
        Self::new(40401, format!("Subject '{}' not found.", truncated_name(subject)))
    }

    pub(crate) fn no_version(version: i32) -> Self {
        Self::new(40402, format!("Version {version} not found."))
    }

    pub(crate) fn no_schema() -> Self {
        Self::new(40403, "Schema not found")
    }

    pub(crate) fn subject_is_deleted(subject: &str) -> Self {
        Self::new(
            40404,
            format!(
                "subject '{subject}' is already soft-deleted; set permanent=true to delete it permanently"
            ),
        )
    }

    pub(crate) fn subject_is_not_deleted(subject: &str) -> Self {
        Self::new(40405, format!("subject '{subject}' must be soft-deleted first, without permanent=true"))
    }

    pub(crate) fn version_is_deleted(subject: &str, version: i32) -> Self {
        let message = format!(
            "version {version} of '{subject}' is already soft-deleted; set permanent=true to delete it \
             permanently"
        );
        Self::new(40406, message)
    }

    pub(crate) fn version_is_not_deleted(subject: &str, version: i32) -> Self {
        let message =
            format!("version {version} of '{subject}' must be soft-deleted first, without permanent=true");
        Self::new(40407, message)
    }

    pub(crate) fn no_config(subject: &str) -> Self {
        Self::new(
            40408,
            format!(
                "'{subject}' has no subject-level config; set defaultToGlobal=true to get the effective \
                 config"
            ),
        )
    }

    pub(crate) fn no_mode(subject: &str) -> Self {
        Self::new(
            40409,
            format!(
                "'{subject}' has no subject-level mode; set defaultToGlobal=true to get the effective mode"
            ),
        )
    }

    /// `words` is the human-readable explanation, and `details` has the same in the format of Confluent's registry.
    pub(crate) fn incompatible(subject: &str, words: Vec<String>, details: &[String]) -> Self {
        let (subject, details) = (truncated_name(subject), details.join(", "));
        let message =
            format!("the schema is incompatible with earlier versions of '{subject}', details: [{details}]");
        Self { words, ..Self::new(40901, message) }
    }

    pub(crate) fn invalid(problem: impl Display) -> Self {
        Self::new(42201, format!("Invalid schema: {problem}"))
    }

    pub(crate) fn version(written: &str) -> Self {
        Self::new(42202, format!("invalid version {written:?}: expected a positive integer or `latest`"))
    }

    pub(crate) fn compatibility_level(written: &str) -> Self {
        let message = format!(
            "invalid compatibility level {written:?}: expected NONE, BACKWARD, FORWARD or FULL, the \
             last three optionally with _TRANSITIVE"
        );
        Self::new(42203, message)
    }

    pub(crate) fn mode(written: &str) -> Self {
        Self::new(
            42204,
            format!(
                "invalid mode {written:?}: expected READWRITE, READONLY or IMPORT; FORWARD is valid \
                 only for :.__GLOBAL:"
            ),
        )
    }

    pub(crate) fn not_permitted(why: impl Into<String>) -> Self {
        Self::new(42205, why)
    }

    pub(crate) fn referenced(subject: &str, version: i32) -> Self {
        Self::new(42206, format!("version {version} of '{subject}' is referenced by other schemas"))
    }

    pub(crate) fn subject(written: &str) -> Self {
        Self::new(42208, format!("invalid subject name {:?}", truncated_name(written)))
    }

    pub(crate) fn subject_too_long(written: &str) -> Self {
        let (name, bytes) = (truncated_name(written), written.len());
        Self::new(
            42208,
            format!(
                "the subject name is {bytes} bytes, which exceeds the limit of {NAME_BYTES_MAX}: {name:?}"
            ),
        )
    }

    pub(crate) fn rules(problem: &str) -> Self {
        Self::new(42210, format!("Invalid rule set: {problem}"))
    }

    pub(crate) fn context_is_used(context: &str) -> Self {
        Self::new(
            42211,
            format!(
                "context '{context}' still has subjects, possibly soft-deleted; delete them permanently first"
            ),
        )
    }

    pub(crate) fn too_large(why: impl Display) -> Self {
        Self::new(42209, format!("{why}"))
    }

    pub(crate) fn store(why: impl Display) -> Self {
        Self::new(50001, format!("{why}"))
    }

    pub(crate) fn undecided(why: impl Display) -> Self {
        Self::new(50002, format!("{why}"))
    }
}
