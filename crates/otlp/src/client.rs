//! Sends the requests of one signal to the collector, retries them, and logs failures.

use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik_base::{Backoff, KeyedLogLimiter, LogKeyOverflow};
use chronik_http_client::{read_body, root_cause};
use flate2::Compression;
use flate2::write::GzEncoder;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceResponse;
use prost::Message;
use reqwest::header::{CONTENT_ENCODING, CONTENT_TYPE, RETRY_AFTER};
use reqwest::{Client, Url};
use tokio::sync::watch;

use crate::endpoints::CollectorEndpoint;

/// The delays between the attempts of one export.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::MAX);

/// No retry starts later than this after the first attempt.
const RETRY_PERIOD: Duration = Duration::from_secs(30);

/// How often a lasting failure is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The maximum size of a collector's response, in bytes.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Why the exporter cannot start.
#[derive(Debug, thiserror::Error)]
pub enum OtlpError {
    /// The endpoint is not valid.
    #[error(
        "{from} = {url:?}: expected http://HOST:PORT, such as http://127.0.0.1:4318 (TLS is not supported)"
    )]
    Endpoint {
        /// The setting or the environment variable.
        from: &'static str,
        /// The rejected URL.
        url: String,
    },
    /// The HTTP client cannot be built.
    #[error("cannot export traces and metrics: {0}")]
    Client(#[from] io::Error),
}

/// A failed attempt.
struct ExportFailure {
    cause: String,
    /// The shortest delay before a retry; `None` if OTLP forbids one.
    retry_after: Option<Duration>,
}

impl From<io::Error> for ExportFailure {
    fn from(error: io::Error) -> Self {
        Self { cause: error.to_string(), retry_after: Some(Duration::ZERO) }
    }
}

/// Uses one connection per request.
#[derive(Debug)]
pub(crate) struct CollectorClient {
    client: Client,
    endpoint: CollectorEndpoint,
    stopping: watch::Receiver<bool>,
    started: Instant,
    warnings: KeyedLogLimiter,
    has_warned: AtomicBool,
}

impl CollectorClient {
    pub(crate) fn new(
        endpoint: CollectorEndpoint,
        stopping: watch::Receiver<bool>,
    ) -> Result<Self, OtlpError> {
        if !Url::parse(&endpoint.url).is_ok_and(|url| url.scheme() == "http") {
            return Err(OtlpError::Endpoint { from: endpoint.from, url: endpoint.redacted_url() });
        }
        let builder = chronik_http_client::builder(None)?
            .default_headers(endpoint.requests.headers.clone())
            .timeout(endpoint.requests.timeout)
            .pool_max_idle_per_host(0);
        Ok(Self {
            client: builder.build().map_err(root_cause)?,
            endpoint,
            stopping,
            started: Instant::now(),
            warnings: KeyedLogLimiter::new(LOG_INTERVAL, 2, LogKeyOverflow::Share),
            has_warned: AtomicBool::new(false),
        })
    }

    /// Encodes and compresses a request. That takes too long for a worker thread.
    pub(crate) fn encode(&self, request: &impl Message) -> Bytes {
        let plain = request.encode_to_vec();
        if !self.endpoint.requests.uses_gzip {
            return plain.into();
        }
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        // Writing to a vector can't fail.
        encoder.write_all(&plain).and_then(|()| encoder.finish()).unwrap_or_default().into()
    }

    /// Waits for `delay`, or until the exporter is stopped or dropped. Returns whether it still runs.
    pub(crate) async fn pause(&self, delay: Duration) -> bool {
        let mut stopping = self.stopping.clone();
        tokio::time::timeout(delay, stopping.wait_for(|is_stopping| *is_stopping)).await.is_err()
    }

    /// Sends the result of [`Self::encode`]. Returns false if the collector stayed unavailable.
    pub(crate) async fn send(&self, body: Bytes) -> bool {
        let (began, mut backoff) = (Instant::now(), BACKOFF);
        while let Err(ExportFailure { cause, retry_after }) = self.attempt(body.clone()).await {
            let Some(retry_after) = retry_after else {
                self.warn(&cause, "dropped");
                return true;
            };
            // The jitter keeps the nodes from retrying together.
            let delay = retry_after
                .max(backoff.on_failure() + Duration::from_millis(chronik_base::random::u64() % 250));
            let is_in_time = delay < RETRY_PERIOD.saturating_sub(began.elapsed());
            if is_in_time {
                self.warn(&cause, "retrying");
            }
            if !is_in_time || !self.pause(delay).await {
                self.warn(&cause, "dropped");
                return false;
            }
        }
        if self.has_warned.swap(false, Ordering::Relaxed) {
            tracing::info!(endpoint = %self.endpoint.redacted_url(), "OTLP export recovered");
        }
        true
    }

    async fn attempt(&self, body: Bytes) -> Result<(), ExportFailure> {
        let mut request = self.client.post(&self.endpoint.url).header(CONTENT_TYPE, "application/x-protobuf");
        if self.endpoint.requests.uses_gzip {
            request = request.header(CONTENT_ENCODING, "gzip");
        }
        let mut response = request.body(body).send().await.map_err(root_cause)?;
        let status = response.status();
        if status.is_success() {
            // A retry would duplicate what the collector has accepted.
            return check_accepted(&read_body(&mut response, RESPONSE_BYTES_MAX).await.unwrap_or_default());
        }
        let seconds = response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
        let is_retriable = matches!(status.as_u16(), 429 | 502..=504);
        Err(ExportFailure {
            cause: format!("HTTP {status}"),
            retry_after: is_retriable.then(|| Duration::from_secs(seconds.unwrap_or(0))),
        })
    }

    fn warn(&self, error: &str, outcome: &str) {
        if let Some(suppressed) = self.warnings.allow(outcome, "", self.started.elapsed()) {
            self.has_warned.store(true, Ordering::Relaxed);
            tracing::warn!(
                endpoint = %self.endpoint.redacted_url(),
                setting = self.endpoint.from,
                error,
                outcome,
                suppressed,
                "OTLP export failed; check that the collector accepts OTLP over HTTP at this endpoint"
            );
        }
    }
}

/// Fails if a response reports a partial success. The responses for metrics and traces have the same encoding.
fn check_accepted(response: &[u8]) -> Result<(), ExportFailure> {
    match ExportMetricsServiceResponse::decode(response).ok().and_then(|response| response.partial_success) {
        Some(partial) if partial.rejected_data_points > 0 => Err(ExportFailure {
            cause: format!(
                "the collector rejected {} items: {:.500}",
                partial.rejected_data_points, partial.error_message
            ),
            retry_after: None,
        }),
        _ => Ok(()),
    }
}
