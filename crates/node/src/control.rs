//! The node's handle on a connection task: its last activity, its phase, and a way to close it.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Poll, Waker};

use chronik_base::sync::Mutex;
use tokio::task::AbortHandle;

/// Milliseconds since the node started, updated by the sweep: a timestamp that needs no system call.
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

/// The state of a connection, which determines how long it may be idle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Phase {
    /// Nothing has arrived yet. A client may keep such a connection for later.
    New,
    /// Too few bytes have arrived to recognise the protocol.
    FirstBytes,
    /// The connection uses the Kafka protocol.
    Kafka,
    /// The connection uses the Kafka protocol, and requests are pending in the broker. This does not count as client
    /// idleness.
    Waiting,
    /// The connection uses HTTP.
    Http,
    /// The connection uses HTTP, and a request is in progress, with its own timeout.
    HttpWaiting,
    /// An inter-broker connection, which does its own liveness checks.
    Peer,
    /// The client has stopped sending; the last responses are being sent.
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

/// The node's handle on one connection.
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

    /// Returns the client's address.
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

    /// Records that the client has authenticated, or does not need to.
    pub fn set_served(&self) {
        self.is_served.store(true, Ordering::Relaxed);
    }

    /// Returns how many milliseconds a client that must authenticate has been unauthenticated; 0 for other clients.
    pub fn unknown_ms(&self) -> u64 {
        // HTTP requests authenticate individually, and nodes have their own timeout.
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

    /// Records that bytes were received or sent.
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

    /// Makes every sweep from `at_ms` on wake the task.
    pub fn wake_at(&self, at_ms: Option<u64>) {
        self.wake_at_ms.store(at_ms.unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Wakes the task if the time of [`Control::wake_at`] has come.
    pub fn wake_if_due(&self) {
        if self.wake_at_ms.load(Ordering::Relaxed) <= self.now_ms()
            && let Some(waker) = &*self.waker.lock()
        {
            waker.wake_by_ref();
        }
    }

    /// Registers the connection's waker, to wake it at shutdown.
    pub fn set_waker(&self, waker: &Waker) {
        *self.waker.lock() = Some(waker.clone());
    }

    /// Registers the connection's task, to abort it.
    pub fn set_task(&self, task: AbortHandle) {
        let _ = self.task.set(task);
        if self.is_aborted() {
            self.abort();
        }
    }

    /// Returns true if no more requests may be accepted.
    pub fn is_draining(&self) -> bool {
        self.draining.load(Ordering::SeqCst)
    }

    /// Lets the connection respond to the requests that it has accepted, and then close.
    pub fn drain(&self) {
        self.draining.store(true, Ordering::SeqCst);
        let waker = self.waker.lock().take();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Waits until the node shuts down, for a connection that has not accepted a request yet.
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

    /// Closes the connection immediately.
    pub fn abort(&self) {
        self.is_aborted.store(true, Ordering::SeqCst);
        if let Some(task) = self.task.get() {
            task.abort();
        }
    }
}
