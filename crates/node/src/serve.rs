//! The lifecycle of one connection. Its first bytes select TLS, the Kafka protocol, HTTP or the peer protocol; the
//! detection is repeated inside TLS.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use chronik_broker::{CloseReason, ConnectionContext};
use chronik_http::HttpPeer;
use chronik_protocol::{FirstBytes, first_bytes};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::connection::{Connection, ConnectionEnd};
use crate::control::{Control, Phase};
use crate::http;
use crate::http_memory::HttpMemory;
use crate::listener_context::ListenerContext;
use crate::owner::ConnectionOwner;
use crate::probe;
use crate::registry::RegisteredConnection;
use crate::service::BrokerService;
use crate::sniff;
use crate::socket::{PlainSocket, Socket};

/// A connection's origin, as reported by its socket or by a trusted proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    /// The client.
    pub(crate) peer: SocketAddr,
    /// The address that the client connected to, if that is a proxy's.
    pub(crate) local: Option<SocketAddr>,
    /// Only this machine can reach the listener, and no proxy has forwarded the connection from elsewhere.
    pub(crate) is_local: bool,
    /// The connection is accepted for one health probe only.
    pub(crate) is_probe_only: bool,
}

impl Origin {
    /// A connection from `peer` itself.
    pub(crate) fn direct(peer: SocketAddr, is_local: bool) -> Self {
        Self { peer: canonical(peer), local: None, is_local, is_probe_only: false }
    }

    /// Whether the connection to `local` comes from this host, and not from a client of a proxy.
    pub(crate) fn is_same_host(&self, local: SocketAddr) -> bool {
        self.local.is_none() && probe::is_same_host(self.peer, local)
    }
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
    let task = tokio::spawn(chronik_tasks::panics::contained_task(serve(
        stream,
        control.clone(),
        registered,
        listener_context.clone(),
        origin,
    )));
    control.set_task(task.abort_handle());
    limit.is_none()
}

/// Serves a connection until it closes.
async fn serve(
    stream: TcpStream,
    control: Arc<Control>,
    registered: RegisteredConnection,
    listener_context: Arc<ListenerContext>,
    origin: Origin,
) {
    // Responses are small, and the client waits for each.
    let _ = stream.set_nodelay(true);
    let throttle = listener_context.shared.broker.admit_connection(control.peer().ip()).err();
    if let Some(wait) = throttle {
        // `connection_creation_rate` is a quota for clients: nodes and probes at the same address are exempt.
        let is_exempt = async {
            let until = tokio::time::Instant::now() + wait;
            let first = sniff::peek(&stream, wait).await;
            let is_exempt = sniff::is_health_probe(&first) || first_bytes(&first, 0) == FirstBytes::Peer;
            if !is_exempt {
                // A client that is rejected immediately would reconnect immediately.
                tokio::time::sleep_until(until).await;
            }
            is_exempt
        };
        tokio::select! {
            is_exempt = Box::pin(is_exempt) => if !is_exempt { return },
            () = control.drained() => return,
        }
    }
    let Ok(local) = origin.local.map_or_else(|| stream.local_addr(), Ok) else { return };
    let served = ServedConnection {
        control,
        registered: Arc::new(registered),
        listener_context,
        local: canonical(local),
        is_local: origin.is_local,
        is_same_host: origin.is_same_host(local),
        is_probe_only: origin.is_probe_only || throttle.is_some(),
    };
    match served.serve(PlainSocket::new(stream), Arc::new(served.context())).await {
        Some((socket, ProtocolHandoff::Tls(read))) => {
            Box::pin(served.serve_tls(socket.into_inner(), read)).await
        }
        Some((_, ProtocolHandoff::Peer(_))) if let Some(detail) = &served.listener_context.nodes_refused => {
            served.refused(&CloseReason {
                kind: "a node connected to a client listener",
                detail: detail.clone(),
            });
        }
        Some((socket, ProtocolHandoff::Peer(read))) => {
            // Inter-broker connections do their own liveness checks, so the sweep ignores them.
            served.control.set_phase(Phase::Peer);
            let on_authenticated = || served.registered.exempt_as_node();
            let peers = &served.listener_context.shared.peers;
            Box::pin(peers.serve_with(socket.into_inner(), origin.peer, read, on_authenticated)).await;
        }
        None => {}
    }
}

/// The state needed to serve a connection.
struct ServedConnection {
    control: Arc<Control>,
    registered: Arc<RegisteredConnection>,
    listener_context: Arc<ListenerContext>,
    local: SocketAddr,
    is_local: bool,
    /// The connection may carry a plaintext [`probe`] although the listener requires TLS.
    is_same_host: bool,
    /// The connection exceeds a quota or lacks a PROXY protocol header, so HTTP ends after the first response.
    is_probe_only: bool,
}

/// A connection that turned out to use another protocol, with the bytes already read.
enum ProtocolHandoff {
    Tls(Bytes),
    Peer(Bytes),
}

impl ServedConnection {
    /// Builds the broker's initial context for the connection.
    fn context(&self) -> ConnectionContext {
        ConnectionContext::new(self.control.peer(), self.local).by(self.listener_context.listener.clone())
    }

    /// Serves a Kafka or HTTP connection until it closes. Returns the socket if it uses another protocol.
    async fn serve<T: Socket>(
        &self,
        socket: T,
        context: Arc<ConnectionContext>,
    ) -> Option<(T, ProtocolHandoff)> {
        let (control, listener_context, peer) = (&self.control, &self.listener_context, self.control.peer());
        let shared = &listener_context.shared;
        let service = BrokerService::new(
            shared.broker.clone(),
            context.clone(),
            self.registered.clone(),
            shared.large_requests.clone(),
        );
        let mut limits = shared.limits;
        limits.tls_required = listener_context.tls_required && !context.is_over_tls();
        let mut connection = Connection::new(socket, service, control.clone(), shared.memory.clone(), limits);
        match (&mut connection).await {
            ConnectionEnd::Http(_) if limits.tls_required && !self.is_same_host => {
                self.refused(&sniff::tls_is_required())
            }
            ConnectionEnd::Http(read) => {
                control.set_phase(Phase::Http);
                let socket = connection.into_socket();
                let (is_over_tls, certified) = (context.is_over_tls(), context.certified());
                let caller = HttpPeer { peer, is_local: self.is_local, is_over_tls, certified };
                self.registered.speaks_http();
                let connection = http::HttpConnection {
                    control: control.clone(),
                    registered: self.registered.clone(),
                    memory: HttpMemory::new(shared.memory.http.clone(), peer.ip()),
                    caller,
                    keep_alive: !self.is_probe_only && !limits.tls_required,
                };
                // Boxed, so that the tasks of Kafka connections don't need the memory for it.
                if let Err(reason) =
                    Box::pin(http::serve(socket, read, listener_context.routes.clone(), connection)).await
                {
                    self.refused(&reason);
                }
            }
            ConnectionEnd::Refused(reason) => self.refused(&reason),
            ConnectionEnd::Tls(read) => return Some((connection.into_socket(), ProtocolHandoff::Tls(read))),
            ConnectionEnd::Peer(read) => {
                return Some((connection.into_socket(), ProtocolHandoff::Peer(read)));
            }
            ConnectionEnd::Socket(error) => tracing::debug!(%peer, %error, "connection failed"),
            ConnectionEnd::Client | ConnectionEnd::ClosedByResponse | ConnectionEnd::Draining => {
                let _ = connection.socket_mut().shutdown().await;
            }
        }
        None
    }

    async fn serve_tls(&self, stream: TcpStream, read: Bytes) {
        let refuse = |kind, detail| self.refused(&CloseReason { kind, detail });
        let Some(tls) = &self.listener_context.tls else {
            let detail = "set security.protocol=PLAINTEXT in the client, or use http:// instead of https://; or \
                 configure a certificate (tls.certificate) and a TLS protocol for the listener \
                 (listener.security.protocol.map)";
            return refuse("a TLS client hello arrived on the plaintext listener", detail.to_owned());
        };
        let accepted = tokio::select! {
            accepted = tls.accept(stream, read) => accepted,
            // The client has not sent a request yet.
            () = self.control.drained() => return,
        };
        let accepted = match accepted {
            Ok(accepted) => accepted,
            Err(problem) => return refuse("the TLS handshake failed", problem),
        };
        let mut context = self.context().over_tls();
        match accepted.principal {
            Ok(Some(principal)) => context = context.of(principal),
            Err(problem) if context.is_named_by_certificate() => {
                return refuse("the TLS handshake failed", problem);
            }
            Ok(None) | Err(_) => {}
        }
        if self.serve(accepted.socket, Arc::new(context)).await.is_some() {
            let detail = "only the Kafka protocol and HTTP are supported inside TLS";
            refuse("unrecognised protocol inside TLS", detail.to_owned());
        }
    }

    fn refused(&self, reason: &CloseReason) {
        let (peer, local) = (self.control.peer(), self.local);
        self.listener_context
            .shared
            .warn(reason.kind, || format!("closed the connection from {peer} to {local}: {reason}"));
    }
}

/// Converts an IPv4-mapped IPv6 address to IPv4, for logs and responses.
pub(crate) fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}
