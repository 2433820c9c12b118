//! Connects the schema registry to the broker, which stores its topic.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::{BoxFuture, Clock};
use chronik_broker::{Bookmark, Broker, SharedRead, SharedTopic, SharedTopicError};
use chronik_schema_registry::{Log, LogError, Position, Read, RegisteredSchemas, Registry, TOPIC};

use crate::clock::SystemClock;

/// The schemas topic, as used by the registry.
struct SchemasTopic {
    topic: SharedTopic,
    clock: SystemClock,
}

/// Creates this node's registry. It uses no resources until it gets a request or a topic requires schema validation.
pub(crate) fn registry(broker: &Broker) -> Arc<Registry> {
    let topic = SchemasTopic { topic: broker.shared_topic(TOPIC), clock: SystemClock::new() };
    let bytes_max = broker.startup_config().schema_registry_max_bytes;
    let registry = Arc::new(Registry::new(Box::new(topic)).with_max_bytes(bytes_max));
    broker.set_schemas(Arc::new(RegisteredSchemas(Arc::downgrade(&registry))));
    registry
}

impl Log for SchemasTopic {
    fn read(&self, from: Position) -> BoxFuture<Result<Read, LogError>> {
        let topic = self.topic.clone();
        Box::pin(async move {
            Ok(match topic.read(bookmark(from)).await.map_err(log_error)? {
                SharedRead::Missing => Read::Missing,
                SharedRead::Changed => Read::Changed,
                SharedRead::Batches { bytes, next: Bookmark { topic, epoch, offset }, at_end } => {
                    Read::Batches { bytes, next: Position { topic, epoch, offset }, at_end }
                }
            })
        })
    }

    fn append(&self, at: Position, batch: Bytes) -> BoxFuture<Result<(), LogError>> {
        let topic = self.topic.clone();
        Box::pin(async move { topic.append(bookmark(at), batch).await.map_err(log_error) })
    }

    fn create(&self) -> BoxFuture<Result<(), LogError>> {
        let topic = self.topic.clone();
        Box::pin(async move { topic.create().await.map_err(log_error) })
    }

    fn now_ms(&self) -> i64 {
        self.clock.wall_ms()
    }
}

fn bookmark(Position { topic, epoch, offset }: Position) -> Bookmark {
    Bookmark { topic, epoch, offset }
}

fn log_error(error: SharedTopicError) -> LogError {
    match error {
        SharedTopicError::Overtaken => LogError::Overtaken,
        SharedTopicError::Refused(problem) => LogError::Refused(problem),
        SharedTopicError::Unavailable(problem) => LogError::Unavailable(problem),
        SharedTopicError::Undecided(problem) => LogError::Undecided(problem),
    }
}
