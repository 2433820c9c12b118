//! The state that the routes share.

use std::sync::Arc;

use chronik_http::axum::extract::FromRef;
use chronik_schema_registry::Registry;

use super::instance::Consumers;

/// State shared by all requests. Each handler extracts the part that it needs.
#[derive(Clone)]
pub(super) struct V2State {
    pub(super) consumers: Consumers,
    pub(super) registry: Arc<Registry>,
}

impl FromRef<V2State> for Consumers {
    fn from_ref(shared: &V2State) -> Self {
        shared.consumers.clone()
    }
}

impl FromRef<V2State> for Arc<Registry> {
    fn from_ref(shared: &V2State) -> Self {
        shared.registry.clone()
    }
}
