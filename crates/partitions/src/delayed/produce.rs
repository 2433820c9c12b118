//! A delayed produce request: one object for all of its partitions, with no lock held across the wait.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI16, AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};

use chronik_base::{ErrorCode, invariant};

use super::stages::Stages;
use super::wakers::WakerSlot;

/// The outstanding acknowledgements of one produce request.
#[derive(Debug)]
pub struct ProduceWait {
    remaining: AtomicUsize,
    waker: WakerSlot,
    errors: Box<[AtomicI16]>,
    /// The stage timestamps, if the request is timed.
    stages: Option<Stages>,
}

/// One partition's part of a [`ProduceWait`], which the partition holds until its append is acknowledged.
#[derive(Debug)]
pub struct ProduceWaiter {
    wait: Arc<ProduceWait>,
    slot: usize,
}

impl ProduceWait {
    /// Creates a wait for `partitions` partitions. The request holds one extra waiter, so that the wait cannot complete
    /// before all appends are submitted.
    pub fn new(partitions: usize) -> Arc<Self> {
        Self::timed(partitions, None)
    }

    /// Creates a wait with optional stage timing.
    #[inline]
    pub fn timed(partitions: usize, stages: Option<Stages>) -> Arc<Self> {
        Arc::new(Self {
            stages,
            remaining: AtomicUsize::new(partitions + 1),
            waker: WakerSlot::default(),
            errors: (0..partitions).map(|_| AtomicI16::new(0)).collect(),
        })
    }

    /// Returns the waiter of the request's partition `slot`.
    #[inline]
    pub fn waiter(self: &Arc<Self>, slot: usize) -> ProduceWaiter {
        ProduceWaiter { wait: self.clone(), slot }
    }

    /// Returns the error code of partition `slot`.
    #[inline]
    pub fn error(&self, slot: usize) -> ErrorCode {
        let code = self.errors.get(slot).map_or(-1, |error| error.load(Ordering::Acquire));
        ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError)
    }

    /// Returns the stage timestamps, if the request is timed.
    #[inline]
    pub fn stages(&self) -> Option<&Stages> {
        self.stages.as_ref()
    }

    /// Settles one waiter. Returns the request's waker if that was the last.
    #[inline]
    fn settle(&self) -> Option<Waker> {
        if self.remaining.load(Ordering::Relaxed) == 1
            && let Some(stages) = &self.stages
        {
            // Record this before the request can observe completion.
            stages.acknowledged();
        }
        let remaining = self.remaining.fetch_sub(1, Ordering::AcqRel);
        invariant(remaining > 0, "each batch of a request is settled once");
        if remaining == 1 { self.waker.take() } else { None }
    }

    /// Settles the request's own waiter. Returns whether the wait is complete.
    #[inline]
    pub fn finish_submitting(&self) -> bool {
        self.settle();
        self.is_settled()
    }

    #[inline]
    fn is_settled(&self) -> bool {
        self.remaining.load(Ordering::Acquire) == 0
    }
}

impl ProduceWaiter {
    /// Returns the request's wait, if it is timed.
    #[inline]
    pub(crate) fn timed(&self) -> Option<Arc<ProduceWait>> {
        self.wait.stages.is_some().then(|| self.wait.clone())
    }

    /// Settles the waiter with `error`. The caller must wake the returned waker after settling its whole burst.
    #[inline]
    pub fn settle(self, error: ErrorCode) -> Option<Waker> {
        if !error.is_ok()
            && let Some(slot) = self.wait.errors.get(self.slot)
        {
            slot.store(error.code(), Ordering::Release);
        }
        self.wait.settle()
    }

    /// Settles a single waiter and wakes the request immediately.
    #[inline]
    pub fn settle_now(self, error: ErrorCode) {
        if let Some(waker) = self.settle(error) {
            waker.wake();
        }
    }
}

/// Completes when all waiters of the request are settled.
#[derive(Debug)]
pub struct ProduceCompletion(pub Arc<ProduceWait>);

impl Future for ProduceCompletion {
    type Output = ();

    #[inline]
    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.0.is_settled() {
            return Poll::Ready(());
        }
        self.0.waker.set(context.waker());
        if self.0.is_settled() { Poll::Ready(()) } else { Poll::Pending }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_completes_with_its_last_waiter_and_keeps_errors() {
        let wait = ProduceWait::new(2);
        let (a, b) = (wait.waiter(0), wait.waiter(1));
        a.settle(ErrorCode::None);
        assert!(!wait.finish_submitting());
        let mut settled = ProduceCompletion(wait.clone());
        let mut context = Context::from_waker(Waker::noop());
        assert_eq!(Pin::new(&mut settled).poll(&mut context), Poll::Pending);
        let waker = b.settle(ErrorCode::KafkaStorageError);
        assert!(waker.is_some());
        assert_eq!(Pin::new(&mut settled).poll(&mut context), Poll::Ready(()));
        assert_eq!((wait.error(0), wait.error(1)), (ErrorCode::None, ErrorCode::KafkaStorageError));
    }

    #[test]
    fn a_wait_without_partitions_completes_immediately() {
        assert!(ProduceWait::new(0).finish_submitting());
    }
}
