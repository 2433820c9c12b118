//! The tokens of `chronik login`, which a profile stores as `sso.*` properties, and their renewal.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, anyhow};
use chronik_auth::unverified_claims;
use chronik_base::BoxFuture;
use chronik_client::{ClientProperties, Secret, TokenSource};
use chronik_sso::{DeviceClient, LoginTokens, Provider, ProviderTransport, SsoError};

use crate::profile_store::ProfileStore;

const ISSUER: &str = "sso.issuer.url";
const CLIENT_ID: &str = "sso.client.id";
const CLIENT_SECRET: &str = "sso.client.secret";
const SCOPES: &str = "sso.scopes";
const CA_FILE: &str = "sso.ca.location";
const ID_TOKEN: &str = "sso.id.token";
const REFRESH_TOKEN: &str = "sso.refresh.token";
const RENEW_AT: &str = "sso.renew.at.ms";
const EXPIRES_AT: &str = "sso.expires.at.ms";

/// A profile's login. Without tokens, the user has logged out.
#[derive(Default)]
pub struct StoredLogin {
    pub issuer: String,
    pub client: DeviceClient,
    pub ca_file: Option<String>,
    pub refresh_token: Option<Secret>,
    id_token: Option<Secret>,
    renew_at_ms: u64,
    expires_at_ms: u64,
}

fn now_ms() -> u64 {
    millis(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Returns a token's lifetime from its issue, which does not depend on this machine's clock.
fn lifetime_ms(id_token: &Secret) -> u64 {
    let claims = unverified_claims(id_token.expose()).unwrap_or_default();
    let seconds = |name| claims.get(name).and_then(serde_json::Value::as_f64).unwrap_or(0.0);
    millis(Duration::try_from_secs_f64(seconds("exp") - seconds("iat")).unwrap_or_default())
}

impl StoredLogin {
    /// Creates a login without tokens.
    pub fn new(issuer: &str, client: DeviceClient, ca_file: Option<String>) -> Self {
        Self { issuer: issuer.to_owned(), client, ca_file, ..Self::default() }
    }

    /// Returns the login of a profile, if it has one.
    pub fn of(properties: &ClientProperties) -> Option<Self> {
        let time = |name| properties.get(name).and_then(|text| text.parse().ok()).unwrap_or(0);
        Some(Self {
            issuer: properties.get(ISSUER)?.to_owned(),
            client: DeviceClient {
                id: properties.get(CLIENT_ID)?.to_owned(),
                secret: properties.get(CLIENT_SECRET).map(Secret::from),
                scopes: properties
                    .get(SCOPES)
                    .unwrap_or_default()
                    .split_whitespace()
                    .map(str::to_owned)
                    .collect(),
            },
            ca_file: properties.get(CA_FILE).map(str::to_owned),
            id_token: properties.get(ID_TOKEN).map(Secret::from),
            refresh_token: properties.get(REFRESH_TOKEN).map(Secret::from),
            renew_at_ms: time(RENEW_AT),
            expires_at_ms: time(EXPIRES_AT),
        })
    }

    /// Sets the new tokens, and keeps the others. The next renewal is halfway to the expiry, before the connections
    /// whose sessions end with the ID token are replaced.
    pub fn set_tokens(&mut self, tokens: LoginTokens) {
        let now = now_ms();
        self.refresh_token = tokens.refresh_token.or(self.refresh_token.take());
        if let Ok(id_token) = tokens.id_token {
            self.expires_at_ms = now.saturating_add(lifetime_ms(&id_token));
            self.id_token = Some(id_token);
        }
        self.renew_at_ms = now.midpoint(self.expires_at_ms);
    }

    /// Writes a profile with this login and the other `properties`.
    pub fn save(
        &self,
        store: &ProfileStore,
        profile: &str,
        properties: &ClientProperties,
    ) -> anyhow::Result<()> {
        let others = properties.pairs().filter(|(name, _)| !name.starts_with("sso."));
        let mut values: BTreeMap<_, _> =
            others.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let text = |secret: &Option<Secret>| secret.as_ref().map(|secret| secret.expose().to_owned());
        let time = |ms: u64| self.id_token.as_ref().map(|_| ms.to_string());
        for (name, value) in [
            (ISSUER, Some(self.issuer.clone())),
            (CLIENT_ID, Some(self.client.id.clone())),
            (CLIENT_SECRET, text(&self.client.secret)),
            (SCOPES, Some(self.client.scopes.join(" "))),
            (CA_FILE, self.ca_file.clone()),
            (ID_TOKEN, text(&self.id_token)),
            (REFRESH_TOKEN, text(&self.refresh_token)),
            (RENEW_AT, time(self.renew_at_ms)),
            (EXPIRES_AT, time(self.expires_at_ms)),
        ] {
            values.extend(value.map(|value| (name.to_owned(), value)));
        }
        store.write(profile, &values)
    }

    /// Discovers the provider.
    pub async fn provider(&self) -> Result<Provider, SsoError> {
        let (ca_file, now) =
            (self.ca_file.as_deref().map(Path::new), i64::try_from(now_ms()).unwrap_or(i64::MAX));
        let transport =
            ProviderTransport::new(&self.issuer, ca_file, "--provider-ca of `chronik login`", now);
        Provider::discover(&self.issuer, transport.map_err(SsoError::Unavailable)?).await
    }

    fn token_until(&self, deadline_ms: u64) -> Option<Secret> {
        self.id_token.clone().filter(|_| now_ms() < deadline_ms)
    }
}

/// Supplies the current ID token of a profile. It reads the file each time, because other processes renew it too.
#[derive(Debug)]
pub struct ProfileTokens(pub String);

impl ProfileTokens {
    async fn current(&self) -> anyhow::Result<Secret> {
        let (store, profile) = (ProfileStore::locate()?, &self.0);
        let remedy = format!("run `chronik login --profile {profile}`");
        let read = || {
            let properties = store.read(profile)?;
            let login = StoredLogin::of(&properties).filter(|login| login.id_token.is_some());
            anyhow::Ok((login.with_context(|| format!("you are logged out: {remedy}"))?, properties))
        };
        let (login, _) = read()?;
        if let Some(token) = login.token_until(login.renew_at_ms) {
            return Ok(token);
        }
        // A provider may end the login if a refresh token is used twice.
        let _lock = store.lock().await?;
        let (mut login, properties) = read()?;
        if let Some(token) = login.token_until(login.renew_at_ms) {
            return Ok(token);
        }
        let renewal = async {
            let refresh_token = login.refresh_token.as_ref().context("the provider gave no refresh token")?;
            anyhow::Ok(login.provider().await?.renew(&login.client, refresh_token).await?)
        };
        match renewal.await {
            Ok(tokens) => {
                let token = tokens.id_token.clone().ok().or(login.token_until(login.expires_at_ms));
                login.set_tokens(tokens);
                login.save(&store, profile, &properties)?;
                token.with_context(|| {
                    format!("the login has expired, and its renewal had no ID token: {remedy}")
                })
            }
            Err(error) => login.token_until(login.expires_at_ms).ok_or_else(|| {
                let is_temporary = matches!(error.downcast_ref(), Some(SsoError::Unavailable(_)));
                let remedy = if is_temporary { "retry when the provider is available" } else { &remedy };
                anyhow!("the login has expired, and cannot be renewed ({error}): {remedy}")
            }),
        }
    }
}

impl TokenSource for ProfileTokens {
    fn token(self: Arc<Self>) -> BoxFuture<Result<Secret, String>> {
        Box::pin(async move {
            // In a task of its own, a request's timeout cannot drop a rotated refresh token before it is stored.
            let current =
                tokio::spawn(async move { self.current().await.map_err(|error| format!("{error:#}")) });
            current.await.map_err(|error| error.to_string())?
        })
    }
}
