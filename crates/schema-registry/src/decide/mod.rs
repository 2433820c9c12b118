//! Turns a request into a response and the records that implement it. Nothing here changes the state: the records do,
//! once they are in the topic.

mod candidate;
mod compatibility;
mod delete;
mod register;
mod settings;
#[cfg(test)]
mod tests;

use crate::record::{Ids, Key, Value};
use crate::state::State;

pub(crate) use candidate::{SchemaRequest, lookup};
pub(crate) use compatibility::{Misfit, check};
pub(crate) use delete::{delete_context, delete_subject, delete_version};
pub(crate) use register::{Registered, register};
pub(crate) use settings::{delete_config, delete_mode, set_config, set_mode};

/// The outcome of a request.
#[derive(Debug)]
pub(crate) struct Decision<T> {
    pub(crate) answer: T,
    /// The records to write, in order, before responding.
    pub(crate) records: Vec<(Key, Option<Value>)>,
}

impl<T> Decision<T> {
    /// Creates a decision that writes nothing.
    fn known(answer: T) -> Self {
        Self { answer, records: Vec::new() }
    }
}

/// Returns a record that persists the highest assigned ids, before schemas are hard-deleted.
fn remember_ids(state: &State) -> (Key, Option<Value>) {
    (Key::Noop, Some(Value::Ids(Ids { given: state.given_ids() })))
}
