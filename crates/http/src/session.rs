//! Browser sessions: a user logs in once, with a password or single sign-on, and then presents a session cookie. Scripts cannot read the
//! cookie, and browsers do not send it cross-site.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode};

use crate::access::{Guard, SingleSignOn};
use crate::credentials::{Credentials, cookie, cookie_name};
use crate::error::{ApiError, failed};
use crate::peer::HttpPeer;
use crate::prefix::PathPrefix;

/// How long a user has to authenticate at the identity provider, in seconds.
const SSO_SECONDS: u32 = 900;

/// Returns the name of the cookie for a single sign-on in progress. Its prefix keeps sibling domains from setting it.
fn sso_cookie_name(sso: &dyn SingleSignOn) -> &'static str {
    if is_https(sso) { "__Host-chronik-sso" } else { "chronik-sso" }
}

fn is_https(sso: &dyn SingleSignOn) -> bool {
    sso.base_url().starts_with("https://")
}

/// Unlike the session's cookie, this one must accompany the provider's cross-site redirect. Browsers accept its name
/// only with the path `/`.
fn sso_cookie(sso: &dyn SingleSignOn, value: &str, seconds: u32) -> Result<HeaderValue, ApiError> {
    let (name, secure) = (sso_cookie_name(sso), if is_https(sso) { "; Secure" } else { "" });
    let text = format!("{name}={value}; Path=/; HttpOnly; SameSite=Lax; Max-Age={seconds}{secure}");
    HeaderValue::try_from(text).map_err(|_| failed())
}

/// Lets a handler start and end sessions.
pub struct SessionHandle {
    guard: Arc<dyn Guard>,
    caller: Option<HttpPeer>,
    cookie: String,
    /// The cookie's path, which keeps it from the other applications behind a proxy.
    prefix: PathPrefix,
    /// Whether a proxy reports that the browser uses HTTPS.
    is_forwarded_https: bool,
    session: Option<String>,
    /// The secrets of a single sign-on in progress, a `|`, and the caller's text.
    pending_sso: Option<String>,
}

impl SessionHandle {
    /// Authenticates a user, and returns the header that sets the session cookie.
    ///
    /// # Errors
    /// Fails if the password is wrong, or after too many failed attempts.
    pub async fn log_in(&self, user: &str, password: &str) -> Result<HeaderValue, ApiError> {
        let caller = self.caller.clone().ok_or_else(failed)?;
        let session = self.guard.log_in(caller, user.to_owned(), password.to_owned()).await?;
        self.header(&session, false, "")
    }

    /// Ends the session. Returns the URL that also ends it at the identity provider, if there is one.
    ///
    /// # Errors
    /// The node that holds the session did not respond.
    pub async fn log_out(&self) -> Result<Option<String>, ApiError> {
        let Some(session) = self.session.clone() else { return Ok(None) };
        self.guard.log_out(session).await
    }

    /// Returns the header that clears the session cookie.
    pub fn clear_cookie(&self) -> Option<HeaderValue> {
        self.header("", false, "; Max-Age=0").ok()
    }

    /// Returns the origin and path prefix at which single sign-on must start, if it is configured.
    pub fn sso_base_url(&self) -> Option<String> {
        self.guard.single_sign_on().map(|sso| sso.base_url().to_owned())
    }

    /// Starts single sign-on, and returns the provider's URL and a cookie. The cookie keeps `text`, which must be
    /// percent-encoded, for [`SessionHandle::sso_text`].
    ///
    /// # Errors
    /// Single sign-on is not configured, or the provider is unavailable.
    pub async fn begin_sso(&self, text: &str) -> Result<(String, HeaderValue), ApiError> {
        let sso = self.sso()?;
        let (url, secrets) = sso.clone().begin().await?;
        Ok((url, sso_cookie(&*sso, &format!("{secrets}|{text}"), SSO_SECONDS)?))
    }

    /// Returns the text that was passed to [`SessionHandle::begin_sso`]. The client can change it.
    pub fn sso_text(&self) -> Option<&str> {
        Some(self.pending_sso.as_deref()?.split_once('|')?.1)
    }

    /// Completes single sign-on with the query of the provider's redirect, and returns the cookies to set.
    ///
    /// # Errors
    /// The response does not belong to this browser's login, or the provider or its token was rejected.
    pub async fn finish_sso(&self, query: &str) -> Result<[HeaderValue; 2], ApiError> {
        let (sso, caller) = (self.sso()?, self.caller.as_ref().ok_or_else(failed)?);
        let secrets =
            self.pending_sso.as_deref().and_then(|cookie| Some(cookie.split_once('|')?.0.to_owned()));
        let session = sso.clone().finish(caller.peer, secrets, query.to_owned()).await?;
        // TLS may end at a load balancer.
        Ok([self.header(&session, is_https(&*sso), "")?, sso_cookie(&*sso, "", 0)?])
    }

    fn sso(&self) -> Result<Arc<dyn SingleSignOn>, ApiError> {
        self.guard.single_sign_on().ok_or_else(|| {
            ApiError::new(
                StatusCode::NOT_FOUND,
                "sso_not_configured",
                "single sign-on is not configured here",
            )
            .hint("set the same sso.* settings on every node, and use a listener with authentication")
        })
    }

    fn header(&self, session: &str, is_secure: bool, more: &str) -> Result<HeaderValue, ApiError> {
        let is_over_tls = self.caller.as_ref().is_some_and(|caller| caller.is_over_tls);
        let secure = if is_secure || is_over_tls || self.is_forwarded_https { "; Secure" } else { "" };
        let name = &self.cookie;
        let path = if self.prefix.as_str().is_empty() { "/" } else { self.prefix.as_str() };
        HeaderValue::try_from(format!(
            "{name}={session}; Path={path}; HttpOnly; SameSite=Strict{secure}{more}"
        ))
        .map_err(|_| failed())
    }
}

impl<S: Send + Sync> FromRequestParts<S> for SessionHandle {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let guard = parts.extensions.get::<Arc<dyn Guard>>().cloned().ok_or_else(failed)?;
        Ok(Self {
            pending_sso: guard
                .single_sign_on()
                .and_then(|sso| cookie(&parts.headers, sso_cookie_name(&*sso))),
            guard,
            caller: parts.extensions.get::<HttpPeer>().cloned(),
            cookie: cookie_name(&parts.uri, &parts.headers),
            prefix: PathPrefix::of(&parts.headers, &parts.extensions)?,
            is_forwarded_https: parts
                .headers
                .get("x-forwarded-proto")
                .is_some_and(|scheme| scheme == "https"),
            session: Credentials::of(&parts.uri, &parts.headers).session,
        })
    }
}
