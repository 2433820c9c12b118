//! The rules that a bearer token must follow.

/// Requirements on a token's claims. The corresponding Kafka settings have the prefix `sasl.oauthbearer.`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BearerRules {
    /// The required issuer (`expected.issuer`).
    pub issuer: Option<String>,
    /// The accepted audiences (`expected.audience`). If empty, only tokens without an audience are accepted.
    pub audiences: Vec<String>,
    /// Accepts any audience if none is configured (`allow.unverified.audience`).
    pub any_audience: bool,
    /// Scopes that are all required.
    pub scopes: Vec<String>,
    /// The allowed clock skew (`clock.skew.seconds`).
    pub clock_skew_ms: i64,
    /// The claim that names the user (`sub.claim.name`).
    pub principal_claim: String,
    /// The claim that names the scopes (`scope.claim.name`).
    pub scope_claim: String,
    /// The claim that names the user's groups (`groups.claim.name`). Dots select a nested claim.
    pub groups_claim: Option<String>,
    /// Whether a token without that claim has no groups, instead of unknown ones (`allow.missing.groups`).
    pub allows_missing_groups: bool,
    /// Whether these are ID tokens of single sign-on, whose users get the [`SSO_PREFIX`](crate::SSO_PREFIX).
    pub is_sso: bool,
    /// The further audiences that an ID token may have although it does not name its client.
    pub trusted_audiences: Vec<String>,
    /// The key refresh interval (`jwks.endpoint.refresh.ms`).
    pub keys_max_age_ms: i64,
}

impl Default for BearerRules {
    /// Kafka's defaults.
    fn default() -> Self {
        Self {
            issuer: None,
            audiences: Vec::new(),
            any_audience: false,
            scopes: Vec::new(),
            clock_skew_ms: 30_000,
            principal_claim: "sub".to_owned(),
            scope_claim: "scope".to_owned(),
            groups_claim: None,
            allows_missing_groups: false,
            is_sso: false,
            trusted_audiences: Vec::new(),
            keys_max_age_ms: 3_600_000,
        }
    }
}
