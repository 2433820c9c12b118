//! The state that the routes under `/v1` share, and the responses that it caches.

use std::sync::Arc;

use chronik_http::schemars::JsonSchema;
use chronik_schema_registry::Registry;
use serde::Serialize;

use crate::idempotency::IdempotencyCache;

/// State shared by all requests.
pub(crate) struct RestState {
    pub(crate) registry: Arc<Registry>,
    /// Writes with an idempotency key.
    pub(crate) written: IdempotencyCache<RecordsWritten>,
    pub(crate) producer_id_min: Box<dyn Fn() -> i64 + Send + Sync>,
}

pub(crate) type SharedRestState = Arc<RestState>;

/// The partition and offset of each record, in request order.
#[derive(Clone, Serialize, JsonSchema)]
pub(crate) struct RecordsWritten {
    pub(crate) records: Vec<RecordWritten>,
}

#[derive(Clone, Serialize, JsonSchema)]
pub(crate) struct RecordWritten {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
}
