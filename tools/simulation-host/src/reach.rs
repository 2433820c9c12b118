//! Counts the rare branches that a seed reaches. Each log message of the product is such a mark, and simulators add their own.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt::{Debug, Display};

use tracing::field::{Field, Visit};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

use crate::system::counting;

thread_local!(static MARKS: RefCell<BTreeSet<String>> = RefCell::default());

/// Records that the seed has reached a branch.
pub fn reach(mark: impl Display) {
    counting(false, || MARKS.with_borrow_mut(|marks| marks.insert(mark.to_string())));
}

pub(crate) fn marks() -> BTreeSet<String> {
    MARKS.take()
}

/// Makes a mark of each log message.
pub(crate) struct LogMarks;

impl<S: tracing::Subscriber> Layer<S> for LogMarks {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        event.record(&mut Self);
    }
}

impl Visit for LogMarks {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        if field.name() == "message" {
            reach(format_args!("{value:?}"));
        }
    }
}
