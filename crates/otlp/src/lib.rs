//! Exports produce request traces and all metrics to a collector, using OTLP over HTTP. Requires the `otlp` feature,
//! and a collector configured by `otlp.endpoint` or OpenTelemetry's environment variables.
//!
//! Exporting never blocks requests. A trace is built after its response was sent, and a library thread exports traces
//! and metrics later. Traces that the collector does not accept are dropped.

mod client;
mod endpoints;
mod metrics;
mod reading;

use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use chronik_metrics::Section;
use opentelemetry::trace::{Span, SpanKind, TraceContextExt, Tracer, TracerProvider};
use opentelemetry::{Context, Key, KeyValue};
use opentelemetry_otlp::{ExporterBuildError, SpanExporter, WithExportConfig, WithHttpConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::metrics::SdkMeterProvider;
use opentelemetry_sdk::trace::{SdkTracer, SdkTracerProvider};

use client::{BadEndpoint, CollectorClient};
pub use endpoints::{CollectorEndpoint, Endpoints};

/// Exporter options.
pub struct OtlpOptions {
    /// The collector endpoints.
    pub endpoints: Endpoints,
    /// This node's id, for the collector.
    pub node_id: i32,
    /// The node's version.
    pub version: &'static str,
    /// The export interval for metrics.
    pub metrics_interval: Duration,
    /// All metric families.
    pub sections: Vec<Section>,
    /// The maximum number of series of the families that may exceed the library's default of 2,000, by name.
    pub cardinality_limits: Vec<(&'static str, usize)>,
    /// Returns the current metrics as OpenMetrics text.
    pub page: Box<dyn Fn() -> String + Send + Sync>,
    /// The runtime for connections to the collector.
    pub runtime: tokio::runtime::Handle,
}

/// Why the exporter cannot start.
#[derive(Debug, thiserror::Error)]
pub enum OtlpError {
    /// The endpoint is not valid.
    #[error(transparent)]
    Endpoint(#[from] BadEndpoint),
    /// The HTTP client cannot be built.
    #[error("cannot export traces and metrics: {0}")]
    Client(std::io::Error),
    /// The library failed to build an exporter.
    #[error("cannot export traces and metrics: {0}")]
    Exporter(#[from] ExporterBuildError),
}

/// Exports until it is dropped or stopped.
pub struct Exporter {
    traces: SdkTracerProvider,
    tracer: SdkTracer,
    metrics: SdkMeterProvider,
}

/// Builds the OpenTelemetry resource. The environment (`OTEL_SERVICE_NAME`, `OTEL_RESOURCE_ATTRIBUTES`) overrides these
/// values.
fn resource(node_id: i32, version: &'static str) -> Resource {
    let provided = Resource::builder().build();
    let own = [
        KeyValue::new("service.name", "chronik"),
        KeyValue::new("service.version", version),
        KeyValue::new("service.instance.id", i64::from(node_id)),
    ];
    let is_set =
        |key: &Key| provided.get(key).is_some_and(|value| !value.as_str().starts_with("unknown_service"));
    let missing: Vec<KeyValue> = own.into_iter().filter(|one| !is_set(&one.key)).collect();
    Resource::builder().with_attributes(missing).build()
}

impl Exporter {
    /// Starts exporting.
    ///
    /// # Errors
    /// Fails if an endpoint is invalid. An unreachable collector is only logged later.
    pub fn start(options: OtlpOptions) -> Result<Self, OtlpError> {
        let OtlpOptions {
            endpoints,
            node_id,
            version,
            metrics_interval,
            sections,
            cardinality_limits,
            page,
            runtime,
        } = options;
        endpoints.iter().try_for_each(client::check)?;
        let client = CollectorClient::new(runtime).map_err(OtlpError::Client)?;
        let resource = resource(node_id, version);
        let mut traces = SdkTracerProvider::builder().with_resource(resource.clone());
        if let Some(endpoint) = endpoints.traces {
            let exporter = SpanExporter::builder()
                .with_http()
                .with_http_client(client.clone())
                .with_endpoint(endpoint.url)
                .build()?;
            traces = traces.with_batch_exporter(exporter);
        }
        let traces = traces.build();
        let metrics = metrics::start(
            client,
            endpoints.metrics,
            resource,
            metrics_interval,
            &sections,
            cardinality_limits,
            page,
        )?;
        let tracer = traces.tracer("chronik");
        Ok(Self { traces, tracer, metrics })
    }

    /// Records the trace of a completed produce request from `peer`, given its start time and the microseconds after
    /// which each stage ended.
    pub fn produced(
        &self,
        began: SystemTime,
        peer: SocketAddr,
        stages: impl IntoIterator<Item = (&'static str, u64)>,
    ) {
        let attributes = [
            KeyValue::new("client.address", peer.ip().to_string()),
            KeyValue::new("client.port", i64::from(peer.port())),
        ];
        let request = self
            .tracer
            .span_builder("Produce")
            .with_kind(SpanKind::Server)
            .with_start_time(began)
            .with_attributes(attributes)
            .start(&self.tracer);
        let context = Context::new().with_span(request);
        let mut at = began;
        for (stage, end_us) in stages {
            let end = began + Duration::from_micros(end_us);
            let builder = self.tracer.span_builder(stage).with_start_time(at);
            builder.start_with_context(&self.tracer, &context).end_with_timestamp(end);
            at = end;
        }
        context.span().end_with_timestamp(at);
    }

    /// Flushes pending data. Blocks for at most five seconds.
    pub fn stop(&self) {
        for stopped in [self.traces.shutdown(), self.metrics.shutdown()] {
            if let Err(error) = stopped {
                tracing::warn!(%error, "failed to flush OTLP traces and metrics on shutdown");
            }
        }
    }
}
