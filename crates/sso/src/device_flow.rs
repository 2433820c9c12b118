//! The device authorization flow (RFC 8628), and the renewal and revocation of its tokens. The nodes verify the tokens.

use std::time::Duration;

use chronik_auth::{Secret, unverified_claims};
use openidconnect::core::{CoreDeviceAuthorizationResponse, CoreTokenResponse};
use openidconnect::http::{Request, header};
use openidconnect::url::{Url, form_urlencoded};
use openidconnect::{DeviceAuthorizationUrl, OAuth2TokenResponse, RefreshToken, Scope};

use crate::LoginSettings;
use crate::error::{SsoError, causes, shown};
use crate::provider::{Provider, for_browser, id_token_of, lacks};

/// The scope that requests a refresh token.
const OFFLINE_ACCESS: &str = "offline_access";

/// The limits of the wait for the user and of the polling interval, whatever the provider says.
const WAIT_MAX: Duration = Duration::from_secs(1_800);
const POLL_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// A login that waits for the user's approval.
pub struct DeviceLogin {
    /// The page on which the user approves it.
    pub url: Url,
    /// The code that the user enters or compares there.
    pub user_code: String,
    response: CoreDeviceAuthorizationResponse,
}

/// The tokens of a login.
pub struct LoginTokens {
    /// The token that authenticates at the nodes.
    pub id_token: Secret,
    /// The ID token's lifetime from its issue, which does not depend on this machine's clock.
    pub lifetime: Duration,
    /// The token that renews it, if the provider sent one.
    pub refresh_token: Option<Secret>,
}

impl LoginTokens {
    fn of(response: &CoreTokenResponse) -> Result<Self, SsoError> {
        let id_token = id_token_of(response)?;
        let claims = unverified_claims(id_token.expose()).unwrap_or_default();
        let seconds = |name| claims.get(name).and_then(serde_json::Value::as_f64).unwrap_or(0.0);
        Ok(Self {
            id_token,
            lifetime: Duration::try_from_secs_f64(seconds("exp") - seconds("iat")).unwrap_or_default(),
            refresh_token: response.refresh_token().map(|token| Secret::from(token.secret().as_str())),
        })
    }
}

impl Provider {
    /// Starts a login.
    ///
    /// # Errors
    /// The provider is unavailable, or does not offer the device flow to this client.
    pub async fn begin_device_login(&self, settings: &LoginSettings) -> Result<DeviceLogin, SsoError> {
        let endpoint = self.document.additional_metadata().device_authorization_endpoint.clone();
        let endpoint = endpoint.ok_or_else(|| lacks("device_authorization_endpoint"))?;
        let client = self.client(&settings.client_id, None)?;
        let client = client.set_device_authorization_url(DeviceAuthorizationUrl::from_url(endpoint));
        let supported = self.document.scopes_supported();
        let is_renewable =
            supported.is_none_or(|scopes| scopes.iter().any(|scope| **scope == OFFLINE_ACCESS));
        let scopes = settings.scopes.iter().map(String::as_str).filter(|scope| *scope != OFFLINE_ACCESS);
        let scopes =
            scopes.chain(is_renewable.then_some(OFFLINE_ACCESS)).map(|scope| Scope::new(scope.to_owned()));
        let request = client.exchange_device_code().add_scopes(scopes);
        let response: CoreDeviceAuthorizationResponse = request.request_async(&self.transport).await?;
        let url = response
            .verification_uri_complete()
            .map_or(response.verification_uri().as_str(), |url| url.secret());
        Ok(DeviceLogin { url: for_browser(url)?, user_code: shown(response.user_code().secret()), response })
    }

    /// Waits until the user has approved a login.
    ///
    /// # Errors
    /// The user denied it, or the code expired.
    pub async fn finish_device_login(
        &self,
        client_id: &str,
        login: &DeviceLogin,
    ) -> Result<LoginTokens, SsoError> {
        let client = self.client(client_id, None)?;
        let sleep = |interval: Duration| tokio::time::sleep(interval.clamp(POLL_INTERVAL_MIN, WAIT_MAX));
        let timeout = login.response.expires_in().min(WAIT_MAX);
        let request = client.exchange_device_access_token(&login.response);
        LoginTokens::of(&request.request_async(&self.transport, sleep, Some(timeout)).await?)
    }

    /// Renews the ID token. A provider that rotates refresh tokens invalidates this one.
    ///
    /// # Errors
    /// The provider is unavailable, or the login has ended.
    pub async fn renew(&self, client_id: &str, refresh_token: &Secret) -> Result<LoginTokens, SsoError> {
        let (client, token) =
            (self.client(client_id, None)?, RefreshToken::new(refresh_token.expose().to_owned()));
        let mut tokens =
            LoginTokens::of(&client.exchange_refresh_token(&token).request_async(&self.transport).await?)?;
        tokens.refresh_token.get_or_insert_with(|| refresh_token.clone());
        Ok(tokens)
    }

    /// Revokes a refresh token (RFC 7009).
    ///
    /// # Errors
    /// The provider is unavailable, or cannot revoke tokens.
    pub async fn revoke(&self, client_id: &str, refresh_token: &Secret) -> Result<(), SsoError> {
        let endpoint = self.document.additional_metadata().revocation_endpoint.as_ref();
        let endpoint = endpoint.ok_or_else(|| SsoError::Rejected("it cannot revoke tokens".to_owned()))?;
        // The library's request rejects a provider on this machine.
        let form = form_urlencoded::Serializer::new(String::new())
            .append_pair("client_id", client_id)
            .append_pair("token", refresh_token.expose())
            .finish();
        let request = Request::post(endpoint.as_str())
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(form.into_bytes())
            .map_err(|error| SsoError::Unavailable(causes(&error)))?;
        let response = self.transport.clone().send(request).await;
        match response.map_err(|error| SsoError::Unavailable(causes(&error)))?.status() {
            status if status.is_success() => Ok(()),
            status => Err(SsoError::Rejected(format!("HTTP {status}"))),
        }
    }
}
