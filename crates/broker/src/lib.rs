//! The broker: takes requests of Kafka's protocol and runs the state machines that decide on them.
//!
//! A request comes in through [`Broker::handle`], is looked up in the one table of what is served (`api/`),
//! and handled by the file there that has its key. Handlers fix the order before they return, or hold
//! the connection up until they can; what has to wait is a future. `parts.rs` lists the parts that they use: each has its own folder, its own state, and
//! one type that is its door.

mod access;
mod administration;
mod api;
mod audit;
mod audit_topic;
mod balancer;
mod broker;
mod call;
mod cluster;
mod coordinators;
mod dispatch;
mod fetches;
mod groups;
mod metadata;
mod metric_families;
mod node;
mod node_calls;
mod old_errors;
mod on_behalf;
mod outcome;
mod parts;
mod peer_ear;
mod producers;
mod quotas;
mod refusal;
mod replicas;
mod requests;
mod schemas;
mod settings;
mod shared_topic;
mod status;
mod tokens;
mod topic_names;
mod transactions;
mod util;

pub use access::{
    Administrator, Admitted, ClientSoftware, ConnectionContext, HttpAsker, HttpProof, Listener, Passwords,
    Unwelcome, strangers,
};
pub use api::served_apis;
pub use audit::HttpChange;
pub use broker::{Broker, BrokerError, BrokerOptions};
pub use metadata::{INTERNAL_LISTENER, KAFKA_LISTENER, Membership, endpoint_name};
pub use metric_families::METRIC_SECTIONS;
pub use node_calls::BESIDE_BROKER;
pub use on_behalf::OnBehalf;
pub use outcome::{CloseReason, Outcome, Response};
pub use peer_ear::{PeerAnswers, PeerEar};
pub use replicas::{CommittedBounds, CommittedError, Replicas, STAGES, Traffic, check_log_exists};
pub use requests::{ProduceTrace, TraceSink};
pub use shared_topic::{Bookmark, SharedRead, SharedTopic, SharedTopicError};
pub use util::random::uuid as random_uuid;
