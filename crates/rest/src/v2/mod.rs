//! The Confluent REST Proxy v2 API, for compatibility with its clients: topics, producing, and group consumers.

mod consumers;
mod format;
mod instance;
mod response;
mod state;
mod topics;
mod write;

use std::sync::Arc;

use chronik_http::Routes;
use chronik_schema_registry::Registry;

use state::V2State;

pub(crate) fn routes(registry: Arc<Registry>) -> Routes {
    let routes = Routes::new("rest-proxy", "Confluent REST Proxy v2 compatible API");
    let routes = write::add(topics::add(routes));
    consumers::add(routes).also_with_slash().with_state(V2State { consumers: Arc::default(), registry })
}
