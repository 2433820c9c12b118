//! The device authorization flow (RFC 8628), and the renewal and revocation of its tokens. The nodes verify the tokens.

use std::time::Duration;

use chronik_auth::Secret;
use openidconnect::core::{CoreDeviceAuthorizationResponse, CoreErrorResponseType, CoreTokenResponse};
use openidconnect::http::{Request, header};
use openidconnect::url::{Url, form_urlencoded};
use openidconnect::{
    AuthType, DeviceAuthorizationUrl, OAuth2TokenResponse, PkceCodeChallenge, PkceCodeVerifier, RefreshToken,
    RequestTokenError, Scope,
};

use crate::error::{SsoError, causes, shown};
use crate::provider::{OidcClient, Provider, for_browser, id_token_of, lacks};

/// The scope that requests a refresh token.
pub const OFFLINE_ACCESS: &str = "offline_access";

/// The limits of the wait for the user and of the polling interval, whatever the provider says.
const WAIT_MAX: Duration = Duration::from_secs(1_800);
const POLL_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The CLI's registration at the provider.
#[derive(Clone, Default)]
pub struct DeviceClient {
    /// The client id.
    pub id: String,
    /// The client secret, which some providers require even of a public client.
    pub secret: Option<Secret>,
    /// The scopes to request besides `openid`.
    pub scopes: Vec<String>,
}

/// A login that waits for the user's approval.
pub struct DeviceLogin {
    /// The page on which the user approves it.
    pub url: Url,
    /// The code that the user enters or compares there.
    pub user_code: String,
    response: CoreDeviceAuthorizationResponse,
    verifier: Option<PkceCodeVerifier>,
}

/// The tokens of a login or a renewal.
pub struct LoginTokens {
    /// The token that authenticates at the nodes, or the error that there is none, as a renewal may omit it.
    pub id_token: Result<Secret, SsoError>,
    /// The token for the next renewal, if the provider sent a new one.
    pub refresh_token: Option<Secret>,
}

impl LoginTokens {
    fn of(response: &CoreTokenResponse) -> Self {
        Self {
            id_token: id_token_of(response),
            refresh_token: response.refresh_token().map(|token| Secret::from(token.secret().as_str())),
        }
    }
}

impl Provider {
    /// Returns whether the provider may know the scope [`OFFLINE_ACCESS`].
    pub fn offers_offline_access(&self) -> bool {
        self.document
            .scopes_supported()
            .is_none_or(|scopes| scopes.iter().any(|scope| **scope == OFFLINE_ACCESS))
    }

    /// Google's device endpoint reads the client only from the body.
    fn device_client(&self, device: &DeviceClient) -> Result<OidcClient, SsoError> {
        Ok(self.client(&device.id, device.secret.as_ref())?.set_auth_type(AuthType::RequestBody))
    }

    /// Starts a login.
    ///
    /// # Errors
    /// The provider is unavailable, or does not offer the device flow to this client.
    pub async fn begin_device_login(&self, device: &DeviceClient) -> Result<DeviceLogin, SsoError> {
        let endpoint = self.document.additional_metadata().device_authorization_endpoint.clone();
        let endpoint = endpoint.ok_or_else(|| lacks("device_authorization_endpoint"))?;
        let client = self
            .device_client(device)?
            .set_device_authorization_url(DeviceAuthorizationUrl::from_url(endpoint));
        let request =
            || client.exchange_device_code().add_scopes(device.scopes.iter().cloned().map(Scope::new));
        let mut verifier = None;
        let response: CoreDeviceAuthorizationResponse = match request().request_async(&self.transport).await {
            // PKCE is not part of this flow, but Keycloak can require it.
            Err(RequestTokenError::ServerResponse(_)) => {
                let (challenge, secret) = PkceCodeChallenge::new_random_sha256();
                verifier = Some(secret);
                request()
                    .add_extra_param("code_challenge", challenge.as_str().to_owned())
                    .add_extra_param("code_challenge_method", "S256")
                    .request_async(&self.transport)
                    .await?
            }
            response => response?,
        };
        let url = response
            .verification_uri_complete()
            .map_or(response.verification_uri().as_str(), |url| url.secret());
        Ok(DeviceLogin {
            url: for_browser(url)?,
            user_code: shown(response.user_code().secret()),
            response,
            verifier,
        })
    }

    /// Waits until the user has approved a login.
    ///
    /// # Errors
    /// The user denied it, or the code expired.
    pub async fn finish_device_login(
        &self,
        device: &DeviceClient,
        login: &DeviceLogin,
    ) -> Result<LoginTokens, SsoError> {
        let client = self.device_client(device)?;
        let sleep = |interval: Duration| tokio::time::sleep(interval.clamp(POLL_INTERVAL_MIN, WAIT_MAX));
        let timeout = login.response.expires_in().min(WAIT_MAX);
        let mut request = client.exchange_device_access_token(&login.response);
        if let Some(verifier) = &login.verifier {
            request = request.add_extra_param("code_verifier", verifier.secret().clone());
        }
        Ok(LoginTokens::of(&request.request_async(&self.transport, sleep, Some(timeout)).await?))
    }

    /// Renews the ID token. A provider that rotates refresh tokens invalidates this one.
    ///
    /// # Errors
    /// The provider is unavailable, or the login has ended.
    pub async fn renew(
        &self,
        device: &DeviceClient,
        refresh_token: &Secret,
    ) -> Result<LoginTokens, SsoError> {
        let (client, token) =
            (self.device_client(device)?, RefreshToken::new(refresh_token.expose().to_owned()));
        // Without the scopes, some providers omit the groups. `openid` alone would narrow a login of unknown scopes.
        let openid = (!device.scopes.is_empty()).then(|| "openid".to_owned());
        let scopes: Vec<Scope> = openid.into_iter().chain(device.scopes.clone()).map(Scope::new).collect();
        let request = client.exchange_refresh_token(&token).add_scopes(scopes);
        let response = match request.request_async(&self.transport).await {
            // The provider granted fewer scopes than the login requested.
            Err(RequestTokenError::ServerResponse(error))
                if *error.error() == CoreErrorResponseType::InvalidScope =>
            {
                client.exchange_refresh_token(&token).request_async(&self.transport).await?
            }
            response => response?,
        };
        Ok(LoginTokens::of(&response))
    }

    /// Revokes a refresh token (RFC 7009).
    ///
    /// # Errors
    /// The provider is unavailable, or cannot revoke tokens.
    pub async fn revoke(&self, device: &DeviceClient, refresh_token: &Secret) -> Result<(), SsoError> {
        let endpoint = self.document.additional_metadata().revocation_endpoint.as_ref();
        let endpoint = endpoint.ok_or_else(|| SsoError::Rejected("it cannot revoke tokens".to_owned()))?;
        // The library's request rejects a provider on this machine.
        let form = form_urlencoded::Serializer::new(String::new())
            .append_pair("client_id", &device.id)
            .extend_pairs(device.secret.iter().map(|secret| ("client_secret", secret.expose())))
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
