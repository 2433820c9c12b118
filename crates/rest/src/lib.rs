//! Topics, records and groups over HTTP.
//!
//! Each handler asks the cluster with a Kafka client of its own, in the name of whoever sent the request
//! ([`chronik_http::Asker`]). So access control lists, quotas and the record of changes are those of Kafka's
//! protocol, and any node answers for the whole cluster.

mod client;
mod groups;
mod metadata;
mod once;
mod records;
mod schemas;
mod tail;
mod topics;
mod v2;
mod v3;
mod write;

use std::sync::Arc;

use chronik_http::Routes;
use chronik_schema_registry::Registry;

pub use client::{authorize_topic, client_of, refusal};
pub use tail::{ENDED, Events};

/// What requests share.
pub(crate) struct State {
    registry: Arc<Registry>,
    /// Writes that had a key.
    written: once::Once<records::RecordsWritten>,
}

type Shared = Arc<State>;

/// The routes under `/v1`, and those of Confluent's REST proxy. Records are read and written by the schemas
/// of `registry`.
pub fn routes(registry: Arc<Registry>) -> Vec<Routes> {
    let shared = Arc::new(State { registry: registry.clone(), written: once::Once::default() });
    let topics = Routes::new("topics", "Topics, their records and settings");
    let groups = Routes::new("groups", "Consumer groups");
    vec![
        records::add(topics::add(topics)).with_state(shared.clone()),
        groups::add(groups).with_state(shared),
        v2::routes(registry.clone()),
        v3::routes(registry),
        metadata::routes(),
    ]
}
