//! OAUTHBEARER: token validation settings, and the identity provider's keys.

mod download;

use std::fs::File;
use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use chronik_auth::{BearerRules, Bearers, ClientTls, TlsSettings, TlsSource, TrustStore};
use chronik_base::{Clock, text};
use chronik_client::HttpUrl;
use chronik_config::{NodeConfig, Settings};
use chronik_node::{StartError, SystemClock};
use tokio::task::JoinHandle;
use tokio_rustls::rustls::ClientConfig;

use crate::sso::SsoService;
use download::{TRUST_STORE_SETTING, download};

/// How often to check whether a key refresh is due. A client may be waiting for it.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// The timeout for the provider's response: 10 s.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

/// The largest JWKS that is read: 4 MiB.
const MAX_JWKS_BYTES: usize = 4 << 20;

/// The JWKS endpoint.
#[derive(Clone)]
enum JwksEndpoint {
    File(String),
    /// Without a trust store, the operating system's CAs are trusted.
    Http {
        url: HttpUrl,
        trust: Option<TrustStore>,
    },
    /// The one in the discovery document of single sign-on.
    Discovered(Arc<SsoService>),
}

/// Validates tokens, and maintains the keys for that.
pub(crate) struct BearerKeys {
    pub(crate) bearers: Arc<Bearers>,
    endpoint: JwksEndpoint,
    url: String,
    clock: SystemClock,
}

impl BearerKeys {
    /// Builds the validators from the settings: none if no listener has OAUTHBEARER enabled. The first is the broker's,
    /// and passes the tokens of `chronik login` on to the second.
    pub(crate) fn from_settings(
        settings: &Settings,
        config: &NodeConfig,
        sso: Option<&Arc<SsoService>>,
        clock: SystemClock,
    ) -> Result<Vec<Self>, StartError> {
        let mut listeners = settings.listeners().iter().map(|listener| settings.config_of(listener));
        let takes_tokens =
            |own: NodeConfig| own.sasl_enabled_mechanisms.iter().any(|name| name == "OAUTHBEARER");
        let of_sso = sso.map(|sso| Self {
            bearers: Arc::new(Bearers::new(sso.bearer_rules())),
            endpoint: JwksEndpoint::Discovered(sso.clone()),
            url: config.sso_issuer_url.clone().unwrap_or_default(),
            clock,
        });
        let sso_bearers = of_sso.as_ref().map(|keys| keys.bearers.clone());
        let of_login = of_sso.filter(|_| sso.is_some_and(|sso| sso.offers_cli_login()));
        let problem = match (
            listeners.any(takes_tokens),
            &config.sasl_oauthbearer_jwks_endpoint_url,
            of_login,
        ) {
            (false, _, None) => return Ok(Vec::new()),
            (true, None, Some(of_login)) => return Ok(vec![of_login]),
            (true, Some(url), of_login) => {
                let own = Self::of_endpoint(without_credentials(url), config, sso_bearers, clock)?;
                return Ok([own].into_iter().chain(of_login).collect());
            }
            (false, _, Some(_)) => {
                "sso.cli.client.id is set, but no listener accepts the tokens of `chronik login`: add OAUTHBEARER to \
                 sasl.enabled.mechanisms"
            }
            (true, None, None) => {
                "sasl.enabled.mechanisms includes OAUTHBEARER, but no JWKS endpoint is configured: set \
                 sasl.oauthbearer.jwks.endpoint.url"
            }
        };
        Err(StartError::Config(problem.to_owned()))
    }

    fn of_endpoint(
        url: String,
        config: &NodeConfig,
        sso: Option<Arc<Bearers>>,
        clock: SystemClock,
    ) -> Result<Self, StartError> {
        let unusable = |problem: &str| {
            StartError::Config(format!("sasl.oauthbearer.jwks.endpoint.url = {url}: {problem}"))
        };
        for what in unverified(config) {
            tracing::warn!(
                claim = what,
                remedy = format!(
                    "set sasl.oauthbearer.expected.{what}, or sasl.oauthbearer.allow.unverified.{what} = true to accept any"
                ),
                "an OAUTHBEARER token claim is not verified"
            );
        }
        let trust =
            config.sasl_oauthbearer_jwks_endpoint_truststore_location.as_ref().map(|path| TrustStore {
                source: TlsSource::File(path.into()),
                password: config
                    .sasl_oauthbearer_jwks_endpoint_truststore_password
                    .as_ref()
                    .map(|password| password.expose().into()),
            });
        let endpoint = JwksEndpoint::of(&url, trust).map_err(|problem| unusable(&problem))?;
        let bearers = Bearers::new(BearerRules {
            issuer: config.sasl_oauthbearer_expected_issuer.clone(),
            audiences: config.sasl_oauthbearer_expected_audience.clone(),
            any_audience: config.sasl_oauthbearer_allow_unverified_audience,
            scopes: config.sasl_oauthbearer_expected_scope.clone(),
            clock_skew_ms: config.sasl_oauthbearer_clock_skew_seconds.saturating_mul(1_000),
            principal_claim: config.sasl_oauthbearer_sub_claim_name.clone(),
            scope_claim: config.sasl_oauthbearer_scope_claim_name.clone(),
            keys_max_age_ms: config.sasl_oauthbearer_jwks_endpoint_refresh_ms,
            groups_claim: config.sasl_oauthbearer_groups_claim_name.clone().filter(|claim| !claim.is_empty()),
            allows_missing_groups: config.sasl_oauthbearer_allow_missing_groups,
            ..BearerRules::default()
        });
        Ok(Self { bearers: Arc::new(bearers.with_sso(sso)), endpoint, url, clock })
    }

    /// Refreshes the keys when they are due, until the task is aborted.
    pub(crate) fn spawn(self) -> JoinHandle<()> {
        tokio::spawn(async move {
            let mut ticks = tokio::time::interval(LOOK_INTERVAL);
            loop {
                ticks.tick().await;
                if !self.bearers.keys_due(self.clock.wall_ms()) {
                    continue;
                }
                let fetched = self.endpoint.fetch().await;
                let taken = fetched.and_then(|keys| {
                    self.bearers.set_keys(&keys, self.clock.wall_ms()).map_err(|error| error.to_string())
                });
                if let Err(problem) = taken {
                    tracing::warn!(url = %self.url, error = %problem, "failed to load the JWKS for OAUTHBEARER");
                }
            }
        })
    }
}

/// Removes `USER:PASSWORD@` from an HTTP URL, so that it is neither sent nor logged.
fn without_credentials(url: &str) -> String {
    let address = HttpUrl::parse(url).map(|url| url.address).unwrap_or_default();
    let Some((credentials, _)) = address.rsplit_once('@') else { return url.to_owned() };
    tracing::warn!("ignoring the credentials in sasl.oauthbearer.jwks.endpoint.url; remove them");
    url.replacen(&format!("{credentials}@"), "", 1)
}

/// Returns the token claims that are unverified without an explicit opt-out: `audience`, `issuer`. An issuer also
/// issues tokens for other services, which must not grant access to this one by accident.
fn unverified(config: &NodeConfig) -> Vec<&'static str> {
    let is_any_audience = config.sasl_oauthbearer_expected_audience.is_empty();
    let is_any_issuer = config.sasl_oauthbearer_expected_issuer.is_none();
    let found = [
        ("audience", is_any_audience && !config.sasl_oauthbearer_allow_unverified_audience),
        ("issuer", is_any_issuer && !config.sasl_oauthbearer_allow_unverified_issuer),
    ];
    found.into_iter().filter(|(_, is_open)| *is_open).map(|(what, _)| what).collect()
}

impl JwksEndpoint {
    /// Reads the trust store, so that an unusable one fails startup.
    fn of(url: &str, trust: Option<TrustStore>) -> Result<Self, String> {
        if trust.is_some() && !url.starts_with("https://") {
            return Err(format!(
                "{TRUST_STORE_SETTING} is set, and applies only to https: use https, or unset it"
            ));
        }
        // Java writes file URLs with one slash.
        if let Some(path) = url.strip_prefix("file://").or_else(|| url.strip_prefix("file:")) {
            return Ok(Self::File(path.to_owned()));
        }
        let url = HttpUrl::parse(url).ok_or("expected https://… or file:///…")?;
        tls_config(url.is_tls, trust.clone())?;
        Ok(Self::Http { url, trust })
    }

    async fn fetch(&self) -> Result<String, String> {
        let bytes = match self.clone() {
            Self::Discovered(sso) => {
                return sso
                    .current_provider()
                    .await
                    .map(|provider| provider.keys())
                    .map_err(|error| error.to_string());
            }
            Self::File(path) => blocking(move || read(&path)).await?,
            Self::Http { url, trust } => {
                // The trust store is read for each request, so that the CA can be rotated without a restart.
                let is_tls = url.is_tls;
                let tls = blocking(move || tls_config(is_tls, trust)).await?;
                let body =
                    tokio::time::timeout(FETCH_TIMEOUT, download(tls.as_ref(), &url, MAX_JWKS_BYTES)).await;
                body.map_err(|_| format!("no response within {FETCH_TIMEOUT:?}"))??
            }
        };
        text::text(bytes).map_err(|error| error.to_string())
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    chronik_tasks::spawn_blocking(work).await.map_err(|error| error.to_string())?
}

fn tls_config(is_tls: bool, trust: Option<TrustStore>) -> Result<Option<Arc<ClientConfig>>, String> {
    let load = || ClientTls { trust, ..ClientTls::default() }.load(SystemClock::new().wall_ms());
    // The messages name the trust store settings of listeners and clients.
    let loaded = is_tls.then(load).transpose().map_err(|error| {
        let message = error.to_string().replace("ssl.keystore.password, ", "");
        message.replace("ssl.truststore.", "sasl.oauthbearer.jwks.endpoint.truststore.")
    })?;
    Ok(loaded.map(|loaded| loaded.config))
}

fn read(path: &str) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_JWKS_BYTES as u64 + 1).read_to_end(&mut bytes));
    if read.map_err(|error| error.to_string())? > MAX_JWKS_BYTES {
        return Err(format!("the file is larger than {MAX_JWKS_BYTES} bytes"));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use chronik_auth::{ClientAuth, Protocols, ServerTls, TlsIdentity, make_dev_certificates};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio_rustls::LazyConfigAcceptor;
    use tokio_rustls::rustls::server::Acceptor;

    use super::*;

    #[test]
    fn unverified_claims_are_reported_unless_allowed() {
        let of = |values: &[(&str, &str)]| {
            unverified(&NodeConfig::from_settings(&Settings::from_pairs(values).unwrap()))
        };
        assert_eq!(of(&[]), ["audience", "issuer"]);
        assert_eq!(of(&[("sasl.oauthbearer.expected.audience", "kafka")]), ["issuer"]);
        let issuer = ("sasl.oauthbearer.expected.issuer", "https://id.example");
        let meant = [issuer, ("sasl.oauthbearer.allow.unverified.audience", "true")];
        assert!(of(&meant).is_empty());
    }

    #[test]
    fn addresses_are_read_as_people_write_them() {
        let of = |url: &str| match JwksEndpoint::of(url, None) {
            Ok(JwksEndpoint::File(path)) => path,
            Ok(JwksEndpoint::Http { url, .. }) => format!("{} {}", url.address, url.path),
            Ok(JwksEndpoint::Discovered(_)) => unreachable!(),
            Err(problem) => problem,
        };
        assert_eq!(of("file:///etc/keys.json"), "/etc/keys.json");
        assert_eq!(of("http://id.example:8080/keys?a=b"), "id.example:8080 /keys?a=b");
        assert_eq!(of("file:/etc/keys.json"), "/etc/keys.json");
        assert_eq!(of("http://id.example"), "id.example:80 /");
        assert!(of("/etc/keys.json").contains("expected https://"));
        assert!(of("ftp://id.example").contains("expected https://"));
    }

    fn store(path: &std::path::Path) -> Option<TrustStore> {
        Some(TrustStore { source: TlsSource::File(path.to_owned()), password: None })
    }

    /// Starts an identity provider whose private CA is `ca.pem` in `folder`, and returns its URL.
    async fn provider(folder: &std::path::Path) -> String {
        let now_ms = SystemClock::new().wall_ms();
        let files = make_dev_certificates(folder, &[], now_ms).unwrap();
        let identity = TlsIdentity::files(files.node, Some(files.node_key));
        let tls = ServerTls {
            identity,
            trust: None,
            client_auth: ClientAuth::None,
            protocols: Protocols::default(),
        };
        let configs = tls.load(now_ms).unwrap().config;
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            loop {
                let socket = listener.accept().await.unwrap().0;
                let begun = LazyConfigAcceptor::new(Acceptor::default(), socket).await.unwrap();
                let config = configs.for_client(&begun.client_hello());
                let Ok(mut stream) = begun.into_stream(config).await else { continue };
                let mut request = String::new();
                while !request.ends_with("\r\n\r\n") {
                    request.push(stream.read_u8().await.unwrap().into());
                }
                let (head, body) = match request.split(' ').nth(1).unwrap() {
                    _ if !request.contains("user-agent: ") => ("403 Forbidden".to_owned(), String::new()),
                    "/keys" => ("200 OK".to_owned(), "the keys".to_owned()),
                    "/abrupt" => {
                        stream.write_all(b"HTTP/1.0 200 OK\r\n\r\nthe keys").await.unwrap();
                        stream.flush().await.unwrap();
                        continue;
                    }
                    "/large" => ("200 OK".to_owned(), " ".repeat(MAX_JWKS_BYTES + 1)),
                    "/moved" => (format!("301 Moved\r\nlocation: https://{address}/keys"), String::new()),
                    "/plain" => (format!("302 Found\r\nlocation: http://{address}/keys"), String::new()),
                    "/loop" => ("302 Found\r\nlocation: /loop".to_owned(), String::new()),
                    _ => ("404 Not Found".to_owned(), String::new()),
                };
                let response = format!("HTTP/1.1 {head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
                let _ = stream.write_all(response.as_bytes()).await;
                let _ = stream.shutdown().await;
            }
        });
        format!("https://{address}")
    }

    #[tokio::test]
    async fn a_private_ca_is_trusted_and_can_be_rotated() {
        let (own, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let url = format!("{}/keys", provider(own.path()).await);
        let trusted = make_dev_certificates(other.path(), &[], SystemClock::new().wall_ms()).unwrap().client;
        let from = |url: &str, store: &std::path::Path| {
            let settings = Settings::from_pairs(&[
                ("sasl.enabled.mechanisms", "OAUTHBEARER"),
                ("sasl.oauthbearer.jwks.endpoint.url", url),
                (TRUST_STORE_SETTING, store.to_str().unwrap()),
            ]);
            let settings = settings.unwrap();
            let keys = BearerKeys::from_settings(
                &settings,
                &NodeConfig::from_settings(&settings),
                None,
                SystemClock::new(),
            );
            keys.map(|mut keys| keys.remove(0).endpoint).map_err(|error| error.to_string())
        };
        let endpoint = from(&url, &trusted).unwrap();
        let problem = endpoint.fetch().await.unwrap_err();
        assert!(problem.ends_with(&format!("add the provider's CA to {TRUST_STORE_SETTING}")), "{problem}");
        std::fs::copy(own.path().join("ca.pem"), &trusted).unwrap();
        assert_eq!(endpoint.fetch().await.unwrap(), "the keys");

        let locked = concat!(env!("CARGO_MANIFEST_DIR"), "/../auth/tests/stores/java-trust.p12");
        let problem = from(&url, locked.as_ref()).err().unwrap();
        assert!(
            problem.ends_with("password (sasl.oauthbearer.jwks.endpoint.truststore.password)"),
            "{problem}"
        );
        assert!(from(&url, &own.path().join("none.pem")).err().unwrap().contains("none.pem: cannot be read"));
        assert!(
            from(&url.replace("https", "http"), &trusted).err().unwrap().contains("applies only to https")
        );
    }

    #[tokio::test]
    async fn a_password_in_the_url_is_not_logged() {
        let address = chronik_node_launcher::free_address().unwrap();
        let settings = Settings::from_pairs(&[
            ("sasl.enabled.mechanisms", "OAUTHBEARER"),
            ("sasl.oauthbearer.jwks.endpoint.url", &format!("http://user:p@ss@{address}/a@b")),
        ]);
        let settings = settings.unwrap();
        let config = NodeConfig::from_settings(&settings);
        let keys = BearerKeys::from_settings(&settings, &config, None, SystemClock::new()).unwrap().remove(0);
        assert_eq!(keys.url, format!("http://{address}/a@b"));
        let problem = keys.endpoint.fetch().await.unwrap_err();
        assert!(problem.starts_with(&address), "{problem}");
    }

    #[tokio::test]
    async fn redirects_and_sizes_are_bounded() {
        let folder = tempfile::tempdir().unwrap();
        let url = provider(folder.path()).await;
        let fetch = async |path: &str| {
            JwksEndpoint::of(&format!("{url}{path}"), store(&folder.path().join("ca.pem")))
                .unwrap()
                .fetch()
                .await
        };
        assert_eq!(fetch("/moved").await.unwrap(), "the keys");
        assert_eq!(fetch("/abrupt").await.unwrap(), "the keys");
        for (path, expected) in [
            ("/plain", "has another scheme"),
            ("/loop", "redirects more than 5 times"),
            ("/large", "larger than 4194304 bytes"),
            ("/none", "responded with 404 Not Found"),
        ] {
            let problem = fetch(path).await.unwrap_err();
            assert!(problem.contains(expected), "{problem}");
        }
        let large = folder.path().join("large.json");
        std::fs::write(&large, vec![b' '; MAX_JWKS_BYTES + 1]).unwrap();
        assert!(read(large.to_str().unwrap()).unwrap_err().contains("larger than 4194304 bytes"));
    }
}
