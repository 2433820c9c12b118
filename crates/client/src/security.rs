//! How the client proves who it is, and how it knows whom it talks to.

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

/// A stream of bytes in both directions, with or without TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A user and how to prove it.
#[derive(Clone, Debug)]
pub struct Login {
    /// The way to sign in.
    pub mechanism: Mechanism,
    /// The user's name.
    pub user: String,
    /// The user's password.
    pub password: Secret,
    /// Whether `user` and `password` are the id and the HMAC of a delegation token (KIP-48). SCRAM only.
    pub is_delegation_token: bool,
}

impl Login {
    /// A user with a password.
    pub fn new(mechanism: Mechanism, user: &str, password: Secret) -> Self {
        Self { mechanism, user: user.to_owned(), password, is_delegation_token: false }
    }

    /// Starts a SASL exchange, and returns its first message.
    pub(crate) fn start(&self) -> Result<(SaslClient, Vec<u8>), chronik_auth::ClientError> {
        match self.mechanism {
            Mechanism::Scram(mechanism) if self.is_delegation_token => {
                SaslClient::with_delegation_token(mechanism, &self.user, &self.password)
            }
            mechanism => SaslClient::with_password(mechanism, &self.user, &self.password),
        }
    }

    /// The message for a failed authentication.
    pub(crate) fn failure(&self, problem: &str) -> String {
        let kind = if self.is_delegation_token { "delegation token" } else { "user" };
        format!("authentication of {kind} {} with {} failed: {problem}", self.user, self.mechanism)
    }
}

/// How the client proves who it is, and how it knows whom it talks to. The default is neither.
#[derive(Clone, Default)]
pub struct Security {
    tls: Option<Arc<ClientConfig>>,
    login: Option<Arc<Login>>,
}

/// The same as somebody gave it: files are named, and not read yet.
#[derive(Clone, Debug, Default)]
pub struct SecuritySettings {
    /// For TLS, if it is to be used.
    pub tls: Option<ClientTls>,
    /// Who signs in, if somebody does.
    pub login: Option<Login>,
}

impl SecuritySettings {
    /// Reads the files of certificates.
    ///
    /// # Errors
    /// A file that can't be used.
    pub fn load(&self) -> Result<Security, TlsError> {
        Security::new(self.tls.as_ref(), self.login.clone())
    }
}

impl Security {
    /// With TLS, if `tls` is given, and signed in, if `login` is. Reads the files of certificates.
    ///
    /// # Errors
    /// A file that can't be used.
    pub fn new(tls: Option<&ClientTls>, login: Option<Login>) -> Result<Self, TlsError> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        let now_ms = i64::try_from(now).unwrap_or(i64::MAX);
        let tls = tls.map(|tls| tls.load(now_ms)).transpose()?;
        Ok(Self { tls: tls.map(|loaded| loaded.config), login: login.map(Arc::new) })
    }

    /// Who signs in, if somebody does.
    pub fn login(&self) -> Option<&Login> {
        self.login.as_deref()
    }

    /// The same with a whole TLS handshake for each connection. Otherwise one that follows another to the
    /// same server may go on with its session, which costs both sides less.
    #[must_use]
    pub fn without_resumption(mut self) -> Self {
        if let Some(config) = &mut self.tls {
            Arc::make_mut(config).resumption = Resumption::disabled();
        }
        self
    }

    /// Connects to `HOST:PORT`. A TLS handshake that either side rejects is of the kind `InvalidData`.
    pub(crate) async fn connect(&self, address: &str) -> std::io::Result<Box<dyn Stream>> {
        let stream = TcpStream::connect(address).await?;
        // Each request is written at once, so waiting for more bytes would gain nothing.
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
