//! The HTTP client of the cloud stores: pooled HTTP/1.1 connections, with the same TLS stack as the listeners.

use std::path::Path;
use std::time::{Duration, SystemTime};

use chronik_auth::{ClientTls, TlsSettings, TlsSource, TrustStore};
use chronik_http_client::{CertificateError, certificate_error, root_cause};
use http_body_util::BodyExt;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody,
    HttpService,
};
use reqwest::{Body, Client, ClientBuilder, NoProxy, Proxy};

use crate::credentials::Environment;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// S3 closes a connection that is idle for 20 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// The clouds' credential services, which are local to the machine.
const NEVER_PROXIED: &str = "169.254.0.0/16,fd00:ec2::/32,metadata.google.internal";

/// Returns the proxies of `remote.storage.proxy`. No error quotes a URL, which may have a password.
pub(crate) fn proxies(setting: Option<&str>, environment: Environment) -> Result<Vec<Proxy>, String> {
    let variable = |name: &str| environment(name).or_else(|| environment(&name.to_ascii_lowercase()));
    let (found, excluded) = match setting {
        None => return Ok(Vec::new()),
        Some("environment") => {
            let found = [variable("HTTPS_PROXY").map(Proxy::https), variable("HTTP_PROXY").map(Proxy::http)];
            (Vec::from_iter(found.into_iter().flatten()), variable("NO_PROXY"))
        }
        Some(url) => (vec![Proxy::all(url)], None),
    };
    let excluded = NoProxy::from_string(
        &excluded.map_or(NEVER_PROXIED.to_owned(), |hosts| format!("{hosts},{NEVER_PROXIED}")),
    );
    let proxies: Result<Vec<_>, _> =
        found.into_iter().map(|proxy| proxy.map(|proxy| proxy.no_proxy(excluded.clone()))).collect();
    proxies.ok().filter(|proxies| !proxies.is_empty()).ok_or_else(|| {
"remote.storage.proxy names no valid proxy: use http://HOST:PORT, or `environment` with such a URL in HTTPS_PROXY".to_owned()
})
}

/// A connection pool. It follows no redirects, so a signed request only goes to the configured host.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionPool {
    pub(crate) client: Client,
    has_proxy: bool,
}

impl ConnectionPool {
    /// Trusts `ca_file` and the operating system's trust store, which need not exist unless `needs_tls`.
    pub(crate) fn new(ca_file: Option<&Path>, needs_tls: bool, proxies: Vec<Proxy>) -> Result<Self, String> {
        let trust =
            ca_file.map(|path| TrustStore { source: TlsSource::File(path.to_owned()), password: None });
        let now_ms = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as i64);
        let load = || ClientTls { trust, also_trusts_system: true, ..ClientTls::default() }.load(now_ms);
        let tls = (needs_tls || ca_file.is_some()).then(load).transpose().map_err(|error| match ca_file {
            Some(_) => format!("remote.storage.ca.file: {error}"),
            None => error.to_string().replace("ssl.truststore.location", "remote.storage.ca.file"),
        })?;
        let builder = chronik_http_client::builder(tls.as_ref().map(|loaded| &*loaded.config))
            .map_err(|error| error.to_string())?;
        let has_proxy = !proxies.is_empty();
        let client = proxies
            .into_iter()
            .fold(builder, ClientBuilder::proxy)
            .connect_timeout(CONNECT_TIMEOUT)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .build();
        client.map(|client| Self { client, has_proxy }).map_err(|error| root_cause(error).to_string())
    }
}

impl HttpConnector for ConnectionPool {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for ConnectionPool {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let request = reqwest::Request::try_from(request.map(Body::wrap))
            .map_err(|error| HttpError::new(HttpErrorKind::InvalidRequest, root_cause(error)))?;
        let response: http::Response<Body> =
            self.client.execute(request).await.map_err(|error| request_error(error, self.has_proxy))?.into();
        Ok(response.map(|body| HttpResponseBody::new(body.map_err(body_error))))
    }
}

fn body_error(error: reqwest::Error) -> HttpError {
    HttpError::new(HttpErrorKind::Interrupted, root_cause(error))
}

/// Both kinds are retried. That is safe even if the request was sent, since every write is conditional or a deletion.
fn request_error(error: reqwest::Error, has_proxy: bool) -> HttpError {
    let kind = if error.is_connect() { HttpErrorKind::Connect } else { HttpErrorKind::Request };
    let cause = root_cause(error);
    let mut text = cause.to_string();
    if has_proxy {
        text.push_str(" (with remote.storage.proxy)");
    }
    if let Some(CertificateError::UnknownIssuer) = certificate_error(&cause) {
        text.push_str(". Add the object store's CA to remote.storage.ca.file");
    }
    HttpError::new_boxed(kind, text.into())
}
