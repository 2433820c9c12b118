//! The client's TLS and SASL configuration.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use chronik_auth::{ClientTls, Mechanism, SaslClient, Secret, TlsError, TlsSettings};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::pki_types::ServerName;

use crate::KerberosTickets;
use crate::http_session::IdleSession;
use crate::oauth::{OauthSettings, TokenOrigin, TokenProvider, TokenSource};

/// A bidirectional byte stream, with or without TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Stream for T {}

/// SASL credentials.
#[derive(Clone, Debug)]
pub struct Login {
    /// The SASL mechanism.
    pub mechanism: Mechanism,
    /// The user's name; empty with OAUTHBEARER and GSSAPI.
    pub user: String,
    /// The user's password; empty with OAUTHBEARER and GSSAPI.
    pub password: Secret,
    /// Whether `user` and `password` are the id and the HMAC of a delegation token (KIP-48). SCRAM only.
    pub is_delegation_token: bool,
    /// The origin of the tokens. OAUTHBEARER only.
    pub oauth: Option<Arc<OauthSettings>>,
    /// The origin of the tickets. GSSAPI only.
    pub kerberos: Option<Arc<KerberosTickets>>,
}

impl Login {
    /// Creates credentials from a user name and password.
    pub fn new(mechanism: Mechanism, user: &str, password: Secret) -> Self {
        Self {
            mechanism,
            user: user.to_owned(),
            password,
            is_delegation_token: false,
            oauth: None,
            kerberos: None,
        }
    }

    /// Creates credentials for OAUTHBEARER.
    pub fn with_tokens(source: Arc<dyn TokenSource>) -> Self {
        let oauth = OauthSettings { origin: TokenOrigin::Source(source), extensions: BTreeMap::new() };
        Self { oauth: Some(Arc::new(oauth)), ..Self::new(Mechanism::OauthBearer, "", Secret::default()) }
    }

    /// Starts a SASL exchange, and returns its first message.
    pub(crate) fn start(&self) -> Result<(SaslClient, Vec<u8>), chronik_auth::SaslClientError> {
        match self.mechanism {
            Mechanism::Scram(mechanism) if self.is_delegation_token => {
                SaslClient::with_delegation_token(mechanism, &self.user, &self.password)
            }
            mechanism => SaslClient::with_password(mechanism, &self.user, &self.password),
        }
    }

    /// Formats the message for a failed authentication.
    pub(crate) fn failure(&self, problem: &str) -> String {
        if self.oauth.is_some() || self.kerberos.is_some() {
            return format!("authentication with {} failed: {problem}", self.mechanism);
        }
        let kind = if self.is_delegation_token { "delegation token" } else { "user" };
        format!("authentication of {kind} {} with {} failed: {problem}", self.user, self.mechanism)
    }
}

/// The loaded TLS and SASL configuration. The default uses neither.
#[derive(Clone, Default)]
pub struct Security {
    tls: Option<Arc<ClientConfig>>,
    login: Option<Arc<Login>>,
    tokens: Option<Arc<TokenProvider>>,
    http_session: Option<Arc<IdleSession>>,
}

/// The TLS and SASL settings, before their files are read.
#[derive(Clone, Debug, Default)]
pub struct SecuritySettings {
    /// The TLS settings, if TLS is enabled.
    pub tls: Option<ClientTls>,
    /// The SASL credentials, if any.
    pub login: Option<Login>,
}

impl SecuritySettings {
    /// Reads the certificate files.
    ///
    /// # Errors
    /// Fails if a file is unusable.
    pub fn load(&self) -> Result<Security, TlsError> {
        Security::new(self.tls.as_ref(), self.login.clone())
    }
}

impl Security {
    /// Enables TLS if `tls` is given, and SASL if `login` is. Reads the certificate files.
    ///
    /// # Errors
    /// Fails if a file is unusable.
    pub fn new(tls: Option<&ClientTls>, login: Option<Login>) -> Result<Self, TlsError> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        let now_ms = i64::try_from(now).unwrap_or(i64::MAX);
        let tls = tls.map(|tls| tls.load(now_ms)).transpose()?;
        let oauth = login.as_ref().and_then(|login| login.oauth.clone());
        let tokens = oauth.map(|oauth| TokenProvider::new(oauth, now_ms).map(Arc::new)).transpose()?;
        Ok(Self {
            tls: tls.map(|loaded| loaded.config),
            login: login.map(Arc::new),
            tokens,
            http_session: None,
        })
    }

    /// Returns a copy whose HTTP requests share a SCRAM login. They must all go to one server.
    pub(crate) fn with_http_session(&self) -> Self {
        Self { http_session: Some(Arc::default()), ..self.clone() }
    }

    pub(crate) fn http_session(&self) -> Option<&IdleSession> {
        self.http_session.as_deref()
    }

    /// Returns the provider of tokens, if the mechanism is OAUTHBEARER.
    pub(crate) fn tokens(&self) -> Option<&TokenProvider> {
        self.tokens.as_deref()
    }

    /// Returns the SASL credentials, if any.
    pub fn login(&self) -> Option<&Login> {
        self.login.as_deref()
    }

    /// Returns the TLS configuration, if TLS is enabled.
    pub(crate) fn tls(&self) -> Option<&ClientConfig> {
        self.tls.as_deref()
    }

    /// Disables TLS session resumption, so that every connection performs a full handshake. By default, a later
    /// connection to the same server may resume a session, which is cheaper for both sides.
    #[must_use]
    pub fn without_resumption(mut self) -> Self {
        if let Some(config) = &mut self.tls {
            Arc::make_mut(config).resumption = Resumption::disabled();
        }
        self
    }

    /// Connects to `HOST:PORT`. A TLS handshake that either side rejects yields the error kind `InvalidData`.
    pub(crate) async fn connect(&self, address: &str) -> std::io::Result<Box<dyn Stream>> {
        let stream = TcpStream::connect(address).await?;
        // Each request is written in one piece, so Nagle's algorithm would gain nothing.
        stream.set_nodelay(true)?;
        let Some(config) = &self.tls else { return Ok(Box::new(stream)) };
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
        let name = ServerName::try_from(host).map_err(std::io::Error::other)?;
        let stream = TlsConnector::from(config.clone()).connect(name, stream).await;
        Ok(Box::new(stream.map_err(|error| {
            std::io::Error::new(error.kind(), format!("the TLS handshake failed: {error}"))
        })?))
    }
}

impl fmt::Debug for Security {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Security").field("tls", &self.tls.is_some()).field("login", &self.login).finish()
    }
}
