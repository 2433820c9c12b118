//! Browser sessions: a user logs in once with a password, and then presents a session cookie. Scripts cannot read the
//! cookie, and browsers do not send it cross-site.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Uri, header};

use crate::access::{Guard, HttpPeer};
use crate::error::ApiError;
use crate::hosts::host_of;
use crate::middleware::failed;

/// The credentials in a request.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// The `Authorization` header, with a user name and password, or a token.
    pub authorization: Option<HeaderValue>,
    /// The session id from the cookie.
    pub session: Option<String>,
}

impl Credentials {
    pub(crate) fn of(uri: &Uri, headers: &HeaderMap) -> Self {
        let name = cookie_name(uri, headers);
        let pairs = headers
            .get_all(header::COOKIE)
            .iter()
            .filter_map(|value| value.to_str().ok())
            .flat_map(|value| value.split(';'));
        let mut sessions = pairs.filter_map(|pair| pair.trim().strip_prefix(&*name)?.strip_prefix('='));
        Self {
            authorization: headers.get(header::AUTHORIZATION).cloned(),
            session: sessions.next().map(str::to_owned),
        }
    }
}

/// Includes the port in the name, because cookies are not isolated by port and several nodes may share a machine.
fn cookie_name(uri: &Uri, headers: &HeaderMap) -> String {
    let host = host_of(uri, headers).ok().flatten().unwrap_or_default();
    let port = host.rsplit_once(':').map_or("", |(_, port)| port);
    let is_port = !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());
    if is_port { format!("chronik-session-{port}") } else { "chronik-session".to_owned() }
}

/// Lets a handler start and end sessions.
pub struct SessionHandle {
    guard: Arc<dyn Guard>,
    caller: Option<HttpPeer>,
    cookie: String,
    session: Option<String>,
}

impl SessionHandle {
    /// Authenticates a user, and returns the header that sets the session cookie.
    ///
    /// # Errors
    /// Fails if the password is wrong, or after too many failed attempts.
    pub async fn log_in(&self, user: &str, password: &str) -> Result<HeaderValue, ApiError> {
        let caller = self.caller.clone().ok_or_else(failed)?;
        let session = self.guard.log_in(caller, user.to_owned(), password.to_owned()).await?;
        self.header(&session, "").ok_or_else(failed)
    }

    /// Ends the session, and returns the header that clears the cookie.
    pub fn log_out(&self) -> Option<HeaderValue> {
        if let Some(session) = &self.session {
            self.guard.log_out(session);
        }
        self.header("", "; Max-Age=0")
    }

    fn header(&self, session: &str, more: &str) -> Option<HeaderValue> {
        let is_over_tls = self.caller.as_ref().is_some_and(|caller| caller.is_over_tls);
        let secure = if is_over_tls { "; Secure" } else { "" };
        let name = &self.cookie;
        HeaderValue::try_from(format!("{name}={session}; Path=/; HttpOnly; SameSite=Strict{secure}{more}"))
            .ok()
    }
}

impl<S: Send + Sync> FromRequestParts<S> for SessionHandle {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        Ok(Self {
            guard: parts.extensions.get::<Arc<dyn Guard>>().cloned().ok_or_else(failed)?,
            caller: parts.extensions.get::<HttpPeer>().cloned(),
            cookie: cookie_name(&parts.uri, &parts.headers),
            session: Credentials::of(&parts.uri, &parts.headers).session,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_of_a_machine_has_a_session_of_its_own() {
        let mut headers = HeaderMap::new();
        headers.insert(
            header::COOKIE,
            HeaderValue::from_static("a=b; chronik-session-9093=two; chronik-session=one"),
        );
        let session = |host: &'static str| {
            let mut headers = headers.clone();
            headers.insert(header::HOST, HeaderValue::from_static(host));
            Credentials::of(&Uri::from_static("/"), &headers).session
        };
        assert_eq!(session("localhost:9093").as_deref(), Some("two"));
        assert_eq!(session("kafka.example").as_deref(), Some("one"));
        assert_eq!(session("[::1]").as_deref(), Some("one"));
        assert_eq!(session("localhost:9092"), None);
    }
}
