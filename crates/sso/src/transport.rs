//! HTTP requests to the provider: encrypted, bounded in time and size, and without redirects.

use std::io;
use std::path::Path;
use std::time::Duration;

use chronik_auth::{ClientTls, TlsSettings, TlsSource, TrustStore};
use chronik_base::{BoxFuture, Timestamp};
use chronik_http_client::{CertificateError, certificate_error, read_body, root_cause};
use openidconnect::url::{Host, Url};
use openidconnect::{AsyncHttpClient, HttpRequest, HttpResponse};

use crate::error::shown;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Parses a URL that is safe for credentials: `https`, or `http` on this machine.
///
/// # Errors
/// Says which form is expected.
pub fn secure_url(text: &str) -> Result<Url, &'static str> {
    const EXPECTED: &str =
        "expected https://HOST/…, or http:// only for localhost, without a user or password";
    let url = Url::parse(text).map_err(|_| EXPECTED)?;
    let is_loopback = match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    };
    let is_secure = url.scheme() == "https" || url.scheme() == "http" && is_loopback;
    if is_secure && url.username().is_empty() && url.password().is_none() { Ok(url) } else { Err(EXPECTED) }
}

/// The HTTP client for one provider.
#[derive(Clone)]
pub struct ProviderTransport {
    client: reqwest::Client,
    /// The setting or flag for the CA file, which errors name.
    ca_option: &'static str,
}

impl ProviderTransport {
    /// Reads the CAs in `ca_file`, or those of the operating system if the issuer needs any.
    ///
    /// # Errors
    /// The CA certificates are unusable.
    pub fn new(
        issuer: &str,
        ca_file: Option<&Path>,
        ca_option: &'static str,
        now_ms: Timestamp,
    ) -> Result<Self, String> {
        let trust = ca_file.map(|path| TrustStore { source: TlsSource::File(path.into()), password: None });
        let needs_tls = trust.is_some() || !issuer.starts_with("http://");
        let tls = needs_tls.then(|| ClientTls { trust, ..ClientTls::default() }.load(now_ms)).transpose();
        let tls = tls.map_err(|error| format!("cannot load the provider's CAs ({ca_option}): {error}"))?;
        let builder = chronik_http_client::builder(tls.as_ref().map(|tls| &*tls.config));
        // The provider may close an idle connection as a request arrives, and a code cannot be sent twice.
        let builder = builder.map(|builder| builder.pool_max_idle_per_host(0));
        let client = builder.and_then(|builder| builder.timeout(REQUEST_TIMEOUT).build().map_err(root_cause));
        Ok(Self { client: client.map_err(|error| error.to_string())?, ca_option })
    }

    pub(crate) async fn send(self, request: HttpRequest) -> io::Result<HttpResponse> {
        let url = request.uri().to_string();
        self.exchange(&url, request).await.map_err(|error| {
            let remedy = match certificate_error(&error) {
                Some(CertificateError::UnknownIssuer) => {
                    format!("; for a private CA, set {}", self.ca_option)
                }
                _ => String::new(),
            };
            io::Error::other(format!("{}: {error}{remedy}", shown(&url)))
        })
    }

    async fn exchange(&self, url: &str, request: HttpRequest) -> io::Result<HttpResponse> {
        secure_url(url).map_err(io::Error::other)?;
        let request = request.try_into().map_err(root_cause)?;
        let mut response = self.client.execute(request).await.map_err(root_cause)?;
        let mut whole = HttpResponse::new(read_body(&mut response, RESPONSE_BYTES_MAX).await?);
        *whole.status_mut() = response.status();
        *whole.headers_mut() = std::mem::take(response.headers_mut());
        Ok(whole)
    }
}

impl AsyncHttpClient<'_> for ProviderTransport {
    type Error = io::Error;
    type Future = BoxFuture<io::Result<HttpResponse>>;

    fn call(&self, request: HttpRequest) -> Self::Future {
        Box::pin(self.clone().send(request))
    }
}

#[cfg(test)]
mod tests {
    use openidconnect::http::Request;
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;

    use super::{ProviderTransport, secure_url};

    #[tokio::test]
    async fn a_request_does_not_fail_because_the_provider_closes_an_idle_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/token", listener.local_addr().unwrap());
        tokio::spawn(async move {
            loop {
                let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
                while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
                lines.get_mut().write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
                // The connection's idle time ends just as another request arrives.
                let _ = lines.next_line().await;
            }
        });
        let transport = ProviderTransport::new(&url, None, "", 0).unwrap();
        for _ in 0..2 {
            let request = Request::post(&url).body(Vec::new()).unwrap();
            assert_eq!(transport.clone().send(request).await.unwrap().status(), 204);
            tokio::task::yield_now().await;
        }
    }

    #[test]
    fn credentials_travel_only_encrypted_or_on_this_machine() {
        for url in
            ["https://id.example/realms/a", "http://localhost:1", "http://127.0.0.2", "http://[::1]:1/a"]
        {
            assert!(secure_url(url).is_ok(), "{url}");
        }
        for url in [
            "id.example",
            "http://id.example",
            "http://localhost.example",
            "http://10.0.0.1",
            "https://a:b@id.example",
            "javascript:alert(1)",
            "file:///etc/passwd",
        ] {
            assert!(secure_url(url).is_err(), "{url}");
        }
    }
}
