//! The timers of all coordinators: one task that sleeps until the earliest deadline.

use std::sync::Weak;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use super::shard::NEVER;
use super::{CoordinatorKind, Coordinators};

/// Wakes the timer task when a deadline is earlier than the one it sleeps for.
pub(super) struct ShardTimers {
    /// When the task will next wake, on the monotonic clock.
    armed: AtomicU64,
    changed: Notify,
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

/// Ticks every coordinator. Runs for the lifetime of the broker.
pub(super) async fn run<K: CoordinatorKind>(coordinators: Weak<Coordinators<K>>) {
    loop {
        let Some(strong) = coordinators.upgrade() else { return };
        let shards = strong.shards();
        let now = strong.node.now_ms();
        // From here on, every new deadline wakes this task, because it appears to sleep forever.
        strong.timers.armed.store(NEVER, Ordering::SeqCst);
        shards.iter().for_each(|shard| shard.tick(&strong, now));
        let earliest = shards.iter().map(|shard| shard.deadline()).min().unwrap_or(NEVER);
        strong.timers.armed.store(earliest, Ordering::SeqCst);
        let sleep = match earliest {
            NEVER => Duration::MAX,
            deadline => Duration::from_millis(deadline.saturating_sub(strong.node.now_ms())),
        };
        tokio::select! {
            () = tokio::time::sleep(sleep.min(Duration::from_secs(3600))) => {}
            () = strong.timers.changed.notified() => {}
            () = strong.node.closing() => return,
        }
    }
}
