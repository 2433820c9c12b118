//! The waits between the attempts of a request.

use std::time::Duration;

use chronik_base::Backoff;
use tokio::time::{Instant, sleep};

/// The delays between the attempts of any request.
const BACKOFF: Backoff = Backoff::from_millis(20, 500);

/// Exponential backoff with a deadline.
pub(crate) struct RetryBackoff {
    deadline: Instant,
    backoff: Backoff,
}

impl RetryBackoff {
    pub(crate) fn new(limit: Duration) -> Self {
        Self { deadline: Instant::now() + limit, backoff: BACKOFF }
    }

    /// Sleeps before the next retry. Returns false once the deadline has passed.
    pub(crate) async fn pause(&mut self) -> bool {
        if Instant::now() + self.backoff.delay() > self.deadline {
            return false;
        }
        sleep(self.backoff.on_failure()).await;
        true
    }
}
