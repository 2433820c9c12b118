//! The exporter's HTTP client: one connection per request, on the node's runtime.

use std::io;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use chronik_http_client::{read_body, root_cause};
use opentelemetry_http::{HttpClient, HttpError, Request, Response};
use reqwest::{Client, Url};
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
    client: Client,
    runtime: Handle,
}

impl CollectorClient {
    pub(crate) fn new(runtime: Handle) -> io::Result<Self> {
        let builder = chronik_http_client::builder(None)?.timeout(TIME_LIMIT).pool_max_idle_per_host(0);
        Ok(Self { client: builder.build().map_err(root_cause)?, runtime })
    }
}

/// Validates an endpoint.
pub(crate) fn check(endpoint: &CollectorEndpoint) -> Result<(), BadEndpoint> {
    match Url::parse(&endpoint.url) {
        Ok(url) if url.scheme() == "http" => Ok(()),
        _ => Err(BadEndpoint { from: endpoint.from, url: endpoint.url.clone() }),
    }
}

#[async_trait]
impl HttpClient for CollectorClient {
    /// The library calls this from its own threads, which have no runtime.
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        Ok(self.runtime.spawn(exchange(self.client.clone(), request)).await??)
    }
}

async fn exchange(client: Client, request: Request<Bytes>) -> io::Result<Response<Bytes>> {
    let request = reqwest::Request::try_from(request).map_err(root_cause)?;
    let mut received = client.execute(request).await.map_err(root_cause)?;
    let mut response = Response::new(Bytes::from(read_body(&mut received, RESPONSE_BYTES_MAX).await?));
    *response.status_mut() = received.status();
    *response.headers_mut() = received.headers().clone();
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_addresses() {
        for good in ["http://127.0.0.1:4318/v1/traces", "http://collector"] {
            assert!(check(&CollectorEndpoint { url: good.to_owned(), from: "otlp.endpoint" }).is_ok());
        }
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
