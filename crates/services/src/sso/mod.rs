//! Single sign-on: its settings, the identity provider, and the validation of the tokens of `chronik login`.

mod console;
mod routes;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chronik_auth::{Bearer, BearerRules, Bearers, Secret, unverified_claims};
use chronik_base::Clock;
use chronik_config::{NodeConfig, Settings};
use chronik_console::{LOGIN_PATH, SSO_CALLBACK_PATH};
use chronik_node::{StartError, SystemClock};
use chronik_sso::{ConsoleClient, LoginSettings, Provider, ProviderTransport, SsoError, Url, secure_url};
use tokio::sync::Mutex as AsyncMutex;

use crate::listener_security::is_open;
use crate::path_prefix::before_console;
pub(crate) use console::ConsoleSso;
pub(crate) use routes::routes;

/// The age at which a login discovers the provider again, and so stops trusting a withdrawn key.
const DISCOVERY_AGE_MAX: Duration = Duration::from_secs(60);

/// The pause after a failed discovery.
const DISCOVERY_BACKOFF: Duration = Duration::from_secs(1);

/// The age at which the keys for the tokens of `chronik login` are fetched again, in milliseconds.
const KEYS_AGE_MAX_MS: i64 = 300_000;

/// The validated settings of single sign-on, and the provider's latest discovery.
pub(crate) struct SsoService {
    issuer: String,
    ca_file: Option<PathBuf>,
    console_url: Url,
    /// The origin and path prefix of `console_url`.
    base_url: String,
    client: ConsoleClient,
    login: Option<LoginSettings>,
    /// How an ID token names its user and groups.
    rules: BearerRules,
    session_lifetime: Duration,
    /// Locked during a discovery, so that simultaneous logins share it.
    discovery: AsyncMutex<Option<Discovery>>,
}

struct Discovery {
    outcome: Result<Arc<Provider>, SsoError>,
    began: Instant,
    ended: Instant,
}

impl SsoService {
    /// Validates the settings without contacting the provider, which may be down. Returns `None` without
    /// `sso.issuer.url`.
    pub(crate) fn from_settings(
        settings: &Settings,
        config: &NodeConfig,
    ) -> Result<Option<Arc<Self>>, StartError> {
        let sso = Self::new(config).map_err(StartError::Config)?;
        let mut listeners = settings.listeners().iter();
        if sso.is_some() && listeners.all(|listener| is_open(config, listener)) {
            let problem =
                "sso.issuer.url is set, but no listener authenticates its clients: set security = required";
            return Err(StartError::Config(problem.to_owned()));
        }
        Ok(sso.map(Arc::new))
    }

    fn new(config: &NodeConfig) -> Result<Option<Self>, String> {
        let text = |value: &Option<String>| {
            value.as_deref().map(str::trim).filter(|text| !text.is_empty()).map(str::to_owned)
        };
        let (client_id, cli_client_id) = (text(&config.sso_client_id), text(&config.sso_cli_client_id));
        let Some(issuer) = text(&config.sso_issuer_url) else {
            return match client_id.or(cli_client_id).or(text(&config.sso_console_url)) {
                Some(_) => Err("single sign-on has settings, but no provider: set sso.issuer.url".to_owned()),
                None => Ok(None),
            };
        };
        // The errors omit the values, which may contain a password.
        secure_url(&issuer).map_err(|problem| format!("sso.issuer.url: {problem}"))?;
        if issuer.contains("/.well-known/") {
            return Err("sso.issuer.url is the discovery document: remove /.well-known/… from it".to_owned());
        }
        let client_id =
            client_id.ok_or("sso.issuer.url needs sso.client.id: register the console at the provider")?;
        let console_url = text(&config.sso_console_url).ok_or(
            "sso.issuer.url needs sso.console.url: set it to the address that browsers use, as https://HOST",
        )?;
        let console_url =
            secure_url(&console_url).map_err(|problem| format!("sso.console.url: {problem}"))?;
        let prefix =
            before_console(console_url.path()).map_err(|problem| format!("sso.console.url: {problem}"))?;
        let url_of = |path| {
            console_url.join(&format!("{prefix}{path}")).map_err(|error| format!("sso.console.url: {error}"))
        };
        let scopes = config.sso_scopes.iter().flat_map(|scopes| scopes.split_whitespace());
        let scopes: Vec<String> = scopes.filter(|scope| *scope != "openid").map(str::to_owned).collect();
        let groups_claim = Some(config.sso_groups_claim.clone()).filter(|claim| !claim.is_empty());
        let secret = config.sso_client_secret.as_ref().map(|secret| secret.expose().trim());
        ProviderTransport::new(
            &issuer,
            config.sso_ca_file.as_deref(),
            "sso.ca.file",
            SystemClock::new().wall_ms(),
        )?;
        Ok(Some(Self {
            client: ConsoleClient {
                id: client_id,
                secret: secret.filter(|secret| !secret.is_empty()).map(Secret::from),
                scopes: scopes.clone(),
                callback_url: url_of(SSO_CALLBACK_PATH)?,
                logged_out_url: url_of(LOGIN_PATH)?,
            },
            rules: BearerRules {
                issuer: Some(issuer.clone()),
                audiences: cli_client_id.iter().cloned().collect(),
                principal_claim: config.sso_user_claim.clone(),
                groups_claim: groups_claim.clone(),
                allows_missing_groups: config.sso_allow_missing_groups,
                is_sso: true,
                trusted_audiences: config.sso_trusted_audiences.clone(),
                keys_max_age_ms: KEYS_AGE_MAX_MS,
                ..BearerRules::default()
            },
            login: cli_client_id.map(|client_id| LoginSettings {
                issuer: issuer.clone(),
                client_id,
                scopes,
                offline_access: (!config.sso_cli_offline_access).then_some(false),
                user_claim: config.sso_user_claim.clone(),
                groups_claim,
            }),
            issuer,
            ca_file: config.sso_ca_file.clone(),
            base_url: format!("{}{prefix}", console_url.origin().ascii_serialization()),
            console_url,
            session_lifetime: Duration::from_millis(config.sso_session_lifetime_ms),
            discovery: AsyncMutex::new(None),
        }))
    }

    /// Returns the console's host name and origin, which HTTP requests may use.
    pub(crate) fn host_and_origin(&self) -> (String, String) {
        (
            self.console_url.host_str().unwrap_or_default().to_owned(),
            self.console_url.origin().ascii_serialization(),
        )
    }

    /// Returns the rules for the tokens of `chronik login`. Without `sso.cli.client.id`, no token satisfies them.
    pub(crate) fn bearer_rules(&self) -> BearerRules {
        self.rules.clone()
    }

    /// Verifies the ID token of a console login, as the broker verifies those of `chronik login`.
    fn verify(&self, provider: &Provider, id_token: &Secret, nonce: &str) -> Result<Bearer, SsoError> {
        let now_ms = SystemClock::new().wall_ms();
        let bearers =
            Bearers::new(BearerRules { audiences: vec![self.client.id.clone()], ..self.rules.clone() });
        bearers
            .set_keys(&provider.keys(), now_ms)
            .map_err(|problem| SsoError::Unavailable(format!("its JWKS {problem}")))?;
        let bearer = bearers
            .check(id_token.expose(), now_ms)
            .map_err(|problem| SsoError::Invalid(problem.to_string()))?;
        let claims = unverified_claims(id_token.expose()).unwrap_or_default();
        if claims.get("nonce").and_then(serde_json::Value::as_str) != Some(nonce) {
            return Err(SsoError::Invalid("the token lacks this login's nonce".to_owned()));
        }
        Ok(bearer)
    }

    pub(crate) fn offers_cli_login(&self) -> bool {
        self.login.is_some()
    }

    /// Returns the provider as it was discovered recently.
    async fn provider(&self) -> Result<Arc<Provider>, SsoError> {
        self.discover_unless(|discovery| discovery.ended.elapsed() < DISCOVERY_AGE_MAX).await
    }

    /// Returns the provider with the keys that it publishes now.
    pub(crate) async fn current_provider(&self) -> Result<Arc<Provider>, SsoError> {
        let now = Instant::now();
        self.discover_unless(|discovery| discovery.began >= now).await
    }

    async fn discover_unless(
        &self,
        is_recent: impl Fn(&Discovery) -> bool,
    ) -> Result<Arc<Provider>, SsoError> {
        let mut latest = self.discovery.lock().await;
        let stands = |discovery: &&Discovery| match discovery.outcome {
            Ok(_) => is_recent(discovery),
            Err(_) => discovery.ended.elapsed() < DISCOVERY_BACKOFF,
        };
        if let Some(discovery) = latest.as_ref().filter(stands) {
            return discovery.outcome.clone();
        }
        let began = Instant::now();
        let outcome = self.discover().await.map(Arc::new);
        *latest = Some(Discovery { outcome: outcome.clone(), began, ended: Instant::now() });
        outcome
    }

    /// Reads the CA file each time, so that it can be rotated without a restart.
    async fn discover(&self) -> Result<Provider, SsoError> {
        let (issuer, ca_file) = (self.issuer.clone(), self.ca_file.clone());
        let transport = chronik_tasks::spawn_blocking(move || {
            ProviderTransport::new(&issuer, ca_file.as_deref(), "sso.ca.file", SystemClock::new().wall_ms())
        });
        let transport = transport.await.unwrap_or_else(|error| Err(error.to_string()));
        Provider::discover(&self.issuer, transport.map_err(SsoError::Unavailable)?).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(changes: &[(&str, &str)]) -> Result<Option<Arc<SsoService>>, String> {
        let mut values = std::collections::BTreeMap::from([
            ("security", "required"),
            ("sso.issuer.url", "http://127.0.0.1:1"),
            ("sso.client.id", "console"),
            ("sso.console.url", "https://Chronik.example:443/console/"),
        ]);
        values.extend(changes.iter().copied());
        values.retain(|_, value| !value.is_empty());
        let settings = Settings::from_pairs(&values.into_iter().collect::<Vec<_>>()).unwrap();
        SsoService::from_settings(&settings, &NodeConfig::from_settings(&settings))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn settings_are_read_as_people_write_them() {
        let sso = service(&[("sso.scopes", "openid profile,groups")]).unwrap().unwrap();
        assert_eq!(sso.client.callback_url.as_str(), "https://chronik.example/console/sso/callback");
        assert_eq!(
            sso.host_and_origin(),
            ("chronik.example".to_owned(), "https://chronik.example".to_owned())
        );
        assert_eq!(sso.client.scopes, ["profile", "groups"]);
        for url in ["https://example.com/kafka", "https://example.com/kafka/console/"] {
            let sso = service(&[("sso.console.url", url)]).unwrap().unwrap();
            assert_eq!(sso.base_url, "https://example.com/kafka");
            assert_eq!(sso.client.logged_out_url.as_str(), "https://example.com/kafka/console/sign-in");
            assert_eq!(sso.host_and_origin().1, "https://example.com");
        }
    }

    #[test]
    fn incomplete_or_unsafe_settings_name_the_remedy() {
        for (name, value, expected) in [
            ("sso.issuer.url", "", "set sso.issuer.url"),
            ("sso.issuer.url", "http://id.example", "expected https://"),
            ("sso.issuer.url", "https://a:hunter2@id.example", "without a user or password"),
            ("sso.issuer.url", "https://id.example/.well-known/openid-configuration", "remove /.well-known/"),
            ("sso.client.id", "", "needs sso.client.id"),
            ("sso.console.url", "", "needs sso.console.url"),
            ("sso.console.url", "chronik.example", "sso.console.url: expected https://"),
            ("sso.console.url", "https://example/a;b", "sso.console.url: expected a path"),
            ("sso.ca.file", "/no/such.pem", "sso.ca.file"),
            ("security", "open", "set security = required"),
        ] {
            let problem = service(&[(name, value)]).err().unwrap();
            assert!(problem.contains(expected) && !problem.contains("hunter2"), "{problem}");
        }
    }
}
