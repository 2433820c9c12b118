//! Serves HTTP on a connection whose first bytes have already been read.

use std::convert::Infallible;
use std::io::{self, IoSlice};
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_broker::CloseReason;
use chronik_http::{ApiError, HttpPeer, OnAuthenticated, Router, StreamingConnection};
use chronik_peer::ReadAhead;
use hyper::body::{Body, Incoming};
use hyper::header::{self, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper::{Request, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::control::{Control, Phase};
use crate::http_memory::{ChargedBody, ChargedConnection, HttpMemory};
use crate::owner::ConnectionOwner;
use crate::registry::RegisteredConnection;
use crate::socket::Socket;

/// The timeout for receiving a request's headers: 10 s. From then until the response, including receiving the body, the
/// route's timeout applies. While the response is sent, the node's sweep limits idle time, as for every connection.
const HEADERS_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum size of a request's headers, in bytes.
const BUFFER_BYTES_MAX: usize = 64 << 10;

/// The content type of streaming responses, which never end on their own.
const EVENT_STREAM: &str = "text/event-stream";

/// The node's state for an HTTP connection.
pub(crate) struct HttpConnection {
    pub(crate) control: Arc<Control>,
    pub(crate) registered: Arc<RegisteredConnection>,
    pub(crate) memory: Arc<HttpMemory>,
    pub(crate) caller: HttpPeer,
    /// Whether it may carry more than one request.
    pub(crate) keep_alive: bool,
}

/// Charges the connection to the principal of its latest request, and rejects a request that gets no slot. Not called
/// for routes without authentication, such as the health probes.
fn on_authenticated(
    registered: Arc<RegisteredConnection>,
    memory: Arc<HttpMemory>,
    address: IpAddr,
) -> OnAuthenticated {
    let current = Mutex::new(None);
    OnAuthenticated(Arc::new(move |principal| {
        let owner = ConnectionOwner::new(principal.clone(), address);
        let mut current = current.lock();
        if current.as_ref() != Some(&owner) {
            registered.identify(&owner, true).map_err(|limit| {
                ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "too_many_connections", limit.to_string())
                    .hint("close connections that are not needed, or raise the limit")
            })?;
            memory.set_owner(owner.clone());
            *current = Some(owner);
        }
        Ok(())
    }))
}

/// Serves one request with `routes`, and closes the connection.
pub(crate) async fn serve_once(stream: impl Socket, routes: Router) {
    let mut builder = http1::Builder::new();
    builder.keep_alive(false).max_buf_size(BUFFER_BYTES_MAX);
    // The client may be gone, or may not speak HTTP.
    let _ = builder.serve_connection(TokioIo::new(stream), TowerToHyperService::new(routes)).await;
}

/// Serves `routes` on `stream`. `read` has already been read from it.
///
/// # Errors
/// The connection was stalled, and held memory that others need.
pub(crate) async fn serve(
    stream: impl Socket,
    read: Bytes,
    routes: Router,
    connection: HttpConnection,
) -> Result<(), CloseReason> {
    let HttpConnection { control, registered, memory, caller, keep_alive } = connection;
    let on_authenticated = on_authenticated(registered.clone(), memory.clone(), caller.peer.ip());
    let began_without_slot = registered.lacks_slot();
    let stream =
        Watched { stream: ReadAhead::new(read, stream), control: control.clone(), memory: memory.clone() };
    let service = TowerToHyperService::new(routes);
    // A streaming response must not delay shutdown: its client reconnects.
    let is_endless = Arc::new(AtomicBool::new(false));
    let (began_endless, request_control, charged) = (is_endless.clone(), control.clone(), memory.clone());
    let streaming: Arc<dyn StreamingConnection> =
        Arc::new(ChargedConnection { memory: memory.clone(), control: control.clone() });
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(caller.clone());
        request.extensions_mut().insert(on_authenticated.clone());
        request.extensions_mut().insert(streaming.clone());
        request_control.set_phase(Phase::HttpWaiting);
        let (registered, memory) = (registered.clone(), charged.clone());
        let request = request.map(|body| ChargedBody { body, memory: memory.clone() });
        let (work, began_endless, request_control) =
            (service.call(request), began_endless.clone(), request_control.clone());
        async move {
            // Other connections get their turn between pipelined requests.
            tokio::task::yield_now().await;
            let mut response = work.await?;
            memory.responded(response.body().size_hint().lower(), &request_control);
            // After 401 the client may still authenticate, and get a slot with that.
            if began_without_slot && registered.lacks_slot() && response.status() != StatusCode::UNAUTHORIZED
            {
                response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            let kind = response.headers().get(header::CONTENT_TYPE);
            began_endless.store(kind.is_some_and(|kind| kind == EVENT_STREAM), Ordering::Relaxed);
            Ok::<_, Infallible>(response)
        }
    });
    let connection = http1::Builder::new()
        .keep_alive(keep_alive)
        .timer(TokioTimer::new())
        .header_read_timeout(HEADERS_TIMEOUT)
        .max_buf_size(BUFFER_BYTES_MAX)
        .serve_connection(TokioIo::new(stream), service);
    let mut connection = pin!(connection);
    let mut is_draining = false;
    std::future::poll_fn(|cx| {
        // Draining and the sweep wake this task.
        control.set_waker(cx.waker());
        if !is_draining && control.is_draining() {
            is_draining = true;
            connection.as_mut().graceful_shutdown();
        }
        if is_draining && is_endless.load(Ordering::Relaxed) {
            return Poll::Ready(Ok(()));
        }
        if let Poll::Ready(ended) = connection.as_mut().poll(cx) {
            if let Err(error) = ended {
                tracing::debug!(peer = %control.peer(), %error, "HTTP connection failed");
            }
            return Poll::Ready(Ok(()));
        }
        control.wake_at(memory.report(control.now_ms())?);
        Poll::Pending
    })
    .await
}

/// A socket that reports each activity to the node.
struct Watched<S> {
    stream: S,
    control: Arc<Control>,
    memory: Arc<HttpMemory>,
}

impl<S> Watched<S> {
    fn note_write(&self, poll: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        match poll {
            Poll::Ready(Ok(bytes)) => {
                self.control.touch();
                self.memory.wrote(Some(bytes));
            }
            _ => self.memory.wrote(None),
        }
        poll
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Watched<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        target: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.stream).poll_read(cx, target);
        if poll.is_ready() {
            self.control.touch();
        }
        poll
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.note_write(poll)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        self.note_write(poll)
    }

    // Without this, hyper copies each response into a buffer of its own.
    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use chronik_http::axum::routing::get;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::sync::Notify;

    use super::*;
    use crate::control::CoarseClock;
    use crate::registry::{ConnectionCounts, ConnectionRegistry, ConnectionTimeouts};

    #[tokio::test]
    async fn a_client_awaiting_a_response_is_not_idle() {
        let clock = Arc::new(CoarseClock::default());
        let peer = SocketAddr::from(([127, 0, 0, 1], 5000));
        let control = Arc::new(Control::new(peer, clock.clone()));
        control.set_phase(Phase::Http);
        let registry =
            Arc::new(ConnectionRegistry::new(ConnectionCounts { max: 1, max_per_ip: 1, max_http: 1 }));
        let registered = Arc::new(registry.admit(&control, None).0);
        let (begun, released) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
        let (begins, release) = (begun.clone(), released.clone());
        let slow = move || async move {
            begins.notify_one();
            released.notified().await;
            "done"
        };
        let routes = Router::new().route("/", get(slow));
        let (mut client, server) = tokio::io::duplex(4096);
        let caller = HttpPeer { peer, is_local: true, is_over_tls: false, certified: None };
        let memory = HttpMemory::new(crate::RequestMemory::new(1 << 20, 1 << 20, 1 << 20, 0).http, peer.ip());
        let connection = HttpConnection { control, registered, memory, caller, keep_alive: true };
        tokio::spawn(serve(server, Bytes::new(), routes, connection));
        client.write_all(b"GET / HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
        begun.notified().await;

        let timeouts = ConnectionTimeouts { idle_ms: 60_000, authentication_ms: 1_000 };
        clock.set(3_600_000);
        assert!(registry.sweep(timeouts).is_empty());
        release.notify_one();
        let mut status_line = [0; 12];
        client.read_exact(&mut status_line).await.unwrap();
        assert_eq!(&status_line, b"HTTP/1.1 200");
        assert!(registry.sweep(timeouts).is_empty());
        clock.set(7_200_000);
        assert_eq!(registry.sweep(timeouts).len(), 1);
    }
}
