//! An identity provider's endpoints and keys, from its discovery document.

use chronik_auth::Secret;
use openidconnect::core::{
    CoreAuthDisplay, CoreClaimName, CoreClaimType, CoreClient, CoreClientAuthMethod, CoreGrantType,
    CoreJsonWebKey, CoreJweContentEncryptionAlgorithm, CoreJweKeyManagementAlgorithm, CoreResponseMode,
    CoreResponseType, CoreSubjectIdentifierType, CoreTokenResponse,
};
use openidconnect::url::Url;
use openidconnect::{
    AdditionalProviderMetadata, AuthType, ClientId, ClientSecret, DiscoveryError, EndpointMaybeSet,
    EndpointNotSet, EndpointSet, IssuerUrl, ProviderMetadata, TokenResponse,
};
use serde::{Deserialize, Serialize};

use crate::error::{SsoError, causes, shown};
use crate::transport::{ProviderTransport, secure_url};

/// The endpoints that extensions of OpenID Connect add to the discovery document.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct ExtraEndpoints {
    pub(crate) device_authorization_endpoint: Option<Url>,
    pub(crate) end_session_endpoint: Option<Url>,
    pub(crate) revocation_endpoint: Option<Url>,
}

impl AdditionalProviderMetadata for ExtraEndpoints {}

type DiscoveryDocument = ProviderMetadata<
    ExtraEndpoints,
    CoreAuthDisplay,
    CoreClientAuthMethod,
    CoreClaimName,
    CoreClaimType,
    CoreGrantType,
    CoreJweContentEncryptionAlgorithm,
    CoreJweKeyManagementAlgorithm,
    CoreJsonWebKey,
    CoreResponseMode,
    CoreResponseType,
    CoreSubjectIdentifierType,
>;

/// A client with the authorization and token endpoints.
pub(crate) type OidcClient =
    CoreClient<EndpointSet, EndpointNotSet, EndpointNotSet, EndpointNotSet, EndpointSet, EndpointMaybeSet>;

/// An identity provider, as it was at its discovery.
pub struct Provider {
    pub(crate) document: DiscoveryDocument,
    pub(crate) transport: ProviderTransport,
}

impl Provider {
    /// Fetches the provider's discovery document and keys.
    ///
    /// # Errors
    /// The provider is unreachable, or its document is invalid or names another issuer.
    pub async fn discover(issuer: &str, transport: ProviderTransport) -> Result<Self, SsoError> {
        let issuer =
            IssuerUrl::new(issuer.to_owned()).map_err(|error| SsoError::Unavailable(causes(&error)))?;
        let document = DiscoveryDocument::discover_async(issuer, &transport).await.map_err(|error| {
            SsoError::Unavailable(match error {
                DiscoveryError::Request(error) => causes(&error),
                DiscoveryError::Validation(problem) => {
                    format!("{}: set sso.issuer.url to exactly the provider's issuer", shown(&problem))
                }
                DiscoveryError::Response(status, ..) if status.is_server_error() => format!("HTTP {status}"),
                error => format!("{}; check sso.issuer.url", causes(&error)),
            })
        })?;
        Ok(Self { document, transport })
    }

    /// Returns the provider's keys as a JWKS.
    pub fn keys(&self) -> String {
        serde_json::to_string(self.document.jwks()).unwrap_or_default()
    }

    pub(crate) fn client(&self, id: &str, secret: Option<&Secret>) -> Result<OidcClient, SsoError> {
        let token_url = self.document.token_endpoint().cloned().ok_or_else(|| lacks("token_endpoint"))?;
        let secret = secret.map(|secret| ClientSecret::new(secret.expose().to_owned()));
        let methods = self.document.token_endpoint_auth_methods_supported();
        let takes_basic =
            methods.is_none_or(|methods| methods.contains(&CoreClientAuthMethod::ClientSecretBasic));
        Ok(CoreClient::from_provider_metadata(self.document.clone(), ClientId::new(id.to_owned()), secret)
            .set_token_uri(token_url)
            .set_auth_type(if takes_basic { AuthType::BasicAuth } else { AuthType::RequestBody }))
    }
}

/// Returns the ID token of a token response, without verifying it.
pub(crate) fn id_token_of(response: &CoreTokenResponse) -> Result<Secret, SsoError> {
    let token = response.id_token().map(|token| Secret::from(token.to_string()));
    token.ok_or_else(|| {
        SsoError::Invalid("the provider sent no ID token: allow the client the scope openid".to_owned())
    })
}

/// Checks a URL of the provider before a user is sent to it.
pub(crate) fn for_browser(url: &str) -> Result<Url, SsoError> {
    secure_url(url)
        .map_err(|problem| SsoError::Unavailable(format!("it names the URL {:?}: {problem}", shown(url))))
}

pub(crate) fn lacks(endpoint: &str) -> SsoError {
    SsoError::Unavailable(format!("its discovery document has no {endpoint}"))
}
