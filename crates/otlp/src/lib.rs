//! Exports produce request traces and all metrics to a collector, using OTLP over HTTP. Requires the `otlp` feature,
//! and a collector configured by `otlp.endpoint` or OpenTelemetry's environment variables.
//!
//! Exporting never blocks requests. A trace is built after its response was sent, and a library thread exports it later.
//! That thread's queue is bounded, so traces are dropped while the collector is unavailable.

mod client;
mod endpoints;
mod metrics;
mod points;
mod reading;
mod request_options;
mod resource;
mod traces;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use chronik_metrics::Section;
use opentelemetry::trace::{Span, SpanKind, TraceContextExt, Tracer, TracerProvider};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::trace::{SdkTracer, SdkTracerProvider};
use tokio::runtime::Handle;
use tokio::sync::watch;

use client::CollectorClient;
pub use client::OtlpError;
pub use endpoints::{CollectorEndpoint, Endpoints};
use metrics::MetricExport;
pub use resource::ClusterIdSource;
use resource::NodeResource;
use traces::TraceExport;

/// How long a shutdown waits for the last traces and metrics together.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// Exporter options.
pub struct OtlpOptions {
    /// The collector endpoints.
    pub endpoints: Endpoints,
    /// This node's id, for the collector.
    pub node_id: i32,
    /// Distinguishes this node from those with the same id in other clusters.
    pub cluster_id: ClusterIdSource,
    /// The node's version.
    pub version: &'static str,
    /// The export interval for metrics.
    pub metrics_interval: Duration,
    /// All metric families.
    pub sections: Vec<Section>,
    /// Returns the current metrics as OpenMetrics text.
    pub page: Box<dyn Fn() -> String + Send + Sync>,
    /// The runtime for connections to the collector.
    pub runtime: Handle,
}

/// Exports until it is dropped or stopped.
pub struct Exporter {
    traces: SdkTracerProvider,
    tracer: SdkTracer,
    /// Each signal holds a receiver until its last export has ended.
    stopping: watch::Sender<bool>,
    runtime: Handle,
}

impl Exporter {
    /// Starts exporting.
    ///
    /// # Errors
    /// Fails if an endpoint is invalid. An unreachable collector is only logged later.
    pub fn start(options: OtlpOptions) -> Result<Self, OtlpError> {
        let OtlpOptions { endpoints, sections, page, runtime, .. } = options;
        let stopping = watch::Sender::new(false);
        let client = |endpoint| CollectorClient::new(endpoint, stopping.subscribe());
        let trace_client = endpoints.traces.map(client).transpose()?;
        let metric_client = endpoints.metrics.map(client).transpose()?;
        let resource = Arc::new(NodeResource::new(options.node_id, options.version, options.cluster_id));
        let mut traces = SdkTracerProvider::builder();
        if let Some(client) = trace_client.map(Arc::new) {
            let export = TraceExport { client, resource: resource.clone(), runtime: runtime.clone() };
            traces = traces.with_batch_exporter(export);
        }
        if let Some(client) = metric_client {
            let export = MetricExport { client, resource, sections, page, started: SystemTime::now() };
            runtime.spawn(Arc::new(export).run(options.metrics_interval));
        }
        let traces = traces.build();
        Ok(Self { tracer: traces.tracer("chronik"), traces, stopping, runtime })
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

    /// Flushes pending data, without retries. Blocks for at most one second, so a worker thread must not call it.
    pub fn stop(&self) {
        let deadline = Instant::now() + STOP_TIMEOUT;
        self.stopping.send_replace(true);
        let traces = self.traces.shutdown_with_timeout(STOP_TIMEOUT);
        let ended = async { tokio::time::timeout_at(deadline.into(), self.stopping.closed()).await };
        if self.runtime.block_on(ended).is_err() || traces.is_err() {
            tracing::warn!(timeout = ?STOP_TIMEOUT, "failed to flush OTLP traces and metrics on shutdown");
        }
    }
}
