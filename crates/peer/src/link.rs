//! One connection between two nodes: a single task and loop for both directions.
//!
//! Each iteration takes the queued frames, polls the source if little is unsent, writes, and then reads. Queued frames
//! have priority over the source, so a heartbeat or response waits for at most one bulk frame.
//!
//! While the task sleeps with nothing left to write, a thread may write a single small message directly
//! ([`LinkShared::send_single`]), which is cheaper than waking the task.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use chronik_tasks::panics;
use tokio::time::Instant;
use tokio::time::{Interval, MissedTickBehavior};

use crate::error::{LinkEnd, SendError};
use crate::frame::{BULK_FRAME_BYTES, FrameError, FrameType, PeerFrame};
use crate::handler::PeerHandler;
use crate::hello::{Hello, RejectionCode, RejectionFrame};
use crate::inbound::InboundLink;
use crate::link_shared::{LinkPoll, LinkShared};
use crate::link_socket::LinkSocket;
use crate::out_frame::Outgoing;
use crate::output::FrameOutput;
use crate::reader::{FillResult, PeerFrameReader};

/// With more unsent bytes than this, nothing is taken from the queue: 1 MiB.
const UNSENT_BYTES_MAX: usize = 1 << 20;

/// After this many bytes in one iteration, the task yields: 1 MiB.
const TURN_BYTES_MAX: u64 = 1 << 20;

/// The maximum number of concurrent calls per link. At the limit, reading pauses until one completes.
const CALLS_MAX: usize = 1024;

/// The maximum payload bytes of concurrent calls per link: 64 MiB. A single call may be larger.
const CALL_BYTES_MAX: usize = 64 << 20;

/// While this many bytes of responses and other frames are unsent, no more calls are read from the peer: 64 MiB.
const UNREAD_BYTES_MAX: usize = 64 << 20;

/// Which end of the connection this is.
pub(crate) enum LinkSide {
    /// The dialling side, which makes calls.
    Dialler,
    /// The accepting side, which responds to calls.
    Acceptor(InboundLink),
}

/// The heartbeat interval and timeouts of a link.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LinkTimeouts {
    /// A link that has sent nothing for this long sends a heartbeat.
    pub(crate) heartbeat: Duration,
    /// A link that has received nothing for this long ends.
    pub(crate) silence_max: Duration,
    /// A dialled link ends when it was not used for this long.
    pub(crate) idle_max: Option<Duration>,
}

/// The future that drives a link. It resolves to the reason for closing.
pub(crate) struct PeerLink {
    socket: LinkSocket,
    reader: PeerFrameReader,
    output: FrameOutput,
    /// False while a sender writes to the socket: nothing is added to the output then.
    may_write: bool,
    /// The socket, for direct writes by senders while the link is open.
    for_senders: Option<Arc<std::net::TcpStream>>,
    shared: Arc<LinkShared>,
    handler: Arc<dyn PeerHandler>,
    side: LinkSide,
    me: Hello,
    settings: LinkTimeouts,
    /// A message that the handler cannot take yet.
    held_up: Option<PeerFrame>,
    calls: Arc<RunningCalls>,
    ticks: Interval,
    received_at: Instant,
    used_at: Instant,
    is_tick_silent: bool,
    /// Kept to reuse its allocation.
    taken: Vec<Outgoing>,
}

/// Calls that are in progress.
#[derive(Default)]
struct RunningCalls {
    count: AtomicUsize,
    bytes: AtomicUsize,
}

/// The outcome of a read step.
enum ReadOutcome {
    Bytes(u64),
    Nothing,
    /// Reading is blocked by backpressure. The task is woken when that ends.
    HeldUp,
    /// The peer must first read the pending output.
    Unread,
}

impl PeerLink {
    pub(crate) fn new(
        (socket, reader): (LinkSocket, PeerFrameReader),
        shared: Arc<LinkShared>,
        handler: Arc<dyn PeerHandler>,
        side: LinkSide,
        me: Hello,
        settings: LinkTimeouts,
    ) -> Self {
        let mut ticks = tokio::time::interval_at(Instant::now() + settings.heartbeat, settings.heartbeat);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let now = Instant::now();
        let for_senders = match side {
            LinkSide::Dialler => socket.second_handle().map(Arc::new),
            // The acceptor's responses and bulk data bypass the queue, and must not interleave with a partial frame.
            LinkSide::Acceptor(_) => None,
        };
        if let Some(socket) = &for_senders {
            shared.set_socket(socket);
        }
        Self {
            socket,
            reader,
            output: FrameOutput::default(),
            may_write: false,
            for_senders,
            shared,
            handler,
            side,
            me,
            settings,
            held_up: None,
            calls: Arc::default(),
            ticks,
            received_at: now,
            used_at: now,
            is_tick_silent: true,
            taken: Vec::new(),
        }
    }

    fn drive(&mut self, cx: &mut Context<'_>) -> Result<(), LinkEnd> {
        let mut moved_bytes = 0;
        loop {
            let has_taken = self.take_queued(cx)?;
            self.pull_from_source()?;
            let mut sent_bytes = 0;
            let is_writable = match self.poll_send(cx, &mut sent_bytes) {
                Poll::Ready(result) => result.map(|()| true).map_err(socket_error)?,
                Poll::Pending => false,
            };
            self.is_tick_silent &= sent_bytes == 0;
            let (received_bytes, is_held_up) = match self.read(cx)? {
                ReadOutcome::Bytes(bytes) => (bytes, false),
                ReadOutcome::Nothing => (0, false),
                ReadOutcome::HeldUp => (0, true),
                // A peer that accepts bytes is alive.
                ReadOutcome::Unread => (0, sent_bytes > 0),
            };
            if received_bytes > 0 || is_held_up {
                self.received_at = Instant::now();
            }
            self.shared.count(received_bytes, sent_bytes);
            moved_bytes += sent_bytes + received_bytes;
            while self.ticks.poll_tick(cx).is_ready() {
                self.tick()?;
            }
            // Frames queued behind a large one now have room, and nothing else would wake the task for them.
            let has_more = !has_taken || !self.output.is_empty() || self.shared.is_source_pending();
            let can_send = is_writable && has_more;
            if received_bytes == 0 && !can_send {
                return Ok(());
            }
            if moved_bytes >= TURN_BYTES_MAX {
                cx.waker().wake_by_ref();
                return Ok(());
            }
        }
    }

    /// Takes the queued frames if there is room for them. Returns whether there was.
    fn take_queued(&mut self, cx: &mut Context<'_>) -> Result<bool, LinkEnd> {
        let has_room = self.output.unsent_bytes() < UNSENT_BYTES_MAX;
        let LinkPoll { may_write, begun, closing } =
            self.shared.take(has_room.then_some(&mut self.taken), cx.waker());
        self.may_write = may_write;
        self.output.push_rest(begun);
        for frame in self.taken.drain(..) {
            self.output.push(frame);
        }
        closing.map_or(Ok(has_room), Err)
    }

    /// Writes until the output is empty or the socket is full. A sender that is writing directly wakes the task
    /// afterwards.
    fn poll_send(&mut self, cx: &mut Context<'_>, sent_bytes: &mut u64) -> Poll<io::Result<()>> {
        if !self.may_write {
            return Poll::Pending;
        }
        self.output.poll_send(&mut self.socket, cx, sent_bytes)
    }

    /// Polls the source until enough frames are pending for the socket.
    fn pull_from_source(&mut self) -> Result<(), LinkEnd> {
        if self.output.unsent_bytes() >= BULK_FRAME_BYTES {
            return Ok(());
        }
        let Some(source) = self.shared.take_pending_source() else { return Ok(()) };
        while let Some(frame) = source.next() {
            let frame = frame.into_outgoing();
            if frame.is_too_large() {
                return Err(LinkEnd::TooLarge { bytes: frame.payload_bytes() });
            }
            self.output.push(frame);
            if self.output.unsent_bytes() >= BULK_FRAME_BYTES {
                self.shared.keep_source_pending();
                break;
            }
        }
        Ok(())
    }

    /// Dispatches the received frames, then reads once.
    fn read(&mut self, cx: &mut Context<'_>) -> Result<ReadOutcome, LinkEnd> {
        let mut any_message = false;
        let outcome = loop {
            if self.calls.is_full() {
                break Ok(ReadOutcome::HeldUp);
            }
            if self.is_unread() {
                break Ok(ReadOutcome::Unread);
            }
            let frame = match self.held_up.take() {
                Some(frame) => frame,
                None => match self.reader.next_frame() {
                    Ok(Some(frame)) => frame,
                    Ok(None) => break self.fill(cx),
                    Err(error) => break Err(error.into()),
                },
            };
            if frame.frame_type == FrameType::Message {
                if self.handler.poll_ready(&self.shared.peer, frame.kind, cx).is_pending() {
                    self.held_up = Some(frame);
                    break Ok(ReadOutcome::HeldUp);
                }
                any_message = true;
            }
            if let Err(end) = self.take_frame(frame, cx) {
                break Err(end);
            }
        };
        if any_message {
            self.handler.end_of_read(&self.shared.peer);
        }
        outcome
    }

    /// Whether too much output is pending for a peer that makes calls but does not read the responses. Only the
    /// acceptor checks this: if both sides did, they could deadlock.
    fn is_unread(&self) -> bool {
        let unsent_bytes = self.output.unsent_bytes();
        // With less than this, the queue is about to be taken.
        matches!(self.side, LinkSide::Acceptor(_))
            && unsent_bytes >= UNSENT_BYTES_MAX
            && unsent_bytes + self.shared.queued_bytes() >= UNREAD_BYTES_MAX
    }

    fn fill(&mut self, cx: &mut Context<'_>) -> Result<ReadOutcome, LinkEnd> {
        match self.reader.poll_fill(&mut self.socket, cx) {
            Poll::Ready(Ok(FillResult::Bytes(count))) => Ok(ReadOutcome::Bytes(count as u64)),
            Poll::Ready(Ok(FillResult::End)) => Err(LinkEnd::Closed),
            Poll::Ready(Err(error)) => Err(socket_error(error)),
            Poll::Pending => Ok(ReadOutcome::Nothing),
        }
    }

    fn take_frame(&mut self, frame: PeerFrame, cx: &mut Context<'_>) -> Result<(), LinkEnd> {
        let PeerFrame { frame_type, kind, request, payload } = frame;
        match (frame_type, &self.side) {
            (FrameType::Heartbeat, _) => {}
            (FrameType::Refused, _) => {
                let text = RejectionFrame::decode(payload)
                    .map_or_else(|error| error.to_string(), |refusal| refusal.text);
                return Err(LinkEnd::Ended(text));
            }
            (FrameType::Call, LinkSide::Acceptor(_)) => self.take_call(kind, request, payload, cx),
            (FrameType::Message, LinkSide::Acceptor(link)) => self.handler.message(link, kind, payload),
            (FrameType::Message, LinkSide::Dialler) => {
                self.handler.reply_message(&self.shared.peer, kind, payload);
            }
            (FrameType::Response, LinkSide::Dialler) => self.shared.complete(request, Ok(payload)),
            (FrameType::CallRefused, LinkSide::Dialler) => {
                let text = String::from_utf8_lossy(&payload).into_owned();
                self.shared.complete(request, Err(text));
            }
            (
                FrameType::Hello
                | FrameType::Proof
                | FrameType::Encrypt
                | FrameType::Call
                | FrameType::Response
                | FrameType::CallRefused,
                _,
            ) => {
                return Err(LinkEnd::UnexpectedFrame(format!("{frame_type:?}")));
            }
        }
        Ok(())
    }

    /// Starts a call. Most complete immediately; one that has to wait gets its own task.
    fn take_call(&mut self, kind: u8, request: u64, payload: Bytes, cx: &mut Context<'_>) {
        let bytes = payload.len();
        let mut future = panics::contained(|| self.handler.call(&self.shared.peer, kind, payload));
        if let Poll::Ready(response) = panics::contained(|| future.as_mut().poll(cx)) {
            self.output.push(response_frame(request, response));
            return;
        }
        let running = RunningCall::begin(&self.calls, self.shared.clone(), request, bytes);
        tokio::spawn(panics::contained_task(async move { running.finish(future.await) }));
    }

    /// Sends a heartbeat if one is due, and checks the peer's liveness.
    fn tick(&mut self) -> Result<(), LinkEnd> {
        if std::mem::replace(&mut self.is_tick_silent, true) && self.output.is_empty() && self.may_write {
            self.output.push(Outgoing::empty(FrameType::Heartbeat));
        }
        let silent = self.received_at.elapsed();
        if silent >= self.settings.silence_max {
            let silent_ms = u64::try_from(silent.as_millis()).unwrap_or(u64::MAX);
            return Err(LinkEnd::Silent { silent_ms });
        }
        let left = self.settings.silence_max - silent;
        if left < self.settings.heartbeat {
            // The timeout may expire before the next heartbeat.
            self.ticks.reset_after(left);
        }
        if let Some(idle_max) = self.settings.idle_max {
            if self.shared.has_calls() {
                self.used_at = Instant::now();
            } else if self.used_at.elapsed() >= idle_max {
                return Err(LinkEnd::Ours("idle timeout"));
            }
        }
        Ok(())
    }

    /// Sends the close reason to the peer, if that is possible without blocking.
    fn send_close_reason(&mut self, why: &LinkEnd, cx: &mut Context<'_>) {
        if !self.may_write {
            return;
        }
        let (code, text) = match why {
            LinkEnd::Replaced => (RejectionCode::Superseded, why.to_string()),
            LinkEnd::Ours(reason) => (RejectionCode::Stopping, (*reason).to_owned()),
            LinkEnd::Frame(FrameError::Version(_)) => (RejectionCode::Version, why.to_string()),
            LinkEnd::Frame(_) | LinkEnd::UnexpectedFrame(_) => (RejectionCode::Protocol, why.to_string()),
            _ => return,
        };
        let payload = RejectionFrame { code, hello: self.me.clone(), text }.encode();
        self.output.push(Outgoing::new(FrameType::Refused, 0, 0, payload));
        let _ = self.output.poll_send(&mut self.socket, cx, &mut 0);
    }
}

impl Future for PeerLink {
    type Output = LinkEnd;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<LinkEnd> {
        let this = self.get_mut();
        // Messages append to logs and change the state of replicas.
        match panics::fatal(|| this.drive(cx)) {
            Ok(()) => {
                this.output.settle();
                if this.for_senders.is_some() && this.may_write && this.output.is_empty() {
                    this.shared.rest();
                }
                Poll::Pending
            }
            Err(end) => {
                this.send_close_reason(&end, cx);
                Poll::Ready(end)
            }
        }
    }
}

impl RunningCalls {
    fn is_full(&self) -> bool {
        self.count.load(Ordering::Acquire) >= CALLS_MAX
            || self.bytes.load(Ordering::Acquire) >= CALL_BYTES_MAX
    }
}

/// A call in progress. Its response is sent on drop, so even if its task panics.
struct RunningCall {
    calls: Arc<RunningCalls>,
    link: Arc<LinkShared>,
    request: u64,
    bytes: usize,
    response: Result<Bytes, String>,
}

impl RunningCall {
    fn begin(calls: &Arc<RunningCalls>, link: Arc<LinkShared>, request: u64, bytes: usize) -> Self {
        calls.count.fetch_add(1, Ordering::AcqRel);
        calls.bytes.fetch_add(bytes, Ordering::AcqRel);
        let response = Err("the call was dropped by its handler".to_owned());
        Self { calls: calls.clone(), link, request, bytes, response }
    }
}

impl RunningCall {
    fn finish(mut self, response: Result<Bytes, String>) {
        self.response = response;
    }
}

impl Drop for RunningCall {
    fn drop(&mut self) {
        self.calls.count.fetch_sub(1, Ordering::AcqRel);
        self.calls.bytes.fetch_sub(self.bytes, Ordering::AcqRel);
        let response = std::mem::replace(&mut self.response, Ok(Bytes::new()));
        // This wakes the link's task, which may have stopped reading because of this call.
        self.link.response(response_frame(self.request, response));
    }
}

fn response_frame(request: u64, response: Result<Bytes, String>) -> Outgoing {
    let refusal = |text: String| Outgoing::new(FrameType::CallRefused, 0, request, text.into());
    match response {
        Ok(payload) => {
            let frame = Outgoing::new(FrameType::Response, 0, request, payload);
            if frame.is_too_large() {
                return refusal(SendError::TooLarge { bytes: frame.payload_bytes() }.to_string());
            }
            frame
        }
        Err(text) => refusal(text),
    }
}

fn socket_error(error: io::Error) -> LinkEnd {
    LinkEnd::Socket(error.to_string())
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::sync::atomic::AtomicBool;
    use std::task::{Wake, Waker};

    use chronik_base::BoxFuture;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::frame::HEADER_BYTES;
    use crate::peer_info::PeerInfo;

    /// A handler that always responds with these bytes.
    struct FixedResponder(Bytes);

    impl PeerHandler for FixedResponder {
        fn call(&self, _: &PeerInfo, _: u8, _: Bytes) -> BoxFuture<Result<Bytes, String>> {
            Box::pin(std::future::ready(Ok(self.0.clone())))
        }
    }

    /// Records wake-ups.
    #[derive(Default)]
    struct Woken(AtomicBool);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::SeqCst);
        }
    }

    #[tokio::test]
    async fn frames_queued_behind_a_large_frame_are_sent_after_it() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let socket = LinkSocket::new(TcpStream::connect(address).await.unwrap());
        // The socket is non-blocking.
        let mut theirs = listener.accept().await.unwrap().0.into_std().unwrap();
        let peer = PeerInfo { hello: Hello::unknown(), address, is_encrypted: false, link: 1 };
        let hour = Duration::from_secs(3_600);
        let mut link = PeerLink::new(
            (socket, PeerFrameReader::new(0, &[])),
            LinkShared::new(peer, usize::MAX),
            Arc::new(FixedResponder(Bytes::new())),
            LinkSide::Dialler,
            Hello::unknown(),
            LinkTimeouts { heartbeat: hour, silence_max: 2 * hour, idle_max: None },
        );
        let woken: Arc<Woken> = Arc::default();
        let waker = Waker::from(woken.clone());
        let mut cx = Context::from_waker(&waker);
        let message = |bytes: usize| Outgoing::new(FrameType::Message, 5, 0, Bytes::from(vec![1; bytes]));
        let mut read = vec![0; 1 << 20];
        // The kernel buffers determine how much is written per call.
        for half_mebibytes in 3..20_usize {
            link.shared.send(message(half_mebibytes << 19)).unwrap();
            assert!(Pin::new(&mut link).poll(&mut cx).is_pending());
            link.shared.send(message(1)).unwrap();
            loop {
                woken.0.store(false, Ordering::SeqCst);
                assert!(Pin::new(&mut link).poll(&mut cx).is_pending());
                let waits = link.shared.queued_bytes() > 0;
                if link.output.is_empty() {
                    assert!(!waits || woken.0.load(Ordering::SeqCst), "{half_mebibytes}: it is forgotten");
                    if !waits {
                        break;
                    }
                }
                while matches!(theirs.read(&mut read), Ok(1..)) {}
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
    }

    #[tokio::test]
    async fn unread_responses_are_bounded() {
        const CALLS: usize = 40;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let socket = LinkSocket::new(TcpStream::connect(address).await.unwrap());
        // The socket is non-blocking.
        let mut theirs = listener.accept().await.unwrap().0.into_std().unwrap();
        let peer = PeerInfo { hello: Hello::unknown(), address, is_encrypted: false, link: 1 };
        let shared = LinkShared::new(peer, usize::MAX);
        let hour = Duration::from_secs(3_600);
        let response = Bytes::from(vec![1; 4 << 20]);
        let mut link = PeerLink::new(
            (socket, PeerFrameReader::new(1_000, &[])),
            shared.clone(),
            Arc::new(FixedResponder(response.clone())),
            LinkSide::Acceptor(InboundLink::new(shared, true)),
            Hello::unknown(),
            LinkTimeouts { heartbeat: hour, silence_max: 2 * hour, idle_max: None },
        );
        for request in 0..CALLS as u64 {
            let call = Outgoing::new(FrameType::Call, 5, request, Bytes::new());
            theirs.write_all(&call.header()).unwrap();
        }
        let mut cx = Context::from_waker(Waker::noop());
        let (mut read, mut read_bytes) = (vec![0; 1 << 20], 0);
        let expected = CALLS * (response.len() + HEADER_BYTES);
        let deadline = Instant::now() + Duration::from_secs(60);
        for turn in 0.. {
            assert!(Pin::new(&mut link).poll(&mut cx).is_pending());
            let waiting = link.output.unsent_bytes();
            assert!(waiting <= UNREAD_BYTES_MAX + response.len() + HEADER_BYTES, "{waiting} bytes wait");
            // At first the peer sends calls without reading.
            while turn > 50
                && let Ok(bytes @ 1..) = theirs.read(&mut read)
            {
                read_bytes += bytes;
            }
            if read_bytes == expected {
                break;
            }
            assert!(Instant::now() < deadline, "{read_bytes} of {expected} bytes came");
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}
