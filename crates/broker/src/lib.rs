//! The broker: handles Kafka protocol requests and drives the state machines behind them.
//!
//! A request enters through [`KafkaConnection::handle`], is looked up in the API table (`api/`), and goes to the handler file
//! with its key. Handlers fix the request order before they return, or block the connection until they can. Any further
//! waiting is a future.
//!
//! `parts.rs` lists the components that handlers use. Each has its own module, here or in a crate below such as
//! `chronik_security` or `chronik_coordination`, its own state, and one type as its interface.

mod administration;
mod api;
mod audit_topic;
mod balancer;
mod broker;
mod call;
mod client_metrics;
mod cluster;
mod connection;
mod dead_letters;
mod dispatch;
mod fetches;
mod links;
mod old_errors;
mod on_behalf;
mod outcome;
mod parts;
mod peer_handler;
mod requests;
mod schemas;
mod shared_topic;
mod status;
mod throttling;
mod tiering;
mod traffic;

pub use administration::{UserGroupAdmin, UserGroupError};
pub use api::joining::NOT_JOINED;
pub use api::served_apis;
pub use broker::{Broker, BrokerError, BrokerOptions};
pub use chronik_base::random::uuid as random_uuid;
pub use chronik_context::metric_families::METRIC_SECTIONS;
pub use chronik_context::node_calls::BESIDE_BROKER;
pub use chronik_context::{INTERNAL_LISTENER, KAFKA_LISTENER, QuorumMembership, endpoint_name};
pub use chronik_links::source::{Source as LinkSource, SourceConnector};
pub use chronik_links::{LINK_METRICS, LinkError, LinkErrorKind, Links, SchemaSync, SchemaSyncMode};
pub use chronik_partitions::{
    CommittedBounds, CommittedError, Replicas, STAGES, Traffic, check_log_exists, forget_last_run,
};
pub use chronik_security::access::{
    Administrator, AdmittedClient, ClientListener, ClientSoftware, CloseReason, ConnectionContext,
    HttpCredentials, HttpRejection, HttpRequester, Passwords, kerberos_service, mock_credentials,
};
pub use chronik_security::audit::HttpChange;
pub use chronik_tiering::{RemoteStorage, TieringError, mark_recovered};
pub use connection::KafkaConnection;
pub use on_behalf::OnBehalf;
pub use outcome::{Outcome, Response};
pub use peer_handler::{BrokerPeerHandler, ExternalCallHandler};
pub use requests::{ProduceTrace, TraceSink};
pub use shared_topic::{Bookmark, SharedRead, SharedTopic, SharedTopicError};
pub use traffic::{TRAFFIC_INTERVAL, TrafficMeter};
