//! Records the stages of a partition's timed produce requests as its log advances.

use std::collections::VecDeque;
use std::sync::Arc;

use tokio::time::Instant;

use super::produce::ProduceWait;

/// The maximum number of timed requests per partition. Beyond that, the oldest are dropped.
const TIMED_MAX: usize = 1_024;

/// A partition's timed requests that wait for its log, ordered by the end offset of their appends.
#[derive(Debug, Default)]
pub(crate) struct TimedRequests {
    pub(super) waiting: VecDeque<(i64, Arc<ProduceWait>)>,
    /// How many requests at the front are written.
    pub(super) written: usize,
}

impl TimedRequests {
    /// Adds a request that appended up to `end`.
    pub(crate) fn push(&mut self, end: i64, wait: Arc<ProduceWait>) {
        if self.waiting.len() >= TIMED_MAX {
            self.waiting.pop_front();
            self.written = self.written.saturating_sub(1);
        }
        self.waiting.push_back((end, wait));
    }

    /// Handles the log being written up to `end`.
    pub(crate) fn on_written(&mut self, end: i64) {
        if self.waiting.len() == self.written {
            return;
        }
        let now = Instant::now();
        while let Some((_, wait)) = self.waiting.get(self.written).filter(|(last, _)| *last <= end) {
            wait.stages().inspect(|stages| stages.written(now));
            self.written += 1;
        }
    }

    /// Handles the log being fsynced up to `end`.
    pub(crate) fn on_flushed(&mut self, end: i64) {
        if self.waiting.is_empty() {
            return;
        }
        self.on_written(end);
        let now = Instant::now();
        while let Some((_, wait)) = self.waiting.pop_front_if(|(last, _)| *last <= end) {
            wait.stages().inspect(|stages| stages.flushed(now));
            self.written = self.written.saturating_sub(1);
        }
    }

    /// Drops all requests, after their appends were discarded or leadership was lost.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }
}
