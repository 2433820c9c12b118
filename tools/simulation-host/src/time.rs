//! Simulated time. It advances only while nothing can run.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use chronik_base::{Clock, Timestamp};

use crate::system::counting;

thread_local! {
    static NOW_US: Cell<u64> = const { Cell::new(0) };
    /// The start of the runtime whose clock is used instead.
    static RUNTIME_START: Cell<Option<tokio::time::Instant>> = const { Cell::new(None) };
    static TIMERS: RefCell<BTreeMap<u64, Vec<Waker>>> = RefCell::default();
}

pub(crate) fn follow_runtime() {
    RUNTIME_START.set(Some(tokio::time::Instant::now()));
}

/// Returns the microseconds since the start of the seed.
pub fn now_us() -> u64 {
    match RUNTIME_START.get() {
        Some(start) if tokio::runtime::Handle::try_current().is_ok() => start.elapsed().as_micros() as u64,
        _ => NOW_US.get(),
    }
}

/// Returns the milliseconds since the start of the seed.
pub fn now_ms() -> u64 {
    now_us() / 1_000
}

/// Returns the time in microseconds, `ms` from now.
pub fn after_ms(ms: u64) -> u64 {
    now_us() + ms * 1_000
}

/// Returns the wall-clock time without any skew.
pub fn wall_ms() -> Timestamp {
    1_800_000_000_000 + now_ms() as i64
}

/// Wakes a task at a time.
pub fn wake_at(at_us: u64, waker: Waker) {
    counting(false, || TIMERS.with_borrow_mut(|timers| timers.entry(at_us).or_default().push(waker)));
}

/// Advances to the next timer, but at most to `limit_us`.
pub fn advance(limit_us: u64) {
    let due = TIMERS.with_borrow_mut(|timers| {
        timers.first_entry().filter(|first| *first.key() <= limit_us).map(|first| first.remove_entry())
    });
    let (at_us, wakers) = due.unwrap_or((limit_us, Vec::new()));
    NOW_US.set(now_us().max(at_us));
    wakers.into_iter().for_each(Waker::wake);
}

/// Waits until a time.
pub async fn sleep_until(at_us: u64) {
    let mut registered: Option<Waker> = None;
    poll_fn(|cx| {
        if now_us() >= at_us {
            return Poll::Ready(());
        }
        if !registered.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
            wake_at(at_us, registered.insert(cx.waker().clone()).clone());
        }
        Poll::Pending
    })
    .await;
}

/// Waits for a duration.
pub async fn sleep_ms(ms: u64) {
    sleep_until(after_ms(ms)).await;
}

/// Returns `None` if `work` takes longer.
pub async fn timeout<T>(ms: u64, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        result = work => Some(result),
        () = sleep_ms(ms) => None,
    }
}

/// The clocks of one process.
pub struct NodeClock {
    started_us: u64,
    origin: Instant,
    skew_ms: Arc<AtomicI64>,
}

impl NodeClock {
    /// Starts the monotonic clock. The skew applies to the wall clock.
    pub fn new(skew_ms: Arc<AtomicI64>) -> Self {
        Self { started_us: now_us(), origin: Instant::now(), skew_ms }
    }
}

impl Clock for NodeClock {
    fn wall_ms(&self) -> Timestamp {
        wall_ms() + self.skew_ms.load(Ordering::Relaxed)
    }

    fn monotonic_ms(&self) -> u64 {
        (now_us() - self.started_us) / 1_000
    }

    fn instant(&self) -> Instant {
        self.origin + Duration::from_micros(now_us())
    }
}
