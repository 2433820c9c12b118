//! The exporter's HTTP client: one connection per request, on the node's runtime.

use std::error::Error;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1;
use hyper::header::HOST;
use hyper::http::{HeaderValue, Uri};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use opentelemetry_http::{HttpClient, HttpError};
use tokio::net::TcpStream;
use tokio::runtime::Handle;

use crate::endpoints::CollectorEndpoint;

/// The timeout of one request to the collector: 10 s.
const TIME_LIMIT: Duration = Duration::from_secs(10);

/// The maximum size of a collector's response, in bytes.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// An invalid collector address.
#[derive(Debug, thiserror::Error)]
#[error("{from} = {url:?}: expected http://HOST:PORT, such as http://127.0.0.1:4318 (TLS is not supported)")]
pub struct BadEndpoint {
    from: &'static str,
    url: String,
}

/// Sends each request to the address in its URI.
#[derive(Clone, Debug)]
pub(crate) struct CollectorClient {
    runtime: Handle,
}

impl CollectorClient {
    pub(crate) fn new(runtime: Handle) -> Self {
        Self { runtime }
    }
}

/// Validates an endpoint.
pub(crate) fn check(endpoint: &CollectorEndpoint) -> Result<(), BadEndpoint> {
    match endpoint.url.parse::<Uri>() {
        Ok(uri) if address(&uri).is_some() => Ok(()),
        _ => Err(BadEndpoint { from: endpoint.from, url: endpoint.url.clone() }),
    }
}

/// Returns the address to connect to, as HOST:PORT.
fn address(uri: &Uri) -> Option<String> {
    let authority = uri.authority().filter(|_| uri.scheme_str() == Some("http"))?;
    Some(format!("{}:{}", authority.host(), authority.port_u16().unwrap_or(80)))
}

#[async_trait]
impl HttpClient for CollectorClient {
    /// The library calls this from its own threads, which have no runtime.
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let task =
            self.runtime.spawn(async move { tokio::time::timeout(TIME_LIMIT, exchange(request)).await });
        task.await??
    }
}

async fn exchange(request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
    let (mut parts, body) = request.into_parts();
    let address = address(&parts.uri).ok_or("no address to connect to")?;
    let host = HeaderValue::from_str(parts.uri.authority().map_or("", |authority| authority.as_str()))?;
    let stream = TcpStream::connect(address).await?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    if let Some(path) = parts.uri.path_and_query() {
        parts.uri = Uri::from(path.clone());
    }
    parts.headers.insert(HOST, host);
    let work = async {
        let response = sender.send_request(Request::from_parts(parts, Full::new(body))).await?;
        let (parts, body) = response.into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await?.to_bytes();
        Ok::<_, Box<dyn Error + Send + Sync>>(Response::from_parts(parts, body))
    };
    // Poll the connection until the response arrives. How it ends afterwards is irrelevant.
    tokio::pin!(work);
    tokio::pin!(connection);
    tokio::select! {
        response = &mut work => response,
        _ = &mut connection => work.await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_addresses() {
        let found = |url: &str| url.parse().ok().and_then(|uri| address(&uri));
        assert_eq!(found("http://127.0.0.1:4318/v1/traces").as_deref(), Some("127.0.0.1:4318"));
        assert_eq!(found("http://collector").as_deref(), Some("collector:80"));
        for bad in ["https://collector:4318", "collector:4318", "127.0.0.1", "", "http://"] {
            let error = check(&CollectorEndpoint { url: bad.to_owned(), from: "otlp.endpoint" })
                .unwrap_err()
                .to_string();
            assert!(
                error.starts_with("otlp.endpoint") && error.contains("expected http://HOST:PORT"),
                "{error}"
            );
        }
    }
}
