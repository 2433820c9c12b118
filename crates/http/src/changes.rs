//! The record of changes: every request that changes state passes here on its way out, served or refused.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::Response;
use chronik_access::Principal;

use crate::access::Caller;
use crate::door::Rule;

/// A request that changes state, and what became of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changed {
    /// Where it came from.
    pub caller: Option<Caller>,
    /// The principal; `None` if the request failed to authenticate.
    pub principal: Option<Arc<Principal>>,
    /// The path of the operation.
    pub path: &'static str,
    /// What it was answered with.
    pub status: StatusCode,
    /// What was changed.
    pub what: String,
}

/// Keeps the record.
pub trait Recorder: Send + Sync + 'static {
    /// Takes one request. Must not wait for anything.
    fn record(&self, changed: Changed);
}

/// What a handler adds to its answer as an extension, for the record. Without it only the path says what was
/// changed.
#[derive(Clone, Debug)]
pub enum What {
    /// The request only asked what would happen.
    Nothing,
    /// In a few words, without secrets.
    This(String),
    /// Something that was done on the way, whatever became of the rest. It is recorded also where the
    /// operation is recorded elsewhere.
    OnTheWay(String),
}

impl Rule {
    /// Records a request of this operation, if it is one that changes state.
    pub(crate) fn record(
        &self,
        caller: Option<Caller>,
        principal: Option<Arc<Principal>>,
        answer: &Response,
    ) {
        let Some(recorder) = self.options.recorder.as_ref().filter(|_| self.operation.writes) else { return };
        let (status, what) = match answer.extensions().get() {
            Some(What::Nothing) => return,
            Some(What::This(what)) => (answer.status(), what.clone()),
            Some(What::OnTheWay(what)) => (StatusCode::OK, what.clone()),
            None => (answer.status(), String::new()),
        };
        recorder.record(Changed { caller, principal, path: self.operation.path, status, what });
    }
}
