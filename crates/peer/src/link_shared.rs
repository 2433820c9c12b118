//! The state that a link's task shares with the senders.

use std::collections::HashMap;
use std::io::Write;
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::Waker;
use std::time::Duration;

use bytes::{Buf, Bytes};
use chronik_base::sync::{Mutex, MutexGuard};
use chronik_base::{CallError, NodeId};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::bulk_source::BulkSource;
use crate::error::{LinkEnd, SendError};
use crate::frame::FrameType;
use crate::out_frame::Outgoing;
use crate::peer_info::PeerInfo;

/// The shared state of one link.
pub(crate) struct LinkShared {
    pub(crate) peer: PeerInfo,
    pub(crate) opened_at: Instant,
    queued_bytes_max: usize,
    /// Set while the source has to be polled.
    source_pending: AtomicBool,
    received_bytes: AtomicU64,
    sent_bytes: AtomicU64,
    state: Mutex<LinkState>,
}

#[derive(Default)]
struct LinkState {
    queued: Vec<Outgoing>,
    queued_bytes: usize,
    /// The part of the queued bytes that belongs to messages.
    queued_message_bytes: usize,
    /// The link's task, if it sleeps.
    waker: Option<Waker>,
    calls: HashMap<u64, oneshot::Sender<Result<Bytes, String>>>,
    next_request: u64,
    source: Option<Arc<dyn BulkSource>>,
    writer: SocketWriter,
    /// The socket, if senders may write to it.
    socket: Weak<TcpStream>,
    /// The unwritten remainder of a sender's frame. It is sent before anything else.
    begun: Bytes,
    /// Why this node wants the link to end.
    closing: Option<LinkEnd>,
    /// Why it has ended.
    ended: Option<LinkEnd>,
}

/// The current owner of the socket's write side.
#[derive(Debug, Default)]
enum SocketWriter {
    /// The link's task: it runs, or has something left to send.
    #[default]
    Task,
    /// No writer: the task has sent everything and is asleep.
    Idle,
    /// A sender, briefly. If the task runs meanwhile, the sender must wake it afterwards.
    Sender { is_awaited: bool },
}

/// The shared state as polled by the link's task.
pub(crate) struct LinkPoll {
    /// False while a sender writes to the socket. It wakes the task afterwards.
    pub(crate) may_write: bool,
    /// The rest of a sender's frame.
    pub(crate) begun: Bytes,
    /// Why the link has to end, if it has, and the task may write.
    pub(crate) closing: Option<LinkEnd>,
}

impl LinkShared {
    pub(crate) fn new(peer: PeerInfo, queued_bytes_max: usize) -> Arc<Self> {
        Arc::new(Self {
            peer,
            opened_at: Instant::now(),
            queued_bytes_max,
            source_pending: AtomicBool::new(false),
            received_bytes: AtomicU64::new(0),
            sent_bytes: AtomicU64::new(0),
            state: Mutex::default(),
        })
    }

    pub(crate) fn node(&self) -> NodeId {
        self.peer.node()
    }

    fn lock(&self) -> MutexGuard<'_, LinkState> {
        self.state.lock()
    }

    /// Queues a message. Only other messages count against its limit, because the owner cannot resend every message,
    /// and calls and responses may be large.
    pub(crate) fn send(&self, frame: Outgoing) -> Result<(), SendError> {
        if frame.is_too_large() {
            return Err(SendError::TooLarge { bytes: frame.payload_bytes() });
        }
        let mut state = self.lock();
        self.admit(&state, state.queued_message_bytes)?;
        let waker = state.push(frame);
        drop(state);
        wake(waker);
        Ok(())
    }

    /// Sends a message that is not part of a burst. A sleeping task is not woken, because writing a small frame
    /// directly has lower latency and CPU cost.
    pub(crate) fn send_single(&self, frame: Outgoing) -> Result<(), SendError> {
        let socket = {
            let mut state = self.lock();
            self.admit(&state, state.queued_message_bytes)?;
            state.lend_socket(&frame)
        };
        let Some(socket) = socket else { return self.send(frame) };
        let mut bytes = frame.copied();
        // After an error, the task retries the write and closes the link.
        let sent = (&*socket).write(&bytes).unwrap_or(0).min(bytes.len());
        bytes.advance(sent);
        self.count(0, sent as u64);
        self.return_socket(bytes);
        Ok(())
    }

    /// Returns the socket after a sender has written its frame, except for `rest`.
    fn return_socket(&self, rest: Bytes) {
        let mut state = self.lock();
        let is_awaited = matches!(state.writer, SocketWriter::Sender { is_awaited: true });
        if rest.is_empty() && !is_awaited {
            state.writer = SocketWriter::Idle;
            return;
        }
        (state.writer, state.begun) = (SocketWriter::Task, rest);
        let waker = state.waker.take();
        drop(state);
        wake(waker);
    }

    /// Lets senders write to `socket` while the task sleeps, for as long as the task keeps it.
    pub(crate) fn set_socket(&self, socket: &Arc<TcpStream>) {
        self.lock().socket = Arc::downgrade(socket);
    }

    /// Marks the socket as idle: the task has sent everything and will sleep.
    pub(crate) fn rest(&self) {
        self.lock().writer = SocketWriter::Idle;
    }

    /// Queues a response. Responses are bounded by the number of calls, not by the queue limit.
    pub(crate) fn response(&self, frame: Outgoing) {
        let mut state = self.lock();
        if state.ended.is_none() {
            let waker = state.push(frame);
            drop(state);
            wake(waker);
        }
    }

    fn admit(&self, state: &LinkState, queued_bytes: usize) -> Result<(), SendError> {
        let node = self.node();
        if let Some(end) = state.ended.as_ref().or(state.closing.as_ref()) {
            return Err(SendError::Disconnected { node, problem: end.to_string() });
        }
        if queued_bytes >= self.queued_bytes_max {
            return Err(SendError::QueueFull { node, queued_bytes, limit: self.queued_bytes_max });
        }
        Ok(())
    }

    /// Calls the peer and waits for the response. Must be polled on a tokio runtime.
    pub(crate) async fn call(
        self: &Arc<Self>,
        kind: u8,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        let node = self.node();
        let disconnected = |problem: String| CallError::Disconnected { node, problem };
        let (sender, receiver) = oneshot::channel();
        let mut frame = Outgoing::new(FrameType::Call, kind, 0, payload);
        if frame.is_too_large() {
            let problem = SendError::TooLarge { bytes: frame.payload_bytes() }.to_string();
            return Err(CallError::Refused { node, problem });
        }
        let waiting = {
            let mut state = self.lock();
            self.admit(&state, state.queued_bytes).map_err(|error| disconnected(error.to_string()))?;
            state.next_request += 1;
            frame.request = state.next_request;
            let waiting = WaitingCall { link: self, request: frame.request };
            state.calls.insert(frame.request, sender);
            let waker = state.push(frame);
            drop(state);
            wake(waker);
            waiting
        };
        let response = tokio::time::timeout(timeout, receiver).await;
        drop(waiting);
        match response {
            Ok(Ok(Ok(payload))) => Ok(payload),
            Ok(Ok(Err(problem))) => Err(CallError::Refused { node, problem }),
            Ok(Err(_)) => Err(disconnected(self.problem())),
            Err(_) => {
                let waited_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
                Err(CallError::TimedOut { node, waited_ms })
            }
        }
    }

    /// Delivers a response to its waiting caller. A late response is dropped.
    pub(crate) fn complete(&self, request: u64, response: Result<Bytes, String>) {
        let waiting = self.lock().calls.remove(&request);
        if let Some(waiting) = waiting {
            let _ = waiting.send(response);
        }
    }

    /// Whether any call is waiting for its response.
    pub(crate) fn has_calls(&self) -> bool {
        !self.lock().calls.is_empty()
    }

    /// Moves all queued frames into `frames`, if given (it must be empty) and the task may write. From now on a
    /// change wakes the task.
    pub(crate) fn take(&self, frames: Option<&mut Vec<Outgoing>>, waker: &Waker) -> LinkPoll {
        let mut state = self.lock();
        match &mut state.waker {
            Some(old) if old.will_wake(waker) => {}
            place => *place = Some(waker.clone()),
        }
        if let SocketWriter::Sender { is_awaited } = &mut state.writer {
            *is_awaited = true;
            // A closing link waits until the socket is free, so that the peer receives the reason.
            return LinkPoll { may_write: false, begun: Bytes::new(), closing: None };
        }
        state.writer = SocketWriter::Task;
        if let Some(frames) = frames {
            std::mem::swap(&mut state.queued, frames);
            (state.queued_bytes, state.queued_message_bytes) = (0, 0);
        }
        let begun = std::mem::take(&mut state.begun);
        LinkPoll { may_write: true, begun, closing: state.closing.clone() }
    }

    pub(crate) fn set_source(&self, source: Arc<dyn BulkSource>) {
        let mut state = self.lock();
        if state.ended.is_none() {
            state.source = Some(source);
        }
        drop(state);
        self.wake_source();
    }

    /// Makes the task poll the source. Cheap if a poll is already pending.
    pub(crate) fn wake_source(&self) {
        if !self.source_pending.swap(true, Ordering::AcqRel) {
            let waker = self.lock().waker.take();
            wake(waker);
        }
    }

    /// Returns the source if a poll is pending, and clears the flag so that a later wake counts again.
    pub(crate) fn take_pending_source(&self) -> Option<Arc<dyn BulkSource>> {
        if !self.source_pending.swap(false, Ordering::AcqRel) {
            return None;
        }
        self.lock().source.clone()
    }

    /// Keeps the poll pending without waking the task, which is running.
    pub(crate) fn keep_source_pending(&self) {
        self.source_pending.store(true, Ordering::Release);
    }

    /// Whether the source has to be polled.
    pub(crate) fn is_source_pending(&self) -> bool {
        self.source_pending.load(Ordering::Acquire)
    }

    /// Requests that the task close the link.
    pub(crate) fn close(&self, why: LinkEnd) {
        let mut state = self.lock();
        state.closing.get_or_insert(why);
        let waker = state.waker.take();
        drop(state);
        wake(waker);
    }

    /// Marks the link as closed: waiting and future callers get an error. Returns false if it was already closed.
    pub(crate) fn end(&self, why: LinkEnd) -> bool {
        let mut state = self.lock();
        if state.ended.is_some() {
            return false;
        }
        state.ended = Some(why);
        let calls = std::mem::take(&mut state.calls);
        let queued = std::mem::take(&mut state.queued);
        let source = state.source.take();
        (state.queued_bytes, state.queued_message_bytes) = (0, 0);
        state.waker = None;
        drop(state);
        drop((calls, queued, source));
        true
    }

    /// Whether messages are still accepted.
    pub(crate) fn is_open(&self) -> bool {
        let state = self.lock();
        state.ended.is_none() && state.closing.is_none()
    }

    /// Returns the duration of the silence in milliseconds if the link timed out, otherwise 0.
    pub(crate) fn silent_ms(&self) -> u64 {
        match self.lock().ended {
            Some(LinkEnd::Silent { silent_ms }) => silent_ms,
            _ => 0,
        }
    }

    /// Why the link ended or is ending.
    pub(crate) fn problem(&self) -> String {
        let state = self.lock();
        let end = state.ended.as_ref().or(state.closing.as_ref());
        end.map_or_else(|| "the connection is open".to_owned(), ToString::to_string)
    }

    /// Bytes that wait in the queue.
    pub(crate) fn queued_bytes(&self) -> usize {
        self.lock().queued_bytes
    }

    pub(crate) fn count(&self, received: u64, sent: u64) {
        self.received_bytes.fetch_add(received, Ordering::Relaxed);
        self.sent_bytes.fetch_add(sent, Ordering::Relaxed);
    }

    /// Bytes received and sent since the link began.
    pub(crate) fn counted(&self) -> (u64, u64) {
        (self.received_bytes.load(Ordering::Relaxed), self.sent_bytes.load(Ordering::Relaxed))
    }
}

impl LinkState {
    fn push(&mut self, frame: Outgoing) -> Option<Waker> {
        let bytes = frame.queued_bytes();
        self.queued_bytes += bytes;
        if frame.frame_type == FrameType::Message {
            self.queued_message_bytes += bytes;
        }
        self.queued.push(frame);
        self.waker.take()
    }

    /// Lends out the socket of an open link, if nothing else is being sent. [`LinkShared::return_socket`] must follow.
    fn lend_socket(&mut self, frame: &Outgoing) -> Option<Arc<TcpStream>> {
        let is_idle = matches!(self.writer, SocketWriter::Idle) && self.queued.is_empty();
        if !is_idle || !frame.is_small() {
            return None;
        }
        let socket = self.socket.upgrade()?;
        self.writer = SocketWriter::Sender { is_awaited: false };
        Some(socket)
    }
}

fn wake(waker: Option<Waker>) {
    if let Some(waker) = waker {
        waker.wake();
    }
}

/// Removes a call when its caller cancels it.
struct WaitingCall<'a> {
    link: &'a Arc<LinkShared>,
    request: u64,
}

impl Drop for WaitingCall<'_> {
    fn drop(&mut self) {
        self.link.lock().calls.remove(&self.request);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::pin::Pin;
    use std::task::{Context, Wake};

    use chronik_base::BoxFuture;
    use tokio::net::TcpListener;

    use super::*;
    use crate::frame::HEADER_BYTES;
    use crate::handler::PeerHandler;
    use crate::hello::Hello;
    use crate::link::{LinkSide, LinkTimeouts, PeerLink};
    use crate::link_socket::LinkSocket;
    use crate::reader::PeerFrameReader;

    struct Deaf;

    impl PeerHandler for Deaf {
        fn call(&self, _: &PeerInfo, _: u8, _: Bytes) -> BoxFuture<Result<Bytes, String>> {
            Box::pin(std::future::ready(Ok(Bytes::new())))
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

    /// A link that was dialled, and the other end of its socket, which does not block.
    async fn linked() -> (PeerLink, Arc<LinkShared>, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let socket = LinkSocket::new(tokio::net::TcpStream::connect(address).await.unwrap());
        let theirs = listener.accept().await.unwrap().0.into_std().unwrap();
        let peer = PeerInfo { hello: Hello::unknown(), address, is_encrypted: false, link: 1 };
        let shared = LinkShared::new(peer, usize::MAX);
        let hour = Duration::from_secs(3_600);
        let link = PeerLink::new(
            (socket, PeerFrameReader::new(0, &[])),
            shared.clone(),
            Arc::new(Deaf),
            LinkSide::Dialler,
            Hello::unknown(),
            LinkTimeouts { heartbeat: hour, silence_max: 2 * hour, idle_max: None },
        );
        (link, shared, theirs)
    }

    /// Messages of different lengths, each of which begins with its number.
    fn message(number: u32) -> Outgoing {
        let mut payload = vec![7; 4 + number as usize * 37 % 12_000];
        payload[..4].copy_from_slice(&number.to_be_bytes());
        Outgoing::new(FrameType::Message, 5, 0, payload.into())
    }

    #[tokio::test]
    async fn a_single_message_wakes_no_task() {
        let (mut link, shared, _theirs) = linked().await;
        let woken: Arc<Woken> = Arc::default();
        let waker = Waker::from(woken.clone());
        assert!(Pin::new(&mut link).poll(&mut Context::from_waker(&waker)).is_pending());
        let sent_bytes = || shared.counted().1;
        assert_eq!(sent_bytes(), 0);
        shared.send_single(message(0)).unwrap();
        assert!(!woken.0.load(Ordering::SeqCst));
        assert_eq!(sent_bytes(), (HEADER_BYTES + 4) as u64);
        // A message queued for the task is not overtaken.
        shared.send(message(1)).unwrap();
        assert!(woken.0.load(Ordering::SeqCst));
        shared.send_single(message(2)).unwrap();
        assert_eq!(sent_bytes(), (HEADER_BYTES + 4) as u64);
    }

    #[tokio::test]
    async fn closing_during_a_direct_write_sends_the_reason_and_closes_the_socket() {
        let (mut link, shared, mut theirs) = linked().await;
        let mut cx = Context::from_waker(Waker::noop());
        assert!(Pin::new(&mut link).poll(&mut cx).is_pending());
        let message = message(0);
        let socket = shared.lock().lend_socket(&message).unwrap();
        shared.close(LinkEnd::Ours("it is enough"));
        assert!(Pin::new(&mut link).poll(&mut cx).is_pending(), "it can't say why in the midst of a frame");
        (&*socket).write_all(&message.copied()).unwrap();
        drop(socket);
        shared.return_socket(Bytes::new());
        assert!(Pin::new(&mut link).poll(&mut cx).is_ready());
        drop(link);
        theirs.set_nonblocking(false).unwrap();
        theirs.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        let mut received = Vec::new();
        theirs.read_to_end(&mut received).unwrap();
        let mut reader = PeerFrameReader::new(1 << 20, &received);
        let mut next = || reader.next_frame().unwrap().map(|frame| frame.frame_type);
        assert_eq!([next(), next(), next()], [Some(FrameType::Message), Some(FrameType::Refused), None]);
    }

    #[tokio::test]
    async fn partial_writes_are_completed_in_order() {
        let (mut link, shared, mut theirs) = linked().await;
        let mut cx = Context::from_waker(Waker::noop());
        let (mut sent, mut sent_bytes) = (0, 0);
        let (mut received, mut read) = (Vec::new(), vec![0; 1 << 20]);
        let deadline = Instant::now() + Duration::from_secs(60);
        for _ in 0..3 {
            assert!(Pin::new(&mut link).poll(&mut cx).is_pending());
            // The kernel buffers determine how many messages are needed.
            while shared.queued_bytes() < 50_000 {
                let message = message(sent);
                sent_bytes += message.queued_bytes();
                shared.send_single(message).unwrap();
                sent += 1;
            }
            while received.len() < sent_bytes {
                assert!(Instant::now() < deadline, "{} of {sent_bytes} bytes came", received.len());
                while let Ok(bytes @ 1..) = theirs.read(&mut read) {
                    received.extend_from_slice(&read[..bytes]);
                }
                assert!(Pin::new(&mut link).poll(&mut cx).is_pending());
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
        let mut reader = PeerFrameReader::new(1 << 20, &received);
        for number in 0..sent {
            let frame = reader.next_frame().unwrap().unwrap();
            assert_eq!(frame.payload.first_chunk(), Some(&number.to_be_bytes()));
        }
        assert!(reader.buffered().is_empty());
    }
}
