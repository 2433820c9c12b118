//! Carries the nodes' requests to the modelled source, over their routes to the clients.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{BoxFuture, KafkaApi, NodeId};
use chronik_broker::SourceConnector;
use chronik_protocol::ApiKey;

use super::handlers::ModelBroker;
use super::{BROKERS, ModelSource};
use crate::host::executor::current_node;
use crate::host::network::{CLIENTS, arrival_us};
use crate::host::tasks::spawn;
use crate::host::time::{sleep_until, timeout};
use crate::host::{chance, pick, trace};

thread_local!(static SOURCE: Cell<Option<&'static ModelSource>> = const { Cell::new(None) });

/// Replaces the source at the only address.
pub fn listen(source: &'static ModelSource) {
    SOURCE.set(Some(source));
}

/// Leads every address to the model. No socket is ever opened.
pub fn connector() -> SourceConnector {
    SourceConnector::within(|_| {
        Some(Arc::new(ModelConnection { bootstrap: pick(&BROKERS) }) as Arc<dyn KafkaApi>)
    })
}

struct ModelConnection {
    bootstrap: NodeId,
}

impl KafkaApi for ModelConnection {
    fn send_request(
        &self,
        broker: Option<NodeId>,
        request: Bytes,
        limit: Duration,
    ) -> BoxFuture<Result<Bytes, String>> {
        // The request also arrives if its sender exits meanwhile.
        let response = spawn(exchange(current_node(), broker.unwrap_or(self.bootstrap), request));
        Box::pin(async move {
            let response = timeout(limit.as_millis() as u64, response).await;
            response.and_then(Result::ok).flatten().ok_or_else(|| "simulated outage".to_owned())
        })
    }
}

async fn exchange(node: NodeId, id: NodeId, request: Bytes) -> Option<Bytes> {
    let source = SOURCE.get()?;
    sleep_until(arrival_us(node, CLIENTS)).await;
    let broker = source.is_up(id).then_some(ModelBroker { source, id })?;
    let is_certain = source.is_reliable.get() && request.starts_with(&ApiKey::Produce.code().to_be_bytes());
    let response = broker.handle(request).await;
    trace::record(&response);
    sleep_until(arrival_us(CLIENTS, node)).await;
    (is_certain || (source.is_up(id) && (source.is_reliable.get() || chance(99)))).then_some(response)
}
