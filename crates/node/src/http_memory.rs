//! Charges the request bodies and unsent responses of an HTTP connection to the memory pool for HTTP, by the rules
//! of [`crate::memory`].

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use chronik_base::sync::{Mutex, MutexGuard};
use chronik_broker::CloseReason;
use chronik_http::{StreamingConnection, WeakMemoryLease};
use hyper::body::{Body, Frame, Incoming, SizeHint};

use crate::control::{Control, Phase};
use crate::memory::{Lease, LeaseUsage, MemoryPool, WaitsFor};
use crate::owner::ConnectionOwner;

/// How long a response with records may have waited for its client, in total, while others need its memory: 3 s.
const CLIENT_WAIT_MS_MAX: u64 = 3_000;

/// A wait that ends with progress counts for at most this long, because a busy node may have caused the rest.
const WAIT_WITH_PROGRESS_MS_MAX: u64 = 250;

/// The memory of one HTTP connection. Handlers may read a body in another task.
pub(crate) struct HttpMemory {
    pool: Arc<MemoryPool>,
    state: Mutex<HttpMemoryState>,
}

struct HttpMemoryState {
    lease: Lease,
    /// Received bytes of the current request's body.
    body_bytes: usize,
    is_body_arriving: bool,
    /// Bytes of the latest response that are not sent yet, where its length is known.
    response_bytes: usize,
    /// Whether the request continues after its response has begun.
    is_streaming: bool,
    /// Bytes of a streaming response that its handler has queued.
    queued_bytes: usize,
    is_socket_full: bool,
    moved_bytes: usize,
    reader: SlowReaderCheck,
}

/// Measures how long the current response has waited for its client.
#[derive(Default)]
struct SlowReaderCheck {
    lease: WeakMemoryLease,
    waited_ms: u64,
    /// The time of the last check, if the socket was full then.
    full_at_ms: Option<u64>,
}

impl SlowReaderCheck {
    /// Returns when to check again, or why the connection has to be closed.
    fn check(
        &mut self,
        is_socket_full: bool,
        has_moved: bool,
        now_ms: u64,
    ) -> Result<Option<u64>, CloseReason> {
        let wait_ms = self.full_at_ms.take().map_or(0, |then_ms| now_ms.saturating_sub(then_ms));
        self.waited_ms += if has_moved { wait_ms.min(WAIT_WITH_PROGRESS_MS_MAX) } else { wait_ms };
        let Some(lease) = self.lease.upgrade().filter(|_| is_socket_full) else { return Ok(None) };
        self.full_at_ms = Some(now_ms);
        if self.waited_ms < CLIENT_WAIT_MS_MAX || !lease.blocks_others() {
            return Ok(Some(now_ms));
        }
        Err(CloseReason {
            kind: "stalled connection holds memory that others need",
            detail: format!(
                "its response has waited {} ms for the client, and other reads wait for memory (raise \
                 http.response.memory.bytes if such slow clients are expected)",
                self.waited_ms
            ),
        })
    }
}

impl HttpMemoryState {
    /// Releases the body. From now on the node's sweep limits the connection's idle time.
    fn end_request(&mut self, control: &Control) {
        (self.body_bytes, self.is_body_arriving, self.is_streaming) = (0, false, false);
        self.lease.release();
        control.touch();
        control.set_phase(Phase::Http);
    }
}

impl HttpMemory {
    /// The memory of a connection from `address`, which is its owner until [`HttpMemory::set_owner`].
    pub(crate) fn new(pool: Arc<MemoryPool>, address: IpAddr) -> Arc<Self> {
        let state = HttpMemoryState {
            lease: Lease::new(pool.account(ConnectionOwner::Address(address))),
            body_bytes: 0,
            is_body_arriving: false,
            response_bytes: 0,
            is_streaming: false,
            queued_bytes: 0,
            is_socket_full: false,
            moved_bytes: 0,
            reader: SlowReaderCheck::default(),
        };
        Arc::new(Self { pool, state: Mutex::new(state) })
    }

    /// A request has authenticated. Its body is not read before that.
    pub(crate) fn set_owner(&self, owner: ConnectionOwner) {
        self.state().lease = Lease::new(self.pool.account(owner));
    }

    /// The current request has a response of `bytes` bytes, which ends it unless it is streaming.
    pub(crate) fn responded(&self, bytes: u64, control: &Control) {
        let mut state = self.state();
        state.response_bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        if !state.is_streaming {
            state.end_request(control);
        }
    }

    /// Records that the socket accepted `bytes`; `None` means that it is full.
    pub(crate) fn wrote(&self, bytes: Option<usize>) {
        let mut state = self.state();
        state.is_socket_full = bytes.is_none();
        state.response_bytes = state.response_bytes.saturating_sub(bytes.unwrap_or(0));
        state.moved_bytes += bytes.unwrap_or(0);
    }

    /// See [`Lease::report`].
    pub(crate) fn report(&self, now_ms: u64) -> Result<Option<u64>, CloseReason> {
        let mut state = self.state();
        let waits_for_client = state.is_body_arriving || state.is_socket_full;
        // A response with records may be far smaller in memory than on the wire.
        let held_bytes = state.reader.lease.upgrade().map_or(usize::MAX, |lease| lease.charged_bytes());
        let unsent_bytes = state.response_bytes.min(held_bytes) + state.queued_bytes;
        let usage = LeaseUsage {
            request_bytes: state.body_bytes,
            response_bytes: if state.is_socket_full { unsent_bytes } else { 0 },
            moved_bytes: std::mem::take(&mut state.moved_bytes),
            waits_for: if waits_for_client { WaitsFor::Client } else { WaitsFor::Broker },
        };
        let is_socket_full = state.is_socket_full;
        let check_at_ms = state.reader.check(is_socket_full, usage.moved_bytes > 0, now_ms)?;
        Ok(state.lease.report(usage, now_ms)?.into_iter().chain(check_at_ms).min())
    }

    fn state(&self) -> MutexGuard<'_, HttpMemoryState> {
        self.state.lock()
    }
}

/// A connection, as the handler of a streaming request sees it.
pub(crate) struct ChargedConnection {
    pub(crate) memory: Arc<HttpMemory>,
    pub(crate) control: Arc<Control>,
}

impl StreamingConnection for ChargedConnection {
    fn begin_stream(&self) {
        self.memory.state().is_streaming = true;
    }

    fn end_stream(&self) {
        self.memory.state().end_request(&self.control);
    }

    fn pause_body(&self) {
        let mut state = self.memory.state();
        state.is_body_arriving = false;
        state.lease.leave_queue();
    }

    fn release_body(&self, kept: usize) {
        let mut state = self.memory.state();
        (state.body_bytes, state.is_body_arriving) = (kept, kept > 0);
        state.lease.release();
        // The connection's task charges what is kept, and may be asleep.
        self.control.wake_at(Some(0));
    }

    fn set_unsent(&self, bytes: usize) {
        self.memory.state().queued_bytes = bytes;
        self.control.wake_at(Some(0));
    }

    fn is_response_memory_exhausted(&self) -> bool {
        self.memory.pool.has_too_many_unsent()
    }

    fn watch_lease(&self, lease: WeakMemoryLease) {
        self.memory.state().reader = SlowReaderCheck { lease, ..SlowReaderCheck::default() };
    }

    fn is_draining(&self) -> bool {
        self.control.is_draining()
    }
}

/// A request body that is read only as the memory pool allows.
pub(crate) struct ChargedBody {
    pub(crate) body: Incoming,
    pub(crate) memory: Arc<HttpMemory>,
}

impl Body for ChargedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let Self { body, memory } = &mut *self;
        let mut state = memory.state();
        // A body of unknown length may have the maximum size. A longer one is about to be rejected by its route.
        let (held, most) = (state.body_bytes, memory.pool.request_bytes_max());
        let length = body.size_hint().exact().and_then(|bytes| usize::try_from(bytes).ok());
        let missing = length.unwrap_or(usize::MAX).min(most.saturating_sub(held));
        if missing > 0 {
            ready!(state.lease.poll_room(held, missing, cx));
        }
        let frame = ready!(Pin::new(&mut *body).poll_frame(cx));
        let bytes = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref()).map_or(0, Bytes::len);
        state.body_bytes += bytes;
        state.moved_bytes += bytes;
        state.is_body_arriving = frame.is_some() && !body.is_end_stream();
        state.lease.received(bytes);
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
