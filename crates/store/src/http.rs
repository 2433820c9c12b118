//! The HTTP client of the cloud stores: pooled HTTP/1.1 connections, with the same TLS stack as the listeners.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use chronik_auth::{ClientTls, TlsSettings, TlsSource, TrustStore};
use http_body_util::BodyExt;
use hyper::header::{HeaderValue, USER_AGENT};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{self, Client, connect};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse,
    HttpResponseBody, HttpService,
};
use rustls::{ClientConfig, RootCertStore};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// S3 closes a connection that is idle for 20 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// The limit of a connection's buffer. Each concurrent read has a connection.
const BUFFER_BYTES: usize = 128 << 10;

/// A connection pool. It follows no redirects, so a signed request only goes to the configured host.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionPool(Client<HttpsConnector<connect::HttpConnector>, HttpRequestBody>);

impl ConnectionPool {
    /// Trusts `ca_file`, or else the operating system's trust store, which need not exist unless `needs_tls`.
    pub(crate) fn new(ca_file: Option<&Path>, needs_tls: bool) -> Result<Self, String> {
        let tls = if needs_tls || ca_file.is_some() { load_trust(ca_file)? } else { trust_nothing()? };
        let mut tcp = connect::HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls)
            .https_or_http()
            .enable_http1()
            .wrap_connector(tcp);
        let mut builder = Client::builder(TokioExecutor::new());
        builder.http1_max_buf_size(BUFFER_BYTES);
        Ok(Self(builder.pool_timer(TokioTimer::new()).pool_idle_timeout(IDLE_TIMEOUT).build(connector)))
    }
}

fn load_trust(ca_file: Option<&Path>) -> Result<ClientConfig, String> {
    let trust = ca_file.map(|path| TrustStore { source: TlsSource::File(path.to_owned()), password: None });
    let now_ms = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as i64);
    let loaded = ClientTls { trust, ..ClientTls::default() }.load(now_ms).map_err(|error| match ca_file {
        Some(_) => format!("remote.storage.ca.file: {error}"),
        None => error.to_string().replace("ssl.truststore.location", "remote.storage.ca.file"),
    })?;
    Ok(Arc::unwrap_or_clone(loaded.config))
}

/// The connector needs a TLS configuration even for a plaintext endpoint.
#[allow(
    deprecated,
    reason = "the alternative provider is aws-lc, and this configuration completes no handshake"
)]
fn trust_nothing() -> Result<ClientConfig, String> {
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let builder = builder.with_safe_default_protocol_versions().map_err(|error| error.to_string())?;
    Ok(builder.with_root_certificates(RootCertStore::empty()).with_no_client_auth())
}

impl HttpConnector for ConnectionPool {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for ConnectionPool {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let agent = HeaderValue::from_static(concat!("chronik/", env!("CARGO_PKG_VERSION")));
        request.headers_mut().insert(USER_AGENT, agent);
        let response = self.0.request(request).await.map_err(request_error)?;
        let interrupted = |error| HttpError::new(HttpErrorKind::Interrupted, error);
        Ok(response.map(|body| HttpResponseBody::new(body.map_err(interrupted))))
    }
}

/// Both kinds are retried. That is safe even if the request was sent, since every write is conditional or a deletion.
fn request_error(error: legacy::Error) -> HttpError {
    let kind = if error.is_connect() { HttpErrorKind::Connect } else { HttpErrorKind::Request };
    let mut cause: &dyn Error = &error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    let mut text = cause.to_string();
    if text.contains("UnknownIssuer") {
        text.push_str(". Add the object store's CA to remote.storage.ca.file");
    }
    HttpError::new_boxed(kind, text.into())
}
