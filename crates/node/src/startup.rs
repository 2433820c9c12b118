//! The listeners while the node starts: recovery or joining a cluster may take long, and probes must be served.
//!
//! `/health/live` responds with 200, and the other probes with 503 and the reason. Any other connection is kept
//! unread, and passed on if the node has started within [`HOLD_TIME`]. After that, HTTP gets 503 and the other
//! protocols are disconnected, on which clients and nodes retry.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_config::{IpRange, Protocol, Settings};
use chronik_http::axum::http::{StatusCode, header};
use chronik_http::axum::routing::get;
use chronik_http::{ApiError, Json, Router};
use chronik_protocol::{FirstBytes, first_bytes};
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};

use crate::listener_context::{Certificates, ListenerContext};
use crate::listeners::OpenListener;
use crate::serve::{Origin, admit};
use crate::socket::PlainSocket;
use crate::tls::Tls;
use crate::{http, listener, probe, proxy_protocol, sniff};

/// A start that takes less than this leaves all connections in the listeners' backlog: 200 ms.
const QUICK_START: Duration = Duration::from_millis(200);

/// How long a connection is kept for the started node, and how long its request may take: 5 s.
const HOLD_TIME: Duration = Duration::from_secs(5);

/// The maximum number of connections on each socket. A new one displaces the oldest, so that probes never wait.
const CONNECTIONS_MAX: usize = 128;

#[derive(Clone)]
enum StartupPhase {
    /// With the reason why the node is not ready.
    Starting(String),
    /// With the context of each listener.
    Started(Vec<Arc<ListenerContext>>),
}

/// Serves the listeners until [`StartupServer::hand_over`], or until it is dropped.
pub(crate) struct StartupServer {
    progress: watch::Sender<StartupPhase>,
    _accept: JoinSet<()>,
}

struct StartupListener {
    index: usize,
    is_local: bool,
    tls: Option<Arc<Tls>>,
    tls_required: bool,
    trusted_proxies: Vec<IpRange>,
    progress: watch::Receiver<StartupPhase>,
}

impl StartupServer {
    pub(crate) fn start(
        listeners: &[OpenListener],
        settings: &Settings,
        certificates: &Certificates,
    ) -> Self {
        let progress = watch::Sender::new(StartupPhase::Starting("the node is starting".to_owned()));
        let mut accept = JoinSet::new();
        for (index, open) in listeners.iter().enumerate() {
            let by_protocol = open.settings.protocol.map(Protocol::is_over_tls);
            let config = settings.config_of(&open.settings);
            let tls_required = by_protocol.unwrap_or(config.tls_required);
            for socket in &open.sockets {
                let listener = Arc::new(StartupListener {
                    index,
                    is_local: listener::is_local(socket),
                    tls: certificates.of_listener(index),
                    tls_required,
                    trusted_proxies: config.proxy_protocol_trusted_addresses.clone(),
                    progress: progress.subscribe(),
                });
                accept.spawn(listener.accept(socket.clone()));
            }
        }
        Self { progress, _accept: accept }
    }

    /// Sets the reason that `/health/ready` gives.
    pub(crate) fn set_reason(&self, reason: String) {
        self.progress.send_replace(StartupPhase::Starting(reason));
    }

    /// Stops accepting, and passes the kept connections on.
    pub(crate) fn hand_over(self, listener_contexts: Vec<Arc<ListenerContext>>) {
        self.progress.send_replace(StartupPhase::Started(listener_contexts));
    }
}

impl StartupListener {
    async fn accept(self: Arc<Self>, socket: Arc<TcpListener>) {
        sleep(QUICK_START).await;
        let mut connections: VecDeque<JoinHandle<()>> = VecDeque::new();
        loop {
            let Ok((stream, peer)) = socket.accept().await else {
                sleep(QUICK_START).await;
                continue;
            };
            let listener = self.clone();
            connections.retain(|task| !task.is_finished());
            if connections.len() >= CONNECTIONS_MAX
                && let Some(oldest) = connections.pop_front()
            {
                oldest.abort();
                tokio::task::yield_now().await;
            }
            connections.push_back(tokio::spawn(chronik_tasks::panics::contained_task(async move {
                listener.serve(stream, peer).await
            })));
        }
    }

    async fn serve(&self, mut stream: TcpStream, peer: SocketAddr) {
        let mut origin = Origin::direct(peer, self.is_local);
        if proxy_protocol::is_trusted(&self.trusted_proxies, peer) {
            // The started node logs the reason when the client retries.
            let Ok(Some(named)) = proxy_protocol::read_origin(&mut stream, origin).await else { return };
            origin = named;
        }
        let first = sniff::peek(&stream, QUICK_START).await;
        let protocol = first_bytes(&first, u32::MAX);
        let is_tls = protocol == FirstBytes::TlsClientHello;
        // Only the handshake shows whether a TLS connection is a probe, and it can't be passed on after that.
        let hold_time = if is_tls { QUICK_START } else { HOLD_TIME };
        let has_started = matches!(*self.progress.borrow(), StartupPhase::Started(_));
        if (has_started || !sniff::is_health_probe(&first))
            && let Ok(Some(listener_context)) = timeout(hold_time, self.started()).await
        {
            admit(stream, origin, &listener_context);
            return;
        }
        let is_own_probe =
            probe::is_request(&first) && stream.local_addr().is_ok_and(|local| origin.is_same_host(local));
        let respond = async {
            if protocol == FirstBytes::Http && (!self.tls_required || is_own_probe) {
                http::serve_once(PlainSocket::new(stream), self.routes()).await;
            } else if let Some(tls) = self.tls.as_ref().filter(|_| is_tls)
                && let Ok(accepted) = tls.accept(stream, Bytes::new()).await
            {
                http::serve_once(accepted.socket, self.routes()).await;
            }
        };
        let _ = timeout(HOLD_TIME, respond).await;
    }

    /// Waits until the node has started; `None` if it failed to.
    async fn started(&self) -> Option<Arc<ListenerContext>> {
        let mut progress = self.progress.clone();
        match &*progress.wait_for(|progress| matches!(progress, StartupPhase::Started(_))).await.ok()? {
            StartupPhase::Started(listener_contexts) => listener_contexts.get(self.index).cloned(),
            StartupPhase::Starting(_) => None,
        }
    }

    fn routes(&self) -> Router {
        let reason = match &*self.progress.borrow() {
            StartupPhase::Starting(reason) => reason.clone(),
            StartupPhase::Started(_) => "the node is starting".to_owned(),
        };
        let not_ready = json!({ "status": "not ready", "reason": reason });
        let not_in_sync = json!({ "status": "not in sync", "reason": reason });
        let starting = move || async move {
            let error = ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "starting", reason)
                .hint("retry when /health/ready responds with 200; the node's log shows its progress");
            ([(header::RETRY_AFTER, "1")], error)
        };
        Router::new()
            .route("/health/live", get(|| async { Json(json!({ "status": "live" })) }))
            .route("/health/ready", get(|| async { (StatusCode::SERVICE_UNAVAILABLE, Json(not_ready)) }))
            .route("/health/in-sync", get(|| async { (StatusCode::SERVICE_UNAVAILABLE, Json(not_in_sync)) }))
            .fallback(starting)
    }
}
