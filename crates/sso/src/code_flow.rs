//! The authorization code flow with PKCE, and logout at the provider.

use std::borrow::Cow;
use std::fmt;

use chronik_auth::Secret;
use openidconnect::core::CoreAuthenticationFlow;
use openidconnect::url::{Url, form_urlencoded};
use openidconnect::{
    AuthorizationCode, CsrfToken, Nonce, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl, Scope,
};

use crate::error::{SsoError, shown};
use crate::provider::{Provider, for_browser, id_token_of};

/// The console's registration at the provider.
pub struct ConsoleClient {
    /// The client id.
    pub id: String,
    /// The client secret, unless the client is public.
    pub secret: Option<Secret>,
    /// The scopes to request besides `openid`.
    pub scopes: Vec<String>,
    /// The target of the provider's redirect after a login.
    pub callback_url: Url,
    /// The target of its redirect after a logout.
    pub logged_out_url: Url,
}

/// The secrets of a login in progress. The browser keeps them in a cookie, so that any node can complete the login, and
/// no node stores anything for unauthenticated clients.
pub struct PendingLogin {
    state: String,
    nonce: String,
    verifier: String,
}

impl PendingLogin {
    /// Parses the output of [`fmt::Display`].
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('.').map(|part| (!part.is_empty()).then(|| part.to_owned()));
        Some(Self { state: parts.next()??, nonce: parts.next()??, verifier: parts.next()?? })
    }

    /// Returns the nonce that the ID token must have.
    pub fn nonce(&self) -> &str {
        &self.nonce
    }

    /// Returns the authorization code in the query of the provider's redirect.
    ///
    /// # Errors
    /// The redirect belongs to another login or issuer, or reports an error.
    pub fn code_in(&self, query: &str, issuer: &str) -> Result<String, SsoError> {
        let parameter = |wanted: &str| {
            form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == wanted).map(|(_, value)| value)
        };
        let invalid = |problem: &str| SsoError::Invalid(problem.to_owned());
        // Any site can link to the callback, so nothing else in the query is shown before this check.
        if parameter("state").as_deref() != Some(&self.state) {
            return Err(invalid("the response has a wrong state, so it belongs to another login"));
        }
        // RFC 9207.
        if parameter("iss").is_some_and(|found| found != issuer) {
            return Err(invalid("the response comes from another issuer"));
        }
        if let Some(error) = parameter("error") {
            let description =
                parameter("error_description").map(|text| format!(": {text}")).unwrap_or_default();
            return Err(SsoError::Rejected(shown(&format!("{error}{description}"))));
        }
        parameter("code")
            .map(Cow::into_owned)
            .ok_or_else(|| invalid("the response has no authorization code"))
    }
}

impl fmt::Display for PendingLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.state, self.nonce, self.verifier)
    }
}

impl Provider {
    /// Starts a login, and returns the URL to send the browser to.
    ///
    /// # Errors
    /// The provider's endpoints are unusable.
    pub fn begin_login(&self, console: &ConsoleClient) -> Result<(Url, PendingLogin), SsoError> {
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let (url, state, nonce) = self
            .client(&console.id, None)?
            .authorize_url(
                CoreAuthenticationFlow::AuthorizationCode,
                CsrfToken::new_random,
                Nonce::new_random,
            )
            .add_scopes(console.scopes.iter().cloned().map(Scope::new))
            .set_redirect_uri(Cow::Owned(RedirectUrl::from_url(console.callback_url.clone())))
            .set_pkce_challenge(challenge)
            .url();
        let (state, nonce, verifier) = (state.into_secret(), nonce.secret().clone(), verifier.into_secret());
        Ok((for_browser(url.as_str())?, PendingLogin { state, nonce, verifier }))
    }

    /// Redeems an authorization code, and returns the ID token, which the caller must verify.
    ///
    /// # Errors
    /// The provider is unavailable, or rejects the code or the client.
    pub async fn redeem(
        &self,
        console: &ConsoleClient,
        login: &PendingLogin,
        code: String,
    ) -> Result<Secret, SsoError> {
        let client = self.client(&console.id, console.secret.as_ref())?;
        let request = client
            .exchange_code(AuthorizationCode::new(code))
            .set_redirect_uri(Cow::Owned(RedirectUrl::from_url(console.callback_url.clone())))
            .set_pkce_verifier(PkceCodeVerifier::new(login.verifier.clone()));
        id_token_of(&request.request_async(&self.transport).await?)
    }

    /// Returns the URL that ends a user's session at the provider, if it has one.
    pub fn logout_url(&self, console: &ConsoleClient, id_token: &Secret) -> Option<Url> {
        /// Servers reject longer URLs. Without the token, a provider has the user confirm.
        const HINT_BYTES_MAX: usize = 4_096;
        let mut url =
            for_browser(self.document.additional_metadata().end_session_endpoint.as_ref()?.as_str()).ok()?;
        url.query_pairs_mut()
            .append_pair("client_id", &console.id)
            .append_pair("post_logout_redirect_uri", console.logged_out_url.as_str())
            .extend_pairs(
                Some(("id_token_hint", id_token.expose())).filter(|(_, hint)| hint.len() <= HINT_BYTES_MAX),
            );
        Some(url)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_response_to_this_login_is_read() {
        let login = PendingLogin::parse("s.n.v").unwrap();
        assert_eq!((login.to_string().as_str(), login.nonce()), ("s.n.v", "n"));
        let code = |query| login.code_in(query, "https://id").map_err(|error| error.to_string());
        assert_eq!(code("code=a%2Bb&state=s&iss=https%3A%2F%2Fid").as_deref(), Ok("a+b"));
        for (query, expected) in [
            ("code=c", "wrong state"),
            ("state=x&error=call+us", "wrong state"),
            ("code=c&state=s&iss=https://other", "another issuer"),
            ("state=s&error=access_denied&error_description=a%0Ab", "access_denied: a b"),
            ("state=s", "no authorization code"),
        ] {
            assert!(code(query).unwrap_err().contains(expected), "{query}");
        }
        for cookie in ["", "s.n", "..v", "s..v"] {
            assert!(PendingLogin::parse(cookie).is_none(), "{cookie}");
        }
    }
}
