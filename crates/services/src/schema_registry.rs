//! Connects the schema registry to the broker, which stores its topic.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::{BoxFuture, Clock};
use chronik_broker::{Bookmark, Broker, SharedRead, SharedTopic, SharedTopicError};
use chronik_node::SystemClock;
use chronik_schema_registry::{
    Log, RegisteredSchemas, Registry, SchemaLogError, SchemaLogPosition, SchemaLogRead, TOPIC,
};

use crate::link_schemas::{LinkSchemas, syncing_link};

/// The schemas topic, as used by the registry.
struct SchemasTopic {
    topic: SharedTopic,
    clock: SystemClock,
}

/// Creates this node's registry. It uses no resources until it gets a request or a topic requires schema validation.
pub(crate) fn registry(broker: &Arc<Broker>) -> Arc<Registry> {
    let topic = SchemasTopic { topic: broker.shared_topic(TOPIC), clock: SystemClock::new() };
    let bytes_max = broker.startup_config().schema_registry_max_bytes;
    let weak = Arc::downgrade(broker);
    let link = move || syncing_link(&weak.upgrade()?.quorum().image());
    let registry = Arc::new(Registry::new(Box::new(topic)).with_max_bytes(bytes_max).with_link(link));
    broker.links().set_schemas(Arc::new(LinkSchemas::new(broker, &registry)));
    broker.set_schemas(Arc::new(RegisteredSchemas(Arc::downgrade(&registry))));
    registry
}

impl Log for SchemasTopic {
    fn read(&self, from: SchemaLogPosition) -> BoxFuture<Result<SchemaLogRead, SchemaLogError>> {
        let topic = self.topic.clone();
        Box::pin(async move {
            Ok(match topic.read(bookmark(from)).await.map_err(log_error)? {
                SharedRead::Missing => SchemaLogRead::Missing,
                SharedRead::Changed => SchemaLogRead::Changed,
                SharedRead::Batches { bytes, next: Bookmark { topic, epoch, offset }, at_end } => {
                    SchemaLogRead::Batches { bytes, next: SchemaLogPosition { topic, epoch, offset }, at_end }
                }
            })
        })
    }

    fn append(&self, at: SchemaLogPosition, batch: Bytes) -> BoxFuture<Result<(), SchemaLogError>> {
        let topic = self.topic.clone();
        Box::pin(async move { topic.append(bookmark(at), batch).await.map_err(log_error) })
    }

    fn create(&self) -> BoxFuture<Result<(), SchemaLogError>> {
        let topic = self.topic.clone();
        Box::pin(async move { topic.create().await.map_err(log_error) })
    }

    fn now_ms(&self) -> i64 {
        self.clock.wall_ms()
    }
}

fn bookmark(SchemaLogPosition { topic, epoch, offset }: SchemaLogPosition) -> Bookmark {
    Bookmark { topic, epoch, offset }
}

fn log_error(error: SharedTopicError) -> SchemaLogError {
    match error {
        SharedTopicError::Overtaken => SchemaLogError::Overtaken,
        SharedTopicError::Refused(problem) => SchemaLogError::Refused(problem),
        SharedTopicError::Unavailable(problem) => SchemaLogError::Unavailable(problem),
        SharedTopicError::Undecided(problem) => SchemaLogError::Undecided(problem),
    }
}
