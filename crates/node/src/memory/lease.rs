//! One connection's use of a memory pool: how much it may read, and when it has to give its memory up.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use chronik_base::BoxFuture;
use chronik_broker::CloseReason;
use tokio::sync::OwnedSemaphorePermit;

use super::{ALLOWANCE_BYTES, Account};

/// A connection has made progress when it has received or sent this many bytes: 64 KiB.
const PROGRESS_BYTES: usize = 64 << 10;

/// While a request arrives, progress must also be at least this fraction of the memory that it holds and has reserved.
/// The request therefore completes within the clients' default timeout of 30 s, and a trickle cannot hold a reserve.
const PROGRESS_STEPS: usize = 10;

/// How long a client may make no progress while others need its memory: 3 s.
const CLIENT_STALL_MS: u64 = 3_000;

/// The stall limit for requests that wait in the broker, such as fetches with a long `max.wait.ms`: 60 s.
const BROKER_STALL_MS: u64 = 60_000;

/// The reason why a connection cannot release its memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitsFor {
    /// The client has to send the rest of a request, or to read responses.
    Client,
    /// The broker has to respond, or applies backpressure.
    Broker,
}

/// The memory that a connection holds when it goes to sleep.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaseUsage {
    /// Bytes of requests, complete or not, that have no response yet.
    pub(crate) request_bytes: usize,
    /// Bytes of responses in memory that are not sent yet.
    pub(crate) response_bytes: usize,
    /// Bytes that were received or sent since the last report.
    pub(crate) moved_bytes: usize,
    pub(crate) waits_for: WaitsFor,
}

/// The steps by which a connection beyond its portion and its allowance completes a request.
enum Reservation {
    None,
    /// One byte is read first, so that a client that has stopped sending reserves nothing.
    Probing,
    Probed,
    Queued(BoxFuture<Option<OwnedSemaphorePermit>>),
    /// Held until the request has its response.
    Granted {
        permit: OwnedSemaphorePermit,
        received: usize,
    },
}

/// The memory that one connection is charged for, until this is dropped.
pub(crate) struct Lease {
    account: Arc<Account>,
    shared_bytes: usize,
    unsent_bytes: usize,
    reservation: Reservation,
    is_beyond_portion: bool,
    moved_bytes: usize,
    /// What the connection has been waiting for without progress, and since when.
    stall: Option<(WaitsFor, u64)>,
}

impl Lease {
    pub(crate) fn new(account: Arc<Account>) -> Self {
        Self {
            account,
            shared_bytes: 0,
            unsent_bytes: 0,
            reservation: Reservation::None,
            is_beyond_portion: false,
            moved_bytes: 0,
            stall: None,
        }
    }

    /// Whether the owner had used up its portion at the last read.
    pub(crate) fn is_beyond_portion(&self) -> bool {
        self.is_beyond_portion
    }

    /// How many bytes the connection may read now. It holds `held` bytes of requests, and its current request
    /// lacks `missing` bytes (0 if that is not known yet).
    ///
    /// While this is pending, either a reservation wakes the task or one of the connection's own responses does.
    pub(crate) fn poll_room(&mut self, held: usize, missing: usize, cx: &mut Context<'_>) -> Poll<usize> {
        self.charge(held);
        if let Reservation::Granted { permit, received } = &self.reservation {
            let left = permit.num_permits().saturating_sub(*received);
            return if left > 0 { Poll::Ready(left) } else { Poll::Pending };
        }
        self.is_beyond_portion = !self.account.is_within_portion();
        if !self.is_beyond_portion || held < ALLOWANCE_BYTES {
            self.set_reservation(Reservation::None);
            return Poll::Ready(if self.is_beyond_portion { ALLOWANCE_BYTES - held } else { usize::MAX });
        }
        if missing == 0 {
            return Poll::Pending;
        }
        if matches!(self.reservation, Reservation::Probed) {
            self.set_reservation(Reservation::Queued(Box::pin(self.account.clone().reserve(missing))));
        }
        let Reservation::Queued(queued) = &mut self.reservation else {
            self.reservation = Reservation::Probing;
            return Poll::Ready(1);
        };
        match ready!(queued.as_mut().poll(cx)) {
            Some(permit) => {
                self.set_reservation(Reservation::Granted { permit, received: 0 });
                Poll::Ready(missing)
            }
            None => {
                self.set_reservation(Reservation::None);
                Poll::Ready(1)
            }
        }
    }

    /// The connection has read `bytes`.
    pub(crate) fn received(&mut self, bytes: usize) {
        match &mut self.reservation {
            Reservation::Probing => self.reservation = Reservation::Probed,
            Reservation::Granted { received, .. } => {
                *received += bytes;
                self.account.pool.reserved_bytes.fetch_add(bytes, Ordering::Relaxed);
            }
            _ => {}
        }
    }

    /// Releases all requests, also an incomplete one.
    pub(crate) fn release(&mut self) {
        self.charge(0);
        self.set_reservation(Reservation::None);
    }

    /// Leaves the queue for a reservation, because the connection will not read for a while.
    pub(crate) fn leave_queue(&mut self) {
        if matches!(self.reservation, Reservation::Queued(_)) {
            self.set_reservation(Reservation::None);
        }
    }

    /// Charges what the connection holds as it goes to sleep. Returns when it has to report again even if nothing
    /// happens.
    ///
    /// # Errors
    /// The connection has to be closed: it is stalled, and others need its memory.
    pub(crate) fn report(&mut self, usage: LeaseUsage, now_ms: u64) -> Result<Option<u64>, CloseReason> {
        self.charge(usage.request_bytes);
        let unsent_bytes = if usage.response_bytes > ALLOWANCE_BYTES { usage.response_bytes } else { 0 };
        update(&[&self.account.pool.unsent_bytes], &mut self.unsent_bytes, unsent_bytes);
        if matches!(self.reservation, Reservation::Queued(_)) && unsent_bytes == 0 {
            // The portion may have room again before the reserve has, and nothing signals that.
            self.stall = None;
            return Ok(Some(now_ms));
        }
        let has_reservation = matches!(self.reservation, Reservation::Granted { .. });
        let holds_requests = has_reservation || usage.request_bytes > ALLOWANCE_BYTES;
        if !holds_requests && unsent_bytes == 0 {
            self.stall = None;
            return Ok(None);
        }
        self.moved_bytes += usage.moved_bytes;
        let reserved_bytes = match &self.reservation {
            Reservation::Granted { permit, received } => permit.num_permits().saturating_sub(*received),
            _ => 0,
        };
        let is_arriving = usage.waits_for == WaitsFor::Client && unsent_bytes == 0;
        let step_bytes =
            if is_arriving { (usage.request_bytes + reserved_bytes) / PROGRESS_STEPS } else { 0 };
        let has_progressed = self.moved_bytes >= PROGRESS_BYTES.max(step_bytes);
        let since_ms = match self.stall {
            Some((cause, since_ms)) if cause == usage.waits_for && !has_progressed => since_ms,
            _ => {
                self.moved_bytes = 0;
                self.stall = Some((usage.waits_for, now_ms));
                now_ms
            }
        };
        let (timeout_ms, cause) = match usage.waits_for {
            WaitsFor::Client if unsent_bytes > 0 => {
                (CLIENT_STALL_MS, "the client does not read its responses")
            }
            WaitsFor::Client => (CLIENT_STALL_MS, "the client sends its request too slowly"),
            WaitsFor::Broker => (BROKER_STALL_MS, "its requests wait in the broker"),
        };
        let pool = &self.account.pool;
        let blocks_requests = || {
            pool.waiters.load(Ordering::Relaxed) > 0 && (has_reservation || !self.account.is_within_portion())
        };
        let exceeds_responses = || unsent_bytes > 0 && pool.has_too_many_unsent();
        let deadline_ms = since_ms + timeout_ms;
        if now_ms < deadline_ms || !(holds_requests && blocks_requests() || exceeds_responses()) {
            return Ok(Some(deadline_ms));
        }
        Err(CloseReason {
            kind: "stalled connection holds memory that others need",
            detail: format!(
                "it has held {} bytes for {} ms because {cause}, and the memory pool of {} bytes is \
                 exhausted (raise queued.max.request.bytes if such slow clients are expected)",
                usage.request_bytes + unsent_bytes,
                now_ms - since_ms,
                pool.limit
            ),
        })
    }

    fn charge(&mut self, held: usize) {
        let mut shared_bytes = held;
        if let Reservation::Granted { received, .. } = self.reservation {
            shared_bytes = held.saturating_sub(received);
            if held == 0 {
                self.set_reservation(Reservation::None);
            }
        }
        let counters = [&self.account.shared_bytes, &self.account.pool.shared_bytes];
        update(&counters, &mut self.shared_bytes, shared_bytes);
    }

    fn set_reservation(&mut self, next: Reservation) {
        let pool = &self.account.pool;
        if matches!(next, Reservation::Queued(_)) {
            pool.waiters.fetch_add(1, Ordering::Relaxed);
        }
        match std::mem::replace(&mut self.reservation, next) {
            Reservation::Queued(_) => _ = pool.waiters.fetch_sub(1, Ordering::Relaxed),
            Reservation::Granted { received, .. } => {
                pool.reserved_bytes.fetch_sub(received, Ordering::Relaxed);
            }
            _ => {}
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.release();
        update(&[&self.account.pool.unsent_bytes], &mut self.unsent_bytes, 0);
    }
}

/// Changes this connection's `part` of each total to `bytes`.
fn update(totals: &[&AtomicUsize], part: &mut usize, bytes: usize) {
    if bytes != *part {
        for total in totals {
            total.fetch_add(bytes.wrapping_sub(*part), Ordering::Relaxed);
        }
        *part = bytes;
    }
}
