//! How long a sync retries calls within this cluster.

use std::time::Duration;

use tokio::time::{Instant, sleep};

const EXPLICIT_RETRY_TIME: Duration = Duration::from_secs(10);
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Why a sync runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LinkSyncCause {
    Periodic,
    /// An operator's request. Unlike the others, it is not repeated after a failure.
    Explicit,
    /// The last sync before a promotion.
    Final,
}

/// The retries of one step. Their time starts at the first failure, so a slow first attempt does not use it up.
pub(crate) struct LinkSyncRetry {
    time: Duration,
    first_failure: Option<Instant>,
}

impl LinkSyncRetry {
    /// Retries for `time`, or longer in an explicit sync.
    pub(crate) fn new(cause: LinkSyncCause, time: Duration) -> Self {
        let time = if cause == LinkSyncCause::Explicit { EXPLICIT_RETRY_TIME } else { time };
        Self { time, first_failure: None }
    }

    /// Returns whether an attempt that failed at `now` is retried.
    pub(super) fn allows(&mut self, now: Instant) -> bool {
        now.duration_since(*self.first_failure.get_or_insert(now)) < self.time
    }

    /// Waits for the next attempt after a failure. Returns whether there is one.
    pub(crate) async fn wait(&mut self) -> bool {
        let is_allowed = self.allows(Instant::now());
        if is_allowed {
            sleep(RETRY_PAUSE).await;
        }
        is_allowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_start_at_the_first_failure_and_last_longer_in_an_explicit_sync() {
        for (cause, seconds, expected) in [
            (LinkSyncCause::Periodic, 0, [false, false, false]),
            (LinkSyncCause::Final, 2, [true, false, false]),
            (LinkSyncCause::Explicit, 0, [true, true, false]),
        ] {
            let mut retry = LinkSyncRetry::new(cause, Duration::from_secs(seconds));
            let start = Instant::now();
            assert_eq!([30, 39, 40].map(|at| retry.allows(start + Duration::from_secs(at))), expected);
        }
    }
}
