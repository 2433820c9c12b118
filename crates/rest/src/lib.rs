//! The REST API for topics, records, groups and queues.
//!
//! Each handler calls the cluster through its own Kafka client, as the requesting principal ([`chronik_http::Requester`]).
//! So ACLs, quotas and the audit log work as for the Kafka protocol, and any node can serve the whole cluster.

mod client;
mod fetched;
mod group_configs;
mod groups;
mod idempotency;
mod lenient;
mod metadata;
mod queues;
mod records;
mod redrive;
mod schemas;
mod state;
mod tail;
mod topics;
mod v2;
mod v3;
mod write;

use std::sync::Arc;

use chronik_http::Routes;
use chronik_schema_registry::Registry;

use state::RestState;

pub use client::{authorize_topic, client_of, refusal};
pub use tail::{ENDED, Events};

/// Returns the routes under `/v1`, and those of Confluent's REST Proxy. Records are encoded and decoded with the
/// schemas in `registry`. `producer_id_min` returns the lowest producer id whose writes a cluster link can forward.
pub fn routes(
    registry: Arc<Registry>,
    producer_id_min: impl Fn() -> i64 + Send + Sync + 'static,
) -> Vec<Routes> {
    let shared = Arc::new(RestState {
        registry: registry.clone(),
        written: idempotency::IdempotencyCache::default(),
        producer_id_min: Box::new(producer_id_min),
    });
    let topics = Routes::new("topics", "Topics, their records and configs");
    let groups = Routes::new("groups", "Groups of every type");
    let queues = Routes::new("queues", "Share groups as work queues");
    vec![
        records::add(topics::add(topics)).with_state(shared.clone()),
        group_configs::add(groups::add(groups)).with_state(shared.clone()),
        redrive::add(queues::add(queues)).with_state(shared),
        v2::routes(registry.clone()),
        v3::routes(registry),
        metadata::routes(),
    ]
}
