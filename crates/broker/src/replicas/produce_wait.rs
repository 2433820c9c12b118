//! A delayed produce request: one object for all of its partitions, with no lock held across the wait.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI16, AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};

use chronik_base::ErrorCode;

use super::stages::Stages;
use crate::util::sync::WakerSlot;

/// The outstanding acknowledgements of one produce request.
#[derive(Debug)]
pub(crate) struct ProduceWait {
    remaining: AtomicUsize,
    waker: WakerSlot,
    errors: Box<[AtomicI16]>,
    /// The stage timestamps, if the request is timed.
    stages: Option<Stages>,
}

/// One partition's share of a [`ProduceWait`], which the partition holds until its append is acknowledged.
#[derive(Debug)]
pub(crate) struct ProduceShare {
    wait: Arc<ProduceWait>,
    slot: usize,
}

impl ProduceWait {
    /// Creates a wait for `partitions` partitions. The request holds one extra share, so that the wait cannot complete
    /// before all appends are submitted.
    pub(crate) fn new(partitions: usize) -> Arc<Self> {
        Self::timed(partitions, None)
    }

    /// Creates a wait with optional stage timing.
    pub(crate) fn timed(partitions: usize, stages: Option<Stages>) -> Arc<Self> {
        Arc::new(Self {
            stages,
            remaining: AtomicUsize::new(partitions + 1),
            waker: WakerSlot::default(),
            errors: (0..partitions).map(|_| AtomicI16::new(0)).collect(),
        })
    }

    /// Returns the share of the request's partition `slot`.
    pub(crate) fn share(self: &Arc<Self>, slot: usize) -> ProduceShare {
        ProduceShare { wait: self.clone(), slot }
    }

    /// Returns the error code of partition `slot`.
    pub(crate) fn error(&self, slot: usize) -> ErrorCode {
        let code = self.errors.get(slot).map_or(-1, |error| error.load(Ordering::Acquire));
        ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError)
    }

    /// Returns the stage timestamps, if the request is timed.
    pub(crate) fn stages(&self) -> Option<&Stages> {
        self.stages.as_ref()
    }

    /// Settles one share. Returns the request's waker if that was the last.
    fn settle(&self) -> Option<Waker> {
        if self.remaining.load(Ordering::Relaxed) == 1
            && let Some(stages) = &self.stages
        {
            // Record this before the request can observe completion.
            stages.acknowledged();
        }
        if self.remaining.fetch_sub(1, Ordering::AcqRel) == 1 { self.waker.take() } else { None }
    }

    /// Settles the request's own share. Returns whether the wait is complete.
    pub(crate) fn opened(&self) -> bool {
        self.settle();
        self.is_settled()
    }

    fn is_settled(&self) -> bool {
        self.remaining.load(Ordering::Acquire) == 0
    }
}

impl ProduceShare {
    /// Returns the request's wait, if it is timed.
    pub(crate) fn timed(&self) -> Option<Arc<ProduceWait>> {
        self.wait.stages.is_some().then(|| self.wait.clone())
    }

    /// Settles the share with `error`. The caller must wake the returned waker after settling its whole burst.
    pub(crate) fn settle(self, error: ErrorCode) -> Option<Waker> {
        if !error.is_ok()
            && let Some(slot) = self.wait.errors.get(self.slot)
        {
            slot.store(error.code(), Ordering::Release);
        }
        self.wait.settle()
    }

    /// Settles a single share and wakes the request immediately.
    pub(crate) fn settle_now(self, error: ErrorCode) {
        if let Some(waker) = self.settle(error) {
            waker.wake();
        }
    }
}

/// Completes when all shares of the request are settled.
#[derive(Debug)]
pub(crate) struct ProduceCompletion(pub(crate) Arc<ProduceWait>);

impl Future for ProduceCompletion {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.0.is_settled() {
            return Poll::Ready(());
        }
        self.0.waker.set(context.waker());
        if self.0.is_settled() { Poll::Ready(()) } else { Poll::Pending }
    }
}

/// The wakers of a burst, one per task.
#[derive(Debug, Default)]
pub(crate) struct Wakers(Vec<Waker>);

impl Wakers {
    pub(crate) fn add(&mut self, waker: Option<Waker>) {
        if let Some(waker) = waker
            && !self.0.iter().rev().take(8).any(|other| other.will_wake(&waker))
        {
            self.0.push(waker);
        }
    }

    pub(crate) fn wake_all(&mut self) {
        self.0.drain(..).for_each(Waker::wake);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ends_with_the_last_share_and_remembers_errors() {
        let wait = ProduceWait::new(2);
        let (a, b) = (wait.share(0), wait.share(1));
        a.settle(ErrorCode::None);
        assert!(!wait.opened());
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
        assert!(ProduceWait::new(0).opened());
    }
}
