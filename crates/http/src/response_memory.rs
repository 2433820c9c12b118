//! The node's memory pool for records that HTTP requests read (`http.response.memory.bytes`).
//!
//! A request charges its lease before it copies or renders a record. Three rules keep all requests moving:
//!
//! - Large leases leave a quarter of the pool to small ones.
//! - One lease at a time, in order of arrival, is outside the pool. So a record of any size can be read, and requests
//!   that wait for more cannot deadlock.
//! - The listener closes the connection of a slow client whose lease [blocks others](MemoryLease::blocks_others).

use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::sync::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use crate::value_count::VALUES_MAX;

/// A request is starved once it has waited this long.
const STARVED_AFTER: Duration = Duration::from_secs(2);

/// A lease of up to this size is not worth closing its connection.
const NEGLIGIBLE_BYTES: usize = 64 << 10;

/// The memory of one parsed JSON value.
const PARSED_VALUE_BYTES: usize = 100;

/// Returns an upper bound on the number of values in a JSON array or object, and 0 for anything else.
#[inline]
pub fn json_values_bound(part: &[u8]) -> usize {
    let json @ [b'[' | b'{', ..] = part.trim_ascii_start() else { return 0 };
    // Sums that fit a byte are vectorized.
    let starts_value = |&byte: &u8| u8::from(byte == b',') + u8::from(byte == b'[') + u8::from(byte == b'{');
    json.chunks(128).map(|chunk| usize::from(chunk.iter().map(starts_value).sum::<u8>())).sum()
}

/// Estimates the memory for rendering a key, value or header as JSON, without the bytes themselves.
#[inline]
pub fn rendering_bytes(part: &[u8]) -> usize {
    // The text and its JSON. The replacement of an invalid byte has three bytes.
    let copies = if str::from_utf8(part).is_ok() { 2 } else { 6 };
    part.len() * copies + json_values_bound(part).min(VALUES_MAX) * PARSED_VALUE_BYTES
}

/// Estimates the memory for decoding a payload with its schema, from the limits of the decoders.
pub fn decoding_bytes(payload: &[u8]) -> usize {
    payload.len().saturating_mul(256).min(256 << 20)
}

/// The pool.
pub struct ResponseMemory {
    limit: usize,
    reserved: AtomicUsize,
    /// The one place outside the pool.
    overflow: Arc<Semaphore>,
    changed: Notify,
    /// Each starved request holds a clone.
    starved: Arc<()>,
}

impl ResponseMemory {
    /// Creates a pool of `limit` bytes.
    pub fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self {
            limit,
            reserved: AtomicUsize::new(0),
            overflow: Arc::new(Semaphore::new(1)),
            changed: Notify::new(),
            starved: Arc::default(),
        })
    }

    /// Returns an empty lease.
    pub fn lease(self: &Arc<Self>) -> MemoryLease {
        MemoryLease(Arc::new(Mutex::new(LeaseBalance {
            pool: self.clone(),
            used: 0,
            reserved: 0,
            overflow: None,
        })))
    }
}

/// The memory of one request. It is released with the last clone.
#[derive(Clone)]
pub struct MemoryLease(Arc<Mutex<LeaseBalance>>);

/// Refers to a lease without keeping its memory reserved.
#[derive(Default)]
pub struct WeakMemoryLease(Weak<Mutex<LeaseBalance>>);

/// The pool has no room. The request responds with what it has, or [waits](MemoryLease::wait_for) and tries again.
#[derive(Clone, Copy, Debug)]
pub struct MemoryShortfall {
    /// The size of the lease to wait for.
    total: usize,
}

struct LeaseBalance {
    pool: Arc<ResponseMemory>,
    used: usize,
    /// The lease's part of the pool; none while it is outside.
    reserved: usize,
    overflow: Option<OwnedSemaphorePermit>,
}

impl LeaseBalance {
    /// Grows the reservation to `total`, if the pool has room.
    fn reserve_in_pool(&mut self, total: usize) -> bool {
        let (limit, more) = (self.pool.limit, total.saturating_sub(self.reserved));
        let limit = if total > limit / 16 { limit - limit / 4 } else { limit };
        let grow = |all: usize| all.checked_add(more).filter(|all| *all <= limit);
        let has_room =
            more == 0 || self.pool.reserved.try_update(Ordering::SeqCst, Ordering::SeqCst, grow).is_ok();
        self.reserved += if has_room { more } else { 0 };
        has_room
    }

    fn reserve(&mut self, total: usize) -> bool {
        if self.overflow.is_some() || self.reserve_in_pool(total) {
            return true;
        }
        self.pool.overflow.clone().try_acquire_owned().map(|permit| self.leave_pool(permit)).is_ok()
    }

    fn make_room(&mut self, bytes: usize) -> Result<(), MemoryShortfall> {
        let total = self.used.saturating_add(bytes);
        // Doubling bounds the number of retries.
        self.reserve(total).then_some(()).ok_or(MemoryShortfall { total: total.saturating_add(self.used) })
    }

    fn leave_pool(&mut self, permit: OwnedSemaphorePermit) {
        self.overflow = Some(permit);
        self.set_reserved(0);
    }

    fn set_reserved(&mut self, bytes: usize) {
        self.pool.reserved.fetch_add(bytes.wrapping_sub(self.reserved), Ordering::SeqCst);
        self.reserved = bytes;
        self.pool.changed.notify_waiters();
    }
}

impl Drop for LeaseBalance {
    fn drop(&mut self) {
        if self.reserved > 0 {
            self.set_reserved(0);
        }
    }
}

impl MemoryLease {
    /// Returns a lease that always has room, for work outside a request.
    pub fn unlimited() -> Self {
        ResponseMemory::new(0).lease()
    }

    /// Charges `bytes` until the next [`settle`](Self::settle).
    ///
    /// # Errors
    /// The pool has no room.
    pub fn try_charge(&self, bytes: usize) -> Result<(), MemoryShortfall> {
        let mut balance = self.0.lock();
        balance.make_room(bytes)?;
        balance.used = balance.used.saturating_add(bytes);
        Ok(())
    }

    /// Reserves `bytes` beyond the charges, for temporary use. Later calls reuse that room.
    ///
    /// # Errors
    /// The pool has no room.
    pub fn try_make_room(&self, bytes: usize) -> Result<(), MemoryShortfall> {
        self.0.lock().make_room(bytes)
    }

    /// Like [`try_make_room`](Self::try_make_room), but waits for the room.
    pub async fn make_room(&self, bytes: usize) {
        if let Err(shortfall) = self.try_make_room(bytes) {
            self.wait_for(shortfall).await;
        }
    }

    /// Waits until the missing memory is reserved.
    pub async fn wait_for(&self, shortfall: MemoryShortfall) {
        let pool = self.0.lock().pool.clone();
        let mut overflow = pin!(pool.overflow.clone().acquire_owned());
        let (mut timer, mut starved) = (pin!(tokio::time::sleep(STARVED_AFTER)), None);
        loop {
            let changed = pool.changed.notified();
            if self.0.lock().reserve(shortfall.total) {
                return;
            }
            tokio::select! {
                Ok(permit) = &mut overflow => return self.0.lock().leave_pool(permit),
                () = changed => {}
                () = &mut timer, if starved.is_none() => starved = Some(pool.starved.clone()),
            }
        }
    }

    /// Replaces all charges and reservations with the `bytes` that the request holds now.
    pub fn settle(&self, bytes: usize) {
        let mut balance = self.0.lock();
        balance.used = bytes;
        if balance.overflow.is_none() {
            balance.set_reserved(bytes);
        } else if balance.reserve_in_pool(bytes) {
            balance.overflow = None;
        }
    }

    /// Returns the sum of the charges.
    pub fn charged_bytes(&self) -> usize {
        self.0.lock().used
    }

    /// Returns whether the lease holds memory while a request is starved.
    pub fn blocks_others(&self) -> bool {
        let balance = self.0.lock();
        Arc::strong_count(&balance.pool.starved) > 1
            && (balance.overflow.is_some() || balance.reserved > NEGLIGIBLE_BYTES)
    }

    pub(crate) fn downgrade(&self) -> WeakMemoryLease {
        WeakMemoryLease(Arc::downgrade(&self.0))
    }
}

impl WeakMemoryLease {
    /// Returns the lease, unless its request has ended.
    pub fn upgrade(&self) -> Option<MemoryLease> {
        self.0.upgrade().map(MemoryLease)
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;

    #[tokio::test]
    async fn large_leases_wait_in_order_and_leave_room_for_small_ones() {
        let pool = ResponseMemory::new(1600);
        let [inside, outside, first, second, small] = [(); 5].map(|()| pool.lease());
        inside.try_charge(1200).unwrap();
        outside.try_charge(1_000_000).unwrap();
        assert!(small.try_charge(101).is_err() && small.try_charge(100).is_ok());

        let cx = &mut Context::from_waker(Waker::noop());
        let (mut earlier, mut later) = (pin!(first.make_room(5000)), pin!(second.make_room(1000)));
        assert!(earlier.as_mut().poll(cx).is_pending() && later.as_mut().poll(cx).is_pending());
        outside.settle(50);
        assert!(later.as_mut().poll(cx).is_pending() && earlier.poll(cx).is_ready());
        drop(inside);
        assert!(later.poll(cx).is_ready());
        assert_eq!(pool.reserved.load(Ordering::SeqCst), 1150);
    }
}
