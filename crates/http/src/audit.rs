//! The audit hook: every state-changing request is recorded here, whether it succeeds or is rejected.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::Response;
use chronik_access::Principal;

use crate::access::HttpPeer;
use crate::middleware::OperationPolicy;

/// A state-changing request and its outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpAuditEvent {
    /// The client's connection.
    pub caller: Option<HttpPeer>,
    /// The principal; `None` if the request failed to authenticate.
    pub principal: Option<Arc<Principal>>,
    /// The path of the operation.
    pub path: &'static str,
    /// The response status.
    pub status: StatusCode,
    /// A description of the change.
    pub what: String,
}

/// Writes the audit log.
pub trait Recorder: Send + Sync + 'static {
    /// Records one request. Must not block.
    fn record(&self, changed: HttpAuditEvent);
}

/// A response extension with which a handler describes its change for the audit log. Without it, only the path is
/// recorded.
#[derive(Clone, Debug)]
pub enum AuditDetail {
    /// The request was a dry run.
    Nothing,
    /// A short description, without secrets.
    This(String),
    /// A side effect that occurred regardless of the request's outcome. It is recorded even if the operation is audited
    /// elsewhere.
    SideEffect(String),
}

impl OperationPolicy {
    /// Records a request for this operation, if the operation changes state.
    pub(crate) fn record(
        &self,
        caller: Option<HttpPeer>,
        principal: Option<Arc<Principal>>,
        response: &Response,
    ) {
        self.record_outcome(caller, principal, response.status(), response.extensions().get());
    }

    /// Like [`Self::record`], for a change that is not the outcome of a whole request.
    pub(crate) fn record_outcome(
        &self,
        caller: Option<HttpPeer>,
        principal: Option<Arc<Principal>>,
        status: StatusCode,
        detail: Option<&AuditDetail>,
    ) {
        let Some(recorder) = self.options.recorder.as_ref().filter(|_| self.operation.writes) else { return };
        let (status, what) = match detail {
            Some(AuditDetail::Nothing) => return,
            Some(AuditDetail::This(what)) => (status, what.clone()),
            Some(AuditDetail::SideEffect(what)) => (StatusCode::OK, what.clone()),
            None => (status, String::new()),
        };
        recorder.record(HttpAuditEvent { caller, principal, path: self.operation.path, status, what });
    }
}
