//! Value validation errors.

use crate::Misfit;

/// A value's error and its location.
#[derive(Debug)]
pub(crate) struct Fault {
    reason: String,
    /// The names of the enclosing fields, innermost first.
    path: Vec<String>,
}

impl Fault {
    pub(crate) fn new(reason: impl Into<String>) -> Self {
        Fault { reason: reason.into(), path: Vec::new() }
    }

    /// Adds an enclosing field to the path.
    pub(crate) fn within(mut self, name: &str) -> Self {
        self.path.push(name.to_owned());
        self
    }
}

impl From<Fault> for Misfit {
    fn from(fault: Fault) -> Self {
        let Fault { reason, mut path } = fault;
        if path.is_empty() {
            return Misfit(reason);
        }
        path.reverse();
        Misfit(format!("{}: {reason}", path.join(".")))
    }
}
