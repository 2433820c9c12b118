//! Downloads the JWKS from the identity provider's web server.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use chronik_client::HttpUrl;
use http_body_util::{BodyExt, Empty};
use hyper::Request;
use hyper::body::Incoming;
use hyper::header::{ACCEPT, HOST, LOCATION, USER_AGENT};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{CertificateError, ClientConfig, Error};

use super::TRUST_STORE_SETTING;

/// The maximum number of redirects to follow.
const MAX_REDIRECTS: usize = 5;

enum DownloadResponse {
    Body(Vec<u8>),
    Redirect(String),
}

/// The body that a GET of `url` returns. Redirects are followed unless they change the scheme, as in Java. No
/// credentials are sent. The caller sets the timeout.
///
/// # Errors
/// The cause, for the log: no connection, a status other than success, or a body of more than `max_bytes`.
pub(super) async fn download(
    tls: Option<&Arc<ClientConfig>>,
    url: &HttpUrl,
    max_bytes: usize,
) -> Result<Vec<u8>, String> {
    let mut url = url.clone();
    for _ in 0..=MAX_REDIRECTS {
        match get(tls, &url, max_bytes).await.map_err(|problem| format!("{}: {problem}", url.address))? {
            DownloadResponse::Body(body) => return Ok(body),
            DownloadResponse::Redirect(location) => {
                url = redirected(&url, &location).ok_or_else(|| {
                    format!("the server redirects to {location:.200}, which has another scheme or is relative: configure the final URL")
                })?;
            }
        }
    }
    Err(format!("the server redirects more than {MAX_REDIRECTS} times: configure the final URL"))
}

fn redirected(from: &HttpUrl, location: &str) -> Option<HttpUrl> {
    if location.starts_with('/') && !location.starts_with("//") {
        return Some(HttpUrl { path: location.to_owned(), ..from.clone() });
    }
    HttpUrl::parse(location).filter(|to| to.is_tls == from.is_tls)
}

/// The `Host` header. Virtual hosts often don't match a name with the scheme's default port.
fn host(url: &HttpUrl) -> &str {
    url.address.strip_suffix(if url.is_tls { ":443" } else { ":80" }).unwrap_or(&url.address)
}

async fn get(
    tls: Option<&Arc<ClientConfig>>,
    url: &HttpUrl,
    max_bytes: usize,
) -> Result<DownloadResponse, String> {
    let stream = TcpStream::connect(&url.address).await.map_err(|error| error.to_string())?;
    let Some(config) = tls else { return exchange(stream, url, max_bytes).await };
    let name = url.address.rsplit_once(':').map_or("", |(name, _)| name).trim_matches(['[', ']']);
    let name = ServerName::try_from(name.to_owned()).map_err(|error| error.to_string())?;
    let stream = TlsConnector::from(config.clone()).connect(name, stream).await;
    exchange(stream.map_err(handshake_problem)?, url, max_bytes).await
}

fn handshake_problem(error: io::Error) -> String {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature)) => {
            format!(
                "the server's certificate is not trusted ({error}): add the provider's CA to {TRUST_STORE_SETTING}"
            )
        }
        _ => format!("the TLS handshake failed: {error}"),
    }
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    url: &HttpUrl,
    max_bytes: usize,
) -> Result<DownloadResponse, String> {
    let request = Request::get(&url.path)
        .header(HOST, host(url))
        .header(ACCEPT, "application/json, */*")
        // Web application firewalls reject requests without one.
        .header(USER_AGENT, concat!("chronik/", env!("CARGO_PKG_VERSION")))
        .body(Empty::<Bytes>::new())
        .map_err(|error| error.to_string())?;
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = handshake.map_err(|error| error.to_string())?;
    let exchange = async {
        let response = sender.send_request(request).await.map_err(|error| error.to_string())?;
        let status = response.status();
        let location = response.headers().get(LOCATION).and_then(|value| value.to_str().ok());
        if let Some(location) = location.filter(|_| status.is_redirection()) {
            return Ok(DownloadResponse::Redirect(location.to_owned()));
        }
        if !status.is_success() {
            return Err(format!("the server responded with {status}"));
        }
        read_body(response.into_body(), max_bytes).await.map(DownloadResponse::Body)
    };
    // The connection must be polled until the response is complete. How it ends afterwards doesn't matter.
    tokio::pin!(exchange);
    tokio::select! {
        response = &mut exchange => response,
        _ = connection => exchange.await,
    }
}

async fn read_body(mut body: Incoming, max_bytes: usize) -> Result<Vec<u8>, String> {
    let is_eof = |error: &hyper::Error| {
        let cause = std::error::Error::source(error).and_then(|cause| cause.downcast_ref::<io::Error>());
        cause.is_some_and(|cause| cause.kind() == io::ErrorKind::UnexpectedEof)
    };
    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await {
        let data = match frame {
            Ok(frame) => frame.into_data().unwrap_or_default(),
            // Some servers end a body by closing the socket, without TLS's close_notify. A JSON object that
            // really was truncated fails to parse.
            Err(error) if is_eof(&error) => break,
            Err(error) => return Err(error.to_string()),
        };
        if bytes.len() + data.len() > max_bytes {
            return Err(format!("the response is larger than {max_bytes} bytes"));
        }
        bytes.extend_from_slice(&data);
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_header_omits_the_default_port() {
        for (url, expected) in [
            ("https://id.example/keys", "id.example"),
            ("http://id.example/keys", "id.example"),
            ("https://id.example:8443/keys", "id.example:8443"),
            ("http://id.example:443/keys", "id.example:443"),
        ] {
            assert_eq!(host(&HttpUrl::parse(url).unwrap()), expected);
        }
    }
}
