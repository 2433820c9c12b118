//! The node's view of a connection's task: when it was last active, what it waits for, and a way to end it.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::task::{Poll, Waker};

use tokio::task::AbortHandle;

/// Milliseconds since the node started, updated by its sweep: a time stamp that costs no system call.
#[derive(Debug, Default)]
pub struct CoarseClock {
    now_ms: AtomicU64,
}

impl CoarseClock {
    /// The time of the last sweep.
    pub fn now_ms(&self) -> u64 {
        self.now_ms.load(Ordering::Relaxed)
    }

    /// Moves the clock to `now_ms`.
    pub fn set(&self, now_ms: u64) {
        self.now_ms.store(now_ms, Ordering::Relaxed);
    }
}

/// The state of a connection, which decides how long it may be silent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Phase {
    /// Nothing has arrived yet. A client may keep such a connection for later.
    New,
    /// Too few bytes have arrived to recognise the protocol.
    FirstBytes,
    /// It speaks Kafka's protocol.
    Kafka,
    /// It speaks Kafka's protocol, and requests wait for the broker. The client can't be blamed for the
    /// silence.
    Waiting,
    /// It speaks HTTP.
    Http,
    /// It speaks HTTP, and its request is worked on. That has a time limit of its own.
    HttpWaiting,
    /// Another node. That connection checks by itself whether the other end is alive.
    Peer,
    /// The client sends nothing more; the last answers go out.
    Ending,
}

impl Phase {
    fn from_u8(value: u8) -> Phase {
        let others = [
            Phase::New,
            Phase::FirstBytes,
            Phase::Kafka,
            Phase::Waiting,
            Phase::Http,
            Phase::HttpWaiting,
            Phase::Peer,
        ];
        others.into_iter().find(|phase| *phase as u8 == value).unwrap_or(Phase::Ending)
    }
}

/// One connection, from the side of the node.
#[derive(Debug)]
pub struct Control {
    peer: SocketAddr,
    clock: Arc<CoarseClock>,
    opened_at_ms: u64,
    is_served: AtomicBool,
    phase: AtomicU8,
    active_at_ms: AtomicU64,
    /// When the sweep wakes the task; `u64::MAX` for never.
    wake_at_ms: AtomicU64,
    is_aborted: AtomicBool,
    draining: AtomicBool,
    waker: Mutex<Option<Waker>>,
    task: OnceLock<AbortHandle>,
}

impl Control {
    /// A new connection from `peer`.
    pub fn new(peer: SocketAddr, clock: Arc<CoarseClock>) -> Self {
        let now_ms = clock.now_ms();
        Self {
            peer,
            clock,
            opened_at_ms: now_ms,
            is_served: AtomicBool::new(false),
            phase: AtomicU8::new(Phase::New as u8),
            active_at_ms: AtomicU64::new(now_ms),
            wake_at_ms: AtomicU64::new(u64::MAX),
            is_aborted: AtomicBool::new(false),
            draining: AtomicBool::new(false),
            waker: Mutex::new(None),
            task: OnceLock::new(),
        }
    }

    /// Where the client is.
    pub fn peer(&self) -> SocketAddr {
        self.peer
    }

    /// The state of the connection.
    pub fn phase(&self) -> Phase {
        Phase::from_u8(self.phase.load(Ordering::Relaxed))
    }

    /// Sets the state of the connection.
    pub fn set_phase(&self, phase: Phase) {
        if self.phase.load(Ordering::Relaxed) != phase as u8 {
            self.phase.store(phase as u8, Ordering::Relaxed);
        }
    }

    /// The client need not sign in, or has.
    pub fn set_served(&self) {
        self.is_served.store(true, Ordering::Relaxed);
    }

    /// For how many milliseconds a client that must sign in has not done so; 0 for everybody else.
    pub fn unknown_ms(&self) -> u64 {
        // Requests over HTTP each say who asks, and nodes have a limit of their own.
        let is_known = self.is_served.load(Ordering::Relaxed)
            || matches!(self.phase(), Phase::Http | Phase::HttpWaiting | Phase::Peer);
        if is_known { 0 } else { self.age_ms() }
    }

    /// Milliseconds since the connection was accepted.
    pub fn age_ms(&self) -> u64 {
        self.now_ms().saturating_sub(self.opened_at_ms)
    }

    /// The time of the coarse clock.
    pub fn now_ms(&self) -> u64 {
        self.clock.now_ms()
    }

    /// Bytes came or went.
    pub fn touch(&self) {
        let now_ms = self.clock.now_ms();
        if self.active_at_ms.load(Ordering::Relaxed) != now_ms {
            self.active_at_ms.store(now_ms, Ordering::Relaxed);
        }
    }

    /// Milliseconds since bytes were last received or sent.
    pub fn silent_ms(&self) -> u64 {
        self.clock.now_ms().saturating_sub(self.active_at_ms.load(Ordering::Relaxed))
    }

    /// Has every sweep from `at_ms` on wake the task.
    pub fn wake_at(&self, at_ms: Option<u64>) {
        self.wake_at_ms.store(at_ms.unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Wakes the task if the time of [`Control::wake_at`] has come.
    pub fn wake_if_due(&self) {
        if self.wake_at_ms.load(Ordering::Relaxed) <= self.now_ms()
            && let Some(waker) = &*self.waker.lock().unwrap_or_else(PoisonError::into_inner)
        {
            waker.wake_by_ref();
        }
    }

    /// The connection's task, to wake it when the node stops.
    pub fn set_waker(&self, waker: &Waker) {
        *self.waker.lock().unwrap_or_else(PoisonError::into_inner) = Some(waker.clone());
    }

    /// The connection's task, to end it.
    pub fn set_task(&self, task: AbortHandle) {
        let _ = self.task.set(task);
        if self.is_aborted() {
            self.abort();
        }
    }

    /// True when no more requests may be taken.
    pub fn is_draining(&self) -> bool {
        self.draining.load(Ordering::SeqCst)
    }

    /// Lets the connection answer the requests that it has taken, and then end.
    pub fn drain(&self) {
        self.draining.store(true, Ordering::SeqCst);
        let waker = self.waker.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Waits until the node stops, for a connection that has taken no request yet.
    pub async fn drained(&self) {
        std::future::poll_fn(|cx| {
            self.set_waker(cx.waker());
            if self.is_draining() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    /// Whether [`Control::abort`] was called.
    pub fn is_aborted(&self) -> bool {
        self.is_aborted.load(Ordering::SeqCst)
    }

    /// Ends the connection at once.
    pub fn abort(&self) {
        self.is_aborted.store(true, Ordering::SeqCst);
        if let Some(task) = self.task.get() {
            task.abort();
        }
    }
}
