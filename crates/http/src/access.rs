//! Authentication and authorization of HTTP requests.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::http::StatusCode;
use chronik_access::{Principal, RequiredPermission};
use chronik_base::BoxFuture;

use crate::credentials::Credentials;
use crate::error::ApiError;
use crate::operation::Operation;
use crate::peer::HttpPeer;
use crate::requester::Requester;

/// An optional request extension that lets the listener observe the principal before the handler runs, and reject the
/// request.
#[derive(Clone)]
pub struct OnAuthenticated(pub Arc<AuthenticationHook>);

type AuthenticationHook = dyn Fn(&Arc<Principal>) -> Result<(), ApiError> + Send + Sync;

/// Authenticates and authorizes requests.
pub trait Guard: Send + Sync + 'static {
    /// Admits a request for `path` and returns its context, or the error to respond with.
    fn admit(
        &self,
        path: &'static str,
        caller: Option<HttpPeer>,
        credentials: Credentials,
        required: RequiredPermission,
    ) -> BoxFuture<Result<Requester, ApiError>>;

    /// Starts a browser session, and returns its secret id.
    fn log_in(&self, caller: HttpPeer, user: String, password: String)
    -> BoxFuture<Result<String, ApiError>>;

    /// Ends a session on all nodes. Returns the URL that also ends it at the identity provider, if there is one.
    ///
    /// # Errors
    /// The node that holds the session did not respond.
    fn log_out(&self, session: String) -> BoxFuture<Result<Option<String>, ApiError>>;

    /// Returns single sign-on, if it is configured.
    fn single_sign_on(&self) -> Option<Arc<dyn SingleSignOn>>;
}

/// Starts browser sessions for the users of an identity provider.
pub trait SingleSignOn: Send + Sync {
    /// Returns the console's origin and path prefix, such as `https://example.com/kafka`.
    fn base_url(&self) -> &str;

    /// Returns the provider's URL for a new login, and the secrets that the browser must keep until it returns.
    fn begin(self: Arc<Self>) -> BoxFuture<Result<(String, String), ApiError>>;

    /// Completes a login with the query of the provider's redirect, and returns the secret id of the new session.
    fn finish(
        self: Arc<Self>,
        peer: SocketAddr,
        secrets: Option<String>,
        query: String,
    ) -> BoxFuture<Result<String, ApiError>>;
}

/// Whether requests may change state (`http.writes`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Writes {
    /// Never.
    Off,
    /// Only on loopback listeners. Data writes are allowed on all listeners.
    #[default]
    Local,
    /// On all listeners.
    On,
}

impl Writes {
    /// Returns whether `caller` may change state at all.
    pub(crate) fn allows(self, caller: Option<&HttpPeer>) -> bool {
        match self {
            Writes::Off => false,
            Writes::Local => caller.is_some_and(|caller| caller.is_local),
            Writes::On => true,
        }
    }

    /// Rejects `operation` if `caller` may not use it. An unknown caller counts as remote.
    pub(crate) fn check(self, operation: &Operation, caller: Option<&HttpPeer>) -> Result<(), ApiError> {
        let is_local = caller.is_some_and(|caller| caller.is_local);
        let refused = |why: &str, hint: &str| {
            let message = format!("this request changes state, but {why}");
            Err(ApiError::new(StatusCode::FORBIDDEN, "writes_off", message).hint(hint))
        };
        match self {
            _ if !operation.writes => Ok(()),
            Writes::On => Ok(()),
            Writes::Local if is_local || operation.is_data => Ok(()),
            Writes::Local => refused(
                "this listener is not loopback (http.writes = local)",
                "start the node with http.writes = on if every client that can reach this address may \
                 change the cluster",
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
        let caller = |is_local| HttpPeer {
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
