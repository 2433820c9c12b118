//! The tasks of a running load, and what they have completed.

use super::TIMEOUT;
use crate::histogram::Latencies;
use crate::interrupt;
use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// How often a running load checks for Ctrl-C and for a silent broker.
pub const TICK: Duration = Duration::from_millis(100);

/// What the connections have completed.
pub struct Totals {
    /// One sample per request.
    pub latencies: Latencies,
    pub records: u64,
    /// The size of the batches as they were sent.
    pub wire_bytes: u64,
}

impl Totals {
    pub fn new() -> Result<Self> {
        Ok(Self { latencies: Latencies::new()?, records: 0, wire_bytes: 0 })
    }

    pub fn add(&mut self, other: &Self) -> Result<()> {
        self.records += other.records;
        self.wire_bytes += other.wire_bytes;
        self.latencies.merge(&other.latencies)
    }
}

/// The state that the connections of a load share.
pub struct Meter {
    totals: Mutex<Totals>,
    stopped: AtomicBool,
    responded: AtomicBool,
}

impl Meter {
    pub fn new() -> Result<Arc<Self>> {
        Ok(Arc::new(Self {
            totals: Mutex::new(Totals::new()?),
            stopped: false.into(),
            responded: false.into(),
        }))
    }

    /// Counts a response.
    pub fn record(&self, sent: Instant, records: u64, wire_bytes: usize) {
        let latency_ns = sent.elapsed().as_nanos() as u64;
        self.responded.store(true, Ordering::Relaxed);
        let mut totals = self.totals.lock();
        totals.latencies.record(latency_ns);
        totals.records += records;
        totals.wire_bytes += wire_bytes as u64;
    }

    /// Returns whether the connections must send no more requests.
    pub fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed) || interrupt::requested()
    }

    /// Returns the totals since the last call.
    pub fn take(&self) -> Result<Totals> {
        Ok(std::mem::replace(&mut *self.totals.lock(), Totals::new()?))
    }
}

/// One task per connection, each of which returns a `T`. Dropping the load closes the connections.
pub struct RunningLoad<T> {
    pub meter: Arc<Meter>,
    tasks: JoinSet<Result<T>>,
    ended: Vec<T>,
    last_response: Instant,
}

impl<T: Send + 'static> RunningLoad<T> {
    pub fn new() -> Result<Self> {
        Ok(Self {
            meter: Meter::new()?,
            tasks: JoinSet::new(),
            ended: Vec::new(),
            last_response: Instant::now(),
        })
    }

    pub fn spawn(&mut self, task: impl Future<Output = Result<T>> + Send + 'static) {
        self.tasks.spawn(task);
    }

    /// Returns whether any connection is still running. Fails if one has failed.
    pub fn check(&mut self) -> Result<bool> {
        while let Some(ended) = self.tasks.try_join_next() {
            self.ended.push(ended.context("running a connection")??);
        }
        Ok(!self.tasks.is_empty())
    }

    /// Waits for `limit`, or until all connections have ended. Fails as soon as one of them does.
    pub async fn wait(&mut self, limit: Duration) -> Result<()> {
        let started = Instant::now();
        while let Some(rest) = limit.checked_sub(started.elapsed()) {
            match tokio::time::timeout(rest.min(TICK), self.tasks.join_next()).await {
                Ok(Some(ended)) => self.ended.push(ended.context("running a connection")??),
                Ok(None) => break,
                Err(_) => {}
            }
            if self.meter.responded.swap(false, Ordering::Relaxed) {
                self.last_response = Instant::now();
            }
            ensure!(
                self.last_response.elapsed() < TIMEOUT,
                "the broker has not responded for {TIMEOUT:?}; check its log"
            );
        }
        Ok(())
    }

    /// Sends no more requests, and waits for those in flight.
    pub async fn stop(&mut self) -> Result<Vec<T>> {
        self.stop_within(TIMEOUT).await
    }

    async fn stop_within(&mut self, limit: Duration) -> Result<Vec<T>> {
        self.meter.stopped.store(true, Ordering::Relaxed);
        self.wait(limit).await?;
        ensure!(
            !self.check()?,
            "requests are unacknowledged {limit:?} after the end; lower --max-in-flight, or raise any quota"
        );
        Ok(std::mem::take(&mut self.ended))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_load_that_does_not_drain_fails() {
        let mut load = RunningLoad::<()>::new().unwrap();
        load.spawn(std::future::pending());
        assert!(load.stop_within(TICK).await.unwrap_err().to_string().contains("unacknowledged"));
    }
}
