//! The timers of all coordinators: one task that sleeps until the earliest deadline.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Notify;

use super::shard::NEVER;

/// Wakes the timer task when a deadline is earlier than the one it sleeps for.
pub(super) struct ShardTimers {
    /// When the task will next wake, on the monotonic clock.
    pub(super) armed: AtomicU64,
    pub(super) changed: Notify,
}

impl Default for ShardTimers {
    fn default() -> Self {
        Self { armed: AtomicU64::new(NEVER), changed: Notify::new() }
    }
}

impl ShardTimers {
    /// Ensures that the task wakes by `deadline`.
    pub(super) fn wake_before(&self, deadline: u64) {
        if deadline < self.armed.load(Ordering::SeqCst) {
            self.wake();
        }
    }

    pub(super) fn wake(&self) {
        self.changed.notify_one();
    }
}
