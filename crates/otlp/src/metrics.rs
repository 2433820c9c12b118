//! Exports the node's metrics periodically.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use chronik_metrics::Section;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::common::v1::InstrumentationScope;
use opentelemetry_proto::tonic::metrics::v1::{Metric, ResourceMetrics, ScopeMetrics};
use opentelemetry_proto::tonic::resource::v1::Resource;
use prost::Message;

use crate::client::CollectorClient;
use crate::points::ExpositionPoints;
use crate::resource::NodeResource;

/// A request is complete at this size. Collectors reject large ones, by default those above 20 MiB.
const REQUEST_BYTES: usize = 1 << 20;

pub(crate) struct MetricExport {
    pub(crate) client: CollectorClient,
    pub(crate) resource: Arc<NodeResource>,
    pub(crate) sections: Vec<Section>,
    pub(crate) page: Box<dyn Fn() -> String + Send + Sync>,
    pub(crate) started: SystemTime,
}

impl MetricExport {
    /// Exports every `interval`, and once more when the exporter stops.
    pub(crate) async fn run(self: Arc<Self>, interval: Duration) {
        let (mut is_running, mut previous) = (true, Instant::now());
        while is_running {
            is_running = self.client.pause(interval.saturating_sub(previous.elapsed())).await;
            previous = Instant::now();
            let export = self.clone();
            for body in chronik_tasks::spawn_blocking(move || export.bodies()).await.unwrap_or_default() {
                // The values are cumulative, so the next export makes up for the rest.
                if !self.client.send(body).await {
                    break;
                }
            }
        }
    }

    fn bodies(&self) -> Vec<Bytes> {
        let points = ExpositionPoints::new(&(self.page)(), self.started, SystemTime::now());
        let families = self.sections.iter().flat_map(|section| section.families);
        let families = families.flat_map(|family| [Some(**family), family.deprecated()]).flatten();
        let mut metrics = families.flat_map(|family| points.metrics(&family)).peekable();
        let mut bodies = Vec::new();
        while metrics.peek().is_some() {
            let (mut batch, mut bytes) = (Vec::new(), 0);
            while let Some(metric) = metrics.next_if(|_| bytes < REQUEST_BYTES) {
                bytes += metric.encoded_len();
                batch.push(metric);
            }
            bodies.push(self.client.encode(&self.request(batch)));
        }
        bodies
    }

    fn request(&self, metrics: Vec<Metric>) -> ExportMetricsServiceRequest {
        let scope = InstrumentationScope { name: "chronik".to_owned(), ..Default::default() };
        let resource = Resource { attributes: self.resource.attributes().attributes.0, ..Default::default() };
        ExportMetricsServiceRequest {
            resource_metrics: vec![ResourceMetrics {
                resource: Some(resource),
                scope_metrics: vec![ScopeMetrics { scope: Some(scope), metrics, ..Default::default() }],
                ..Default::default()
            }],
        }
    }
}
