//! The deadline and the error text of a call of the store.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::StoreError;

/// An operation's timeout is this, plus the time for its bytes at [`MIN_BYTES_PER_SECOND`].
const BASE_TIMEOUT: Duration = Duration::from_secs(30);
const MIN_BYTES_PER_SECOND: u64 = 256 << 10;

/// A call of the store, with one deadline for all its requests and retries.
pub(crate) struct Operation<'a> {
    verb: &'static str,
    pub(crate) key: &'a str,
    start: Instant,
}

impl<'a> Operation<'a> {
    pub(crate) fn start(verb: &'static str, key: &'a str) -> Self {
        Self { verb, key, start: Instant::now() }
    }

    /// Awaits `step` until the deadline of an operation that transfers `bytes`.
    pub(crate) async fn run<T>(&self, bytes: u64, step: impl Future<Output = T>) -> Result<T, StoreError> {
        let timeout = BASE_TIMEOUT + Duration::from_secs(bytes / MIN_BYTES_PER_SECOND);
        let result = timeout_at(self.start + timeout, step).await;
        result.map_err(|_| self.failed(&format!("timed out after {} s", timeout.as_secs())))
    }

    pub(crate) fn failed(&self, cause: &str) -> StoreError {
        StoreError::Failed(format!("failed to {} {}: {cause}", self.verb, self.key))
    }
}
