//! Value validation errors.

use crate::SchemaMismatch;

/// A value's error and its location.
#[derive(Debug)]
pub(crate) struct ValueFault {
    reason: String,
    /// The names of the enclosing fields, innermost first.
    path: Vec<String>,
}

impl ValueFault {
    pub(crate) fn new(reason: impl Into<String>) -> Self {
        ValueFault { reason: reason.into(), path: Vec::new() }
    }

    /// Adds an enclosing field to the path.
    pub(crate) fn within(mut self, name: &str) -> Self {
        self.path.push(name.to_owned());
        self
    }
}

impl From<ValueFault> for SchemaMismatch {
    fn from(fault: ValueFault) -> Self {
        let ValueFault { reason, mut path } = fault;
        if path.is_empty() {
            return SchemaMismatch(reason);
        }
        path.reverse();
        SchemaMismatch(format!("{}: {reason}", path.join(".")))
    }
}
