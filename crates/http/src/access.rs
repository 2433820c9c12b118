//! Who may ask for what.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::http::StatusCode;
use chronik_access::{Principal, Wanted};
use chronik_base::BoxFuture;

use crate::asker::Asker;
use crate::error::ApiError;
use crate::operation::Operation;
use crate::sign_in::Credentials;

/// What is known of the client. The listener adds it to each request (as an extension).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// Where the request comes from.
    pub peer: SocketAddr,
    /// True if the listener that it came to can be reached from this machine only.
    pub is_local: bool,
    /// Whether nobody on the way can read what is sent.
    pub is_over_tls: bool,
    /// Whom the client's certificate names, if it has shown one.
    pub certified: Option<Arc<Principal>>,
}

/// The listener may add this to a request (as an extension), to hear of its principal before the handler runs, and
/// to refuse it.
#[derive(Clone)]
pub struct OnAuthenticated(pub Arc<AuthenticationHook>);

type AuthenticationHook = dyn Fn(&Arc<Principal>) -> Result<(), ApiError> + Send + Sync;

/// What somebody must be allowed to do for an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// Nothing: everybody may know it.
    Nothing,
    /// To be let in. The handler checks the rest.
    Entry,
    /// See how the cluster is.
    SeeCluster,
    /// Change the cluster.
    ChangeCluster,
    /// Read the topics that this parameter of the path names.
    ReadNamed(&'static str),
    /// Read every topic.
    ReadAll,
}

/// Knows who may do what.
pub trait Guard: Send + Sync + 'static {
    /// Lets a request for `path` in and says who asks, or with which error it is answered.
    fn admit(
        &self,
        path: &'static str,
        caller: Option<Caller>,
        credentials: Credentials,
        wanted: Wanted,
    ) -> BoxFuture<Result<Asker, ApiError>>;

    /// Begins a session for a browser, and returns its secret name.
    fn sign_in(&self, caller: Caller, user: String, password: String) -> BoxFuture<Result<String, ApiError>>;

    /// Ends a session.
    fn sign_out(&self, session: &str);
}

/// Whether requests may change state (`http.writes`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Writes {
    /// Never.
    Off,
    /// Where only this machine reaches the listener. Data are changed everywhere.
    #[default]
    Local,
    /// Wherever the listener is.
    On,
}

impl Writes {
    /// Whether `caller` may change state at all.
    pub(crate) fn allows(self, caller: Option<&Caller>) -> bool {
        match self {
            Writes::Off => false,
            Writes::Local => caller.is_some_and(|caller| caller.is_local),
            Writes::On => true,
        }
    }

    /// Refuses `operation` if `caller` may not use it. A caller of whom nothing is known counts as remote.
    pub(crate) fn check(self, operation: &Operation, caller: Option<&Caller>) -> Result<(), ApiError> {
        let is_local = caller.is_some_and(|caller| caller.is_local);
        let refused = |why: &str, hint: &str| {
            let message = format!("{} {} changes state, and {why}", operation.method, operation.path);
            Err(ApiError::new(StatusCode::FORBIDDEN, "writes_off", message).hint(hint))
        };
        match self {
            _ if !operation.writes => Ok(()),
            Writes::On => Ok(()),
            Writes::Local if is_local || operation.is_data => Ok(()),
            Writes::Local => refused(
                "this listener is not loopback (http.writes = local)",
                "start the node with http.writes = on if everyone who reaches this address may change the cluster",
            ),
            Writes::Off => refused("http.writes = off", "start the node with http.writes = local or on"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_is_changed_where_that_is_allowed() {
        let (reads, writes) = (Operation::post("/r", "r", "R"), Operation::post("/w", "w", "W").writes());
        let caller = |is_local| Caller {
            peer: SocketAddr::from(([10, 0, 0, 1], 1)),
            is_local,
            is_over_tls: false,
            certified: None,
        };
        for (setting, remote, local) in
            [(Writes::Off, false, false), (Writes::Local, false, true), (Writes::On, true, true)]
        {
            assert_eq!(setting.check(&writes, Some(&caller(false))).is_ok(), remote);
            assert_eq!(setting.check(&writes, Some(&caller(true))).is_ok(), local);
            assert_eq!(setting.check(&writes, None).is_ok(), remote);
            assert!(setting.check(&reads, None).is_ok());
        }
        let data = Operation::post("/d", "d", "D").writes_data();
        assert!(Writes::Local.check(&data, None).is_ok() && Writes::Off.check(&data, None).is_err());
        let error = Writes::Local.check(&writes, None).unwrap_err();
        assert_eq!((error.status(), error.body().code.as_str()), (StatusCode::FORBIDDEN, "writes_off"));
        assert!(error.body().hint.contains("http.writes = on"));
    }
}
