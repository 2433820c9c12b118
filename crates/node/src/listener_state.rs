//! What the connections of all listeners share: the broker, the registry, the memory pools and the limits.

use std::sync::Arc;

use tokio::sync::Semaphore;

use crate::connection::ConnectionLimits;
use crate::control::CoarseClock;
use crate::log_limit::LogLimit;
use crate::memory::RequestMemory;
use crate::node_services::RunningServices;
use crate::registry::{ConnectionCounts, ConnectionRegistry, ConnectionTimeouts};
use crate::status::NodeStatusSource;
use crate::tls::Tls;

/// The state shared by the connections of all listeners.
pub(crate) struct SharedListenerState {
    pub(crate) broker: Arc<chronik_broker::Broker>,
    pub(crate) peers: chronik_peer::Peers,
    pub(crate) status: Arc<NodeStatusSource>,
    pub(crate) registry: Arc<ConnectionRegistry>,
    pub(crate) memory: Arc<RequestMemory>,
    pub(crate) limits: ConnectionLimits,
    pub(crate) clock: Arc<CoarseClock>,
    pub(crate) log_limit: LogLimit,
    pub(crate) timeouts: ConnectionTimeouts,
    /// One permit for each large request that may be decoded and handled at a time.
    pub(crate) large_requests: Arc<Semaphore>,
}

impl SharedListenerState {
    /// Builds the shared state from the settings.
    pub(crate) fn new(
        broker: Arc<chronik_broker::Broker>,
        peers: chronik_peer::Peers,
        services: Arc<dyn RunningServices>,
        certificates: Vec<Arc<Tls>>,
        config: &chronik_config::NodeConfig,
    ) -> Self {
        let registry = Arc::new(ConnectionRegistry::new(ConnectionCounts {
            max: config.max_connections,
            max_per_ip: config.max_connections_per_ip,
            max_http: config.http_max_connections,
        }));
        let memory = Arc::new(RequestMemory::new(
            config.queued_max_request_bytes,
            config.socket_request_max_bytes,
            config.sasl_server_max_receive_size,
            config.http_request_max_bytes,
        ));
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let status = Arc::new(NodeStatusSource {
            broker: broker.clone(),
            registry: registry.clone(),
            memory: memory.clone(),
            services,
            certificates,
        });
        Self {
            status,
            broker,
            peers,
            registry,
            memory,
            limits: ConnectionLimits {
                request_bytes_max: config.socket_request_max_bytes,
                first_request_bytes_max: config.sasl_server_max_receive_size,
                waiting_bytes_max: config.connection_queued_max_bytes,
                tls_required: false,
            },
            clock: Arc::new(CoarseClock::default()),
            log_limit: LogLimit::default(),
            large_requests: Arc::new(Semaphore::new(cores.div_ceil(2))),
            timeouts: ConnectionTimeouts {
                idle_ms: config.connections_max_idle_ms,
                authentication_ms: config.authentication_timeout_ms,
            },
        }
    }

    /// Logs a warning about `reason`, with rate limiting.
    pub(crate) fn warn(&self, reason: &'static str, text: impl FnOnce() -> String) {
        self.log_limit.warn(reason, self.clock.now_ms(), text);
    }
}
