//! Exports the batches of spans that the library's thread collects.

use std::fmt;
use std::sync::Arc;

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::transform::trace::tonic::group_spans_by_resource_and_scope;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SpanData, SpanExporter};
use tokio::runtime::Handle;

use crate::client::CollectorClient;
use crate::resource::NodeResource;

pub(crate) struct TraceExport {
    pub(crate) client: Arc<CollectorClient>,
    pub(crate) resource: Arc<NodeResource>,
    /// The library's thread has no runtime.
    pub(crate) runtime: Handle,
}

impl fmt::Debug for TraceExport {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("TraceExport").finish_non_exhaustive()
    }
}

impl SpanExporter for TraceExport {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let resource_spans = group_spans_by_resource_and_scope(batch, &self.resource.attributes());
        let body = self.client.encode(&ExportTraceServiceRequest { resource_spans });
        let client = self.client.clone();
        // The client logs a failure, which the library would only discard.
        let _ = self.runtime.spawn(async move { client.send(body).await }).await;
        Ok(())
    }
}
