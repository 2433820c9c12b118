//! Turns a request into a response and the records that implement it. Nothing here changes the state: the records do,
//! once they are in the topic.

mod candidate;
mod compatibility;
mod copy;
mod delete;
mod register;
mod settings;
#[cfg(test)]
mod tests;

use crate::record::{Ids, RegistryKey, RegistryValue};
use crate::state::RegistryState;

pub(crate) use candidate::{SchemaRequest, lookup};
pub(crate) use compatibility::check;
pub(crate) use copy::{check_unlinked, copy_configs, copy_versions, plan_copy, reserve_ids};
pub(crate) use delete::{delete_context, delete_subject, delete_version};
pub(crate) use register::{RegisterOptions, RegisteredVersion, register};
pub(crate) use settings::{delete_config, delete_mode, set_config, set_mode};

/// The outcome of a request.
#[derive(Debug)]
pub(crate) struct RegistryDecision<T> {
    pub(crate) response: T,
    /// The records to write, in order, before responding.
    pub(crate) records: Vec<(RegistryKey, Option<RegistryValue>)>,
}

impl<T> RegistryDecision<T> {
    /// Creates a decision that writes nothing.
    fn known(response: T) -> Self {
        Self { response, records: Vec::new() }
    }
}

/// Returns a record that persists the highest assigned ids, before schemas are hard-deleted.
fn persist_ids(state: &RegistryState) -> (RegistryKey, Option<RegistryValue>) {
    (RegistryKey::Noop, Some(RegistryValue::Ids(Ids { given: state.given_ids() })))
}
