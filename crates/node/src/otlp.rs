//! OTLP export of traces and metrics (`otlp.endpoint`, or the standard OpenTelemetry environment variables). Requires
//! the `otlp` feature. Without it the setting is rejected, while the variables only cause a warning because they may be
//! meant for other programs.

use std::sync::Arc;

use chronik_broker::Broker;
use chronik_config::NodeConfig;

use crate::start_error::StartError;
use crate::status::NodeStatusSource;

/// Exports traces and metrics until it is stopped.
pub(crate) struct Export {
    #[cfg(feature = "otlp")]
    exporter: Arc<chronik_otlp::Exporter>,
}

#[cfg(feature = "otlp")]
impl Export {
    /// Starts the export, if it is configured.
    pub(crate) fn start(
        config: &NodeConfig,
        broker: &Arc<Broker>,
        status: &Arc<NodeStatusSource>,
    ) -> Result<Option<Self>, StartError> {
        let variable = |name: &str| std::env::var(name).ok();
        let endpoints = chronik_otlp::Endpoints::find(config.otlp_endpoint.as_deref(), variable);
        let destinations = endpoints.iter().map(|one| format!("{} ({})", one.redacted_url(), one.from));
        let destinations = destinations.collect::<Vec<_>>().join(" and ");
        if destinations.is_empty() {
            return Ok(None);
        }
        let sections = status.services.metric_sections();
        // An export that outlasts the shutdown must not keep the node's files open.
        let (status, weak_broker) = (Arc::downgrade(status), Arc::downgrade(broker));
        let has_traces = endpoints.traces.is_some();
        let started = chronik_otlp::Exporter::start(chronik_otlp::OtlpOptions {
            endpoints,
            node_id: broker.node_id(),
            cluster_id: Box::new(move || {
                let id = weak_broker.upgrade()?.quorum().image().cluster_id();
                (!id.is_zero()).then_some(id)
            }),
            version: env!("CARGO_PKG_VERSION"),
            metrics_interval: std::time::Duration::from_millis(config.otlp_metrics_interval_ms),
            sections,
            page: Box::new(move || {
                status.upgrade().map(|status| chronik_http::NodeStatus::metrics(&*status)).unwrap_or_default()
            }),
            runtime: tokio::runtime::Handle::current(),
        });
        let exporter = match started {
            Ok(exporter) => Arc::new(exporter),
            Err(error) if config.otlp_endpoint.is_some() => {
                return Err(StartError::Config(error.to_string()));
            }
            Err(error) => {
                // The variables may be meant for other programs on the machine, so an error must not keep the
                // node from starting.
                tracing::warn!(%error, "OTLP export of traces and metrics is disabled");
                return Ok(None);
            }
        };
        if has_traces {
            broker.set_traces(Arc::new(OtlpTraceSink(exporter.clone())), config.otlp_trace_every);
        }
        tracing::info!(endpoint = %destinations, trace_every = config.otlp_trace_every, "exporting metrics and sampled produce traces over OTLP");
        Ok(Some(Self { exporter }))
    }

    /// Flushes the remaining data, for at most a second. Blocks the thread.
    pub(crate) fn stop(self) {
        self.exporter.stop();
    }
}

/// Receives the traced produce requests.
#[cfg(feature = "otlp")]
struct OtlpTraceSink(Arc<chronik_otlp::Exporter>);

#[cfg(feature = "otlp")]
impl chronik_broker::TraceSink for OtlpTraceSink {
    fn produced(&self, trace: chronik_broker::ProduceTrace) {
        let stages = chronik_broker::STAGES.into_iter().zip(trace.ends_us);
        self.0.produced(trace.began, trace.peer, stages);
    }
}

#[cfg(not(feature = "otlp"))]
impl Export {
    /// Rejects the setting, which this binary does not support.
    pub(crate) fn start(
        config: &NodeConfig,
        _: &Arc<Broker>,
        _: &Arc<NodeStatusSource>,
    ) -> Result<Option<Self>, StartError> {
        match &config.otlp_endpoint {
            None => {
                const VARIABLE: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";
                if let Some(endpoint) = std::env::var_os(VARIABLE).filter(|endpoint| !endpoint.is_empty()) {
                    tracing::warn!(
                        variable = VARIABLE,
                        ?endpoint,
                        "this binary cannot export traces and metrics; build it with `--features otlp`"
                    );
                }
                Ok(None)
            }
            Some(_) => Err(StartError::Config(String::from(
                "otlp.endpoint is set, but this binary cannot export traces; build it with \
                 `--features otlp`, or remove the setting",
            ))),
        }
    }

    /// There is nothing to send.
    pub(crate) fn stop(self) {}
}
