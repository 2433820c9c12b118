//! A Kafka protocol connection: one task and one loop, with no queue between reading and writing.
//!
//! The loop reads further requests while earlier ones are pending, and sends responses in order. Each turn sends the
//! responses that are ready, reads once, passes every complete frame to the [`Service`], and signals the end of the
//! read. Only the oldest pending request is polled; the others make progress on their own.
//!
//! The loop applies TCP backpressure by not reading while:
//!
//! - too many requests are pending;
//! - their bytes exceed the connection's limit or the node's memory pool;
//! - the client does not read its responses; or
//! - a quota throttles the client.

mod reader;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{Chunk, FileRange};
use chronik_broker::{CloseReason, Outcome, Response};
use chronik_peer::SendQueue;
use tokio::time::{Instant, Sleep};

use crate::control::{Control, Phase};
use crate::memory::{ALLOWANCE_BYTES, Lease, LeaseUsage, RequestMemory, WaitsFor};
use crate::owner::ConnectionOwner;
use crate::service::Service;
use crate::sniff::{self, DetectedProtocol};
use crate::socket::Socket;
use reader::{BadLength, FillResult, FrameReader};

/// No more requests are accepted while more than this many bytes of unsent responses are in memory: 512 KiB.
const UNSENT_BYTES_MAX: usize = 512 << 10;

/// After reading this many bytes in one turn, or sending as many from files, the task yields to others on its thread: 512 KiB.
const TURN_BYTES_MAX: usize = 512 << 10;

/// An empty response queue keeps capacity for this many entries, and frees the rest.
const QUEUE_KEPT: usize = 128;

/// The memory charged for a pending request in addition to its bytes.
pub const REQUEST_OVERHEAD_BYTES: usize = 512;

/// Per-connection limits.
#[derive(Debug, Clone, Copy)]
pub struct ConnectionLimits {
    /// Largest request frame, in bytes (`socket.request.max.bytes`).
    pub request_bytes_max: usize,
    /// Largest request frame before required authentication completes (`sasl.server.max.receive.size`).
    pub first_request_bytes_max: usize,
    /// The maximum bytes of pending requests (`connection.queued.max.bytes`); a larger request is handled alone. Each
    /// request counts [`REQUEST_OVERHEAD_BYTES`] more than its length, which also limits their number.
    pub waiting_bytes_max: usize,
    /// Whether TLS is required (`tls.required`) and this connection does not use it.
    pub tls_required: bool,
}

/// Why a connection ended.
#[derive(Debug)]
pub enum ConnectionEnd {
    /// The client closed it.
    Client,
    /// The socket failed.
    Socket(io::Error),
    /// The node closes the connection because of invalid input.
    Refused(CloseReason),
    /// A response required closing the connection.
    ClosedByResponse,
    /// The node is shutting down.
    Draining,
    /// The client speaks HTTP. These bytes have already been read.
    Http(Bytes),
    /// The client speaks TLS. These bytes have already been read.
    Tls(Bytes),
    /// The client is another node. These bytes have already been read.
    Peer(Bytes),
}

/// A request whose response has not been sent yet.
struct InFlightRequest {
    request_bytes: usize,
    pending: PendingResponse,
}

enum PendingResponse {
    Ready(Response),
    Pending(Pin<Box<dyn Future<Output = Response> + Send>>),
    /// No further request is accepted until this one has been sequenced.
    Deferred(Pin<Box<dyn Future<Output = Outcome> + Send>>),
}

/// The future that drives a connection. It resolves to the reason why the connection ended.
pub struct Connection<T, S> {
    socket: T,
    service: S,
    control: Arc<Control>,
    memory: Arc<RequestMemory>,
    lease: Lease,
    limits: ConnectionLimits,
    reader: FrameReader,
    waiting: VecDeque<InFlightRequest>,
    /// Bytes of the requests in `waiting`.
    waiting_bytes: usize,
    /// In-memory bytes of the ready responses in `waiting`.
    ready_bytes: usize,
    output: SendQueue,
    is_kafka: bool,
    /// Whether the client is served. A client that must authenticate first is limited to small requests until then, and
    /// to a timeout.
    is_served: bool,
    /// Whether the connection has a slot, and is charged to its owner in the clients' memory pool.
    is_admitted: bool,
    /// While a quota throttles the client, no request is accepted until this timer fires.
    throttle_timer: Option<Pin<Box<Sleep>>>,
    /// Why reading has stopped. The connection ends once all responses are sent.
    ending: Option<ConnectionEnd>,
    is_registered: bool,
    /// Bytes received and sent in this turn.
    moved_bytes: usize,
    /// Whether this turn ended at an empty socket.
    is_socket_empty: bool,
}

impl<T: Socket, S: Service> Connection<T, S> {
    /// Wraps a newly accepted connection.
    pub fn new(
        socket: T,
        service: S,
        control: Arc<Control>,
        memory: Arc<RequestMemory>,
        limits: ConnectionLimits,
    ) -> Self {
        Self {
            socket,
            service,
            lease: Lease::new(memory.unauthenticated.account(ConnectionOwner::Address(control.peer().ip()))),
            control,
            memory,
            limits,
            reader: FrameReader::new(limits.first_request_bytes_max.min(limits.request_bytes_max)),
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            ready_bytes: 0,
            output: SendQueue::default(),
            is_kafka: false,
            is_served: false,
            is_admitted: false,
            throttle_timer: None,
            ending: None,
            is_registered: false,
            moved_bytes: 0,
            is_socket_empty: false,
        }
    }

    fn drive(&mut self, cx: &mut Context<'_>) -> Poll<ConnectionEnd> {
        if !self.is_registered {
            self.is_registered = true;
            self.control.set_waker(cx.waker());
        }
        let (mut read_bytes, mut file_bytes) = (0, 0);
        // A fast consumer would otherwise occupy the thread for a whole response.
        let mut send_file = |socket: &mut T, cx: &mut Context<'_>, range: &FileRange| {
            if file_bytes >= TURN_BYTES_MAX as u64 {
                return end_turn(cx);
            }
            let sent = ready!(socket.poll_send_file(cx, range))?;
            file_bytes += sent;
            Poll::Ready(Ok(sent))
        };
        loop {
            if self.control.is_draining() && self.ending.is_none() {
                self.ending = Some(ConnectionEnd::Draining);
            }
            let is_held_up = self.collect_responses(cx);
            if !self.is_served && self.service.serves_client() {
                self.is_served = true;
                self.reader.set_limit(self.limits.request_bytes_max);
                self.control.set_served();
            }
            self.admit();
            let mut sent_bytes = 0;
            let mut sent = self.output.poll_send(&mut self.socket, cx, &mut send_file, &mut sent_bytes);
            if matches!(sent, Poll::Ready(Ok(()))) {
                // The TLS layer may still have buffered data.
                sent = Pin::new(&mut self.socket).poll_flush(cx);
            }
            self.moved_bytes += sent_bytes as usize;
            let is_sent = sent.is_ready();
            match sent {
                Poll::Ready(Ok(())) if is_held_up => continue,
                Poll::Ready(Ok(())) | Poll::Pending => {}
                Poll::Ready(Err(error)) => return Poll::Ready(ConnectionEnd::Socket(error)),
            }
            let is_done = is_sent && self.waiting.is_empty() && self.output.is_empty();
            if let Some(ending) = self.ending.take_if(|_| is_done) {
                return Poll::Ready(ending);
            }
            if !self.may_take_requests(cx) {
                return Poll::Pending;
            }
            if self.take_requests() {
                continue;
            }
            if read_bytes >= TURN_BYTES_MAX {
                return end_turn(cx);
            }
            let room = ready!(self.lease.poll_room(self.request_bytes(), self.reader.missing(), cx));
            match self.reader.poll_fill(&mut self.socket, room, cx) {
                Poll::Ready(Ok(FillResult::Bytes(count))) => {
                    self.moved_bytes += count;
                    self.lease.received(count);
                    if !self.is_kafka {
                        self.look_at_first_bytes();
                        self.admit();
                    }
                    self.take_requests();
                    read_bytes += count;
                }
                Poll::Ready(Ok(FillResult::End)) => {
                    self.service.end_of_input();
                    self.ending = Some(ConnectionEnd::Client);
                }
                Poll::Ready(Err(error)) => return Poll::Ready(ConnectionEnd::Socket(error)),
                Poll::Pending => {
                    self.is_socket_empty = true;
                    self.socket.sleep_for(if self.is_kafka { self.reader.missing() } else { 0 });
                    return Poll::Pending;
                }
            }
        }
    }

    /// Admits the client once it speaks the Kafka protocol and has authenticated, if required.
    fn admit(&mut self) {
        if self.is_admitted || !self.is_served || !self.is_kafka || self.ending.is_some() {
            return;
        }
        self.is_admitted = true;
        match self.service.admit() {
            Ok(owner) => self.lease = Lease::new(self.memory.clients.account(owner)),
            Err(reason) => self.ending = Some(ConnectionEnd::Refused(reason)),
        }
    }

    /// Bytes of requests that are arriving or wait for their responses.
    fn request_bytes(&self) -> usize {
        self.waiting_bytes + self.reader.buffered().len()
    }

    /// Moves responses from the front of the queue to the output, up to the first one that is not ready. Returns true
    /// if it stopped earlier because the client must first read some responses.
    fn collect_responses(&mut self, cx: &mut Context<'_>) -> bool {
        while self.output.memory_bytes() < UNSENT_BYTES_MAX {
            let response = match self.waiting.front_mut() {
                None => return false,
                Some(InFlightRequest { pending: PendingResponse::Pending(future), .. }) => {
                    match future.as_mut().poll(cx) {
                        Poll::Ready(response) => {
                            apply_throttle(&mut self.throttle_timer, &response);
                            response
                        }
                        Poll::Pending => return false,
                    }
                }
                Some(InFlightRequest { pending: PendingResponse::Deferred(future), .. }) => {
                    match future.as_mut().poll(cx) {
                        Poll::Ready(outcome) => {
                            let request_bytes = self.waiting.pop_front().map_or(0, |done| done.request_bytes);
                            self.waiting_bytes -= request_bytes;
                            self.settle_outcome(request_bytes, outcome);
                            continue;
                        }
                        Poll::Pending => return false,
                    }
                }
                Some(InFlightRequest { pending: PendingResponse::Ready(response), .. }) => {
                    let response = std::mem::take(response);
                    self.ready_bytes -= memory_bytes(&response);
                    response
                }
            };
            if let Some(done) = self.waiting.pop_front() {
                self.waiting_bytes -= done.request_bytes;
            }
            let is_last = response.close;
            response.chunks.into_iter().for_each(|chunk| self.output.push(chunk));
            if is_last {
                self.waiting.clear();
                self.waiting_bytes = 0;
                self.ready_bytes = 0;
                self.ending = Some(ConnectionEnd::ClosedByResponse);
            }
        }
        true
    }

    /// Returns whether more requests may be accepted now. If not, the task is woken later: by a response, by the client
    /// reading its responses, by storage catching up, or by the end of throttling.
    fn may_take_requests(&mut self, cx: &mut Context<'_>) -> bool {
        if self.ending.is_some() || self.is_full() || self.waits_for_order() {
            return false;
        }
        if let Some(throttle_timer) = &mut self.throttle_timer {
            if throttle_timer.as_mut().poll(cx).is_pending() {
                self.lease.leave_queue();
                return false;
            }
            self.throttle_timer = None;
        }
        // The first bytes may be those of a health probe or of another node.
        !self.is_kafka || self.service.poll_unpressured(cx).is_ready()
    }

    /// Returns whether the latest request has not been sequenced yet.
    fn waits_for_order(&self) -> bool {
        matches!(self.waiting.back(), Some(InFlightRequest { pending: PendingResponse::Deferred(_), .. }))
    }

    fn is_full(&self) -> bool {
        self.waiting_bytes >= self.limits.waiting_bytes_max
            || self.lease.is_beyond_portion() && self.waiting_bytes >= ALLOWANCE_BYTES
            || self.output.memory_bytes() + self.ready_bytes >= UNSENT_BYTES_MAX
    }

    /// Passes the frames that have arrived to the service. Returns whether there was any.
    fn take_requests(&mut self) -> bool {
        let (mut any, mut bytes) = (false, 0);
        while self.is_kafka
            && self.ending.is_none()
            && !self.is_full()
            && self.throttle_timer.is_none()
            && !self.waits_for_order()
        {
            match self.reader.next_frame() {
                Ok(Some(frame)) => {
                    any = true;
                    bytes += frame.len();
                    self.take_request(frame);
                }
                Ok(None) => break,
                Err(bad) => {
                    let setting = match self.is_served {
                        true => "raise socket.request.max.bytes to allow it",
                        false => "sasl.server.max.receive.size, until the client has authenticated",
                    };
                    self.ending = Some(ConnectionEnd::Refused(bad_length(bad, setting)));
                }
            }
        }
        if any {
            self.service.end_of_read(bytes);
        }
        any
    }

    fn take_request(&mut self, frame: Bytes) {
        let request_bytes = frame.len() + REQUEST_OVERHEAD_BYTES;
        let outcome = self.service.handle(frame);
        self.settle_outcome(request_bytes, outcome);
    }

    /// Records the outcome of the latest request.
    fn settle_outcome(&mut self, request_bytes: usize, outcome: Outcome) {
        let pending = match outcome {
            Outcome::Ready(response) => {
                self.ready_bytes += memory_bytes(&response);
                apply_throttle(&mut self.throttle_timer, &response);
                PendingResponse::Ready(response)
            }
            Outcome::Pending(future) => PendingResponse::Pending(future),
            Outcome::Deferred(future) => PendingResponse::Deferred(future),
            Outcome::NoResponse => return,
            Outcome::Close(reason) => {
                self.ending = Some(ConnectionEnd::Refused(reason));
                return;
            }
        };
        self.waiting_bytes += request_bytes;
        self.waiting.push_back(InFlightRequest { request_bytes, pending });
    }

    fn look_at_first_bytes(&mut self) {
        match sniff::detect_protocol(self.reader.buffered(), self.limits.request_bytes_max) {
            DetectedProtocol::Undecided => self.control.set_phase(Phase::FirstBytes),
            // The caller checks where a probe comes from.
            DetectedProtocol::Kafka | DetectedProtocol::Http
                if self.limits.tls_required && !crate::probe::is_request(self.reader.buffered()) =>
            {
                self.ending = Some(ConnectionEnd::Refused(sniff::tls_is_required()));
            }
            DetectedProtocol::Kafka => self.is_kafka = true,
            DetectedProtocol::Tls => self.ending = Some(ConnectionEnd::Tls(self.reader.take_buffered())),
            DetectedProtocol::Http => self.ending = Some(ConnectionEnd::Http(self.reader.take_buffered())),
            DetectedProtocol::Peer => self.ending = Some(ConnectionEnd::Peer(self.reader.take_buffered())),
            DetectedProtocol::Refused(reason) => self.ending = Some(ConnectionEnd::Refused(reason)),
        }
    }

    /// Reports to the node what this turn changed, and returns memory that an idle connection doesn't need.
    ///
    /// # Errors
    /// The connection is stalled, and holds memory that others need.
    fn settle(&mut self) -> Result<(), CloseReason> {
        self.reader.release_slack();
        self.output.settle();
        if self.waiting.is_empty() && self.waiting.capacity() > QUEUE_KEPT {
            self.waiting = VecDeque::new();
        }
        let moved_bytes = std::mem::take(&mut self.moved_bytes);
        if moved_bytes > 0 {
            self.control.touch();
        }
        if self.is_kafka {
            self.control.set_phase(match () {
                () if self.ending.is_some() => Phase::Ending,
                () if self.waiting.is_empty() || !self.output.is_empty() => Phase::Kafka,
                () => Phase::Waiting,
            });
        }
        let lacks_bytes = std::mem::take(&mut self.is_socket_empty) && !self.reader.buffered().is_empty();
        let usage = LeaseUsage {
            request_bytes: self.request_bytes(),
            response_bytes: self.output.memory_bytes() + self.ready_bytes,
            moved_bytes,
            waits_for: if lacks_bytes || !self.output.is_empty() {
                WaitsFor::Client
            } else {
                WaitsFor::Broker
            },
        };
        self.control.wake_at(self.lease.report(usage, self.control.now_ms())?);
        Ok(())
    }
}

impl<T, S> Connection<T, S> {
    /// Returns the socket.
    pub fn socket_mut(&mut self) -> &mut T {
        &mut self.socket
    }

    /// Returns the socket, and drops everything else.
    pub fn into_socket(self) -> T {
        self.socket
    }
}

impl<T: Socket, S: Service> Future for Connection<T, S> {
    type Output = ConnectionEnd;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<ConnectionEnd> {
        let this = self.get_mut();
        let poll = this.drive(cx);
        match (poll, this.settle()) {
            (Poll::Pending, Err(reason)) => Poll::Ready(ConnectionEnd::Refused(reason)),
            (poll, _) => poll,
        }
    }
}

/// Resumes the task after the runtime has polled its sockets. A task that wakes itself would run dozens of turns first.
fn end_turn<T>(cx: &mut Context<'_>) -> Poll<T> {
    let _ = std::pin::pin!(tokio::task::yield_now()).poll(cx);
    Poll::Pending
}

/// Throttles the client for the response's throttle time, unless it is already throttled for longer.
fn apply_throttle(throttle_timer: &mut Option<Pin<Box<Sleep>>>, response: &Response) {
    if response.throttle_ms == 0 {
        return;
    }
    let until = Instant::now() + Duration::from_millis(response.throttle_ms.into());
    if throttle_timer.as_ref().is_none_or(|throttle_timer| throttle_timer.deadline() < until) {
        *throttle_timer = Some(Box::pin(tokio::time::sleep_until(until)));
    }
}

/// Returns the bytes of a response that are in memory rather than in a file.
fn memory_bytes(response: &Response) -> usize {
    let in_memory = |chunk: &Chunk| if let Chunk::Bytes(bytes) = chunk { bytes.len() } else { 0 };
    response.chunks.iter().map(in_memory).sum()
}

fn bad_length(bad: BadLength, setting: &str) -> CloseReason {
    let BadLength { length, limit } = bad;
    let detail = if length < 0 {
        format!("the request declares a length of {length} bytes")
    } else {
        format!("a request of {length} bytes exceeds the limit of {limit} ({setting})")
    };
    CloseReason { kind: "invalid request length", detail }
}
