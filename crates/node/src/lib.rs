//! The node: its listeners, the real clock, disk and network, startup and shutdown.
//!
//! [`Node::start`] starts a node. [`Connection`] is the hot path: from a socket's bytes to
//! [`chronik_broker::KafkaConnection::handle`] and back, in one task per connection. [`RequestMemory`] limits the memory for
//! requests across all connections. The connection registry limits the number of connections, and closes idle ones.
//! The HTTP routes and the services behind them are supplied through [`ConfigureServices`].

mod addresses;
mod clock;
mod cluster_secret;
mod connection;
mod control;
mod http;
mod http_memory;
mod join;
mod listener;
mod listener_context;
mod listener_state;
mod listeners;
mod log_limit;
mod membership;
mod memory;
mod metrics;
mod missing_peers;
mod node;
mod node_certificates;
mod node_services;
mod offline;
mod otlp;
mod owner;
mod probe;
mod proxy_protocol;
mod registry;
mod secrets;
mod serve;
mod service;
mod sniff;
mod socket;
mod start_error;
mod startup;
mod status;
mod stop_signal;
mod tls;
mod tls_records;

pub use chronik_platform::{MemoryLimit, abstract_socket_address, raise_open_file_limit};
pub use clock::SystemClock;
pub use connection::{Connection, ConnectionEnd, ConnectionLimits, REQUEST_OVERHEAD_BYTES};
pub use control::{CoarseClock, Control, Phase};
pub use log_limit::LogLimit;
pub use memory::RequestMemory;
pub use metrics::node_metric_sections;
pub use missing_peers::check_derived_mode;
pub use node::{Node, RestartState, RunningNode};
pub use node_services::{ConfigureServices, ConfiguredServices, MakeRoutes, PendingApply, RunningServices};
pub use offline::StoppedNode;
pub use owner::ConnectionOwner;
pub use probe::HealthProbe;
pub use registry::{
    ConnectionCounts, ConnectionLimit, ConnectionRegistry, ConnectionTimeouts, Expired, RegisteredConnection,
};
pub use service::{BrokerService, Service};
pub use socket::{PlainSocket, Socket};
pub use start_error::{SPARE_DESCRIPTORS, StartError};
pub use stop_signal::{StopReason, StopSignals};
