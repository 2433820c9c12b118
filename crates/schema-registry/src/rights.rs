//! Who may do what. A subject belongs to the topic that it is named after, and whoever may write to the topic
//! may register schemas for it. What is for several subjects belongs to the cluster.

use chronik_access::{CLUSTER_NAME, Operation, ResourceKind};
use chronik_http::Asker;

use crate::contract::Reference;
use crate::names::{seen_from, topic};
use crate::parser::check_reference_count;
use crate::refusal::Refusal;
use crate::state::{State, Version};

/// What the sender of a request may do.
#[derive(Clone, Debug)]
pub(crate) struct Rights(pub(crate) Asker);

impl Rights {
    /// Checks a subject, or a context, that was named.
    pub(crate) fn check(&self, operation: Operation, subject: &str) -> Result<(), Refusal> {
        let (kind, name) = match topic(subject) {
            "" => (ResourceKind::Cluster, CLUSTER_NAME),
            topic => (ResourceKind::Topic, topic),
        };
        if self.0.rights.may(operation, kind, name) {
            return Ok(());
        }
        Err(Refusal::denied(&format!("{} may not {operation:?} the {kind:?} {name}", self.0.principal)))
    }

    /// Checks whether somebody may look at a subject, and at those that their schema refers to.
    pub(crate) fn check_schema(
        &self,
        operation: Operation,
        subject: &str,
        references: &[Reference],
    ) -> Result<(), Refusal> {
        self.check(operation, subject)?;
        check_reference_count(references.len())?;
        let targets = references.iter().map(|reference| seen_from(subject, &reference.subject));
        targets.into_iter().try_for_each(|target| self.check(Operation::Describe, &target))
    }

    /// Whether a subject is shown in lists.
    pub(crate) fn sees(&self, subject: &str) -> bool {
        self.0.rights.sees(Operation::Describe, ResourceKind::Topic, topic(subject))
    }

    /// A schema by its id, under a subject that may be seen: this one if possible.
    pub(crate) fn visible<'s>(
        &self,
        state: &'s State,
        found: (&'s str, &'s Version),
    ) -> Result<(&'s str, &'s Version), Refusal> {
        if self.sees(found.0) {
            return Ok(found);
        }
        let mut others = state.uses(found.1.id, crate::names::split(found.0).0);
        others.find(|(subject, _)| self.sees(subject)).ok_or_else(|| {
            let Asker { principal, .. } = &self.0;
            Refusal::denied(&format!(
                "{principal} may not Describe any topic that has the schema {}",
                found.1.id
            ))
        })
    }
}
