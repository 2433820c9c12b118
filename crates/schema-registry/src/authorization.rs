//! Authorization. A subject belongs to the topic that it is named after, and a principal that may write to the topic
//! may register schemas for it. Operations that span subjects need permission on the cluster.

use chronik_access::{CLUSTER_NAME, Operation, ResourceKind};
use chronik_http::Requester;

use crate::contract::Reference;
use crate::error::RegistryError;
use crate::names::{seen_from, topic, truncated_name};
use crate::parser::check_reference_count;
use crate::state::{RegistryState, SchemaVersion};

/// The permissions of a request's principal.
#[derive(Clone, Debug)]
pub(crate) struct SubjectAuthorizer(pub(crate) Requester);

impl SubjectAuthorizer {
    /// Authorizes an operation on a subject or context.
    pub(crate) fn check(&self, operation: Operation, subject: &str) -> Result<(), RegistryError> {
        let (kind, name) = match topic(subject) {
            "" => (ResourceKind::Cluster, CLUSTER_NAME),
            topic => (ResourceKind::Topic, topic),
        };
        if self.0.rights.may(operation, kind, name) {
            return Ok(());
        }
        Err(RegistryError::denied(&format!(
            "{} is not authorized to {operation:?} the {kind:?} {}",
            self.0.principal,
            truncated_name(name)
        )))
    }

    /// Authorizes an operation on a subject, and read access to the subjects that the schema references.
    pub(crate) fn check_schema(
        &self,
        operation: Operation,
        subject: &str,
        references: &[Reference],
    ) -> Result<(), RegistryError> {
        self.check(operation, subject)?;
        check_reference_count(references.len())?;
        let targets = references.iter().map(|reference| seen_from(subject, &reference.subject));
        targets.into_iter().try_for_each(|target| self.check(Operation::Describe, &target))
    }

    /// Returns whether a subject is visible in lists.
    pub(crate) fn sees(&self, subject: &str) -> bool {
        self.0.rights.sees(Operation::Describe, ResourceKind::Topic, topic(subject))
    }

    /// Finds a schema by id under a visible subject, preferably the given one. A denial is not audited, because the id
    /// may come from a record, and not from the request.
    pub(crate) fn visible<'s>(
        &self,
        state: &'s RegistryState,
        found: (&'s str, &'s SchemaVersion),
    ) -> Option<(&'s str, &'s SchemaVersion)> {
        if self.sees(found.0) {
            return Some(found);
        }
        state.uses(found.1.id, crate::names::split(found.0).0).find(|(subject, _)| self.sees(subject))
    }

    /// Like [`Self::visible`], for an id that the request named. A denial is audited.
    pub(crate) fn check_id<'s>(
        &self,
        state: &'s RegistryState,
        found: (&'s str, &'s SchemaVersion),
    ) -> Result<(&'s str, &'s SchemaVersion), RegistryError> {
        let audited =
            || self.0.rights.may(Operation::Describe, ResourceKind::Topic, topic(found.0)).then_some(found);
        // The error must not reveal the subject.
        self.visible(state, found).or_else(audited).ok_or_else(|| {
            let Requester { principal, .. } = &self.0;
            RegistryError::denied(&format!(
                "{principal} is not authorized to Describe any topic that uses schema {}",
                found.1.id
            ))
        })
    }
}
