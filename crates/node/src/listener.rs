//! Accepts connections, and closes idle ones.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chronik_broker::ConnectionContext;
use chronik_search::Search;
use rustix::io::Errno;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use crate::connection::ConnectionLimits;
use crate::control::{CoarseClock, Control};
use crate::listener_context::ListenerContext;
use crate::log_limit::LogLimit;
use crate::memory::RequestMemory;
use crate::owner::ConnectionOwner;
use crate::proxy_protocol::{self, PendingHeaders};
use crate::registry::{ConnectionCounts, ConnectionRegistry, ConnectionTimeouts, Expired};
use crate::serve::{self, Origin};
use crate::status::NodeStatusSource;
use crate::tls::Tls;

/// The backoff after `accept` fails for lack of descriptors or memory: 100 ms.
const ACCEPT_BACK_OFF: Duration = Duration::from_millis(100);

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
        search: Arc<Search>,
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
            search,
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

/// Accepts connections until the task is aborted.
pub(crate) async fn accept(listener: Arc<TcpListener>, listener_context: Arc<ListenerContext>) {
    let is_local = is_local(&listener);
    let mut pending = PendingHeaders::default();
    loop {
        match listener.accept().await {
            Ok((stream, peer)) => {
                let origin = Origin::direct(peer, is_local);
                if proxy_protocol::is_trusted(&listener_context.trusted_proxies, peer) {
                    pending.add(stream, origin, &listener_context).await;
                } else if !admit(stream, origin, &listener_context) {
                    // Connections in the overflow get their turn before newer ones displace them.
                    tokio::task::yield_now().await;
                }
            }
            Err(error) => refused(&error, &listener_context.shared).await,
        }
    }
}

/// Whether only this machine can reach `listener`.
pub(crate) fn is_local(listener: &TcpListener) -> bool {
    listener.local_addr().is_ok_and(|address| address.ip().to_canonical().is_loopback())
}

/// Registers a connection and starts its task. Returns whether it has a slot.
pub(crate) fn admit(stream: TcpStream, origin: Origin, listener_context: &Arc<ListenerContext>) -> bool {
    let (shared, peer) = (&listener_context.shared, origin.peer);
    let control = Arc::new(Control::new(peer, shared.clock.clone()));
    let anonymous = ConnectionContext::new(peer, peer).by(listener_context.listener.clone());
    let is_open = !listener_context.tls_required && shared.broker.serves(&anonymous);
    let (registered, limit) =
        shared.registry.admit(&control, is_open.then(|| ConnectionOwner::Address(peer.ip())));
    if let Some(limit) = limit {
        shared
            .warn("no connection slot", || format!("connection limit reached: no slot for {peer}: {limit}"));
    }
    let task = tokio::spawn(chronik_tasks::panics::contained_task(serve::serve(
        stream,
        control.clone(),
        registered,
        listener_context.clone(),
        origin,
    )));
    control.set_task(task.abort_handle());
    limit.is_none()
}

async fn refused(error: &io::Error, shared: &SharedListenerState) {
    // The peer disconnected before its connection was accepted. Continue with the next one.
    if matches!(error.kind(), io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset) {
        return;
    }
    shared.warn("accept failed", || match Errno::from_io_error(error) {
        Some(Errno::MFILE | Errno::NFILE) => format!(
            "failed to accept a connection: {error}; {} open connections are still served (raise \
             `ulimit -n` and restart)",
            shared.registry.count()
        ),
        _ => format!("failed to accept a connection: {error}; retrying"),
    });
    tokio::time::sleep(ACCEPT_BACK_OFF).await;
}

/// Updates the coarse clock, and closes connections that are idle or unauthenticated for too long, until the task is
/// aborted.
pub(crate) fn spawn_sweep(shared: Arc<SharedListenerState>) -> JoinHandle<()> {
    let ConnectionTimeouts { idle_ms, authentication_ms } = shared.timeouts;
    let period = Duration::from_millis((idle_ms.min(authentication_ms) / 4).clamp(50, 1_000));
    let started_at = Instant::now();
    tokio::spawn(async move {
        let mut ticks = tokio::time::interval(period);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let now_ms = u64::try_from(started_at.elapsed().as_millis()).unwrap_or(u64::MAX);
            shared.clock.set(now_ms);
            for (control, reason) in shared.registry.sweep(shared.timeouts) {
                let peer = control.peer();
                if reason == Expired::Unauthenticated {
                    shared.warn("authentication.timeout.ms", || {
                        format!(
                            "authentication timed out: closed the connection from {peer} after \
                             {authentication_ms} ms (authentication.timeout.ms)"
                        )
                    });
                } else {
                    let (phase, silent_ms) = (control.phase(), control.silent_ms());
                    tracing::debug!(%peer, ?reason, ?phase, silent_ms, "closed an expired connection");
                }
            }
        }
    })
}
