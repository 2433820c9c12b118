//! Tracks the waiters for each offset. The queue is ordered by offset, and a waiter costs nothing while it waits.

use std::collections::VecDeque;

use chronik_base::debug_invariant;

/// The waiters of one partition, ordered by the offset that they wait for.
///
/// `T` identifies a waiter, for example a produce request. The queue returns it when its offset is reached, when the
/// wait fails, or when its deadline passes.
#[derive(Debug)]
pub struct AckQueue<T> {
    waiting: VecDeque<Waiter<T>>,
}

#[derive(Debug)]
struct Waiter<T> {
    /// The offset after the last record of the append. The wait completes once everything below it is acknowledged.
    end_offset: i64,
    since_ms: u64,
    deadline_ms: u64,
    requester: T,
}

/// A wait that timed out.
#[derive(Debug, PartialEq, Eq)]
pub struct AckTimeout<T> {
    /// The waiter.
    pub requester: T,
    /// The last offset that it waited for.
    pub last_offset: i64,
    /// How long it waited, in milliseconds.
    pub waited_ms: u64,
}

impl<T> Default for AckQueue<T> {
    fn default() -> Self {
        Self { waiting: VecDeque::new() }
    }
}

impl<T> AckQueue<T> {
    /// Adds a waiter for everything below `end_offset`. Most waiters arrive in offset order, as appends do. One with a
    /// lower offset (a duplicate, for example) is inserted at its sorted position.
    pub fn push(&mut self, end_offset: i64, now_ms: u64, deadline_ms: u64, requester: T) {
        let waiter = Waiter { end_offset, since_ms: now_ms, deadline_ms, requester };
        let at = if self.waiting.back().is_none_or(|last| last.end_offset <= end_offset) {
            self.waiting.len()
        } else {
            self.waiting.partition_point(|other| other.end_offset <= end_offset)
        };
        self.waiting.insert(at, waiter);
        let next = || self.waiting.get(at + 1);
        debug_invariant(
            || next().is_none_or(|next| end_offset < next.end_offset),
            "waiters are in offset order",
        );
    }

    /// Returns whether every waiter needs more than `offset`.
    pub(crate) fn is_above(&self, offset: i64) -> bool {
        self.waiting.front().is_none_or(|first| first.end_offset > offset)
    }

    /// Completes all waits for `offset` and below, in order.
    pub fn acknowledge(&mut self, offset: i64, mut to: impl FnMut(T)) {
        while self.waiting.front().is_some_and(|first| first.end_offset <= offset) {
            if let Some(first) = self.waiting.pop_front() {
                to(first.requester);
            }
        }
        // Release the capacity that a burst allocated: the partition may be idle from now on.
        if self.waiting.is_empty() && self.waiting.capacity() > 1024 {
            self.waiting = VecDeque::new();
        }
    }

    /// Fails all waits above `offset`, because those records were truncated.
    pub fn fail_above(&mut self, offset: i64, mut to: impl FnMut(T)) {
        let kept = self.waiting.partition_point(|waiter| waiter.end_offset <= offset);
        for waiter in self.waiting.split_off(kept) {
            to(waiter.requester);
        }
    }

    /// Fails all waits, because leadership was lost or the storage failed.
    pub fn fail_all(&mut self, mut to: impl FnMut(T)) {
        for waiter in std::mem::take(&mut self.waiting) {
            to(waiter.requester);
        }
    }

    /// Times out all waits that are past their deadline.
    pub fn expire(&mut self, now_ms: u64, mut to: impl FnMut(AckTimeout<T>)) {
        if !self.waiting.iter().any(|waiter| waiter.deadline_ms <= now_ms) {
            return;
        }
        for waiter in std::mem::take(&mut self.waiting) {
            if waiter.deadline_ms <= now_ms {
                to(AckTimeout {
                    requester: waiter.requester,
                    last_offset: waiter.end_offset - 1,
                    waited_ms: now_ms.saturating_sub(waiter.since_ms),
                });
            } else {
                self.waiting.push_back(waiter);
            }
        }
    }

    /// Returns the offset that the last waiter needs, if there is a waiter.
    pub fn last_needed(&self) -> Option<i64> {
        self.waiting.back().map(|waiter| waiter.end_offset)
    }

    /// Returns true if there are no waiters.
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Returns the number of waiters.
    pub fn len(&self) -> usize {
        self.waiting.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acknowledged(queue: &mut AckQueue<u32>, offset: i64) -> Vec<u32> {
        let mut out = Vec::new();
        queue.acknowledge(offset, |requester| out.push(requester));
        out
    }

    #[test]
    fn completes_only_reached_waiters_in_offset_order() {
        let mut queue = AckQueue::default();
        queue.push(5, 0, 100, 1);
        queue.push(9, 0, 100, 2);
        queue.push(7, 0, 100, 3);
        assert_eq!(queue.last_needed(), Some(9));
        assert_eq!(acknowledged(&mut queue, 4), []);
        assert_eq!(acknowledged(&mut queue, 7), [1, 3]);
        assert_eq!(acknowledged(&mut queue, 100), [2]);
        assert!(queue.is_empty());
    }

    #[test]
    fn expires_only_the_overdue() {
        let mut queue = AckQueue::default();
        queue.push(5, 10, 50, 1);
        queue.push(6, 10, 40, 2);
        let mut out = Vec::new();
        queue.expire(39, |timeout| out.push(timeout));
        assert_eq!(out, []);
        queue.expire(45, |timeout| out.push(timeout));
        assert_eq!(out, [AckTimeout { requester: 2, last_offset: 5, waited_ms: 35 }]);
        assert_eq!(acknowledged(&mut queue, 5), [1]);
    }

    #[test]
    fn fails_only_waiters_of_truncated_records() {
        let mut queue = AckQueue::default();
        queue.push(5, 0, 1, 1);
        queue.push(8, 0, 1, 2);
        queue.push(9, 0, 1, 3);
        let mut out = Vec::new();
        queue.fail_above(5, |requester| out.push(requester));
        assert_eq!(out, [2, 3]);
        assert_eq!(acknowledged(&mut queue, 5), [1]);
    }

    #[test]
    fn fails_all_waiters_at_once() {
        let mut queue = AckQueue::default();
        queue.push(5, 0, 1, 1);
        queue.push(6, 0, 1, 2);
        let mut out = Vec::new();
        queue.fail_all(|requester| out.push(requester));
        assert_eq!(out, [1, 2]);
        assert!(queue.is_empty());
    }
}
