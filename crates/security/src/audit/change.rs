//! A single audited change.

use chronik_access::{CLUSTER_NAME, Operation, ResourceKind};
use chronik_base::ErrorCode;

/// A requested change and its outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditEntry {
    /// The ACL operation that the change requires.
    pub(crate) operation: Operation,
    /// The resource type.
    pub(crate) kind: ResourceKind,
    pub(crate) resource: String,
    /// The outcome.
    pub(crate) error: ErrorCode,
    /// A short description. Never contains a secret.
    what: String,
    /// Whether clients may repeat this indefinitely, so that only the first few occurrences are audited.
    pub(super) is_routine: bool,
}

impl AuditEntry {
    /// The maximum length of client-supplied text, in characters. Valid names are shorter.
    pub const TEXT_MAX: usize = 1_000;

    /// Creates a change. `what` must not contain a secret, or an error message, which may echo one.
    pub fn new(
        operation: Operation,
        kind: ResourceKind,
        resource: &str,
        error_code: i16,
        what: impl Into<String>,
    ) -> Self {
        let error = ErrorCode::from_code(error_code).unwrap_or(ErrorCode::UnknownServerError);
        let (resource, what) = (shortened(resource.to_owned()), shortened(what.into()));
        Self { operation, kind, resource, error, what, is_routine: false }
    }

    /// Creates a change that has no resource other than the cluster.
    pub fn of_cluster(operation: Operation, error_code: i16, what: impl Into<String>) -> Self {
        Self::new(operation, ResourceKind::Cluster, CLUSTER_NAME, error_code, what)
    }

    /// Marks the change as one that clients may repeat indefinitely.
    pub fn routine(self) -> Self {
        Self { is_routine: true, ..self }
    }

    /// Returns whether ACLs denied the change.
    pub fn is_denied(&self) -> bool {
        matches!(
            self.error,
            ErrorCode::TopicAuthorizationFailed
                | ErrorCode::GroupAuthorizationFailed
                | ErrorCode::ClusterAuthorizationFailed
                | ErrorCode::TransactionalIdAuthorizationFailed
                | ErrorCode::DelegationTokenAuthorizationFailed
        )
    }

    /// Returns the value of the `outcome` field.
    pub(super) fn outcome(&self) -> &'static str {
        match self.error {
            ErrorCode::None => "done",
            // The change may still take effect.
            ErrorCode::RequestTimedOut => "undecided",
            _ if self.is_denied() => "denied",
            _ => "failed",
        }
    }

    /// Returns the error name, if any.
    pub(super) fn error_name(&self) -> Option<&'static str> {
        (!self.error.is_ok()).then(|| self.error.name())
    }

    /// Returns the description, if any.
    pub(super) fn what(&self) -> Option<&str> {
        (!self.what.is_empty()).then_some(&*self.what)
    }
}

pub(super) fn shortened(mut text: String) -> String {
    if let Some((end, _)) = text.char_indices().nth(AuditEntry::TEXT_MAX) {
        text.truncate(end);
        text.push('…');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outcomes_in_a_word() {
        let outcome = |error: ErrorCode| AuditEntry::of_cluster(Operation::Alter, error.code(), "").outcome();
        assert_eq!(outcome(ErrorCode::None), "done");
        assert_eq!(outcome(ErrorCode::ClusterAuthorizationFailed), "denied");
        assert_eq!(outcome(ErrorCode::RequestTimedOut), "undecided");
        assert_eq!(outcome(ErrorCode::InvalidRequest), "failed");
    }

    #[test]
    fn long_texts_are_truncated_at_character_boundaries() {
        let change = AuditEntry::of_cluster(Operation::Alter, 0, "ä".repeat(5_000));
        assert_eq!(change.what().unwrap().chars().count(), AuditEntry::TEXT_MAX + 1);
    }
}
