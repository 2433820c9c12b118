//! A delayed fetch, which the partitions that it watches wake when their high watermark advances.

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use chronik_base::sync::Mutex;

use super::wakers::{WakerSlot, Wakers};

/// The state that a delayed fetch shares with the partitions that it watches.
#[derive(Debug, Default)]
pub struct FetchWait {
    fired: AtomicBool,
    waker: WakerSlot,
}

impl FetchWait {
    /// Returns whether a partition has advanced since the last call.
    #[inline]
    fn take_fired(&self) -> bool {
        self.fired.swap(false, Ordering::AcqRel)
    }
}

/// Completes when a watched partition has advanced since the last completion.
#[derive(Debug)]
pub struct WatermarkAdvanced(pub Arc<FetchWait>);

impl Future for WatermarkAdvanced {
    type Output = ();

    #[inline]
    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.0.take_fired() {
            return Poll::Ready(());
        }
        self.0.waker.set(context.waker());
        if self.0.take_fired() { Poll::Ready(()) } else { Poll::Pending }
    }
}

/// The fetches that watch one partition. A completed or duplicate entry keeps its slot until the next advance or sweep.
#[derive(Debug, Default)]
pub struct Watchers {
    count: AtomicUsize,
    generation: AtomicU64,
    list: Mutex<Vec<Weak<FetchWait>>>,
}

impl Watchers {
    /// Adds a watcher. It is notified once, of the next advance, and must then be added again.
    pub fn add(&self, wait: &Arc<FetchWait>) {
        let mut list = self.list.lock();
        if list.len() >= 32 && list.len().is_power_of_two() {
            list.retain(|other| other.strong_count() > 0);
            // While this partition is idle, a fetch that other partitions wake is added here again each time.
            list.sort_unstable_by_key(Weak::as_ptr);
            list.dedup_by(|one, other| one.ptr_eq(other));
        }
        list.push(Arc::downgrade(wait));
        self.count.store(list.len(), Ordering::SeqCst);
    }

    /// Returns whether there are no watchers. This is cheap, for the produce path.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.count.load(Ordering::SeqCst) == 0
    }

    /// Returns a number that changes with each notification. While it is the same, the partition has not advanced, and
    /// the watchers that were added meanwhile are still there.
    #[inline]
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::SeqCst)
    }

    /// Notifies all watchers.
    pub fn fire(&self, wakers: &mut Wakers) {
        self.generation.fetch_add(1, Ordering::SeqCst);
        if self.is_empty() {
            return;
        }
        let list = {
            let mut list = self.list.lock();
            self.count.store(0, Ordering::Release);
            // This also removes watchers that have seen the first increment.
            self.generation.fetch_add(1, Ordering::SeqCst);
            std::mem::take(&mut *list)
        };
        for wait in list.iter().filter_map(Weak::upgrade) {
            wait.fired.store(true, Ordering::Release);
            wakers.add(wait.waker.take());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::Waker;

    #[test]
    fn an_advance_of_the_high_watermark_is_never_missed() {
        let watchers = Watchers::default();
        let wait = Arc::new(FetchWait::default());
        let mut context = Context::from_waker(Waker::noop());
        let mut wakers = Wakers::default();
        watchers.add(&wait);
        // The watermark advances between the read and the wait.
        watchers.fire(&mut wakers);
        assert!(watchers.is_empty());
        let mut moved = WatermarkAdvanced(wait.clone());
        assert_eq!(Pin::new(&mut moved).poll(&mut context), Poll::Ready(()));
        assert_eq!(Pin::new(&mut moved).poll(&mut context), Poll::Pending);
        watchers.add(&wait);
        watchers.fire(&mut wakers);
        assert_eq!(Pin::new(&mut moved).poll(&mut context), Poll::Ready(()));
    }

    #[test]
    fn the_generation_changes_with_and_without_watchers() {
        let (watchers, wait) = (Watchers::default(), Arc::new(FetchWait::default()));
        let unwatched = watchers.generation();
        watchers.fire(&mut Wakers::default());
        let watched = watchers.generation();
        watchers.add(&wait);
        assert_eq!(watchers.generation(), watched);
        watchers.fire(&mut Wakers::default());
        assert!(unwatched < watched && watched < watchers.generation());
    }

    #[test]
    fn completed_watchers_are_removed() {
        let watchers = Watchers::default();
        for _ in 0..10_000 {
            watchers.add(&Arc::new(FetchWait::default()));
        }
        assert!(watchers.list.lock().len() <= 64);
    }

    #[test]
    fn a_watcher_that_is_added_repeatedly_takes_no_more_space() {
        let watchers = Watchers::default();
        let waits = [(); 3].map(|()| Arc::new(FetchWait::default()));
        waits.iter().cycle().take(10_000).for_each(|wait| watchers.add(wait));
        assert!(watchers.list.lock().len() <= 64);
        watchers.fire(&mut Wakers::default());
        assert!(waits.iter().all(|wait| wait.take_fired()));
    }
}
