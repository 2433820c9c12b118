//! TLS on the node's port: the settings, the handshake and the TLS socket.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use chronik_access::Principal;
use chronik_auth::{
    CertificateDates, ClientAuth, PrincipalRules, Protocols, ReloadableTls, Secret, ServerTls, TlsIdentity,
    TlsSource, TrustStore,
};
use chronik_base::{Clock, FileRange};
use chronik_broker::Administrator;
use chronik_config::{NodeConfig, Password};
use chronik_peer::{FileCopier, ReadAhead};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::server::Acceptor;
use tokio_rustls::server::TlsStream;

use crate::clock::SystemClock;
use crate::socket::Socket;
use crate::start_error::StartError;
use crate::tls_records::RecordStream;

/// How often certificate files are checked for changes: 5 s.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

/// The node's certificate, and the mapping from client certificates to principals.
pub(crate) struct Tls {
    live: ReloadableTls<ServerTls>,
    rules: PrincipalRules,
    /// The principal that no certificate may authenticate: see [`Administrator::reserved_principal`].
    reserved: Option<Principal>,
    clock: SystemClock,
    /// The handshake timeout.
    timeout: Duration,
    /// Limits the number of handshakes computed concurrently.
    turns: Semaphore,
}

/// A client that has completed the handshake.
pub(crate) struct Accepted {
    pub(crate) socket: TlsSocket,
    /// The principal of the client's certificate, if it presented one; or why it maps to no principal, for the log.
    pub(crate) principal: Result<Option<Principal>, String>,
}

impl Tls {
    /// Builds the configuration from the settings, reading the files. Returns `None` if no certificate is configured.
    pub(crate) fn from_settings(config: &NodeConfig, clock: SystemClock) -> Result<Option<Self>, StartError> {
        let Some(identity) = identity(config)? else {
            if config.tls_required {
                return Err(StartError::Config(
                    "tls.required = true, but no certificate is configured: set tls.certificate, or \
                     generate development certificates with `chronik tls dev`"
                        .to_owned(),
                ));
            }
            return Ok(None);
        };
        let unusable = |problem: String| StartError::Config(problem);
        let settings = ServerTls {
            identity,
            trust: trust(config)?,
            client_auth: config.ssl_client_auth.parse().unwrap_or(ClientAuth::Required),
            protocols: Protocols {
                versions: config.ssl_enabled_protocols.clone(),
                ciphers: config.ssl_cipher_suites.clone(),
            },
        };
        let rules = config.ssl_principal_mapping_rules.parse();
        let rules = rules.map_err(|problem| unusable(format!("ssl.principal.mapping.rules: {problem}")))?;
        let live =
            ReloadableTls::new(settings, clock.wall_ms()).map_err(|problem| unusable(problem.to_string()))?;
        let loaded = live.current();
        for warning in &loaded.warnings {
            tracing::warn!(%warning, "check the TLS configuration");
        }
        if let Some(problem) = &loaded.invalid {
            tracing::error!(error = %problem, "invalid TLS certificate: replace the file, and new connections use it within seconds. Until then TLS clients reject this node, and only plaintext clients are served");
        }
        let timeout = Duration::from_millis(config.authentication_timeout_ms);
        // Leave half of the CPUs for established connections.
        let turns = std::thread::available_parallelism().map_or(1, |count| count.get().div_ceil(2));
        let reserved = config.admin_password_file.as_ref().and(Administrator::reserved_principal(config));
        Ok(Some(Self { live, rules, reserved, clock, timeout, turns: Semaphore::new(turns) }))
    }

    /// Performs the handshake with a client whose first bytes, `read`, have already been read.
    ///
    /// # Errors
    /// The cause of the failure, for the log.
    pub(crate) async fn accept(&self, stream: TcpStream, read: Bytes) -> Result<Accepted, String> {
        let handshake = self.handshake(RecordStream::new(ReadAhead::new(read, stream)));
        let stream = match tokio::time::timeout(self.timeout, handshake).await {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) => return Err(error.to_string()),
            Err(_) => {
                let ms = self.timeout.as_millis();
                return Err(format!("timed out after {ms} ms (authentication.timeout.ms)"));
            }
        };
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let principal = certificate.map(|certificate| self.principal_of(certificate)).transpose();
        Ok(Accepted { socket: TlsSocket::new(stream), principal })
    }

    fn principal_of(&self, certificate: &CertificateDer<'_>) -> Result<Principal, String> {
        let problem = match self.rules.principal(certificate) {
            Some(principal) if self.reserved.as_ref() != Some(&principal) => return Ok(principal),
            Some(_) => {
                "the client's certificate maps to User:admin (ssl.principal.mapping.rules), which is reserved for the \
                 password in admin.password.file: map it to another name, or add User:admin to super.users to make it a \
                 super user"
            }
            None => {
                "no rule matches the name in the client's certificate (ssl.principal.mapping.rules): \
                 add DEFAULT, or a matching rule"
            }
        };
        Err(problem.to_owned())
    }

    /// Nearly all of the work is in the response to the ClientHello. Handshakes take turns at it, and other tasks run
    /// between turns: otherwise a request would wait for every client that connects at the same time.
    async fn handshake(&self, stream: RecordStream) -> io::Result<TlsStream<RecordStream>> {
        let begun = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let turn = self.turns.acquire().await;
        let config = self.live.current().config.for_client(&begun.client_hello());
        let handshake = begun.into_stream(config);
        tokio::task::yield_now().await;
        drop(turn);
        handshake.await
    }

    /// Reloads the files whenever they change, until the task is aborted.
    pub(crate) fn spawn_refresh(self: Arc<Self>) -> JoinHandle<()> {
        tokio::spawn(async move {
            let mut ticks = tokio::time::interval(REFRESH_INTERVAL);
            loop {
                ticks.tick().await;
                let tls = self.clone();
                let refreshed = chronik_tasks::spawn_blocking(move || tls.live.refresh(tls.clock.wall_ms()));
                match refreshed.await {
                    Ok(Ok(true)) => tracing::info!("reloaded the TLS certificate; new connections use it"),
                    Ok(Ok(false)) | Err(_) => {}
                    Ok(Err(problem)) => {
                        tracing::warn!(error = %problem, "failed to reload the TLS certificate; keeping the previous one")
                    }
                }
            }
        })
    }

    /// Returns the dates of the node's certificate and its CA chain.
    pub(crate) fn certificates(&self) -> Vec<CertificateDates> {
        self.live.current().certificates.clone()
    }
}

pub(crate) fn identity(config: &NodeConfig) -> Result<Option<TlsIdentity>, StartError> {
    let files = [
        ("tls.certificate", config.tls_certificate.as_ref()),
        ("ssl.keystore.location", config.ssl_keystore_location.as_ref()),
    ];
    let text = config.ssl_keystore_certificate_chain.as_ref();
    let certificate = one_source(&files, ("ssl.keystore.certificate.chain", text.map(String::as_str)))?;
    let key = config.ssl_keystore_key.as_ref().map(Password::expose);
    let key = one_source(&[("tls.key", config.tls_key.as_ref())], ("ssl.keystore.key", key))?;
    match (certificate, key) {
        (None, Some(_)) => Err(StartError::Config(
            "a TLS key is configured without a certificate: set tls.certificate".to_owned(),
        )),
        (None, None) => Ok(None),
        (Some(certificate), key) => Ok(Some(TlsIdentity {
            certificate,
            key,
            store_password: config.ssl_keystore_password.as_ref().map(secret),
            key_password: config.ssl_key_password.as_ref().map(secret),
        })),
    }
}

pub(crate) fn trust(config: &NodeConfig) -> Result<Option<TrustStore>, StartError> {
    let file = [("ssl.truststore.location", config.ssl_truststore_location.as_ref())];
    let text = config.ssl_truststore_certificates.as_deref();
    let source = one_source(&file, ("ssl.truststore.certificates", text))?;
    let password = config.ssl_truststore_password.as_ref().map(secret);
    Ok(source.map(|source| TrustStore { source, password }))
}

/// Returns the source named by one of these mutually exclusive settings.
fn one_source(
    files: &[(&str, Option<&String>)],
    (text_setting, text): (&str, Option<&str>),
) -> Result<Option<TlsSource>, StartError> {
    let text = text.map(|pem| {
        (text_setting, TlsSource::Text { setting: text_setting.to_owned(), pem: Secret::from(pem) })
    });
    let files = files.iter().filter_map(|(name, path)| Some((*name, TlsSource::File((*path)?.into()))));
    let mut set = files.chain(text);
    match (set.next(), set.next()) {
        (Some((one, _)), Some((other, _))) => Err(StartError::Config(format!(
            "{one} and {other} configure the same thing: set only one of them"
        ))),
        (one, _) => Ok(one.map(|(_, source)| source)),
    }
}

fn secret(password: &Password) -> Secret {
    Secret::from(password.expose())
}

/// A TLS socket. It reads file ranges and encrypts them.
pub(crate) struct TlsSocket {
    stream: TlsStream<RecordStream>,
    files: FileCopier,
}

impl TlsSocket {
    fn new(stream: TlsStream<RecordStream>) -> Self {
        Self { stream, files: FileCopier::default() }
    }
}

impl Socket for TlsSocket {
    fn poll_send_file(&mut self, cx: &mut Context<'_>, range: &FileRange) -> Poll<io::Result<u64>> {
        self.files.poll_send(&mut self.stream, cx, range)
    }

    fn sleep_for(&mut self, missing: usize) {
        self.stream.get_mut().0.sleep_for(missing);
    }
}

impl AsyncRead for TlsSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        target: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, target)
    }
}

impl AsyncWrite for TlsSocket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
