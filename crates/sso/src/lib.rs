//! Single sign-on with OpenID Connect: the console's code flow with PKCE, and the device flow of `chronik login`.
//!
//! The `openidconnect` crate implements the protocol. This crate chooses its options, bounds what a provider may send,
//! and keeps its generic types out of the others. [`chronik_auth::Bearers`] verifies the ID tokens.

mod code_flow;
mod device_flow;
mod error;
mod provider;
mod transport;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use code_flow::{ConsoleClient, PendingLogin};
pub use device_flow::{DeviceClient, DeviceLogin, LoginTokens, OFFLINE_ACCESS};
pub use error::SsoError;
pub use openidconnect::url::Url;
pub use provider::Provider;
pub use transport::{ProviderTransport, secure_url};

/// The route that serves [`LoginSettings`].
pub const LOGIN_SETTINGS_PATH: &str = "/v1/login";

/// The route that serves a client's [`Identity`].
pub const IDENTITY_PATH: &str = "/v1/identity";

/// What `chronik login` needs for the device flow.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LoginSettings {
    /// The provider's issuer URL.
    pub issuer: String,
    /// The id of the public client.
    pub client_id: String,
    /// The scopes to request besides `openid`.
    pub scopes: Vec<String>,
    /// Whether to request `offline_access` too; by default, if the provider knows that scope.
    pub offline_access: Option<bool>,
    /// The ID token's claim that must name the user.
    pub user_claim: String,
    /// The claim that names its groups, if any.
    pub groups_claim: Option<String>,
}

/// A client's identity, as a node sees it.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Identity {
    /// The principal, such as `User:sso/alice`.
    pub principal: String,
    /// The groups in its token.
    pub token_groups: Vec<String>,
    /// The local groups that it is a member of.
    pub local_groups: Vec<String>,
}
