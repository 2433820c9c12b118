//! A queue of timers, ordered by deadline.

use std::collections::BTreeMap;
use std::sync::Arc;

/// The purpose of a timer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Timer {
    /// A member's session timeout, or the deadline for using a newly issued member id.
    Session { group: Arc<str>, member: Arc<str> },
    /// The timeout of the join phase.
    Join { group: Arc<str> },
    /// The deadline for members to fetch their assignment.
    Sync { group: Arc<str> },
    /// The next step of the scan for expired offsets.
    Expiry,
}

/// A handle to an armed timer: its deadline, and a sequence number that orders timers with the same deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TimerHandle {
    deadline: u64,
    number: u64,
}

impl TimerHandle {
    /// Returns when the timer fires, on the monotonic clock.
    pub(crate) fn deadline(self) -> u64 {
        self.deadline
    }
}

/// All timers of a coordinator.
#[derive(Debug, Default)]
pub(crate) struct TimerQueue {
    by_deadline: BTreeMap<TimerHandle, Timer>,
    next_number: u64,
}

impl TimerQueue {
    /// Sets a timer.
    pub(crate) fn set(&mut self, deadline: u64, timer: Timer) -> TimerHandle {
        let handle = TimerHandle { deadline, number: self.next_number };
        self.next_number += 1;
        self.by_deadline.insert(handle, timer);
        handle
    }

    /// Cancels a timer. Does nothing if it has fired.
    pub(crate) fn cancel(&mut self, handle: Option<TimerHandle>) {
        if let Some(handle) = handle {
            self.by_deadline.remove(&handle);
        }
    }

    /// Returns the next deadline.
    pub(crate) fn next_deadline(&self) -> Option<u64> {
        self.by_deadline.first_key_value().map(|(handle, _)| handle.deadline)
    }

    /// Removes and returns the earliest timer that is due at `now`.
    pub(crate) fn pop_due(&mut self, now: u64) -> Option<Timer> {
        if self.next_deadline()? > now {
            return None;
        }
        self.by_deadline.pop_first().map(|(_, timer)| timer)
    }

    /// Cancels all timers.
    pub(crate) fn clear(&mut self) {
        self.by_deadline.clear();
    }

    /// Returns the number of armed timers.
    #[cfg(test)]
    fn len(&self) -> usize {
        self.by_deadline.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn join(group: &str) -> Timer {
        Timer::Join { group: group.into() }
    }

    #[test]
    fn fire_in_the_order_of_deadline_then_of_setting() {
        let mut timers = TimerQueue::default();
        timers.set(20, join("late"));
        timers.set(10, join("first"));
        timers.set(10, join("second"));
        assert_eq!(timers.next_deadline(), Some(10));
        assert_eq!(timers.pop_due(9), None);
        assert_eq!(timers.pop_due(10), Some(join("first")));
        assert_eq!(timers.pop_due(10), Some(join("second")));
        assert_eq!(timers.pop_due(10), None);
        assert_eq!(timers.next_deadline(), Some(20));
    }

    #[test]
    fn a_cancelled_timer_does_not_fire() {
        let mut timers = TimerQueue::default();
        let handle = timers.set(10, join("g"));
        timers.cancel(Some(handle));
        timers.cancel(Some(handle));
        timers.cancel(None);
        assert_eq!(timers.len(), 0);
        assert_eq!(timers.pop_due(100), None);
    }
}
